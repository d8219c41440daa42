//! Key → value pairs that each member publishes to all others (R18 to R24).
//!
//! **How a change spreads.** The owner signs the next version of its whole set, and announces it to a few neighbours.
//! Each of them requests what changed since its own version from the first neighbour that announced it, merges that
//! into its copy, compares the signed hash, and announces the new version in turn. Anti-entropy finds what this misses,
//! as for records (R13): each pong contains a digest of all sets, and two members with different digests compare their
//! sets. A new member has no sets, so its first comparison finds all of them.
//!
//! **Limits (R21, R22).** Each owner has an equal share of the traffic that all liars together may cause. Requests go
//! only to ring neighbours, and only they are answered; other peers can exchange only their own sets. Received sets are
//! processed when no records are waiting, so values delay neither accusations nor rebuttals.

mod held;
mod own;
mod requests;

use crate::{
    api::{
        action::Misbehaviour,
        event::{Lane, Refused, SetValue},
    },
    crypto::{Hash, ShortHash, Signer, hash},
    id::MemberId,
    id_map::IdSet,
    limits::{
        BULK, VALUES_BURST, VALUES_CHANGE, VALUES_LANE_MAX, VALUES_MAX, VALUES_RATE, VALUES_REMOVED_MAX,
        VALUES_WALK_BURST, VALUES_WALK_RATE, WALK_MAX,
    },
    links::Outbox,
    membership::Membership,
    merkle::{
        Prefix,
        walk::{Ask, Tell},
    },
    params::NetworkParams,
    rate_limit::{RateLimit, TokenBucket},
    records::values::{Change, Head, HeadError, SetVersion, ValueSet},
    seed::Rng,
    tags::HASH_VALUES_SHOWN,
    time::Mono,
    wire::{Frame, ShownSet, ValuesDigest},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;
use held::Held;
use own::Own;
use requests::{Answer, Requests};

/// All published values that this member knows.
#[derive(Debug, Default)]
pub(crate) struct Values {
    own: Own,
    held: Held,
    requests: Requests,
    walk: Option<Walk>,
    /// Until then, no other comparison starts while this one, or a request that follows from it, is in progress.
    walks_until: Mono,
    /// The peer of the last complete comparison, while requests that follow from it are in progress.
    compared: Option<MemberId>,
    /// Bytes spent on comparisons.
    walked: TokenBucket,
    /// Bytes sent to each peer.
    served: BTreeMap<MemberId, TokenBucket>,
    /// Peers that have the same sets as this member, or none that it still requests. At most as many as a join needs
    /// contacts (R16).
    agreeing: BTreeSet<MemberId>,
    /// Members whose values changed since the last [`Values::take_changed`].
    changed: BTreeSet<MemberId>,
    /// Members that signed two sets with one number since the last [`Values::take_equivocations`], with that number.
    equivocations: BTreeMap<MemberId, u64>,
}

/// A comparison with a peer in progress.
#[derive(Debug)]
struct Walk {
    peer: MemberId,
    /// Nodes that differ and were not requested yet.
    frontier: Vec<(Prefix, ShortHash)>,
    /// How many more nodes may be requested. Otherwise a liar could show differences forever.
    left: usize,
}

/// What this module needs to know about the network.
#[derive(Debug)]
pub(crate) struct Surroundings<'a> {
    pub(crate) me: MemberId,
    pub(crate) members: &'a Membership,
    pub(crate) neighbours: &'a IdSet,
    pub(crate) out: &'a mut Outbox,
    pub(crate) rng: &'a mut Rng,
    pub(crate) now: Mono,
}

