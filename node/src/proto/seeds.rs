//! Seeds: names to look up, and addresses to try one after the other.

use super::{api::Contacts, transport::DialToken};
use crate::limits::SEED_ADDRS_MAX;
use ifrit_core::{Seeds as CoreSeeds, limits::SEEDS_MAX};
use std::{collections::VecDeque, net::SocketAddr};

#[derive(Debug)]
struct Seed {
    name: String,
    /// Addresses that were not tried yet.
    addrs: VecDeque<SocketAddr>,
    /// Whether the core waits for the outcome.
    asked: bool,
}

/// The seeds, by number: first the operator's, then members that the CA named.
#[derive(Debug)]
pub(super) struct Seeds {
    list: Vec<Seed>,
    named: Vec<String>,
    contacts: Option<Contacts>,
    /// Grows whenever the numbers get new meanings.
    generation: u32,
}

impl Seeds {
    pub(super) fn new(named: Vec<String>, contacts: Option<Contacts>) -> Self {
        let mut seeds = Self { list: Vec::new(), named, contacts, generation: 0 };
        seeds.number_anew();
        seeds
    }

    pub(super) fn set_named(&mut self, named: Vec<String>) {
        self.named = named;
        self.number_anew();
    }

    pub(super) fn set_contacts(&mut self, contacts: Contacts) {
        self.contacts = Some(contacts);
        self.number_anew();
    }

    fn number_anew(&mut self) {
        self.generation = self.generation.wrapping_add(1);
        let contacts = self.contacts.iter().flat_map(|contacts| &contacts.addrs).map(SocketAddr::to_string);
        let contacts = contacts.filter(|contact| !self.named.contains(contact));
        let seed = |name| Seed { name, addrs: VecDeque::new(), asked: false };
        self.list = self.named.iter().cloned().chain(contacts).take(SEEDS_MAX).map(seed).collect();
    }

    /// What the core has to know of them.
    pub(super) fn count(&self) -> CoreSeeds {
        let count = self.list.len() as u16;
        let named = CoreSeeds::named(count);
        self.contacts.as_ref().map_or(named, |contacts| CoreSeeds { count, others: contacts.others })
    }

    pub(super) fn name(&self, seed: u16) -> &str {
        self.list.get(usize::from(seed)).map_or("", |seed| &seed.name)
    }

    /// The core asks for a seed; whether its name has to be looked up.
    pub(super) fn ask(&mut self, seed: u16) -> bool {
        self.get(seed).is_some_and(|seed| !std::mem::replace(&mut seed.asked, true))
    }

    /// The name was looked up.
    pub(super) fn resolved(&mut self, seed: u16, addrs: &[SocketAddr]) {
        if let Some(seed) = self.get(seed).filter(|seed| seed.asked) {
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

    /// Whether the core waits for the outcome.
    pub(super) fn is_asked(&self, seed: u16) -> bool {
        self.list.get(usize::from(seed)).is_some_and(|seed| seed.asked)
    }

    /// Returns the seed that a token refers to, unless the list has been replaced since.
    pub(super) fn index(&self, token: DialToken) -> Option<u16> {
        match token {
            DialToken::Seed { generation, index } => (generation == self.generation).then_some(index),
            DialToken::Request(_) => None,
        }
    }

    /// The core knows the outcome.
    pub(super) fn done(&mut self, seed: u16) {
        if let Some(seed) = self.get(seed) {
            seed.addrs.clear();
            seed.asked = false;
        }
    }

    fn get(&mut self, seed: u16) -> Option<&mut Seed> {
        self.list.get_mut(usize::from(seed))
    }
}
