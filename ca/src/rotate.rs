//! Replaces the root of a running cluster: with a new key, or only with new parameters.

use super::{
    OVERLAP_MIN,
    database::{Ca, META, OPERATOR, log},
    decisions,
    error::{CaError, Reason},
    restore,
    revoke::REISSUED,
    rows::{Lineage, Row},
};
use ifrit_core::{
    Wall,
    certificate::Root,
    params::{ClusterParams, ParamsChange},
    records::Revocations,
};
use ifrit_driver::enrol::protocol::LINEAGE_MAX;
use ifrit_node::{
    internals::{ROOT_VALIDITY, backdated},
    pki::{Authority, AuthorityError, RingVerifier},
};
use redb::WriteTransaction;
use std::{
    sync::{Arc, PoisonError},
    time::Duration,
};

/// The result of [`Ca::rotate`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Rotated {
    /// The new root, including the previous one.
    pub root: Root,
    /// Time after which the previous root is no longer accepted.
    pub until: Wall,
    /// The revocation list that announces the new root to members.
    pub list: Revocations,
}

impl Ca {
    /// Rotates the cluster's root and key. The old root signs the new one, and the old key is
    /// deleted. Certificates from both roots are accepted for `overlap`, or until the old root
    /// expires if that is sooner. Members receive the new root with the revocation list and renew
    /// during the overlap. A member that is offline for the entire overlap renews when it returns.
    ///
    /// Use this when the root is about to expire or has expired, or the key has to be moved. It
    /// protects against a stolen key only if the attacker does not use the key before members have
    /// received the new root.
    ///
    /// # Errors
    /// Returns [`NotYet`](crate::CaErrorKind::NotYet) during the overlap of an earlier rotation,
    /// [`NotYet`](crate::CaErrorKind::NotYet), [`Invalid`](crate::CaErrorKind::Invalid) or a
    /// database error. The database is left unchanged in these cases.
    /// [`Storage`](crate::CaErrorKind::Storage) means that the rotation succeeded but the root file
    /// was not written; reopening the CA writes it.
    pub fn rotate(&self, overlap: Duration, now: Wall) -> Result<Rotated, CaError> {
        self.rotate_with(overlap, ParamsChange::default(), now)
    }

    /// Like [`Ca::rotate`], but also changes parameters as [`Ca::change_params`] does.
    ///
    /// # Errors
    /// Returns the errors of both methods.
    pub fn rotate_with(
        &self,
        overlap: Duration,
        change: ParamsChange,
        now: Wall,
    ) -> Result<Rotated, CaError> {
        let write = self.begin()?;
        restore::check_settled(&write)?;

        // A root carries only one former root, so the previous overlap must have ended at every
        // member. The margin is two max clock skews: a member's clock may be behind by one, and the
        // member allows for another.
        //
        // There is no wait if the previous rotation is dated in the future, because the CA's clock
        // was ahead. Members renew at once after such a rotation.
        let old = self.authority();
        let former = old.root().former().filter(|_| !self.is_in_future(old.root().not_before, now));
        let margin = old.root().params.max_clock_skew() * 2;
        if let Some(former) = former.filter(|former| former.until + margin >= now) {
            let remaining = Duration::from_secs((former.until + margin).since(now).as_secs());
            return Err(CaError(Reason::Rotating(remaining)));
        }

        if overlap < OVERLAP_MIN {
            return Err(CaError(Reason::ShortOverlap));
        }
        let until = (now + overlap).min(old.root().not_after);
        restore::on_rotation(&write, until)?;

        let params = old.root().params.with(change).map_err(AuthorityError::from)?;
        let not_before = backdated(now, params.max_clock_skew_s);
        // The new root never expires before the old root. Otherwise, a clock that is years behind
        // would produce a root that has already expired for the members.
        let not_after = (now + ROOT_VALIDITY).max(old.root().not_after);
        let authority =
            old.successor_with(&params, self.host.generate_key(), not_before, not_after, until)?;

        // Keep the old root's bundle for members that miss several rotations. The first root is
        // left out, because no member has to be led to it.
        let mut lineage = self.lineage()?;
        if old.root().former().is_some() {
            lineage.push(old.root().bundle());
        }
        lineage.drain(..lineage.len().saturating_sub(LINEAGE_MAX));
        {
            let mut meta = write.open_table(META)?;
            meta.insert("key", &authority.key().scalar()[..])?;
            meta.insert("lineage", &Lineage(lineage).encode()[..])?;
            // The lists announce a rotated root anyway.
            meta.remove(REISSUED)?;
        }

        let root = authority.root().clone();
        let changed = if params == old.root().params {
            String::new()
        } else {
            format!("; {}", describe(&params))
        };
        let detail = format!(
            "root {}; both are valid for {} s{changed}",
            root.serial,
            until.since(now).as_secs()
        );
        log(&write, now, "rotate", &detail, OPERATOR)?;

        let until = root.former().map_or(until, |former| former.until);
        let list = self.install(write, authority, now)?;
        Ok(Rotated { root, until, list })
    }

