//! Moves each link opened through a seed to an address that the peer advertises, unless it already
//! uses one. A seed address may belong to an attacker that relays to the real member and
//! selectively drops traffic.
//!
//! Once the peer has responded at the new address, the core drains its messages from the old link. Both
//! ends then retire that link, on which running requests and streams finish. Nothing is lost unless a
//! message is still unanswered after [`SEED_LINK_MOVE_DELAY_MAX`].

use super::Node;
use crate::{
    limits::{SEED_LINK_MOVE_DELAY_MAX, SEED_LINK_MOVE_INTERVAL},
    transport::LinkKey,
};
use ifrit_core::{MemberId, Mono, Now};

/// The progress of one link's move.
#[derive(Debug)]
pub(super) struct SeedLink {
    link: Option<LinkKey>,
    /// Time from which the delays run: the join, or else the time at which the link came up.
    since: Mono,
    /// Number of advertised addresses that have been dialled.
    dialled: usize,
    /// Whether the peer has responded at one of them.
    is_draining: bool,
}

impl Node {
    /// Schedules the move of a link that was opened through a seed.
    pub(super) fn add_seed_link(&mut self, now: Now, member: MemberId) {
        let link = self.transport.link_to(&member);
        if self.seed_links.get(&member).is_none_or(|known| known.link != link) {
            let seed_link = SeedLink { link, since: now.mono, dialled: 0, is_draining: false };
            self.seed_links.insert(member, seed_link);
        }
    }

    pub(super) fn on_seed_link_replaceable(&mut self, member: &MemberId) {
        if let Some(link) = self.seed_links.get_mut(member) {
            link.is_draining = true;
        }
    }

    /// Advances all moves. Needs no timer, because pings cause turns.
    pub(super) fn migrate_seed_links(&mut self, now: Now) {
        if self.seed_links.is_empty() || self.stopped {
            return;
        }

        // The delays do not run until the member has joined.
        if !self.protocol.view().joined() {
            for link in self.seed_links.values_mut() {
                link.since = now.mono;
            }
            return;
        }

        let mut links = std::mem::take(&mut self.seed_links);
        links.retain(|member, link| self.migrate_seed_link(now, *member, link));
        self.seed_links = links;
    }

    /// Returns `false` once the link has moved, does not need to, or cannot.
    fn migrate_seed_link(&mut self, now: Now, member: MemberId, link: &mut SeedLink) -> bool {
        if self.transport.link_to(&member) != link.link {
            return false;
        }

        let age = now.mono.since(link.since);
        if link.is_draining && age >= SEED_LINK_MOVE_DELAY_MAX {
            self.transport.abort_link(now, &member);
        }
        if link.is_draining || age < SEED_LINK_MOVE_INTERVAL || self.transport.is_dialing(&member) {
            return true;
        }

        let Some(peer) = self.protocol.view().member(&member) else { return false };
        let Some(current) = self.transport.addr_of(&member) else { return false };
        if peer.addrs.contains(&current) {
            return false;
        }

        let Some(advertised) = peer.addrs.get(link.dialled) else { return false };
        self.transport.move_link(now, member, *advertised);
        link.dialled += 1;
        true
    }
}
