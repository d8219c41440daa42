//! An ideal, unforgeable signature scheme in which signing and verifying cost one hash each.

use ifrit_core::crypto::{Hash, PublicKey, Signature, Signer, Verifier};
use ifrit_node::pki::RingVerifier;
use sha2::{Digest, Sha256};
use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Mutex},
};

/// The signature scheme of a simulated world. A signature is a hash keyed with a secret known only
/// to this world's signers, so a member can only sign with keys that it owns. CA signatures remain
/// real, and each is verified only once.
#[derive(Clone)]
pub struct Ideal {
    secret: [u8; 32],
    /// The CA's current and next public keys.
    ca: [PublicKey; 2],
    /// Cached results of verifying CA signatures. Never iterated, so the order cannot affect a run.
    checked: Arc<Mutex<HashMap<Hash, bool>>>,
}

impl Ideal {
    /// Creates the scheme for a cluster whose CA has the keys `ca`.
    pub fn new(secret: [u8; 32], ca: [PublicKey; 2]) -> Self {
        Self { secret, ca, checked: Arc::default() }
    }

    /// Returns the signer for `key`.
    pub fn signer(&self, key: PublicKey) -> IdealSigner {
        IdealSigner { scheme: self.clone(), key }
    }

    fn sign(&self, key: &PublicKey, message: &[u8]) -> Signature {
        let half: [u8; 32] = Sha256::new()
            .chain_update(self.secret)
            .chain_update(b"r")
            .chain_update(key.0)
            .chain_update(message)
            .finalize()
            .into();

        let mut bytes = [0; 64];
        bytes[..32].copy_from_slice(&half);
        // Duplicating the first half does not make forgery easier. The top bits of s are cleared so
        // that s is low.
        bytes.copy_within(..32, 32);
        bytes[32] &= 0x3f;
        Signature(bytes)
    }

    fn check_ca(&self, ca: &PublicKey, message: &[u8], signature: &Signature) -> bool {
        let key: Hash = Sha256::new()
            .chain_update(ca.0)
            .chain_update(signature.0)
            .chain_update(message)
            .finalize()
            .into();

        let mut checked = self.checked.lock().expect("mutex is not poisoned");
        *checked.entry(key).or_insert_with(|| RingVerifier.verify(ca, message, signature))
    }
}

impl Verifier for Ideal {
    fn verify(&self, key: &PublicKey, message: &[u8], signature: &Signature) -> bool {
        if self.ca.contains(key) {
            self.check_ca(key, message, signature)
        } else {
            self.sign(key, message) == *signature
        }
    }
}

impl fmt::Debug for Ideal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Ideal(..)")
    }
}

/// A signer for one key of an [`Ideal`] scheme.
#[derive(Clone, Debug)]
pub struct IdealSigner {
    scheme: Ideal,
    key: PublicKey,
}

impl Signer for IdealSigner {
    fn sign(&mut self, message: &[u8]) -> Signature {
        self.scheme.sign(&self.key, message)
    }

    fn public_key(&self) -> PublicKey {
        self.key
    }
}
