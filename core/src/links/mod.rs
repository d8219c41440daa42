//! Link state, outgoing actions, and per-peer resource limits.

mod dialer;
mod outbox;
mod quota;
mod work;

pub(crate) use dialer::{DialEvent, Dialer};
pub(crate) use outbox::{Outbox, Stall, Tally};
pub(crate) use quota::{Purpose, UploadQuota};
pub(crate) use work::frame_cost;

use crate::{
    MemberId, Mono, Now, Wall,
    api::input::Lane,
    certificate::Certificate,
    limits::{INBOUND_LINKS_MAX, NEWCOMER_LINKS_SHARE},
    membership::Membership,
    params::Params,
    util::id_map::{IdMap, IdSet},
};
use alloc::{sync::Arc, vec::Vec};
use core::time::Duration;
use work::{MessageBudget, WorkBudget};

/// Minimum lifetime of a new link in gossip times, even if it is not needed.
pub(crate) const KEEP_GOSSIP_TIMES: u32 = 16;
/// Time for which a link counts as in use, in gossip times. The event loop reports its calls about
/// once per gossip time.
const IN_USE_GOSSIP_TIMES: u32 = 4;

/// Silence after which a link gets a keep-alive at the next sweep, which is at most 18 s later
/// (R35).
///
/// This time exceeds the default ping intervals. It is shorter than a transport's idle timeout of a
/// minute, which would close the link without draining it.
const KEEP_ALIVE: Duration = Duration::from_secs(36);

/// Silence, in gossip times, after which a link is *stale*: it must deliver something before it
/// carries new application traffic (R35). This is shorter than the recovery bound.
const STALE_GOSSIP_TIMES: u32 = 8;

/// Connected members, the state of their links, and the work that they have caused.
#[derive(Debug)]
pub(crate) struct Links {
    links: IdMap<LinkState>,
    /// [`INBOUND_LINKS_MAX`], except in simulations.
    inbound_max: usize,
    /// The budgets outlive the links, so that reconnecting does not clear a debt (R23).
    work: WorkBudget,
    message_work: MessageBudget,
}

impl Default for Links {
    fn default() -> Self {
        Self {
            links: IdMap::default(),
            inbound_max: INBOUND_LINKS_MAX,
            work: WorkBudget::default(),
            message_work: MessageBudget::default(),
        }
    }
}

/// Who may open another inbound link, apart from ring neighbours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Capacity {
    Anybody,
    Newcomers,
    Nobody,
}

#[derive(Debug)]
struct LinkState {
    certificate: Arc<Certificate>,
    /// Expiry time of the certificate on the monotonic clock (R20).
    expires: Mono,
    /// Whether this member dialled, which makes it responsible for closing the link once it is no
    /// longer needed.
    dialed: bool,
    opened: Mono,
    /// Whether anything has arrived from the peer. Until then, the peer may still refuse the link.
    is_accepted: bool,
    /// Time at which anything was last received from the peer, including acknowledgements.
    last_heard: Mono,
    /// Whether the peer was reported up without help from this link, which has been silent since.
    is_unproven: bool,
    /// The peer's generation, once it has sent its own note.
    generation: Option<u64>,
    /// The generation of the latest note that has arrived since then, from any source.
    latest_generation: Option<u64>,
    /// Time of the last application traffic, if any.
    last_message: Option<Mono>,
}

impl LinkState {
    /// Returns `true` if this member must close the link once it is idle. The peer is responsible
    /// for an inbound link, unless the application may have opened it.
    fn is_owned(&self) -> bool {
        self.dialed || self.last_message.is_some()
    }
}

impl Links {
    pub(crate) fn open(
        &mut self,
        member: MemberId,
        certificate: Arc<Certificate>,
        dialed: bool,
        params: &Params,
        now: Now,
    ) {
        let expires = expiry(&certificate, params, now);
        let opened = now.mono;
        let link = LinkState {
            certificate,
            expires,
            dialed,
            opened,
            is_accepted: false,
            last_heard: opened,
            is_unproven: false,
            generation: None,
            latest_generation: None,
            last_message: None,
        };
        self.links.insert(member, link);
    }

    pub(crate) fn close(&mut self, member: &MemberId) {
        self.links.remove(member);
    }

    pub(crate) fn contains(&self, member: &MemberId) -> bool {
        self.links.contains_key(member)
    }

