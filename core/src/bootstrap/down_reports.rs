//! Which members a newcomer's contacts report as down (R16).
//!
//! Accusations of members that crashed long ago are over other such members, so a newcomer would need one answer time for
//! each layer. Instead it asks its contacts. One of them is correct, and a member that is down for a correct one is not
//! correct and connected (R17). So a member is down without an answer time if **all** contacts that answered a dial say so.
//! The correct contact may be the slowest, or one that sends no report. So that is decided only when no dial of a contact is
//! pending, and not at all while a report is missing. A single contact needs a second opinion, from any other peer.
//!
//! If some say that a member is not live, it is only doubted: it is not reported as up for now. Contacts that others have
//! named count only for that, and only if no other has reported.

use super::remembered::{Doubt, Remembered};
use crate::{
    api::event::Lane,
    id::{IdPrefix, MemberId},
    limits::{DOWN_PAGE_MAX, DOWN_REPORT_MAX},
    links::Outbox,
    membership::{Ix, Membership},
    time::{Mono, Wall},
    wire::{DownEntry, Frame},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

#[derive(Debug)]
pub(crate) enum DownReports {
    /// Some contacts may still answer or report.
    Collecting {
        /// The own contacts that have had a link. They count even after that link has ended.
        answered: BTreeSet<MemberId>,
        reports: BTreeMap<MemberId, Report>,
    },
    /// Only one contact has answered.
    Unconfirmed {
        contact: MemberId,
        entries: Report,
        /// Entries that have got their second opinion. They are adopted in batches, which cost as much as one entry.
        confirmed: Vec<(IdPrefix, u64)>,
    },
    Closed,
}

/// One entry for each member.
type Report = BTreeMap<IdPrefix, DownEntry>;

/// What a joining member knows about itself, to judge missing reports.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Join<'a> {
    /// The own contacts whose whole view was compared.
    pub(crate) synced: &'a BTreeSet<MemberId>,
    /// Whether it started with the view of an earlier run.
    pub(crate) is_restart: bool,
    pub(crate) now: Wall,
}

impl DownReports {
    pub(crate) fn new() -> Self {
        Self::Collecting { answered: BTreeSet::new(), reports: BTreeMap::new() }
    }

    /// A contact that the CA, the operator or an earlier run named has a link.
    pub(crate) fn on_own_contact(&mut self, contact: MemberId) {
        if let Self::Collecting { answered, .. } = self {
            answered.insert(contact);
        }
    }

    pub(crate) fn is_collecting(&self) -> bool {
        matches!(self, Self::Collecting { .. })
    }

    /// Whether a peer's report is wanted now.
    pub(crate) fn wants(&self, peer: &MemberId, is_contact: bool) -> bool {
        match self {
            Self::Collecting { answered, reports } => {
                (is_contact || answered.contains(peer)) && !reports.contains_key(peer)
            }
            Self::Unconfirmed { contact, .. } => contact != peer,
            Self::Closed => false,
        }
    }

    /// A peer has sent a page of its report.
    pub(crate) fn on_page(&mut self, from: MemberId, is_contact: bool, page: &[DownEntry]) {
        match self {
            Self::Collecting { answered, reports } if is_contact || answered.contains(&from) => {
                let report = reports.entry(from).or_default();
                report
                    .extend(page.iter().take(DOWN_REPORT_MAX - report.len()).map(|entry| (entry.id, *entry)));
            }
            Self::Unconfirmed { contact, entries, confirmed } if *contact != from => {
                for entry in page.iter().filter(|entry| entry.is_down) {
                    if entries.get(&entry.id) == Some(entry) {
                        entries.remove(&entry.id);
                        confirmed.push((entry.id, entry.epoch));
                    }
                }
            }
            Self::Collecting { .. } | Self::Unconfirmed { .. } | Self::Closed => {}
        }
    }

