//! Admission control for incoming handshakes, which unauthenticated peers can start at will.

use super::{
    connections::Connections,
    link::{Link, Stage},
};
use crate::{
    limits::{rate::KeyedRateLimiter, *},
    types::addr::host_of,
};
use ifrit_core::{MemberId, Mono};
use quinn_proto::{ConnectionId, Incoming};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

/// Action to take on the first packet of a connection.
pub(super) enum Admission {
    Ignore,
    /// Validate the peer's address first.
    Retry,
    Accept,
}

/// A connection to drop in favour of a new handshake.
pub(super) enum Eviction {
    Closed(usize),
    Handshake(usize),
}

/// The handshakes of one host that may be evicted.
struct HostHandshakes {
    count: usize,
    /// Start time and slot of the oldest one.
    oldest: (Instant, usize),
}

/// Counts incoming handshakes and their cost, in total and per host.
pub(crate) struct Acceptor {
    /// Number of handshakes that are in progress, or have failed but are not yet discarded.
    open: usize,
    /// Rate limit for handshakes from unvalidated addresses.
    unvalidated: KeyedRateLimiter<()>,
    /// Rate limits for validated addresses: in total, per IP address and per host.
    total: KeyedRateLimiter<()>,
    by_addr: KeyedRateLimiter<IpAddr>,
    by_host: KeyedRateLimiter<IpAddr>,
    /// Separate budget for each host's first handshakes, which do not count towards `total`.
    first: KeyedRateLimiter<()>,
    first_by_host: KeyedRateLimiter<IpAddr>,
    /// Separate budget for the addresses that members advertise. Non-members cannot pass address
    /// validation for these.
    members: KeyedRateLimiter<()>,
    by_member: KeyedRateLimiter<SocketAddr>,
    member_addrs: MemberAddrs,
    /// The subset of `member_addrs` whose members are not live.
    absent_addrs: MemberAddrs,
    tokens: UsedTokens,
    /// [`HALF_OPEN_GRACE`], for the current slowdown.
    grace: Duration,
}

impl Default for Acceptor {
    fn default() -> Self {
        Self {
            open: 0,
            unvalidated: KeyedRateLimiter::new(UNVALIDATED_BURST, UNVALIDATED_REFILL),
            total: KeyedRateLimiter::new(ACCEPTS_BURST, ACCEPT_REFILL),
            by_addr: KeyedRateLimiter::new(ACCEPTS_PER_HOST, ACCEPT_REFILL_PER_HOST),
            by_host: KeyedRateLimiter::new(
                ACCEPTS_PER_HOST * ADDRS_PER_SUBNET,
                ACCEPT_REFILL_PER_HOST / ADDRS_PER_SUBNET,
            ),
            first: KeyedRateLimiter::new(FIRST_ACCEPTS_BURST, FIRST_ACCEPT_REFILL),
            first_by_host: KeyedRateLimiter::new(
                FIRST_ACCEPTS_PER_HOST,
                FIRST_ACCEPT_REFILL_PER_HOST,
            ),
            members: KeyedRateLimiter::new(MEMBER_ACCEPTS_BURST, MEMBER_ACCEPT_REFILL),
            by_member: KeyedRateLimiter::new(ACCEPTS_PER_MEMBER, ACCEPT_REFILL_PER_MEMBER),
            member_addrs: MemberAddrs::default(),
            absent_addrs: MemberAddrs::default(),
            tokens: UsedTokens::default(),
            grace: HALF_OPEN_GRACE,
        }
    }
}

impl Acceptor {
    /// Gives handshakes longer to complete while the local member is slow (R25).
    pub(crate) fn set_slowdown(&mut self, slowdown: u32) {
        self.grace = (HALF_OPEN_GRACE * slowdown).min(HANDSHAKE_TIMEOUT / 2);
    }

    /// Sets the addresses in a member's note, which have their own handshake budget. An empty list
    /// removes the member.
    pub(crate) fn set_member_addrs(
        &mut self,
        member: MemberId,
        addrs: Vec<SocketAddr>,
        is_live: bool,
    ) {
        self.absent_addrs.set(member, if is_live { Vec::new() } else { addrs.clone() });
        self.member_addrs.set(member, addrs);
    }

