//! The members' own records, their certificates and notes, and the rings that follow from them.

use super::{Ix, Peer, Roster, Sorted};
use crate::{
    MemberId, Mono, certificate::Certificate, params::ClusterParams, records::note::Note,
    rings::Rings,
};
use alloc::{sync::Arc, vec::Vec};

/// The known members. Clones share the roster and the rings copy-on-write.
#[derive(Clone, Debug)]
pub(super) struct Records {
    roster: Roster,
    rings: Rings,
    /// New members waiting to be added to the rings in one batch.
    newcomers: Vec<Ix>,
    /// Expiry time of each member's lease or certificate.
    expiries: Sorted<(Mono, Ix)>,
    /// Number of members that have left.
    departed: usize,
}

impl Records {
    pub(super) fn new(cluster: &ClusterParams) -> Self {
        Self {
            roster: Roster::default(),
            rings: Rings::new(cluster.id, cluster.rings),
            newcomers: Vec::new(),
            expiries: Sorted::default(),
            departed: 0,
        }
    }

    pub(super) fn roster(&self) -> &Roster {
        &self.roster
    }

    pub(super) fn rings(&self) -> &Rings {
        &self.rings
    }

    pub(super) fn peer(&self, ix: Ix) -> &Peer {
        &self.roster[ix]
    }

    pub(super) fn id(&self, ix: Ix) -> MemberId {
        self.roster[ix].certificate.id
    }

    pub(super) fn has_left(&self, ix: Ix) -> bool {
        self.roster[ix].has_left
    }

    pub(super) fn departed(&self) -> usize {
        self.departed
    }

    pub(super) fn has_newcomers(&self) -> bool {
        !self.newcomers.is_empty()
    }

    /// Returns all predecessors of `of` on `ring`, closest first.
    pub(super) fn predecessors(
        &self,
        ring: u8,
        of: &MemberId,
    ) -> impl Iterator<Item = Ix> + use<'_> {
        self.rings.predecessors(&self.roster, ring, of)
    }

    /// Returns all successors of `of` on `ring`, closest first.
    pub(super) fn successors(&self, ring: u8, of: &MemberId) -> impl Iterator<Item = Ix> + use<'_> {
        self.rings.successors(&self.roster, ring, of)
    }

    /// Returns the member that expires next, and when.
    pub(super) fn first_expiry(&self) -> Option<(Mono, Ix)> {
        self.expiries.first()
    }

    /// Inserts a member. It is on the rings after the next [`Records::add_newcomers`].
    pub(super) fn insert(
        &mut self,
        certificate: Arc<Certificate>,
        note: Arc<Note>,
        until: Mono,
        now: Mono,
    ) -> Ix {
        let has_left = note.leaving();
        let ix = self.roster.insert(Peer {
            certificate,
            note,
            has_left,
            since: now,
            until,
            known_since: now,
            note_since: now,
            certificate_since: now,
            renewed: false,
        });

        self.newcomers.push(ix);
        self.expiries.insert((until, ix));
        self.departed += usize::from(has_left);
        ix
    }

    /// Adds the newcomers to the rings with one merge per ring, and returns them.
    pub(super) fn add_newcomers(&mut self) -> Vec<Ix> {
        let newcomers = core::mem::take(&mut self.newcomers);
        self.rings.insert_batch(&self.roster, &newcomers);
        newcomers
    }

    /// Replaces a member's note. [`Records::set_left`] applies its `leaving` flag.
    pub(super) fn set_note(&mut self, ix: Ix, note: Arc<Note>, now: Mono) {
        let peer = &mut self.roster[ix];
        peer.note = note;
        peer.note_since = now;
    }

    /// Sets whether a member has left, and since when that has been so.
    pub(super) fn set_left(&mut self, ix: Ix, has_left: bool, since: Mono) {
        let peer = &mut self.roster[ix];
        self.departed = self.departed + usize::from(has_left) - usize::from(peer.has_left);
        peer.has_left = has_left;
        peer.since = since;
    }

    /// Replaces a member's certificate, and returns the old one.
    pub(super) fn set_certificate(
        &mut self,
        ix: Ix,
        certificate: Arc<Certificate>,
        now: Mono,
    ) -> Arc<Certificate> {
        let peer = &mut self.roster[ix];
        if peer.certificate.der() != certificate.der() {
            peer.certificate_since = now;
            peer.renewed = true;
        }
        core::mem::replace(&mut peer.certificate, certificate)
    }

    pub(super) fn set_expiry(&mut self, ix: Ix, until: Mono) {
        let previous = core::mem::replace(&mut self.roster[ix].until, until);
        self.expiries.remove(&(previous, ix));
        self.expiries.insert((until, ix));
    }

    /// Stops a member from expiring, until its expiry is set again.
    pub(super) fn cancel_expiry(&mut self, ix: Ix) {
        self.expiries.remove(&(self.roster[ix].until, ix));
    }

    pub(super) fn remove(&mut self, ix: Ix) {
        self.cancel_expiry(ix);
        self.rings.remove(&self.roster, ix);

        let peer = self.roster.remove(ix);
        self.departed -= usize::from(peer.has_left);
    }

    /// See [`Membership::assert_invariants`](super::Membership::assert_invariants).
    pub(super) fn assert_invariants(&self) {
        self.roster.assert_invariants();

        let members = self.roster.len();
        debug_assert_eq!(
            self.rings.len() + self.newcomers.len(),
            members,
            "each member must be on the rings, or waiting to be added to them"
        );
        // The local member stays in the roster after it has expired, and then has no timer.
        debug_assert!(
            (members.saturating_sub(1)..=members).contains(&self.expiries.len()),
            "each other member must have exactly one expiry timer (R20)"
        );
    }
}
