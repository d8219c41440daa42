//! Detects that the database has been restored from a backup, and limits what the CA does until its
//! members have checked in.
//!
//! A restored database lacks the certificates, revocations and roots that the CA has signed since
//! the backup. Members return those when they check in. The CA goes through two phases, which count
//! only the time that its service runs:
//!
//! * Until [`WAIT`] has passed, the CA is not *settled*. It reports the number of members as
//!   unknown. It refuses to rotate its key, to create an invite with a name, and to give a workload
//!   a new id.
//! * Until [`RECOVERY`] has passed, the CA is *recovering*. It remembers the operator's
//!   [decisions], because a member may still return a change that would override them.

use super::{
    database::{Ca, META},
    decisions,
    error::{CaError, Reason},
    index,
};
use ifrit_core::Wall;
use ifrit_driver::host::Host;
use redb::{ReadableTable, WriteTransaction};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// Time after a restore for which the number of members is reported as unknown, so that a newcomer
/// does not found a second cluster. On average, at least two members check in every ten seconds.
const WAIT: Duration = Duration::from_secs(30);
/// Time after a restore by which every running member has checked in, with a wide margin.
const RECOVERY: Duration = Duration::from_secs(86_400);

/// Interval at which the time since a restore is saved, once [`WAIT`] has passed.
const COUNT_INTERVAL: Duration = Duration::from_secs(600);

/// Key in [`META`] for the milliseconds that the service has run since the last restore. It is
/// present until [`RECOVERY`] has passed.
const SINCE_RESTORE: &str = "since_restore";
/// Key in [`META`] that is present if the key was last rotated during a recovery.
const LACKS_FORMER: &str = "lacks_former";
/// Key in [`META`] for the time by which every certificate that a restore may have lost has
/// expired.
const LOST_UNTIL: &str = "lost_until";
/// Key in [`META`] for the number of times that the database has been opened.
const OPENINGS: &str = "openings";
/// Name prefix of the *marker*, an empty file whose name ends in the value of [`OPENINGS`]. Copying
/// a backup over the directory does not remove the marker, so a marker with a higher number than
/// the database's reveals the restore.
const MARKER: &str = ".openings-";

impl Ca {
    /// Marks the database as restored if it is a copy of the file that was last opened, or is older
    /// than its directory. A rollback of the whole file system cannot be detected.
    pub(super) fn detect_restore(&self) -> Result<(), CaError> {
        let markers = read_markers(&*self.host, &self.dir)?;
        let file = self.file_identity()?;
        let openings = self.read_number(OPENINGS)?;

        // A backup in a new file has another file identity. A backup that was written over the old
        // file keeps the identity, so only the marker reveals it.
        let is_copy = self.meta("file")?.as_deref() != Some(file.as_bytes());
        let dir_openings = markers.iter().map(|marker| marker.openings).max();
        let is_restored = is_copy || dir_openings > openings;
        let next = dir_openings.max(openings).map_or(0, |last| last.saturating_add(1));

        let write = self.begin()?;
        {
            let mut meta = write.open_table(META)?;
            meta.insert("file", file.as_bytes())?;
            meta.insert(OPENINGS, &next.to_be_bytes()[..])?;
            if is_restored {
                meta.insert(SINCE_RESTORE, &0u64.to_be_bytes()[..])?;
                // The lost certificates are unknown, but none of them outlives the root.
                meta.insert(LOST_UNTIL, &self.root().not_after.as_unix_millis().to_be_bytes()[..])?;
            }
        }
        if is_restored {
            decisions::forget(&write)?;
        }
        index::complete(&write)?;
        write.commit()?;

        // A stale marker is harmless, because its number is not above the database's.
        for marker in &markers {
            _ = self.host.remove(&marker.path);
        }

        // The marker is created after the commit, or a crash between the two would look like a
        // restore. The superuser may run this in a service user's directory, so creating the file
        // must not follow a symbolic link.
        let path = self.dir.join(format!("{MARKER}{next}"));
        self.host.create(&path).map_err(CaError::io(&path))?;
        Ok(())
    }

    /// Returns `true` if the database is a copy or a restored backup, and its service has not yet
    /// run for 30 s without interruption since then.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the database cannot be read.
    pub fn is_restored(&self) -> Result<bool, CaError> {
        Ok(self.read_number(SINCE_RESTORE)?.is_some_and(|ms| Duration::from_millis(ms) < WAIT))
    }

