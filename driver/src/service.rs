//! Service records, and the rules by which a reader accepts them.
//!
//! A member publishes two values per instance:
//!
//! ```text
//! ifrit/service/NAME:PORT   {"port":8080,"ips":[],"tags":["v2"],"order":0,"otherwise":"critical"}
//! ifrit/passing/NAME/PORT   1 while the instance is healthy; otherwise empty or absent
//! ```
//!
//! The second key is *withdrawable* (R29): clearing it does not wait for the member's budget of
//! value changes. A failure is therefore published at once.

#[doc(inline)]
pub use crate::internals::ROUTES_ROLE;

use ifrit_core::{
    MemberId, SetValue,
    certificate::is_role,
    internals::VALUES_WITHDRAWABLE_MAX,
    view::{State, View},
};
use ifrit_node::{Member, internals::own_addrs};
use serde::{Deserialize, Serialize};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

/// Prefix of the value keys that Ifrit reserves for itself.
pub const RESERVED_KEY_PREFIX: &str = "ifrit/";
pub(crate) const DEFINITION_PREFIX: &str = "ifrit/service/";
const PASSING_PREFIX: &str = "ifrit/passing/";

/// Maximum number of instances per member. Each needs one withdrawable key.
pub const SERVICES_MAX: usize = VALUES_WITHDRAWABLE_MAX;
/// Maximum number of tags per instance, which every reader stores and returns with every lookup.
const TAGS_MAX: usize = 16;
/// Maximum length of a tag in bytes: enough for a routing rule.
const TAG_MAX: usize = 255;

/// An instance of a service that a member offers, identified by its name and port.
///
/// If a member offers several instances of one service, other members use only the newest passing
/// instance. A member therefore cannot attract more than its share of the traffic.
///
/// ```
/// let web = ifrit_driver::service::ServiceDefinition::new("web", 8080).with_tag("v2");
/// assert!(web.validate().is_ok());
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServiceDefinition {
    /// Up to 63 characters of `a-z`, `0-9` and single inner hyphens. The member's certificate must
    /// have a role of the same name, or the role `*`.
    pub name: String,
    /// The port at which the service listens.
    pub port: u16,
    /// The addresses at which it listens: at most one per family, each advertised by the member. If
    /// empty, the member's first advertised address.
    pub ips: Vec<IpAddr>,
    /// Up to 16 tags of up to 255 printable ASCII characters. A tag with any character other than
    /// letters, digits, `-`, `_` and `.` requires the role `routes`.
    pub tags: BTreeSet<String>,
}

/// The health of a service instance. [`Health::is_passing`] tells whether it should receive
/// traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// The member is live and reports the instance as healthy.
    Passing,
    /// The instance has not been checked yet.
    Pending,
    /// The member reports the instance as unhealthy.
    Critical,
    /// The instance was taken out of service on purpose.
    Maintenance,
    /// The member is down. Only readers assign this; if published, it means critical.
    Down,
    /// The instance was passing when the reader was cut off from its member, and no other instance
    /// in the same answer passes. Only readers assign this.
    Stale,
    /// The member is live, but its latest report has been missing for the detection bound. Only
    /// readers assign this.
    Unknown,
}

/// An instance of a service, as accepted by the local member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Instance {
    /// The name of the service.
    pub service: String,
    /// The member that offers the instance and has signed this record.
    pub member: MemberId,
    /// The name in the member's certificate, or else the member's id. This is never a declared
    /// name, because a member could declare another member's name to displace that member's
    /// instance in a proxy.
    pub node: String,
    /// The instance's address, and possibly a second one of the other family.
    pub addrs: Vec<SocketAddr>,
    /// The tags that the member's roles permit.
    pub tags: BTreeSet<String>,
    /// The instance's health.
    pub health: Health,
    /// Whether the instance would pass if its member were not draining.
    #[serde(skip)]
    is_drained: bool,
}

