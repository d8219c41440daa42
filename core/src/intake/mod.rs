//! Checks received records: cheap checks first, signatures last and only once (R10, R11, R12).
//!
//! Nothing here decides who is down, and nothing changes the view: accepted records go to
//! [`membership`](crate::membership).
//!
//! **R10, refusals.** Whether a record is acceptable may depend on the time or on the view. Then it is refused without
//! blame, and that is not remembered. It costs no signature check, and its sender pays for it (R11). If a peer's view
//! brings only such records, comparisons with it become rare (R13). This bounds the waste, without a memory that a peer
//! could fill.

mod inbox;
mod note_floods;
mod note_limiter;

pub(crate) use inbox::{Inboxes, PendingBundle, is_too_large, stranger_filter};
pub(crate) use note_floods::NoteFloods;
pub(crate) use note_limiter::NoteLimiter;

use crate::{
    api::{action::Misbehaviour, counters::AccusationCounts},
    crypto::PublicKey,
    id::MemberId,
    limits::CERTIFICATE_MAX,
    links::Links,
    membership::{AccusationCheck, Ix, Membership},
    rebuttal::{LocalNote, Reaction},
    records::{
        accusation::{Accusation, AccusationError},
        certificate::{Certificate, CertificateError},
        note::{Note, NoteError},
    },
    time::Now,
    trust::Trust,
    wire::Want,
};
use alloc::sync::Arc;
use note_limiter::{NotQueued, Precedence};

/// Why a record is not accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// It is held, or something newer is.
    Duplicate,
    /// Not acceptable at this time or in this view: not misbehaviour.
    Refused,
    /// Refused, because it depends on these records, which are missing.
    Needs(Want),
    /// Refused, because a newer note of this member is missing.
    NeedsNewer(Ix),
    /// Its owner sent it, although a newer one is held: the owner does not know how high its epochs already are (R15).
    OwnerIsBehind,
    /// It waits for its owner's limit (R12).
    Waits,
    /// The sender misbehaved: its link must end.
    Misbehaviour(Misbehaviour),
}

/// A note that was checked.
#[derive(Debug)]
pub(crate) struct NewNote {
    pub(crate) certificate: Arc<Certificate>,
    pub(crate) note: Note,
    /// Whether it is pushed even if it ends no accusation here: its flags ask for that, and its owner does not sign such
    /// notes all the time (R7).
    pub(crate) is_pushed: bool,
}

/// Checks records.
#[derive(Debug)]
pub(crate) struct Intake<'a> {
    pub(crate) members: &'a Membership,
    pub(crate) links: &'a Links,
    pub(crate) trust: &'a mut Trust,
    pub(crate) notes: &'a mut NoteLimiter,
    pub(crate) counts: &'a mut AccusationCounts,
    pub(crate) now: Now,
}

