//! Attacks on relays (R17), over real links.

use super::*;
use ifrit_core::internals::{ExternalProbe, PING_LIMIT};
use std::net::IpAddr;

const RELAY: u8 = 1;
const TARGET: u8 = 2;

/// Returns a probe of [`TARGET`] that asks its recipient to relay it for `observer`.
fn relay_request(world: &World, observer: u8, nonce: u16) -> Vec<u8> {
    let probe = ExternalProbe { member: id(TARGET), nonce: u128::from(nonce).to_be_bytes() };
    let mut request = probe.encode(&world.authority.root().params);

    // docs/internals/wire.md gives the position of the observer's short id.
    request[42..50].fill(observer);
    request
}

fn ask_relay(world: &mut World, observer: u8, nonce: u16, local: IpAddr) {
    let bytes = &relay_request(world, observer, nonce);
    let input = NodeInput::Packet { from: addr(observer), local: Some(local), ecn: None, bytes };
    world.handle(RELAY, input);
}

fn settled(members: u8) -> World {
    let mut world = World::joined(members);
    world.run(LONG);
    assert!(world.ends[&RELAY].transport.is_up(&id(TARGET)));
    world
}

fn packets_at_target(world: &World) -> u64 {
    world.ends[&TARGET].transport.counters().pings_in
}

#[test]
fn r17_request_to_a_broadcast_address_is_not_relayed() {
    let mut world = settled(3);

    let mut relayed = |first_nonce: u16, local: IpAddr| {
        let before = packets_at_target(&world);
        for nonce in first_nonce..first_nonce + 50 {
            ask_relay(&mut world, 3, nonce, local);
            world.run(RTT);
        }

        // A monitor's ping may arrive at the same time.
        (packets_at_target(&world) - before) / 10
    };
    assert_eq!(relayed(0, IpAddr::from([10, 0, 0, 255])), 0);
    assert_eq!(relayed(50, addr(RELAY).ip()), 5);
}

#[test]
fn r17_limit_on_pings_does_not_narrow_the_shares_of_observers() {
    let mut world = settled(6);
    let before = packets_at_target(&world);

    for round in 0..100 {
        for observer in 3..=6 {
            let nonce = round * 8 + u16::from(observer);
            ask_relay(&mut world, observer, nonce, addr(RELAY).ip());
        }
        world.run(Duration::from_millis(10));
    }

    assert!(packets_at_target(&world) - before > 2 * (PING_LIMIT.burst + PING_LIMIT.tokens));
    assert_eq!(world.ends[&TARGET].transport.counters().pings_dropped, 0);
}
