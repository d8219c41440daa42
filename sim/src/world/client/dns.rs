//! The name server of a world.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
};

#[derive(Debug, Default)]
pub(in crate::world) struct NameServer {
    /// The addresses of each `host:port`. No list is empty.
    records: BTreeMap<String, Vec<SocketAddr>>,
    /// The members whose lookups fail.
    failing: BTreeSet<usize>,
}

impl NameServer {
    pub(in crate::world) fn publish(&mut self, name: String, addrs: Vec<SocketAddr>) {
        if !addrs.is_empty() {
            self.records.insert(name, addrs);
        }
    }

    pub(in crate::world) fn set_failing(&mut self, members: BTreeSet<usize>) {
        self.failing = members;
    }

    /// Looks up a name for a member, or for the CA. As in round-robin DNS, each answer starts with
    /// the next address.
    pub(super) fn resolve(
        &mut self,
        member: Option<usize>,
        name: &str,
    ) -> io::Result<Vec<SocketAddr>> {
        if member.is_some_and(|member| self.failing.contains(&member)) {
            return Err(io::Error::other("temporary failure in name resolution"));
        }

        let addrs =
            self.records.get_mut(name).ok_or_else(|| io::Error::other("the name is unknown"))?;
        addrs.rotate_left(1);
        Ok(addrs.clone())
    }
}
