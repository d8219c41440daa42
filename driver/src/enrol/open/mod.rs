//! Open clusters, which have no CA: anyone with the shared secret can join.

use super::{
    error::EnrolError,
    stored::{check_cluster, load_or_generate_key},
};
use crate::{
    host,
    host::text,
    store::{
        Store, StoreError,
        pem::{parse_certificates, parse_key},
    },
};
use ifrit_core::{
    ClusterId, Wall,
    certificate::{CertificateError, OPEN_SERIAL, Root, open_cluster_id, open_id},
    crypto::{P256Signer, Signer},
    params::ClusterSpec,
};
use ifrit_node::{
    internals::{ROOT_VALIDITY, backdated, pkcs8},
    pki::{Authority, AuthorityError, Identity, RingVerifier, pem},
};

/// An error that occurred while joining an open cluster. Nothing is modified, unless noted
/// otherwise.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The secret is not a PEM-encoded certificate with its key.
    #[error("the open cluster's secret is not a PEM file as `ifrit ca init --open` writes it: {0}")]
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
/// the cluster's shared secret. The cluster stops working when the root expires, after ten years.
///
/// The secret is the root certificate and its private key, in PEM. Each member passes it to
/// [`join_open_cluster`], and needs no CA.
///
/// **An open cluster has none of the guarantees against attackers:** a single machine with the
/// secret can join as any number of members, and generate keys until it obtains the ring positions
/// it wants. Nobody can be revoked. Use it among mutually trusting members, or in tests.
///
/// # Errors
/// Returns [`AuthorityError::Params`] if `spec` cannot be satisfied.
pub fn create_open_cluster(
    spec: &ClusterSpec,
    now: Wall,
) -> Result<(Root, String), AuthorityError> {
    let key = host::system().generate_key();
    let cluster = open_cluster_id(&key.public_key());
    let key_pem = pem("PRIVATE KEY", &pkcs8(&key));

    let not_before = backdated(now, 600);
    let not_after = now + ROOT_VALIDITY;
    let authority = Authority::create(key, cluster, spec, not_before, not_after)?;

    let root = authority.root().clone();
    let text = pem("CERTIFICATE", root.der()) + &key_pem;
    Ok((root, text))
}

/// Creates a new identity in the open cluster with the given secret.
///
/// # Errors
/// Returns an [`OpenError`] if `secret` is invalid or the cluster is not open.
pub fn join_open_cluster(secret: &[u8]) -> Result<Identity, OpenError> {
    identity_for_key(secret, host::system().generate_key())
}

/// Creates an identity in an open cluster and saves it in the store's directory. Reuses the key in
/// that directory, if any, and therefore returns the same identity every time.
///
/// # Errors
/// Returns an [`OpenError`] if `secret` is invalid, the cluster is not open or the directory cannot
/// be written.
pub fn join_open_cluster_in(secret: &[u8], store: &Store) -> Result<Identity, OpenError> {
    if let Ok(Some(stored)) = store.identity() {
        let given = parse_root(secret)?.params.id;
        check_cluster(store, &stored.root, given.prefix())
            .map_err(|reason| OpenError::OtherCluster(EnrolError(reason)))?;
        return Ok(stored);
    }

    let key = load_or_generate_key(store)?;
    let identity = identity_for_key(secret, key)?;
    store.files().save(&identity).map_err(StoreError::from)?;
    Ok(identity)
}

/// Derives the identity for `key`. The result is deterministic.
pub(crate) fn identity_for_key(secret: &[u8], key: P256Signer) -> Result<Identity, OpenError> {
    let root = parse_root(secret)?;
    let (der, text) = (root.der().to_vec(), decode(secret)?);
    let root_key = root.derived_key().map_or_else(|| parse_key(&text), Ok).map_err(damaged)?;
    let authority = Authority::open(root_key, &der)
        .map_err(|_| damaged("its key belongs to another certificate"))?;

    let public_key = key.public_key();
    let id = open_id(&public_key);
    let certificate =
        authority.issue(&public_key, id, root.not_before, root.not_after, OPEN_SERIAL.into());
    Ok(Identity::new(&der, &certificate, key).expect("certificate was just issued for this key"))
}

fn decode(secret: &[u8]) -> Result<String, OpenError> {
    text::decode(secret).map_err(|_| damaged(text::NOT_TEXT))
}

fn parse_root(secret: &[u8]) -> Result<Root, OpenError> {
    let der = parse_certificates(&decode(secret)?).map_err(damaged)?.swap_remove(0);
    let root = Root::parse(&der, &RingVerifier)?;
    if !root.is_open() {
        return Err(OpenError::NotOpen(root.params.id));
    }
    Ok(root)
}

fn damaged(what: &str) -> OpenError {
    OpenError::Pem(what.to_owned())
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "these tests run on the real host")]
mod tests;
