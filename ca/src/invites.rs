//! Invite management. The CA stores only the hashes of invite secrets.

use super::{
    INVITE_RETENTION, INVITES_MAX,
    database::{Ca, INVITES, ISSUED, OPERATOR, log},
    error::{CaError, Reason, Refusal},
    index::{self, Key},
    restore::check_settled,
    revoke::is_revoked,
    rows::{CertificateRecord, InviteRecord, Row},
};
use ifrit_core::{
    MemberId, Wall,
    certificate::Grant,
    crypto::{Hash, hash},
    params::Params,
};
use ifrit_node::{
    Contact,
    internals::{INVITE_MEMBERS_MAX, SECRET_LEN, base32},
    pki::Invite,
};
use redb::{ReadableTable, ReadableTableMetadata, WriteTransaction};
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, time::Duration};

const HASH_SECRET: &[u8] = b"ifrit invite secret 1";

/// An invite without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct InviteRow {
    /// ID of the invite, used in the audit log and by [`Ca::uninvite`]. See [`invite_id`].
    pub id: String,
    /// Current state of the invite.
    pub state: InviteState,
    /// Total number of uses allowed.
    pub uses: u32,
    /// Number of uses remaining.
    pub left: u32,
    /// Creation time, in milliseconds since the Unix epoch.
    pub created_ms: u64,
    /// Expiry time, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
    /// What the invite grants.
    #[serde(flatten)]
    pub grant: Grant,
}

/// State of an invite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum InviteState {
    /// The invite can be used.
    Open,
    /// The invite has no uses left.
    UsedUp,
    /// The invite has expired.
    Expired,
    /// The invite was withdrawn by the operator.
    Withdrawn,
}

/// Returns the human-readable ID of an invite. It consists of 40 bits of the secret's hash and does
/// not reveal the secret.
pub fn invite_id(invite: &Invite) -> String {
    id_from_hash(&secret_hash(&invite.secret))
}

impl Ca {
    /// Creates an invite for up to `uses` members that is valid until `now + expires`. It includes
    /// the addresses of recently active members, up to the number of contacts that confirm a join
    /// (R9).
    ///
    /// # Errors
    /// Returns [`NotYet`](crate::CaErrorKind::NotYet) or a database error. The database is left
    /// unchanged.
    pub fn invite(
        &self,
        ca: &str,
        uses: u32,
        expires: Duration,
        now: Wall,
    ) -> Result<Invite, CaError> {
        self.invite_with(ca, uses, expires, &Grant::default(), now)
    }

    /// Like [`Ca::invite`], but the certificates attest a name and roles, or are ephemeral.
    ///
    /// # Errors
    /// Also fails if the grant is invalid, or has a name that is in use or would be shared.
    pub fn invite_with(
        &self,
        ca: &str,
        uses: u32,
        expires: Duration,
        grant: &Grant,
        now: Wall,
    ) -> Result<Invite, CaError> {
        if grant.name.is_some() && uses > 1 {
            return Err(CaError(Reason::SharedName));
        }

        let secret = self.host.random();
        let invite_hash = secret_hash(&secret);

        let write = self.begin()?;
        // Just after a restore, the name may belong to a member that the database lacks.
        if grant.name.is_some() {
            check_settled(&write)?;
        }

        // Pruning normally waits until the wall clock has proved steady. That never happens in a CA
        // that runs only briefly, so a full table is pruned by the current time.
        let is_full = write.open_table(INVITES)?.len()? >= INVITES_MAX;
        if let Some(until) = if is_full { Some(now) } else { self.checked_time() } {
            prune_invites(&write, until)?;
        }
        self.check_grant(&write, grant, None, now)?;

        let record = InviteRecord {
            uses,
            left: uses,
            expires_ms: (now + expires).as_unix_millis(),
            created_ms: now.as_unix_millis(),
            withdrawn: false,
            grant: grant.clone(),
        };
        {
            let mut invites = write.open_table(INVITES)?;
            if invites.len()? >= INVITES_MAX {
                return Err(CaError(Reason::TooManyInvites));
            }
            invites.insert(&invite_hash[..], &record.encode()[..])?;
        }
        index::add_invite(&write, &invite_hash, &record)?;

        let detail = format!("{} for {uses} members", id_from_hash(&invite_hash));
        log(&write, now, "invite", &detail, OPERATOR)?;
        let mut contacts = self.contacts(&write, None, None)?.addrs;
        write.commit()?;

        contacts.truncate(Params::derive(&self.root().params).contacts);
        let members = member_addrs(&contacts);
        let root = self.root();
        Ok(Invite {
            ca: ca.into(),
            cluster: root.params.id.prefix(),
            fingerprint: root.fingerprint,
            secret,
            members,
        })
    }

