//! Membership events for applications.

use super::{member::Member, problem::Problem, text::format_duration};
use data_encoding::HEXLOWER;
use ifrit_core::{
    MemberId, Misbehaviour, Notification, Wall,
    records::{Accusation, Cause},
    view::{State, View},
};
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use strum::{IntoStaticStr, VariantNames};

/// An event observed by the local member. Serialises as a JSON object tagged with the key `event`,
/// and displays as a sentence.
///
/// Events carry a full snapshot of the member, taken when the event is published, so no further
/// lookup is needed. The snapshot's [`state`](Member::state) may be newer than the event: a member
/// that went down and immediately came back is `live` in both events.
///
/// Some events report a lasting [`Problem`]. [`Event::Resolved`] follows when it has ended.
///
/// ```
/// use ifrit_node::Event;
///
/// fn log(event: &Event) {
///     match event {
///         Event::Up { member } => println!("{} serves {:?}", member.id, member.roles),
///         Event::Down { member, reason } => println!("{} is down: {reason}", member.id),
///         event => println!("{event}"),
///     }
/// }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantNames)]
#[strum(serialize_all = "kebab-case")]
#[serde(tag = "event", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Event {
    /// The local member has joined the network.
    Joined {
        /// Whether too few contacts have responded to confirm that this is the real network. The
        /// member keeps trying other contacts.
        unconfirmed: bool,
    },
    /// A member has become live.
    Up {
        /// The member.
        member: Member,
    },
    /// A live member has been accused of being down. It stays live if it answers a probe or rebuts.
    Accused {
        /// The member.
        member: Member,
        /// The signed accusation.
        evidence: Evidence,
    },
    /// An accused member has rebutted the accusation and is live.
    Rebutted {
        /// The member.
        member: Member,
    },
    /// The accusations against a live member are no longer valid, although it has not rebutted
    /// them.
    Cleared {
        /// The member.
        member: Member,
    },
    /// A member is down.
    Down {
        /// The member.
        member: Member,
        /// The reason the member is down.
        #[serde(flatten)]
        reason: DownReason,
    },
    /// The member that was just reported down had returned less than ten minutes earlier, without a
    /// restart. It is listed again as soon as it answers.
    Flapping {
        /// The member.
        member: Member,
    },
    /// A live member does not answer this member's probes directly, but through a relay. Requests
    /// to it may fail.
    Unreachable {
        /// The member.
        member: Member,
    },
    /// A live member misses many of this member's pings. If it is the local member, most peers do.
    Lossy {
        /// The member.
        member: Member,
        /// Percentage of the latest pings that were missed.
        loss_percent: u32,
        /// Whether `member` is the local member.
        is_local: bool,
    },
    /// A live member answers probes, but every connection to it fails. Requests to it fail, and its
    /// values may not arrive. The usual cause is an MTU that is too small for QUIC.
    NoLink {
        /// The member.
        member: Member,
    },
    /// A live member's latest values have not arrived within the detection bound. Its instances count as
    /// `unknown` until they do.
    ValuesMissing {
        /// The member.
        member: Member,
    },
    /// A member has left.
    Left {
        /// The member.
        member: Member,
    },
    /// A member was removed because it has been down for a long time or its certificate has
    /// expired. If it is the local member, it is not [ready](ifrit_core::view::Readiness) until
    /// its certificate has been renewed and [`Event::Joined`] follows.
    Expired {
        /// The member.
        member: Member,
    },
    /// The CA has revoked a member. If it is the local member, stop it: peers no longer communicate
    /// with it.
    Revoked {
        /// The member.
        member: Member,
    },
    /// A member's process has restarted, so its sessions and values are gone. Follows
    /// [`Event::Up`] if the member was not live in the meantime.
    Restarted {
        /// The member.
        member: Member,
    },
    /// A live member, possibly the local one, has changed its addresses or tags, or has begun to
    /// [drain](Member::is_draining).
    Updated {
        /// The member.
        member: Member,
    },
    /// A member, possibly the local one, has published new values, or the roles of a member that is
    /// not live have changed.
    ValuesChanged {
        /// The member.
        member: Member,
    },
    /// The network has a new root certificate. Members renew their certificates automatically.
    RootRotated {
        /// Time at which certificates issued by the old root expire, in milliseconds since the Unix
        /// epoch.
        until_ms: u64,
    },
    /// The CA has changed the network's patience or preset.
    TimingChanged {
        /// The new patience in milliseconds.
        patience_ms: u32,
    },
    /// The local member has been accused. It rebuts the accusation automatically.
    AccusedMyself {
        /// The signed accusation.
        evidence: Evidence,
    },
    /// A member has signed two different notes with the same epoch. Either it is Byzantine, or its
    /// directory was restored or copied.
    Equivocation {
        /// The member.
        member: Member,
        /// The epoch of both notes.
        epoch: u64,
    },
    /// A member has signed two different sets of values with the same
    /// sequence number. It is Byzantine, and some members may briefly see the other set.
    ValuesEquivocation {
        /// The member.
        member: Member,
        /// The sequence number of both sets.
        number: u64,
    },
    /// Another process is using the local member's key. Stop one of the two processes.
    IdentityInUse {
        /// The epoch of that process's note.
        epoch: u64,
    },
    /// A member violated the protocol.
    Misbehaviour {
        /// The member.
        member: Member,
        /// Description of the violation.
        what: String,
    },
    /// The local clock is wrong, according to a majority of the peers queried.
    ClockWrong {
        /// Milliseconds by which the local clock is behind the peers' clocks; negative if it is
        /// ahead.
        behind_ms: i64,
    },
    /// The round-trip time is too high for this network's parameters. It is a moving average, so it
    /// stays high for about a minute after the member was paused.
    Slow {
        /// The remote member.
        member: Member,
        /// Round-trip time in milliseconds.
        rtt_ms: u32,
        /// Whether even the fastest round trip was too slow, so that the cause is distance rather
        /// than pauses or loss.
        is_distant: bool,
    },
    /// A member is signing notes at a high rate, which causes traffic for every member. Reported at
    /// most once every ten minutes.
    NoteFlood {
        /// The member. This can be the local member, if accusations force it to sign rebuttals.
        member: Member,
        /// The accusers, if the notes are rebuttals, in which case the member may be a victim.
        /// Empty if the accusations were sent only to that member.
        accusers: Option<Vec<MemberId>>,
        /// The [display name](Member::display_name) of each accuser.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        accuser_names: Vec<String>,
    },
    /// The disk is too slow or full to reserve epochs.
    EpochOverrun {
        /// The first epoch that was not reserved.
        epoch: u64,
    },
    /// The local member's event loop did not run when it should have. Peers accuse a stalled
    /// member, and report it down if the stall exceeds the network's patience.
    Stalled {
        /// The delay in milliseconds.
        late_ms: u64,
    },
    /// The local member's event loop has been late, or short of CPU time, for five seconds. Repeated
    /// every minute while that lasts.
    Overloaded {
        /// The member waits up to this many times longer for its peers, and so detects crashes later.
        slowdown: u32,
    },
    /// No seed is responding. The member keeps retrying.
    SeedsUnreachable,
    /// Check-ins with the CA fail. The member keeps running, but cannot renew its certificate, and learns
    /// of revocations only from its peers.
    CaUnreachable {
        /// The latest error.
        reason: String,
    },
    /// The CA refuses this member's check-ins.
    CaRefused {
        /// The CA's reason.
        reason: String,
    },
    /// An attempt to renew the certificate has failed. The member keeps retrying.
    RenewalFailed {
        /// The error.
        reason: String,
        /// Milliseconds until the certificate expires, or 0 if it has.
        expires_in_ms: u64,
    },
    /// The CA's probe of this member's advertised address was not answered.
    AddressUnreachable {
        /// The advertised addresses.
        addrs: Vec<SocketAddr>,
        /// The address from which this member's check-ins arrive at the CA.
        source: Option<IpAddr>,
        /// Whether the CA has reached these addresses before, so that they are probably right.
        was_reachable: bool,
    },
    /// The CA knows of other members, but has returned no contact with another address than this member's.
    NoContacts {
        /// The advertised addresses.
        addrs: Vec<SocketAddr>,
    },
    /// A peer has rejected this member's certificate. This is only that peer's claim.
    CertificateRejected {
        /// The peer's address.
        addr: SocketAddr,
        /// The peer's reason.
        reason: String,
    },
    /// The member's state cannot be saved. It keeps running and retrying.
    SaveFailed {
        /// The error.
        reason: String,
    },
    /// The operating system refuses to send this member's datagrams.
    SendFailed {
        /// The destination of one such datagram.
        to: SocketAddr,
        /// The error.
        reason: String,
        /// Whether the datagram was too large for the route, although QUIC needs its size.
        is_too_large: bool,
    },
    /// A problem that an earlier event reported has ended.
    Resolved {
        /// The problem.
        problem: Problem,
        /// The member that it concerned, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        member: Option<Member>,
    },
    /// The subscriber was too slow, and events were dropped at this point in the stream.
    Lagged {
        /// Number of dropped events.
        missed: u64,
    },
}

