//! Dials: a limited number in progress, the others queued.

use super::{
    Link, LinkEvent, Links,
    knock::Knocks,
    link::{Direction, Stage},
    tls::ANYBODY,
};
use crate::limits::*;
use ifrit_core::{id::MemberId, time::Now};
use std::{collections::VecDeque, net::SocketAddr, time::Instant};

/// Whom to dial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Member(MemberId),
    Seed(u32),
}

/// The queue of dials, and the number in progress.
#[derive(Debug)]
pub(super) struct DialQueue {
    pub(super) knocks: Knocks,
    waiting: VecDeque<(Target, SocketAddr)>,
    /// Dials in progress that count towards the limit.
    in_flight: usize,
    /// All dials that have not ended, including those without any response.
    open: usize,
}

impl DialQueue {
    pub(super) fn new(knocks: Knocks) -> Self {
        Self { knocks, waiting: VecDeque::new(), in_flight: 0, open: 0 }
    }

    pub(super) fn waits_for(&self, member: &MemberId) -> bool {
        let member = Target::Member(*member);
        self.knocks.waits_for(member) || self.waiting.iter().any(|(target, _)| *target == member)
    }

    pub(super) fn forget(&mut self, member: &MemberId) {
        let member = Target::Member(*member);
        self.knocks.forget(member);
        self.waiting.retain(|(target, _)| *target != member);
    }

    /// The number of queued dials, and of those that have not ended.
    pub(super) fn load(&self) -> (usize, usize) {
        (self.waiting.len(), self.open)
    }

    /// Drops the queue.
    pub(super) fn clear(&mut self) {
        self.knocks.clear();
        self.waiting.clear();
    }

    #[cfg(test)]
    pub(super) fn is_idle(&self) -> bool {
        self.in_flight == 0 && self.open == 0 && self.waiting.is_empty() && self.knocks.len() == 0
    }

    fn next(&mut self) -> Option<(Target, SocketAddr)> {
        let room = self.in_flight < DIALS_MAX && self.open + self.knocks.len() < DIALS_SILENT_MAX;
        if room { self.waiting.pop_front() } else { None }
    }
}

impl Links {
    /// Opens a link to a member. `Dialing` follows when the dial starts, then `Up` or `Down`. Nothing follows
    /// if there is a link already.
    pub(crate) fn dial(&mut self, now: Now, member: MemberId, addr: SocketAddr) {
        let at = self.tick(now);
        if member == self.me {
            return self.events.push_back(LinkEvent::Down { member });
        }
        if self.up(&member).is_some() || self.dials.waits_for(&member) {
            return;
        }
        if !self.joins_dial(member) {
            self.enqueue(at, Target::Member(member), addr);
        }
    }

    /// Whether a dial in progress leads to this member, as when a seed turned out to be it. Then that dial
    /// counts for it, too.
    fn joins_dial(&mut self, member: MemberId) -> bool {
        let Some(dial) = self.peers.get(&member).and_then(|peer| peer.dial) else { return false };
        if let Some(link) = self.connections.get_mut(dial) {
            link.direction = Direction::Dialed(Some(member));
        }
        self.events.push_back(LinkEvent::Dialing { member });
        true
    }

    /// Moves the link to a member to this address. If the member answers there, `Down` and `Up` follow,
    /// otherwise nothing.
    pub(crate) fn move_link(&mut self, now: Now, member: MemberId, addr: SocketAddr) {
        let at = self.tick(now);
        if self.is_up(&member) && !self.is_dialing(&member) {
            let slot = self.begin(at, Direction::Dialed(Some(member)), addr);
            if let Some(link) = slot.and_then(|slot| self.connections.get_mut(slot)) {
                link.replaces = true;
            }
        }
    }

