//! Saves the node's state: one save at a time, and only the newest of each kind.

use super::{
    inbox::{FinishedSave, SaveRequest, TaskResult},
    runtime::Runtime,
    tasks::Tasks,
};
use crate::{proto::Save, store::Store};
use ifrit_core::Mono;
use std::{mem, time::Duration};

/// Wait after a failed save. Epochs are reserved minutes ahead, so a full disk does not stop the member at
/// once.
const RETRY: Duration = Duration::from_secs(5);
/// One in this many failures in a row is logged: one a minute.
const TOLD_EVERY: u64 = 12;

/// Without a store, everything counts as saved at once.
pub(crate) struct Persister {
    store: StoreState,
    ceiling: Option<SaveRequest>,
    records: Option<SaveRequest>,
    root: Option<SaveRequest>,
    certificate: Option<SaveRequest>,
    wills: Option<SaveRequest>,
    retry_at: Option<Mono>,
    /// Failures since the last successful save.
    failed: u64,
}

enum StoreState {
    /// Nothing is kept over restarts.
    None,
    Idle(Box<Store>),
    Saving,
    /// Lost in a save that panicked.
    Lost,
}

impl Persister {
    pub(crate) fn new(store: Option<Store>) -> Self {
        let store = store.map_or(StoreState::None, |store| StoreState::Idle(Box::new(store)));
        let (ceiling, records, root, certificate, wills) = (None, None, None, None, None);
        Self { store, ceiling, records, root, certificate, wills, retry_at: None, failed: 0 }
    }

    /// Saves something. Returns its number if it counts as saved at once, because there is no store.
    pub(crate) fn save<R: Runtime>(&mut self, tasks: &Tasks<R>, seq: Option<u64>, what: Save) -> Option<u64> {
        match self.store {
            StoreState::None => return seq,
            StoreState::Lost => return None,
            StoreState::Idle(_) | StoreState::Saving => {
                self.enqueue(SaveRequest { seqs: Vec::from_iter(seq), what })
            }
        }
        if self.retry_at.is_none() {
            self.start(tasks);
        }
        None
    }

    /// Handles a finished save. Returns the numbers to confirm to the node.
    pub(crate) fn on_saved<R: Runtime>(
        &mut self,
        tasks: &Tasks<R>,
        now: Mono,
        saved: Option<FinishedSave>,
    ) -> Vec<u64> {
        let Some(FinishedSave { store, request, result }) = saved else {
            tracing::error!("a save panicked: nothing is saved any more");
            self.store = StoreState::Lost;
            return Vec::new();
        };
        self.store = StoreState::Idle(store);
        if let Err(error) = result {
            if self.failed.is_multiple_of(TOLD_EVERY) {
                let tries = self.failed + 1;
                tracing::error!(%error, tries, "not saved, trying again every {RETRY:?}: the member goes on without");
            }
            self.failed += 1;
            self.requeue(request);
            self.retry_at = Some(now + RETRY);
            return Vec::new();
        }
        if mem::take(&mut self.failed) > 0 {
            tracing::warn!("saved again");
        }
        self.start(tasks);
        request.seqs
    }

    /// When to call [`Persister::retry`].
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.retry_at
    }

    /// Tries a failed save again when it is time.
    pub(crate) fn retry<R: Runtime>(&mut self, tasks: &Tasks<R>, now: Mono) {
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
            self.start(tasks);
        }
    }

    /// Whether a save is running. Waiting saves follow at once.
    pub(crate) fn is_busy(&self) -> bool {
        matches!(self.store, StoreState::Saving)
    }

    /// Replaces a waiting save of the same kind.
    fn enqueue(&mut self, mut newer: SaveRequest) {
        let slot = self.slot(&newer.what);
        if let Some(older) = slot.take() {
            newer.replace(older);
        }
        *slot = Some(newer);
    }

    /// Queues a failed save again, unless a newer one of its kind is waiting.
    fn requeue(&mut self, failed: SaveRequest) {
        match self.slot(&failed.what) {
            Some(newer) => newer.replace(failed),
            empty => *empty = Some(failed),
        }
    }

    fn slot(&mut self, what: &Save) -> &mut Option<SaveRequest> {
        match what {
            Save::EpochCeiling(_) => &mut self.ceiling,
            Save::Records(_) => &mut self.records,
            Save::Certificate(_) => &mut self.certificate,
            Save::Root(_) => &mut self.root,
            Save::Wills(_) => &mut self.wills,
        }
    }

    /// Starts the most urgent save. Epoch ceilings come first, because notes wait for them. A new root comes
    /// before the certificate that it issued, which is useless without it.
    fn start<R: Runtime>(&mut self, tasks: &Tasks<R>) {
        if !matches!(self.store, StoreState::Idle(_)) {
            return;
        }
        let Self { ceiling, root, certificate, wills, records, .. } = self;
        let slots = [ceiling, root, certificate, wills, records];
        let next = slots.into_iter().find_map(Option::take);
        let Some(request) = next else { return };
        let StoreState::Idle(mut store) = mem::replace(&mut self.store, StoreState::Saving) else { return };
        let save = move || {
            let result = store.save(&request.what);
            FinishedSave { store, request, result }
        };
        tasks.blocking(save, TaskResult::Saved);
    }
}