/// The reason that a service cannot be registered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RegistrationError {
    /// The name is invalid.
    #[error(
        "invalid service name {0:?}: use up to 63 of a-z, 0-9 and `-`, without leading, trailing or consecutive hyphens; `{ROUTES_ROLE}` is reserved"
    )]
    Name(String),
    /// The port is 0.
    #[error("invalid port 0: use the port at which the service listens")]
    Port,
    /// An address is not advertised, or is the second of its family.
    #[error(
        "invalid address {0}: use at most one IPv4 and one IPv6 address, each advertised by this member"
    )]
    Address(IpAddr),
    /// There are too many tags, or one is invalid.
    #[error(
        "invalid tags: use at most {TAGS_MAX}, each of 1 to {TAG_MAX} printable ASCII characters"
    )]
    Tags,
    /// The member's certificate lacks the role for this service.
    #[error(
        "this member's certificate lacks the role {0}, so no other member would list the service: grant it with `ifrit ca roles MEMBER --add {0}`"
    )]
    MissingRole(String),
    /// The member's certificate lacks the role for this tag.
    #[error(
        "the tag {0:?} could reconfigure a proxy: use only letters, digits, `-`, `_` and `.`. With the shipped Traefik file, the tag `public` exposes a service. Other tags need the role `{ROUTES_ROLE}`, which lets a member redirect every service"
    )]
    RoutingTag(String),
    /// The member already has [`SERVICES_MAX`] other instances.
    #[error("a member can offer at most {SERVICES_MAX} instances: deregister one")]
    TooMany,
}

/// The value of a definition key. Unknown fields are ignored, so that later versions can add some.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    port: u16,
    ips: Vec<IpAddr>,
    tags: BTreeSet<String>,
    /// Higher for the member's later instances of the same service.
    order: u64,
    /// The health while the instance is not passing.
    otherwise: Option<Health>,
}

/// Returns the name and the encoded record of each instance in `values`.
fn records<'a>(
    values: impl Iterator<Item = (&'a str, &'a [u8])>,
) -> impl Iterator<Item = (&'a str, &'a [u8])> {
    values.filter_map(|(key, value)| {
        let name = key.strip_prefix(DEFINITION_PREFIX)?.split(':').next()?;
        Some((name, value))
    })
}

impl ServiceDefinition {
    /// Creates a definition without tags.
    pub fn new(name: impl Into<String>, port: u16) -> Self {
        Self { name: name.into(), port, ips: Vec::new(), tags: BTreeSet::new() }
    }

    /// Adds a tag.
    #[must_use]
    pub fn with_tag(mut self, tag: impl Into<String>) -> Self {
        self.tags.insert(tag.into());
        self
    }

    /// Checks the form of the name, port, addresses and tags, but not the roles that they require.
    ///
    /// # Errors
    /// Returns the first invalid field.
    pub fn validate(&self) -> Result<(), RegistrationError> {
        if ["*", ROUTES_ROLE].contains(&self.name.as_str()) || !is_role(&self.name) {
            return Err(RegistrationError::Name(self.name.clone()));
        }
        if self.port == 0 {
            return Err(RegistrationError::Port);
        }

        // At most one address per family is allowed.
        if let [first, second, rest @ ..] = &self.ips[..]
            && (first.is_ipv4() == second.is_ipv4() || !rest.is_empty())
        {
            return Err(RegistrationError::Address(*second));
        }

        if self.tags.len() > TAGS_MAX || !self.tags.iter().all(|tag| is_tag(tag)) {
            return Err(RegistrationError::Tags);
        }
        Ok(())
    }

    /// Returns the addresses at which the instance is listed, given those that its member
    /// advertises.
    pub fn addrs(&self, advertised: &[SocketAddr]) -> Vec<SocketAddr> {
        let own_ips = || advertised.iter().map(|addr| addr.ip().to_canonical());
        let with_port = |ip: IpAddr| SocketAddr::new(ip, self.port);
        if self.ips.is_empty() {
            return own_ips().take(1).map(with_port).collect();
        }

        let chosen = self.ips.iter().copied().filter(|ip| own_ips().any(|own| own == *ip));
        chosen.map(with_port).collect()
    }

    /// Returns the changes for [`Command::SetValues`](ifrit_core::Command::SetValues) that publish
    /// this instance, replacing any of the same name and port. For custom event loops; a client has
    /// `Services::register`.
    ///
    /// # Errors
    /// Fails if other members would not list the service as defined.
    pub fn publish(
        &self,
        health: Health,
        view: &View<'_>,
    ) -> Result<Vec<SetValue>, RegistrationError> {
        self.changes(health, false, view)
    }

