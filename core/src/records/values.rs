//! A member's values: key → value pairs covered by a single signature (R26 to R28).
//!
//! The signature covers a short head that contains the hash of all pairs. Only changed pairs need
//! to be sent, because the receiver can merge them into its older set and verify the hash.
//!
//! Head: version `u8`, domain `u8`, cluster `[8]`, member `[32]`, number `u64`, floor `u64`, hash
//! of the pairs `[32]`, then the signature. Pair: key length `u8`, key, number of the set that last
//! changed it `u64`, value length `u16`, value. A length of 0xFFFF marks a tombstone for a removed
//! key. Keys are sorted and unique. Tombstones whose number is at or below the floor are omitted.
//! Integers are big-endian.

use crate::{
    MemberId,
    codes::{BODY_VALUES, BODY_VERSION, HASH_VALUES},
    crypto::{Hash, ShortHash, Signed, Signer, hash},
    limits::{VALUES_MAX, VALUES_REMOVED_MAX},
    params::ClusterParams,
    util::read::Reader,
};
use alloc::{borrow::Cow, collections::BTreeMap, vec::Vec};
use serde::{Deserialize, Serialize};

/// Offsets in the head.
const ID_AT: usize = 2 + 8;
const NUMBER_AT: usize = ID_AT + 32;
const FLOOR_AT: usize = NUMBER_AT + 8;
const PAIRS_AT: usize = FLOOR_AT + 8;
const HEAD_LEN: usize = PAIRS_AT + 32;

/// Value length that marks a tombstone.
const REMOVED: u16 = u16::MAX;

/// The size of a pair without its key and value.
pub(crate) const PAIR_OVERHEAD: usize = 1 + 8 + 2;

/// Identifies a version of a member's set. The greater version wins (R27). Number 0 means that
/// there is no set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SetVersion {
    pub(crate) number: u64,
    hash: ShortHash,
}

impl Ord for SetVersion {
    /// If the numbers are equal, the lower hash wins.
    fn cmp(&self, other: &Self) -> core::cmp::Ordering {
        (self.number, other.hash).cmp(&(other.number, self.hash))
    }
}

impl PartialOrd for SetVersion {
    fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

/// A full set or a delta, as sent to a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Change<'a> {
    pub(crate) head: &'a [u8],
    /// Whether `pairs` contains all pairs, or only those that changed.
    pub(crate) is_whole: bool,
    #[serde(borrow)]
    pub(crate) pairs: Cow<'a, [u8]>,
}

/// The signed part of a set. The signature may not have been checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    signed: Signed,
    hash: Hash,
}

/// Error returned when parsing a head fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HeadError {
    /// The head has a newer version or belongs to another cluster. This does not count as
    /// misbehaviour.
    Foreign,
    /// The head is malformed, which counts as misbehaviour.
    Malformed,
}

impl Head {
    /// Parses `body ‖ signature`. Does not check the signature.
    pub(crate) fn parse(bytes: &[u8], cluster: &ClusterParams) -> Result<Self, HeadError> {
        let signed = Signed::from_bytes(bytes).ok_or(HeadError::Malformed)?;
        match signed.body() {
            [version, BODY_VALUES, ..] if *version > BODY_VERSION => Err(HeadError::Foreign),
            [BODY_VERSION, BODY_VALUES, rest @ ..] if rest.len() + 2 == HEAD_LEN => {
                let is_ours = rest.starts_with(&cluster.id.prefix());
                if is_ours { Ok(Self::new(signed)) } else { Err(HeadError::Foreign) }
            }
            _ => Err(HeadError::Malformed),
        }
    }

    fn new(signed: Signed) -> Self {
        Self { hash: signed.hash(), signed }
    }

    fn sign(
        cluster: &ClusterParams,
        owner: &MemberId,
        number: u64,
        floor: u64,
        pairs: &[u8],
        signer: &mut dyn Signer,
    ) -> Self {
        let mut body = Vec::with_capacity(HEAD_LEN);
        body.extend([BODY_VERSION, BODY_VALUES]);
        body.extend(cluster.id.prefix());
        body.extend(owner.0);
        body.extend(number.to_be_bytes());
        body.extend(floor.to_be_bytes());
        body.extend(hash(HASH_VALUES, &[pairs]));
        Self::new(Signed::sign(&body, signer))
    }

