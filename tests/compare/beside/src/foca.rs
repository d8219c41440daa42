//! foca with its LAN settings. Members that are declared down rejoin immediately, as in foca's
//! example. The attacker gossips that all other members are down.

use crate::member::{Commands, FANOUT, addr, report_view};
use anyhow::{Context, Result};
use foca::{
    Codec, Config, Foca, Header, Identity, Member, Message, NoCustomBroadcast, Notification,
    PostcardCodec, Runtime, Timer,
};
use rand::{rngs::SmallRng, seq::IndexedRandom};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, mem, num::NonZeroU32, time::Duration};
use tokio::{
    net::UdpSocket,
    select,
    time::{Instant, MissedTickBehavior, interval, sleep_until},
};

/// Receive buffer size; larger than any packet that foca sends with its LAN settings.
const PACKET_MAX: usize = 2048;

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

/// Socket and timers that back foca's `Runtime`.
struct UdpRuntime {
    socket: UdpSocket,
    timers: BTreeMap<(Instant, u64), Timer<Id>>,
    count: u64,
    has_changed: bool,
}

impl Runtime<Id> for UdpRuntime {
    fn notify(&mut self, _: Notification<'_, Id>) {
        self.has_changed = true;
    }

    fn send_to(&mut self, to: Id, data: &[u8]) {
        // A full socket buffer drops the packet, which is equivalent to packet loss.
        _ = self.socket.try_send_to(data, addr(to.member));
    }

    fn submit_after(&mut self, timer: Timer<Id>, after: Duration) {
        self.count += 1;
        self.timers.insert((Instant::now() + after, self.count), timer);
    }
}

type Node = Foca<Id, PostcardCodec, SmallRng, NoCustomBroadcast>;

pub async fn run(me: usize, count: usize, extension: f64, mut commands: Commands) -> Result<()> {
    let mut config = Config::new_lan(NonZeroU32::new(count as u32).context("no members")?);
    config.suspect_to_down_after =
        Duration::try_from_secs_f64(config.suspect_to_down_after.as_secs_f64() + extension)?;

    let id = |member| Id { member, renewals: 0 };
    let mut foca = Foca::new(id(me), config, rand::make_rng(), PostcardCodec);
    let socket = UdpSocket::bind(addr(me)).await?;
    let mut runtime = UdpRuntime { socket, timers: BTreeMap::new(), count: 0, has_changed: false };
    let (mut packet, mut join) = ([0; PACKET_MAX], interval(Duration::from_secs(1)));
    join.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let next = runtime.timers.first_key_value().map(|((at, _), _)| *at);
        select! {
            received = runtime.socket.recv_from(&mut packet) => {
                // Ignore errors: foca also returns them for late or duplicate packets.
                _ = foca.handle_data(&packet[..received?.0], &mut runtime);
            }
            () = sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {
                if let Some((_, timer)) = runtime.timers.pop_first() {
                    foca.handle_timer(timer, &mut runtime)?;
                }
            }
            _ = join.tick(), if me > 0 && foca.num_members() == 0 => foca.announce(id(0), &mut runtime)?,
            Some(_) = commands.recv() => lie(&foca, &mut runtime)?,
        }
        if mem::take(&mut runtime.has_changed) {
            report_view(foca.iter_members().map(|member| member.id().member));
        }
    }
}

fn lie(attacker: &Node, runtime: &mut UdpRuntime) -> Result<()> {
    let others: Vec<Id> = attacker.iter_members().map(|member| *member.id()).collect();
    for to in others.sample(&mut rand::rng(), FANOUT) {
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
        runtime.send_to(*to, &packet);
    }
    Ok(())
}
