//! Validates received records: cheap checks first, signatures last and only once (R22, R23, R24).
//!
//! This module neither decides which members are down nor modifies the view. Accepted records are
//! passed to [`membership`](crate::membership).
//!
//! **R22, rejections.** A record's acceptability may depend on the current time or view. Such a
//! record is rejected without blaming the sender, and the rejection is not cached. It costs no
//! signature verification, and the sender is charged for it (R23). If syncs with a peer yield only
//! such records, they back off (R8). This bounds the wasted work without a cache that a peer could
//! fill.

mod inbox;
mod note_floods;
mod note_limiter;
mod queues;
pub(crate) mod trust;

pub(crate) use inbox::{Inboxes, PendingBundle, Sender, is_too_large};
pub(crate) use queues::Intake;

use crate::{
    MemberId, Now, Wall,
    api::{action::Misbehaviour, counters::AccusationCounts},
    certificate::{Certificate, CertificateError, Root},
    crypto::PublicKey,
    intake::trust::Trust,
    limits::CERTIFICATE_MAX,
    links::Links,
    membership::{AccusationCheck, Ix, Membership},
    rebuttal::LocalNote,
    records::{
        accusation::{Accusation, AccusationError},
        note::{Note, NoteError},
        revocation::{Revocations, RevocationsError},
    },
    wire::Want,
};
use alloc::sync::Arc;
use core::cmp::Ordering;
use note_limiter::{NotQueued, NoteLimiter, Precedence};

/// Reason why a record was not accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// The same record or a newer one is already stored.
    Duplicate,
    /// The record is not acceptable at this time or in this view, for the given reason.
    /// This is not misbehaviour.
    Unacceptable(&'static str),
    /// The record depends on other records that are missing.
    Needs(Want),
    /// The record depends on a newer note from the given member.
    NeedsNewer(Ix),
    /// The owner sent a note older than the stored one, so it does not know its latest epoch (R19).
    OwnerIsBehind,
    /// The note was deferred by its owner's rate limit (R24).
    Deferred,
    /// The sender misbehaved and its link must be closed.
    Misbehaviour(Misbehaviour),
}

/// A verified note.
#[derive(Debug)]
pub(crate) struct NewNote {
    pub(crate) certificate: Arc<Certificate>,
    pub(crate) note: Note,
    /// Whether to push the note even if it rebuts no accusation in the local view. Set if its flags
    /// call for a push and its owner does not sign such notes too often (R7).
    pub(crate) is_pushed: bool,
}

/// Validates received records.
#[derive(Debug)]
pub(crate) struct Validator<'a> {
    members: &'a Membership,
    links: &'a Links,
    trust: &'a mut Trust,
    notes: &'a mut NoteLimiter,
    counts: &'a mut AccusationCounts,
    latest_expiry: &'a mut Option<Wall>,
    now: Now,
}

