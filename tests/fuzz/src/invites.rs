//! Fuzzes the invite parser with a line of text that may be pasted, mistyped or forged.

use ifrit_core::crypto::hash;
use ifrit_node::{
    internals::{INVITE_MAX, INVITE_MEMBERS_MAX},
    pki::{Invite, InviteError},
};

/// Hash label of the invite checksum, duplicated here so that the fuzzer can produce valid
/// checksums.
const HASH_CHECK: &[u8] = b"ifrit invite check 1";
/// These and white space may surround an invite, and are no part of it.
const QUOTES: [char; 2] = ['"', '\''];

pub(crate) fn run(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else { return };
    // Raw input is almost never a valid invite.
    let _ = check(text);

    let body = text.trim_start().trim_start_matches(QUOTES);
    let mut checksum = data_encoding::BASE32_NOPAD.encode(&hash(HASH_CHECK, &[body.as_bytes()]));
    checksum.truncate(4);
    assert_ne!(check(&format!("{text}/{checksum}")), Err(InviteError::Damaged), "{text:?}");
}

fn check(text: &str) -> Result<(), InviteError> {
    let invite: Invite = text.parse()?;
    assert!(text.trim().trim_matches(QUOTES).len() <= INVITE_MAX);
    assert!(invite.members.len() <= INVITE_MEMBERS_MAX);
    let reparsed: Invite = invite.to_string().parse().expect("formatted invite parses");
    assert_eq!(reparsed, invite);
    Ok(())
}
