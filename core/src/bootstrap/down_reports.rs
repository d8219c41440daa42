//! Down reports, in which a newcomer's contacts list the members that they consider down (R16).
//!
//! Accusations against members that crashed long ago skip other crashed members, so a newcomer
//! would need one rebuttal timeout per level of dependency. Instead, it queries its contacts. At
//! least one contact is correct, and a member that is down in a correct view is either faulty or
//! disconnected (R17). A member is therefore declared down without a rebuttal timeout if **all**
//! contacts that responded to a dial report it as down. The correct contact may be the slowest one
//! or may send no report, so the decision is made only when no dial to a contact is pending, and
//! never while a report is missing. A report from a single contact must be confirmed by any other
//! peer.
//!
//! If only some contacts report a member as not live, it is merely in doubt, and is not reported as
//! up for the time being. Reports from referred contacts can only put a member in doubt, and only
//! if no direct contact has reported.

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
    /// Some contacts may still respond or send a report.
    Collecting {
        /// Direct contacts to which a link was established, even if it has since closed.
        answered: BTreeSet<MemberId>,
        reports: BTreeMap<MemberId, Report>,
    },
    /// Only one contact has responded.
    Unconfirmed {
        contact: MemberId,
        entries: Report,
        /// Entries confirmed by a second peer. They are applied in batches, because a batch costs
        /// no more than a single entry.
        confirmed: Vec<(IdPrefix, u64)>,
    },
    Closed,
}

/// A contact's report, with one entry per member.
type Report = BTreeMap<IdPrefix, DownEntry>;

/// Local join state, used to interpret missing reports.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Join<'a> {
    /// Direct contacts with which a full sync has completed.
    pub(crate) synced: &'a BTreeSet<MemberId>,
    /// Whether this member started from the view of a previous run.
    pub(crate) is_restart: bool,
    pub(crate) now: Wall,
}

impl DownReports {
    pub(crate) fn new() -> Self {
        Self::Collecting { answered: BTreeSet::new(), reports: BTreeMap::new() }
    }

    /// Records a link to a direct contact: one supplied by the CA, the operator or a previous run.
    pub(crate) fn on_direct_contact(&mut self, contact: MemberId) {
        if let Self::Collecting { answered, .. } = self {
            answered.insert(contact);
        }
    }

    pub(crate) fn is_collecting(&self) -> bool {
        matches!(self, Self::Collecting { .. })
    }

    /// Returns `true` if a report from `peer` is currently needed.
    pub(crate) fn wants(&self, peer: &MemberId, is_contact: bool) -> bool {
        match self {
            Self::Collecting { answered, reports } => {
                (is_contact || answered.contains(peer)) && !reports.contains_key(peer)
            }
            Self::Unconfirmed { contact, .. } => contact != peer,
            Self::Closed => false,
        }
    }

