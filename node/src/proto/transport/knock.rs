//! Knocks: small packets that ask whether a member is at an address, before a dial that is probably in vain.
//!
//! A dial without an answer costs six padded packets, 7.4 kB, and members that are down are dialled for a day.
//! So dials to members that are down, and to addresses to which the last dial failed, begin with a knock. The
//! handshake follows when the member answers. Only that member answers, so an address that belongs to somebody
//! else by now costs no handshake either. An answer proves nothing: that is left to the handshake. It is smaller
//! than the knock and needs no memory, so strangers gain nothing by knocking.
//!
//! | packet | content |
//! |---|---|
//! | knock | `word(0)`, the start of the member's id or zeros for anybody, 8 random bytes |
//! | answer | `word(1)`, the same 8 random bytes |
//!
//! The words have 8 bytes and follow from the id of the network. They begin like short packets of QUIC.

use super::{Links, dial::Target, event::Packet};
use crate::limits::*;
use ifrit_core::{
    crypto::hash,
    id::{MemberId, NetworkId},
    seed::Rng,
};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    time::Instant,
};

type Word = [u8; 8];

const HASH_KNOCK: &[u8] = b"ifrit knock 1";

pub(super) fn word(network: &NetworkId, number: u8) -> Word {
    let [first, b, c, d, e, f, g, h, ..] = hash(HASH_KNOCK, &[&network.0, &[number]]);
    [0x40 | first >> 2, b, c, d, e, f, g, h]
}

/// The start of a member's id.
pub(super) fn start(member: &MemberId) -> Word {
    let [a, b, c, d, e, f, g, h, ..] = member.0;
    [a, b, c, d, e, f, g, h]
}

/// A dial that waits for an answer to its knocks.
#[derive(Debug)]
struct Knock {
    target: Target,
    addr: SocketAddr,
    cookie: Word,
    /// When to knock again, or to give up.
    next: Instant,
    sent: u32,
}

/// The dials that knock first.
#[derive(Debug)]
pub(super) struct Knocks {
    words: [Word; 2],
    me: Word,
    rng: Rng,
    waiting: Vec<Knock>,
    /// Addresses to which dials are probably in vain.
    doubtful: BTreeSet<SocketAddr>,
    /// When the next dial to such an address does not knock.
    next_without: Option<Instant>,
}

/// What a packet is, if it is one of these.
enum Heard {
    /// A knock, with its answer if it is for this member.
    Knock(Option<[Word; 2]>),
    Answer(Option<(Target, SocketAddr)>),
}

impl Knocks {
    pub(super) fn new(network: &NetworkId, me: &MemberId, rng: Rng) -> Self {
        let words = [0, 1].map(|number| word(network, number));
        let (waiting, doubtful) = (Vec::new(), BTreeSet::new());
        Self { words, me: start(me), rng, waiting, doubtful, next_without: None }
    }

    /// A dial to this address has failed, or the member is down.
    pub(super) fn doubt(&mut self, addr: SocketAddr) {
        if self.doubtful.len() >= DOUBTFUL_MAX && !self.doubtful.contains(&addr) {
            // A random one gives way, so that nobody chooses which.
            let at = self.rng.next_u64() as usize % self.doubtful.len();
            let old = self.doubtful.iter().nth(at).copied();
            old.iter().for_each(|old| _ = self.doubtful.remove(old));
        }
        self.doubtful.insert(addr);
    }

    /// There is a link to this member.
    pub(super) fn on_link(&mut self, member: MemberId, addr: &SocketAddr) {
        self.doubtful.remove(addr);
        self.forget(Target::Member(member));
    }

    /// Somebody has answered at this address.
    pub(super) fn trust(&mut self, addr: &SocketAddr) {
        self.doubtful.remove(addr);
    }

