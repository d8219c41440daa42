//! Snapshots of all services, and their incremental maintenance.

use crate::types::service::Instance;
use ifrit_core::{MemberId, Mono, Now};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
    time::Duration,
};

/// A member is cut off if it has lost at least this many peers for each one that it still sees.
const CUT_OFF_RATIO: usize = 4;
/// Minimum number of lost peers to be cut off. The loss of a single peer is most likely its crash.
const CUT_OFF_MIN: usize = 2;
/// Time after which a lost peer is taken to be dead, provided that some other peer is live. It ends
/// the condition in a network that has really shrunk.
const LOST_RETENTION: Duration = Duration::from_secs(15 * 60);

/// How far a [`Catalog`] can be trusted. Displays as a sentence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Completeness {
    /// The member is not [ready](super::Client::readiness), or does not have
    /// [all values](super::Values::complete) yet. Any instance may be missing.
    #[default]
    Incomplete,
    /// At least two peers, and four fifths of all, went silent within the last 15 minutes (or at
    /// any time, if no peer is left). The member itself may be isolated, so instances that are
    /// listed as down may be healthy. Passing instances are still reachable.
    CutOff,
    /// The catalog is the network's, apart from changes that are still propagating.
    Complete,
}

impl fmt::Display for Completeness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Incomplete => "this member does not have a complete view of the network",
            Self::CutOff => "this member is cut off from nearly all other members",
            Self::Complete => "this member has a complete view of the network",
        })
    }
}

/// An immutable snapshot of all services, yielded by [`ServiceWatch`](super::ServiceWatch). It is
/// cheap to clone, and reading it does not involve the member.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    services: Arc<BTreeMap<String, Arc<Entry>>>,
    completeness: Completeness,
    version: u64,
    /// The version at which a service last lost its last instance.
    removed: u64,
}

#[derive(Clone, Debug, Default)]
struct Entry {
    version: u64,
    instances: BTreeMap<MemberId, Arc<Instance>>,
}

impl Catalog {
    /// Returns how far this snapshot can be trusted. Check it before acting on an absence.
    pub fn completeness(&self) -> Completeness {
        self.completeness
    }

    /// Returns the names of all services that have an instance of any health, sorted.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.services.keys().map(String::as_str)
    }

    /// Returns the instances of a service, of any health, sorted by member id.
    pub fn instances(&self, name: &str) -> impl Iterator<Item = &Instance> + use<'_> {
        let entry = self.services.get(name).into_iter();
        entry.flat_map(|entry| entry.instances.values()).map(Arc::as_ref)
    }

    /// Returns the instances of a service that should receive traffic.
    pub fn passing(&self, name: &str) -> impl Iterator<Item = &Instance> + use<'_> {
        self.instances(name).filter(|instance| instance.is_passing())
    }

    /// Returns the instances of all services, of any health, sorted by service and member id.
    pub fn all(&self) -> impl Iterator<Item = &Instance> {
        self.services.values().flat_map(|entry| entry.instances.values()).map(Arc::as_ref)
    }

    /// Returns a number that increases whenever any instance changes. It is derived from the wall
    /// clock in milliseconds, so it normally also increases across restarts.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Like [`Catalog::version`], but for one service. For an unknown service, it may increase
    /// without a change.
    pub fn version_of(&self, name: &str) -> u64 {
        self.services.get(name).map_or(self.removed, |entry| entry.version)
    }
}

/// The state of one member, as far as the catalog depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Live,
    /// Down by accusation, which a partition also causes.
    Silent,
    /// Absent by its own or the CA's signature.
    Absent,
    /// Removed from the view, which says nothing about why it went silent.
    Forgotten,
}

/// Maintains a catalog. A change costs time in proportion to the number of service names and the
/// instances of the affected services.
#[derive(Debug)]
pub(super) struct Indexer {
    me: MemberId,
    catalog: Catalog,
    /// The names of each member's services.
    offered: BTreeMap<MemberId, Vec<String>>,
    live: BTreeSet<MemberId>,
    /// Peers that were live and went silent, and when.
    lost: BTreeMap<MemberId, Mono>,
}

impl Indexer {
    pub(super) fn new(me: MemberId, now: Now) -> Self {
        let catalog = Catalog { version: now.wall.0, removed: now.wall.0, ..Catalog::default() };
        Self { me, catalog, offered: BTreeMap::new(), live: BTreeSet::new(), lost: BTreeMap::new() }
    }

    pub(super) fn me(&self) -> MemberId {
        self.me
    }

    pub(super) fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns every member that affects the catalog.
    pub(super) fn members(&self) -> impl Iterator<Item = MemberId> {
        self.offered.keys().chain(&self.live).chain(self.lost.keys()).copied()
    }

    /// Replaces the state and the instances of a member.
    pub(super) fn set(
        &mut self,
        id: MemberId,
        presence: Presence,
        instances: Vec<Instance>,
        now: Now,
    ) {
        if id != self.me {
            self.set_presence(id, presence, now.mono);
        }
        let version = (self.catalog.version + 1).max(now.wall.0);
        let names: Vec<_> = instances.iter().map(|instance| instance.service.clone()).collect();
        for name in self.offered.remove(&id).unwrap_or_default() {
            if !names.contains(&name) {
                self.set_instance(name, id, None, version);
            }
        }
        for instance in instances {
            self.set_instance(instance.service.clone(), id, Some(instance), version);
        }
        if !names.is_empty() {
            self.offered.insert(id, names);
        }
    }