    /// Opens a link to the member at this address, whichever it is. `SeedUp` or `SeedDown` follows.
    pub(crate) fn dial_seed(&mut self, now: Now, seed: u32, addr: SocketAddr) {
        let at = self.tick(now);
        self.enqueue(at, Target::Seed(seed), addr);
    }

    fn enqueue(&mut self, at: Instant, target: Target, addr: SocketAddr) {
        if self.dials.waiting.len() >= DIALS_WAITING_MAX {
            return self.came_to_nothing(target);
        }
        self.dials.waiting.push_back((target, addr));
        self.start_dials(at);
    }

    /// Starts queued dials as far as allowed.
    pub(super) fn start_dials(&mut self, at: Instant) {
        while let Some((target, addr)) = self.dials.next() {
            self.connect(at, target, addr);
        }
    }

    fn connect(&mut self, at: Instant, target: Target, addr: SocketAddr) {
        if let Target::Member(member) = target {
            if self.up(&member).is_some() || self.joins_dial(member) {
                return;
            }
            // Reported even if the dial fails at once: an invalid address is the member's fault.
            self.events.push_back(LinkEvent::Dialing { member });
        }
        if !self.knocks_first(at, target, addr) {
            self.shake_hands(at, target, addr);
        }
    }

    /// A knock was answered. When the network is back, all answers come together.
    pub(super) fn on_knock_answered(&mut self, at: Instant, target: Target, addr: SocketAddr) {
        if self.dials.in_flight < DIALS_MAX {
            return self.shake_hands(at, target, addr);
        }
        self.dials.knocks.trust(&addr); // it need not knock again
        self.dials.waiting.push_front((target, addr));
    }

    /// Begins the handshake of a dial, unless another one has reached the member meanwhile.
    pub(super) fn shake_hands(&mut self, at: Instant, target: Target, addr: SocketAddr) {
        let direction = match target {
            Target::Member(member) if self.joins_dial(member) => return,
            Target::Member(member) => Direction::Dialed(Some(member)),
            Target::Seed(_) => Direction::Dialed(None),
        };
        let Some(slot) = self.begin(at, direction, addr) else { return self.came_to_nothing(target) };
        if let (Target::Seed(seed), Some(link)) = (target, self.connections.get_mut(slot)) {
            link.seeds.push(seed);
        }
    }

    /// Starts a handshake. Returns its slot.
    fn begin(&mut self, at: Instant, direction: Direction, addr: SocketAddr) -> Option<usize> {
        let member = match direction {
            Direction::Dialed(member) => member,
            Direction::Accepted => None,
        };
        let name = member.map_or_else(|| ANYBODY.to_owned(), |member| member.base32());
        let (handle, conn) = self.endpoint.connect(at, self.client.clone(), addr, &name).ok()?;
        self.counters.dials += 1;
        self.dials.in_flight += 1;
        self.dials.open += 1;
        if let Some(member) = member {
            self.peers.entry(member).or_default().dial = Some(handle.0);
        }
        self.connections.insert(Link::new(conn, handle, direction, at));
        Some(handle.0)
    }

    pub(super) fn came_to_nothing(&mut self, target: Target) {
        self.counters.dials_failed += 1;
        self.events.push_back(match target {
            Target::Member(member) => LinkEvent::Down { member },
            Target::Seed(seed) => LinkEvent::SeedDown { seed },
        });
    }

    /// The dial no longer counts towards the limit.
    pub(super) fn release(&mut self, slot: usize) {
        if let Some(link) = self.connections.get_mut(slot)
            && std::mem::take(&mut link.in_flight)
        {
            self.dials.in_flight -= 1;
        }
    }

    /// A dial has ended, successfully or not.
    pub(super) fn dial_over(&mut self, slot: usize) {
        self.release(slot);
        debug_assert!(self.connections.get(slot).is_some_and(|link| link.stage != Stage::Up));
        self.dials.open -= 1;
        // The next call of `work` starts a queued one.
        self.dials_wait = !self.dials.waiting.is_empty();
    }
}