    /// Returns `true` if a live member advertises `addr`.
    pub(crate) fn has_live_member_at(&self, addr: SocketAddr) -> bool {
        self.member_addrs.count(addr) > self.absent_addrs.count(addr)
    }

    /// Spends the budget for unvalidated addresses, so that the next handshake gets a Retry.
    #[cfg(test)]
    pub(super) fn require_validation(&mut self, now: Mono) {
        while !self.must_validate(now) {}
    }

    /// Applies the rate limits to the first packet of a connection.
    pub(super) fn screen(&mut self, incoming: &Incoming, now: Mono) -> Admission {
        // Quinn allows a Retry unless the packet already carries a Retry token.
        if incoming.may_retry() {
            return if self.must_validate(now) { Admission::Retry } else { Admission::Accept };
        }

        let is_admitted = self.admit(incoming.remote_address(), *incoming.orig_dst_cid(), now);
        if is_admitted { Admission::Accept } else { Admission::Ignore }
    }

    /// Records that quinn has accepted a handshake. Its Retry token is consumed only now, because
    /// otherwise a corrupted copy of the packet would invalidate the token.
    pub(super) fn on_started(&mut self, from: SocketAddr, token: Option<ConnectionId>, now: Mono) {
        self.open += 1;
        if let Some(id) = token {
            self.tokens.insert(from, id, now);
        }
    }

    /// Records that a handshake has succeeded, or that its connection was dropped.
    pub(super) fn on_finished(&mut self) {
        self.open -= 1;
    }

    pub(super) fn half_open(&self) -> usize {
        self.open
    }

    pub(super) fn is_full(&self) -> bool {
        self.open >= HALF_OPEN_MAX
    }

    /// Returns `true` if a handshake from `addr` may exceed [`HALF_OPEN_MAX`]. Each member address
    /// has one slot of its own, because all members may call this one at the same moment.
    pub(super) fn has_member_slot(&self, connections: &Connections, addr: SocketAddr) -> bool {
        let uses_slot = |link: &Link| link.is_half_open() && link.remote_addr() == addr;
        self.member_addrs.contains(addr) && !connections.iter().any(|(_, link)| uses_slot(link))
    }

    /// Returns the largest number of handshakes, including those in the members' own slots.
    pub(super) fn half_open_limit(&self) -> usize {
        HALF_OPEN_MAX + self.member_addrs.counts.len()
    }

    /// Selects a connection to evict for a handshake from `newcomer`. Per-host counts are reliable
    /// here, because every address is validated once there are more than [`HALF_OPEN_RETRY`]
    /// handshakes. A handshake from a member's address immediately displaces any non-member's
    /// handshake.
    ///
    /// Closed links are evicted first. Quinn retains each for three probe timeouts, which can add
    /// up to 49 s because they include delays reported by the peer. A peer that still sends on such
    /// a link gets a stateless reset.
    pub(super) fn select_eviction(
        &self,
        connections: &Connections,
        newcomer: SocketAddr,
        at: Instant,
    ) -> Option<Eviction> {
        // At the limit on handshakes, only evicting a half-open link makes room.
        let is_evictable =
            |link: &Link| link.stage() == Stage::Closed && (link.is_half_open() || !self.is_full());
        if let Some((slot, _)) = connections.iter().find(|(_, link)| is_evictable(link)) {
            return Some(Eviction::Closed(slot));
        }

        let has_priority = self.member_addrs.contains(newcomer)
            && incoming_handshakes(connections).any(|(_, link)| self.is_outsider(link));
        let by_host = self.evictable_handshakes(connections, has_priority, at);
        let newcomer_count = by_host.get(&host_of(newcomer.ip())).map_or(0, |host| host.count);
        let busiest = by_host.values().max_by_key(|host| (host.count, Reverse(host.oldest)))?;

        let (started, slot) = busiest.oldest;
        let may_evict =
            has_priority || newcomer_count + 1 < busiest.count || at >= started + self.grace;
        may_evict.then_some(Eviction::Handshake(slot))
    }

