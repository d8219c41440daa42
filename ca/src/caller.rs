//! Identifies the sender of a request. Nothing here takes the database's write lock, so the service
//! can apply the sender's rate limit before it takes that lock.

use super::{
    database::{BY_KEY, Ca, ISSUED},
    error::{CaError, Refusal},
    invites::secret_hash,
    rows::{CertificateRecord, Row},
};
use ifrit_core::{
    MemberId, Wall,
    certificate::{Certificate, Grant, claimed_id},
    crypto::{Hash, PublicKey},
};
use ifrit_node::{
    internals::SECRET_LEN,
    pki::{RingVerifier, requested_key},
};
use redb::ReadableTable;
use std::{collections::BTreeMap, time::Duration};

/// A member that has proved possession of its key.
#[derive(Debug)]
pub(super) struct Caller {
    pub(super) id: MemberId,
    pub(super) key: PublicKey,
    /// The certificate that the member presented, if the CA recognises its signature.
    pub(super) presented: Option<Certificate>,
}

/// The holder of an invite that has proved possession of its key.
#[derive(Debug)]
pub(super) struct Applicant {
    pub(super) invite: Hash,
    pub(super) key: PublicKey,
    /// An earlier certificate for the same key, signed by the current root.
    pub(super) previous: Option<Certificate>,
}

/// The holder of a token that has proved possession of its key.
#[derive(Debug)]
pub(super) struct Holder {
    pub(super) key: PublicKey,
    /// Whether this CA has certified the key.
    pub(super) is_known: bool,
    /// An earlier certificate for the same key.
    pub(super) previous: Option<Certificate>,
}

impl Ca {
    /// Identifies a member by its record in the database or, if a restore has lost that record, by
    /// the CA's signature on its certificate.
    ///
    /// A revoked member is identified too, so that the CA can send it the list that revokes it. Any
    /// other member must have a certificate that is valid or within its grace period.
    pub(super) fn authenticate(
        &self,
        der: &[u8],
        csr: &[u8],
        now: Wall,
    ) -> Result<Caller, Refusal> {
        let root = self.root();
        let id = claimed_id(der, &root).ok_or(Refusal::NotRenewable)?;
        let key = requested_key(csr)?;

        let record = self.latest_record(&key)?;
        if let Some(record) = &record
            && record.id()? != id
        {
            return Err(Refusal::NotRenewable);
        }

        let may_be_lost = record.is_none() && self.may_lack_former_certificates()?;
        let skew = root.params.max_clock_skew();
        let presented = self
            .verify_certificate(der, &key)
            .filter(|certificate| is_recognised(certificate, may_be_lost, skew, now));

        // The record is normally authoritative. The presented certificate counts only if it expires
        // later, which shows that it was issued after the backup.
        let recorded_until = record.as_ref().map(CertificateRecord::not_after).transpose()?;
        let unrecorded =
            presented.as_ref().filter(|certificate| Some(certificate.not_after) > recorded_until);

        let (not_after, grant) = match (unrecorded, record) {
            (Some(certificate), _) => (certificate.not_after, certificate.grant()),
            (None, Some(record)) => (record.not_after()?, record.grant),
            (None, None) => return Err(Refusal::NotRenewable),
        };
        if !self.is_renewable(not_after, &grant, now)? && !self.was_revoked(&id)? {
            return Err(Refusal::NotRenewable);
        }

        Ok(Caller { id, key, presented })
    }