    /// Changes the cluster's preset, patience or value rate, and returns the revocation list that
    /// announces the change.
    ///
    /// The root is reissued with the same key, so certificates and invites stay valid, and this is
    /// possible at any time. Members apply the change as soon as they receive the list.
    ///
    /// # Errors
    /// Returns [`Invalid`](crate::CaErrorKind::Invalid) if a parameter is invalid, or a database
    /// error.
    pub fn change_params(&self, change: ParamsChange, now: Wall) -> Result<Revocations, CaError> {
        let write = self.begin()?;
        self.check_root(now)?;

        let params = self.root().params.with(change).map_err(AuthorityError::from)?;
        let authority =
            self.authority().reissue(&params, backdated(now, params.max_clock_skew_s))?;

        // A member may still return a root that was reissued after the backup, with a later date
        // than this root. Remember the change, so that `recover_root` can repeat it.
        if restore::is_recovering(&write)? {
            decisions::save_timing(&write)?;
        }
        // From now on, the lists must announce the root, even if it has never been rotated.
        write.open_table(META)?.insert(REISSUED, &[][..])?;
        log(&write, now, "timing", &describe(&params), OPERATOR)?;
        self.install(write, authority, now)
    }

    pub(super) fn check_root(&self, now: Wall) -> Result<(), CaError> {
        if self.root().not_after < now { Err(CaError(Reason::RootExpired)) } else { Ok(()) }
    }

    /// Adopts a member's root if it is a later issue of the current root. This CA must have signed
    /// that root after the backup from which it was restored.
    ///
    /// If the operator has set the timing since the restore, that [decision](decisions) takes
    /// precedence. The CA then signs the operator's timing again, as an even later issue.
    pub(super) fn recover_root(&self, der: &[u8], from: &str, now: Wall) -> Result<(), CaError> {
        // Every member with an outdated root gets here, so check before taking the write lock.
        if self.root().reissue(der, &RingVerifier).is_none() {
            return Ok(());
        }

        let write = self.begin()?;
        // The root may have changed before the lock was taken.
        let Some(root) = self.root().reissue(der, &RingVerifier) else { return Ok(()) };
        let mut authority = Authority::open(self.authority().key().clone(), &root.bundle())?;
        if decisions::has_timing(&write)? {
            ifrit_core::mark!(CaTimingRepeated);
            authority = authority.reissue(&self.root().params, root.not_before)?;
        }

        write.open_table(META)?.insert(REISSUED, &[][..])?;
        log(&write, now, "recover", &describe(&authority.root().params), from)?;
        self.install(write, authority, now)?;
        Ok(())
    }

    /// Returns the bundles of the roots between the first and the current one, oldest first. They
    /// lead a member that has missed several rotations to the current root.
    pub(super) fn lineage(&self) -> Result<Vec<Vec<u8>>, CaError> {
        let stored = self.meta("lineage")?.map(|bytes| Lineage::decode(&bytes));
        Ok(stored.transpose()?.map(|lineage| lineage.0).unwrap_or_default())
    }

    /// Commits `write` with a new signer, and returns the revocation list that announces its root.
    fn install(
        &self,
        write: WriteTransaction,
        authority: Authority,
        now: Wall,
    ) -> Result<Revocations, CaError> {
        write.open_table(META)?.insert("root", &authority.root().bundle()[..])?;
        let list = self.sign_lists(&authority, &write, now)?.lists().next().cloned();
        let list = list.ok_or_else(|| CaError::damaged("lists"))?;

        {
            // Hold the lock across the commit, so that readers never see the old signer afterwards.
            let mut signer = self.authority.write().unwrap_or_else(PoisonError::into_inner);
            write.commit()?;
            *signer = Arc::new(authority);
        }

        // The change has been made, so this must not look like its failure. The file is only a copy.
        if let Err(error) = self.write_root() {
            tracing::error!(%error, "failed to update the root's file; the CA repeats that when it is opened");
        }
        Ok(list)
    }
}

/// Describes the parameters that can change, for the audit log.
fn describe(params: &ClusterParams) -> String {
    let ClusterParams { patience_ms, preset, values_rate, .. } = params;
    let preset = format!("{preset:?}").to_lowercase();
    format!(
        "the patience is {patience_ms} ms, the preset is {preset}, and the value rate is {values_rate} B/s"
    )
}
