//! A view shared by many members in one process.

use crate::{
    MemberId, Mono, Now,
    certificate::{Certificate, Root},
    codes::{SAVED_LEFT_PEERS, SAVED_UNCONFIRMED},
    crypto::Verifier,
    membership::{Ix, Membership, Roster},
    merkle::ChunkStore,
    params::ClusterParams,
    records::{accusation::Accusation, note::Note, revocation_set::RevocationSet},
    wire::{Bundle, Frame},
};
use alloc::{sync::Arc, vec, vec::Vec};

/// Deduplicates records across all members in a process. It can also intern parts of their hash
/// trees.
///
/// Each method returns the interned record that equals `new`, interning `new` if there is none.
pub trait RecordInterner: ChunkStore + core::fmt::Debug + Send + Sync {
    /// Interns a certificate.
    fn certificate(&self, new: Certificate) -> Arc<Certificate>;
    /// Interns a note.
    fn note(&self, new: Note) -> Arc<Note>;
    /// Interns an accusation.
    fn accusation(&self, new: Accusation) -> Arc<Accusation>;
}

/// A no-op interner: each member keeps its own copy of every record.
#[derive(Clone, Copy, Debug)]
pub struct NoInterning;

impl ChunkStore for NoInterning {}

impl RecordInterner for NoInterning {
    fn certificate(&self, new: Certificate) -> Arc<Certificate> {
        Arc::new(new)
    }

    fn note(&self, new: Note) -> Arc<Note> {
        Arc::new(new)
    }

    fn accusation(&self, new: Accusation) -> Arc<Accusation> {
        Arc::new(new)
    }
}

/// Verified member records, with their rings and hash tree.
///
/// Intended for running many members in one process, as the simulator does, so that they need not
/// each store and verify every record. Production processes do not need it. The state is shared
/// copy-on-write.
#[derive(Clone, Debug)]
pub struct SharedView {
    cluster: ClusterParams,
    members: Arc<Membership>,
    store: Arc<dyn RecordInterner>,
}

impl SharedView {
    /// Creates an empty view. Members that start from it share their records through `store`.
    pub fn empty(cluster: ClusterParams, store: Arc<dyn RecordInterner>) -> Self {
        let members = Membership::new(&cluster, Mono(0)).sharing(Arc::clone(&store));
        Self { cluster, members: Arc::new(members), store }
    }

    /// Returns this view extended with `records`, one certificate and note per member. Records that
    /// a member would reject at `now` are skipped.
    ///
    /// All times use one monotonic clock, which members that start from this view must also use.
    /// The new members are treated as known since `since`.
    pub fn with<'a>(
        &self,
        root: &Root,
        verifier: &dyn Verifier,
        records: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
        now: Now,
        since: Mono,
    ) -> Self {
        let mut members = Membership::clone(&self.members);
        for (der, note) in records {
            if let Some((certificate, note)) = parse_and_verify(root, verifier, der, note)
                && certificate.is_current(now.wall, members.params().max_clock_skew)
                && !members.is_lease_expired(&note, now.wall)
                && members.ix(&note.id()).is_none()
            {
                let certificate = self.store.certificate(certificate);
                let note = self.store.note(note);
                members.insert_known(certificate, note, now, since);
            }
        }

        members.add_newcomers(since);
        members.rehash();
        members.changes.take_unreviewed();
        Self { members: Arc::new(members), ..self.clone() }
    }

    /// Returns the number of members.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns `true` if the view has no members.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the snapshot that a member starting from this view would save.
    pub fn saved(&self) -> ViewSnapshot {
        ViewSnapshot::of(
            &self.members,
            PreviousGeneration { is_confirmed: true, has_left_peers: false },
        )
    }

    /// Returns the initial state for a member that starts from this view, or `None` if `cluster`
    /// does not match.
    pub(crate) fn membership(&self, cluster: &ClusterParams, now: Mono) -> Option<Membership> {
        (self.cluster == *cluster).then(|| self.members.fork(now))
    }

    pub(crate) fn store(&self) -> Arc<dyn RecordInterner> {
        Arc::clone(&self.store)
    }
}

/// The part of a member's view that is persisted for its next generation.
///
/// A snapshot shares its records with the view. It excludes accusations and any state derived from
/// them.
#[derive(Clone, Debug)]
pub struct ViewSnapshot {
    roster: Roster,
    /// Sorted indices of the members against which an accusation has timed out.
    timed_out: Vec<Ix>,
    revoked: RevocationSet,
    generation: PreviousGeneration,
}

/// What a restarted member needs to know about the generation that saved its view.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PreviousGeneration {
    /// Whether that generation joined with enough contacts.
    pub(crate) is_confirmed: bool,
    /// Whether that generation left a cluster that had other members. If those members had left
    /// too, none of them is saved, but this member is still not the first of its cluster.
    pub(crate) has_left_peers: bool,
}

