//! The exact X.509 profile that the CA issues (docs/internals/protocol/identity.md, "Certificates
//! and revocation").
//!
//! `x509-cert` does the parsing, and this module enforces the profile. The signed part (TBS) is
//! verified and hashed as received, without re-encoding. The rest is not malleable either: the
//! algorithm is fixed, the signature must be strict DER with a low s, and trailing bytes are
//! rejected.
//!
//! | field | root | member |
//! |---|---|---|
//! | version, key, algorithm | 3, P-256 uncompressed, ecdsa-with-SHA256 | same as root |
//! | issuer | itself | the root's subject |
//! | subject | anything | anything (the CA leaves it empty) |
//! | basic constraints | critical, CA | absent or not CA |
//! | key usage | critical, keyCertSign and cRLSign | absent |
//! | extended key usage | absent | absent, or server and client authentication |
//! | subject alternative name | absent | one URI, `ifrit://CLUSTER/ID` |
//! | [`PARAMS_OID`] | the [`ClusterParams`] | ignored |
//! | [`GRANT_OID`] | ignored | optional, not critical: the [`Grant`] |
//! | any other critical extension | rejected as a later version | rejected |
//!
//! See [`Root::from_bundle`] for root rotation.

mod grant;
pub(crate) mod open;
mod params;
pub(crate) mod profile;
mod succession;
#[cfg(test)]
mod tests;

use crate::{
    ClusterId, MemberId, Wall,
    codes::HASH_RECORD,
    crypto::{Hash, PublicKey, Signature, Verifier, hash},
    params::ClusterParams,
};
use alloc::{boxed::Box, format, string::String, sync::Arc};
use core::time::Duration;
use profile::Envelope;

pub use grant::{GRANT_OID, Grant, GrantError, is_member_name, is_role};
pub use open::{OPEN_SERIAL, open_cluster_id, open_id};
pub use params::PARAMS_OID;
pub use succession::FormerRoot;

/// The CA's certificate, which defines the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Root {
    /// Cluster parameters from the certificate's extension.
    pub params: ClusterParams,
    /// The CA's public key.
    pub key: PublicKey,
    /// Serial number, or 0 if it is longer than 8 bytes. The CA numbers the roots of a cluster
    /// from 1.
    pub serial: u64,
    /// Start of the validity period.
    pub not_before: Wall,
    /// End of the validity period.
    pub not_after: Wall,
    /// SHA-256 of the key's `SubjectPublicKeyInfo` (RFC 7469), as used in invites. It does not
    /// change when the root is [reissued](Root::reissue).
    pub fingerprint: Hash,
    der: Arc<[u8]>,
    /// DER-encoded subject, which is the issuer of every member certificate.
    subject: Arc<[u8]>,
    /// DER-encoded validity period shared by all certificates. Only set in an open cluster.
    open: Option<Arc<[u8]>>,
    /// The previous root, if certificates issued by it may still be valid.
    former: Option<Arc<FormerRoot>>,
}

/// A well-formed member certificate. Use [`Certificate::verify`] to check its signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// Id of the member.
    pub id: MemberId,
    /// Start of the validity period.
    pub not_before: Wall,
    /// End of the validity period.
    pub not_after: Wall,
    /// Hash of the TBS, which identifies the certificate.
    pub hash: Hash,
    der: Box<[u8]>,
    envelope: Envelope,
    /// The offset of the key in `der`.
    key_at: u16,
    /// The offset and length of the grant in `der`.
    grant_at: (u16, u16),
    /// Whether the certificate was issued by the former root.
    by_former: bool,
}

/// Error returned when a certificate is invalid or does not match the profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CertificateError {
    /// The input is not a DER certificate, or exceeds 1,024 bytes.
    #[error("not an X.509 certificate")]
    Malformed,
    /// The certificate violates the profile.
    #[error("not a valid Ifrit certificate: {0}")]
    Profile(&'static str),
    /// The certificate has a critical extension, or a format of parameters, that this version does
    /// not support.
    #[error("the certificate has an unsupported format: run the version of Ifrit that issued it")]
    NewerVersion,
    /// The certificate belongs to another cluster.
    #[error("certificate belongs to another cluster")]
    OtherCluster,
    /// The certificate belongs to this cluster but has an unknown issuer: either a successor of the
    /// trusted root or a forgery.
    #[error("certificate was issued by an unknown root of this cluster")]
    UnknownRoot,
    /// The certificate was not signed by the root.
    #[error("not signed by this cluster's CA")]
    BadSignature,
}

