//! Root rotation for a running network.

use super::{
    OVERLAP_MIN,
    database::{Ca, META, OPERATOR, log},
    error::CaError,
};
use crate::pki::{
    authority::{ROOT_VALIDITY, backdated},
    identity::generate_key,
};
use ifrit_core::{Wall, certificate::Root, records::Revocations};
use std::{
    sync::{Arc, PoisonError},
    time::Duration,
};

/// The result of [`Ca::rotate`].
#[derive(Clone, Debug)]
pub struct Rotated {
    /// The new root, including the previous one.
    pub root: Root,
    /// Time after which the previous root is no longer accepted.
    pub until: Wall,
    /// The revocation list that announces the new root to members.
    pub list: Revocations,
}

impl Ca {
    /// Rotates the network's root and key. The old root signs the new one, and the old key is
    /// deleted. Certificates from both roots are accepted for `overlap`, or until the old root
    /// expires if that is sooner. Members receive the new root with the revocation list and renew
    /// during the overlap. A member that is offline for the entire overlap must enrol again.
    ///
    /// Use this when the root is about to expire or the key has to be moved. It protects against a
    /// stolen key only if the attacker does not use the key before members have received the new
    /// root.
    ///
    /// # Errors
    /// Returns [`CaError::Rotating`] during the overlap of an earlier rotation,
    /// [`CaError::ShortOverlap`] or a database error. The database is left unchanged in these
    /// cases. [`CaError::Io`] means that the rotation succeeded but the root file was not written;
    /// reopening the CA writes it.
    pub fn rotate(&self, overlap: Duration, now: Wall) -> Result<Rotated, CaError> {
        self.rotate_with(overlap, None, now)
    }

    /// Like [`Ca::rotate`], but optionally also changes the network's patience. Members apply the
    /// new value as soon as they receive the new root.
    ///
    /// # Errors
    /// Returns the same errors as [`Ca::rotate`], or [`CaError::Authority`] if the patience is
    /// invalid.
    pub fn rotate_with(
        &self,
        overlap: Duration,
        patience: Option<Duration>,
        now: Wall,
    ) -> Result<Rotated, CaError> {
        let write = self.begin()?;
        let old = self.authority();
        let max_clock_skew_s = old.root().params.max_clock_skew_s;
        let margin = Duration::from_secs(u64::from(max_clock_skew_s)) * 2;
        if let Some(former) = old.root().former().filter(|former| former.until + margin >= now) {
            let remaining = Duration::from_secs((former.until + margin).since(now).as_secs());
            return Err(CaError::Rotating(remaining));
        }
        let until = (now + overlap).min(old.root().not_after);
        if until.since(now) < OVERLAP_MIN {
            return Err(CaError::ShortOverlap);
        }
        let mut params = old.root().params;
        if let Some(patience) = patience {
            params.patience_ms = u32::try_from(patience.as_millis()).unwrap_or(u32::MAX);
        }
        let (from, to) = (backdated(now, max_clock_skew_s), now + ROOT_VALIDITY);
        let authority = old.successor_with(&params, generate_key(), from, to, until)?;
        {
            let mut meta = write.open_table(META)?;
            meta.insert("key", &authority.key().scalar()[..])?;
            meta.insert("root", &authority.root().bundle()[..])?;
        }
        let list = self.sign_list(&authority, &write, now)?;
        let root = authority.root().clone();
        let changed = patience
            .map(|_| format!("; the patience is {} ms", params.patience_ms))
            .unwrap_or_default();
        let detail = format!(
            "root {}; both are valid for {} s{changed}",
            root.generation,
            until.since(now).as_secs()
        );
        let until = root.former().map_or(until, |former| former.until);
        log(&write, now, "rotate", &detail, OPERATOR)?;
        {
            // Hold the lock across the commit, so that readers never see the old signer afterwards.
            let mut signer = self.authority.write().unwrap_or_else(PoisonError::into_inner);
            write.commit()?;
            *signer = Arc::new(authority);
        }
        self.write_root()?;
        Ok(Rotated { root, until, list })
    }
}
