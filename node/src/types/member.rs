//! A member as programs see it.

use super::tags::Tags;
use ifrit_core::{
    MemberId,
    view::{MemberView, State, View},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, net::SocketAddr};

/// A member in the view of this one. In JSON an object with these fields; printed, a sentence.
///
/// The member itself says its name, addresses and tags. They prove nothing; its [`id`](Self::id) does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its id, which its certificate proves.
    pub id: MemberId,
    /// Whether it is alive.
    pub state: State,
    /// Its name, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Where others reach it.
    pub addrs: Vec<SocketAddr>,
    /// Its tags by key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// The number of its newest note. It grows when the member changes something, answers an accusation, or starts again.
    pub epoch: u64,
}

impl Member {
    /// The value of a tag.
    ///
    /// ```
    /// # let member: ifrit_node::Member = serde_json::from_str(&format!(
    /// #     r#"{{"id":"m-{}","state":"live","addrs":["10.0.0.7:8301"],"tags":{{"role":"db"}},"epoch":1}}"#, "a".repeat(52))).unwrap();
    /// assert!(member.tag("role") == Some("db") && member.tag("zone").is_none());
    /// assert_eq!(member.to_string(), "m-aaaaaaaa is live at 10.0.0.7:8301 role=db");
    /// ```
    pub fn tag(&self, key: &str) -> Option<&str> {
        self.tags.get(key).map(String::as_str)
    }

    /// The member as `view` knows it now. One that has been forgotten keeps its id and gets `state`.
    pub(crate) fn in_view(id: MemberId, view: &View<'_>, state: State) -> Self {
        let forgotten = || Self { id, state, name: None, addrs: Vec::new(), tags: BTreeMap::new(), epoch: 0 };
        view.member(&id).map_or_else(forgotten, Self::from)
    }
}

impl From<MemberView> for Member {
    fn from(view: MemberView) -> Self {
        let Tags { name, tags } = Tags::decode(&view.tags).unwrap_or_default();
        Self { id: view.id, state: view.state, name, addrs: view.addrs, tags, epoch: view.epoch }
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, "{name} ({})", self.id.short())?,
            None => write!(f, "{}", self.id.short())?,
        }
        write!(f, " is {}", self.state)?;
        if let Some(addr) = self.addrs.first() {
            write!(f, " at {addr}")?;
        }
        self.tags.iter().try_for_each(|(key, value)| write!(f, " {key}={value}"))
    }
}
