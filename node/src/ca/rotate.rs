//! Replaces the root of a running network.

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
    /// The new root, including the former one.
    pub root: Root,
    /// When the former root is no longer accepted.
    pub until: Wall,
    /// The list that announces the new root to the members.
    pub list: Revocations,
}

impl Ca {
    /// Gives the network a new root and key. The old root signs the new one, and its key is deleted.
    /// Certificates of both are accepted for `overlap`, but at most until the old root expires. Members learn
    /// of the new root from the revocation list, and renew within that time. A member that is offline for all
    /// of it has to enrol again.
    ///
    /// Use this for a root that expires soon, or a key that has to move. Against a stolen key it helps only
    /// if the thief does not use the key before the members know the new root.
    ///
    /// # Errors
    /// [`CaError::Rotating`] during an earlier overlap, [`CaError::ShortOverlap`], or a problem with the
    /// database. Nothing was changed. After [`CaError::Io`] only the root's file is missing; opening the CA
    /// again writes it.
    pub fn rotate(&self, overlap: Duration, now: Wall) -> Result<Rotated, CaError> {
        self.rotate_with(overlap, None, now)
    }

    /// Like [`Ca::rotate`], and changes the network's patience if one is given. All members use it as soon as they know
    /// the new root.
    ///
    /// # Errors
    /// The same, and [`CaError::Authority`] if the patience is impossible.
    pub fn rotate_with(
        &self,
        overlap: Duration,
        patience: Option<Duration>,
        now: Wall,
    ) -> Result<Rotated, CaError> {
        let write = self.begin()?;
        let old = self.authority();
        let allowance = old.root().params.max_clock_skew_s;
        let both = Duration::from_secs(u64::from(allowance)) * 2;
        if let Some(former) = old.root().former().filter(|former| former.until + both >= now) {
            let left = Duration::from_secs((former.until + both).since(now).as_secs());
            return Err(CaError::Rotating(left));
        }
        let until = (now + overlap).min(old.root().not_after);
        if until.since(now) < OVERLAP_MIN {
            return Err(CaError::ShortOverlap);
        }
        let mut params = old.root().params;
        if let Some(patience) = patience {
            params.patience_ms = u32::try_from(patience.as_millis()).unwrap_or(u32::MAX);
        }
        let (from, to) = (backdated(now, allowance), now + ROOT_VALIDITY);
        let authority = old.succeed_with(&params, generate_key(), from, to, until)?;
        {
            let mut meta = write.open_table(META)?;
            meta.insert("key", &authority.key().scalar()[..])?;
            meta.insert("root", &authority.root().bundle()[..])?;
        }
        let list = self.sign_list(&authority, &write, now)?;
        let root = authority.root().clone();
        let changed =
            patience.map(|_| format!("; the patience is {} ms", params.patience_ms)).unwrap_or_default();
        let detail =
            format!("root {}; both are valid for {} s{changed}", root.generation, until.since(now).as_secs());
        let until = root.former().map_or(until, |former| former.until);
        log(&write, now, "rotate", &detail, OPERATOR)?;
        {
            // Nobody reads the signer between the two steps.
            let mut signs = self.authority.write().unwrap_or_else(PoisonError::into_inner);
            write.commit()?;
            *signs = Arc::new(authority);
        }
        self.write_root()?;
        Ok(Rotated { root, until, list })
    }
}
