//! Snapshots of all services, and their incremental maintenance.

use super::timers::Timers;
use crate::service::{Health, Instance, may_offer};
use ifrit_core::{MemberId, Mono, Now};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

/// A member is cut off if it has lost at least this many peers for each one that it still sees.
const CUT_OFF_RATIO: usize = 4;
/// Minimum number of lost or expired peers that point to a wider fault. A single loss is most
/// likely that peer's own fault.
const CUT_OFF_MIN: usize = 2;
/// Time after which a lost peer is assumed to be dead, provided that some other peer is live.
/// Without this limit, a member of a cluster that has really shrunk would stay cut off.
const LOST_RETENTION: Duration = Duration::from_mins(15);

/// Expiries count as one mass expiry until this long after the last of them. If ephemeral
/// certificates cannot be renewed, their expiries are spread over half an hour.
const EXPIRY_RETENTION: Duration = Duration::from_secs(3600);

/// How far a [`Catalog`] can be trusted. Displays as a sentence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Completeness {
    /// Any instance may be missing from the catalog.
    ///
    /// The member is not [ready](crate::Snapshot::is_ready), or still [waits for the
    /// values](crate::values::Values::complete) of a member that may offer instances. Or [most peers
    /// have expired](Catalog::is_mass_expiry), or its clock is so far ahead that it rejects some
    /// members' certificates.
    #[default]
    Incomplete,
    /// This member may be isolated from the cluster, so peers that appear to be down may be
    /// running.
    ///
    /// If a lookup finds no passing instance, it therefore returns the instances that last passed,
    /// as [`Health::Stale`].
    ///
    /// A member is cut off if it has no link. It is also cut off if at least four fifths of its
    /// peers, and at least two peers, went silent together. For that count:
    ///
    /// - Peers that have not rebutted an accusation count as silent once at least one peer is down.
    /// - Ephemeral peers, which have short-lived certificates, count only if no peer is left.
    ///
    /// Silent peers cease to count after 15 minutes, unless no peer is left.
    CutOff,
    /// The catalog has all of the cluster's instances, apart from changes that are still
    /// propagating.
    Complete,
}

impl fmt::Display for Completeness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Incomplete => "this member does not have a complete view of the cluster",
            Self::CutOff => "this member is cut off from nearly all other members",
            Self::Complete => "this member has a complete view of the cluster",
        })
    }
}

/// An immutable snapshot of all services, yielded by [`ServiceWatch`](super::ServiceWatch). It is
/// cheap to clone, and reading it does not involve the member.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    services: Arc<BTreeMap<String, Arc<Entry>>>,
    /// See [`Local::awaited_roles`].
    awaited_roles: Option<Arc<BTreeSet<String>>>,
    is_cut_off: bool,
    is_mass_expiry: bool,
    version: u64,
    /// The version at which a service last lost its last instance.
    removed: u64,
    local_ip: Option<IpAddr>,
}

/// The instances of one service.
#[derive(Debug)]
struct Entry {
    version: u64,
    /// Sorted by member, and then by preference.
    instances: Vec<Arc<Instance>>,
    /// The instances that are returned only if no other passes, as they then appear: those of
    /// draining members and, while this member is cut off, those that last passed.
    fallbacks: BTreeMap<InstanceId, Instance>,
}

type InstanceId = (MemberId, SocketAddr);

fn id_of(instance: &Instance) -> InstanceId {
    (instance.member, instance.addr())
}

impl Catalog {
    /// Returns how far this snapshot can be trusted. Check it before you act on the absence of an
    /// instance.
    pub fn completeness(&self) -> Completeness {
        self.completeness_if(BTreeSet::is_empty)
    }

    /// Like [`Catalog::completeness`], but for one service. It does not wait for the values of members
    /// that lack the role to offer that service.
    pub fn completeness_of(&self, name: &str) -> Completeness {
        self.completeness_if(|roles| !may_offer(roles, name))
    }

    /// Returns `true` if the catalog is complete for any service that awaits no member's values.
    #[doc(hidden)]
    pub fn is_partly_complete(&self) -> bool {
        self.completeness_if(|_| true) != Completeness::Incomplete
    }

