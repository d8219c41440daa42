//! Frames about numbered members, and the frames that cost a member most.

use super::victim::{FIRST, Victim, id};
use ifrit_core::{
    event::Lane,
    limits::{ANNOUNCE_MAX, WALK_MAX, WANT_MAX},
    merkle::{Prefix, walk::Ask},
    tags::{FRAME_CLOCK_ASK, FRAME_DOWN_ASK, FRAME_LATER, FRAME_WALK_ASK},
};
use ifrit_sim::wire::{self, Bundle};
use std::ops::RangeInclusive;

/// Announces `count` members that do not exist.
pub(crate) fn strangers(from: u32, count: u32) -> Vec<u8> {
    let ids: Vec<_> = (from..from + count).map(|n| id(1_000_000 + n)).collect();
    wire::announce(&ids, 1)
}

/// Requests all records of these members.
pub(crate) fn want(of: RangeInclusive<u32>) -> Vec<u8> {
    let ids: Vec<_> = of.map(id).collect();
    wire::want(&ids)
}

/// One kind of frame.
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    pub(crate) lane: Lane,
    /// Examples of it. They differ where that makes them cost more.
    pub(crate) frames: Vec<Vec<u8>>,
}

/// Frames that a peer may send for ever to a member that knows `members` others. None brings news or ends the
/// link.
pub(crate) fn kinds(victim: &Victim, members: u32) -> Vec<Kind> {
    let some = members.min(60);
    let ids: Vec<_> = (1..=members.min(ANNOUNCE_MAX as u32)).map(id).collect();
    let ask = |depth: u8| {
        let nodes = ids.iter().take(WALK_MAX).map(|id| (Prefix::of(id, depth), [7; 32].into()));
        let mut nodes: Vec<_> = nodes.collect();
        nodes.sort_unstable_by_key(|(prefix, _)| *prefix);
        nodes.dedup_by_key(|(prefix, _)| *prefix);
        [&[FRAME_WALK_ASK][..], &Ask { nodes }.encode()].concat()
    };
    let old = (1..=some).map(|n| {
        let mut member = victim.liar(n);
        let note = victim.note(&mut member, FIRST - 1000);
        Bundle::of(member.id).certificate(&member.certificate).note(&note)
    });
    let blocked = |ring: u8| -> Vec<Bundle> {
        let mut accuser = victim.liar(1);
        let mut charge = |n| Bundle::of(id(n)).accusation(&victim.accusation(&mut accuser, id(n), ring));
        (2..=some).map(&mut charge).collect()
    };
    let unknown = (1..=some).map(|n| {
        let stranger = victim.liar(2_000_000 + n);
        Bundle::of(stranger.id).certificate(&stranger.certificate)
    });
    // The first byte of a record is its version.
    let (mut owner, mut accuser) = (victim.liar(1), victim.liar(2));
    let mut later = Bundle::of(id(1))
        .note(&victim.note(&mut owner, FIRST + 1))
        .accusation(&victim.accusation(&mut accuser, id(1), 0));
    later.note.iter_mut().chain(&mut later.accusations).for_each(|record| record[0] = u8::MAX);
    let later = vec![vec![FRAME_LATER], [wire::hello(0), vec![7; 9]].concat(), wire::records(&[later])];
    let kind = |name, lane, frames| Kind { name, lane, frames };
    vec![
        kind("of a later version", Lane::Urgent, later),
        kind("hello", Lane::Urgent, vec![wire::hello(0)]),
        kind("clock", Lane::Urgent, vec![wire::clock(1)]),
        kind("question for the clock", Lane::Urgent, vec![vec![FRAME_CLOCK_ASK]]),
        kind("revocation list held", Lane::Urgent, vec![wire::holds(0, [0; 8])]),
        kind("announcement of strangers", Lane::Records, (0..32).map(|n| strangers(256 * n, 256)).collect()),
        kind(
            "announcement of members",
            Lane::Records,
            (1..9).map(|salt| wire::announce(&ids, salt)).collect(),
        ),
        kind("redirect", Lane::Records, (1..9).map(|salt| wire::redirect(&ids, salt)).collect()),
        kind("request for 1", Lane::Records, vec![want(1..=1)]),
        kind("request for 256", Lane::Records, vec![want(1..=members.min(WANT_MAX as u32))]),
        kind("nothing newer", Lane::Records, vec![wire::no_news(&ids)]),
        kind("question of a walk, root", Lane::Sync, vec![ask(0)]),
        kind("question of a walk, 16 nodes", Lane::Sync, vec![ask(1)]),
        kind("question of a walk, 32 nodes", Lane::Sync, vec![ask(2)]),
        kind("request for the down report", Lane::Sync, vec![vec![FRAME_DOWN_ASK]]),
        kind(
            "down report",
            Lane::Sync,
            vec![wire::down(&ids.iter().map(|id| (*id, FIRST)).collect::<Vec<_>>())],
        ),
        kind("old notes", Lane::Urgent, vec![wire::records(&old.collect::<Vec<_>>())]),
        kind(
            "accusations that do not count",
            Lane::Urgent,
            (0..8).map(|ring| wire::records(&blocked(ring))).collect(),
        ),
        kind("certificates of strangers", Lane::Urgent, vec![wire::records(&unknown.collect::<Vec<_>>())]),
    ]
}
