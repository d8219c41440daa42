//! Reports members that flood the cluster with notes (R24). They are not throttled further; that is
//! left to the operator.

use crate::{
    MemberId, Mono,
    api::action::Notification,
    limits::{FLOOD_ACCUSERS_MAX, FLOOD_NOTE_EVERY, FLOOD_NOTES, FLOOD_REPORT_EVERY},
    util::rate_limit::{RateLimit, TokenBucket},
};
use alloc::collections::{BTreeMap, BTreeSet};

const LIMIT: RateLimit = RateLimit::every(FLOOD_NOTES, FLOOD_NOTE_EVERY);

/// Tracks the recent notes of each member.
#[derive(Debug, Default)]
pub(crate) struct NoteFloods {
    members: BTreeMap<MemberId, Recent>,
    /// Latest epoch for which the local member was accused.
    accused_epoch: u64,
}

/// Notes counted since the bucket was last full, or since the last report.
#[derive(Debug, Default)]
struct Recent {
    bucket: TokenBucket,
    rebuttals: u64,
    others: u64,
    accusers: BTreeSet<MemberId>,
    /// Time before which the member is not reported again.
    quiet_until: Mono,
}

impl NoteFloods {
    /// Counts a note. If the note is a rebuttal, `accusers` yields the accusers of the previous
    /// note.
    pub(crate) fn on_note(
        &mut self,
        member: MemberId,
        accusers: Option<impl Iterator<Item = MemberId>>,
        now: Mono,
    ) -> Option<Notification> {
        let recent = self.members.entry(member).or_default();
        match accusers {
            Some(accusers) => {
                recent.rebuttals += 1;
                for accuser in accusers {
                    recent.add_accuser(accuser);
                }
            }
            None => recent.others += 1,
        }

        let is_within_limit = recent.bucket.try_take(LIMIT, now);
        if is_within_limit || now < recent.quiet_until {
            return None;
        }

        let next = Recent {
            bucket: recent.bucket,
            quiet_until: now + FLOOD_REPORT_EVERY,
            ..Recent::default()
        };
        let Recent { rebuttals, others, accusers, .. } = core::mem::replace(recent, next);

        // Never advise revoking a victim: if at least a quarter of the notes are rebuttals, report
        // the accusers instead.
        Some(Notification::NoteFlood {
            member,
            accusers: (rebuttals * 3 >= others).then(|| accusers.into_iter().collect()),
        })
    }

    /// Counts an accusation against the local note with this epoch. The accuser may be known only
    /// to this member.
    pub(crate) fn on_accused(
        &mut self,
        me: MemberId,
        epoch: u64,
        accuser: MemberId,
        now: Mono,
    ) -> Option<Notification> {
        if epoch > self.accused_epoch {
            self.accused_epoch = epoch;
            return self.on_note(me, Some([accuser].into_iter()), now);
        }

        self.members.get_mut(&me)?.add_accuser(accuser);
        None
    }

    pub(crate) fn sweep(&mut self, now: Mono) {
        self.members.retain(|_, recent| !recent.bucket.is_full(now) || now < recent.quiet_until);
    }
}

impl Recent {
    fn add_accuser(&mut self, accuser: MemberId) {
        if self.accusers.len() < FLOOD_ACCUSERS_MAX {
            self.accusers.insert(accuser);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;
    use core::time::Duration;

    const MEMBER: MemberId = MemberId([1; 32]);
    const ACCUSER: MemberId = MemberId([2; 32]);

    /// Returns the flood reports produced within 15 minutes.
    fn reports(every: Duration, accuser: Option<MemberId>) -> Vec<Notification> {
        let mut floods = NoteFloods::default();
        let times = (0..)
            .map(|n| Mono(0) + every * n)
            .take_while(|at| *at < Mono(0) + Duration::from_secs(900));
        let report = |now| {
            floods.sweep(now);
            floods.on_note(MEMBER, accuser.map(|accuser| [accuser].into_iter()), now)
        };
        times.filter_map(report).collect()
    }

    #[test]
    fn r24_note_flood_is_reported_once_per_ten_minutes() {
        let flood = Notification::NoteFlood { member: MEMBER, accusers: None };
        assert_eq!(reports(Duration::from_secs(1), None), [flood.clone(), flood]);
        assert_eq!(reports(FLOOD_NOTE_EVERY, None), []);
    }

    #[test]
    fn r24_rebuttal_flood_report_lists_accusers() {
        let flood = Notification::NoteFlood { member: MEMBER, accusers: Some([ACCUSER].into()) };
        assert_eq!(reports(Duration::from_secs(1), Some(ACCUSER))[0], flood);
    }
}
