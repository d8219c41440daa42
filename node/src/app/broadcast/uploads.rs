//! The requests of one neighbour, and the order in which they are served.
//!
//! Authors get equal numbers of bytes, however many topics they use and however large their
//! broadcasts are. This is start-time fair queueing. The series of one author take turns.

use super::{fetch::Transfer, queue::SeriesQueue};
use crate::limits::BROADCAST_OFFERS_PER_PEER;
use ifrit_core::{MemberId, records::SeriesId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct Uploads {
    /// The requests for each author's series, and the virtual time of that author's next turn.
    authors: BTreeMap<MemberId, (u64, SeriesQueue<Transfer>)>,
    turns: BTreeSet<(u64, MemberId)>,
    /// The virtual time: the bytes that an author with an endless backlog would have been sent.
    now: u64,
    len: usize,
    /// The local series whose delivery position the neighbour is asked for after these requests.
    pub(super) to_confirm: BTreeSet<SeriesId>,
}

impl Uploads {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Replaces the request for a series. An empty one only cancels it.
    pub(super) fn set(&mut self, series_id: SeriesId, transfer: Transfer) {
        self.remove(series_id);
        if transfer.range.is_empty() {
            return;
        }

        // A correct peer has at most one request per offer, so some of these are obsolete.
        if self.len >= 2 * BROADCAST_OFFERS_PER_PEER {
            self.pop();
        }

        let (turn, queue) =
            self.authors.entry(series_id.author).or_insert_with(|| (self.now, Default::default()));
        queue.push(series_id, transfer);
        self.turns.insert((*turn, series_id.author));
        self.len += 1;
    }

    /// Removes the request whose turn it is.
    pub(super) fn pop(&mut self) -> Option<(SeriesId, Transfer)> {
        let &(turn, author) = self.turns.first()?;
        self.now = turn;
        self.remove(self.authors[&author].1.first()?)
    }

    /// Ends the turn of an author, of whose broadcasts this many `bytes` have been sent.
    pub(super) fn end_turn(&mut self, author: MemberId, bytes: usize) {
        let Some((turn, _)) = self.authors.get_mut(&author) else { return };
        self.turns.remove(&(*turn, author));
        *turn = self.now + bytes as u64;
        self.turns.insert((*turn, author));
    }

    pub(super) fn remove(&mut self, series_id: SeriesId) -> Option<(SeriesId, Transfer)> {
        let (turn, queue) = self.authors.get_mut(&series_id.author)?;
        let request = queue.remove(series_id)?;
        self.len -= 1;

        if queue.is_empty() {
            self.turns.remove(&(*turn, series_id.author));
            self.authors.remove(&series_id.author);
        }
        Some(request)
    }
}
