//! Open clusters, which have no CA: anyone with the root certificate can join.

use super::{
    error::EnrolError,
    stored::{check_cluster, load_or_generate_key},
};
use crate::{
    host,
    store::{Store, StoreError},
};
use ifrit_core::{
    ClusterId, Wall,
    certificate::{CertificateError, OPEN_SERIAL, Root, open_id, open_signer},
    crypto::{P256Signer, Signer},
    params::ClusterSpec,
};
use ifrit_node::{
    internals::{ROOT_VALIDITY, backdated},
    pki::{Authority, AuthorityError, Identity, RingVerifier, pem},
};
use rustls_pki_types::{CertificateDer, pem::PemObject};

/// An error that occurred while joining an open cluster. Nothing is modified, unless noted
/// otherwise.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The input is not a PEM-encoded certificate.
    #[error("the open cluster's root is not a PEM file containing a certificate: {0}")]
    Pem(String),
    /// The certificate is not a valid root.
    #[error("invalid open cluster root: {0}")]
    Root(CertificateError),
    /// The cluster has a CA.
    #[error("cluster {0} is not open: join it with an invite from its CA")]
    NotOpen(ClusterId),
    /// The directory holds a member of another cluster.
    #[error(transparent)]
    OtherCluster(EnrolError),
    /// Writing to the directory failed. A key may be left behind, which the next attempt reuses.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl From<CertificateError> for OpenError {
    fn from(error: CertificateError) -> Self {
        Self::Root(error)
    }
}

/// Creates an open cluster from `spec`, valid from ten minutes before `now`. Returns the root and
/// its PEM encoding. The cluster stops working when the root expires, after ten years.
///
/// **The root certificate is the cluster's shared secret.** Store and distribute it like a private
/// key. Each member passes it to [`join_open_cluster`], and needs no CA.
///
/// **An open cluster has none of the guarantees against attackers:** a single machine with the
/// secret can join as any number of members, and generate keys until it obtains the ring positions
/// it wants. Nobody can be revoked. Use it among mutually trusting members, or in tests. See
/// [`ifrit_core::certificate::open_signer`] for the guarantees that remain.
///
/// # Errors
/// Returns [`AuthorityError::Params`] if `spec` cannot be satisfied.
pub fn create_open_cluster(
    spec: &ClusterSpec,
    now: Wall,
) -> Result<(Root, String), AuthorityError> {
    let cluster = ClusterId(host::system().random());

    let not_before = backdated(now, 600);
    let not_after = now + ROOT_VALIDITY;
    let authority = Authority::create(open_signer(&cluster), cluster, spec, not_before, not_after)?;

    let root = authority.root().clone();
    let text = pem("CERTIFICATE", root.der());
    Ok((root, text))
}

/// Creates a new identity in the open cluster with the given PEM-encoded root.
///
/// # Errors
/// Returns an [`OpenError`] if `root` is invalid or the cluster is not open.
pub fn join_open_cluster(root: &[u8]) -> Result<Identity, OpenError> {
    identity_for_key(root, host::system().generate_key())
}

/// Creates an identity in an open cluster and saves it in the store's directory. Reuses the key in
/// that directory, if any, and therefore returns the same identity every time.
///
/// # Errors
/// Returns an [`OpenError`] if `root` is invalid, the cluster is not open or the directory cannot
/// be written.
pub fn join_open_cluster_in(root: &[u8], store: &Store) -> Result<Identity, OpenError> {
    if let Ok(Some(stored)) = store.identity() {
        let given = identity_for_key(root, stored.signer.clone())?.root.params.id;
        check_cluster(store, &stored.root, given.prefix())
            .map_err(|reason| OpenError::OtherCluster(EnrolError(reason)))?;
        return Ok(stored);
    }

    let key = load_or_generate_key(store)?;
    let identity = identity_for_key(root, key)?;
    store.files().save(&identity).map_err(StoreError::from)?;
    Ok(identity)
}

/// Derives the identity for `key`. The result is deterministic.
pub(crate) fn identity_for_key(root: &[u8], key: P256Signer) -> Result<Identity, OpenError> {
    let der =
        CertificateDer::from_pem_slice(root).map_err(|error| OpenError::Pem(error.to_string()))?;
    let root = Root::parse(&der, &RingVerifier)?;
    let cluster = root.params.id;
    let authority =
        Authority::open(open_signer(&cluster), &der).map_err(|_| OpenError::NotOpen(cluster))?;

    let public_key = key.public_key();
    let id = open_id(&public_key);
    let certificate =
        authority.issue(&public_key, id, root.not_before, root.not_after, OPEN_SERIAL.into());
    Ok(Identity::new(&der, &certificate, key).expect("certificate was just issued for this key"))
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "these tests run on the real host")]
mod tests;
