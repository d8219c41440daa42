//! Who is a member, and who is down: the records that this view holds, and everything that follows from them.
//!
//! Every change goes through [`Membership`]. [`verdict`] decides which accusations are valid (R1, R2), [`ages`] when
//! they put a member down (R4), and [`support`] which members that are down stay down (R2, R6). In debug builds,
//! [`oracle`] compares the result with a computation from scratch.

mod ages;
#[cfg(test)]
pub(crate) mod fixture;
mod joining;
mod oracle;
mod roster;
pub mod shared;
mod sorted;
mod support;
#[cfg(test)]
mod tests;
mod touched;
mod verdict;

pub(crate) use roster::{Ix, Peer, Roster, Slot, Standing, Suspicion};
pub(crate) use sorted::Sorted;
pub(crate) use touched::Touched;
pub(crate) use verdict::AccusationCheck;

use self::shared::{NoInterning, RecordInterner};
use crate::{
    api::action::Notification,
    crypto::{self, Hash, ShortHash},
    id::{IdPrefix, MemberId},
    limits::{BULK, NEWCOMER_TIME, OUTAGE_SHARE},
    merkle::{
        Trie,
        walk::{self, Ask, Differences, Tell},
    },
    params::{NetworkParams, Params},
    records::{
        accusation::Accusation,
        certificate::Certificate,
        mask::Mask,
        note::Note,
        revocation::{ListVersion, Revocations},
    },
    rings::Rings,
    tags::{HASH_LEAF, HASH_VIEW},
    time::{Mono, Now, Wall},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    vec::Vec,
};
use core::time::Duration;

/// The records held, and everything that follows from them. A clone shares members, rings and hash tree until one
/// changes.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    params: Params,
    /// R14: the parameters after a change of the patience, and from when on they are valid.
    settles: Option<(Mono, Params)>,
    roster: Roster,
    rings: Rings,
    tree: Trie,
    /// What members of this process share.
    store: Arc<dyn RecordInterner>,
    /// The CA's latest revocation list (R14). None of its members is in the roster, except this member itself.
    revoked: Option<Arc<Revocations>>,
    /// When each of them was first revoked here.
    revoked_since: BTreeMap<MemberId, Mono>,
    suspicions: BTreeMap<Ix, Suspicion>,
    /// The rings on which an accusation may be over somebody. On the others, none depends on who is live.
    spanned: Mask,
    /// Live members with a valid accusation. They follow from `suspicions`, and are read often.
    suspects: BTreeSet<Ix>,
    /// Members that are down, and since when.
    downs: BTreeMap<Ix, Mono>,
    /// Those of them that went down within the last detection bound, by time.
    recent_downs: BTreeSet<(Mono, Ix)>,
    /// When members were last accused or not live (R3).
    doubts: BTreeMap<Ix, Mono>,
    /// When lease or certificate of each member ends.
    expiries: Sorted<(Mono, Ix)>,
    /// When a suspected member goes down, or the quarantine of one that is down ends.
    timers: BTreeSet<(Mono, Ix)>,
    /// New members that are not on the rings yet: they are added as one batch.
    newcomers: Vec<Ix>,
    /// Members whose accusations must be judged again.
    unjudged: BTreeSet<Ix>,
    /// Members that have or lost a valid accusation since [`Membership::take_notifications`].
    rejudged: BTreeSet<Ix>,
    /// Members whose leaf in the hash tree is outdated. Each is hashed once per turn.
    stale_leaves: BTreeSet<Ix>,
    /// The highest rank so far (R2, see [`support`]).
    rank: u64,
    /// Whether a member that is down may have lost its support (R2).
    support_lost: bool,
    /// Since when the ages of accusations are paused (R4).
    paused_since: Option<Mono>,
    /// When a member that was down was last reached (R6).
    reconnected: Option<Mono>,
    /// When a member that was down last signed a note, and since when it or another recent one had been down (R6).
    returned: Option<(Mono, Mono)>,
    /// Whether accusations are parked even if live members are between (see [`joining`]).
    is_joining: bool,
    live: usize,
    /// What debug builds may spend on [`oracle`].
    oracle_credit: usize,
    /// Members whose note, standing or accusations changed since [`Membership::take_changes`].
    changes: Option<Touched>,
    notifications: Vec<Notification>,
    /// First valid and first parked accusations, to be pushed (R7).
    pushes: Vec<Arc<Accusation>>,
}

