//! All limits on the resources that links, requests and streams can use, each with its reason.

pub(crate) mod connections;
pub(crate) mod log_throttle;
pub(crate) mod rate;

pub use self::{
    connections::{ConnectionLimiter, ConnectionPermit, Work},
    log_throttle::LogThrottle,
};

use std::time::Duration;

/// Size of a request's or an answer's body. Use a stream for more.
pub const REQUEST_MAX: usize = 1024 * 1024;
/// Requests of this member that have not ended: enough for ten thousand at once, at 300 bytes each. Their
/// bodies are limited by [`REQUEST_BYTES_TOTAL`].
pub const REQUESTS_OUT_MAX: usize = 16 * 1024;
/// Requests of this member being sent to one peer at a time. Further ones wait.
pub const REQUESTS_PER_PEER: usize = 1024;
/// Requests that one peer may have open here: a quarter more than it sends, because cancellations may arrive
/// late.
pub const REQUESTS_FROM_PEER: usize = REQUESTS_PER_PEER + REQUESTS_PER_PEER / 4;
/// Message streams from this member to one peer. Further ones are refused. If nobody reads them they hold 80
/// MiB (five quarters of [`STREAM_FIRST`] each), plus 20 MiB for [`STREAM_WIDE_PER_PEER`].
pub const STREAMS_PER_PEER: usize = 1024;
/// Message streams that one peer may have open here (see [`REQUESTS_FROM_PEER`]). It also gets at most half
/// of what is left of [`STREAMS_TOTAL`], so that four peers cannot lock out all others.
pub const STREAMS_FROM_PEER: usize = STREAMS_PER_PEER + STREAMS_PER_PEER / 4;
/// Message streams in total, in each direction. If nobody reads them they hold 320 MiB, plus 80 MiB for
/// [`STREAM_WIDE_TOTAL`].
pub const STREAMS_TOTAL: usize = 4096;
/// Size of one message on a stream.
pub const STREAM_MESSAGE_MAX: usize = 1024 * 1024;
/// Bytes of incomplete messages from one peer: 16 of the largest. Its other streams wait until one is
/// complete.
pub const STREAM_BYTES_PER_PEER: usize = 16 * STREAM_MESSAGE_MAX;
/// The same for all peers together. Above it, the largest message of the peer with the most bytes is dropped.
pub const STREAM_BYTES_TOTAL: usize = 128 * STREAM_MESSAGE_MAX;
/// Bytes of incomplete or unanswered requests that one peer may have here.
pub const REQUEST_BYTES_PER_PEER: usize = 4 * 1024 * 1024;
/// Bytes of answers that one peer may leave unread. Further ones are refused.
pub const ANSWER_BYTES_PER_PEER: usize = 16 * 1024 * 1024;
/// Bytes of incomplete or unanswered requests in total, in each direction.
pub const REQUEST_BYTES_TOTAL: usize = 64 * 1024 * 1024;
/// Bytes of incomplete answers from one peer: what it may leave unread on its side, plus one answer in
/// transit. A peer that respects its own limit stays below.
pub const ANSWERS_FROM_PEER: usize = ANSWER_BYTES_PER_PEER + REQUEST_MAX;
/// The same for all peers together. Above it, the largest answer of the peer with the most bytes is dropped.
pub const ANSWERS_TOTAL: usize = 128 * REQUEST_MAX;
/// Size of a failure's text. Longer texts are cut.
pub const FAILURE_TEXT_MAX: usize = 1024;
/// For how long requests to a member fail at once after it could not be reached.
pub const REDIAL_WAIT: Duration = Duration::from_secs(1);
/// Unreachable members that are remembered.
pub const DEAD_MAX: usize = 1024;
/// The longest time limit of a request. Longer ones are reduced to it.
pub const REQUEST_TIMEOUT_MAX: Duration = Duration::from_secs(3600);
/// Transitions kept in the history: an hour of severe trouble in a network of 1000 members.
pub const HISTORY_MAX: usize = 4096;

