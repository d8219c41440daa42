//! Checks that the certificates and revocation list in `core/tests/vectors` match the CA's current
//! output byte for byte. A difference means that the format has changed, which affects every member
//! of a running cluster. Commit such a change only if it is intentional.
//!
//! `UPDATE=1 cargo test --test repository vectors::` regenerates the vectors. The `no_std` check
//! also uses them.

use ifrit_core::{
    ClusterId, MemberId, Wall,
    crypto::{P256Signer, Signer},
    params::ClusterSpec,
    records::{RevocationEntry, RevocationFields},
};
use ifrit_node::pki::Authority;
use std::{fs, path::Path};

/// Validity period: from 2026-01-01 to a date in the far future.
const START: Wall = Wall::from_unix_millis(1_767_225_600_000);
const END: Wall = Wall::from_unix_millis(32_503_680_000_000);

fn signer(byte: u8) -> P256Signer {
    P256Signer::from_scalar(&[byte; 32]).expect("scalar is in range")
}

fn assert_matches_vector(name: &str, bytes: &[u8]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../core/tests/vectors").join(name);
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, bytes).expect("vector directory is writable");
    }
    let expected = fs::read(&path).expect("vector exists; set UPDATE=1 to generate it");
    assert!(
        expected == bytes,
        "{name} no longer matches the CA's output: see the module documentation"
    );
}

#[test]
fn issued_certificates_match_vectors() {
    let mut spec = ClusterSpec::default();
    spec.epsilon_ppm = 1_000;
    spec.values_rate = Some(2_000);
    let ca = Authority::create(signer(1), ClusterId([3; 32]), &spec, START, END)
        .expect("cluster parameters are valid");
    assert_matches_vector("root.der", ca.root().der());
    let entries =
        [5, 1, 9].map(|id| RevocationEntry { id: MemberId([id; 32]), until: END }).to_vec();
    let list = RevocationFields { sequence: 7, entries, succession: vec![] }
        .sign(&ca.root().params, &mut signer(1))
        .expect("list is within the size limit");
    assert_matches_vector("revocations.bin", list.signed().bytes());
    assert_matches_vector(
        "member.der",
        &ca.issue(&signer(7).public_key(), MemberId([1; 32]), START, END, 2),
    );
}
