//! serf with its LAN settings, without encryption (the default) or with it. The attacker is a
//! member, so it has the key. It gossips that all other members are dead.

use crate::member::{FANOUT, addr};
use anyhow::{Result, anyhow};
use rand::seq::IndexedRandom;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use std::{net::UdpSocket, process::Command};

/// memberlist packet types.
const DEAD: u8 = 5;
const COMPOUND: u8 = 7;

/// Name of the cluster with encryption.
pub const ENCRYPTED: &str = "serf, encrypted";
/// The shared key, and its encoding in base64.
const KEY: ([u8; 32], &str) = ([0; 32], "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=");

pub fn agent(kind: &str, me: usize) -> Command {
    let mut agent = Command::new("serf");
    let rpc = 20_000 + me;
    agent.args(["agent", "-log-level=info"]);
    agent.args([
        format!("-node={me}"),
        format!("-bind={}", addr(me)),
        format!("-rpc-addr=127.0.0.1:{rpc}"),
    ]);
    if kind == ENCRYPTED {
        agent.arg(format!("-encrypt={}", KEY.1));
    }
    if me > 0 {
        agent.arg(format!("-join={}", addr(0)));
    }
    agent
}

/// Sends one round of false reports. `incarnation` must increase with each call, because victims
/// refute a report by incrementing their incarnation number.
pub fn lie(kind: &str, attacker: usize, others: &[usize], incarnation: u32) -> Result<()> {
    let socket = UdpSocket::bind(("127.0.0.1", 0))?;
    for to in others.sample(&mut rand::rng(), FANOUT) {
        let victims: Vec<&usize> = others.iter().filter(|other| *other != to).collect();
        let lies: Vec<Vec<u8>> =
            victims.iter().map(|victim| dead(**victim, attacker, incarnation)).collect();
        let mut packet = vec![COMPOUND, lies.len() as u8];
        for lie in &lies {
            packet.extend((lie.len() as u16).to_be_bytes());
        }
        packet.extend(lies.concat());
        socket.send_to(&if kind == ENCRYPTED { encrypt(packet)? } else { packet }, addr(*to))?;
    }
    Ok(())
}

/// Applies version 1 of memberlist's encryption: the version, a nonce, and AES-GCM.
fn encrypt(mut packet: Vec<u8>) -> Result<Vec<u8>> {
    let key = UnboundKey::new(&AES_256_GCM, &KEY.0).map_err(|_| anyhow!("invalid key"))?;
    let nonce: [u8; 12] = rand::random();
    LessSafeKey::new(key)
        .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut packet)
        .map_err(|_| anyhow!("encryption failed"))?;
    Ok([&[1][..], &nonce, &packet].concat())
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
