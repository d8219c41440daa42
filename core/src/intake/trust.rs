//! The trusted root and signature verification. Each signature is verified only once (R22).

use crate::{
    Refused, Wall,
    api::action::Notification,
    certificate::{Certificate, Root},
    codes::HASH_FAILED,
    crypto::{Hash, PublicKey, Signed, Verifier, hash},
    limits::{FAILED_MEMORY, VERIFIES_PER_INPUT},
    membership::shared::RecordInterner,
    params::ClusterParams,
    records::{accusation::Accusation, note::Note, revocation::Revocations},
};
use alloc::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

/// Error returned for an invalid signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BadSignature;

/// What the replacement of the trusted root means for other components.
#[derive(Debug)]
pub(crate) struct RootChange {
    pub(crate) has_new_key: bool,
    /// The new end of the former root's certificates, if any stored certificate can be affected.
    pub(crate) former_until: Option<Wall>,
    pub(crate) has_new_timing: bool,
    pub(crate) notification: Notification,
}

/// The trusted root, the signature verifier, and the interner that deduplicates records across the
/// members in a process.
#[derive(Debug)]
pub(crate) struct Trust {
    cluster: ClusterParams,
    root: Root,
    verifier: Arc<dyn Verifier>,
    store: Arc<dyn RecordInterner>,
    bad: BadSignatures,
    /// Number of signature verifications remaining for the current input.
    budget: u32,
    checked: u64,
    failed: u64,
}

impl Trust {
    pub(crate) fn new(
        root: Root,
        verifier: Arc<dyn Verifier>,
        store: Arc<dyn RecordInterner>,
    ) -> Self {
        Self {
            cluster: root.params,
            root,
            verifier,
            store,
            bad: BadSignatures::default(),
            budget: VERIFIES_PER_INPUT,
            checked: 0,
            failed: 0,
        }
    }

    pub(crate) fn cluster(&self) -> &ClusterParams {
        &self.cluster
    }

    pub(crate) fn root(&self) -> &Root {
        &self.root
    }

    /// Replaces the trusted root (R18). `root` may have a new key, be a reissue of the current
    /// root, or differ only in its information about the former root.
    pub(crate) fn set_root(&mut self, root: Root) -> RootChange {
        let has_new_key = root.key != self.root.key;
        let has_new_timing = root.params != self.root.params;
        let notification = root_notification(&self.root, &root);

        // After a rotation, all stored certificates are from the former root.
        let mut former_until = None;
        if let Notification::RootRotated { until } = notification
            && (has_new_key || self.root.former().is_some())
        {
            former_until = Some(until);
        }

        self.cluster = root.params;
        self.root = root;
        RootChange { has_new_key, former_until, has_new_timing, notification }
    }

    pub(crate) fn verifier(&self) -> &dyn Verifier {
        &*self.verifier
    }

    /// Validates a renewed certificate (R18). It must have the same id and key, and must not be
    /// older unless it [replaces](Certificate::replaces) the stored one.
    pub(crate) fn validate_renewal(
        &self,
        der: &[u8],
        stored: &Certificate,
        now: Wall,
    ) -> Result<Certificate, Refused> {
        let root = self.root();
        let certificate = Certificate::parse(der, root).map_err(|_| Refused::WrongCertificate)?;

        let is_same = certificate.id == stored.id && certificate.key() == stored.key();
        let is_newer = certificate.not_before >= stored.not_before
            || certificate.replaces(stored, now, root.params.max_clock_skew());
        if is_same && is_newer && certificate.verify(root, self.verifier()) {
            Ok(certificate)
        } else {
            Err(Refused::WrongCertificate)
        }
    }

    /// Validates a successor or reissue of the root, which the current root must have signed (R18).
    pub(crate) fn validate_root(&self, bundle: &[u8]) -> Result<Root, Refused> {
        self.root
            .successor(bundle, self.verifier())
            .or_else(|| self.root.reissue(bundle, self.verifier()))
            .ok_or(Refused::WrongCertificate)
    }

    /// Validates a revocation list from the cluster's CA (R18). Returns the list and the root to
    /// trust afterwards.
    pub(crate) fn validate_revocations(
        &self,
        bytes: &[u8],
    ) -> Result<(Revocations, Root), Refused> {
        let list =
            Revocations::parse(bytes, self.cluster()).map_err(|_| Refused::WrongRevocations)?;

        match list.root_after(self.root(), self.verifier()) {
            Some(root) => Ok((list, root)),
            None if list.has_unsupported_root(self.root(), self.verifier()) => Err(Refused::Later),
            None => Err(Refused::WrongRevocations),
        }
    }

    pub(crate) fn verify(&mut self, key: &PublicKey, signed: &Signed) -> bool {
        self.check(signed.bytes(), |trust| signed.verify(&*trust.verifier, key))
    }

    pub(crate) fn verify_certificate(&mut self, certificate: &Certificate) -> bool {
        self.check(certificate.der(), |trust| certificate.verify(&trust.root, &*trust.verifier))
    }