    pub(crate) fn len(&self) -> usize {
        self.links.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.links.is_empty()
    }

    /// Returns the connected members.
    pub(crate) fn peers(&self) -> impl Iterator<Item = &MemberId> {
        self.links.keys()
    }

    /// Returns the certificate that the peer presented in the handshake, or its renewal.
    pub(crate) fn certificate(&self, member: &MemberId) -> Option<&Arc<Certificate>> {
        self.links.get(member).map(|link| &link.certificate)
    }

    /// Charges a peer for work on the protocol's behalf (R23).
    pub(crate) fn charge(&mut self, peer: MemberId, work: u64, now: Mono) {
        self.work.charge(peer, work, self.links.len(), now);
    }

    /// Charges a peer for the frame of an application message.
    pub(crate) fn charge_message(&mut self, peer: MemberId, frame: &[u8], now: Mono) {
        self.message_work.charge(peer, frame, self.links.len(), now);
    }

    /// Returns `true` if the peer has caused so much work that `lane` must not be read for now.
    pub(crate) fn is_throttled(&self, peer: &MemberId, lane: Lane, now: Mono) -> bool {
        if lane == Lane::App {
            self.message_work.is_exhausted(peer, self.links.len(), now)
        } else {
            self.work.is_exhausted(peer, self.links.len(), now)
        }
    }

    /// Returns the work that all peers have caused since the start.
    pub(crate) fn work_done(&self) -> u64 {
        self.work.total() + self.message_work.total()
    }

    /// Drops the budgets that have refilled.
    pub(crate) fn sweep(&mut self, now: Mono) {
        self.work.sweep(self.links.len(), now);
        self.message_work.sweep(self.links.len(), now);
    }

    /// Checks that the outbox accepts frames for every link.
    pub(crate) fn assert_invariants(&self, out: &Outbox) {
        debug_assert!(self.peers().all(|peer| out.is_connected(peer)), "a link has no send queue");
    }

    /// Records that anything has arrived from the peer. Returns `true` if the peer is connected.
    pub(crate) fn on_heard(&mut self, member: &MemberId, now: Mono) -> bool {
        let Some(link) = self.links.get_mut(member) else { return false };
        link.last_heard = now;
        link.is_accepted = true;
        link.is_unproven = false;
        true
    }

    /// Returns `true` if the peer is connected, but has yet to show that it has accepted the link.
    fn is_tentative(&self, member: &MemberId) -> bool {
        self.links.get(member).is_some_and(|link| !link.is_accepted)
    }

    /// Returns `true` if the local member has dialled the link to the peer, or has adopted it in
    /// place of a dial.
    fn is_dialed(&self, member: &MemberId) -> bool {
        self.links.get(member).is_some_and(|link| link.dialed)
    }

    /// Returns `true` if the loss of the link would be a refusal. A peer that has no capacity closes a
    /// dialled link at once, before it sends anything. One that stays silent for long has died.
    pub(crate) fn may_be_refused(
        &self,
        member: &MemberId,
        gossip_time: Duration,
        now: Mono,
    ) -> bool {
        let is_old = self.is_silent(member, gossip_time * STALE_GOSSIP_TIMES, now);
        self.is_tentative(member) && self.is_dialed(member) && !is_old
    }

    /// Records that the peer was reported up. Unless that evidence has just arrived on the link,
    /// the link may have died while the peer was down, and is stale until it delivers something.
    pub(crate) fn on_reported_up(&mut self, member: &MemberId, now: Mono) {
        if let Some(link) = self.links.get_mut(member) {
            link.is_unproven = link.last_heard < now;
        }
    }

    /// Returns the time at which anything last arrived on the link to the peer, if there is one.
    pub(crate) fn last_heard(&self, member: &MemberId) -> Option<Mono> {
        self.links.get(member).map(|link| link.last_heard)
    }

    /// Returns `true` if the peer is connected, and the link must deliver something before it is
    /// used (R35).
    pub(crate) fn is_stale(&self, member: &MemberId, gossip_time: Duration, now: Mono) -> bool {
        self.is_tentative(member)
            || self.is_unproven(member)
            || self.is_silent(member, gossip_time * STALE_GOSSIP_TIMES, now)
    }

