//! The application-facing representation of a member.

use super::tags::Tags;
use ifrit_core::{
    MemberId,
    view::{MemberView, State, View},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt, net::SocketAddr};

/// A member as seen in the local view. Serialises as a JSON object with these fields, and displays
/// as a sentence.
///
/// The name, addresses and tags are self-reported. Only the [`id`](Self::id) proves the member's
/// identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The member's id, authenticated by its certificate.
    pub id: MemberId,
    /// The member's liveness state.
    pub state: State,
    /// The member's name, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The member's advertised addresses.
    pub addrs: Vec<SocketAddr>,
    /// The member's tags, by key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// Epoch of the member's latest note. Increases when the member updates its note, rebuts an
    /// accusation or restarts.
    pub epoch: u64,
    /// Identifies the run of the member's process, and increases when the member restarts. Equal to
    /// the epoch of that run's first note.
    #[serde(default)]
    pub run: u64,
}

impl Member {
    /// Returns the value of the tag `key`, if any.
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

    /// Looks up `id` in `view`. If the member has been removed, returns a placeholder with only
    /// `id` and `state` set.
    pub(crate) fn in_view(id: MemberId, view: &View<'_>, state: State) -> Self {
        let placeholder = || Self {
            id,
            state,
            name: None,
            addrs: Vec::new(),
            tags: BTreeMap::new(),
            epoch: 0,
            run: 0,
        };
        view.member(&id).map_or_else(placeholder, Self::from)
    }
}

impl From<MemberView> for Member {
    fn from(view: MemberView) -> Self {
        let Tags { name, tags } = Tags::decode(&view.tags).unwrap_or_default();
        Self {
            id: view.id,
            state: view.state,
            name,
            addrs: view.addrs,
            tags,
            epoch: view.epoch,
            run: view.run,
        }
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