    /// Returns `true` if a lookup can have another result in `other`.
    pub(super) fn differs_from(&self, other: &Self) -> bool {
        let key = |it: &Self| (it.version, it.completeness(), it.is_partly_complete());
        key(self) != key(other) || self.awaited_roles != other.awaited_roles
    }

    fn completeness_if(&self, can_do_without: impl Fn(&BTreeSet<String>) -> bool) -> Completeness {
        if self.is_mass_expiry || !self.awaited_roles.as_deref().is_some_and(can_do_without) {
            Completeness::Incomplete
        } else if self.is_cut_off {
            Completeness::CutOff
        } else {
            Completeness::Complete
        }
    }

    /// Returns `true` if the catalog is incomplete because most peers have expired together. An
    /// outage of the CA or of a token issuer can cause that.
    ///
    /// A mass expiry ends when half as many peers as before are live, when the expired peers are
    /// revoked, or after an hour.
    pub fn is_mass_expiry(&self) -> bool {
        self.is_mass_expiry
    }

    /// Returns the names of all services that have an instance of any health, sorted.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.services.keys().map(String::as_str)
    }

    /// Returns the instances of a service, of any health, sorted by member id. An instance that is
    /// down is omitted if another member has taken over its address.
    ///
    /// Of a member's several instances, only the newest that passes is returned, so that no member
    /// can attract more than its share of the traffic.
    pub fn instances(&self, name: &str) -> impl Iterator<Item = &Instance> + use<'_> {
        self.select(name, |_| true)
    }

    /// Like [`Catalog::instances`], but returns only those that match `filter`.
    ///
    /// Use this method instead of filtering the result of `instances`, for example by tag. It chooses
    /// among a member's *matching* instances. If none passes anywhere, it falls back to the instances
    /// of draining members, and to those that last passed while this member is
    /// [cut off](Completeness::CutOff).
    pub fn select<F: Fn(&Instance) -> bool>(
        &self,
        name: &str,
        filter: F,
    ) -> impl Iterator<Item = &Instance> + use<'_, F> {
        let entry = self.services.get(name);
        let instances = entry.into_iter().flat_map(|entry| &entry.instances).map(Arc::as_ref);

        let has_passing_match =
            || instances.clone().any(|instance| instance.is_passing() && filter(instance));
        let fallback = entry
            .map(|entry| &entry.fallbacks)
            .filter(|fallbacks| !fallbacks.is_empty() && !has_passing_match());

        let mut previous = None;
        let matching = instances.filter(move |instance| filter(instance));
        let preferred = matching.filter(move |it| previous.replace(it.member) != Some(it.member));
        preferred.map(move |instance| {
            fallback.and_then(|fallbacks| fallbacks.get(&id_of(instance))).unwrap_or(instance)
        })
    }

    /// Returns the tags by which an instance of a service can be [selected](Catalog::select).
    pub fn tags(&self, name: &str) -> BTreeSet<&str> {
        let instances = self.services.get(name).into_iter().flat_map(|entry| &entry.instances);
        instances.flat_map(|instance| &instance.tags).map(String::as_str).collect()
    }

    /// Returns the instances of a service that should receive traffic.
    pub fn passing(&self, name: &str) -> impl Iterator<Item = &Instance> + use<'_> {
        self.instances(name).filter(|instance| instance.is_passing())
    }

    /// Returns the instances of all services, of any health, sorted by service and member id.
    pub fn all(&self) -> impl Iterator<Item = &Instance> {
        self.names().flat_map(|name| self.instances(name))
    }

    /// Returns the local member's first advertised address.
    pub fn local_ip(&self) -> Option<IpAddr> {
        self.local_ip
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
    /// Live, but accused. If the member is correct and reachable, it rebuts the accusation before
    /// `overdue_at`.
    Accused {
        overdue_at: Mono,
    },
    /// Down because it did not answer, which a partition also causes.
    Silent {
        is_ephemeral: bool,
    },
    /// Absent according to its own signed note or will, or not reported up yet.
    Absent,
    Revoked,
    /// Expired, which says nothing about why it went silent.
    Expired,
}

