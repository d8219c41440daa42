//! Decides whether an input is accepted, and handles the application's commands.

use super::Protocol;
use crate::{
    Now,
    api::{
        action::Notification,
        config::{Undialable, canonicalise},
        input::{Command, Input, Lane, Refused},
    },
    limits::{ADDRS_MAX, OUTBOX_HIGH_WATER, SEEDS_MAX, TAGS_MAX},
    liveness::packet::Packet,
    rebuttal::DrainReason,
};
use alloc::sync::Arc;

impl Protocol {
    /// Checks whether an input can be accepted, before it has any effect.
    pub(super) fn admit(&self, input: &Input<'_>, now: Now) -> Result<(), Refused> {
        match input {
            Input::Wake
            | Input::DialFailed { .. }
            | Input::LinkDown { .. }
            | Input::SeedDown { .. }
            | Input::PeerAlive { .. }
            | Input::Written { .. }
            | Input::SetInbox(_)
            | Input::Respond { .. }
            | Input::NeedLink { .. }
            | Input::RunQueueDelay(_)
            | Input::Persisted { .. } => Ok(()),
            Input::Send { to, bytes, .. } => {
                self.admit_send(to, bytes.len())?;
                self.check_capacity()
            }
            Input::Frame { from, lane: Lane::App, .. }
                if self.links.is_throttled(from, Lane::App, now.mono) =>
            {
                Err(Refused::Backpressure)
            }
            Input::Frame { lane: Lane::App, .. }
            | Input::Datagram { .. }
            | Input::LinkUp { .. }
            | Input::SeedUp { .. } => self.check_capacity(),
            Input::Packet { bytes, .. } => {
                self.check_capacity()?;

                if Packet::parse(bytes, self.trust.cluster()).is_some() {
                    return Ok(());
                }
                self.intake
                    .screen_will(bytes, &self.membership, self.trust.cluster(), now.mono)
                    .map(|_| ())
            }
            Input::Frame { from, lane, .. } => {
                self.check_capacity()?;

                // Stop reading from a peer that has caused too much work (R23).
                let is_throttled = self.links.is_throttled(from, *lane, now.mono)
                    || self.intake.inboxes().is_full(from);
                if is_throttled { Err(Refused::Backpressure) } else { Ok(()) }
            }
            Input::Command(command) => {
                self.check_capacity()?;
                if self.local.is_leaving() {
                    Err(Refused::Left)
                } else {
                    self.admit_command(command, now)
                }
            }
        }
    }

    fn check_capacity(&self) -> Result<(), Refused> {
        if self.out.bytes() > OUTBOX_HIGH_WATER { Err(Refused::Backpressure) } else { Ok(()) }
    }

    fn admit_command(&self, command: &Command, now: Now) -> Result<(), Refused> {
        match command {
            Command::SetTags(tags) if tags.len() > TAGS_MAX => Err(Refused::TooLarge {
                what: "the size in bytes of all of this member's tags",
                limit: TAGS_MAX,
            }),
            Command::SetAddrs(addrs) if addrs.len() > ADDRS_MAX => Err(Refused::TooLarge {
                what: "the number of advertised addresses",
                limit: ADDRS_MAX,
            }),
            Command::SetAddrs(addrs) => Ok(Undialable::check(addrs)?),
            Command::SetSeeds(seeds) if usize::from(seeds.count) > SEEDS_MAX => {
                Err(Refused::TooLarge { what: "the number of seeds", limit: SEEDS_MAX })
            }
            Command::SetValues(changes) => self.values.check(changes),
            Command::SetCertificate(der) => self
                .trust
                .validate_renewal(der, self.local.certificate(&self.membership), now.wall)
                .map(|_| ()),
            Command::SetRevocations(list) => self.trust.validate_revocations(list).map(|_| ()),
            Command::SetRoot(bundle) => self.trust.validate_root(bundle).map(|_| ()),
            Command::Leave
            | Command::PrepareLeave
            | Command::SetDraining(_)
            | Command::ConfirmValues
            | Command::SetTags(_)
            | Command::SetSeeds(_) => Ok(()),
            #[cfg(all(feature = "testing", debug_assertions))]
            Command::SetProtocolMinor(_) => Ok(()),
        }
    }

    /// Reports a change to the local member's note. The view shows new tags and addresses
    /// immediately, although the note that carries them may be rate-limited (R24).
    pub(super) fn report_update(&mut self) {
        self.out
            .notify(Notification::Updated { member: self.me, epoch: self.local.note().epoch() });
    }

    pub(super) fn on_command(&mut self, command: Command, now: Now) -> Result<(), Refused> {
        match command {
            Command::Leave => {
                self.local.note_mut().leave(now.mono);
                self.dialer.stop();
            }
            Command::PrepareLeave => self.set_draining(DrainReason::Leaving, true, now.mono),
            Command::SetDraining(is_draining) => {
                self.set_draining(DrainReason::Application, is_draining, now.mono)
            }
            Command::SetTags(tags) => {
                let (_, old_tags) = self.local.note().contents();
                if old_tags != tags {
                    self.report_update();
                }
                self.local.note_mut().set_tags(tags, now.mono);
            }
            Command::SetAddrs(mut addrs) => {
                canonicalise(&mut addrs);
                let (old_addrs, _) = self.local.note().contents();
                if old_addrs != addrs {
                    self.report_update();
                }

                self.monitor.set_reachable(!addrs.is_empty());
                self.local.note_mut().set_addrs(addrs, now.mono);
            }
            Command::SetCertificate(der) => {
                let certificate = self.trust.validate_renewal(
                    &der,
                    self.local.certificate(&self.membership),
                    now.wall,
                )?;
                let max_clock_skew = self.membership.params().max_clock_skew;

                // If two certificates have the same start time, all members keep the same one.
                if certificate.replaces(
                    self.local.certificate(&self.membership),
                    now.wall,
                    max_clock_skew,
                ) {
                    self.membership.replace_certificate(
                        self.local.ix(),
                        Arc::new(certificate),
                        now,
                    );
                    self.dissemination.handshakes_mut().on_renewed();
                }
                self.local.note_mut().renew(now.mono);
            }
            Command::SetSeeds(seeds) => self.bootstrap.set_seeds(seeds, now.mono),
            Command::SetRevocations(list) => {
                let (list, root) = self.trust.validate_revocations(&list)?;
                self.apply_list(list, root, None, now);
            }
            Command::SetRoot(bundle) => {
                let root = self.trust.validate_root(&bundle)?;
                self.set_root(root, now);
            }
            Command::SetValues(changes) => self.values.set(self.me, changes, now.mono),
            Command::ConfirmValues => {
                let (values, mut context) = self.values(now.mono);
                values.request_confirmations(&mut context);
            }
            #[cfg(all(feature = "testing", debug_assertions))]
            Command::SetProtocolMinor(minor) => {
                self.dissemination.handshakes_mut().set_minor(minor)
            }
        }
        Ok(())
    }
}