    fn array<const N: usize>(&self, at: usize) -> [u8; N] {
        let mut bytes = [0; N];
        bytes.copy_from_slice(&self.signed.body()[at..at + N]);
        bytes
    }

    pub(crate) fn owner(&self) -> MemberId {
        MemberId(self.array(ID_AT))
    }

    pub(crate) fn version(&self) -> SetVersion {
        SetVersion { number: self.number(), hash: self.hash.into() }
    }

    fn number(&self) -> u64 {
        u64::from_be_bytes(self.array(NUMBER_AT))
    }

    /// Returns the number up to which tombstones have been dropped.
    fn floor(&self) -> u64 {
        u64::from_be_bytes(self.array(FLOOR_AT))
    }

    /// Returns the body and signature in wire format.
    pub(crate) fn signed(&self) -> &Signed {
        &self.signed
    }

    /// Returns the hash of the body, which in turn covers the pairs.
    pub(crate) fn hash(&self) -> &Hash {
        &self.hash
    }
}

/// A key with its value, or a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Pair<'a> {
    key: &'a str,
    /// Number of the set that last changed this pair.
    number: u64,
    /// The value, or `None` for a tombstone.
    value: Option<&'a [u8]>,
}

impl<'a> Pair<'a> {
    fn read(reader: &mut Reader<'a>) -> Option<Self> {
        let key_len = usize::from(reader.u8()?);
        let key = core::str::from_utf8(reader.take(key_len)?).ok()?;
        let number = reader.u64()?;
        let value = match reader.u16()? {
            REMOVED => None,
            len => Some(reader.take(usize::from(len))?),
        };
        Some(Self { key, number, value })
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.push(self.key.len() as u8);
        out.extend_from_slice(self.key.as_bytes());
        out.extend(self.number.to_be_bytes());
        out.extend(self.value.map_or(REMOVED, |value| value.len() as u16).to_be_bytes());
        out.extend_from_slice(self.value.unwrap_or_default());
    }
}

/// Decodes pairs. Returns `None` if they are malformed or unsorted.
fn read(bytes: &[u8]) -> Option<Vec<Pair<'_>>> {
    let mut reader = Reader::new(bytes);
    let mut pairs = Vec::new();
    while !reader.is_empty() {
        pairs.push(Pair::read(&mut reader)?);
    }

    pairs.is_sorted_by(|a, b| a.key < b.key).then_some(pairs)
}

fn write<'a>(pairs: impl IntoIterator<Item = &'a Pair<'a>>) -> Vec<u8> {
    let mut out = Vec::new();
    for pair in pairs {
        pair.write(&mut out);
    }
    out
}

/// A snapshot of all values of one member. A set is accepted atomically (R26).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ValueSet {
    head: Head,
    pairs: Vec<u8>,
}