impl ViewSnapshot {
    pub(crate) fn of(members: &Membership, generation: PreviousGeneration) -> Self {
        Self {
            roster: members.records.roster().clone(),
            timed_out: members.timed_out().collect(),
            revoked: members.revoked.clone(),
            generation,
        }
    }

    /// Keeps only the revocation lists.
    pub(crate) fn without_members(self) -> Self {
        Self { roster: Roster::default(), timed_out: Vec::new(), ..self }
    }

    /// Appends the records for [`PersistedState`](crate::PersistedState): the revocation lists,
    /// and the certificates and notes of all other members that have not left. O(N).
    ///
    /// Skippable members are marked by an empty accusation. They may be running on the other side
    /// of a partition, so the next generation needs their addresses.
    pub fn snapshot(&self, me: &MemberId, out: &mut Vec<u8>) {
        if self.generation.has_left_peers {
            out.push(SAVED_LEFT_PEERS);
        }
        if !self.generation.is_confirmed {
            out.push(SAVED_UNCONFIRMED);
        }

        for list in self.revoked.all() {
            out.extend(Frame::Revocations(list.signed().bytes()).encode());
        }

        let bundle = |(id, ix): (&MemberId, Ix)| Bundle {
            id: *id,
            certificate: Some(self.roster[ix].certificate.der()),
            note: Some(self.roster[ix].note.signed().bytes()),
            accusations: if self.non_skippable(ix).is_some() { Vec::new() } else { vec![&[]] },
        };
        let is_saved = |(id, ix): &(&MemberId, Ix)| *id != me && !self.roster[*ix].has_left;
        let saved = self.roster.iter().filter(is_saved);
        out.extend(Frame::Records(saved.map(bundle).collect()).encode());
    }

    /// Returns an exclusive upper bound on all indices.
    pub(crate) fn index_bound(&self) -> Ix {
        self.roster.index_bound()
    }

    /// Returns the id of the member at `ix`, if it exists and is not skippable.
    pub(crate) fn non_skippable(&self, ix: Ix) -> Option<&MemberId> {
        let peer = self.roster.get(ix).filter(|peer| !peer.has_left)?;
        self.timed_out.binary_search(&ix).is_err().then_some(&peer.certificate.id)
    }
}

/// The result of [`Membership::restore`].
#[derive(Debug)]
pub(crate) struct Restored {
    pub(crate) generation: PreviousGeneration,
    /// The members that were skippable. They are poor contacts, so they are added to the view only
    /// after the contacts have been chosen.
    pub(crate) skippable: Vec<(Arc<Certificate>, Arc<Note>)>,
}

impl Membership {
    /// Restores the members that were not skippable in an earlier generation, which already
    /// verified their signatures. Skips members whose lease has expired according to the wall
    /// clock.
    pub(crate) fn restore(
        &mut self,
        saved: &[u8],
        me: &MemberId,
        root: &Root,
        store: &dyn RecordInterner,
        now: Now,
    ) -> Restored {
        // A shared view contains other members even if nothing was saved.
        let Ok(saved) = Frame::decode_saved(saved) else {
            let generation =
                PreviousGeneration { is_confirmed: self.len() > 1, has_left_peers: false };
            return Restored { generation, skippable: Vec::new() };
        };

        let mut skippable = Vec::new();
        for bundle in saved.bundles {
            let (Some(der), Some(bytes)) = (bundle.certificate, bundle.note) else { continue };
            let (Ok(certificate), Ok(note)) =
                (Certificate::parse(der, root), Note::parse(bytes, &root.params))
            else {
                continue;
            };

            let is_other =
                certificate.id == note.id() && note.id() != *me && !self.is_revoked(&note.id());
            let is_current = certificate.is_current(now.wall, self.params().max_clock_skew);
            if !is_other || !is_current || self.is_lease_expired(&note, now.wall) {
                continue;
            }

            let (certificate, note) = (store.certificate(certificate), store.note(note));
            if bundle.accusations.is_empty() {
                self.apply_note(certificate, note, now);
            } else {
                skippable.push((certificate, note));
            }
        }

        let generation = PreviousGeneration {
            is_confirmed: saved.is_confirmed,
            has_left_peers: saved.has_left_peers,
        };
        Restored { generation, skippable }
    }
}

/// Checks that a newcomer's certificate and note are well-formed, match each other, and have valid
/// signatures.
fn parse_and_verify(
    root: &Root,
    verifier: &dyn Verifier,
    der: &[u8],
    note: &[u8],
) -> Option<(Certificate, Note)> {
    let certificate = Certificate::parse(der, root).ok()?;
    let note = Note::parse(note, &root.params).ok()?;

    let is_valid = certificate.id == note.id()
        && certificate.verify(root, verifier)
        && note.signed().verify(verifier, &certificate.key());
    is_valid.then_some((certificate, note))
}
