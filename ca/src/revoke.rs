//! Revocation records, and the signed revocation lists that are distributed to members (R18).

use super::{
    bindings::rule_of,
    database::{CHECK_INS, Ca, ISSUED, MEMBER_VALIDITY, META, OPERATOR, REVOKED, log},
    error::{CaError, Reason},
    index::{self, Key},
    rows::{CertificateRecord, RevocationRecord, Row, UNKNOWN_INVITE},
};
use ifrit_core::{
    MemberId, Wall,
    certificate::Grant,
    internals::REVOKED_MAX,
    records::{RevocationEntry, RevocationFields, RevocationSet, Revocations, RoleChange},
};
use ifrit_node::pki::{Authority, RingVerifier, pem};
use redb::{ReadableTable, TableDefinition, WriteTransaction};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// Sequence number and hash → signed revocation list.
const LISTS: TableDefinition<'_, (u64, &[u8]), &[u8]> = TableDefinition::new("lists");
/// The second halves of the revoked ids, by which revoked workloads are recognised.
pub(super) const REVOKED_TAGS: TableDefinition<'_, &[u8], ()> =
    TableDefinition::new("revoked_tags");
/// Key in [`META`] that is present while the current root has been reissued.
pub(super) const REISSUED: &str = "reissued";
/// Key in [`META`] for the time at which the lists were last signed.
const SIGNED_AT: &str = "lists_signed";

/// Maximum number of characters stored for a revocation reason.
const REASON_MAX: usize = 200;
/// Minimum length of an ID prefix. Shorter prefixes match too many members.
const PREFIX_MIN: usize = 4;

impl Ca {
    /// Revokes a member and returns the list that contains it. Members that receive the list remove
    /// the revoked member immediately, and no more certificates are issued for its key. This
    /// operation is idempotent, and there is no limit on the number of revocations.
    ///
    /// The member stays on the revocation list until its last certificate and the grace period have
    /// ended. The database may be older than that certificate, so the CA assumes that the
    /// certificate has just been renewed. After a restore, the CA assumes that the certificate
    /// lasts as long as its root.
    ///
    /// # Errors
    /// Returns [`NotFound`](crate::CaErrorKind::NotFound) or a database error. The database is left
    /// unchanged.
    pub fn revoke(&self, id: &MemberId, reason: &str, now: Wall) -> Result<Revocations, CaError> {
        self.revoke_member(id, reason, false, now)
    }

    /// Like [`Ca::revoke`], but accepts a member that is missing from the database because it
    /// enrolled after the backup from which the CA was restored. Its certificate is assumed to have
    /// the configured lifetime or the default lifetime, whichever is longer.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the write fails, leaving the database unchanged.
    pub fn revoke_unknown(
        &self,
        id: &MemberId,
        reason: &str,
        now: Wall,
    ) -> Result<Revocations, CaError> {
        self.revoke_member(id, reason, true, now)
    }

    /// Withdraws an invite, and revokes all members that it has admitted. Returns the members that
    /// were not revoked before.
    ///
    /// `rule:ID` selects the members of a trust rule instead. The rules alone decide who is
    /// admitted, so first [remove](super::Server::set_trust) that rule.
    ///
    /// # Errors
    /// Returns [`NotFound`](crate::CaErrorKind::NotFound) if neither an invite nor a certificate
    /// has this ID. After any other error, the invite may be withdrawn although its members are not
    /// revoked yet, so repeat the call.
    pub fn revoke_invite(
        &self,
        invite: &str,
        reason: &str,
        now: Wall,
    ) -> Result<Vec<MemberId>, CaError> {
        // Withdraw the invite first, so that it admits no new member after the scan.
        let withdrawal = self.uninvite(invite, now);

        let write = self.begin()?;
        let invite = invite.trim();
        let mut admitted = records(&write, |row| {
            row.invite.as_ref().is_some_and(|id| id.eq_ignore_ascii_case(invite))
        })?;

        // Certificates outlive the record of their invite, and a rule has no record.
        let is_known = !admitted.is_empty() || invite.to_ascii_lowercase().starts_with("rule:");
        match withdrawal {
            Ok(_) => {}
            Err(CaError(Reason::NoInvite(_))) if is_known => {}
            Err(error) => return Err(error),
        }

        // The rule of a workload that was recovered from its certificate follows from its scope.
        for (serial, row) in records(&write, |row| row.invite.as_deref() == Some(UNKNOWN_INVITE))? {
            if rule_of(&write, &row.grant)?.is_some_and(|rule| rule.eq_ignore_ascii_case(invite)) {
                admitted.push((serial, row));
            }
        }

        let members = admitted.iter().map(|(_, row)| row.id()).collect::<Result<_, _>>()?;
        let revoked = self.revoke_all(&write, &members, reason, OPERATOR, now)?;
        write.commit()?;
        Ok(revoked)
    }