/// The reason a member is down. Serialised in JSON under the key `evidence`, `unanswered` or `cause`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum DownReason {
    /// The member did not answer the probes that followed this signed accusation.
    Evidence(Evidence),
    /// The member did not answer the probes of an audit or an alarm, directly or through any relay. No
    /// accusation was involved, so there is no evidence that others could verify.
    Unanswered {
        /// The epoch of the member's note.
        epoch: u64,
    },
    /// The member's host reported that its process exited (see
    /// `publish_will`).
    Cause(Cause),
}

impl fmt::Display for DownReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Evidence(evidence) => {
                write!(f, "no answer to probes after an accusation by {}", evidence.accuser_label())
            }
            Self::Unanswered { .. } => {
                f.write_str("no answer to probes, directly or through any relay")
            }
            Self::Cause(cause) => cause.fmt(f),
        }
    }
}

/// A signed accusation, which can be verified with the accuser's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// The accused member.
    pub accused: MemberId,
    /// The accusing member.
    pub accuser: MemberId,
    /// The name in the accuser's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accuser_name: Option<String>,
    /// The name that the accuser gives itself. Any member can declare any name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accuser_declared_name: Option<String>,
    /// The ring on which the accusation was made.
    pub ring: u8,
    /// The accused member's epoch. A note with a newer epoch rebuts the accusation.
    pub epoch: u64,
    /// The hex-encoded signed record (see [`ifrit_core::records`]).
    pub signed: String,
}

