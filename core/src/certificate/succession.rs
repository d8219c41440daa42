//! Root rotation (docs/internals/protocol/identity.md, "Certificates and revocation").
//!
//! The cluster id and all parameters except the timing stay the same. Like every root, the new
//! root is self-signed. The old root issues a *cross certificate* for the new root's name and key.
//! Until the cross certificate expires, certificates from both roots are valid, and members renew
//! theirs. After that, plus the max clock skew, certificates from the old root are invalid
//! regardless of their own validity period.
//!
//! The new root, the old root and the cross certificate form a *bundle*. A bundle authenticates the
//! new root to members that trust the old one. It proves nothing to members that trust the new
//! root, because anyone can create an "old" root and sign with it. Those members accept a bundle
//! only in a revocation list signed by the new root, or from the CA during enrolment.
//!
//! To change only the timing (patience, preset and value rate), the CA *reissues* its root with the
//! same key and name and a later start time. Certificates and invites stay valid, so there is no
//! transition.

use super::{
    CertificateError, Root,
    profile::{self, Envelope},
};
use crate::{
    Wall,
    crypto::{Hash, Verifier},
    limits::BUNDLE_MAX,
};
use CertificateError::{BadSignature, Malformed, NewerVersion, OtherCluster, Profile};
use alloc::{sync::Arc, vec::Vec};

/// A root that has been replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FormerRoot {
    /// The replaced root certificate.
    pub root: Root,
    /// Upper bound on the expiry time of certificates issued by this root.
    pub until: Wall,
    cross: Arc<[u8]>,
}

impl FormerRoot {
    /// Returns the DER-encoded cross certificate that this root issued for its successor.
    pub fn cross(&self) -> &[u8] {
        &self.cross
    }
}

impl Root {
    /// Returns the previous root, if known. Certificates issued by it remain valid for a transition
    /// period.
    pub fn former(&self) -> Option<&FormerRoot> {
        self.former.as_deref()
    }

    /// Parses the output of [`Root::bundle`]. Checks the encoding, the signatures and that all
    /// parts are consistent, but not the validity periods or whether the root is trusted.
    ///
    /// # Errors
    /// Returns a [`CertificateError`] if any check fails. Never panics.
    pub fn from_bundle(bytes: &[u8], verifier: &dyn Verifier) -> Result<Self, CertificateError> {
        if bytes.len() > BUNDLE_MAX {
            return Err(Malformed);
        }

        let (root, rest) = Envelope::split(bytes).ok_or(Malformed)?;
        if rest.is_empty() {
            return Self::parse(root, verifier);
        }

        let (former, cross) = Envelope::split(rest).ok_or(Malformed)?;
        let root = Self::parse(root, verifier)?;
        let former = Self::parse(former, verifier)?;
        root.with_former(former, cross, verifier)
    }

    /// Returns the DER encoding of this root, followed by the former root and the cross
    /// certificate, if any.
    pub fn bundle(&self) -> Vec<u8> {
        self.parts().concat()
    }

    /// Returns the individual certificates in [`Root::bundle`].
    pub fn parts(&self) -> Vec<&[u8]> {
        match self.former() {
            Some(former) => [self.der(), former.root.der(), former.cross()].into(),
            None => [self.der()].into(),
        }
    }

    /// Returns `true` if this root or the former root has the given fingerprint. Trusting either is
    /// sufficient, because the former root cross-signed this one.
    pub fn matches_fingerprint(&self, fingerprint: &Hash) -> bool {
        let former = self.former().map(|former| former.root.fingerprint);
        self.fingerprint == *fingerprint || former == Some(*fingerprint)
    }

    /// Returns this root as the successor of `former`, given the DER-encoded cross certificate
    /// `cross`.
    ///
    /// # Errors
    /// Returns a [`CertificateError`] unless `former` issued `cross` for this root and both belong
    /// to the same cluster, which must not be open.
    pub fn with_former(
        self,
        former: Self,
        cross: &[u8],
        verifier: &dyn Verifier,
    ) -> Result<Self, CertificateError> {
        if former.params.id != self.params.id {
            return Err(OtherCluster);
        }
        if !self.params.can_replace(&former.params) {
            return Err(Profile("successor root changes parameters other than the timing"));
        }
        if self.is_open() || former.is_open() {
            return Err(Profile("open clusters do not support root rotation"));
        }
        if former.subject == self.subject || former.key == self.key {
            return Err(Profile("successor root must have a new name and a new key"));
        }

        let envelope = Envelope::open(cross)?;
        let fields = profile::cross(envelope.tbs(cross))?;
        if fields.issuer != *former.subject
            || fields.subject != *self.subject
            || fields.key != self.key
        {
            return Err(Profile("cross certificate does not link the former root to this root"));
        }
        if !verifier.verify(&former.key, envelope.tbs(cross), &envelope.signature(cross)) {
            return Err(BadSignature);
        }

        // The root before the former one is no longer trusted.
        let root = Self { former: None, ..former };
        let former = FormerRoot { root, until: fields.not_after, cross: cross.into() };
        Ok(Self { former: Some(Arc::new(former)), ..self })
    }

