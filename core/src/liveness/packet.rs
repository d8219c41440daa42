//! Probes and their answers (R10). docs/internals/wire.md specifies the format.
//!
//! One signature answers a whole batch of probes: it covers the root of a Merkle tree over their
//! nonces, and each answer carries the path from its nonce to that root.

use crate::{
    MemberId, Rng,
    codes::{
        BODY_ANSWER, BODY_PROBE, BODY_VERSION, DATAGRAM_PACKET, HASH_ANSWER_LEAF, HASH_ANSWER_NODE,
    },
    crypto::{P256Verifier, PublicKey, ShortHash, Signed, Signer, hash},
    limits::{ANSWER_BATCH_MAX, DATAGRAM_MAX},
    params::ClusterParams,
    types::id::IdPrefix,
    util::read::Reader,
};
use alloc::vec::Vec;

/// A random challenge, long enough that answers cannot be collected in advance.
pub(crate) type Nonce = [u8; 16];

/// What a probe asks its target to sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Challenge {
    pub(crate) nonce: Nonce,
    /// The only generation of the target that may answer, or [`ANY_GENERATION`].
    pub(crate) generation: u64,
}

/// The value of [`Challenge::generation`] that lets any generation answer.
pub(crate) const ANY_GENERATION: u64 = 0;

const DEPTH_MAX: usize = ANSWER_BATCH_MAX.ilog2() as usize;

/// Size of an answer without a path: header, id, nonce, values, index and signature.
const ANSWER_LEN_MIN: usize = 10 + 8 + 16 + 8 + 1 + Signed::SIGNATURE;
/// Size of the largest answer. Probes are padded to this size, so that they cannot be used for
/// amplification.
const PROBE_LEN: usize = ANSWER_LEN_MIN + 16 * DEPTH_MAX;

/// A parsed probe or answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Packet<'a> {
    Probe {
        target: IdPrefix,
        challenge: Challenge,
        /// The member that asks a relay to forward the probe (R17). It is not authenticated.
        observer: Option<IdPrefix>,
    },
    Answer(Answer<'a>),
}

/// An answer whose signature has not been verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer<'a> {
    pub(crate) member: IdPrefix,
    pub(crate) nonce: Nonce,
    /// Sequence number of the member's current value set, or 0 if it has none.
    pub(crate) values: u64,
    index: u8,
    signature: &'a [u8],
    path: &'a [[u8; 16]],
}

impl<'a> Packet<'a> {
    /// Returns `None` unless `bytes` are a well-formed probe or answer of this cluster.
    pub(crate) fn parse(bytes: &'a [u8], cluster: &ClusterParams) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let [version, domain] = reader.array()?;
        if version != BODY_VERSION || reader.array()? != cluster.id.prefix() {
            return None;
        }

        let member = reader.array()?;
        let nonce = reader.array()?;
        match domain {
            // A probe must fit in a datagram. A longer probe would only serve to fill a recording.
            BODY_PROBE if (PROBE_LEN..DATAGRAM_MAX).contains(&bytes.len()) => Some(Self::Probe {
                target: member,
                challenge: Challenge { nonce, generation: reader.u64()? },
                observer: Some(reader.array()?).filter(|observer| *observer != [0; 8]),
            }),
            BODY_ANSWER if bytes.len() <= PROBE_LEN => {
                let values = reader.u64()?;
                let index = reader.u8()?;
                let signature = reader.take(Signed::SIGNATURE)?;
                let (path, []) = reader.rest().as_chunks() else { return None };
                Some(Self::Answer(Answer { member, nonce, values, index, signature, path }))
            }
            _ => None,
        }
    }
}

impl ClusterParams {
    /// Returns `true` if `bytes` ask a member of this cluster to relay a probe (R17).
    ///
    /// A socket that is bound to all interfaces also receives broadcast and multicast packets. Drop
    /// such a request unless it was addressed to this host, or every member on the subnet would
    /// forward it.
    pub fn is_relay_request(&self, bytes: &[u8]) -> bool {
        matches!(Packet::parse(bytes, self), Some(Packet::Probe { observer: Some(_), .. }))
    }
}