    /// Returns `true` if a link that is in use needs a keep-alive, so that it never becomes stale.
    pub(crate) fn is_half_stale(
        &self,
        member: &MemberId,
        gossip_time: Duration,
        now: Mono,
    ) -> bool {
        self.is_unproven(member)
            || self.is_silent(member, gossip_time * STALE_GOSSIP_TIMES / 2, now)
    }

    /// Returns the links that have been silent for so long that they need a keep-alive. A shorter
    /// silence is enough for a link that is in use.
    pub(crate) fn silent(
        &self,
        is_in_use: impl Fn(&MemberId) -> bool,
        gossip_time: Duration,
        now: Mono,
    ) -> Vec<MemberId> {
        let needs_keep_alive = |peer: &MemberId| {
            self.is_silent(peer, KEEP_ALIVE, now)
                || (self.is_half_stale(peer, gossip_time, now) && is_in_use(peer))
        };
        self.peers().copied().filter(needs_keep_alive).collect()
    }

    /// Returns `true` if the peer is connected, and nothing has arrived from it for `span`.
    pub(crate) fn is_silent(&self, member: &MemberId, span: Duration, now: Mono) -> bool {
        self.links.get(member).is_some_and(|link| link.last_heard + span <= now)
    }

    fn is_unproven(&self, member: &MemberId) -> bool {
        self.links.get(member).is_some_and(|link| link.is_unproven) || self.is_outdated(member)
    }

    /// Returns the generation of the process at the other end, if the peer is connected and has
    /// named it.
    pub(crate) fn generation(&self, member: &MemberId) -> Option<u64> {
        self.links.get(member)?.generation
    }

    /// Records the generation in a member's new note. Returns `true` if that makes its link
    /// outdated.
    pub(crate) fn on_note(&mut self, member: &MemberId, generation: u64) -> bool {
        let was_outdated = self.is_outdated(member);
        if let Some(link) = self.links.get_mut(member).filter(|link| link.generation.is_some()) {
            link.latest_generation = Some(generation);
        }
        !was_outdated && self.is_outdated(member)
    }

    /// Returns `true` if a note has shown that the link leads to an earlier generation of the
    /// member.
    pub(crate) fn is_outdated(&self, member: &MemberId) -> bool {
        self.outdated_by(member).is_some()
    }

    /// Returns the generation that has made the link outdated.
    pub(crate) fn outdated_by(&self, member: &MemberId) -> Option<u64> {
        let link = self.links.get(member)?;
        link.latest_generation.filter(|latest| link.generation < Some(*latest))
    }

    /// Records that the process at the other end of an outdated link is running after all.
    pub(crate) fn clear_outdated(&mut self, member: &MemberId) {
        if let Some(link) = self.links.get_mut(member) {
            link.latest_generation = None;
        }
    }

    /// Records the generation in a note that the peer has sent about itself. A process can begin a
    /// new generation without restarting (R19).
    pub(crate) fn set_generation(&mut self, member: &MemberId, generation: u64) {
        if let Some(link) = self.links.get_mut(member) {
            link.generation = link.generation.max(Some(generation));
        }
    }

    /// Returns `true` if the peer is connected, and its certificate has not expired.
    pub(crate) fn is_certified(&self, member: &MemberId, now: Mono) -> bool {
        self.links.get(member).is_some_and(|link| now < link.expires)
    }

    /// Records application traffic, which keeps the link from being closed as idle.
    pub(crate) fn on_used(&mut self, member: &MemberId, now: Mono) {
        if let Some(link) = self.links.get_mut(member) {
            link.last_message = Some(now);
        }
    }

    /// Takes ownership of a link that this member needs, as if it had dialled the peer.
    pub(crate) fn adopt(&mut self, member: &MemberId) {
        if let Some(link) = self.links.get_mut(member) {
            link.dialed = true;
        }
    }

    /// Returns `true` if the link is still within its minimum lifetime.
    pub(crate) fn is_new(&self, member: &MemberId, gossip_time: Duration, now: Mono) -> bool {
        self.contains(member) && !self.is_older(member, gossip_time * KEEP_GOSSIP_TIMES, now)
    }

    pub(crate) fn is_older(&self, member: &MemberId, age: Duration, now: Mono) -> bool {
        self.links.get(member).is_some_and(|link| link.opened + age <= now)
    }

    // ---- the limit on links ----

    pub(crate) fn set_inbound_max(&mut self, max: usize) {
        self.inbound_max = max;
    }

