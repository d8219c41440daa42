//! Revocation lists: members that the CA has removed before their certificates expire
//! (docs/internals/protocol/identity.md, "Certificates and revocation").

use crate::{
    MemberId, Wall,
    certificate::Root,
    codes::{BODY_REVOCATION, BODY_VERSION, BODY_VERSION_SUCCESSION},
    crypto::{Hash, Signed, Signer, Verifier},
    limits::{BUNDLE_MAX, REVOKED_MAX},
    params::ClusterParams,
    types::id::IdPrefix,
    util::read::Reader,
};
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A revoked member, or a [`RoleChange`](super::RoleChange).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RevocationEntry {
    /// Id of the revoked member, or the key of the role change.
    pub id: MemberId,
    /// Time until which the member's last certificate can be used or renewed. The entry can then be
    /// dropped.
    pub until: Wall,
}

/// Identifies a revocation list. The greater version is the newer one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ListVersion {
    sequence: u64,
    /// Truncated hash of the list.
    hash: [u8; 8],
}

impl Ord for ListVersion {
    /// Orders by sequence number. On a tie, the lower hash wins.
    fn cmp(&self, other: &Self) -> core::cmp::Ordering {
        (self.sequence, other.hash).cmp(&(other.sequence, self.hash))
    }
}

impl PartialOrd for ListVersion {
    fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

/// The fields of a revocation list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevocationFields {
    /// Sequence number, which increases with every list. Must not be 0.
    pub sequence: u64,
    /// The revoked members, in any order; at most 1,024.
    pub entries: Vec<RevocationEntry>,
    /// The root [bundle](Root::bundle) if the root was ever rotated or reissued, otherwise empty.
    pub succession: Vec<u8>,
}

impl RevocationFields {
    /// Signs the list with the root key. Duplicate entries are merged, keeping the later expiry.
    /// Returns `None` if there are more than 1,024 entries, the bundle exceeds 3 KiB, or the
    /// sequence number is 0.
    pub fn sign(mut self, cluster: &ClusterParams, root: &mut dyn Signer) -> Option<Revocations> {
        // In descending order, the latest expiry of each id comes first and is the one kept.
        self.entries.sort_unstable_by(|a, b| b.cmp(a));
        self.entries.dedup_by_key(|entry| entry.id);
        self.entries.reverse();

        if self.entries.len() > REVOKED_MAX
            || self.succession.len() > BUNDLE_MAX
            || self.sequence == 0
        {
            return None;
        }
        Some(Revocations::new(Signed::sign(&self.body(cluster), root)))
    }

    fn body(&self, cluster: &ClusterParams) -> Vec<u8> {
        let mut out =
            Vec::with_capacity(HEADER_LEN + self.entries.len() * ENTRY_LEN + self.succession.len());
        let version =
            if self.succession.is_empty() { BODY_VERSION } else { BODY_VERSION_SUCCESSION };

        out.extend([version, BODY_REVOCATION]);
        out.extend(cluster.id.prefix());
        out.extend(self.sequence.to_be_bytes());
        out.extend((self.entries.len() as u16).to_be_bytes());

        for entry in &self.entries {
            out.extend(entry.id.0);
            out.extend(entry.until.0.to_be_bytes());
        }

        out.extend(&self.succession);
        out
    }
}

/// Size of the header: version, domain, cluster, sequence and count.
const HEADER_LEN: usize = 2 + 8 + 8 + 2;
const SEQUENCE_AT: usize = 2 + 8;
const COUNT_AT: usize = SEQUENCE_AT + 8;
const ENTRY_LEN: usize = 32 + 8;

/// A well-formed revocation list for this cluster. The signature is not necessarily valid.
///
/// Occupies 40 bytes per entry, plus about 1,500 bytes during a root rotation.
///
/// Body: version `u8`, domain `u8`, cluster `[8]`, sequence `u64`, count `u16`, then the entries
/// sorted by id: id `[32]`, until `u64` (ms). Integers are big-endian. The list is signed by the
/// cluster's root.
///
/// During a root rotation the version is 2, and the [bundle](Root::bundle) of both roots is
/// appended to the body. All members thus learn about the new root together, and members that trust
/// the former root can still verify the list.
///
/// Members enforce the union of all lists; see [`RevocationSet`](super::RevocationSet).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Revocations {
    signed: Signed,
    hash: Hash,
}

