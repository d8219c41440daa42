//! Membership state: the records stored in this view and everything derived from them.
//!
//! All changes go through [`Membership`]. [`verdict`] decides which accusations are valid (R1, R2),
//! [`ages`] decides when they make a member skippable (R4), and [`support`] decides which skippable members
//! stay skippable (R2, R6). In debug builds, [`oracle`] checks the result against a full recomputation.

mod ages;
mod changes;
mod digest;
mod expiry;
#[cfg(test)]
pub(crate) mod fixture;
mod joining;
mod oracle;
mod roster;
pub(crate) mod shared;
mod sorted;
mod support;
#[cfg(test)]
mod tests;
mod verdict;

pub(crate) use changes::{Changes, Touched};
pub(crate) use roster::{Ix, Peer, Roster, Slot, Status, Suspicion};
pub(crate) use sorted::Sorted;
pub(crate) use verdict::AccusationCheck;

use self::{
    digest::RecordTree,
    shared::{NoInterning, RecordInterner},
};
use crate::{
    MemberId, Mono, Now, Wall,
    api::action::Notification,
    certificate::Certificate,
    codes::{HASH_LEAF, HASH_VIEW},
    crypto::{self, Hash, ShortHash},
    limits::NEWCOMER_TIME,
    merkle::walk::{self, Differences, WalkRequest, WalkResponse},
    params::{NetworkParams, Params},
    records::{mask::Mask, note::Note, revocation::Revocations, revocation_set::RevocationSet},
    rings::Rings,
    types::id::IdPrefix,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    vec::Vec,
};
use core::time::Duration;

/// The stored records and all state derived from them. Clones share the roster, rings and hash tree
/// copy-on-write.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    params: Params,
    /// Parameters that apply after a patience change, and the time at which they take effect (R14).
    pending_params: Option<(Mono, Params)>,
    roster: Roster,
    rings: Rings,
    tree: RecordTree,
    /// Record interner shared by the members in this process.
    store: Arc<dyn RecordInterner>,
    /// The CA's revocation lists (R14). No listed member is in the roster, except possibly the
    /// local member.
    revoked: RevocationSet,
    /// Time at which each revocation was first applied locally.
    revoked_since: BTreeMap<MemberId, Mono>,
    suspicions: BTreeMap<Ix, Suspicion>,
    /// Rings on which an accusation may skip a member. On all other rings, validity does not depend
    /// on which members are live.
    spanned: Mask,
    /// Live members with a valid accusation. Derived from `suspicions` and cached because it is
    /// read often.
    suspects: BTreeSet<Ix>,
    /// Members against which an accusation has timed out, with the time of the timeout.
    timed_out: BTreeMap<Ix, Mono>,
    /// Expiry time of each member's lease or certificate.
    expiries: Sorted<(Mono, Ix)>,
    /// Times at which suspected members become skippable.
    timers: BTreeSet<(Mono, Ix)>,
    /// New members waiting to be added to the rings in one batch.
    newcomers: Vec<Ix>,
    /// Members whose accusations must be re-evaluated.
    unjudged: BTreeSet<Ix>,
    /// Highest rank assigned so far (R2, see [`support`]).
    rank: u64,
    /// Whether a member that is skippable may have lost its support (R2).
    support_lost: bool,
    /// Time since which accusation ages have been paused (R4).
    paused_since: Option<Mono>,
    /// Whether the local member is joining, in which case accusations that skip live members are
    /// parked too (see [`joining`]).
    is_joining: bool,
    live: usize,
    /// Remaining budget for [`oracle`] checks in debug builds.
    oracle_credit: usize,
    changes: Changes,
}

impl Membership {
    /// Creates an empty view. Ages are paused until [`Membership::resume_ages`] is called.
    pub(crate) fn new(network: &NetworkParams, now: Mono) -> Self {
        Self {
            params: Params::derive(network),
            pending_params: None,
            roster: Roster::default(),
            rings: Rings::new(network.id, network.rings),
            tree: RecordTree::default(),
            store: Arc::new(NoInterning),
            revoked: RevocationSet::default(),
            revoked_since: BTreeMap::new(),
            suspicions: BTreeMap::new(),
            spanned: Mask::default(),
            suspects: BTreeSet::new(),
            timed_out: BTreeMap::new(),
            expiries: Sorted::default(),
            timers: BTreeSet::new(),
            newcomers: Vec::new(),
            unjudged: BTreeSet::new(),
            rank: 0,
            support_lost: false,
            paused_since: paused_at(now),
            is_joining: false,
            live: 0,
            oracle_credit: 0,
            changes: Changes::new(),
        }
    }