    /// Groups the handshakes that may be evicted by host.
    fn evictable_handshakes(
        &self,
        connections: &Connections,
        outsiders_only: bool,
        at: Instant,
    ) -> BTreeMap<IpAddr, HostHandshakes> {
        let mut by_host: BTreeMap<IpAddr, HostHandshakes> = BTreeMap::new();
        let mut protected = BTreeSet::new();

        for (slot, link) in incoming_handshakes(connections) {
            let addr = link.remote_addr();
            if !self.is_outsider(link) {
                if outsiders_only {
                    continue;
                }
                // One handshake per member address is protected during the grace period, regardless
                // of other handshakes from its host.
                if at < link.started() + self.grace && protected.insert(addr) {
                    continue;
                }
            }

            let handshake = (link.started(), slot);
            let host = by_host
                .entry(host_of(addr.ip()))
                .or_insert(HostHandshakes { count: 0, oldest: handshake });
            host.count += 1;
            host.oldest = host.oldest.min(handshake);
        }
        by_host
    }

    /// Returns `true` if no member advertises the link's remote address.
    fn is_outsider(&self, link: &Link) -> bool {
        !self.member_addrs.contains(link.remote_addr())
    }

    /// Returns `true` if the address must be validated before the handshake; otherwise charges the
    /// handshake to the rate limit.
    fn must_validate(&mut self, now: Mono) -> bool {
        let is_required = self.open >= HALF_OPEN_RETRY || !self.unvalidated.admits(&(), now);
        if !is_required {
            self.unvalidated.charge((), now);
        }
        is_required
    }

    /// Returns `true` if a handshake may start with a peer whose address was validated by the Retry
    /// token for `id`. Each token is valid for a single handshake.
    fn admit(&mut self, from: SocketAddr, id: ConnectionId, now: Mono) -> bool {
        if self.tokens.contains(from, id, now) {
            return false;
        }

        // A member that has spent its own budget competes with non-members.
        self.charge_member(from, now) || self.charge_host(from.ip(), now)
    }

    /// Charges a handshake to the members' budget. Returns `false` if `from` is not a member's
    /// address, or the budget is spent.
    fn charge_member(&mut self, from: SocketAddr, now: Mono) -> bool {
        let is_allowed = self.member_addrs.contains(from)
            && self.by_member.admits(&from, now)
            && self.members.admits(&(), now);
        if is_allowed {
            self.by_member.charge(from, now);
            self.members.charge((), now);
        }
        is_allowed
    }

    /// Charges a handshake to the budgets that anyone may use. Returns `false` if they are spent.
    fn charge_host(&mut self, ip: IpAddr, now: Mono) -> bool {
        let host = host_of(ip);
        if !self.by_addr.admits(&ip, now) || !self.by_host.admits(&host, now) {
            return false;
        }

        if self.first_by_host.admits(&host, now) && self.first.admits(&(), now) {
            self.first_by_host.charge(host, now);
            self.first.charge((), now);
        } else if self.total.admits(&(), now) {
            self.total.charge((), now);
        } else {
            return false;
        }

        self.by_addr.charge(ip, now);
        self.by_host.charge(host, now);
        true
    }
}

/// Returns the incoming handshakes in progress, with their slots.
fn incoming_handshakes(connections: &Connections) -> impl Iterator<Item = (usize, &Link)> {
    connections.iter().filter(|(_, link)| link.is_incoming() && link.stage() == Stage::Handshake)
}

/// Retry tokens that have been accepted and have not yet expired. The handshake rate limits bound
/// their number to about 8000.
#[derive(Default)]
struct UsedTokens {
    used: BTreeSet<(SocketAddr, ConnectionId)>,
    by_age: VecDeque<(Mono, (SocketAddr, ConnectionId))>,
}

impl UsedTokens {
    fn contains(&mut self, from: SocketAddr, id: ConnectionId, now: Mono) -> bool {
        let has_expired = |(used_at, _): &mut (Mono, _)| now.since(*used_at) > RETRY_TOKEN_LIFETIME;
        while let Some((_, token)) = self.by_age.pop_front_if(has_expired) {
            self.used.remove(&token);
        }

        self.used.contains(&(from, id))
    }

    fn insert(&mut self, from: SocketAddr, id: ConnectionId, now: Mono) {
        self.used.insert((from, id));
        self.by_age.push_back((now, (from, id)));
    }
}

/// The addresses in the notes of known members.
#[derive(Default)]
struct MemberAddrs {
    by_member: BTreeMap<MemberId, Vec<SocketAddr>>,
    /// Number of members that advertise each address.
    counts: BTreeMap<SocketAddr, usize>,
}

