//! Enrolment, renewal and check-ins: the requests for which the CA checks or issues a certificate.

use super::{
    database::{BY_KEY, Ca, ISSUED, OPERATOR, log},
    error::{CaError, Refusal},
    heard::{last_check_in, record_check_in},
    invites::{consume_invite, id_from_hash, secret_hash},
    revoke::is_revoked,
    rows::{CertificateRecord, Row},
};
use crate::{
    limits::FIRST_CHECK_IN_DELAY_MAX,
    pki::{
        authority::{backdated, requested_key},
        identity::fill_random,
        invite::SECRET_LEN,
    },
    proto::Contacts,
};
use ifrit_core::{
    MemberId, Wall,
    certificate::{self, Certificate, CertificateError},
    crypto::{P256Verifier, PublicKey},
};
use redb::{ReadableTable, WriteTransaction};
use std::{net::SocketAddr, time::Duration};

/// Minimum time between check-ins. Earlier check-ins count against the source's rate limit.
const CHECK_IN_INTERVAL_MIN: Duration = Duration::from_secs(4);
/// Maximum number of renewals per certificate lifetime, enforced as a minimum interval between
/// certificates. Correct members renew less often. An earlier request returns the latest
/// certificate again, so that a member cannot fill up the database and the audit log.
const RENEWALS_PER_LIFETIME: u32 = 8;

/// The result of a successful enrolment or renewal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Enrolled {
    /// The DER-encoded certificate.
    pub certificate: Vec<u8>,
    /// Members to contact first.
    pub contacts: Contacts,
    /// Whether a previously issued certificate was returned, for example because the same key and
    /// invite were presented again.
    pub is_duplicate: bool,
}

impl Ca {
    /// Enrols a new member. Consumes one use of the invite and issues a certificate for the key in
    /// `csr`, in a single transaction.
    ///
    /// Repeating a request with the same key and invite returns the same certificate without
    /// consuming another use, so a member can retry if the response is lost. `from` is the source
    /// of the request, which is recorded in the audit log.
    ///
    /// # Errors
    /// Returns a [`Refusal`] if the request is rejected. The database is left unchanged.
    pub fn enrol(
        &self,
        secret: &[u8; SECRET_LEN],
        csr: &[u8],
        addr: Option<SocketAddr>,
        from: &str,
        now: Wall,
    ) -> Result<Enrolled, Refusal> {
        let invite = secret_hash(secret);
        // Do the cheap check first, so that the signature is verified only for clients that have an
        // invite.
        if !self.has_invite(&invite)? {
            return Err(Refusal::UnknownInvite);
        }
        let key = requested_key(csr)?;
        let write = self.begin()?;
        let last = last_issued(&write, &key)?;
        if let Some(last) = &last
            && is_revoked(&write, &last.id()?)?
        {
            return Err(Refusal::Revoked);
        }
        let same = last.as_ref().filter(|last| last.invite == Some(id_from_hash(&invite)));
        if let Some(last) = same
            && self.is_from_current_root(last)?
        {
            let contacts = self.contacts(&write, Some(&last.id()?), addr, now)?;
            return Ok(Enrolled { certificate: last.der()?, contacts, is_duplicate: true });
        }
        // While a certificate from the previous root is still renewable, replacing it does not
        // consume the invite. Once expired, it no longer grants access.
        if !same.is_some_and(|last| self.is_still_valid(last, now)) {
            consume_invite(&write, &invite, now)?;
        }
        // A key belongs to exactly one member, so enrolling with a second invite renews that
        // member's certificate.
        let id = last.map_or_else(|| Ok(new_id()), |last| last.id())?;
        let certificate =
            self.issue_in(&write, &key, id, Some(id_from_hash(&invite)), ("enrol", from), now)?;
        let contacts = self.contacts(&write, Some(&id), addr, now)?;
        if let Some(addr) = addr {
            record_check_in(&write, &id, addr, FIRST_CHECK_IN_DELAY_MAX, now)?;
        }
        write.commit().map_err(CaError::from)?;
        Ok(Enrolled { certificate, contacts, is_duplicate: false })
    }