    /// Like [`publish`](Self::publish), but for an instance that the member offered before its
    /// restart.
    ///
    /// This method succeeds even if the member has since lost a role or an address. Other members
    /// ignore whatever the member is not permitted to publish.
    ///
    /// # Errors
    /// Fails if the definition is invalid, or the member has too many instances.
    pub fn resume(
        &self,
        health: Health,
        view: &View<'_>,
    ) -> Result<Vec<SetValue>, RegistrationError> {
        self.changes(health, true, view)
    }

    fn changes(
        &self,
        health: Health,
        is_resumed: bool,
        view: &View<'_>,
    ) -> Result<Vec<SetValue>, RegistrationError> {
        self.validate()?;

        // Find this instance's current record, and count the member's other instances.
        let me = view.me();
        let mut published = None;
        let mut others = 0;
        let mut next_order: u64 = 0;
        for (name, value) in records(view.values(&me)) {
            match serde_json::from_slice::<Record>(value).ok().filter(|_| name == self.name) {
                Some(record) if record.port == self.port => published = Some(record),
                Some(sibling) => {
                    others += 1;
                    next_order = next_order.max(sibling.order.saturating_add(1));
                }
                None => others += 1,
            }
        }
        if others >= SERVICES_MAX {
            return Err(RegistrationError::TooMany);
        }

        let Self { name, port, ips, tags } = self.clone();
        let is_passing = health == Health::Passing;
        let otherwise = Some(if is_passing { Health::Critical } else { health });
        let order = published.as_ref().map_or(next_order, |published| published.order);
        let record = Record { port, ips, tags, order, otherwise };

        // A resumed instance counts as published, so all of its claims are exempt.
        let known = if is_resumed { Some(&record) } else { published.as_ref() };
        self.check_new_claims(known, view)?;

        let encoded = serde_json::to_vec(&record).expect("a record is plain data");
        Ok(changes(&name, port, Some(encoded), is_passing))
    }

    /// Checks that the local member's roles permit a service with this name.
    #[doc(hidden)]
    pub fn check_role(name: &str, view: &View<'_>) -> Result<(), RegistrationError> {
        let roles = view.grant(&view.me()).roles;
        let authority = Authority { roles: &roles, is_open: view.root().is_open() };
        if authority.permits_service(name) {
            Ok(())
        } else {
            Err(RegistrationError::MissingRole(name.to_owned()))
        }
    }

    /// Checks that the local member may claim the name, tags and addresses. Those in `known` are
    /// exempt: a change of health must succeed even if a role or an address has been withdrawn.
    fn check_new_claims(
        &self,
        known: Option<&Record>,
        view: &View<'_>,
    ) -> Result<(), RegistrationError> {
        if known.is_none() {
            Self::check_role(&self.name, view)?;
        }

        let roles = view.grant(&view.me()).roles;
        let authority = Authority { roles: &roles, is_open: view.root().is_open() };
        for tag in &self.tags {
            let is_known = known.is_some_and(|known| known.tags.contains(tag));
            if !is_known && !authority.permits_tag(tag) {
                return Err(RegistrationError::RoutingTag(tag.clone()));
            }
        }

        for ip in &self.ips {
            let is_known = known.is_some_and(|known| known.ips.contains(ip));
            if !is_known && !own_addrs(view).iter().any(|addr| addr.ip() == *ip) {
                return Err(RegistrationError::Address(*ip));
            }
        }
        Ok(())
    }

    /// Returns the changes that remove the local member's instance of `name` at `port`.
    pub fn unpublish(name: &str, port: u16) -> Vec<SetValue> {
        changes(name, port, None, false)
    }
}

/// Returns `true` if `tag` consists of 1 to [`TAG_MAX`] printable ASCII characters.
fn is_tag(tag: &str) -> bool {
    (1..=TAG_MAX).contains(&tag.len()) && tag.bytes().all(|byte| (b' '..=b'~').contains(&byte))
}

