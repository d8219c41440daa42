//! The application-facing representation of a member.

use super::tags::Tags;
use ifrit_core::{
    MemberId,
    view::{MemberView, State, View},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::SocketAddr,
};

/// A member as seen in the local view. Serialises as a JSON object with these fields, and displays
/// as a sentence.
///
/// The CA attests the id, the [name](Self::name) and the [roles](Self::roles).
/// Everything else is self-declared.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Member {
    /// The member's id, authenticated by its certificate.
    pub id: MemberId,
    /// The member's liveness state.
    pub state: State,
    /// Whether the member is *draining*: it is live, but owns no keys, and should be given no new
    /// work. A member drains on its application's word, before it leaves, until it has rejoined
    /// after leaving, and while it loses most packets.
    #[serde(default, rename = "draining", skip_serializing_if = "std::ops::Not::not")]
    pub is_draining: bool,
    /// The name in the member's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The name that the member gives itself. Any member can declare any name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declared_name: Option<String>,
    /// The roles in the member's certificate.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub roles: BTreeSet<String>,
    /// The member's advertised addresses.
    pub addrs: Vec<SocketAddr>,
    /// The member's tags, by key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// Version number of the member's latest note, which is its signed description of itself.
    /// Increases when the member updates its note, rebuts an accusation or restarts.
    pub epoch: u64,
    /// The member's generation, which identifies one life of its process and increases when the
    /// member restarts. Equal to the epoch of the first note that the process signed.
    pub generation: u64,
}

impl Member {
    /// Returns the value of the tag `key`, if any.
    ///
    /// ```
    /// # let member: ifrit_node::Member = serde_json::from_str(&format!(
    /// #     r#"{{"id":"m-{}","state":"live","addrs":["10.0.0.7:8301"],"tags":{{"zone":"eu"}},"epoch":1,"generation":1}}"#, "a".repeat(52))).unwrap();
    /// assert!(member.tag("zone") == Some("eu") && member.tag("rack").is_none());
    /// assert_eq!(member.to_string(), "m-aaaaaaaa is live at 10.0.0.7:8301 zone=eu");
    /// ```
    pub fn tag(&self, key: &str) -> Option<&str> {
        self.tags.get(key).map(String::as_str)
    }

    /// Looks up `id` in `view`. If the member has been removed, returns a placeholder with only
    /// `id` and `state` set.
    pub fn in_view(id: MemberId, view: &View<'_>, state: State) -> Self {
        view.member(&id).map_or_else(|| Self::placeholder(id, state), Self::new)
    }

    /// Creates a member of which only the id and the state are known. Tests can then set other
    /// fields.
    pub fn placeholder(id: MemberId, state: State) -> Self {
        Self {
            id,
            state,
            is_draining: false,
            name: None,
            declared_name: None,
            roles: BTreeSet::new(),
            addrs: Vec::new(),
            tags: BTreeMap::new(),
            epoch: 0,
            generation: 0,
        }
    }

    /// Decodes a member of a view.
    pub fn new(member: MemberView) -> Self {
        let MemberView { id, state, is_draining, addrs, epoch, generation, grant, tags, .. } =
            member;
        let Tags { declared_name, tags } = Tags::decode(&tags).unwrap_or_default();
        Self {
            id,
            state,
            is_draining,
            name: grant.name,
            declared_name,
            roles: grant.roles,
            addrs,
            tags,
            epoch,
            generation,
        }
    }

    /// Returns a name to display: the name in the certificate, or else the declared name in quotes.
    pub fn label(&self) -> Option<String> {
        let declared = || self.declared_name.as_ref().map(|name| format!("{name:?}"));
        self.name.clone().or_else(declared)
    }

    /// Returns the [label](Member::label), or the short id of a member without any name.
    pub fn display_name(&self) -> String {
        self.label().unwrap_or_else(|| self.id.short().to_string())
    }

    /// Returns the label, if any, and the short id.
    pub(super) fn full_name(&self) -> String {
        match self.label() {
            Some(name) => format!("{name} ({})", self.id.short()),
            None => self.id.short().to_string(),
        }
    }

    /// Returns `true` if the CA has granted the member this role.
    pub fn has_role(&self, role: &str) -> bool {
        self.roles.contains(role)
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is {}", self.full_name(), self.state)?;
        if self.is_draining {
            f.write_str(" and draining")?;
        }
        if let Some(addr) = self.addrs.first() {
            write!(f, " at {addr}")?;
        }

        self.roles.iter().try_for_each(|role| write!(f, " [{role}]"))?;
        self.tags.iter().try_for_each(|(key, value)| write!(f, " {key}={value}"))
    }
}