/// Error returned when parsing a revocation list fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RevocationsError {
    /// The list has a newer version. This does not count as misbehaviour.
    #[error("unsupported revocation list version")]
    NewerVersion,
    /// The list belongs to another cluster.
    #[error("revocation list belongs to another cluster")]
    OtherCluster,
    /// The list is malformed, which counts as misbehaviour.
    #[error("not a revocation list")]
    Malformed,
}

impl Revocations {
    /// Parses `body ‖ signature`. Does not check the signature.
    ///
    /// # Errors
    /// Returns a [`RevocationsError`] if `bytes` is not a valid list for this cluster. Never
    /// panics.
    pub fn parse(bytes: &[u8], cluster: &ClusterParams) -> Result<Self, RevocationsError> {
        let signed = Signed::from_bytes(bytes).ok_or(RevocationsError::Malformed)?;
        match signed.body() {
            [version, BODY_REVOCATION, ..] if *version > BODY_VERSION_SUCCESSION => {
                return Err(RevocationsError::NewerVersion);
            }
            [BODY_VERSION | BODY_VERSION_SUCCESSION, BODY_REVOCATION, rest @ ..] => {
                if !rest.starts_with(&cluster.id.prefix()) {
                    return Err(RevocationsError::OtherCluster);
                }
            }
            _ => return Err(RevocationsError::Malformed),
        }

        check_canonical(signed.body()).ok_or(RevocationsError::Malformed)?;
        Ok(Self::new(signed))
    }

    fn new(signed: Signed) -> Self {
        Self { hash: signed.hash(), signed }
    }

    /// Returns the sequence number, which increases with every list.
    pub fn sequence(&self) -> u64 {
        let mut bytes = [0; 8];
        bytes.copy_from_slice(&self.signed.body()[SEQUENCE_AT..SEQUENCE_AT + 8]);
        u64::from_be_bytes(bytes)
    }

    /// Iterates over the revoked members and role changes, sorted by id.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = RevocationEntry> + '_ {
        self.entries_from(&[])
    }

    /// Returns `true` if the member is revoked. Runs in O(log entries).
    pub fn contains(&self, id: &MemberId) -> bool {
        self.until(id).is_some()
    }

    /// Returns the time at which the member's entry can be dropped, or `None` if the list has no
    /// such entry.
    pub fn until(&self, id: &MemberId) -> Option<Wall> {
        self.entries_from(&id.0).next().filter(|entry| entry.id == *id).map(|entry| entry.until)
    }

    /// Returns `true` if any revoked id starts with `prefix`.
    pub(crate) fn contains_prefix(&self, prefix: &IdPrefix) -> bool {
        self.entries_from(prefix).next().is_some_and(|entry| entry.id.prefix() == *prefix)
    }

    /// Iterates over the entries whose id is at least `min_id`.
    pub(super) fn entries_from(
        &self,
        min_id: &[u8],
    ) -> impl ExactSizeIterator<Item = RevocationEntry> + use<'_> {
        let (entries, _) = self.signed.body()[HEADER_LEN..self.end()].as_chunks::<ENTRY_LEN>();
        let start = entries.partition_point(|entry| entry[..] < *min_id);
        entries[start..].iter().map(decode_entry)
    }

    /// Returns the offset just past the last entry.
    fn end(&self) -> usize {
        let count = decode_number(&self.signed.body()[COUNT_AT..HEADER_LEN]) as usize;
        HEADER_LEN + count * ENTRY_LEN
    }

    /// Returns the unverified root [bundle](Root::bundle), which is empty unless the root was
    /// rotated or reissued.
    pub fn succession(&self) -> &[u8] {
        &self.signed.body()[self.end()..]
    }

    /// Returns the hash of the body, which identifies the list.
    pub fn hash(&self) -> &Hash {
        &self.hash
    }

    /// Returns the body and signature in wire format.
    pub fn signed(&self) -> &Signed {
        &self.signed
    }

    /// Returns the root to trust after applying this list, or `None` if the cluster's CA did not
    /// sign it (R18). Always returns `None` in an open cluster, where anyone can sign.
    pub fn root_after(&self, root: &Root, verifier: &dyn Verifier) -> Option<Root> {
        let root = match self.succession() {
            [] => root.clone(),
            bundle => root.apply_bundle(bundle, verifier)?,
        };
        (!root.is_open() && self.signed().verify(verifier, &root.key)).then_some(root)
    }

    /// Returns `true` if the list was signed by the former root, which makes it obsolete.
    pub(crate) fn is_signed_by_former(&self, root: &Root, verifier: &dyn Verifier) -> bool {
        root.former().is_some_and(|former| self.signed().verify(verifier, &former.root.key))
    }

    /// Returns `true` if the list announces a root that requires a later version.
    pub(crate) fn has_unsupported_root(&self, root: &Root, verifier: &dyn Verifier) -> bool {
        root.has_later_successor(self.succession(), verifier)
    }

    /// Returns the version of the list. The greater version wins.
    pub(crate) fn version(&self) -> ListVersion {
        let mut hash = [0; 8];
        hash.copy_from_slice(&self.hash[..8]);
        ListVersion { sequence: self.sequence(), hash }
    }
}