/// Returns the changes to the two keys of an instance. Without a record, its definition is removed.
fn changes(name: &str, port: u16, record: Option<Vec<u8>>, is_passing: bool) -> Vec<SetValue> {
    let definition = SetValue::new(format!("{DEFINITION_PREFIX}{name}:{port}"), record);

    let mut passing = SetValue::new(passing_key(name, port), is_passing.then(|| b"1".to_vec()));
    passing.is_withdrawable = true;
    vec![definition, passing]
}

fn passing_key(name: &str, port: u16) -> String {
    format!("{PASSING_PREFIX}{name}/{port}")
}

/// Returns `true` if one of these roles permits a member to offer a service.
pub fn may_offer(roles: &BTreeSet<String>, service: &str) -> bool {
    roles.contains(service) || roles.contains("*")
}

/// What a member may claim. An open cluster has no roles, so all claims count there.
struct Authority<'a> {
    roles: &'a BTreeSet<String>,
    is_open: bool,
}

impl Authority<'_> {
    fn permits_service(&self, name: &str) -> bool {
        self.is_open || may_offer(self.roles, name)
    }

    fn permits_tag(&self, tag: &str) -> bool {
        let is_plain =
            tag.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        is_plain || self.is_open || self.roles.contains(ROUTES_ROLE)
    }
}

/// The facts about the local member that determine which records it accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServiceReader {
    is_open: bool,
    is_on_loopback: bool,
    is_link_local: bool,
}

impl ServiceReader {
    /// Describes the owner of `view`.
    pub fn new(view: &View<'_>) -> Self {
        let addrs = own_addrs(view);
        let ips = || addrs.iter().map(|addr| addr.ip().to_canonical());
        Self {
            is_open: view.root().is_open(),
            is_on_loopback: ips().any(|ip| ip.is_loopback()),
            is_link_local: ips().any(is_link_local),
        }
    }

    /// Returns `false` for an address that would lead a proxy to its own host or to a cloud's
    /// metadata service, unless this cluster uses such addresses.
    fn accepts(self, ip: IpAddr) -> bool {
        let is_host = !ip.is_unspecified() && !ip.is_multicast() && ip != Ipv4Addr::BROADCAST;
        is_host
            && (self.is_on_loopback || !ip.is_loopback())
            && (self.is_link_local || !is_link_local(ip))
    }
}

fn is_link_local(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    }
}

/// One of a member's instances, with what decides whether a lookup prefers it.
struct Candidate {
    instance: Instance,
    /// Whether the instance's passing key is set, whatever the member's state.
    is_passing: bool,
    order: u64,
}

impl Candidate {
    /// Parses a member's record of the service `name`. Returns `None` if the record is invalid, or
    /// has no address that the reader accepts.
    fn parse(
        name: &str,
        record: &[u8],
        member: &Member,
        values: &BTreeMap<&str, &[u8]>,
        authority: &Authority<'_>,
        reader: ServiceReader,
    ) -> Option<Self> {
        let Record { port, ips, tags, order, otherwise } = serde_json::from_slice(record).ok()?;
        let definition = ServiceDefinition { name: name.to_owned(), port, ips, tags };
        definition.validate().ok()?;

        let mut addrs = definition.addrs(&member.addrs);
        addrs.retain(|addr| reader.accepts(addr.ip()));
        if addrs.is_empty() {
            return None;
        }

        let ServiceDefinition { name: service, mut tags, .. } = definition;
        tags.retain(|tag| authority.permits_tag(tag));

        let is_passing =
            values.get(passing_key(name, port).as_str()).is_some_and(|value| !value.is_empty());
        let claimed = match otherwise {
            _ if !member.state.is_live() => Health::Down,
            Some(health @ (Health::Maintenance | Health::Pending)) => health,
            _ if is_passing => Health::Passing,
            _ => Health::Critical,
        };

        let is_draining = member.is_draining && member.state.is_live();
        let health = if is_draining { Health::Maintenance } else { claimed };
        let is_drained = is_draining && claimed == Health::Passing;

        let node = member.name.clone().unwrap_or_else(|| member.id.to_string());
        let instance =
            Instance { service, member: member.id, node, addrs, tags, health, is_drained };
        Some(Self { instance, is_passing, order })
    }

