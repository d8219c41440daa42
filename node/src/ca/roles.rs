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
    /// Fails if the member is unknown or revoked, a role is invalid, or the CA has just been restored.
    pub fn change_roles(
        &self,
        id: &MemberId,
        add: &[String],
        remove: &[String],
        now: Wall,
    ) -> Result<Grant, CaError> {
        let write = self.begin()?;
        self.check_settled(&write, now)?;
        if is_revoked(&write, id)? {
            return Err(CaError::RevokedKey);
        }
        let last = records(&write, |row| row.is_of(id))?.pop();
        let ((serial, mut row), until) = last
            .zip(self.usable_until(&write, id, now)?)
            .ok_or_else(|| CaError::NoMember(id.to_string()))?;
        let grant = &mut row.grant;
        // The time makes revisions increase across a restore.
        grant.revision = now.0.max(remove_withdrawn(&write.open_table(REVOKED)?, id, grant)? + 1);
        let added = Vec::from_iter(add.iter().filter(|role| grant.roles.insert((*role).clone())));
        grant.roles.retain(|role| !remove.contains(role));
        grant.encode().map_err(CaError::Grant)?;
        if added.is_empty() && remove.is_empty() {
            return Ok(row.grant);
        }
        // A role that the database lacks is withdrawn too: it may have been granted after a backup.
        for role in added.iter().copied().chain(remove) {
            Grant::default().with_role(role).encode().map_err(CaError::Grant)?;
            let entry = RevocationRecord { at_ms: now.0, until_ms: until.0, reason: String::new() };
            insert(&write, &RoleChange::new(id, grant.revision, role).key(), &entry)?;
        }
        log(&write, now, "roles", &format!("{id} gains {added:?} and loses {remove:?}"), OPERATOR)?;
        write.open_table(ISSUED)?.insert(serial, &row.encode()[..])?;
        self.sign_lists(&self.authority(), &write, now)?;
        write.commit()?;
        Ok(row.grant)
    }
}