/// What a new note changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Adopted {
    /// The member was unknown or not live, and is live now.
    Up,
    /// It ended valid accusations.
    Rebutted,
    /// Neither: its standing is the same, or it is no longer live.
    Updated,
}

impl Membership {
    /// An empty view. Ages are paused until [`Membership::resume_ages`].
    pub(crate) fn new(network: &NetworkParams, now: Mono) -> Self {
        Self {
            params: Params::derive(network),
            settles: None,
            roster: Roster::default(),
            rings: Rings::new(network.id, network.rings),
            tree: Trie::default(),
            store: Arc::new(NoInterning),
            revoked: None,
            revoked_since: BTreeMap::new(),
            suspicions: BTreeMap::new(),
            spanned: Mask::default(),
            suspects: BTreeSet::new(),
            downs: BTreeMap::new(),
            recent_downs: BTreeSet::new(),
            doubts: BTreeMap::new(),
            expiries: Sorted::default(),
            timers: BTreeSet::new(),
            newcomers: Vec::new(),
            unjudged: BTreeSet::new(),
            rejudged: BTreeSet::new(),
            stale_leaves: BTreeSet::new(),
            rank: 0,
            support_lost: false,
            paused_since: paused_at(now),
            reconnected: None,
            returned: None,
            is_joining: false,
            live: 0,
            oracle_credit: 0,
            changes: Some(Touched::all()),
            notifications: Vec::new(),
            pushes: Vec::new(),
        }
    }

    /// The same view, for members that share what they can through `store`.
    fn sharing(self, store: Arc<dyn RecordInterner>) -> Self {
        Self { store, ..self }
    }

    /// A copy for a member that starts from this view now. Ages are paused until it has joined.
    pub(crate) fn fork(&self, now: Mono) -> Self {
        Self { paused_since: paused_at(now), ..self.clone() }
    }

    // ---- what is held ---------------------------------------------------------------------------------------------

    pub(crate) fn params(&self) -> &Params {
        &self.params
    }

    /// Δ: the time within which a message of a correct member reaches all correct members.
    pub(crate) fn delta(&self) -> Duration {
        self.params.delta
    }

    #[cfg(ifrit_bug)]
    pub(crate) fn set_delta(&mut self, delta: Duration) {
        (self.params.delta, self.params.answer_time) = (delta, delta * 2);
    }

    /// The number of members with a valid lease.
    pub(crate) fn len(&self) -> usize {
        self.roster.len()
    }

    /// About how many bytes their records take on the wire.
    pub(crate) fn wire_size(&self) -> u64 {
        self.roster.len() as u64 * 1024
    }

    /// How many of the live members may lie; at least one.
    pub(crate) fn liars(&self) -> u64 {
        (self.live as u64 * u64::from(self.params.byzantine_ppm) / 1_000_000).max(1)
    }

    /// How many of them are live.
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