    /// Orders by service, and within a service by preference: passing first, then newest first.
    fn sort_key(&self) -> (&str, Reverse<(bool, u64)>) {
        (self.instance.service.as_str(), Reverse((self.is_passing, self.order)))
    }
}

impl Instance {
    /// Creates an instance without addresses or tags. Tests can then set those.
    pub fn new(service: impl Into<String>, member: MemberId, health: Health) -> Self {
        Self {
            service: service.into(),
            member,
            node: member.to_string(),
            addrs: Vec::new(),
            tags: BTreeSet::new(),
            health,
            is_drained: false,
        }
    }

    /// Returns the instances in a member's `values` that its roles permit: one per service, sorted.
    ///
    /// The values are untrusted: invalid records are skipped, tags that the roles do not permit are
    /// dropped, and at most [`SERVICES_MAX`] records are parsed. A member that has left, has
    /// expired or is revoked has no instances.
    pub fn list<'a>(
        member: &Member,
        values: impl IntoIterator<Item = (&'a str, &'a [u8])>,
        reader: ServiceReader,
    ) -> Vec<Self> {
        let mut instances = Self::list_all(member, values, reader);
        instances.dedup_by(|next, kept| next.service == kept.service);
        instances
    }

    /// Like [`Instance::list`], but each instance is followed by the less preferred ones of its
    /// service that a lookup by tag can return.
    pub(crate) fn list_all<'a>(
        member: &Member,
        values: impl IntoIterator<Item = (&'a str, &'a [u8])>,
        reader: ServiceReader,
    ) -> Vec<Self> {
        if !member.state.is_live() && member.state != State::Down {
            return Vec::new();
        }

        let values: BTreeMap<_, _> = values.into_iter().collect();
        let authority = Authority { roles: &member.roles, is_open: reader.is_open };
        let mut candidates: Vec<_> = records(values.iter().map(|(key, value)| (*key, *value)))
            .filter(|(name, _)| authority.permits_service(name))
            .take(SERVICES_MAX)
            .filter_map(|(name, record)| {
                Candidate::parse(name, record, member, &values, &authority, reader)
            })
            .collect();

        candidates.sort_by(|left, right| left.sort_key().cmp(&right.sort_key()));

        // A change of an instance that no lookup returns must not wake the service's watchers.
        let mut instances: Vec<Self> = Vec::new();
        for Candidate { instance, .. } in candidates {
            let hides = |kept: &Self| {
                kept.service == instance.service
                    && instance.tags.iter().all(|tag| kept.tags.contains(tag))
            };
            if !instances.iter().any(hides) {
                instances.push(instance);
            }
        }
        instances
    }

    /// Returns the instance as passing, if it is in maintenance only because its member is
    /// draining.
    pub fn undrained(&self) -> Option<Self> {
        self.is_drained.then(|| Self { health: Health::Passing, is_drained: false, ..self.clone() })
    }

    /// Returns the address to connect to: the first of [`Instance::addrs`].
    ///
    /// # Panics
    /// Panics if the caller has emptied `addrs`.
    pub fn addr(&self) -> SocketAddr {
        self.addrs[0]
    }

    /// Returns `true` if the instance should receive traffic.
    pub fn is_passing(&self) -> bool {
        self.health.is_passing()
    }
}

impl Health {
    /// Returns `true` for [`Health::Passing`] and [`Health::Stale`], which should receive traffic.
    pub fn is_passing(self) -> bool {
        matches!(self, Self::Passing | Self::Stale)
    }