/// Requests answered at a time. Further ones are refused as busy. A waiting task costs about 1 kB.
pub const HANDLERS_MAX: usize = 8192;
/// Requests of one member answered at a time: as many as one member sends at a time. One member also gets at
/// most half of what is left, so that a few members with slow requests cannot lock out the others.
pub const HANDLERS_PER_MEMBER: usize = REQUESTS_PER_PEER;
/// Time for one answer. After that the caller gets an error, and the handler's future is dropped.
pub const HANDLER_LIMIT: Duration = Duration::from_secs(30);
/// Events buffered for one subscriber. Above it the oldest are dropped. A thousand members may come up at
/// once.
pub const EVENTS_MAX: usize = 4_096;
/// How long the events since the start are kept for the first subscriber: longer than joining takes. A program
/// without one needs no memory for them.
pub const FIRST_EVENTS_KEPT: Duration = Duration::from_secs(60);
/// Bytes of broadcasts buffered for one subscriber: four times what a member accepts from one author at once.
pub const EVENT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Size of the application's gossip, and of an answer to it. It is sent twice per Δ.
pub const GOSSIP_MAX: usize = 64 * 1024;
/// Bytes added to the size of each broadcast in all quotas, for the cost of keeping, checking and announcing
/// it.
pub const BROADCAST_OVERHEAD: usize = 512;
/// Bytes per second that a member accepts from one author. A flooding author can cause this much traffic at
/// every member.
pub const BROADCAST_RATE: u64 = 1024 * 1024;
/// Bytes that a member accepts from one author at once. Half of what is kept, so that broadcasts within the
/// quota are always fetched before they are dropped.
pub const BROADCAST_BURST: u64 = BROADCAST_KEPT_PER_AUTHOR as u64 / 2;
/// Bytes of one author's broadcasts kept for others. The oldest are dropped first.
pub const BROADCAST_KEPT_PER_AUTHOR: usize = 4 * 1024 * 1024;
/// Bytes of broadcasts kept in total. Above it, the author with the most bytes loses its oldest.
pub const BROADCAST_KEPT_BYTES: usize = 64 * 1024 * 1024;
/// How long a broadcast is kept: longer than a restart or a short partition.
pub const BROADCAST_KEPT_TIME: Duration = Duration::from_secs(600);
/// Runs of one author followed at a time, for an author that restarts before everybody has caught up.
pub const BROADCAST_RUNS_MAX: usize = 4;
/// Broadcasts of one run that are requested or wait for earlier ones.
pub const BROADCAST_WINDOW: usize = 32;
/// Bytes of broadcasts that wait for earlier ones. Above it, only the next one of each run is requested.
pub const BROADCAST_WAITING_BYTES: usize = 16 * 1024 * 1024;
/// Requests for broadcasts in progress.
pub const BROADCAST_PULLS_MAX: usize = 512;
/// Requests for broadcasts to one neighbour, and from it.
pub const BROADCAST_PULLS_PER_PEER: usize = 64;
/// Runs of which one neighbour may offer more than this member has. It is asked again for those that had no
/// room.
pub const BROADCAST_OFFERS_PER_PEER: usize = 512;
/// Bytes of a turn's budget added for each broadcast: its signature check takes as long as reading this many
/// bytes.
pub const BROADCAST_CHECK_COST: usize = 4 * 1024;
/// Broadcasts requested from one neighbour, over the life of its link, only to check whether an author has
/// signed two with one number.
pub const BROADCAST_DOUBTS_MAX: u32 = 8;
/// Bytes of broadcasts sent to one neighbour per second. The burst is twice of all that is kept.
pub const BROADCAST_GIVEN_RATE: u64 = 4 * 1024 * 1024;
/// See [`BROADCAST_GIVEN_RATE`].
pub const BROADCAST_GIVEN_BURST: u64 = 2 * BROADCAST_KEPT_BYTES as u64;
/// How long a neighbour is ignored after it sent an invalid signature. Doubles up to [`BROADCAST_DEAF_MAX`].
pub const BROADCAST_DEAF: Duration = Duration::from_secs(1);
/// See [`BROADCAST_DEAF`].
pub const BROADCAST_DEAF_MAX: Duration = Duration::from_secs(60);