    /// The members that are in doubt when this member joins.
    pub(crate) fn doubts(&self, members: &Membership, join: Join<'_>) -> BTreeMap<Ix, Doubt> {
        let mut doubts = BTreeMap::new();
        let Self::Collecting { answered, reports } = self else { return doubts };
        planted!(DownReportsIgnored => return doubts);
        let params = members.params();
        let has_own = reports.keys().any(|contact| answered.contains(contact));
        let counted = reports.iter().filter(|(contact, _)| !has_own || answered.contains(contact));
        let counted: Vec<&Report> = counted.map(|(_, report)| report).collect();
        let mut votes: BTreeMap<Ix, Vec<u64>> = BTreeMap::new();
        for entry in counted.iter().flat_map(|report| report.values()) {
            if let Some(ix) = resolve(&entry.id, entry.epoch, members) {
                votes.entry(ix).or_default().push(entry.epoch);
            }
        }
        for (ix, epochs) in votes {
            // A minority may lie. It only gets the time in which missing accusations are signed again (R6).
            let lasts = if epochs.len() * 2 > counted.len() { params.detection } else { params.answer_time };
            // A Byzantine contact must not lower the epoch, nor set it out of reach: this member passes it on in its reports.
            let limit = members.peer(ix).note.epoch().max(join.now.0);
            doubts.insert(ix, Doubt { epoch: epochs.into_iter().fold(0, u64::max).min(limit), lasts });
        }
        // Contacts without a report have not joined: all may have restarted together, with the same outdated disks. A
        // minority of Byzantine contacts must not decide that, by sending a report or by withholding one.
        let silent = join.synced.iter().filter(|contact| !reports.contains_key(contact)).count();
        if reports.is_empty() || join.is_restart && silent * 2 > join.synced.len() {
            // The last note of a member that was down everywhere is older than the answer time, but may be newer than the disk's.
            let epoch = join.now.0.saturating_sub(params.answer_time.as_millis() as u64);
            let is_old = |ix: &Ix| members.is_live(*ix) && members.peer(*ix).note.epoch() <= epoch;
            for ix in members.iter().map(|(_, ix)| ix).filter(is_old) {
                let epoch = doubts.get(&ix).map_or(epoch, |doubt| doubt.epoch.max(epoch));
                doubts.insert(ix, Doubt { epoch, lasts: params.detection });
            }
        }
        doubts
    }

    /// No dial of a contact is pending any more. If all that answered have reported, ends the collection, and returns the
    /// members that are down for all of them. After that, second opinions may be [wanted](Self::wants).
    pub(crate) fn decide(&mut self, members: &Membership) -> Option<Vec<Ix>> {
        let Self::Collecting { answered, reports } = self else { return None };
        planted!(DownReportsIgnored => return None);
        if !answered.iter().all(|contact| reports.contains_key(contact)) {
            return None;
        }
        reports.retain(|contact, _| answered.contains(contact));
        let (contact, entries) = reports.pop_first()?;
        if reports.is_empty() {
            *self = Self::Unconfirmed { contact, entries, confirmed: Vec::new() };
            return Some(Vec::new());
        }
        let is_unanimous = |entry: &&DownEntry| {
            entry.is_down && reports.values().all(|report| report.get(&entry.id) == Some(entry))
        };
        let down = entries.values().filter(is_unanimous);
        let down = down.filter_map(|entry| resolve_exactly(&entry.id, entry.epoch, members)).collect();
        *self = Self::Closed;
        Some(down)
    }

    /// The members that have got their second opinion since the last call.
    pub(crate) fn take_confirmed(&mut self, members: &Membership) -> Vec<Ix> {
        let Self::Unconfirmed { confirmed, .. } = self else { return Vec::new() };
        confirmed.drain(..).filter_map(|(id, epoch)| resolve_exactly(&id, epoch, members)).collect()
    }

    /// No member is in doubt any more.
    pub(crate) fn close(&mut self) {
        *self = Self::Closed;
    }
}

/// The member with this id, if it is live here with a note of this epoch.
fn resolve_exactly(id: &IdPrefix, epoch: u64, members: &Membership) -> Option<Ix> {
    resolve(id, epoch, members).filter(|ix| members.peer(*ix).note.epoch() == epoch)
}

/// The member with this id, if it is live here with a note that is not newer than `epoch`.
fn resolve(id: &IdPrefix, epoch: u64, members: &Membership) -> Option<Ix> {
    members.ix_by_prefix(id).filter(|ix| members.is_live(*ix) && members.peer(*ix).note.epoch() <= epoch)
}