/// Maintains a catalog. A change costs time in proportion to the number of service names and the
/// instances of the affected services.
#[derive(Debug)]
pub(super) struct Indexer {
    me: MemberId,
    catalog: Catalog,
    /// The names of each member's services.
    offered: BTreeMap<MemberId, Vec<String>>,
    /// The instances of each service, with the health that their members last signed.
    claims: BTreeMap<String, BTreeMap<MemberId, Vec<Arc<Instance>>>>,
    /// The services whose entries must be rebuilt.
    changed: BTreeSet<String>,
    live: BTreeSet<MemberId>,
    /// The live peers that are accused, with the time at which each rebuttal is overdue.
    accused: Timers,
    /// The live peers whose rebuttal is overdue.
    silent: BTreeSet<MemberId>,
    lost: LostPeers,
    /// Members whose latest values are overdue.
    overdue: BTreeSet<MemberId>,
    expiries: Option<Expiries>,
    is_cut_off: bool,
    hide_after: Option<Duration>,
    /// The providers that are down, with the time from which they are omitted.
    hide_at: Timers,
    hidden: BTreeSet<MemberId>,
}

/// The peers that were live and went silent.
#[derive(Debug, Default)]
struct LostPeers {
    since: Timers,
    ephemeral: BTreeSet<MemberId>,
}

impl LostPeers {
    fn insert(&mut self, id: MemberId, is_ephemeral: bool, now: Mono) {
        self.since.insert(id, now);
        if is_ephemeral {
            self.ephemeral.insert(id);
        }
    }

    fn remove(&mut self, id: &MemberId) {
        self.since.remove(id);
        self.ephemeral.remove(id);
    }

    /// Treats all lost peers as if they had been lost at `now`.
    fn restart(&mut self, now: Mono) {
        for id in Vec::from_iter(self.since.members()) {
            self.since.insert(id, now);
        }
    }

    /// Forgets the peers that have been lost for `retention`. Returns `true` if there were any.
    fn forget(&mut self, retention: Duration, now: Mono) -> bool {
        let before = self.since.len();
        while let Some(id) = self.since.pop_if(|since| now.since(since) >= retention) {
            self.ephemeral.remove(&id);
        }
        self.since.len() < before
    }
}

/// The peers by how they respond, from which a member infers that it is cut off.
struct PeerCounts {
    /// Live peers that owe no overdue rebuttal.
    healthy: usize,
    /// Accused peers whose rebuttal is overdue.
    silent: usize,
    /// Lost peers. Ephemeral ones count only if no peer is healthy.
    lost: usize,
}

/// The peers that have expired while they were live. Members that leave or crash, as in a scale-in,
/// do not count.
#[derive(Debug)]
struct Expiries {
    /// The peers that were live at the first expiry. Only they count, so a minority cannot inflate
    /// its share by expiring under many identities.
    cohort: BTreeSet<MemberId>,
    expired: BTreeSet<MemberId>,
    until: Mono,
}

impl Expiries {
    /// Returns `true` if most of the cohort has expired, and the live peers number less than
    /// half of the cohort.
    fn is_majority(&self, live: usize) -> bool {
        let cohort = self.cohort.len();
        let expired = self.expired.len();
        expired >= CUT_OFF_MIN && 2 * expired > cohort && 2 * live < cohort
    }
}

/// The facts about the local member on which the catalog depends.
#[derive(Clone, Debug)]
pub(super) struct Local {
    /// The roles of the members whose values have yet to arrive, or `None` if any instance may be
    /// missing.
    pub(super) awaited_roles: Option<Arc<BTreeSet<String>>>,
    pub(super) has_link: bool,
    pub(super) ip: Option<IpAddr>,
    /// The sequence number of the latest revocation list.
    pub(super) revocations: u64,
    /// The peers that one outage affects all go down within this time. Slower losses are churn.
    pub(super) outage_window: Duration,
}

impl Indexer {
    pub(super) fn new(me: MemberId, now: Now) -> Self {
        let catalog = Catalog {
            version: now.wall.as_unix_millis(),
            removed: now.wall.as_unix_millis(),
            ..Catalog::default()
        };
        Self {
            me,
            catalog,
            offered: BTreeMap::new(),
            claims: BTreeMap::new(),
            changed: BTreeSet::new(),
            live: BTreeSet::new(),
            accused: Timers::default(),
            silent: BTreeSet::new(),
            lost: LostPeers::default(),
            overdue: BTreeSet::new(),
            expiries: None,
            is_cut_off: false,
            hide_after: None,
            hide_at: Timers::default(),
            hidden: BTreeSet::new(),
        }
    }