impl Evidence {
    /// Converts an accusation, looking up the accuser's name in `view`.
    pub fn new(accusation: &Accusation, view: &View<'_>) -> Self {
        let accuser = Member::in_view(accusation.accuser, view, State::Expired);
        Self {
            accused: accusation.accused,
            accuser: accusation.accuser,
            accuser_name: accuser.name,
            accuser_declared_name: accuser.declared_name,
            ring: accusation.ring,
            epoch: accusation.epoch,
            signed: HEXLOWER.encode(accusation.signed().bytes()),
        }
    }

    /// Returns the accuser's [display name](Member::display_name).
    pub fn accuser_label(&self) -> String {
        let declared = || self.accuser_declared_name.as_ref().map(|name| format!("{name:?}"));
        let name = self.accuser_name.clone().or_else(declared);
        name.unwrap_or_else(|| self.accuser.short().to_string())
    }
}

impl Event {
    /// All values that [`Event::kind`] can return.
    pub const KINDS: &[&str] = Self::VARIANTS;

    /// Converts a notification from the core into an event, looking up member details in `view`.
    /// Returns `None` for notifications about messages and unreported actions.
    pub fn new(notification: &Notification, view: &View<'_>) -> Option<Self> {
        Self::at_epoch(notification, view, None)
    }