    /// Adds the service's uptime to the time since the last restore. The first [`WAIT`] must pass
    /// without an interruption, because members that fail to check in wait longer before they try
    /// again.
    pub(super) fn count_recovery(&self) -> Result<(), CaError> {
        let uncounted = self.uptime().uncounted();
        if uncounted < WAIT {
            return Ok(());
        }

        let Some(before) = self.read_number(SINCE_RESTORE)?.map(Duration::from_millis) else {
            self.uptime().on_counted(uncounted);
            return Ok(());
        };
        // Once the CA has settled, only the end of the recovery depends on the count, so a rare
        // write is enough.
        if before >= WAIT && uncounted < COUNT_INTERVAL {
            return Ok(());
        }

        // Another thread may have counted, or reopened the database, before the lock was taken.
        let write = self.begin()?;
        let uncounted = self.uptime().uncounted();
        let Some(before) = since_restore(&write)?.filter(|_| uncounted >= WAIT) else {
            return Ok(());
        };

        let total = before + uncounted;
        if total < RECOVERY {
            write
                .open_table(META)?
                .insert(SINCE_RESTORE, &(total.as_millis() as u64).to_be_bytes()[..])?;
        } else {
            write.open_table(META)?.remove(SINCE_RESTORE)?;
        }
        self.uptime().on_counted(uncounted);
        Ok(write.commit()?)
    }

    /// Returns `true` if the root was rotated so soon after a restore that the database may lack
    /// certificates of the former root.
    pub(super) fn may_lack_former_certificates(&self) -> Result<bool, CaError> {
        Ok(self.meta(LACKS_FORMER)?.is_some())
    }

    /// Returns the time by which every certificate that a restore may have lost has expired. Only
    /// the root's expiry limits that time, because the clock may have been ahead when such a
    /// certificate was issued.
    pub(super) fn lost_until(&self) -> Result<Wall, CaError> {
        Ok(Wall::from_unix_millis(self.read_number(LOST_UNTIL)?.unwrap_or(0)))
    }

    fn read_number(&self, key: &'static str) -> Result<Option<u64>, CaError> {
        let Some(bytes) = self.meta(key)? else { return Ok(None) };
        let bytes = bytes.try_into().map_err(|_| CaError::damaged(key))?;
        Ok(Some(u64::from_be_bytes(bytes)))
    }
}

fn number(write: &WriteTransaction, key: &'static str) -> Result<Option<u64>, CaError> {
    let meta = write.open_table(META)?;
    let Some(bytes) = meta.get(key)? else { return Ok(None) };
    let bytes = bytes.value().try_into().map_err(|_| CaError::damaged(key))?;
    Ok(Some(u64::from_be_bytes(bytes)))
}

fn since_restore(write: &WriteTransaction) -> Result<Option<Duration>, CaError> {
    Ok(number(write, SINCE_RESTORE)?.map(Duration::from_millis))
}

/// Returns `true` until the service has run for [`RECOVERY`] since the last restore.
pub(super) fn is_recovering(write: &WriteTransaction) -> Result<bool, CaError> {
    Ok(since_restore(write)?.is_some())
}

/// Returns `true` once the service has run for [`WAIT`] since the last restore. That does not prove
/// that any member has checked in.
pub(super) fn is_settled(write: &WriteTransaction) -> Result<bool, CaError> {
    Ok(since_restore(write)?.is_none_or(|span| span >= WAIT))
}

/// Fails after a restore, until members have had time to return their names and revocations.
///
/// A rotation must wait for this too. Afterwards, the CA would reject the lost revocation lists,
/// because it does not merge lists that were signed with a former key. That key may have been
/// stolen.
pub(super) fn check_settled(write: &WriteTransaction) -> Result<(), CaError> {
    if is_settled(write)? { Ok(()) } else { Err(CaError(Reason::Restored)) }
}

/// Records whether the key is being rotated during a recovery. `until` is the end of the rotation's
/// overlap.
pub(super) fn on_rotation(write: &WriteTransaction, until: Wall) -> Result<(), CaError> {
    // The lost certificates are from the former root, so members stop accepting them when the
    // overlap ends.
    if let Some(lost_until) = number(write, LOST_UNTIL)? {
        write
            .open_table(META)?
            .insert(LOST_UNTIL, &lost_until.min(until.as_unix_millis()).to_be_bytes()[..])?;
    }

    // During a recovery, some members may have only a lost certificate. The CA must recognise them
    // by the former root's signature, which it otherwise distrusts.
    if is_recovering(write)? {
        write.open_table(META)?.insert(LACKS_FORMER, &[][..])?;
    } else {
        write.open_table(META)?.remove(LACKS_FORMER)?;
    }
    Ok(())
}

/// A file whose name starts with [`MARKER`].
struct Marker {
    openings: u64,
    path: PathBuf,
}

fn read_markers(host: &dyn Host, dir: &Path) -> Result<Vec<Marker>, CaError> {
    let mut markers = Vec::new();
    for path in host.list(dir).map_err(CaError::io(dir))? {
        let name = path.file_name().unwrap_or_default();
        let openings =
            name.to_str().and_then(|name| name.strip_prefix(MARKER)?.parse::<u64>().ok());
        if let Some(openings) = openings {
            markers.push(Marker { openings, path });
        }
    }
    Ok(markers)
}
