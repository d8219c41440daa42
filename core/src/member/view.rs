//! Queries on a member's view.

use crate::{
    crypto::{Hash, PublicKey, ShortHash},
    id::MemberId,
    member::{Member, load::Load},
    membership::{Ix, Standing, shared::Snapshot},
    params::Params,
    records::{accusation::Accusation, cause::Cause, certificate::Root, mask::Mask, revocation::Revocations},
    time::{Mono, Wall},
};
use alloc::{sync::Arc, vec::Vec};
use core::{fmt, net::SocketAddr};
use serde::{Deserialize, Serialize};

pub use crate::detector::{RoundTrip, Watched};

/// The state of a member in a view. Printed, and written by serde, as one word in lower case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// Alive, without a valid accusation.
    Live,
    /// Alive, with a valid accusation.
    Accused,
    /// Did not answer a valid accusation in time (R4), or its process has ended (R25).
    Down,
    /// Says that it is degraded (R8).
    Degraded,
    /// Has left.
    Left,
    /// Its certificate has expired.
    Expired,
    /// Revoked by the CA (R14).
    Revoked,
    /// Known only from disk or from others since before this member joined, without a sign of life yet. Until this
    /// member has joined, all others are in this state.
    Remembered,
}

impl State {
    /// All of them.
    pub const ALL: [Self; 8] = [
        Self::Live,
        Self::Accused,
        Self::Down,
        Self::Degraded,
        Self::Left,
        Self::Expired,
        Self::Revoked,
        Self::Remembered,
    ];

    /// The state in one word.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Accused => "accused",
            Self::Down => "down",
            Self::Degraded => "degraded",
            Self::Left => "left",
            Self::Expired => "expired",
            Self::Revoked => "revoked",
            Self::Remembered => "remembered",
        }
    }

    /// Whether it is live, suspected or not.
    pub fn is_live(self) -> bool {
        matches!(self, Self::Live | Self::Accused)
    }

    /// Whether accusations may pass over it (R1): it is down, degraded, or no longer a member.
    pub fn is_out(self) -> bool {
        !self.is_live() && self != Self::Remembered
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A member in a view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// Its id.
    pub id: MemberId,
    /// Its state.
    pub state: State,
    /// Why its process ended, if its host has said so (R25).
    pub cause: Option<Cause>,
    /// When the state began, on this member's clock.
    pub since: Mono,
    /// The epoch of its note.
    pub epoch: u64,
    /// Its ring mask.
    pub mask: Mask,
    /// Its addresses.
    pub addrs: Vec<SocketAddr>,
    /// Its tags.
    pub tags: Vec<u8>,
}

/// The accusations of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suspicion {
    /// The member.
    pub member: MemberView,
    /// Until when it stays down without a valid accusation (R6); `None` if it has one or is not down.
    pub quarantined_until: Option<Mono>,
    /// When it goes down unless it answers.
    pub deadline: Option<Mono>,
    /// All accusations held for its epoch.
    pub accusations: Vec<HeldAccusation>,
}

/// Everything that explains a member's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The member and its accusations.
    pub suspicion: Suspicion,
    /// Its monitors: the closest live predecessor on each enabled ring.
    pub monitors: Vec<(u8, MemberId)>,
    /// Its minor version of the wire protocol; `None` without a link to it.
    pub minor: Option<u16>,
}

/// An accusation in a view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldAccusation {
    /// The signed accusation.
    pub accusation: Arc<Accusation>,
    /// Whether it is valid now (R1).
    pub valid: bool,
    /// The start of its age (R4), which may be in the future; `None` while that does not count.
    pub since: Option<Mono>,
}

/// Read-only queries on a [`Member`].
#[derive(Clone, Copy, Debug)]
pub struct View<'a>(pub(crate) &'a Member);

