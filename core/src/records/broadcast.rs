//! Signed broadcast messages, which the node crate disseminates.

use crate::{
    MemberId, Wall,
    codes::{BODY_BROADCAST, BODY_VERSION},
    crypto::{Signature, Signed, hash},
    limits::{BROADCAST_MAX, TOPIC_MAX},
    params::ClusterParams,
    util::read::Reader,
};
use alloc::vec::Vec;

/// Identifies a series: the broadcasts that one author sends to one topic between its start and its
/// exit. The broadcasts of a series are numbered from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SeriesId {
    /// The author.
    pub author: MemberId,
    /// The author's generation: an epoch that is higher than all epochs from before the author's
    /// last restart (R19).
    pub generation: u64,
    /// The [hash](SeriesId::topic_hash) of the topic.
    pub topic: [u8; 8],
}

impl SeriesId {
    /// Returns the first 8 bytes of the topic's SHA-256 hash, or zeros for the default topic.
    pub fn topic_hash(topic: &str) -> [u8; 8] {
        if topic.is_empty() {
            return [0; 8];
        }
        hash(b"", &[topic.as_bytes()]).as_chunks().0[0]
    }
}

/// A well-formed broadcast for this cluster. The signature is not necessarily valid.
///
/// Body: version `u8`, domain `u8`, cluster `[8]`, author `[32]`, generation `u64`, sequence `u64`,
/// time `u64`, length `u32`, bytes, and the topic (UTF-8, possibly empty) up to the end. Integers
/// are big-endian.
///
/// The time is in milliseconds since the Unix epoch, on the author's clock. Signatures do not
/// expire, so without a timestamp an attacker could replay a broadcast years later to members that
/// have since joined or rejoined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BroadcastMessage {
    series_id: SeriesId,
    sequence: u64,
    at: Wall,
    /// Length of the payload.
    len: usize,
    signed: Signed,
}

/// Error returned when parsing a broadcast fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BroadcastMessageError {
    /// The broadcast has a newer version. This does not count as misbehaviour.
    #[error("unsupported broadcast version")]
    NewerVersion,
    /// The broadcast belongs to another cluster.
    #[error("broadcast belongs to another cluster")]
    OtherCluster,
    /// The broadcast is malformed, which counts as misbehaviour.
    #[error("malformed broadcast")]
    Malformed,
}

/// Offset of the application payload.
const BYTES_AT: usize = 2 + 8 + 32 + 8 + 8 + 8 + 4;

impl BroadcastMessage {
    /// Maximum encoded size in bytes.
    pub const MAX: usize = BYTES_AT + BROADCAST_MAX + TOPIC_MAX + Signed::SIGNATURE;

    /// Creates a broadcast of at most [`BROADCAST_MAX`] bytes with timestamp `at`, addressed to a
    /// topic of at most [`TOPIC_MAX`] bytes. `sign` is called with the body.
    pub fn new(
        cluster: &ClusterParams,
        series_id: SeriesId,
        sequence: u64,
        at: Wall,
        (topic, bytes): (&str, &[u8]),
        sign: impl FnOnce(&[u8]) -> Signature,
    ) -> Self {
        let mut out = Vec::with_capacity(BYTES_AT + bytes.len() + Signed::SIGNATURE);
        out.extend([BODY_VERSION, BODY_BROADCAST]);
        out.extend(cluster.id.prefix());
        out.extend(series_id.author.0);
        out.extend(series_id.generation.to_be_bytes());
        out.extend(sequence.to_be_bytes());
        out.extend(at.0.to_be_bytes());
        out.extend((bytes.len() as u32).to_be_bytes());
        out.extend_from_slice(bytes);
        out.extend_from_slice(topic.as_bytes());

        let signature = sign(&out);
        out.extend(signature.0);
        let signed = Signed::from_bytes(&out).expect("buffer includes a signature");

        let series_id = SeriesId { topic: SeriesId::topic_hash(topic), ..series_id };
        Self { series_id, sequence, at, len: bytes.len(), signed }
    }

    /// Parses `body ‖ signature`. Does not check the signature.
    pub fn parse(bytes: &[u8], cluster: &ClusterParams) -> Result<Self, BroadcastMessageError> {
        if bytes.len() > Self::MAX {
            return Err(BroadcastMessageError::Malformed);
        }

        let signed = Signed::from_bytes(bytes).ok_or(BroadcastMessageError::Malformed)?;
        match signed.body() {
            [version, BODY_BROADCAST, ..] if *version > BODY_VERSION => {
                return Err(BroadcastMessageError::NewerVersion);
            }
            [BODY_VERSION, BODY_BROADCAST, rest @ ..]
                if !rest.starts_with(&cluster.id.prefix()) =>
            {
                return Err(BroadcastMessageError::OtherCluster);
            }
            [BODY_VERSION, BODY_BROADCAST, ..] => {}
            _ => return Err(BroadcastMessageError::Malformed),
        }

        Self::parse_fields(signed).ok_or(BroadcastMessageError::Malformed)
    }

