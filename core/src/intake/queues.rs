//! The received records that await verification, and the limits on each member's notes (R23, R24).

use super::{
    Inboxes, PendingBundle, Validator, note_floods::NoteFloods, note_limiter::NoteLimiter,
    trust::Trust,
};
use crate::{
    MemberId, Mono, Now, Wall,
    api::{action::Notification, counters::AccusationCounts, input::Refused},
    limits::RECORD_MAX,
    links::Links,
    membership::Membership,
    params::{ClusterParams, Params},
    records::{accusation::Accusation, note::Note},
    wire::Bundle,
};
use alloc::vec::Vec;

/// Received records that have not been verified yet.
///
/// A record waits in its link's inbox for the verification budget. A note may then be *deferred*,
/// until its owner's rate limit allows another note.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    inboxes: Inboxes,
    notes: NoteLimiter,
    floods: NoteFloods,
    accusations: AccusationCounts,
    latest_expiry: Option<Wall>,
}

impl Intake {
    /// Checks that the queues are within their limits, and hold only records from open links.
    pub(crate) fn assert_invariants(&self, links: &Links) {
        self.inboxes.assert_invariants(links);
        self.notes.assert_invariants(links);
    }

    pub(crate) fn inboxes(&self) -> &Inboxes {
        &self.inboxes
    }

    /// Returns the number of deferred notes.
    pub(crate) fn deferred(&self) -> usize {
        self.notes.len()
    }

    pub(crate) fn accusation_counts(&self) -> AccusationCounts {
        self.accusations
    }

    /// Returns the latest end of any note or certificate that was rejected because it had expired.
    pub(crate) fn latest_expiry(&self) -> Option<Wall> {
        self.latest_expiry
    }

    pub(crate) fn forget_expiries(&mut self) {
        self.latest_expiry = None;
    }

    /// Returns a validator that checks records against the view, and defers the notes that exceed
    /// their rate.
    pub(crate) fn validator<'a>(
        &'a mut self,
        members: &'a Membership,
        links: &'a Links,
        trust: &'a mut Trust,
        now: Now,
    ) -> Validator<'a> {
        Validator {
            members,
            links,
            trust,
            notes: &mut self.notes,
            counts: &mut self.accusations,
            latest_expiry: &mut self.latest_expiry,
            now,
        }
    }

    /// Queues the records of one frame.
    pub(crate) fn put(
        &mut self,
        from: MemberId,
        bundles: &[Bundle<'_>],
        me: &MemberId,
        members: &Membership,
        now: Mono,
    ) {
        self.inboxes.put(from, bundles, me, members, now);
    }

    /// Takes the most urgent records from the inboxes.
    pub(crate) fn pop(&mut self) -> Option<(MemberId, PendingBundle)> {
        self.inboxes.pop()
    }

    /// Takes a deferred note that its owner's rate limit now allows.
    pub(crate) fn pop_deferred(
        &mut self,
        params: &Params,
        now: Mono,
    ) -> Option<(MemberId, PendingBundle)> {
        self.notes.pop_due(params.note_limit(), now)
    }

    /// Takes all records about `subject` from the inboxes.
    pub(crate) fn take_about(&mut self, subject: &MemberId) -> Vec<(MemberId, PendingBundle)> {
        self.inboxes.take_about(subject)
    }

    /// Takes the deferred notes of `owner`, regardless of its rate limit.
    pub(crate) fn take_deferred(&mut self, owner: &MemberId) -> Vec<(MemberId, PendingBundle)> {
        self.notes.take_about(owner)
    }

    /// Returns the time at which the next deferred note is due.
    pub(crate) fn next(&self, params: &Params) -> Option<Mono> {
        self.notes.next(params.note_limit())
    }

    /// Returns `true` if `owner` signs notes so often that its records are not worth a push (R7).
    pub(crate) fn is_frequent(&self, owner: &MemberId, now: Mono) -> bool {
        self.notes.is_frequent(owner, now)
    }

    /// Counts a verified note before it is stored. Returns the notification if it is part of a
    /// flood (R24).
    pub(crate) fn count_note(
        &mut self,
        note: &Note,
        members: &Membership,
        now: Mono,
    ) -> Option<Notification> {
        // A flood of rebuttals is the accusers' fault, not the owner's.
        let suspicion = members.ix(&note.id()).and_then(|ix| members.suspicion(ix));
        let slots = suspicion.into_iter().flat_map(|suspicion| &suspicion.slots);
        let accusers = note.is_rebuttal().then(|| slots.map(|slot| slot.accusation.accuser));

        self.floods.on_note(note.id(), accusers, now)
    }

    /// Like [`Intake::count_note`], for an accusation that will make the local member sign a note.
    pub(crate) fn count_own_accusation(
        &mut self,
        accusation: &Accusation,
        now: Mono,
    ) -> Option<Notification> {
        self.floods.on_accused(accusation.accused, accusation.epoch, accusation.accuser, now)
    }

    /// Parses a will, and returns it if its signature is worth verifying (R21). Anyone can send
    /// these bytes, so input that is rejected here causes no work and is not recorded.
    pub(crate) fn screen_will(
        &self,
        bytes: &[u8],
        members: &Membership,
        cluster: &ClusterParams,
        now: Mono,
    ) -> Result<Note, Refused> {
        if bytes.len() > RECORD_MAX {
            return Err(Refused::InvalidPacket);
        }

        let is_current = |note: &Note| {
            let stored = members.by_id(&note.id());
            stored.is_some_and(|stored| note.epoch() > stored.note.epoch())
                && members.is_last_will(note)
        };
        let note = Note::parse(bytes, cluster).ok().filter(is_current);
        let note = note.ok_or(Refused::InvalidPacket)?;

        if self.notes.admits_will(now) { Ok(note) } else { Err(Refused::Backpressure) }
    }

    /// Charges the verification of a will that has passed [`Intake::screen_will`].
    pub(crate) fn on_will(&mut self, now: Mono) {
        self.notes.on_will(now);
    }

    /// Drops the records from a link that has closed.
    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.inboxes.on_link_down(peer);
        self.notes.on_link_down(peer);
    }

    /// Drops the rate limits that have refilled.
    pub(crate) fn sweep(&mut self, now: Mono) {
        self.notes.sweep(now);
        self.floods.sweep(now);
    }
}
