//! Signs the local member's accusations and notes, and disseminates them.

use super::Protocol;
use crate::{
    Now,
    api::action::Notification,
    certificate::Certificate,
    membership::{AccusationCheck, Ix},
    rebuttal::Reservation,
    records::accusation,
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
        if self.signs_left == 0 {
            self.monitor.defer_accusation(accused, ring);
            return;
        }

        self.signs_left -= 1;
        self.counters.signed += 1;
        self.counters.accusations += 1;

        let note = &self.membership.peer(accused).note;
        let fields = accusation::AccusationFields {
            accused: note.id(),
            epoch: note.epoch(),
            ring,
            accuser: self.me,
        };
        let accusation = fields.sign(self.trust.network(), &mut *self.signer);
        if self.membership.check(&accusation) != AccusationCheck::Fresh {
            return;
        }

        self.reconciler.on_new_records(1);
        self.membership.accuse(self.trust.intern_accusation(accusation.clone()), now.mono);

        // The accused gets the accusation and all its dependencies directly, even if another
        // accuser's is being pushed (R7). A skippable member is told when it responds again.
        if !self.membership.is_skippable(accused) {
            self.push().send_to_accused(&accusation, now.mono);
        }
        self.announcements.add_later(accusation.accused, self.membership.gossip_time(), now.mono);
    }

    pub(super) fn certificate(&self) -> &Arc<Certificate> {
        &self.membership.peer(self.my_ix).certificate
    }

    /// Signs and disseminates a new note if one is due.
    pub(super) fn sign_note(&mut self, now: Now) {
        let Some(mut draft) = self.own.poll(&self.membership, now, &mut self.rng) else { return };
        draft.fields.values = self.values.promise(self.me, self.own.generation(), now.mono);
        if draft.fields.rebuttal {
            mark!(R4Answer);
            self.counters.rebuttals += 1;
        }
        self.counters.notes += 1;
        self.counters.signed += 1;

        let is_later_version = self.handshakes.speaks_later_version();
        let note = draft.fields.sign_as(is_later_version, self.trust.network(), &mut *self.signer);
        let note = self.trust.intern_note(note);
        let certificate = Arc::clone(self.certificate());
        self.membership.apply_note(certificate, Arc::clone(&note), now);
        self.reserve(draft.reservation);

        let my_ix = self.my_ix;
        let has_joined = self.bootstrap.has_joined();
        self.push().spread_note(my_ix, note.is_urgent(), None, has_joined, now);
        let Self { handshakes, membership, out, .. } = self;
        handshakes.send_note_to_all(draft.previous, my_ix, membership, out, now.mono);

        if note.leaving() {
            self.leave_deadline = Some(now.mono + self.membership.gossip_time() / 2);
            self.own.end();
            // The next run must know that it left other members behind.
            self.reconciler.on_new_records(1);
            self.persistence.save_soon(now.mono);
        }
        self.own.schedule(&self.membership, now.mono);
    }

    /// Persists a new epoch ceiling, and reports if the reserved epochs have run out (R19).
    pub(super) fn reserve(&mut self, reservation: Reservation) {
        if let Some(ceiling) = reservation.ceiling {
            self.persistence.reserve_epochs(ceiling, &mut self.out);
        }
        if reservation.is_overrun {
            self.out.notify(Notification::EpochOverrun { epoch: self.own.epoch() });
        }
    }
}