    pub(super) fn hide_after(&mut self, time: Duration) {
        self.hide_after = Some(time);
    }

    pub(super) fn me(&self) -> MemberId {
        self.me
    }

    pub(super) fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns every member that affects the catalog.
    pub(super) fn members(&self) -> impl Iterator<Item = MemberId> {
        self.offered.keys().chain(&self.live).copied().chain(self.lost.since.members())
    }

    /// Returns the members that count towards a mass expiry.
    pub(super) fn expired(&self) -> impl Iterator<Item = MemberId> {
        self.expiries.iter().flat_map(|expiries| &expiries.expired).copied()
    }

    /// Replaces the state of a member and the instances that it has signed. Takes effect with
    /// [`Indexer::commit`].
    pub(super) fn set(
        &mut self,
        id: MemberId,
        presence: Presence,
        instances: Vec<Instance>,
        now: Mono,
    ) {
        let was_live = self.live.contains(&id);
        if id != self.me {
            self.set_presence(id, presence, now);
        }
        let is_live_peer = self.live.contains(&id);

        let is_down_provider = !is_live_peer && !instances.is_empty();
        if !is_down_provider {
            self.hide_at.remove(&id);
            self.hidden.remove(&id);
        } else if let Some(delay) = self.hide_after
            && !self.hide_at.contains(&id)
            && !self.hidden.contains(&id)
        {
            self.hide_at.insert(id, now + delay);
        }

        // Most events of a live member, such as an accusation, change none of its instances.
        let names = self.offered.get(&id).into_iter().flatten();
        let known = names.filter_map(|name| self.claims.get(name)?.get(&id));
        let known = known.flatten().map(Arc::as_ref);
        if was_live && is_live_peer && known.eq(&instances) {
            return;
        }

        for name in self.offered.remove(&id).unwrap_or_default() {
            self.claims.entry(name.clone()).or_default().remove(&id);
            self.changed.insert(name);
        }
        for of_service in instances.chunk_by(|first, next| first.service == next.service) {
            let name = of_service[0].service.clone();
            let claims = of_service.iter().cloned().map(Arc::new).collect();
            self.offered.entry(id).or_default().push(name.clone());
            self.claims.entry(name.clone()).or_default().insert(id, claims);
            self.changed.insert(name);
        }
    }

    /// Records whether a live member's latest values are overdue.
    pub(super) fn set_overdue(&mut self, id: MemberId, is_overdue: bool) {
        let has_changed =
            if is_overdue { self.overdue.insert(id) } else { self.overdue.remove(&id) };
        if has_changed {
            self.changed.extend(self.offered.get(&id).into_iter().flatten().cloned());
        }
    }

    /// Returns `true` if the state of some peer is uncertain, so that it matters whether there is
    /// any link.
    pub(super) fn has_doubts(&self) -> bool {
        !self.lost.since.is_empty() || !self.overdue.is_empty()
    }

    fn count_expiry(&mut self, id: MemberId, now: Mono) {
        // If the peer is not in the cohort of an earlier expiry, the peers have changed since, so
        // that expiry was a separate event.
        let is_mass_expiry = self.catalog.is_mass_expiry;
        self.expiries.take_if(|expiries| !is_mass_expiry && !expiries.cohort.contains(&id));

        let expiries = self.expiries.get_or_insert_with(|| Expiries {
            cohort: self.live.clone(),
            expired: BTreeSet::new(),
            until: now,
        });
        if expiries.cohort.contains(&id) {
            expiries.expired.insert(id);
            expiries.until = now + EXPIRY_RETENTION;
        }
    }

    fn set_presence(&mut self, id: MemberId, presence: Presence, now: Mono) {
        if presence == Presence::Expired && self.live.contains(&id) {
            self.count_expiry(id, now);
        }

        let was_live = self.live.remove(&id);
        self.accused.remove(&id);
        self.silent.remove(&id);
        match presence {
            Presence::Silent { is_ephemeral } if was_live => {
                self.lost.insert(id, is_ephemeral, now);
            }
            Presence::Accused { overdue_at } => {
                self.accused.insert(id, overdue_at);
            }
            Presence::Absent => {
                self.lost.remove(&id);
            }
            Presence::Revoked => {
                self.lost.remove(&id);

                // A member can expire on purpose, and the operator must be able to undo that.
                if let Some(expiries) = &mut self.expiries {
                    expiries.expired.remove(&id);
                }
            }
            Presence::Live | Presence::Silent { .. } | Presence::Expired => {}
        }

        if matches!(presence, Presence::Live | Presence::Accused { .. }) {
            self.lost.remove(&id);
            if let Some(expiries) = &mut self.expiries {
                expiries.expired.remove(&id);
            }

            // After a long isolation, the other peers need time to return too.
            if self.live.is_empty() && !was_live {
                self.lost.restart(now);
            }
            self.live.insert(id);
        }
    }

