//! Lasting faults.

use super::{
    member::Member,
    text::{format_duration, format_offset, some_of},
};
use ifrit_core::LinkError;
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use strum::{EnumDiscriminants, IntoStaticStr, VariantArray};

/// A fault that lasts, with its latest details. It begins with
/// [`Event::Problem`](crate::Event::Problem) and ends with
/// [`Event::Resolved`](crate::Event::Resolved). Displays as a sentence that says what to do.
///
/// A problem with another member also ends, without an event, when the member ceases to be live.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, EnumDiscriminants)]
#[serde(tag = "event", rename_all = "kebab-case")]
#[strum_discriminants(
    name(ProblemKind),
    doc = "A [`Problem`] without its details.",
    derive(PartialOrd, Ord, Hash, Serialize, Deserialize, IntoStaticStr, VariantArray),
    serde(rename_all = "kebab-case"),
    strum(serialize_all = "kebab-case"),
    cfg_attr(all(), non_exhaustive)
)]
#[non_exhaustive]
pub enum Problem {
    /// The local clock is wrong, according to a majority of the peers queried.
    ///
    /// Ends when a majority of the peers agree with the clock, or the clock is set to their time.
    ClockWrong {
        /// Milliseconds by which the local clock is behind the peers' clocks; negative if it is
        /// ahead.
        behind_ms: i64,
    },
    /// Peers refuse this member's connections, and claim to be linked to it already. If they are
    /// right, another process has the same identity.
    ///
    /// Ends like [`Problem::NoLink`]. For a member that has not joined, it ends with the first
    /// link, or 25 s after the last refusal.
    DuplicateIdentity {
        /// Number of peers that make the claim.
        peers: u32,
    },
    /// The operating system refuses to send this member's packets.
    ///
    /// Ends 20 s after the last failure.
    SendFailed {
        /// The destination of one such packet.
        to: SocketAddr,
        /// The error.
        reason: String,
        /// Whether the packet was too large for the route, although QUIC needs its size.
        is_too_large: bool,
    },
    /// The local member's event loop has been late, or short of CPU time, for five seconds.
    /// Repeated every minute while that lasts.
    ///
    /// Ends when the member's timers run at full speed.
    Overloaded {
        /// The factor by which the member stretches its timers. It waits up to this many times
        /// longer for its peers, and so detects crashes later.
        slowdown: u32,
    },
    /// The responses of at least two peers keep taking longer than the gossip time, as they do
    /// behind a full link with a deep queue. The member probes those peers more slowly, and so
    /// detects their crashes later.
    ///
    /// Ends when they respond sooner again, or within about a minute of their last response.
    Congested {
        /// The milliseconds by which one of them was late, when the problem began.
        delay_ms: u64,
    },
    /// The member's state cannot be saved. It keeps running and retrying.
    ///
    /// Ends when all pending state is saved.
    SaveFailed {
        /// The error.
        reason: String,
    },
    /// The application's runtime has been unable to start a handler for five seconds. The member
    /// stays live, and keeps its keys.
    ///
    /// Ends when the runtime starts a task again.
    RuntimeBlocked,
    /// The paths from this member to all monitored members lose most packets, so it has set its
    /// draining flag.
    ///
    /// Ends when one of these members has answered 14 probes in a row, which takes 6 s by default.
    SelfDrained,
    /// A live member misses many of the local member's pings. If most peers miss pings, the problem
    /// names the local member instead.
    ///
    /// Ends when the latest pings show no more loss, which takes about 30 s at most with the
    /// default parameters. Also ends when there will be no more pings, because other members have
    /// taken over the monitoring or no peer is left.
    Lossy {
        /// The member.
        member: Member,
        /// Percentage of the latest pings that were missed.
        loss_percent: u32,
        /// Whether `member` is the local member.
        is_local: bool,
    },
    /// A live member answers probes, but every connection to it fails. Requests to it fail, and its
    /// values may not arrive.
    ///
    /// Ends with the next link, or two minutes after the last attempt to connect.
    NoLink {
        /// The member.
        member: Member,
        /// The reason that the last dial failed. A timeout suggests an MTU that is too small for
        /// QUIC.
        reason: LinkError,
    },
    /// A live member does not answer this member's probes directly, but only through a relay, which
    /// is a third member that forwards the probes. Requests to the member may fail.
    ///
    /// Ends when the member answers directly.
    Unreachable {
        /// The member.
        member: Member,
    },
    /// A live member's latest values have not arrived within the detection bound (25.6 s by
    /// default). Its service instances count as `unknown` until the values arrive.
    ///
    /// Ends when the values arrive.
    ValuesMissing {
        /// The member.
        member: Member,
    },
    /// A change of this member's values has had to wait for more than a second, because the member
    /// has used up its share of the cluster's value rate.
    ///
    /// Ends 70 s after the last such wait.
    ValuesDelayed,
    /// No seed responds, apart from any that decline to sync, probably because they have not joined
    /// either. The member keeps retrying.
    ///
    /// Ends when the member is ready, or has joined and has a link.
    SeedsUnreachable {
        /// The configured seeds and the CA's contacts. A name that does not resolve is followed by
        /// its error.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        seeds: Vec<String>,
    },
    /// Check-ins with the CA fail. The member keeps running, but cannot renew its certificate, and
    /// learns of revocations only from its peers.
    ///
    /// Ends with the CA's next response.
    CaUnreachable {
        /// The latest error.
        reason: String,
    },
    /// The CA refuses this member's check-ins.
    ///
    /// Ends with the next successful check-in.
    CaRefused {
        /// The CA's reason.
        reason: String,
    },
    /// The CA's clock differs from the local one by more than the cluster's max clock skew, and the
    /// peers have not found the local clock wrong.
    ///
    /// Ends with the first check-in at which the clocks agree, or when [`Problem::ClockWrong`]
    /// begins.
    CaClockWrong {
        /// Milliseconds by which the CA's clock is ahead; negative if it is behind.
        ahead_ms: i64,
        /// Whether this member has a link to a peer, which would have disputed its clock. Otherwise
        /// either clock may be the wrong one.
        has_peers: bool,
    },
    /// An attempt to renew the certificate has failed. The member keeps retrying.
    ///
    /// Ends with a new certificate, or when a corrected clock shows that none is needed.
    RenewalFailed {
        /// The error.
        reason: String,
        /// Milliseconds until the certificate expires, or 0 if it has.
        expires_in_ms: u64,
    },
    /// The CA's probe of this member's advertised address was not answered.
    ///
    /// Ends when the CA's probe is answered, or when the first probe of a peer arrives at these
    /// addresses.
    AddressUnreachable {
        /// The advertised addresses.
        addrs: Vec<SocketAddr>,
        /// The address from which this member's check-ins arrive at the CA.
        source: Option<IpAddr>,
        /// Whether the CA has reached these addresses before, so that they are probably right.
        was_reachable: bool,
    },
    /// For eight audit periods (80 s by default), peers have used only the links that this member
    /// has opened.
    ///
    /// Ends when a peer reaches an advertised address, or no peer is left.
    AddressUnused {
        /// The advertised addresses.
        addrs: Vec<SocketAddr>,
        /// The local addresses at which the peers' packets arrive.
        in_use: Vec<IpAddr>,
    },
    /// The CA knows of other members, but has returned no contact whose address differs from this
    /// member's.
    ///
    /// Ends when another member is live, or the CA returns contacts.
    NoContacts {
        /// The advertised addresses.
        addrs: Vec<SocketAddr>,
    },
}