    /// Issues a certificate for a new member with this key, without an invite, on behalf of the
    /// operator.
    ///
    /// # Errors
    /// Returns a [`CaError`] on failure, leaving the database unchanged.
    pub fn issue(&self, key: &PublicKey, now: Wall) -> Result<Enrolled, CaError> {
        let write = self.begin()?;
        let id = last_issued(&write, key)?.map_or_else(|| Ok(new_id()), |last| last.id())?;
        if is_revoked(&write, &id)? {
            return Err(CaError::RevokedKey);
        }
        let certificate = self.issue_in(&write, key, id, None, ("issue", OPERATOR), now)?;
        let contacts = self.contacts(&write, Some(&id), None, now)?;
        write.commit()?;
        Ok(Enrolled { certificate, contacts, is_duplicate: false })
    }

    /// Renews a member's certificate, keeping its ID and key (R14).
    ///
    /// # Errors
    /// Returns [`Refusal::NotRenewable`] unless `old` was issued by this CA and is valid at `now`,
    /// and `csr` proves possession of its key.
    pub fn renew(
        &self,
        old: &[u8],
        csr: &[u8],
        from: &str,
        now: Wall,
    ) -> Result<Enrolled, Refusal> {
        let old = self.authenticate(old, csr, now)?;
        let write = self.begin()?;
        let last = latest_record(&write, &old)?;
        let is_recent = now.since(Wall(last.at_ms)) < self.lifetime()? / RENEWALS_PER_LIFETIME;
        if is_recent && self.is_from_current_root(&last)? {
            let contacts = self.contacts(&write, Some(&old.id), None, now)?;
            return Ok(Enrolled { certificate: last.der()?, contacts, is_duplicate: true });
        }
        let certificate =
            self.issue_in(&write, &old.key(), old.id, last.invite, ("renew", from), now)?;
        let contacts = self.contacts(&write, Some(&old.id), None, now)?;
        write.commit().map_err(CaError::from)?;
        Ok(Enrolled { certificate, contacts, is_duplicate: false })
    }

    /// Handles a check-in from a member that is reachable at `addr` and will check in again within
    /// `interval`. A zero interval means that the member is leaving. Returns contacts for the
    /// member, and whether the check-in was too early.
    ///
    /// # Errors
    /// Returns [`Refusal::NotRenewable`] unless `certificate` was issued by this CA and is
    /// currently valid, and `csr` proves possession of its key. Returns [`Refusal::Revoked`] if the
    /// member has been revoked.
    pub fn check_in(
        &self,
        certificate: &[u8],
        csr: &[u8],
        addr: Option<SocketAddr>,
        interval: Duration,
        now: Wall,
    ) -> Result<(Contacts, bool), Refusal> {
        let verified = self.authenticate(certificate, csr, now)?;
        let write = self.begin()?;
        latest_record(&write, &verified)?;
        let last = last_check_in(&write, &verified.id)?;
        let is_early =
            last.as_ref().is_some_and(|last| now.since(Wall(last.at_ms)) < CHECK_IN_INTERVAL_MIN);
        let contacts = self.contacts(&write, Some(&verified.id), addr, now)?;
        let is_same = last.as_ref().is_none_or(|last| last.has_left() == interval.is_zero());
        if is_early && is_same {
            // Skip the write. Otherwise, members that check in constantly could delay enrolments by
            // keeping the disk busy.
            write.abort().map_err(CaError::from)?;
            return Ok((contacts, is_early));
        }
        let known = if interval.is_zero() { last.map(|last| last.addr) } else { None };
        if let Some(addr) = addr.or(known) {
            record_check_in(&write, &verified.id, addr, interval, now)?;
        }
        write.commit().map_err(CaError::from)?;
        Ok((contacts, is_early))
    }

