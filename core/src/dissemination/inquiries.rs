//! Polls for newer notes from accused members (R13).
//!
//! Every quarter of the rebuttal timeout, independently of synchronisation, newer notes are
//! requested from each accused member and from a rotating third of the ring neighbours. All
//! neighbours are thus queried before the accused goes down. Querying all of them in every round
//! would dominate the traffic caused by a crash.

use super::frames::want_newer;
use super::requests::Requester;
use crate::{
    api::event::Lane,
    detector::Detector,
    id::MemberId,
    id_map::IdSet,
    limits::WANT_MAX,
    membership::Ix,
    time::Mono,
    wire::{Frame, Want},
};
use alloc::{collections::BTreeSet, vec::Vec};

/// Number of rounds needed to query all ring neighbours. Must be fewer than the four rounds in a
/// rebuttal timeout.
const TURNS: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct Inquiries {
    next: Option<Mono>,
    /// The most recently queried neighbour.
    last: Option<MemberId>,
}

impl Inquiries {
    pub(crate) fn next(&self) -> Option<Mono> {
        self.next
    }

    pub(crate) fn poll(&mut self, detector: &Detector, requester: &mut Requester<'_>, now: Mono) {
        let Requester { members, out, rng } = requester;
        if members.suspects().len() == 0 {
            self.next = None;
            return;
        }
        let quarter = members.params().rebuttal_timeout / 4;
        if *self.next.get_or_insert(now + quarter) > now {
            return;
        }
        self.next = Some(now + quarter);
        mark!(R13AskAccused);
        // If the suspects do not fit in one frame, pick a random chunk of them.
        let skip = rng.below(members.suspects().len().div_ceil(WANT_MAX) as u64) as usize;
        let accused: Vec<Ix> = members.suspects().skip(skip * WANT_MAX).take(WANT_MAX).collect();
        let newer = |ix: &Ix| Want { accusations: None, ..want_newer(members, *ix) };
        let wants: Vec<Want> = accused.iter().map(newer).collect();
        // Query each accused member only for its own note: when many members crash at once, most of
        // them will not respond.
        for (ix, want) in accused.iter().zip(&wants) {
            out.send(
                members.id(*ix),
                Lane::Urgent,
                Frame::Want(alloc::vec![want.clone()]).encode(),
            );
        }
        let frame = Frame::Want(wants).encode();
        for peer in self.next_neighbours(detector.neighbours()) {
            if !members.ix(&peer).is_some_and(|ix| members.is_suspected(ix)) {
                out.send(peer, Lane::Urgent, frame.clone());
            }
        }
    }

    /// Returns the neighbours to query in this round. All neighbours are covered within [`TURNS`]
    /// rounds.
    fn next_neighbours(&mut self, all: &IdSet) -> BTreeSet<MemberId> {
        let after = all.iter().skip_while(|id| Some(**id) <= self.last);
        let turn = after.chain(all.iter()).take(all.len().div_ceil(TURNS));
        let turn: Vec<MemberId> = turn.copied().collect();
        self.last = turn.last().copied();
        turn.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r13_all_neighbours_are_queried_within_three_rounds() {
        for count in 1..20 {
            let all: IdSet = (0..count).map(|n| MemberId([n; 32])).collect();
            let mut inquiries = Inquiries::default();
            let asked: BTreeSet<MemberId> =
                (0..TURNS).flat_map(|_| inquiries.next_neighbours(&all)).collect();
            assert!(asked.iter().eq(all.iter()));
        }
    }
}
