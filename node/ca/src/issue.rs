//! Enrolment, renewal and check-ins: the requests for which the CA checks or issues a certificate.

use super::{
    caller::{Applicant, Caller, latest_record},
    check_ins::{last_check_in, record_check_in},
    database::{BY_KEY, Ca, ISSUED, META, OPERATOR, REVOKED, log},
    ephemeral,
    error::{CaError, Refusal},
    invites::{consume_invite, id_from_hash},
    revoke::{is_revoked, records, remove_withdrawn},
    rows::{CertificateRecord, Row},
    workloads::bind,
};
use ifrit_core::{
    MemberId, Wall,
    certificate::{Certificate, CertificateError, Grant},
    crypto::PublicKey,
};
use ifrit_node::{
    Contact, Contacts,
    internals::{FIRST_CHECK_IN_DELAY_MAX, SECRET_LEN, backdated, fill_random},
};
use redb::{ReadableTable, WriteTransaction};
use std::time::Duration;

/// Minimum time between check-ins. Earlier check-ins are answered, but not recorded.
const CHECK_IN_INTERVAL_MIN: Duration = Duration::from_secs(4);
/// Maximum number of renewals per certificate lifetime, enforced as a minimum interval between
/// certificates. Correct members renew less often. An earlier request returns the latest
/// certificate again, so that a member cannot fill up the database and the audit log.
const RENEWALS_PER_LIFETIME: u32 = 8;

