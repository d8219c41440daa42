//! Indexed storage for members with a valid certificate and lease.

use super::Sorted;
use crate::{
    MemberId, Mono, certificate::Certificate, records::note::Note, rings::Ids, types::id::IdPrefix,
};
use alloc::{sync::Arc, vec::Vec};

/// A member's index in the roster. Indices are reused after a member is removed.
pub(crate) type Ix = u32;

/// The state derived from a member's own records. Accusations are stored separately, so that
/// crashes do not modify this state and views can keep sharing it.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) certificate: Arc<Certificate>,
    pub(crate) note: Arc<Note>,
    /// Whether the note says that the member has left.
    pub(super) has_left: bool,
    /// Time at which the member last arrived, left or returned, according to its notes.
    pub(super) since: Mono,
    /// Time at which the lease or certificate expires (R20).
    pub(crate) until: Mono,
    /// Time at which the member was discovered.
    pub(super) known_since: Mono,
    /// Time at which the note was received.
    pub(crate) note_since: Mono,
    /// Time at which the certificate was received.
    pub(crate) certificate_since: Mono,
    /// Whether the certificate replaced an earlier one (R18), in which case peers that have all
    /// other records may lack it.
    pub(crate) renewed: bool,
}

/// Number of members per chunk. Modifying a shared roster copies one chunk.
const CHUNK: usize = 16;

type Chunk = [Option<Peer>; CHUNK];

/// All members, addressed by the indices used in the ring tables. Clones share all data, and a
/// change copies one chunk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Roster {
    chunks: Arc<Vec<Arc<Chunk>>>,
    /// Lowest index that has never been used.
    next_index: Ix,
    free: Vec<Ix>,
    /// Leading bytes of each id, paired with the member's index.
    by_id: Sorted<(u64, Ix)>,
}

/// Returns the id prefix by which `by_id` is sorted.
fn sort_key(id: &MemberId) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = id.0;
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}

impl Roster {
    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn insert(&mut self, peer: Peer) -> Ix {
        let id = peer.certificate.id;
        debug_assert!(self.ix(&id).is_none(), "{id:?} is already in the roster");

        let ix = self.free.pop().unwrap_or_else(|| self.grow());
        *self.entry_mut(ix) = Some(peer);
        self.by_id.insert((sort_key(&id), ix));
        ix
    }

    /// Returns an exclusive upper bound on all indices allocated so far.
    pub(super) fn index_bound(&self) -> Ix {
        self.next_index
    }

    pub(super) fn get(&self, ix: Ix) -> Option<&Peer> {
        self.chunks[ix as usize / CHUNK][ix as usize % CHUNK].as_ref()
    }

    /// Allocates a new index. The chunk list is long-lived, so it grows by an eighth instead of
    /// doubling.
    fn grow(&mut self) -> Ix {
        let ix = self.next_index;
        self.next_index += 1;

        if ix as usize == self.chunks.len() * CHUNK {
            let chunks = Arc::make_mut(&mut self.chunks);
            if chunks.len() == chunks.capacity() {
                chunks.reserve_exact(chunks.len() / 8 + 1);
            }
            chunks.push(Arc::default());
        }
        ix
    }

    fn entry_mut(&mut self, ix: Ix) -> &mut Option<Peer> {
        let chunk = &mut Arc::make_mut(&mut self.chunks)[ix as usize / CHUNK];
        &mut Arc::make_mut(chunk)[ix as usize % CHUNK]
    }

    pub(crate) fn remove(&mut self, ix: Ix) -> Peer {
        let peer = self.entry_mut(ix).take().expect("index should refer to a member");
        self.by_id.remove(&(sort_key(&peer.certificate.id), ix));
        self.free.push(ix);
        peer
    }

    pub(crate) fn ix(&self, id: &MemberId) -> Option<Ix> {
        let sort_key = sort_key(id);
        let candidates = self.by_id.from((sort_key, 0)).take_while(|(other, _)| *other == sort_key);
        candidates.map(|(_, ix)| ix).find(|ix| self.id(*ix) == id)
    }

    pub(crate) fn by_id(&self, id: &MemberId) -> Option<&Peer> {
        self.ix(id).map(|ix| &self[ix])
    }

    /// Returns the member whose id starts with `prefix`.
    pub(crate) fn by_prefix(&self, prefix: &IdPrefix) -> Option<Ix> {
        let prefix = u64::from_be_bytes(*prefix);
        let (sort_key, ix) = self.by_id.from((prefix, 0)).next()?;
        (sort_key == prefix).then_some(ix)
    }

    /// Returns all ids and indices, ordered by id. Ids that share their first eight bytes are
    /// ordered by index.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&MemberId, Ix)> {
        self.by_id.iter().map(|(_, ix)| (self.id(ix), ix))
    }

    /// See [`Membership::assert_invariants`](super::Membership::assert_invariants).
    pub(super) fn assert_invariants(&self) {
        debug_assert_eq!(
            self.by_id.len() + self.free.len(),
            self.next_index as usize,
            "each index must be either in use or free"
        );
    }
}

impl core::ops::Index<Ix> for Roster {
    type Output = Peer;

    fn index(&self, ix: Ix) -> &Peer {
        self.get(ix).expect("index should refer to a member")
    }
}

impl core::ops::IndexMut<Ix> for Roster {
    fn index_mut(&mut self, ix: Ix) -> &mut Peer {
        self.entry_mut(ix).as_mut().expect("index should refer to a member")
    }
}

impl Ids for Roster {
    fn id(&self, index: u32) -> &MemberId {
        &self[index].certificate.id
    }
}
