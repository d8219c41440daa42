//! Membership state: the records stored in this view and everything derived from them.
//!
//! All changes go through [`Membership`], which keeps its parts consistent:
//!
//! ```text
//!  certificates, notes ─► Records ─ read by ─► Accusations ◄─ accusations, timeouts
//!                            └──────────┬──────────┘
//!                             RecordTree, Changes
//! ```
//!
//! This layer knows which members are *skippable*. Whether a member is *live* is decided by
//! [`liveness`](crate::liveness), and plays no part here.

mod accusations;
mod changes;
mod digest;
mod expiry;
#[cfg(test)]
pub(crate) mod fixture;
pub(crate) mod paths;
mod records;
mod roster;
pub(crate) mod shared;
mod sorted;
mod suspicions;
#[cfg(test)]
mod tests;
mod timing;

pub(crate) use accusations::{AccusationCheck, Slot, Suspicion};
pub(crate) use changes::{Changes, Touched};
pub(crate) use roster::{Ix, Peer, Roster};
pub(crate) use sorted::Sorted;

use self::{
    accusations::{Accusations, Context},
    digest::RecordTree,
    records::Records,
    shared::{NoInterning, RecordInterner},
    timing::Timing,
};
use crate::{
    MemberId, Mono, Now, Wall,
    api::action::Notification,
    certificate::Certificate,
    codes::{HASH_LEAF, HASH_VIEW},
    crypto::{self, Hash, ShortHash},
    limits::NEWCOMER_TIME,
    merkle::sync::{self, Differences, SyncRequest, SyncResponse},
    params::{ClusterParams, Params},
    records::{note::Note, revocation::Revocations, revocation_set::RevocationSet},
    types::id::IdPrefix,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    vec::Vec,
};
use core::time::Duration;
use paths::{Paths, Response};

/// The stored records and all state derived from them. Clones share the roster, rings and hash tree
/// copy-on-write.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    timing: Timing,
    paths: Paths,
    clock_lead: Duration,
    records: Records,
    accusations: Accusations,
    tree: RecordTree,
    changes: Changes,
    /// Record interner shared by the members in this process.
    store: Arc<dyn RecordInterner>,
    /// The CA's revocation lists (R18). No revoked member is in the roster, except possibly the
    /// local member.
    revoked: RevocationSet,
    /// Time at which each revocation was first applied locally.
    revoked_since: BTreeMap<MemberId, Mono>,
}

impl Membership {
    /// Creates an empty view. Ages are paused until [`Membership::end_joining`] is called.
    pub(crate) fn new(cluster: &ClusterParams, now: Mono) -> Self {
        let mut accusations = Accusations::default();
        accusations.pause_ages(now);

        Self {
            timing: Timing::new(cluster),
            paths: Paths::default(),
            clock_lead: Duration::ZERO,
            records: Records::new(cluster),
            accusations,
            tree: RecordTree::default(),
            changes: Changes::new(),
            store: Arc::new(NoInterning),
            revoked: RevocationSet::default(),
            revoked_since: BTreeMap::new(),
        }
    }

    /// Makes this view share records through `store`.
    fn sharing(self, store: Arc<dyn RecordInterner>) -> Self {
        Self { store, ..self }
    }

    /// Returns a copy for a member that starts from this view. Ages are paused until that member
    /// has joined.
    pub(crate) fn fork(&self, now: Mono) -> Self {
        let mut fork = self.clone();
        fork.accusations.pause_ages(now);
        fork
    }

    /// Borrows the accusations, together with the context that is needed to change them.
    fn accusations(&mut self, now: Mono) -> (&mut Accusations, Context<'_>) {
        let Self { timing, records, accusations, tree, changes, .. } = self;
        (accusations, Context { records, params: timing.params(), tree, changes, now })
    }

    // ---- accessors ----

    pub(crate) fn params(&self) -> &Params {
        self.timing.params()
    }

    /// Returns the gossip time, within which gossip from a correct member reaches all correct
    /// members.
    pub(crate) fn gossip_time(&self) -> Duration {
        self.params().gossip_time
    }

    /// Returns the gossip time multiplied by the slowdown (R25), for timers that batch work or give
    /// up on a peer.
    pub(crate) fn slow_gossip_time(&self) -> Duration {
        self.params().gossip_time * self.params().slowdown
    }

