//! Lists for the operator, in pages: certificates and the log.

use super::{
    database::{AUDIT, Ca, ISSUED},
    error::CaError,
    rows::{CertificateRecord, Row},
};
use ifrit_core::{
    MemberId, Wall,
    certificate::{self, Certificate, CertificateError},
};
use redb::{ReadableDatabase, ReadableTableMetadata};
use serde::{Deserialize, Serialize};

/// An issued certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IssuedRow {
    /// The member.
    pub id: String,
    /// Its serial number.
    pub serial: u64,
    /// Whether it is valid.
    pub state: Holds,
    /// When it was issued.
    pub issued_ms: u64,
    /// When it expires.
    pub not_after_ms: u64,
    /// Whether its root was replaced and the member has not renewed since.
    #[serde(default)]
    pub former: bool,
    /// The invite that the member used; none if the operator enrolled it.
    pub invite: Option<String>,
}

/// Whether a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Holds {
    /// It is valid.
    Current,
    /// It has expired.
    Expired,
    /// Its member is revoked.
    Revoked,
}

/// An entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogRow {
    /// Its number.
    #[serde(default)]
    pub number: u64,
    /// The time.
    pub at_ms: u64,
    /// The action: `init`, `invite`, `uninvite`, `enrol`, `renew`, `issue`, `revoke`, `rotate`.
    pub what: String,
    /// The member or other details.
    pub detail: String,
    /// The source address of the request, or `operator`.
    #[serde(default)]
    pub from: String,
}

impl Ca {
    /// The number of issued certificates, including renewals.
    ///
    /// # Errors
    /// [`CaError`].
    pub fn issued(&self) -> Result<u64, CaError> {
        Ok(self.db.begin_read()?.open_table(ISSUED)?.len()?)
    }

    /// The first `count` certificates with serial numbers above `after`, including renewals.
    ///
    /// # Errors
    /// [`CaError`].
    pub fn certificates(&self, after: u64, count: usize, now: Wall) -> Result<Vec<IssuedRow>, CaError> {
        let read = self.db.begin_read()?;
        let table = read.open_table(ISSUED)?;
        let rows = table.range(after.saturating_add(1)..)?.take(count);
        rows.map(|entry| {
            let (serial, row) = entry?;
            let row = CertificateRecord::decode(row.value())?;
            let (not_after, former) = (self.end_of(&row.der()?)?, !self.is_of_this_root(&row)?);
            let id = row.id()?;
            Ok(IssuedRow {
                state: self.holds(&id, not_after, now)?,
                id: id.to_string(),
                serial: serial.value(),
                issued_ms: row.at_ms,
                not_after_ms: not_after.0,
                former,
                invite: row.invite,
            })
        })
        .collect()
    }

    /// When a certificate of this network expires, or is no longer accepted because its root was replaced.
    pub(super) fn end_of(&self, der: &[u8]) -> Result<Wall, CaError> {
        let end = match Certificate::parse(der, &self.root()) {
            Ok(certificate) => Ok(certificate.not_after),
            // Issued by a root before the former one. Its end was moved forward too, but the exact date does
            // not matter.
            Err(CertificateError::UnknownRoot) => {
                certificate::expiry_of(der).map(|end| end.min(self.root().not_before))
            }
            Err(error) => Err(error),
        };
        end.map_err(|_| CaError::Damaged(CertificateRecord::NAME))
    }

    fn holds(&self, id: &MemberId, not_after: Wall, now: Wall) -> Result<Holds, CaError> {
        Ok(match (self.was_revoked(id)?, not_after < now) {
            (true, _) => Holds::Revoked,
            (false, true) => Holds::Expired,
            (false, false) => Holds::Current,
        })
    }

    /// The last `count` entries of the log before number `before`, latest first.
    ///
    /// # Errors
    /// [`CaError`].
    pub fn log(&self, before: Option<u64>, count: usize) -> Result<Vec<LogRow>, CaError> {
        let table = self.db.begin_read()?.open_table(AUDIT)?;
        let entries = table.range(..before.unwrap_or(u64::MAX))?.rev().take(count);
        entries
            .map(|entry| {
                let (number, line) = entry?;
                let row: LogRow =
                    serde_json::from_slice(line.value()).map_err(|_| CaError::Damaged("audit"))?;
                Ok(LogRow { number: number.value(), ..row })
            })
            .collect()
    }
}
