//! Received records: [`intake`](crate::intake) checks each, [`membership`](crate::membership) applies it, and it is
//! forwarded.

use super::Member;
use crate::{
    api::{
        action::{Misbehaviour, Notification},
        event::Lane,
    },
    dissemination::frames::{self, want_newer},
    id::MemberId,
    intake::{Intake, NewNote, PendingBundle, Refusal, is_too_large, stranger_filter},
    limits::RECORD_MAX,
    membership::Adopted,
    rebuttal::Reaction,
    records::{accusation::Accusation, note::Note},
    stalls::Stalls,
    time::{Mono, Now},
    wire::Bundle,
};
use alloc::{sync::Arc, vec::Vec};

macro_rules! intake {
    ($member:ident, $now:expr) => {
        Intake {
            members: &$member.membership,
            links: &$member.links,
            trust: &mut $member.trust,
            notes: &mut $member.notes,
            counts: &mut $member.counters.accusations_received,
            now: $now,
        }
    };
}

impl Member {
    /// Queues records until there is time to check their signatures (R11).
    pub(super) fn on_records(&mut self, from: MemberId, mut bundles: Vec<Bundle<'_>>, now: Mono) {
        if is_too_large(&bundles, self.trust.network().rings) {
            return self.on_misbehaviour(from, Misbehaviour::TooLarge, now);
        }
        let is_welcome = self.detector.is_neighbour(&from)
            || !self.bootstrap.has_joined()
            || self.requests.is_asked(&from)
            || self.sync.is_running(&from);
        let received = bundles.len();
        if !is_welcome {
            let filter = stranger_filter(&bundles, (from, self.me), &self.membership, self.trust.network());
            bundles.retain(filter);
        }
        self.inboxes.put(from, &bundles, &self.me, &self.membership, now);
        if bundles.len() < received {
            self.referrals.refer(from, &self.membership, &mut self.out, now);
        }
    }

    /// Processes what was queued, the most important first, while the budget lasts.
    pub(super) fn process_inboxes(&mut self, now: Now) {
        let limit = self.membership.params().note_limit();
        while !self.trust.is_spent()
            && let Some((from, bundle)) = self.notes.pop_due(limit, now.mono)
        {
            self.process_waiting_note(from, &bundle, false, now);
        }
        while !self.trust.is_spent()
            && let Some((from, bundle)) = self.inboxes.pop()
        {
            self.process(from, &bundle, now);
        }
    }

    /// R4: processes everything queued about a member now, even beyond the budget.
    pub(super) fn process_all_about(&mut self, subject: MemberId, now: Now) {
        for (from, bundle) in self.inboxes.take_about(&subject) {
            // If a peer misbehaves, its link ends, and what it sent is dropped.
            if self.links.contains(&from) {
                self.process(from, &bundle, now);
            }
        }
        for (from, bundle) in self.notes.take_about(&subject) {
            mark!(R12OutOfTurn);
            self.process_waiting_note(from, &bundle, true, now);
        }
    }

    fn process_waiting_note(&mut self, from: MemberId, bundle: &PendingBundle, is_urgent: bool, now: Now) {
        if let Err(refusal) = self.on_note(from, bundle, is_urgent, now) {
            self.on_refusal(from, refusal, now.mono);
        }
    }

    /// Processes one bundle: certificate and note, then accusations.
    fn process(&mut self, from: MemberId, bundle: &PendingBundle, now: Now) {
        self.on_waited(&from, bundle.at, now.mono);
        let mut news = 0;
        let mut is_over = false;
        let first = if self.is_revoked(&bundle.id) {
            Some(Err(Refusal::Refused))
        } else if bundle.id == self.me {
            Some(self.on_own_records(from, bundle, now))
        } else if bundle.note.is_some() {
            Some(self.on_note(from, bundle, false, now))
        } else {
            bundle.certificate.as_ref().map(|der| self.on_certificate(from, &bundle.id, der, now))
        };
        let mut count = |member: &mut Self, outcome: Result<(), Refusal>| match outcome {
            Ok(()) => {
                news += 1;
                false
            }
            Err(refusal) => {
                member.count_refusal(&refusal);
                member.on_refusal(from, refusal, now.mono)
            }
        };
        if let Some(outcome) = first {
            is_over = count(self, outcome);
        }
        for bytes in &bundle.accusations {
            if is_over || self.membership.is_revoked(&bundle.id) {
                break;
            }
            let outcome = self.on_accusation(bundle.id, bytes, now);
            is_over = count(self, outcome);
        }
        self.on_answered(&bundle.id.prefix(), &from, news > 0, now.mono);
        self.counters.new_records += news;
        self.news += news;
        if news > 0 {
            self.links.on_useful(&from, now.mono);
        }
    }

    /// R14: all records of a revoked member are ignored.
    pub(super) fn is_revoked(&self, id: &MemberId) -> bool {
        planted!(RevokedHeard => return false);
        self.membership.is_revoked(id)
    }