impl Validator<'_> {
    /// Remembers that a record was rejected which was valid until `end`.
    fn on_expired(&mut self, end: Wall) {
        *self.latest_expiry = Some(end).max(*self.latest_expiry);
    }

    // ---- certificates ----

    /// Validates the certificate of a new link, which TLS has already checked. On failure, returns
    /// the kind of misbehaviour, or `None` if the certificate has expired (R18).
    pub(crate) fn link_certificate(
        &mut self,
        member: &MemberId,
        der: &[u8],
    ) -> Result<Arc<Certificate>, Option<Misbehaviour>> {
        let stored = self.members.by_id(member).map(|peer| &peer.certificate);
        let certificate = match stored.filter(|stored| stored.der() == der) {
            Some(stored) => Arc::clone(stored),
            None => {
                let certificate = Certificate::parse(der, self.trust.root())
                    .map_err(|_| Some(Misbehaviour::ForeignCertificate))?;
                if certificate.id != *member || !self.trust.verify_certificate(&certificate) {
                    return Err(Some(Misbehaviour::BadSignature));
                }
                self.trust.intern_certificate(certificate)
            }
        };

        let is_current =
            certificate.is_current(self.now.wall, self.members.params().max_clock_skew);
        if is_current { Ok(certificate) } else { Err(None) }
    }

    /// Returns the effective certificate for `id` after receiving `der`: the stored one, or a new
    /// one with a valid signature.
    pub(crate) fn certificate(
        &mut self,
        id: &MemberId,
        der: &[u8],
    ) -> Result<Arc<Certificate>, Rejection> {
        let stored = self.members.by_id(id).map(|peer| &peer.certificate);
        if let Some(stored) = stored.filter(|stored| stored.der() == der) {
            return Ok(Arc::clone(stored));
        }

        // A link's certificate was verified when the link was established.
        let linked = self.links.certificate(id).filter(|linked| linked.der() == der);
        let certificate = match linked {
            Some(linked) => Certificate::clone(linked),
            None => self.parse_certificate(id, der)?,
        };
        let max_clock_skew = self.members.params().max_clock_skew;
        let is_expired = !certificate.is_current(self.now.wall, max_clock_skew);

        if let Some(stored) = stored {
            // A renewed certificate keeps the key (R18).
            let has_other_key = stored.key() != certificate.key();
            if has_other_key {
                return Err(Rejection::Unacceptable("the certificate changes the key"));
            }

            // All members must keep the same certificate, regardless of the certificates on their
            // links. An expired certificate never replaces the stored one.
            if is_expired || !certificate.replaces(stored, self.now.wall, max_clock_skew) {
                return Ok(Arc::clone(stored));
            }
        }

        if is_expired {
            // With a lead, the expiry makes lookups fail, so a forged one must not count.
            if self.members.clock_lead().is_zero() || self.trust.verify_certificate(&certificate) {
                self.on_expired(certificate.not_after);
            }
            return Err(Rejection::Unacceptable("the certificate has expired"));
        }
        if linked.is_none() && !self.trust.verify_certificate(&certificate) {
            return Err(Rejection::Misbehaviour(Misbehaviour::BadSignature));
        }

        Ok(self.trust.intern_certificate(certificate))
    }

    /// Validates a certificate that arrives without a new note. It can only renew a known member,
    /// because an unknown member also needs a note.
    pub(crate) fn renewal(
        &mut self,
        id: &MemberId,
        der: &[u8],
    ) -> Result<(Ix, Arc<Certificate>), Rejection> {
        let ix = self.members.ix(id).ok_or(Rejection::Unacceptable("its subject is unknown"))?;
        let certificate = self.certificate(id, der)?;

        if Arc::ptr_eq(&certificate, &self.members.peer(ix).certificate) {
            return Err(Rejection::Duplicate);
        }
        Ok((ix, certificate))
    }

    fn parse_certificate(&self, id: &MemberId, der: &[u8]) -> Result<Certificate, Rejection> {
        if der.len() > CERTIFICATE_MAX {
            return Err(Rejection::Misbehaviour(Misbehaviour::TooLarge));
        }

        match Certificate::parse(der, self.trust.root()) {
            Ok(certificate) if certificate.id == *id => Ok(certificate),
            // Not misbehaviour: the certificate may be from a successor root that is not known yet
            // (R18), or from a later version.
            Err(CertificateError::UnknownRoot | CertificateError::NewerVersion) => {
                Err(Rejection::Unacceptable("the certificate has an unknown root or version"))
            }
            Err(CertificateError::OtherCluster) => {
                Err(Rejection::Misbehaviour(Misbehaviour::ForeignCertificate))
            }
            Ok(_) | Err(_) => Err(Rejection::Misbehaviour(Misbehaviour::Malformed)),
        }
    }

    /// Returns the known certificate of a member whose note arrived without one.
    fn known_certificate(&self, id: &MemberId) -> Option<Arc<Certificate>> {
        let stored = self.members.by_id(id).map(|peer| &peer.certificate);

        // A link may briefly outlive its certificate, by which time the owner is no longer a member
        // (R20).
        let max_clock_skew = self.members.params().max_clock_skew;
        let linked = self
            .links
            .certificate(id)
            .filter(|linked| linked.is_current(self.now.wall, max_clock_skew));

        stored.or(linked).map(Arc::clone)
    }

    // ---- notes ----

    /// Returns the stored note if the bundle contains an identical one.
    pub(crate) fn stored_note(&self, bundle: &PendingBundle) -> Option<&Arc<Note>> {
        let stored = &self.members.by_id(&bundle.id)?.note;
        (bundle.note.as_deref() == Some(stored.signed().bytes())).then_some(stored)
    }

    /// Returns `true` if a note sent by its owner reveals that the owner's clock differs from the
    /// local clock (R20).
    pub(crate) fn reveals_clock_skew(&self, from: &MemberId, note: &Note) -> bool {
        let is_ahead = note.issued() > self.now.wall + self.members.params().max_clock_skew;
        *from == note.id() && (is_ahead || self.members.is_lease_expired(note, self.now.wall))
    }

    /// Parses a note and rejects it if it is identical to or older than the stored note (R24). A
    /// different note with the same epoch passes: it proves equivocation, and the note with the
    /// lower hash wins.
    pub(crate) fn screen_note(
        &self,
        from: &MemberId,
        bundle: &PendingBundle,
    ) -> Result<Note, Rejection> {
        let note = self.parse_note(bundle)?;
        let Some(stored) = self.members.by_id(&bundle.id).map(|peer| &peer.note) else {
            return Ok(note);
        };

        match note.epoch().cmp(&stored.epoch()) {
            Ordering::Less if *from == bundle.id => Err(Rejection::OwnerIsBehind),
            Ordering::Less => Err(Rejection::Duplicate),
            Ordering::Equal if note.hash() == stored.hash() => Err(Rejection::Duplicate),
            Ordering::Equal | Ordering::Greater => Ok(note),
        }
    }

    /// Verifies a note that passed [`Validator::screen_note`]. If `is_urgent` is set, the owner is
    /// about to become skippable and the note bypasses its rate limit.
    pub(crate) fn note(
        &mut self,
        from: MemberId,
        bundle: &PendingBundle,
        note: Note,
        is_urgent: bool,
        is_from_neighbour: bool,
    ) -> Result<NewNote, Rejection> {
        if self.members.is_lease_expired(&note, self.now.wall) {
            self.on_expired(note.issued() + self.members.params().lease);
            return Err(Rejection::Unacceptable("the note's lease has expired by the local clock"));
        }

        let id = bundle.id;
        let certificate = match &bundle.certificate {
            Some(der) => self.certificate(&id, der)?,
            None => {
                let known = self.known_certificate(&id);
                known.ok_or_else(|| Rejection::Needs(Want::unknown_member(id.prefix(), true)))?
            }
        };

        let limit = self.members.params().note_limit();
        let now = self.now.mono;

        // A crash must be reported regardless of the member's earlier note rate (R21).
        let is_exempt = self.members.is_last_will(&note) && self.notes.is_will_exempt(&id, now);
        if !is_urgent && !is_exempt && !self.notes.has_token(&id, limit, now) {
            mark!(R24Waits);
            return Err(self.defer_note(from, bundle, &note, is_from_neighbour));
        }

        if !self.trust.verify(&certificate.key(), note.signed()) {
            return Err(Rejection::Misbehaviour(Misbehaviour::BadSignature));
        }

        // Decide this before spending the token, after which every owner counts as frequent.
        let mut is_pushed = is_exempt;
        let stored = self.members.by_id(&id).map(|peer| &*peer.note);
        if !is_exempt && note.is_urgent(stored) && !self.notes.is_frequent(&id, now) {
            is_pushed = self.notes.on_flagged(id, self.members.params().rings, now);
        }

        if is_exempt {
            self.notes.on_exempt_will(id, now);
        } else {
            self.notes.spend(id, limit, now);
        }
        Ok(NewNote { certificate, note, is_pushed })
    }

    /// Tries to queue a note until its owner has a token (R24), and returns the outcome.
    fn defer_note(
        &mut self,
        from: MemberId,
        bundle: &PendingBundle,
        note: &Note,
        is_from_neighbour: bool,
    ) -> Rejection {
        let bundle = bundle.without_accusations();
        match self.notes.enqueue(from, bundle, Precedence::of(note), is_from_neighbour) {
            Ok(()) => Rejection::Deferred,
            Err(NotQueued::Superseded) => Rejection::Duplicate,
            Err(NotQueued::Full) => Rejection::Unacceptable("too many notes are deferred"),
        }
    }

    fn parse_note(&self, bundle: &PendingBundle) -> Result<Note, Rejection> {
        let bytes = bundle.note.as_deref().ok_or(Rejection::Duplicate)?;
        match Note::parse(bytes, self.trust.cluster()) {
            Ok(note) if note.id() == bundle.id => Ok(note),
            Err(NoteError::NewerVersion | NoteError::OtherCluster) => {
                Err(Rejection::Unacceptable("the note is for another version or cluster"))
            }
            Err(NoteError::IllegalMask) => Err(Rejection::Misbehaviour(Misbehaviour::IllegalMask)),
            Ok(_) | Err(NoteError::Malformed) => {
                Err(Rejection::Misbehaviour(Misbehaviour::Malformed))
            }
        }
    }

    /// Verifies a note that carries the local member's id and key but was not signed by this member
    /// (R19).
    pub(crate) fn foreign_note(
        &mut self,
        bundle: &PendingBundle,
        own: &LocalNote,
        key: &PublicKey,
    ) -> Result<Note, Rejection> {
        let note = self.parse_note(bundle)?;
        let stored = self.members.by_id(&bundle.id);
        let is_same = stored.is_some_and(|peer| peer.note.hash() == note.hash());
        if !own.is_foreign(note.epoch(), is_same) {
            return Err(Rejection::Duplicate);
        }

        if !self.trust.verify(key, note.signed()) {
            return Err(Rejection::Misbehaviour(Misbehaviour::BadSignature));
        }
        Ok(note)
    }

    // ---- accusations ----

    /// Verifies an accusation against another member.
    pub(crate) fn accusation(
        &mut self,
        accusation: Accusation,
    ) -> Result<Arc<Accusation>, Rejection> {
        let check = self.members.check(&accusation);
        count(self.counts, check);

        match check {
            AccusationCheck::Fresh => {}
            AccusationCheck::Duplicate | AccusationCheck::Stale => {
                return Err(Rejection::Duplicate);
            }
            AccusationCheck::Farther => {
                mark!(R3Farther);
                return Err(Rejection::Duplicate);
            }
            AccusationCheck::Future => {
                let accused = self.members.ix(&accusation.accused);
                return Err(accused.map_or(
                    Rejection::Unacceptable("the accused is unknown"),
                    Rejection::NeedsNewer,
                ));
            }
            AccusationCheck::UnknownAccuser => return Err(needs_accuser(&accusation)),
            AccusationCheck::RingDisabled => {
                return Err(Rejection::Unacceptable("the accused has disabled that ring"));
            }
            AccusationCheck::NotAccusable => {
                return Err(Rejection::Unacceptable("its subject cannot be accused"));
            }
            AccusationCheck::Blocked => {
                return Err(Rejection::Unacceptable("the accuser is not the monitor on that ring"));
            }
        }

        self.verify_accusation(&accusation)?;
        self.counts.accepted += 1;
        Ok(self.trust.intern_accusation(accusation))
    }

    /// Verifies an accusation against the local member (R4).
    pub(crate) fn accusation_against_self(
        &mut self,
        accusation: Accusation,
        own: &LocalNote,
    ) -> Result<Arc<Accusation>, Rejection> {
        if !own.is_new(&accusation, self.members) {
            self.counts.duplicate += 1;
            return Err(Rejection::Duplicate);
        }
        if self.members.ix(&accusation.accuser).is_none() {
            self.counts.unknown_accuser += 1;
            return Err(needs_accuser(&accusation));
        }

        self.verify_accusation(&accusation)?;
        self.counts.of_self += 1;
        Ok(self.trust.intern_accusation(accusation))
    }

    /// Parses an accusation against `accused`. The rings must be up to date before the accusation
    /// is verified.
    pub(crate) fn parse_accusation(
        &mut self,
        accused: &MemberId,
        bytes: &[u8],
    ) -> Result<Accusation, Rejection> {
        match Accusation::parse(bytes, self.trust.cluster()) {
            Ok(accusation) if accusation.accused == *accused => Ok(accusation),
            Err(AccusationError::NewerVersion | AccusationError::OtherCluster) => {
                self.counts.foreign += 1;
                Err(Rejection::Unacceptable("the accusation is for another version or cluster"))
            }
            Ok(_) | Err(AccusationError::Malformed) => {
                self.counts.malformed += 1;
                Err(Rejection::Misbehaviour(Misbehaviour::Malformed))
            }
        }
    }

    fn verify_accusation(&mut self, accusation: &Accusation) -> Result<(), Rejection> {
        let accuser = self
            .members
            .by_id(&accusation.accuser)
            .ok_or(Rejection::Unacceptable("the accuser is unknown"))?;
        if !self.trust.verify(&accuser.certificate.key(), accusation.signed()) {
            self.counts.bad_signature += 1;
            return Err(Rejection::Misbehaviour(Misbehaviour::BadSignature));
        }
        Ok(())
    }
}