impl Root {
    /// Parses a root certificate and checks its profile, parameters and signature, but not its
    /// validity period.
    ///
    /// # Errors
    /// Returns a [`CertificateError`] if any check fails. Never panics.
    pub fn parse(der: &[u8], verifier: &dyn Verifier) -> Result<Self, CertificateError> {
        let (root, envelope) = Self::unverified(der)?;
        if root.is_signed(&envelope, verifier) {
            Ok(root)
        } else {
            Err(CertificateError::BadSignature)
        }
    }

    /// Like [`Root::parse`], but does not verify the signature.
    fn unverified(der: &[u8]) -> Result<(Self, Envelope), CertificateError> {
        let envelope = Envelope::open(der)?;
        let fields = profile::root(envelope.tbs(der))?;

        let root = Self {
            params: fields.params,
            key: fields.key,
            serial: fields.serial,
            not_before: fields.not_before,
            not_after: fields.not_after,
            fingerprint: hash(b"", &[profile::KEY_PREFIX, &fields.key.0]),
            der: der.into(),
            open: open::is_open(&fields.params.id, &fields.key).then_some(fields.validity),
            subject: fields.subject,
            former: None,
        };
        Ok((root, envelope))
    }

    fn is_signed(&self, envelope: &Envelope, verifier: &dyn Verifier) -> bool {
        verifier.verify(&self.key, envelope.tbs(&self.der), &envelope.signature(&self.der))
    }

    /// Returns the DER encoding.
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// Returns `true` if the root is valid at `now`, allowing for `max_clock_skew`.
    pub fn is_current(&self, now: Wall, max_clock_skew: Duration) -> bool {
        is_valid_at(self.not_before, self.not_after, now, max_clock_skew)
    }
}

impl Certificate {
    /// Parses a member certificate and checks its profile and cluster, but not its signature or
    /// validity period. A certificate issued by the former root expires no later than trust in that
    /// root.
    ///
    /// # Errors
    /// Returns a [`CertificateError`] if any check fails. Never panics.
    pub fn parse(der: &[u8], root: &Root) -> Result<Self, CertificateError> {
        let envelope = Envelope::open(der)?;
        let fields = profile::member(envelope.tbs(der), root)?;

        let certificate = Self {
            id: fields.id,
            not_before: fields.not_before,
            not_after: fields.not_after,
            hash: hash(HASH_RECORD, &[envelope.tbs(der)]),
            der: der.into(),
            envelope,
            key_at: offset_of(der, &fields.key.0)?,
            grant_at: (offset_of(der, &fields.grant)?, fields.grant.len() as u16),
            by_former: false,
        };

        Ok(match root.former() {
            Some(former) if fields.by_former => certificate.with_former_issuer(former.until),
            _ => certificate,
        })
    }

    /// Returns a copy marked as issued by the former root, which is trusted until `until`.
    pub(crate) fn with_former_issuer(&self, until: Wall) -> Self {
        Self { not_after: self.not_after.min(until), by_former: true, ..self.clone() }
    }

    /// Returns `true` if the certificate was issued by the former root and should be renewed soon.
    pub fn is_issued_by_former(&self) -> bool {
        self.by_former
    }

    /// Creates a test certificate without a valid signature.
    #[cfg(test)]
    pub(crate) fn unsigned(id: MemberId, not_after: Wall) -> Self {
        let der = include_bytes!("../../tests/vectors/member.der");
        let envelope = Envelope::open(der).expect("valid test vector");
        Self {
            id,
            key_at: 0,
            grant_at: (0, 0),
            not_before: Wall(0),
            not_after,
            hash: hash(HASH_RECORD, &[&id.0]),
            der: der[..].into(),
            envelope,
            by_former: false,
        }
    }

    /// Returns a test certificate with other bytes, as after a renewal.
    #[cfg(test)]
    pub(crate) fn renewed(&self) -> Self {
        Self { der: [&self.der[..], &[0]].concat().into(), ..self.clone() }
    }

    /// Verifies the signature with the key of the issuing root.
    pub fn verify(&self, root: &Root, verifier: &dyn Verifier) -> bool {
        let issuer = match root.former() {
            Some(former) if self.by_former => &former.root.key,
            None if self.by_former => return false,
            _ => &root.key,
        };
        verifier.verify(issuer, self.tbs(), &self.signature())
    }

