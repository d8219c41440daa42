//! Seeds: the operator's names and the CA's contacts, as the indexed list that the core dials.
//!
//! The core takes each seed for one member, but a name may list every host of a cluster. Such a
//! name is therefore replaced by a random sample of its addresses, each of which is a seed. Names
//! are looked up again from time to time, and addresses at which no member is live become the new
//! sample. That merges two clusters that have formed from the same name.

use crate::{
    limits::{CONTACTS_MAX, FORMER_CONTACT_TTL},
    renewal::Contacts,
    transport::DialToken,
    types::addr::Contact,
};
use ifrit_core::{Mono, SEEDS_MAX, Seeds as CoreSeeds};
use std::net::SocketAddr;

#[derive(Debug)]
struct Seed {
    /// The addresses, or `None` if each dial needs a lookup.
    contact: Option<Contact>,
    /// Whether the seed comes from the operator, rather than from the CA.
    is_configured: bool,
    /// Number of dials in progress.
    dials: usize,
    /// Addresses that have not been tried yet.
    addrs: Vec<SocketAddr>,
    /// Whether the core is waiting for the result of dialling this seed.
    is_pending: bool,
    /// Whether the core has received a result.
    was_tried: bool,
}

/// A `host:port` that the operator has configured.
#[derive(Debug)]
struct Name {
    name: String,
    /// The addresses that are dialled in its place, if any.
    sample: Vec<SocketAddr>,
    /// The error of the latest lookup.
    error: Option<String>,
}