impl View<'_> {
    /// This member's id.
    pub fn me(&self) -> MemberId {
        self.0.me
    }

    /// The root that is trusted now. It may be a successor of the one in [`Config`](crate::config::Config).
    pub fn root(&self) -> &Root {
        self.0.trust.root()
    }

    /// The epoch of this member's newest note.
    pub fn epoch(&self) -> u64 {
        self.0.own.epoch()
    }

    /// Whether it has joined (R16).
    pub fn joined(&self) -> bool {
        self.0.bootstrap.has_joined()
    }

    /// Whether it joined with fewer contacts than the promise needs (R16).
    pub fn unconfirmed(&self) -> bool {
        self.0.bootstrap.is_unconfirmed()
    }

    /// All parameters of the network.
    pub fn params(&self) -> &Params {
        self.0.membership.params()
    }

    /// The view's digest. Equal views have equal digests (R13).
    pub fn digest(&self) -> Hash {
        self.0.digest
    }

    /// When the digest last changed, on this member's clock. In a quiet network that was the last renewal of a note.
    pub fn digest_since(&self) -> Mono {
        self.0.digest_since
    }

    /// The number of live members, with this one.
    pub fn live(&self) -> usize {
        self.0.remembered.live(&self.0.membership)
    }

    /// The number of members with a valid lease, with this one.
    pub fn known(&self) -> usize {
        self.0.membership.len()
    }

    /// The number of members in each of [`State::ALL`], with this one. O(N), no allocation.
    pub fn tally(&self) -> [usize; State::ALL.len()] {
        self.0.membership.iter().fold([0; State::ALL.len()], |mut tally, (_, ix)| {
            tally[self.standing(ix) as usize] += 1;
            tally
        })
    }

    /// All members with a valid lease, with this one, by id. O(N).
    pub fn members(&self) -> impl Iterator<Item = MemberView> + '_ {
        self.0.membership.iter().map(|(_, ix)| self.show(ix))
    }

    /// The ids of all live members, with this one. O(N), no allocation.
    pub fn live_members(&self) -> impl Iterator<Item = MemberId> + '_ {
        self.0.membership.iter().filter(|(_, ix)| self.standing(*ix).is_live()).map(|(id, _)| *id)
    }

    /// One member. O(log N).
    ///
    /// A revoked one has epoch 0 and no addresses, because its records are gone.
    pub fn member(&self, id: &MemberId) -> Option<MemberView> {
        let known = self.0.membership.ix(id).map(|ix| self.show(ix));
        known.or_else(|| self.0.membership.is_revoked(id).then(|| self.show_revoked(*id)))
    }

    /// The values that a member publishes, by key (R18). This member's own are those that it set, also if others do not have them yet.
    /// Members that are not live keep theirs until they are forgotten: look at [`View::state_of`].
    pub fn values(&self, id: &MemberId) -> impl Iterator<Item = (&str, &[u8])> {
        self.0.values.of(id, &self.0.me)
    }

    /// Whether this member has compared its values with enough others since it joined (R22): then it has what the network held at that time.
    pub fn has_all_values(&self) -> bool {
        let watched = self.watched().count();
        self.joined() && self.0.values.agreeing() >= self.params().contacts.min(watched)
    }

    /// The number of the set of values that a member signed last; 0 if there is none. It grows with every change.
    pub fn values_number(&self, id: &MemberId) -> u64 {
        self.0.values.number(id)
    }

    /// The newest revocation list of the CA (R14).
    pub fn revocations(&self) -> Option<&Revocations> {
        self.0.membership.revocations().map(|list| &**list)
    }

    /// A member's state. O(log N), no allocation.
    pub fn state_of(&self, id: &MemberId) -> Option<State> {
        let known = self.0.membership.ix(id).map(|ix| self.standing(ix));
        known.or_else(|| self.0.membership.is_revoked(id).then_some(State::Revoked))
    }

    /// A member's signed note, as sent.
    pub fn note(&self, id: &MemberId) -> Option<&[u8]> {
        self.0.membership.by_id(id).map(|peer| peer.note.signed().bytes())
    }

    /// A member's certificate, DER.
    pub fn certificate(&self, id: &MemberId) -> Option<&[u8]> {
        self.0.membership.by_id(id).map(|peer| peer.certificate.der())
    }

    /// When a member's certificate expires. O(log N).
    pub fn certificate_end(&self, id: &MemberId) -> Option<Wall> {
        self.0.membership.by_id(id).map(|peer| peer.certificate.not_after)
    }

    /// A member's public key. O(log N).
    pub fn key(&self, id: &MemberId) -> Option<PublicKey> {
        self.0.membership.by_id(id).map(|peer| peer.certificate.key())
    }

    /// The live successors and predecessors of this member, with which it gossips.
    pub fn neighbours(&self) -> impl Iterator<Item = &MemberId> {
        self.0.detector.neighbours().iter()
    }

    /// The closest live members before and after this one on a ring. One if they are the same. None if this one is
    /// alone or the ring does not exist.
    pub fn beside(&self, ring: u8) -> Vec<MemberId> {
        let (members, me) = (&self.0.membership, &self.0.me);
        if ring >= members.params().rings {
            return Vec::new();
        }
        let before = members.predecessor(ring, me).map(|ix| members.id(ix)).filter(|id| id != me);
        let mut beside: Vec<_> =
            before.into_iter().chain(self.after(ring, |ix| members.is_live(*ix))).collect();
        beside.dedup();
        beside
    }

    /// The closest member after this one on a ring that is live or degraded (R8). `None` if there is no other one, or no
    /// such ring.
    pub fn successor(&self, ring: u8) -> Option<MemberId> {
        let members = &self.0.membership;
        self.after(ring, |ix| members.is_live(*ix) || members.standing(*ix) == Standing::Degraded)
    }

    fn after(&self, ring: u8, fits: impl Fn(&Ix) -> bool) -> Option<MemberId> {
        let members = &self.0.membership;
        let mut after = (ring < members.params().rings).then(|| members.successors(ring, &self.0.me))?;
        after.find(fits).map(|ix| members.id(ix))
    }

    /// All members of a ring in order, starting with this one: id, state, and whether the member accepts accusations
    /// there (R3). Empty if the ring does not exist. O(N).
    pub fn ring(&self, ring: u8) -> impl Iterator<Item = (MemberId, State, bool)> + '_ {
        let members = &self.0.membership;
        let mine = (ring < members.params().rings).then_some(self.0.my_ix);
        let others = mine.into_iter().flat_map(move |_| members.successors(ring, &self.0.me));
        mine.into_iter().chain(others).map(move |ix| {
            let enabled = members.peer(ix).note.mask().enabled(ring);
            (members.id(ix), self.standing(ix), enabled)
        })
    }

    /// Whether a ring neighbour had an equal view at its last ping or pong. Views differ for a moment while records
    /// spread. `None` for other members, whose last ping may be old, and before the first one.
    pub fn agrees_with(&self, id: &MemberId) -> Option<bool> {
        let theirs = self.0.sync.digest(id).filter(|_| self.0.detector.is_neighbour(id))?;
        Some(theirs == ShortHash::from(self.digest()))
    }

    /// The members that this one watches, with the results of their pings, by id.
    pub fn watched(&self) -> impl Iterator<Item = Watched> + '_ {
        self.0.detector.watched(self.0.membership.params().loss_ppm)
    }

    /// The members with a link.
    pub fn links(&self) -> impl Iterator<Item = &MemberId> {
        self.0.links.peers()
    }

    /// Explains a member's state. `None` if it is unknown.
    pub fn explain(&self, id: &MemberId) -> Option<Explanation> {
        let members = &self.0.membership;
        let ix = members.ix(id)?;
        let rings = members.peer(ix).note.mask().rings();
        let monitors = rings
            .filter_map(|ring| members.predecessor(ring, id).map(|monitor| (ring, members.id(monitor))))
            .collect();
        let minor = self.0.handshakes.minor(id);
        Some(Explanation { suspicion: self.suspicion_of(ix), monitors, minor })
    }

    /// A member's accusations; `None` if it is unknown. Cheaper than [`View::explain`], which searches the rings.
    pub fn suspicion(&self, id: &MemberId) -> Option<Suspicion> {
        self.0.membership.ix(id).map(|ix| self.suspicion_of(ix))
    }

    /// All members with accusations, valid or not, and those that stay down without one (R6).
    pub fn suspicions(&self) -> impl Iterator<Item = Suspicion> + '_ {
        self.0.membership.with_accusations().map(|ix| self.suspicion_of(ix))
    }

    fn suspicion_of(&self, ix: Ix) -> Suspicion {
        let case = self.0.membership.suspicion(ix);
        let held = |slot: &crate::membership::Slot| HeldAccusation {
            accusation: Arc::clone(&slot.accusation),
            valid: slot.valid,
            since: slot.since,
        };
        Suspicion {
            member: self.show(ix),
            quarantined_until: case.and_then(|case| case.quarantined_until),
            deadline: case.filter(|case| case.rank.is_none()).and_then(|case| case.timer),
            accusations: case.map(|case| case.slots.iter().map(held).collect()).unwrap_or_default(),
        }
    }

    /// How much is held for peers.
    pub fn load(&self) -> Load {
        self.0.load()
    }

    /// Whether to accept requests and streams of this member. Remembered members may send, because that shows
    /// that they are alive.
    pub fn accepts_messages_of(&self, id: &MemberId) -> bool {
        self.state_of(id).is_some_and(|state| !state.is_out())
    }

    /// Appends the records to keep for the next run, for [`PersistedState`](crate::config::PersistedState). O(N).
    pub fn snapshot(&self, out: &mut Vec<u8>) {
        self.saved().snapshot(&self.0.me, out);
    }

    /// The records of [`View::snapshot`], to be written later.
    pub fn saved(&self) -> Snapshot {
        Snapshot::of(&self.0.membership, self.0.bootstrap.is_confirmed())
    }

    fn show(&self, ix: Ix) -> MemberView {
        let members = &self.0.membership;
        let peer = members.peer(ix);
        MemberView {
            id: peer.note.id(),
            state: self.standing(ix),
            cause: peer.note.cause(),
            since: members
                .suspected_since(ix)
                .unwrap_or_else(|| members.standing_since(ix))
                .min(self.0.now.mono),
            epoch: peer.note.epoch(),
            mask: peer.note.mask(),
            addrs: peer.note.addrs(),
            tags: peer.note.tags().to_vec(),
        }
    }

    fn show_revoked(&self, id: MemberId) -> MemberView {
        MemberView {
            id,
            state: State::Revoked,
            cause: None,
            since: self.0.membership.revoked_since(&id).unwrap_or_default(),
            epoch: 0,
            mask: Mask::all(self.0.membership.params().rings),
            addrs: Vec::new(),
            tags: Vec::new(),
        }
    }

    fn standing(&self, ix: Ix) -> State {
        let members = &self.0.membership;
        match members.standing(ix) {
            _ if ix == self.0.my_ix && self.0.membership.is_revoked(&self.0.me) => State::Revoked,
            Standing::Live if self.0.remembered.contains(ix, self.0.my_ix, &self.0.membership) => {
                State::Remembered
            }
            Standing::Live if self.0.membership.is_suspected(ix) => State::Accused,
            Standing::Live => State::Live,
            Standing::Down => State::Down,
            Standing::Degraded => State::Degraded,
            Standing::Left if members.peer(ix).note.cause().is_some() => State::Down,
            Standing::Left => State::Left,
        }
    }
}
