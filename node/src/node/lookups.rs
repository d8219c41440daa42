//! Looks up the names of seeds, and chooses which of their addresses to dial. See
//! [`seeds`](super::seeds).

use super::{Node, PendingOutput, awaited::Awaitable};
use crate::{
    limits::{CONTACTS_MAX, LOOKUP_GOSSIP_TIMES, MISSING_ADDRS_MAX, SINGLE_SEED_ADDRS},
    types::addr::own_addrs,
};
use ifrit_core::Now;
use std::net::SocketAddr;

impl Node {
    pub(super) fn look_up(&mut self, now: Now, seed: u16) {
        self.awaited.insert(Awaitable::Resolve(seed), now.mono);
        self.pending.push_back(PendingOutput::Resolve(seed));
    }

    /// Looks up the names again if it is this member's turn. Call this once per gossip time.
    pub(super) fn refresh_names(&mut self, now: Now) {
        let view = self.protocol.view();
        // New seeds would restart the wait for those that respond.
        if self.ca.is_leaving() || (!view.joined() && !view.is_isolated()) {
            return;
        }

        let members = view.live() as u64;
        if members > 1 && self.rng.below(members * LOOKUP_GOSSIP_TIMES) > 0 {
            return;
        }

        for seed in self.seeds.to_refresh(view.joined()) {
            // A name server that does not respond must not collect lookups.
            if !self.awaited.contains(Awaitable::Resolve(seed)) {
                self.look_up(now, seed);
            }
        }
    }

    /// Handles the result of a lookup.
    pub(super) fn on_resolved(
        &mut self,
        now: Now,
        seed: u16,
        result: Result<Vec<SocketAddr>, String>,
    ) {
        self.awaited.remove(Awaitable::Resolve(seed));

        // Other seeds may work, so a misspelt name would otherwise go unnoticed.
        let is_news = self.seeds.set_lookup_error(seed, result.as_ref().err());
        if is_news && let Err(error) = &result {
            tracing::warn!("failed to look up the seed {}: {error}", self.seeds.name(seed));
        }
        let addrs = result.unwrap_or_default();

        let own = own_addrs(&self.view());
        let (own, mut others): (Vec<_>, Vec<_>) = addrs.iter().partition(|addr| own.contains(addr));
        others.sort_unstable();
        others.dedup();

        let is_single = self.seeds.awaits_lookup(seed) && others.len() <= SINGLE_SEED_ADDRS;
        if !is_single && !addrs.is_empty() {
            let sample = self.sample(others.clone(), own.first().copied());
            if self.seeds.set_sample(seed, sample, &addrs) {
                self.on_seeds_changed(now);
                return;
            }
        }

        if self.seeds.awaits_lookup(seed) {
            self.rng.sample(&mut others, SINGLE_SEED_ADDRS);
            self.dial_seed_at(now, seed, &[own, others].concat());
        }
    }

    /// Chooses the contacts for a join, or later the addresses at which no member is live.
    /// Resolvers put the nearest addresses first, so the choice is random.
    fn sample(&mut self, mut addrs: Vec<SocketAddr>, own: Option<SocketAddr>) -> Vec<SocketAddr> {
        if self.view().joined() && !self.view().unconfirmed() {
            addrs.retain(|addr| !self.transport.acceptor().has_live_member_at(*addr));
            self.rng.sample(&mut addrs, MISSING_ADDRS_MAX);
            return addrs;
        }

        // As in a shared list of seeds, this member counts towards their majority.
        self.rng.sample(&mut addrs, CONTACTS_MAX);
        addrs.extend(own);
        addrs
    }
}
