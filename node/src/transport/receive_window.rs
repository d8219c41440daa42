//! The limit on the unread data of one link.
//!
//! QUIC cannot take back flow-control credit. quinn therefore grants credit whenever its window grows, but records
//! only a debt when it shrinks. A peer that kept opening and closing streams would collect credit without bound.
//! This window shrinks only as data is read, so the peer's credit never exceeds the largest size that the window has had.

use crate::limits::{BODY_WINDOW_MAX, LINK_WINDOW};
use std::time::{Duration, Instant};

#[derive(Debug)]
pub(super) struct ReceiveWindow {
    /// The size that the link's lanes, streams and bodies need.
    needed: u64,
    /// The size of quinn's window, which is at least `needed`.
    size: u64,
    /// The part of `needed` that lets requests and responses fill a long path.
    for_bodies: u64,
    /// The start of the current round trip, and the bytes of bodies that have been read in it.
    round: Option<(Instant, u64)>,
}

impl Default for ReceiveWindow {
    fn default() -> Self {
        Self { needed: LINK_WINDOW.into(), size: LINK_WINDOW.into(), for_bodies: 0, round: None }
    }
}

impl ReceiveWindow {
    /// Sets the size that lanes and streams need. Returns the window's new size.
    pub(super) fn set_needed(&mut self, needed: u64) -> u64 {
        self.needed = needed + self.for_bodies;
        self.size = self.size.max(self.needed);
        self.size
    }

    pub(super) fn for_bodies(&self) -> u64 {
        self.for_bodies
    }

    /// Counts bytes of requests and responses. If a quarter of their window arrives within one round trip, the window
    /// will soon limit the sender, so it doubles, by at most `available` bytes. Returns the growth, after which
    /// [`ReceiveWindow::set_needed`] must follow.
    pub(super) fn on_bodies_read(
        &mut self,
        bytes: usize,
        available: u64,
        round_trip: Duration,
        now: Instant,
    ) -> u64 {
        self.round.take_if(|(start, _)| now > *start + round_trip);
        let (_, read) = self.round.get_or_insert((now, 0));
        *read += bytes as u64;

        let window = u64::from(LINK_WINDOW) + self.for_bodies;
        if *read < window / 4 {
            return 0;
        }

        let growth = window.min(BODY_WINDOW_MAX - self.for_bodies).min(available);
        self.for_bodies += growth;
        growth
    }

    /// Records that `bytes` have been read. Returns the window's new size.
    pub(super) fn on_read(&mut self, bytes: usize) -> u64 {
        self.size = self.size.saturating_sub(bytes as u64).max(self.needed);
        self.size
    }
}
