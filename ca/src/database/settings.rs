//! The CA's stored settings: its address, and the lifetimes of certificates.

use super::{Ca, MEMBER_VALIDITY, META, RENEWAL_GRACE};
use crate::error::{CaError, Reason};
use ifrit_core::certificate::Grant;
use ifrit_node::internals::ROOT_VALIDITY;
use std::time::Duration;

/// Lifetime of an ephemeral certificate in multiples of the max clock skew: 50 minutes by default.
/// Members accept the certificate for one more max clock skew, so the CA can forget it within an
/// hour.
const EPHEMERAL_SKEWS: u32 = 5;
/// Minimum lifetime of an ephemeral certificate, for clusters that allow almost no clock skew.
const EPHEMERAL_MIN: Duration = Duration::from_secs(10);

impl Ca {
    /// Stores the address of the CA service (`host:port`) for use in invites.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the write fails, leaving the database unchanged.
    pub fn set_address(&self, address: &str) -> Result<(), CaError> {
        let write = self.begin()?;
        write.open_table(META)?.insert("address", address.as_bytes())?;
        Ok(write.commit()?)
    }

    /// Sets the lifetime of certificates issued from now on. The default is 365 days.
    ///
    /// # Errors
    /// Returns [`Invalid`](crate::CaErrorKind::Invalid) if the lifetime is too short for the
    /// cluster's clock skew, or a database error. The database is left unchanged.
    pub fn set_lifetime(&self, lifetime: Duration) -> Result<(), CaError> {
        let min = self.root().params.certificate_lifetime_min();
        if lifetime < min {
            return Err(CaError(Reason::ShortLifetime(min)));
        }
        self.set_duration("lifetime", lifetime)
    }

    /// Sets the time after its expiry during which a certificate can still be renewed. The default
    /// is 30 days. Ephemeral certificates have no grace period.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the write fails, leaving the database unchanged.
    pub fn set_grace(&self, grace: Duration) -> Result<(), CaError> {
        self.set_duration("grace", grace)
    }

    /// Returns the lifetime of new certificates with this grant.
    pub(crate) fn lifetime(&self, grant: &Grant) -> Result<Duration, CaError> {
        let params = self.root().params;
        let lifetime = self.duration("lifetime", MEMBER_VALIDITY)?;
        let max = if grant.ephemeral {
            ephemeral_lifetime(params.max_clock_skew())
        } else {
            Duration::MAX
        };
        Ok(lifetime.min(max).max(params.certificate_lifetime_min()))
    }

    /// Returns the grace period of certificates with this grant.
    pub(crate) fn grace(&self, grant: &Grant) -> Result<Duration, CaError> {
        if grant.ephemeral { Ok(Duration::ZERO) } else { self.duration("grace", RENEWAL_GRACE) }
    }

    fn set_duration(&self, name: &str, value: Duration) -> Result<(), CaError> {
        // No certificate outlives the root, and the cap keeps all sums in range.
        let ms = value.min(ROOT_VALIDITY).as_millis() as u64;
        let write = self.begin()?;
        write.open_table(META)?.insert(name, &ms.to_be_bytes()[..])?;
        Ok(write.commit()?)
    }

    pub(super) fn duration(
        &self,
        name: &'static str,
        default: Duration,
    ) -> Result<Duration, CaError> {
        let Some(ms) = self.meta(name)? else { return Ok(default) };
        let ms = ms.try_into().map_err(|_| CaError::damaged(name))?;
        Ok(Duration::from_millis(u64::from_be_bytes(ms)))
    }

    /// Returns the last known address of the CA service.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the database cannot be read.
    pub fn address(&self) -> Result<Option<String>, CaError> {
        let address = self.meta("address")?.map(String::from_utf8);
        address.transpose().map_err(|_| CaError::damaged("address"))
    }
}

/// Returns the lifetime of an ephemeral certificate, unless the configured lifetime is shorter.
pub(super) fn ephemeral_lifetime(max_clock_skew: Duration) -> Duration {
    (max_clock_skew * EPHEMERAL_SKEWS).max(EPHEMERAL_MIN)
}
