//! Persists the node's state. Only one save runs at a time, and only the newest pending save of
//! each kind is kept.

use super::{
    inbox::{FinishedSave, SaveRequest, TaskResult},
    runtime::Runtime,
    tasks::Tasks,
};
use crate::store::Store;
use ifrit_core::Mono;
use ifrit_node::Save;
use std::{mem, time::Duration};

/// Delay before retrying a failed save. Epochs are reserved minutes in advance, so a full disk does
/// not stop the member immediately.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Number of kinds of [`Save`].
const KINDS: usize = 6;
/// The [slot] of a root.
const ROOT: usize = 1;
/// The [slot] of a certificate.
const CERTIFICATE: usize = 2;

/// Queue of pending saves. Without a store, every save is confirmed immediately.
pub(crate) struct Persister {
    store: StoreState,
    /// The pending save of each kind; see [`slot`].
    pending: [Option<SaveRequest>; KINDS],
    /// Kinds that have failed and wait for `retry_at`. One unwritable file must not block the
    /// others.
    failed: [bool; KINDS],
    retry_at: Option<Mono>,
    /// The latest error, until everything that was pending has been saved.
    failure: Option<String>,
}

enum StoreState {
    /// No state is persisted across restarts.
    None,
    Idle(Box<Store>),
    Saving,
    /// The store was lost because a save panicked.
    Lost,
}

impl Persister {
    pub(crate) fn new(store: Option<Store>) -> Self {
        // These saves begin along with the node's first save.
        let mut pending: [_; KINDS] = Default::default();
        for data in store.iter().flat_map(Store::unsaved) {
            let kind = slot(&data);
            pending[kind] = Some(SaveRequest { seqs: Vec::new(), data });
        }

        let store = store.map_or(StoreState::None, |store| StoreState::Idle(Box::new(store)));
        Self { store, pending, failed: [false; KINDS], retry_at: None, failure: None }
    }

    /// Queues a save. If there is no store, returns `seq` so that it can be confirmed immediately.
    pub(crate) fn save<R: Runtime>(
        &mut self,
        tasks: &Tasks<R>,
        seq: Option<u64>,
        data: Save,
    ) -> Option<u64> {
        match self.store {
            StoreState::None => return seq,
            StoreState::Lost => return None,
            StoreState::Idle(_) | StoreState::Saving => {
                self.enqueue(SaveRequest { seqs: Vec::from_iter(seq), data })
            }
        }

        self.start(tasks);
        None
    }

    /// Handles a finished save. Returns the sequence numbers to confirm to the node.
    pub(crate) fn on_saved<R: Runtime>(
        &mut self,
        tasks: &Tasks<R>,
        now: Mono,
        saved: Option<FinishedSave>,
    ) -> Vec<u64> {
        let Some(FinishedSave { store, request, result }) = saved else {
            tracing::error!("save task panicked; state will no longer be saved");
            self.store = StoreState::Lost;
            return Vec::new();
        };
        self.store = StoreState::Idle(store);

        if let Err(error) = result {
            self.failure = Some(error.to_string());
            self.failed[slot(&request.data)] = true;
            self.requeue(request);
            self.retry_at.get_or_insert(now + RETRY_DELAY);
            self.start(tasks);
            return Vec::new();
        }

        if self.retry_at.is_none() && self.pending.iter().all(Option::is_none) {
            self.failure = None;
        }
        self.start(tasks);
        request.seqs
    }

    /// Returns the reason why some state is not saved, if a save has failed.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Returns the time at which to call [`Persister::retry`].
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.retry_at
    }

    pub(crate) fn retry<R: Runtime>(&mut self, tasks: &Tasks<R>, now: Mono) {
        if self.retry_at.is_some_and(|at| at <= now) {
            self.retry_at = None;
            self.failed = [false; KINDS];
            self.start(tasks);
        }
    }

    /// Returns `true` if a save is in flight. Queued saves start as soon as it completes.
    pub(crate) fn is_busy(&self) -> bool {
        matches!(self.store, StoreState::Saving)
    }

    /// Queues a save, superseding any pending save of the same kind.
    fn enqueue(&mut self, mut newer: SaveRequest) {
        let slot = &mut self.pending[slot(&newer.data)];
        if let Some(older) = slot.take() {
            newer.supersede(older);
        }
        *slot = Some(newer);
    }

    /// Requeues a failed save, unless a newer save of the same kind is pending.
    fn requeue(&mut self, failed: SaveRequest) {
        match &mut self.pending[slot(&failed.data)] {
            Some(newer) => newer.supersede(failed),
            empty => *empty = Some(failed),
        }
    }

    /// Returns `true` if a save of this kind is pending and may start. A certificate is unusable
    /// without its root, so it waits until the root is saved.
    fn is_ready(&self, kind: usize) -> bool {
        let awaits_root = kind == CERTIFICATE && self.failed[ROOT];
        self.pending[kind].is_some() && !self.failed[kind] && !awaits_root
    }

    /// Starts the most urgent pending save, unless one is in flight.
    fn start<R: Runtime>(&mut self, tasks: &Tasks<R>) {
        if !matches!(self.store, StoreState::Idle(_)) {
            return;
        }

        let Some(kind) = (0..KINDS).find(|&kind| self.is_ready(kind)) else { return };
        let Some(request) = self.pending[kind].take() else { return };
        let StoreState::Idle(mut store) = mem::replace(&mut self.store, StoreState::Saving) else {
            return;
        };

        let save = move || {
            let result = store.save(&request.data);
            FinishedSave { store, request, result }
        };
        tasks.blocking(save, TaskResult::Saved);
    }
}