    /// Returns the workloads whose trust rule is unknown, because they were recovered after a
    /// restore and have not renewed since. [`Ca::revoke_invite`] may have missed them.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the database cannot be read.
    pub fn workloads_without_rule(&self, now: Wall) -> Result<Vec<MemberId>, CaError> {
        let write = self.begin()?;

        // Records are ordered oldest first, so each member's latest certificate decides.
        let mut unknown = BTreeSet::new();
        for (_, row) in records(&write, |row| row.grant.scope.is_some())? {
            let id = row.id()?;
            let has_rule = row.invite.as_deref() != Some(UNKNOWN_INVITE)
                || rule_of(&write, &row.grant)?.is_some();
            if has_rule || row.not_after()? < now || is_revoked(&write, &id)? {
                unknown.remove(&id);
            } else {
                unknown.insert(id);
            }
        }

        Ok(unknown.into_iter().collect())
    }

    /// Revokes known members with one scan and one list. Returns those that were not revoked
    /// before.
    pub(super) fn revoke_all(
        &self,
        write: &WriteTransaction,
        members: &BTreeSet<MemberId>,
        reason: &str,
        from: &str,
        now: Wall,
    ) -> Result<Vec<MemberId>, CaError> {
        let is_by_operator = from == OPERATOR;
        let mut ends = BTreeMap::new();
        for id in members {
            if is_revoked(write, id)? {
                continue;
            }
            for (_, row) in index::certificates_of(write, id)? {
                let end = ends.entry(*id).or_insert(now);
                *end = self.end_of(&row, is_by_operator, now)?.max(*end);
            }
        }

        for (id, until) in &ends {
            record_revocation(write, id, *until, reason, from, now)?;
        }
        self.sign_lists(&self.authority(), write, now)?;
        Ok(ends.into_keys().collect())
    }

    fn revoke_member(
        &self,
        id: &MemberId,
        reason: &str,
        allow_unknown: bool,
        now: Wall,
    ) -> Result<Revocations, CaError> {
        // A repeated revocation returns the stored lists. If the clock was ahead when they were
        // signed, they may lack this member.
        if self.was_revoked(id)? {
            self.restore_entries(now)?;
        }

        let write = self.begin()?;
        let set = if is_revoked(&write, id)? {
            self.revocations()?
        } else {
            let until = match self.usable_until(&write, id, now)? {
                Some(until) => until,
                None if allow_unknown => {
                    // Nothing is known about the certificate, so assume the latest expiry that it
                    // can have.
                    let grant = Grant::default();
                    let not_after = now + self.lifetime(&grant)?.max(MEMBER_VALIDITY);
                    not_after.max(self.lost_until()?) + self.grace(&grant)?
                }
                None => return Err(CaError(Reason::NoMember(id.to_string()))),
            };

            record_revocation(&write, id, until, reason, OPERATOR, now)?;
            let set = self.sign_lists(&self.authority(), &write, now)?;
            write.commit()?;
            set
        };

        // The entry of an earlier revocation may have ended, and be missing from every list.
        let list = set.lists().find(|list| list.contains(id)).or_else(|| set.lists().next());
        list.cloned().ok_or_else(|| CaError::damaged("lists"))
    }

    /// Signs the lists again if the clock has been set back since they were signed. Lists that were
    /// signed with the clock ahead omit the entries that wrongly seemed to have ended.
    pub(super) fn restore_entries(&self, now: Wall) -> Result<(), CaError> {
        let signed_at = self.meta(SIGNED_AT)?.and_then(|ms| ms.try_into().ok());
        let signed_at = Wall::from_unix_millis(signed_at.map_or(0, u64::from_be_bytes));
        if !self.is_in_future(signed_at, now) {
            return Ok(());
        }

        let write = self.begin()?;
        self.sign_lists(&self.authority(), &write, now)?;
        Ok(write.commit()?)
    }