impl ValueSet {
    /// Signs a set with the given pairs as the successor of `previous`. If `previous` is `None`,
    /// peers receive the full set, because their state is unknown.
    pub(crate) fn sign<'a>(
        cluster: &ClusterParams,
        owner: &MemberId,
        number: u64,
        previous: Option<&Self>,
        pairs: impl Iterator<Item = (&'a str, &'a [u8])>,
        signer: &mut dyn Signer,
    ) -> Self {
        let stored = previous.and_then(|previous| read(&previous.pairs)).unwrap_or_default();

        // Start with a tombstone for every stored key. Only those of removed keys will remain.
        let tombstones = stored.iter().map(|pair| match pair.value {
            Some(_) => Pair { number, value: None, ..*pair },
            None => *pair,
        });
        let mut by_key: BTreeMap<&str, Pair<'_>> =
            tombstones.map(|pair| (pair.key, pair)).collect();

        // An unchanged pair keeps its number, so that deltas omit it (R28).
        for (key, value) in pairs {
            let old = stored.binary_search_by(|pair| pair.key.cmp(key)).ok().map(|at| stored[at]);
            let unchanged = old.filter(|pair| pair.value == Some(value));
            by_key.insert(key, unchanged.unwrap_or(Pair { key, number, value: Some(value) }));
        }

        // Dropping the tombstones raises the floor, so peers with an older set receive a full one.
        let removed = by_key.values().filter(|pair| pair.value.is_none());
        let removed_size: usize = removed.map(|pair| pair.key.len() + PAIR_OVERHEAD).sum();
        let mut floor = previous.map_or(number, |previous| previous.head.floor());
        if removed_size > VALUES_REMOVED_MAX {
            by_key.retain(|_, pair| pair.value.is_some());
            floor = number;
        }

        let pairs = write(by_key.values());
        let head = Head::sign(cluster, owner, number, floor, &pairs, signer);
        Self { head, pairs }
    }

    /// Applies a change to the `stored` set (R26, R28). Returns `None` if the result does not match
    /// the signed hash.
    pub(crate) fn assemble(
        head: Head,
        is_whole: bool,
        pairs: &[u8],
        stored: Option<&Self>,
    ) -> Option<Self> {
        let pairs = if is_whole { pairs.to_vec() } else { merge(stored, pairs, head.floor())? };

        let is_valid = pairs.len() <= VALUES_MAX + VALUES_REMOVED_MAX
            && head.array(PAIRS_AT) == hash(HASH_VALUES, &[&pairs])
            && read(&pairs)?.iter().all(|pair| pair.number <= head.number());
        is_valid.then_some(Self { head, pairs })
    }

    /// Returns the change to send to a peer whose set has the given `number` (0 if it has no set).
    pub(crate) fn change_since(&self, number: u64) -> Change<'_> {
        let is_whole = number == 0 || number < self.head.floor() || number >= self.head.number();
        let pairs = if is_whole {
            Cow::Borrowed(&self.pairs[..])
        } else {
            let pairs = read(&self.pairs).unwrap_or_default();
            Cow::Owned(write(pairs.iter().filter(|pair| pair.number > number)))
        };
        Change { head: self.head.signed.bytes(), is_whole, pairs }
    }

    /// Returns the bytes charged to the owner for updating `stored` to this set (R29): the size of
    /// the delta, or of all pairs if the delta does not reproduce this set.
    pub(crate) fn update_size(&self, stored: Option<&Self>) -> usize {
        self.delta_from(stored).map_or(self.pairs.len(), |delta| delta.len())
    }

    /// Returns the delta that turns `stored` into this set, or `None` if there is no such delta
    /// (R28).
    pub(crate) fn delta_from(&self, stored: Option<&Self>) -> Option<Cow<'_, [u8]>> {
        let change = self.change_since(stored?.head.number());
        let fits = !change.is_whole
            && Self::assemble(self.head.clone(), false, &change.pairs, stored).is_some();
        fits.then_some(change.pairs)
    }

    pub(crate) fn head(&self) -> &Head {
        &self.head
    }

    /// Iterates over the keys and values, sorted by key.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &[u8])> {
        let pairs = read(&self.pairs).unwrap_or_default();
        pairs.into_iter().filter_map(|pair| pair.value.map(|value| (pair.key, value)))
    }

    /// Returns the approximate size on the wire and in memory.
    pub(crate) fn size(&self) -> usize {
        self.head.signed.bytes().len() + self.pairs.len()
    }
}

