//! Notes: a member's signed description of itself (docs/internals/protocol/suspicion.md,
//! "Records").

use crate::{
    MemberId, Wall,
    codes::{BODY_NOTE, BODY_VERSION},
    crypto::{Hash, Signed, Signer},
    limits::{ADDRS_MAX, NOTE_FIELDS_MAX, TAGS_MAX},
    params::ClusterParams,
    records::{cause::Cause, mask::Mask},
    util::read::Reader,
};
use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

const FLAG_LEAVING: u8 = 1;
const FLAG_DRAINING: u8 = 2;
const FLAG_REBUTTAL: u8 = 4;
const FLAG_WILL: u8 = 8;
const FLAGS_KNOWN: u8 = FLAG_LEAVING | FLAG_DRAINING | FLAG_REBUTTAL | FLAG_WILL;

/// Field number of the cause in a will.
const FIELD_CAUSE: u8 = 1;
/// Field number of the generation. Omitted from the first note of a generation.
const FIELD_GENERATION: u8 = 2;
/// Field number of the current value set's sequence number. Omitted if there is no set.
const FIELD_VALUES: u8 = 3;

/// The fields of a note.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoteFields {
    /// The owner.
    pub id: MemberId,
    /// Signing time in milliseconds on the owner's wall clock, or the first epoch after the
    /// previous note and its wills if that is higher. Epochs are thus strictly increasing (R19).
    /// The lease starts at the epoch, so a newer note never expires before an older one (R20).
    pub epoch: u64,
    /// Whether the owner is leaving, and therefore no longer live in any view.
    pub leaving: bool,
    /// Whether the owner takes no new work, although it is live (R37).
    pub draining: bool,
    /// Whether the note is a rebuttal. Rebuttals are pushed in full (R7).
    pub rebuttal: bool,
    /// The rings on which the owner may be accused.
    pub mask: Mask,
    /// The owner's addresses, at most [`ADDRS_MAX`].
    pub addrs: Vec<SocketAddr>,
    /// Application data, at most [`TAGS_MAX`] bytes.
    pub tags: Vec<u8>,
    /// Epoch of the first note of the owner's current generation, or `None` if this is that note.
    pub generation: Option<u64>,
    /// Sequence number of the set that holds the owner's current values, which may not be signed
    /// yet (R33). `None` if the owner has no set.
    pub values: Option<u64>,
}

impl NoteFields {
    /// Encodes the body to be signed.
    pub fn body(&self, cluster: &ClusterParams) -> Vec<u8> {
        let mut out = Vec::with_capacity(96 + self.tags.len());
        out.extend([BODY_VERSION, BODY_NOTE]);
        out.extend(cluster.id.prefix());
        out.extend(self.id.0);
        out.extend(self.epoch.to_be_bytes());
        out.push(self.flags());
        self.mask.write(cluster.rings, &mut out);

        out.push(self.addrs.len() as u8);
        for addr in &self.addrs {
            write_addr(addr, &mut out);
        }

        out.extend((self.tags.len() as u16).to_be_bytes());
        out.extend_from_slice(&self.tags);

        for (field, value) in [(FIELD_GENERATION, self.generation), (FIELD_VALUES, self.values)] {
            if let Some(value) = value {
                write_number(field, value, &mut out);
            }
        }
        out
    }

    /// Signs the note.
    pub fn sign(self, cluster: &ClusterParams, signer: &mut dyn Signer) -> Note {
        self.sign_as(false, cluster, signer)
    }

    /// Signs the note. If `is_later_version` is set, adds unknown flags and an unknown field to
    /// imitate a later version in mixed-version tests.
    pub(crate) fn sign_as(
        &self,
        is_later_version: bool,
        cluster: &ClusterParams,
        signer: &mut dyn Signer,
    ) -> Note {
        let mut body = self.body(cluster);
        if is_later_version {
            body[FLAGS_AT] |= !FLAGS_KNOWN;
            body.extend([u8::MAX, 3, 1, 2, 3]);
        }
        Note::new(cluster, Signed::sign(&body, signer))
    }

