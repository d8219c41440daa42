//! Asks for newer notes of accused members (R13).
//!
//! Whatever synchronisation does, this happens after each quarter of the answer time: each accused member, and a third
//! of the ring neighbours in turn, are asked for newer notes of the accused. So all neighbours have been asked before the
//! accused goes down. Asking all of them each time would be most of the traffic that a crash causes.

use super::frames::want_newer;
use super::requests::Asker;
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

/// Turns in which all ring neighbours are asked: fewer than the answer time has quarters.
const TURNS: usize = 3;

#[derive(Debug, Default)]
pub(crate) struct Inquiries {
    next: Option<Mono>,
    /// Who was asked last.
    last: Option<MemberId>,
}

impl Inquiries {
    pub(crate) fn next(&self) -> Option<Mono> {
        self.next
    }

    pub(crate) fn poll(&mut self, detector: &Detector, asker: &mut Asker<'_>, now: Mono) {
        let Asker { members, out, rng } = asker;
        if members.suspects().len() == 0 {
            self.next = None;
            return;
        }
        let quarter = members.params().answer_time / 4;
        if *self.next.get_or_insert(now + quarter) > now {
            return;
        }
        self.next = Some(now + quarter);
        mark!(R13AskAccused);
        // If they do not fit one frame, a random part of them is next.
        let skip = rng.below(members.suspects().len().div_ceil(WANT_MAX) as u64) as usize;
        let accused: Vec<Ix> = members.suspects().skip(skip * WANT_MAX).take(WANT_MAX).collect();
        let newer = |ix: &Ix| Want { accusations: None, ..want_newer(members, *ix) };
        let wants: Vec<Want> = accused.iter().map(newer).collect();
        // Each accused member is asked only for its own note: when many crash at once, most of them do not answer.
        for (ix, want) in accused.iter().zip(&wants) {
            out.send(members.id(*ix), Lane::Urgent, Frame::Want(alloc::vec![want.clone()]).encode());
        }
        let frame = Frame::Want(wants).encode();
        for peer in self.next_neighbours(detector.neighbours()) {
            if !members.ix(&peer).is_some_and(|ix| members.is_suspected(ix)) {
                out.send(peer, Lane::Urgent, frame.clone());
            }
        }
    }

    /// The neighbours whose turn it is: all have had theirs after [`TURNS`].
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
    fn r13_all_neighbours_are_asked_within_three_turns() {
        for count in 1..20 {
            let all: IdSet = (0..count).map(|n| MemberId([n; 32])).collect();
            let mut inquiries = Inquiries::default();
            let asked: BTreeSet<MemberId> =
                (0..TURNS).flat_map(|_| inquiries.next_neighbours(&all)).collect();
            assert!(asked.iter().eq(all.iter()));
        }
    }
}
