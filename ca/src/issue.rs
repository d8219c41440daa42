//! Enrolment, renewal and check-ins: the requests for which the CA checks or issues a certificate.

use super::{
    bindings::bind,
    caller::{Applicant, Caller, latest_record},
    check_ins::last_check_in,
    database::{BY_KEY, Ca, ISSUED, META, OPERATOR, REVOKED, log},
    ephemeral,
    error::{CaError, Reason, Refusal},
    index,
    invites::{consume_invite, id_from_hash},
    revoke::{is_revoked, remove_withdrawn},
    rows::{CertificateRecord, Row, UNKNOWN_INVITE},
};
use ifrit_core::{
    MemberId, Wall,
    certificate::{Certificate, CertificateError, Grant},
    crypto::PublicKey,
};
use ifrit_node::{
    Contact, Contacts,
    internals::{FIRST_CHECK_IN_DELAY_MAX, SECRET_LEN, backdated},
};
use redb::{ReadableTable, WriteTransaction};
use std::time::Duration;

/// Minimum time between check-ins. Earlier check-ins are answered, but not recorded.
const CHECK_IN_INTERVAL_MIN: Duration = Duration::from_secs(4);
/// Limit on renewals per certificate lifetime, enforced as a minimum interval between
/// certificates. Correct members renew less often. An earlier request returns the latest
/// certificate again, so that a member cannot fill up the database and the audit log.
const RENEWALS_PER_LIFETIME: u32 = 8;

