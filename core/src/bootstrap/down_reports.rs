//! Which members a newcomer's contacts report as down (R16).
//!
//! Accusations of members that crashed long ago are over other such members, so a newcomer would need one answer time for
//! each layer. Instead it asks its contacts. One of them is correct, and a member that is down for a correct one is not
//! correct and connected (R17). So a member is down at once if **all** contacts say so. A contact that sends no report
//! may be the correct one, so then no member is. A single contact needs a second opinion, from any other peer.
//!
//! If some say that a member is not live, it is only doubted: it is not reported as up for now. Contacts that others have
//! named count only if no other has reported.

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
    /// This member is joining: the report of each contact.
    Collecting(BTreeMap<MemberId, Report>),
    /// It has joined with the report of one contact only.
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

/// What follows from the reports when a member joins.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) down: Vec<Ix>,
    /// Includes those that are down.
    pub(crate) doubted: BTreeMap<Ix, Doubt>,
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

    /// A peer has sent a page of its report.
    pub(crate) fn on_page(&mut self, from: MemberId, is_contact: bool, page: &[DownEntry]) {
        match self {
            Self::Collecting(reports) if is_contact => {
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
            Self::Collecting(_) | Self::Unconfirmed { .. } | Self::Closed => {}
        }
    }

    /// The members that have got their second opinion since the last call.
    pub(crate) fn take_confirmed(&mut self, members: &Membership) -> Vec<Ix> {
        let Self::Unconfirmed { confirmed, .. } = self else { return Vec::new() };
        let resolve =
            |(id, epoch)| resolve(&id, epoch, members).filter(|ix| members.peer(*ix).note.epoch() == epoch);
        confirmed.drain(..).filter_map(resolve).collect()
    }

    /// This member has joined, after comparing its view with the contacts in `synced`.
    pub(crate) fn tally(
        &mut self,
        members: &Membership,
        synced: &BTreeSet<MemberId>,
        is_own_contact: impl Fn(&MemberId) -> bool,
        now: Wall,
    ) -> Tally {
        let Self::Collecting(mut reports) = core::mem::replace(self, Self::Closed) else {
            return Tally::default();
        };
        planted!(DownReportsIgnored => return Tally::default());
        let params = members.params();
        if reports.is_empty() {
            // No contact had joined: all may have restarted together, with the same outdated disks.
            // The last note of a member that was down everywhere is older than the answer time, but may be newer than the disk's.
            let epoch = now.0.saturating_sub(params.answer_time.as_millis() as u64);
            let is_old = |ix: &Ix| members.is_live(*ix) && members.peer(*ix).note.epoch() <= epoch;
            let old = members.iter().map(|(_, ix)| ix).filter(is_old);
            let doubted = old.map(|ix| (ix, Doubt { epoch, lasts: params.detection }));
            return Tally { down: Vec::new(), doubted: doubted.collect() };
        }
        let is_complete = synced.iter().all(|contact| reports.contains_key(contact));
        // A seed is no longer a contact when its link has ended.
        let is_own_contact = |contact: &MemberId| synced.contains(contact) || is_own_contact(contact);
        if reports.keys().any(is_own_contact) {
            reports.retain(|contact, _| is_own_contact(contact));
        }
        let mut votes: BTreeMap<Ix, Vec<&DownEntry>> = BTreeMap::new();
        for entry in reports.values().flat_map(BTreeMap::values) {
            if let Some(ix) = resolve(&entry.id, entry.epoch, members) {
                votes.entry(ix).or_default().push(entry);
            }
        }
        let mut tally = Tally::default();
        for (ix, votes) in votes {
            // A minority may lie. It only gets the time in which missing accusations are signed again (R6).
            let lasts = if votes.len() * 2 > reports.len() { params.detection } else { params.answer_time };
            // This member passes the epoch on in its own reports, so a Byzantine contact must not set it out of reach.
            let held = members.peer(ix).note.epoch();
            let epoch = votes.iter().map(|vote| vote.epoch).fold(held.max(now.0), u64::min);
            tally.doubted.insert(ix, Doubt { epoch, lasts });
            let is_down = |vote: &&DownEntry| vote.is_down && vote.epoch == held;
            if is_complete && votes.len() >= reports.len().max(2) && votes.iter().all(is_down) {
                tally.down.push(ix);
            }
        }
        if is_complete
            && reports.len() == 1
            && let Some((contact, entries)) = reports.pop_first()
        {
            *self = Self::Unconfirmed { contact, entries, confirmed: Vec::new() };
        }
        tally
    }

    /// No member is in doubt any more.
    pub(crate) fn close(&mut self) {
        *self = Self::Closed;
    }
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

    #[test]
    fn r16_all_contacts_put_a_member_down_and_fewer_in_doubt() {
        let (members, mut reports) = (world(&network(RINGS)), DownReports::new());
        for (contact, down) in [(1, &[4, 5, 6][..]), (2, &[4, 5]), (3, &[4]), (5, &[])] {
            reports.on_page(id(contact), true, &page(down));
        }
        reports.on_page(id(6), false, &[]);
        let tally = reports.tally(&members, &BTreeSet::new(), |contact| *contact != id(5), Wall(0));
        assert_eq!(tally.down, [ix(&members, 4)]);
        let (long, short) = (members.params().detection, members.params().answer_time);
        assert_eq!([4, 5, 6].map(|at| tally.doubted[&ix(&members, at)].lasts), [long, long, short]);
    }

    #[test]
    fn r16_no_member_is_put_down_without_the_report_of_every_contact() {
        let members = world(&network(RINGS));
        for reporters in [&[1][..], &[1, 2]] {
            let mut reports = DownReports::new();
            reporters.iter().for_each(|contact| reports.on_page(id(*contact), true, &page(&[4])));
            let tally = reports.tally(&members, &[1, 2, 3].map(id).into(), |_| true, Wall(0));
            assert!(tally.down.is_empty() && tally.doubted.contains_key(&ix(&members, 4)));
            reports.on_page(id(5), false, &page(&[4]));
            assert!(reports.take_confirmed(&members).is_empty(), "a second opinion replaces no contact");
        }
    }

    #[test]
    fn r16_a_reported_epoch_cannot_outrank_notes_signed_after_the_join() {
        let (members, mut reports) = (world(&network(RINGS)), DownReports::new());
        reports.on_page(id(1), true, &[DownEntry { id: id(4).prefix(), epoch: u64::MAX, is_down: false }]);
        let tally = reports.tally(&members, &[id(1)].into(), |_| true, Wall(5_000));
        assert_eq!(tally.doubted[&ix(&members, 4)].epoch, 5_000);
    }

    #[test]
    fn r16_one_contact_needs_a_second_opinion() {
        let (members, mut reports) = (world(&network(RINGS)), DownReports::new());
        reports.on_page(id(1), true, &page(&[4, 5]));
        assert!(reports.tally(&members, &[id(1)].into(), |_| true, Wall(0)).down.is_empty());
        reports.on_page(id(1), true, &page(&[4, 5]));
        assert!(reports.take_confirmed(&members).is_empty());
        reports.on_page(id(2), false, &page(&[3, 4]));
        assert_eq!(reports.take_confirmed(&members), [ix(&members, 4)]);
    }
}
