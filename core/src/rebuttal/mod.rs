//! The local member's note, and its rebuttals of accusations (R4).
//!
//! A rebuttal is a new note with a higher epoch. [`rings`] decides which rings it disables, and
//! [`epochs`] ensures that epochs never repeat (R19). R24 limits the signing rate: peers accept a
//! burst of [`NOTE_BUCKET`](crate::limits::NOTE_BUCKET) notes, then one note every half gossip
//! time.
//!
//! **Cost of an attack.** A rebuttal is a single note, which each member pushes to at most
//! `fan_out` peers: at most 4 × 300 B = 1.2 kB per member.
//!
//! A ring is *bad* for a member if an attacker precedes the member on that ring, with only
//! attackers and skippable members in between. The number of bad rings is at most the *tolerance*,
//! which is the number of rings that a member may disable. The probability that there are more is
//! within the cluster's accepted risk. The number of rebuttals is therefore bounded as long as no
//! correct member joins or leaves:
//!
//! * An attacker's valid accusation is on a bad ring, and disables that ring. If valid accusations
//!   have disabled as many rings as the tolerance allows, those rings are exactly the bad rings. No
//!   further valid accusation can then re-enable one of them. The attack therefore costs one
//!   rebuttal per bad ring, and another each time the ring is re-enabled, at least 10 min later.
//! * A victim with more bad rings than the tolerance rebuts once every half gossip time,
//!   indefinitely.

mod draining;
mod epochs;
mod rings;

use crate::{
    MemberId, Mono, Now, Rng,
    limits::{NOTE_BUCKET_REBUTTALS, RENEW_FOR_PEER, RENEWAL_BURST},
    membership::Membership,
    params::Params,
    records::{
        accusation::Accusation,
        note::{Note, NoteFields},
    },
    util::rate_limit::TokenBucket,
};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};
use core::{net::SocketAddr, time::Duration};
pub(crate) use draining::DrainReason;
use draining::Draining;
use epochs::Epochs;
pub(crate) use epochs::Reservation;
use rings::DisabledRings;

/// The local member's note, and the accusations that it may have to rebut.
#[derive(Debug)]
pub(crate) struct LocalNote {
    me: MemberId,
    addrs: Vec<SocketAddr>,
    tags: Vec<u8>,
    draining: Draining,
    is_leaving: bool,
    /// Whether the final note has been signed, because this member left or was revoked.
    has_ended: bool,
    epochs: Epochs,
    rings: DisabledRings,
    /// Closest accusation for the current epoch on each ring, whether or not it is valid.
    accusations: BTreeMap<u8, Arc<Accusation>>,
    /// Whether a new note is needed for a reason other than an accusation.
    is_stale: bool,
    /// Whether a peer considers this member skippable or dead. The next note is then a rebuttal.
    is_skipped_by_peer: bool,
    /// Time of the next check for whether a note is due.
    next: Option<Mono>,
    /// Time at which to renew the lease.
    renew_at: Mono,
    /// Mirror of the rate limit that peers apply to this member's notes (R24).
    notes: TokenBucket,
    last_signed: Option<Mono>,
    /// Number of notes triggered by each peer that skips this member, and the time at which that
    /// count expires.
    renewals: BTreeMap<MemberId, (u8, Mono)>,
}

/// An unsigned note.
#[derive(Debug)]
pub(crate) struct Draft {
    pub(crate) fields: NoteFields,
    pub(crate) reservation: Reservation,
    /// The epoch of the previous note.
    pub(crate) previous: u64,
}

impl LocalNote {
    /// Creates the initial state. An earlier generation may have used any epoch below `ceiling`
    /// (R19).
    pub(crate) fn new(
        me: MemberId,
        (addrs, tags): (Vec<SocketAddr>, Vec<u8>),
        rings: u8,
        ceiling: u64,
        now: Mono,
    ) -> Self {
        Self {
            me,
            addrs,
            tags,
            draining: Draining::default(),
            is_leaving: false,
            has_ended: false,
            epochs: Epochs::new(ceiling, now),
            rings: DisabledRings::new(rings),
            accusations: BTreeMap::new(),
            is_stale: true,
            is_skipped_by_peer: false,
            next: Some(now),
            renew_at: Mono::NEVER,
            notes: TokenBucket::default(),
            last_signed: None,
            renewals: BTreeMap::new(),
        }
    }

    pub(crate) fn epoch(&self) -> u64 {
        self.epochs.current()
    }

    /// Returns the epoch of the first note of this generation.
    pub(crate) fn generation(&self) -> u64 {
        self.epochs.generation()
    }