fn decode_entry(entry: &[u8; ENTRY_LEN]) -> RevocationEntry {
    let mut id = [0; 32];
    id.copy_from_slice(&entry[..32]);
    RevocationEntry { id: MemberId(id), until: Wall(decode_number(&entry[32..])) }
}

/// Decodes a big-endian integer of at most 8 bytes.
fn decode_number(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte))
}

/// Checks that the encoding is canonical: the count matches and the ids are strictly ascending.
fn check_canonical(body: &[u8]) -> Option<()> {
    let mut reader = Reader::new(body);
    reader.take(SEQUENCE_AT)?;
    let sequence = reader.u64()?;
    let count = usize::from(reader.u16()?);
    let entries = reader.take(count * ENTRY_LEN)?;
    let succession = reader.rest();

    let is_sorted = entries.as_chunks::<ENTRY_LEN>().0.is_sorted_by(|a, b| a[..32] < b[..32]);
    let succession_lens = if body[0] == BODY_VERSION { 0..=0 } else { 1..=BUNDLE_MAX };
    let is_valid = sequence > 0
        && count <= REVOKED_MAX
        && is_sorted
        && succession_lens.contains(&succession.len());
    is_valid.then_some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ClusterId,
        crypto::{P256Signer, P256Verifier},
        params::ClusterSpec,
    };
    use alloc::vec;
    use proptest::prelude::*;

    fn cluster() -> ClusterParams {
        ClusterParams::new(ClusterId([3; 32]), &ClusterSpec::default())
            .expect("default spec is valid")
    }

    fn root() -> P256Signer {
        P256Signer::from_scalar(&[1; 32]).expect("valid scalar")
    }

    fn entry(id: u8, until: u64) -> RevocationEntry {
        RevocationEntry { id: MemberId([id; 32]), until: Wall(until) }
    }

    fn list(sequence: u64, entries: &[RevocationEntry]) -> Revocations {
        RevocationFields { sequence, entries: entries.to_vec(), succession: vec![] }
            .sign(&cluster(), &mut root())
            .expect("list is within limits")
    }

    #[test]
    fn list_round_trips_and_contains_revoked_ids() {
        let list = list(7, &[entry(9, 5), entry(2, 1), entry(9, 6), entry(4, 3)]);
        assert_eq!(list.entries().collect::<Vec<_>>(), [entry(2, 1), entry(4, 3), entry(9, 6)]);
        assert_eq!(list.sequence(), 7);
        let parsed =
            Revocations::parse(list.signed().bytes(), &cluster()).expect("list round-trips");
        assert_eq!(parsed, list);
        assert!(parsed.signed().verify(&P256Verifier, &root().public_key()));
        for id in 0..12 {
            let is_revoked = [2, 4, 9].contains(&id);
            assert_eq!(list.contains(&MemberId([id; 32])), is_revoked, "{id}");
            assert_eq!(list.contains_prefix(&[id; 8]), is_revoked, "{id}");
        }
        let near = MemberId(core::array::from_fn(|at| if at < 8 { 4 } else { 0 }));
        assert!(!list.contains(&near), "a shared prefix is not a match");
    }

    #[test]
    fn non_canonical_or_invalid_list_is_rejected() {
        let body = |entries: &[RevocationEntry]| {
            RevocationFields { sequence: 7, entries: entries.to_vec(), succession: vec![] }
                .body(&cluster())
        };
        let parse =
            |body: &[u8]| Revocations::parse(Signed::sign(body, &mut root()).bytes(), &cluster());
        let good = body(&[entry(1, 1), entry(2, 2)]);
        assert!(parse(&good).is_ok());
        let malformed = Err(RevocationsError::Malformed);
        assert_eq!(parse(&body(&[entry(2, 1), entry(1, 1)])), malformed, "out of order");
        assert_eq!(parse(&body(&[entry(1, 1), entry(1, 1)])), malformed, "duplicate entry");
        assert_eq!(parse(&good[..good.len() - 1]), malformed, "truncated");
        assert_eq!(parse(&[&good[..], &[0]].concat()), malformed, "too long");
        let mut zero = good.clone();
        zero[SEQUENCE_AT..SEQUENCE_AT + 8].fill(0);
        assert_eq!(parse(&zero), malformed, "sequence 0 is reserved");
        let mut other = good.clone();
        other[2] ^= 1;
        assert_eq!(parse(&other), Err(RevocationsError::OtherCluster));
        let mut newer = good.clone();
        newer[0] = BODY_VERSION_SUCCESSION + 1;
        assert_eq!(parse(&newer), Err(RevocationsError::NewerVersion));
        let mut succession = good;
        succession[0] = BODY_VERSION_SUCCESSION;
        assert_eq!(parse(&succession), malformed, "succession version without a bundle");
        let largest = [&succession[..], &[7; BUNDLE_MAX]].concat();
        assert!(parse(&largest).is_ok_and(|list| list.succession() == [7; BUNDLE_MAX]));
        assert_eq!(parse(&[&largest[..], &[7]].concat()), malformed, "too long");
        assert_eq!(Revocations::parse(&[0; 5], &cluster()), malformed);
    }

    #[test]
    fn list_size_is_bounded() {
        let many = |count: usize| {
            let id = |n: usize| {
                MemberId(core::array::from_fn(|at| if at == 0 { (n >> 8) as u8 } else { n as u8 }))
            };
            let entries =
                (0..count).map(|n| RevocationEntry { id: id(n), until: Wall(1) }).collect();
            RevocationFields { sequence: 1, entries, succession: vec![] }
                .sign(&cluster(), &mut root())
        };
        assert!(many(REVOKED_MAX).is_some_and(|list| list.entries().len() == REVOKED_MAX));
        assert!(many(REVOKED_MAX + 1).is_none());
    }

    #[test]
    fn r18_list_can_carry_root_bundle() {
        let fields = RevocationFields {
            sequence: 7,
            entries: vec![entry(2, 1), entry(4, 3)],
            succession: vec![9; 30],
        };
        let list = fields.clone().sign(&cluster(), &mut root()).expect("list is within limits");

        assert_eq!(list.entries().collect::<Vec<_>>(), [entry(2, 1), entry(4, 3)]);
        assert_eq!(list.succession(), [9; 30]);
        assert!(list.contains(&MemberId([4; 32])) && !list.contains(&MemberId([9; 32])));
        assert_eq!(Revocations::parse(list.signed().bytes(), &cluster()), Ok(list));

        let long = RevocationFields { succession: vec![9; BUNDLE_MAX + 1], ..fields };
        assert_eq!(long.sign(&cluster(), &mut root()), None);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), cut in 0usize..200, flip in 0usize..200) {
            let _ = Revocations::parse(&bytes, &cluster());
            let mut list = list(7, &[entry(1, 1), entry(2, 2)]).signed().bytes().to_vec();
            if let Some(byte) = list.get_mut(flip) {
                *byte ^= 0x55;
            }
            list.truncate(cut);
            if let Ok(list) = Revocations::parse(&list, &cluster()) {
                let _ = (list.sequence(), list.entries().count(), list.contains(&MemberId([1; 32])));
            }
        }
    }
}
