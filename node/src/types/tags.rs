//! Member names and tags, encoded as `key=value` lines in the member's note. The core treats them
//! as opaque bytes.

use ifrit_core::{MEMBER_NAME_MAX, TAGS_MAX, certificate::is_member_name};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt::Write};

/// Reserved key under which the name is stored.
const NAME: &str = "name";

/// The name and tags that a member declares, visible to all members. The CA does not attest them,
/// so use a [`Grant`](ifrit_core::certificate::Grant) for names and roles that others rely on.
///
/// A name consists of ASCII letters, digits, `-`, `_` and `.`, and must not start with the id
/// prefix `m-`. Non-ASCII letters are not allowed, because many are confusable with ASCII. Keys use
/// the same characters and `/`, like Kubernetes' labels. Each value is a single word, or empty. The
/// total size is limited to [`TAGS_MAX`] bytes. Validation is deferred until use, so errors are
/// returned by `Builder::start` and `Client::set_tags` in `ifrit-driver`.
///
/// ```
/// use ifrit_node::Tags;
///
/// let tags = Tags::new().declared_name("web-1").tag("role", "db").tag("zone", "eu");
/// assert_eq!(Tags::decode(&tags.encode()?), Some(tags));
/// assert!(Tags::new().declared_name("two words").encode().is_err());
/// # Ok::<(), ifrit_node::TagError>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Tags {
    /// The name. It does not prove identity, since another member may use the same name.
    pub declared_name: Option<String>,
    /// The tags by key.
    pub tags: BTreeMap<String, String>,
}

/// Error for an invalid name or tag.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TagError {
    /// The name contains invalid characters, is too long, or looks like an id.
    #[error(
        "invalid name {0:?}: use a-z, A-Z, 0-9, `-`, `_` and `.`, at most {MEMBER_NAME_MAX} characters, and do not begin with m-"
    )]
    Name(String),
    /// The key is empty or reserved, or contains invalid characters.
    #[error(
        "invalid tag key {0:?}: use a-z, A-Z, 0-9, `-`, `_`, `.` and `/`, and set the name separately from the tags"
    )]
    Key(String),
    /// The value is not a single word of visible characters.
    #[error("invalid value {1:?} for tag {0}: expected a single word")]
    Value(String, String),
    /// The combined size of the name and tags exceeds the limit.
    #[error("name and tags total {0} bytes, but at most {TAGS_MAX} are allowed")]
    TooLong(usize),
}

impl Tags {
    /// Creates an empty set of tags with no name.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the name.
    #[must_use]
    pub fn declared_name(mut self, name: impl Into<String>) -> Self {
        self.declared_name = Some(name.into());
        self
    }

    /// Adds a tag, replacing any existing tag with the same key.
    #[must_use]
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.tags.insert(key.into(), value.into());
        self
    }

    /// Returns `true` if there is a tag with this key and value.
    pub fn has(&self, key: &str, value: &str) -> bool {
        self.tags.get(key).is_some_and(|stored| stored == value)
    }

    /// Encodes the name and tags for inclusion in a note.
    ///
    /// # Errors
    /// Fails if the name or a tag is invalid, or if their combined size exceeds the limit.
    pub fn encode(&self) -> Result<Vec<u8>, TagError> {
        let mut text = String::new();
        if let Some(name) = &self.declared_name {
            if !is_member_name(name) {
                return Err(TagError::Name(name.clone()));
            }
            let _ = writeln!(text, "{NAME}={name}");
        }

        for (key, value) in &self.tags {
            if key == NAME || !is_key(key) {
                return Err(TagError::Key(key.clone()));
            }
            if !is_value(value) {
                return Err(TagError::Value(key.clone(), value.clone()));
            }

            let _ = writeln!(text, "{key}={value}");
        }

        match text.len() {
            ..=TAGS_MAX => Ok(text.into_bytes()),
            len => Err(TagError::TooLong(len)),
        }
    }

    /// Decodes the name and tags from a note. Returns `None` if the bytes are in a different
    /// format, since an application with its own event loop may send arbitrary bytes.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let mut tags = text.lines().map(decode_line).collect::<Option<BTreeMap<_, _>>>()?;
        let declared_name = tags.remove(NAME);
        Some(Self { declared_name, tags })
    }
}

impl<K: Into<String>, V: Into<String>, const N: usize> From<[(K, V); N]> for Tags {
    fn from(pairs: [(K, V); N]) -> Self {
        pairs.into_iter().fold(Self::new(), |tags, (key, value)| tags.tag(key, value))
    }
}

