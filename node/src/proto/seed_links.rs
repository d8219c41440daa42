//! Moves each link opened through a seed to an address that the peer advertises, unless it already
//! uses one. A seed address may belong to an attacker that relays to the real member and
//! selectively drops traffic.
//!
//! A move replaces the connection, so it waits until no request, message or stream is using it. The
//! peer is not warned: what it sends within a round trip of the move is reported to it as lost.

use super::Node;
use crate::limits::{SEED_LINK_MOVE_DELAY_MAX, SEED_LINK_MOVE_INTERVAL};
use ifrit_core::{MemberId, Mono, Now};

/// The progress of one link's move.
#[derive(Debug)]
pub(super) struct SeedLink {
    /// Time of the next attempt, or `None` while the advertised address is being dialled.
    next_attempt: Option<Mono>,
    /// Time from which application traffic no longer delays the move.
    deadline: Mono,
}

impl SeedLink {
    fn new(now: Mono) -> Self {
        let next_attempt = Some(now + SEED_LINK_MOVE_INTERVAL);
        Self { next_attempt, deadline: now + SEED_LINK_MOVE_DELAY_MAX }
    }
}

impl Node {
    /// Schedules the move of a link that was opened through a seed. A move that is already
    /// scheduled keeps its deadline.
    pub(super) fn add_seed_link(&mut self, now: Now, member: MemberId) {
        let link = self.seed_links.entry(member).or_insert_with(|| SeedLink::new(now.mono));
        link.next_attempt.get_or_insert(now.mono);
    }

    /// Advances all moves. Must precede the transport's work, which may complete a move. Needs no
    /// timer, because pings cause turns.
    pub(super) fn migrate_seed_links(&mut self, now: Now) {
        if self.seed_links.is_empty() || self.stopped {
            return;
        }
        if !self.protocol.view().joined() {
            // The delays run from the join.
            self.seed_links.values_mut().for_each(|link| *link = SeedLink::new(now.mono));
            return;
        }
        let mut links = std::mem::take(&mut self.seed_links);
        links.retain(|member, link| self.migrate_seed_link(now, *member, link));
        self.seed_links = links;
    }

    /// Returns `false` once the link has moved, does not need to, or cannot.
    fn migrate_seed_link(&mut self, now: Now, member: MemberId, link: &mut SeedLink) -> bool {
        if link.next_attempt.is_some_and(|at| at > now.mono) {
            return true;
        }
        let is_dialing = self.transport.is_dialing(&member);
        if link.next_attempt.is_none() && !is_dialing {
            return false;
        }
        let has_messages = || self.messages.values().any(|to| *to == member);
        if now.mono < link.deadline && (self.is_used_by_app(&member) || has_messages()) {
            self.transport.cancel_move(&member);
            link.next_attempt = Some(now.mono + SEED_LINK_MOVE_INTERVAL);
            return true;
        }
        if is_dialing {
            return true;
        }
        let known = self.protocol.view().member(&member);
        let (Some(current), Some(known)) = (self.transport.addr_of(&member), known) else {
            return false;
        };
        let Some(advertised) = known.addrs.first().filter(|_| !known.addrs.contains(&current))
        else {
            return false;
        };
        self.transport.move_link(now, member, *advertised);
        link.next_attempt = None;
        true
    }
}
