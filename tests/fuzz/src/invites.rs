//! Fuzzes the invite parser with a line of text that may be pasted, mistyped or forged.

use ifrit_core::crypto::hash;
use ifrit_node::{
    internals::{INVITE_MAX, INVITE_MEMBERS_MAX},
    pki::{Invite, InviteError},
};

/// Hash label of the invite checksum, duplicated here so that the fuzzer can produce valid
/// checksums.
const HASH_CHECK: &[u8] = b"ifrit invite check 1";

pub(crate) fn run(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else { return };
    // Raw input is almost never a valid invite.
    let _ = check(text);
    let mut checksum = data_encoding::BASE32_NOPAD.encode(&hash(HASH_CHECK, &[text.as_bytes()]));
    checksum.truncate(4);
    if check(&format!("{text}/{checksum}")) == Err(InviteError::Damaged) {
        // The parser trims the text before computing the checksum.
        assert!(text.starts_with(char::is_whitespace), "{text:?}");
    }
}

fn check(text: &str) -> Result<(), InviteError> {
    let invite: Invite = text.parse()?;
    assert!(text.trim().len() <= INVITE_MAX && invite.members.len() <= INVITE_MEMBERS_MAX);
    let reparsed: Invite = invite.to_string().parse().expect("formatted invite parses");
    assert_eq!(reparsed, invite);
    Ok(())
}