/// Links of all kinds: at 20 kB each, 40 MB. The core needs far fewer, and closes those that it does not
/// need.
pub const LINKS_MAX: usize = 2048;
/// Incoming handshakes, in progress or failed recently, above which others have to prove their address
/// (Retry). A handshake costs 140 µs and 28 kB, a Retry 5 µs and no memory.
pub const HALF_OPEN_RETRY: usize = 16;
/// Handshakes at once with hosts that have not proved their address; after that, one per [`UNPROVED_REFILL`]. The others
/// prove it first, which costs them a round trip. The address may be forged, so these handshakes count for no host.
pub const UNPROVED_BURST: u32 = 16;
/// See [`UNPROVED_BURST`].
pub const UNPROVED_REFILL: Duration = Duration::from_millis(200);
/// Incoming handshakes. Further ones are refused.
pub const HALF_OPEN_MAX: usize = 64;
/// When there is no room, the oldest handshake of the host that has the most gives way to one of a host that
/// has fewer. It gives way to one of the same host only after this time, since an honest handshake takes two
/// round trips and some work. Otherwise a stranger could lock out everyone with 64 handshakes per
/// [`HANDSHAKE_TIMEOUT`].
pub const HALF_OPEN_PATIENCE: Duration = Duration::from_secs(1);
/// Incoming handshakes accepted at once; after that, one per [`ACCEPT_REFILL`]. Each costs 0.9 ms of CPU, so
/// a flood uses a quarter of a core. Others wait, and are repeated by their sender after a second. This is
/// enough for 128 members that start at once on 2 cores (each accepts about 20 per second), and for all ring
/// neighbours returning together.
pub const ACCEPTS_BURST: u32 = 512;
/// See [`ACCEPTS_BURST`].
pub const ACCEPT_REFILL: Duration = Duration::from_millis(5);
/// The first handshakes of each host have a budget of their own. Otherwise a flood from a dozen hosts, each within
/// [`ACCEPTS_PER_HOST`], delays every newcomer by seconds.
pub const FIRST_ACCEPTS_BURST: u32 = 64;
/// See [`FIRST_ACCEPTS_BURST`]. Together with [`ACCEPT_REFILL`] it is a quarter of a core.
pub const FIRST_ACCEPT_REFILL: Duration = Duration::from_millis(20);
/// How many handshakes of one host are its first ones.
pub const FIRST_ACCEPTS_PER_HOST: u32 = 1;
/// After so much time, a host has one of them again. So 500 hosts use up that budget, not a dozen.
pub const FIRST_ACCEPT_REFILL_PER_HOST: Duration = Duration::from_secs(10);
/// The same for one host: a tenth of the total rate, so that a few hosts cannot lock out the others. 128
/// members may run on one host and connect twice.
pub const ACCEPTS_PER_HOST: u32 = 256;
/// See [`ACCEPTS_PER_HOST`].
pub const ACCEPT_REFILL_PER_HOST: Duration = Duration::from_millis(40);
/// An IPv6 /64 may be one host or a whole cluster. It gets the budget of this many addresses, so one cannot use it up.
pub const ADDRS_PER_SUBNET: u32 = 2;
/// Handshakes at once from an address in a member's note, before it competes with outsiders; after that, one per
/// [`ACCEPT_REFILL_PER_MEMBER`]. A correct member dials once in 5 s.
pub const ACCEPTS_PER_MEMBER: u32 = 4;
/// See [`ACCEPTS_PER_MEMBER`].
pub const ACCEPT_REFILL_PER_MEMBER: Duration = Duration::from_secs(2);
/// The same for all members together, enough for all ring neighbours twice; after that, one per [`MEMBER_ACCEPT_REFILL`].
pub const MEMBER_ACCEPTS_BURST: u32 = 128;
/// See [`MEMBER_ACCEPTS_BURST`]. A tenth of a core.
pub const MEMBER_ACCEPT_REFILL: Duration = Duration::from_millis(10);
/// A timer that fires this late shows that the member is short of CPU time: it has missed a ping by then.
pub const OVERLOAD_LAG: Duration = Duration::from_millis(150);
/// For this long after such a timer, handshakes of outsiders are accepted in batches. Longer than
/// [`OVERLOAD_BATCH_PERIOD`], so that load shedding does not end in the idle time between two batches.
pub const OVERLOAD_MEMORY: Duration = Duration::from_secs(3);
/// Handshakes of outsiders in one batch. Newcomers that are admitted together can share their announcements.
pub const OVERLOAD_BATCH: u32 = 32;
/// Of those, from one IPv4 address or IPv6 /64: half. So it cannot starve others, but two of them can, and hosts that share it
/// can starve each other.
pub const OVERLOAD_BATCH_PER_HOST: u32 = OVERLOAD_BATCH / 2;
/// The time from the start of one batch to the next.
pub const OVERLOAD_BATCH_PERIOD: Duration = Duration::from_secs(2);
/// How long a Retry token is valid: quinn's default. A used one is remembered for as long.
pub const RETRY_TOKEN_LIFETIME: Duration = Duration::from_secs(15);
/// Time for a handshake, in both directions, and for the peer's first byte after it.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Dials in progress. More would overflow the receive buffers when a whole cluster starts.
pub const DIALS_MAX: usize = 4;
/// A pending dial no longer counts towards [`DIALS_MAX`] after this time, so that dead addresses and peers that stall
/// their handshake do not delay others.
pub const DIAL_PATIENCE: Duration = Duration::from_secs(1);
/// The same for a seed. A newcomer waits only 4Δ for all its contacts (R16), so dead ones must not keep the others queued.
/// Where a handshake takes longer than this, more than [`DIALS_MAX`] seeds are dialled at once.
pub const SEED_DIAL_PATIENCE: Duration = Duration::from_millis(50);
/// Dials, including those that no longer count towards [`DIALS_MAX`].
pub const DIALS_SILENT_MAX: usize = 64;
/// How often a dial knocks at an address to which the last dial failed. If a tenth of all packets is lost, one
/// of 150 such dials does not reach a member that is there.
pub const KNOCKS: u32 = 3;
/// The wait after the first knock, longer than any round trip. It doubles with each further one.
pub const KNOCK_WAIT: Duration = Duration::from_millis(500);
/// In this time, one dial to such an address does not knock: something on the way may let only QUIC pass.
pub const DIAL_WITHOUT_KNOCK: Duration = Duration::from_secs(1800);
/// Addresses to which the last dial failed. A further one takes the place of another.
pub const DOUBTFUL_MAX: usize = 4096;
/// Dials in the queue. Further ones fail at once.
pub const DIALS_WAITING_MAX: usize = 1024;
/// How long a second link to a member waits for a sign of life on the first one, before it replaces it.
pub const SPARE_WAIT: Duration = Duration::from_secs(2);
/// A silent link is closed after this time: at least three ping intervals.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval of the pings that keep a link with open requests alive: a third of [`IDLE_TIMEOUT`].
pub const KEEP_ALIVE: Duration = Duration::from_secs(20);
/// Minimum interval between stateless resets, to prevent loops.
pub const RESET_INTERVAL: Duration = Duration::from_millis(20);
/// Minimum of the congestion window. At 40 % packet loss it halves the delay of gossip.
pub const WINDOW_FLOOR: u64 = 16 * 1024;
/// QUIC's receive window of a stream, which is the same for all streams of a link. A quarter more than
/// [`STREAM_WIDE`], because quinn announces new room only once it is an eighth of the whole.
pub const STREAM_WINDOW: u32 = 1280 * 1024;
/// The first window of a message stream. An unread stream holds no more than this.
pub const STREAM_FIRST: u64 = 64 * 1024;
/// The largest window of a message stream, reached once the program has read as much. Allows 10 MB/s at a
/// round trip of 100 ms.
pub const STREAM_WIDE: u64 = 1024 * 1024;
/// Bytes beyond [`STREAM_FIRST`] granted to all message streams of one peer.
pub const STREAM_WIDE_PER_PEER: u64 = 16 * STREAM_WIDE;
/// The same for all peers together. When it is used up, windows stop growing.
pub const STREAM_WIDE_TOTAL: u64 = 64 * STREAM_WIDE;
/// Lanes that have a [`STREAM_WINDOW`] of their own while the core does not read them: 80 MiB. Otherwise a
/// blocked lane would block the other lanes of its link.
pub const LANES_WIDE_MAX: usize = 64;
/// The receive window of a link, without [`LANES_WIDE_MAX`] and without the grants of message streams. More
/// than [`SEND_WINDOW`] plus three times [`LANE_RESERVE`], so that less important lanes cannot fill it.
pub const LINK_WINDOW: u32 = 512 * 1024;
/// Unacknowledged bytes on the streams of a link.
pub const SEND_WINDOW: u64 = 256 * 1024;
/// Additional unacknowledged bytes for message streams whose window has grown beyond [`STREAM_FIRST`].
pub const SEND_WIDE: u64 = 4 * STREAM_WIDE;
/// Additional unacknowledged bytes for each lane over the less important ones. So neither requests and
/// streams that fill [`SEND_WINDOW`] nor other lanes can delay an accusation.
pub const LANE_RESERVE: u64 = 64 * 1024;
/// Streams that a peer may open as lanes: three, and some for lanes of later versions, which are refused.
pub const LANE_STREAMS_MAX: u32 = 8;
/// Streams that a peer may open at first. Each costs 100 bytes, even if it is never opened. A peer that uses
/// half of its credit gets twice as much, up to [`PEER_STREAMS_MAX`].
pub const STREAMS_IDLE: u32 = 8;
/// Streams that a peer may open once it has opened [`STREAMS_TURNS`] times its credit, even if few at a time.
/// New credit is announced in steps of an eighth of this.
pub const STREAMS_BUSY: u64 = 64;
/// See [`STREAMS_BUSY`].
pub const STREAMS_TURNS: u64 = 4;
/// Streams of all types that a peer may have open: the sum of the limits for each type.
pub const PEER_STREAMS_MAX: usize = REQUESTS_FROM_PEER + STREAMS_FROM_PEER + PLUMBING_STREAMS;
/// Streams for gossip and broadcast, one or two each, and for streams whose type is not known yet.
pub const PLUMBING_STREAMS: usize = 64;
/// Bytes queued on one lane to one peer. The core stops much earlier, at its own `LANE_QUEUE_MAX`. If it does
/// not, the link is closed.
pub const LANE_BYTES_MAX: usize = 2 * ifrit_core::limits::LANE_QUEUE_MAX;
/// Received pings that wait for the core. Further ones are dropped, as in a network.
pub const PINGS_WAITING_MAX: usize = 4096;
/// Pings and pongs accepted from one link at once, and per second after that. A monitor sends 10 per second
/// and gets as many answers. One UDP packet can carry 40 pings, each of which needs an answer of its own.
pub const PINGS_BURST: u32 = 128;
/// See [`PINGS_BURST`].
pub const PINGS_PER_SECOND: u32 = 64;
/// How long quinn delays an acknowledgement: the default of RFC 9000, section 18.2.
pub const ACK_DELAY: Duration = Duration::from_millis(25);
/// UDP datagrams waiting to be sent. Above it, strangers get no answers.
pub const PACKETS_WAITING_MAX: usize = 1024;
/// UDP datagrams sent for one link before the next one has its turn.
pub const BATCHES_PER_SERVICE: usize = 16;
/// UDP datagrams in one batch. All systems that support segmentation offload accept this many.
pub const BATCH_SEGMENTS: usize = 10;

