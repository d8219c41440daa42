//! Verifies each signature once for all members. They verify the same records and certificates, which
//! would take a third of a run.

use ifrit_core::crypto::{Hash, PublicKey, Signature, Verifier};
use ifrit_node::pki::RingVerifier;
use rustls::{SignatureScheme, crypto::WebPkiSupportedAlgorithms};
use rustls_pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};
use sha2::{Digest, Sha256};
use std::{cell::RefCell, collections::BTreeSet};

/// Number of valid signatures after which all are forgotten. They take about 5 MB.
const REMEMBERED_MAX: usize = 100_000;

thread_local! {
    /// rustls requires a `'static` verifier. This changes no result, so runs may share it.
    static VALID: RefCell<BTreeSet<Hash>> = const { RefCell::new(BTreeSet::new()) };
}

/// The verifiers of production, with a memory.
#[derive(Debug)]
pub(crate) struct SharedVerifier;

pub(super) const TLS_ALGORITHMS: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
    all: &[&SharedVerifier],
    mapping: &[(SignatureScheme::ECDSA_NISTP256_SHA256, &[&SharedVerifier])],
};

/// Returns the result of `verify`, which is not called again once it has accepted these arguments.
fn is_valid(arguments: [&[u8]; 4], verify: impl FnOnce() -> bool) -> bool {
    let add =
        |hash: Sha256, part: &&[u8]| hash.chain_update(part.len().to_be_bytes()).chain_update(part);
    let hash = arguments.iter().fold(Sha256::new(), add).finalize().into();

    VALID.with_borrow_mut(|valid| {
        if valid.len() == REMEMBERED_MAX {
            valid.clear();
        }
        valid.contains(&hash) || (verify() && valid.insert(hash))
    })
}

impl Verifier for SharedVerifier {
    fn verify(&self, key: &PublicKey, message: &[u8], signature: &Signature) -> bool {
        let verify = || RingVerifier.verify(key, message, signature);
        is_valid([b"core", &key.0, message, &signature.0], verify)
    }
}

impl SignatureVerificationAlgorithm for SharedVerifier {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let verify = || {
            let real = ifrit_node::internals::provider().signature_verification_algorithms.all;
            let mut real = real.iter().filter(|it| {
                it.public_key_alg_id() == self.public_key_alg_id()
                    && it.signature_alg_id() == self.signature_alg_id()
            });
            real.any(|it| it.verify_signature(key, message, signature).is_ok())
        };
        is_valid([b"tls", key, message, signature], verify).ok_or(InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_P256
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::ECDSA_SHA256
    }
}