    /// Updates the catalog. Returns the time at which it must be updated again, if it can change
    /// without an event.
    pub(super) fn commit(&mut self, local: &Local, now: Now) -> Option<Mono> {
        self.update_cut_off(local, now.mono);
        self.hide_down_providers(now.mono);

        let version = (self.catalog.version + 1).max(now.wall.as_unix_millis());
        for name in std::mem::take(&mut self.changed) {
            self.rebuild(name, version);
        }
        self.catalog.local_ip = local.ip;

        self.update_mass_expiry(now.mono);
        self.catalog.awaited_roles.clone_from(&local.awaited_roles);
        self.catalog.is_cut_off = self.is_cut_off;

        self.next_change()
    }

    /// Forgets old losses, and decides whether this member is [cut off](Completeness::CutOff).
    fn update_cut_off(&mut self, local: &Local, now: Mono) {
        let was_cut_off = self.is_cut_off;

        let retention = if !was_cut_off {
            local.outage_window
        } else if self.live.is_empty() {
            Duration::MAX
        } else {
            LOST_RETENTION
        };
        let has_forgotten_peers = self.lost.forget(retention, now);

        while let Some(id) = self.accused.pop_if(|overdue_at| overdue_at <= now) {
            self.silent.insert(id);
        }

        // Peers go down one by one, so the silent peers count too. Otherwise the services of the
        // first peers to go down would be empty until the other peers follow. Accusations alone
        // prove nothing, however, because an attacker can repeat them after each rebuttal.
        let PeerCounts { healthy, silent, lost } = self.count_peers();
        let has_lost_most = lost > 0 && lost + silent >= CUT_OFF_MIN.max(CUT_OFF_RATIO * healthy);
        self.is_cut_off = has_lost_most || (!local.has_link && self.has_doubts());

        // Which instances are stale depends on whether this member is cut off, and on the lost
        // peers.
        if self.is_cut_off != was_cut_off || (self.is_cut_off && has_forgotten_peers) {
            self.changed.extend(self.claims.keys().cloned());
        }
    }

    fn count_peers(&self) -> PeerCounts {
        let silent = self.silent.len();
        let healthy = self.live.len() - silent;

        let ignored = if healthy == 0 { 0 } else { self.lost.ephemeral.len() };
        let lost = self.lost.since.len() - ignored;
        PeerCounts { healthy, silent, lost }
    }

    /// Hides the providers that have been down for `hide_after`.
    fn hide_down_providers(&mut self, now: Mono) {
        while let Some(id) = self.hide_at.pop_if(|at| at <= now) {
            self.hidden.insert(id);
            self.changed.extend(self.offered.get(&id).into_iter().flatten().cloned());
        }
    }

    /// Decides whether most peers have [expired together](Catalog::is_mass_expiry).
    fn update_mass_expiry(&mut self, now: Mono) {
        let was_mass_expiry = self.catalog.is_mass_expiry;
        let live = self.live.len();

        // An event that has ended is forgotten, or a later scale-in would revive it.
        self.expiries.take_if(|expiries| {
            let has_recovered = was_mass_expiry && !expiries.is_majority(live);
            has_recovered || expiries.until <= now || expiries.expired.is_empty()
        });
        self.catalog.is_mass_expiry =
            self.expiries.as_ref().is_some_and(|expiries| expiries.is_majority(live));
    }