    /// Withdraws an invite. Members that have already enrolled with it are unaffected. This
    /// operation is idempotent.
    ///
    /// # Errors
    /// Returns [`NotFound`](crate::CaErrorKind::NotFound) if no invite has this ID. The database is
    /// left unchanged.
    pub fn uninvite(&self, id: &str, now: Wall) -> Result<InviteRow, CaError> {
        let write = self.begin()?;
        let row = {
            let mut invites = write.open_table(INVITES)?;
            let invite_hash =
                find(&invites, id)?.ok_or_else(|| CaError(Reason::NoInvite(id.to_owned())))?;
            let stored =
                invites.get(&invite_hash[..])?.map(|stored| InviteRecord::decode(stored.value()));
            let mut stored = stored.transpose()?.ok_or_else(|| CaError::damaged("invites"))?;

            stored.withdrawn = true;
            invites.insert(&invite_hash[..], &stored.encode()[..])?;
            row(&invite_hash, &stored, now)
        };

        log(&write, now, "uninvite", &format!("{} with {} uses left", row.id, row.left), OPERATOR)?;
        write.commit()?;
        Ok(row)
    }

    /// Returns up to `count` invites in no particular order, skipping the first `skip`.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the database cannot be read.
    pub fn invites(&self, skip: usize, count: usize, now: Wall) -> Result<Vec<InviteRow>, CaError> {
        let table = self.read()?.open_table(INVITES)?;
        let rows = table.iter()?.skip(skip).take(count);
        rows.map(|entry| {
            let (invite_hash, stored) = entry?;
            Ok(row(invite_hash.value(), &InviteRecord::decode(stored.value())?, now))
        })
        .collect()
    }

    /// Returns the invite that a member used most recently, or `None` if the operator enrolled the
    /// member or the invite has been deleted.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the database cannot be read.
    pub fn invite_of(&self, member: &MemberId, now: Wall) -> Result<Option<InviteRow>, CaError> {
        let read = self.read()?;

        let mut id = None;
        for entry in read.open_table(ISSUED)?.iter()? {
            let issued = CertificateRecord::decode(entry?.1.value())?;
            if issued.id()? == *member {
                id = issued.invite;
            }
        }

        let invites = read.open_table(INVITES)?;
        let Some(id) = id else { return Ok(None) };
        let Some(invite_hash) = find(&invites, &id)? else { return Ok(None) };

        let stored = invites.get(&invite_hash[..])?.ok_or_else(|| CaError::damaged("invites"))?;
        Ok(Some(row(&invite_hash, &InviteRecord::decode(stored.value())?, now)))
    }

    /// Returns the invite with this secret hash. This is a cheap lookup.
    pub(super) fn stored_invite(&self, invite: &Hash) -> Result<Option<InviteRecord>, CaError> {
        let table = self.read()?.open_table(INVITES)?;
        table.get(&invite[..])?.map(|stored| InviteRecord::decode(stored.value())).transpose()
    }

    /// Checks an invite for a key that has already consumed a use. Fails if the invite has expired
    /// or was withdrawn.
    pub(super) fn check_reusable(&self, invite: &Hash, now: Wall) -> Result<(), Refusal> {
        let stored = self.stored_invite(invite)?.ok_or(Refusal::UnknownInvite)?;
        match stored.check(now) {
            Ok(()) | Err(Refusal::UsedUpInvite) => Ok(()),
            Err(refusal) => Err(refusal),
        }
    }