impl Surroundings<'_> {
    /// R21: how much others accept from one member.
    fn owner(&self) -> RateLimit {
        RateLimit {
            burst: VALUES_BURST,
            tokens: VALUES_RATE,
            period: Duration::from_secs(self.members.liars()),
        }
    }

    /// R21: how much this member publishes.
    fn own(&self) -> RateLimit {
        let owner = self.owner();
        RateLimit { tokens: owner.tokens / 2, burst: owner.burst / 2, ..owner }
    }

    /// R22: how much a peer can get: everything twice, and then four times its share of what correct members may
    /// change.
    fn peer(&self, held: usize) -> RateLimit {
        let members = self.members.len() as u64;
        let shares = self.members.liars() * self.neighbours.len().max(1) as u64;
        RateLimit {
            tokens: VALUES_RATE * 2 * members,
            period: Duration::from_secs(shares),
            burst: VALUES_BURST + held as u64 * 2,
        }
    }

    /// R22: how much comparisons may cost.
    fn walk(&self) -> RateLimit {
        let burst = VALUES_BURST + VALUES_WALK_BURST * self.members.len() as u64;
        RateLimit::per_second(burst, VALUES_WALK_RATE)
    }
}

/// A received set whose signature must be checked.
#[derive(Debug)]
pub(crate) struct Received {
    pub(crate) from: MemberId,
    pub(crate) set: ValueSet,
    /// Other peers that have it.
    others: Vec<MemberId>,
}

impl Values {
    // ---- what this member publishes -------------------------------------------------------------------------------

    /// Checks the limits of the application's changes.
    pub(crate) fn check(&self, changes: &[SetValue]) -> Result<(), Refused> {
        self.own.check(changes)
    }

    pub(crate) fn set(&mut self, me: MemberId, changes: Vec<SetValue>, now: Mono) {
        if self.own.set(changes, now) {
            self.changed.insert(me);
        }
    }

    /// R23: signs the next set, if something has changed and the rate limit allows it. Its number is at least `epoch`,
    /// which no earlier run has reached, and above all numbers that others have. Returns its hash if it has to be
    /// announced.
    pub(crate) fn publish(
        &mut self,
        epoch: u64,
        network: &NetworkParams,
        signer: &mut dyn Signer,
        around: &Surroundings<'_>,
    ) -> Option<Hash> {
        let (me, limit, now) = (around.me, around.own(), around.now);
        if self.own.expire(now) {
            self.changed.insert(me);
        }
        if !self.own.is_due(limit, now) {
            return None;
        }
        let last = self.held.version(&me).number;
        let foreign = self.own.foreign_since(last);
        let previous = self.held.get(&me).filter(|_| foreign.is_none());
        // No number can follow the highest one. Only a process with this member's key can have signed that.
        let number = foreign.unwrap_or(last).checked_add(1).map(|next| next.max(epoch));
        let sign = |number| ValueSet::sign(network, &me, number, previous, self.own.iter(), signer);
        let Some(set) = number.and_then(sign) else {
            self.own.on_unchanged();
            return None;
        };
        let (hash, cost) = (*set.head().hash(), VALUES_CHANGE + set.size_after(previous));
        self.own.on_signed(cost, limit, now);
        self.held.put(me, set, cost, limit, now);
        Some(hash)
    }

    // ---- announcements and requests -------------------------------------------------------------------------------

    /// Announces the current version of a set to some peers.
    pub(crate) fn announce(&self, id: &MemberId, to: Vec<MemberId>, out: &mut Outbox) {
        let shown = ShownSet { id: id.prefix(), version: self.held.version(id) };
        let frame = Frame::ValuesAnnounce(alloc::vec![shown]).encode();
        to.into_iter().for_each(|peer| out.send(peer, Lane::Sync, frame.clone()));
    }

    /// A peer announces its versions. If `wants` is set, it also requests newer ones. Peers that are not neighbours can
    /// only announce their own set, and request this member's.
    pub(crate) fn on_shown(
        &mut self,
        from: MemberId,
        sets: &[ShownSet],
        wants: bool,
        around: &mut Surroundings<'_>,
    ) {
        let is_neighbour = around.neighbours.contains(&from);
        for shown in sets {
            let Some(ix) = around.members.ix_by_prefix(&shown.id) else { continue };
            let id = around.members.id(ix);
            if !is_neighbour && id != from && id != around.me {
                continue;
            }
            if self.held.version(&id) < shown.version {
                self.add_request(id, from, true, around);
                continue;
            }
            self.requests.on_none(&id, &from);
            if wants {
                self.serve(from, &id, shown.version, around);
            }
        }
    }

