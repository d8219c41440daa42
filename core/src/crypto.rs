//! Hashes, keys and signatures.
//!
//! All verifiers must accept exactly the same signatures, or views will diverge: 64 bytes r‖s over
//! SHA-256, with low s only.

use crate::codes::HASH_RECORD;
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use core::fmt;
use p256::ecdsa::{
    Signature as P256Signature, SigningKey, VerifyingKey,
    signature::hazmat::{PrehashSigner, PrehashVerifier},
};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// A SHA-256 hash.
pub type Hash = [u8; 32];

/// Computes SHA-256 over `domain` followed by `parts`. The domain must determine the lengths of the
/// parts.
pub fn hash(domain: &[u8], parts: &[&[u8]]) -> Hash {
    let mut state = Sha256::new();
    state.update(domain);
    for part in parts {
        state.update(part);
    }
    state.finalize().into()
}

/// An ECDSA P-256 signature: r‖s, big-endian. Never used to identify a record, because any peer
/// that forwards the record can negate s.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Signature(pub [u8; 64]);

impl fmt::Debug for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:02x}{:02x}…", self.0[0], self.0[1])
    }
}

/// Half the order of P-256, rounded down: the largest low s.
const HALF_ORDER: [u8; 32] = [
    0x7f, 0xff, 0xff, 0xff, 0x80, 0x00, 0x00, 0x00, 0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
    0xde, 0x73, 0x7d, 0x56, 0xd3, 0x8b, 0xcf, 0x42, 0x79, 0xdc, 0xe5, 0x61, 0x7e, 0x31, 0x92, 0xa8,
];

impl Signature {
    /// Returns `true` if s is at most half the group order. All other signatures are rejected.
    pub fn is_low_s(&self) -> bool {
        self.0[32..] <= HALF_ORDER[..]
    }
}

/// A P-256 public key as an uncompressed SEC1 point, the only form that all verifiers accept.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PublicKey(pub [u8; 65]);

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:02x}{:02x}…", self.0[1], self.0[2])
    }
}

/// Verifies signatures. Implementations must give the same result on every machine.
pub trait Verifier: Send + Sync + fmt::Debug {
    /// Returns `true` if `signature` is a valid low-s signature by `key` over the SHA-256 hash of
    /// `message`.
    fn verify(&self, key: &PublicKey, message: &[u8], signature: &Signature) -> bool;
}

/// Signs with the member's key. Signatures must be deterministic (RFC 6979) and have a low s.
pub trait Signer: Send + fmt::Debug {
    /// Signs the SHA-256 hash of `message`.
    fn sign(&mut self, message: &[u8]) -> Signature;
    /// Returns the public key.
    fn public_key(&self) -> PublicKey;
    /// Takes the signatures created since the last call, in order. Only signers used with a
    /// [recorder](crate::recorder) log their signatures.
    fn take_log(&mut self) -> Vec<Signature> {
        Vec::new()
    }
}

/// The default verifier, in pure Rust.
#[derive(Clone, Copy, Debug, Default)]
pub struct P256Verifier;

impl Verifier for P256Verifier {
    fn verify(&self, key: &PublicKey, message: &[u8], signature: &Signature) -> bool {
        if !signature.is_low_s() {
            return false;
        }

        let Ok(key) = VerifyingKey::from_sec1_bytes(&key.0) else { return false };
        let Ok(signature) = P256Signature::from_slice(&signature.0) else { return false };
        key.verify_prehash(&Sha256::digest(message), &signature).is_ok()
    }
}

/// The default signer: a P-256 key in memory.
#[derive(Clone)]
pub struct P256Signer(Box<SigningKey>);

impl P256Signer {
    /// Creates a signer from a 32-byte secret scalar. Returns `None` if the scalar is zero or not
    /// less than the group order.
    pub fn from_scalar(scalar: &[u8; 32]) -> Option<Self> {
        SigningKey::from_slice(scalar).ok().map(|key| Self(Box::new(key)))
    }

    /// Returns the 32-byte secret scalar.
    pub fn scalar(&self) -> [u8; 32] {
        self.0.to_bytes().into()
    }
}