    /// Returns the earliest time at which the catalog can change without an event.
    fn next_change(&self) -> Option<Mono> {
        let provider_hidden = self.hide_at.earliest();

        let has_lost_peers = self.count_peers().lost > 0;
        let rebuttal_overdue = self.accused.earliest().filter(|_| has_lost_peers);

        let loss_forgotten = if self.is_cut_off && !self.live.is_empty() {
            self.lost.since.earliest().map(|since| since + LOST_RETENTION)
        } else {
            None
        };

        let mass_expiry = self.expiries.as_ref().filter(|_| self.catalog.is_mass_expiry);
        let mass_expiry_ended = mass_expiry.map(|expiries| expiries.until);

        [provider_hidden, rebuttal_overdue, loss_forgotten, mass_expiry_ended]
            .into_iter()
            .flatten()
            .min()
    }

    /// Replaces the entry of one service, if it has changed.
    fn rebuild(&mut self, name: String, version: u64) {
        let entry = self.build_entry(&name, version);
        if self.claims.get(&name).is_some_and(BTreeMap::is_empty) {
            self.claims.remove(&name);
        }

        let catalog = &mut self.catalog;
        let is_unchanged = match catalog.services.get(&name) {
            Some(old) => old.instances == entry.instances && old.fallbacks == entry.fallbacks,
            None => entry.instances.is_empty(),
        };
        if is_unchanged {
            return;
        }

        catalog.version = version;
        let services = Arc::make_mut(&mut catalog.services);
        if entry.instances.is_empty() {
            services.remove(&name);
            catalog.removed = version;
        } else {
            services.insert(name, Arc::new(entry));
        }
    }

    /// Derives what a lookup of one service returns.
    fn build_entry(&self, name: &str, version: u64) -> Entry {
        let claims = self.claims.get(name).into_iter().flat_map(BTreeMap::values).flatten();
        let (mut instances, mut down): (Vec<_>, Vec<_>) =
            claims.cloned().partition(|instance| self.is_live(instance.member));

        // The signed health holds only for a live member whose values are current.
        let mut fallbacks = BTreeMap::new();
        for instance in instances.iter_mut().chain(&mut down) {
            let id = instance.member;
            let (health, is_in_doubt) = if !self.is_live(id) {
                (Health::Down, self.lost.since.contains(&id))
            } else if self.overdue.contains(&id) {
                (Health::Unknown, true)
            } else {
                fallbacks.extend(instance.undrained().map(|it| (id_of(&it), it)));
                continue;
            };

            if self.is_cut_off && is_in_doubt && instance.is_passing() {
                let mut instance = Instance::clone(instance);
                instance.health = Health::Stale;
                fallbacks.insert(id_of(&instance), instance);
            }
            Arc::make_mut(instance).health = health;
        }

        down.retain(|instance| {
            fallbacks.contains_key(&id_of(instance)) || !self.hidden.contains(&instance.member)
        });

        // An instance that is down is omitted if another instance has its address. Live instances
        // take precedence, and then stale instances.
        down.sort_by_key(|instance| !fallbacks.contains_key(&id_of(instance)));
        let mut taken_addrs: BTreeSet<_> =
            instances.iter().flat_map(|instance| &instance.addrs).copied().collect();
        for instance in down {
            let is_addr_free = taken_addrs.insert(instance.addr());
            if is_addr_free {
                instances.push(instance);
            }
        }

        instances.sort_by_key(|instance| instance.member);
        Entry { version, instances, fallbacks }
    }