/// Decodes one line into its key and value.
fn decode_line(line: &str) -> Option<(String, String)> {
    let (key, value) = line.split_once('=')?;
    let is_valid = match key {
        NAME => is_member_name(value),
        _ => is_key(key) && is_value(value),
    };
    is_valid.then(|| (key.to_owned(), value.to_owned()))
}

/// Returns `true` if `text` is a valid key. Only ASCII is allowed, which rules out homoglyphs.
fn is_key(text: &str) -> bool {
    !text.is_empty()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte))
}

/// Returns `true` if `text` is at most one visible word, and cannot control a terminal or pass for
/// another tag or column.
fn is_value(text: &str) -> bool {
    !text.contains(|c: char| is_unprintable(c) || c.is_whitespace())
}

/// Returns `true` if `c` can control a terminal or is invisible. This covers control and format
/// characters (Unicode categories Cc and Cf) and other characters that render as blank.
pub fn is_unprintable(c: char) -> bool {
    let is_format = matches!(c,
        '\u{ad}' | '\u{600}'..='\u{605}' | '\u{61c}' | '\u{6dd}' | '\u{70f}' | '\u{890}'..='\u{891}' | '\u{8e2}'
        | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
        | '\u{fff0}'..='\u{fffb}' | '\u{110bd}' | '\u{110cd}' | '\u{13430}'..='\u{1343f}' | '\u{1bca0}'..='\u{1bca3}'
        | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}');
    let is_blank = matches!(c,
        '\u{34f}' | '\u{115f}'..='\u{1160}' | '\u{17b4}'..='\u{17b5}' | '\u{180b}'..='\u{180f}' | '\u{2800}' | '\u{3164}'
        | '\u{fe00}'..='\u{fe0f}' | '\u{ffa0}' | '\u{1d159}');

    c.is_control() || is_format || is_blank
}

/// Escapes text received from a peer, so that it is safe to print on one line in a terminal or log.
pub fn escaped(text: &str) -> String {
    let escape =
        |c: char| if is_unprintable(c) { c.escape_default().collect() } else { String::from(c) };
    text.chars().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_round_trip() {
        let tags = Tags::new().declared_name("web-1").tag("role", "db").tag("zone", "eu=west");
        assert_eq!(Tags::decode(&tags.encode().expect("tags should be valid")), Some(tags.clone()));
        assert!(tags.has("zone", "eu=west") && !tags.has("role", "web") && !tags.has("rack", ""));
        assert_eq!(Tags::decode(b""), Some(Tags::new()));
    }

    #[test]
    fn kubernetes_labels_are_valid_tags() {
        let tags =
            Tags::from([("Role", "db"), ("canary", ""), ("topology.kubernetes.io/zone", "a")]);
        let bytes = tags.encode().expect("tags should be valid");
        assert_eq!(bytes, b"Role=db\ncanary=\ntopology.kubernetes.io/zone=a\n");
        assert_eq!(Tags::decode(&bytes), Some(tags));
    }

    #[test]
    fn invalid_tags_are_rejected() {
        for (key, value) in
            [("", "x"), ("a=b", "x"), ("role", "a\nb"), ("role", "\u{1b}[2J"), ("name", "x")]
        {
            assert!(Tags::new().tag(key, value).encode().is_err(), "{key}={value}");
        }
        for foreign in [&b"\xff"[..], b"hello", b"a=\x1b[2J\n"] {
            assert_eq!(Tags::decode(foreign), None);
        }
        for invalid in [
            "",
            "two words",
            "web\u{2800}\u{2800}live",
            "web\u{202e}",
            "web\u{200b}",
            "web  live",
            "m-kq5hzg3x",
            "\u{43c}-kq5hzg3x",
            "w\u{435}b-1",
            "<b>",
        ] {
            assert!(Tags::new().declared_name(invalid).encode().is_err(), "{invalid:?}");
            assert_eq!(Tags::decode(format!("name={invalid}\n").as_bytes()), None, "{invalid:?}");
        }
        for invalid in ["db zone=eu", "db\u{a0}", "\u{202e}bd"] {
            assert!(Tags::new().tag("role", invalid).encode().is_err(), "{invalid:?}");
            assert_eq!(Tags::decode(format!("role={invalid}\n").as_bytes()), None, "{invalid:?}");
        }
        assert_eq!(
            Tags::new().tag("a", "b".repeat(TAGS_MAX)).encode(),
            Err(TagError::TooLong(TAGS_MAX + 3))
        );
    }
}