    fn set_presence(&mut self, id: MemberId, presence: Presence, now: Mono) {
        let was_live = self.live.remove(&id);
        match presence {
            Presence::Silent if was_live => _ = self.lost.insert(id, now),
            Presence::Silent | Presence::Forgotten => {}
            Presence::Live | Presence::Absent => _ = self.lost.remove(&id),
        }
        if presence == Presence::Live {
            // After a long isolation, the other peers need time to return too.
            if self.live.is_empty() && !was_live {
                self.lost.values_mut().for_each(|since| *since = now);
            }
            self.live.insert(id);
        }
    }

    fn set_instance(&mut self, name: String, id: MemberId, new: Option<Instance>, version: u64) {
        let catalog = &mut self.catalog;
        let known = catalog.services.get(&name).and_then(|entry| entry.instances.get(&id));
        if known.map(Arc::as_ref) == new.as_ref() {
            return;
        }
        catalog.version = version;
        let services = Arc::make_mut(&mut catalog.services);
        let entry = Arc::make_mut(services.entry(name.clone()).or_default());
        entry.version = version;
        match new {
            Some(instance) => entry.instances.insert(id, Arc::new(instance)),
            None => entry.instances.remove(&id),
        };
        if entry.instances.is_empty() {
            services.remove(&name);
            catalog.removed = version;
        }
    }

    /// Updates the catalog's completeness. Returns the time at which it must be updated again, if
    /// it can change without an event.
    pub(super) fn assess(&mut self, has_complete_view: bool, now: Mono) -> Option<Mono> {
        if !self.live.is_empty() {
            self.lost.retain(|_, since| now.since(*since) < LOST_RETENTION);
        }
        let is_cut_off = self.lost.len() >= CUT_OFF_MIN.max(CUT_OFF_RATIO * self.live.len());
        self.catalog.completeness = match (has_complete_view, is_cut_off) {
            (false, _) => Completeness::Incomplete,
            (true, true) => Completeness::CutOff,
            (true, false) => Completeness::Complete,
        };
        let oldest = self.lost.values().min().filter(|_| is_cut_off && !self.live.is_empty());
        oldest.map(|since| *since + LOST_RETENTION)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::service::Health;
    use ifrit_core::Wall;

    const NOW: Now = Now { mono: Mono(0), wall: Wall(1_000) };

    fn id(n: u8) -> MemberId {
        MemberId([n; 32])
    }

    fn offer(indexer: &mut Indexer, n: u8, services: &[&str]) -> Catalog {
        let instance = |service: &&str| Instance {
            service: (*service).to_owned(),
            member: id(n),
            node: String::new(),
            addrs: Vec::new(),
            tags: BTreeSet::new(),
            health: Health::Passing,
        };
        indexer.set(id(n), Presence::Live, services.iter().map(instance).collect(), NOW);
        indexer.catalog().clone()
    }

    #[test]
    fn version_of_a_service_increases_exactly_when_it_changes() {
        let mut indexer = Indexer::new(id(0), NOW);
        let empty = indexer.catalog().clone();
        let first = offer(&mut indexer, 1, &["db", "web"]);
        assert!(first.version_of("web") > empty.version_of("web"));
        assert_eq!(offer(&mut indexer, 1, &["db", "web"]).version(), first.version());
        let second = offer(&mut indexer, 2, &["db"]);
        assert!(second.version_of("db") > first.version_of("db"));
        assert_eq!(second.version_of("web"), first.version_of("web"));
        let third = offer(&mut indexer, 1, &[]);
        assert!(third.version_of("web") > second.version_of("web") && third.names().eq(["db"]));
        assert_eq!((first.all().count(), second.all().count(), third.all().count()), (2, 3, 1));
    }

    #[test]
    fn member_is_cut_off_only_after_silently_losing_nearly_all_peers() {
        let after = |peers: u8, gone: u8, presence, elapsed: Duration| {
            let mut indexer = Indexer::new(id(0), NOW);
            for n in 0..=peers {
                offer(&mut indexer, n, &[]);
            }
            // Members that were never seen live do not count.
            for n in (1..=gone).chain(100..200) {
                indexer.set(id(n), presence, Vec::new(), NOW);
            }
            indexer.assess(true, NOW.mono + elapsed);
            indexer.catalog().completeness() == Completeness::CutOff
        };
        let (silent, soon) = (Presence::Silent, Duration::ZERO);
        assert!(after(10, 8, silent, soon) && after(2, 2, silent, soon));
        assert!(!after(10, 7, silent, soon) && !after(1, 1, silent, soon));
        assert!(!after(10, 10, Presence::Absent, soon));
        assert!(!after(10, 9, silent, LOST_RETENTION) && after(10, 10, silent, LOST_RETENTION));
    }

    #[test]
    fn long_isolation_outlasts_leases_and_the_first_returning_peer() {
        let (mut indexer, later) =
            (Indexer::new(id(0), NOW), Now { mono: NOW.mono + LOST_RETENTION * 2, ..NOW });
        for (presence, now) in
            [(Presence::Live, NOW), (Presence::Silent, NOW), (Presence::Forgotten, later)]
        {
            (1..10).for_each(|n| indexer.set(id(n), presence, Vec::new(), now));
        }
        for returned in 1..=2 {
            indexer.assess(true, later.mono);
            assert_eq!(indexer.catalog().completeness(), Completeness::CutOff);
            indexer.set(id(returned), Presence::Live, Vec::new(), later);
        }
        indexer.assess(true, later.mono);
        assert_eq!(indexer.catalog().completeness(), Completeness::Complete);
    }
}
