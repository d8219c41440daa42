//! On-disk storage of a member's identity.

use super::pem::{parse_certificates, parse_key};
use crate::host::{Host, System};
use ifrit_core::{certificate::Root, crypto::P256Signer};
use ifrit_node::{
    internals::pkcs8,
    pki::{Identity, IdentityError, RingVerifier, pem, root_pem},
};
use std::{io, path::Path};

/// Name of the file containing the cluster's root certificate (PEM).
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
    IdentityFiles::new(&System, dir).load()
}

/// Writes the root, certificate and key to `dir`, which is created with mode 0700 if missing.
/// Each file is replaced atomically. The certificate is written last, because its presence
/// marks the enrolment as complete.
///
/// # Errors
/// Returns [`IdentityError::KeyExists`] if `dir` holds another key, or [`IdentityError::Io`] if
/// a write fails. Files that were already written are kept.
pub fn save_identity(identity: &Identity, dir: &Path) -> Result<(), IdentityError> {
    IdentityFiles::new(&System, dir).save(identity)
}

/// Loads the key in `dir`, if any. This allows an interrupted enrolment to resume with the same
/// key.
///
/// # Errors
/// Returns [`IdentityError`] if the file is unreadable or invalid. A missing file is not an error.
pub fn load_existing_key(dir: &Path) -> Result<Option<P256Signer>, IdentityError> {
    IdentityFiles::new(&System, dir).existing_key()
}

/// Loads a cluster's root certificate from a PEM file such as [`ROOT_FILE`]. After a root rotation,
/// the file also contains the former root and the cross certificate.
///
/// # Errors
/// Returns [`IdentityError`] if the file is missing, unreadable or invalid.
pub fn load_root(path: &Path) -> Result<Root, IdentityError> {
    Ok(Root::from_bundle(&load_certificates(&System, path)?, &RingVerifier)?)
}

/// Loads [`ROOT_FILE`] from a directory on any host. Shared with the CA, and exempt from semver.
#[doc(hidden)]
pub fn load_root_on(host: &dyn Host, dir: &Path) -> Result<Root, IdentityError> {
    IdentityFiles::new(host, dir).root()
}

/// Writes the key to `dir`, which is created with mode 0700 if missing.
///
/// # Errors
/// Returns [`IdentityError::KeyExists`] if `dir` holds anything but the same key: **a key is never
/// overwritten**. Returns [`IdentityError::Io`] if the write fails.
pub fn save_key(key: &P256Signer, dir: &Path) -> Result<(), IdentityError> {
    IdentityFiles::new(&System, dir).save_key(key)
}

/// The root, certificate and key in a directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IdentityFiles<'a> {
    host: &'a dyn Host,
    dir: &'a Path,
}

impl<'a> IdentityFiles<'a> {
    pub(crate) fn new(host: &'a dyn Host, dir: &'a Path) -> Self {
        Self { host, dir }
    }

    /// Returns `true` unless the certificate is known to be missing. It is written last, so
    /// enrolment is incomplete without it.
    pub(crate) fn is_enrolled(self) -> bool {
        let found = self.host.metadata(&self.dir.join(CERTIFICATE_FILE));
        !found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
    }

    /// See [`load_identity`].
    pub(crate) fn load(self) -> Result<Identity, IdentityError> {
        let root = load_certificates(self.host, &self.dir.join(ROOT_FILE))?;
        Identity::new(&root, &self.certificate()?, self.key()?)
    }

    pub(crate) fn root(self) -> Result<Root, IdentityError> {
        let bundle = load_certificates(self.host, &self.dir.join(ROOT_FILE))?;
        Ok(Root::from_bundle(&bundle, &RingVerifier)?)
    }

    pub(crate) fn certificate(self) -> Result<Vec<u8>, IdentityError> {
        let path = self.dir.join(CERTIFICATE_FILE);
        let mut certificates =
            parse_certificates(&read(self.host, &path)?).map_err(|what| damaged(&path, what))?;
        Ok(certificates.swap_remove(0).to_vec())
    }