impl Intake<'_> {
    // ---- certificates ---------------------------------------------------------------------------------------------

    /// The certificate that counts for `id` after `der` was received: the one held, or a new one with a good signature.
    pub(crate) fn certificate(&mut self, id: &MemberId, der: &[u8]) -> Result<Arc<Certificate>, Refusal> {
        let held = self.members.by_id(id).map(|peer| &peer.certificate);
        if let Some(held) = held.filter(|held| held.der() == der) {
            return Ok(Arc::clone(held));
        }
        // The certificate of a link was verified when the link came up.
        let linked = self.links.certificate(id).filter(|linked| linked.der() == der);
        let certificate = match linked {
            Some(linked) => Certificate::clone(linked),
            None => self.parse_certificate(id, der)?,
        };
        let is_over = !certificate.is_current(self.now.wall, self.members.params().allowance);
        if let Some(held) = held {
            // R14: a renewed certificate keeps the key.
            let is_other = held.key() != certificate.key();
            if planted!(AnyKey => false, else is_other) {
                return Err(Refusal::Refused);
            }
            // The later one counts, even if a link uses the earlier one. An expired one never replaces the one held.
            if is_over || !certificate.supersedes(held) {
                return Ok(Arc::clone(held));
            }
        }
        if is_over {
            return Err(Refusal::Refused);
        }
        if linked.is_none() && !self.trust.verify_certificate(&certificate) {
            return Err(Refusal::Misbehaviour(Misbehaviour::BadSignature));
        }
        Ok(self.trust.keep_certificate(certificate))
    }

    fn parse_certificate(&self, id: &MemberId, der: &[u8]) -> Result<Certificate, Refusal> {
        if der.len() > CERTIFICATE_MAX {
            return Err(Refusal::Misbehaviour(Misbehaviour::TooLarge));
        }
        match Certificate::parse(der, self.trust.root()) {
            Ok(certificate) if certificate.id == *id => Ok(certificate),
            // It may be of a root that follows ours and is not known here yet (R14), or of a later version: no blame.
            Err(CertificateError::OtherRoot | CertificateError::Later) => Err(Refusal::Refused),
            Err(CertificateError::OtherNetwork) => {
                Err(Refusal::Misbehaviour(Misbehaviour::ForeignCertificate))
            }
            Ok(_) | Err(_) => Err(Refusal::Misbehaviour(Misbehaviour::Malformed)),
        }
    }

    /// The certificate of a member that sent none with its note.
    fn known_certificate(&self, id: &MemberId) -> Option<Arc<Certificate>> {
        let held = self.members.by_id(id).map(|peer| &peer.certificate);
        // A link may last a little longer than its certificate. By then its owner is no longer a member (R9).
        let allowance = self.members.params().allowance;
        let linked = self.links.certificate(id).filter(|linked| linked.is_current(self.now.wall, allowance));
        held.or(linked).map(Arc::clone)
    }

    // ---- notes ----------------------------------------------------------------------------------------------------

    /// The note that is held, if the bundle contains the same one.
    pub(crate) fn held_note(&self, bundle: &PendingBundle) -> Option<&Arc<Note>> {
        let held = &self.members.by_id(&bundle.id)?.note;
        (bundle.note.as_deref() == Some(held.signed().bytes())).then_some(held)
    }

    /// R9: whether a member's own note shows that its clock and this one differ.
    pub(crate) fn shows_other_clock(&self, from: &MemberId, note: &Note) -> bool {
        let is_ahead = note.issued() > self.now.wall + self.members.params().allowance;
        *from == note.id() && (is_ahead || self.members.is_lease_over(note, self.now.wall))
    }

    /// R12: parses a note, and refuses it if it is older than the one held, or the same. A different one with the same
    /// epoch passes: it proves that its owner signed two, and the one with the lower hash counts.
    pub(crate) fn screen_note(&self, from: &MemberId, bundle: &PendingBundle) -> Result<Note, Refusal> {
        let note = self.parse_note(bundle)?;
        let Some(held) = self.members.by_id(&bundle.id).map(|peer| &peer.note) else { return Ok(note) };
        planted!(FirstOfEpoch => if note.epoch() == held.epoch() && note.hash() < held.hash() {
            return Err(Refusal::Duplicate);
        });
        match note.epoch().cmp(&held.epoch()) {
            core::cmp::Ordering::Less if *from == bundle.id => Err(Refusal::OwnerIsBehind),
            core::cmp::Ordering::Less => Err(Refusal::Duplicate),
            core::cmp::Ordering::Equal if note.hash() == held.hash() => Err(Refusal::Duplicate),
            core::cmp::Ordering::Equal | core::cmp::Ordering::Greater => Ok(note),
        }
    }

    /// Checks a note that passed [`Intake::screen_note`]. `is_urgent`: its owner is about to go down, so the note does
    /// not wait for its owner's limit.
    pub(crate) fn note(
        &mut self,
        from: MemberId,
        bundle: &PendingBundle,
        note: Note,
        is_urgent: bool,
        is_from_neighbour: bool,
    ) -> Result<NewNote, Refusal> {
        if self.members.is_lease_over(&note, self.now.wall) {
            return Err(Refusal::Refused);
        }
        let id = bundle.id;
        let certificate = match &bundle.certificate {
            Some(der) => self.certificate(&id, der)?,
            None => {
                let known = self.known_certificate(&id);
                known.ok_or_else(|| Refusal::Needs(Want::stranger(id.prefix(), true)))?
            }
        };
        let (limit, now) = (self.members.params().note_limit(), self.now.mono);
        planted!(GarbageSpends => self.notes.spend(id, limit, now));
        // R25: a crash is news, whatever the member did before.
        let is_free = self.members.is_last_will(&note) && self.notes.is_will_free(&id, now);
        if !is_urgent && !is_free && !self.notes.has_token(&id, limit, now) {
            mark!(R12Waits);
            return Err(
                match self.notes.enqueue(
                    from,
                    bundle.without_accusations(),
                    Precedence::of(&note),
                    is_from_neighbour,
                ) {
                    Ok(()) => Refusal::Waits,
                    Err(NotQueued::Superseded) => Refusal::Duplicate,
                    Err(NotQueued::Full) => Refusal::Refused,
                },
            );
        }
        if !self.trust.verify(&certificate.key(), note.signed()) {
            return Err(Refusal::Misbehaviour(Misbehaviour::BadSignature));
        }
        let is_flagged = note.answers() || note.leaving() || note.degraded();
        let is_pushed = is_free
            || is_flagged
                && !self.notes.is_frequent(&id, now)
                && self.notes.on_flagged(id, self.members.params().rings, now);
        self.notes.spend(id, limit, now);
        if is_free {
            self.notes.on_free_will(id, now);
        }
        Ok(NewNote { certificate, note, is_pushed })
    }

    fn parse_note(&self, bundle: &PendingBundle) -> Result<Note, Refusal> {
        let bytes = bundle.note.as_deref().ok_or(Refusal::Duplicate)?;
        match Note::parse(bytes, self.trust.network()) {
            Ok(note) if note.id() == bundle.id => Ok(note),
            Err(NoteError::NewerVersion | NoteError::OtherNetwork) => Err(Refusal::Refused),
            Err(NoteError::IllegalMask) => Err(Refusal::Misbehaviour(Misbehaviour::IllegalMask)),
            Ok(_) | Err(NoteError::Malformed) => Err(Refusal::Misbehaviour(Misbehaviour::Malformed)),
        }
    }

    /// R15: a note with this member's id and key that it did not sign.
    pub(crate) fn foreign_note(
        &mut self,
        bundle: &PendingBundle,
        own: &LocalNote,
        key: &PublicKey,
    ) -> Result<Note, Refusal> {
        let note = self.parse_note(bundle)?;
        let mine = self.members.by_id(&bundle.id).map(|peer| *peer.note.hash());
        if !own.is_foreign(note.epoch(), mine == Some(*note.hash())) {
            return Err(Refusal::Duplicate);
        }
        if !self.trust.verify(key, note.signed()) {
            return Err(Refusal::Misbehaviour(Misbehaviour::BadSignature));
        }
        Ok(note)
    }

    // ---- accusations ----------------------------------------------------------------------------------------------

    /// Checks an accusation of somebody else.
    pub(crate) fn accusation(&mut self, accusation: Accusation) -> Result<Arc<Accusation>, Refusal> {
        let check = self.members.check(&accusation, self.now.mono);
        count(self.counts, check);
        match check {
            AccusationCheck::Fresh => {}
            AccusationCheck::Duplicate | AccusationCheck::Stale => return Err(Refusal::Duplicate),
            AccusationCheck::Farther => {
                mark!(R2Farther);
                return Err(Refusal::Duplicate);
            }
            AccusationCheck::Future => {
                let accused = self.members.ix(&accusation.accused);
                return Err(accused.map_or(Refusal::Refused, Refusal::NeedsNewer));
            }
            AccusationCheck::UnknownAccuser => return Err(needs_accuser(&accusation)),
            AccusationCheck::RingDisabled | AccusationCheck::NotAccusable | AccusationCheck::Blocked => {
                planted!(RefusalBlamed => if check == AccusationCheck::Blocked {
                    return Err(Refusal::Misbehaviour(Misbehaviour::Malformed));
                });
                return Err(Refusal::Refused);
            }
        }
        self.verify_accusation(&accusation)?;
        self.counts.accepted += 1;
        Ok(self.trust.keep_accusation(accusation))
    }

    /// R3: checks an accusation of this member itself. Returns how to react to it.
    pub(crate) fn accusation_of_me(
        &mut self,
        accusation: Accusation,
        own: &LocalNote,
    ) -> Result<(Arc<Accusation>, Reaction), Refusal> {
        let Some(reaction) = own.check(&accusation, self.members, self.now.mono) else {
            self.counts.duplicate += 1;
            return Err(Refusal::Duplicate);
        };
        if self.members.ix(&accusation.accuser).is_none() {
            self.counts.unknown_accuser += 1;
            return Err(needs_accuser(&accusation));
        }
        self.verify_accusation(&accusation)?;
        self.counts.of_self += 1;
        Ok((self.trust.keep_accusation(accusation), reaction))
    }

    /// Parses an accusation of `accused`. The rings must be up to date before it is checked.
    pub(crate) fn parse_accusation(
        &mut self,
        accused: &MemberId,
        bytes: &[u8],
    ) -> Result<Accusation, Refusal> {
        match Accusation::parse(bytes, self.trust.network()) {
            Ok(accusation) if accusation.accused == *accused => Ok(accusation),
            Err(AccusationError::NewerVersion | AccusationError::OtherNetwork) => {
                self.counts.foreign += 1;
                Err(Refusal::Refused)
            }
            Ok(_) | Err(AccusationError::Malformed) => {
                self.counts.malformed += 1;
                Err(Refusal::Misbehaviour(Misbehaviour::Malformed))
            }
        }
    }

    fn verify_accusation(&mut self, accusation: &Accusation) -> Result<(), Refusal> {
        let accuser = self.members.by_id(&accusation.accuser).ok_or(Refusal::Refused)?;
        if !self.trust.verify(&accuser.certificate.key(), accusation.signed()) {
            self.counts.bad_signature += 1;
            return Err(Refusal::Misbehaviour(Misbehaviour::BadSignature));
        }
        Ok(())
    }
}

/// Counts the result of the checks. A fresh accusation is counted after its signature was checked.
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

fn needs_accuser(accusation: &Accusation) -> Refusal {
    Refusal::Needs(Want::stranger(accusation.accuser.prefix(), false))
}
