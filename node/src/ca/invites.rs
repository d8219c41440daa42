//! The CA's invites. It stores only hashes of their secrets.

use super::{
    INVITES_MAX,
    database::{Ca, INVITES, ISSUED, OPERATOR, log},
    error::{CaError, Refusal},
    rows::{CertificateRecord, InviteRecord, Row},
};
use crate::pki::{
    identity::fill_random,
    invite::{INVITE_MEMBERS_MAX, Invite, SECRET_LEN, base32},
};
use ifrit_core::{
    MemberId, Wall,
    crypto::{Hash, hash},
    params::Params,
};
use redb::{ReadableDatabase, ReadableTable, ReadableTableMetadata, WriteTransaction};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How long an expired or used invite is remembered, so that the error can give the reason.
pub const INVITE_MEMORY: Duration = Duration::from_secs(7 * 86_400);

const HASH_SECRET: &[u8] = b"ifrit invite secret 1";

/// An invite without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InviteRow {
    /// The invite's name in the log and for [`Ca::uninvite`]: see [`invite_id`].
    pub id: String,
    /// Whether it can be used.
    pub state: InviteState,
    /// For how many members it was created.
    pub uses: u32,
    /// How many more members can use it.
    pub left: u32,
    /// When it was created.
    pub created_ms: u64,
    /// When it expires.
    pub expires_ms: u64,
}

/// Whether an invite can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum InviteState {
    /// It can be used.
    Open,
    /// It was used as often as allowed.
    UsedUp,
    /// It has expired.
    Expired,
    /// The operator has withdrawn it.
    Withdrawn,
}

/// An invite's name for people: 40 bits of its secret's hash, which do not reveal the secret.
pub fn invite_id(invite: &Invite) -> String {
    name_of(&secret_hash(&invite.secret))
}

impl Ca {
    /// Creates an invite for up to `uses` members until `now + expires`. It includes the addresses of up to c
    /// members (R16) that have called recently.
    ///
    /// # Errors
    /// [`CaError::TooManyInvites`], or a problem with the database. Nothing was changed.
    pub fn invite(&self, ca: &str, uses: u32, expires: Duration, now: Wall) -> Result<Invite, CaError> {
        let mut secret = [0; SECRET_LEN];
        fill_random(&mut secret);
        let name = secret_hash(&secret);
        let write = self.begin()?;
        forget_invites(&write, now)?;
        {
            let mut invites = write.open_table(INVITES)?;
            if invites.len()? >= INVITES_MAX {
                return Err(CaError::TooManyInvites);
            }
            let expires_ms = (now + expires).0;
            let invite = InviteRecord { uses, left: uses, expires_ms, created_ms: now.0, withdrawn: false };
            invites.insert(&name[..], &invite.encode()[..])?;
        }
        log(&write, now, "invite", &format!("{} for {uses} members", name_of(&name)), OPERATOR)?;
        let mut members = self.contacts(&write, None, None, now)?.addrs;
        write.commit()?;
        members.truncate(Params::derive(&self.root().params).contacts.min(INVITE_MEMBERS_MAX));
        Ok(Invite { ca: ca.into(), fingerprint: self.root().fingerprint, secret, members })
    }

    /// Withdraws an invite. Members that have used it stay members. Repeating this has no effect.
    ///
    /// # Errors
    /// [`CaError::NoInvite`] if the CA does not know the id. Nothing was changed.
    pub fn uninvite(&self, id: &str, now: Wall) -> Result<InviteRow, CaError> {
        let write = self.begin()?;
        let row = {
            let mut invites = write.open_table(INVITES)?;
            let name = find(&invites, id)?.ok_or_else(|| CaError::NoInvite(id.to_owned()))?;
            let stored = invites.get(&name[..])?.map(|stored| InviteRecord::decode(stored.value()));
            let mut stored = stored.transpose()?.ok_or(CaError::Damaged("invites"))?;
            stored.withdrawn = true;
            invites.insert(&name[..], &stored.encode()[..])?;
            row(&name, &stored, now)
        };
        log(&write, now, "uninvite", &format!("{} with {} uses left", row.id, row.left), OPERATOR)?;
        write.commit()?;
        Ok(row)
    }

