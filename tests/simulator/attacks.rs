//! What attackers can forge, and the search for attacks.

use ifrit_core::{
    MemberId,
    crypto::{P256Signer, PublicKey, Signer, Verifier},
};
use ifrit_sim::{
    search::{Exclude, Plan, Search},
    wire::{Bundle, pack_same, read_records, read_wanted, records, want},
    world::Ideal,
};

#[test]
fn identical_entries_compress_to_few_bytes() {
    let id = MemberId([7; 32]);
    let wanted = want(&[id; 256]);
    let packed = pack_same(&wanted, 256);
    assert_eq!((packed.len(), read_wanted(&packed)), (51, read_wanted(&wanted)));
    let empty = records(&vec![Bundle::of(id); 1872]);
    let packed = pack_same(&empty, 1872);
    assert_eq!((packed.len(), read_records(&packed)), (303, read_records(&empty)));
}

#[test]
fn ideal_signature_is_bound_to_key_and_message() {
    let mut ca = P256Signer::from_scalar(&[9; 32]).expect("scalar is in range");
    let scheme = Ideal::new([1; 32], [ca.public_key(); 2]);
    let (alice, bob) = (PublicKey([2; 65]), PublicKey([3; 65]));
    let signature = scheme.signer(alice).sign(b"hello");
    assert!(signature.is_low_s());
    assert!(scheme.verify(&alice, b"hello", &signature));
    assert!(!scheme.verify(&bob, b"hello", &signature));
    assert!(!scheme.verify(&alice, b"hallo", &signature));
    let mut flipped = signature;
    flipped.0[40] ^= 1;
    assert!(!scheme.verify(&alice, b"hello", &flipped));
    assert!(
        !Ideal::new([4; 32], [ca.public_key(); 2]).verify(&alice, b"hello", &signature),
        "signature from a different world is rejected"
    );
    let real = ca.sign(b"certificate");
    assert!(scheme.verify(&ca.public_key(), b"certificate", &real));
    assert!(scheme.verify(&ca.public_key(), b"certificate", &real), "cached result");
    assert!(!scheme.verify(&ca.public_key(), b"Certificate", &real));
}

#[test]
fn plan_without_steps_does_no_harm() {
    for world in ["000000000", "3b1011030", "470021021", "630044301", "900001001"] {
        let plan: Plan = world.parse().expect("plan is valid");
        let find = Search::new(1, Exclude::default()).play(&plan);
        assert_eq!(find.map(|find| find.harm), None, "{plan}");
    }
}