    /// Like [`Event::new`], but returns `None` without any lookup unless the notification reports a
    /// [`Problem`].
    pub(crate) fn of_problem(notification: &Notification, view: &View<'_>) -> Option<Self> {
        let is_problem = matches!(
            notification,
            Notification::Unreachable { .. }
                | Notification::ValuesMissing { .. }
                | Notification::ClockWrong { .. }
                | Notification::Overloaded { .. }
                | Notification::SeedsUnreachable
        );
        if is_problem { Self::new(notification, view) } else { None }
    }

    /// Like [`Event::new`], but for a past notification. `epoch` is the member's epoch at that
    /// time.
    pub fn at_epoch(
        notification: &Notification,
        view: &View<'_>,
        epoch: Option<u64>,
    ) -> Option<Self> {
        // `state` applies only if the member is no longer in the view.
        let member = |id: &MemberId, state| {
            let member = Member::in_view(*id, view, state);
            Member { epoch: epoch.unwrap_or(member.epoch), ..member }
        };
        let accused = |accusation: &Accusation, state| {
            (member(&accusation.accused, state), Evidence::new(accusation, view))
        };

        Some(match notification {
            Notification::Joined { unconfirmed } => Self::Joined { unconfirmed: *unconfirmed },
            Notification::Up { member: id, .. } => Self::Up { member: member(id, State::Live) },
            Notification::Accused { accusation } => {
                let (member, evidence) = accused(accusation, State::Accused);
                Self::Accused { member, evidence }
            }
            Notification::Rebutted { member: id, .. } => {
                Self::Rebutted { member: member(id, State::Live) }
            }
            Notification::Cleared { member: id } => {
                Self::Cleared { member: member(id, State::Live) }
            }
            Notification::Down { member: id, epoch, accusation: None } => Self::Down {
                member: member(id, State::Down),
                reason: DownReason::Unanswered { epoch: *epoch },
            },
            Notification::Down { accusation: Some(accusation), .. } => {
                let (member, evidence) = accused(accusation, State::Down);
                Self::Down { member, reason: DownReason::Evidence(evidence) }
            }
            Notification::Died { member: id, cause } => {
                Self::Down { member: member(id, State::Down), reason: DownReason::Cause(*cause) }
            }
            Notification::Flapping { member: id } => {
                Self::Flapping { member: member(id, State::Down) }
            }
            Notification::Unreachable { member: id } => {
                Self::Unreachable { member: member(id, State::Live) }
            }
            Notification::ValuesMissing { member: id } => {
                Self::ValuesMissing { member: member(id, State::Live) }
            }
            Notification::Left { member: id } => Self::Left { member: member(id, State::Left) },
            Notification::Expired { member: id } => {
                Self::Expired { member: member(id, State::Expired) }
            }
            Notification::Revoked { member: id } => {
                Self::Revoked { member: member(id, State::Revoked) }
            }
            Notification::Updated { member: id, .. } => {
                Self::Updated { member: member(id, State::Live) }
            }
            Notification::ValuesChanged { member: id } => {
                Self::ValuesChanged { member: member(id, State::Expired) }
            }
            Notification::RootRotated { until: Wall(until_ms) } => {
                Self::RootRotated { until_ms: *until_ms }
            }
            Notification::TimingChanged => {
                let params = &view.root().params;
                Self::TimingChanged { patience_ms: params.patience_ms }
            }
            Notification::AccusedMyself { accusation } => {
                Self::AccusedMyself { evidence: Evidence::new(accusation, view) }
            }
            Notification::Equivocation { member: id, epoch } => {
                Self::Equivocation { member: member(id, State::Expired), epoch: *epoch }
            }
            Notification::ValuesEquivocation { member: id, number } => {
                Self::ValuesEquivocation { member: member(id, State::Expired), number: *number }
            }
            Notification::IdentityInUse { epoch } => Self::IdentityInUse { epoch: *epoch },
            Notification::Misbehaviour { peer, kind } => Self::Misbehaviour {
                member: member(peer, State::Expired),
                what: describe_misbehaviour(*kind).to_owned(),
            },
            // The core reports how far the peers' clocks are ahead of the local one.
            Notification::ClockWrong { ahead_ms } => Self::ClockWrong { behind_ms: *ahead_ms },
            Notification::Slow { peer, rtt_ms, is_distant } => Self::Slow {
                member: member(peer, State::Expired),
                rtt_ms: *rtt_ms,
                is_distant: *is_distant,
            },
            Notification::NoteFlood { member: id, accusers } => Self::NoteFlood {
                member: member(id, State::Expired),
                accusers: accusers.as_deref().map(<[_]>::to_vec),
                accuser_names: accusers
                    .iter()
                    .flatten()
                    .map(|id| member(id, State::Expired).display_name())
                    .collect(),
            },
            Notification::EpochOverrun { epoch } => Self::EpochOverrun { epoch: *epoch },
            Notification::SeedsUnreachable => Self::SeedsUnreachable,
            Notification::Restarted { member: id } => {
                Self::Restarted { member: member(id, State::Live) }
            }
            Notification::Stalled { late_ms } => Self::Stalled { late_ms: *late_ms },
            Notification::Overloaded { slowdown } => Self::Overloaded { slowdown: *slowdown },
            _ => return None,
        })
    }

