//! Test frame builders, including the frames that are most expensive to process.

use super::victim::{FIRST_EPOCH, Victim, id};
use ifrit_core::{
    Lane,
    internals::{
        ANNOUNCE_MAX, FRAME_CLOCK_REQUEST, FRAME_LATER, FRAME_SYNC_REQUEST, Prefix, SYNC_MAX,
        SyncRequest, WANT_MAX,
    },
};
use ifrit_sim::wire::{self, Bundle};
use std::ops::RangeInclusive;

/// Builds a frame that announces `count` nonexistent members.
pub fn announce_unknown(from: u32, count: u32) -> Vec<u8> {
    let ids: Vec<_> = (from..from + count).map(|n| id(1_000_000 + n)).collect();
    wire::announce(&ids, 1)
}

/// Builds a frame that requests all records of the given members.
pub fn want(of: RangeInclusive<u32>) -> Vec<u8> {
    let ids: Vec<_> = of.map(id).collect();
    wire::want(&ids)
}

/// A kind of frame that an attacker can send repeatedly.
pub struct Kind {
    pub name: &'static str,
    pub lane: Lane,
    /// Sample frames, varied where this increases the processing cost.
    pub frames: Vec<Vec<u8>>,
}

/// Returns frames that a peer can send indefinitely to a member with `members` known peers. None of
/// them carries an update or closes the link.
pub fn kinds(victim: &Victim, members: u32) -> Vec<Kind> {
    let count = members.min(60);
    let ids: Vec<_> = (1..=members.min(ANNOUNCE_MAX as u32)).map(id).collect();
    let sync_request = |depth: u8| {
        let nodes = ids.iter().take(SYNC_MAX).map(|id| (Prefix::of(id, depth), [7; 32].into()));
        let mut nodes: Vec<_> = nodes.collect();
        nodes.sort_unstable_by_key(|(prefix, _)| *prefix);
        nodes.dedup_by_key(|(prefix, _)| *prefix);
        [&[FRAME_SYNC_REQUEST][..], &SyncRequest { nodes }.encode()].concat()
    };
    let old = (1..=count).map(|n| {
        let mut member = victim.peer(n);
        let note = victim.note(&mut member, FIRST_EPOCH - 1000);
        Bundle::of(member.id).certificate(&member.certificate).note(&note)
    });
    let blocked = |ring: u8| -> Vec<Bundle> {
        let mut accuser = victim.peer(1);
        let mut accuse =
            |n| Bundle::of(id(n)).accusation(&victim.accusation(&mut accuser, id(n), ring));
        (2..=count).map(&mut accuse).collect()
    };
    let unknown = (1..=count).map(|n| {
        let unknown_peer = victim.peer(2_000_000 + n);
        Bundle::of(unknown_peer.id).certificate(&unknown_peer.certificate)
    });
    // The first byte of a record is its version.
    let (mut owner, mut accuser) = (victim.peer(1), victim.peer(2));
    let mut later = Bundle::of(id(1))
        .note(&victim.note(&mut owner, FIRST_EPOCH + 1))
        .accusation(&victim.accusation(&mut accuser, id(1), 0));
    for record in later.note.iter_mut().chain(&mut later.accusations) {
        record[0] = u8::MAX;
    }
    let later =
        vec![vec![FRAME_LATER], [wire::hello(0), vec![7; 9]].concat(), wire::records(&[later])];
    let kind = |name, lane, frames| Kind { name, lane, frames };
    vec![
        kind("future version", Lane::Urgent, later),
        kind("hello", Lane::Urgent, vec![wire::hello(0)]),
        kind("clock", Lane::Urgent, vec![wire::clock(1)]),
        kind("clock request", Lane::Urgent, vec![vec![FRAME_CLOCK_REQUEST]]),
        kind("stored revocation list", Lane::Urgent, vec![wire::holds(0, [0; 8])]),
        kind(
            "announcement of unknown members",
            Lane::Records,
            (0..32).map(|n| announce_unknown(256 * n, 256)).collect(),
        ),
        kind(
            "announcement of known members",
            Lane::Records,
            (1..9).map(|salt| wire::announce(&ids, salt)).collect(),
        ),
        kind("redirect", Lane::Records, (1..9).map(|salt| wire::redirect(&ids, salt)).collect()),
        kind("request for 1", Lane::Records, vec![want(1..=1)]),
        kind("request for 256", Lane::Records, vec![want(1..=members.min(WANT_MAX as u32))]),
        kind("no updates", Lane::Records, vec![wire::up_to_date(&ids)]),
        kind("sync request, root", Lane::Sync, vec![sync_request(0)]),
        kind("sync request, 16 nodes", Lane::Sync, vec![sync_request(1)]),
        kind("sync request, 32 nodes", Lane::Sync, vec![sync_request(2)]),
        kind("old notes", Lane::Urgent, vec![wire::records(&old.collect::<Vec<_>>())]),
        kind(
            "invalid accusations",
            Lane::Urgent,
            (0..8).map(|ring| wire::records(&blocked(ring))).collect(),
        ),
        kind(
            "certificates of unknown members",
            Lane::Urgent,
            vec![wire::records(&unknown.collect::<Vec<_>>())],
        ),
    ]
}