    /// Whether a dial to this address has to knock first.
    fn is_needed(&mut self, addr: &SocketAddr, at: Instant) -> bool {
        if !self.doubtful.contains(addr) {
            return false;
        }
        let next = self.next_without.get_or_insert(at + DIAL_WITHOUT_KNOCK);
        let is_needed = *next > at;
        if !is_needed {
            *next = at + DIAL_WITHOUT_KNOCK;
        }
        is_needed
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn waits_for(&self, target: Target) -> bool {
        self.waiting.iter().any(|knock| knock.target == target)
    }

    pub(super) fn forget(&mut self, target: Target) {
        self.waiting.retain(|knock| knock.target != target);
    }

    pub(super) fn clear(&mut self) {
        self.waiting.clear();
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.waiting.iter().map(|knock| knock.next).min()
    }

    fn read(&mut self, bytes: &[u8]) -> Option<Heard> {
        let (words, rest) = bytes.as_chunks::<8>();
        match words {
            [word, wanted, cookie] if *word == self.words[0] && rest.is_empty() => {
                let is_wanted = *wanted == self.me || *wanted == Word::default();
                Some(Heard::Knock(is_wanted.then_some([self.words[1], *cookie])))
            }
            [word, cookie] if *word == self.words[1] && rest.is_empty() => {
                let found = self.waiting.iter().position(|knock| knock.cookie == *cookie);
                let knock = found.map(|at| self.waiting.swap_remove(at));
                Some(Heard::Answer(knock.map(|knock| (knock.target, knock.addr))))
            }
            _ => None,
        }
    }
}

impl Links {
    /// A dial to this address will probably be in vain.
    pub(crate) fn doubt(&mut self, addr: SocketAddr) {
        self.dials.knocks.doubt(addr);
    }

    /// Knocks if a dial to this address would probably be in vain. Returns whether it did.
    pub(super) fn knocks_first(&mut self, at: Instant, target: Target, addr: SocketAddr) -> bool {
        let knocks = &mut self.dials.knocks;
        let is_needed = knocks.is_needed(&addr, at);
        if is_needed {
            let cookie = knocks.rng.next_u64().to_be_bytes();
            knocks.waiting.push(Knock { target, addr, cookie, next: at, sent: 0 });
            self.knock(at);
        }
        is_needed
    }

    /// Sends the knocks that are due, and gives up on members that have not answered.
    pub(super) fn knock(&mut self, at: Instant) {
        let knocks = &mut self.dials.knocks;
        let mut packets: Vec<(SocketAddr, [Word; 3])> = Vec::new();
        let mut over = Vec::new();
        for knock in knocks.waiting.iter_mut().filter(|knock| knock.next <= at) {
            if knock.sent == KNOCKS {
                over.push(knock.target);
                continue;
            }
            let wanted = match knock.target {
                Target::Member(member) => start(&member),
                Target::Seed(_) => Word::default(),
            };
            packets.push((knock.addr, [knocks.words[0], wanted, knock.cookie]));
            knock.next = at + KNOCK_WAIT * (1 << knock.sent);
            knock.sent += 1;
        }
        packets.into_iter().for_each(|(to, words)| self.push_words(to, None, &words));
        for target in over {
            self.dials.knocks.forget(target);
            self.came_to_nothing(target);
        }
    }

    /// Handles a packet if it is a knock or an answer to one.
    pub(super) fn on_knock(
        &mut self,
        at: Instant,
        from: SocketAddr,
        local: Option<IpAddr>,
        bytes: &[u8],
    ) -> bool {
        match self.dials.knocks.read(bytes) {
            Some(Heard::Knock(answer)) => {
                let answer = answer.filter(|_| self.packets.len() < PACKETS_WAITING_MAX);
                answer.into_iter().for_each(|words| self.push_words(from, local, &words));
            }
            Some(Heard::Answer(dial)) => {
                dial.into_iter().for_each(|(target, addr)| self.on_knock_answered(at, target, addr));
            }
            None => return false,
        }
        true
    }

    fn push_words(&mut self, to: SocketAddr, local: Option<IpAddr>, words: &[Word]) {
        let bytes = words.as_flattened().to_vec();
        self.counters.datagrams_out += 1;
        self.counters.bytes_out += bytes.len() as u64;
        self.packets.push_back(Packet { to, local, ecn: None, segment: None, bytes });
    }
}