/// Returns `true` if a datagram is large enough to carry a probe or an answer, and claims to do so.
/// The core bounds the cost of such datagrams. A transport must limit the rate of all other
/// datagrams, which are cheaper to send.
pub fn carries_packet(datagram: &[u8]) -> bool {
    datagram.first() == Some(&DATAGRAM_PACKET) && datagram.len() > ANSWER_LEN_MIN
}

/// A probe from a host that is not a member, such as the CA.
#[derive(Clone, Copy, Debug)]
pub struct ExternalProbe {
    /// The member that must answer.
    pub member: MemberId,
    /// Random bytes that are used only once.
    pub nonce: Nonce,
}

impl ExternalProbe {
    /// Returns the packet to send.
    pub fn encode(&self, cluster: &ClusterParams) -> Vec<u8> {
        probe(
            &self.member,
            &Challenge { nonce: self.nonce, generation: ANY_GENERATION },
            None,
            cluster,
        )
    }

    /// Returns the nonce of the probe that `bytes` claim to answer.
    pub fn answered_nonce(bytes: &[u8], cluster: &ClusterParams) -> Option<Nonce> {
        let Packet::Answer(answer) = Packet::parse(bytes, cluster)? else { return None };
        Some(answer.nonce)
    }

    /// Returns `true` if `bytes` answer this probe, and `key` has signed them.
    pub fn is_answered_by(&self, bytes: &[u8], key: &PublicKey, cluster: &ClusterParams) -> bool {
        let Some(Packet::Answer(answer)) = Packet::parse(bytes, cluster) else { return false };
        let signed = answer.signed(&self.member, ANY_GENERATION, cluster);
        answer.nonce == self.nonce && signed.is_some_and(|signed| signed.verify(&P256Verifier, key))
    }
}

impl Answer<'_> {
    /// Reconstructs what `member` must have signed if this answer is genuine, given that its probe
    /// named `generation`.
    pub(crate) fn signed(
        &self,
        member: &MemberId,
        generation: u64,
        cluster: &ClusterParams,
    ) -> Option<Signed> {
        let leaf = leaf(&Challenge { nonce: self.nonce, generation });
        let root = self.path.iter().enumerate().fold(leaf, |own, (level, sibling)| {
            let is_left = ((self.index >> level) & 1) == 0;
            if is_left { node(&own, sibling) } else { node(sibling, &own) }
        });

        let body = body(member, self.values, &root, cluster);
        Signed::from_bytes(&[&body, self.signature].concat())
    }
}

fn body(member: &MemberId, values: u64, root: &[u8; 16], cluster: &ClusterParams) -> Vec<u8> {
    [&header(BODY_ANSWER, cluster)[..], &member.0, &values.to_be_bytes(), root].concat()
}

/// Returns one answer for each of up to [`ANSWER_BATCH_MAX`] challenges, using a single signature.
pub(crate) fn answers(
    me: &MemberId,
    values: u64,
    challenges: &[Challenge],
    cluster: &ClusterParams,
    signer: &mut dyn Signer,
) -> Vec<Vec<u8>> {
    let mut level: Vec<[u8; 16]> = challenges.iter().map(leaf).collect();
    level.resize(challenges.len().next_power_of_two(), [0; 16]);

    let mut levels = Vec::new();
    while level.len() > 1 {
        let parents = level.chunks(2).map(|pair| node(&pair[0], &pair[1])).collect();
        levels.push(core::mem::replace(&mut level, parents));
    }

    let root = level[0];
    let signature = signer.sign(&body(me, values, &root, cluster));

    let answer = |(index, Challenge { nonce, .. }): (usize, &Challenge)| {
        let mut out = [&header(BODY_ANSWER, cluster)[..], &me.prefix(), nonce].concat();
        out.extend(values.to_be_bytes());
        out.push(index as u8);
        out.extend(signature.0);
        for (depth, level) in levels.iter().enumerate() {
            let sibling = (index >> depth) ^ 1;
            out.extend(level[sibling]);
        }
        out
    };
    challenges.iter().enumerate().map(answer).collect()
}

