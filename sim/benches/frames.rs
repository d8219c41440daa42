//! Measures what each kind of frame costs a member: processor time per frame, per unit of work (R11) and per
//! megabyte.
//!
//! `cargo bench -p ifrit-sim --bench frames [-- MEMBERS]`. A unit should take about 20 ns, because
//! [`ifrit_core::limits::WORK_PER_SECOND`] relies on that. For 1000 members, on a shared core, with a clock
//! that is exact to 4 ms in 2000 frames:
//!
//! | kind | bytes | µs each | ns per unit | CPU s per MB |
//! |---|---|---|---|---|
//! | hello, clock, revocation list held, later version | 5 to 14 | 2 or less | 16 or less | 0.4 or less |
//! | announcement of 256 strangers | 4103 | 34 | 8 | 0.008 |
//! | announcement of 256 members, redirect | 4103 | 98 | 23 | 0.024 |
//! | request for 1 | 26 | 2 | 13 | 0.077 |
//! | request for 256 | 5127 | 19 | 4 | 0.004 |
//! | nothing newer of 256 | 2055 | 5 | 2 | 0.002 |
//! | question of a walk, 16 nodes | 258 | 24 | 64 | 0.095 |
//! | question of a walk, 32 nodes | 492 | 10 | 16 | 0.020 |
//! | request for the down report | 5 | 18 | 16 | 3.7 |
//! | down report of 256 | 3847 | 14 | 3 | 0.004 |

mod clock;
#[path = "../../tests/tests/attacks/frames.rs"]
mod frames;
#[path = "../../tests/tests/attacks/victim.rs"]
#[expect(dead_code, reason = "the attacks need more of it")]
mod victim;

use crate::{
    clock::cpu,
    frames::kinds,
    victim::{FIRST, Liar, Victim},
};
use ifrit_core::event::{Event, Lane};
use ifrit_sim::wire::{Bundle, records};
use std::time::Duration;

/// How often a peer sends as much as it may at once. Each run is then long enough for the clock, which is
/// exact to a few milliseconds.
const BURSTS: usize = 10;
/// How many new members it meets.
const NEWCOMERS: u32 = 1000;

/// The microseconds that `event` takes, and its units of work.
fn cost<'e>(victim: &mut Victim, liar: &Liar, mut event: impl FnMut(usize) -> Event<'e>) -> (f64, f64) {
    let (mut spent, mut many, before) = (Duration::ZERO, 0, victim.member.work_done());
    for _ in 0..BURSTS {
        let began = cpu();
        // Pings and links have no units of work.
        let end = many + 20_000;
        while many < end && victim.give(event(many)).is_ok() {
            many += 1;
        }
        spent += cpu() - began;
        victim.read(liar);
        victim.notices.clear();
        victim.pass(Duration::from_millis(200));
    }
    let many = many as f64;
    (spent.as_secs_f64() * 1e6 / many, (victim.member.work_done() - before) as f64 / many)
}

/// A member that knows `members` others, and a peer whose gossip it accepts.
fn linked(members: u32) -> (Victim, Liar) {
    let mut victim = Victim::among(members);
    let liar = victim.neighbours(1).remove(0);
    victim.link(&liar);
    (victim, liar)
}

fn main() {
    let members = std::env::args().filter_map(|arg| arg.parse().ok()).next().unwrap_or(1000);
    println!("{:32} {:>6} {:>9} {:>11} {:>12}", "kind", "bytes", "us each", "ns per unit", "CPU s per MB");
    let kinds = kinds(&Victim::among(members), members);
    for kind in &kinds {
        let (mut victim, liar) = linked(members);
        let frames = &kind.frames;
        let frame =
            |n: usize| Event::Frame { from: liar.id, lane: kind.lane, bytes: &frames[n % frames.len()] };
        let (us, work) = cost(&mut victim, &liar, frame);
        let bytes = frames[0].len() + 4;
        let (unit, megabyte) = (us * 1000.0 / work, us / bytes as f64);
        println!("{:32} {bytes:6} {us:9.2} {unit:11.2} {megabyte:12.3}", kind.name);
    }
    let (mut victim, liar) = linked(members);
    let ping = [&[1u8][..], &[0; 25]].concat();
    let (us, _) = cost(&mut victim, &liar, |_| Event::Datagram { from: liar.id, bytes: &ping });
    println!("{:32} {:6} {us:9.2}", "ping", ping.len());
    let (us, _) =
        cost(&mut victim, &liar, |_| Event::LinkUp { member: liar.id, certificate: &liar.certificate });
    println!("{:32} {:6} {us:9.2}", "link that comes up", 0);
    let newcomers: Vec<_> = (0..NEWCOMERS).map(|n| newcomer(&victim, 10_000_000 + n)).collect();
    let began = cpu();
    for bytes in &newcomers {
        victim.give(Event::Frame { from: liar.id, lane: Lane::Records, bytes }).expect("it has paid");
    }
    let us = (cpu() - began).as_secs_f64() * 1e6 / newcomers.len() as f64;
    println!("{:32} {:6} {us:9.2}", "new member, 2 signature checks", newcomers[0].len());
}

fn newcomer(victim: &Victim, n: u32) -> Vec<u8> {
    let mut newcomer = victim.liar(n);
    let note = victim.note(&mut newcomer, FIRST);
    records(&[Bundle::of(newcomer.id).certificate(&newcomer.certificate).note(&note)])
}
