//! Seeds: names to resolve, and the resulting addresses. These are dialled in parallel, so that
//! the addresses of stopped members do not delay a join.

use crate::{
    limits::{CONTACTS_MAX, FORMER_CONTACT_TTL, SEED_ADDRS_MAX},
    renewal::Contacts,
    transport::DialToken,
    types::addr::Contact,
};
use ifrit_core::{Mono, SEEDS_MAX, Seeds as CoreSeeds};
use std::net::SocketAddr;

#[derive(Debug)]
struct Seed {
    name: String,
    /// The addresses of a contact from the CA. `None` for a name.
    contact: Option<Contact>,
    /// Number of dials in progress.
    dials: usize,
    /// Addresses that have not been tried yet.
    addrs: Vec<SocketAddr>,
    /// Whether the core is waiting for the result of dialling this seed.
    is_pending: bool,
}

/// The indexed list of seeds: the configured seeds, followed by the contacts provided by the CA.
#[derive(Debug)]
pub(super) struct Seeds {
    list: Vec<Seed>,
    configured: Vec<String>,
    contacts: Option<Contacts>,
    /// Whether a CA server decides which member starts the cluster.
    has_ca: bool,
    /// The contacts that the CA returned while it reported no other members, oldest first, each
    /// with its expiry time. They may still be running, and merely be cut off from the CA.
    former: Vec<(Contact, Mono)>,
    /// Incremented whenever the list is rebuilt, which invalidates earlier indices.
    generation: u32,
}

impl Seeds {
    pub(super) fn new(
        configured: Vec<String>,
        contacts: Option<Contacts>,
        has_ca: bool,
        now: Mono,
    ) -> Self {
        let mut seeds = Self {
            list: Vec::new(),
            configured,
            contacts,
            has_ca,
            former: Vec::new(),
            generation: 0,
        };
        seeds.remember_former_contacts(now);
        seeds.rebuild();
        seeds
    }

    pub(super) fn set_configured(&mut self, configured: Vec<String>) {
        self.configured = configured;
        self.rebuild();
    }

    pub(super) fn set_contacts(&mut self, contacts: Contacts, now: Mono) {
        self.contacts = Some(contacts);
        self.remember_former_contacts(now);
        self.rebuild();
    }

    /// Lets the configured seeds start a cluster, unless the CA has stated how many members run.
    /// Returns `true` if that is a change.
    pub(super) fn on_ca_unreachable(&mut self) -> bool {
        !self.configured.is_empty() && std::mem::take(&mut self.has_ca)
    }

    pub(super) fn contacts(&self) -> &[Contact] {
        self.contacts.as_ref().map_or(&[], |contacts| &contacts.addrs)
    }

    /// Returns the former contacts that have not expired.
    pub(super) fn former_contacts(&self, now: Mono) -> impl Iterator<Item = &Contact> {
        self.former.iter().filter(move |(_, expiry)| now < *expiry).map(|(contact, _)| contact)
    }

    fn remember_former_contacts(&mut self, now: Mono) {
        let Some(Contacts { addrs, others: Some(0) }) = &self.contacts else { return };

        self.former.retain(|(_, expiry)| now < *expiry);
        for contact in addrs {
            if self.former.iter().all(|(known, _)| known != contact) {
                self.former.push((contact.clone(), now + FORMER_CONTACT_TTL));
            }
        }

        let excess = self.former.len().saturating_sub(CONTACTS_MAX);
        self.former.drain(..excess);
    }

    fn rebuild(&mut self) {
        self.generation = self.generation.wrapping_add(1);

        let seed =
            |name, contact| Seed { name, contact, dials: 0, addrs: Vec::new(), is_pending: false };
        let configured = self.configured.iter().map(|name| seed(name.clone(), None));
        let contacts = self
            .contacts()
            .iter()
            .map(|contact| seed(contact.to_string(), Some(contact.clone())))
            .filter(|contact| !self.configured.contains(&contact.name));

        self.list = configured.chain(contacts).take(SEEDS_MAX).collect();
    }