    /// Returns the member that the event is about, or `None` if it concerns the local member or the
    /// network as a whole.
    pub fn member(&self) -> Option<&Member> {
        match self {
            Self::Up { member }
            | Self::Accused { member, .. }
            | Self::Rebutted { member }
            | Self::Cleared { member }
            | Self::Down { member, .. }
            | Self::Flapping { member }
            | Self::Unreachable { member }
            | Self::ValuesMissing { member }
            | Self::Left { member }
            | Self::Expired { member }
            | Self::Revoked { member }
            | Self::Updated { member }
            | Self::Restarted { member }
            | Self::ValuesChanged { member }
            | Self::Equivocation { member, .. }
            | Self::NoteFlood { member, .. }
            | Self::ValuesEquivocation { member, .. }
            | Self::Misbehaviour { member, .. }
            | Self::Lossy { member, .. }
            | Self::NoLink { member }
            | Self::Slow { member, .. } => Some(member),
            Self::Resolved { member, .. } => member.as_ref(),
            Self::Joined { .. }
            | Self::RootRotated { .. }
            | Self::TimingChanged { .. }
            | Self::AccusedMyself { .. }
            | Self::IdentityInUse { .. }
            | Self::ClockWrong { .. }
            | Self::EpochOverrun { .. }
            | Self::Stalled { .. }
            | Self::Overloaded { .. }
            | Self::SeedsUnreachable
            | Self::CaUnreachable { .. }
            | Self::CaRefused { .. }
            | Self::RenewalFailed { .. }
            | Self::AddressUnreachable { .. }
            | Self::NoContacts { .. }
            | Self::CertificateRejected { .. }
            | Self::SaveFailed { .. }
            | Self::SendFailed { .. }
            | Self::Lagged { .. } => None,
        }
    }

    /// Returns the lasting problem that this event reports, if any. It has the name of the event's kind.
    pub fn problem(&self) -> Option<Problem> {
        self.kind().parse().ok()
    }

    /// Returns the signed accusation, if any.
    pub fn evidence(&self) -> Option<&Evidence> {
        match self {
            Self::Accused { evidence, .. }
            | Self::Down { reason: DownReason::Evidence(evidence), .. }
            | Self::AccusedMyself { evidence } => Some(evidence),
            _ => None,
        }
    }

    /// Returns the name of the event's kind, as used in JSON.
    pub fn kind(&self) -> &'static str {
        self.into()
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |member: &Member| match member.label() {
            Some(name) => format!("{name} ({})", member.id.short()),
            None => member.id.short().to_string(),
        };