    /// Returns the lower-case name.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Critical => "critical",
            Self::Maintenance => "maintenance",
            Self::Down => "down",
            Self::Pending => "pending",
            Self::Stale => "stale",
            Self::Unknown => "unknown",
        }
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(roles: &[&str]) -> Member {
        let mut member = Member::placeholder(MemberId([1; 32]), State::Live);
        member.declared_name = Some("web-1".into());
        member.roles = roles.iter().map(|role| (*role).to_owned()).collect();
        member.addrs = vec![([192, 0, 2, 1], 8301).into()];
        member
    }

    fn claim(member: &Member, name: &str, record: &str, is_open: bool) -> Vec<Instance> {
        let keys = [format!("{DEFINITION_PREFIX}{name}"), passing_key(name, 80)];
        Instance::list(
            member,
            [(&*keys[0], record.as_bytes()), (&*keys[1], &b"1"[..])],
            ServiceReader { is_open, ..ServiceReader::default() },
        )
    }

    const PLAIN: &str = r#"{"port":80,"later":1}"#;

    #[test]
    fn service_requires_its_role_unless_the_cluster_is_open() {
        assert_eq!(claim(&member(&["cache", "routes"]), "web", PLAIN, false), []);
        for (roles, is_open) in [(&["web"][..], false), (&["*"], false), (&[], true)] {
            let found = claim(&member(roles), "web", PLAIN, is_open);
            assert!(found[0].is_passing() && found[0].addr() == ([192, 0, 2, 1], 80).into());
        }
    }

    #[test]
    fn names_that_a_proxy_would_normalise_are_rejected() {
        for name in ["web-", "-web", "we--b", "Web", "web.", "web_", "web/80", "*", ""] {
            assert_eq!(claim(&member(&["*"]), name, PLAIN, true), [], "{name}");
        }
    }

    #[test]
    fn addresses_that_lead_to_the_readers_own_host_are_dropped() {
        for ip in
            ["127.0.0.1", "[::1]", "[::ffff:127.0.0.1]", "0.0.0.0", "169.254.169.254", "[fe80::1]"]
        {
            let mut member = member(&["web"]);
            member.addrs.insert(0, format!("{ip}:1").parse().expect("address is valid"));
            assert_eq!(claim(&member, "web", PLAIN, false), []);
        }
    }

    #[test]
    fn declared_name_is_never_the_node_name() {
        let declared = member(&["web"]);
        assert_eq!(claim(&declared, "web", PLAIN, false)[0].node, declared.id.to_string());
        let mut attested = declared;
        attested.name = Some("web-1".into());
        assert_eq!(claim(&attested, "web", PLAIN, false)[0].node, "web-1");
    }

    #[test]
    fn routing_tags_require_the_routes_role() {
        let record =
            r#"{"port":80,"tags":["v1.2","traefik.http.routers.web.priority=9","urlprefix-/"]}"#;
        let tags = |roles| claim(&member(roles), "cache", record, false).remove(0).tags;
        assert!(tags(&["cache"]).iter().eq(["v1.2"]) && tags(&["*"]).len() == 1);
        assert_eq!(tags(&["cache", "routes"]).len(), 3);
    }

    #[test]
    fn health_follows_the_member_and_the_current_port() {
        let health = |state, record| {
            let mut owner = member(&["web"]);
            owner.state = state;
            let found = claim(&owner, "web", record, false);
            found.first().map(|instance| instance.health)
        };
        assert_eq!(health(State::Accused, PLAIN), Some(Health::Passing));
        assert_eq!(health(State::Live, r#"{"port":81}"#), Some(Health::Critical));
        assert_eq!(
            health(State::Live, r#"{"port":80,"otherwise":"maintenance"}"#),
            Some(Health::Maintenance)
        );
        assert_eq!(health(State::Down, PLAIN), Some(Health::Down));
        for state in [State::Left, State::Revoked, State::Expired, State::Remembered] {
            assert_eq!(health(state, PLAIN), None);
        }
    }

    #[test]
    fn only_advertised_addresses_that_the_record_names_are_listed() {
        let mut member = member(&["web"]);
        member
            .addrs
            .extend(["[fd00::1]:1", "192.0.2.2:1"].into_iter().flat_map(str::parse::<SocketAddr>));
        for (ips, expected) in [
            ("", "[192.0.2.1:80]"),
            (r#""fd00::1","192.0.2.2""#, "[[fd00::1]:80, 192.0.2.2:80]"),
            (r#""192.0.2.1","192.0.2.2""#, "[]"),
            (r#""192.0.2.9""#, "[]"),
        ] {
            let found = claim(&member, "web", &format!(r#"{{"port":80,"ips":[{ips}]}}"#), false);
            assert_eq!(
                format!("{:?}", Vec::from_iter(found.iter().flat_map(|it| &it.addrs))),
                expected
            );
        }
    }
}
