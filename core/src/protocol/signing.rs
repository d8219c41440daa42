//! Signs the local member's accusations and notes, and disseminates them.

use super::Protocol;
use crate::{
    Now,
    api::action::Notification,
    membership::{AccusationCheck, Ix},
    rebuttal::Reservation,
};
use alloc::sync::Arc;

impl Protocol {
    /// Signs pending accusations (R6) until the signing budget is exhausted.
    pub(super) fn sign_pending(&mut self, now: Now) {
        for (accused, ring) in self.monitor.take_pending_accusations() {
            mark!(R6Duty);
            self.accuse(accused, ring, now);
        }
    }

    /// Signs an accusation, unless this member has already signed it.
    pub(super) fn accuse(&mut self, accused: Ix, ring: u8, now: Now) {
        if self.membership.is_accused_by(&self.me, accused, ring) {
            return;
        }

        let signed =
            self.local.sign_accusation(accused, ring, &self.membership, self.trust.cluster());
        let Some(accusation) = signed else {
            self.monitor.defer_accusation(accused, ring);
            return;
        };
        self.counters.signed += 1;
        self.counters.accusations += 1;

        if self.membership.check(&accusation) != AccusationCheck::Fresh {
            return;
        }

        self.dissemination.reconciler_mut().on_new_records(1);
        self.membership.accuse(self.trust.intern_accusation(accusation.clone()), now.mono);
        self.push().on_accusation_signed(accused, &accusation, now.mono);
    }

    /// Signs and disseminates a new note if one is due.
    pub(super) fn sign_note(&mut self, now: Now) {
        let Some(mut draft) = self.local.note_mut().poll(&self.membership, now, &mut self.rng)
        else {
            return;
        };
        draft.fields.values =
            self.values.promise(self.me, self.local.note().generation(), now.mono);
        if draft.fields.rebuttal {
            mark!(R4Answer);
            self.counters.rebuttals += 1;
        }
        self.counters.notes += 1;
        self.counters.signed += 1;

        let is_later_version = self.dissemination.handshakes().speaks_later_version();
        let note =
            draft.fields.sign_as(is_later_version, self.trust.cluster(), self.local.signer());
        let note = self.trust.intern_note(note);
        let certificate = Arc::clone(self.local.certificate(&self.membership));
        let previous = Arc::clone(&self.membership.peer(self.local.ix()).note);
        self.membership.apply_note(certificate, Arc::clone(&note), now);
        self.reserve(draft.reservation);

        let my_ix = self.local.ix();
        let changes_draining = previous.draining() != note.draining();
        if changes_draining || note.leaving() {
            self.push().send_own_note_to_all(my_ix, now.mono);
        } else {
            let has_joined = self.bootstrap.has_joined();
            self.push().spread_note(my_ix, note.is_rebuttal(), None, has_joined, now);
        }
        if changes_draining && !note.leaving() {
            self.report_update();
        }

        let Self { dissemination, membership, out, .. } = self;
        dissemination.handshakes_mut().send_note_to_all(
            draft.previous,
            my_ix,
            membership,
            out,
            now.mono,
        );

        if note.leaving() {
            self.local.end(&self.membership, now.mono);
            // After a restart, this member must know that it left other members behind.
            self.dissemination.reconciler_mut().on_new_records(1);
            self.host.persistence_mut().save_soon(now.mono);
        }
        self.local.note_mut().schedule(&self.membership, now.mono);
    }

    /// Persists a new epoch ceiling, and reports if the reserved epochs have run out (R19).
    pub(super) fn reserve(&mut self, reservation: Reservation) {
        if let Some(ceiling) = reservation.ceiling {
            self.host.persistence_mut().reserve_epochs(ceiling, &mut self.out);
        }
        if reservation.is_overrun {
            self.out.notify(Notification::EpochOverrun { epoch: self.local.note().epoch() });
        }
    }
}
