//! Enrolment, renewal and check-ins: the requests for which the CA checks or issues a certificate.

use super::{
    database::{BY_KEY, Ca, ISSUED, OPERATOR, log},
    error::{CaError, Refusal},
    heard::{hear, heard},
    invites::{name_of, secret_hash, take_use},
    revoke::is_revoked,
    rows::{CertificateRecord, Row},
};
use crate::{
    enrol::protocol::FIRST_CALL,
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

/// The minimum time between calls. Earlier ones count against their source.
const SPACING: Duration = Duration::from_secs(4);
/// The minimum time between two certificates of a member is this part of their lifetime: correct members wait longer.
/// An earlier renewal returns the last certificate again, so that no member fills the database and its log.
const RENEWALS_PER_LIFETIME: u32 = 8;

/// What a new member receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Enrolled {
    /// The certificate (DER).
    pub certificate: Vec<u8>,
    /// Members to contact first.
    pub contacts: Contacts,
    /// Whether the certificate is an earlier one, because the same key came with the same invite again.
    pub again: bool,
}

impl Ca {
    /// Enrols a new member: uses up one use of the invite and issues a certificate for the request's key, in
    /// one transaction.
    ///
    /// The same key with the same invite gets the same certificate again, without another use. So a member
    /// that lost the answer can ask again. `from` is the source of the request, for the log.
    ///
    /// # Errors
    /// [`Refusal`]. Nothing was changed.
    pub fn enrol(
        &self,
        secret: &[u8; SECRET_LEN],
        csr: &[u8],
        addr: Option<SocketAddr>,
        from: &str,
        now: Wall,
    ) -> Result<Enrolled, Refusal> {
        let invite = secret_hash(secret);
        // Check this first, because it is cheap. A request's signature is verified only for those who have an
        // invite.
        if !self.knows_invite(&invite)? {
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
        let same = last.as_ref().filter(|last| last.invite == Some(name_of(&invite)));
        if let Some(last) = same
            && self.is_of_this_root(last)?
        {
            let contacts = self.contacts(&write, Some(&last.id()?), addr, now)?;
            return Ok(Enrolled { certificate: last.der()?, contacts, again: true });
        }
        // A certificate of the former root is replaced as long as it could be renewed. After that it gives no
        // access.
        if !same.is_some_and(|last| self.holds_still(last, now)) {
            take_use(&write, &invite, now)?;
        }
        // A key belongs to one member. A second invite renews its certificate.
        let id = last.map_or_else(|| Ok(new_id()), |last| last.id())?;
        let certificate = self.issue_in(&write, &key, id, Some(name_of(&invite)), ("enrol", from), now)?;
        let contacts = self.contacts(&write, Some(&id), addr, now)?;
        if let Some(addr) = addr {
            hear(&write, &id, addr, FIRST_CALL, now)?;
        }
        write.commit().map_err(CaError::from)?;
        Ok(Enrolled { certificate, contacts, again: false })
    }

    /// Issues a certificate for a new member with this key, without an invite, on behalf of the operator.
    ///
    /// # Errors
    /// [`CaError`]. Nothing was changed.
    pub fn issue(&self, key: &PublicKey, now: Wall) -> Result<Enrolled, CaError> {
        let write = self.begin()?;
        let id = last_issued(&write, key)?.map_or_else(|| Ok(new_id()), |last| last.id())?;
        if is_revoked(&write, &id)? {
            return Err(CaError::RevokedKey);
        }
        let certificate = self.issue_in(&write, key, id, None, ("issue", OPERATOR), now)?;
        let contacts = self.contacts(&write, Some(&id), None, now)?;
        write.commit()?;
        Ok(Enrolled { certificate, contacts, again: false })
    }

    /// Renews a member's certificate, with the same id and key (R14).
    ///
    /// # Errors
    /// [`Refusal::NotRenewable`] unless `old` is a certificate of this CA that is valid at `now`, and `csr`
    /// proves possession of its key.
    pub fn renew(&self, old: &[u8], csr: &[u8], from: &str, now: Wall) -> Result<Enrolled, Refusal> {
        let old = self.holder(old, csr, now)?;
        let write = self.begin()?;
        let last = last_of(&write, &old)?;
        let lately = now.since(Wall(last.at_ms)) < self.lifetime()? / RENEWALS_PER_LIFETIME;
        if lately && self.is_of_this_root(&last)? {
            let contacts = self.contacts(&write, Some(&old.id), None, now)?;
            return Ok(Enrolled { certificate: last.der()?, contacts, again: true });
        }
        let certificate = self.issue_in(&write, &old.key(), old.id, last.invite, ("renew", from), now)?;
        let contacts = self.contacts(&write, Some(&old.id), None, now)?;
        write.commit().map_err(CaError::from)?;
        Ok(Enrolled { certificate, contacts, again: false })
    }

    /// Handles a member's call: others reach it at `addr`, and it calls again within `again`, or leaves if that is
    /// zero. Returns contacts for it, and whether it called too early.
    ///
    /// # Errors
    /// [`Refusal::NotRenewable`] unless `certificate` is a current one of this CA and `csr` proves possession
    /// of its key; [`Refusal::Revoked`].
    pub fn call(
        &self,
        certificate: &[u8],
        csr: &[u8],
        addr: Option<SocketAddr>,
        again: Duration,
        now: Wall,
    ) -> Result<(Contacts, bool), Refusal> {
        let held = self.holder(certificate, csr, now)?;
        let write = self.begin()?;
        last_of(&write, &held)?;
        let last = heard(&write, &held.id)?;
        let is_early = last.as_ref().is_some_and(|last| now.since(Wall(last.at_ms)) < SPACING);
        let contacts = self.contacts(&write, Some(&held.id), addr, now)?;
        let is_same = last.as_ref().is_none_or(|last| last.has_left() == again.is_zero());
        if is_early && is_same {
            // Write nothing. Otherwise members that call all the time would make new members wait for the
            // disk.
            write.abort().map_err(CaError::from)?;
            return Ok((contacts, is_early));
        }
        let known = last.map(|last| last.addr).filter(|_| again.is_zero());
        if let Some(addr) = addr.or(known) {
            hear(&write, &held.id, addr, again, now)?;
        }
        write.commit().map_err(CaError::from)?;
        Ok((contacts, is_early))
    }

    /// Returns the certificate if it is a current one of this CA, and `csr` proves possession of its key.
    pub(super) fn holder(&self, certificate: &[u8], csr: &[u8], now: Wall) -> Result<Certificate, Refusal> {
        let root = self.root();
        let allowance = Duration::from_secs(u64::from(root.params.max_clock_skew_s));
        let held = Certificate::parse(certificate, &root).map_err(|_| Refusal::NotRenewable)?;
        if !held.is_current(now, allowance) || !held.verify(&root, &P256Verifier) {
            return Err(Refusal::NotRenewable);
        }
        if requested_key(csr)? != held.key() {
            return Err(Refusal::NotRenewable);
        }
        Ok(held)
    }

    fn holds_still(&self, issued: &CertificateRecord, now: Wall) -> bool {
        let root = self.root();
        let allowance = Duration::from_secs(u64::from(root.params.max_clock_skew_s));
        let certificate = issued.der().ok().and_then(|der| Certificate::parse(&der, &root).ok());
        certificate.is_some_and(|certificate| certificate.is_current(now, allowance))
    }

    /// Whether the certificate was issued by the current root, and not by a former one.
    pub(super) fn is_of_this_root(&self, issued: &CertificateRecord) -> Result<bool, CaError> {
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
        (what, from): (&str, &str),
        now: Wall,
    ) -> Result<Vec<u8>, CaError> {
        let authority = self.authority();
        let root = authority.root();
        // R14: a renewed certificate never expires before the old one. Otherwise its owner could decide who
        // forgets it first.
        let last = last_issued(write, key)?.map(|last| last.der()).transpose()?;
        let last_end = last.and_then(|der| certificate::expiry_of(&der).ok()).unwrap_or(now);
        let mut issued = write.open_table(ISSUED)?;
        // The root has number 1.
        let serial = issued.last()?.map_or(1, |(serial, _)| serial.value()) + 1;
        let not_after = (now + self.lifetime()?).max(last_end).min(root.not_after);
        let not_before = backdated(now, root.params.max_clock_skew_s);
        let der = authority.issue(key, id, not_before, not_after, serial);
        let row = CertificateRecord::new(id, now, invite, &der);
        issued.insert(serial, &row.encode()[..])?;
        write.open_table(BY_KEY)?.insert(&key.0[..], serial)?;
        let by = row.invite.as_ref().map(|invite| format!(" by invite {invite}")).unwrap_or_default();
        log(write, now, what, &format!("{id} serial {serial}{by}"), from)?;
        Ok(der)
    }
}

/// Chosen by the CA, so that nobody can search for an id next to a victim's on the rings.
fn new_id() -> MemberId {
    let mut id = MemberId([0; 32]);
    fill_random(&mut id.0);
    id
}

fn last_issued(write: &WriteTransaction, key: &PublicKey) -> Result<Option<CertificateRecord>, CaError> {
    let Some(serial) = write.open_table(BY_KEY)?.get(&key.0[..])?.map(|serial| serial.value()) else {
        return Ok(None);
    };
    let issued = write.open_table(ISSUED)?;
    let row = issued.get(serial)?.ok_or(CaError::Damaged("issued"))?;
    CertificateRecord::decode(row.value()).map(Some)
}

/// The latest certificate of this member, unless it is revoked.
pub(super) fn last_of(write: &WriteTransaction, held: &Certificate) -> Result<CertificateRecord, Refusal> {
    let last = last_issued(write, &held.key())?.ok_or(Refusal::NotRenewable)?;
    if last.id()? != held.id {
        return Err(Refusal::NotRenewable);
    }
    if is_revoked(write, &held.id)? { Err(Refusal::Revoked) } else { Ok(last) }
}
