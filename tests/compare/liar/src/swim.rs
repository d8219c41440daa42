//! SWIM in virtual time, using the `foca` crate with its LAN settings. Members that are declared
//! down rejoin immediately under a new identity, as in foca's example. The attacker is an ordinary
//! member that gossips at the normal rate, claiming that all other members are down.

use crate::{END, LIE, MEMBERS, Views};
use anyhow::{Result, ensure};
use foca::{
    Codec, Config, Foca, Header, Identity, Member, Message, NoCustomBroadcast, Notification,
    PostcardCodec, Runtime, Timer,
};
use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, num::NonZeroU32, time::Duration};

const ATTACKER: usize = MEMBERS - 1;
/// Warm-up period before measurement starts.
const WARM_UP: Duration = Duration::from_secs(60);
/// foca's gossip interval and fanout for a LAN.
const GOSSIP: (Duration, usize) = (Duration::from_millis(200), 3);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Id {
    member: usize,
    renewals: u32,
}

impl Identity for Id {
    type Addr = usize;

    fn renew(&self) -> Option<Self> {
        Some(Self { renewals: self.renewals + 1, ..*self })
    }

    fn addr(&self) -> usize {
        self.member
    }

    fn win_addr_conflict(&self, other: &Self) -> bool {
        self.renewals > other.renewals
    }
}

enum Event {
    Join,
    Packet(Vec<u8>),
    Timer(Timer<Id>),
    Lie,
}

/// Pending events in time order, each with its target member.
struct Queue {
    now: Duration,
    events: BTreeMap<(Duration, u64), (usize, Event)>,
    count: u64,
    /// Total bytes sent by all members, including UDP and IPv4 headers.
    bytes: usize,
    random: SmallRng,
    /// Member that is currently handling an event.
    member: usize,
}

impl Queue {
    fn add(&mut self, after: Duration, member: usize, event: Event) {
        self.count += 1;
        self.events.insert((self.now + after, self.count), (member, event));
    }
}

impl Runtime<Id> for Queue {
    fn notify(&mut self, _: Notification<'_, Id>) {}

    fn send_to(&mut self, to: Id, data: &[u8]) {
        self.bytes += data.len() + 28;
        let latency = Duration::from_micros(self.random.random_range(500..=5000)); // as in Ifrit's simulator
        self.add(latency, to.member, Event::Packet(data.to_vec()));
    }

    fn submit_after(&mut self, timer: Timer<Id>, after: Duration) {
        self.add(after, self.member, Event::Timer(timer));
    }
}

struct Network {
    members: Vec<Foca<Id, PostcardCodec, SmallRng, NoCustomBroadcast>>,
    queue: Queue,
}

impl Network {
    fn new(seed: u64) -> Self {
        let mut seeds = SmallRng::seed_from_u64(seed);
        let config = Config::new_lan(NonZeroU32::new(MEMBERS as u32).expect("MEMBERS is non-zero"));
        let start = |member| {
            Foca::new(
                Id { member, renewals: 0 },
                config.clone(),
                SmallRng::from_rng(&mut seeds),
                PostcardCodec,
            )
        };
        let members = (0..MEMBERS).map(start).collect();
        let mut queue = Queue {
            now: Duration::ZERO,
            events: BTreeMap::new(),
            count: 0,
            bytes: 0,
            random: seeds,
            member: 0,
        };
        for member in 1..MEMBERS {
            queue.add(Duration::from_millis(10) * member as u32, member, Event::Join);
        }
        Self { members, queue }
    }

    fn run_until(&mut self, end: Duration) -> Result<()> {
        while let Some(next) = self.queue.events.first_entry().filter(|next| next.key().0 <= end) {
            self.queue.now = next.key().0;
            let (member, event) = next.remove();
            self.queue.member = member;
            let foca = &mut self.members[member];
            match event {
                Event::Join => foca.announce(Id { member: 0, renewals: 0 }, &mut self.queue)?,
                Event::Packet(data) => foca.handle_data(&data, &mut self.queue)?,
                Event::Timer(timer) => foca.handle_timer(timer, &mut self.queue)?,
                Event::Lie => self.lie()?,
            }
        }
        Ok(())
    }

    /// Gossips to a few members that all other members are down.
    fn lie(&mut self) -> Result<()> {
        let attacker = &self.members[ATTACKER];
        let others: Vec<Id> = attacker.iter_members().map(|member| *member.id()).collect();
        for to in others.sample(&mut self.queue.random, GOSSIP.1) {
            let header = Header {
                src: *attacker.identity(),
                src_incarnation: 0,
                dst: *to,
                message: Message::Gossip,
            };
            let mut packet = Vec::new();
            PostcardCodec.encode_header(&header, &mut packet)?;
            packet.extend((others.len() as u16 - 1).to_be_bytes());
            for victim in others.iter().filter(|id| *id != to) {
                PostcardCodec.encode_member(&Member::down(*victim), &mut packet)?;
            }
            self.queue.send_to(*to, &packet);
        }
        Ok(())
    }

    fn views(&self) -> Vec<usize> {
        self.members[..ATTACKER].iter().map(|foca| foca.num_members() + 1).collect()
    }
}

/// Returns the number of bytes that an idle member sends per second.
pub fn idle_traffic(seed: u64) -> Result<usize> {
    let mut network = Network::new(seed);
    network.run_until(WARM_UP)?;
    let before = network.queue.bytes;
    network.run_until(WARM_UP * 2)?;
    Ok((network.queue.bytes - before) / MEMBERS / WARM_UP.as_secs() as usize)
}

pub fn run(seed: u64, lies: bool) -> Result<Views> {
    let mut network = Network::new(seed);
    network.run_until(WARM_UP)?;
    ensure!(
        network.views().iter().all(|size| *size == MEMBERS),
        "cluster did not converge during warm-up"
    );
    if lies {
        let second = |second: usize| Duration::from_secs(second as u64);
        let mut at = second(LIE.start);
        while at < second(LIE.end) {
            network.queue.add(at, ATTACKER, Event::Lie);
            at += GOSSIP.0;
        }
    }
    let mut views = Views::new();
    for second in 1..=END {
        network.run_until(WARM_UP + Duration::from_secs(second as u64))?;
        views.push(network.views());
    }
    Ok(views)
}
