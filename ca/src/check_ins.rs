//! Tracks which members have checked in recently. New members receive a random sample of them as
//! contacts.
//!
//! Members check in periodically and announce when their next check-in is due. A
//! member that misses that deadline is considered gone and is no longer handed out as a contact. As
//! a result, enrolling many members in a row gains an attacker nothing, and members stopped by an
//! autoscaler are removed quickly. CA downtime does not count against a member.
//!
//! A member notifies the CA when it leaves. Otherwise, new members would wait for it and count it
//! when computing the majority that must respond (R9).

use super::{
    database::{CHECK_INS, Ca},
    ephemeral,
    error::CaError,
    restore::is_settled,
    rows::{CheckInRecord, Row},
    uptime::Uptime,
};
use ifrit_core::{MemberId, RngSeed, Wall};
use ifrit_node::{CONTACTS_MAX, Contact, Contacts};
use redb::{ReadableTable, WriteTransaction};
use std::{collections::BTreeSet, time::Duration};

/// Maximum time for which a member is assumed to be running without a check-in.
const CHECK_IN_INTERVAL_MAX: Duration = Duration::from_hours(2);
/// Grace period for late check-ins, which covers the DNS lookup, connection setup and response.
const GRACE: Duration = Duration::from_secs(30);
/// Number of running members after which the search for contacts ends, and so does their count. No join
/// needs more than half as many contacts.
const CANDIDATES_MAX: u32 = 128;

impl Ca {
    /// Returns contacts for the member with the given ID and address, and removes ended ephemeral
    /// certificates, and the overdue members that it meets.
    ///
    /// Members that have left are included only if no active members remain, since they may have
    /// restarted without checking in yet.
    pub(super) fn contacts(
        &self,
        write: &WriteTransaction,
        me: Option<&MemberId>,
        addr: Option<&Contact>,
    ) -> Result<Contacts, CaError> {
        if let Some(checked) = self.checked_time() {
            ephemeral::forget_due(write, checked)?;
        }
        // Just after a restore, the database may lack running members. A count of zero would make a
        // newcomer start a second cluster, so the count is withheld.
        let is_complete = is_settled(write)?;

        let mut table = write.open_table(CHECK_INS)?;
        let mut uptime = self.uptime();
        uptime.forget_check_ins(CHECK_IN_INTERVAL_MAX + GRACE);

        // Ids are random, so the members that follow a random id are a random sample.
        let start: [u8; 32] = self.host.random();
        let mut others = 0;
        let (mut addrs, mut departed, mut overdue) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        for entry in table.range(&start[..]..)?.chain(table.range(..&start[..])?) {
            let (id, row) = entry?;
            match on_schedule(&uptime, id.value(), row.value()) {
                None => overdue.push(id.value().to_vec()),
                Some((id, _)) if Some(&id) == me => {}
                Some((_, check_in)) if check_in.has_left() => _ = departed.insert(check_in.addr),
                Some((_, check_in)) => {
                    others += 1;
                    addrs.insert(check_in.addr);
                }
            }
            if others == CANDIDATES_MAX {
                break;
            }
        }
        drop(uptime);

        for id in overdue {
            table.remove(&id[..])?;
        }

        if others == 0 {
            addrs = departed;
        }

        // Containers on different hosts may share an internal address.
        let own = addr.map_or(&[][..], Contact::addrs);
        let without_own = |contact: &Contact| {
            Contact::new(contact.addrs().iter().copied().filter(|addr| !own.contains(addr)))
        };

        Ok(Contacts {
            addrs: sample(
                addrs.iter().filter_map(without_own).collect(),
                &RngSeed(self.host.random()),
            ),
            others: is_complete.then_some(others),
        })
    }

    /// Returns the members other than `me` that have neither left nor missed their deadline, up to
    /// the first one that `is_last`.
    pub(super) fn running(
        &self,
        me: &MemberId,
        is_last: impl Fn(&MemberId) -> bool,
    ) -> Result<Vec<(MemberId, Contact)>, CaError> {
        let mut running = Vec::new();
        for entry in self.read()?.open_table(CHECK_INS)?.iter()? {
            let (id, row) = entry?;
            if let Some((id, check_in)) = on_schedule(&self.uptime(), id.value(), row.value())
                && id != *me
                && !check_in.has_left()
            {
                running.push((id, check_in.addr));
                if is_last(&id) {
                    break;
                }
            }
        }
        Ok(running)
    }

    /// Records that `members` have stopped, as if each had said so.
    pub(super) fn check_out(
        &self,
        members: Vec<(MemberId, Contact)>,
        now: Wall,
    ) -> Result<(), CaError> {
        let write = self.begin()?;
        for (id, addr) in members {
            self.record_check_in(&write, &id, addr, Duration::ZERO, now)?;
        }
        Ok(write.commit()?)
    }

    /// Returns `true` if the member has checked in on schedule and has not left.
    pub(super) fn is_in_use(&self, id: &MemberId, now: Wall) -> Result<bool, CaError> {
        let table = self.read()?.open_table(CHECK_INS)?;
        let Some(row) = table.get(&id.0[..])? else { return Ok(false) };
        let check_in = CheckInRecord::decode(row.value())?;

        // Without the service, only the date of the check-in is known.
        let uptime = self.uptime();
        let silence = uptime.elapsed().map_or_else(
            || now.since(Wall::from_unix_millis(check_in.at_ms)),
            |_| uptime.silence(id),
        );
        Ok(!check_in.has_left() && silence <= check_in.interval() + GRACE)
    }

    /// Records that a member is at `addr` and will check in again within `interval`. A zero
    /// interval means that the member has left.
    pub(super) fn record_check_in(
        &self,
        write: &WriteTransaction,
        id: &MemberId,
        addr: Contact,
        interval: Duration,
        now: Wall,
    ) -> Result<(), CaError> {
        let again_ms = interval.min(CHECK_IN_INTERVAL_MAX).as_millis() as u64;
        let check_in = CheckInRecord { addr, at_ms: now.as_unix_millis(), again_ms };
        write.open_table(CHECK_INS)?.insert(&id.0[..], &check_in.encode()[..])?;

        self.uptime().on_check_in(*id);
        Ok(())
    }
}

/// Decodes a row of the check-ins, unless the member has missed its deadline or the row is damaged.
fn on_schedule(uptime: &Uptime, id: &[u8], row: &[u8]) -> Option<(MemberId, CheckInRecord)> {
    let (id, check_in) = (MemberId(id.try_into().ok()?), CheckInRecord::decode(row).ok()?);
    (uptime.silence(&id) <= check_in.interval() + GRACE).then_some((id, check_in))
}

/// Returns a random sample of up to [`CONTACTS_MAX`] contacts.
fn sample(mut addrs: Vec<Contact>, seed: &RngSeed) -> Vec<Contact> {
    let mut rng = seed.rng();

    // A partial Fisher-Yates shuffle.
    let count = CONTACTS_MAX.min(addrs.len());
    for index in 0..count {
        let other = index + rng.below((addrs.len() - index) as u64) as usize;
        addrs.swap(index, other);
    }
    addrs.truncate(count);
    addrs
}

pub(super) fn last_check_in(
    write: &WriteTransaction,
    id: &MemberId,
) -> Result<Option<CheckInRecord>, CaError> {
    write
        .open_table(CHECK_INS)?
        .get(&id.0[..])?
        .map(|row| CheckInRecord::decode(row.value()))
        .transpose()
}