    /// R21: the values of a member that is over its rate limit are not requested. A later comparison finds the newest
    /// ones.
    ///
    /// R22: a correct member uses only half of its limit. If more was used, somebody may be sending old sets of it, one
    /// after the other. So another neighbour is asked first, and most of them have the newest set.
    fn add_request(
        &mut self,
        id: MemberId,
        from: MemberId,
        is_announced: bool,
        around: &mut Surroundings<'_>,
    ) {
        let (is_known, limit, now) = (around.members.ix(&id).is_some(), around.owner(), around.now);
        if !is_known || self.held.is_spent(&id, limit, now) || self.requests.is_mute(&from, now) {
            return;
        }
        if self.held.is_spent(&id, RateLimit { burst: limit.burst / 2, ..limit }, now) {
            let others = around.neighbours.iter().filter(|peer| **peer != from);
            let at = around.rng.below(around.neighbours.len() as u64);
            others
                .cycle()
                .nth(at as usize)
                .into_iter()
                .for_each(|other| self.requests.add(id, *other, false));
        }
        self.requests.add(id, from, is_announced);
    }

    /// Sends what a peer lacks, or says that there is nothing, if its limit allows it.
    fn serve(&mut self, to: MemberId, id: &MemberId, theirs: SetVersion, around: &mut Surroundings<'_>) {
        if !self.may_serve(to, around) {
            return;
        }
        let newer = self.held.get(id).filter(|set| set.head().version() > theirs);
        let frame = newer.map_or_else(
            || Frame::ValuesAnnounce(alloc::vec![ShownSet { id: id.prefix(), version: theirs }]).encode(),
            |set| Frame::Values(set.change_since(theirs.number)).encode(),
        );
        self.send(to, frame, around);
    }

    fn may_serve(&self, to: MemberId, around: &Surroundings<'_>) -> bool {
        let limit = around.peer(self.held.bytes());
        let has_room = around.out.queued(&to, Lane::Sync) < VALUES_LANE_MAX;
        has_room && self.served.get(&to).is_none_or(|served| served.has(1, limit, around.now))
    }

    fn send(&mut self, to: MemberId, frame: Vec<u8>, around: &mut Surroundings<'_>) {
        let (limit, now) = (around.peer(self.held.bytes()), around.now);
        if !self.served.contains_key(&to) {
            self.served.retain(|_, served| !served.is_full(now));
        }
        self.served.entry(to).or_default().take(frame.len() as u64, limit, now);
        around.out.send(to, Lane::Sync, frame);
    }

    /// Requests announced sets that this member lacks.
    pub(crate) fn poll(&mut self, around: &mut Surroundings<'_>) {
        if self.requests.is_idle() {
            if let Some(peer) = self.compared.take()
                && !self.requests.is_mute(&peer, around.now)
            {
                self.agree(peer, around);
            }
            return;
        }
        let mut wants: BTreeMap<MemberId, Vec<ShownSet>> = BTreeMap::new();
        for (peer, id) in self.requests.due(around.members.delta(), around.out, around.now) {
            let shown = ShownSet { id: id.prefix(), version: self.held.version(&id) };
            wants.entry(peer).or_default().push(shown);
        }
        for (peer, sets) in wants {
            around.out.send(peer, Lane::Sync, Frame::ValuesWant(sets).encode());
        }
    }

    // ---- sets that come -------------------------------------------------------------------------------------------

    /// Keeps a requested set until [`Values::next_received`].
    pub(crate) fn on_set(
        &mut self,
        from: MemberId,
        change: &Change<'_>,
        network: &NetworkParams,
    ) -> Result<(), Misbehaviour> {
        if change.pairs.len() > VALUES_MAX + VALUES_REMOVED_MAX {
            return Err(Misbehaviour::TooLarge);
        }
        match Head::parse(change.head, network) {
            Ok(head) => {
                let (is_whole, pairs) = (change.is_whole, change.pairs.to_vec());
                self.requests.on_answer(Answer { from, head, is_whole, pairs });
                Ok(())
            }
            Err(HeadError::Foreign) => Ok(()),
            Err(HeadError::Malformed) => Err(Misbehaviour::Malformed),
        }
    }