impl Problem {
    /// Returns the kind of problem.
    pub fn kind(&self) -> ProblemKind {
        self.into()
    }

    /// Returns the member that the problem concerns, if any.
    pub fn member(&self) -> Option<&Member> {
        match self {
            Self::Lossy { member, .. }
            | Self::NoLink { member, .. }
            | Self::Unreachable { member }
            | Self::ValuesMissing { member } => Some(member),
            Self::ClockWrong { .. }
            | Self::DuplicateIdentity { .. }
            | Self::CaClockWrong { .. }
            | Self::SendFailed { .. }
            | Self::Overloaded { .. }
            | Self::Congested { .. }
            | Self::SaveFailed { .. }
            | Self::RuntimeBlocked
            | Self::SelfDrained
            | Self::ValuesDelayed
            | Self::SeedsUnreachable { .. }
            | Self::CaUnreachable { .. }
            | Self::CaRefused { .. }
            | Self::RenewalFailed { .. }
            | Self::AddressUnreachable { .. }
            | Self::AddressUnused { .. }
            | Self::NoContacts { .. } => None,
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = Member::full_name;
        match self {
            Self::Unreachable { member } => write!(
                f,
                "{} does not answer this member's probes, and is live only because other members \
                 reach it: check that its addresses are reachable from here",
                name(member)
            ),
            Self::Lossy { member, loss_percent, is_local: false } => write!(
                f,
                "{} has missed {loss_percent} % of this member's pings: check its host and the path to it for \
                 packet loss; {FULL_LINK_ADVICE}",
                name(member)
            ),
            Self::Lossy { member, loss_percent, is_local: true } => write!(
                f,
                "this member, {}, loses pings to several peers, {loss_percent} % to one of them: check this \
                 host's network for packet loss; {FULL_LINK_ADVICE}",
                name(member)
            ),
            Self::RuntimeBlocked => f.write_str(
                "handlers cannot start, because the application's runtime is blocked or not running: move blocking work to \
                 `spawn_blocking`, and keep the runtime running between calls",
            ),
            Self::SelfDrained => f.write_str(
                "this member loses most packets to all of its peers, and takes no work until that ends: check this host's network",
            ),
            Self::ValuesDelayed => f.write_str(
                "changes of this member's values wait for more than a second, because they exceed its share of the \
                 value rate: make fewer changes, batch them with `Values::update`, or raise the rate with \
                 `ifrit ca rotate --values-rate` (not in an open cluster); use a tag or the draining flag for readiness",
            ),
            Self::NoLink { member, reason } => write!(
                f,
                "{} answers probes, which are small, but connections to it fail: {}",
                name(member),
                explain_dial_error(*reason)
            ),
            Self::DuplicateIdentity { peers } => write!(
                f,
                "this member is refused by {peers} of its peers, which say that they are already linked to it: if this \
                 machine or its directory is a copy, stop it, empty the directory and enrol it anew"
            ),
            Self::CaClockWrong { ahead_ms, has_peers: true } => write!(
                f,
                "the CA's clock is {} this machine's, which its peers have not disputed: synchronise the CA's (NTP)",
                format_offset(*ahead_ms)
            ),
            Self::CaClockWrong { ahead_ms, has_peers: false } => write!(
                f,
                "the CA's clock is {} this machine's: synchronise the one that is wrong (NTP)",
                format_offset(*ahead_ms)
            ),
            Self::ValuesMissing { member } => {
                write!(
                    f,
                    "the values of {} have not arrived, so its instances get no traffic",
                    name(member)
                )
            }
            Self::ClockWrong { behind_ms } => write!(
                f,
                "this machine's clock is {} {} according to most of the peers queried: synchronise it (NTP)",
                format_duration(Duration::from_millis(behind_ms.unsigned_abs())),
                if *behind_ms > 0 { "behind" } else { "ahead" }
            ),
            Self::Overloaded { slowdown } => write!(
                f,
                "this member is slow, and takes up to {slowdown} times as long to detect a crash: \
                 check for CPU limits, a busy machine, and code that blocks its event loop"
            ),
            Self::Congested { delay_ms } => write!(
                f,
                "responses from several peers are about {delay_ms} ms late, so this member probes them more slowly: \
                 a link is full, or those peers are far away; if this lasts or recurs, widen that link or use the preset `wan`"
            ),
            Self::SeedsUnreachable { seeds } => {
                f.write_str("cannot connect to any seed that offers a view of the cluster")?;
                if !seeds.is_empty() {
                    write!(f, ", retrying {}", some_of(seeds))?;
                }
                f.write_str(": check their addresses and the firewalls, unless the log gives another reason")
            }
            Self::CaUnreachable { reason } => {
                write!(f, "check-ins with the CA fail, so nothing can enrol or renew: {reason}")
            }
            Self::CaRefused { reason } => {
                write!(f, "the CA has refused this member's request: {reason}")
            }
            Self::RenewalFailed { reason, expires_in_ms: 0 } => write!(
                f,
                "the certificate has expired and cannot be renewed, so peers remove this member: {reason}"
            ),
            Self::RenewalFailed { reason, expires_in_ms } => write!(
                f,
                "failed to renew the certificate, which expires in {}: {reason}",
                format_duration(Duration::from_millis(*expires_in_ms))
            ),
            Self::AddressUnreachable { addrs, was_reachable: true, .. } => write!(
                f,
                "the CA no longer reaches this member at {}: check for packet loss, a full link, a changed \
                 firewall, or a reduced MTU",
                join(addrs)
            ),
            Self::AddressUnreachable { addrs, source, was_reachable: false } => {
                write!(
                    f,
                    "the CA cannot reach this member at its advertised address {}",
                    join(addrs)
                )?;
                if let Some(source) = source {
                    write!(f, " (check-ins arrive from {source})")?;
                }

                f.write_str(": check the listen address, set --advertise (or the library's advertised addresses) to an address and port at which UDP packets reach it")?;
                match addrs.first() {
                    Some(addr) => write!(f, ", or open port {} in the firewall", addr.port()),
                    None => Ok(()),
                }
            }
            Self::AddressUnused { addrs, in_use } => write!(
                f,
                "no peer has reached this member at its advertised address {}, but their packets arrive at {}: \
                 advertise that address, or check the port forwarding",
                join(addrs),
                join(in_use)
            ),
            Self::NoContacts { addrs } => write!(
                f,
                "the CA returned no contacts, although other members exist: if they also advertise {}, as \
                 containers do, set --advertise on each host to an address at which UDP packets reach it",
                join(addrs)
            ),
            Self::SaveFailed { reason } => {
                write!(f, "failed to save state, retrying while the member keeps running: {reason}")
            }
            Self::SendFailed { to, is_too_large: true, .. } => {
                write!(f, "packets to {to} are too large for this host's route: {MTU_ADVICE}")
            }
            Self::SendFailed { to, reason, is_too_large: false } => write!(
                f,
                "this host cannot send any packet, for example to {to} ({reason}): check its \
                 interfaces, routes and firewall, and the listen address, which must be [::] to reach \
                 IPv6, and not loopback to reach other hosts"
            ),
        }
    }
}

impl ProblemKind {
    /// All kinds of problem.
    pub const ALL: &[Self] = Self::VARIANTS;

