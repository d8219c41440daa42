//! Remembers which members have called recently. New members get random ones of these as contacts.
//!
//! Members call regularly ([`Ca::call`]) and announce when they will call again. A member that does not is
//! considered gone, and is no longer given as a contact. So it is useless to enrol many members in a row, and
//! members stopped by an autoscaler are soon forgotten. Time in which the CA was down does not count as
//! silence.
//!
//! A member that leaves says so. Otherwise newcomers would wait for it, and count it among the members of which
//! more than half must answer (R16).

use super::{
    database::{Ca, HEARD},
    error::CaError,
    rows::{CallRecord, Row},
};
use crate::{limits::CONTACTS_MAX, pki::identity::fill_random, proto::Contacts};
use ifrit_core::{MemberId, RngSeed, Wall};
use redb::{ReadableTable, WriteTransaction};
use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

/// The longest time for which a member is considered running without a call.
const SILENCE_MAX: Duration = Duration::from_secs(2 * 3600);
/// How late a call may be, since it takes a look-up, a connection and an answer.
const GRACE: Duration = Duration::from_secs(30);

impl Ca {
    /// Contacts for the member with this id and address. Forgets members that are gone. Members that have left are
    /// named only if there is nobody else: they may be back, and have not called yet.
    pub(super) fn contacts(
        &self,
        write: &WriteTransaction,
        me: Option<&MemberId>,
        addr: Option<SocketAddr>,
        now: Wall,
    ) -> Result<Contacts, CaError> {
        let began = *self.began.get_or_init(|| now);
        let mut table = write.open_table(HEARD)?;
        table.retain(|_, row| CallRecord::decode(row).is_ok_and(|row| row.until(began) + GRACE >= now))?;
        let (mut others, mut addrs, mut left) = (0, BTreeSet::new(), BTreeSet::new());
        for entry in table.iter()? {
            let (id, row) = entry?;
            if me.is_some_and(|me| id.value() == me.0) {
                continue;
            }
            let call = CallRecord::decode(row.value())?;
            if call.has_left() {
                left.insert(call.addr);
            } else {
                others += 1;
                addrs.insert(call.addr);
            }
        }
        if others == 0 {
            addrs = left;
        }
        addr.into_iter().for_each(|addr| _ = addrs.remove(&addr));
        Ok(Contacts { addrs: draw(addrs.into_iter().collect()), others: Some(others) })
    }
}

/// A random choice of [`CONTACTS_MAX`] addresses.
fn draw(mut addrs: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let mut seed = RngSeed([0; 32]);
    fill_random(&mut seed.0);
    let mut rng = seed.rng();
    let count = CONTACTS_MAX.min(addrs.len());
    for at in 0..count {
        let other = at + rng.below((addrs.len() - at) as u64) as usize;
        addrs.swap(at, other);
    }
    addrs.truncate(count);
    addrs
}

/// Records that a member is at `addr` and will call again within `again`, or has left if that is zero.
pub(super) fn hear(
    write: &WriteTransaction,
    id: &MemberId,
    addr: SocketAddr,
    again: Duration,
    now: Wall,
) -> Result<(), CaError> {
    let again_ms = again.min(SILENCE_MAX).as_millis() as u64;
    write.open_table(HEARD)?.insert(&id.0[..], &CallRecord { addr, at_ms: now.0, again_ms }.encode()[..])?;
    Ok(())
}

pub(super) fn heard(write: &WriteTransaction, id: &MemberId) -> Result<Option<CallRecord>, CaError> {
    write.open_table(HEARD)?.get(&id.0[..])?.map(|row| CallRecord::decode(row.value())).transpose()
}