    fn flags(&self) -> u8 {
        let flag = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
        flag(self.leaving, FLAG_LEAVING)
            | flag(self.draining, FLAG_DRAINING)
            | flag(self.rebuttal, FLAG_REBUTTAL)
    }
}

/// Writes an 8-byte extension field.
fn write_number(field: u8, value: u64, out: &mut Vec<u8>) {
    out.extend([field, 8]);
    out.extend(value.to_be_bytes());
}

/// Returns the value of the first 8-byte extension field with the given number.
fn read_number(field: u8, fields: &[u8]) -> Option<u64> {
    let mut reader = Reader::new(fields);
    loop {
        let number = reader.u8()?;
        let len = usize::from(reader.u8()?);
        if number == field && len == 8 {
            return reader.u64();
        }
        reader.take(len)?;
    }
}

fn write_addr(addr: &SocketAddr, out: &mut Vec<u8>) {
    match addr.ip() {
        IpAddr::V4(ip) => {
            out.push(4);
            out.extend(ip.octets());
        }
        IpAddr::V6(ip) => {
            out.push(6);
            out.extend(ip.octets());
        }
    }
    out.extend(addr.port().to_be_bytes());
}

fn read_addr(reader: &mut Reader<'_>) -> Option<SocketAddr> {
    let ip = match reader.u8()? {
        4 => IpAddr::V4(Ipv4Addr::from(reader.array::<4>()?)),
        6 => IpAddr::V6(Ipv6Addr::from(reader.array::<16>()?)),
        _ => return None,
    };
    Some(SocketAddr::new(ip, reader.u16()?))
}

/// A well-formed note for this cluster. The signature is not necessarily valid.
///
/// Stores little more than the encoded bytes, because a view contains one note per member.
///
/// docs/internals/wire.md specifies the format. Later versions may add flags, and fields after the
/// tags. This version ignores them but preserves them when forwarding the note.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    signed: Signed,
    hash: Hash,
    /// Length of the ring mask in bytes. The addresses follow the mask.
    mask_len: u8,
}

/// Offsets of the fixed fields.
const ID_AT: usize = 2 + 8;
const EPOCH_AT: usize = ID_AT + 32;
const FLAGS_AT: usize = EPOCH_AT + 8;
const MASK_AT: usize = FLAGS_AT + 1;

/// Error returned when parsing a note fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoteError {
    /// The note has a newer version. This does not count as misbehaviour.
    #[error("unsupported note version")]
    NewerVersion,
    /// The note belongs to another cluster.
    #[error("note belongs to another cluster")]
    OtherCluster,
    /// The note is malformed, which counts as misbehaviour.
    #[error("malformed note")]
    Malformed,
    /// The mask sets bits for rings that do not exist, or disables more rings than the tolerance.
    /// This counts as misbehaviour if the signature is valid.
    #[error("invalid ring mask")]
    IllegalMask,
}

impl Note {
    /// Parses `body ‖ signature`. Checks the mask, but not the signature or the timestamp.
    pub fn parse(bytes: &[u8], cluster: &ClusterParams) -> Result<Self, NoteError> {
        let signed = Signed::from_bytes(bytes).ok_or(NoteError::Malformed)?;
        match signed.body() {
            [version, BODY_NOTE, ..] if *version > BODY_VERSION => {
                return Err(NoteError::NewerVersion);
            }
            [BODY_VERSION, BODY_NOTE, rest @ ..] if !rest.starts_with(&cluster.id.prefix()) => {
                return Err(NoteError::OtherCluster);
            }
            [BODY_VERSION, BODY_NOTE, ..] => {}
            _ => return Err(NoteError::Malformed),
        }

        let fields = parse_fields(signed.body(), cluster).ok_or(NoteError::Malformed)?;
        if !fields.mask.is_legal(cluster.rings) {
            return Err(NoteError::IllegalMask);
        }
        Ok(Self::new(cluster, signed))
    }

