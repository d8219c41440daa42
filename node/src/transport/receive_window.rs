//! The limit on the unread data of one link.
//!
//! QUIC cannot take back flow-control credit. quinn therefore grants credit whenever its window grows, but records
//! only a debt when it shrinks. A peer that kept opening and closing streams would collect credit without bound.
//! This window shrinks only as data is read, so the peer's credit never exceeds the largest size that the window has had.

use crate::limits::LINK_WINDOW;

#[derive(Debug)]
pub(super) struct ReceiveWindow {
    /// The size that the link's lanes and streams need.
    needed: u64,
    /// The size of quinn's window, which is at least `needed`.
    size: u64,
}

impl Default for ReceiveWindow {
    fn default() -> Self {
        Self { needed: LINK_WINDOW.into(), size: LINK_WINDOW.into() }
    }
}

impl ReceiveWindow {
    /// Sets the size that is needed. Returns the window's new size.
    pub(super) fn set_needed(&mut self, needed: u64) -> u64 {
        self.needed = needed;
        self.size = self.size.max(needed);
        self.size
    }

    /// Records that `bytes` have been read. Returns the window's new size.
    pub(super) fn on_read(&mut self, bytes: usize) -> u64 {
        self.size = self.size.saturating_sub(bytes as u64).max(self.needed);
        self.size
    }
}