/// The result of a successful enrolment or renewal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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
        let applicant = self.screen(secret, csr, None, now)?;
        self.admit(&applicant, addr, from, now)
    }

    /// Issues a certificate to an applicant that has passed [`Ca::screen`].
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
        // member's certificate. If the database has no record of the key, for example after a
        // restore, the id comes from the certificate that the applicant presents.
        let known_id = last.as_ref().map(CertificateRecord::id).transpose()?;
        let id = known_id
            .or_else(|| previous.as_ref().map(|old| old.id))
            .unwrap_or_else(|| self.random_id());
        if is_revoked(&write, &id)? {
            return Err(Refusal::Revoked);
        }

        let mut invite_id = Some(id_from_hash(invite));
        let is_retry = last.as_ref().is_some_and(|last| last.invite == invite_id);
        let kept_grant = self.kept_grant(last.as_ref(), previous.as_ref(), now)?;

        // The response may have been lost, so a retry gets the same certificate if it is usable.
        if let Some(last) = &last
            && is_retry
            && self.is_from_current_root(last)?
            && !self.is_postdated(last, now)
            && now < last.not_after()?
        {
            let contacts = self.contacts(&write, Some(&id), addr.as_ref())?;
            return Ok(Enrolled { certificate: last.der()?, contacts, is_duplicate: true });
        }

        let grant = match kept_grant {
            // Replacing a renewable certificate with the invite that admitted it consumes no use.
            Some(grant) if is_retry => grant,
            Some(grant) => {
                consume_invite(&write, invite, now)?;
                // Keep the first invite on record, so that revoking that invite still finds this
                // member.
                invite_id = last.map_or_else(|| Some(UNKNOWN_INVITE.into()), |last| last.invite);
                grant
            }
            // If the CA's clock was behind, the first certificate may have arrived expired. The key
            // has already consumed a use of the invite, so its retry consumes none, and keeps the
            // roles granted since.
            None if is_retry => {
                self.check_reusable(invite, now)?;
                last.expect("a retry has a record").grant
            }
            None => consume_invite(&write, invite, now)?,
        };

        // The invite's name may be taken, if a restore has reopened the invite, or if a clock that
        // was ahead made the name's holder seem expired.
        self.check_name(&write, &grant, id, now)?;

        let member = Subject { id, key, invite: invite_id, grant, presented: previous.as_ref() };
        let certificate = self.issue_in(&write, member, ("enrol", from), now)?;
        let contacts = self.contacts(&write, Some(&id), addr.as_ref())?;
        if let Some(addr) = addr {
            self.record_check_in(&write, &id, addr, FIRST_CHECK_IN_DELAY_MAX, now)?;
        }

        write.commit().map_err(CaError::from)?;
        Ok(Enrolled { certificate, contacts, is_duplicate: false })
    }

    /// Returns the applicant's existing grant, if the applicant must keep it instead of receiving
    /// the invite's grant. Peers may still hold the old certificate, so an ID keeps its grant while
    /// that certificate is renewable.
    ///
    /// Fails for a workload, which cannot replace its token with an invite.
    fn kept_grant(
        &self,
        last: Option<&CertificateRecord>,
        previous: Option<&Certificate>,
        now: Wall,
    ) -> Result<Option<Grant>, Refusal> {
        let (not_after, grant) = match (last, previous) {
            (Some(last), _) => (last.not_after()?, last.grant.clone()),
            (None, Some(previous)) => (previous.not_after, previous.grant()),
            (None, None) => return Ok(None),
        };
        if grant.scope.is_some() {
            return Err(Refusal::NeedsToken);
        }

        Ok(self.is_renewable(not_after, &grant, now)?.then_some(grant))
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
        self.check_root(now)?;

        let id = match last_issued(&write, key)? {
            Some(last) => last.id()?,
            None => self.random_id(),
        };
        if is_revoked(&write, &id)? {
            return Err(CaError(Reason::RevokedKey));
        }
        self.check_grant(&write, grant, Some(id), now)?;

        let member = Subject { id, key, invite: None, grant: grant.clone(), presented: None };
        let certificate = self.issue_in(&write, member, ("issue", OPERATOR), now)?;
        let contacts = self.contacts(&write, Some(&id), None)?;

        write.commit()?;
        Ok(Enrolled { certificate, contacts, is_duplicate: false })
    }

    /// Renews a member's certificate, keeping its ID, key and grant (R18).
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
        let caller = self.authenticate(old, csr, now)?;
        self.renew_for(&caller, from, now)
    }

    /// Renews the certificate of a caller that has passed [`Ca::authenticate`].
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
            // The operator may have extended the grace period. Under the shorter period, the name
            // of this expired certificate may have become free, and another member may have taken
            // it.
            self.check_name(&write, &last.grant, caller.id, now)?;
        }

        let presented = caller.presented.as_ref();
        let is_duplicate = self.is_recent(&last, presented, now)?;
        let certificate = if is_duplicate {
            last.der()?
        } else {
            let member = Subject {
                id: caller.id,
                key: &caller.key,
                invite: last.invite,
                grant: last.grant,
                presented,
            };
            self.issue_in(&write, member, ("renew", from), now)?
        };
        let contacts = self.contacts(&write, Some(&caller.id), None)?;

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
        // The response to a check-in carries the revocation lists, so first make sure that they are
        // complete.
        self.restore_entries(now)?;

        let write = self.begin()?;
        let (_, is_recovered) = self.recognise(&write, caller, now)?;
        let last = last_check_in(&write, &caller.id)?;
        let contacts = self.contacts(&write, Some(&caller.id), addr.as_ref())?;

        let since_last = self.uptime().since_check_in(&caller.id);
        let is_early =
            last.is_some() && since_last.is_some_and(|span| span < CHECK_IN_INTERVAL_MIN);
        // An early check-in is recorded only if the member leaves or returns.
        let is_leaving = interval.is_zero();
        let is_same_state = last.as_ref().is_none_or(|last| last.has_left() == is_leaving);
        let is_redundant = is_early && is_same_state;

        // A member that leaves need not repeat its address.
        let last_addr = if is_leaving { last.map(|last| last.addr) } else { None };
        let addr_to_record = if is_redundant { None } else { addr.or(last_addr) };
        let has_changed = is_recovered || addr_to_record.is_some();
        if let Some(addr) = addr_to_record {
            self.record_check_in(&write, &caller.id, addr, interval, now)?;
        }

        finish(write, has_changed)?;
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
        let Caller { id, key, presented } = caller;
        if is_revoked(write, id)? {
            return Err(Refusal::Revoked);
        }

        // Another request may have recorded the certificate before the write lock was taken.
        let last = last_issued(write, key)?;
        let recorded_until = last.as_ref().map(CertificateRecord::not_after).transpose()?;
        // A renewed certificate never expires before the old one, so a later expiry proves that the
        // certificate is newer than the record.
        match presented {
            Some(certificate) if Some(certificate.not_after) > recorded_until => {
                let recovered = self.recover(write, caller, certificate, last, now)?;
                Ok((recovered, true))
            }
            _ => Ok((last.ok_or(Refusal::NotRenewable)?, false)),
        }
    }

    /// Records a certificate that a restored database lacks. `last` is the key's latest record.
    fn recover(
        &self,
        write: &WriteTransaction,
        Caller { id, key, .. }: &Caller,
        certificate: &Certificate,
        last: Option<CertificateRecord>,
        now: Wall,
    ) -> Result<CertificateRecord, Refusal> {
        // An attacker who has stolen the former root's key could sign a certificate with an
        // existing member's id and the attacker's own key. Such a certificate is therefore accepted
        // only for an unknown id.
        if certificate.is_issued_by_former() && !index::certificates_of(write, id)?.is_empty() {
            return Err(Refusal::NotRenewable);
        }

        // Certificates are backdated by the max clock skew.
        let issued = certificate.not_before + self.root().params.max_clock_skew();
        let grant = certificate.grant();
        // The issue time stands in for the time of the workload's token. It is capped at `now`,
        // because a time in the future would keep the workload's replacement from superseding it.
        if grant.scope.is_some() && !bind(write, id, key, issued.min(now))? {
            return Err(Refusal::OtherKey);
        }
        if grant.scope.is_none() && grant.name.is_some() {
            // A workload may have taken the name since the restore. A recovered workload reclaims
            // its name only when it renews, because only a token shows that its rule still applies.
            self.supersede(write, id, &grant, None, now)?;
        }

        // If the clock was behind when the certificate was issued, the recorded one starts later
        // and supersedes it.
        let last_der = last.as_ref().map(CertificateRecord::der).transpose()?;
        let previous = last_der.and_then(|der| Certificate::parse(&der, &self.root()).ok());
        let postdated = postdated_start(last.as_ref(), previous.as_ref(), certificate.not_before);

        let revision = grant.revision;
        let (invite, grant) = match last {
            // The operator may have changed the roles since the restore.
            Some(last) if last.grant.revision > grant.revision => (last.invite, last.grant),
            Some(last) => (last.invite, grant),
            None => (Some(UNKNOWN_INVITE.into()), grant),
        };
        let mut row = CertificateRecord::new(*id, issued, invite, grant, certificate.der());
        row.postdated_ms = postdated.map(|start| start.as_unix_millis());

        let serial = next_serial(write)?;
        self.record(write, serial, key, &row, ("recover", "its certificate"), now)?;
        ifrit_core::mark!(CaRecovered);
        // The operator may have given this member's name to another member since the restore.
        self.review_soon();

        // The certificate may have a revision of roles that overrides the operator's changes since
        // the restore, which must then be repeated. A certificate from the former root does not
        // count. If that root's key was stolen, the certificate could have any revision, and an id
        // with another member's suffix.
        if certificate.is_issued_by_former()
            || !self.reassert_roles(write, &id.suffix(), revision, now)?
        {
            return Ok(row);
        }

        self.sign_lists(&self.authority(), write, now)?;
        // Repeating the changes has rewritten the record, so `row` is outdated.
        Ok(last_issued(write, key)?.ok_or_else(|| CaError::damaged("issued"))?)
    }

    /// Like [`Ca::check_grant`], but reports a name that is in use as a [`Refusal`].
    pub(super) fn check_name(
        &self,
        write: &WriteTransaction,
        grant: &Grant,
        id: MemberId,
        now: Wall,
    ) -> Result<(), Refusal> {
        self.check_grant(write, grant, Some(id), now).map_err(|error| match error {
            CaError(Reason::NameOfMember { name, .. })
            | CaError(Reason::NameOfInvite { name, .. }) => Refusal::NameTaken(name),
            error => error.into(),
        })
    }

    /// Returns `true` if a renewal should return the latest certificate again, instead of issuing a
    /// new one.
    ///
    /// The certificate must be recent, valid, from the current root, and have the member's current
    /// grant. A new certificate is also due once it can supersede a certificate that outranks the
    /// latest one: either an earlier [postdated](Ca::is_postdated) certificate, or the one that the
    /// member has `presented`.
    pub(super) fn is_recent(
        &self,
        last: &CertificateRecord,
        presented: Option<&Certificate>,
        now: Wall,
    ) -> Result<bool, CaError> {
        let presented = presented.filter(|presented| self.can_supersede(presented.not_before, now));
        let is_current = |certificate: Certificate| {
            !certificate.is_issued_by_former()
                && certificate.grant() == last.grant
                && now < certificate.not_after
                && presented.is_none_or(|presented| !presented.supersedes(&certificate))
        };

        // A member schedules its renewal by the lifetime of the certificate that it has. If the
        // operator has since configured a longer lifetime, that renewal must not count as too
        // early.
        let issued = Wall::from_unix_millis(last.at_ms);
        let lifetime = self.lifetime(&last.grant)?.min(last.not_after()?.since(issued));

        Ok(now.since(issued) < lifetime / RENEWALS_PER_LIFETIME
            && !self.is_postdated(last, now)
            && last
                .postdated_ms
                .is_none_or(|start| !self.can_supersede(Wall::from_unix_millis(start), now))
            && Certificate::parse(&last.der()?, &self.root()).is_ok_and(is_current))
    }

    /// Returns `true` if the certificate is *postdated*: its issue time is in the future, so it is
    /// not valid yet. Either the CA's clock was ahead at that time, or it is behind now.
    fn is_postdated(&self, issued: &CertificateRecord, now: Wall) -> bool {
        self.is_in_future(Wall::from_unix_millis(issued.at_ms), now)
    }

    /// Returns `true` if the CA's clock may be behind, because this certificate, one that it has
    /// replaced or the former root is postdated.
    fn may_be_behind(&self, issued: &CertificateRecord, now: Wall) -> bool {
        let replaced = issued.postdated_ms.map(Wall::from_unix_millis);
        let former = self.root().former().map(|former| former.root.not_before);
        let latest = replaced.max(former);
        self.is_postdated(issued, now) || latest.is_some_and(|at| self.is_in_future(at, now))
    }

    /// Returns `true` if the CA can issue a certificate that supersedes one with this `start`, and
    /// that is valid at once. Certificates state their times in whole seconds, so it must start at
    /// least a second later.
    fn can_supersede(&self, start: Wall, now: Wall) -> bool {
        !self.is_in_future(start + Duration::from_secs(1), now)
    }

    /// Returns `true` if `at` is later than clock skew can explain.
    pub(super) fn is_in_future(&self, at: Wall, now: Wall) -> bool {
        at > now + self.root().params.max_clock_skew()
    }

    /// Returns `true` if the certificate was issued by the current root rather than a previous one.
    pub(super) fn is_from_current_root(&self, issued: &CertificateRecord) -> Result<bool, CaError> {
        match Certificate::parse(&issued.der()?, &self.root()) {
            Ok(certificate) => Ok(!certificate.is_issued_by_former()),
            Err(CertificateError::UnknownRoot) => Ok(false),
            Err(_) => Err(CaError::damaged(CertificateRecord::NAME)),
        }
    }

    /// Signs a certificate and records it as part of `write`. `audit` is the action and the source
    /// for the audit log.
    pub(super) fn issue_in(
        &self,
        write: &WriteTransaction,
        Subject { id, key, invite, mut grant, presented }: Subject<'_>,
        audit: (&str, &str),
        now: Wall,
    ) -> Result<Vec<u8>, CaError> {
        let authority = self.authority();
        let root = authority.root();

        // A renewed certificate never expires before the old one. Otherwise, its owner could
        // control which peers see it expire first (R18).
        let last = last_issued(write, key)?;
        let last_der = last.as_ref().map(CertificateRecord::der).transpose()?;
        let last_expiry = match &last {
            // A rotation ends old certificates with its overlap. If the CA's clock is behind, that
            // end may already have passed for the members, so use the expiry in the certificate
            // itself.
            Some(last) if self.may_be_behind(last, now) => last.not_after()?,
            Some(last) => self.effective_expiry(&last.der()?)?,
            None => now,
        };
        let mut not_after = (now + self.lifetime(&grant)?).max(last_expiry).min(root.not_after);

        let serial = next_serial(write)?;
        // The grant may come from a trust rule or a recovered certificate, and so contain withdrawn
        // roles.
        remove_withdrawn(&write.open_table(REVOKED)?, &id, &mut grant)?;

        // New roles must supersede the old ones, even within the same second. Peers prefer the
        // certificate with the later start time (R18).
        let mut not_before = backdated(now, root.params.max_clock_skew_s);
        let previous = last_der.and_then(|der| Certificate::parse(&der, root).ok());
        if let Some(previous) = previous.as_ref().filter(|previous| previous.grant() != grant) {
            not_before = not_before.max(now.min(previous.not_before + Duration::from_secs(1)));
        }

        // The member adopts the new certificate only if it supersedes the one that the member
        // holds. After a clock fault or a restore, that need not be the one on record.
        if let Some(presented) = presented
            && !presented.is_issued_by_former()
            && self.can_supersede(presented.not_before, now)
        {
            not_before = not_before.max(presented.not_before + Duration::from_secs(1));
        }

        // Peers prefer the certificate with the later start time. Once a postdated certificate
        // becomes valid, anybody can therefore replay it to displace the certificate that is issued
        // here (R18).
        let mut postdated = postdated_start(last.as_ref(), previous.as_ref(), now);
        match postdated {
            // A certificate with a later start would not be valid yet. Limit the expiry instead, so
            // that a replay does not shorten the member's validity.
            Some(start) if !self.can_supersede(start, now) => {
                not_after = not_after.min(last_expiry);
            }
            Some(start) => {
                // A later start supersedes the postdated certificate for good, so the record can
                // forget it.
                not_before = not_before.max(start + Duration::from_secs(1));
                postdated = None;
            }
            None => {}
        }

        let der = authority
            .issue_with(key, id, (not_before, not_after), serial, &grant)
            .map_err(CaError::grant)?;
        let mut row = CertificateRecord::new(id, now, invite, grant, &der);
        row.postdated_ms = postdated.map(|start| start.as_unix_millis());
        self.record(write, serial, key, &row, audit, now)?;
        Ok(der)
    }

    /// Generates a member ID. The CA chooses IDs so that an attacker cannot search for an ID that
    /// is adjacent to a victim on the rings.
    pub(super) fn random_id(&self) -> MemberId {
        MemberId(self.host.random())
    }

    /// Stores `row` as the latest certificate for `key`, and logs it.
    fn record(
        &self,
        write: &WriteTransaction,
        serial: u64,
        key: &PublicKey,
        row: &CertificateRecord,
        (action, from): (&str, &str),
        now: Wall,
    ) -> Result<(), CaError> {
        let skew = self.root().params.max_clock_skew();
        let superseded = last_issued(write, key)?;
        write.open_table(ISSUED)?.insert(serial, &row.encode()[..])?;
        index::add_certificates(write)?;
        let old_serial =
            write.open_table(BY_KEY)?.insert(&key.0[..], serial)?.map(|old| old.value());

        // Schedule the deletion of the old record, unless its invite or name differs from the new
        // record's. In that case, revocation by invite and the lookup of a name's holder still need
        // the old record.
        if let Some((old, old_serial)) = superseded.zip(old_serial)
            && (&old.invite, &old.grant.name) == (&row.invite, &row.grant.name)
        {
            ephemeral::forget_at(write, old.not_after()? + skew, old_serial, key)?;
        }

        let by_invite =
            row.invite.as_ref().map(|invite| format!(" by invite {invite}")).unwrap_or_default();
        let detail = format!("{} serial {serial}{by_invite}", row.id()?);
        let entry = log(write, now, action, &detail, from)?;

        if row.grant.ephemeral {
            ephemeral::forget_at(write, row.not_after()? + skew, serial, key)?;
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
    /// The verified certificate that the member wants to replace.
    pub(super) presented: Option<&'a Certificate>,
}

/// Returns the start time of a member's postdated certificate, unless a later certificate has
/// superseded it. `last` is the member's latest record, and `certificate` is the certificate in
/// that record.
fn postdated_start(
    last: Option<&CertificateRecord>,
    certificate: Option<&Certificate>,
    now: Wall,
) -> Option<Wall> {
    // Any certificate from the current root supersedes those from earlier roots.
    let certificate = certificate.filter(|certificate| !certificate.is_issued_by_former())?;

    // Either the latest certificate is postdated itself, or its record remembers an earlier
    // postdated certificate.
    let recorded = last.and_then(|last| last.postdated_ms).map(Wall::from_unix_millis);
    let latest = Some(certificate.not_before).filter(|start| *start > now);
    recorded.max(latest)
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

    // The table alone is not enough: its last record may have been deleted, and that number must
    // not be reused.
    let serial = counted.max(recorded).unwrap_or(1) + 1;
    meta.insert("serial", &serial.to_be_bytes()[..])?;
    Ok(serial)
}

/// Returns the record of the latest certificate for `key`.
pub(super) fn last_issued(
    write: &WriteTransaction,
    key: &PublicKey,
) -> Result<Option<CertificateRecord>, CaError> {
    latest_record(&write.open_table(BY_KEY)?, &write.open_table(ISSUED)?, key)
}
