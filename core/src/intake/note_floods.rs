//! Names members that sign notes without end (R12). They are not throttled further: the operator decides.

use crate::{
    api::action::Notification,
    id::MemberId,
    limits::{FLOOD_ACCUSERS_MAX, FLOOD_NOTE_EVERY, FLOOD_NOTES, FLOOD_REPORT_EVERY},
    rate_limit::{RateLimit, TokenBucket},
    time::Mono,
};
use alloc::collections::{BTreeMap, BTreeSet};

const LIMIT: RateLimit = RateLimit::every(FLOOD_NOTES, FLOOD_NOTE_EVERY);

/// The recent notes of each member.
#[derive(Debug, Default)]
pub(crate) struct NoteFloods {
    members: BTreeMap<MemberId, Recent>,
    /// The last own note that was accused.
    accused_epoch: u64,
}

/// Notes since the bucket was last full, or since the last report.
#[derive(Debug, Default)]
struct Recent {
    bucket: TokenBucket,
    rebuttals: u64,
    others: u64,
    accusers: BTreeSet<MemberId>,
    quiet_until: Mono,
}

impl NoteFloods {
    /// Counts a note. `accusers`: of the note before it, if this one is a rebuttal.
    pub(crate) fn on_note(
        &mut self,
        member: MemberId,
        accusers: Option<impl Iterator<Item = MemberId>>,
        now: Mono,
    ) -> Option<Notification> {
        let recent = self.members.entry(member).or_default();
        *(if accusers.is_some() { &mut recent.rebuttals } else { &mut recent.others }) += 1;
        accusers.into_iter().flatten().for_each(|accuser| recent.add_accuser(accuser));
        if recent.bucket.try_take(LIMIT, now) || now < recent.quiet_until {
            return None;
        }
        let next =
            Recent { bucket: recent.bucket, quiet_until: now + FLOOD_REPORT_EVERY, ..Recent::default() };
        let Recent { rebuttals, others, accusers, .. } = core::mem::replace(recent, next);
        // Advice to revoke must not hit a victim, so a quarter of rebuttals is enough to withhold it.
        Some(Notification::NoteFlood {
            member,
            accusers: (rebuttals * 3 >= others).then(|| accusers.into_iter().collect()),
        })
    }

    /// This member's own note with this epoch is accused. Only it may know the accuser.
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

    /// The reports within 15 minutes.
    fn reports(every: Duration, accuser: Option<MemberId>) -> Vec<Notification> {
        let mut floods = NoteFloods::default();
        let times =
            (0..).map(|n| Mono(0) + every * n).take_while(|at| *at < Mono(0) + Duration::from_secs(900));
        let report = |now| {
            floods.sweep(now);
            floods.on_note(MEMBER, accuser.map(|accuser| [accuser].into_iter()), now)
        };
        times.filter_map(report).collect()
    }

    #[test]
    fn r12_a_note_flood_is_reported_once_in_ten_minutes() {
        let flood = Notification::NoteFlood { member: MEMBER, accusers: None };
        assert_eq!(reports(Duration::from_secs(1), None), [flood.clone(), flood]);
        assert_eq!(reports(FLOOD_NOTE_EVERY, None), []);
    }

    #[test]
    fn r12_a_flood_of_rebuttals_names_the_accusers() {
        let flood = Notification::NoteFlood { member: MEMBER, accusers: Some([ACCUSER].into()) };
        assert_eq!(reports(Duration::from_secs(1), Some(ACCUSER))[0], flood);
    }
}
