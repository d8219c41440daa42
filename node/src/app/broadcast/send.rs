//! Chooses the next frame for a neighbour.
//!
//! A stream is ordered, so a large broadcast would hold up the announcements and the small broadcasts
//! of all other authors. Requests that cover a large broadcast are therefore served as *bulk*, on a
//! stream of their own. The whole response uses one stream, which keeps it in order.

use super::{
    BroadcastFrame, BroadcastState, Timer, UPLOAD_LIMIT,
    fetch::Transfer,
    store::{MessageStore, Stamp, Stored, size},
};
use crate::{limits::BROADCAST_OVERHEAD, types::flow::Size};
use ifrit_core::{MemberId, Mono, records::SeriesId};
use std::ops::Range;

enum Upload {
    Frame(BroadcastFrame),
    /// None of the requested broadcasts is stored, so the neighbour must be told which are.
    Unavailable(SeriesId, Transfer),
}

impl BroadcastState {
    /// Returns the next announcement or broadcast to send to a neighbour, apart from bulk.
    pub(crate) fn next_content(&mut self, now: Mono, to: &MemberId) -> Option<BroadcastFrame> {
        if self.is_throttled(now, to) {
            return None;
        }

        let peer = self.peers.get_mut(to)?;
        if peer.has_content() && peer.asked_at.is_none() {
            peer.asked_at = Some(Stamp::at(now));
            return Some(BroadcastFrame::AskAge);
        }

        let series = peer.take_pending_tips();
        let stored = series
            .into_iter()
            .map(|series_id| self.store.range(series_id))
            .filter(|(range, _)| !range.is_empty());
        let tips: Vec<_> = stored.map(|(_, tip)| tip).collect();
        if !tips.is_empty() {
            peer.uploaded.take(tips.as_flattened().len() as u64, UPLOAD_LIMIT, now);
            return Some(BroadcastFrame::Tips(tips));
        }

        // Until the peer has stated its age, assume the latest possible start: the time at which it
        // was asked.
        let since = peer.started_at.or(peer.asked_at)?;
        let is_age_known = peer.started_at.is_some();

        while let Some(series_id) = peer.next_pending_range() {
            let (range, frame) = announcement(&self.store, series_id, since, is_age_known);
            let theirs = self.fetches.get(&series_id).and_then(|fetch| fetch.offers.get(to));
            if !range.is_empty() && theirs.is_none_or(|theirs| theirs.range.end < range.end) {
                peer.uploaded.take(BroadcastFrame::RANGE_BYTES as u64, UPLOAD_LIMIT, now);
                return Some(frame);
            }
        }

        match self.next_upload(now, to, Size::Small)? {
            Upload::Frame(frame) => Some(frame),
            Upload::Unavailable(series_id, _) => {
                Some(announcement(&self.store, series_id, since, is_age_known).1)
            }
        }
    }

    /// Returns the next frame for a neighbour's bulk stream.
    pub(crate) fn next_bulk(&mut self, now: Mono, to: &MemberId) -> Option<BroadcastFrame> {
        while !self.is_throttled(now, to) {
            match self.next_upload(now, to, Size::Large)? {
                Upload::Frame(frame) => return Some(frame),
                // Announcements must stay in order, so the other stream responds.
                Upload::Unavailable(series_id, transfer) => {
                    self.peers.get_mut(to)?.uploads(Size::Small).set(series_id, transfer);
                    self.active.insert(*to);
                }
            }
        }
        None
    }

    /// Returns `true` if a neighbour's frames must wait for its upload quota, and sets a timer then.
    fn is_throttled(&mut self, now: Mono, to: &MemberId) -> bool {
        let Some(peer) = self.peers.get(to) else { return false };
        let is_throttled = peer.has_content() && !peer.uploaded.has(1, UPLOAD_LIMIT, now);
        if is_throttled {
            self.timers.insert((peer.uploaded.ready_at(1, UPLOAD_LIMIT), Timer::Peer(*to)));
        }
        is_throttled
    }

    /// Serves the request whose turn it is.
    fn next_upload(&mut self, now: Mono, to: &MemberId, class: Size) -> Option<Upload> {
        let peer = self.peers.get_mut(to)?;
        let uploads = peer.uploads(class);
        let Some((series_id, mut transfer)) = uploads.pop() else {
            let series_id = uploads.to_confirm.pop_first()?;
            return Some(Upload::Frame(BroadcastFrame::Confirm { series_id }));
        };

        let (stored, _) = self.store.range(series_id);
        let sequence = transfer.range.start.max(stored.start);
        let entry = self.store.entry(series_id, sequence).filter(|_| sequence < transfer.range.end);
        let Some(Stored { sent, message, .. }) = entry else {
            peer.uploaded.take(BROADCAST_OVERHEAD as u64, UPLOAD_LIMIT, now);
            return Some(Upload::Unavailable(series_id, transfer));
        };

        let has_more = transfer.advance(sequence, size(message));
        if has_more {
            uploads.set(series_id, transfer);
        }
        uploads.end_turn(series_id.author, size(message));

        // The first upload of a local broadcast is followed by a request to confirm it.
        if let Some(published) = self.published.get_mut(&series_id)
            && published.is_unsent(sequence)
        {
            let is_last = self.store.next(series_id) == Some(sequence + 1);
            published.unsent_bytes =
                if is_last { 0 } else { published.unsent_bytes - size(message) };
            published.uploaded = sequence + 1;
            published.stalls_at = now + self.stall_timeout;
            uploads.to_confirm.insert(series_id);
        }

        peer.uploaded.take(message.signed().bytes().len() as u64, UPLOAD_LIMIT, now);
        let age = sent.age(now).try_into().unwrap_or(u32::MAX);
        Some(Upload::Frame(BroadcastFrame::Body(age, message.signed().bytes().to_vec())))
    }

    /// Returns the next request or response to send to a neighbour.
    pub(crate) fn next_pull(&mut self, now: Mono, to: &MemberId) -> Option<BroadcastFrame> {
        let peer = self.peers.get_mut(to)?;
        if peer.needs_age {
            peer.needs_age = false;
            // Round up, because both ends truncate their clocks.
            return Some(BroadcastFrame::Age(self.since.age(now).saturating_add(1)));
        }
        if peer.needs_resync {
            peer.needs_resync = false;
            return Some(BroadcastFrame::Again);
        }

        if let Some(series_id) = peer.to_report.pop_first() {
            let next = self.store.next(series_id).unwrap_or(0);
            return Some(BroadcastFrame::Delivered { series_id, next });
        }
        if !peer.unknown.is_empty() {
            return Some(BroadcastFrame::Unknown(std::mem::take(&mut peer.unknown)));
        }

        let (series_id, range) = peer.pulls.pop_first()?;
        Some(BroadcastFrame::Pull { series_id, first: range.start, next: range.end })
    }
}

/// Returns the part of a series to offer to a peer that started at `since`, and the frame that
/// offers it.
fn announcement(
    store: &MessageStore,
    series_id: SeriesId,
    since: Stamp,
    is_age_known: bool,
) -> (Range<u64>, BroadcastFrame) {
    let (stored, tip) = store.range(series_id);
    let (first, is_start) = store.first_since(series_id, since);

    // If some broadcasts may predate the peer, offer nothing until its age is known.
    let first = if is_age_known || first == stored.start { first } else { stored.end };
    let is_start = is_start && is_age_known;
    (first..stored.end, BroadcastFrame::Range { series_id, first, next: stored.end, tip, is_start })
}
