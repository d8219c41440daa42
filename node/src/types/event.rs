//! Membership events for applications.

use super::member::Member;
use data_encoding::HEXLOWER;
use ifrit_core::{
    MemberId, Misbehaviour, Notification, Wall,
    records::{Accusation, Cause},
    view::{State, View},
};
use serde::{Deserialize, Serialize};
use std::{fmt, time::Duration};
use strum::{IntoStaticStr, VariantNames};

/// An event observed by the local member. Serialises as a JSON object tagged with the key `event`,
/// and displays as a sentence.
///
/// Events carry a full snapshot of the member, taken when the event is published, so no further
/// lookup is needed. The snapshot's [`state`](Member::state) may be newer than the event: a member
/// that went down and immediately came back is `live` in both events.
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
    /// A live member does not answer this member's probes directly, but through a relay, or not at all
    /// during an upgrade from version 0.2.0. Requests to it may fail.
    Unreachable {
        /// The member.
        member: Member,
    },
    /// A live member's latest values have not arrived within the detection bound. Its instances count as
    /// [unknown](crate::Health::Unknown) until they do.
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
    /// A live member, possibly the local one, has changed its addresses or tags.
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
    /// The CA has changed the network's patience, preset or audits.
    TimingChanged {
        /// The new patience in milliseconds.
        patience_ms: u32,
        /// Whether members now audit each other (R35).
        audits: bool,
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
    },
    /// A member is signing notes at a high rate, which causes traffic for every member. Reported at
    /// most once every ten minutes.
    NoteFlood {
        /// The member. This can be the local member, if accusations force it to sign rebuttals.
        member: Member,
        /// The accusers, if the notes are rebuttals, in which case the member may be a victim.
        /// Empty if the accusations were sent only to that member.
        accusers: Option<Vec<MemberId>>,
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
            Self::Evidence(evidence) => write!(f, "accused by {}", evidence.accuser.short()),
            Self::Unanswered { .. } => f.write_str("no answer, directly or through any relay"),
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
    /// The ring on which the accusation was made.
    pub ring: u8,
    /// The accused member's epoch. A note with a newer epoch rebuts the accusation.
    pub epoch: u64,
    /// The hex-encoded signed record (see [`ifrit_core::records`]).
    pub signed: String,
}

impl From<&Accusation> for Evidence {
    fn from(accusation: &Accusation) -> Self {
        Self {
            accused: accusation.accused,
            accuser: accusation.accuser,
            ring: accusation.ring,
            epoch: accusation.epoch,
            signed: HEXLOWER.encode(accusation.signed().bytes()),
        }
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

    /// Like [`Event::new`], but for a past notification. `epoch` is the member's epoch at that
    /// time.
    pub fn at_epoch(
        notification: &Notification,
        view: &View<'_>,
        epoch: Option<u64>,
    ) -> Option<Self> {
        let member = |id: &MemberId, state| {
            let member = Member::in_view(*id, view, state);
            Member { epoch: epoch.unwrap_or(member.epoch), ..member }
        };
        let accused = |accusation: &Accusation, state| {
            (member(&accusation.accused, state), accusation.into())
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
                Self::TimingChanged { patience_ms: params.patience_ms, audits: params.audits }
            }
            Notification::AccusedMyself { accusation } => {
                Self::AccusedMyself { evidence: (&**accusation).into() }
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
                what: misbehaviour(*kind).to_owned(),
            },
            Notification::ClockWrong { ahead_ms } => Self::ClockWrong { behind_ms: *ahead_ms },
            Notification::Slow { peer, rtt_ms } => {
                Self::Slow { member: member(peer, State::Expired), rtt_ms: *rtt_ms }
            }
            Notification::NoteFlood { member: id, accusers } => Self::NoteFlood {
                member: member(id, State::Expired),
                accusers: accusers.as_deref().map(<[_]>::to_vec),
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
            | Self::Slow { member, .. } => Some(member),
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
            | Self::Lagged { .. } => None,
        }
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
                write!(f, "{} is accused by {}", name(member), evidence.accuser.short())
            }
            Self::Rebutted { member } => {
                write!(f, "{} has rebutted the accusation and is live", name(member))
            }
            Self::Cleared { member } => write!(f, "{} is no longer accused", name(member)),
            Self::Down { member, reason } => write!(f, "{} is down, {reason}", name(member)),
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
            Self::ValuesMissing { member } => {
                write!(f, "the values of {} have not arrived, so its instances get no traffic", name(member))
            }
            Self::Left { member } => write!(f, "{} has left", name(member)),
            Self::Expired { member } => write!(f, "{} has expired", name(member)),
            Self::Revoked { member } => write!(f, "the CA has revoked {}", name(member)),
            Self::Updated { member } => {
                write!(f, "{} has changed its addresses or tags", name(member))
            }
            Self::ValuesChanged { member } => {
                write!(f, "{} has published new values", name(member))
            }
            Self::TimingChanged { patience_ms, audits } => write!(
                f,
                "the network has a new root certificate with the same key; its patience is {patience_ms} ms, and audits are {}",
                if *audits { "on" } else { "off" }
            ),
            Self::RootRotated { .. } => f.write_str("the network has a new root certificate"),
            Self::AccusedMyself { evidence } => {
                write!(
                    f,
                    "{} has accused this member; sending a rebuttal",
                    evidence.accuser.short()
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
                "this machine's clock is {:?} {} according to most of the peers queried: synchronise it (NTP)",
                Duration::from_millis(behind_ms.unsigned_abs()),
                if *behind_ms > 0 { "behind" } else { "ahead" }
            ),
            Self::Slow { member, rtt_ms } => {
                write!(
                    f,
                    "the estimated round-trip time to {} is {rtt_ms} ms, too long for this network's parameters: ",
                    name(member)
                )?;
                f.write_str(
                    "if neither machine is overloaded or was recently paused, create the network with `--preset wan`, or increase its patience",
                )
            }
            Self::NoteFlood { member, accusers: None } => write!(
                f,
                "{} keeps signing notes, causing traffic for every member: if its application changes a tag more than \
                 once in 10 s, make that a value instead; otherwise run `ifrit ca revoke {}`",
                name(member),
                member.id
            ),
            Self::NoteFlood { member, accusers: Some(accusers) } => {
                let accusers: Vec<_> = accusers.iter().map(MemberId::to_string).collect();
                write!(f, "{} keeps rebutting accusations", name(member))?;
                match &accusers[..] {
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
                        accusers.join(", ")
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
            Self::SeedsUnreachable => f.write_str("no seed is reachable; retrying"),
            Self::Lagged { missed } => {
                write!(f, "dropped {missed} events because the subscriber was too slow")
            }
        }
    }
}

fn misbehaviour(kind: Misbehaviour) -> &'static str {
    match kind {
        Misbehaviour::Malformed => "sent malformed data",
        Misbehaviour::BadSignature => "sent an invalid signature",
        Misbehaviour::IllegalMask => "sent a note with an invalid ring mask",
        Misbehaviour::TooLarge => "exceeded a size limit",
        Misbehaviour::ForeignCertificate => "sent a certificate from another network",
        Misbehaviour::OutOfSequence => "sent a message out of sequence",
    }
}