/// Recorded as the invite of a member that was recovered from its certificate.
pub(super) const UNKNOWN_INVITE: &str = "unknown";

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
        addr: Option<Contact>,
        from: &str,
        now: Wall,
    ) -> Result<Enrolled, Refusal> {
        self.admit(&self.screen(secret, csr, None, now)?, addr, from, now)
    }

    pub(super) fn admit(
        &self,
        Applicant { invite, key, previous }: &Applicant,
        addr: Option<Contact>,
        from: &str,
        now: Wall,
    ) -> Result<Enrolled, Refusal> {
        let write = self.begin()?;
        let last = last_issued(&write, key)?;
        // A key belongs to exactly one member, so enrolling with a second invite renews that
        // member's certificate.
        let known = last.as_ref().map(CertificateRecord::id).transpose()?;
        let id = known.or_else(|| previous.as_ref().map(|old| old.id)).unwrap_or_else(new_id);
        if is_revoked(&write, &id)? {
            return Err(Refusal::Revoked);
        }
        let mut invite_id = Some(id_from_hash(invite));
        let is_retry = last.as_ref().is_some_and(|last| last.invite == invite_id);
        // Peers may still hold the old certificate, so an id keeps its grant while that is
        // renewable.
        let held = match (&last, previous) {
            (Some(last), _) => Some((last.not_after()?, last.grant.clone())),
            (None, previous) => previous.as_ref().map(|old| (old.not_after, old.grant())),
        };
        let kept = match held {
            Some((_, grant)) if grant.scope.is_some() => return Err(Refusal::NeedsToken),
            Some((until, grant)) if self.is_renewable(until, &grant, now)? => Some(grant),
            Some(_) | None => None,
        };
        let grant = match (last, kept) {
            (Some(last), _)
                if is_retry
                    && self.is_from_current_root(&last)?
                    && !self.is_postdated(&last, now)
                    && now < last.not_after()? =>
            {
                let contacts = self.contacts(&write, Some(&id), addr.as_ref(), now)?;
                return Ok(Enrolled { certificate: last.der()?, contacts, is_duplicate: true });
            }
            // Replacing a renewable certificate with the invite that admitted it consumes no use.
            (_, Some(grant)) if is_retry => grant,
            (last, Some(grant)) => {
                consume_invite(&write, invite, now)?;
                // A second invite must not hide the one that gave the grant.
                invite_id = last.map_or_else(|| Some(UNKNOWN_INVITE.into()), |last| last.invite);
                grant
            }
            (_, None) => consume_invite(&write, invite, now)?,
        };
        // A restore reopens invites, whose name may have been taken since.
        self.check_grant(&write, &grant, Some(id), now).map_err(|error| match error {
            CaError::NameOfMember { .. } | CaError::NameOfInvite { .. } => Refusal::UsedUpInvite,
            error => error.into(),
        })?;
        let member = Subject { id, key, invite: invite_id, grant };
        let certificate = self.issue_in(&write, member, ("enrol", from), now)?;
        let contacts = self.contacts(&write, Some(&id), addr.as_ref(), now)?;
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
        self.issue_with(key, &Grant::default(), now)
    }

    /// Like [`Ca::issue`], but attests a name and roles.
    ///
    /// # Errors
    /// Also fails if the grant is invalid or its name is in use.
    pub fn issue_with(
        &self,
        key: &PublicKey,
        grant: &Grant,
        now: Wall,
    ) -> Result<Enrolled, CaError> {
        let write = self.begin()?;
        let id = last_issued(&write, key)?.map_or_else(|| Ok(new_id()), |last| last.id())?;
        if is_revoked(&write, &id)? {
            return Err(CaError::RevokedKey);
        }
        self.check_grant(&write, grant, Some(id), now)?;
        let member = Subject { id, key, invite: None, grant: grant.clone() };
        let certificate = self.issue_in(&write, member, ("issue", OPERATOR), now)?;
        let contacts = self.contacts(&write, Some(&id), None, now)?;
        write.commit()?;
        Ok(Enrolled { certificate, contacts, is_duplicate: false })
    }

    /// Renews a member's certificate, keeping its ID, key and grant (R14).
    ///
    /// # Errors
    /// Returns [`Refusal::NotRenewable`] unless `csr` proves possession of the key, and the
    /// member's latest certificate is valid or within its [grace period](Ca::set_grace). A
    /// certificate that is missing from the database must be signed by the current root, or by the
    /// former root during an overlap that began soon after a restore. Returns
    /// [`Refusal::Revoked`] if the member has been revoked.
    pub fn renew(
        &self,
        old: &[u8],
        csr: &[u8],
        from: &str,
        now: Wall,
    ) -> Result<Enrolled, Refusal> {
        self.renew_for(&self.authenticate(old, csr, now)?, from, now)
    }

    pub(super) fn renew_for(
        &self,
        caller: &Caller,
        from: &str,
        now: Wall,
    ) -> Result<Enrolled, Refusal> {
        let write = self.begin()?;
        let (last, is_recovered) = self.recognise(&write, caller, now)?;
        if last.grant.scope.is_some() {
            return Err(Refusal::NeedsToken);
        }
        if last.not_after()? < now {
            // The name may have been free under a shorter grace period.
            self.check_name(&write, &last.grant, caller.id, now)?;
        }
        let is_duplicate = self.is_recent(&last, now)?;
        let certificate = if is_duplicate {
            last.der()?
        } else {
            let member =
                Subject { id: caller.id, key: &caller.key, invite: last.invite, grant: last.grant };
            self.issue_in(&write, member, ("renew", from), now)?
        };
        let contacts = self.contacts(&write, Some(&caller.id), None, now)?;
        finish(write, is_recovered || !is_duplicate)?;
        Ok(Enrolled { certificate, contacts, is_duplicate })
    }

    #[cfg(test)]
    pub(crate) fn check_in(
        &self,
        certificate: &[u8],
        csr: &[u8],
        addr: Option<Contact>,
        interval: Duration,
        now: Wall,
    ) -> Result<(Contacts, bool), Refusal> {
        self.check_in_for(&self.authenticate(certificate, csr, now)?, addr, interval, now)
    }

    /// Handles a check-in from a member that is reachable at `addr` and will check in again within
    /// `interval`. A zero interval means that the member is leaving. Returns contacts for the
    /// member, and whether the check-in was too early.
    pub(super) fn check_in_for(
        &self,
        caller: &Caller,
        addr: Option<Contact>,
        interval: Duration,
        now: Wall,
    ) -> Result<(Contacts, bool), Refusal> {
        let write = self.begin()?;
        let (_, is_recovered) = self.recognise(&write, caller, now)?;
        let last = last_check_in(&write, &caller.id)?;
        // The CA's clock may have been set back since.
        let is_recent = |at: Wall| at <= now && now.since(at) < CHECK_IN_INTERVAL_MIN;
        let is_early = last.as_ref().is_some_and(|last| is_recent(Wall(last.at_ms)));
        let contacts = self.contacts(&write, Some(&caller.id), addr.as_ref(), now)?;
        let is_same = last.as_ref().is_none_or(|last| last.has_left() == interval.is_zero());
        let known = if interval.is_zero() { last.map(|last| last.addr) } else { None };
        let addr = addr.or(known).filter(|_| !(is_early && is_same));
        let is_changed = is_recovered || addr.is_some();
        if let Some(addr) = addr {
            record_check_in(&write, &caller.id, addr, interval, now)?;
        }
        finish(write, is_changed)?;
        Ok((contacts, is_early))
    }

    /// Returns the record of the caller's latest certificate, and whether it had to be recovered
    /// from that certificate because the database is older.
    fn recognise(
        &self,
        write: &WriteTransaction,
        caller: &Caller,
        now: Wall,
    ) -> Result<(CertificateRecord, bool), Refusal> {
        let Caller { id, key, unrecorded } = caller;
        if is_revoked(write, id)? {
            return Err(Refusal::Revoked);
        }
        let last = last_issued(write, key)?;
        let recorded_until = last.as_ref().map(CertificateRecord::not_after).transpose()?;
        let Some(certificate) =
            unrecorded.as_ref().filter(|new| Some(new.not_after) > recorded_until)
        else {
            return Ok((last.ok_or(Refusal::NotRenewable)?, false));
        };
        // A stolen former key must not bind a second key to an existing member.
        if certificate.is_issued_by_former() && !records(write, |row| row.is_of(id))?.is_empty() {
            return Err(Refusal::NotRenewable);
        }
        let issued = (certificate.not_before + self.root().params.max_clock_skew()).min(now);
        let (mut invite, mut grant) = (Some(UNKNOWN_INVITE.into()), certificate.grant());
        if grant.scope.is_some() && !bind(write, id, key, issued)? {
            return Err(Refusal::OtherKey);
        }
        if grant.scope.is_none() && grant.name.is_some() {
            // A workload may have taken the name since the restore. Another workload reclaims it when it
            // renews, because only its token shows that its rule still admits it.
            self.supersede(write, id, &grant, None, now)?;
        }
        if let Some(last) = last {
            // The operator may have changed the roles since the restore.
            (invite, grant) =
                (last.invite, std::cmp::max_by_key(last.grant, grant, |it| it.revision));
        }
        let mut row = CertificateRecord::new(*id, issued, invite, grant, certificate.der());
        // The certificate may be from version 0.2.0.
        row.marks_added_roles = !row.grant.regranted.is_empty();
        self.record(write, next_serial(write)?, key, &row, ("recover", "its certificate"), now)?;
        Ok((row, true))
    }

    pub(super) fn check_name(
        &self,
        write: &WriteTransaction,
        grant: &Grant,
        id: MemberId,
        now: Wall,
    ) -> Result<(), Refusal> {
        self.check_grant(write, grant, Some(id), now).map_err(|error| match error {
            CaError::NameOfMember { name, .. } | CaError::NameOfInvite { name, .. } => {
                Refusal::NameTaken(name)
            }
            error => error.into(),
        })
    }

    /// Returns `true` if a renewal should return this certificate again.
    pub(super) fn is_recent(&self, last: &CertificateRecord, now: Wall) -> Result<bool, CaError> {
        let is_current = |it: Certificate| {
            !it.is_issued_by_former() && it.grant() == last.grant && now < it.not_after
        };
        Ok(now.since(Wall(last.at_ms)) < self.lifetime(&last.grant)? / RENEWALS_PER_LIFETIME
            && !self.is_postdated(last, now)
            && Certificate::parse(&last.der()?, &self.root()).is_ok_and(is_current))
    }

    /// Returns `true` if the certificate was issued while the CA's clock was ahead, and is not valid yet.
    fn is_postdated(&self, issued: &CertificateRecord, now: Wall) -> bool {
        Wall(issued.at_ms) > now + self.root().params.max_clock_skew()
    }

    /// Returns `true` if the certificate was issued by the current root rather than a previous one.
    pub(super) fn is_from_current_root(&self, issued: &CertificateRecord) -> Result<bool, CaError> {
        match Certificate::parse(&issued.der()?, &self.root()) {
            Ok(certificate) => Ok(!certificate.is_issued_by_former()),
            Err(CertificateError::UnknownRoot) => Ok(false),
            Err(_) => Err(CaError::Damaged(CertificateRecord::NAME)),
        }
    }

    pub(super) fn issue_in(
        &self,
        write: &WriteTransaction,
        Subject { id, key, invite, mut grant }: Subject<'_>,
        audit: (&str, &str),
        now: Wall,
    ) -> Result<Vec<u8>, CaError> {
        let authority = self.authority();
        let root = authority.root();
        // R14: a renewed certificate never expires before the old one. Otherwise, its owner could
        // control which peers see it expire first.
        let last = last_issued(write, key)?.map(|last| last.der()).transpose()?;
        let last_expiry = last.as_ref().map_or(Ok(now), |last| self.effective_expiry(last))?;
        let not_after = (now + self.lifetime(&grant)?).max(last_expiry).min(root.not_after);
        let (mut not_before, serial) =
            (backdated(now, root.params.max_clock_skew_s), next_serial(write)?);
        remove_withdrawn(&write.open_table(REVOKED)?, &id, &mut grant)?;
        // New roles must supersede the old ones, even within the same second.
        if let Some(Ok(last)) = last.map(|der| Certificate::parse(&der, root))
            && last.grant() != grant
        {
            not_before = not_before.max(now.min(last.not_before + Duration::from_secs(1)));
        }
        let der = authority
            .issue_with(key, id, (not_before, not_after), serial, &grant)
            .map_err(CaError::Grant)?;
        self.record(
            write,
            serial,
            key,
            &CertificateRecord::new(id, now, invite, grant, &der),
            audit,
            now,
        )?;
        Ok(der)
    }

    fn record(
        &self,
        write: &WriteTransaction,
        serial: u64,
        key: &PublicKey,
        row: &CertificateRecord,
        (action, from): (&str, &str),
        now: Wall,
    ) -> Result<(), CaError> {
        write.open_table(ISSUED)?.insert(serial, &row.encode()[..])?;
        write.open_table(BY_KEY)?.insert(&key.0[..], serial)?;
        let by =
            row.invite.as_ref().map(|invite| format!(" by invite {invite}")).unwrap_or_default();
        let entry = log(write, now, action, &format!("{} serial {serial}{by}", row.id()?), from)?;
        if row.grant.ephemeral {
            let end = row.not_after()? + self.root().params.max_clock_skew();
            ephemeral::forget_at(write, end, serial, key)?;
            ephemeral::limit_audit(write, entry)?;
        }
        Ok(())
    }
}

