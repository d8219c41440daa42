//! Which members a newcomer's contacts report as down (R16).
//!
//! Accusations of members that crashed long ago are over other such members, so a newcomer would need one answer time for
//! each layer. Instead it asks its contacts. One of them is correct, and a member that is down for a correct one is not
//! correct and connected (R17). So a member is down at once if **all** contacts say so. A single contact needs a second
//! opinion, from any other peer. If at least half of them say so, the member is only doubted: it is not reported as up, and
//! its accusations decide.

use crate::{
    api::event::Lane,
    id::MemberId,
    limits::{DOWN_PAGE_MAX, DOWN_REPORT_MAX},
    links::Outbox,
    membership::{Ix, Membership},
    time::Mono,
    wire::{DownEntry, Frame},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

#[derive(Debug)]
pub(crate) enum DownReports {
    /// This member is joining: the report of each contact.
    Collecting(BTreeMap<MemberId, BTreeSet<DownEntry>>),
    /// It has joined with the report of one contact only.
    Unconfirmed {
        contact: MemberId,
        entries: BTreeSet<DownEntry>,
    },
    Closed,
}

/// What follows from the reports when a member joins.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) down: Vec<Ix>,
    /// Includes those that are down.
    pub(crate) doubted: BTreeSet<Ix>,
}

impl DownReports {
    pub(crate) fn new() -> Self {
        Self::Collecting(BTreeMap::new())
    }

    /// Whether a peer's report is wanted now.
    pub(crate) fn wants(&self, peer: &MemberId, is_contact: bool) -> bool {
        match self {
            Self::Collecting(reports) => is_contact && !reports.contains_key(peer),
            Self::Unconfirmed { contact, .. } => contact != peer,
            Self::Closed => false,
        }
    }

    /// A peer has sent a page of its report. Returns the members for which that is the second opinion.
    pub(crate) fn on_page(
        &mut self,
        from: MemberId,
        is_contact: bool,
        page: &[DownEntry],
        members: &Membership,
    ) -> Vec<Ix> {
        match self {
            Self::Collecting(reports) if is_contact => {
                let report = reports.entry(from).or_default();
                report.extend(page.iter().take(DOWN_REPORT_MAX - report.len()));
                Vec::new()
            }
            Self::Unconfirmed { contact, entries } if *contact != from => page
                .iter()
                .filter(|entry| entries.remove(entry))
                .filter_map(|entry| resolve(entry, members))
                .collect(),
            Self::Collecting(_) | Self::Unconfirmed { .. } | Self::Closed => Vec::new(),
        }
    }

    /// This member has joined. A contact that has not answered is not correct, and does not count.
    pub(crate) fn tally(&mut self, members: &Membership) -> Tally {
        let Self::Collecting(mut reports) = core::mem::replace(self, Self::Closed) else {
            return Tally::default();
        };
        planted!(DownReportsIgnored => return Tally::default());
        let mut votes: BTreeMap<Ix, usize> = BTreeMap::new();
        reports
            .values()
            .flatten()
            .filter_map(|entry| resolve(entry, members))
            .for_each(|ix| *votes.entry(ix).or_default() += 1);
        let with = |least: usize| votes.iter().filter(move |(_, votes)| **votes >= least).map(|(ix, _)| *ix);
        let tally = Tally {
            down: with(reports.len().max(2)).collect(),
            doubted: with(reports.len().div_ceil(2)).collect(),
        };
        if let (Some((contact, entries)), true) = (reports.pop_first(), reports.is_empty()) {
            *self = Self::Unconfirmed { contact, entries };
        }
        tally
    }

    /// No member is in doubt any more.
    pub(crate) fn close(&mut self) {
        *self = Self::Closed;
    }
}

/// The member of an entry, if it is live here with the same note.
fn resolve(entry: &DownEntry, members: &Membership) -> Option<Ix> {
    members
        .ix_by_prefix(&entry.id)
        .filter(|ix| members.is_live(*ix) && members.peer(*ix).note.epoch() == entry.epoch)
}

/// Sends a peer the members that are down here. Check its quota before (R13).
pub(crate) fn send_down_report(to: MemberId, members: &Membership, out: &mut Outbox, now: Mono) {
    let entry = |ix| DownEntry { id: members.id(ix).prefix(), epoch: members.peer(ix).note.epoch() };
    let mut entries = members.down().take(DOWN_REPORT_MAX).map(entry).peekable();
    loop {
        out.upload(to, Lane::Sync, Frame::Down(entries.by_ref().take(DOWN_PAGE_MAX).collect()).encode(), now);
        if entries.peek().is_none() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, id, ix, network, world};

    fn page(down: &[u8]) -> Vec<DownEntry> {
        down.iter().map(|member| DownEntry { id: id(*member).prefix(), epoch: 1 }).collect()
    }

    #[test]
    fn r16_all_contacts_put_a_member_down_and_half_of_them_in_doubt() {
        let (members, mut reports) = (world(&network(RINGS)), DownReports::new());
        for (contact, down) in [(1, &[4, 5, 6][..]), (2, &[4, 5]), (3, &[4])] {
            reports.on_page(id(contact), true, &page(down), &members);
        }
        reports.on_page(id(6), false, &[], &members);
        let tally = reports.tally(&members);
        assert_eq!(
            (tally.down, tally.doubted),
            ([ix(&members, 4)].into(), [4, 5].map(|at| ix(&members, at)).into())
        );
    }

    #[test]
    fn r16_one_contact_needs_a_second_opinion() {
        let (members, mut reports) = (world(&network(RINGS)), DownReports::new());
        reports.on_page(id(1), true, &page(&[4, 5]), &members);
        assert!(reports.tally(&members).down.is_empty());
        assert!(reports.on_page(id(1), true, &page(&[4, 5]), &members).is_empty());
        assert_eq!(reports.on_page(id(2), false, &page(&[3, 4]), &members), [ix(&members, 4)]);
    }
}