/// Returns the index of a kind of save, in order of urgency. Epoch ceilings come first, because new
/// notes wait for them.
fn slot(data: &Save) -> usize {
    match data {
        Save::EpochCeiling(_) => 0,
        Save::Root(_) => ROOT,
        Save::Certificate(_) => CERTIFICATE,
        Save::Wills(_) => 3,
        Save::Delivered(_) => 4,
        Save::Records(_) => 5,
    }
}

impl SaveRequest {
    /// Replaces an older save of the same kind. Only epoch ceilings inherit its sequence numbers.
    fn supersede(&mut self, older: Self) {
        if let Save::EpochCeiling(_) = self.data {
            self.seqs.splice(0..0, older.seqs);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::StoreError;

    fn ceiling(dir: &tempfile::TempDir) -> u64 {
        Store::open(dir.path()).expect("store is unlocked").load().stored.epoch_ceiling
    }

    #[test]
    fn saves_are_serialised_and_coalesced_by_kind() {
        let dir = tempfile::tempdir().expect("create temp dir");
        let (tasks, done) = Tasks::immediate();
        let mut persister = Persister::new(Some(Store::open(dir.path()).expect("open store")));
        for n in 1..=4 {
            assert_eq!(persister.save(&tasks, Some(n), Save::EpochCeiling(n * 1_000)), None);
        }
        assert!(
            persister.save(&tasks, Some(5), Save::Records(vec![1])).is_none()
                && persister.is_busy()
        );
        let mut confirmed = Vec::new();
        while let Ok(result) = done.try_recv() {
            assert!(done.is_empty(), "only one save should be in flight");
            let TaskResult::Saved(saved) = result else { panic!("expected a save result") };
            confirmed.push(persister.on_saved(&tasks, Mono::ORIGIN, saved));
        }
        assert_eq!(confirmed, [vec![1], vec![2, 3, 4], vec![5]]);
        drop(persister);
        assert_eq!(ceiling(&dir), 4_000);
    }

    #[test]
    fn r18_root_is_saved_before_its_certificate() {
        let dir = tempfile::tempdir().expect("create temp dir");
        let (tasks, done) = Tasks::immediate();
        let mut persister = Persister::new(Some(Store::open(dir.path()).expect("open store")));

        // The first save is in flight, so the next two are queued and then run in priority order.
        assert_eq!(persister.save(&tasks, Some(1), Save::EpochCeiling(1_000)), None);
        assert_eq!(persister.save(&tasks, Some(2), Save::Certificate(vec![1])), None);
        assert_eq!(persister.save(&tasks, Some(3), Save::Root(vec![2])), None);

        let mut order = Vec::new();
        while let Ok(TaskResult::Saved(Some(saved))) = done.try_recv() {
            order.push(saved.request.seqs[0]);
            // The contents are dummies, so force the save to succeed.
            persister.on_saved(
                &tasks,
                Mono::ORIGIN,
                Some(FinishedSave { result: Ok(()), ..saved }),
            );
        }

        assert_eq!(order, [1, 3, 2], "a certificate is unusable without its root");
    }

    #[test]
    fn failed_save_is_retried_and_confirmed_only_on_success() {
        let dir = tempfile::tempdir().expect("create temp dir");
        let (tasks, done) = Tasks::immediate();
        let mut persister = Persister::new(Some(Store::open(dir.path()).expect("open store")));
        assert_eq!(persister.save(&tasks, Some(1), Save::EpochCeiling(1_000)), None);
        let Ok(TaskResult::Saved(Some(saved))) = done.try_recv() else {
            panic!("expected a finished save")
        };
        let full = std::io::Error::from(std::io::ErrorKind::StorageFull);
        let failed = Err(StoreError::Io { path: dir.path().into(), cause: full });
        assert!(
            persister
                .on_saved(&tasks, Mono::ORIGIN, Some(FinishedSave { result: failed, ..saved }))
                .is_empty()
        );
        assert_eq!(persister.save(&tasks, Some(2), Save::EpochCeiling(2_000)), None);
        persister.retry(&tasks, Mono::ORIGIN);
        assert!(done.is_empty(), "retry should wait for its deadline");
        persister.retry(&tasks, persister.deadline().expect("retry is scheduled"));
        let Ok(TaskResult::Saved(saved)) = done.try_recv() else {
            panic!("expected a retried save")
        };
        assert_eq!(persister.on_saved(&tasks, Mono::ORIGIN, saved), [1, 2]);
        assert_eq!(persister.deadline(), None);
        drop(persister);
        assert_eq!(ceiling(&dir), 2_000);
    }

    #[test]
    fn failing_save_does_not_block_other_kinds() {
        let dir = tempfile::tempdir().expect("create temp dir");
        let (tasks, done) = Tasks::immediate();
        let mut persister = Persister::new(Some(Store::open(dir.path()).expect("open store")));
        persister.save(&tasks, Some(1), Save::Root(b"not a root".to_vec()));
        persister.save(&tasks, Some(2), Save::Certificate(vec![1]));
        persister.save(&tasks, Some(3), Save::Records(vec![1]));
        let mut confirmed = Vec::new();
        while let Ok(TaskResult::Saved(saved)) = done.try_recv() {
            confirmed.extend(persister.on_saved(&tasks, Mono::ORIGIN, saved));
        }
        assert_eq!(confirmed, [3], "only the certificate should wait for the root");
    }

    #[test]
    fn save_without_store_is_confirmed_immediately() {
        let (tasks, done) = Tasks::immediate();
        assert_eq!(Persister::new(None).save(&tasks, Some(7), Save::EpochCeiling(1)), Some(7));
        assert!(done.is_empty());
    }
}