    /// Returns the root in `bundle` if this root cross-signed it. Unknown peers present bundles
    /// during handshakes, so cheap checks come first, and the trusted root's signature is verified
    /// before any that an attacker could produce.
    pub fn successor(&self, bundle: &[u8], verifier: &dyn Verifier) -> Option<Self> {
        let (root, rest) = Envelope::split(bundle)?;
        let (former, cross) = Envelope::split(rest)?;

        let is_other_issue =
            || Self::parse(former, verifier).is_ok_and(|root| root.key == self.key);
        if *former != *self.der && !is_other_issue() {
            return None;
        }

        let (root, envelope) = Self::unverified(root).ok()?;
        let root = root.with_former(self.clone(), cross, verifier).ok()?;
        root.is_signed(&envelope, verifier).then_some(root)
    }

    /// Returns `true` if this root cross-signed a successor that requires a later version. Peers
    /// that present such a bundle are not misbehaving.
    pub(crate) fn has_later_successor(&self, bundle: &[u8], verifier: &dyn Verifier) -> bool {
        let Some((root, rest)) = Envelope::split(bundle) else { return false };
        let Some((former, cross)) = Envelope::split(rest) else { return false };
        if !self.has_key_of(former) || !matches!(Self::unverified(root), Err(NewerVersion)) {
            return false;
        }

        let Ok(envelope) = Envelope::open(cross) else { return false };
        let tbs = envelope.tbs(cross);
        profile::cross(tbs).is_ok() && verifier.verify(&self.key, tbs, &envelope.signature(cross))
    }

    /// Returns the first certificate in `bundle` if it is a later issue of this root. The former
    /// root is kept, because the rest of the bundle is not authenticated.
    pub fn reissue(&self, bundle: &[u8], verifier: &dyn Verifier) -> Option<Self> {
        let (der, _) = Envelope::split(bundle)?;
        let (root, envelope) = Self::unverified(der).ok()?;

        let is_reissue = root.supersedes(self)
            && root.subject == self.subject
            && root.params.can_replace(&self.params)
            && !self.is_open();
        if !is_reissue || !root.is_signed(&envelope, verifier) {
            return None;
        }

        Some(Self { former: self.former.clone(), ..root })
    }

    /// Returns `true` if both roots have the same key, and this one is the later issue.
    pub fn supersedes(&self, other: &Self) -> bool {
        self.key == other.key && (self.not_before, self.der()) > (other.not_before, other.der())
    }

    /// Returns `true` if `der` is any issue of this root. Does not verify its signature.
    fn has_key_of(&self, der: &[u8]) -> bool {
        *der == *self.der || Self::unverified(der).is_ok_and(|(root, _)| root.key == self.key)
    }

    /// Returns the root to trust after receiving `bundle`: a successor, or the latest issue of this
    /// root with updated information about its former root. The caller must check that the returned
    /// root signed the enclosing message; otherwise the former key alone could forge a later
    /// expiry.
    pub(crate) fn apply_bundle(&self, bundle: &[u8], verifier: &dyn Verifier) -> Option<Self> {
        if bundle == self.bundle() {
            return Some(self.clone());
        }

        let (first, _) = Envelope::split(bundle)?;
        if !self.has_key_of(first) {
            return self.successor(bundle, verifier);
        }

        let mut root = self.reissue(bundle, verifier).unwrap_or_else(|| self.clone());
        let bundled = Self::from_bundle(bundle, verifier).ok()?;
        match (bundled.former, self.former()) {
            (Some(offered), Some(known)) if offered.root.key != known.root.key => return None,
            (Some(offered), known) if known.is_none_or(|known| known.cross != offered.cross) => {
                root.former = Some(offered);
            }
            _ => {}
        }
        Some(root)
    }
}