    /// Returns the addresses and tags that were set last, which may not be signed yet.
    pub(crate) fn contents(&self) -> (&[SocketAddr], &[u8]) {
        (&self.addrs, &self.tags)
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    pub(crate) fn draining(&self) -> &Draining {
        &self.draining
    }

    // ---- note contents ----

    pub(crate) fn set_addrs(&mut self, addrs: Vec<SocketAddr>, now: Mono) {
        self.addrs = addrs;
        self.renew(now);
    }

    pub(crate) fn set_tags(&mut self, tags: Vec<u8>, now: Mono) {
        self.tags = tags;
        self.renew(now);
    }

    pub(crate) fn set_draining(&mut self, reason: DrainReason, applies: bool, now: Mono) {
        self.draining.set(reason, applies);
        if self.draining.needs_note() {
            self.wake(now);
        }
    }

    pub(crate) fn leave(&mut self, now: Mono) {
        self.is_leaving = true;
        self.renew(now);
    }

    /// Stops signing notes, because this member has left or was revoked.
    pub(crate) fn end(&mut self) {
        self.is_leaving = true;
        self.has_ended = true;
    }

    /// Schedules a new note after a change to the local state.
    pub(crate) fn renew(&mut self, now: Mono) {
        self.is_stale = true;
        self.wake(now);
    }

    /// Schedules an immediate check for whether a note is due.
    pub(crate) fn wake(&mut self, now: Mono) {
        self.next = Some(now);
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        self.next
    }

    pub(crate) fn on_persisted(&mut self, ceiling: u64) {
        self.epochs.on_persisted(ceiling);
    }

    // ---- incoming accusations and reports ----

    /// Returns `true` if an accusation against this member is worth verifying (R4).
    pub(crate) fn is_new(&self, accusation: &Accusation, members: &Membership) -> bool {
        let is_current =
            accusation.epoch >= self.epoch() && accusation.epoch <= self.epochs.highest();
        let is_better = |stored: &Arc<Accusation>| {
            if stored.accuser == accusation.accuser {
                stored.epoch < accusation.epoch
            } else {
                members.is_closer(accusation.ring, &self.me, &accusation.accuser, &stored.accuser)
            }
        };

        is_current
            && self.rings.is_enabled(accusation.ring)
            && self.accusations.get(&accusation.ring).is_none_or(is_better)
    }

    /// Applies an accusation whose signature has been verified.
    pub(crate) fn on_accusation(&mut self, accusation: Arc<Accusation>) {
        self.accusations.insert(accusation.ring, accusation);
    }

    /// Returns `true` if a note with this member's id needs its signature verified (R19): either
    /// its epoch is higher than any known epoch, or it is a different note with the current epoch.
    /// Replays of a known note cost nothing.
    pub(crate) fn is_foreign(&self, epoch: u64, is_same: bool) -> bool {
        epoch > self.epochs.highest()
            || (epoch == self.epoch() && !is_same && !self.epochs.has_twin())
    }

    /// Handles evidence that another process has this member's key (R19). Returns `true` if the
    /// application should be notified.
    pub(crate) fn on_foreign(&mut self, epoch: u64, gossip_time: Duration) -> bool {
        let is_new = self.epochs.on_foreign(epoch, gossip_time);
        self.is_stale |= self.epochs.must_jump();
        is_new
    }

    /// Returns `true` if `note` is a will for the current note, published while this member is
    /// still alive (R21). The next note then rebuts it like an accusation.
    pub(crate) fn on_will(&mut self, note: &Note, now: Mono) -> bool {
        let is_will = note.cause().is_some() && self.epochs.is_will(note.epoch());
        if is_will {
            self.is_skipped_by_peer = true;
            self.renew(now);
        }
        is_will
    }

    /// Schedules a new note when a connected peer considers this member skippable at `epoch` (R4).
    /// Each ring neighbour may trigger only a few notes, and all other peers share one such quota,
    /// because many of them may be Byzantine and every member has to process each note.
    pub(crate) fn on_skipped_by_peer(
        &mut self,
        peer: MemberId,
        is_neighbour: bool,
        epoch: u64,
        now: Mono,
    ) {
        if epoch != self.epoch() || self.is_leaving {
            return;
        }

        self.renewals.retain(|_, (_, until)| *until > now);

        // The shared quota is stored under this member's own id.
        let quota_key = if is_neighbour { peer } else { self.me };
        let (count, until) = self.renewals.entry(quota_key).or_insert((0, now + RENEW_FOR_PEER));
        if *count >= RENEWAL_BURST {
            mark!(R4ShownOften);
            return;
        }
        *count += 1;
        *until = now + RENEW_FOR_PEER;

        mark!(R4ShownOut);
        self.is_skipped_by_peer = true;
        self.wake(now);
    }

    // ---- note scheduling ----

    /// Returns `true` if an accusation is valid (R2).
    fn needs_rebuttal(&self, accusation: &Accusation, members: &Membership) -> bool {
        accusation.epoch >= self.epoch()
            && self.rings.is_enabled(accusation.ring)
            && members.skips_only_skippable(accusation)
    }

    /// Returns `true` if this member must sign a rebuttal (R4), because an accusation is valid
    /// or a peer skips this member.
    pub(crate) fn must_rebut(&self, members: &Membership) -> bool {
        let is_accused =
            || self.accusations.values().any(|stored| self.needs_rebuttal(stored, members));
        self.is_skipped_by_peer || (!self.is_leaving && is_accused())
    }

    /// Returns the next note if one is due.
    pub(crate) fn poll(&mut self, members: &Membership, now: Now, rng: &mut Rng) -> Option<Draft> {
        if !self.is_check_due(now.mono) {
            return None;
        }

        // `next` may only be a wake-up, so work out whether a note is really due.
        self.schedule(members, now.mono);
        if !self.is_check_due(now.mono) {
            return None;
        }

        Some(self.draft(members, now, rng))
    }

    fn is_check_due(&self, now: Mono) -> bool {
        self.next.is_some_and(|at| at <= now)
    }

    /// Recomputes the time at which the next note is due.
    pub(crate) fn schedule(&mut self, members: &Membership, now: Mono) {
        self.next = if self.has_ended || self.epochs.is_exhausted() {
            None
        } else {
            self.due(members, now)
        };
    }

    /// Returns the time at which the next note is due. Notes are at least half the gossip time
    /// apart (R24). Peers accept only a small burst, so the last tokens in the bucket are reserved
    /// for rebuttals.
    fn due(&self, members: &Membership, now: Mono) -> Option<Mono> {
        let limit = members.params().note_limit();
        let spacing = limit.period;
        let earliest = self.last_signed.map_or(now, |last| last + spacing);
        if self.must_rebut(members) {
            return Some(earliest.max(self.notes.ready_at(1, limit)));
        }

        let reserved = if self.is_leaving { 0 } else { u64::from(NOTE_BUCKET_REBUTTALS) };
        let allowed_at = earliest.max(self.notes.ready_at(reserved + 1, limit));
        if self.is_stale || self.draining.needs_note() {
            return Some(self.epochs.next_jump().map_or(allowed_at, |jump| allowed_at.max(jump)));
        }

        (self.renew_at != Mono::NEVER).then_some(self.renew_at.max(allowed_at))
    }

    /// Creates the next note. The caller must sign, apply and disseminate it.
    pub(crate) fn draft(&mut self, members: &Membership, now: Now, rng: &mut Rng) -> Draft {
        let previous = self.epoch();
        let rebutted = self.rebutted(members);
        let is_rebuttal = !rebutted.is_empty() || self.is_skipped_by_peer;

        self.rings.enable_due(now.mono);
        for accusation in rebutted {
            self.rings.disable(accusation.ring, members, now.mono);
        }

        let reservation = self.epochs.advance(now, members.gossip_time());

        // The new note rebuts all accusations for older epochs.
        self.accusations.clear();
        self.is_stale = false;
        self.is_skipped_by_peer = false;

        self.notes.take(1, members.params().note_limit(), now.mono);
        self.last_signed = Some(now.mono);
        let is_draining = self.draining.sign(now.mono);
        self.renew_at = now.mono + renewal_delay(members.params(), rng);

        Draft { fields: self.fields(is_rebuttal, is_draining), reservation, previous }
    }

    /// Returns the accusations that the next note rebuts.
    fn rebutted(&self, members: &Membership) -> Vec<Arc<Accusation>> {
        let needs_rebuttal = |stored: &&Arc<Accusation>| self.needs_rebuttal(stored, members);
        self.accusations.values().filter(needs_rebuttal).cloned().collect()
    }

    fn fields(&self, is_rebuttal: bool, is_draining: bool) -> NoteFields {
        NoteFields {
            id: self.me,
            epoch: self.epoch(),
            leaving: self.is_leaving,
            draining: is_draining && !self.is_leaving,
            rebuttal: is_rebuttal,
            mask: self.rings.mask(),
            addrs: self.addrs.clone(),
            tags: self.tags.clone(),
            generation: (self.generation() != self.epoch()).then_some(self.generation()),
            values: None,
        }
    }
}

/// Returns a random renewal delay between half and three quarters of the lease (R20).
fn renewal_delay(params: &Params, rng: &mut Rng) -> Duration {
    let half = params.lease / 2;
    let spread = u64::try_from((half / 2).as_nanos()).unwrap_or(u64::MAX);
    half + Duration::from_nanos(rng.below(spread))
}
