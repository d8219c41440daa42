//! Open networks, which have no CA: everyone who has the root certificate can join.

use super::key_in;
use crate::{
    pki::{
        authority::{Authority, AuthorityError, ROOT_VALIDITY, backdated},
        identity::{Identity, fill_random, generate_key, pem},
        verifier::RingVerifier,
    },
    store::{Store, StoreError},
};
use ifrit_core::{
    NetworkId, Wall,
    certificate::{CertificateError, OPEN_SERIAL, Root, open_id, open_signer},
    crypto::{P256Signer, Signer},
    params::NetworkSpec,
};
use rustls_pki_types::{CertificateDer, pem::PemObject};

/// Why there is no identity in an open network. Nothing was changed, unless noted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The text is not PEM with a certificate.
    #[error("the open network's root is not a PEM file with a certificate: {0}")]
    Pem(String),
    /// The certificate is not a root.
    #[error("the open network's root: {0}")]
    Root(#[from] CertificateError),
    /// The network has a CA.
    #[error("network {0} is not open: join it with an invite from its CA")]
    NotOpen(NetworkId),
    /// The directory cannot be written. A key may remain in it, and the next try uses it.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Creates an open network for `wish`, valid from ten minutes before `now`. Returns its root, also as PEM.
/// The network ends when the root expires, after [`ROOT_VALIDITY`].
///
/// One member creates the network ([`create_open_network`]) and gives its root certificate to the others, who [`join_open_network`]
/// with it. There is no secret and no service. **An open network has no protection against lying members:**
/// one machine can join as any number of members, and try keys until it has the positions on the rings that
/// it wants. Use it among members that trust each other, for tests, or to migrate from a library without
/// admission control. [`ifrit_core::certificate::open_signer`] explains what remains protected.
///
/// # Errors
/// [`AuthorityError::Params`] if `wish` is impossible.
pub fn create_open_network(wish: &NetworkSpec, now: Wall) -> Result<(Root, String), AuthorityError> {
    let mut network = NetworkId([0; 32]);
    fill_random(&mut network.0);
    let (begin, end) = (backdated(now, 600), now + ROOT_VALIDITY);
    let authority = Authority::create(open_signer(&network), network, wish, begin, end)?;
    let root = authority.root().clone();
    let text = pem("CERTIFICATE", root.der());
    Ok((root, text))
}

/// Creates a member of the open network with this root (PEM).
///
/// # Errors
/// [`OpenError`].
pub fn join_open_network(root: &[u8]) -> Result<Identity, OpenError> {
    with_key(root, generate_key())
}

/// Creates a member and saves it in the store's directory. Uses the key that an interrupted try has left
/// there.
///
/// # Errors
/// [`OpenError`].
pub fn join_open_network_in(root: &[u8], store: &Store) -> Result<Identity, OpenError> {
    let key = key_in(store)?;
    let identity = with_key(root, key)?;
    identity.save(store.dir()).map_err(StoreError::from)?;
    Ok(identity)
}

/// The member with `key`: the result is always the same.
fn with_key(root: &[u8], key: P256Signer) -> Result<Identity, OpenError> {
    let der = CertificateDer::from_pem_slice(root).map_err(|error| OpenError::Pem(error.to_string()))?;
    let root = Root::parse(&der, &RingVerifier)?;
    let network = root.params.id;
    let everybody = Authority::open(open_signer(&network), &der).map_err(|_| OpenError::NotOpen(network))?;
    let (public, begin, end) = (key.public_key(), root.not_before, root.not_after);
    let certificate = everybody.issue(&public, open_id(&public), begin, end, OPEN_SERIAL.into());
    Ok(Identity::new(&der, &certificate, key).expect("of the profile, and the key's"))
}

#[cfg(test)]
mod tests;
