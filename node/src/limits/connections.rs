//! A limited number of connections. If there are too many, the oldest idle one is closed.
//!
//! Anybody can open connections and send nothing. So the host with the most connections loses one, and only
//! while that one waits for the peer. Work in progress is finished. No host takes a place from one that has fewer.

use crate::types::addr::host_of;
use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fmt,
    net::IpAddr,
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// The places of a server.
#[derive(Debug)]
pub struct ConnectionLimiter {
    max: usize,
    table: Mutex<Table>,
    /// A connection has ended or become idle.
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Table {
    /// By number, the oldest first.
    open: BTreeMap<u64, Open>,
    next: u64,
}

struct Open {
    host: IpAddr,
    works: bool,
    close: Box<dyn FnOnce() + Send>,
}

/// The place of one connection, until it is dropped.
#[derive(Debug)]
pub struct ConnectionPermit {
    places: Arc<ConnectionLimiter>,
    number: u64,
}

/// The connection keeps its place until this is dropped.
#[derive(Debug)]
pub struct Work<'a>(&'a ConnectionPermit);

impl ConnectionLimiter {
    /// Room for `max` connections.
    pub fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { max, table: Mutex::default(), changed: Condvar::new() })
    }

    /// A place for a connection from `from`, unless all others are at work, or of hosts with fewer connections. If the connection loses the
    /// place, `close` is called, once.
    pub fn admit(
        self: &Arc<Self>,
        from: IpAddr,
        close: impl FnOnce() + Send + 'static,
    ) -> Option<ConnectionPermit> {
        let (mut table, newcomer) = (self.table(), host_of(from));
        let mut loser = None;
        if table.open.len() >= self.max {
            let (host, count, oldest) = table.oldest_idle()?;
            let own = table.open.values().filter(|open| open.host == newcomer).count();
            if host != newcomer && count <= own {
                return None;
            }
            loser = table.open.remove(&oldest);
        }
        let number = table.next;
        table.next += 1;
        table.open.insert(number, Open { host: newcomer, works: false, close: Box::new(close) });
        drop(table);
        loser.into_iter().for_each(|open| (open.close)());
        Some(ConnectionPermit { places: self.clone(), number })
    }

    /// Waits until all connections have ended. After `patience`, it closes them as soon as they are idle.
    /// Blocks.
    pub fn end(&self, patience: Duration) {
        let table = self.table();
        let waited = self.changed.wait_timeout_while(table, patience, |table| !table.open.is_empty());
        let (mut table, _) = waited.unwrap_or_else(PoisonError::into_inner);
        while !table.open.is_empty() {
            let Some((.., idle)) = table.oldest_idle() else {
                table = self.changed.wait(table).unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            let open = table.open.remove(&idle);
            drop(table);
            open.into_iter().for_each(|open| (open.close)());
            table = self.table();
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    /// The host that has the most connections among those with an idle one, how many, and its oldest idle one.
    fn oldest_idle(&self) -> Option<(IpAddr, usize, u64)> {
        let mut hosts: BTreeMap<IpAddr, (usize, Option<u64>)> = BTreeMap::new();
        for (number, open) in &self.open {
            let (count, oldest) = hosts.entry(open.host).or_default();
            *count += 1;
            *oldest = oldest.or((!open.works).then_some(*number));
        }
        let idle =
            hosts.into_iter().filter_map(|(host, (count, oldest))| Some((count, Reverse(oldest?), host)));
        idle.max().map(|(count, Reverse(oldest), host)| (host, count, oldest))
    }
}

impl fmt::Debug for Open {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Open").field("host", &self.host).field("works", &self.works).finish_non_exhaustive()
    }
}

impl ConnectionPermit {
    /// Begins work that does not wait for the peer. `None` if the connection has lost its place.
    pub fn work(&self) -> Option<Work<'_>> {
        self.places.table().open.get_mut(&self.number)?.works = true;
        Some(Work(self))
    }
}

impl Drop for Work<'_> {
    fn drop(&mut self) {
        let places = &self.0.places;
        places.table().open.get_mut(&self.0.number).into_iter().for_each(|open| open.works = false);
        places.changed.notify_all();
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.places.table().open.remove(&self.number);
        self.places.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(n: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, n])
    }

    fn admit(places: &Arc<ConnectionLimiter>, from: IpAddr) -> ConnectionPermit {
        places.admit(from, || ()).expect("there is room, or one gives way")
    }

    /// Whether another connection has taken the place.
    fn is_lost(place: &ConnectionPermit) -> bool {
        !place.places.table().open.contains_key(&place.number)
    }

    #[test]
    fn the_busiest_host_loses_its_oldest_idle_connection() {
        let places = ConnectionLimiter::new(4);
        let [one, first, second, third] = [1, 2, 2, 2].map(|n| admit(&places, host(n)));
        let newcomer = admit(&places, host(3));
        assert_eq!([&one, &first, &second, &third].map(is_lost), [false, true, false, false]);
        assert_eq!(places.table().open.len(), 4);
        drop(first);
        assert_eq!(places.table().open.len(), 4, "it had lost its place");
        let _again = admit(&places, host(2));
        assert!(is_lost(&second) && !is_lost(&newcomer));
        drop(newcomer);
        assert_eq!(places.table().open.len(), 3);
    }

    #[test]
    fn busy_connections_stay_open() {
        let places = ConnectionLimiter::new(1);
        let place = admit(&places, host(1));
        let work = place.work();
        assert!(places.admit(host(2), || ()).is_none());
        drop(work);
        let _other = admit(&places, host(2));
        assert!(is_lost(&place) && place.work().is_none());
    }

    #[test]
    fn a_host_whose_connections_all_work_takes_no_place_from_others() {
        let places = ConnectionLimiter::new(3);
        let (first, second, probe) =
            (admit(&places, host(1)), admit(&places, host(1)), admit(&places, host(2)));
        let _work = [first.work(), second.work()];
        assert!(places.admit(host(1), || ()).is_none() && !is_lost(&probe));
        let _newcomer = admit(&places, host(3));
        assert!(is_lost(&probe), "somebody who has none yet gets one");
    }

    #[test]
    fn addresses_of_one_host_count_together() {
        let places = ConnectionLimiter::new(3);
        let of_one_host = |n| IpAddr::from([0x2001, 0xdb8, 0, 1, 0, 0, 0, n]);
        let other = admit(&places, host(1));
        let held: Vec<_> = (0..100).map(|n| admit(&places, of_one_host(n))).collect();
        assert!(!is_lost(&other) && held.iter().filter(|place| !is_lost(place)).count() == 2);
    }
}