    /// Returns `true` for a live peer, and for the local member.
    fn is_live(&self, id: MemberId) -> bool {
        id == self.me || self.live.contains(&id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ifrit_core::Wall;
    use std::sync::LazyLock;

    const NOW: Now = Now { mono: Mono::ORIGIN, wall: Wall::from_unix_millis(1_000) };
    static LOCAL: LazyLock<Local> = LazyLock::new(|| Local {
        awaited_roles: Some(Arc::default()),
        has_link: true,
        ip: None,
        revocations: 0,
        outage_window: Duration::from_secs(40),
    });
    const ACCUSED: Presence = Presence::Accused { overdue_at: NOW.mono };
    const SILENT: Presence = Presence::Silent { is_ephemeral: false };

    fn id(n: u8) -> MemberId {
        MemberId([n; 32])
    }

    /// Members whose numbers differ by 100 have the same address.
    fn instance(n: u8, service: &str, health: Health) -> Instance {
        let addrs = vec![([192, 0, 2, n % 100], 80).into()];
        let mut instance = Instance::new(service, id(n), health);
        instance.addrs = addrs;
        instance
    }

    fn offer(indexer: &mut Indexer, n: u8, services: &[&str]) -> Catalog {
        let instances = services.iter().map(|service| instance(n, service, Health::Passing));
        indexer.set(id(n), Presence::Live, instances.collect(), NOW.mono);
        indexer.commit(&LOCAL, NOW);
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
                indexer.set(id(n), presence, Vec::new(), NOW.mono);
            }
            indexer.commit(&LOCAL, NOW);
            indexer.commit(&LOCAL, Now { mono: NOW.mono + elapsed, ..NOW });
            indexer.catalog().completeness() == Completeness::CutOff
        };
        let (silent, soon) = (SILENT, Duration::ZERO);
        let ephemeral = Presence::Silent { is_ephemeral: true };
        assert!(!after(10, 9, ephemeral, soon) && after(10, 10, ephemeral, soon));
        assert!(after(10, 8, silent, soon) && after(2, 2, silent, soon));
        assert!(!after(10, 7, silent, soon) && !after(1, 1, silent, soon));
        assert!(!after(10, 10, Presence::Absent, soon) && !after(10, 10, ACCUSED, soon));
        assert!(!after(10, 9, silent, LOST_RETENTION) && after(10, 10, silent, LOST_RETENTION));
    }

    #[test]
    fn long_isolation_outlasts_leases_and_the_first_returning_peer() {
        let (mut indexer, later) =
            (Indexer::new(id(0), NOW), Now { mono: NOW.mono + LOST_RETENTION * 2, ..NOW });
        for (presence, now) in [(Presence::Live, NOW), (SILENT, NOW), (Presence::Expired, later)] {
            (1..10).for_each(|n| indexer.set(id(n), presence, Vec::new(), now.mono));
            indexer.commit(&LOCAL, now);
        }
        for returned in 1..=2 {
            indexer.commit(&LOCAL, later);
            assert_eq!(indexer.catalog().completeness(), Completeness::CutOff);
            indexer.set(id(returned), Presence::Live, Vec::new(), later.mono);
        }
        indexer.commit(&LOCAL, later);
        assert_eq!(indexer.catalog().completeness(), Completeness::Complete);
    }

    #[test]
    fn rebutted_accusations_do_not_cut_a_member_off() {
        for (overdue_at, expected) in
            [(Mono::from_nanos(1), Completeness::Complete), (NOW.mono, Completeness::CutOff)]
        {
            let mut indexer = Indexer::new(id(0), NOW);
            (1..=4).for_each(|n| _ = offer(&mut indexer, n, &[]));
            for (n, presence) in (1..).zip([SILENT, Presence::Accused { overdue_at }].repeat(2)) {
                indexer.set(id(n), presence, Vec::new(), NOW.mono);
            }
            let next = indexer.commit(&LOCAL, NOW);
            assert_eq!(indexer.catalog().completeness(), expected);
            assert_eq!(next == Some(overdue_at), expected == Completeness::Complete);
        }
    }

    #[test]
    fn gradual_churn_does_not_cut_a_member_off() {
        let (mut indexer, mut now) = (Indexer::new(id(0), NOW), NOW);
        (1..20).for_each(|n| _ = offer(&mut indexer, n, &[]));
        for n in 2..20 {
            now.mono = now.mono + LOCAL.outage_window / 2;
            indexer.set(id(n), SILENT, Vec::new(), now.mono);
            indexer.commit(&LOCAL, now);
            assert_eq!(indexer.catalog().completeness(), Completeness::Complete);
        }
    }

    #[test]
    fn cut_off_member_falls_back_per_service_and_respects_signed_facts() {
        use Health::*;
        let mut indexer = Indexer::new(id(0), NOW);
        let cases = [
            (1, "visible", Presence::Live, Passing, Some(Passing)),
            (2, "visible", SILENT, Passing, Some(Down)),
            (101, "visible", SILENT, Passing, None),
            (6, "accused", ACCUSED, Passing, Some(Passing)),
            (3, "lost", SILENT, Passing, Some(Stale)),
            (4, "lost", SILENT, Maintenance, Some(Down)),
            (5, "killed", Presence::Absent, Passing, Some(Down)),
        ];
        for (n, service, presence, signed, _) in cases {
            offer(&mut indexer, n, &[]);
            indexer.set(id(n), presence, vec![instance(n, service, signed)], NOW.mono);
        }
        indexer.commit(&LOCAL, NOW);
        for (n, .., expected) in cases {
            let found = indexer.catalog().all().find(|it| it.member == id(n));
            assert_eq!(found.map(|it| it.health), expected, "{n}");
        }
        assert_eq!(offer(&mut indexer, 2, &[]).passing("lost").count(), 0);
    }

