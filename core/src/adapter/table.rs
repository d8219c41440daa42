//! The connections of an adapter, indexed by peer and by deadline.

use super::connection::{Connection, ConnectionId, Origin, State};
use crate::{MemberId, Mono};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::net::IpAddr;

#[derive(Debug, Default)]
pub(super) struct ConnectionTable {
    connections: BTreeMap<ConnectionId, Connection>,
    by_peer: BTreeSet<(MemberId, ConnectionId)>,
    by_deadline: BTreeSet<(Mono, ConnectionId)>,
    /// The accepted connections that are not links yet.
    pending: BTreeSet<(IpAddr, ConnectionId)>,
    next_id: u64,
}

impl ConnectionTable {
    pub(super) fn insert(&mut self, origin: Origin, now: Mono, timeout: Mono) -> ConnectionId {
        let id = ConnectionId(self.next_id);
        self.next_id += 1;

        let mut connection = Connection::new(origin, now);
        connection.deadline = Some(timeout);
        self.restore(id, connection);
        id
    }

    pub(super) fn remove(&mut self, id: ConnectionId) -> Option<Connection> {
        let connection = self.connections.remove(&id)?;
        if let Some(peer) = connection.peer() {
            self.by_peer.remove(&(peer, id));
        }
        if let Some(deadline) = connection.deadline {
            self.by_deadline.remove(&(deadline, id));
        }
        if let Some(host) = connection.pending_host() {
            self.pending.remove(&(host, id));
        }
        Some(connection)
    }

    fn restore(&mut self, id: ConnectionId, connection: Connection) {
        self.by_peer.extend(connection.peer().map(|peer| (peer, id)));
        self.by_deadline.extend(connection.deadline.map(|deadline| (deadline, id)));
        self.pending.extend(connection.pending_host().map(|host| (host, id)));
        self.connections.insert(id, connection);
    }

    pub(super) fn get(&self, id: ConnectionId) -> Option<&Connection> {
        self.connections.get(&id)
    }

    /// Gives access to a connection's buffers. Its state and deadline are indexed, so they change
    /// only through [`ConnectionTable::set_state`] and [`ConnectionTable::set_deadline`].
    pub(super) fn get_mut(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.connections.get_mut(&id)
    }

    /// Returns the previous state.
    pub(super) fn set_state(&mut self, id: ConnectionId, state: State) -> Option<State> {
        let mut connection = self.remove(id)?;
        let previous = core::mem::replace(&mut connection.state, state);
        self.restore(id, connection);
        Some(previous)
    }

    pub(super) fn set_deadline(&mut self, id: ConnectionId, deadline: Option<Mono>) {
        if let Some(mut connection) = self.remove(id) {
            connection.deadline = deadline;
            self.restore(id, connection);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<(Mono, ConnectionId)> {
        self.by_deadline.first().copied()
    }

    /// Returns the link, the candidates and the dials of a peer.
    pub(super) fn of(&self, peer: MemberId) -> impl Iterator<Item = (ConnectionId, &Connection)> {
        let ids = self.by_peer.range((peer, ConnectionId(0))..=(peer, ConnectionId(u64::MAX)));
        ids.map(|(_, id)| (*id, &self.connections[id]))
    }

    /// Returns the ids of the peer's connections that satisfy `predicate`.
    pub(super) fn select(
        &self,
        peer: MemberId,
        predicate: impl Fn(&Connection) -> bool,
    ) -> Vec<ConnectionId> {
        self.of(peer).filter(|(_, connection)| predicate(connection)).map(|(id, _)| id).collect()
    }

    pub(super) fn link(&self, peer: MemberId) -> Option<(ConnectionId, &Connection)> {
        self.of(peer).find(|(_, connection)| connection.is_link())
    }

    pub(super) fn has_candidate(&self, peer: MemberId) -> bool {
        self.of(peer).any(|(_, connection)| connection.is_candidate())
    }

    pub(super) fn is_closing_any(&self) -> bool {
        self.by_deadline.iter().any(|(_, id)| self.connections[id].state == State::Closing)
    }

    /// Returns the number of accepted connections that are not links yet.
    pub(super) fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Returns the oldest pending connection of the host that has the most pending connections.
    pub(super) fn most_crowding(&self) -> Option<ConnectionId> {
        let pending = Vec::from_iter(self.pending.iter().copied());
        let hosts = pending.chunk_by(|(a, _), (b, _)| a == b);
        let busiest = hosts.max_by_key(|host| (host.len(), core::cmp::Reverse(host[0].1)))?;
        Some(busiest[0].1)
    }
}
