//! Member id prefixes, which identify trie nodes.

use crate::MemberId;
use core::{cmp::Ordering, fmt};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, SeqAccess, Visitor},
    ser::SerializeTuple,
};

/// The first 0 to 64 nibbles of a member id. Identifies a trie node, which need not exist.
///
/// Encoded as the nibble count followed by ⌈count / 2⌉ bytes, high nibble first and zero-padded.
/// All other encodings are rejected, so the encoding is canonical.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Prefix {
    /// Two nibbles per byte, zero-padded after `len`.
    nibbles: [u8; 32],
    len: u8,
}

impl Prefix {
    /// The empty prefix, which identifies the root and matches every id.
    pub const ROOT: Self = Self { nibbles: [0; 32], len: 0 };
    /// Number of nibbles in an id.
    pub const MAX: u8 = 64;

    /// Returns the first `len` nibbles of `id`. `len` is capped at [`Self::MAX`].
    pub fn of(id: &MemberId, len: u8) -> Self {
        let len = len.min(Self::MAX);
        let mut nibbles = id.0;
        nibbles[usize::from(len.div_ceil(2))..].fill(0);
        if len & 1 == 1 {
            nibbles[usize::from(len / 2)] &= 0xf0;
        }
        Self { nibbles, len }
    }

    /// Appends the low four bits of `nibble`. Returns `None` if the prefix is already a full id.
    pub fn child(&self, nibble: u8) -> Option<Self> {
        let mut child = *self;
        let byte = child.nibbles.get_mut(usize::from(self.len / 2))?;
        *byte |= if self.len & 1 == 0 { nibble << 4 } else { nibble & 15 };
        child.len += 1;
        Some(child)
    }

    /// Returns the number of nibbles.
    pub fn depth(&self) -> u8 {
        self.len
    }

    /// Returns `true` if `id` starts with this prefix.
    pub fn contains(&self, id: &MemberId) -> bool {
        self.cmp_id(id).is_eq()
    }

    /// Iterates over the nibbles, starting at the root.
    pub(super) fn path(&self) -> impl Iterator<Item = u8> {
        (0..self.len).map(|depth| nibble(&self.nibbles, depth))
    }

    /// Returns whether `id` sorts before, within or after the range of this prefix.
    pub(super) fn cmp_id(&self, id: &MemberId) -> Ordering {
        Self::of(id, self.len).nibbles.cmp(&self.nibbles)
    }

    fn bytes(&self) -> &[u8] {
        &self.nibbles[..usize::from(self.len.div_ceil(2))]
    }
}

/// Returns the nibble at index `depth`, which must be less than 64.
pub(super) fn nibble(bytes: &[u8; 32], depth: u8) -> u8 {
    let byte = bytes[usize::from(depth / 2)];
    if depth & 1 == 0 { byte >> 4 } else { byte & 15 }
}

impl fmt::Debug for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("/")?;
        self.path().try_for_each(|nibble| write!(f, "{nibble:x}"))
    }
}

impl Serialize for Prefix {
    /// Serialises as a tuple whose length is determined by the first byte.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut tuple = serializer.serialize_tuple(1 + self.bytes().len())?;
        tuple.serialize_element(&self.len)?;
        self.bytes().iter().try_for_each(|byte| tuple.serialize_element(byte))?;
        tuple.end()
    }
}

impl<'de> Deserialize<'de> for Prefix {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_tuple(33, PrefixVisitor)
    }
}

struct PrefixVisitor;

impl<'de> Visitor<'de> for PrefixVisitor {
    type Value = Prefix;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("at most 64 nibbles")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Prefix, A::Error> {
        let mut next =
            || seq.next_element::<u8>()?.ok_or_else(|| A::Error::custom("truncated prefix"));

        let len = next()?;
        if len > Prefix::MAX {
            return Err(A::Error::custom("more than 64 nibbles"));
        }

        let mut nibbles = [0; 32];
        for byte in &mut nibbles[..usize::from(len.div_ceil(2))] {
            *byte = next()?;
        }

        let prefix = Prefix::of(&MemberId(nibbles), len);
        if prefix.nibbles != nibbles {
            return Err(A::Error::custom("non-zero padding nibble"));
        }
        Ok(prefix)
    }
}