    fn new(cluster: &ClusterParams, signed: Signed) -> Self {
        Self { hash: signed.hash(), mask_len: cluster.rings.div_ceil(8), signed }
    }

    /// Returns the owner's id.
    pub fn id(&self) -> MemberId {
        let mut id = [0; 32];
        id.copy_from_slice(&self.signed.body()[ID_AT..ID_AT + 32]);
        MemberId(id)
    }

    /// Returns the epoch.
    pub fn epoch(&self) -> u64 {
        let mut bytes = [0; 8];
        bytes.copy_from_slice(&self.signed.body()[EPOCH_AT..FLAGS_AT]);
        u64::from_be_bytes(bytes)
    }

    /// Returns the epoch as a timestamp on the owner's wall clock.
    pub fn issued(&self) -> Wall {
        Wall(self.epoch())
    }

    /// Returns `true` if the owner is leaving.
    pub fn leaving(&self) -> bool {
        self.flags() & FLAG_LEAVING != 0
    }

    /// Returns `true` if the owner is draining.
    pub fn draining(&self) -> bool {
        self.flags() & FLAG_DRAINING != 0
    }

    /// Returns `true` if the note changes whether its owner can be used, in which case it is pushed
    /// rather than announced (R7). `previous` is the note that it replaces.
    pub(crate) fn is_urgent(&self, previous: Option<&Self>) -> bool {
        let changes_draining =
            previous.is_some_and(|previous| previous.draining() != self.draining());
        self.is_rebuttal() || self.leaving() || changes_draining
    }

    /// Returns `true` if the note is a rebuttal.
    pub fn is_rebuttal(&self) -> bool {
        self.flags() & FLAG_REBUTTAL != 0
    }

    fn flags(&self) -> u8 {
        self.signed.body()[FLAGS_AT]
    }

    /// Returns the cause of termination if this note is a will (R21).
    pub fn cause(&self) -> Option<Cause> {
        // `parse` has checked that the cause is the last field of a will.
        let (_, cause) = self.signed.body().split_last_chunk()?;
        (self.flags() & FLAG_WILL != 0).then(|| Cause::decode(*cause))
    }

    /// Signs the owner's wills in advance (R21): one final copy of this note for each cause in
    /// [`Cause::SIGNED`]. The wills use consecutive epochs directly above this note's, so no two
    /// notes of the owner share an epoch.
    pub fn wills(&self, signer: &mut dyn Signer) -> impl Iterator<Item = (Cause, Signed)> {
        Cause::SIGNED.into_iter().zip(1..).map(|(cause, number)| {
            let epoch = self.epoch().saturating_add(number);
            let mut body = self.signed.body().to_vec();
            body[EPOCH_AT..FLAGS_AT].copy_from_slice(&epoch.to_be_bytes());
            body[FLAGS_AT] = FLAG_LEAVING | FLAG_WILL;

            // Without this field, the will would look like the first note of another generation.
            if self.number(FIELD_GENERATION).is_none() {
                write_number(FIELD_GENERATION, self.epoch(), &mut body);
            }

            body.extend([FIELD_CAUSE, Cause::LEN as u8]);
            body.extend(cause.encode());
            (cause, Signed::sign(&body, &mut *signer))
        })
    }

    /// Returns the rings on which the owner may be accused.
    pub fn mask(&self) -> Mask {
        Mask::read(&self.signed.body()[MASK_AT..][..usize::from(self.mask_len)])
    }

    /// Returns the owner's addresses. Multicast and broadcast addresses are ignored, because each
    /// packet to one would reach many hosts.
    pub fn addrs(&self) -> Vec<SocketAddr> {
        let is_group = |addr: &SocketAddr| {
            let ip = addr.ip().to_canonical();
            ip.is_multicast() || ip == core::net::Ipv4Addr::BROADCAST
        };

        let mut addrs = self.tail().map(|(addrs, _)| addrs).unwrap_or_default();
        addrs.retain(|addr| !is_group(addr));
        addrs
    }