    /// R4: accusations do not age while input waits here, unless its sender is over its work budget.
    fn on_waited(&mut self, from: &MemberId, since: Mono, now: Mono) {
        let delta = self.membership.delta();
        if self.work.is_over(from, self.links.len(), now) {
            planted!(FloodSetsBack => self.membership.reduce_ages(self.stalls.count(delta, now), now));
            return;
        }
        if let Some(stretch) = Stalls::waited(since, delta, now) {
            let lag = self.stalls.count(stretch, now);
            self.membership.reduce_ages_for_waiting(lag, now);
            self.detector.on_lag(lag, self.membership.params(), now);
        }
    }

    fn count_refusal(&mut self, refusal: &Refusal) {
        match refusal {
            Refusal::Duplicate | Refusal::OwnerIsBehind => self.counters.duplicates += 1,
            Refusal::Refused | Refusal::Needs(_) | Refusal::NeedsNewer(_) => self.counters.refusals += 1,
            Refusal::Waits | Refusal::Misbehaviour(_) => {}
        }
    }

    /// Reacts to a record that was not accepted. Returns whether the link has ended.
    fn on_refusal(&mut self, from: MemberId, refusal: Refusal, now: Mono) -> bool {
        match refusal {
            Refusal::Duplicate | Refusal::Refused | Refusal::Waits => {}
            Refusal::OwnerIsBehind => {
                mark!(R15ShowOwn);
                self.handshakes.show_own_note(from, &self.membership, &mut self.out, now);
            }
            Refusal::Needs(want) => self.want(from, want, None),
            Refusal::NeedsNewer(ix) => self.want(from, want_newer(&self.membership, ix), None),
            Refusal::Misbehaviour(kind) => {
                mark!(R10Blamed);
                self.on_misbehaviour(from, kind, now);
                return true;
            }
        }
        false
    }

    /// A certificate without a note: the renewal of a known member. An unknown member needs a note too.
    fn on_certificate(&mut self, from: MemberId, id: &MemberId, der: &[u8], now: Now) -> Result<(), Refusal> {
        let ix = self.membership.ix(id).ok_or(Refusal::Refused)?;
        let certificate = intake!(self, now).certificate(id, der)?;
        if Arc::ptr_eq(&certificate, &self.membership.peer(ix).certificate) {
            return Err(Refusal::Duplicate);
        }
        self.membership.replace_certificate(ix, certificate, now);
        self.announcements.add(*id, Some(from));
        Ok(())
    }

    fn on_note(
        &mut self,
        from: MemberId,
        bundle: &PendingBundle,
        is_urgent: bool,
        now: Now,
    ) -> Result<(), Refusal> {
        let intake = intake!(self, now);
        if let Some(held) = intake.held_note(bundle) {
            if intake.shows_other_clock(&from, held) {
                self.on_other_clock(from, now);
            }
            let der = bundle.certificate.as_ref().ok_or(Refusal::Duplicate)?;
            return self.on_certificate(from, &bundle.id, der, now);
        }
        let note = intake.screen_note(&from, bundle)?;
        if intake.shows_other_clock(&from, &note) {
            self.on_other_clock(from, now);
        }
        let new =
            intake!(self, now).note(from, bundle, note, is_urgent, self.detector.is_neighbour(&from))?;
        self.apply_note(from, new, now)
    }

    fn apply_note(&mut self, from: MemberId, new: NewNote, now: Now) -> Result<(), Refusal> {
        let NewNote { certificate, note, is_pushed } = new;
        self.count_note(&note, now.mono);
        let (member, epoch) = (note.id(), note.epoch());
        let held = self.membership.by_id(&member).map(|peer| Arc::clone(&peer.note));
        if let Some(held) = held.as_ref().filter(|held| held.epoch() == epoch) {
            // R12: two different notes with one epoch are reported, but prove no lie. The lower hash counts everywhere.
            mark!(R12Equivocation);
            self.membership.notify(Notification::Equivocation { member, epoch });
            if note.hash() > held.hash() {
                return Err(Refusal::Duplicate);
            }
        }
        self.dialer.renewed(&member);
        // R6: this note may come before any pong, and begins the quarantines of others.
        if note.answers() && self.membership.is_cut_off(&member) && self.links.contains(&member) {
            self.on_network_back(member, now.mono);
        }
        let is_last_will = self.membership.is_last_will(&note);
        let note = self.trust.keep_note(note);
        let (ix, adopted) = self.membership.apply_note(certificate, Arc::clone(&note), now);
        self.remembered.on_change(member);
        if held.is_none() {
            self.burst.came(now.mono, self.membership.delta());
        }
        if adopted == Adopted::Rebutted && note.answers() {
            self.detector.on_rebuttal(self.membership.params(), now.mono);
        }
        let is_urgent = adopted == Adopted::Rebutted || is_pushed;
        self.spread_note(ix, &note, is_urgent, Some(from), now);
        if is_last_will {
            // R25: if its owner lives, it must learn of the will to answer it.
            let frame = frames::note(&self.membership, ix, now.mono);
            self.out.send(member, Lane::Urgent, frame);
        }
        Ok(())
    }