    /// Up to `count` known invites after the first `skip`, in no particular order.
    ///
    /// # Errors
    /// [`CaError`].
    pub fn invites(&self, skip: usize, count: usize, now: Wall) -> Result<Vec<InviteRow>, CaError> {
        let table = self.db.begin_read()?.open_table(INVITES)?;
        let rows = table.iter()?.skip(skip).take(count);
        rows.map(|entry| {
            let (name, stored) = entry?;
            Ok(row(name.value(), &InviteRecord::decode(stored.value())?, now))
        })
        .collect()
    }

    /// The invite that a member used last; `None` if the operator enrolled it, or the invite is forgotten.
    ///
    /// # Errors
    /// [`CaError`].
    pub fn invite_of(&self, member: &MemberId, now: Wall) -> Result<Option<InviteRow>, CaError> {
        let read = self.db.begin_read()?;
        let mut id = None;
        for entry in read.open_table(ISSUED)?.iter()? {
            let issued = CertificateRecord::decode(entry?.1.value())?;
            if issued.id()? == *member {
                id = issued.invite;
            }
        }
        let invites = read.open_table(INVITES)?;
        let Some(name) = id.map(|id| find(&invites, &id)).transpose()?.flatten() else { return Ok(None) };
        let stored = invites.get(&name[..])?.ok_or(CaError::Damaged("invites"))?;
        Ok(Some(row(&name, &InviteRecord::decode(stored.value())?, now)))
    }

    /// Whether an invite with this secret exists. Cheap.
    pub(super) fn knows_invite(&self, invite: &Hash) -> Result<bool, CaError> {
        let table = self.db.begin_read()?.open_table(INVITES)?;
        Ok(table.get(&invite[..])?.is_some())
    }
}

fn row(name: &[u8], stored: &InviteRecord, now: Wall) -> InviteRow {
    let state = match stored {
        InviteRecord { withdrawn: true, .. } => InviteState::Withdrawn,
        InviteRecord { left: 0, .. } => InviteState::UsedUp,
        InviteRecord { expires_ms, .. } if *expires_ms < now.0 => InviteState::Expired,
        InviteRecord { .. } => InviteState::Open,
    };
    let InviteRecord { uses, left, created_ms, expires_ms, .. } = *stored;
    InviteRow { id: short(name), state, uses, left, created_ms, expires_ms }
}

fn find(
    invites: &impl ReadableTable<&'static [u8], &'static [u8]>,
    id: &str,
) -> Result<Option<Vec<u8>>, CaError> {
    for entry in invites.iter()? {
        let name = entry?.0;
        if short(name.value()) == id.trim().to_ascii_lowercase() {
            return Ok(Some(name.value().to_vec()));
        }
    }
    Ok(None)
}

pub(super) fn secret_hash(secret: &[u8; SECRET_LEN]) -> Hash {
    hash(HASH_SECRET, &[secret])
}

pub(super) fn name_of(invite: &Hash) -> String {
    short(invite)
}

fn short(name: &[u8]) -> String {
    base32(&name[..name.len().min(5)])
}

/// Uses up one use of an invite, if it is valid.
pub(super) fn take_use(write: &WriteTransaction, invite: &Hash, now: Wall) -> Result<(), Refusal> {
    let mut invites = write.open_table(INVITES).map_err(CaError::from)?;
    let stored =
        invites.get(&invite[..]).map_err(CaError::from)?.map(|stored| InviteRecord::decode(stored.value()));
    let mut stored = stored.transpose()?.ok_or(Refusal::UnknownInvite)?;
    if stored.withdrawn {
        return Err(Refusal::WithdrawnInvite);
    }
    if stored.expires_ms < now.0 {
        return Err(Refusal::ExpiredInvite);
    }
    stored.left = stored.left.checked_sub(1).ok_or(Refusal::UsedUpInvite)?;
    invites.insert(&invite[..], &stored.encode()[..]).map_err(CaError::from)?;
    Ok(())
}

fn forget_invites(write: &WriteTransaction, now: Wall) -> Result<(), CaError> {
    let forgotten = |stored: &[u8]| {
        InviteRecord::decode(stored).is_ok_and(|invite| Wall(invite.expires_ms) + INVITE_MEMORY < now)
    };
    write.open_table(INVITES)?.retain(|_, stored| !forgotten(stored))?;
    Ok(())
}