    /// Merges a revocation list that a member has returned. After a restore, this recovers the
    /// lists that the CA has signed since the backup. Returns `false` if the current root did not
    /// sign the list.
    pub(super) fn merge(&self, bytes: &[u8], from: &str, now: Wall) -> Result<bool, CaError> {
        let root = self.root();
        let Ok(list) = Revocations::parse(bytes, &root.params) else { return Ok(false) };
        // Many members may return the same list. Only the first needs a signature check and the
        // write lock.
        if !self.revocations()?.needs(&list, now, root.params.max_clock_skew()) {
            return Ok(true);
        }
        if !list.signed().verify(&RingVerifier, &root.key) {
            return Ok(false);
        }

        let write = self.begin()?;
        self.merge_entries(&write, &list, from, now)?;
        // Store the returned list before signing, so that the new lists get higher sequence
        // numbers.
        write.open_table(LISTS)?.insert((list.sequence(), &list.hash()[..]), bytes)?;
        self.sign_lists(&self.authority(), &write, now)?;
        write.commit()?;
        Ok(true)
    }

    /// Records the revocations and role changes in `list`. An existing entry is never shortened.
    fn merge_entries(
        &self,
        write: &WriteTransaction,
        list: &Revocations,
        from: &str,
        now: Wall,
    ) -> Result<(), CaError> {
        let mut new_revisions = BTreeMap::new();
        for RevocationEntry { id, until } in list.entries() {
            let change = RoleChange::from_key(&id);
            let (suffix, detail) = match change {
                Some(change) => (change.member, "a role change".to_owned()),
                None => (id.suffix(), format!("{id} is revoked")),
            };

            let stored = write
                .open_table(REVOKED)?
                .get(&id.0[..])?
                .map(|row| RevocationRecord::decode(row.value()));
            let mut row = match stored.transpose()? {
                Some(row) => row,
                None => {
                    log(write, now, "recover", &detail, from)?;
                    // Entries are sorted, so each member's highest revision comes last.
                    new_revisions.extend(change.map(|change| (change.member, change.revision)));
                    RevocationRecord {
                        at_ms: now.as_unix_millis(),
                        until_ms: 0,
                        reason: String::new(),
                    }
                }
            };

            // The restored CA may have renewed a certificate since, and the entry must outlast it.
            row.until_ms = row.until_ms.max(until.as_unix_millis());
            for (_, issued) in index::certificates(write, Key::Member(suffix))? {
                let renewable_until = issued.not_after()? + self.grace(&issued.grant)?;
                row.until_ms = row.until_ms.max(renewable_until.as_unix_millis());
            }
            insert(write, &id, &row)?;
        }

        // A recovered change of roles may have a higher revision than the operator's changes since
        // the restore.
        for (member, revision) in new_revisions {
            ifrit_core::mark!(CaRolesReturned);
            self.reassert_roles(write, &member, revision, now)?;
        }
        Ok(())
    }

    /// Returns the revocation lists that the CA currently distributes.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the database cannot be read.
    pub fn revocations(&self) -> Result<RevocationSet, CaError> {
        match self.read()?.open_table(LISTS) {
            Ok(table) => self.load_lists(&table),
            Err(redb::TableError::TableDoesNotExist(_)) => Ok(RevocationSet::default()),
            Err(error) => Err(error.into()),
        }
    }

