//! A member's simulated disk.

use ifrit_core::{MemberId, Persist, PersistedState, Protocol, internals::ViewSnapshot};

#[derive(Debug, Default)]
pub(super) struct Disk {
    epoch_ceiling: u64,
    records: Records,
}

#[derive(Clone, Debug)]
pub(super) enum Records {
    Bytes(Vec<u8>),
    /// A snapshot that is serialised only when read, so that 10⁴ disks can share each record.
    Saved(ViewSnapshot),
}

impl Default for Records {
    fn default() -> Self {
        Self::Bytes(Vec::new())
    }
}

#[derive(Clone, Debug)]
pub(super) enum DiskWrite {
    EpochCeiling(u64),
    Records(Records),
}

impl DiskWrite {
    /// Creates the write that the core requested. Returns `None` if a test state machine asks to
    /// persist records.
    pub(super) fn new(request: Persist, member: Option<&Protocol>) -> Option<Self> {
        match request {
            Persist::EpochCeiling(ceiling) => Some(Self::EpochCeiling(ceiling)),
            Persist::Records => Some(Self::Records(Records::Saved(member?.view().saved()))),
        }
    }
}

impl Disk {
    pub(super) fn new(stored: PersistedState) -> Self {
        Self { epoch_ceiling: stored.epoch_ceiling, records: Records::Bytes(stored.records) }
    }

    pub(super) fn write(&mut self, write: DiskWrite) {
        match write {
            DiskWrite::EpochCeiling(ceiling) => self.epoch_ceiling = ceiling,
            DiskWrite::Records(records) => self.records = records,
        }
    }

    /// Returns the disk contents as read by the member `me`.
    pub(super) fn read(&self, me: &MemberId) -> PersistedState {
        let records = match &self.records {
            Records::Bytes(bytes) => bytes.clone(),
            Records::Saved(saved) => {
                let mut bytes = Vec::new();
                saved.snapshot(me, &mut bytes);
                bytes
            }
        };
        PersistedState { epoch_ceiling: self.epoch_ceiling, records }
    }
}
