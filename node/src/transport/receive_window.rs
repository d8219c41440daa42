//! Sizes a link's QUIC receive window, which limits how much unread data the peer can make this
//! member buffer.
//!
//! The size that a link needs changes as streams open and close, but QUIC cannot take back
//! flow-control credit. When its window shrinks, quinn only records a debt, which it deducts from
//! the credit for later reads. When its window grows, it grants new credit at once, regardless of
//! that debt. This window therefore shrinks only as data is read, which keeps the debt from
//! accumulating.
//!
//! For example, Bob repeatedly opens and closes a stream that needs 64 KiB, and sends no data. His
//! credit in KiB is:
//!
//! ```text
//!                           start   open   close   open   close   open
//! if the window shrank       512    576     576    640     640    704   and so on, without bound
//! with this window           512    576     576    576     576    576
//! ```
//!
//! After the last stream has closed, the window returns to 512 KiB once 64 KiB have been read.
//!
//! The window also grows when the *bodies* of requests and responses arrive quickly, because a peer
//! can send at most one window per round trip. Reading 128 KiB of bodies in one round trip doubles
//! the initial 512 KiB.

use crate::limits::{BODY_WINDOW_MAX, LINK_WINDOW};
use std::time::{Duration, Instant};

#[derive(Debug)]
pub(super) struct ReceiveWindow {
    /// The size that the link's lanes, streams and bodies need.
    needed: u64,
    /// The size of quinn's window, which is at least `needed`.
    size: u64,
    /// The part of `needed` that has been added for the throughput of bodies. It never shrinks.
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
    /// Sets the size that lanes and streams need. [`Self::on_read`] applies an increase at once, and
    /// a decrease gradually.
    pub(super) fn set_needed(&mut self, needed: u64) {
        self.needed = needed + self.for_bodies;
    }

    pub(super) fn for_bodies(&self) -> u64 {
        self.for_bodies
    }

    /// Counts bytes of requests and responses. If a quarter of their window arrives within one
    /// round trip, the window will soon limit the sender, so it doubles, by at most `available`
    /// bytes. Returns the growth, after which [`ReceiveWindow::set_needed`] must follow.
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

        // The rest of `size` is set aside for lanes and message streams, so bodies cannot count on
        // it.
        let window = u64::from(LINK_WINDOW) + self.for_bodies;
        if *read < window / 4 {
            return 0;
        }

        let growth = window.min(BODY_WINDOW_MAX - self.for_bodies).min(available);
        self.for_bodies += growth;
        growth
    }

    /// Shrinks the window towards the needed size, by at most the `bytes` that have been read,
    /// since the peer has spent that much credit. Returns the window's new size.
    pub(super) fn on_read(&mut self, bytes: usize) -> u64 {
        self.size = self.size.saturating_sub(bytes as u64).max(self.needed);
        self.size
    }
}