/// The indexed list of seeds: one for each name, the CA's contacts, and the rest of each name's
/// sample.
#[derive(Debug)]
pub(super) struct Seeds {
    list: Vec<Seed>,
    names: Vec<Name>,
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
            names: Vec::new(),
            contacts,
            has_ca,
            former: Vec::new(),
            generation: 0,
        };
        seeds.remember_former_contacts(now);
        seeds.set_configured(configured);
        seeds
    }

    pub(super) fn set_configured(&mut self, configured: Vec<String>) {
        let names = configured.into_iter().take(SEEDS_MAX);
        self.names = names.map(|name| Name { name, sample: Vec::new(), error: None }).collect();
        self.rebuild();
    }

    pub(super) fn set_contacts(&mut self, contacts: Contacts, now: Mono) {
        self.contacts = Some(contacts);
        self.remember_former_contacts(now);
        self.rebuild();
    }

    /// Lets the configured seeds start a cluster, unless the CA has ever named a running member.
    /// Returns `true` if that is a change.
    pub(super) fn on_ca_unreachable(&mut self) -> bool {
        !self.names.is_empty() && self.contacts().is_empty() && std::mem::take(&mut self.has_ca)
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

        let seed = |contact, is_configured| Seed {
            contact,
            is_configured,
            dials: 0,
            addrs: Vec::new(),
            is_pending: false,
            was_tried: false,
        };
        let sampled = |addr: Option<&SocketAddr>| seed(addr.copied().map(Contact::from), true);
        let is_named =
            |contact: &Contact| self.names.iter().any(|name| name.name == contact.to_string());

        let first = self.names.iter().map(|name| sampled(name.sample.first()));
        let contacts = self.contacts().iter().filter(|contact| !is_named(contact));
        let contacts = contacts.map(|contact| seed(Some(contact.clone()), false));
        let rest = self.names.iter().flat_map(|name| name.sample.iter().skip(1));
        let rest = rest.map(|addr| sampled(Some(addr)));

        self.list = first.chain(contacts).chain(rest).take(SEEDS_MAX).collect();
    }

    /// Makes `sample` the addresses that stand for a name, unless the current ones are all still
    /// `listed`, and either cover it or have yet to be tried. Returns `true` if that has changed
    /// the list.
    pub(super) fn set_sample(
        &mut self,
        seed: u16,
        sample: Vec<SocketAddr>,
        listed: &[SocketAddr],
    ) -> bool {
        let Some(name) = self.names.get_mut(usize::from(seed)) else { return false };
        let is_listed = name.sample.iter().all(|addr| listed.contains(addr));
        let is_covered = sample.iter().all(|addr| name.sample.contains(addr));

        // Each lookup of a large name yields another sample, which would cancel the dials before
        // they fail.
        let is_untried =
            name.sample.len() >= CONTACTS_MAX && self.list.iter().any(|seed| !seed.was_tried);
        if is_listed && (is_covered || is_untried) {
            return false;
        }

        name.sample = sample;
        self.rebuild();
        true
    }

    /// Returns the host names that need a periodic lookup. Before the join, the core's own retries
    /// look up the names that have no sample.
    pub(super) fn to_refresh(&self, has_joined: bool) -> Vec<u16> {
        let needs_lookup = |(seed, name): &(u16, &Name)| {
            let is_retried = name.sample.is_empty() && (!has_joined || self.is_pending(*seed));
            !is_retried && name.name.parse::<SocketAddr>().is_err()
        };
        (0..).zip(&self.names).filter(needs_lookup).map(|(seed, _)| seed).collect()
    }

    /// Returns `true` if a dial of this seed is waiting for a lookup.
    pub(super) fn awaits_lookup(&self, seed: u16) -> bool {
        let seed = self.list.get(usize::from(seed));
        seed.is_some_and(|seed| seed.is_pending && seed.contact.is_none() && seed.dials == 0)
    }

    /// Returns the addresses of a seed that needs no lookup.
    pub(super) fn known_addrs(&self, seed: u16) -> Option<Vec<SocketAddr>> {
        let contact = self.list.get(usize::from(seed))?.contact.as_ref()?;
        Some(contact.addrs().to_vec())
    }

    /// Returns the seed counts to report to the core.
    pub(super) fn count(&self) -> CoreSeeds {
        let mut seeds = CoreSeeds::named(self.list.len() as u16);
        if let Some(contacts) = &self.contacts {
            seeds.others = contacts.others;
            seeds.has_ca = self.has_ca;
        }
        seeds
    }

    pub(super) fn name(&self, seed: u16) -> &str {
        self.names.get(usize::from(seed)).map_or("", |name| &name.name)
    }

    /// Records the error of a name's latest lookup, if any. Returns `true` if that is a change.
    pub(super) fn set_lookup_error(&mut self, seed: u16, error: Option<&String>) -> bool {
        let Some(name) = self.names.get_mut(usize::from(seed)) else { return false };
        std::mem::replace(&mut name.error, error.cloned()).as_ref() != error
    }

    /// Lists the names, each with the error of its lookup, and then the CA's contacts.
    pub(super) fn describe(&self) -> Vec<String> {
        let names = self.names.iter().map(|Name { name, error, .. }| match error {
            Some(error) => format!("{name} ({error})"),
            None => name.clone(),
        });
        names.chain(self.contacts().iter().map(Contact::to_string)).collect()
    }

    /// Returns `true` if the seed was named by the operator, rather than by the CA.
    pub(super) fn is_configured(&self, seed: u16) -> bool {
        self.list.get(usize::from(seed)).is_some_and(|seed| seed.is_configured)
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
            seed.addrs = addrs.to_vec();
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
            seed.was_tried = true;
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
    fn full_sample_is_kept_until_it_has_been_tried() {
        let listed =
            Vec::from_iter((1..=40).map(|host| SocketAddr::from(([10, 0, 0, host], 7946))));
        let (first, second) = (listed[..CONTACTS_MAX].to_vec(), listed[CONTACTS_MAX..].to_vec());
        let mut seeds = Seeds::new(vec!["all:7946".into()], None, false, Mono::ORIGIN);

        assert!(seeds.set_sample(0, first, &listed));
        assert!(!seeds.set_sample(0, second.clone(), &listed));

        (0..seeds.count().count).for_each(|seed| seeds.finish(seed));
        assert!(seeds.set_sample(0, second, &listed));
    }

    #[test]
    fn seeds_start_no_cluster_once_the_ca_has_named_a_member() {
        for (contacts, may_start) in [(Vec::new(), true), (alone_with(1).addrs, false)] {
            let contacts = Contacts { addrs: contacts, others: None };
            let mut seeds = Seeds::new(vec!["a:7946".into()], Some(contacts), true, Mono::ORIGIN);
            assert_eq!(seeds.on_ca_unreachable(), may_start);
        }
    }

    #[test]
    fn former_contacts_accumulate_and_expire() {
        let (first, second) = (Mono::ORIGIN, Mono::ORIGIN + FORMER_CONTACT_TTL / 2);
        let mut seeds = Seeds::new(Vec::new(), Some(alone_with(1)), true, first);
        seeds.set_contacts(alone_with(2), second);
        seeds.set_contacts(alone_with(1), second);
        assert_eq!(seeds.former_contacts(second).count(), 2);

        let remaining: Vec<_> = seeds.former_contacts(first + FORMER_CONTACT_TTL).collect();
        assert_eq!(remaining, [&alone_with(2).addrs[0]]);
        assert_eq!(seeds.former_contacts(second + FORMER_CONTACT_TTL).count(), 0);
    }
}