    /// Identifies the holder of an invite. `previous` is the certificate that it wants to replace.
    pub(super) fn screen(
        &self,
        secret: &[u8; SECRET_LEN],
        csr: &[u8],
        previous: Option<&[u8]>,
        now: Wall,
    ) -> Result<Applicant, Refusal> {
        let invite = secret_hash(secret);
        // Do the cheap check first, so that the signature is verified only for clients that have an
        // invite.
        let stored = self.stored_invite(&invite)?.ok_or(Refusal::UnknownInvite)?;
        let key = requested_key(csr)?;

        // A revoked member that has lost its key or outlived its record must not return by itself.
        if let Some(id) = previous.and_then(|der| claimed_id(der, &self.root()))
            && self.was_revoked(&id)?
        {
            return Err(Refusal::Revoked);
        }

        // A known key may be retrying, which needs no further use of the invite.
        if self.latest_record(&key)?.is_none() {
            stored.check(now)?;
        }

        // This certificate can decide the id and the grant, and the former root's key may have been
        // stolen.
        let previous = previous
            .and_then(|der| self.verify_certificate(der, &key))
            .filter(|certificate| !certificate.is_issued_by_former());
        Ok(Applicant { invite, key, previous })
    }

    /// Identifies the key of a workload. `previous` is the certificate that it wants to replace.
    pub(super) fn screen_holder(
        &self,
        csr: &[u8],
        previous: Option<&[u8]>,
        now: Wall,
    ) -> Result<Holder, Refusal> {
        let key = requested_key(csr)?;
        let is_recorded = self.latest_record(&key)?.is_some();

        let skew = self.root().params.max_clock_skew();
        let may_be_lost = !is_recorded && self.may_lack_former_certificates()?;
        let previous = previous
            .and_then(|der| self.verify_certificate(der, &key))
            .filter(|certificate| is_recognised(certificate, may_be_lost, skew, now));

        Ok(Holder { key, is_known: is_recorded || previous.is_some(), previous })
    }

    /// Returns `true` if a certificate is valid or within its grace period.
    pub(super) fn is_renewable(
        &self,
        not_after: Wall,
        grant: &Grant,
        now: Wall,
    ) -> Result<bool, CaError> {
        Ok(now <= not_after + self.root().params.max_clock_skew() + self.grace(grant)?)
    }

    /// Returns the certificate if the current or the former root has issued it for `key`.
    fn verify_certificate(&self, der: &[u8], key: &PublicKey) -> Option<Certificate> {
        let root = self.root();
        let certificate = Certificate::parse(der, &root).ok()?;
        let is_valid = certificate.key() == *key && certificate.verify(&root, &RingVerifier);
        is_valid.then_some(certificate)
    }

    /// Returns the key of every member that has a certificate. Reads them all.
    pub(super) fn keys(&self) -> Result<BTreeMap<MemberId, PublicKey>, CaError> {
        let read = self.read()?;
        let by_key = read.open_table(BY_KEY)?;
        let issued = read.open_table(ISSUED)?;

        let mut keys = BTreeMap::new();
        for entry in by_key.iter()? {
            let key =
                PublicKey(entry?.0.value().try_into().map_err(|_| CaError::damaged("by_key"))?);
            if let Some(record) = latest_record(&by_key, &issued, &key)? {
                keys.insert(record.id()?, key);
            }
        }
        Ok(keys)
    }

    fn latest_record(&self, key: &PublicKey) -> Result<Option<CertificateRecord>, CaError> {
        let read = self.read()?;
        latest_record(&read.open_table(BY_KEY)?, &read.open_table(ISSUED)?, key)
    }
}

/// Returns `true` if the CA accepts a verified certificate on its signature alone.
///
/// The former key may have been stolen, so its signature counts only during the overlap, and only
/// if the record `may_be_lost` in a restore.
fn is_recognised(certificate: &Certificate, may_be_lost: bool, skew: Duration, now: Wall) -> bool {
    !certificate.is_issued_by_former() || (may_be_lost && certificate.is_current(now, skew))
}

/// Returns the record of the latest certificate for `key`.
pub(super) fn latest_record(
    by_key: &impl ReadableTable<&'static [u8], u64>,
    issued: &impl ReadableTable<u64, &'static [u8]>,
    key: &PublicKey,
) -> Result<Option<CertificateRecord>, CaError> {
    let Some(serial) = by_key.get(&key.0[..])? else { return Ok(None) };
    let row = issued.get(serial.value())?.ok_or_else(|| CaError::damaged("issued"))?;
    CertificateRecord::decode(row.value()).map(Some)
}
