//! Detects that the database has been restored from a backup, and limits what the CA claims until
//! its members have checked in.

use super::{
    DATABASE_FILE,
    database::{Ca, META, file_identity},
    error::CaError,
};
use ifrit_core::Wall;
use redb::{ReadableTable, WriteTransaction};
use std::{
    fs,
    path::{Path, PathBuf},
    sync::PoisonError,
    time::Duration,
};

/// Time after a restore for which the number of members is reported as unknown, so that a newcomer
/// does not found a second network. On average, at least two members check in every ten seconds.
const WAIT: Duration = Duration::from_secs(30);
/// Time after a restore by which every running member has checked in, with a wide margin.
const RECOVERY: Duration = Duration::from_secs(86_400);

/// Key in [`META`] that is present until members have had time to check in after a restore.
const RESTORED: &str = "restored";
/// Key in [`META`] for the time at which [`RESTORED`] was last removed.
const SETTLED_AT: &str = "settled_at";
/// Key in [`META`] for the number of times that the database has been opened.
const GENERATION: &str = "generation";
/// Name prefix of an empty file whose name ends in the generation. Copying a backup over the
/// directory does not remove it.
const MARKER: &str = ".generation-";

impl Ca {
    /// Marks the database as restored if it is a copy of the file that was last opened, or is older
    /// than its directory. A rollback of the whole file system cannot be detected.
    pub(super) fn detect_restore(&self) -> Result<(), CaError> {
        let markers = read_markers(&self.dir)?;
        let file = file_identity(&self.dir.join(DATABASE_FILE));
        let generation = self.read_number(GENERATION)?;

        let is_copy = self.meta("file")?.as_deref() != Some(file.as_bytes());
        let dir_generation = markers.iter().map(|marker| marker.generation).max();
        let is_restored = is_copy || dir_generation > generation;
        let next = dir_generation.max(generation).map_or(0, |last| last.saturating_add(1));

        let write = self.begin()?;
        {
            let mut meta = write.open_table(META)?;
            meta.insert("file", file.as_bytes())?;
            meta.insert(GENERATION, &next.to_be_bytes()[..])?;
            if is_restored {
                meta.insert(RESTORED, &[][..])?;
            }
        }
        write.commit()?;

        // A stale marker is harmless, because its number is not above the database's.
        for marker in &markers {
            _ = fs::remove_file(&marker.path);
        }

        // Root may run this in a service user's directory, so it must not follow a symbolic link.
        let path = self.dir.join(format!("{MARKER}{next}"));
        fs::File::create_new(&path).map_err(CaError::io(&path))?;
        Ok(())
    }

    /// Returns `true` once the service has run for [`WAIT`] since the last restore. That does not
    /// prove that any member has checked in.
    pub(super) fn settle(
        &self,
        write: &WriteTransaction,
        serving_since: Wall,
        now: Wall,
    ) -> Result<bool, CaError> {
        let reopened_at =
            *self.reopened_at.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(now);
        let has_waited = now.since(serving_since.max(reopened_at)) >= WAIT;

        let mut meta = write.open_table(META)?;
        if has_waited {
            let was_restored = meta.remove(RESTORED)?.is_some();
            if was_restored {
                meta.insert(SETTLED_AT, &now.0.to_be_bytes()[..])?;
            }
        }
        Ok(meta.get(RESTORED)?.is_none())
    }

    /// Fails until members have had time to return their names and revocations after a restore.
    /// Lists that were signed with a former key are not merged, because that key may have been
    /// stolen.
    pub(super) fn check_settled(&self, write: &WriteTransaction, now: Wall) -> Result<(), CaError> {
        let serving_since = self.started_at.get().copied().unwrap_or(now);
        let is_settled = self.settle(write, serving_since, now)?;
        if is_settled { Ok(()) } else { Err(CaError::Restored) }
    }

    /// Returns `true` if the root was rotated so soon after a restore that the database may lack
    /// certificates of the former root.
    pub(super) fn may_lack_former_certificates(&self) -> Result<bool, CaError> {
        let root = self.root();
        // The root is backdated by the max clock skew.
        let rotated_at = root.not_before + root.params.max_clock_skew();

        let Some(settled_at) = self.read_number(SETTLED_AT)?.map(Wall) else { return Ok(false) };
        Ok(rotated_at <= settled_at + RECOVERY && settled_at <= rotated_at + WAIT)
    }

    fn read_number(&self, key: &'static str) -> Result<Option<u64>, CaError> {
        let Some(bytes) = self.meta(key)? else { return Ok(None) };
        let bytes = bytes.try_into().map_err(|_| CaError::Damaged(key))?;
        Ok(Some(u64::from_be_bytes(bytes)))
    }
}

/// A file whose name starts with [`MARKER`].
struct Marker {
    generation: u64,
    path: PathBuf,
}

fn read_markers(dir: &Path) -> Result<Vec<Marker>, CaError> {
    let mut markers = Vec::new();
    for entry in fs::read_dir(dir).map_err(CaError::io(dir))?.flatten() {
        let name = entry.file_name();
        let generation =
            name.to_str().and_then(|name| name.strip_prefix(MARKER)?.parse::<u64>().ok());
        if let Some(generation) = generation {
            markers.push(Marker { generation, path: entry.path() });
        }
    }
    Ok(markers)
}
