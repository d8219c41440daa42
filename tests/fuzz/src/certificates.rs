//! Fuzzes member certificates, root certificates, and bundles in which a root signs its successor.

use crate::world::{FakeVerifier, WORLD};
use ifrit_core::{
    certificate::{Certificate, Root, expiry_of, member_uri},
    internals::BUNDLE_MAX,
    params::ClusterParams,
};
use ifrit_node::pki::RingVerifier;

pub(crate) fn run(bytes: &[u8]) {
    let Some((kind, bytes)) = bytes.split_first() else { return };
    let root = if kind & 1 == 0 { WORLD.ca.root() } else { WORLD.next.root() };
    match kind / 2 % 3 {
        0 => check_certificate(bytes, root),
        1 => check_bundle(bytes),
        _ => check_successor(bytes, root),
    }
}

fn check_certificate(bytes: &[u8], root: &Root) {
    let Ok(certificate) = Certificate::parse(bytes, root) else { return };
    assert_eq!(certificate.der(), bytes);
    assert_eq!(Certificate::parse(certificate.der(), root).as_ref(), Ok(&certificate));
    let uri = member_uri(&root.params.id, &certificate.id);
    assert!(
        bytes.windows(uri.len()).any(|part| part == uri.as_bytes()),
        "certificate must contain the member URI"
    );
    assert!(certificate.not_after <= expiry_of(bytes).expect("certificate was parsed above"));
    if certificate.verify(root, &RingVerifier) {
        let issued = WORLD
            .members
            .iter()
            .any(|member| member.certificate == bytes || member.renewed == bytes);
        assert!(issued, "verified a certificate that the CA did not issue");
    }
}

fn check_bundle(bytes: &[u8]) {
    let Ok(root) = Root::from_bundle(bytes, &FakeVerifier) else { return };
    assert!(bytes.len() <= BUNDLE_MAX);
    assert_eq!(root.bundle(), bytes);
    assert_eq!(root.parts().concat(), bytes);
    assert!(root.matches_fingerprint(&root.fingerprint));
    if let Some(former) = root.former() {
        let ClusterParams { patience_ms, preset, .. } = root.params;
        let expected = ClusterParams { patience_ms, preset, ..former.root.params };
        assert_eq!(root.params, expected, "only the timing may change (R18)");

        let successor =
            former.root.successor(bytes, &FakeVerifier).expect("former root signed the successor");
        assert_eq!(successor, root);
    }
}

/// Checks that only the holder of a root's key can designate its successor.
fn check_successor(bytes: &[u8], root: &Root) {
    if root.successor(bytes, &RingVerifier).is_some() {
        assert_eq!(
            bytes,
            WORLD.next.root().bundle(),
            "accepted a successor that the former root did not sign"
        );
    }
}

/// A new format of the root would otherwise leave the corpus with nothing but rejected inputs.
#[test]
fn corpus_reaches_a_rotated_root() {
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/corpus/certificates");
    let entries = std::fs::read_dir(dir).expect("corpus exists").flatten();
    let mut inputs = entries.filter_map(|entry| std::fs::read(entry.path()).ok());

    let is_rotated_root = |input: Vec<u8>| {
        let root = Root::from_bundle(input.get(1..).unwrap_or_default(), &FakeVerifier);
        root.is_ok_and(|root| root.former().is_some())
    };
    assert!(inputs.any(is_rotated_root));
}
