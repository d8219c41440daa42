//! Rings: the orderings of members that determine monitoring relationships
//! (docs/internals/protocol/suspicion.md, "Rings").

mod table;
#[cfg(test)]
mod tests;

use crate::{
    ClusterId, MemberId,
    codes::HASH_RING,
    crypto::{Hash, hash},
};
use alloc::{boxed::Box, vec::Vec};
use core::{cmp::Ordering, fmt};
use table::{Cursor, Table};

/// The caller's member table, which the indices in [`Rings`] refer to.
///
/// An index must map to the same id while it is in use. Remove a member before reusing its index.
pub trait Ids {
    /// Returns the id of the member at `index`. Only called with indices that the caller inserted.
    fn id(&self, index: u32) -> &MemberId;
}

impl Ids for [MemberId] {
    fn id(&self, index: u32) -> &MemberId {
        &self[index as usize]
    }
}

impl Ids for Vec<MemberId> {
    fn id(&self, index: u32) -> &MemberId {
        &self[index as usize]
    }
}

/// The order of all known members on each ring.
///
/// Every call must pass the same `ids` table. Methods that take a `ring` panic if that ring does
/// not exist, so validate ring numbers received from peers first.
///
/// The position of an id on a ring is the SHA-256 of a domain tag, the cluster id, the ring's
/// number and the id. Members are ordered by position, then by id. [`Rings`] contains all known
/// members, including skippable ones.
///
/// An entry occupies 6 bytes: the first 2 bytes of the position, and an index into the caller's
/// member table. If those 2 bytes are equal, the full position is computed again: in one of seven
/// lookups among 10⁴ members, and about once per lookup among 10⁵. A ring is a list of short sorted
/// chunks shared through `Arc`. An update therefore rewrites one chunk per ring, and a clone, which
/// the simulator makes for each member, copies only one pointer per ring.
#[derive(Clone)]
pub struct Rings {
    hasher: PositionHasher,
    tables: Box<[Table]>,
    len: usize,
}

impl Rings {
    /// Creates `k` empty rings.
    pub fn new(cluster: ClusterId, k: u8) -> Self {
        let tables = (0..k).map(|_| Table::default()).collect();
        Self { hasher: PositionHasher { cluster, mask: u16::MAX }, tables, len: 0 }
    }

    /// Returns the number of members.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns `true` if there are no members.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the number of rings.
    pub fn k(&self) -> u8 {
        self.tables.len() as u8
    }

    /// Adds the member at `index` to every ring. Returns `false` and does nothing if its id is
    /// already present. Costs one hash and one short copy per ring.
    pub fn insert<I: Ids + ?Sized>(&mut self, ids: &I, index: u32) -> bool {
        let mut is_new = false;
        for (ring, table) in (0..=u8::MAX).zip(&mut self.tables) {
            is_new = table.insert(&self.hasher.order(ring, ids), index);
        }
        self.len += usize::from(is_new);
        is_new
    }

    /// Adds the members at `indices` to every ring, skipping any that are already present. Rewrites
    /// each chunk at most once, regardless of the batch size.
    pub fn insert_batch<I: Ids + ?Sized>(&mut self, ids: &I, indices: &[u32]) {
        let mut added = 0;
        for (ring, table) in (0..=u8::MAX).zip(&mut self.tables) {
            added = table.insert_batch(&self.hasher.order(ring, ids), indices);
        }
        self.len += added;
    }

    /// Removes the member at `index` from every ring. Returns `false` and does nothing if its id is
    /// not present.
    pub fn remove<I: Ids + ?Sized>(&mut self, ids: &I, index: u32) -> bool {
        let mut found = false;
        for (ring, table) in (0..=u8::MAX).zip(&mut self.tables) {
            found = table.remove(&self.hasher.order(ring, ids), ids.id(index));
        }
        self.len -= usize::from(found);
        found
    }

    /// Returns the position of `id` on `ring`. The id need not be present.
    pub fn position(&self, ring: u8, id: &MemberId) -> Hash {
        self.hasher.position(ring, id)
    }