    /// Makes this view share records through `store`.
    fn sharing(self, store: Arc<dyn RecordInterner>) -> Self {
        Self { store, ..self }
    }

    /// Returns a copy for a member that starts from this view. Ages are paused until that member
    /// has joined.
    pub(crate) fn fork(&self, now: Mono) -> Self {
        Self { paused_since: paused_at(now), ..self.clone() }
    }

    // ---- accessors ----

    pub(crate) fn params(&self) -> &Params {
        &self.params
    }

    /// Returns Δ, the time within which a message from a correct member reaches all correct
    /// members.
    pub(crate) fn delta(&self) -> Duration {
        self.params.delta
    }

    /// Returns Δ for timers that batch work or give up on a peer, which follow the slowdown (R34).
    pub(crate) fn slow_delta(&self) -> Duration {
        self.params.delta * self.params.slowdown
    }

    /// Sets [`Params::slowdown`]. Returns `true` if it has changed.
    pub(crate) fn set_slowdown(&mut self, slowdown: u32) -> bool {
        core::mem::replace(&mut self.params.slowdown, slowdown) != slowdown
    }

    #[cfg(ifrit_bug)]
    pub(crate) fn set_delta(&mut self, delta: Duration) {
        self.params.delta = delta;
        self.params.rebuttal_timeout = delta * 2;
    }

    /// Returns the number of members with a valid lease.
    pub(crate) fn len(&self) -> usize {
        self.roster.len()
    }

    /// Returns the approximate wire size of all members' records in bytes.
    pub(crate) fn wire_size(&self) -> u64 {
        self.roster.len() as u64 * 1024
    }

    /// Returns the assumed maximum number of Byzantine live members, which is at least one.
    pub(crate) fn byzantine_max(&self) -> u64 {
        (self.live as u64 * u64::from(self.params.byzantine_ppm) / 1_000_000).max(1)
    }

    pub(crate) fn live(&self) -> usize {
        self.live
    }

    pub(crate) fn ix(&self, id: &MemberId) -> Option<Ix> {
        self.roster.ix(id)
    }

    pub(crate) fn ix_by_prefix(&self, prefix: &IdPrefix) -> Option<Ix> {
        self.roster.by_prefix(prefix)
    }

    pub(crate) fn peer(&self, ix: Ix) -> &Peer {
        &self.roster[ix]
    }

    pub(crate) fn by_id(&self, id: &MemberId) -> Option<&Peer> {
        self.roster.by_id(id)
    }

    pub(crate) fn id(&self, ix: Ix) -> MemberId {
        self.roster[ix].certificate.id
    }