    /// Returns the application data.
    pub fn tags(&self) -> &[u8] {
        self.tail().map_or(&[], |(_, tags)| tags)
    }

    /// Returns the epoch of the first note of the owner's generation. It changes when the owner
    /// restarts.
    pub fn generation(&self) -> u64 {
        self.number(FIELD_GENERATION).unwrap_or_else(|| self.epoch())
    }

    /// Returns the lowest sequence number of a value set that is at least as new as this note.
    pub fn values(&self) -> u64 {
        self.number(FIELD_VALUES).unwrap_or(0)
    }

    /// Returns the value of an 8-byte extension field.
    fn number(&self, field: u8) -> Option<u64> {
        let mut reader = Reader::new(&self.signed.body()[MASK_AT + usize::from(self.mask_len)..]);
        read_tail(&mut reader)?;
        read_number(field, reader.rest())
    }

    /// Decodes the addresses and tags. Always returns `Some`, because the body has already been
    /// validated.
    fn tail(&self) -> Option<(Vec<SocketAddr>, &[u8])> {
        read_tail(&mut Reader::new(&self.signed.body()[MASK_AT + usize::from(self.mask_len)..]))
    }

    /// Returns the hash of the body, which identifies the note.
    pub fn hash(&self) -> &Hash {
        &self.hash
    }

    /// Returns the body and signature in wire format.
    pub fn signed(&self) -> &Signed {
        &self.signed
    }
}

fn parse_fields(body: &[u8], cluster: &ClusterParams) -> Option<NoteFields> {
    let mut reader = Reader::new(body);
    reader.take(2 + 8)?;

    let id = MemberId(reader.array()?);
    let epoch = reader.u64()?;
    let flags = reader.u8()?;
    let mask = Mask::read(reader.take(usize::from(cluster.rings).div_ceil(8))?);
    let (addrs, tags) = read_tail(&mut reader)?;
    let fields = reader.rest();
    let last_field = read_last_field(reader)?;

    // A will is leaving, is not a rebuttal, and ends with its cause.
    let has_flag = |bit: u8| flags & bit != 0;
    let is_valid_will = (flags & FLAGS_KNOWN) == (FLAG_LEAVING | FLAG_WILL)
        && last_field == (FIELD_CAUSE, Cause::LEN);
    if has_flag(FLAG_WILL) && !is_valid_will {
        return None;
    }

    Some(NoteFields {
        id,
        epoch,
        leaving: has_flag(FLAG_LEAVING),
        draining: has_flag(FLAG_DRAINING),
        rebuttal: has_flag(FLAG_REBUTTAL),
        mask,
        addrs,
        tags: tags.to_vec(),
        generation: read_number(FIELD_GENERATION, fields),
        values: read_number(FIELD_VALUES, fields),
    })
}

/// Reads the addresses and the tags, which follow the mask.
fn read_tail<'a>(reader: &mut Reader<'a>) -> Option<(Vec<SocketAddr>, &'a [u8])> {
    let count = usize::from(reader.u8()?);
    if count > ADDRS_MAX {
        return None;
    }

    let mut addrs = Vec::with_capacity(count);
    for _ in 0..count {
        addrs.push(read_addr(reader)?);
    }

    let tags_len = usize::from(reader.u16()?);
    if tags_len > TAGS_MAX {
        return None;
    }
    Some((addrs, reader.take(tags_len)?))
}

