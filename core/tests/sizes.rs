//! Tests rings and the trie with production chunk sizes. Unit tests use much shorter chunks.

use ifrit_core::{
    ClusterId, MemberId,
    crypto::{Hash, hash},
    internals::{HASH_BUCKET, HASH_NODE, Rings, Trie},
};
use std::collections::BTreeMap;

const N: u32 = 3_000;

fn ids() -> Vec<MemberId> {
    (0..N).map(|i| MemberId(hash(b"test id", &[&i.to_be_bytes()]))).collect()
}

/// Returns a pseudorandom subset of the members, which differs for each `round`.
fn subset(round: u32) -> impl Iterator<Item = u32> {
    (0..N).filter(move |i| hash(b"test choice", &[&i.to_be_bytes(), &round.to_be_bytes()])[0] < 100)
}

#[test]
fn large_rings_match_brute_force() {
    let (ids, mut rings) = (ids(), Rings::new(ClusterId([3; 32]), 3));
    let mut model = std::collections::BTreeSet::new();
    for round in 0..6 {
        match round {
            0 | 2 => rings.insert_batch(&ids, &subset(round).collect::<Vec<_>>()),
            1 | 3 => {
                for i in subset(round) {
                    assert_eq!(rings.insert(&ids, i), !model.contains(&i));
                }
            }
            _ => {
                for i in subset(round) {
                    assert_eq!(rings.remove(&ids, i), model.contains(&i));
                }
            }
        }
        match round {
            0..4 => model.extend(subset(round)),
            _ => {
                for i in subset(round) {
                    model.remove(&i);
                }
            }
        }
        assert_eq!(rings.len(), model.len());
        for ring in 0..3 {
            let mut order: Vec<u32> = model.iter().copied().collect();
            order.sort_by_key(|i| (rings.position(ring, &ids[*i as usize]), ids[*i as usize]));
            let first = *order.first().expect("ring is not empty");
            order.rotate_left(1);
            order.pop();
            let after = rings.successors(&ids, ring, &ids[first as usize]);
            assert_eq!(after.collect::<Vec<_>>(), order);
            order.reverse();
            let before = rings.predecessors(&ids, ring, &ids[first as usize]);
            assert_eq!(before.collect::<Vec<_>>(), order);
        }
    }
}

/// Reference implementation of the digest, taken directly from the format definition.
fn digest(leaves: &BTreeMap<MemberId, Hash>, depth: usize) -> Hash {
    match leaves.len() {
        0 => [0; 32],
        1..=16 => {
            let bytes: Vec<u8> =
                leaves.iter().flat_map(|(id, leaf)| [id.0, *leaf]).flatten().collect();
            hash(HASH_BUCKET, &[&bytes])
        }
        _ => {
            let nibble = |id: &MemberId| id.0[depth / 2] >> (4 - depth % 2 * 4) & 15;
            let child = |n| {
                leaves
                    .iter()
                    .filter(|(id, _)| nibble(id) == n)
                    .map(|(id, leaf)| (*id, *leaf))
                    .collect()
            };
            let bytes: Vec<u8> = (0..16).flat_map(|n| digest(&child(n), depth + 1)).collect();
            hash(HASH_NODE, &[&bytes])
        }
    }
}

#[test]
fn large_trie_matches_brute_force() {
    let (ids, mut trie, mut model) = (ids(), Trie::new(), BTreeMap::new());
    for round in 0..8 {
        for i in subset(round) {
            // Later rounds remove leaves, so that inner nodes collapse into chunks.
            let leaf = (round < 4).then_some([round as u8; 32]);
            trie.set(&ids, i, leaf);
            match leaf {
                Some(leaf) => drop(model.insert(ids[i as usize], leaf)),
                None => drop(model.remove(&ids[i as usize])),
            }
        }
        assert_eq!(trie.settle(&ids), digest(&model, 0));
        assert_eq!(trie.len(), model.len());
    }
    for i in 0..N {
        trie.set(&ids, i, None);
    }
    assert_eq!(trie.settle(&ids), [0; 32]);
}