impl MemberAddrs {
    fn set(&mut self, member: MemberId, addrs: Vec<SocketAddr>) {
        for addr in &addrs {
            *self.counts.entry(canonical(*addr)).or_default() += 1;
        }

        let previous = if addrs.is_empty() {
            self.by_member.remove(&member)
        } else {
            self.by_member.insert(member, addrs)
        };
        for addr in previous.into_iter().flatten().map(canonical) {
            match self.counts.get_mut(&addr) {
                Some(count @ 2..) => *count -= 1,
                _ => {
                    self.counts.remove(&addr);
                }
            }
        }
    }

    fn contains(&self, addr: SocketAddr) -> bool {
        self.count(addr) > 0
    }

    fn count(&self, addr: SocketAddr) -> usize {
        self.counts.get(&canonical(addr)).copied().unwrap_or(0)
    }
}

/// Converts IPv4-mapped IPv6 addresses, as reported by a dual-stack socket, back to IPv4.
fn canonical(addr: SocketAddr) -> SocketAddr {
    SocketAddr::new(addr.ip().to_canonical(), addr.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spoofed_addresses_do_not_consume_host_budget() {
        let mut acceptor = Acceptor::default();
        let taken = (0..10_000).filter(|_| !acceptor.must_validate(Mono::ORIGIN)).count();
        assert_eq!(taken, UNVALIDATED_BURST as usize, "remaining handshakes should get a Retry");
        assert!(acceptor.charge_host(IpAddr::from([10, 0, 0, 1]), Mono::ORIGIN));
    }

    /// Attempts 10,000 simultaneous handshakes and returns the number admitted.
    fn flood(acceptor: &mut Acceptor, from: impl Fn(u16) -> String) -> usize {
        let id = |n: u16| ConnectionId::new(&n.to_be_bytes());
        (0..10_000)
            .filter(|n| acceptor.admit(from(*n).parse().unwrap(), id(*n), Mono::ORIGIN))
            .count()
    }

    #[test]
    fn single_address_cannot_exhaust_subnet_budget() {
        let mut acceptor = Acceptor::default();
        flood(&mut acceptor, |_| "[fd00::666]:7".into());
        assert!(flood(&mut acceptor, |_| "[fd00::1]:7".into()) > 0);
    }

    #[test]
    fn address_counts_as_live_while_any_of_its_members_is() {
        let (mut acceptor, addr) = (Acceptor::default(), "10.0.0.1:7".parse().unwrap());
        let (old, new) = (MemberId([1; 32]), MemberId([2; 32]));

        for (member, is_live) in [(old, true), (old, false), (new, true), (new, false)] {
            acceptor.set_member_addrs(member, vec![addr], is_live);
            assert_eq!(acceptor.has_live_member_at(addr), is_live);
        }
    }

    #[test]
    fn outsiders_cannot_exhaust_member_budget() {
        let mut acceptor = Acceptor::default();
        acceptor.member_addrs.set(MemberId([1; 32]), vec!["10.0.0.1:7".parse().unwrap()]);
        flood(&mut acceptor, |_| "[::ffff:10.0.0.1]:8".into());
        flood(&mut acceptor, |n| format!("10.1.{}.{}:7", n / 256, n % 256));
        assert_eq!(
            flood(&mut acceptor, |_| "[::ffff:10.0.0.1]:7".into()),
            ACCEPTS_PER_MEMBER as usize
        );
    }

    #[test]
    fn continuous_dial_flood_does_not_delay_newcomers() {
        let (mut acceptor, mut taken) = (Acceptor::default(), 0);
        let host = |n: u8| IpAddr::from([10, 0, 0, n]);
        for ms in (0..20_000).step_by(10) {
            let now = Mono::ORIGIN + Duration::from_millis(ms);
            taken += (1..=40).filter(|n| acceptor.charge_host(host(*n), now)).count();
            if ms % 1000 == 0 {
                let newcomer = host(100 + (ms / 1000) as u8);
                assert!(acceptor.charge_host(newcomer, now), "after {ms} ms");
            }
        }
        assert!(
            (4_000..6_000).contains(&taken),
            "{taken} handshakes; expected about a quarter of a core's worth"
        );
    }
}