    fn on_accusation(&mut self, accused: MemberId, bytes: &[u8], now: Now) -> Result<(), Refusal> {
        let accusation = intake!(self, now).parse_accusation(&accused, bytes)?;
        self.membership.add_newcomers(now.mono);
        if accused == self.me {
            return self.on_accusation_of_me(accusation, now);
        }
        let accusation = intake!(self, now).accusation(accusation)?;
        // R7: the first accusation is pushed. Further ones have waited at their accusers. If they waited Δ at each hop, views
        // would differ for seconds, and comparisons would bring them at several times the cost.
        if self.membership.ix(&accused).is_some_and(|ix| self.membership.is_suspected(ix)) {
            self.announcements.add_to_batch(accused);
        } else {
            self.announcements.add_later(accused, self.membership.delta(), now.mono);
        }
        self.membership.accuse(accusation, now.mono);
        Ok(())
    }

    /// R12: reports a note flood. Nothing is counted while this member joins, and receives a note of every member.
    fn count_note(&mut self, note: &Note, now: Mono) {
        if !self.bootstrap.has_joined() {
            return;
        }
        let suspicion = self.membership.ix(&note.id()).and_then(|ix| self.membership.suspicion(ix));
        let slots = suspicion.into_iter().flat_map(|suspicion| &suspicion.slots);
        let accusers = note.answers().then(|| slots.map(|slot| slot.accusation.accuser));
        if let Some(flood) = self.floods.on_note(note.id(), accusers, now) {
            self.out.notify(flood);
        }
    }

    fn on_accusation_of_me(&mut self, accusation: Accusation, now: Now) -> Result<(), Refusal> {
        let checked = intake!(self, now).accusation_of_me(accusation, &self.own);
        if matches!(checked, Err(Refusal::Duplicate)) {
            // R3: an accusation that is held may need an answer by now, only because time has passed.
            self.own.wake(now.mono);
        }
        let (accusation, reaction) = checked?;
        self.membership.notify(Notification::AccusedMyself { accusation: Arc::clone(&accusation) });
        if let Some(flood) = self.floods.on_accused(self.me, accusation.epoch, accusation.accuser, now.mono) {
            self.out.notify(flood);
        }
        self.own.on_accusation(accusation, reaction);
        if reaction == Reaction::Keep {
            self.membership.mark_self_changed();
        }
        Ok(())
    }

    /// R25: the will in these bytes, if its signature is worth a check. Anybody can send such bytes, so what fails here
    /// causes no work, and is not recorded.
    pub(super) fn wanted_will(&self, bytes: &[u8], now: Mono) -> Option<Note> {
        if bytes.len() > RECORD_MAX || !self.notes.admits_will(now) {
            return None;
        }
        let note = Note::parse(bytes, self.trust.network()).ok()?;
        let held = self.membership.by_id(&note.id())?;
        (note.epoch() > held.note.epoch() && self.membership.is_last_will(&note)).then_some(note)
    }

    /// R25: a will, from a process without a key. Nobody is blamed, because anybody may have sent it, and the sender gets no
    /// answer.
    pub(super) fn on_will(&mut self, bytes: &[u8], now: Now) {
        let Some(note) = self.wanted_will(bytes, now.mono) else { return };
        let id = note.id();
        self.notes.on_will(now.mono);
        let bundle = PendingBundle::of_note(id, bytes, now.mono);
        let outcome = if id == self.me {
            self.on_own_note(&bundle, now)
        } else {
            let checked = intake!(self, now).note(id, &bundle, note, true, false);
            checked.and_then(|new| self.apply_note(id, new, now))
        };
        let is_accepted = u64::from(outcome.is_ok());
        self.counters.new_records += is_accepted;
        self.news += is_accepted;
    }

    /// R14: after a restart from a backup, others may hold a newer certificate of this member. Without it, digests differ for ever.
    fn on_own_records(&mut self, from: MemberId, bundle: &PendingBundle, now: Now) -> Result<(), Refusal> {
        match bundle.certificate.as_ref().map(|der| self.on_certificate(from, &bundle.id, der, now)) {
            Some(Ok(())) => self.handshakes.on_renewed(),
            Some(Err(misbehaviour @ Refusal::Misbehaviour(_))) => return Err(misbehaviour),
            Some(Err(_)) | None => {}
        }
        self.on_own_note(bundle, now)
    }

    /// R15: a note with this member's id that it did not sign itself, or a will of it that somebody has sent (R25).
    fn on_own_note(&mut self, bundle: &PendingBundle, now: Now) -> Result<(), Refusal> {
        let key = self.signer.public_key();
        let note = intake!(self, now).foreign_note(bundle, &self.own, &key)?;
        let epoch = note.epoch();
        if !self.own.on_will(&note, now.mono) && self.own.on_foreign(epoch, self.membership.delta()) {
            self.out.notify(Notification::IdentityInUse { epoch });
        }
        self.membership.mark_self_changed();
        Ok(())
    }
}
