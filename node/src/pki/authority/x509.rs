//! Encodes X.509 certificates (RFC 5280) in the profile that [`ifrit_core::certificate`] checks.

use der::{
    DateTime, Encode, Sequence,
    asn1::{Any, BitString, Ia5String, ObjectIdentifier, OctetString},
};
use ifrit_core::{
    Wall,
    crypto::{P256Signer, PublicKey, Signer, hash},
};
use p256::ecdsa::Signature as P256Signature;
use std::time::Duration;
use x509_cert::{
    AlgorithmIdentifier, SubjectPublicKeyInfo, Version,
    ext::{
        Extension, ToExtension,
        pkix::{
            BasicConstraints, ExtendedKeyUsage, KeyUsage, KeyUsages, SubjectAltName, SubjectKeyIdentifier,
            name::GeneralName,
        },
    },
    name::Name,
    serial_number::SerialNumber,
    time::{Time, Validity},
};

const ECDSA_WITH_SHA256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.4.3.2");
const EC_PUBLIC_KEY: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");
const SECP256R1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.3.1.7");
/// Extended key usages: TLS server and TLS client.
pub(super) const SERVER_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
pub(super) const CLIENT_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");

/// 9999-12-31T23:59:59Z, the last second that X.509 can represent.
pub(super) const LAST_SECOND: u64 = 253_402_300_799;
/// Size of a key identifier (RFC 7093, method 1).
const KEY_ID_LEN: usize = 20;

/// Encoding cannot fail for such small values.
const FITS: &str = "a few hundred bytes of our own";

/// `TBSCertificate`: the signed part of a certificate.
#[derive(Clone, Debug, Sequence)]
pub(crate) struct Fields {
    #[asn1(context_specific = "0")]
    version: Version,
    serial_number: SerialNumber,
    signature: AlgorithmIdentifier,
    issuer: Name,
    validity: Validity,
    pub(crate) subject: Name,
    key: SubjectPublicKeyInfo,
    #[asn1(context_specific = "3")]
    pub(crate) extensions: Vec<Extension>,
}

/// `Certificate`.
#[derive(Sequence)]
struct Certificate {
    fields: Fields,
    algorithm: AlgorithmIdentifier,
    signature: BitString,
}

impl Fields {
    /// Creates the fields without extensions. Dates are cut to whole seconds.
    fn new(issuer: Name, subject: Name, key: &PublicKey, serial: u64, from: Wall, until: Wall) -> Self {
        Self {
            version: Version::V3,
            serial_number: SerialNumber::new(&serial.to_be_bytes()).expect(FITS),
            signature: ecdsa(),
            issuer,
            validity: Validity::new(time(from), time(until)),
            subject,
            key: key_info(key),
            extensions: Vec::new(),
        }
    }

    /// The fields of a CA certificate: a root or a cross certificate.
    pub(super) fn of_ca(
        issuer: Name,
        subject: Name,
        key: &PublicKey,
        serial: u64,
        from: Wall,
        until: Wall,
    ) -> Self {
        let key_id = hash(b"", &[&key_info(key).to_der().expect(FITS)]);
        Self::new(issuer, subject, key, serial, from, until)
            .with(&KeyUsage(KeyUsages::KeyCertSign | KeyUsages::CRLSign))
            .with(&SubjectKeyIdentifier(OctetString::new(&key_id[..KEY_ID_LEN]).expect(FITS)))
            .with(&BasicConstraints { ca: true, path_len_constraint: None })
    }

    /// The fields of an end-entity certificate for TLS. The alternative name identifies its subject.
    pub(super) fn of_leaf(
        issuer: Name,
        name: GeneralName,
        usages: Vec<ObjectIdentifier>,
        key: &PublicKey,
        serial: u64,
        from: Wall,
        until: Wall,
    ) -> Self {
        Self::new(issuer, Name::default(), key, serial, from, until)
            .with(&SubjectAltName(vec![name]))
            .with(&ExtendedKeyUsage(usages))
    }

    pub(super) fn with(mut self, extension: impl ToExtension<Error = der::Error>) -> Self {
        let extension = extension.to_extension(&self.subject, &self.extensions).expect(FITS);
        self.extensions.push(extension);
        self
    }

    /// Signs the certificate. Returns its DER.
    pub(super) fn sign(self, issuer: &P256Signer) -> Vec<u8> {
        let signature = signature(&self.to_der().expect(FITS), issuer);
        Certificate { fields: self, algorithm: ecdsa(), signature }.to_der().expect(FITS)
    }
}

/// Signs deterministically (RFC 6979, low s), so that all machines produce the same bytes.
pub(super) fn signature(signed: &[u8], signer: &P256Signer) -> BitString {
    let signature = signer.clone().sign(signed);
    let signature = P256Signature::from_slice(&signature.0).expect("a signer makes valid ones");
    BitString::from_bytes(signature.to_der().as_bytes()).expect(FITS)
}

/// ECDSA with SHA-256.
pub(super) fn ecdsa() -> AlgorithmIdentifier {
    AlgorithmIdentifier { oid: ECDSA_WITH_SHA256, parameters: None }
}

/// A key of P-256.
pub(super) fn key_info(key: &PublicKey) -> SubjectPublicKeyInfo {
    let parameters = Some(Any::encode_from(&SECP256R1).expect(FITS));
    SubjectPublicKeyInfo {
        algorithm: AlgorithmIdentifier { oid: EC_PUBLIC_KEY, parameters },
        subject_public_key: BitString::from_bytes(&key.0).expect(FITS),
    }
}

pub(super) fn ascii(text: &str) -> Ia5String {
    Ia5String::new(text).expect("ASCII")
}

fn time(wall: Wall) -> Time {
    let seconds = Duration::from_secs((wall.0 / 1000).min(LAST_SECOND));
    DateTime::from_unix_duration(seconds).expect("X.509 can write it").into()
}