/// Sends a peer the members that are not live here, or only remembered. Check its quota before (R13).
pub(crate) fn send_down_report(
    to: MemberId,
    members: &Membership,
    remembered: &Remembered,
    out: &mut Outbox,
    now: Mono,
) {
    let entry = |(id, ix): (&MemberId, Ix)| {
        let presumed = if members.is_live(ix) { remembered.presumed_epoch(id) } else { None };
        let epoch = members.peer(ix).note.epoch().max(presumed.unwrap_or(0));
        DownEntry { id: id.prefix(), epoch, is_down: members.is_down(id) }
    };
    let listed = members.iter().filter(|(id, ix)| !members.is_live(*ix) || remembered.is_unannounced(id));
    let mut entries = listed.take(DOWN_REPORT_MAX).map(entry).peekable();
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
        down.iter().map(|member| DownEntry { id: id(*member).prefix(), epoch: 1, is_down: true }).collect()
    }

    /// These own contacts have answered, and the first ones have sent these reports.
    fn collected(answered: &[u8], pages: &[&[DownEntry]]) -> DownReports {
        let mut reports = DownReports::new();
        answered.iter().for_each(|contact| reports.on_own_contact(id(*contact)));
        answered.iter().zip(pages).for_each(|(contact, page)| reports.on_page(id(*contact), false, page));
        reports
    }

    fn doubts(reports: &DownReports, members: &Membership, is_restart: bool) -> BTreeMap<Ix, Doubt> {
        reports.doubts(members, Join { synced: &[1, 2, 3].map(id).into(), is_restart, now: Wall(50_000) })
    }

    #[test]
    fn r16_all_contacts_put_a_member_down_and_fewer_in_doubt() {
        let members = world(&network(RINGS));
        let mut reports = collected(&[1, 2, 3], &[&page(&[4, 5, 6]), &page(&[4, 5]), &page(&[4])]);
        reports.on_page(id(5), true, &[]);
        reports.on_page(id(6), false, &[]);
        let doubts = doubts(&reports, &members, false);
        let (long, short) = (members.params().detection, members.params().answer_time);
        assert_eq!([4, 5, 6].map(|at| doubts[&ix(&members, at)].lasts), [long, long, short]);
        assert_eq!(reports.decide(&members), Some([ix(&members, 4)].into()));
    }

    #[test]
    fn r16_no_member_is_put_down_without_the_report_of_every_contact() {
        let members = world(&network(RINGS));
        for (answered, reporters) in [(&[1, 2, 3][..], 1), (&[1, 2, 3], 2), (&[], 0)] {
            let mut reports = collected(answered, &[&page(&[4])[..]; 2][..reporters]);
            [5, 6].into_iter().for_each(|referred| reports.on_page(id(referred), true, &page(&[4])));
            assert!(doubts(&reports, &members, false).contains_key(&ix(&members, 4)));
            assert_eq!(reports.decide(&members), None);
            assert!(reports.take_confirmed(&members).is_empty(), "a second opinion replaces no contact");
        }
    }

    #[test]
    fn r16_a_contact_can_neither_lower_a_reported_epoch_nor_set_it_out_of_reach() {
        let members = world(&network(RINGS));
        let entry = |epoch| [DownEntry { id: id(4).prefix(), epoch, is_down: false }];
        for (lie, epoch) in [(u64::MAX, 50_000), (1, 9_000)] {
            let reports = collected(&[1, 2], &[&entry(9_000), &entry(lie)]);
            assert_eq!(doubts(&reports, &members, false)[&ix(&members, 4)].epoch, epoch);
        }
    }

    #[test]
    fn r16_a_minority_of_contacts_does_not_decide_whether_all_restarted_together() {
        let members = world(&network(RINGS));
        for (reporters, is_restart, is_doubted) in [(1, true, true), (2, true, false), (1, false, false)] {
            let reports = collected(&[1, 2, 3], &[&[][..]; 2][..reporters]);
            assert_eq!(doubts(&reports, &members, is_restart).contains_key(&ix(&members, 4)), is_doubted);
        }
    }

    #[test]
    fn r16_one_contact_needs_a_second_opinion() {
        let members = world(&network(RINGS));
        let mut reports = collected(&[1], &[&page(&[4, 5])]);
        assert_eq!(reports.decide(&members), Some(Vec::new()));
        reports.on_page(id(1), true, &page(&[4, 5]));
        assert!(reports.take_confirmed(&members).is_empty());
        reports.on_page(id(2), false, &page(&[3, 4]));
        assert_eq!(reports.take_confirmed(&members), [ix(&members, 4)]);
    }
}
