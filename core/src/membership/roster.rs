//! Members with a valid certificate and a valid lease, by index.

use super::Sorted;
use crate::{
    id::{IdPrefix, MemberId},
    records::{accusation::Accusation, certificate::Certificate, note::Note},
    rings::Ids,
    time::Mono,
};
use alloc::{sync::Arc, vec::Vec};
use core::time::Duration;

/// A member's index in the roster. It is used again after the member was removed.
pub(crate) type Ix = u32;

/// A member's standing follows from its own note, unless it is down. A suspected member is live until its timer fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Live,
    Down,
    Degraded,
    Left,
}

impl Standing {
    pub(crate) fn is_live(self) -> bool {
        self == Self::Live
    }

    /// What the owner's note says.
    pub(crate) fn from_note(note: &Note) -> Self {
        match (note.leaving(), note.degraded()) {
            (true, _) => Self::Left,
            (false, true) => Self::Degraded,
            (false, false) => Self::Live,
        }
    }
}

/// One member: what follows from its own records. What others say about it is kept elsewhere, so that views stay the
/// same here when members crash, and share this.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) certificate: Arc<Certificate>,
    pub(crate) note: Arc<Note>,
    /// What the note says. [`Membership::standing`](super::Membership::standing) is another one if the member is down.
    pub(super) declared: Standing,
    /// When this standing began.
    pub(super) since: Mono,
    /// When lease or certificate end (R9).
    pub(crate) until: Mono,
    /// When it became known here.
    pub(super) known_since: Mono,
    /// When its note was received.
    pub(crate) note_since: Mono,
    /// When its certificate was received.
    pub(crate) certificate_since: Mono,
    /// Whether the certificate replaced another one (R14): peers that have all other records may lack it.
    pub(crate) renewed: bool,
}

/// Members in a chunk. If a roster is shared, a change copies one chunk.
const CHUNK: usize = 16;

type Chunk = [Option<Peer>; CHUNK];

/// All members, by the indices that ring tables use. A clone shares everything; a change copies one chunk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Roster {
    chunks: Arc<Vec<Arc<Chunk>>>,
    /// The lowest index that was never used.
    fresh: Ix,
    free: Vec<Ix>,
    /// The first bytes of each id, with its index.
    by_id: Sorted<(u64, Ix)>,
}

/// The part of an id that `by_id` is sorted by.
fn lead(id: &MemberId) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = id.0;
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

impl Roster {
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn insert(&mut self, peer: Peer) -> Ix {
        let id = peer.certificate.id;
        debug_assert!(self.ix(&id).is_none(), "{id:?} was in the roster");
        let ix = self.free.pop().unwrap_or_else(|| self.grow());
        *self.place(ix) = Some(peer);
        self.by_id.insert((lead(&id), ix));
        ix
    }

    /// All indices so far are below this.
    pub(super) fn places(&self) -> Ix {
        self.fresh
    }

    pub(super) fn get(&self, ix: Ix) -> Option<&Peer> {
        self.chunks[ix as usize / CHUNK][ix as usize % CHUNK].as_ref()
    }

    /// Adds an index. The list of chunks grows by an eighth instead of doubling, because it is kept for long.
    fn grow(&mut self) -> Ix {
        let ix = self.fresh;
        self.fresh += 1;
        if ix as usize == self.chunks.len() * CHUNK {
            let chunks = Arc::make_mut(&mut self.chunks);
            if chunks.len() == chunks.capacity() {
                chunks.reserve_exact(chunks.len() / 8 + 1);
            }
            chunks.push(Arc::default());
        }
        ix
    }

    fn place(&mut self, ix: Ix) -> &mut Option<Peer> {
        let chunk = &mut Arc::make_mut(&mut self.chunks)[ix as usize / CHUNK];
        &mut Arc::make_mut(chunk)[ix as usize % CHUNK]
    }

    pub(crate) fn remove(&mut self, ix: Ix) -> Peer {
        let peer = self.place(ix).take().expect("only indices of members are kept");
        self.by_id.remove(&(lead(&peer.certificate.id), ix));
        self.free.push(ix);
        peer
    }

    pub(crate) fn ix(&self, id: &MemberId) -> Option<Ix> {
        let lead = lead(id);
        let alike = self.by_id.from((lead, 0)).take_while(|(other, _)| *other == lead);
        alike.map(|(_, ix)| ix).find(|ix| self.id(*ix) == id)
    }

