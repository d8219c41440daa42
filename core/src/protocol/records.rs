//! Handles received records: [`intake`](crate::intake) validates each record,
//! [`membership`](crate::membership) applies it, and it is then forwarded.

use super::Protocol;
use crate::{
    MemberId, Mono, Now,
    api::action::{Misbehaviour, Notification},
    dissemination::frames::want_newer,
    intake::{NewNote, PendingBundle, Rejection, Sender, Validator, is_too_large},
    records::accusation::Accusation,
    wire::Bundle,
};
use alloc::{sync::Arc, vec::Vec};

impl Protocol {
    pub(super) fn validator(&mut self, now: Now) -> Validator<'_> {
        self.intake.validator(&self.membership, &self.links, &mut self.trust, now)
    }

    /// Queues records for signature verification (R23).
    pub(super) fn on_records(&mut self, from: MemberId, mut bundles: Vec<Bundle<'_>>, now: Mono) {
        if is_too_large(&bundles, self.trust.cluster().rings) {
            self.on_misbehaviour(from, Misbehaviour::TooLarge, now);
            return;
        }

        let sender = Sender {
            id: from,
            is_neighbour: self.monitor.is_neighbour(&from),
            is_solicited: self.dissemination.reconciler().expects_records_from(&from),
        };
        let received = bundles.len();
        let cluster = self.trust.cluster();
        let has_joined = self.bootstrap.has_joined();
        sender.retain_acceptable(&mut bundles, self.me, has_joined, &self.membership, cluster);

        self.intake.put(from, &bundles, &self.me, &self.membership, now);
        if bundles.len() < received {
            self.dissemination.refer(from, &self.membership, &mut self.out, now);
        }
    }

    /// Processes queued records in priority order until the verification budget is exhausted.
    pub(super) fn process_inboxes(&mut self, now: Now) {
        while !self.trust.is_exhausted()
            && let Some((from, bundle)) =
                self.intake.pop_deferred(self.membership.params(), now.mono)
        {
            self.process_deferred_note(from, &bundle, false, now);
        }

        while !self.trust.is_exhausted()
            && let Some((from, bundle)) = self.intake.pop()
        {
            self.process(from, &bundle, now);
        }
    }

    /// Immediately processes all queued records about a member, ignoring the budget (R5).
    pub(super) fn process_all_about(&mut self, subject: MemberId, now: Now) {
        for (from, bundle) in self.intake.take_about(&subject) {
            // If a peer misbehaves, its link is closed and its remaining records are dropped.
            if self.links.contains(&from) {
                self.process(from, &bundle, now);
            }
        }

        for (from, bundle) in self.intake.take_deferred(&subject) {
            mark!(R24OutOfTurn);
            self.process_deferred_note(from, &bundle, true, now);
        }
    }

    fn process_deferred_note(
        &mut self,
        from: MemberId,
        bundle: &PendingBundle,
        is_urgent: bool,
        now: Now,
    ) {
        if let Err(rejection) = self.on_note(from, bundle, is_urgent, now) {
            self.on_rejection(from, rejection, now.mono);
        }
    }

    /// Processes one bundle, which may be the response to a request.
    fn process(&mut self, from: MemberId, bundle: &PendingBundle, now: Now) {
        let new_records = self.apply_bundle(from, bundle, now);
        if !bundle.is_partial {
            self.on_records_response(&bundle.id.prefix(), &from, now.mono);
        }

        self.counters.new_records += new_records;
        self.dissemination.reconciler_mut().on_new_records(new_records);
    }

    /// Applies first the certificate and note, then the accusations, and stops if that closes the
    /// link. Returns the number of new records.
    fn apply_bundle(&mut self, from: MemberId, bundle: &PendingBundle, now: Now) -> u64 {
        let outcome = if self.membership.ignores(&bundle.id) {
            Some(Err(Rejection::Unacceptable("its subject is revoked")))
        } else if bundle.id == self.me {
            Some(self.on_own_records(from, bundle, now))
        } else if bundle.note.is_some() {
            Some(self.on_note(from, bundle, false, now))
        } else {
            bundle.certificate.as_ref().map(|der| self.on_certificate(from, &bundle.id, der, now))
        };

        let mut new_records = 0;
        let mut is_disconnected = false;
        match outcome {
            Some(Ok(())) => new_records += 1,
            Some(Err(rejection)) => is_disconnected = self.reject(from, rejection, now.mono),
            None => {}
        }

        for bytes in &bundle.accusations {
            if is_disconnected || self.membership.is_revoked(&bundle.id) {
                break;
            }
            match self.on_accusation(bundle.id, bytes, now) {
                Ok(()) => new_records += 1,
                Err(rejection) => is_disconnected = self.reject(from, rejection, now.mono),
            }
        }
        new_records
    }

    /// Counts and handles a rejected record. Returns `true` if the link was closed.
    pub(super) fn reject(&mut self, from: MemberId, rejection: Rejection, now: Mono) -> bool {
        self.count_rejection(&rejection);
        self.on_rejection(from, rejection, now)
    }

    fn count_rejection(&mut self, rejection: &Rejection) {
        match rejection {
            Rejection::Duplicate | Rejection::OwnerIsBehind => self.counters.duplicates += 1,
            Rejection::Unacceptable(_) | Rejection::Needs(_) | Rejection::NeedsNewer(_) => {
                self.counters.refusals += 1
            }
            Rejection::Deferred | Rejection::Misbehaviour(_) => {}
        }
    }

    /// Handles a rejected record. Returns `true` if the link was closed.
    fn on_rejection(&mut self, from: MemberId, rejection: Rejection, now: Mono) -> bool {
        match rejection {
            Rejection::Duplicate => {}
            Rejection::Deferred => {
                debug!("deferring a note from {from}: its signer exceeds the rate limit")
            }
            Rejection::Unacceptable(reason) => debug!("refusing a record from {from}: {reason}"),
            Rejection::OwnerIsBehind => {
                mark!(R19ShowOwn);
                self.dissemination.handshakes_mut().echo_note(
                    from,
                    &self.membership,
                    &mut self.out,
                    now,
                );
            }
            Rejection::Needs(want) => self.reconcile().want(from, want, None),
            Rejection::NeedsNewer(ix) => {
                let want = want_newer(&self.membership, ix);
                self.reconcile().want(from, want, None);
            }
            Rejection::Misbehaviour(kind) => {
                mark!(R22Blamed);
                self.on_misbehaviour(from, kind, now);
                return true;
            }
        }
        false
    }

    /// Handles a certificate without a note.
    fn on_certificate(
        &mut self,
        from: MemberId,
        id: &MemberId,
        der: &[u8],
        now: Now,
    ) -> Result<(), Rejection> {
        let (ix, certificate) = self.validator(now).renewal(id, der)?;
        self.membership.replace_certificate(ix, certificate, now);
        self.dissemination.announcements_mut().add(*id, Some(from));
        Ok(())
    }

    fn on_note(
        &mut self,
        from: MemberId,
        bundle: &PendingBundle,
        is_urgent: bool,
        now: Now,
    ) -> Result<(), Rejection> {
        let validator = self.intake.validator(&self.membership, &self.links, &mut self.trust, now);
        if let Some(stored) = validator.stored_note(bundle) {
            let generation = stored.generation();
            let has_skew = validator.reveals_clock_skew(&from, stored);
            if from == bundle.id {
                self.links.set_generation(&from, generation);
            }
            if has_skew {
                self.on_clock_skew(from, now);
            }

            // The note is known, but the certificate may be a renewal.
            let der = bundle.certificate.as_ref().ok_or(Rejection::Duplicate)?;
            return self.on_certificate(from, &bundle.id, der, now);
        }

        let note = validator.screen_note(&from, bundle)?;
        if validator.reveals_clock_skew(&from, &note) {
            self.on_clock_skew(from, now);
        }
        if from == bundle.id {
            self.links.set_generation(&from, note.generation());
        }

        let is_from_neighbour = self.monitor.is_neighbour(&from);
        let new = self.validator(now).note(from, bundle, note, is_urgent, is_from_neighbour)?;
        self.apply_note(from, new, now)
    }

    fn apply_note(&mut self, from: MemberId, new: NewNote, now: Now) -> Result<(), Rejection> {
        let NewNote { certificate, note, is_pushed } = new;

        // A newcomer receives every member's note at once, which must not be reported as a flood.
        if self.bootstrap.has_joined()
            && let Some(flood) = self.intake.count_note(&note, &self.membership, now.mono)
        {
            self.out.notify(flood);
        }
        if !self.membership.resolve_equivocation(&note) {
            return Err(Rejection::Duplicate);
        }

        let member = note.id();
        let is_new_member = self.membership.ix(&member).is_none();
        if let Some(stored) = self.membership.by_id(&member) {
            self.dialer.on_note(&note, &stored.note, self.membership.params());
        }

        // This compares with the stored note, so it must run before that note is replaced.
        let is_last_will = self.membership.is_last_will(&note);
        let note = self.trust.intern_note(note);
        let (ix, has_rebutted) = self.membership.apply_note(certificate, Arc::clone(&note), now);
        self.end_outdated_link(&note);

        if is_new_member {
            self.monitor.on_new_member(&self.membership, now.mono);
        }
        if has_rebutted && note.is_rebuttal() {
            self.monitor.on_rebuttal(self.membership.params(), now.mono);
        }

        let is_urgent = has_rebutted || is_pushed;
        let has_joined = self.bootstrap.has_joined();
        self.push().spread_note(ix, is_urgent, Some(from), has_joined, now);
        if is_last_will {
            self.push().send_will_to_owner(ix, now.mono);
        }
        Ok(())
    }

    fn on_accusation(
        &mut self,
        accused: MemberId,
        bytes: &[u8],
        now: Now,
    ) -> Result<(), Rejection> {
        let accusation = self.validator(now).parse_accusation(&accused, bytes)?;
        self.membership.add_newcomers(now.mono);
        if accused == self.me {
            return self.on_accusation_against_self(accusation, now);
        }

        let accusation = self.validator(now).accusation(accusation)?;
        self.dissemination.announcements_mut().on_accusation(accused, &self.membership, now.mono);
        self.membership.accuse(accusation, now.mono);
        Ok(())
    }

    fn on_accusation_against_self(
        &mut self,
        accusation: Accusation,
        now: Now,
    ) -> Result<(), Rejection> {
        let mut validator =
            self.intake.validator(&self.membership, &self.links, &mut self.trust, now);
        let accusation = validator.accusation_against_self(accusation, self.local.note())?;

        let notification = Notification::AccusedMyself { accusation: Arc::clone(&accusation) };
        self.membership.changes().notify(notification);
        if let Some(flood) = self.intake.count_own_accusation(&accusation, now.mono) {
            self.out.notify(flood);
        }

        self.local.note_mut().on_accusation(accusation);
        self.membership.changes().mark_self_changed();
        Ok(())
    }

    /// Handles a will from a process that has no key (R21). Anyone could have sent it, so no peer
    /// is blamed and no response is sent.
    pub(super) fn on_will(&mut self, bytes: &[u8], now: Now) {
        let will = self.intake.screen_will(bytes, &self.membership, self.trust.cluster(), now.mono);
        let Ok(note) = will else { return };
        let id = note.id();
        self.intake.on_will(now.mono);

        let bundle = PendingBundle::from_note(id, bytes, now.mono);
        let outcome = if id == self.me {
            self.on_own_note(&bundle, now)
        } else {
            let checked = self.validator(now).note(id, &bundle, note, true, false);
            checked.and_then(|new| self.apply_note(id, new, now))
        };

        let new_records = u64::from(outcome.is_ok());
        self.counters.new_records += new_records;
        self.dissemination.reconciler_mut().on_new_records(new_records);
    }

    /// Handles records about the local member (R18). After a restore from backup, peers may store a
    /// newer certificate for this member, and digests would never converge unless it is adopted.
    fn on_own_records(
        &mut self,
        from: MemberId,
        bundle: &PendingBundle,
        now: Now,
    ) -> Result<(), Rejection> {
        if let Some(der) = &bundle.certificate {
            match self.on_certificate(from, &bundle.id, der, now) {
                Ok(()) => self.dissemination.handshakes_mut().on_renewed(),
                Err(misbehaviour @ Rejection::Misbehaviour(_)) => return Err(misbehaviour),
                Err(_) => {}
            }
        }

        self.on_own_note(bundle, now)
    }

    /// Handles a note with the local id that this member did not sign (R19), or one of its wills
    /// sent by a third party (R21).
    fn on_own_note(&mut self, bundle: &PendingBundle, now: Now) -> Result<(), Rejection> {
        let key = self.local.signer().public_key();
        let mut validator =
            self.intake.validator(&self.membership, &self.links, &mut self.trust, now);
        let note = validator.foreign_note(bundle, self.local.note(), &key)?;

        let epoch = note.epoch();
        let is_will = self.local.note_mut().on_will(&note, now.mono);
        if !is_will {
            let should_notify =
                self.local.note_mut().on_foreign(epoch, self.membership.gossip_time());
            if should_notify {
                self.out.notify(Notification::IdentityInUse { epoch });
            }
        }

        self.membership.changes().mark_self_changed();
        Ok(())
    }
}