/// Work for received stream data in one turn, in [units of the core](ifrit_core::limits::FRAME_WORK), of
/// which a byte of an application's stream is one: about 5 ms. Pings, pongs and timers come first in each
/// turn, so this is the longest that they wait.
pub const TURN_WORK: usize = 256 * 1024;
/// When to offer frames again that the core has refused.
pub const REFUSED_RETRY: Duration = Duration::from_millis(5);
/// Member addresses that the CA gives to a new member. If a share p of all members lies, all n addresses are
/// bad with probability pⁿ; and some members may have gone.
pub const CONTACTS_MAX: usize = 16;
/// Members that are told when this member's process ends (R25). One correct one that gets the will is enough.
pub const WILL_CONTACTS: usize = 8;
/// Addresses of one seed that are tried.
pub const SEED_ADDRS_MAX: usize = 8;
/// Interval at which log lines that others can cause are written, with the number of those left out. So a
/// flood cannot fill the disk.
pub const LOG_EVERY: Duration = Duration::from_secs(10);
/// Size of a ping's payload, enough to distinguish pings.
pub const ECHO_MAX: usize = 64;
/// Peers whose offences are counted individually. More would be too much to read, and too many series in the
/// metrics of every member.
pub const OFFENDERS_MAX: usize = 32;
/// Bytes of a trace that wait to be written: a disk that stalls for seconds under full traffic. Beyond it the
/// trace has a gap.
pub const RECORD_WAITING_MAX: usize = 4 * 1024 * 1024;