    /// The next set whose signature must be checked, or a peer that sent something that nobody signed.
    ///
    /// R20: if a change does not fit, this member requests the whole set from the same peer. That shows who was wrong.
    /// If a correct change would have fitted, the peer sent a wrong one. Otherwise the owner signed a set that does not
    /// follow from the previous one, and is charged for all of it.
    pub(crate) fn next_received(
        &mut self,
        around: &mut Surroundings<'_>,
    ) -> Option<Result<Received, (MemberId, Misbehaviour)>> {
        while let Some((answer, misfit, others)) = self.requests.take_answer() {
            let Answer { from, head, is_whole, pairs } = answer;
            let (id, version, held) = (head.owner(), head.version(), self.held.get(&head.owner()));
            let before = self.held.version(&id);
            if version <= before {
                continue;
            }
            let set = ValueSet::assemble(head, is_whole, &pairs, held);
            let misfit = misfit.filter(|(peer, ..)| *peer == from);
            let was_lie = |set: &ValueSet| {
                misfit == Some((from, before, version)) && set.fitting_change(held).is_some()
            };
            match set {
                Some(set) if !was_lie(&set) => return Some(Ok(Received { from, set, others })),
                None if !is_whole => {
                    self.requests.ask_again(id, (from, before, version), others, around.now);
                    let all = ShownSet { id: id.prefix(), version: SetVersion::default() };
                    around.out.send(from, Lane::Sync, Frame::ValuesWant(alloc::vec![all]).encode());
                }
                Some(_) | None => {
                    self.ask_others(id, others, around);
                    return Some(Err((from, Misbehaviour::BadSignature)));
                }
            }
        }
        None
    }

    /// A peer has sent garbage. Requests the set from the others that announced it.
    fn ask_others(&mut self, id: MemberId, others: Vec<MemberId>, around: &mut Surroundings<'_>) {
        others.into_iter().for_each(|peer| self.add_request(id, peer, true, around));
    }

    /// The signature was wrong.
    pub(crate) fn on_forged(&mut self, received: Received, around: &mut Surroundings<'_>) {
        self.ask_others(received.set.head().owner(), received.others, around);
    }

    /// Stores a set with a valid signature. Returns whether to announce it. While many sets are missing here, this
    /// member is catching up, and others have them already.
    pub(crate) fn take(&mut self, set: ValueSet, around: &Surroundings<'_>) -> bool {
        let id = set.head().owner();
        if id == around.me {
            planted!(OldRunKept => return false);
            // R23: signed by an earlier run, or by another process with this member's key.
            self.own.on_foreign(set.head().version().number);
            return false;
        }
        let number = set.head().version().number;
        if self.held.version(&id).number == number {
            self.equivocations.insert(id, number);
        }
        let cost = VALUES_CHANGE + set.size_after(self.held.get(&id));
        self.held.put(id, set, cost, around.owner(), around.now);
        self.changed.insert(id);
        self.requests.waiting() < BULK
    }

    // ---- comparisons ----------------------------------------------------------------------------------------------

    /// The digest of all sets for a pong. It depends on the token of the ping, so a liar cannot prepare different sets
    /// with the same short digest.
    pub(crate) fn digest(&self, token: u64) -> ValuesDigest {
        if self.held.is_empty() {
            return ValuesDigest::default();
        }
        let [a, b, c, d, ..] = hash(HASH_VALUES_SHOWN, &[&self.held.root(), &token.to_be_bytes()]);
        ValuesDigest([a, b, c, d])
    }

    /// R22: a pong contains the digest of a peer's sets. If it differs, starts a comparison, with one peer at a time.
    pub(crate) fn on_pong(
        &mut self,
        from: MemberId,
        token: u64,
        shown: ValuesDigest,
        around: &mut Surroundings<'_>,
    ) {
        // After this time another peer gets its turn, whatever this one still announces.
        let has_time = self.walks_until > around.now;
        if !has_time {
            self.requests.end_comparison();
        }
        let is_busy = has_time && (self.walk.is_some() || !self.requests.is_idle());
        let mine = self.digest(token);
        if shown == mine {
            self.agree(from, around);
        }
        let is_equal = shown == ValuesDigest::default() || shown == mine;
        let may_walk =
            self.walked.has(1, around.walk(), around.now) && !self.requests.is_mute(&from, around.now);
        if !is_equal && !is_busy && may_walk {
            self.walks_until = around.now + around.members.delta() * 4;
            self.compared = None;
            let frontier = alloc::vec![(Prefix::ROOT, self.held.root().into())];
            self.ask(Walk { peer: from, frontier, left: WALK_MAX + around.members.len() }, around);
        }
    }