    /// Handles one page of a peer's report.
    pub(crate) fn on_page(&mut self, from: MemberId, is_contact: bool, page: &[DownEntry]) {
        match self {
            Self::Collecting { answered, reports } if is_contact || answered.contains(&from) => {
                let report = reports.entry(from).or_default();
                report.extend(
                    page.iter()
                        .take(DOWN_REPORT_MAX - report.len())
                        .map(|entry| (entry.id, *entry)),
                );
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

    /// Returns the members that are in doubt when this member joins.
    pub(crate) fn doubts(&self, members: &Membership, join: Join<'_>) -> BTreeMap<Ix, Doubt> {
        let mut doubts = BTreeMap::new();
        let Self::Collecting { answered, reports } = self else { return doubts };
        planted!(DownReportsIgnored => return doubts);
        let params = members.params();
        let has_direct = reports.keys().any(|contact| answered.contains(contact));
        let counted =
            reports.iter().filter(|(contact, _)| !has_direct || answered.contains(contact));
        let counted: Vec<&Report> = counted.map(|(_, report)| report).collect();
        let mut votes: BTreeMap<Ix, Vec<u64>> = BTreeMap::new();
        for entry in counted.iter().flat_map(|report| report.values()) {
            if let Some(ix) = resolve(&entry.id, entry.epoch, members) {
                votes.entry(ix).or_default().push(entry.epoch);
            }
        }
        for (ix, epochs) in votes {
            // A minority may be Byzantine, so its reports only last long enough for missing
            // accusations to be signed again (R6).
            let duration = if epochs.len() * 2 > counted.len() {
                params.detection
            } else {
                params.rebuttal_timeout
            };
            // A Byzantine contact must not be able to lower the epoch or make it unreachably high,
            // because this member forwards it in its own reports.
            let limit = members.peer(ix).note.epoch().max(join.now.0);
            doubts.insert(
                ix,
                Doubt { epoch: epochs.into_iter().fold(0, u64::max).min(limit), duration },
            );
        }
        // Contacts that sent no report have not joined, so they may all have restarted together
        // from the same stale state. A Byzantine minority must not be able to sway this decision by
        // sending or withholding a report.
        let silent = join.synced.iter().filter(|contact| !reports.contains_key(contact)).count();
        if reports.is_empty() || join.is_restart && silent * 2 > join.synced.len() {
            // If a member was down in every view, its last note is older than the rebuttal timeout,
            // but may be newer than the note on disk.
            let epoch = join.now.0.saturating_sub(params.rebuttal_timeout.as_millis() as u64);
            let is_old = |ix: &Ix| members.is_live(*ix) && members.peer(*ix).note.epoch() <= epoch;
            for ix in members.iter().map(|(_, ix)| ix).filter(is_old) {
                let epoch = doubts.get(&ix).map_or(epoch, |doubt| doubt.epoch.max(epoch));
                doubts.insert(ix, Doubt { epoch, duration: params.detection });
            }
        }
        doubts
    }

    /// Ends the collection if every contact that responded has reported, and returns the members
    /// that all of them consider down. Call this once no dial to a contact is pending.
    /// Confirmations may still be [needed](Self::wants) afterwards.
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
        let down =
            down.filter_map(|entry| resolve_exactly(&entry.id, entry.epoch, members)).collect();
        *self = Self::Closed;
        Some(down)
    }

    /// Returns the members confirmed as down by a second peer since the last call.
    pub(crate) fn take_confirmed(&mut self, members: &Membership) -> Vec<Ix> {
        let Self::Unconfirmed { confirmed, .. } = self else { return Vec::new() };
        confirmed.drain(..).filter_map(|(id, epoch)| resolve_exactly(&id, epoch, members)).collect()
    }

    /// Stops accepting reports, once no member is in doubt.
    pub(crate) fn close(&mut self) {
        *self = Self::Closed;
    }
}

/// Looks up the member with this id, if it is live and its note has exactly this epoch.
fn resolve_exactly(id: &IdPrefix, epoch: u64, members: &Membership) -> Option<Ix> {
    resolve(id, epoch, members).filter(|ix| members.peer(*ix).note.epoch() == epoch)
}

/// Looks up the member with this id, if it is live and its note is no newer than `epoch`.
fn resolve(id: &IdPrefix, epoch: u64, members: &Membership) -> Option<Ix> {
    members
        .ix_by_prefix(id)
        .filter(|ix| members.is_live(*ix) && members.peer(*ix).note.epoch() <= epoch)
}

/// Sends a peer the list of members that are either not live or only remembered. The caller must
/// check the peer's quota first (R13).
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
    let listed =
        members.iter().filter(|(id, ix)| !members.is_live(*ix) || remembered.is_unannounced(id));
    let mut entries = listed.take(DOWN_REPORT_MAX).map(entry).peekable();
    loop {
        out.upload(
            to,
            Lane::Sync,
            Frame::Down(entries.by_ref().take(DOWN_PAGE_MAX).collect()).encode(),
            now,
        );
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
        down.iter()
            .map(|member| DownEntry { id: id(*member).prefix(), epoch: 1, is_down: true })
            .collect()
    }

    /// Creates a state in which the direct contacts in `answered` have responded, and `answered[i]`
    /// has sent `pages[i]`.
    fn collected(answered: &[u8], pages: &[&[DownEntry]]) -> DownReports {
        let mut reports = DownReports::new();
        for contact in answered {
            reports.on_direct_contact(id(*contact));
        }
        for (contact, page) in answered.iter().zip(pages) {
            reports.on_page(id(*contact), false, page);
        }
        reports
    }

    fn doubts(
        reports: &DownReports,
        members: &Membership,
        is_restart: bool,
    ) -> BTreeMap<Ix, Doubt> {
        reports.doubts(
            members,
            Join { synced: &[1, 2, 3].map(id).into(), is_restart, now: Wall(50_000) },
        )
    }

    #[test]
    fn r16_only_unanimous_reports_mark_member_down() {
        let members = world(&network(RINGS));
        let mut reports = collected(&[1, 2, 3], &[&page(&[4, 5, 6]), &page(&[4, 5]), &page(&[4])]);
        reports.on_page(id(5), true, &[]);
        reports.on_page(id(6), false, &[]);
        let doubts = doubts(&reports, &members, false);
        let (long, short) = (members.params().detection, members.params().rebuttal_timeout);
        assert_eq!([4, 5, 6].map(|at| doubts[&ix(&members, at)].duration), [long, long, short]);
        assert_eq!(reports.decide(&members), Some([ix(&members, 4)].into()));
    }

    #[test]
    fn r16_declaring_down_requires_reports_from_all_contacts() {
        let members = world(&network(RINGS));
        for (answered, reporters) in [(&[1, 2, 3][..], 1), (&[1, 2, 3], 2), (&[], 0)] {
            let mut reports = collected(answered, &[&page(&[4])[..]; 2][..reporters]);
            for referred in [5, 6] {
                reports.on_page(id(referred), true, &page(&[4]));
            }
            assert!(doubts(&reports, &members, false).contains_key(&ix(&members, 4)));
            assert_eq!(reports.decide(&members), None);
            assert!(
                reports.take_confirmed(&members).is_empty(),
                "a confirmation must not replace a contact's report"
            );
        }
    }

    #[test]
    fn r16_contact_cannot_lower_or_inflate_reported_epoch() {
        let members = world(&network(RINGS));
        let entry = |epoch| [DownEntry { id: id(4).prefix(), epoch, is_down: false }];
        for (forged, epoch) in [(u64::MAX, 50_000), (1, 9_000)] {
            let reports = collected(&[1, 2], &[&entry(9_000), &entry(forged)]);
            assert_eq!(doubts(&reports, &members, false)[&ix(&members, 4)].epoch, epoch);
        }
    }

    #[test]
    fn r16_minority_of_contacts_cannot_sway_restart_detection() {
        let members = world(&network(RINGS));
        for (reporters, is_restart, is_doubted) in
            [(1, true, true), (2, true, false), (1, false, false)]
        {
            let reports = collected(&[1, 2, 3], &[&[][..]; 2][..reporters]);
            assert_eq!(
                doubts(&reports, &members, is_restart).contains_key(&ix(&members, 4)),
                is_doubted
            );
        }
    }

    #[test]
    fn r16_report_from_single_contact_needs_confirmation() {
        let members = world(&network(RINGS));
        let mut reports = collected(&[1], &[&page(&[4, 5])]);
        assert_eq!(reports.decide(&members), Some(Vec::new()));
        reports.on_page(id(1), true, &page(&[4, 5]));
        assert!(reports.take_confirmed(&members).is_empty());
        reports.on_page(id(2), false, &page(&[3, 4]));
        assert_eq!(reports.take_confirmed(&members), [ix(&members, 4)]);
    }
}