/// One peer's share of a common resource: its own limit, but at most a part of what is left. So a few peers
/// at their limits cannot use up everything.
pub(crate) fn fair_share(own: usize, left: usize, parts: usize) -> usize {
    own.min(left.div_ceil(parts))
}

/// The limits that each member may choose for itself, because no other member relies on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// Requests of this member that have not ended: [`REQUESTS_OUT_MAX`]. Further ones fail with
    /// [`Busy`](crate::RequestError::Busy).
    pub requests: usize,
    /// Transitions kept in the history: [`HISTORY_MAX`].
    pub history: usize,
    /// Bytes of broadcasts kept for others: [`BROADCAST_KEPT_BYTES`].
    pub broadcast_kept: usize,
    /// Requests answered at a time: [`HANDLERS_MAX`]. With 0, none are answered.
    pub handlers: usize,
    /// Requests of one member answered at a time: [`HANDLERS_PER_MEMBER`].
    pub handlers_per_member: usize,
    /// Time for one answer: [`HANDLER_LIMIT`].
    pub handler_time: Duration,
    /// Events, and broadcasts, buffered for one subscriber: [`EVENTS_MAX`]. At least one.
    pub events: usize,
    /// Bytes of broadcasts buffered for one subscriber: [`EVENT_BYTES_MAX`].
    pub event_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            requests: REQUESTS_OUT_MAX,
            history: HISTORY_MAX,
            broadcast_kept: BROADCAST_KEPT_BYTES,
            handlers: HANDLERS_MAX,
            handlers_per_member: HANDLERS_PER_MEMBER,
            handler_time: HANDLER_LIMIT,
            events: EVENTS_MAX,
            event_bytes: EVENT_BYTES_MAX,
        }
    }
}