    /// A peer has the same sets.
    fn agree(&mut self, peer: MemberId, around: &Surroundings<'_>) {
        if self.agreeing.len() < around.members.params().contacts {
            self.agreeing.insert(peer);
        }
    }

    /// Requests the last nodes: depth first keeps the list short.
    fn ask(&mut self, mut walk: Walk, around: &mut Surroundings<'_>) {
        let nodes = walk.frontier.split_off(walk.frontier.len().saturating_sub(WALK_MAX));
        walk.left = walk.left.saturating_sub(nodes.len());
        let frame = Frame::ValuesAsk(Ask { nodes }).encode();
        self.walked.take(frame.len() as u64, around.walk(), around.now);
        around.out.send(walk.peer, Lane::Sync, frame);
        self.walk = Some(walk);
    }

    pub(crate) fn on_ask(&mut self, from: MemberId, ask: &Ask, around: &mut Surroundings<'_>) {
        if around.neighbours.contains(&from) && self.may_serve(from, around) {
            let frame = Frame::ValuesTell(self.held.answer(ask)).encode();
            self.send(from, frame, around);
        }
    }

    /// Requests all sets that differ. If the set here is newer, the peer requests it in turn.
    pub(crate) fn on_tell(
        &mut self,
        from: MemberId,
        tell: &Tell,
        bytes: usize,
        around: &mut Surroundings<'_>,
    ) {
        let Some(mut walk) = self.walk.take_if(|walk| walk.peer == from) else { return };
        self.walked.take(bytes as u64, around.walk(), around.now);
        let differences = self.held.compare(tell);
        differences.members.iter().for_each(|id| self.add_request(*id, from, false, around));
        walk.frontier.extend(differences.deeper);
        if walk.frontier.is_empty() {
            self.compared = Some(from);
        } else if walk.left > 0 && self.walks_until > around.now {
            self.ask(walk, around);
        }
    }

    // ---- the rest -------------------------------------------------------------------------------------------------

    /// R24: forgets a member's values together with the member.
    pub(crate) fn forget(&mut self, id: &MemberId) {
        if self.held.remove(id) {
            self.changed.insert(*id);
        }
    }

    /// Drops rate limits that have refilled.
    pub(crate) fn sweep(&mut self, now: Mono) {
        self.held.sweep(now);
    }

    /// Members whose values changed since the last call.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<MemberId> {
        core::mem::take(&mut self.changed)
    }

    /// Members that signed two sets with one number since the last call, with that number.
    pub(crate) fn take_equivocations(&mut self) -> BTreeMap<MemberId, u64> {
        core::mem::take(&mut self.equivocations)
    }

    /// Keys and values of a member, sorted by key.
    pub(crate) fn of(&self, id: &MemberId, me: &MemberId) -> impl Iterator<Item = (&str, &[u8])> {
        let own = (id == me).then(|| self.own.iter());
        let others = self.held.get(id).filter(|_| id != me).map(ValueSet::iter);
        own.into_iter().flatten().chain(others.into_iter().flatten())
    }

    /// How many peers have the same sets as this member, up to the number of contacts that a join needs.
    pub(crate) fn agreeing(&self) -> usize {
        self.agreeing.len()
    }

    /// The number of a member's set; 0 if it has none.
    pub(crate) fn number(&self, id: &MemberId) -> u64 {
        self.held.version(id).number
    }

    /// Requested sets, and the received bytes that are not processed yet.
    pub(crate) fn load(&self) -> (usize, usize) {
        self.requests.load()
    }

    /// When there is something to do without new input.
    pub(crate) fn next(&self, around: &Surroundings<'_>) -> Option<Mono> {
        let requests = self.requests.next(around.members.delta(), around.now);
        self.own.next(around.own()).into_iter().chain(requests).min()
    }
}
