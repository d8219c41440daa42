//! Changes to a member's roles. Revocation lists announce them (R14).

use super::{
    database::{Ca, ISSUED, OPERATOR, REVOKED, log},
    error::CaError,
    revoke::{insert, is_revoked, records, remove_withdrawn},
    rows::{RevocationRecord, Row},
};
use ifrit_core::{MemberId, Wall, certificate::Grant, records::RoleChange};

impl Ca {
    /// Grants and withdraws roles, and returns the resulting grant. A withdrawal applies wherever the
    /// [revocation lists](Ca::revocations) arrive. They also make the member fetch a certificate with
    /// its new roles.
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
            return Err(CaError::RevokedKey);
        }

        let last = records(&write, |row| row.is_of(id))?.pop();
        let until = self.usable_until(&write, id, now)?;
        let (Some((serial, mut row)), Some(until)) = (last, until) else {
            return Err(CaError::NoMember(id.to_string()));
        };
        let grant = &mut row.grant;

        let revoked = write.open_table(REVOKED)?;
        let last_revision = remove_withdrawn(&revoked, id, grant)?;
        // Using the time keeps revisions increasing across a restore.
        grant.revision = now.0.max(last_revision + 1);
        let mut never_withdrawn = add.iter().fold(Grant::default(), Grant::with_role);
        remove_withdrawn(&revoked, id, &mut never_withdrawn)?;
        drop(revoked);

        // A withdrawn role is valid again only if it is marked as regranted (R14). All roles added
        // to a workload are marked, because its other roles come from its rule, which may change.
        let regranted =
            add.iter().filter(|role| grant.scope.is_some() || !never_withdrawn.has_role(role));
        grant.regranted.extend(regranted.map(|role| (role.clone(), grant.revision)));
        grant.roles.extend(add.iter().cloned());
        if add.is_empty() && remove.is_empty() {
            return Ok(row.grant);
        }

        // Encoding validates the roles.
        remove.iter().fold(Grant::default(), Grant::with_role).encode().map_err(CaError::Grant)?;

        // A role that the database lacks is withdrawn too: it may have been granted after a backup.
        // A change that only adds roles withdraws the empty role, so that the lists announce it.
        let placeholder = remove.is_empty().then_some("");
        for role in remove.iter().map(String::as_str).chain(placeholder) {
            let change = RoleChange::new(id, grant.revision, role);
            change.apply(grant);
            let entry = RevocationRecord { at_ms: now.0, until_ms: until.0, reason: String::new() };
            insert(&write, &change.key(), &entry)?;
        }
        grant.encode().map_err(CaError::Grant)?;

        log(&write, now, "roles", &format!("{id} gains {add:?} and loses {remove:?}"), OPERATOR)?;
        write.open_table(ISSUED)?.insert(serial, &row.encode()[..])?;
        self.sign_lists(&self.authority(), &write, now)?;
        write.commit()?;
        Ok(row.grant)
    }
}