    pub(crate) fn by_id(&self, id: &MemberId) -> Option<&Peer> {
        self.ix(id).map(|ix| &self[ix])
    }

    /// The member whose id starts with `prefix`.
    pub(crate) fn by_prefix(&self, prefix: &IdPrefix) -> Option<Ix> {
        let prefix = u64::from_be_bytes(*prefix);
        let (lead, ix) = self.by_id.from((prefix, 0)).next()?;
        (lead == prefix).then_some(ix)
    }

    /// Ids and indices, by id. Ids with the same first eight bytes are ordered by index.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&MemberId, Ix)> {
        self.by_id.iter().map(|(_, ix)| (self.id(ix), ix))
    }
}

impl core::ops::Index<Ix> for Roster {
    type Output = Peer;

    fn index(&self, ix: Ix) -> &Peer {
        self.get(ix).expect("only indices of members are kept")
    }
}

impl core::ops::IndexMut<Ix> for Roster {
    fn index_mut(&mut self, ix: Ix) -> &mut Peer {
        self.place(ix).as_mut().expect("only indices of members are kept")
    }
}

impl Ids for Roster {
    fn id(&self, index: u32) -> &MemberId {
        &self[index].certificate.id
    }
}

/// The accusations of one member at its current epoch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Suspicion {
    /// At most one per ring, by ring.
    pub(crate) slots: Vec<Slot>,
    /// `Some` if the member is down: its place in the order of derivation (R2, see [`support`](super::support)).
    pub(crate) rank: Option<u64>,
    /// Until when the member stays down without a supporting accusation (R6).
    pub(crate) quarantined_until: Option<Mono>,
    /// Whether its quarantine began when others returned that may have been cut off with it (R6).
    pub(crate) may_be_back: bool,
    /// When the member goes down, or its quarantine ends.
    pub(crate) timer: Option<Mono>,
    /// The first valid accusation was pushed (R7).
    pub(super) pushed_valid: bool,
    /// The first parked accusation was pushed (R7).
    pub(super) pushed_parked: bool,
    /// Whether the application knows this live member as accused.
    pub(super) is_reported: bool,
}

/// The closest accusation of one member on one ring (R2).
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    /// The accusation's ring, copied here because it is what slots are searched by.
    pub(crate) ring: u8,
    pub(crate) accuser: Ix,
    pub(crate) accusation: Arc<Accusation>,
    /// When it was received.
    pub(crate) received: Mono,
    /// Valid by R1. If not, it is *parked*: kept because it may become valid.
    pub(crate) valid: bool,
    /// Whether `valid` must be computed again.
    pub(super) unjudged: bool,
    /// When its age started (R4); `None` while it does not age.
    pub(crate) since: Option<Mono>,
    /// How much younger it was made because input waited here.
    pub(super) waited: Duration,
}

impl Slot {
    pub(super) fn new(accuser: Ix, accusation: Arc<Accusation>, received: Mono) -> Self {
        let (ring, waited) = (accusation.ring, Duration::ZERO);
        Self { ring, accuser, accusation, received, valid: false, unjudged: true, since: None, waited }
    }
}

impl Suspicion {
    pub(crate) fn slot(&self, ring: u8) -> Option<&Slot> {
        self.slots.iter().find(|slot| slot.ring == ring)
    }

    pub(super) fn slot_mut(&mut self, ring: u8) -> Option<&mut Slot> {
        self.slots.iter_mut().find(|slot| slot.ring == ring)
    }

    /// The accusation with the greatest age (R4).
    pub(crate) fn oldest(&self) -> Option<&Slot> {
        self.slots.iter().filter(|slot| slot.since.is_some()).min_by_key(|slot| slot.since)
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.slots.iter().any(|slot| slot.valid)
    }

    /// The same accusations, to be judged from scratch.
    pub(super) fn restarted(self) -> Self {
        let restarted = |slot: Slot| Slot::new(slot.accuser, slot.accusation, slot.received);
        let is_reported = self.is_reported && self.rank.is_none();
        let slots = self.slots.into_iter().map(restarted).collect();
        Self { slots, is_reported, ..Self::default() }
    }
}
