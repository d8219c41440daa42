//! Passes the transport's events to the core, and ends the links that it has finished with.

use super::Node;
use crate::{limits::RETIRED_LINK_GOSSIP_TIMES, transport::LinkEvent};
use ifrit_core::{Command, Input as CoreInput, MemberId, Now, Refused};

impl Node {
    /// Dispatches one transport event. Returns `false` if there is none or dispatch is blocked.
    pub(super) fn dispatch_link_event(&mut self, now: Now) -> bool {
        if self.is_blocked {
            return false;
        }
        let Some(event) = self.transport.next_event() else { return false };

        let result = self.forward_to_core(now, &event);
        if result == Err(Refused::Backpressure) {
            // Pings may be dropped, as on any network. All other events must be delivered in order.
            if matches!(event, LinkEvent::Datagram { .. }) {
                self.transport.counters_mut().pings_dropped += 1;
            } else {
                self.is_blocked = true;
                self.transport.events().push_front(event);
            }
            return true;
        }

        self.session(now).on_link_event(&event);
        true
    }

    /// Forwards `event` to the core if it is relevant to the protocol.
    fn forward_to_core(&mut self, now: Now, event: &LinkEvent) -> Result<(), Refused> {
        let input = match event {
            LinkEvent::Up { member, certificate } => {
                self.report_learned_root(now)?;
                self.core(now, CoreInput::LinkUp { member: *member, certificate })?;
                self.protect_retired_link(now, *member);
                return Ok(());
            }
            LinkEvent::DialFailed { member, addr, error } => {
                CoreInput::DialFailed { member: *member, addr: *addr, error: *error }
            }
            LinkEvent::Down { member } => CoreInput::LinkDown { member: *member },
            LinkEvent::ClosedByPeer => {
                // The peer either has the departure note, or is shutting down too.
                self.unheard_since = None;
                return Ok(());
            }
            LinkEvent::AddrUp { token, member } => return self.seed_up(now, *token, *member),
            LinkEvent::AddrDown { token, .. } => return self.seed_down(now, *token),
            LinkEvent::Datagram { from, bytes } => CoreInput::Datagram { from: *from, bytes },
            LinkEvent::Acked { member, round_trip } => {
                CoreInput::PeerAlive { member: *member, round_trip: *round_trip }
            }
            LinkEvent::Written { member, lane, bytes } => {
                CoreInput::Written { member: *member, lane: *lane, bytes: *bytes }
            }
            LinkEvent::Retired { member, .. } => {
                let grace = self.view().params().gossip_time * RETIRED_LINK_GOSSIP_TIMES;
                self.retired.insert(*member, now.mono + grace);
                return Ok(());
            }
            LinkEvent::RefusedAsDuplicate { member } => {
                self.problems.on_refused_as_duplicate(*member, now.mono);
                return Ok(());
            }
            LinkEvent::Opened { .. }
            | LinkEvent::Readable { .. }
            | LinkEvent::Writable { .. }
            | LinkEvent::Finished { .. }
            | LinkEvent::Idle { .. }
            | LinkEvent::Available { .. }
            | LinkEvent::Malformed { .. }
            | LinkEvent::Gone { .. } => return Ok(()),
        };

        self.core(now, input)
    }

    /// Marks a new link as used if its retired predecessor still carries calls. The core could
    /// otherwise evict the new link before the next review, and retiring it would close the old
    /// one.
    fn protect_retired_link(&mut self, now: Now, member: MemberId) {
        let is_used =
            self.transport.retired_link(&member).is_some_and(|link| self.app.uses(&member, link));

        // A peer whose link was refused must not be dialled. This input is never rejected.
        if is_used && self.view().links().any(|peer| *peer == member) {
            let _ = self.core(now, CoreInput::NeedLink { member });
        }
    }

    /// Reports a root presented by a peer to the core, unless the core already has it.
    fn report_learned_root(&mut self, now: Now) -> Result<(), Refused> {
        let Some(root) = self.transport.endpoint().learned_root() else { return Ok(()) };
        if root == *self.protocol.view().root() {
            return Ok(());
        }

        match self.core(now, CoreInput::Command(Command::SetRoot(root.bundle()))) {
            Err(Refused::Backpressure) => Err(Refused::Backpressure),
            // The core may have learned a different root in the meantime, or the member may be
            // leaving.
            _ => Ok(()),
        }
    }

    /// Once per gossip time, reviews the problems and the seeds' names, closes the retired links
    /// that the application no longer uses, and tells the core which links it does use. Returns
    /// `false` if that is not due.
    ///
    /// Needs no timer, because pings cause turns.
    pub(super) fn review_links(&mut self, now: Now) -> bool {
        if now.mono < self.review_at {
            return false;
        }
        self.review_at = now.mono + self.view().params().gossip_time;

        self.review_problems(now);
        self.review_addrs(now.mono);
        self.refresh_names(now);
        self.close_retired_links(now);
        for member in self.app.take_used(&self.transport) {
            // A peer with only a retired link must not be dialled. This input is never rejected.
            if self.transport.is_up(&member) {
                let _ = self.core(now, CoreInput::NeedLink { member });
            }
        }
        true
    }

    /// Closes the retired links that are past their grace period and no longer needed, and forgets
    /// those that are gone.
    fn close_retired_links(&mut self, now: Now) {
        let Self { retired, transport, app, protocol, .. } = self;
        retired.retain(|member, until| {
            let Some(link) = transport.retired_link(member) else { return false };

            // The core no longer knows this link, so it does not close it when the peer's
            // certificate expires.
            let is_needed = app.uses(member, link) && protocol.view().accepts_messages_from(member);
            if *until <= now.mono && !is_needed {
                transport.close_retired(now, member);
            }
            true
        });
    }
}
