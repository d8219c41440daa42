//! serf with its LAN settings and without encryption (the default). The attacker gossips that all
//! other members are dead.

use crate::member::{FANOUT, addr};
use anyhow::Result;
use rand::seq::IndexedRandom;
use std::{net::UdpSocket, process::Command};

/// memberlist packet types.
const DEAD: u8 = 5;
const COMPOUND: u8 = 7;

pub fn agent(me: usize) -> Command {
    let mut agent = Command::new("serf");
    let rpc = 20_000 + me;
    agent.args(["agent", "-log-level=info"]);
    agent.args([
        format!("-node={me}"),
        format!("-bind={}", addr(me)),
        format!("-rpc-addr=127.0.0.1:{rpc}"),
    ]);
    if me > 0 {
        agent.arg(format!("-join={}", addr(0)));
    }
    agent
}

/// Sends one round of false reports. `incarnation` must increase with each call, because victims
/// refute a report by incrementing their incarnation number.
pub fn lie(attacker: usize, others: &[usize], incarnation: u32) -> Result<()> {
    let socket = UdpSocket::bind(("127.0.0.1", 0))?;
    for to in others.sample(&mut rand::rng(), FANOUT) {
        let victims: Vec<&usize> = others.iter().filter(|other| *other != to).collect();
        let lies: Vec<Vec<u8>> =
            victims.iter().map(|victim| dead(**victim, attacker, incarnation)).collect();
        let mut packet = vec![COMPOUND, lies.len() as u8];
        for lie in &lies {
            packet.extend((lie.len() as u16).to_be_bytes());
        }
        socket.send_to(&[packet, lies.concat()].concat(), addr(*to))?;
    }
    Ok(())
}

/// Encodes a `dead` message as a three-entry MessagePack map.
fn dead(victim: usize, attacker: usize, incarnation: u32) -> Vec<u8> {
    let text = |text: &str| [&[0xa0 | text.len() as u8], text.as_bytes()].concat();
    [
        vec![DEAD, 0x83],
        text("Incarnation"),
        [&[0xce][..], &incarnation.to_be_bytes()].concat(),
        text("Node"),
        text(&victim.to_string()),
        text("From"),
        text(&attacker.to_string()),
    ]
    .concat()
}