    /// Checks that a grant is valid and that its name is free. A name is taken if an open invite
    /// has it, or if a renewable certificate of anyone but `member` has it.
    pub(super) fn check_grant(
        &self,
        write: &WriteTransaction,
        grant: &Grant,
        member: Option<MemberId>,
        now: Wall,
    ) -> Result<(), CaError> {
        grant.encode().map_err(CaError::grant)?;
        let Some(name) = grant.name.clone() else { return Ok(()) };

        for (hash, stored) in index::invites(write, &name)? {
            if stored.check(now).is_ok() {
                return Err(CaError(Reason::NameOfInvite { name, invite: short_id(&hash) }));
            }
        }

        for (_, issued) in index::certificates(write, Key::Name(&name))? {
            if Some(issued.id()?) != member
                && self.is_renewable(issued.not_after()?, &issued.grant, now)?
                && !is_revoked(write, &issued.id()?)?
            {
                return Err(CaError(Reason::NameOfMember { name, member: issued.id()? }));
            }
        }
        Ok(())
    }
}

/// Returns the addresses for an invite. Every contact's first address precedes any second one, so
/// that no contact displaces another.
fn member_addrs(contacts: &[Contact]) -> Vec<SocketAddr> {
    let mut ranked: Vec<_> =
        contacts.iter().flat_map(|contact| contact.addrs().iter().enumerate()).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.iter().map(|(_, addr)| **addr).take(INVITE_MEMBERS_MAX).collect()
}

fn row(invite_hash: &[u8], stored: &InviteRecord, now: Wall) -> InviteRow {
    let state = match stored {
        InviteRecord { withdrawn: true, .. } => InviteState::Withdrawn,
        InviteRecord { left: 0, .. } => InviteState::UsedUp,
        InviteRecord { expires_ms, .. } if *expires_ms < now.as_unix_millis() => {
            InviteState::Expired
        }
        InviteRecord { .. } => InviteState::Open,
    };

    let InviteRecord { uses, left, created_ms, expires_ms, .. } = *stored;
    InviteRow {
        id: short_id(invite_hash),
        state,
        uses,
        left,
        created_ms,
        expires_ms,
        grant: stored.grant.clone(),
    }
}

/// Returns the secret hash of the invite with this ID.
fn find(
    invites: &impl ReadableTable<&'static [u8], &'static [u8]>,
    id: &str,
) -> Result<Option<Vec<u8>>, CaError> {
    for entry in invites.iter()? {
        let invite_hash = entry?.0;
        if short_id(invite_hash.value()) == id.trim().to_ascii_lowercase() {
            return Ok(Some(invite_hash.value().to_vec()));
        }
    }
    Ok(None)
}

pub(super) fn secret_hash(secret: &[u8; SECRET_LEN]) -> Hash {
    hash(HASH_SECRET, &[secret])
}

pub(super) fn id_from_hash(invite: &Hash) -> String {
    short_id(invite)
}

fn short_id(invite_hash: &[u8]) -> String {
    base32(&invite_hash[..invite_hash.len().min(5)])
}

/// Consumes one use of an invite, if it is valid. Returns what it grants.
pub(super) fn consume_invite(
    write: &WriteTransaction,
    invite: &Hash,
    now: Wall,
) -> Result<Grant, Refusal> {
    let mut invites = write.open_table(INVITES).map_err(CaError::from)?;
    let stored = invites
        .get(&invite[..])
        .map_err(CaError::from)?
        .map(|stored| InviteRecord::decode(stored.value()));
    let mut stored = stored.transpose()?.ok_or(Refusal::UnknownInvite)?;

    stored.check(now)?;
    stored.left -= 1;

    invites.insert(&invite[..], &stored.encode()[..]).map_err(CaError::from)?;
    Ok(stored.grant)
}

fn prune_invites(write: &WriteTransaction, now: Wall) -> Result<(), CaError> {
    let is_stale = |stored: &[u8]| {
        InviteRecord::decode(stored)
            .is_ok_and(|invite| Wall::from_unix_millis(invite.expires_ms) + INVITE_RETENTION < now)
    };
    for entry in write.open_table(INVITES)?.extract_if(.., |_, stored| is_stale(stored))? {
        let (hash, stored) = entry?;
        index::remove_invite(write, hash.value(), &InviteRecord::decode(stored.value())?)?;
    }
    Ok(())
}
