//! Admits workloads: loads their history, applies the [`policy`], and stores the outcome.

use super::{
    caller::Holder,
    check_ins::record_check_in,
    database::Ca,
    error::{CaError, Refusal},
    issue::{Enrolled, Subject, last_issued},
    policy::{self, History, Issued, NameClaim},
    revoke::{REVOKED_TAGS, records},
    rows::CertificateRecord,
    tokens::{Withheld, Workload},
};
use ifrit_core::{MemberId, Wall, certificate::Grant, crypto::PublicKey};
use ifrit_node::{Contact, internals::FIRST_CHECK_IN_DELAY_MAX, pki::random};
use redb::{ReadableTable, TableDefinition, WriteTransaction};
use std::collections::BTreeSet;

/// Tag → id, key, and the time of the latest token. Entries outlive ephemeral certificates, or a workload
/// could wait for other ring positions.
const WORKLOADS: TableDefinition<'_, &[u8], Binding> = TableDefinition::new("workloads");

/// Scope → the rule that has it. A certificate shows only its scope, and may outlive its record.
const RULES: TableDefinition<'_, u64, &str> = TableDefinition::new("rules");

type Binding = ([u8; 32], [u8; 65], u64);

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
        let (write, key) = (self.begin()?, &holder.key);
        let last = last_issued(&write, key)?;
        let history = load_history(&write, workload, holder, last.as_ref())?;

        // Version 0.2.0 recorded revoked rules here. An upgrade must not reopen them.
        if self.meta(&workload.rule)?.is_some() {
            return Err(Refusal::RevokedRule(workload.rule.clone()));
        }

        let id = match policy::identity(&history, workload, key)? {
            Some(id) => id,
            None => self.new_id(&write, workload, now)?,
        };
        bind(&write, &id, key, workload.issued)?;
        record_rule(&write, workload)?;

        let contacts = self.contacts(&write, Some(&id), addr.as_ref(), now)?;
        if let Some(last) = &last
            && self.is_recent(last, now)?
        {
            write.commit().map_err(CaError::from)?; // the time of the token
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
        let member = Subject { id, key, invite: Some(workload.rule.clone()), grant };
        let action = if last.is_some() { "renew" } else { "enrol" };
        let certificate = self.issue_in(&write, member, (action, from), now)?;
        if let Some(addr) = addr {
            record_check_in(&write, &id, addr, FIRST_CHECK_IN_DELAY_MAX, now)?;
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

    fn new_id(
        &self,
        write: &WriteTransaction,
        workload: &Workload,
        now: Wall,
    ) -> Result<MemberId, CaError> {
        self.check_settled(write, now)?;

        let mut id = MemberId(random());
        id.0[16..].copy_from_slice(&workload.tag);
        Ok(id)
    }

    /// Revokes other workloads that hold the grant's name. Given the time of a new workload's token, these are the
    /// earlier ones of its scope. For a member that a restored CA has recovered, they are those of all other scopes.
    pub(super) fn supersede(
        &self,
        write: &WriteTransaction,
        id: &MemberId,
        grant: &Grant,
        issued: Option<Wall>,
        now: Wall,
    ) -> Result<(), CaError> {
        let is_holder = |row: &CertificateRecord| {
            let names = row.grant.name.as_ref().zip(grant.name.as_ref());
            names.is_some_and(|(a, b)| a.eq_ignore_ascii_case(b))
                && (row.grant.scope == grant.scope) == issued.is_some()
        };
        let (mut earlier, issued) = (BTreeSet::new(), issued.unwrap_or(Wall(u64::MAX)));
        for (_, row) in records(write, is_holder)? {
            let holder = row.id()?;
            let is_earlier = binding(write, tag(&holder))?.is_some_and(|(.., at)| at < issued.0);
            if is_earlier
                && holder != *id
                && self.is_renewable(row.not_after()?, &row.grant, now)?
            {
                earlier.insert(holder);
            }
        }
        if !earlier.is_empty() {
            self.revoke_all(write, &earlier, ("superseded", &id.to_string()), now)?;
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
    let recorded = last.map(|row| {
        let (id, not_after) = (row.id()?, row.not_after()?);
        let mut grant = row.grant.clone();
        if !row.marks_added_roles && grant.revision > 0 {
            let added = grant.roles.difference(&workload.grant.roles);
            grant.regranted.extend(added.map(|role| (role.clone(), row.grant.revision)));
        }
        Ok::<_, CaError>(Issued { id, grant, not_after, rule: row.invite.clone() })
    });

    let presented = holder.previous.as_ref().map(|certificate| Issued {
        id: certificate.id,
        grant: certificate.grant(),
        not_after: certificate.not_after,
        rule: None,
    });

    Ok(History {
        recorded: recorded.transpose()?,
        presented,
        bound: binding(write, &workload.tag)?.map(|(id, key, _)| (MemberId(id), PublicKey(key))),
        is_revoked: is_tag_revoked(write, &workload.tag)?,
    })
}

/// Records a workload's identity and token. Returns `false` if it has another identity.
pub(super) fn bind(
    write: &WriteTransaction,
    id: &MemberId,
    key: &PublicKey,
    issued: Wall,
) -> Result<bool, CaError> {
    let (bound_id, bound_key, at) = binding(write, tag(id))?.unwrap_or((id.0, key.0, 0));
    let is_same = (bound_id, bound_key) == (id.0, key.0);
    if is_same {
        write.open_table(WORKLOADS)?.insert(tag(id), (id.0, key.0, at.max(issued.0)))?;
    }
    Ok(is_same)
}

fn record_rule(write: &WriteTransaction, workload: &Workload) -> Result<(), CaError> {
    if let Some(scope) = workload.grant.scope {
        write.open_table(RULES)?.insert(scope, &*workload.rule)?;
    }
    Ok(())
}

/// Returns the rule that has issued a grant, if any workload of its scope is known to have enrolled.
pub(super) fn rule_of(write: &WriteTransaction, grant: &Grant) -> Result<Option<String>, CaError> {
    let Some(scope) = grant.scope else { return Ok(None) };
    Ok(write.open_table(RULES)?.get(scope)?.map(|rule| rule.value().into()))
}

fn binding(write: &WriteTransaction, tag: &[u8]) -> Result<Option<Binding>, CaError> {
    Ok(write.open_table(WORKLOADS)?.get(tag)?.map(|row| row.value()))
}

fn is_tag_revoked(write: &WriteTransaction, tag: &[u8]) -> Result<bool, CaError> {
    Ok(write.open_table(REVOKED_TAGS)?.get(tag)?.is_some())
}

fn tag(id: &MemberId) -> &[u8] {
    &id.0[16..]
}