impl SaveRequest {
    fn replace(&mut self, older: Self) {
        if let Save::EpochCeiling(_) = self.what {
            self.seqs.splice(0..0, older.seqs);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{driver::testing::AtOnce, store::StoreError};

    fn ceiling(dir: &tempfile::TempDir) -> u64 {
        Store::open(dir.path()).expect("free").load().stored.epoch_ceiling
    }

    #[test]
    fn one_save_is_in_flight_and_the_newest_of_its_kind_wins() {
        let dir = tempfile::tempdir().expect("a directory");
        let (tasks, done) = Tasks::new(AtOnce);
        let mut persister = Persister::new(Some(Store::open(dir.path()).expect("new")));
        for n in 1..=4 {
            assert_eq!(persister.save(&tasks, Some(n), Save::EpochCeiling(n * 1_000)), None);
        }
        assert!(persister.save(&tasks, Some(5), Save::Records(vec![1])).is_none() && persister.is_busy());
        let mut told = Vec::new();
        while let Ok(ended) = done.try_recv() {
            assert!(done.is_empty(), "one at a time");
            let TaskResult::Saved(saved) = ended else { panic!("nothing else was asked for") };
            told.push(persister.on_saved(&tasks, Mono(0), saved));
        }
        assert_eq!(told, [vec![1], vec![2, 3, 4], vec![5]]);
        drop(persister);
        assert_eq!(ceiling(&dir), 4_000);
    }

    #[test]
    fn r14_a_root_is_saved_before_a_certificate_of_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let (tasks, done) = Tasks::new(AtOnce);
        let mut persister = Persister::new(Some(Store::open(dir.path()).expect("new")));
        // While one is under way the others wait, in whatever order they came.
        assert_eq!(persister.save(&tasks, Some(1), Save::EpochCeiling(1_000)), None);
        assert_eq!(persister.save(&tasks, Some(2), Save::Certificate(vec![1])), None);
        assert_eq!(persister.save(&tasks, Some(3), Save::Root(vec![2])), None);
        let mut order = Vec::new();
        while let Ok(TaskResult::Saved(Some(saved))) = done.try_recv() {
            order.push(saved.request.seqs[0]);
            // What is in them does not matter.
            persister.on_saved(&tasks, Mono(0), Some(FinishedSave { result: Ok(()), ..saved }));
        }
        assert_eq!(order, [1, 3, 2], "a certificate alone would fit nothing");
    }

    #[test]
    fn a_failed_save_is_tried_again_and_told_only_when_it_is_on_disk() {
        let dir = tempfile::tempdir().expect("a directory");
        let (tasks, done) = Tasks::new(AtOnce);
        let mut persister = Persister::new(Some(Store::open(dir.path()).expect("new")));
        assert_eq!(persister.save(&tasks, Some(1), Save::EpochCeiling(1_000)), None);
        let Ok(TaskResult::Saved(Some(saved))) = done.try_recv() else { panic!("it was saved") };
        let full = std::io::Error::from(std::io::ErrorKind::StorageFull);
        let failed = Err(StoreError::Io { path: dir.path().into(), source: full });
        assert!(
            persister.on_saved(&tasks, Mono(0), Some(FinishedSave { result: failed, ..saved })).is_empty()
        );
        assert_eq!(persister.save(&tasks, Some(2), Save::EpochCeiling(2_000)), None);
        persister.retry(&tasks, Mono(0));
        assert!(done.is_empty(), "not before its time");
        persister.retry(&tasks, persister.deadline().expect("a retry"));
        let Ok(TaskResult::Saved(saved)) = done.try_recv() else { panic!("it was tried again") };
        assert_eq!(persister.on_saved(&tasks, Mono(0), saved), [1, 2]);
        assert_eq!(persister.deadline(), None);
        drop(persister);
        assert_eq!(ceiling(&dir), 2_000);
    }

    #[test]
    fn without_a_store_everything_counts_as_saved() {
        let (tasks, done) = Tasks::new(AtOnce);
        assert_eq!(Persister::new(None).save(&tasks, Some(7), Save::EpochCeiling(1)), Some(7));
        assert!(done.is_empty());
    }
}