/// Updates the counter for a check result. Fresh accusations are counted only after signature
/// verification.
fn count(counts: &mut AccusationCounts, check: AccusationCheck) {
    let count = match check {
        AccusationCheck::Fresh => return,
        AccusationCheck::Duplicate => &mut counts.duplicate,
        AccusationCheck::Stale => &mut counts.stale,
        AccusationCheck::Farther => &mut counts.farther,
        AccusationCheck::Future => &mut counts.future,
        AccusationCheck::UnknownAccuser => &mut counts.unknown_accuser,
        AccusationCheck::RingDisabled => &mut counts.ring_disabled,
        AccusationCheck::NotAccusable => &mut counts.not_accusable,
        AccusationCheck::Blocked => &mut counts.blocked,
    };
    *count += 1;
}

fn needs_accuser(accusation: &Accusation) -> Rejection {
    Rejection::Needs(Want::unknown_member(accusation.accuser.prefix(), false))
}

/// Validates a revocation list from a peer (R18). Returns the list if it is new, with the root that
/// signed it.
pub(crate) fn revocations(
    bytes: &[u8],
    members: &Membership,
    trust: &mut Trust,
    now: Wall,
) -> Result<(Revocations, Root), Rejection> {
    let list = Revocations::parse(bytes, trust.cluster()).map_err(|error| match error {
        RevocationsError::NewerVersion | RevocationsError::OtherCluster => {
            Rejection::Unacceptable("the list is for another version or cluster")
        }
        RevocationsError::Malformed => Rejection::Misbehaviour(Misbehaviour::Malformed),
    })?;
    if !members.needs_list(&list, now) {
        return Err(Rejection::Duplicate);
    }

    match trust.verify_list(&list) {
        Ok(Some(root)) => Ok((list, root)),
        // Not misbehaviour: the peer cannot know that this member is unable to use the list.
        Ok(None) => Err(Rejection::Unacceptable("the list's root is not usable")),
        Err(_) => Err(Rejection::Misbehaviour(Misbehaviour::BadSignature)),
    }
}