    /// Parses the fields that follow the version, domain and cluster. Rejects the sequence number
    /// `u64::MAX`, which has no successor.
    fn parse_fields(signed: Signed) -> Option<Self> {
        let mut reader = Reader::new(signed.body());
        reader.take(2 + 8)?;

        let author = MemberId(reader.array()?);
        let generation = reader.u64()?;
        let sequence = reader.u64().filter(|sequence| *sequence < u64::MAX)?;
        let at = Wall(reader.u64()?);

        let len = u32::from_be_bytes(reader.array()?) as usize;
        reader.take(len)?;
        let topic = core::str::from_utf8(reader.rest()).ok()?;
        if len > BROADCAST_MAX || topic.len() > TOPIC_MAX {
            return None;
        }

        let series_id = SeriesId { author, generation, topic: SeriesId::topic_hash(topic) };
        Some(Self { series_id, sequence, at, len, signed })
    }

    /// Returns the series to which the broadcast belongs.
    pub fn series_id(&self) -> SeriesId {
        self.series_id
    }

    /// Returns the sequence number within the series.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Returns the creation time on the author's clock.
    pub fn at(&self) -> Wall {
        self.at
    }

    /// Returns the application payload.
    pub fn bytes(&self) -> &[u8] {
        &self.signed.body()[BYTES_AT..][..self.len]
    }

    /// Returns the topic to which the broadcast is addressed, which is empty by default.
    pub fn topic(&self) -> &str {
        // Both constructors guarantee valid UTF-8.
        core::str::from_utf8(&self.signed.body()[BYTES_AT + self.len..]).unwrap_or_default()
    }

    /// Returns the body and signature in wire format.
    pub fn signed(&self) -> &Signed {
        &self.signed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ClusterId,
        crypto::{P256Signer, P256Verifier, Signer},
        params::ClusterSpec,
        records::{accusation::Accusation, note::Note},
    };
    use alloc::vec;

    fn cluster(n: u8) -> ClusterParams {
        ClusterParams::new(ClusterId([n; 32]), &ClusterSpec::default())
            .expect("default spec is valid")
    }

    #[test]
    fn broadcast_encoding_is_canonical_and_domain_separated() {
        let mut signer = P256Signer::from_scalar(&[7; 32]).expect("valid scalar");
        let series_id = SeriesId { author: MemberId([1; 32]), generation: 9, topic: [0; 8] };
        for bytes in [vec![], vec![5], vec![5; BROADCAST_MAX]] {
            let message = BroadcastMessage::new(
                &cluster(1),
                series_id,
                3,
                Wall(5),
                ("chat", &bytes),
                |body| signer.sign(body),
            );
            assert!(message.signed().verify(&P256Verifier, &signer.public_key()));
            assert_eq!((message.at(), message.bytes()), (Wall(5), &bytes[..]));
            let encoded = message.signed().bytes();
            assert_eq!(BroadcastMessage::parse(encoded, &cluster(1)), Ok(message.clone()));
            assert_eq!(
                BroadcastMessage::parse(encoded, &cluster(2)),
                Err(BroadcastMessageError::OtherCluster)
            );
            assert!(Note::parse(encoded, &cluster(1)).is_err());
            assert!(Accusation::parse(encoded, &cluster(1)).is_err());
            let longer = [encoded, &[0][..]].concat();
            assert_eq!(
                BroadcastMessage::parse(&longer, &cluster(1)),
                Err(BroadcastMessageError::Malformed)
            );
            let shorter = &encoded[1..];
            assert!(BroadcastMessage::parse(shorter, &cluster(1)).is_err());
            let mut newer = encoded.to_vec();
            newer[0] += 1;
            assert_eq!(
                BroadcastMessage::parse(&newer, &cluster(1)),
                Err(BroadcastMessageError::NewerVersion)
            );
        }
        let last =
            BroadcastMessage::new(&cluster(1), series_id, u64::MAX, Wall(5), ("", b""), |body| {
                signer.sign(body)
            });
        assert_eq!(
            BroadcastMessage::parse(last.signed().bytes(), &cluster(1)),
            Err(BroadcastMessageError::Malformed)
        );
    }
}