    /// Sets [`Params::slowdown`]. Returns `true` if it has changed.
    pub(crate) fn set_slowdown(&mut self, slowdown: u32) -> bool {
        self.timing.set_slowdown(slowdown)
    }

    pub(crate) fn paths(&self) -> &Paths {
        &self.paths
    }

    /// Returns the current delay of the path to a peer, which is normally zero (R25).
    pub(crate) fn path_delay(&self, peer: &MemberId, now: Mono) -> Duration {
        self.paths.delay(peer, now)
    }

    /// Adapts the delay of a path to an authentic response (R25). Returns `true` if the peer should
    /// be probed again.
    pub(crate) fn on_response(&mut self, peer: MemberId, response: Response, now: Mono) -> bool {
        self.paths.on_response(peer, response, self.timing.params(), now)
    }

    pub(crate) fn sweep_paths(&mut self, now: Mono) {
        self.paths.sweep(self.timing.params(), now);
    }

    /// Applies the CA's change to the parameters (R18).
    pub(crate) fn change_timing(&mut self, cluster: &ClusterParams, now: Mono) {
        self.timing.change(cluster, now);
        self.accusations.update_timers(self.timing.params());
    }

    /// Ends the transition period after [`Membership::change_timing`], once it has elapsed.
    pub(crate) fn settle_timing(&mut self, now: Mono) {
        if self.timing.settle(now) {
            self.accusations.update_timers(self.timing.params());
        }
    }

    /// Returns the number of members with a valid lease.
    pub(crate) fn len(&self) -> usize {
        self.records.roster().len()
    }

    /// Returns the approximate wire size of all members' records in bytes.
    pub(crate) fn wire_size(&self) -> u64 {
        self.records.roster().len() as u64 * 1024
    }

    /// Returns the number of members that have not left, including the local member.
    pub(crate) fn remaining(&self) -> usize {
        self.len() - self.records.departed()
    }

    /// Returns the number of members that are not skippable, including the local member.
    pub(crate) fn non_skippable(&self) -> usize {
        self.remaining() - self.timed_out().len()
    }

    pub(crate) fn ix(&self, id: &MemberId) -> Option<Ix> {
        self.records.roster().ix(id)
    }

    pub(crate) fn ix_by_prefix(&self, prefix: &IdPrefix) -> Option<Ix> {
        self.records.roster().by_prefix(prefix)
    }

    pub(crate) fn peer(&self, ix: Ix) -> &Peer {
        self.records.peer(ix)
    }

    pub(crate) fn by_id(&self, id: &MemberId) -> Option<&Peer> {
        self.records.roster().by_id(id)
    }

    pub(crate) fn id(&self, ix: Ix) -> MemberId {
        self.records.peer(ix).certificate.id
    }

