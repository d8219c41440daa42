//! Names and tags of members: lines of `key=value` in the note of each. The core sends them as plain bytes.

use ifrit_core::limits::TAGS_MAX;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt::Write};

/// The key of the name.
const NAME: &str = "name";
/// Characters in a name. Longer ones break tables.
const NAME_MAX: usize = 64;

/// A member's name and its tags, which all members see.
///
/// A name has ASCII letters, digits, `-`, `_` and `.`, and does not begin with `m-`, as ids do. Letters of other alphabets are not allowed,
/// because many look like ASCII ones. Keys have the same characters, but no capitals; values are one word. Together they have at most [`TAGS_MAX`] bytes. Nothing is checked before they are used, so errors come from
/// [`Builder::start`](crate::client::Builder::start) and [`Client::set_tags`](crate::client::Client::set_tags).
///
/// ```
/// use ifrit_node::Tags;
///
/// let tags = Tags::new().name("web-1").tag("role", "db").tag("zone", "eu");
/// assert_eq!(Tags::decode(&tags.encode()?), Some(tags));
/// assert!(Tags::new().name("two words").encode().is_err());
/// # Ok::<(), ifrit_node::TagError>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tags {
    /// The name. It proves nothing: another member may have the same one.
    pub name: Option<String>,
    /// The tags by key.
    pub tags: BTreeMap<String, String>,
}

/// Why a name or tag cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TagError {
    /// The name has other characters, is too long, or looks like an id.
    #[error(
        "{0:?} is no name: use a-z, A-Z, 0-9, `-`, `_` and `.`, at most {NAME_MAX} characters, and do not begin with m-"
    )]
    Name(String),
    /// The key is empty, reserved, or has other characters.
    #[error("{0:?} is no key of a tag: use a-z, 0-9, `-`, `_` and `.`, and set the name apart from the tags")]
    Key(String),
    /// The value is not one visible word.
    #[error("the tag {0} has the value {1:?}: give one word")]
    Value(String, String),
    /// Name and tags are too long together.
    #[error("name and tags have {0} bytes together, but at most {TAGS_MAX} are allowed")]
    TooLong(usize),
}

impl Tags {
    /// No name and no tags.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the name.
    #[must_use]
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Adds a tag, or replaces the one with this key.
    #[must_use]
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.tags.insert(key.into(), value.into());
        self
    }

    /// Whether there is a tag with this key and value.
    pub fn has(&self, key: &str, value: &str) -> bool {
        self.tags.get(key).is_some_and(|own| own == value)
    }

    /// The bytes for a note.
    ///
    /// # Errors
    /// If the name or a tag is invalid, or all are too long together.
    pub fn encode(&self) -> Result<Vec<u8>, TagError> {
        let mut text = String::new();
        if let Some(name) = &self.name {
            if !is_name(name) {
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

    /// Name and tags from a note. `None` if its bytes have another form: a program with a loop of its own may send any.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let pair = |line: &str| {
            let (key, value) = line.split_once('=')?;
            let fits = if key == NAME { is_name(value) } else { is_value(value) };
            (is_key(key) && fits).then(|| (key.to_owned(), value.to_owned()))
        };
        let mut tags = text.lines().map(pair).collect::<Option<BTreeMap<_, _>>>()?;
        Some(Self { name: tags.remove(NAME), tags })
    }
}

impl<K: Into<String>, V: Into<String>, const N: usize> From<[(K, V); N]> for Tags {
    fn from(pairs: [(K, V); N]) -> Self {
        pairs.into_iter().fold(Self::new(), |tags, (key, value)| tags.tag(key, value))
    }
}

fn is_key(text: &str) -> bool {
    is_plain(text) && !text.contains(|c: char| c.is_ascii_uppercase())
}

/// Letters, digits and marks of ASCII, which look like nothing else.
fn is_plain(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_.".contains(&c))
}

/// One visible word, which cannot control a terminal or look like another tag or column.
fn is_value(text: &str) -> bool {
    !text.is_empty() && !text.contains(|c: char| misleads(c) || c.is_whitespace())
}

/// A name must not look like an id: tools print either in the same place.
fn is_name(text: &str) -> bool {
    is_plain(text) && text.len() <= NAME_MAX && !text.to_ascii_lowercase().starts_with("m-")
}

/// Whether a character controls a terminal or is invisible: control and format characters (Unicode's Cc and
/// Cf), and others that fonts show as empty.
pub fn misleads(c: char) -> bool {
    let is_format = matches!(c,
        '\u{ad}' | '\u{600}'..='\u{605}' | '\u{61c}' | '\u{6dd}' | '\u{70f}' | '\u{890}'..='\u{891}' | '\u{8e2}'
        | '\u{180e}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}'
        | '\u{fff0}'..='\u{fffb}' | '\u{110bd}' | '\u{110cd}' | '\u{13430}'..='\u{1343f}' | '\u{1bca0}'..='\u{1bca3}'
        | '\u{1d173}'..='\u{1d17a}' | '\u{e0000}'..='\u{e0fff}');
    let is_empty = matches!(c,
        '\u{34f}' | '\u{115f}'..='\u{1160}' | '\u{17b4}'..='\u{17b5}' | '\u{180b}'..='\u{180f}' | '\u{2800}' | '\u{3164}'
        | '\u{fe00}'..='\u{fe0f}' | '\u{ffa0}' | '\u{1d159}');
    c.is_control() || is_format || is_empty
}

/// Text of a peer for terminals and logs, in one line.
pub(crate) fn escaped(text: &str) -> String {
    let escape = |c: char| if misleads(c) { c.escape_default().collect() } else { String::from(c) };
    text.chars().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_decoded_as_they_were_encoded() {
        let tags = Tags::new().name("web-1").tag("role", "db").tag("zone", "eu=west");
        assert_eq!(Tags::decode(&tags.encode().expect("valid")), Some(tags.clone()));
        assert!(tags.has("zone", "eu=west") && !tags.has("role", "web") && !tags.has("rack", ""));
        assert_eq!(Tags::decode(b""), Some(Tags::new()));
    }

    #[test]
    fn invalid_tags_are_refused() {
        for (key, value) in
            [("", "x"), ("Role", "x"), ("role", ""), ("role", "a\nb"), ("role", "\u{1b}[2J"), ("name", "x")]
        {
            assert!(Tags::new().tag(key, value).encode().is_err(), "{key}={value}");
        }
        for foreign in [&b"\xff"[..], b"hello", b"a=\x1b[2J\n"] {
            assert_eq!(Tags::decode(foreign), None);
        }
        for lie in [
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
            assert!(Tags::new().name(lie).encode().is_err(), "{lie:?}");
            assert_eq!(Tags::decode(format!("name={lie}\n").as_bytes()), None, "{lie:?}");
        }
        for lie in ["db zone=eu", "db\u{a0}", "\u{202e}bd"] {
            assert!(Tags::new().tag("role", lie).encode().is_err(), "{lie:?}");
            assert_eq!(Tags::decode(format!("role={lie}\n").as_bytes()), None, "{lie:?}");
        }
        assert_eq!(Tags::new().tag("a", "b".repeat(TAGS_MAX)).encode(), Err(TagError::TooLong(TAGS_MAX + 3)));
    }
}
