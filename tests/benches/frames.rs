//! Measures the CPU time that each kind of frame costs a member: per frame, per work unit (R23) and
//! per megabyte.
//!
//! Run with `cargo bench --bench frames [-- MEMBERS]`. [`ifrit_core::internals::WORK_PER_SECOND`]
//! assumes that a unit takes about 20 ns. Results for 1000 members on a shared core, with a clock
//! resolution of 4 ms per 2000 frames:
//!
//! | kind | bytes | µs each | ns per unit | CPU s per MB |
//! |---|---|---|---|---|
//! | hello, clock, revocation list version, unknown frame | 5 to 14 | 2 or less | 16 or less | 0.4 or less |
//! | announcement of 256 unknown members | 4103 | 34 | 8 | 0.008 |
//! | announcement of 256 members, redirect | 4103 | 98 | 23 | 0.024 |
//! | request for 1 | 26 | 2 | 13 | 0.077 |
//! | request for 256 | 5127 | 19 | 4 | 0.004 |
//! | no-updates response for 256 | 2055 | 5 | 2 | 0.002 |
//! | sync request, 16 nodes | 258 | 24 | 64 | 0.095 |
//! | sync request, 32 nodes | 492 | 10 | 16 | 0.020 |

mod clock;

use crate::clock::cpu;
use ifrit_core::{Input, Lane};
use ifrit_sim::wire::{Bundle, records};
use ifrit_tests::{
    frames::kinds,
    victim::{FIRST_EPOCH, TestPeer, Victim},
};
use std::time::Duration;

/// Number of full bursts that the peer sends. Chosen so that each run is long enough to measure on
/// a clock with a resolution of a few milliseconds.
const BURSTS: usize = 10;
/// Number of new members introduced to the victim.
const NEWCOMERS: u32 = 1000;

/// Returns the average cost of `event` in microseconds and in work units.
fn cost<'e>(
    victim: &mut Victim,
    attacker: &TestPeer,
    mut event: impl FnMut(usize) -> Input<'e>,
) -> (f64, f64) {
    let (mut spent, mut count, before) = (Duration::ZERO, 0, victim.member.work_done());
    for _ in 0..BURSTS {
        let began = cpu();
        // Pings and link events cost no work units, so cap the iteration count.
        let end = count + 20_000;
        while count < end && victim.handle(event(count)).is_ok() {
            count += 1;
        }
        spent += cpu() - began;
        victim.read(attacker);
        victim.notices.clear();
        victim.advance(Duration::from_millis(200));
    }
    let count = count as f64;
    (spent.as_secs_f64() * 1e6 / count, (victim.member.work_done() - before) as f64 / count)
}

/// Creates a member that knows `members` other members, and a peer whose gossip it accepts.
fn linked(members: u32) -> (Victim, TestPeer) {
    let mut victim = Victim::with_members(members);
    let attacker = victim.neighbours(1).remove(0);
    victim.link(&attacker);
    (victim, attacker)
}

fn main() {
    let members = std::env::args().filter_map(|arg| arg.parse().ok()).next().unwrap_or(1000);
    println!(
        "{:32} {:>6} {:>9} {:>11} {:>12}",
        "kind", "bytes", "us each", "ns per unit", "CPU s per MB"
    );
    let kinds = kinds(&Victim::with_members(members), members);
    for kind in &kinds {
        let (mut victim, attacker) = linked(members);
        let frames = &kind.frames;
        let frame = |n: usize| Input::Frame {
            from: attacker.id,
            lane: kind.lane,
            bytes: &frames[n % frames.len()],
        };
        let (us, work) = cost(&mut victim, &attacker, frame);
        let bytes = frames[0].len() + 4;
        let (unit, megabyte) = (us * 1000.0 / work, us / bytes as f64);
        println!("{:32} {bytes:6} {us:9.2} {unit:11.2} {megabyte:12.3}", kind.name);
    }
    let (mut victim, attacker) = linked(members);
    let ping = [&[1u8][..], &[0; 25]].concat();
    let (us, _) =
        cost(&mut victim, &attacker, |_| Input::Datagram { from: attacker.id, bytes: &ping });
    println!("{:32} {:6} {us:9.2}", "ping", ping.len());
    let (us, _) = cost(&mut victim, &attacker, |_| Input::LinkUp {
        member: attacker.id,
        certificate: &attacker.certificate,
    });
    println!("{:32} {:6} {us:9.2}", "link up", 0);
    let newcomers: Vec<_> = (0..NEWCOMERS).map(|n| newcomer(&victim, 10_000_000 + n)).collect();
    let began = cpu();
    for bytes in &newcomers {
        victim
            .handle(Input::Frame { from: attacker.id, lane: Lane::Records, bytes })
            .expect("peer is within its work budget");
    }
    let us = (cpu() - began).as_secs_f64() * 1e6 / newcomers.len() as f64;
    println!("{:32} {:6} {us:9.2}", "new member, 2 signature checks", newcomers[0].len());
}

fn newcomer(victim: &Victim, n: u32) -> Vec<u8> {
    let mut newcomer = victim.peer(n);
    let note = victim.note(&mut newcomer, FIRST_EPOCH);
    records(&[Bundle::of(newcomer.id).certificate(&newcomer.certificate).note(&note)])
}
