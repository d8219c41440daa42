//! The local member: its key, its note, the validity of its certificate, and its departure.

mod readiness;

pub use readiness::Readiness;

use crate::{
    MemberId, Mono, Now, Wall,
    certificate::Certificate,
    crypto::Signer,
    limits::SIGNS_PER_INPUT,
    membership::{Ix, Membership},
    params::ClusterParams,
    rebuttal::LocalNote,
    records::accusation::{Accusation, AccusationFields},
};
use alloc::{boxed::Box, sync::Arc};
use core::time::Duration;

/// The state that concerns the local member itself.
#[derive(Debug)]
pub(crate) struct LocalMember {
    id: MemberId,
    /// Index in the view, which stores the local member's records like any other member's.
    ix: Ix,
    signer: Box<dyn Signer>,
    note: LocalNote,
    validity: Validity,
    /// Number of accusations that the current input may still cause to be signed.
    signatures_left: u32,
    /// Time at which the member closes its links after leaving.
    leave_deadline: Option<Mono>,
}

/// The state of the local member's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Validity {
    Valid,
    /// The certificate with this expiry time has expired.
    Expired(Wall),
    /// Renewed at this time, but the view has not been synced with a peer's since.
    Renewed(Mono),
}

/// A change in the validity of the local member's certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValidityChange {
    Expired,
    /// The certificate is valid again, and the view needs no sync.
    Resumed,
    /// The certificate was renewed after its expiry. Call [`LocalMember::on_rejoined`] once the
    /// view is synced.
    Renewed,
}

impl LocalMember {
    pub(crate) fn new(id: MemberId, ix: Ix, signer: Box<dyn Signer>, note: LocalNote) -> Self {
        Self {
            id,
            ix,
            signer,
            note,
            validity: Validity::Valid,
            signatures_left: SIGNS_PER_INPUT - 1,
            leave_deadline: None,
        }
    }

    pub(crate) fn ix(&self) -> Ix {
        self.ix
    }

    pub(crate) fn note(&self) -> &LocalNote {
        &self.note
    }

    pub(crate) fn note_mut(&mut self) -> &mut LocalNote {
        &mut self.note
    }

    pub(crate) fn signer(&mut self) -> &mut dyn Signer {
        &mut *self.signer
    }

    pub(crate) fn certificate<'a>(&self, members: &'a Membership) -> &'a Arc<Certificate> {
        &members.peer(self.ix).certificate
    }

    /// Checks that the view has this member's current note, and that only a departing member has a
    /// deadline for closing its links.
    pub(crate) fn assert_invariants(&self, members: &Membership) {
        debug_assert_eq!(
            members.ix(&self.id),
            Some(self.ix),
            "the local member is missing from its own view"
        );
        debug_assert_eq!(
            members.peer(self.ix).note.epoch(),
            self.note.epoch(),
            "the view lacks the local note"
        );
        debug_assert!(
            self.leave_deadline.is_none() || self.is_leaving(),
            "only a departure has a deadline"
        );
    }

    // ---- signing ----

    /// Refills the budget of signatures at the start of an input. `spent` is the number of
    /// signatures that this input has already caused.
    pub(crate) fn refill_signatures(&mut self, spent: u32) {
        // One signature is reserved for the local note, so that accusations cannot delay a
        // rebuttal.
        self.signatures_left = SIGNS_PER_INPUT - 1 - spent;
    }

    pub(crate) fn can_accuse(&self) -> bool {
        self.signatures_left > 0
    }

    /// Signs an accusation against the stored note of `accused`, unless the current input has used
    /// up its budget.
    pub(crate) fn sign_accusation(
        &mut self,
        accused: Ix,
        ring: u8,
        members: &Membership,
        cluster: &ClusterParams,
    ) -> Option<Accusation> {
        self.signatures_left = self.signatures_left.checked_sub(1)?;

        let note = &members.peer(accused).note;
        let fields =
            AccusationFields { accused: note.id(), epoch: note.epoch(), ring, accuser: self.id };
        Some(fields.sign(cluster, &mut *self.signer))
    }

    // ---- departure ----

    pub(crate) fn is_leaving(&self) -> bool {
        self.note.is_leaving()
    }

    /// Stops signing notes, and sets a deadline that gives the last frames time to reach the peers.
    pub(crate) fn end(&mut self, members: &Membership, now: Mono) {
        self.note.end();
        self.leave_deadline = Some(now + members.gossip_time() / 2);
    }

    pub(crate) fn leave_deadline(&self) -> Option<Mono> {
        self.leave_deadline
    }

    // ---- validity ----

    pub(crate) fn is_expired(&self) -> bool {
        matches!(self.validity, Validity::Expired(_))
    }

    /// Returns `true` if the certificate is valid, and the member is not rejoining after an expiry.
    pub(crate) fn is_valid(&self) -> bool {
        self.validity == Validity::Valid
    }

    /// Returns `true` if this member may judge others. A member that has expired may not: its peers
    /// refuse it, so it would wrongly conclude that they have crashed.
    pub(crate) fn is_accepted(&self) -> bool {
        !self.is_leaving() && !self.is_expired()
    }

    pub(crate) fn readiness(&self, members: &Membership, has_joined: bool) -> Readiness {
        if members.is_revoked(&self.id) {
            return Readiness::Revoked;
        }
        if self.is_leaving() {
            return Readiness::Left;
        }

        match self.validity {
            Validity::Expired(_) => Readiness::Expired,
            Validity::Valid if has_joined => Readiness::Ready,
            Validity::Valid | Validity::Renewed(_) => Readiness::Joining,
        }
    }

    /// Returns the time at which the certificate expires, unless it already has.
    pub(crate) fn next_expiry(&self, members: &Membership, now: Now) -> Option<Mono> {
        let remaining = self.accepted_until(members).since(now.wall) + Duration::from_millis(1);
        (!self.is_expired()).then(|| now.mono + remaining)
    }

    /// Returns the time at which peers stopped accepting the certificate, which must have expired.
    pub(crate) fn expired_at(&self, members: &Membership, now: Now) -> Mono {
        now.mono - now.wall.since(self.accepted_until(members))
    }

    /// Detects the expiry of the certificate, and its renewal.
    pub(crate) fn poll_validity(
        &mut self,
        members: &Membership,
        has_joined: bool,
        now: Now,
    ) -> Option<ValidityChange> {
        let until = self.accepted_until(members);
        let (validity, change) = match (self.validity, now.wall > until) {
            (Validity::Valid | Validity::Renewed(_), true) => {
                (Validity::Expired(until), ValidityChange::Expired)
            }
            // If the certificate is the same, only the local clock was wrong. A newcomer syncs
            // anyway.
            (Validity::Expired(previous), false) if previous == until || !has_joined => {
                (Validity::Valid, ValidityChange::Resumed)
            }
            (Validity::Expired(_), false) => (Validity::Renewed(now.mono), ValidityChange::Renewed),
            (Validity::Expired(_), true) | (Validity::Valid | Validity::Renewed(_), false) => {
                return None;
            }
        };

        self.validity = validity;
        Some(change)
    }

    /// Returns the time at which an expired certificate was renewed, if the view has not been
    /// synced since.
    pub(crate) fn rejoining_since(&self) -> Option<Mono> {
        if let Validity::Renewed(since) = self.validity { Some(since) } else { None }
    }

    pub(crate) fn on_rejoined(&mut self) {
        self.validity = Validity::Valid;
    }

    /// Returns the last instant at which peers with the same clock accept the certificate.
    fn accepted_until(&self, members: &Membership) -> Wall {
        self.certificate(members).not_after + members.params().max_clock_skew
    }
}