        match self {
            Self::Joined { unconfirmed: false } => f.write_str("this member has joined"),
            Self::Joined { unconfirmed: true } => f.write_str(
                "this member has joined, but too few contacts have responded to confirm it",
            ),
            Self::Up { member } => write!(f, "{} is up", name(member)),
            Self::Accused { member, evidence } => {
                write!(f, "{} is accused by {}", name(member), evidence.accuser_label())
            }
            Self::Rebutted { member } => {
                write!(f, "{} has rebutted the accusation and is live", name(member))
            }
            Self::Cleared { member } => write!(f, "{} is no longer accused", name(member)),
            Self::Down { member, reason } => write!(f, "{} is down: {reason}", name(member)),
            Self::Flapping { member } => write!(
                f,
                "{} is flapping: it is down again within ten minutes of its return; check its \
                 machine for pauses and packet loss, or increase the network's patience",
                name(member)
            ),
            Self::Unreachable { member } => write!(
                f,
                "{} does not answer this member's probes, and is listed only because other members \
                 reach it: check that its addresses are reachable from here",
                name(member)
            ),
            Self::Lossy { member, loss_percent, is_local: false } => write!(
                f,
                "{} has missed {loss_percent} % of this member's pings: check its host and the path to it for \
                 packet loss and overload",
                name(member)
            ),
            Self::Lossy { member, loss_percent, is_local: true } => write!(
                f,
                "this member, {}, loses pings to several peers, {loss_percent} % to one of them: check this \
                 host's network for packet loss",
                name(member)
            ),
            Self::NoLink { member } => write!(
                f,
                "{} answers probes, which are small, but connections to it fail: {MTU_ADVICE}",
                name(member)
            ),
            Self::ValuesMissing { member } => {
                write!(f, "the values of {} have not arrived, so its instances get no traffic", name(member))
            }
            Self::Left { member } => write!(f, "{} has left", name(member)),
            Self::Expired { member } => write!(f, "{} has expired", name(member)),
            Self::Revoked { member } => write!(f, "the CA has revoked {}", name(member)),
            Self::Updated { member } if member.is_draining => write!(f, "{} is draining", name(member)),
            Self::Updated { member } => {
                write!(f, "{} has changed its addresses or tags", name(member))
            }
            Self::ValuesChanged { member } => {
                write!(f, "{} has published new values", name(member))
            }
            Self::TimingChanged { patience_ms } => write!(
                f,
                "the network has a new root certificate with the same key; its patience is {patience_ms} ms"
            ),
            Self::RootRotated { .. } => f.write_str("the network has a new root certificate"),
            Self::AccusedMyself { evidence } => {
                write!(
                    f,
                    "{} has accused this member; sending a rebuttal",
                    evidence.accuser_label()
                )
            }
            Self::Equivocation { member, epoch } => {
                write!(f, "{} has signed two different notes with epoch {epoch}", name(member))
            }
            Self::ValuesEquivocation { member, number } => {
                write!(
                    f,
                    "{} has signed two different sets of values with sequence number {number}",
                    name(member)
                )
            }
            Self::IdentityInUse { .. } => {
                f.write_str("another process is using this member's key: stop one of them; a copied machine or directory needs its own identity")
            }
            Self::Misbehaviour { member, what } => write!(f, "{} {what}", name(member)),
            Self::ClockWrong { behind_ms } => write!(
                f,
                "this machine's clock is {} {} according to most of the peers queried: synchronise it (NTP)",
                format_duration(Duration::from_millis(behind_ms.unsigned_abs())),
                if *behind_ms > 0 { "behind" } else { "ahead" }
            ),
            Self::Slow { member, rtt_ms, is_distant: true } => write!(
                f,
                "{} is {rtt_ms} ms away, too far for this network's parameters: use the preset `wan`, or \
                 increase the patience",
                name(member)
            ),
            Self::Slow { member, rtt_ms, is_distant: false } => write!(
                f,
                "{} took {rtt_ms} ms to respond: check both hosts for pauses, overload and packet loss",
                name(member)
            ),
            Self::NoteFlood { member, accusers: None, .. } => write!(
                f,
                "{} keeps signing notes, causing traffic for every member: if its application changes a tag more than \
                 once in 10 s, make that a value instead; otherwise run `ifrit ca revoke {}`",
                name(member),
                member.id
            ),
            Self::NoteFlood { member, accusers: Some(_), accuser_names } => {
                write!(f, "{} keeps rebutting accusations", name(member))?;
                match &accuser_names[..] {
                    // The rebuttal flag is only the signer's claim, but accusers may also send
                    // accusations to their victim alone.
                    [] => write!(
                        f,
                        " that this member has not seen: check its log, and run `ifrit ca revoke {}` only if no accusers are listed there",
                        member.id
                    ),
                    _ => write!(
                        f,
                        " by {}: check the accusers and their links to that member",
                        accuser_names.join(", ")
                    ),
                }
            }
            Self::Restarted { member } => write!(f, "{} has restarted", name(member)),
            Self::Stalled { late_ms } => write!(
                f,
                "this member stalled for {late_ms} ms, so peers may have accused it or reported it down: \
                 check for CPU limits, a suspended machine, and code that blocks its event loop"
            ),
            Self::Overloaded { slowdown } => write!(
                f,
                "this member is slow, and takes up to {slowdown} times as long to detect a crash: \
                 check for CPU limits, a busy machine, and code that blocks its event loop"
            ),
            Self::EpochOverrun { .. } => f.write_str("the disk is too slow or full"),
            Self::SeedsUnreachable => f.write_str("no seed is reachable, retrying: check their addresses, the firewalls and the MTU"),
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
                "the CA no longer reaches this member at {}: check for packet loss, a changed firewall, \
                 or a reduced MTU",
                join(addrs)
            ),
            Self::AddressUnreachable { addrs, source, was_reachable: false } => {
                write!(f, "the CA cannot reach this member at its advertised address {}", join(addrs))?;
                if let Some(source) = source {
                    write!(f, " (check-ins arrive from {source})")?;
                }

                f.write_str(": set --advertise to an address at which UDP packets reach it")?;
                match addrs.first() {
                    Some(addr) => write!(f, ", or open port {} in the firewall", addr.port()),
                    None => Ok(()),
                }
            }
            Self::NoContacts { addrs } => write!(
                f,
                "the CA returned no contacts, although other members exist: if they also advertise {}, as \
                 containers do, set --advertise on each host to an address at which UDP packets reach it",
                join(addrs)
            ),
            Self::CertificateRejected { addr, reason } => write!(
                f,
                "a peer rejected this member's certificate at {addr} ({reason}): if others do too, check \
                 this machine's clock and that it can reach the CA"
            ),
            Self::SaveFailed { reason } => {
                write!(f, "failed to save state, retrying while the member keeps running: {reason}")
            }
            Self::SendFailed { to, is_too_large: true, .. } => {
                write!(f, "datagrams to {to} are too large for this host's route: {MTU_ADVICE}")
            }
            Self::SendFailed { to, reason, is_too_large: false } => write!(
                f,
                "this host cannot send any datagram, for example to {to} ({reason}): check its \
                 interfaces, routes and firewall"
            ),
            Self::Resolved { problem, member: None } => f.write_str(problem.resolution()),
            Self::Resolved { problem, member: Some(member) } => {
                write!(f, "{} {}", name(member), problem.resolution())
            }
            Self::Lagged { missed } => {
                write!(f, "dropped {missed} events because the subscriber was too slow")
            }
        }
    }
}

/// QUIC needs 1,200 bytes of UDP payload, to which IPv6 and UDP add 48.
pub(super) const MTU_ADVICE: &str = "check that the MTU is at least 1,248 bytes on the whole path";

fn join(addrs: &[SocketAddr]) -> String {
    Vec::from_iter(addrs.iter().map(SocketAddr::to_string)).join(", ")
}

fn describe_misbehaviour(kind: Misbehaviour) -> &'static str {
    match kind {
        Misbehaviour::Malformed => "sent malformed data",
        Misbehaviour::BadSignature => "sent an invalid signature",
        Misbehaviour::IllegalMask => "sent a note with an invalid ring mask",
        Misbehaviour::TooLarge => "exceeded a size limit",
        Misbehaviour::ForeignCertificate => "sent a certificate from another network",
        Misbehaviour::OutOfSequence => "sent a message out of sequence",
    }
}
