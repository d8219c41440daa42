//! Changes to a member's roles. Revocation lists announce them (R18).

use super::{
    database::{Ca, ISSUED, OPERATOR, REVOKED, log},
    decisions::{self, RoleDecisions},
    error::{CaError, Reason},
    index,
    restore::is_recovering,
    revoke::{insert, is_revoked, remove_withdrawn},
    rows::{RevocationRecord, Row},
};
use ifrit_core::{MemberId, Wall, certificate::Grant, records::RoleChange};
use redb::WriteTransaction;
use std::collections::BTreeMap;

impl Ca {
    /// Grants and withdraws roles, and returns the resulting grant.
    ///
    /// The [revocation lists](Ca::revocations) announce the change. A withdrawal takes effect at
    /// each member that receives the lists. The lists also make the affected member fetch a
    /// certificate with its new roles.
    ///
    /// # Errors
    /// Fails if the member is unknown or revoked, or a role is invalid.
    pub fn change_roles(
        &self,
        id: &MemberId,
        add: &[String],
        remove: &[String],
        now: Wall,
    ) -> Result<Grant, CaError> {
        let write = self.begin()?;
        if is_revoked(&write, id)? {
            return Err(CaError(Reason::RevokedKey));
        }

        let grant = self.revise(&write, id, (add, remove), 0, now)?;
        if add.is_empty() && remove.is_empty() {
            return Ok(grant);
        }

        // During a recovery, a lost revision could still override this change, so remember the
        // change. Keep existing decisions up to date even after the recovery, or repeating them
        // would undo this change.
        let earlier = decisions::roles(&write, &id.suffix())?;
        if earlier.is_some() || is_recovering(&write)? {
            let first =
                || RoleDecisions { id: id.0, revision: grant.revision, roles: BTreeMap::new() };
            let mut decided = earlier.unwrap_or_else(first);
            decided.roles.extend(add.iter().map(|role| (role.clone(), true)));
            decided.roles.extend(remove.iter().map(|role| (role.clone(), false)));
            decisions::save_roles(&write, &decided)?;
        }

        log(&write, now, "roles", &format!("{id} gains {add:?} and loses {remove:?}"), OPERATOR)?;
        self.sign_lists(&self.authority(), &write, now)?;
        write.commit()?;
        Ok(grant)
    }

    /// Repeats the operator's [decisions] about a member, if a `revision` that the CA has just
    /// learned of could override them. Returns `true` if it has repeated them, in which case the
    /// caller must sign the lists.
    pub(super) fn reassert_roles(
        &self,
        write: &WriteTransaction,
        member: &[u8; 8],
        revision: u64,
        now: Wall,
    ) -> Result<bool, CaError> {
        // Decisions with a higher revision already take precedence.
        let decided =
            decisions::roles(write, member)?.filter(|decided| decided.revision <= revision);
        let Some(mut decided) = decided else { return Ok(false) };

        let id = MemberId(decided.id);
        let with = |is_held| {
            let roles = decided.roles.iter().filter(|(_, it)| **it == is_held);
            Vec::from_iter(roles.map(|(role, _)| role.clone()))
        };
        let (mut add, remove) = (with(true), with(false));

        let mut result = self.revise(write, &id, (&add, &remove), revision, now);
        if let Err(CaError(Reason::Grant(error))) = &result {
            // The added roles and the recovered roles do not fit into one grant. An error would
            // block the member's renewal, so drop the additions and repeat only the withdrawals.
            let detail = format!("{id} cannot gain {add:?} again: {error}");
            tracing::warn!("{detail}; check its roles with `ifrit ca list`");
            log(write, now, "roles", &detail, OPERATOR)?;

            add.clear();
            decided.roles.retain(|_, is_held| !*is_held);
            result = self.revise(write, &id, (&add, &remove), revision, now);
        }

        decided.revision = match result {
            Ok(grant) => grant.revision,
            // The member was ephemeral, and the CA has forgotten it.
            Err(CaError(Reason::NoMember(_))) => return Ok(false),
            Err(error) => return Err(error),
        };

        ifrit_core::mark!(CaRolesRepeated);
        decisions::save_roles(write, &decided)?;
        let detail = format!(
            "{id} gains {add:?} and loses {remove:?}, above a revision that the backup lacked"
        );
        log(write, now, "roles", &detail, OPERATOR)?;
        Ok(true)
    }

    /// Records a change of roles under a revision that is higher than all known revisions, and
    /// higher than `above`. Records nothing if the roles are invalid.
    fn revise(
        &self,
        write: &WriteTransaction,
        id: &MemberId,
        (add, remove): (&[String], &[String]),
        above: u64,
        now: Wall,
    ) -> Result<Grant, CaError> {
        let last = index::certificates_of(write, id)?.pop();
        let until = self.usable_until(write, id, now)?;
        let (Some((serial, mut row)), Some(until)) = (last, until) else {
            return Err(CaError(Reason::NoMember(id.to_string())));
        };
        let grant = &mut row.grant;

        let revoked = write.open_table(REVOKED)?;
        let last_revision = remove_withdrawn(&revoked, id, grant)?;
        // Using the time keeps revisions increasing across a restore, unless the clock is wrong.
        grant.revision = now.as_unix_millis().max(last_revision.max(above).saturating_add(1));
        // Applying all withdrawals to the added roles leaves those that were never withdrawn.
        let mut never_withdrawn = add.iter().fold(Grant::default(), Grant::with_role);
        remove_withdrawn(&revoked, id, &mut never_withdrawn)?;
        drop(revoked);

        // A withdrawn role is valid again only if it is marked as regranted (R18). In two cases,
        // every added role is marked:
        //
        // * For a workload, the mark tells the operator's roles from those of the trust rule, which
        //   may change.
        // * After a restore, the database may have lost the role's withdrawal.
        let marks_all = grant.scope.is_some() || above > 0 || is_recovering(write)?;
        let regranted = add.iter().filter(|role| marks_all || !never_withdrawn.has_role(role));
        grant.regranted.extend(regranted.map(|role| (role.clone(), grant.revision)));
        grant.roles.extend(add.iter().cloned());
        if add.is_empty() && remove.is_empty() {
            return Ok(row.grant);
        }

        // Encoding validates the roles.
        remove.iter().fold(Grant::default(), Grant::with_role).encode().map_err(CaError::grant)?;

        // Withdraw a role even if the database does not have it, because it may have been granted
        // after the backup.
        //
        // The lists can only express withdrawals. A change that only adds roles therefore withdraws
        // the empty role, which makes the member renew its certificate.
        let placeholder = remove.is_empty().then_some("");
        let roles = remove.iter().map(String::as_str).chain(placeholder);
        let changes = Vec::from_iter(roles.map(|role| RoleChange::new(id, grant.revision, role)));
        changes.iter().for_each(|change| change.apply(grant));
        grant.encode().map_err(CaError::grant)?;

        // Like a revocation, each entry must outlast every certificate that may contain the role.
        for change in changes {
            let entry = RevocationRecord {
                at_ms: now.as_unix_millis(),
                until_ms: until.as_unix_millis(),
                reason: String::new(),
            };
            insert(write, &change.key(), &entry)?;
        }
        write.open_table(ISSUED)?.insert(serial, &row.encode()[..])?;
        Ok(row.grant)
    }
}
