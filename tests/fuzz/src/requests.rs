//! Fuzzes certificate signing requests. The CA must require proof of possession of the key.

use crate::world::key;
use ifrit_core::crypto::{P256Signer, Signer};
use ifrit_node::{internals::CSR_MAX, pki::requested_key};
use std::sync::LazyLock;

/// Keys used to sign requests. No other key may be accepted.
static KEYS: LazyLock<[P256Signer; 2]> = LazyLock::new(|| [key(1), key(2)]);

/// ecdsa-with-SHA256.
const ALGORITHM: [u8; 12] = [0x30, 10, 6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2];

pub(crate) fn run(bytes: &[u8]) {
    let Some((kind, bytes)) = bytes.split_first() else { return };
    match kind % 2 {
        0 => check(bytes, &*KEYS),
        _ => check(&signed(bytes, &KEYS[0]), &KEYS[..1]),
    }
}

fn check(request: &[u8], holders: &[P256Signer]) {
    let Ok(key) = requested_key(request) else { return };
    assert!(request.len() <= CSR_MAX);
    assert!(
        holders.iter().any(|holder| holder.public_key() == key),
        "accepted a key without proof of possession"
    );
}

/// Wraps `info` in a validly signed request, so that the parser reaches the contents.
fn signed(info: &[u8], key: &P256Signer) -> Vec<u8> {
    let signature = key.clone().sign(info).0;
    let (r, s) = signature.split_at(32);
    let both = der(0x30, &[integer(r), integer(s)].concat());
    der(0x30, &[info, &ALGORITHM, &der(3, &[&[0][..], &both].concat())].concat())
}

/// Encodes a positive DER integer in its shortest form.
fn integer(bytes: &[u8]) -> Vec<u8> {
    let start = bytes.iter().position(|byte| *byte != 0).unwrap_or(bytes.len() - 1);
    let sign = if bytes[start] >= 128 { &[0][..] } else { &[] };
    der(2, &[sign, &bytes[start..]].concat())
}

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let [high, low] = (content.len() as u16).to_be_bytes();
    let head = match content.len() {
        0..128 => vec![tag, low],
        128..256 => vec![tag, 0x81, low],
        _ => vec![tag, 0x82, high, low],
    };
    [head, content.to_vec()].concat()
}