impl Signer for P256Signer {
    fn sign(&mut self, message: &[u8]) -> Signature {
        // Signing a 32-byte digest cannot fail: r = 0 or s = 0 has probability 2⁻²⁵⁶, and RFC 6979
        // retries.
        #[expect(clippy::unwrap_used)]
        let signature: P256Signature = self.0.sign_prehash(&Sha256::digest(message)).unwrap();
        Signature(signature.normalize_s().to_bytes().into())
    }

    fn public_key(&self) -> PublicKey {
        let mut bytes = [0; 65];
        bytes.copy_from_slice(self.0.verifying_key().to_sec1_point(false).as_bytes());
        PublicKey(bytes)
    }
}

impl fmt::Debug for P256Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("P256Signer(..)")
    }
}

/// A signed body in its original encoding, so that verification never has to re-encode it.
#[derive(Clone, PartialEq, Eq)]
pub struct Signed {
    /// The body, followed by the 64-byte signature.
    bytes: Arc<[u8]>,
}

impl Signed {
    /// Length of the signature in bytes.
    pub const SIGNATURE: usize = 64;

    /// Parses `body ‖ signature`. Returns `None` if the input is shorter than a signature.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        (bytes.len() >= Self::SIGNATURE).then(|| Self { bytes: bytes.into() })
    }

    /// Signs `body`.
    pub fn sign(body: &[u8], signer: &mut dyn Signer) -> Self {
        let mut bytes = Vec::with_capacity(body.len() + Self::SIGNATURE);
        bytes.extend_from_slice(body);
        bytes.extend_from_slice(&signer.sign(body).0);
        Self { bytes: bytes.into() }
    }

    /// Returns the bytes covered by the signature.
    pub fn body(&self) -> &[u8] {
        &self.bytes[..self.bytes.len() - Self::SIGNATURE]
    }

    /// Returns the signature.
    pub fn signature(&self) -> Signature {
        let mut bytes = [0; 64];
        bytes.copy_from_slice(&self.bytes[self.bytes.len() - Self::SIGNATURE..]);
        Signature(bytes)
    }

    /// Returns the body and signature as sent on the wire.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the hash that identifies the record. It covers the body but not the signature.
    pub fn hash(&self) -> Hash {
        hash(HASH_RECORD, &[self.body()])
    }

    /// Returns `true` if the signature is valid for `key`.
    pub fn verify(&self, verifier: &dyn Verifier, key: &PublicKey) -> bool {
        verifier.verify(key, self.body(), &self.signature())
    }
}

impl fmt::Debug for Signed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Signed({} bytes)", self.bytes.len())
    }
}

/// The first 16 bytes of a [`tyalias@Hash`]. A collision only costs an extra sync.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct ShortHash(pub [u8; 16]);

impl From<Hash> for ShortHash {
    fn from(hash: Hash) -> Self {
        let mut short = [0; 16];
        short.copy_from_slice(&hash[..16]);
        Self(short)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn high_s_signature_is_rejected() {
        let mut signer = P256Signer::from_scalar(&[7; 32]).expect("valid scalar");
        let signed = Signed::sign(b"body", &mut signer);
        assert!(signed.verify(&P256Verifier, &signer.public_key()));
        let flipped = P256Signature::from_slice(&signed.signature().0).expect("valid signature");
        let (r, s) = flipped.split_scalars();
        let high =
            P256Signature::from_scalars(r.to_bytes(), (-s).to_bytes()).expect("valid signature");
        let high = Signature(high.to_bytes().into());
        assert!(!high.is_low_s());
        assert!(!P256Verifier.verify(&signer.public_key(), b"body", &high));
        let plain = VerifyingKey::from_sec1_bytes(&signer.public_key().0).expect("valid key");
        let high = P256Signature::from_slice(&high.0).expect("valid signature");
        assert!(
            plain.verify_prehash(&Sha256::digest(b"body"), &high).is_ok(),
            "valid apart from the low-s rule"
        );
    }
}