pub(crate) fn nonce(rng: &mut Rng) -> Nonce {
    let high = u128::from(rng.next_u64());
    let low = u128::from(rng.next_u64());
    ((high << 64) | low).to_be_bytes()
}

/// Encodes a probe. A probe that is sent to a relay names its `observer`.
pub(crate) fn probe(
    target: &MemberId,
    challenge: &Challenge,
    observer: Option<&MemberId>,
    cluster: &ClusterParams,
) -> Vec<u8> {
    let mut out = Vec::with_capacity(PROBE_LEN);
    out.extend(header(BODY_PROBE, cluster));
    out.extend(target.prefix());
    out.extend(challenge.nonce);
    out.extend(challenge.generation.to_be_bytes());
    out.extend(observer.map(MemberId::prefix).unwrap_or_default());
    out.resize(PROBE_LEN, 0);
    out
}

fn header(domain: u8, cluster: &ClusterParams) -> [u8; 10] {
    let [a, b, c, d, e, f, g, h] = cluster.id.prefix();
    [BODY_VERSION, domain, a, b, c, d, e, f, g, h]
}

fn leaf(challenge: &Challenge) -> [u8; 16] {
    ShortHash::from(hash(
        HASH_ANSWER_LEAF,
        &[&challenge.nonce, &challenge.generation.to_be_bytes()],
    ))
    .0
}

fn node(left: &[u8; 16], right: &[u8; 16]) -> [u8; 16] {
    ShortHash::from(hash(HASH_ANSWER_NODE, &[left, right])).0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        crypto::P256Signer,
        membership::fixture::{RINGS, cluster, id},
    };

    const GENERATION: u64 = 5;

    fn answers(count: usize) -> Vec<Vec<u8>> {
        let challenges: Vec<_> = (0..count)
            .map(|at| Challenge { nonce: [at as u8; 16], generation: GENERATION })
            .collect();
        super::answers(&id(1), 6, &challenges, &cluster(RINGS), &mut signer())
    }

    fn signer() -> P256Signer {
        P256Signer::from_scalar(&[7; 32]).expect("valid scalar")
    }

    fn verifies(bytes: &[u8], member: u8, generation: u64) -> bool {
        let cluster = cluster(RINGS);
        let Some(Packet::Answer(answer)) = Packet::parse(bytes, &cluster) else { return false };
        let signed =
            answer.signed(&id(member), generation, &cluster).expect("signature is present");
        signed.verify(&P256Verifier, &signer().public_key())
    }

    #[test]
    fn r10_answers_verify_and_are_no_larger_than_probes() {
        let probe = probe(
            &id(1),
            &Challenge { nonce: [0; 16], generation: GENERATION },
            None,
            &cluster(RINGS),
        );

        for count in [1, 2, 3, 5, ANSWER_BATCH_MAX] {
            for answer in answers(count) {
                assert!(verifies(&answer, 1, GENERATION) && answer.len() <= probe.len());
            }
        }

        assert_eq!(Packet::parse(&probe[..probe.len() - 1], &cluster(RINGS)), None);
        assert_eq!(
            Packet::parse(&[probe, alloc::vec![0; DATAGRAM_MAX]].concat(), &cluster(RINGS)),
            None
        );
    }

    #[test]
    fn r10_answer_is_bound_to_its_member_nonce_generation_and_values() {
        let answer = answers(3).swap_remove(2);
        assert!(!verifies(&answer, 2, GENERATION));
        assert!(!verifies(&answer, 1, GENERATION + 1));

        for at in 18..answer.len() {
            let mut forged = answer.clone();
            forged[at] ^= 1;
            assert!(!verifies(&forged, 1, GENERATION), "byte {at} is not covered");
        }
    }
}
