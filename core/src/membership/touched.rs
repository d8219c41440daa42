//! Tracks which members have changed. The monitored set depends on only a few members, so most
//! changes need no ring scan.

use super::Ix;
use alloc::vec::Vec;

/// Maximum number of individually tracked changes, above which all members count as changed. This
/// bounds memory use, and that many changes probably include a nearby member anyway.
const TRACKED_MAX: usize = 256;

/// The members whose note, status or accusations changed since the last check.
#[derive(Clone, Debug, Default)]
pub(crate) struct Touched {
    all: bool,
    members: Vec<Ix>,
}

impl Touched {
    /// Returns a set in which all members count as changed.
    pub(crate) fn all() -> Self {
        Self { all: true, members: Vec::new() }
    }

    pub(super) fn add(&mut self, ix: Ix) {
        if self.all || self.members.last() == Some(&ix) {
            return;
        }
        self.members.push(ix);
        if self.members.len() > TRACKED_MAX {
            *self = Self::all();
        }
    }

    /// Returns `true` if any of `members` may have changed. `members` must be sorted.
    pub(crate) fn any_of(&self, members: &[Ix]) -> bool {
        self.all || self.members.iter().any(|ix| members.binary_search(ix).is_ok())
    }
}
