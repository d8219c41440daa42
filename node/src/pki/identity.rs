//! A member's identity: root certificate, member certificate and private key.

use super::{
    provider::backend::rand::{SecureRandom, SystemRandom},
    verifier::RingVerifier,
};
use ::pem::{EncodeConfig, LineEnding, Pem};
use ifrit_core::{
    LocalIdentity, MemberId, Wall,
    certificate::{Certificate, CertificateError, Root},
    crypto::{P256Signer, Signer},
};
use p256::{SecretKey, pkcs8::EncodePrivateKey};
use std::{io, path::PathBuf, time::Duration};

/// A member's identity. Construction checks that the root, certificate and key match, but does not
/// check the validity period.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The cluster's root certificate.
    pub root: Root,
    /// The member's certificate.
    pub certificate: Certificate,
    /// The member's private key.
    pub signer: P256Signer,
}

/// An error loading or validating an identity. Every message names the offending file or suggests a
/// fix.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// No identity exists yet.
    #[error("{} is missing: this directory was never enrolled; join with an invite (`Builder::invite`, or `ifrit agent --join`) \
             or have the CA issue it (`ifrit ca issue`)", .0.display())]
    Missing(PathBuf),
    /// A file could not be read or written.
    #[error("{}: {cause}", path.display())]
    Io {
        /// Path of the file.
        path: PathBuf,
        /// The underlying error.
        cause: io::Error,
    },
    /// A file has invalid contents.
    #[error("{} is damaged: {what}; restore it from a backup, or start with an invite", path.display())]
    Damaged {
        /// Path of the file.
        path: PathBuf,
        /// Description of the problem.
        what: String,
    },
    /// The directory already holds a different key.
    #[error("{} already holds a key, which is never overwritten: use a different directory", .0.display())]
    KeyExists(PathBuf),
    /// The certificate was not issued by this root.
    #[error(
        "the certificate does not match the root: {0}; root.pem and cert.pem must come from the same CA"
    )]
    Certificate(#[from] CertificateError),
    /// The key does not match the certificate.
    #[error(
        "the key does not match the certificate of {0}: key.pem and cert.pem must be a matching pair"
    )]
    WrongKey(MemberId),
    /// The certificate has expired.
    #[error(
        "the certificate of {id} expired {ago:?} ago: set the CA's address or an invite, or check this machine's clock"
    )]
    Expired {
        /// Id of the member.
        id: MemberId,
        /// Time since the certificate expired.
        ago: Duration,
    },
    /// The certificate is not yet valid.
    #[error("the certificate of {id} becomes valid in {ahead:?}: is this machine's clock behind?")]
    NotYetValid {
        /// Id of the member.
        id: MemberId,
        /// Time until the certificate becomes valid.
        ahead: Duration,
    },
}

impl Identity {
    /// Creates an identity from DER-encoded certificates and a key. `root` is a
    /// [bundle](Root::bundle): either the root alone, or the root together with the root it
    /// replaced.
    ///
    /// # Errors
    /// Returns [`IdentityError::Certificate`] or [`IdentityError::WrongKey`] if the parts are
    /// invalid or do not match.
    pub fn new(root: &[u8], certificate: &[u8], signer: P256Signer) -> Result<Self, IdentityError> {
        let root = Root::from_bundle(root, &RingVerifier)?;
        let certificate = Certificate::parse(certificate, &root)?;

        if !certificate.verify(&root, &RingVerifier) {
            return Err(CertificateError::BadSignature.into());
        }
        if certificate.key() != signer.public_key() {
            return Err(IdentityError::WrongKey(certificate.id));
        }
        Ok(Self { root, certificate, signer })
    }

    /// Returns the member's id.
    pub fn id(&self) -> MemberId {
        self.certificate.id
    }

    /// Checks that the certificate is valid at `now`, allowing for the cluster's maximum clock
    /// skew.
    ///
    /// # Errors
    /// Returns [`IdentityError::Expired`] or [`IdentityError::NotYetValid`] if `now` is outside the
    /// validity period.
    pub fn check_dates(&self, now: Wall) -> Result<(), IdentityError> {
        let max_clock_skew = self.root.params.max_clock_skew();
        if self.certificate.is_current(now, max_clock_skew) {
            return Ok(());
        }

        let id = self.id();
        Err(if now > self.certificate.not_after {
            IdentityError::Expired { id, ago: now.since(self.certificate.not_after) }
        } else {
            IdentityError::NotYetValid { id, ahead: self.certificate.not_before.since(now) }
        })
    }

    /// Returns the identity in the form used by the core.
    pub fn local(&self) -> LocalIdentity {
        LocalIdentity {
            certificate: self.certificate.der().to_vec(),
            signer: Box::new(self.signer.clone()),
        }
    }
}

/// Generates a key from [`random`] bytes.
///
/// # Panics
/// Panics if the random number generator fails.
pub fn generate_key() -> P256Signer {
    loop {
        if let Some(key) = P256Signer::from_scalar(&random()) {
            return key;
        }
    }
}

/// Returns bytes from the crypto provider's random number generator.
///
/// With aws-lc-rs, the first call in a process takes tens of milliseconds, to gather entropy.
///
/// # Panics
/// Panics if the generator fails.
pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("random number generator failed");
    bytes
}

/// Encodes the root as PEM, in the format read by `load_root` in `ifrit-driver`.
pub fn root_pem(root: &Root) -> String {
    root.parts().into_iter().map(|part| pem("CERTIFICATE", part)).collect()
}

/// Encodes the key as PKCS #8 DER.
pub fn pkcs8(key: &P256Signer) -> Vec<u8> {
    let secret = SecretKey::from_slice(&key.scalar()).expect("a signer's scalar is in range");
    secret.to_pkcs8_der().expect("a P-256 key is encodable as PKCS #8").as_bytes().to_vec()
}

/// Encodes `der` as PEM (RFC 7468), with 64 characters per line.
pub fn pem(label: &str, der: &[u8]) -> String {
    let config = EncodeConfig::new().set_line_ending(LineEnding::LF);
    ::pem::encode_config(&Pem::new(label, der), config)
}
