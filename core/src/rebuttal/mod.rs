//! What this member says about itself: its note, and its answers to accusations (R3).
//!
//! A rebuttal is a new note with a higher epoch. It answers every accusation with a good signature that may be valid
//! for somebody else, even if it is not valid here: [`LocalNote::must_answer`] decides. [`rings`] decides which rings
//! the note switches off, and [`epochs`] makes sure that no epoch repeats (R15). R12 limits how often a member signs
//! notes: others accept [`NOTE_BUCKET`](crate::limits::NOTE_BUCKET) at once, and then one per Δ/2.
//!
//! **Late accusations.** A valid accusation of the previous epoch may arrive within Δ after the note that answers it.
//! It switches off its ring too, with the next note. Otherwise a liar accuses this member on many rings, and the
//! accusations that are over suspected members arrive first. They are answered, but switch off nothing, because they
//! are not valid. The valid one arrives after the answer, too late to cost the liar anything, each time.
//!
//! **What liars can cause.** A rebuttal is one note, which each member pushes to at most `FAN_OUT` others: at most 4 ×
//! 300 B = 1.2 kB per member. A ring of a member is *bad* if there is a liar before the member, with no correct live
//! member between them. At most t rings are bad, except with probability ε. So a member does not answer without end, as
//! long as no correct member comes or goes:
//! * A liar's valid accusation is on a bad ring, and switches it off. If t rings are off, and all of them had a valid
//!   accusation, these are all the bad ones. So no other valid accusation can bring one of them back. It comes back
//!   after 10 min, and once earlier. That is 2 answers per bad ring at first, and then one each time that it is back.
//! * An accusation over liars is on a bad ring too. Liars can stay suspected forever, so it may need answers forever,
//!   but the second one switches off the ring. The ring may come back to make room for others. But there is room for
//!   all bad rings: when no others are accused any more, all bad ones are off.
//! * An accusation over a correct member counts within three answer times after a valid accusation of that member: one,
//!   and two of doubt after it. There are as few of these as the first point says.
//!
//! As long as fewer than t rings are off, this means 2 answers on each ring of each correct member in 10 min, 2·k·N in
//! total: at k = 23, 0.09·N kB/s per member. The simulator checks this bound in every run without other faults. If more
//! than t liars are directly before one victim, it answers once per Δ/2 without end: 1.2 kB per Δ/2 and victim.

mod epochs;
mod rings;

use crate::{
    id::MemberId,
    limits::{NOTE_BUCKET_REBUTTALS, RENEW_FOR_PEER, RENEWALS_AT_ONCE},
    membership::Membership,
    params::Params,
    rate_limit::TokenBucket,
    records::{
        accusation::Accusation,
        note::{Fields, Note},
    },
    seed::Rng,
    time::{Mono, Now},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    vec::Vec,
};
use core::{net::SocketAddr, time::Duration};
use epochs::Epochs;
pub(crate) use epochs::Reservation;
use rings::RingSwitches;

/// This member's note, and the accusations that it may have to answer.
#[derive(Debug)]
pub(crate) struct LocalNote {
    me: MemberId,
    addrs: Vec<SocketAddr>,
    tags: Vec<u8>,
    is_leaving: bool,
    /// Whether the last note was signed: this member has left, or was revoked.
    has_ended: bool,
    is_degraded: bool,
    is_isolated: bool,
    epochs: Epochs,
    rings: RingSwitches,
    /// The closest accusation of the current epoch on each ring, whether it needs an answer or not.
    accusations: BTreeMap<u8, Arc<Accusation>>,
    /// Rings on which a valid accusation of the previous epoch came after the answer.
    late: BTreeSet<u8>,
    /// Whether a new note is due for another reason than an accusation.
    is_stale: bool,
    /// Whether a peer sees this member as down. The next note answers it.
    is_shown_down: bool,
    /// When to check again whether a note is due.
    next: Option<Mono>,
    /// When the lease is renewed.
    renew_at: Mono,
    /// Mirrors the rate limit that other members apply to its notes (R12).
    notes: TokenBucket,
    last: Option<Mono>,
    /// How often each peer that sees this member as down caused a new note, and until when that counts.
    renewals: BTreeMap<MemberId, (u8, Mono)>,
}

