//! Named groups of members. The name of a group is also a DNS name for the addresses of its
//! members.

use super::{
    World,
    client::{CA_IP, CA_NAME, lock},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The members of each group in ascending order, by its name.
pub type Groups = BTreeMap<String, Vec<usize>>;

/// A seed, as an operator would configure it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged, expecting = "expected the number of a member, or the name of a group")]
pub enum SeedEntry {
    /// The address of this member.
    Member(usize),
    /// The DNS name of this group. Only [clients](super::Stack::Client) look up names.
    Name(String),
}

/// Returns the `host:port` under which the members of a group are found.
pub(super) fn dns_name(group: &str) -> String {
    format!("{group}.test:7000")
}

impl World {
    /// Returns the named groups.
    pub fn groups(&self) -> &Groups {
        &self.setup.groups
    }

    /// Sets the seeds that `node` uses from its next start onwards. It skips its own address.
    pub(crate) fn set_contacts(&mut self, node: usize, contacts: &[SeedEntry]) {
        let members = self.setup.members + self.setup.newcomers;
        let process = &mut self.processes[node];
        process.seeds.clear();
        process.seed_names.clear();

        for contact in contacts {
            match contact {
                SeedEntry::Member(member) if *member == node || *member >= members => {}
                SeedEntry::Member(member) => process.seeds.push(*member),
                SeedEntry::Name(group) => process.seed_names.push(group.clone()),
            }
        }
    }

    /// Returns the other members that a member's seed names stand for.
    pub(crate) fn named_seeds(&self, node: usize) -> impl Iterator<Item = usize> {
        let names = self.processes[node].seed_names.iter();
        names.flat_map(|group| self.members_of(group)).filter(move |member| *member != node)
    }

    /// Makes the lookups of exactly these members fail.
    pub(crate) fn fail_lookups(&self, members: BTreeSet<usize>) {
        lock(&self.clients.shared.dns).set_failing(members);
    }

    /// Publishes the current addresses of the CA and of each group, whether or not its members are
    /// running.
    pub(super) fn publish_names(&self) {
        let mut dns = lock(&self.clients.shared.dns);
        dns.publish(CA_NAME.into(), vec![(CA_IP, 8300).into()]);

        for group in self.groups().keys() {
            let addrs = self.members_of(group).map(|member| self.processes[member].addr);
            dns.publish(dns_name(group), addrs.collect());
        }
    }

    /// With joins at random times, a group may list more members than the run has.
    fn members_of(&self, group: &str) -> impl Iterator<Item = usize> {
        self.groups()[group].iter().copied().filter(|member| *member < self.len())
    }
}