    /// Returns the addresses of a seed that needs no lookup.
    pub(super) fn known_addrs(&self, seed: u16) -> Option<Vec<SocketAddr>> {
        let contact = self.list.get(usize::from(seed))?.contact.as_ref()?;
        Some(contact.addrs().to_vec())
    }

    /// Returns the seed counts to report to the core.
    pub(super) fn count(&self) -> CoreSeeds {
        let count = self.list.len() as u16;
        match &self.contacts {
            Some(contacts) => CoreSeeds { count, others: contacts.others, has_ca: self.has_ca },
            None => CoreSeeds::named(count),
        }
    }

    pub(super) fn name(&self, seed: u16) -> &str {
        self.list.get(usize::from(seed)).map_or("", |seed| &seed.name)
    }

    /// Returns `true` if the seed was named by the operator, rather than by the CA.
    pub(super) fn is_configured(&self, seed: u16) -> bool {
        usize::from(seed) < self.configured.len()
    }

    /// Marks a seed as requested by the core. Returns `false` if it already was.
    pub(super) fn request(&mut self, seed: u16) -> bool {
        let Some(seed) = self.get(seed) else { return false };
        let was_pending = std::mem::replace(&mut seed.is_pending, true);
        !was_pending
    }

    /// Stores the resolved addresses of a pending seed.
    pub(super) fn resolved(&mut self, seed: u16, addrs: &[SocketAddr]) {
        if let Some(seed) = self.get(seed).filter(|seed| seed.is_pending) {
            seed.addrs = addrs.iter().copied().take(SEED_ADDRS_MAX).collect();
        }
    }

    /// Returns the addresses to dial next, after a lookup or a failed dial. Returns `None` once all
    /// dials have failed.
    pub(super) fn next(&mut self, seed: u16) -> Option<Vec<SocketAddr>> {
        let seed = self.get(seed)?;

        // A failed dial has ended (none has after a lookup), and each untried address starts one.
        seed.dials = seed.dials.saturating_sub(1) + seed.addrs.len();
        (seed.dials > 0).then(|| std::mem::take(&mut seed.addrs))
    }

    pub(super) fn token(&self, index: u16) -> DialToken {
        DialToken::Seed { generation: self.generation, index }
    }

    pub(super) fn is_pending(&self, seed: u16) -> bool {
        self.list.get(usize::from(seed)).is_some_and(|seed| seed.is_pending)
    }

    /// Returns the seed that a token refers to, unless the list has been replaced since.
    pub(super) fn index(&self, token: DialToken) -> Option<u16> {
        match token {
            DialToken::Seed { generation, index } => {
                (generation == self.generation).then_some(index)
            }
            DialToken::Request(_) => None,
        }
    }

    /// Resets a seed after its result has been reported to the core.
    pub(super) fn finish(&mut self, seed: u16) {
        if let Some(seed) = self.get(seed) {
            seed.addrs.clear();
            seed.is_pending = false;
            seed.dials = 0;
        }
    }

    fn get(&mut self, seed: u16) -> Option<&mut Seed> {
        self.list.get_mut(usize::from(seed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alone_with(host: u8) -> Contacts {
        Contacts { addrs: vec![SocketAddr::from(([10, 0, 0, host], 7946)).into()], others: Some(0) }
    }

    #[test]
    fn former_contacts_accumulate_and_expire() {
        let (first, second) = (Mono(0), Mono(0) + FORMER_CONTACT_TTL / 2);
        let mut seeds = Seeds::new(Vec::new(), Some(alone_with(1)), true, first);
        seeds.set_contacts(alone_with(2), second);
        seeds.set_contacts(alone_with(1), second);
        assert_eq!(seeds.former_contacts(second).count(), 2);

        let remaining: Vec<_> = seeds.former_contacts(first + FORMER_CONTACT_TTL).collect();
        assert_eq!(remaining, [&alone_with(2).addrs[0]]);
        assert_eq!(seeds.former_contacts(second + FORMER_CONTACT_TTL).count(), 0);
    }
}