/// The member to which a certificate is issued.
pub(super) struct Subject<'a> {
    pub(super) id: MemberId,
    pub(super) key: &'a PublicKey,
    pub(super) invite: Option<String>,
    pub(super) grant: Grant,
}

/// Commits only if something has changed, so that repeated requests do not keep the disk busy.
fn finish(write: WriteTransaction, has_changed: bool) -> Result<(), CaError> {
    if has_changed { Ok(write.commit()?) } else { Ok(write.abort()?) }
}

/// Allocates a serial number. Number 1 belongs to the root.
fn next_serial(write: &WriteTransaction) -> Result<u64, CaError> {
    let mut meta = write.open_table(META)?;
    let counted =
        meta.get("serial")?.and_then(|last| last.value().try_into().ok()).map(u64::from_be_bytes);
    let recorded = write.open_table(ISSUED)?.last()?.map(|(serial, _)| serial.value());
    let serial = counted.max(recorded).unwrap_or(1) + 1;
    meta.insert("serial", &serial.to_be_bytes()[..])?;
    Ok(serial)
}

/// Generates a random member ID. The CA chooses IDs so that an attacker cannot search for an ID
/// that is adjacent to a victim on the rings.
fn new_id() -> MemberId {
    let mut id = MemberId([0; 32]);
    fill_random(&mut id.0);
    id
}

pub(super) fn last_issued(
    write: &WriteTransaction,
    key: &PublicKey,
) -> Result<Option<CertificateRecord>, CaError> {
    latest_record(&write.open_table(BY_KEY)?, &write.open_table(ISSUED)?, key)
}