    pub(crate) fn capacity(&self, neighbours: &IdSet) -> Capacity {
        // Counting takes linear time, so it is skipped while it cannot matter.
        if self.len() < self.inbound_max {
            return Capacity::Anybody;
        }

        let reserve = self.inbound_max.div_ceil(NEWCOMER_LINKS_SHARE);
        match self.inbound(neighbours).checked_sub(self.inbound_max) {
            None => Capacity::Anybody,
            Some(excess) if excess < reserve => Capacity::Newcomers,
            Some(_) => Capacity::Nobody,
        }
    }

    /// Returns the number of links that count towards the limit.
    pub(crate) fn inbound(&self, neighbours: &IdSet) -> usize {
        self.limited(neighbours).count()
    }

    fn limited<'a>(
        &'a self,
        neighbours: &'a IdSet,
    ) -> impl Iterator<Item = (&'a MemberId, &'a LinkState)> {
        self.links.iter().filter(|(id, link)| !link.dialed && !neighbours.contains(id))
    }

    /// Returns the least recently used of the links that count towards the limit, are still open,
    /// and are unused. A new link that the application has not used comes last, because it probably
    /// serves a join. Returns `None` if enough links are already closing to make room.
    pub(crate) fn least_used(
        &self,
        neighbours: &IdSet,
        is_open: impl Fn(&MemberId) -> bool,
        gossip_time: Duration,
        now: Mono,
    ) -> Option<MemberId> {
        let last_needed = |(id, link): &(&MemberId, &LinkState)| {
            let may_be_joining = link.last_message.is_none() && self.is_new(id, gossip_time, now);
            (may_be_joining, link.last_message.unwrap_or(link.opened))
        };

        let is_unused = |link: &LinkState| {
            link.last_message.is_none_or(|at| at + gossip_time * IN_USE_GOSSIP_TIMES <= now)
        };
        let open = Vec::from_iter(self.limited(neighbours).filter(|(id, _)| is_open(id)));
        if open.len() < self.inbound_max {
            return None;
        }

        let unused = open.into_iter().filter(|(_, link)| is_unused(link));
        unused.min_by_key(last_needed).map(|(id, _)| *id)
    }

    /// Returns the owned links that are past their minimum lifetime and no longer needed.
    pub(crate) fn idle(
        &self,
        is_needed: impl Fn(&MemberId) -> bool,
        gossip_time: Duration,
        now: Mono,
    ) -> Vec<MemberId> {
        let is_idle = |(id, link): &(&MemberId, &LinkState)| {
            let last_used = link.last_message.unwrap_or(link.opened);
            link.is_owned() && last_used + gossip_time * KEEP_GOSSIP_TIMES <= now && !is_needed(id)
        };
        self.links.iter().filter(is_idle).map(|(id, _)| *id).collect()
    }

    /// Returns the links whose certificate has expired (R18). If the peer has renewed its
    /// certificate, the link switches to the new one instead.
    pub(crate) fn expired(&mut self, members: &Membership, now: Now) -> Vec<MemberId> {
        let params = members.params();
        let mut expired = Vec::new();

        for (id, link) in self.links.iter_mut().filter(|(_, link)| link.expires <= now.mono) {
            let stored = members.by_id(id).map(|peer| &peer.certificate);
            match stored.filter(|stored| stored.is_current(now.wall, params.max_clock_skew)) {
                Some(renewed) => {
                    link.expires = expiry(renewed, params, now);
                    link.certificate = Arc::clone(renewed);
                }
                None => expired.push(*id),
            }
        }
        expired
    }

    /// Marks link certificates as issued by the former root, which is trusted until `until` (R18).
    /// Applies to every certificate if `has_new_key`, and otherwise only to those already marked.
    pub(crate) fn rotate_root(
        &mut self,
        until: Wall,
        has_new_key: bool,
        params: &Params,
        now: Now,
    ) {
        for (_, link) in self.links.iter_mut() {
            if has_new_key || link.certificate.is_issued_by_former() {
                link.certificate = Arc::new(link.certificate.with_former_issuer(until));
                link.expires = expiry(&link.certificate, params, now);
            }
        }
    }
}

/// Converts a certificate's expiry time, plus the max clock skew, to the monotonic clock.
fn expiry(certificate: &Certificate, params: &Params, now: Now) -> Mono {
    now.mono + (certificate.not_after + params.max_clock_skew).since(now.wall)
}
