//! Adapters that let rcgen use the core's P-256 keys.

use ifrit_core::crypto::{P256Signer, PublicKey, Signer};
use rcgen::{PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm, SigningKey};

/// The public key of a certificate's subject.
pub(super) struct SubjectKey(pub(super) PublicKey);

impl PublicKeyData for SubjectKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

/// A key pair that signs deterministically (RFC 6979) with a low `s`.
///
/// rcgen's own keys produce randomised signatures, half of which have a high `s`. The core rejects
/// those, and simulations would not be reproducible.
pub(super) struct DeterministicKey<'a> {
    signer: &'a P256Signer,
    public: SubjectKey,
}

impl<'a> DeterministicKey<'a> {
    pub(super) fn new(signer: &'a P256Signer) -> Self {
        Self { signer, public: SubjectKey(signer.public_key()) }
    }
}

impl PublicKeyData for DeterministicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.public.der_bytes()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.public.algorithm()
    }
}

impl SigningKey for DeterministicKey<'_> {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        let signature = self.signer.clone().sign(message);
        let signature =
            p256::ecdsa::Signature::from_slice(&signature.0).expect("signer output is valid");
        Ok(signature.to_der().as_bytes().to_vec())
    }
}
