//! Certificate signing requests (PKCS #10, RFC 2986), created by members and verified by the CA.

use super::key::{DeterministicKey, SubjectKey};
use crate::pki::verifier::RingVerifier;
use der::{Decode, Encode, asn1::ObjectIdentifier};
use ifrit_core::crypto::{P256Signer, PublicKey, Signature, Verifier};
use p256::ecdsa::Signature as P256Signature;
use rcgen::{CertificateParams, DistinguishedName, PublicKeyData};
use x509_cert::{AlgorithmIdentifier, request::CertReq};

/// The only accepted signature algorithm (RFC 5758, section 3.2).
const ECDSA_WITH_SHA256: AlgorithmIdentifier = AlgorithmIdentifier {
    oid: ObjectIdentifier::new_unwrap("1.2.840.10045.4.3.2"),
    parameters: None,
};

/// The first byte of an uncompressed elliptic-curve point (SEC 1, section 2.3.3).
const UNCOMPRESSED_POINT: u8 = 4;

/// Maximum size of a request. Ifrit's requests are about 230 bytes, but other tools add names and
/// extensions.
pub const CSR_MAX: usize = 2048;

/// Reason for rejecting a certificate signing request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CsrError {
    /// The request exceeds 2,048 bytes, or is not PKCS #10.
    #[error("malformed certificate request (expected PKCS #10 in DER, at most {CSR_MAX} bytes)")]
    Malformed,
    /// The signature does not prove possession of the key.
    #[error("the request is not signed by the key it contains")]
    NoProof,
    /// The request does not use ECDSA on P-256 with SHA-256, or its key is compressed.
    #[error("the request must use an uncompressed ECDSA P-256 key and a SHA-256 signature")]
    UnsupportedAlgorithm,
}

/// Creates a DER-encoded request for `key`. The subject is empty, since the CA would ignore it.
pub fn generate_csr(key: &P256Signer) -> Vec<u8> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params
        .serialize_request(&DeterministicKey::new(key))
        .expect("parameters are valid")
        .der()
        .to_vec()
}

/// Returns the request's public key after verifying proof of possession. The CA ignores the rest of
/// the request.
///
/// # Errors
/// Returns a [`CsrError`] if the request is malformed, uses an unsupported algorithm or has an
/// invalid signature.
pub fn requested_key(csr: &[u8]) -> Result<PublicKey, CsrError> {
    if csr.len() > CSR_MAX {
        return Err(CsrError::Malformed);
    }
    let CertReq { info, algorithm, signature } =
        CertReq::from_der(csr).map_err(|_| CsrError::Malformed)?;

    let point = info.public_key.subject_public_key.raw_bytes().try_into();
    let key = PublicKey(point.map_err(|_| CsrError::UnsupportedAlgorithm)?);
    let is_p256 = info.public_key.to_der() == Ok(SubjectKey(key).subject_public_key_info());
    if !is_p256 || key.0[0] != UNCOMPRESSED_POINT || algorithm != ECDSA_WITH_SHA256 {
        return Err(CsrError::UnsupportedAlgorithm);
    }

    let signature =
        P256Signature::from_der(signature.raw_bytes()).map_err(|_| CsrError::NoProof)?;
    // Other tools may produce high-s signatures, which the verifier rejects.
    let signature = Signature(signature.normalize_s().to_bytes().into());
    let signed = info.to_der().map_err(|_| CsrError::Malformed)?;
    if RingVerifier.verify(&key, &signed, &signature) { Ok(key) } else { Err(CsrError::NoProof) }
}
