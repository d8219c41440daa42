//! Seeds: names to resolve, and the resulting addresses to try in sequence.

use super::{ca::Contacts, transport::DialToken};
use crate::limits::SEED_ADDRS_MAX;
use ifrit_core::{Seeds as CoreSeeds, limits::SEEDS_MAX};
use std::{collections::VecDeque, net::SocketAddr};

#[derive(Debug)]
struct Seed {
    name: String,
    /// Addresses that have not been tried yet.
    addrs: VecDeque<SocketAddr>,
    /// Whether the core is waiting for the result of dialling this seed.
    is_pending: bool,
}

/// The indexed list of seeds: the configured seeds, followed by the contacts provided by the CA.
#[derive(Debug)]
pub(super) struct Seeds {
    list: Vec<Seed>,
    configured: Vec<String>,
    contacts: Option<Contacts>,
    /// Incremented whenever the list is rebuilt, which invalidates earlier indices.
    generation: u32,
}

impl Seeds {
    pub(super) fn new(configured: Vec<String>, contacts: Option<Contacts>) -> Self {
        let mut seeds = Self { list: Vec::new(), configured, contacts, generation: 0 };
        seeds.rebuild();
        seeds
    }

    pub(super) fn set_configured(&mut self, configured: Vec<String>) {
        self.configured = configured;
        self.rebuild();
    }

    pub(super) fn set_contacts(&mut self, contacts: Contacts) {
        self.contacts = Some(contacts);
        self.rebuild();
    }

    fn rebuild(&mut self) {
        self.generation = self.generation.wrapping_add(1);
        let contacts =
            self.contacts.iter().flat_map(|contacts| &contacts.addrs).map(SocketAddr::to_string);
        let contacts = contacts.filter(|contact| !self.configured.contains(contact));
        let seed = |name| Seed { name, addrs: VecDeque::new(), is_pending: false };
        self.list =
            self.configured.iter().cloned().chain(contacts).take(SEEDS_MAX).map(seed).collect();
    }

    /// Returns the seed counts to report to the core.
    pub(super) fn count(&self) -> CoreSeeds {
        let count = self.list.len() as u16;
        let named = CoreSeeds::named(count);
        self.contacts
            .as_ref()
            .map_or(named, |contacts| CoreSeeds { count, others: contacts.others })
    }

    pub(super) fn name(&self, seed: u16) -> &str {
        self.list.get(usize::from(seed)).map_or("", |seed| &seed.name)
    }

    /// Marks a seed as requested by the core. Returns `true` if its name must be resolved.
    pub(super) fn request(&mut self, seed: u16) -> bool {
        self.get(seed).is_some_and(|seed| !std::mem::replace(&mut seed.is_pending, true))
    }

    /// Stores the resolved addresses of a pending seed.
    pub(super) fn resolved(&mut self, seed: u16, addrs: &[SocketAddr]) {
        if let Some(seed) = self.get(seed).filter(|seed| seed.is_pending) {
            seed.addrs = addrs.iter().copied().take(SEED_ADDRS_MAX).collect();
        }
    }

    /// Returns the next address to try, and the token for its dial.
    pub(super) fn next(&mut self, seed: u16) -> Option<(DialToken, SocketAddr)> {
        Some((self.token(seed), self.get(seed)?.addrs.pop_front()?))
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
        }
    }

    fn get(&mut self, seed: u16) -> Option<&mut Seed> {
        self.list.get_mut(usize::from(seed))
    }
}
