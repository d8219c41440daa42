//! A member's identity: root certificate, member certificate and private key.

use super::verifier::RingVerifier;
use data_encoding::BASE64;
use ifrit_core::{
    LocalIdentity, MemberId, Wall,
    certificate::{Certificate, CertificateError, Root},
    crypto::{P256Signer, Signer},
};
use p256::{SecretKey, pkcs8::EncodePrivateKey};
use ring::rand::{SecureRandom, SystemRandom};
use std::{io, path::PathBuf, time::Duration};

/// A member's identity. Creating it checks that root, certificate and key belong together, but not the dates.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The network's root.
    pub root: Root,
    /// The member's certificate.
    pub certificate: Certificate,
    /// The member's private key.
    pub signer: P256Signer,
}

/// Why an identity cannot be used. Every message names the file or the remedy.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// There is no identity yet.
    #[error("{} is missing: this directory was never enrolled; join with an invite (`ifrit agent --join`) \
             or have the CA issue it (`ifrit ca issue`)", .0.display())]
    Missing(PathBuf),
    /// The file cannot be read or written.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file's content is invalid.
    #[error("{} is damaged: {what}; restore it from a backup, or remove the directory and enrol again", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        what: String,
    },
    /// The certificate was not issued by this root.
    #[error("the certificate does not fit the root: {0}; root.pem and cert.pem must come from one CA")]
    Certificate(#[from] CertificateError),
    /// The key does not belong to the certificate.
    #[error("the key does not belong to the certificate of {0}: key.pem and cert.pem must come together")]
    WrongKey(MemberId),
    /// The certificate has expired.
    #[error("the certificate of {id} expired {ago:?} ago: renew it at the CA, or check this machine's clock")]
    Expired {
        /// The member.
        id: MemberId,
        /// The time since then.
        ago: Duration,
    },
    /// The certificate is not valid yet.
    #[error("the certificate of {id} becomes valid in {ahead:?}: is this machine's clock behind?")]
    NotYetValid {
        /// The member.
        id: MemberId,
        /// The time until then.
        ahead: Duration,
    },
}

impl Identity {
    /// Creates an identity from DER and a key. `root` is a [bundle](Root::bundle): the root alone, or with
    /// the one that it replaced.
    ///
    /// # Errors
    /// [`IdentityError::Certificate`] and [`IdentityError::WrongKey`].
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

    /// The member's id.
    pub fn id(&self) -> MemberId {
        self.certificate.id
    }

    /// Checks that the certificate is valid at `now`, with the network's tolerance for wrong clocks.
    ///
    /// # Errors
    /// [`IdentityError::Expired`] and [`IdentityError::NotYetValid`].
    pub fn check_dates(&self, now: Wall) -> Result<(), IdentityError> {
        let allowance = Duration::from_secs(u64::from(self.root.params.max_clock_skew_s));
        if self.certificate.is_current(now, allowance) {
            return Ok(());
        }
        let id = self.id();
        Err(if now > self.certificate.not_after {
            IdentityError::Expired { id, ago: now.since(self.certificate.not_after) }
        } else {
            IdentityError::NotYetValid { id, ahead: self.certificate.not_before.since(now) }
        })
    }

    /// The identity in the form that the core needs.
    pub fn local(&self) -> LocalIdentity {
        LocalIdentity { certificate: self.certificate.der().to_vec(), signer: Box::new(self.signer.clone()) }
    }
}

/// Generates a key from the system's randomness.
///
/// # Panics
/// If the system provides no randomness.
pub fn generate_key() -> P256Signer {
    loop {
        let mut scalar = [0; 32];
        fill_random(&mut scalar);
        if let Some(key) = P256Signer::from_scalar(&scalar) {
            return key;
        }
    }
}

/// Random bytes from the system.
///
/// # Panics
/// If the system provides none.
pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    fill_random(&mut bytes);
    bytes
}

/// Fills `bytes` with randomness from the system.
///
/// # Panics
/// If the system provides none.
pub(crate) fn fill_random(bytes: &mut [u8]) {
    SystemRandom::new().fill(bytes).expect("the system has randomness");
}

/// The root as PEM text, in the format of [`load_root`].
pub fn root_pem(root: &Root) -> String {
    root.parts().into_iter().map(|part| pem("CERTIFICATE", part)).collect()
}

/// The key as PKCS #8, DER.
pub(crate) fn pkcs8(key: &P256Signer) -> Vec<u8> {
    let secret = SecretKey::from_slice(&key.scalar()).expect("a signer's scalar is in range");
    secret.to_pkcs8_der().expect("a P-256 key has a PKCS #8 form").as_bytes().to_vec()
}

/// PEM (RFC 7468), with 64 characters per line.
pub fn pem(label: &str, der: &[u8]) -> String {
    let mut text = format!("-----BEGIN {label}-----\n");
    for line in der.chunks(48) {
        text += &BASE64.encode(line);
        text.push('\n');
    }
    text + &format!("-----END {label}-----\n")
}