    /// Returns the parsed certificate if it was issued by this CA and is currently valid, and `csr`
    /// proves possession of its key.
    pub(super) fn authenticate(
        &self,
        certificate: &[u8],
        csr: &[u8],
        now: Wall,
    ) -> Result<Certificate, Refusal> {
        let root = self.root();
        let max_clock_skew = root.params.max_clock_skew();
        let verified = Certificate::parse(certificate, &root).map_err(|_| Refusal::NotRenewable)?;
        if !verified.is_current(now, max_clock_skew) || !verified.verify(&root, &P256Verifier) {
            return Err(Refusal::NotRenewable);
        }
        if requested_key(csr)? != verified.key() {
            return Err(Refusal::NotRenewable);
        }
        Ok(verified)
    }

    fn is_still_valid(&self, issued: &CertificateRecord, now: Wall) -> bool {
        let root = self.root();
        let max_clock_skew = root.params.max_clock_skew();
        let certificate = issued.der().ok().and_then(|der| Certificate::parse(&der, &root).ok());
        certificate.is_some_and(|certificate| certificate.is_current(now, max_clock_skew))
    }

    /// Returns `true` if the certificate was issued by the current root rather than a previous one.
    pub(super) fn is_from_current_root(&self, issued: &CertificateRecord) -> Result<bool, CaError> {
        match Certificate::parse(&issued.der()?, &self.root()) {
            Ok(certificate) => Ok(!certificate.is_issued_by_former()),
            Err(CertificateError::UnknownRoot) => Ok(false),
            Err(_) => Err(CaError::Damaged(CertificateRecord::NAME)),
        }
    }

    fn issue_in(
        &self,
        write: &WriteTransaction,
        key: &PublicKey,
        id: MemberId,
        invite: Option<String>,
        (action, from): (&str, &str),
        now: Wall,
    ) -> Result<Vec<u8>, CaError> {
        let authority = self.authority();
        let root = authority.root();
        // R14: a renewed certificate never expires before the old one. Otherwise, its owner could
        // control which peers see it expire first.
        let last = last_issued(write, key)?.map(|last| last.der()).transpose()?;
        let last_expiry = last.and_then(|der| certificate::expiry_of(&der).ok()).unwrap_or(now);
        let mut issued = write.open_table(ISSUED)?;
        // Serial number 1 belongs to the root.
        let serial = issued.last()?.map_or(1, |(serial, _)| serial.value()) + 1;
        let not_after = (now + self.lifetime()?).max(last_expiry).min(root.not_after);
        let not_before = backdated(now, root.params.max_clock_skew_s);
        let der = authority.issue(key, id, not_before, not_after, serial);
        let row = CertificateRecord::new(id, now, invite, &der);
        issued.insert(serial, &row.encode()[..])?;
        write.open_table(BY_KEY)?.insert(&key.0[..], serial)?;
        let by =
            row.invite.as_ref().map(|invite| format!(" by invite {invite}")).unwrap_or_default();
        log(write, now, action, &format!("{id} serial {serial}{by}"), from)?;
        Ok(der)
    }
}

/// Generates a random member ID. The CA chooses IDs so that an attacker cannot search for an ID
/// that is adjacent to a victim on the rings.
fn new_id() -> MemberId {
    let mut id = MemberId([0; 32]);
    fill_random(&mut id.0);
    id
}

fn last_issued(
    write: &WriteTransaction,
    key: &PublicKey,
) -> Result<Option<CertificateRecord>, CaError> {
    let Some(serial) = write.open_table(BY_KEY)?.get(&key.0[..])?.map(|serial| serial.value())
    else {
        return Ok(None);
    };
    let issued = write.open_table(ISSUED)?;
    let row = issued.get(serial)?.ok_or(CaError::Damaged("issued"))?;
    CertificateRecord::decode(row.value()).map(Some)
}

/// Returns the record of the member's latest certificate, or an error if the member has been
/// revoked.
pub(super) fn latest_record(
    write: &WriteTransaction,
    verified: &Certificate,
) -> Result<CertificateRecord, Refusal> {
    let last = last_issued(write, &verified.key())?.ok_or(Refusal::NotRenewable)?;
    if last.id()? != verified.id {
        return Err(Refusal::NotRenewable);
    }
    if is_revoked(write, &verified.id)? { Err(Refusal::Revoked) } else { Ok(last) }
}
