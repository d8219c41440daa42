//! Benchmarks the trie: memory, updates, digests and syncs. Run with `cargo bench
//! --bench trie`.
//!
//! Timings vary between machines; only the byte counts and ratios are meaningful.

mod counting;

use counting::{cost, live};
use ifrit_core::{
    MemberId,
    crypto::{ShortHash, hash},
    internals::{Prefix, SYNC_MAX, SyncRequest, Trie, compare, respond},
};
use std::hint::black_box;

const N: u32 = 100_000;
const CHANGES: u32 = 1_000;

fn main() {
    let ids: Vec<MemberId> =
        (0..N).map(|i| MemberId(hash(b"bench", &[&i.to_be_bytes()]))).collect();
    // At 40,000 members the trie's runs have just been split and are at their shortest.
    for count in [1_000, 3_000, 10_000, 30_000, 40_000, 65_000, N] {
        let before = live();
        let trie = build(&ids, count);
        println!(
            "{count:>6} members: {:.1} bytes per member",
            (live() - before) as f64 / f64::from(count)
        );
        drop(trie);
    }
    let mut trie = build(&ids, N);
    let (_, each, _) = cost(|| (0..CHANGES).for_each(|i| change(&mut trie, &ids, i, true)));
    let (_, batch, _) = cost(|| {
        for i in 0..CHANGES {
            change(&mut trie, &ids, i, false);
        }
        trie.settle(&ids)
    });
    println!(
        "change + digest           {:?}; in a batch of {CHANGES} {:?} each",
        each / CHANGES,
        batch / CHANGES
    );
    let snapshot = trie.clone();
    let (_, time, bytes) = cost(|| change(&mut trie, &ids, 77, true));
    println!("first change after clone  {time:?}, {bytes} bytes");
    drop(snapshot);
    for depth in 0..5 {
        let node = |id| (Prefix::of(id, depth), ShortHash([7; 16]));
        let request = SyncRequest { nodes: ids[..SYNC_MAX].iter().map(node).collect() };
        let (response, respond_time, _) = cost(|| respond(&trie, &ids, &request));
        let (_, compared, _) = cost(|| black_box(compare(&trie, &ids, &response)));
        let bytes = response.encode().len();
        println!(
            "{SYNC_MAX} nodes at depth {depth}: respond {respond_time:?}, {bytes} bytes; compare {compared:?}"
        );
    }
    sync(&ids, &trie);
}

fn build(ids: &[MemberId], count: u32) -> Trie {
    let mut trie = Trie::new();
    for i in 0..count {
        assert!(trie.set(ids, i, Some([1; 32])));
    }
    trie.settle(ids);
    trie
}

fn change(trie: &mut Trie, ids: &[MemberId], i: u32, settle: bool) {
    let old = trie.leaf(ids, &ids[i as usize]).expect("member should be in the trie")[0];
    assert!(trie.set(ids, i, Some([old + 1; 32])));
    if settle {
        trie.settle(ids);
    }
}

/// Measures the number of bytes that a sync needs per difference, for several numbers of differences.
fn sync(ids: &[MemberId], mine: &Trie) {
    for d in [1, 10, 100, 1_000] {
        let mut theirs = mine.clone();
        for i in 0..d {
            change(&mut theirs, ids, i * (N / d), false);
        }
        theirs.settle(ids);
        let (mut todo, mut found, mut bytes) = (SyncRequest::root(mine).nodes, 0, 0);
        while !todo.is_empty() {
            let request =
                SyncRequest { nodes: todo.split_off(todo.len().saturating_sub(SYNC_MAX)) };
            let response = respond(&theirs, ids, &request);
            bytes += request.encode().len() + response.encode().len();
            let differences = compare(mine, ids, &response);
            todo.extend(differences.deeper);
            found += differences.members.len();
        }
        assert_eq!(found, d as usize);
        println!("{d:>5} differences found with {:.0} bytes each", bytes as f64 / f64::from(d));
    }
}