    /// See [`load_existing_key`].
    pub(crate) fn existing_key(self) -> Result<Option<P256Signer>, IdentityError> {
        match self.key() {
            Ok(key) => Ok(Some(key)),
            Err(IdentityError::Missing(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn key(self) -> Result<P256Signer, IdentityError> {
        let path = self.dir.join(KEY_FILE);
        let pem = read(self.host, &path)?;
        if self.host.metadata(&path).is_ok_and(|file| file.is_exposed) {
            tracing::warn!(path = %path.display(), "private key is accessible to other users: run chmod 600 on it");
        }

        parse_key(&pem).map_err(|what| damaged(&path, what))
    }

    /// See [`save_identity`].
    pub(crate) fn save(self, identity: &Identity) -> Result<(), IdentityError> {
        self.save_key(&identity.signer)?;

        // The file may be the secret of an open cluster, whose key must not be lost.
        let root = root_pem(&identity.root);
        let certificates = |pem: &str| parse_certificates(pem).ok();
        let existing = read(self.host, &self.dir.join(ROOT_FILE)).unwrap_or_default();
        if certificates(&existing) != certificates(&root) {
            self.write(ROOT_FILE, &root)?;
        }
        self.save_certificate(identity.certificate.der())
    }

    /// Replaces the root with the one in a [bundle](Root::bundle).
    pub(crate) fn save_root(self, bundle: &[u8]) -> Result<(), IdentityError> {
        let root = Root::from_bundle(bundle, &RingVerifier)?;
        self.write(ROOT_FILE, &root_pem(&root))
    }

    /// Replaces the certificate with a renewed, DER-encoded one.
    pub(crate) fn save_certificate(self, certificate: &[u8]) -> Result<(), IdentityError> {
        self.write(CERTIFICATE_FILE, &pem("CERTIFICATE", certificate))
    }

    /// See [`save_key`].
    pub(crate) fn save_key(self, key: &P256Signer) -> Result<(), IdentityError> {
        match self.existing_key() {
            Ok(None) => {}
            Ok(Some(existing)) if existing.scalar() == key.scalar() => return Ok(()),
            Ok(Some(_)) | Err(IdentityError::Damaged { .. }) => {
                return Err(IdentityError::KeyExists(self.dir.join(KEY_FILE)));
            }
            Err(error) => return Err(error),
        }

        let created = self.host.create_dir(self.dir);
        created.map_err(|cause| IdentityError::Io { path: self.dir.into(), cause })?;
        self.write(KEY_FILE, &pem("PRIVATE KEY", &pkcs8(key)))
    }

    fn write(self, name: &str, text: &str) -> Result<(), IdentityError> {
        let path = self.dir.join(name);
        let written = self.host.write_atomic(&path, text.as_bytes());
        written.map_err(|cause| IdentityError::Io { path, cause })
    }
}

/// Loads one or more certificates and concatenates their DER encodings.
fn load_certificates(host: &dyn Host, path: &Path) -> Result<Vec<u8>, IdentityError> {
    let ders = parse_certificates(&read(host, path)?).map_err(|what| damaged(path, what))?;
    Ok(ders.iter().flat_map(|der| der.iter().copied()).collect())
}

fn damaged(path: &Path, what: &str) -> IdentityError {
    IdentityError::Damaged { path: path.into(), what: what.to_owned() }
}

fn read(host: &dyn Host, path: &Path) -> Result<String, IdentityError> {
    let text = host.check_regular(path).and_then(|()| host.read_text(path));
    text.map_err(|cause| match cause.kind() {
        io::ErrorKind::InvalidData => damaged(path, &cause.to_string()),
        io::ErrorKind::NotFound => IdentityError::Missing(path.into()),
        _ => IdentityError::Io { path: path.into(), cause },
    })
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "these tests run on the real host")]
mod tests;