/// How to react to an accusation of this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reaction {
    /// Keep it, and answer it if [`LocalNote::must_answer`] says so.
    Keep,
    /// It came after the answer: switch off its ring with the next note.
    SwitchOff,
}

/// A note that is to be signed.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(crate) fields: Fields,
    pub(crate) reservation: Reservation,
    /// The epoch of the previous note.
    pub(crate) previous: u64,
}

impl LocalNote {
    /// `ceiling`: an earlier run may have used all epochs below it (R15).
    pub(crate) fn new(
        me: MemberId,
        (addrs, tags): (Vec<SocketAddr>, Vec<u8>),
        k: u8,
        ceiling: u64,
        now: Mono,
    ) -> Self {
        Self {
            me,
            addrs,
            tags,
            is_leaving: false,
            has_ended: false,
            is_degraded: false,
            is_isolated: false,
            epochs: Epochs::new(ceiling, now),
            rings: RingSwitches::new(k),
            accusations: BTreeMap::new(),
            late: BTreeSet::new(),
            is_stale: true,
            is_shown_down: false,
            next: Some(now),
            renew_at: Mono::NEVER,
            notes: TokenBucket::default(),
            last: None,
            renewals: BTreeMap::new(),
        }
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.epochs.current()
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    // ---- what it says ---------------------------------------------------------------------------------------------

    pub(crate) fn set_addrs(&mut self, addrs: Vec<SocketAddr>, now: Mono) {
        self.addrs = addrs;
        self.renew(now);
    }

    pub(crate) fn set_tags(&mut self, tags: Vec<u8>, now: Mono) {
        self.tags = tags;
        self.renew(now);
    }

    pub(crate) fn set_degraded(&mut self, is_degraded: bool, now: Mono) {
        self.is_degraded = is_degraded;
        self.renew(now);
    }

    /// R8: an isolated member signs no note only to enable a ring. Its packets may still arrive, and each note would bring it
    /// back for a moment.
    pub(crate) fn set_isolated(&mut self, is_isolated: bool, now: Mono) {
        if core::mem::replace(&mut self.is_isolated, is_isolated) != is_isolated {
            self.wake(now);
        }
    }

    pub(crate) fn leave(&mut self, now: Mono) {
        self.is_leaving = true;
        self.renew(now);
    }

    /// This member has left, or was revoked: it signs no further note.
    pub(crate) fn end(&mut self) {
        (self.is_leaving, self.has_ended) = (true, true);
    }

    /// Something about this member changed: a new note is due.
    pub(crate) fn renew(&mut self, now: Mono) {
        self.is_stale = true;
        self.wake(now);
    }

    /// Checks again whether a note is due.
    pub(crate) fn wake(&mut self, now: Mono) {
        self.next = Some(now);
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        self.next
    }

    pub(crate) fn on_persisted(&mut self, ceiling: u64) {
        self.epochs.on_persisted(ceiling);
    }

    // ---- what others say of it ------------------------------------------------------------------------------------

    /// R3: how to react to an accusation of this member, if its signature is good. `None` if it changes nothing, so
    /// that the signature need not be checked.
    pub(crate) fn check(&self, accusation: &Accusation, members: &Membership, now: Mono) -> Option<Reaction> {
        if self.is_late(accusation, members, now) {
            return Some(Reaction::SwitchOff);
        }
        let is_current = accusation.epoch >= self.epoch() && accusation.epoch <= self.epochs.highest();
        let is_better = |held: &Arc<Accusation>| {
            if held.accuser == accusation.accuser {
                held.epoch < accusation.epoch
            } else {
                members.is_closer(accusation.ring, &self.me, &accusation.accuser, &held.accuser)
            }
        };
        let is_news = is_current
            && self.rings.is_on(accusation.ring)
            && self.accusations.get(&accusation.ring).is_none_or(is_better);
        is_news.then_some(Reaction::Keep)
    }

    fn is_late(&self, accusation: &Accusation, members: &Membership, now: Mono) -> bool {
        accusation.epoch == self.epochs.previous()
            && self.last.is_some_and(|last| now.since(last) <= members.delta())
            && self.rings.is_on(accusation.ring)
            && !self.late.contains(&accusation.ring)
            && members.is_valid_against_me(accusation)
    }

    /// Applies an accusation whose signature is good.
    pub(crate) fn on_accusation(&mut self, accusation: Arc<Accusation>, reaction: Reaction) {
        match reaction {
            Reaction::Keep => _ = self.accusations.insert(accusation.ring, accusation),
            Reaction::SwitchOff => {
                mark!(R3Late);
                self.late.insert(accusation.ring);
            }
        }
    }

    /// R15: whether to check the signature of a note with this member's id: its epoch is higher than all known ones, or
    /// it is another note of the current epoch. A known note costs nothing, however often it is repeated.
    pub(crate) fn is_foreign(&self, epoch: u64, is_same: bool) -> bool {
        epoch > self.epochs.highest() || epoch == self.epoch() && !is_same && !self.epochs.has_twin()
    }

    /// R15: somebody else has this member's key. Returns whether to notify the application.
    pub(crate) fn on_foreign(&mut self, epoch: u64, delta: Duration) -> bool {
        let is_news = self.epochs.on_foreign(epoch, delta);
        self.is_stale |= self.epochs.must_jump();
        is_news
    }

    /// R25: whether somebody has sent a will of this member's current note, although the member lives. If so, the next note
    /// answers it like an accusation.
    pub(crate) fn on_will(&mut self, note: &Note, now: Mono) -> bool {
        let is_will = note.cause().is_some() && self.epochs.is_will(note.epoch());
        if is_will {
            self.is_shown_down = true;
            self.renew(now);
        }
        is_will
    }

    /// R3: a linked peer sees this member as down at `epoch`, so a new note is due. Each ring neighbour can cause only
    /// a few of these, and all other peers together only as many: there may be many liars among them, and every member
    /// has to process each note.
    pub(crate) fn on_shown_down(&mut self, peer: MemberId, is_neighbour: bool, epoch: u64, now: Mono) {
        // A degraded member says itself that it is not live.
        if epoch != self.epoch() || self.is_leaving || self.is_degraded {
            return;
        }
        self.renewals.retain(|_, (_, until)| *until > now);
        let peer = if is_neighbour { planted!(RenewalsShared => self.me, else peer) } else { self.me };
        let (count, until) = self.renewals.entry(peer).or_insert((0, now + RENEW_FOR_PEER));
        if *count >= RENEWALS_AT_ONCE {
            mark!(R3ShownOften);
            return;
        }
        *count += 1;
        *until = now + RENEW_FOR_PEER;
        mark!(R3ShownOut);
        self.is_shown_down = true;
        self.wake(now);
    }

    // ---- when a note is signed ------------------------------------------------------------------------------------

    /// R3: whether an accusation may be valid for somebody else: it is of the current epoch, its ring is on, and others
    /// may see all members between as down.
    fn is_answerable(&self, accusation: &Accusation, members: &Membership, now: Mono) -> bool {
        planted!(NarrowAnswer => return accusation.epoch >= self.epoch()
            && self.rings.is_on(accusation.ring)
            && members.is_valid_against_me(accusation));
        accusation.epoch >= self.epoch()
            && self.rings.is_on(accusation.ring)
            && members.between(accusation).all(|ix| members.may_be_down_elsewhere(ix, now))
    }

    /// R3: **decides whether this member must answer**: an accusation may be valid for somebody else, or a peer sees
    /// this member as down. A degraded member answers nothing (R8).
    pub(crate) fn must_answer(&self, members: &Membership, now: Mono) -> bool {
        let is_accused = || self.accusations.values().any(|held| self.is_answerable(held, members, now));
        !self.is_degraded && (self.is_shown_down || (!self.is_leaving && is_accused()))
    }

    /// The next note, if one is due.
    pub(crate) fn poll(&mut self, members: &Membership, now: Now, rng: &mut Rng) -> Option<Draft> {
        self.next.filter(|at| *at <= now.mono)?;
        self.schedule(members, now.mono);
        self.next.filter(|at| *at <= now.mono)?;
        Some(self.draft(members, now, rng))
    }

    /// Decides when the next note is due.
    pub(crate) fn schedule(&mut self, members: &Membership, now: Mono) {
        self.next = if self.has_ended || self.epochs.are_used_up() { None } else { self.due(members, now) };
    }

    /// R12: notes are at least Δ/2 apart. Others accept only a few at once, so the last of these are kept for
    /// rebuttals.
    fn due(&self, members: &Membership, now: Mono) -> Option<Mono> {
        let limit = members.params().note_limit();
        let apart = planted!(SlowAnswer => limit.period * 8, else limit.period);
        let free = self.last.map_or(now, |last| last + apart);
        if self.must_answer(members, now) {
            return Some(free.max(self.notes.ready_at(1, limit)));
        }
        let reserved = if self.is_leaving { 0 } else { u64::from(NOTE_BUCKET_REBUTTALS) };
        let later = free.max(self.notes.ready_at(reserved + 1, limit));
        if self.is_stale {
            return Some(self.epochs.next_jump().map_or(later, |jump| later.max(jump)));
        }
        if !self.is_isolated && self.rings.due(&self.me, members, now).is_some() {
            return Some(later);
        }
        let timed = self.rings.next().filter(|_| !self.is_isolated).into_iter().chain([self.renew_at]).min();
        timed.filter(|at| *at != Mono::NEVER).map(|at| at.max(later))
    }

    /// Creates the next note. The caller signs it, applies it and spreads it.
    pub(crate) fn draft(&mut self, members: &Membership, now: Now, rng: &mut Rng) -> Draft {
        let previous = self.epoch();
        let answered = self.answered(members, now.mono);
        let answers = !answered.is_empty() || (self.is_shown_down && !self.is_degraded);
        if answered.is_empty()
            && let Some(at) = self.rings.due(&self.me, members, now.mono)
        {
            mark!(R3RingBack);
            self.rings.switch_on(at);
        }
        self.rings.enforce_limit(members);
        for accusation in &answered {
            self.rings.on_answered(accusation, &self.me, members, now.mono);
        }
        for ring in core::mem::take(&mut self.late) {
            if self.rings.is_on(ring) {
                self.rings.switch_off(ring, true, &self.me, members, now.mono);
            }
        }
        let reservation = self.epochs.advance(now, members.delta());
        // Accusations of older epochs have been answered.
        self.accusations.clear();
        (self.is_stale, self.is_shown_down) = (false, false);
        self.notes.take(1, members.params().note_limit(), now.mono);
        self.last = Some(now.mono);
        self.renew_at = now.mono + renewal(members.params(), rng);
        Draft { fields: self.fields(answers), reservation, previous }
    }

    /// The accusations that the next note answers.
    fn answered(&self, members: &Membership, now: Mono) -> Vec<Arc<Accusation>> {
        planted!(UnanswerableDisables => return self.accusations.values().cloned().collect());
        let answerable =
            |held: &&Arc<Accusation>| !self.is_degraded && self.is_answerable(held, members, now);
        self.accusations.values().filter(answerable).cloned().collect()
    }

    fn fields(&self, answers: bool) -> Fields {
        Fields {
            id: self.me,
            epoch: self.epoch(),
            leaving: self.is_leaving,
            degraded: self.is_degraded,
            answers,
            mask: self.rings.mask(),
            addrs: self.addrs.clone(),
            tags: self.tags.clone(),
        }
    }
}

/// R9: a lease is renewed at a random moment between half and three quarters of it.
fn renewal(params: &Params, rng: &mut Rng) -> Duration {
    let half = params.lease / 2;
    let spread = u64::try_from((half / 2).as_nanos()).unwrap_or(u64::MAX);
    half + Duration::from_nanos(rng.below(spread))
}