    /// Iterates backwards from `of` over all other members, closest first. `of` need not be on the
    /// ring.
    ///
    /// Costs one hash and an O(log N) search, then O(1) per member.
    pub fn predecessors<I: Ids + ?Sized>(
        &self,
        ids: &I,
        ring: u8,
        of: &MemberId,
    ) -> impl Iterator<Item = u32> + use<'_, I> {
        let table = &self.tables[usize::from(ring)];
        let order = self.hasher.order(ring, ids);
        let (before, after) = table.around(&order, &order.sort_key(of));
        table.span(Cursor::START, before).rev().chain(table.span(after, table.end()).rev())
    }

    /// Iterates forwards from `of` over all other members, closest first. `of` need not be on the
    /// ring.
    ///
    /// Costs one hash and an O(log N) search, then O(1) per member.
    pub fn successors<I: Ids + ?Sized>(
        &self,
        ids: &I,
        ring: u8,
        of: &MemberId,
    ) -> impl Iterator<Item = u32> + use<'_, I> {
        let table = &self.tables[usize::from(ring)];
        let order = self.hasher.order(ring, ids);
        let (before, after) = table.around(&order, &order.sort_key(of));
        table.span(after, table.end()).chain(table.span(Cursor::START, before))
    }

    /// Iterates over the members strictly between `accuser` and `accused` on `ring`, closest to the
    /// accused first (R2). Neither needs to be on the ring. If they are equal, yields all other
    /// members.
    pub fn between<I: Ids + ?Sized>(
        &self,
        ids: &I,
        ring: u8,
        accuser: &MemberId,
        accused: &MemberId,
    ) -> impl Iterator<Item = u32> + use<'_, I> {
        let table = &self.tables[usize::from(ring)];
        let order = self.hasher.order(ring, ids);
        let accuser_key = order.sort_key(accuser);
        let accused_key = order.sort_key(accused);

        let (to, _) = table.around(&order, &accused_key);
        let (_, from) = table.around(&order, &accuser_key);

        // If the range does not wrap around, `far` is empty.
        let wraps = accuser_key >= accused_key;
        let (near, far) = if wraps {
            (table.span(Cursor::START, to), table.span(from, table.end()))
        } else {
            (table.span(from, to), table.span(Cursor::START, Cursor::START))
        };
        near.rev().chain(far.rev())
    }

    /// Returns `true` if `a` is a closer predecessor of `accused` on `ring` than `b` (R3). The
    /// accused itself counts as the farthest. Returns `false` if `a` equals `b`.
    pub fn is_closer(&self, ring: u8, accused: &MemberId, a: &MemberId, b: &MemberId) -> bool {
        let accused = self.hasher.sort_key(ring, accused);

        // Walking backwards reaches the keys below the accused's first, and the others after
        // wrapping around. Within each group, a greater key is closer.
        let closeness = |id| {
            let sort_key = self.hasher.sort_key(ring, id);
            (sort_key < accused, sort_key)
        };
        closeness(a) > closeness(b)
    }
}

impl fmt::Debug for Rings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Rings {{ k: {}, len: {} }}", self.k(), self.len)
    }
}

/// Computes ring positions for one cluster.
#[derive(Clone, Copy)]
struct PositionHasher {
    cluster: ClusterId,
    /// Mask for the position bits stored in an entry. All 16 bits, except in tests that force
    /// collisions.
    mask: u16,
}

impl PositionHasher {
    fn position(&self, ring: u8, id: &MemberId) -> Hash {
        hash(HASH_RING, &[&self.cluster.0, &[ring], &id.0])
    }

    fn sort_key<'a>(&self, ring: u8, id: &'a MemberId) -> SortKey<'a> {
        SortKey { position: self.position(ring, id), id }
    }

    fn order<'a, I: ?Sized>(&self, ring: u8, ids: &'a I) -> Order<'a, I> {
        Order { hasher: *self, ring, ids }
    }
}

/// Sort key of an id on one ring. The field order defines the comparison order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SortKey<'a> {
    position: Hash,
    id: &'a MemberId,
}

#[derive(Clone, Copy)]
#[repr(C, packed(2))]
struct Entry {
    prefix: u16,
    index: u32,
}

/// Comparator for the entries of one ring. Compares prefixes, and recomputes the full positions on
/// a tie.
struct Order<'a, I: ?Sized> {
    hasher: PositionHasher,
    ring: u8,
    ids: &'a I,
}

impl<I: Ids + ?Sized> Order<'_, I> {
    fn sort_key<'b>(&self, id: &'b MemberId) -> SortKey<'b> {
        self.hasher.sort_key(self.ring, id)
    }

    fn prefix(&self, position: &Hash) -> u16 {
        let [a, b, ..] = *position;
        u16::from_be_bytes([a, b]) & self.hasher.mask
    }

    fn entry(&self, index: u32, position: &Hash) -> Entry {
        Entry { prefix: self.prefix(position), index }
    }

    #[inline]
    fn cmp(&self, a: &Entry, b: &Entry) -> Ordering {
        match a.prefix.cmp(&b.prefix) {
            Ordering::Equal => self.cmp_full(a.index, &self.sort_key(self.ids.id(b.index))),
            cmp @ (Ordering::Less | Ordering::Greater) => cmp,
        }
    }

    #[inline]
    fn cmp_key(&self, entry: &Entry, sort_key: &SortKey<'_>) -> Ordering {
        match entry.prefix.cmp(&self.prefix(&sort_key.position)) {
            Ordering::Equal => self.cmp_full(entry.index, sort_key),
            cmp @ (Ordering::Less | Ordering::Greater) => cmp,
        }
    }

    /// Compares full positions. Kept out of the search loops because few comparisons need it.
    #[cold]
    #[inline(never)]
    fn cmp_full(&self, index: u32, sort_key: &SortKey<'_>) -> Ordering {
        match self.ids.id(index) {
            id if id == sort_key.id => Ordering::Equal,
            id => self.sort_key(id).cmp(sort_key),
        }
    }
}