    /// Returns the name, as used in JSON.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Describes the end of the problem. If it concerns a member, the text follows that member's
    /// name.
    pub(super) fn resolution(self) -> &'static str {
        match self {
            Self::ClockWrong => "the peers no longer report this machine's clock as wrong",
            Self::DuplicateIdentity => "peers no longer refuse this member as a duplicate",
            Self::CaClockWrong => "the CA's clock is no longer suspected",
            Self::SendFailed => "packets no longer fail to be sent",
            Self::Overloaded => "this member is no longer short of CPU time",
            Self::Congested => "responses from several peers are no longer late",
            Self::SaveFailed => "state saved after earlier failures",
            Self::RuntimeBlocked => "the application's runtime starts handlers again",
            Self::SelfDrained => "this member no longer drains itself for packet loss",
            Self::ValuesDelayed => "changes of this member's values no longer wait",
            Self::Lossy => "is no longer seen to lose pings",
            Self::NoLink => "has no more failing connection attempts",
            Self::Unreachable => "answers directly again",
            Self::ValuesMissing => "has delivered its values",
            Self::SeedsUnreachable => "this member no longer waits for a seed",
            Self::CaUnreachable => "the CA responds again",
            Self::CaRefused => "the CA accepts this member's requests again",
            Self::RenewalFailed => "the certificate is up to date",
            Self::AddressUnreachable => "the CA or a peer now reaches this member",
            Self::AddressUnused => "peers no longer bypass the advertised address",
            Self::NoContacts => "this member no longer lacks contacts",
        }
    }
}

/// A full link with a short queue delays packets too little to count as congested, and only shows
/// as loss.
const FULL_LINK_ADVICE: &str = "if a link is merely full, widen it or use the preset `wan`";

/// QUIC needs 1,200 bytes of UDP payload, to which IPv6 and UDP add 48.
pub(super) const MTU_ADVICE: &str = "check that the MTU is at least 1,248 bytes on the whole path";

/// Returns the reason for failed dials to a member that answers probes. Only silence suggests that
/// large packets are lost.
pub(super) fn explain_dial_error(error: LinkError) -> String {
    if error == LinkError::TimedOut {
        format!("{MTU_ADVICE}; {FULL_LINK_ADVICE}")
    } else {
        error.to_string()
    }
}

fn join(addrs: &[impl ToString]) -> String {
    Vec::from_iter(addrs.iter().map(ToString::to_string)).join(", ")
}
