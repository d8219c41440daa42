//! Application data signed with a member's key.

use crate::{
    MemberId,
    codes::{BODY_APPLICATION, BODY_VERSION},
    params::ClusterParams,
};
use alloc::vec::Vec;

/// Encodes the body that `signer` signs to authenticate the application's `bytes`.
///
/// Body: version `u8`, domain `u8`, cluster `[8]`, signer `[32]`, length `u64`, bytes. Integers are
/// big-endian. Application bytes are never signed without this header, so they cannot be mistaken
/// for a note, an accusation or a broadcast, and each signature is bound to one member in one
/// cluster.
pub fn application_body(cluster: &ClusterParams, signer: &MemberId, bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(50 + bytes.len());
    out.extend([BODY_VERSION, BODY_APPLICATION]);
    out.extend(cluster.id.prefix());
    out.extend(signer.0);
    out.extend((bytes.len() as u64).to_be_bytes());
    out.extend_from_slice(bytes);
    out
}
