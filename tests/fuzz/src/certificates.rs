//! Certificates of members and roots, and bundles in which one root signs the next.

use crate::world::{Gullible, WORLD};
use ifrit_core::{
    certificate::{Certificate, Root, end_of, member_uri},
    limits::BUNDLE_MAX,
};
use ifrit_node::pki::RingVerifier;

pub(crate) fn run(bytes: &[u8]) {
    let Some((kind, bytes)) = bytes.split_first() else { return };
    let root = if kind & 1 == 0 { WORLD.ca.root() } else { WORLD.next.root() };
    match kind / 2 % 3 {
        0 => a_member_s(bytes, root),
        1 => a_bundle(bytes),
        _ => a_successor(bytes, root),
    }
}

fn a_member_s(bytes: &[u8], root: &Root) {
    let Ok(certificate) = Certificate::parse(bytes, root) else { return };
    assert_eq!(certificate.der(), bytes);
    assert_eq!(Certificate::parse(certificate.der(), root).as_ref(), Ok(&certificate));
    let uri = member_uri(&root.params.id, &certificate.id);
    assert!(bytes.windows(uri.len()).any(|part| part == uri.as_bytes()), "it says itself whose it is");
    assert!(certificate.not_after <= end_of(bytes).expect("it parsed"));
    if certificate.verify(root, &RingVerifier) {
        let issued = WORLD.members.iter().any(|who| who.certificate == bytes || who.later == bytes);
        assert!(issued, "a certificate that the CA did not issue");
    }
}

fn a_bundle(bytes: &[u8]) {
    let Ok(root) = Root::from_bundle(bytes, &Gullible) else { return };
    assert!(bytes.len() <= BUNDLE_MAX);
    assert_eq!(root.bundle(), bytes);
    assert_eq!(root.parts().concat(), bytes);
    assert!(root.answers_to(&root.fingerprint));
    if let Some(former) = root.former() {
        assert_eq!(former.root.params, root.params, "the network stays");
        let successor = former.root.successor(bytes, &Gullible).expect("the former root signed for it");
        assert_eq!(successor, root);
    }
}

/// Only the holder of a root's key can name its successor.
fn a_successor(bytes: &[u8], root: &Root) {
    if root.successor(bytes, &RingVerifier).is_some() {
        assert_eq!(bytes, WORLD.next.root().bundle(), "a root for which the former one did not sign");
    }
}
