//! Limits the number of open connections by evicting the oldest idle one.
//!
//! Anyone can open connections and then send nothing. At the limit, the limiter therefore evicts a
//! connection from the host with the most connections, but only one that is waiting for its peer:
//! work in progress always completes. A host never displaces a host with fewer connections.

use ifrit_node::internals::host_of;
use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fmt,
    net::IpAddr,
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// Limits the number of connections that a server keeps open.
#[derive(Debug)]
pub struct ConnectionLimiter {
    max: usize,
    table: Mutex<Table>,
    /// Signalled when a connection closes or becomes idle.
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Table {
    /// Open connections by sequence number, oldest first.
    open: BTreeMap<u64, Entry>,
    next: u64,
}

struct Entry {
    host: IpAddr,
    is_busy: bool,
    close: Box<dyn FnOnce() + Send>,
}

/// A candidate for eviction.
struct IdleConnection {
    number: u64,
    host: IpAddr,
    /// Number of connections from `host`, whether idle or busy.
    host_count: usize,
}

/// A slot for one connection, released on drop.
#[derive(Debug)]
pub struct ConnectionPermit {
    limiter: Arc<ConnectionLimiter>,
    number: u64,
}

/// A guard that protects a connection from eviction until it is dropped.
#[derive(Debug)]
pub struct BusyGuard {
    limiter: Arc<ConnectionLimiter>,
    number: u64,
}

impl ConnectionLimiter {
    /// Creates a limiter with a capacity of `max` connections.
    pub fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { max, table: Mutex::default(), changed: Condvar::new() })
    }

    /// Admits a connection from `from`. Returns `None` if the limiter is full and every open
    /// connection is busy or belongs to a host with fewer connections. If the connection is later
    /// evicted, `close` is called once.
    pub fn admit(
        self: &Arc<Self>,
        from: IpAddr,
        close: impl FnOnce() + Send + 'static,
    ) -> Option<ConnectionPermit> {
        let host = host_of(from);
        let mut table = self.table();

        let mut evicted = None;
        if table.open.len() >= self.max {
            let idle = table.oldest_idle()?;
            let host_count = table.open.values().filter(|entry| entry.host == host).count();
            if idle.host != host && idle.host_count <= host_count {
                return None;
            }
            evicted = table.open.remove(&idle.number);
        }

        let number = table.next;
        table.next += 1;
        table.open.insert(number, Entry { host, is_busy: false, close: Box::new(close) });

        // Unlock first, because `close` may drop a permit, which takes the lock.
        drop(table);
        if let Some(entry) = evicted {
            (entry.close)();
        }
        Some(ConnectionPermit { limiter: self.clone(), number })
    }

    /// Blocks until all connections have closed. Once `grace` has elapsed, the remaining
    /// connections are closed as soon as they are idle.
    pub fn drain(&self, grace: Duration) {
        let table = self.table();
        let waited = self.changed.wait_timeout_while(table, grace, |table| !table.open.is_empty());
        let (mut table, _) = waited.unwrap_or_else(PoisonError::into_inner);

        while !table.open.is_empty() {
            let Some(idle) = table.oldest_idle() else {
                table = self.changed.wait(table).unwrap_or_else(PoisonError::into_inner);
                continue;
            };

            let evicted = table.open.remove(&idle.number);
            drop(table);
            if let Some(entry) = evicted {
                (entry.close)();
            }
            table = self.table();
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    /// Among hosts with an idle connection, finds the one with the most connections, and returns
    /// its oldest idle connection.
    fn oldest_idle(&self) -> Option<IdleConnection> {
        let mut host_counts: BTreeMap<IpAddr, usize> = BTreeMap::new();
        for entry in self.open.values() {
            *host_counts.entry(entry.host).or_default() += 1;
        }

        self.open
            .iter()
            .filter(|(_, entry)| !entry.is_busy)
            .map(|(&number, entry)| IdleConnection {
                number,
                host: entry.host,
                host_count: host_counts[&entry.host],
            })
            .max_by_key(|idle| (idle.host_count, Reverse(idle.number)))
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entry")
            .field("host", &self.host)
            .field("is_busy", &self.is_busy)
            .finish_non_exhaustive()
    }
}

impl ConnectionPermit {
    /// Marks the connection as busy, for work that does not wait for the peer. Returns `None` if it
    /// has already been evicted.
    pub fn mark_busy(&self) -> Option<BusyGuard> {
        self.limiter.table().open.get_mut(&self.number)?.is_busy = true;
        Some(BusyGuard { limiter: self.limiter.clone(), number: self.number })
    }
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        let limiter = &self.limiter;
        if let Some(entry) = limiter.table().open.get_mut(&self.number) {
            entry.is_busy = false;
        }
        limiter.changed.notify_all();
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.limiter.table().open.remove(&self.number);
        self.limiter.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(n: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, n])
    }

    fn admit(limiter: &Arc<ConnectionLimiter>, from: IpAddr) -> ConnectionPermit {
        limiter.admit(from, || ()).expect("connection should be admitted")
    }

    fn is_evicted(permit: &ConnectionPermit) -> bool {
        !permit.limiter.table().open.contains_key(&permit.number)
    }

    #[test]
    fn oldest_idle_connection_of_busiest_host_is_evicted() {
        let limiter = ConnectionLimiter::new(4);
        let [one, first, second, third] = [1, 2, 2, 2].map(|n| admit(&limiter, host(n)));
        let newcomer = admit(&limiter, host(3));
        assert_eq!([&one, &first, &second, &third].map(is_evicted), [false, true, false, false]);
        assert_eq!(limiter.table().open.len(), 4);
        drop(first);
        assert_eq!(
            limiter.table().open.len(),
            4,
            "dropping an evicted permit should not free a slot"
        );
        let _again = admit(&limiter, host(2));
        assert!(is_evicted(&second) && !is_evicted(&newcomer));
        drop(newcomer);
        assert_eq!(limiter.table().open.len(), 3);
    }

    #[test]
    fn busy_connections_stay_open() {
        let limiter = ConnectionLimiter::new(1);
        let permit = admit(&limiter, host(1));
        let work = permit.mark_busy();
        assert!(limiter.admit(host(2), || ()).is_none());
        drop(work);
        let _other = admit(&limiter, host(2));
        assert!(is_evicted(&permit) && permit.mark_busy().is_none());
    }

    #[test]
    fn host_with_only_busy_connections_does_not_evict_others() {
        let limiter = ConnectionLimiter::new(3);
        let (first, second, probe) =
            (admit(&limiter, host(1)), admit(&limiter, host(1)), admit(&limiter, host(2)));
        let _work = [first.mark_busy(), second.mark_busy()];
        assert!(limiter.admit(host(1), || ()).is_none() && !is_evicted(&probe));
        let _newcomer = admit(&limiter, host(3));
        assert!(is_evicted(&probe), "a host without connections should be admitted");
    }

    #[test]
    fn addresses_in_one_ipv6_subnet_count_as_one_host() {
        let limiter = ConnectionLimiter::new(3);
        let subnet_addr = |n| IpAddr::from([0x2001, 0xdb8, 0, 1, 0, 0, 0, n]);
        let other = admit(&limiter, host(1));
        let permits: Vec<_> = (0..100).map(|n| admit(&limiter, subnet_addr(n))).collect();
        assert!(
            !is_evicted(&other) && permits.iter().filter(|permit| !is_evicted(permit)).count() == 2
        );
    }
}