    /// All members, by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&MemberId, Ix)> {
        self.roster.iter()
    }

    /// Whether it is neither down nor degraded, and has not left. A suspected member is live until its timer fires.
    pub(crate) fn is_live(&self, ix: Ix) -> bool {
        self.standing(ix).is_live()
    }

    pub(crate) fn is_down(&self, id: &MemberId) -> bool {
        !self.downs.is_empty() && self.ix(id).is_some_and(|ix| self.downs.contains_key(&ix))
    }

    pub(crate) fn standing(&self, ix: Ix) -> Standing {
        if self.downs.contains_key(&ix) { Standing::Down } else { self.roster[ix].declared }
    }

    /// When this standing began.
    pub(crate) fn standing_since(&self, ix: Ix) -> Mono {
        self.downs.get(&ix).copied().unwrap_or_else(|| self.roster[ix].since)
    }

    /// Members that are down.
    pub(crate) fn down(&self) -> impl ExactSizeIterator<Item = Ix> + '_ {
        self.downs.keys().copied()
    }

    /// R6: whether more members have just gone down than [`BULK`], and more than one in [`OUTAGE_SHARE`]: then this member is
    /// probably cut off itself. One accusation keeps each of them down. More would be useless when the network is
    /// back.
    pub(crate) fn is_outage(&self) -> bool {
        let recent = self.recent_downs.len();
        recent > BULK && recent * OUTAGE_SHARE > self.live + recent
    }

    /// R6: members that have been down for a detection bound no longer count for an outage.
    pub(crate) fn sweep(&mut self, now: Mono) {
        let was_outage = self.is_outage();
        self.recent_downs = self.recent_downs.split_off(&(now - self.params.detection, 0));
        if was_outage && !self.is_outage() {
            self.mark_self_changed();
        }
        self.settle_patience(now);
    }

    fn remove_down(&mut self, ix: Ix) {
        if let Some(since) = self.downs.remove(&ix) {
            self.recent_downs.remove(&(since, ix));
        }
    }

    /// R25: whether a note is the will of a member that has not said goodbye otherwise.
    pub(crate) fn is_last_will(&self, note: &Note) -> bool {
        note.cause().is_some() && self.by_id(&note.id()).is_some_and(|peer| !peer.note.leaving())
    }

    // ---- rings ----------------------------------------------------------------------------------------------------

    /// All members before `of` on `ring`, closest first, live or not.
    pub(crate) fn predecessors(&self, ring: u8, of: &MemberId) -> impl Iterator<Item = Ix> {
        self.rings.predecessors(&self.roster, ring, of)
    }

    /// All members after `of` on `ring`, closest first, live or not.
    pub(crate) fn successors(&self, ring: u8, of: &MemberId) -> impl Iterator<Item = Ix> {
        self.rings.successors(&self.roster, ring, of)
    }

    /// The closest live member before `of` on `ring`.
    pub(crate) fn predecessor(&self, ring: u8, of: &MemberId) -> Option<Ix> {
        self.predecessors(ring, of).find(|ix| self.is_live(*ix))
    }

    /// The closest live member before `of` on each ring, each once, by id.
    pub(crate) fn all_predecessors(&self, of: &MemberId) -> BTreeSet<MemberId> {
        let rings = 0..self.params.rings;
        rings.filter_map(|ring| self.predecessor(ring, of)).map(|ix| self.id(ix)).collect()
    }

    /// R13: the members from which `of` can get the whole view once per hour: its closest live successors on the first rings,
    /// as many as a newcomer has contacts. Nobody chooses them, so one of them is very probably correct (R16).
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

    /// R13: whether a member has just become known, with a new note, after this one had `joined`. It stays known for
    /// the lease of that note, so it cannot be a newcomer again and again.
    pub(crate) fn is_newcomer(&self, id: &MemberId, joined: Mono, now: Now) -> bool {
        self.by_id(id).is_some_and(|peer| {
            peer.known_since > joined
                && now.mono.since(peer.known_since) < NEWCOMER_TIME
                && now.wall.since(peer.note.issued()) < NEWCOMER_TIME + self.params.allowance
        })
    }

    /// Whether `a` is a closer predecessor of `of` on `ring` than `b`.
    pub(crate) fn is_closer(&self, ring: u8, of: &MemberId, a: &MemberId, b: &MemberId) -> bool {
        self.rings.is_closer(ring, of, a, b)
    }

    // ---- certificates and notes -----------------------------------------------------------------------------------

    /// Adds this member's own first note. A shared view may contain it already; then nothing is copied.
    pub(crate) fn insert_self(&mut self, certificate: Certificate, note: Note, now: Now) -> Ix {
        let held = self.roster.ix(&certificate.id);
        let same = |ix: &Ix| {
            let peer = &self.roster[*ix];
            peer.note.hash() == note.hash() && peer.certificate.hash == certificate.hash
        };
        let ix = match held.filter(same) {
            Some(ix) => ix,
            None => self.apply_note(Arc::new(certificate), Arc::new(note), now).0,
        };
        self.notifications.clear();
        ix
    }

    /// Adds the first records of a member as if they had been received at `since`.
    fn insert_known(&mut self, certificate: Arc<Certificate>, note: Arc<Note>, now: Now, since: Mono) {
        let until = self.expiry(&certificate, &note, now);
        self.insert_newcomer(certificate, note, until, since);
    }

    /// Applies a certificate and a note that were verified. The note is newer than the one held, or has the same epoch
    /// and a lower hash.
    pub(crate) fn apply_note(
        &mut self,
        certificate: Arc<Certificate>,
        note: Arc<Note>,
        now: Now,
    ) -> (Ix, Adopted) {
        let until = self.expiry(&certificate, &note, now);
        match self.roster.ix(&note.id()) {
            Some(ix) => {
                self.add_newcomers(now.mono);
                (ix, self.replace_note(ix, certificate, note, until, now.mono))
            }
            None => (self.insert_newcomer(certificate, note, until, now.mono), Adopted::Up),
        }
    }

    /// R14: replaces the certificate of a known member by a later one.
    pub(crate) fn replace_certificate(&mut self, ix: Ix, certificate: Arc<Certificate>, now: Now) {
        let until = self.expiry(&certificate, &self.roster[ix].note.clone(), now);
        mark!(R14Renewed);
        let peer = &mut self.roster[ix];
        peer.certificate = certificate;
        (peer.certificate_since, peer.renewed) = (now.mono, true);
        self.set_expiry(ix, until, now.mono);
        self.judge_pending(now.mono);
        self.stale_leaves.insert(ix);
    }

    /// R14: marks certificates as issued by the former root, which is trusted until `until`: all of them, or those that
    /// were marked before. O(N), once in years.
    pub(crate) fn rotate_root(&mut self, until: Wall, all: bool, now: Now) {
        let is_its = |ix: &Ix| all || self.roster[*ix].certificate.is_of_former();
        let all: Vec<Ix> = self.roster.iter().map(|(_, ix)| ix).filter(is_its).collect();
        for ix in all {
            let certificate = Arc::new(self.roster[ix].certificate.of_former(until));
            let until = self.expiry(&certificate, &self.roster[ix].note.clone(), now);
            self.roster[ix].certificate = certificate;
            self.set_expiry(ix, until, now.mono);
        }
        self.judge_pending(now.mono);
    }

    fn insert_newcomer(
        &mut self,
        certificate: Arc<Certificate>,
        note: Arc<Note>,
        until: Mono,
        now: Mono,
    ) -> Ix {
        let (member, epoch, standing) = (note.id(), note.epoch(), Standing::from_note(&note));
        let ix = self.roster.insert(Peer {
            certificate,
            note,
            declared: standing,
            since: now,
            until,
            known_since: now,
            note_since: now,
            certificate_since: now,
            renewed: false,
        });
        self.newcomers.push(ix);
        self.expiries.insert((until, ix));
        self.live += usize::from(standing.is_live());
        self.mark_all_changed(); // it will change the rings
        self.stale_leaves.insert(ix);
        match standing {
            Standing::Live => self.notifications.push(Notification::Up { member, epoch }),
            Standing::Degraded => self.notifications.push(Notification::Degraded { member }),
            Standing::Left => self.notifications.push(ended(&self.roster[ix].note)),
            Standing::Down => unreachable!("no note says that its owner is down"),
        }
        ix
    }

    /// Adds the newcomers to the rings. They are one batch, so a page of records costs each ring only one merge. Call
    /// this before any query on rings.
    pub(crate) fn add_newcomers(&mut self, now: Mono) {
        if self.newcomers.is_empty() {
            return;
        }
        let newcomers = core::mem::take(&mut self.newcomers);
        self.rings.insert_batch(&self.roster, &newcomers);
        // They may stand between accusers and accused now.
        newcomers.into_iter().for_each(|ix| self.invalidate_on(Mask::all(self.params.rings), ix));
        self.judge_pending(now);
    }

    fn replace_note(
        &mut self,
        ix: Ix,
        certificate: Arc<Certificate>,
        note: Arc<Note>,
        until: Mono,
        now: Mono,
    ) -> Adopted {
        let (was, since) = (self.standing(ix), self.standing_since(ix));
        if was == Standing::Down {
            self.on_returned(since, now);
        }
        let peer = &mut self.roster[ix];
        let newer = note.epoch() > peer.note.epoch();
        let changed = note.addrs() != peer.note.addrs() || note.tags() != peer.note.tags();
        let (member, epoch, standing) = (note.id(), note.epoch(), Standing::from_note(&note));
        if certificate.der() != peer.certificate.der() {
            (peer.certificate_since, peer.renewed) = (now, true);
        }
        (peer.certificate, peer.note, peer.note_since) = (certificate, note, now);
        self.set_expiry(ix, until, now);
        if self.is_in_doubt(ix, now) {
            self.doubts.insert(ix, now);
        }
        // A newer note answers every accusation of older epochs.
        let answered = self.end_suspicion(ix);
        let accused = newer && answered.as_ref().is_some_and(Suspicion::is_valid);
        let is_reported = newer && answered.as_ref().is_some_and(|suspicion| suspicion.is_reported);
        // R4: if a member signs a new note, the age of every accusation over it starts again. So the member counts as
        // live for a moment, which makes these accusations invalid. If the new note says that it is not live, they
        // become valid again below.
        self.set_standing(ix, planted!(AgesStand => standing, else Standing::Live), now);
        self.judge_pending(now);
        self.set_standing(ix, standing, now);
        if was == standing {
            self.roster[ix].since = since;
        }
        if !newer
            && standing.is_live()
            && let Some(suspicion) = answered
        {
            // The epoch is the same, so its accusations still count, unless the new mask excludes them.
            self.suspicions.insert(ix, suspicion.restarted());
            self.rejudged.insert(ix);
        }
        self.unjudged.insert(ix);
        self.mark_changed(ix); // the mask decides who watches whom
        self.stale_leaves.insert(ix);
        let adopted = match (was.is_live(), standing.is_live()) {
            (false, true) => Adopted::Up,
            (_, true) if accused => Adopted::Rebutted,
            (_, _) => Adopted::Updated,
        };
        let notification = match (adopted, standing) {
            (Adopted::Up, _) => Some(Notification::Up { member, epoch }),
            (Adopted::Rebutted, _) => Some(Notification::Rebutted { member, epoch }),
            (Adopted::Updated, Standing::Degraded) if was != standing => {
                Some(Notification::Degraded { member })
            }
            (Adopted::Updated, Standing::Left) if was != standing => {
                mark!(Left);
                Some(ended(&self.roster[ix].note))
            }
            // Its accusations had ceased to count in this turn.
            (Adopted::Updated, Standing::Live) if is_reported => Some(Notification::Cleared { member }),
            (Adopted::Updated, Standing::Live) if changed => Some(Notification::Updated { member, epoch }),
            (Adopted::Updated, _) => None,
        };
        self.notifications.extend(notification);
        self.judge_pending(now);
        adopted
    }

    /// Changes a member's standing. [`Membership::judge_pending`] then judges what depends on it.
    fn set_standing(&mut self, ix: Ix, standing: Standing, now: Mono) {
        let was = self.standing(ix);
        if was == standing {
            return;
        }
        let (was_live, is_live) = (was.is_live(), standing.is_live());
        self.mark_changed(ix);
        if standing == Standing::Down {
            self.downs.insert(ix, now);
            self.recent_downs.insert((now, ix));
        } else {
            self.remove_down(ix);
            let peer = &mut self.roster[ix];
            (peer.declared, peer.since) = (standing, now);
        }
        if !is_live {
            self.suspects.remove(&ix);
        }
        if was_live != is_live {
            self.live = if is_live { self.live + 1 } else { self.live - 1 };
            self.doubts.insert(ix, now);
            self.invalidate_dependents(ix);
        }
    }

    /// R3: when others may last have seen a member as down: it was accused, not live or unknown here.
    fn last_doubt(&self, ix: Ix) -> Mono {
        self.doubts.get(&ix).copied().unwrap_or_else(|| self.roster[ix].known_since)
    }

    // ---- leases and revocation ------------------------------------------------------------------------------------

    /// R9: whether the lease of a note has ended. A newer note never ends sooner, so nobody is refused while an older
    /// note of it counts elsewhere. A note with a future date is accepted. Otherwise its owner could choose, by the
    /// date, who refuses it (see [`verdict`]).
    pub(crate) fn is_lease_over(&self, note: &Note, wall: Wall) -> bool {
        planted!(DatesDecide => if note.issued() > wall + self.params.allowance { return true });
        let is_over = self.lease_end(note) < wall;
        if is_over {
            mark!(R9OutOfLease);
        }
        is_over
    }

    /// When a note's lease ends, by the wall clock.
    fn lease_end(&self, note: &Note) -> Wall {
        planted!(PastLease => return note.issued() + self.params.lease * 1000);
        note.issued() + self.params.lease
    }

    /// R9: when a member expires. The wall clock decides that on arrival; from then on the monotonic clock counts.
    fn expiry(&self, certificate: &Certificate, note: &Note, now: Now) -> Mono {
        let end = self.lease_end(note).min(certificate.not_after + self.params.allowance);
        now.mono + end.since(now.wall)
    }

    fn set_expiry(&mut self, ix: Ix, until: Mono, now: Mono) {
        let expired_soon = self.expires_soon(ix, now);
        let before = core::mem::replace(&mut self.roster[ix].until, until);
        self.expiries.remove(&(before, ix));
        self.expiries.insert((until, ix));
        if expired_soon {
            self.reopen_accusations_by(ix);
        }
    }

    /// R9: whether a member's lease or certificate may have ended by the clock of another correct member, or will soon.
    /// For short certificates the margin is a quarter of their life. Otherwise their owners would always expire soon,
    /// and their accusations would never count.
    fn expires_soon(&self, ix: Ix, now: Mono) -> bool {
        let Peer { certificate, until, .. } = &self.roster[ix];
        let life = certificate.not_after.since(certificate.not_before);
        *until <= now + (self.params.allowance * 2).min(life / 4)
    }

    /// When the next lease or certificate ends.
    pub(crate) fn next_expiry(&self) -> Option<Mono> {
        self.expiries.first().map(|(until, _)| until)
    }

    /// R9: removes the members whose lease or certificate has ended, except `me`. Nothing about them is kept.
    pub(crate) fn expire(&mut self, me: Ix, now: Mono) {
        self.add_newcomers(now);
        while let Some((until, ix)) = self.expiries.first() {
            if until > now {
                break;
            }
            self.expiries.remove(&(until, ix));
            if ix != me {
                let member = self.id(ix);
                self.forget(ix, Notification::Expired { member }, now);
            }
        }
    }

    /// R14: removes the members in the list, except `me`, which only the others remove.
    pub(crate) fn revoke(&mut self, list: Arc<Revocations>, me: Ix, now: Mono) {
        self.add_newcomers(now);
        let revoked = list.entries().filter_map(|entry| self.roster.ix(&entry.id)).filter(|ix| *ix != me);
        for ix in revoked.collect::<Vec<_>>() {
            self.expiries.remove(&(self.roster[ix].until, ix));
            let member = self.id(ix);
            self.forget(ix, Notification::Revoked { member }, now);
        }
        let since = |id| (id, self.revoked_since.get(&id).copied().unwrap_or(now));
        self.revoked_since = list.entries().map(|entry| since(entry.id)).collect();
        self.revoked = Some(list);
    }

    /// The CA's latest revocation list.
    pub(crate) fn revocations(&self) -> Option<&Arc<Revocations>> {
        self.revoked.as_ref()
    }

    /// The version of that list; the lowest one if there is none.
    pub(crate) fn list_version(&self) -> ListVersion {
        self.revoked.as_ref().map(|list| list.version()).unwrap_or_default()
    }

    pub(crate) fn is_revoked(&self, id: &MemberId) -> bool {
        self.revoked.as_ref().is_some_and(|list| list.contains(id))
    }

    pub(crate) fn revoked_since(&self, id: &MemberId) -> Option<Mono> {
        self.revoked_since.get(id).copied()
    }

    fn forget(&mut self, ix: Ix, notification: Notification, now: Mono) {
        self.drop_suspicion(ix);
        self.unjudged.remove(&ix);
        // Its accusations do not count any more (R1).
        let mut changed = Vec::new();
        for (accused, suspicion) in &mut self.suspicions {
            let before = suspicion.slots.len();
            suspicion.slots.retain(|slot| slot.accuser != ix);
            if suspicion.slots.len() != before {
                changed.push(*accused);
            }
        }
        self.invalidate_dependents(ix);
        self.unjudged.extend(changed.iter().copied());
        self.unjudged.remove(&ix);
        self.rings.remove(&self.roster, ix);
        self.stale_leaves.remove(&ix);
        self.tree.set(&self.roster, ix, None);
        self.live -= usize::from(self.is_live(ix));
        self.remove_down(ix);
        self.doubts.remove(&ix);
        self.roster.remove(ix);
        self.mark_all_changed();
        self.notifications.push(notification);
        self.stale_leaves.extend(changed);
        self.judge_pending(now);
    }

    // ---- digests (R13) --------------------------------------------------------------------------------------------

    /// The digest of the view: records and revocation list.
    pub(crate) fn digest(&mut self) -> Hash {
        let root = self.rehash();
        self.revoked.as_ref().map_or(root, |list| crypto::hash(HASH_VIEW, &[&root, list.hash()]))
    }

    /// The digest of the records alone.
    pub(crate) fn tree_root(&mut self) -> ShortHash {
        self.rehash().into()
    }

    /// Answers a question about the hash tree.
    pub(crate) fn answer(&mut self, ask: &Ask) -> Tell {
        self.rehash();
        walk::answer(&self.tree, &self.roster, ask)
    }

    /// Compares a peer's hash tree with this one.
    pub(crate) fn compare(&mut self, tell: &Tell) -> Differences {
        self.rehash();
        walk::compare(&self.tree, &self.roster, tell)
    }

    /// Hashes the leaves that changed, and the tree over them. Returns its root.
    fn rehash(&mut self) -> Hash {
        for ix in core::mem::take(&mut self.stale_leaves) {
            let leaf = self.leaf_hash(ix);
            self.tree.set(&self.roster, ix, Some(leaf));
        }
        self.tree.settle_with(&self.roster, &*self.store)
    }

    /// The hash of a member's records, as the hash tree holds it after [`Membership::rehash`].
    pub(crate) fn leaf(&self, ix: Ix) -> Hash {
        let hashed = self.tree.leaf(&self.roster, &self.roster[ix].certificate.id);
        let leaf = hashed.filter(|_| !self.stale_leaves.contains(&ix)).copied();
        debug_assert!(leaf.is_none_or(|leaf| leaf == self.leaf_hash(ix)), "a leaf changed unnoticed");
        leaf.unwrap_or_else(|| self.leaf_hash(ix))
    }

    /// Covers certificate, note and valid accusations, but no ages.
    fn leaf_hash(&self, ix: Ix) -> Hash {
        let peer = &self.roster[ix];
        let mut parts: Vec<&[u8]> =
            alloc::vec![&peer.certificate.id.0, &peer.certificate.hash, peer.note.hash()];
        planted!(EmptyLeaf => return crypto::hash(HASH_LEAF, &parts));
        parts.extend(self.valid_accusations(ix).map(|accusation| &accusation.hash()[..]));
        crypto::hash(HASH_LEAF, &parts)
    }

    // ---- what changed ---------------------------------------------------------------------------------------------

    fn mark_changed(&mut self, ix: Ix) {
        self.changes.get_or_insert_default().add(ix);
    }

    /// Any member may have changed: all parts look at everything again.
    pub(crate) fn mark_all_changed(&mut self) {
        self.changes = Some(Touched::all());
    }

    /// Something about this member itself changed, and nothing about the others.
    pub(crate) fn mark_self_changed(&mut self) {
        self.changes.get_or_insert_default();
    }

    /// Whether anything changed since [`Membership::take_changes`].
    pub(crate) fn has_changed(&self) -> bool {
        self.changes.is_some()
    }

    /// The members whose note, standing or accusations changed since the last call.
    pub(crate) fn take_changes(&mut self) -> Option<Touched> {
        self.changes.take()
    }

    /// Notifies the application, in order with the changes here.
    pub(crate) fn notify(&mut self, notification: Notification) {
        self.notifications.push(notification);
    }

    /// The notifications for the application since the last call.
    pub(crate) fn take_notifications(&mut self) -> Vec<Notification> {
        self.report_rejudged();
        core::mem::take(&mut self.notifications)
    }

    /// Accusations to push (R7).
    pub(crate) fn take_pushes(&mut self) -> Vec<Arc<Accusation>> {
        core::mem::take(&mut self.pushes)
    }
}

/// What a last note says of its owner.
fn ended(note: &Note) -> Notification {
    let member = note.id();
    note.cause().map_or(Notification::Left { member }, |cause| Notification::Died { member, cause })
}

/// Ages are paused from the start, because a member that has not joined may not receive an answer.
fn paused_at(now: Mono) -> Option<Mono> {
    planted!(AgesBeforeJoin => return None);
    Some(now)
}
