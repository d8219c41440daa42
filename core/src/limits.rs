//! All bounds on what a peer can cost, with reasons.

use core::time::Duration;

/// Addresses in a note: IPv4 and IPv6, inside and outside a NAT.
pub const ADDRS_MAX: usize = 4;
/// Bytes of tags in a note, as in memberlist and serf. More would make every push heavier.
pub const TAGS_MAX: usize = 512;
/// Bytes of the fields that follow the tags of a note. This version needs 4; the rest is for later ones.
pub const NOTE_FIELDS_MAX: usize = 256;
/// Bytes of a broadcast. Every member keeps and forwards it, so larger data belongs on streams.
pub const BROADCAST_MAX: usize = 64 * 1024;
/// Bytes of a certificate. The CA's have about 450, and members cannot change them.
pub const CERTIFICATE_MAX: usize = 1024;
/// Bytes of a root, the one that it follows, and the cross certificate.
pub const BUNDLE_MAX: usize = 3 * CERTIFICATE_MAX;
/// Bytes of a record. Queues count records, so each must be small. Twice what this version needs: longer records of
/// later versions are refused, but are no misbehaviour.
pub const RECORD_MAX: usize = 2048;
/// Members in a revocation list: all that are revoked before their certificates expire. 41 kB, which fits a frame and
/// every member's memory.
pub const REVOKED_MAX: usize = 1024;
/// Bytes of a gossip frame. Larger answers are split into pages.
pub const FRAME_MAX: usize = 64 * 1024;
/// Bytes after which a page of records ends. Pages from eight links do not fill a connection window.
pub const PAGE: usize = 16 * 1024;
/// Bytes of a gossip datagram. It must fit the smallest QUIC packet, with its headers.
pub const DATAGRAM_MAX: usize = 256;
/// Summaries in one `Announce` frame.
pub const ANNOUNCE_MAX: usize = 256;
/// How many members along a ring a push tries, to find one that seems healthy (R7). If half of all are down, one push
/// in 65,000 finds none, and uses random members.
pub const BESIDE_MAX: usize = 16;
/// When this many members become known at once, announcements are collected for longer (R7), and new ring neighbours
/// are dialled only after all have come (R16).
pub const BULK: usize = 16;
/// Requests in one `Want` frame.
pub const WANT_MAX: usize = 256;
/// A member is reported for a note flood when it has signed this many notes more than one per [`FLOOD_NOTE_EVERY`] (R12).
/// That is above two rebuttals on each of the default 23 rings.
pub const FLOOD_NOTES: u64 = 64;
/// See [`FLOOD_NOTES`]. One note per 10 s costs each member about as much as a tenth of its idle traffic.
pub const FLOOD_NOTE_EVERY: Duration = Duration::from_secs(10);
/// How often the same flood is reported: an operator needs a reminder, not a second flood.
pub const FLOOD_REPORT_EVERY: Duration = Duration::from_secs(600);
/// Accusers that such a report names: what fits a log line.
pub const FLOOD_ACCUSERS_MAX: usize = 8;
/// Members in one `Down` frame: about a page.
pub const DOWN_PAGE_MAX: usize = 1024;
/// Members that one contact may report as down (R16), about 1 MB in memory while a member joins. Further ones go down by
/// their accusations alone, which takes longer.
pub const DOWN_REPORT_MAX: usize = 32 * 1024;
/// Trie nodes in one `WalkAsk` or `WalkTell` frame.
pub const WALK_MAX: usize = 32;
/// Bytes queued for one peer on one lane. Beyond, pushes to it stop, and synchronisation takes over.
pub const LANE_QUEUE_MAX: usize = 256 * 1024;
/// Bytes of actions that are not drained yet. Beyond, packets and commands are refused.
pub const OUTBOX_HIGH_WATER: usize = 4 * 1024 * 1024;
/// Signature checks per event. The rest waits for the next wake, which is due at once.
pub const VERIFIES_PER_EVENT: u32 = 64;
/// Valid accusations that keep a member down (R6), if it has enough rings. So two of them can become invalid at once. One on
/// every ring would be most of the records and of the traffic that a crash causes.
pub const SUPPORTS: usize = 3;
/// If more than one in this many members has just gone down, none gets further accusations (R6): a quarter does not crash at
/// once, so this member is probably cut off.
pub const OUTAGE_SHARE: usize = 4;
/// Signatures per event; the rest waits. One is reserved for the member's own note, so a rebuttal never waits.
pub const SIGNS_PER_EVENT: u32 = 16;
/// Records per link that wait for their signature check. Beyond, the lane is refused.
pub const QUEUE_PER_LINK: usize = 1024;
/// Bytes of these records per link: a QUIC connection's window, and seven times what is requested from one peer at a
/// time ([`ASKED_MAX`]). Beyond, the lane is refused.
pub const INBOX_BYTES_MAX: usize = 256 * 1024;
/// Remembered pairs of body and wrong signature. If an older one is repeated, its link pays for another check.
pub const FAILED_MEMORY: usize = 1024;
/// A dial that takes as long as this many ping timeouts is a miss (R5). A handshake takes more round trips than a
/// ping, and CPU time on both sides: seconds, on a machine where a hundred members start at once.
pub const DIAL_PINGS: u32 = 16;
/// Queued dials of ring neighbours (R5). A longer queue would be outdated: while a network starts, the neighbours
/// change with each new member.
pub const DIALS_AHEAD: usize = 2;
/// Most misses in a row that an accusation can need (R5). Otherwise a liar could make its monitors wait longer and
/// longer.
pub const MISSES_MAX: u32 = 16;
/// Missed pings per watched member for which a late pong still counts (R5): as many as can precede an accusation.
pub const LATE_PONGS_MAX: usize = MISSES_MAX as usize;
/// The longest delay of accusations under overload decays in this time (R5). On a machine that stalls all the time, that
/// allows about one false accusation a minute.
pub const BACKOFF_DECAY: Duration = Duration::from_secs(120);
/// Other members that a monitor pings before it accuses one (R5). If half of all members pause, nine in ten monitors find
/// [`WITNESSES_SILENT`] of these silent; if 1 % crash, one in 700.
pub const WITNESSES: usize = 6;
/// If this many other watched members are silent too, the cause is probably shared (R5).
pub const WITNESSES_SILENT: usize = 2;
/// Witnesses are pinged after this many misses at the latest (R5): one ping in 500 gets there at 20 % packet loss.
pub const WITNESS_MISSES_MAX: u32 = 6;
/// If one in this many live members is suspected, and more than [`WITNESSES_SILENT`], the cause is probably shared (R5).
/// A crash of 1 % stays well below.
pub const SUSPECTS_SHARE: usize = 32;
/// Round trips to a member that must all be too long for the preset before that is reported (R5). One may be a stall.
pub const DISTANT_SAMPLES: u64 = 3;
/// Other members that a monitor must watch before it uses the median of their losses (R5).
pub const MEDIAN_OTHERS_MIN: usize = 3;
/// Pings in a row that a member must answer after a miss to count as reached again (R8). At 80 % packet loss that happens
/// once in 400,000 pings.
pub const REACHED_ANSWERS: u8 = 4;
/// A member is isolated if it reaches fewer than one in this many of the members that it watches (R8). That is none, if
/// it watches up to ten. In a larger cluster a few members that share a broken uplink may still reach each other.
pub const ISOLATED_SHARE: u32 = 10;
/// A member that reaches fewer than one in this many reports trouble to its peers (R8): from about 20 % packet loss on.
pub const STRUGGLING_SHARE: u32 = 4;
/// Two strikes within this time degrade a member (R8): accusations during a long isolation, or right after it.
pub const FLAP_MEMORY: Duration = Duration::from_secs(600);
/// For this many Δ after an isolation, an accusation is attributed to it (R8): links need some round trips to recover.
pub const ISOLATION_DELTAS: u32 = 8;
/// A peer that reports this percentage of late answers has trouble too (R8).
pub const STRAIN_SHARED_MIN: u8 = 40;
/// First wait between dials of a member (R12), doubling up to [`DIAL_WAIT_MAX`].
pub const DIAL_WAIT_MIN: Duration = Duration::from_secs(5);
/// Longest wait between dials of a member (R12).
pub const DIAL_WAIT_MAX: Duration = Duration::from_secs(60);
/// Longest wait between useless walks with a peer (R13).
pub const WALK_SPACING_MAX: Duration = Duration::from_secs(60);
/// Useless walks without a wait (R13).
pub const WALKS_FREE: u8 = 3;
/// Peers with a different digest that are queued for a walk (R13). Later pings show the others again, one peer per 1/R.
pub const WALKS_WAITING: usize = 3;
/// First wait after these walks, doubling up to [`WALK_SPACING_MAX`] (R13).
pub const WALK_SPACING_MIN: Duration = Duration::from_secs(1);
/// The least bytes per hour for a newcomer, and for a member from each of its suppliers (R13); in large networks, 1.5 KiB
/// per member. Also the least reserve of all peers together; in large networks, 1 KiB per member.
pub const SERVED_MIN: u64 = 512 * 1024;
/// Bytes per second by which that reserve grows again (R13): a view of 1000 members in about twenty minutes.
pub const RESERVE_RATE: u64 = 500;
/// For how long a member counts as a newcomer (R13). Joining takes seconds.
pub const NEWCOMER_TIME: Duration = Duration::from_secs(60);
/// For how long a peer can get records that were announced to it, whatever else it got (R13). It asks within 2Δ.
pub const OFFER_TIME: Duration = Duration::from_secs(30);
/// Bytes that each ring neighbour can get at once (R13): enough to compare two views of 1000 members that differ
/// everywhere.
pub const SERVED_BURST: u64 = 128 * 1024;
/// So many of these are kept for rebuttals and a revocation list (R13). A comparison begins only with twice as many left.
pub const SERVED_URGENT: u64 = 48 * 1024;
/// Bytes per second that a ring neighbour earns (R13): a comparison with a few differences after each of its pings.
pub const SERVED_RATE: u64 = 250;
/// Bytes that each other peer can get at once (R13): a comparison with a few differences. In a large network nearly all
/// liars are among these peers.
pub const SERVED_BURST_STRANGER: u64 = 4 * 1024;
/// Bytes per second after that (R13): as much again in about a quarter of an hour.
pub const SERVED_RATE_STRANGER: u64 = 4;
/// Bytes per Δ for all peers together, or twice the view if that is more. Beyond, newcomers are referred to other
/// members (R16).
pub const BULK_MIN: u64 = 256 * 1024;
/// Members that a busy contact names in its place (R16).
pub const INTRODUCED_MAX: usize = 3;
/// Members named by all contacts together that a newcomer remembers (R16).
pub const INTRODUCED_ALL_MAX: usize = 16;
/// Notes of one member that are accepted in a burst (R12).
pub const NOTE_BUCKET: u8 = 4;
/// How many of these four the owner reserves for rebuttals (R12).
pub const NOTE_BUCKET_REBUTTALS: u8 = 2;
/// Wills from strangers whose signatures are checked at once (R25): as many processes may end together.
pub const WILLS_AT_ONCE: u32 = 64;
/// After these, one per this time (R25): 2 ms of CPU time a second, whatever strangers send.
pub const WILL_EVERY: Duration = Duration::from_millis(50);
/// Of each member, one will in this time travels without a limit (R25). Further ones are limited like all notes.
pub const WILL_FREE_EVERY: Duration = Duration::from_secs(600);
/// Two accusations on a ring within this time disable it, even if neither is valid (R3).
pub const RING_MEMORY: Duration = Duration::from_secs(600);
/// How long a ring is disabled the first time, doubling up to [`RING_BACK_MAX`] (R3).
pub const RING_BACK_MIN: Duration = Duration::from_secs(600);
/// Longest time for which a ring is disabled (R3).
pub const RING_BACK_MAX: Duration = Duration::from_secs(24 * 3600);
/// New notes that a peer can cause in a row because it sees this member as down (R3). If the first is lost while a
/// partition heals, there is a second.
pub const RENEWALS_AT_ONCE: u8 = 2;
/// After these, each such peer causes one new note per this time (R3).
pub const RENEW_FOR_PEER: Duration = Duration::from_secs(600);
/// Epochs reserved on disk at a time, in ms (R15). So the disk is written at most twice a minute, and the first note
/// after a restart is dated at most a minute ahead.
pub const EPOCH_BLOCK: u64 = 60_000;
/// Seeds that a member can use.
pub const SEEDS_MAX: usize = 64;
/// Links to members that are not ring neighbours.
pub const STRANGER_LINKS_MAX: usize = 256;
/// Work for a frame in addition to its bytes: 2 µs to read it and look at its contents (R11). A unit of work is about
/// 20 ns.
pub const FRAME_WORK: u64 = 128;
/// Work for a signature check: 80 µs, twice what a fast core needs.
pub const CHECK_WORK: u64 = 4096;
/// Work for finding a member on a ring, or for passing one: about 300 ns for a hash and a search (R11).
pub const RING_STEP_WORK: u64 = 16;
/// Work per second for all peers together: about a quarter of a core (R11).
pub const WORK_PER_SECOND: u64 = 12 * 1024 * 1024;
/// Work that one peer may cause at once: 40 ms (R11). Correct ones need no more, even when 100 members join at once
/// and 40 of them crash together.
pub const WORK_BURST: u64 = 2 * 1024 * 1024;
/// Records requested from one peer and not received yet: about two pages.
pub const ASKED_MAX: u32 = 64;
/// Records per link that a walk found and that are not requested yet. The next walk finds the rest.
pub const WANTS_WAITING: usize = 8192;
/// Records requested from all peers together, each with the other neighbours that announced it.
pub const PULLS_MAX: usize = 16_384;
/// Notes that wait for their owner's limit (R12). Each of 46 ring neighbours has room for 267 owners that exhaust theirs, who
/// cause more than 500 kB/s.
pub const WAITING_NOTES_MAX: usize = 16_384;
/// Peers that are no ring neighbours may add notes only up to this length. The rest is for the paths that the proof needs.
pub const WAITING_NOTES_SHARED: usize = 4096;
/// Time before the first snapshot of the view, and again before the second. Then it doubles.
pub const SNAPSHOT_FIRST: Duration = Duration::from_secs(2);
/// Longest time between snapshots of a changing view.
pub const SNAPSHOT_EVERY: Duration = Duration::from_secs(60);
/// How long after its arrival a certificate is pushed together with notes, because peers may lack it.
pub const CERTIFICATE_NEWS: Duration = Duration::from_secs(30);
/// Pauses after partitions may stop the ages of accusations for this fraction of the time (R4): one part in four.
/// Otherwise members that come and go could keep crashed ones alive.
pub const FREEZE_SHARE: u32 = 4;
/// Longest wait between attempts to reach a member that is down: half the time allowed for healing. A dial without an
/// answer costs six padded packets, 7.4 kB.
pub const HEAL_WAIT_MAX: Duration = Duration::from_secs(5);
/// For this many Δ after a member came back, every member dials others that are down, two per Δ.
pub const HEAL_DELTAS: u32 = 8;
/// How many members dial a given member that is down in each such wait: enough that not all of them are liars.
pub const HEAL_DIALERS: u64 = 8;
/// Bytes of all values of one member, with their keys (R18). Every member stores them. Serve larger data by requests,
/// and publish only its version.
pub const VALUES_MAX: usize = 16 * 1024;
/// Bytes of a value's key: enough for a path with several names.
pub const VALUE_KEY_MAX: usize = 128;
/// Bytes of removed keys that a set keeps (R20). Beyond, they are dropped, and the next change is sent as a whole set.
pub const VALUES_REMOVED_MAX: usize = 1024;
/// Bytes per second that all liars of a network together may cause a member by changing their values (R21). Each member
/// has an equal share. It uses only half of it, because views of different sizes give different shares.
pub const VALUES_RATE: u64 = 2_000;
/// Bytes of changes that one member may cause in a burst (R21): two whole sets, so that the first set after a restart
/// is not delayed.
pub const VALUES_BURST: u64 = 32 * 1024;
/// Bytes that each change costs in addition to its own: announcements, requests, the signature and packet headers
/// (R21).
pub const VALUES_CHANGE: usize = 768;
/// Sets of values that are requested and not processed yet (R22). At most 272 KiB.
pub const VALUES_ASKED_MAX: usize = 16;
/// Sets that one peer is asked for at a time (R22): half of all, so that a silent peer does not hold up those of others.
/// A new member gets 1000 sets from one peer within 125 round trips.
pub const VALUES_ASKED_PER_PEER: usize = 8;
/// Peers that are remembered as sources of each announced set (R22). If none of them sends it, the next comparison
/// finds it.
pub const VALUES_SHOWN_BY_MAX: usize = 4;
/// How long a peer is not asked for values after it did not send a set that it had announced (R22).
pub const VALUES_MUTE: Duration = Duration::from_secs(10);
/// Bytes that may be queued for a peer on the last lane when a set is added (R22). So records on that lane wait for no
/// more than that. It has room for all sets that a peer asks for at a time, however large they are.
pub const VALUES_LANE_MAX: usize = VALUES_ASKED_PER_PEER * VALUES_MAX;
/// Bytes per second for comparisons of values with others (R22): about one comparison every 10 s.
pub const VALUES_WALK_RATE: u64 = 300;
/// Bytes per known member that comparisons may take at once (R22): a newcomer compares with several peers.
pub const VALUES_WALK_BURST: u64 = 128;