    /// Returns all members, ordered by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&MemberId, Ix)> {
        self.records.roster().iter()
    }

    /// Returns `true` if the note is the will of a member that has not already left (R21).
    pub(crate) fn is_last_will(&self, note: &Note) -> bool {
        note.cause().is_some() && self.by_id(&note.id()).is_some_and(|peer| !peer.note.leaving())
    }

    // ---- rings ----

    /// Returns all predecessors of `of` on `ring`, skippable or not, closest first.
    pub(crate) fn predecessors(&self, ring: u8, of: &MemberId) -> impl Iterator<Item = Ix> {
        self.records.predecessors(ring, of)
    }

    /// Returns all successors of `of` on `ring`, skippable or not, closest first.
    pub(crate) fn successors(&self, ring: u8, of: &MemberId) -> impl Iterator<Item = Ix> {
        self.records.successors(ring, of)
    }

    /// Returns the closest predecessor of `of` on `ring` that is not skippable.
    pub(crate) fn predecessor(&self, ring: u8, of: &MemberId) -> Option<Ix> {
        self.predecessors(ring, of).find(|ix| !self.is_skippable(*ix))
    }

    /// Returns the closest successor of `of` on `ring` that is not skippable.
    pub(crate) fn successor(&self, ring: u8, of: &MemberId) -> Option<Ix> {
        self.successors(ring, of).find(|ix| !self.is_skippable(*ix))
    }

    /// Returns the [predecessor](Self::predecessor) of `of` on each ring, deduplicated and
    /// ordered by id.
    pub(crate) fn all_predecessors(&self, of: &MemberId) -> BTreeSet<MemberId> {
        let rings = 0..self.params().rings;
        rings.filter_map(|ring| self.predecessor(ring, of)).map(|ix| self.id(ix)).collect()
    }

    /// Returns the [predecessor](Self::predecessor) and successor of `of` on each ring, with
    /// duplicates.
    pub(crate) fn ring_neighbours(&self, of: &MemberId) -> Vec<MemberId> {
        (0..self.params().rings)
            .flat_map(|ring| [self.predecessor(ring, of), self.successor(ring, of)])
            .flatten()
            .map(|ix| self.id(ix))
            .collect()
    }

    /// Returns the members from which `of` may fetch the whole view once per hour (R8): its
    /// successors on the first rings, as many as a newcomer has contacts. An attacker
    /// cannot choose them, so at least one is very likely correct (R9).
    pub(crate) fn suppliers(&self, of: &MemberId) -> Vec<Ix> {
        let mut suppliers = Vec::new();
        for ix in (0..self.params().rings).filter_map(|ring| self.successor(ring, of)) {
            if !suppliers.contains(&ix) {
                suppliers.push(ix);
            }
            if suppliers.len() == self.params().contacts {
                break;
            }
        }
        suppliers
    }

    /// Returns `true` if the member was discovered recently, with a recent note, and after the
    /// local member `joined` (R8). It stays known for the lease of that note, so it cannot
    /// repeatedly become a newcomer.
    pub(crate) fn is_newcomer(&self, id: &MemberId, joined: Mono, now: Now) -> bool {
        self.by_id(id).is_some_and(|peer| {
            peer.known_since > joined
                && now.mono.since(peer.known_since) < NEWCOMER_TIME
                && now.wall.since(peer.note.issued()) < NEWCOMER_TIME + self.params().max_clock_skew
        })
    }

    /// Returns `true` if `a` is a closer predecessor of `of` on `ring` than `b`.
    pub(crate) fn is_closer(&self, ring: u8, of: &MemberId, a: &MemberId, b: &MemberId) -> bool {
        self.records.rings().is_closer(ring, of, a, b)
    }

    // ---- certificates and notes ----

    /// Inserts the local member's first note. Nothing is copied if a shared view already contains
    /// it.
    pub(crate) fn insert_self(&mut self, certificate: Certificate, note: Note, now: Now) -> Ix {
        let stored = self.records.roster().ix(&certificate.id);
        let is_same = |ix: &Ix| {
            let peer = self.records.peer(*ix);
            peer.note.hash() == note.hash() && peer.certificate.hash == certificate.hash
        };

        match stored.filter(is_same) {
            Some(ix) => ix,
            None => self.apply_note(Arc::new(certificate), Arc::new(note), now).0,
        }
    }

    /// Inserts a member's first records as if they had been received at `since`.
    fn insert_known(
        &mut self,
        certificate: Arc<Certificate>,
        note: Arc<Note>,
        now: Now,
        since: Mono,
    ) {
        let until = self.expiry(&certificate, &note, now);
        self.insert_newcomer(certificate, note, until, since);
    }

    /// Applies a verified certificate and note. The note must be newer than the stored one, or have
    /// the same epoch and a lower hash. Also returns whether it rebuts a valid accusation.
    pub(crate) fn apply_note(
        &mut self,
        certificate: Arc<Certificate>,
        note: Arc<Note>,
        now: Now,
    ) -> (Ix, bool) {
        let until = self.expiry(&certificate, &note, now);
        match self.records.roster().ix(&note.id()) {
            Some(ix) => {
                self.add_newcomers(now.mono);
                let has_rebutted = self.replace_note(ix, certificate, note, until, now.mono);
                (ix, has_rebutted)
            }
            None => (self.insert_newcomer(certificate, note, until, now.mono), false),
        }
    }

    /// Replaces a known member's certificate with a later one (R18).
    pub(crate) fn replace_certificate(&mut self, ix: Ix, certificate: Arc<Certificate>, now: Now) {
        self.add_newcomers(now.mono);
        let until = self.expiry(&certificate, &self.records.peer(ix).note, now);

        mark!(R18Renewed);
        self.set_certificate(ix, certificate, now.mono);
        self.records.set_expiry(ix, until);
        self.tree.invalidate(ix);
    }

    fn set_certificate(&mut self, ix: Ix, certificate: Arc<Certificate>, now: Mono) {
        let old = self.records.set_certificate(ix, certificate, now);

        let peer = self.records.peer(ix);
        if old.der() != peer.certificate.der() && old.grant() != peer.certificate.grant() {
            self.changes.notify(Notification::Updated { member: old.id, epoch: peer.note.epoch() });
        }
    }

    /// Marks certificates as issued by the former root, which is trusted until `until` (R18).
    /// Applies to every certificate if `affects_all` is set, and otherwise only to those already
    /// marked. Takes time linear in the number of members, but runs only once every few years.
    pub(crate) fn rotate_root(&mut self, until: Wall, affects_all: bool, now: Now) {
        self.add_newcomers(now.mono);

        let is_affected = |ix: &Ix| affects_all || self.peer(*ix).certificate.is_issued_by_former();
        let affected: Vec<Ix> = self.iter().map(|(_, ix)| ix).filter(is_affected).collect();

        for ix in affected {
            let peer = self.records.peer(ix);
            let certificate = Arc::new(peer.certificate.with_former_issuer(until));
            let expiry = self.expiry(&certificate, &peer.note, now);

            self.records.set_certificate(ix, certificate, now.mono);
            self.records.set_expiry(ix, expiry);
        }
    }

    fn insert_newcomer(
        &mut self,
        certificate: Arc<Certificate>,
        note: Arc<Note>,
        until: Mono,
        now: Mono,
    ) -> Ix {
        let ix = self.records.insert(certificate, note, until, now);
        self.changes.mark_all_changed(); // the newcomer will change the rings
        self.tree.invalidate(ix);
        self.changes.mark_unreviewed(ix, None);
        ix
    }

    /// Adds the newcomers to the rings in one batch, so that a page of records costs only one merge
    /// per ring. Must be called before any ring query.
    pub(crate) fn add_newcomers(&mut self, now: Mono) {
        if self.records.has_newcomers() {
            let newcomers = self.records.add_newcomers();
            let (accusations, mut ctx) = self.accusations(now);
            accusations.on_newcomers(&newcomers, &mut ctx);
        }
    }

    /// Replaces a known member's note. Returns `true` if that rebuts a valid accusation in time.
    fn replace_note(
        &mut self,
        ix: Ix,
        certificate: Arc<Certificate>,
        note: Arc<Note>,
        until: Mono,
        now: Mono,
    ) -> bool {
        let previous = self.records.peer(ix);
        let is_newer = note.epoch() > previous.note.epoch();
        let is_leaving = note.leaving();
        let was_skippable = self.is_skippable(ix);
        let keeps_status = if is_leaving { previous.has_left } else { !was_skippable };
        let since = if keeps_status { previous.since } else { now };

        self.changes.mark_unreviewed(ix, Some(&previous.note));
        self.changes.mark_changed(ix); // the mask determines the member's monitors
        self.tree.invalidate(ix);

        self.records.set_note(ix, note, now);
        self.records.set_expiry(ix, until);
        self.set_certificate(ix, certificate, now);

        // Any note restarts the ages of the accusations that skip its owner (R5). To that end, the
        // owner first counts as present, even if it is leaving.
        let has_left = false;
        self.records.set_left(ix, has_left, since);
        let (accusations, mut ctx) = self.accusations(now);
        let former = accusations.on_present(ix, was_skippable, &mut ctx);
        let was_accused = former.as_ref().is_some_and(Suspicion::is_valid);

        // A note with the same epoch rebuts nothing, although its mask may exclude accusations.
        let kept = former.filter(|_| !is_newer && !is_leaving);
        self.records.set_left(ix, is_leaving, since);
        let (accusations, mut ctx) = self.accusations(now);
        accusations.on_note(ix, kept, &mut ctx);

        is_newer && was_accused && !was_skippable && !is_leaving
    }

    // ---- leases and revocation ----

    /// Reports a note that has the same epoch as the stored one but different content (R24). This
    /// does not prove malice. All members keep the note with the lower hash. Returns `false` if
    /// `note` loses.
    pub(crate) fn resolve_equivocation(&mut self, note: &Note) -> bool {
        let member = note.id();
        let epoch = note.epoch();
        let stored_hash = match self.by_id(&member) {
            Some(peer) if peer.note.epoch() == epoch => *peer.note.hash(),
            _ => return true,
        };

        mark!(R24Equivocation);
        self.changes.notify(Notification::Equivocation { member, epoch });
        *note.hash() <= stored_hash
    }

    /// Returns `true` if the member is revoked, in which case all its records are ignored (R18).
    pub(crate) fn ignores(&self, id: &MemberId) -> bool {
        self.is_revoked(id)
    }

    /// Returns the digest of the view, which covers the records and the revocation list.
    pub(crate) fn digest(&mut self) -> Hash {
        let root = self.rehash();
        if self.revoked.lists().next().is_none() {
            return root;
        }

        let mut parts: Vec<&[u8]> = alloc::vec![&root[..]];
        parts.extend(self.revoked.lists().map(|list| &list.hash()[..]));
        crypto::hash(HASH_VIEW, &parts)
    }

    /// Returns the digest of the records only.
    pub(crate) fn tree_root(&mut self) -> ShortHash {
        self.rehash().into()
    }

    /// Responds to a hash tree query.
    pub(crate) fn respond(&mut self, request: &SyncRequest) -> SyncResponse {
        self.rehash();
        sync::respond(self.tree.trie(), self.records.roster(), request)
    }

    /// Compares a peer's hash tree nodes with the local tree.
    pub(crate) fn compare(&mut self, response: &SyncResponse) -> Differences {
        self.rehash();
        sync::compare(self.tree.trie(), self.records.roster(), response)
    }

    /// Rehashes the changed leaves and their ancestors. Returns the root hash.
    fn rehash(&mut self) -> Hash {
        let leaves = self.tree.stale().map(|ix| (ix, self.leaf_hash(ix))).collect();
        self.tree.update(leaves, self.records.roster(), &*self.store)
    }

    /// Returns the hash of a member's records, as stored in the hash tree after
    /// [`Membership::rehash`].
    pub(crate) fn leaf(&self, ix: Ix) -> Hash {
        let leaf = self.tree.leaf(ix, self.records.roster());
        debug_assert!(
            leaf.is_none_or(|leaf| leaf == self.leaf_hash(ix)),
            "leaf changed without being marked stale"
        );
        leaf.unwrap_or_else(|| self.leaf_hash(ix))
    }

    /// Hashes a member's certificate, note and valid accusations. Ages are not included.
    fn leaf_hash(&self, ix: Ix) -> Hash {
        let peer = self.records.peer(ix);
        let mut parts: Vec<&[u8]> =
            alloc::vec![&peer.certificate.id.0, &peer.certificate.hash, peer.note.hash()];

        parts.extend(self.synced_accusations(ix).map(|accusation| &accusation.hash()[..]));
        crypto::hash(HASH_LEAF, &parts)
    }

    /// Returns the changes that other components have yet to react to.
    pub(crate) fn changes(&mut self) -> &mut Changes {
        &mut self.changes
    }

    /// Checks this component's invariants in debug builds. Call it at the end of a turn.
    ///
    /// The rings, the expiry timers and the hash tree cover the members in the roster. No
    /// accusation is waiting to be re-evaluated, and exactly the suspects have a rebuttal timer.
    /// Takes time linear in the accusations against suspects, and compares only sizes for all other
    /// members. The validity of accusations is checked whenever they change, in
    /// `accusations::oracle`.
    pub(crate) fn assert_invariants(&self) {
        self.records.assert_invariants();
        self.tree.assert_invariants(self.records.roster());
        self.accusations.assert_invariants(&self.records);

        debug_assert!(
            self.params().rebuttal_timeout >= self.gossip_time() * 2,
            "the rebuttal timeout must cover the gossip of an accusation and of its rebuttal (R5)"
        );
    }
}