    fn load_lists(
        &self,
        table: &impl ReadableTable<(u64, &'static [u8]), &'static [u8]>,
    ) -> Result<RevocationSet, CaError> {
        let params = self.root().params;
        let mut set = RevocationSet::default();
        for entry in table.iter()? {
            let list = Revocations::parse(entry?.1.value(), &params);
            let list = list.map_err(|_| CaError::damaged("lists"))?;
            // Redundant lists were dropped before the set was saved. At time 0, no entry has ended.
            set.insert(Arc::new(list), Wall::UNIX_EPOCH, params.max_clock_skew());
        }
        Ok(set)
    }

    /// Looks up a member by its full ID, its attested name, or an ID prefix (at least four
    /// characters, with or without `m-`).
    ///
    /// # Errors
    /// Returns [`NotFound`](crate::CaErrorKind::NotFound) if no member matches, or
    /// [`Invalid`](crate::CaErrorKind::Invalid) if more than one does.
    pub fn find(&self, text: &str, now: Wall) -> Result<MemberId, CaError> {
        if let Ok(id) = text.parse() {
            return Ok(id);
        }

        let lower = text.to_ascii_lowercase();
        let prefix = lower.strip_prefix("m-").unwrap_or(&lower);
        let read = self.read()?;
        let issued = read.open_table(ISSUED)?;

        let mut found = BTreeSet::new();
        let mut last_named = None;
        for entry in issued.iter()? {
            let row = CertificateRecord::decode(entry?.1.value())?;
            let id = row.id()?;
            if prefix.len() >= PREFIX_MIN && id.base32().starts_with(prefix) {
                found.insert(id);
            }
            if row.grant.name.is_some_and(|name| name.eq_ignore_ascii_case(text)) {
                last_named = Some(id);
            }
        }

        // A former holder of the name matches only if the name is free.
        let rows = self.named_records()?.remove(&lower).unwrap_or_default();
        let holders = self.holders(&rows, now)?;
        if holders.is_empty() {
            found.extend(last_named);
        } else {
            found.extend(holders);
        }

        if found.len() > 1 {
            return Err(CaError(Reason::Ambiguous(text.to_owned())));
        }
        found.pop_first().ok_or_else(|| CaError(Reason::NoMember(text.to_owned())))
    }

    /// Returns each name in lower case, with the latest record of every member that has had it.
    /// Reads all certificates.
    pub(super) fn named_records(
        &self,
    ) -> Result<BTreeMap<String, BTreeMap<MemberId, CertificateRecord>>, CaError> {
        let mut named = BTreeMap::<_, BTreeMap<_, _>>::new();
        for entry in self.read()?.open_table(ISSUED)?.iter()? {
            let row = CertificateRecord::decode(entry?.1.value())?;
            if let Some(name) = &row.grant.name {
                named.entry(name.to_ascii_lowercase()).or_default().insert(row.id()?, row);
            }
        }
        Ok(named)
    }

    /// Returns those members among the records of one name that still hold it: they have not been
    /// revoked, and can renew their certificates.
    ///
    /// A name has several holders only if the CA granted it while a restore had lost the first
    /// holder, or while a clock that was ahead made that holder seem expired.
    pub(super) fn holders(
        &self,
        rows: &BTreeMap<MemberId, CertificateRecord>,
        now: Wall,
    ) -> Result<Vec<MemberId>, CaError> {
        let mut holders = Vec::new();
        for (id, row) in rows {
            if self.is_renewable(row.not_after()?, &row.grant, now)? && !self.was_revoked(id)? {
                holders.push(*id);
            }
        }
        Ok(holders)
    }

    /// Returns the time until which a member could use or renew a certificate, assuming that it has
    /// just been renewed. Returns `None` if the member is unknown.
    pub(super) fn usable_until(
        &self,
        write: &WriteTransaction,
        id: &MemberId,
        now: Wall,
    ) -> Result<Option<Wall>, CaError> {
        let mut until = None;
        for (_, row) in index::certificates_of(write, id)? {
            until = until.max(Some(self.end_of(&row, true, now)?));
        }
        Ok(until)
    }

    /// Returns the time until which the revocation lists must keep an entry against the holder of a
    /// certificate.
    fn end_of(
        &self,
        row: &CertificateRecord,
        is_by_operator: bool,
        now: Wall,
    ) -> Result<Wall, CaError> {
        // The operator's entries last for at least the default lifetime, because the configured one
        // may be outdated after a restore. Ephemeral members are exempt, unless they are workloads,
        // which need no certificate to enrol again.
        let is_lasting = is_by_operator && (row.grant.scope.is_some() || !row.grant.ephemeral);
        let lifetime_min = if is_lasting { MEMBER_VALIDITY } else { Duration::ZERO };
        let lifetime = self.lifetime(&row.grant)?.max(lifetime_min);

        let lost_until = if is_lasting { self.lost_until()? } else { Wall::UNIX_EPOCH };
        Ok(row.not_after()?.max(now + lifetime).max(lost_until) + self.grace(&row.grant)?)
    }

    /// Signs and stores a new revocation list, or several if the entries do not fit. Full lists are
    /// kept, so that members need not fetch them again, unless `authority` has a new key. After a
    /// change of the root, the lists also contain that root.
    pub(super) fn sign_lists(
        &self,
        authority: &Authority,
        write: &WriteTransaction,
        now: Wall,
    ) -> Result<RevocationSet, CaError> {
        let root = authority.root();
        let skew = root.params.max_clock_skew();
        let mut table = write.open_table(LISTS)?;
        let mut set = self.load_lists(&table)?;

        // Using the time keeps sequence numbers increasing across a restore.
        let first_sequence = now.as_unix_millis().max(set.sequence().saturating_add(1));
        // After a rotation, every entry must be signed with the new key, including those in full
        // lists.
        if root.key != self.root().key {
            set = RevocationSet::default();
        }
        let entries = entries_to_sign(write, &set, skew, now)?;
        write.open_table(META)?.insert(SIGNED_AT, &now.as_unix_millis().to_be_bytes()[..])?;

        // The lists carry the new root to the members. A member that was offline for the whole
        // overlap of a rotation needs it too, or it would blame the peer that sends the list for an
        // invalid signature.
        let is_rotated = root.former().is_some();
        let is_reissued = write.open_table(META)?.get(REISSUED)?.is_some();
        let succession = if is_rotated || is_reissued { root.bundle() } else { Vec::new() };

        // Without entries, one empty list is signed, which can still announce the root.
        let pages = entries.chunks(REVOKED_MAX).chain(entries.is_empty().then_some(&[][..]));
        for (sequence, page) in (first_sequence..).zip(pages) {
            let fields = RevocationFields {
                sequence,
                entries: page.to_vec(),
                succession: succession.clone(),
            };
            let list = fields.sign(&root.params, &mut authority.key().clone());
            let list = list.ok_or_else(|| CaError::damaged("root"))?;
            set.insert(Arc::new(list), now, skew);
        }

        // The set has dropped the lists that the new ones make redundant.
        table.retain(|(_, hash), _| set.lists().any(|list| list.hash() == hash))?;
        for list in set.lists().filter(|list| list.sequence() >= first_sequence) {
            table.insert((list.sequence(), &list.hash()[..]), list.signed().bytes())?;
        }
        Ok(set)
    }

    /// Returns `true` if the member was ever revoked.
    pub(super) fn was_revoked(&self, id: &MemberId) -> Result<bool, CaError> {
        match self.read()?.open_table(REVOKED) {
            Ok(table) => Ok(table.get(&id.0[..])?.is_some()),
            Err(redb::TableError::TableDoesNotExist(_)) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}

/// Returns the entries that have not ended, except those that a full list in `set` covers.
fn entries_to_sign(
    write: &WriteTransaction,
    set: &RevocationSet,
    skew: Duration,
    now: Wall,
) -> Result<Vec<RevocationEntry>, CaError> {
    let full: Vec<_> = set.lists().filter(|list| list.entries().len() == REVOKED_MAX).collect();

    // Keep an entry until it has ended for every member. A member's clock may be behind by the max
    // clock skew, and the member accepts a certificate for one more skew after its expiry.
    let from = Wall::from_unix(now.since(Wall::UNIX_EPOCH + skew * 2));

    let (revoked, mut entries) = (write.open_table(REVOKED)?, Vec::new());
    for id in index::revoked_until(write, from)? {
        let Some(row) = revoked.get(&id.0[..])? else { continue };
        let until = Wall::from_unix_millis(RevocationRecord::decode(row.value())?.until_ms);

        if until >= from && full.iter().all(|list| list.until(&id) < Some(until)) {
            entries.push(RevocationEntry { id, until });
        }
    }
    Ok(entries)
}

/// Records a revocation. The caller must sign the lists.
fn record_revocation(
    write: &WriteTransaction,
    id: &MemberId,
    until: Wall,
    reason: &str,
    from: &str,
    now: Wall,
) -> Result<(), CaError> {
    let reason: String = reason.chars().filter(|c| !c.is_control()).take(REASON_MAX).collect();
    let suffix = if reason.is_empty() { String::new() } else { format!(": {reason}") };

    insert(
        write,
        id,
        &RevocationRecord { at_ms: now.as_unix_millis(), until_ms: until.as_unix_millis(), reason },
    )?;
    log(write, now, "revoke", &format!("{id}{suffix}"), from)?;
    Ok(())
}

pub(super) fn is_revoked(write: &WriteTransaction, id: &MemberId) -> Result<bool, CaError> {
    Ok(write.open_table(REVOKED)?.get(&id.0[..])?.is_some())
}

/// Stores an entry for the revocation lists, and stops handing out `id` as a contact.
pub(super) fn insert(
    write: &WriteTransaction,
    id: &MemberId,
    row: &RevocationRecord,
) -> Result<(), CaError> {
    write.open_table(REVOKED)?.insert(&id.0[..], &row.encode()[..])?;
    index::add_revocation(write, &id.0, row)?;
    write.open_table(REVOKED_TAGS)?.insert(&id.0[16..], ())?;
    write.open_table(CHECK_INS)?.remove(&id.0[..])?;
    Ok(())
}

/// Returns the matching certificates with their serial numbers, oldest first. Scans all of them,
/// which only an operator's command may do.
fn records(
    write: &WriteTransaction,
    is_match: impl Fn(&CertificateRecord) -> bool,
) -> Result<Vec<(u64, CertificateRecord)>, CaError> {
    let mut found = Vec::new();
    for entry in write.open_table(ISSUED)?.iter()? {
        let (serial, row) = entry?;
        let row = CertificateRecord::decode(row.value())?;
        if is_match(&row) {
            found.push((serial.value(), row));
        }
    }
    Ok(found)
}

/// Removes the withdrawn roles from a grant. Returns the member's last revision.
pub(super) fn remove_withdrawn(
    revoked: &impl ReadableTable<&'static [u8], &'static [u8]>,
    id: &MemberId,
    grant: &mut Grant,
) -> Result<u64, CaError> {
    let keys = RoleChange::keys(id);
    let mut last_revision = grant.revision;
    for entry in revoked.range(&keys.start().0[..]..=&keys.end().0[..])? {
        let key = entry?.0.value().try_into().ok().map(MemberId);
        let change = key
            .as_ref()
            .and_then(RoleChange::from_key)
            .ok_or_else(|| CaError::damaged(RevocationRecord::NAME))?;

        change.apply(grant);
        last_revision = last_revision.max(change.revision);
    }
    Ok(last_revision)
}

/// PEM label of a revocation list.
const LABEL: &str = "IFRIT REVOCATIONS";

/// Encodes a revocation list as PEM with the label `IFRIT REVOCATIONS`.
pub fn list_to_pem(list: &Revocations) -> String {
    pem(LABEL, list.signed().bytes())
}

/// Extracts the signed revocation lists from PEM without verifying them. Returns `None` if `text`
/// contains no list, or a damaged one.
pub fn lists_from_pem(text: &str) -> Option<Vec<Vec<u8>>> {
    let sections = ::pem::parse_many(text).ok()?.into_iter();
    let lists =
        Vec::from_iter(sections.filter(|it| it.tag() == LABEL).map(::pem::Pem::into_contents));
    (!lists.is_empty()).then_some(lists)
}

#[expect(clippy::disallowed_methods, reason = "these tests run on the real host")]
#[cfg(test)]
mod tests {
    use super::*;
    use ifrit_core::{
        ClusterId,
        params::{ClusterParams, ClusterSpec},
    };
    use ifrit_node::pki::generate_key;

    #[test]
    fn pem_round_trip_ignores_surrounding_text() {
        let cluster = ClusterParams::new(ClusterId([3; 32]), &ClusterSpec::default())
            .expect("default parameters are valid");
        let entries = (0..9)
            .map(|n| RevocationEntry { id: MemberId([n; 32]), until: Wall::from_unix_millis(7) })
            .collect();
        let list = RevocationFields { sequence: 5, entries, succession: vec![] }
            .sign(&cluster, &mut generate_key())
            .expect("list is within the size limit");
        let text =
            format!("revoked on Monday\r\n{}\nthanks", list_to_pem(&list).replace('\n', "\r\n"));
        assert_eq!(lists_from_pem(&text.repeat(2)), Some(vec![list.signed().bytes().to_vec(); 2]));
        assert_eq!(lists_from_pem(&text.replace("REVOCATIONS", "CERTIFICATE")), None);
        assert_eq!(
            lists_from_pem("-----BEGIN IFRIT REVOCATIONS-----\n!\n-----END IFRIT REVOCATIONS-----"),
            None
        );
    }
}
