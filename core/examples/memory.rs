//! Three members in memory and in virtual time: a message, a crash, and its detection.
//! Requires `cargo add --path CHECKOUT/core --features testing`. Member `n` has the id `[n; 32]`.

use ifrit_core::*;
use std::collections::{BTreeSet, VecDeque};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (network, id) = (TestNetwork::new(&Default::default())?, TestNetwork::id);
    let addr = |n: u8| ([10, 0, 0, 1], 1 + n as u16).into();
    let clock = |ms| Now { mono: Mono(ms * 1_000_000), wall: Wall(ms) };
    let (mut members, mut queue, mut links) = (Vec::new(), VecDeque::new(), BTreeSet::new());
    for n in 0..3 {
        let seeds = Seeds::named((n > 0).into()); // member 0 is the seed of the others
        let config = Config { addrs: vec![addr(n)], seeds, ..Config::new(network.root()) };
        let (me, stored) = (network.identity(n), PersistedState::default());
        members.push(Protocol::new(config, me, stored, RngSeed([n; 32]), clock(0))?);
    }
    let mut inbox = Vec::new();
    for ms in 0..15_000 {
        queue.extend((0..3).map(|n| (n, Input::Wake.into_owned())));
        if ms == 3_000 {
            members[0].handle(clock(ms), Input::Send { to: id(1), token: 7, bytes: b"hello" })?;
        }
        members.truncate(if ms < 5_000 { 3 } else { 2 }); // member 2 crashes
        while let Some((n, event)) = queue.pop_front() {
            let (from, running, mut dials) = (id(n), members.len() as u8, Vec::new());
            let Some(me) = members.get_mut(n as usize) else { continue };
            me.handle(clock(ms), event.as_input())?; // a real loop retries after `Backpressure`
            let mut post = |to, event: Input<'_>| queue.push_back((to, event.into_owned()));
            loop {
                match me.poll_action() {
                    Action::Packet { to, ref bytes, .. } => {
                        let packet = Input::Packet { from: addr(n), local: None, bytes };
                        post(to.port() as u8 - 1, packet);
                    }
                    Action::Datagram { to, ref bytes, .. } => {
                        post(to.0[0], Input::Datagram { from, bytes });
                    }
                    Action::Frame { to: member, lane, ref bytes } => {
                        post(member.0[0], Input::Frame { from, lane, bytes });
                        post(n, Input::Written { member, lane, bytes: bytes.len() as u32 });
                    }
                    Action::Dial { member, .. } => {
                        post(n, Input::Dialing { member });
                        dials.push((member.0[0], None));
                    }
                    Action::DialSeed { seed } => dials.push((0, Some(seed))),
                    Action::Disconnect { member, .. } => {
                        links.remove(&BTreeSet::from([n, member.0[0]]));
                        post(member.0[0], Input::LinkDown { member: from });
                    }
                    Action::Persist { seq, .. } => post(n, Input::Persisted { seq }),
                    Action::Notify(Notification::Message { bytes, .. }) => inbox.push((n, bytes)),
                    Action::Notify(it) => match it.liveness() {
                        Some((peer, live)) => println!("{ms} ms, {n}: {} live: {live}", peer.0[0]),
                        None => println!("{ms} ms, {n}: {it:?}"),
                    },
                    Action::Wait { .. } => break, // a real loop sleeps until the deadline
                }
            }
            for (peer, seed) in dials {
                if peer >= running {
                    post(n, Input::LinkDown { member: id(peer) });
                } else if links.insert(BTreeSet::from([n, peer])) {
                    for (to, peer) in [(n, peer), (peer, n)] {
                        let certificate = &network.identity(peer).certificate;
                        post(to, Input::LinkUp { member: id(peer), certificate });
                    }
                }
                seed.inspect(|&seed| post(n, Input::SeedUp { seed, member: id(peer) }));
            }
        }
    }
    assert_eq!(inbox, [(1, b"hello"[..].into())]);
    assert!(members.iter().all(|member| member.view().live() == 2));
    Ok(())
}
