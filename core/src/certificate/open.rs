//! Open clusters, whose root key is a shared secret, and which provide no guarantees.
//!
//! Anyone who has that key can issue certificates. A single machine can thus run any number of
//! members, and can grind keys to choose its ring positions.
//!
//! A root marks its cluster as open in one of two ways. The cluster id is the hash of the public
//! key, or the private key is the hash of the cluster id. New clusters use the first, because the
//! second makes the root certificate itself the secret.
//!
//! The contents of a certificate must be fully determined by its key. Otherwise an attacker could
//! issue a certificate for another member's key that expires tomorrow and supersedes that member's
//! own certificate (R18). Each key thus has exactly one TBS: the id is the hash of the key, the
//! validity period is that of the root, and all other fields are fixed. An open cluster expires
//! with its root and does not support revocation.

use super::{CertificateError, Root};
use crate::{
    ClusterId, MemberId,
    codes::{HASH_OPEN, HASH_OPEN_CLUSTER},
    crypto::{P256Signer, PublicKey, Signer, hash},
};
use CertificateError::Profile;

/// Serial number of all member certificates in an open cluster. The root has serial number 1.
pub const OPEN_SERIAL: u8 = 2;

/// Derives the id of an open cluster from the public key of its root.
pub fn open_cluster_id(key: &PublicKey) -> ClusterId {
    ClusterId(hash(HASH_OPEN_CLUSTER, &[&key.0]))
}

/// Derives a private key from a cluster id.
pub(crate) fn derive_key(cluster: &ClusterId) -> P256Signer {
    let scalar = |attempt: u8| hash(HASH_OPEN, &[&cluster.0, &[attempt]]);
    let key = (0..=u8::MAX).find_map(|attempt| P256Signer::from_scalar(&scalar(attempt)));
    key.expect("each hash is a valid scalar except with probability 2⁻³²")
}

/// Derives a member id from its key in an open cluster.
pub fn open_id(key: &PublicKey) -> MemberId {
    MemberId(hash(b"", &[&key.0]))
}

impl Root {
    /// Returns `true` if the cluster is open, meaning that anyone can create members and no
    /// guarantees apply.
    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Returns the root's private key, if it follows from this certificate. Whoever has the
    /// certificate can then join the cluster, so its members are not [recorded](crate::recorder).
    pub fn derived_key(&self) -> Option<P256Signer> {
        Some(derive_key(&self.params.id)).filter(|key| key.public_key() == self.key)
    }
}

/// Returns `true` if `key` is the public root key of an open cluster.
pub(super) fn is_open(cluster: &ClusterId, key: &PublicKey) -> bool {
    open_cluster_id(key) == *cluster || derive_key(cluster).public_key() == *key
}

/// Checks that a certificate is the canonical one for `key` in an open cluster.
pub(super) fn check(
    id: &MemberId,
    key: &PublicKey,
    has_root_dates: bool,
    is_plain: bool,
) -> Result<(), CertificateError> {
    if *id != open_id(key) {
        return Err(Profile("id must be the hash of the key in an open cluster"));
    }
    if !has_root_dates {
        return Err(Profile("validity period must match the root in an open cluster"));
    }
    if !is_plain {
        return Err(Profile("non-canonical fields are not allowed in an open cluster"));
    }
    Ok(())
}