/// Reads the extension fields after the tags, each consisting of a number, a length and a value.
/// Returns the number and length of the last field, or zeros if there are none.
fn read_last_field(mut reader: Reader<'_>) -> Option<(u8, usize)> {
    let mut last = (0, 0);
    let mut total_len = 0;

    while !reader.is_empty() {
        let number = reader.u8()?;
        let len = usize::from(reader.u8()?);
        reader.take(len)?;
        last = (number, len);
        total_len += 2 + len;
    }

    (total_len <= NOTE_FIELDS_MAX).then_some(last)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        crypto::{P256Signer, P256Verifier},
        membership::fixture::{RINGS, cluster, note},
    };
    use alloc::collections::BTreeSet;

    #[test]
    fn r17_multicast_and_broadcast_addresses_are_ignored() {
        let addrs = ["224.0.0.1:1", "[ff02::1]:1", "255.255.255.255:1", "10.0.0.1:1"];
        let addrs = Vec::from(addrs.map(|addr| addr.parse().unwrap()));
        let fields = NoteFields {
            id: MemberId([1; 32]),
            epoch: 5,
            leaving: false,
            draining: false,
            rebuttal: false,
            mask: Mask::all(RINGS),
            addrs: addrs.clone(),
            tags: Vec::new(),
            generation: None,
            values: None,
        };

        let note = fields.sign(&cluster(RINGS), &mut P256Signer::from_scalar(&[7; 32]).unwrap());
        assert_eq!(note.addrs(), addrs[3..]);
    }

    #[test]
    fn unknown_flags_and_fields_are_preserved_and_ignored() {
        let (cluster, mut signer) =
            (cluster(RINGS), P256Signer::from_scalar(&[7; 32]).expect("valid scalar"));
        let fields = |tags: &[u8]| NoteFields {
            id: MemberId([1; 32]),
            epoch: 5,
            leaving: false,
            draining: false,
            rebuttal: true,
            mask: Mask::all(RINGS),
            addrs: Vec::new(),
            tags: tags.to_vec(),
            generation: None,
            values: None,
        };
        let later = fields(b"web").sign_as(true, &cluster, &mut signer);
        let note = Note::parse(later.signed().bytes(), &cluster).expect("valid note");
        assert_eq!(
            (note.tags(), note.is_rebuttal(), note.leaving(), note.cause()),
            (&b"web"[..], true, false, None)
        );
        assert_eq!(note, later);
        let (cause, will) = note.wills(&mut signer).next().expect("at least one will");
        assert_eq!(Note::parse(will.bytes(), &cluster).expect("valid note").cause(), Some(cause));
        let with = |more: &[u8]| {
            let body = [&fields(b"").body(&cluster)[..], more].concat();
            Note::parse(
                Signed::sign(&body, &mut P256Signer::from_scalar(&[7; 32]).expect("valid scalar"))
                    .bytes(),
                &cluster,
            )
        };
        let max_len = NOTE_FIELDS_MAX - 2;
        assert!(
            with(&[&[9, max_len as u8][..], &[0; NOTE_FIELDS_MAX][..max_len]].concat()).is_ok()
        );
        for bad in [
            &[9][..],
            &[9, 1],
            &[9, 0, 9],
            &[&[9, max_len as u8 + 1][..], &[0; NOTE_FIELDS_MAX][..=max_len]].concat(),
        ] {
            assert_eq!(with(bad), Err(NoteError::Malformed), "{bad:?}");
        }
    }

    #[test]
    fn r21_wills_have_distinct_epochs() {
        let cluster = cluster(RINGS);
        let note = note(&cluster, 1, 1_000, &[], false);
        let mut signer = P256Signer::from_scalar(&[7; 32]).expect("valid scalar");
        let wills: Vec<(Cause, Signed)> = note.wills(&mut signer).collect();

        let mut epochs = BTreeSet::new();
        for (cause, signed) in &wills {
            assert!(
                signed.verify(&P256Verifier, &signer.public_key())
                    && cluster.is_packet(signed.bytes())
            );

            let will = Note::parse(signed.bytes(), &cluster).expect("valid note");
            assert_eq!((will.cause(), will.leaving(), will.id()), (Some(*cause), true, note.id()));
            epochs.insert(will.epoch() - note.epoch());

            let mut live = signed.bytes().to_vec();
            live[FLAGS_AT] = FLAG_WILL;
            assert_eq!(
                Note::parse(&live, &cluster),
                Err(NoteError::Malformed),
                "a will must have the leaving flag"
            );
        }

        assert_eq!(epochs, (1..=Cause::WILLS).collect(), "wills fill the reserved epoch range");
        assert_eq!(note.cause(), None);
    }
}
