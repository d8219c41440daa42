//! Setting types for member names and tags.

use ifrit_node::Tags;
use std::collections::BTreeMap;

/// A validated `key=value` tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tag(String);

impl Tag {
    pub(crate) fn new(text: &str) -> Option<Self> {
        let (key, value) = text.split_once('=')?;
        Tags::from([(key, value)]).encode().is_ok().then(|| Self(text.to_owned()))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

/// A member's name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Name(String);

impl Name {
    pub(crate) fn new(text: &str) -> Option<Self> {
        Tags::new().declared_name(text).encode().is_ok().then(|| Self(text.to_owned()))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

/// Combines a name and tags into the library's [`Tags`] type.
pub(crate) fn combine(name: Option<&Name>, tags: &[Tag]) -> Tags {
    let named = name.iter().fold(Tags::new(), |tags, name| tags.declared_name(name.as_str()));
    let pairs = tags.iter().filter_map(|tag| tag.0.split_once('='));
    pairs.fold(named, |tags, (key, value)| tags.tag(key, value))
}

/// Returns `true` if `tags` matches the filter `wanted`, which is either `KEY` or `KEY=VALUE`.
pub(crate) fn matches(tags: &BTreeMap<String, String>, wanted: &str) -> bool {
    match wanted.split_once('=') {
        Some((key, value)) => tags.get(key).is_some_and(|actual| actual == value),
        None => tags.contains_key(wanted),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tag_matches_by_key_or_key_value_pair() {
        let tags = ["role=db", "zone=eu=west"].map(|tag| Tag::new(tag).expect("valid tag"));
        let Tags { declared_name: name, tags, .. } = combine(Name::new("web-1").as_ref(), &tags);
        assert_eq!(name.as_deref(), Some("web-1"));
        assert!(
            matches(&tags, "role=db") && matches(&tags, "zone") && matches(&tags, "zone=eu=west")
        );
        assert!(!matches(&tags, "role=web") && !matches(&tags, "rack"));
        assert!(
            Tag::new("role").is_none()
                && Tag::new("name=x").is_none()
                && Name::new("m-abc").is_none()
        );
    }
}
