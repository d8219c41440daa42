//! All wire tags and signing domains. Numbers are never reused.

/// Version of signed bodies. Newer ones are refused, but are no misbehaviour.
pub const BODY_VERSION: u8 = 1;
/// Version of revocation lists that contain a new root.
pub const BODY_VERSION_SUCCESSION: u8 = 2;

/// Domain of a [note](crate::note), the second byte of its body.
pub const BODY_NOTE: u8 = 1;
/// Domain of an [accusation](crate::accusation).
pub const BODY_ACCUSATION: u8 = 2;
/// Domain of a [revocation list](crate::revocation).
pub const BODY_REVOCATION: u8 = 3;
/// Domain of a [broadcast](crate::broadcast).
pub const BODY_BROADCAST: u8 = 4;
/// Domain of [what an application signs](crate::application).
pub const BODY_APPLICATION: u8 = 5;

/// Domain of [a member's values](crate::event::Command::SetValues).
pub const BODY_VALUES: u8 = 6;

/// First byte of a frame: the first frame on a link.
pub const FRAME_HELLO: u8 = 1;
/// Records.
pub const FRAME_RECORDS: u8 = 2;
/// Announces members whose records changed.
pub const FRAME_ANNOUNCE: u8 = 3;
/// Requests records.
pub const FRAME_WANT: u8 = 4;
/// Asks for trie nodes.
pub const FRAME_WALK_ASK: u8 = 5;
/// Answers with trie nodes.
pub const FRAME_WALK_TELL: u8 = 6;
/// Names other members to ask.
pub const FRAME_REDIRECT: u8 = 7;
/// The sender's wall clock.
pub const FRAME_CLOCK: u8 = 8;

/// Asks for the receiver's wall clock.
pub const FRAME_CLOCK_ASK: u8 = 9;

/// A packed frame.
pub const FRAME_PACKED: u8 = 10;

/// Which revocation list the sender has.
pub const FRAME_HOLDS: u8 = 11;
/// A revocation list.
pub const FRAME_REVOCATIONS: u8 = 12;

/// Answers a request: the sender has nothing newer.
pub const FRAME_NO_NEWS: u8 = 13;

/// Announces newer sets of values.
pub const FRAME_VALUES_ANNOUNCE: u8 = 14;
/// Requests sets of values.
pub const FRAME_VALUES_WANT: u8 = 15;
/// A set of values, or what changed in it.
pub const FRAME_VALUES: u8 = 16;
/// Asks for nodes of the trie of values.
pub const FRAME_VALUES_ASK: u8 = 17;
/// Answers with nodes of the trie of values.
pub const FRAME_VALUES_TELL: u8 = 18;

/// Asks which members are down for the receiver.
pub const FRAME_DOWN_ASK: u8 = 19;
/// Members that are down for the sender.
pub const FRAME_DOWN: u8 = 20;

/// Marks a saved view that was not compared with enough contacts. Not a frame.
pub const SAVED_UNCONFIRMED: u8 = 254;

/// Reserved for tests, which send it as a frame of a later version.
pub const FRAME_LATER: u8 = 255;

/// First byte of a datagram: a ping that wants a pong.
pub const DATAGRAM_PING: u8 = 1;
/// The answer to a ping.
pub const DATAGRAM_PONG: u8 = 2;
/// A ping that wants a pong only if that says something new: the transport acknowledges it.
pub const DATAGRAM_QUIET_PING: u8 = 3;

/// Hash domains, so that each hash has only one meaning. This one is for ring positions.
pub const HASH_RING: &[u8] = b"ifrit ring 1";
/// The identity of a record.
pub const HASH_RECORD: &[u8] = b"ifrit record 1";
/// A leaf of the trie.
pub const HASH_LEAF: &[u8] = b"ifrit leaf 1";
/// A bucket of leaves.
pub const HASH_BUCKET: &[u8] = b"ifrit bucket 1";
/// An inner node of the trie.
pub const HASH_NODE: &[u8] = b"ifrit node 1";
/// A view with a revocation list.
pub const HASH_VIEW: &[u8] = b"ifrit view 1";
/// The accusations that were sent to the accused.
pub const HASH_CHARGES: &[u8] = b"ifrit charges 1";
/// The pairs of a set of values.
pub const HASH_VALUES: &[u8] = b"ifrit values 1";
/// The digest of all sets of values in a pong.
pub const HASH_VALUES_SHOWN: &[u8] = b"ifrit shown 1";
/// A body with a wrong signature.
pub const HASH_FAILED: &[u8] = b"ifrit failed 1";
/// The key of an [open network](crate::certificate::open_signer)'s root.
pub const HASH_OPEN: &[u8] = b"ifrit open 1";
/// Checksums of a [trace](crate::recorder)'s records.
pub const HASH_TRACE: &[u8] = b"ifrit trace 1";
