//! Admits workloads: loads their history, applies the [`policy`], and stores the outcome.

use super::{
    bindings::{bind, binding, record_rule, tag},
    caller::Holder,
    database::Ca,
    error::{CaError, Refusal},
    index::{self, Key},
    issue::{Enrolled, Subject, last_issued},
    policy::{self, History, Issued, NameClaim},
    restore::check_settled,
    revoke::REVOKED_TAGS,
    rows::CertificateRecord,
    tokens::{Withheld, Workload},
};
use ifrit_core::{MemberId, Wall, certificate::Grant};
use ifrit_node::{Contact, internals::FIRST_CHECK_IN_DELAY_MAX};
use redb::{ReadableTable, WriteTransaction};
use std::collections::BTreeSet;

impl Ca {
    /// Enrols a workload, or renews its certificate.
    pub(super) fn admit_workload(
        &self,
        workload: &Workload,
        holder: &Holder,
        addr: Option<Contact>,
        from: &str,
        now: Wall,
    ) -> Result<Enrolled, Refusal> {
        let write = self.begin()?;
        let key = &holder.key;
        let last = last_issued(&write, key)?;
        let history = load_history(&write, workload, holder, last.as_ref())?;

        let id = match policy::identity(&history, workload, key)? {
            Some(id) => id,
            None => self.new_id(&write, workload)?,
        };
        bind(&write, &id, key, workload.issued)?;
        record_rule(&write, workload)?;

        let contacts = self.contacts(&write, Some(&id), addr.as_ref())?;
        if let Some(last) = &last
            && self.is_recent(last, holder.previous.as_ref(), now)?
        {
            // Commit even without a new certificate, to store the time of the token.
            write.commit().map_err(CaError::from)?;
            return Ok(Enrolled { certificate: last.der()?, contacts, is_duplicate: true });
        }

        let grant = policy::grant(&history, workload);
        let claim = policy::name_claim(&history, workload, &grant, now);
        match claim {
            NameClaim::Replaces(issued) => {
                self.supersede(&write, &id, &grant, Some(issued), now)?
            }
            NameClaim::Reclaims => self.supersede(&write, &id, &grant, None, now)?,
            NameClaim::Held | NameClaim::MustBeFree => {}
        }
        if claim != NameClaim::Held {
            self.check_name(&write, &grant, id, now)?;
        }

        let withheld = workload.withheld.as_ref().filter(|_| grant.name.is_none());
        let member = Subject {
            id,
            key,
            invite: Some(workload.rule.clone()),
            grant,
            presented: holder.previous.as_ref(),
        };
        let action = if last.is_some() { "renew" } else { "enrol" };
        let certificate = self.issue_in(&write, member, (action, from), now)?;

        // The workload may have presented a certificate that a restore has lost. Its revision of
        // roles could override the operator's changes since the restore, which must then be
        // repeated. A certificate from the former root does not count, because a stolen key could
        // sign any revision.
        let presented = holder.previous.as_ref().filter(|previous| !previous.is_issued_by_former());
        let recorded = history.recorded.as_ref().map(|issued| issued.grant.revision);
        if let Some(revision) =
            presented.map(|previous| previous.grant().revision).filter(|it| Some(*it) > recorded)
            && self.reassert_roles(&write, &id.suffix(), revision, now)?
        {
            self.sign_lists(&self.authority(), &write, now)?;
        }

        if let Some(addr) = addr {
            self.record_check_in(&write, &id, addr, FIRST_CHECK_IN_DELAY_MAX, now)?;
        }
        write.commit().map_err(CaError::from)?;

        if let Some(Withheld { name, owner, .. }) = withheld {
            tracing::warn!(
                member = %id,
                "not granting the name {name} under {}, because the namespace {owner} can have it too: \
                 end each rule's `name` with its namespace",
                workload.rule
            );
        }
        Ok(Enrolled { certificate, contacts, is_duplicate: false })
    }

    /// Generates an ID that ends in the workload's tag. Fails shortly after a restore, because the
    /// workload may have an identity or a revocation that the database lacks.
    fn new_id(&self, write: &WriteTransaction, workload: &Workload) -> Result<MemberId, CaError> {
        check_settled(write)?;

        let mut id = self.random_id();
        id.0[16..].copy_from_slice(&workload.tag);
        Ok(id)
    }

    /// Revokes other workloads that hold the grant's name.
    ///
    /// There are two cases:
    ///
    /// * For a new workload, `issued` is the time of its token. The workload supersedes the holders
    ///   in its own scope whose tokens are older.
    /// * For a member that a restored CA has recovered, `issued` is `None`. The member supersedes
    ///   the holders in all other scopes, which can have taken the name only because of the
    ///   restore.
    pub(super) fn supersede(
        &self,
        write: &WriteTransaction,
        id: &MemberId,
        grant: &Grant,
        issued: Option<Wall>,
        now: Wall,
    ) -> Result<(), CaError> {
        let Some(name) = &grant.name else { return Ok(()) };
        let is_rival =
            |row: &CertificateRecord| (row.grant.scope == grant.scope) == issued.is_some();
        let cutoff = issued.unwrap_or(Wall::from_unix_millis(u64::MAX));

        let mut superseded = BTreeSet::new();
        for (_, row) in index::certificates(write, Key::Name(name))?
            .into_iter()
            .filter(|(_, row)| is_rival(row))
        {
            let rival = row.id()?;
            // Only workloads have a binding, so no other member is ever superseded.
            let is_earlier =
                binding(write, tag(&rival))?.is_some_and(|bound| bound.issued < cutoff);
            if is_earlier && rival != *id && self.is_renewable(row.not_after()?, &row.grant, now)? {
                superseded.insert(rival);
            }
        }

        if !superseded.is_empty() {
            self.revoke_all(write, &superseded, "superseded", &id.to_string(), now)?;
        }
        Ok(())
    }
}

fn load_history(
    write: &WriteTransaction,
    workload: &Workload,
    holder: &Holder,
    last: Option<&CertificateRecord>,
) -> Result<History, CaError> {
    let recorded = last.map(load_issued).transpose()?;
    let presented = holder.previous.as_ref().map(|certificate| Issued {
        id: certificate.id,
        grant: certificate.grant(),
        not_after: certificate.not_after,
        rule: None,
    });

    Ok(History {
        recorded,
        presented,
        bound: binding(write, &workload.tag)?.map(|bound| (bound.id, bound.key)),
        is_revoked: is_tag_revoked(write, &workload.tag)?,
    })
}

/// Converts the record of a workload's certificate for the [`policy`].
fn load_issued(row: &CertificateRecord) -> Result<Issued, CaError> {
    Ok(Issued {
        id: row.id()?,
        grant: row.grant.clone(),
        not_after: row.not_after()?,
        rule: row.invite.clone(),
    })
}

fn is_tag_revoked(write: &WriteTransaction, tag: &[u8]) -> Result<bool, CaError> {
    Ok(write.open_table(REVOKED_TAGS)?.get(tag)?.is_some())
}
