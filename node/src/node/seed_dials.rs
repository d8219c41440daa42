//! Dials seeds for the core, and reports the results.

use super::Node;
use crate::{
    transport::{DialToken, LinkEvent},
    types::addr::own_addrs,
};
use ifrit_core::{Command, Input as CoreInput, LinkError, MemberId, Now, Refused};
use std::net::SocketAddr;

impl Node {
    /// Reports a changed seed count to the core. Under backpressure, the update stays pending.
    pub(super) fn update_seeds(&mut self, now: Now) {
        if !self.has_new_seeds {
            return;
        }

        let command = Command::SetSeeds(self.seeds.count());
        let result = self.core(now, CoreInput::Command(command));
        if result != Err(Refused::Backpressure) {
            self.has_new_seeds = false;
        }
    }

    /// Handles a dial to a seed that has reached `member`.
    pub(super) fn seed_up(
        &mut self,
        now: Now,
        token: DialToken,
        member: MemberId,
    ) -> Result<(), Refused> {
        let Some(seed) = self.seeds.index(token) else { return Ok(()) };
        self.core(now, CoreInput::SeedUp { seed, member })?;
        self.seeds.finish(seed);
        Ok(())
    }

    /// Handles a failed dial to a seed by trying its next address, or giving up if none is left.
    pub(super) fn seed_down(&mut self, now: Now, token: DialToken) -> Result<(), Refused> {
        match self.seeds.index(token) {
            Some(seed) => self.try_seed(now, seed),
            None => Ok(()),
        }
    }

    /// Starts dialling a seed whose addresses are now known.
    pub(super) fn dial_seed_at(&mut self, now: Now, seed: u16, addrs: &[SocketAddr]) {
        // Members often share one list of seeds, so a seed may be this member itself.
        let own = own_addrs(&self.view());
        let others = Vec::from_iter(addrs.iter().copied().filter(|addr| !own.contains(addr)));
        if others.is_empty() && !addrs.is_empty() && self.seeds.is_configured(seed) {
            let token = self.seeds.token(seed);
            let member = self.view().me();
            self.transport.events().push_front(LinkEvent::AddrUp { token, member });
            return;
        }

        self.seeds.resolved(seed, &others);
        let result = self.try_seed(now, seed);
        if result == Err(Refused::Backpressure) {
            // Retry in the next turn by queueing a synthetic dial failure.
            let token = self.seeds.token(seed);
            self.transport
                .events()
                .push_front(LinkEvent::AddrDown { token, error: LinkError::Busy });
        }
    }

    /// Dials a seed's untried addresses, unless one of them has a link. Once all dials have failed,
    /// reports that to the core.
    fn try_seed(&mut self, now: Now, seed: u16) -> Result<(), Refused> {
        if let Some(addrs) = self.seeds.next(seed) {
            let token = self.seeds.token(seed);
            if let Some(member) = addrs.iter().find_map(|addr| self.transport.member_at(*addr)) {
                self.transport.events().push_front(LinkEvent::AddrUp { token, member });
            } else {
                for addr in addrs {
                    self.transport.dial_addr(now, token, addr);
                }
            }
            return Ok(());
        }

        if self.seeds.is_pending(seed) {
            self.core(now, CoreInput::SeedDown { seed })?;
            self.seeds.finish(seed);
        }
        Ok(())
    }

    /// Dials a seed, after a lookup if it needs one. Does nothing if that is already in progress.
    pub(super) fn dial_seed(&mut self, now: Now, seed: u16) {
        let is_new = self.seeds.request(seed);
        if !is_new {
            return;
        }

        if let Some(addrs) = self.seeds.known_addrs(seed) {
            self.dial_seed_at(now, seed, &addrs);
        } else {
            self.look_up(now, seed);
        }
    }
}
