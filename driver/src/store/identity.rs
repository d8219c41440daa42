//! On-disk storage of a member's identity.

use super::file;
use ifrit_core::{certificate::Root, crypto::P256Signer};
use ifrit_node::{
    internals::pkcs8,
    pki::{Identity, IdentityError, RingVerifier, pem, root_pem},
};
use p256::{SecretKey, pkcs8::DecodePrivateKey};
use rustls_pki_types::{
    CertificateDer, PrivatePkcs8KeyDer,
    pem::{self, PemObject},
};
use std::{io, path::Path};

/// Name of the file containing the network's root certificate (PEM).
pub const ROOT_FILE: &str = "root.pem";
/// Name of the file containing the member's certificate (PEM).
pub const CERTIFICATE_FILE: &str = "cert.pem";
/// Name of the file containing the member's private key (PKCS #8 PEM, mode 0600).
pub const KEY_FILE: &str = "key.pem";

/// Loads the root, certificate and key from `dir`.
///
/// # Errors
/// Returns [`IdentityError`] if a file is missing, unreadable or invalid.
pub fn load_identity(dir: &Path) -> Result<Identity, IdentityError> {
    let root = load_certificates(&dir.join(ROOT_FILE))?;
    let certificate = load_certificate(&dir.join(CERTIFICATE_FILE))?;
    let signer = load_key(&dir.join(KEY_FILE))?;
    Identity::new(&root, &certificate, signer)
}

/// Writes the root, certificate and key to `dir`, which is created with mode 0700 if missing.
/// Each file is replaced atomically. The certificate is written last, because its presence
/// marks the enrolment as complete.
///
/// # Errors
/// Returns [`IdentityError::KeyExists`] if `dir` holds another key, or [`IdentityError::Io`] if
/// a write fails. Files that were already written are kept.
pub fn save_identity(identity: &Identity, dir: &Path) -> Result<(), IdentityError> {
    save_key(&identity.signer, dir)?;
    write(&dir.join(ROOT_FILE), &root_pem(&identity.root))?;
    save_certificate(dir, identity.certificate.der())
}

/// Loads the key in `dir`, if any. This allows an interrupted enrolment to resume with the same
/// key.
///
/// # Errors
/// Returns [`IdentityError`] if the file is unreadable or invalid. A missing file is not an error.
pub fn load_existing_key(dir: &Path) -> Result<Option<P256Signer>, IdentityError> {
    match load_key(&dir.join(KEY_FILE)) {
        Ok(key) => Ok(Some(key)),
        Err(IdentityError::Missing(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Loads a network's root certificate from a PEM file such as [`ROOT_FILE`]. After a root rotation,
/// the file also contains the former root and the cross certificate.
///
/// # Errors
/// Returns [`IdentityError`] if the file is missing, unreadable or invalid.
pub fn load_root(path: &Path) -> Result<Root, IdentityError> {
    Ok(Root::from_bundle(&load_certificates(path)?, &RingVerifier)?)
}

/// Replaces the root in `dir` with the root from a [bundle](Root::bundle).
pub(crate) fn save_root(dir: &Path, bundle: &[u8]) -> Result<(), IdentityError> {
    let root = Root::from_bundle(bundle, &RingVerifier)?;
    write(&dir.join(ROOT_FILE), &root_pem(&root))
}

/// Writes the key to `dir`, which is created with mode 0700 if missing.
///
/// # Errors
/// Returns [`IdentityError::KeyExists`] if `dir` holds anything but the same key: **a key is never
/// overwritten**. Returns [`IdentityError::Io`] if the write fails.
pub fn save_key(key: &P256Signer, dir: &Path) -> Result<(), IdentityError> {
    let path = dir.join(KEY_FILE);
    match load_existing_key(dir) {
        Ok(None) => {}
        Ok(Some(existing)) if existing.scalar() == key.scalar() => return Ok(()),
        Ok(Some(_)) | Err(IdentityError::Damaged { .. }) => {
            return Err(IdentityError::KeyExists(path));
        }
        Err(error) => return Err(error),
    }

    file::create_private_dir(dir)
        .map_err(|source| IdentityError::Io { path: dir.into(), source })?;
    write(&path, &pem("PRIVATE KEY", &pkcs8(key)))
}

/// Replaces the certificate in `dir` with a renewed, DER-encoded certificate.
pub(crate) fn save_certificate(dir: &Path, certificate: &[u8]) -> Result<(), IdentityError> {
    write(&dir.join(CERTIFICATE_FILE), &pem("CERTIFICATE", certificate))
}

fn load_key(path: &Path) -> Result<P256Signer, IdentityError> {
    let damaged = |what: String| IdentityError::Damaged { path: path.into(), what };

    let pem = read(path)?;
    if file::is_accessible_to_others(path) {
        tracing::warn!(path = %path.display(), "private key is accessible to other users: run chmod 600 on it");
    }

    let der =
        PrivatePkcs8KeyDer::from_pem_slice(&pem).map_err(|error| damaged(error.to_string()))?;
    let secret = SecretKey::from_pkcs8_der(der.secret_pkcs8_der())
        .map_err(|_| damaged("not a PKCS #8 P-256 key".into()))?;
    P256Signer::from_scalar(&secret.to_bytes().into())
        .ok_or_else(|| damaged("the key is zero".into()))
}

pub(crate) fn load_certificate(path: &Path) -> Result<Vec<u8>, IdentityError> {
    let pem = read(path)?;
    let der = CertificateDer::from_pem_slice(&pem).map_err(|error| damaged(path, &error))?;
    Ok(der.to_vec())
}

/// Loads one or more certificates and concatenates their DER encodings.
fn load_certificates(path: &Path) -> Result<Vec<u8>, IdentityError> {
    let pem = read(path)?;
    let ders: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    match ders {
        Ok(ders) if ders.is_empty() => Err(damaged(path, &pem::Error::NoItemsFound)),
        Ok(ders) => Ok(ders.iter().flat_map(|der| der.iter().copied()).collect()),
        Err(error) => Err(damaged(path, &error)),
    }
}

fn damaged(path: &Path, error: &pem::Error) -> IdentityError {
    IdentityError::Damaged { path: path.into(), what: error.to_string() }
}

fn read(path: &Path) -> Result<Vec<u8>, IdentityError> {
    file::read_regular(path).map_err(|source| match source.kind() {
        io::ErrorKind::NotFound => IdentityError::Missing(path.into()),
        _ => IdentityError::Io { path: path.into(), source },
    })
}

fn write(path: &Path, text: &str) -> Result<(), IdentityError> {
    file::write_atomic(path, text.as_bytes())
        .map_err(|source| IdentityError::Io { path: path.into(), source })
}

#[cfg(test)]
mod tests;