/// Merges changed pairs into a set, and drops the tombstones at or below `floor`.
fn merge(stored: Option<&ValueSet>, changes: &[u8], floor: u64) -> Option<Vec<u8>> {
    let stored = match stored {
        Some(stored) => read(&stored.pairs)?,
        None => Vec::new(),
    };
    let changes = read(changes)?;

    // The changes come last, so they replace stored pairs with the same key.
    let pairs = stored.into_iter().chain(changes);
    let mut merged: BTreeMap<&str, Pair<'_>> = pairs.map(|pair| (pair.key, pair)).collect();
    merged.retain(|_, pair| pair.value.is_some() || pair.number > floor);
    Some(write(merged.values()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ClusterId,
        crypto::{P256Signer, P256Verifier},
        params::ClusterSpec,
    };
    use alloc::{format, string::String, vec};
    use proptest::prelude::*;

    const OWNER: MemberId = MemberId([7; 32]);

    fn cluster() -> ClusterParams {
        ClusterParams::new(ClusterId([9; 32]), &ClusterSpec::default())
            .expect("default spec is valid")
    }

    fn signer() -> P256Signer {
        P256Signer::from_scalar(&[5; 32]).expect("valid scalar")
    }

    type Pairs = BTreeMap<String, Vec<u8>>;

    fn sign(number: u64, previous: Option<&ValueSet>, pairs: &Pairs) -> ValueSet {
        let pairs = pairs.iter().map(|(key, value)| (key.as_str(), &value[..]));
        ValueSet::sign(&cluster(), &OWNER, number, previous, pairs, &mut signer())
    }

    /// Simulates sending `new` to a peer that has `stored`. Returns the bytes sent and the
    /// resulting set.
    fn receive(new: &ValueSet, stored: Option<&ValueSet>) -> (usize, Option<ValueSet>) {
        let change = new.change_since(stored.map_or(0, |stored| stored.head.number()));
        let head = Head::parse(change.head, &cluster()).expect("freshly signed head parses");
        (change.pairs.len(), ValueSet::assemble(head, change.is_whole, &change.pairs, stored))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        /// Generates an arbitrary history of changes and a reader that misses arbitrary parts of
        /// it.
        #[test]
        fn r28_delta_updates_any_older_set(
            steps in proptest::collection::vec((0..12u8, proptest::option::of(0..3u8), any::<bool>()), 1..60),
        ) {
            let mut pairs = Pairs::new();
            let mut own = None;
            let mut stored = None;

            for (number, (key, value, is_read)) in (5..).zip(steps) {
                // Use long keys so that tombstones are occasionally pruned.
                let key = format!("{key:0100}");
                match value {
                    Some(value) => drop(pairs.insert(key, vec![value; 3])),
                    None => drop(pairs.remove(&key)),
                }
                own = Some(sign(number, own.as_ref(), &pairs));

                if is_read && let Some(own) = &own {
                    stored = if stored.as_ref() == Some(own) { stored } else { receive(own, stored.as_ref()).1 };
                    prop_assert_eq!(stored.as_ref(), Some(own));
                    prop_assert!(own.iter().eq(pairs.iter().map(|(key, value)| (key.as_str(), &value[..]))));
                }
            }
        }

        #[test]
        fn arbitrary_pairs_decode_without_panic(bytes in proptest::collection::vec(0..4u8, 0..80)) {
            if let Some(pairs) = read(&bytes) {
                prop_assert_eq!(write(&pairs), bytes);
            }
        }
    }

    #[test]
    fn r26_signature_covers_entire_set() {
        let pairs = Pairs::from([("a".into(), vec![1]), ("b".into(), vec![])]);
        let set = sign(5, None, &pairs);
        let head = Head::parse(set.head.signed.bytes(), &cluster()).expect("well-formed head");
        assert!(head.signed().verify(&P256Verifier, &signer().public_key()));
        assert_eq!((head.owner(), head.version()), (OWNER, set.head.version()));

        let with = |change: &dyn Fn(&mut Vec<u8>)| {
            let mut pairs = set.pairs.clone();
            change(&mut pairs);
            ValueSet::assemble(head.clone(), true, &pairs, None)
        };
        assert_eq!(with(&|_| ()), Some(set.clone()));
        assert_eq!(with(&|pairs| pairs[1] ^= 1), None);
        assert_eq!(
            with(&|pairs| pairs.truncate(PAIR_OVERHEAD + 2)),
            None,
            "an omitted pair is detected"
        );

        let longer = [set.head.signed.bytes(), &[0]].concat();
        assert_eq!(Head::parse(&longer, &cluster()), Err(HeadError::Malformed));
    }

    #[test]
    fn r27_higher_number_wins_then_lower_hash() {
        let version = |number, hash| SetVersion { number, hash: ShortHash([hash; 16]) };
        assert!(version(2, 9) > version(1, 0) && version(1, 0) > version(1, 9));
        assert!(version(1, 255) > SetVersion::default() && version(0, 1) < SetVersion::default());
    }

    #[test]
    fn r28_deltas_are_small_and_tombstones_are_bounded() {
        let mut pairs: Pairs = (0..100).map(|n| (format!("{n:03}"), vec![0; 100])).collect();
        let mut own = sign(5, None, &pairs);

        for number in 6..2_000 {
            let stored = own.clone();
            pairs.insert(format!("job/{number}"), vec![0; 20]);
            pairs.remove(&format!("job/{}", number - 1));
            own = sign(number, Some(&own), &pairs);

            let (bytes, received) = receive(&own, Some(&stored));
            assert_eq!(received.as_ref(), Some(&own));
            assert_eq!(own.update_size(Some(&stored)), bytes);
            assert!(bytes < 100 || own.head.floor() == number, "{bytes} bytes for one key");
            assert!(own.pairs.len() < 100 * 120 + VALUES_REMOVED_MAX);
        }

        assert!(own.head.floor() < 1_999 && own.head.floor() > 1_900, "full transfers are rare");
    }
}