    /// Verifies a revocation list and returns the root to trust from then on (R18). Returns `None`
    /// if the list must be ignored without blaming the sender: it was signed by the former root, or
    /// its root requires a newer version.
    ///
    /// # Errors
    /// Fails if the list was not signed by the trusted root, its successor or the former root.
    pub(crate) fn verify_list(&mut self, list: &Revocations) -> Result<Option<Root>, BadSignature> {
        let mut root = None;
        let is_valid = self.check(list.signed().bytes(), |trust| {
            root = list.root_after(&trust.root, &*trust.verifier);
            root.is_some()
                || list.is_signed_by_former(&trust.root, &*trust.verifier)
                || list.has_unsupported_root(&trust.root, &*trust.verifier)
        });

        if root.is_some() || is_valid { Ok(root) } else { Err(BadSignature) }
    }

    /// Verifies a record with `verify`, unless the record is already known to be invalid.
    pub(crate) fn check(&mut self, record: &[u8], verify: impl FnOnce(&Self) -> bool) -> bool {
        if self.bad.contains(record) {
            mark!(R22Remembered);
            return false;
        }

        self.budget = self.budget.saturating_sub(1);
        self.checked += 1;

        let is_valid = verify(self);
        if !is_valid {
            self.failed += 1;
            self.bad.insert(record);
        }
        is_valid
    }

    /// Resets the budget of [`VERIFIES_PER_INPUT`] signatures for the next input.
    pub(crate) fn refill(&mut self) {
        self.budget = VERIFIES_PER_INPUT;
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.budget == 0
    }

    /// Returns the number of signatures verified and the number that were invalid.
    pub(crate) fn counts(&self) -> (u64, u64) {
        (self.checked, self.failed)
    }

    pub(crate) fn cached_failures(&self) -> usize {
        self.bad.order.len()
    }

    /// Checks that the cached parameters are the root's, and that the cache of failures is
    /// consistent and bounded.
    pub(crate) fn assert_invariants(&self) {
        debug_assert_eq!(self.cluster, self.root.params, "the parameters are not the root's");
        debug_assert_eq!(
            self.bad.set.len(),
            self.bad.order.len(),
            "a cached failure cannot be evicted"
        );
        debug_assert!(self.bad.order.len() <= FAILED_MEMORY, "too many failures are cached");
    }

    pub(crate) fn store(&self) -> &dyn RecordInterner {
        &*self.store
    }

    pub(crate) fn intern_certificate(&self, certificate: Certificate) -> Arc<Certificate> {
        self.store.certificate(certificate)
    }

    pub(crate) fn intern_note(&self, note: Note) -> Arc<Note> {
        self.store.note(note)
    }

    pub(crate) fn intern_accusation(&self, accusation: Accusation) -> Arc<Accusation> {
        self.store.accusation(accusation)
    }
}

/// Returns the notification for a change from the root `old` to a different one.
pub(crate) fn root_notification(old: &Root, new: &Root) -> Notification {
    let until = |root: &Root| root.former().map(|former| former.until);
    match until(new) {
        Some(end) if new.key != old.key || until(old) != Some(end) => {
            Notification::RootRotated { until: end }
        }
        Some(_) | None => Notification::TimingChanged,
    }
}

/// Cache of recent records with an invalid signature, keyed by both body and signature (R22).
/// Keying by the body alone would let a forgery that arrives first suppress the genuine record.
#[derive(Debug, Default)]
struct BadSignatures {
    set: BTreeSet<Hash>,
    order: VecDeque<Hash>,
}

impl BadSignatures {
    /// Returns `true` if `record` is cached. Skips hashing while the cache is empty.
    fn contains(&self, record: &[u8]) -> bool {
        !self.set.is_empty() && self.set.contains(&key(record))
    }

    fn insert(&mut self, record: &[u8]) {
        let key = key(record);
        if self.set.insert(key) {
            self.order.push_back(key);
        }

        if self.order.len() > FAILED_MEMORY
            && let Some(oldest) = self.order.pop_front()
        {
            self.set.remove(&oldest);
        }
    }
}

fn key(record: &[u8]) -> Hash {
    hash(HASH_FAILED, &[record])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r22_bad_signature_cache_is_keyed_by_body_and_signature() {
        let mut bad = BadSignatures::default();
        let record = |body: u16, signature: u8| {
            let mut record = body.to_le_bytes().to_vec();
            record.extend([signature; 64]);
            record
        };

        for body in 0..=FAILED_MEMORY as u16 {
            bad.insert(&record(body, 1));
            bad.insert(&record(body, 1));
        }

        assert_eq!((bad.order.len(), bad.set.len()), (FAILED_MEMORY, FAILED_MEMORY));
        assert!(!bad.contains(&record(0, 1)) && bad.contains(&record(1, 1)));
        assert!(!bad.contains(&record(1, 2)), "the genuine record must still be verified");
    }
}