    /// Returns all members, ordered by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&MemberId, Ix)> {
        self.roster.iter()
    }

    /// Returns `true` if the member is not skippable: it has not left, and no accusation against it has timed out. A suspected
    /// member is live until its timer fires.
    pub(crate) fn is_live(&self, ix: Ix) -> bool {
        self.status(ix).is_live()
    }

    pub(crate) fn is_timed_out(&self, id: &MemberId) -> bool {
        !self.timed_out.is_empty() && self.ix(id).is_some_and(|ix| self.timed_out.contains_key(&ix))
    }

    pub(crate) fn status(&self, ix: Ix) -> Status {
        if self.timed_out.contains_key(&ix) { Status::TimedOut } else { self.roster[ix].declared }
    }

    /// Returns the time at which the member entered its current status.
    pub(crate) fn status_since(&self, ix: Ix) -> Mono {
        self.timed_out.get(&ix).copied().unwrap_or_else(|| self.roster[ix].since)
    }

    pub(crate) fn timed_out(&self) -> impl ExactSizeIterator<Item = Ix> + '_ {
        self.timed_out.keys().copied()
    }

    /// Returns `true` if the note is the will of a member that has not already left (R25).
    pub(crate) fn is_last_will(&self, note: &Note) -> bool {
        note.cause().is_some() && self.by_id(&note.id()).is_some_and(|peer| !peer.note.leaving())
    }

    // ---- rings ----

    /// Returns all predecessors of `of` on `ring`, live or not, closest first.
    pub(crate) fn predecessors(&self, ring: u8, of: &MemberId) -> impl Iterator<Item = Ix> {
        self.rings.predecessors(&self.roster, ring, of)
    }

    /// Returns all successors of `of` on `ring`, live or not, closest first.
    pub(crate) fn successors(&self, ring: u8, of: &MemberId) -> impl Iterator<Item = Ix> {
        self.rings.successors(&self.roster, ring, of)
    }

    /// Returns the closest live predecessor of `of` on `ring`.
    pub(crate) fn predecessor(&self, ring: u8, of: &MemberId) -> Option<Ix> {
        self.predecessors(ring, of).find(|ix| self.is_live(*ix))
    }

    /// Returns the closest live predecessor of `of` on each ring, deduplicated and ordered by id.
    pub(crate) fn all_predecessors(&self, of: &MemberId) -> BTreeSet<MemberId> {
        let rings = 0..self.params.rings;
        rings.filter_map(|ring| self.predecessor(ring, of)).map(|ix| self.id(ix)).collect()
    }

    /// Returns the closest live predecessor and successor of `of` on each ring, with duplicates.
    pub(crate) fn ring_neighbours(&self, of: &MemberId) -> Vec<MemberId> {
        let successor = |ring| self.successors(ring, of).find(|ix| self.is_live(*ix));
        let both =
            (0..self.params.rings).flat_map(|ring| [self.predecessor(ring, of), successor(ring)]);
        both.flatten().map(|ix| self.id(ix)).collect()
    }

    /// Returns the members from which `of` may fetch the whole view once per hour (R13): its
    /// closest live successors on the first rings, as many as a newcomer has contacts. An attacker
    /// cannot choose them, so at least one is very likely correct (R16).
    pub(crate) fn suppliers(&self, of: &MemberId) -> Vec<Ix> {
        let mut suppliers = Vec::new();
        let successor = |ring| self.successors(ring, of).find(|ix| self.is_live(*ix));
        for ix in (0..self.params.rings).filter_map(successor) {
            if !suppliers.contains(&ix) {
                suppliers.push(ix);
            }
            if suppliers.len() == self.params.contacts {
                break;
            }
        }
        suppliers
    }

    /// Returns `true` if the member was discovered recently, with a recent note, and after the
    /// local member `joined` (R13). It stays known for the lease of that note, so it cannot
    /// repeatedly become a newcomer.
    pub(crate) fn is_newcomer(&self, id: &MemberId, joined: Mono, now: Now) -> bool {
        self.by_id(id).is_some_and(|peer| {
            peer.known_since > joined
                && now.mono.since(peer.known_since) < NEWCOMER_TIME
                && now.wall.since(peer.note.issued()) < NEWCOMER_TIME + self.params.max_clock_skew
        })
    }

    /// Returns `true` if `a` is a closer predecessor of `of` on `ring` than `b`.
    pub(crate) fn is_closer(&self, ring: u8, of: &MemberId, a: &MemberId, b: &MemberId) -> bool {
        self.rings.is_closer(ring, of, a, b)
    }

    // ---- certificates and notes ----

    /// Inserts the local member's first note. Nothing is copied if a shared view already contains
    /// it.
    pub(crate) fn insert_self(&mut self, certificate: Certificate, note: Note, now: Now) -> Ix {
        let stored = self.roster.ix(&certificate.id);
        let same = |ix: &Ix| {
            let peer = &self.roster[*ix];
            peer.note.hash() == note.hash() && peer.certificate.hash == certificate.hash
        };
        match stored.filter(same) {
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
        match self.roster.ix(&note.id()) {
            Some(ix) => {
                self.add_newcomers(now.mono);
                (ix, self.replace_note(ix, certificate, note, until, now.mono))
            }
            None => (self.insert_newcomer(certificate, note, until, now.mono), false),
        }
    }

    /// Replaces a known member's certificate with a later one (R14).
    pub(crate) fn replace_certificate(&mut self, ix: Ix, certificate: Arc<Certificate>, now: Now) {
        self.add_newcomers(now.mono);
        let until = self.expiry(&certificate, &self.roster[ix].note.clone(), now);
        mark!(R14Renewed);
        self.set_certificate(ix, certificate, now.mono);
        self.set_expiry(ix, until);
        self.tree.invalidate(ix);
    }

    fn set_certificate(&mut self, ix: Ix, certificate: Arc<Certificate>, now: Mono) {
        let peer = &mut self.roster[ix];
        let old = core::mem::replace(&mut peer.certificate, certificate);
        if old.der() == peer.certificate.der() {
            return;
        }
        peer.certificate_since = now;
        peer.renewed = true;
        if old.grant() != peer.certificate.grant() {
            let (member, epoch) = (old.id, peer.note.epoch());
            self.changes.notify(Notification::Updated { member, epoch });
        }
    }

    /// Marks certificates as issued by the former root, which is trusted until `until` (R14).
    /// Applies to every certificate if `all` is set, and otherwise only to those already marked.
    /// O(N), but runs only once every few years.
    pub(crate) fn rotate_root(&mut self, until: Wall, all: bool, now: Now) {
        self.add_newcomers(now.mono);
        let is_affected = |ix: &Ix| all || self.roster[*ix].certificate.is_issued_by_former();
        let all: Vec<Ix> = self.roster.iter().map(|(_, ix)| ix).filter(is_affected).collect();
        for ix in all {
            let certificate = Arc::new(self.roster[ix].certificate.with_former_issuer(until));
            let until = self.expiry(&certificate, &self.roster[ix].note.clone(), now);
            self.roster[ix].certificate = certificate;
            self.set_expiry(ix, until);
        }
    }

    fn insert_newcomer(
        &mut self,
        certificate: Arc<Certificate>,
        note: Arc<Note>,
        until: Mono,
        now: Mono,
    ) -> Ix {
        let status = Status::from_note(&note);
        let ix = self.roster.insert(Peer {
            certificate,
            note,
            declared: status,
            since: now,
            until,
            known_since: now,
            note_since: now,
            certificate_since: now,
            renewed: false,
        });
        self.newcomers.push(ix);
        self.expiries.insert((until, ix));
        self.live += usize::from(status.is_live());
        self.changes.mark_all_changed(); // the newcomer will change the rings
        self.tree.invalidate(ix);
        self.changes.mark_unreviewed(ix, None);
        ix
    }

    /// Adds the newcomers to the rings in one batch, so that a page of records costs only one merge
    /// per ring. Must be called before any ring query.
    pub(crate) fn add_newcomers(&mut self, now: Mono) {
        if self.newcomers.is_empty() {
            return;
        }
        let newcomers = core::mem::take(&mut self.newcomers);
        self.rings.insert_batch(&self.roster, &newcomers);
        // The newcomers may now lie between accusers and their accused.
        for ix in newcomers {
            self.invalidate_on(Mask::all(self.params.rings), ix);
        }
        self.judge_pending(now);
    }

    fn replace_note(
        &mut self,
        ix: Ix,
        certificate: Arc<Certificate>,
        note: Arc<Note>,
        until: Mono,
        now: Mono,
    ) -> bool {
        let (was, since) = (self.status(ix), self.status_since(ix));
        self.mark_unreviewed(ix);
        let peer = &mut self.roster[ix];
        let newer = note.epoch() > peer.note.epoch();
        let status = Status::from_note(&note);
        peer.note = note;
        peer.note_since = now;
        self.set_certificate(ix, certificate, now);
        self.set_expiry(ix, until);
        // A newer note rebuts all accusations for older epochs.
        let rebutted = self.end_suspicion(ix);
        let accused = newer && rebutted.as_ref().is_some_and(Suspicion::is_valid);
        // R4: a new note restarts the age of every accusation that skips its owner. To achieve
        // this, treat the member as live for a moment, which invalidates those accusations. If the
        // new note declares it not live, they become valid again below.
        let interim = Status::Live;
        planted!(AgesStand => let interim = status);
        self.set_status(ix, interim, now);
        self.judge_pending(now);
        self.set_status(ix, status, now);
        if was == status {
            self.roster[ix].since = since;
        }
        if !newer
            && status.is_live()
            && let Some(suspicion) = rebutted
        {
            // The epoch is unchanged, so the accusations still apply unless the new mask excludes
            // them.
            self.suspicions.insert(ix, suspicion.restarted());
        }
        self.unjudged.insert(ix);
        self.changes.mark_changed(ix); // the mask determines the member's monitors
        self.tree.invalidate(ix);
        self.judge_pending(now);
        accused && was.is_live() && status.is_live()
    }

    /// Sets a member's status. Call [`Membership::judge_pending`] afterwards to re-evaluate
    /// dependent accusations.
    fn set_status(&mut self, ix: Ix, status: Status, now: Mono) {
        let was = self.status(ix);
        if was == status {
            return;
        }
        let (was_live, is_live) = (was.is_live(), status.is_live());
        self.changes.mark_changed(ix);
        if status == Status::TimedOut {
            self.timed_out.insert(ix, now);
        } else {
            self.timed_out.remove(&ix);
            let peer = &mut self.roster[ix];
            peer.declared = status;
            peer.since = now;
        }
        if !is_live {
            self.suspects.remove(&ix);
        }
        if was_live != is_live {
            self.live = if is_live { self.live + 1 } else { self.live - 1 };
            self.invalidate_dependents(ix);
        }
    }

    // ---- leases and revocation ----

    /// Reports a note that has the same epoch as the stored one but different content (R12). This
    /// does not prove malice. All members keep the note with the lower hash. Returns `false` if
    /// `note` loses.
    pub(crate) fn resolve_equivocation(&mut self, note: &Note) -> bool {
        let (member, epoch) = (note.id(), note.epoch());
        let stored =
            self.by_id(&member).map(|peer| &peer.note).filter(|stored| stored.epoch() == epoch);
        let Some(stored_hash) = stored.map(|stored| *stored.hash()) else { return true };
        mark!(R12Equivocation);
        self.changes.notify(Notification::Equivocation { member, epoch });
        *note.hash() <= stored_hash
    }

    /// Returns `true` if the member is revoked, in which case all its records are ignored (R14).
    pub(crate) fn ignores(&self, id: &MemberId) -> bool {
        planted!(RevokedHeard => return false);
        self.is_revoked(id)
    }

    /// Returns the digest of the view, which covers the records and the revocation list.
    pub(crate) fn digest(&mut self) -> Hash {
        let root = self.rehash();
        if self.revoked.lists().next().is_none() {
            return root;
        }
        let lists = self.revoked.lists().map(|list| &list.hash()[..]);
        crypto::hash(HASH_VIEW, &[&root[..]].into_iter().chain(lists).collect::<Vec<_>>())
    }

    /// Returns the digest of the records only.
    pub(crate) fn tree_root(&mut self) -> ShortHash {
        self.rehash().into()
    }

    /// Responds to a hash tree query.
    pub(crate) fn respond(&mut self, request: &WalkRequest) -> WalkResponse {
        self.rehash();
        walk::respond(self.tree.trie(), &self.roster, request)
    }

    /// Compares a peer's hash tree nodes with the local tree.
    pub(crate) fn compare(&mut self, response: &WalkResponse) -> Differences {
        self.rehash();
        walk::compare(self.tree.trie(), &self.roster, response)
    }

    /// Rehashes the changed leaves and their ancestors. Returns the root hash.
    fn rehash(&mut self) -> Hash {
        let leaves = self.tree.stale().map(|ix| (ix, self.leaf_hash(ix))).collect();
        self.tree.update(leaves, &self.roster, &*self.store)
    }

    /// Returns the hash of a member's records, as stored in the hash tree after
    /// [`Membership::rehash`].
    pub(crate) fn leaf(&self, ix: Ix) -> Hash {
        let leaf = self.tree.leaf(ix, &self.roster);
        debug_assert!(
            leaf.is_none_or(|leaf| leaf == self.leaf_hash(ix)),
            "leaf changed without being marked stale"
        );
        leaf.unwrap_or_else(|| self.leaf_hash(ix))
    }

    /// Hashes a member's certificate, note and valid accusations. Ages are not included.
    fn leaf_hash(&self, ix: Ix) -> Hash {
        let peer = &self.roster[ix];
        let mut parts: Vec<&[u8]> =
            alloc::vec![&peer.certificate.id.0, &peer.certificate.hash, peer.note.hash()];
        planted!(EmptyLeaf => return crypto::hash(HASH_LEAF, &parts));
        parts.extend(self.valid_accusations(ix).map(|accusation| &accusation.hash()[..]));
        crypto::hash(HASH_LEAF, &parts)
    }

    fn mark_unreviewed(&mut self, ix: Ix) {
        self.changes.mark_unreviewed(ix, Some(&self.roster[ix].note));
    }

    /// Returns the changes that other components have yet to react to.
    pub(crate) fn changes(&mut self) -> &mut Changes {
        &mut self.changes
    }
}

/// Returns the initial pause time. Ages start paused because a member that has not joined may miss
/// a rebuttal.
fn paused_at(now: Mono) -> Option<Mono> {
    planted!(AgesBeforeJoin => return None);
    Some(now)
}
