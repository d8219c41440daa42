//! All wire tags and signing domains. Numbers are never reused.

/// Version of signed bodies. Newer versions are rejected but do not count as misbehaviour.
pub const BODY_VERSION: u8 = 1;
/// Version of revocation lists that contain a new root.
pub(crate) const BODY_VERSION_SUCCESSION: u8 = 2;

/// Domain of a [note](crate::records), the second byte of its body.
pub(crate) const BODY_NOTE: u8 = 1;
/// Domain of an [accusation](crate::records).
pub(crate) const BODY_ACCUSATION: u8 = 2;
/// Domain of a [revocation list](crate::records).
pub(crate) const BODY_REVOCATION: u8 = 3;
/// Domain of a [broadcast](crate::records).
pub(crate) const BODY_BROADCAST: u8 = 4;
/// Domain of [signed application data](crate::records).
pub(crate) const BODY_APPLICATION: u8 = 5;

/// Domain of [a member's values](crate::Command::SetValues).
pub const BODY_VALUES: u8 = 6;
/// Domain of a probe, which is not signed (R10).
pub const BODY_PROBE: u8 = 7;
/// Domain of the answer to a probe.
pub const BODY_ANSWER: u8 = 8;
/// Domain of the signature from which a member reseeds its random number generator. It is never
/// sent (R10).
pub const BODY_RESEED: u8 = 9;

/// Frame tag (the first byte) of the hello, which is the first frame on a link.
pub const FRAME_HELLO: u8 = 1;
/// Carries records.
pub const FRAME_RECORDS: u8 = 2;
/// Announces members whose records changed.
pub const FRAME_ANNOUNCE: u8 = 3;
/// Requests records.
pub const FRAME_WANT: u8 = 4;
/// Requests trie nodes.
pub const FRAME_SYNC_REQUEST: u8 = 5;
/// Returns the requested trie nodes.
pub const FRAME_SYNC_RESPONSE: u8 = 6;
/// Redirects the receiver to other members.
pub const FRAME_REDIRECT: u8 = 7;
/// Reports the sender's wall clock.
pub const FRAME_CLOCK: u8 = 8;

/// Requests the receiver's wall clock.
pub const FRAME_CLOCK_REQUEST: u8 = 9;

/// Carries a compressed frame.
pub const FRAME_PACKED: u8 = 10;

/// Reports the versions of the sender's revocation lists.
pub const FRAME_LIST_VERSIONS: u8 = 11;
/// Carries a revocation list.
pub const FRAME_REVOCATIONS: u8 = 12;

/// Responds to a request when the sender has nothing newer.
pub const FRAME_UP_TO_DATE: u8 = 13;

/// Announces newer value sets.
pub const FRAME_VALUES_ANNOUNCE: u8 = 14;
/// Requests value sets.
pub const FRAME_VALUES_WANT: u8 = 15;
/// Carries a full value set or a delta.
pub const FRAME_VALUES: u8 = 16;
/// Requests nodes of the values trie.
pub const FRAME_VALUES_SYNC_REQUEST: u8 = 17;
/// Returns the requested nodes of the values trie.
pub const FRAME_VALUES_SYNC_RESPONSE: u8 = 18;

/// Carries an application message, or its last part.
pub const FRAME_MESSAGE: u8 = 21;
/// Carries a part of an application message that continues in the next frame.
pub const FRAME_MESSAGE_PART: u8 = 22;
/// Reports that the oldest unanswered message was delivered.
pub const FRAME_MESSAGE_ACCEPTED: u8 = 23;
/// Reports that the oldest unanswered message was discarded.
pub(crate) const FRAME_MESSAGE_REFUSED: u8 = 24;

/// Carries a small change to the sender's own values, without a request.
pub const FRAME_VALUES_PUSH: u8 = 25;
/// Reports that the sender's messages have all been answered, and that it sends no more on this
/// link.
pub(crate) const FRAME_MESSAGE_CLOSE: u8 = 26;
/// Names members that have failed the sender's liveness check.
pub const FRAME_ALARM: u8 = 27;
/// Marks a view that was saved after leaving other members. Not a frame tag.
pub(crate) const SAVED_LEFT_PEERS: u8 = 253;
/// Marks a saved view that was not confirmed by enough contacts. Not a frame tag.
pub(crate) const SAVED_UNCONFIRMED: u8 = 254;

/// Reserved for tests, which use it to imitate a frame from a later version.
pub const FRAME_LATER: u8 = 255;

/// Datagram tag (the first byte) of a ping that requires a pong.
pub const DATAGRAM_PING: u8 = 1;
/// The response to a ping.
pub const DATAGRAM_PONG: u8 = 2;
/// A ping that the transport acknowledges. It requires a pong only if the pong would carry new
/// information.
pub const DATAGRAM_QUIET_PING: u8 = 3;
/// Carries a probe or an answer over a link.
pub const DATAGRAM_PACKET: u8 = 4;

/// Hash domain for ring positions. Each use of the hash function has its own domain.
pub(crate) const HASH_RING: &[u8] = b"ifrit ring 1";
/// Hash domain for record identities.
pub const HASH_RECORD: &[u8] = b"ifrit record 1";
/// Hash domain for trie leaves.
pub(crate) const HASH_LEAF: &[u8] = b"ifrit leaf 1";
/// Hash domain for buckets of leaves.
pub const HASH_BUCKET: &[u8] = b"ifrit bucket 1";
/// Hash domain for inner trie nodes.
pub const HASH_NODE: &[u8] = b"ifrit node 1";
/// Hash domain for a view combined with its revocation list.
pub(crate) const HASH_VIEW: &[u8] = b"ifrit view 1";
/// Hash domain for the set of accusations sent to an accused member.
pub(crate) const HASH_CHARGES: &[u8] = b"ifrit charges 1";
/// Hash domain for the key-value pairs of a value set.
pub const HASH_VALUES: &[u8] = b"ifrit values 1";
/// Hash domain for the digest of all value sets in a pong.
pub(crate) const HASH_VALUES_DIGEST: &[u8] = b"ifrit shown 1";
/// Hash domain for the nonces in a batch of answers.
pub(crate) const HASH_ANSWER_LEAF: &[u8] = b"ifrit answer leaf 1";
/// Hash domain for the inner nodes of the tree over a batch of answers.
pub(crate) const HASH_ANSWER_NODE: &[u8] = b"ifrit answer node 1";
/// Hash domain for records with an invalid signature.
pub(crate) const HASH_FAILED: &[u8] = b"ifrit failed 1";
/// Hash domain for a [root key that follows from its cluster's id](crate::certificate::Root::derived_key).
pub(crate) const HASH_OPEN: &[u8] = b"ifrit open 1";
/// Hash domain for the [id of an open cluster](crate::certificate::open_cluster_id).
pub(crate) const HASH_OPEN_CLUSTER: &[u8] = b"ifrit open cluster 1";
/// Hash of a role in a revocation list.
pub(crate) const HASH_ROLE: &[u8] = b"ifrit role 1";
/// Hash domain for the checksums of [trace](crate::recorder) records.
pub(crate) const HASH_TRACE: &[u8] = b"ifrit trace 1";