    /// Returns the DER encoding.
    pub fn der(&self) -> &[u8] {
        &self.der
    }

    /// Returns the member's public key, which does not change on renewal (R18).
    pub fn key(&self) -> PublicKey {
        let mut key = [0; 65];
        key.copy_from_slice(&self.der[usize::from(self.key_at)..][..65]);
        PublicKey(key)
    }

    /// Returns the name and roles that the CA attests. A malformed grant is treated as empty, so
    /// that members of different versions still agree that the certificate is valid.
    ///
    /// To authorise a member, use [`View::grant`](crate::view::View::grant), which omits withdrawn
    /// roles.
    pub fn grant(&self) -> Grant {
        let (at, len) = self.grant_at;
        Grant::decode(&self.der[at.into()..][..len.into()]).unwrap_or_default()
    }

    /// Returns the part signed by the CA.
    pub fn tbs(&self) -> &[u8] {
        self.envelope.tbs(&self.der)
    }

    /// Returns the CA's signature.
    pub fn signature(&self) -> Signature {
        self.envelope.signature(&self.der)
    }

    /// Returns `true` if the certificate is valid at `now`, allowing for `max_clock_skew`. Both
    /// bounds are inclusive.
    pub fn is_current(&self, now: Wall, max_clock_skew: Duration) -> bool {
        is_valid_at(self.not_before, self.not_after, now, max_clock_skew)
    }

    /// Returns `true` if `self` supersedes `other`, a certificate for the same member (R18).
    /// Precedence goes to the current root, then the later `not_before`, then the lower hash. A
    /// stolen former root key therefore cannot displace a newer certificate, even if the CA's clock
    /// went backwards.
    pub fn supersedes(&self, other: &Self) -> bool {
        (!self.by_former, self.not_before, other.hash)
            > (!other.by_former, other.not_before, self.hash)
    }

    /// Returns `true` if a member that holds `stored` at `now` should use `self` instead (R18):
    /// `self` [supersedes](Self::supersedes) it, or corrects a start time that is still in the
    /// future.
    ///
    /// A correction must not expire earlier. Otherwise an old certificate could be replayed to a
    /// member whose clock is behind.
    pub fn replaces(&self, stored: &Self, now: Wall, max_clock_skew: Duration) -> bool {
        let is_correction = stored.not_before > now + max_clock_skew
            && self.is_current(now, max_clock_skew)
            && self.by_former == stored.by_former
            && self.not_after >= stored.not_after;
        is_correction || self.supersedes(stored)
    }
}

/// Returns the offset of `field` in `der`, which avoids storing the field twice.
fn offset_of(der: &[u8], field: &[u8]) -> Result<u16, CertificateError> {
    let at = (0..der.len()).find(|at| der[*at..].starts_with(field));
    at.and_then(|at| u16::try_from(at).ok()).ok_or(CertificateError::Malformed)
}

/// Returns `true` if `now` is within the validity period, allowing for `max_clock_skew`. An
/// inverted period is always invalid: such a certificate starts after trust in its root has
/// expired, and the skew could otherwise let it pass.
fn is_valid_at(not_before: Wall, not_after: Wall, now: Wall, max_clock_skew: Duration) -> bool {
    not_before <= not_after
        && not_before <= now + max_clock_skew
        && now <= not_after + max_clock_skew
}

/// Returns the expiry time of a certificate, regardless of its issuer.
///
/// # Errors
/// Returns a [`CertificateError`] if `der` is not a certificate.
pub fn expiry_of(der: &[u8]) -> Result<Wall, CertificateError> {
    profile::not_after(Envelope::open(der)?.tbs(der))
}

/// Returns the id in a member certificate of the cluster of `root`, regardless of its issuer and
/// without verifying it.
pub fn claimed_id(der: &[u8], root: &Root) -> Option<MemberId> {
    profile::claimed_id(Envelope::open(der).ok()?.tbs(der), root)
}

/// Returns the URI used in a member certificate: `ifrit://CLUSTER/ID`, with 16 hex digits and 52
/// base32 characters.
pub fn member_uri(cluster: &ClusterId, id: &MemberId) -> String {
    format!("{}{cluster}/{}", profile::SCHEME, id.base32())
}