    #[test]
    fn fallback_is_decided_after_the_filter() {
        let mut indexer = Indexer::new(id(0), NOW);
        (0..=2).for_each(|n| _ = offer(&mut indexer, n, &["db"]));
        for n in 1..=2 {
            indexer.set(id(n), SILENT, vec![instance(n, "db", Health::Passing)], NOW.mono);
        }
        indexer.commit(&LOCAL, NOW);

        let health = |members: &[u8]| {
            let selected = indexer.catalog().select("db", |it| members.contains(&it.member.0[0]));
            selected.map(|it| it.health).collect::<Vec<_>>()
        };
        assert_eq!(health(&[0, 1]), [Health::Passing, Health::Down]);
        assert_eq!(health(&[1]), [Health::Stale]);
    }

    #[test]
    fn overdue_instance_is_unknown_or_stale_without_a_link() {
        let mut indexer = Indexer::new(id(0), NOW);
        (1..=3).for_each(|n| _ = offer(&mut indexer, n, &[]));
        let mut version = offer(&mut indexer, 1, &["db"]).version();

        for (is_overdue, has_link, expected) in [
            (true, true, Health::Unknown),
            (true, false, Health::Stale),
            (false, false, Health::Passing),
            (true, true, Health::Unknown),
        ] {
            indexer.set_overdue(id(1), is_overdue);
            indexer.commit(&Local { has_link, ..LOCAL.clone() }, NOW);
            assert!(indexer.catalog().all().map(|it| it.health).eq([expected]));
            assert!(std::mem::replace(&mut version, indexer.catalog().version()) < version);
        }
    }

    #[test]
    fn only_the_expiry_of_most_live_peers_is_an_error() {
        use Presence::{Absent, Expired, Live, Revoked};
        let identities: Vec<_> =
            (20..40).flat_map(|n| [(n..n + 1, Live), (n..n + 1, Expired)]).collect();

        for (case, steps, expected) in [
            ("most expire", vec![(0..6, Expired)], true),
            ("half expire", vec![(0..5, Expired)], false),
            ("scale-in", vec![(0..9, Absent), (0..9, Expired)], false),
            ("scale-in by force", vec![(0..7, SILENT), (0..7, Expired)], false),
            ("minority, then scale-in", vec![(0..2, Expired), (2..10, Absent)], false),
            ("one peer with many identities", identities, false),
            ("they are revoked", vec![(0..6, Expired), (0..6, Revoked)], false),
            ("one is revoked", vec![(0..8, Expired), (0..1, Revoked)], true),
            ("minority, then others are revoked", vec![(0..4, Expired), (4..7, Revoked)], false),
            ("they return", vec![(0..10, Expired), (0..5, Live)], false),
            ("they are replaced", vec![(0..10, Expired), (20..25, Live)], false),
            (
                "replaced, then scale-in",
                vec![(0..6, Expired), (20..26, Live), (20..26, Absent)],
                false,
            ),
            (
                "after an expiry and a deploy",
                vec![(0..1, Expired), (20..30, Live), (1..10, Absent), (20..30, Expired)],
                true,
            ),
            ("again", vec![(0..10, Expired), (0..10, Live), (4..10, Expired)], true),
        ] {
            let mut indexer = Indexer::new(id(99), NOW);
            for (members, presence) in [(0..10, Live)].into_iter().chain(steps) {
                members.for_each(|n| indexer.set(id(n), presence, Vec::new(), NOW.mono));
                indexer.commit(&LOCAL, NOW);
            }
            let is_error = |it: &Indexer| it.catalog().completeness() == Completeness::Incomplete;
            assert_eq!(is_error(&indexer), expected, "{case}");

            indexer.commit(&LOCAL, Now { mono: NOW.mono + EXPIRY_RETENTION, ..NOW });
            assert!(!is_error(&indexer), "{case}");
        }
    }
}
