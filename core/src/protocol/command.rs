//! Input admission and application commands.

use super::Protocol;
use crate::{
    Now,
    api::{
        action::Notification,
        config::canonicalise,
        input::{Command, Input, Lane, Refused},
    },
    limits::{ADDRS_MAX, OUTBOX_HIGH_WATER, SEEDS_MAX, TAGS_MAX},
    liveness::packet::Packet,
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
            | Input::NeedLink { .. }
            | Input::RunQueueDelay(_)
            | Input::Persisted { .. } => Ok(()),
            Input::Send { to, bytes, .. } => {
                self.admit_send(to, bytes.len())?;
                self.check_capacity()
            }
            Input::Frame { from, lane: Lane::App, .. }
                if self.message_work.is_exhausted(from, self.links.len(), now.mono) =>
            {
                Err(Refused::Backpressure)
            }
            Input::Frame { lane: Lane::App, .. }
            | Input::Datagram { .. }
            | Input::LinkUp { .. }
            | Input::SeedUp { .. } => self.check_capacity(),
            Input::Packet { bytes, .. } => {
                self.check_capacity()?;

                if Packet::parse(bytes, self.trust.network()).is_some() {
                    return Ok(());
                }
                self.screen_will(bytes, now.mono).map(|_| ())
            }
            Input::Frame { from, .. } => {
                self.check_capacity()?;

                // Stop reading from a peer that has caused too much work (R23).
                let is_throttled = self.work.is_exhausted(from, self.links.len(), now.mono)
                    || self.inboxes.is_full(from);
                if is_throttled { Err(Refused::Backpressure) } else { Ok(()) }
            }
            Input::Command(command) => {
                self.check_capacity()?;
                if self.own.is_leaving() {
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
            Command::SetTags(tags) if tags.len() > TAGS_MAX => {
                Err(Refused::TooLarge { limit: TAGS_MAX })
            }
            Command::SetAddrs(addrs) if addrs.len() > ADDRS_MAX => {
                Err(Refused::TooLarge { limit: ADDRS_MAX })
            }
            Command::SetSeeds(seeds) if usize::from(seeds.count) > SEEDS_MAX => {
                Err(Refused::TooLarge { limit: SEEDS_MAX })
            }
            Command::SetValues(changes) => self.values.check(changes),
            Command::SetCertificate(der) => {
                self.trust.validate_renewal(der, self.certificate(), now.wall).map(|_| ())
            }
            Command::SetRevocations(list) => self.trust.validate_revocations(list).map(|_| ()),
            Command::SetRoot(bundle) => self.trust.validate_root(bundle).map(|_| ()),
            Command::Leave
            | Command::Drain
            | Command::ConfirmValues
            | Command::SetTags(_)
            | Command::SetAddrs(_)
            | Command::SetSeeds(_) => Ok(()),
            #[cfg(all(feature = "testing", debug_assertions))]
            Command::SetProtocolMinor(_) => Ok(()),
        }
    }

    /// Reports a change to the local member's note. The view shows it immediately,
    /// although the note that carries it may be rate-limited (R24).
    fn report_update(&mut self) {
        self.out.notify(Notification::Updated { member: self.me, epoch: self.own.epoch() });
    }

    pub(super) fn on_command(&mut self, command: Command, now: Now) -> Result<(), Refused> {
        match command {
            Command::Leave => {
                self.own.leave(now.mono);
                self.dialer.stop();
            }
            Command::Drain if self.own.is_draining() => {}
            Command::Drain => {
                self.report_update();
                self.own.drain(now.mono);
            }
            Command::SetTags(tags) => {
                let (_, old_tags) = self.own.contents();
                if old_tags != tags {
                    self.report_update();
                }
                self.own.set_tags(tags, now.mono);
            }
            Command::SetAddrs(mut addrs) => {
                canonicalise(&mut addrs);
                let (old_addrs, _) = self.own.contents();
                if old_addrs != addrs {
                    self.report_update();
                }

                self.monitor.set_reachable(!addrs.is_empty());
                self.own.set_addrs(addrs, now.mono);
            }
            Command::SetCertificate(der) => {
                let certificate =
                    self.trust.validate_renewal(&der, self.certificate(), now.wall)?;
                let max_clock_skew = self.membership.params().max_clock_skew;

                // If two certificates have the same start time, all members keep the same one.
                if certificate.replaces(self.certificate(), now.wall, max_clock_skew) {
                    self.membership.replace_certificate(self.my_ix, Arc::new(certificate), now);
                    self.handshakes.on_renewed();
                }
                self.own.renew(now.mono);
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
            Command::SetProtocolMinor(minor) => self.handshakes.set_minor(minor),
        }
        Ok(())
    }
}
