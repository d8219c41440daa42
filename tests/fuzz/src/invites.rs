//! Invites: a line of text that somebody copied, typed or invented.

use ifrit_core::crypto::hash;
use ifrit_node::pki::{INVITE_MAX, INVITE_MEMBERS_MAX, Invite, InviteError};

/// The input of the check characters, with which the fuzzer makes valid ones.
const HASH_CHECK: &[u8] = b"ifrit invite check 1";

pub(crate) fn run(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else { return };
    // Such text is hardly ever an invite.
    let _ = check(text);
    let mut seal = data_encoding::BASE32_NOPAD.encode(&hash(HASH_CHECK, &[text.as_bytes()]));
    seal.truncate(4);
    if check(&format!("{text}/{seal}")) == Err(InviteError::Damaged) {
        // Parsing trims the text before it computes the check characters.
        assert!(text.starts_with(char::is_whitespace), "{text:?}");
    }
}

fn check(text: &str) -> Result<(), InviteError> {
    let invite: Invite = text.parse()?;
    assert!(text.trim().len() <= INVITE_MAX && invite.members.len() <= INVITE_MEMBERS_MAX);
    let again: Invite = invite.to_string().parse().expect("what it prints");
    assert_eq!(again, invite);
    Ok(())
}
