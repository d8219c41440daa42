//! What happens to members, for programs.

use super::member::Member;
use data_encoding::HEXLOWER;
use ifrit_core::{
    MemberId, Misbehaviour, Notification, Wall,
    records::{Accusation, Cause},
    view::{State, View},
};
use serde::{Deserialize, Serialize};
use std::{fmt, time::Duration};

/// Something that this member has noticed. In JSON an object with the key `event`; printed, a sentence.
///
/// Each carries the whole member as it is known when the event is published, so nobody has to ask again. Its
/// [`state`](Member::state) may be newer than the event: a member that went down and came back at once is `live` in both events.
///
/// ```
/// use ifrit_node::Event;
///
/// fn log(event: &Event) {
///     match event {
///         Event::Up { member } => println!("{} serves {:?}", member.id, member.tag("role")),
///         Event::Down { member, reason } => println!("{} is down: {reason}", member.id),
///         event => println!("{event}"),
///     }
/// }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Event {
    /// This member has joined.
    Joined {
        /// Too few contacts have answered to be sure that this is the real network. The member keeps trying others.
        unconfirmed: bool,
    },
    /// A member is live.
    Up {
        /// The member.
        member: Member,
    },
    /// A live member is accused of being down. It has time to answer.
    Accused {
        /// The member.
        member: Member,
        /// The signed accusation.
        evidence: Evidence,
    },
    /// An accused member has answered: it is live.
    Rebutted {
        /// The member.
        member: Member,
    },
    /// The accusations of a live member do not count any more, although it has not answered.
    Cleared {
        /// The member.
        member: Member,
    },
    /// A member is down.
    Down {
        /// The member.
        member: Member,
        /// Why.
        #[serde(flatten)]
        reason: DownReason,
    },
    /// A member says that its links are bad. It does not count as live meanwhile.
    Degraded {
        /// The member.
        member: Member,
    },
    /// A member has left.
    Left {
        /// The member.
        member: Member,
    },
    /// A member that was down for long, or whose certificate has expired, is forgotten.
    Expired {
        /// The member.
        member: Member,
    },
    /// The CA has revoked a member. If it is this one, stop it: nobody talks to it any more.
    Revoked {
        /// The member.
        member: Member,
    },
    /// A live member has other addresses or tags.
    Updated {
        /// The member.
        member: Member,
    },
    /// A member has published other [values](crate::client::Values), or this one has.
    ValuesChanged {
        /// The member.
        member: Member,
    },
    /// The network has a new root certificate. Members renew their certificates by themselves.
    RootRotated {
        /// When certificates of the old root expire, in milliseconds since 1970.
        until_ms: u64,
    },
    /// This member is accused. It answers by itself.
    AccusedMyself {
        /// The signed accusation.
        evidence: Evidence,
    },
    /// A member has signed two different notes with one epoch: it lies, or somebody restored or copied its directory.
    Equivocation {
        /// The member.
        member: Member,
        /// The epoch.
        epoch: u64,
    },
    /// A member has signed two different sets of [values](crate::client::Values) with one number: it lies, and some members may see
    /// the other one for a moment.
    ValuesEquivocation {
        /// The member.
        member: Member,
        /// The number.
        number: u64,
    },
    /// Another process uses this member's key. Stop one of the two.
    IdentityInUse {
        /// The epoch of that process's note.
        epoch: u64,
    },
    /// A member broke the protocol.
    Misbehaviour {
        /// The member.
        member: Member,
        /// What it did.
        what: String,
    },
    /// This machine's clock is wrong, say most of the members that were asked.
    ClockWrong {
        /// How far this clock is behind theirs, in milliseconds; negative if it is ahead.
        behind_ms: i64,
    },
    /// A round trip took too long for this network's parameters.
    Slow {
        /// The member at the other end.
        member: Member,
        /// The round trip in milliseconds.
        rtt_ms: u32,
    },
    /// A member keeps signing notes, which cost every member traffic. Reported once in ten minutes.
    NoteFlood {
        /// The member; this one, if accusations force it to.
        member: Member,
        /// `Some` if the notes are rebuttals: then the member may be a victim. Empty if only that member knows its accusers.
        accusers: Option<Vec<MemberId>>,
    },
    /// The disk is too slow or full to reserve epochs.
    EpochOverrun {
        /// The first epoch that was not reserved.
        epoch: u64,
    },
    /// No seed answers. The member keeps trying.
    SeedsUnreachable,
    /// The reader was too slow, and events before the next one were dropped.
    Lagged {
        /// How many.
        missed: u64,
    },
}

/// Why a member is down. In JSON the key `evidence` or `cause`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum DownReason {
    /// It did not answer this signed accusation.
    Evidence(Evidence),
    /// Its process has ended, says its host (see [`will`](crate::store)).
    Cause(Cause),
}

impl fmt::Display for DownReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Evidence(evidence) => write!(f, "accused by {}", evidence.accuser.short()),
            Self::Cause(cause) => cause.fmt(f),
        }
    }
}

/// A signed accusation, which anybody with the accuser's certificate can check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// The accused member.
    pub accused: MemberId,
    /// The member that accuses it.
    pub accuser: MemberId,
    /// The ring on which it does.
    pub ring: u8,
    /// The accused member's epoch. A newer one answers the accusation.
    pub epoch: u64,
    /// The signed record (see [`ifrit_core::records`]), in hex.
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
    /// The event for a notification of the core. `view` tells the rest about its member. `None` if programs have no use for it.
    pub fn new(notification: &Notification, view: &View<'_>) -> Option<Self> {
        Self::past(notification, view, None)
    }

    /// The same for an earlier notification, when its member had this epoch.
    pub(crate) fn past(notification: &Notification, view: &View<'_>, epoch: Option<u64>) -> Option<Self> {
        let member = |id: &MemberId, state| {
            let member = Member::in_view(*id, view, state);
            Member { epoch: epoch.unwrap_or(member.epoch), ..member }
        };
        let accused =
            |accusation: &Accusation, state| (member(&accusation.accused, state), accusation.into());
        Some(match notification {
            Notification::Joined { unconfirmed } => Self::Joined { unconfirmed: *unconfirmed },
            Notification::Up { member: id, .. } => Self::Up { member: member(id, State::Live) },
            Notification::Accused { accusation } => {
                let (member, evidence) = accused(accusation, State::Accused);
                Self::Accused { member, evidence }
            }
            Notification::Rebutted { member: id, .. } => Self::Rebutted { member: member(id, State::Live) },
            Notification::Cleared { member: id } => Self::Cleared { member: member(id, State::Live) },
            Notification::Down { accusation } => {
                let (member, evidence) = accused(accusation, State::Down);
                Self::Down { member, reason: DownReason::Evidence(evidence) }
            }
            Notification::Died { member: id, cause } => {
                Self::Down { member: member(id, State::Down), reason: DownReason::Cause(*cause) }
            }
            Notification::Degraded { member: id } => Self::Degraded { member: member(id, State::Degraded) },
            Notification::Left { member: id } => Self::Left { member: member(id, State::Left) },
            Notification::Expired { member: id } => Self::Expired { member: member(id, State::Expired) },
            Notification::Revoked { member: id } => Self::Revoked { member: member(id, State::Revoked) },
            Notification::Updated { member: id, .. } => Self::Updated { member: member(id, State::Live) },
            Notification::ValuesChanged { member: id } => {
                Self::ValuesChanged { member: member(id, State::Expired) }
            }
            Notification::RootRotated { until: Wall(until_ms) } => Self::RootRotated { until_ms: *until_ms },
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
            _ => return None,
        })
    }

    /// The member that this is about; `None` if it is this one, or the network.
    pub fn member(&self) -> Option<&Member> {
        match self {
            Self::Up { member }
            | Self::Accused { member, .. }
            | Self::Rebutted { member }
            | Self::Cleared { member }
            | Self::Down { member, .. }
            | Self::Degraded { member }
            | Self::Left { member }
            | Self::Expired { member }
            | Self::Revoked { member }
            | Self::Updated { member }
            | Self::ValuesChanged { member }
            | Self::Equivocation { member, .. }
            | Self::NoteFlood { member, .. }
            | Self::ValuesEquivocation { member, .. }
            | Self::Misbehaviour { member, .. }
            | Self::Slow { member, .. } => Some(member),
            Self::Joined { .. }
            | Self::RootRotated { .. }
            | Self::AccusedMyself { .. }
            | Self::IdentityInUse { .. }
            | Self::ClockWrong { .. }
            | Self::EpochOverrun { .. }
            | Self::SeedsUnreachable
            | Self::Lagged { .. } => None,
        }
    }

    /// The signed accusation, if there is one.
    pub fn evidence(&self) -> Option<&Evidence> {
        match self {
            Self::Accused { evidence, .. }
            | Self::Down { reason: DownReason::Evidence(evidence), .. }
            | Self::AccusedMyself { evidence } => Some(evidence),
            _ => None,
        }
    }

    /// The kind of event in one word, as in JSON.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Joined { .. } => "joined",
            Self::Up { .. } => "up",
            Self::Accused { .. } => "accused",
            Self::Rebutted { .. } => "rebutted",
            Self::Cleared { .. } => "cleared",
            Self::Down { .. } => "down",
            Self::Degraded { .. } => "degraded",
            Self::Left { .. } => "left",
            Self::Expired { .. } => "expired",
            Self::Revoked { .. } => "revoked",
            Self::Updated { .. } => "updated",
            Self::ValuesChanged { .. } => "values-changed",
            Self::RootRotated { .. } => "root-rotated",
            Self::AccusedMyself { .. } => "accused-myself",
            Self::Equivocation { .. } => "equivocation",
            Self::ValuesEquivocation { .. } => "values-equivocation",
            Self::IdentityInUse { .. } => "identity-in-use",
            Self::Misbehaviour { .. } => "misbehaviour",
            Self::ClockWrong { .. } => "clock-wrong",
            Self::Slow { .. } => "slow",
            Self::NoteFlood { .. } => "note-flood",
            Self::EpochOverrun { .. } => "epoch-overrun",
            Self::SeedsUnreachable => "seeds-unreachable",
            Self::Lagged { .. } => "lagged",
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |member: &Member| match &member.name {
            Some(name) => format!("{name} ({})", member.id.short()),
            None => member.id.short().to_string(),
        };
        match self {
            Self::Joined { unconfirmed: false } => f.write_str("this member has joined"),
            Self::Joined { unconfirmed: true } => {
                f.write_str("this member has joined, but too few contacts have answered to confirm it")
            }
            Self::Up { member } => write!(f, "{} is up", name(member)),
            Self::Accused { member, evidence } => {
                write!(f, "{} is accused by {}", name(member), evidence.accuser.short())
            }
            Self::Rebutted { member } => write!(f, "{} has answered: it is live", name(member)),
            Self::Cleared { member } => write!(f, "{} is no longer accused", name(member)),
            Self::Down { member, reason } => write!(f, "{} is down, {reason}", name(member)),
            Self::Degraded { member } => write!(f, "{} says that its links are bad", name(member)),
            Self::Left { member } => write!(f, "{} has left", name(member)),
            Self::Expired { member } => write!(f, "{} has expired", name(member)),
            Self::Revoked { member } => write!(f, "the CA has revoked {}", name(member)),
            Self::Updated { member } => write!(f, "{} has other addresses or tags", name(member)),
            Self::ValuesChanged { member } => write!(f, "{} has published other values", name(member)),
            Self::RootRotated { .. } => f.write_str("the network has a new root certificate"),
            Self::AccusedMyself { evidence } => {
                write!(f, "{} accuses this member, which answers", evidence.accuser.short())
            }
            Self::Equivocation { member, epoch } => {
                write!(f, "{} has signed two different notes with epoch {epoch}", name(member))
            }
            Self::ValuesEquivocation { member, number } => {
                write!(f, "{} has signed two different sets of values with number {number}", name(member))
            }
            Self::IdentityInUse { .. } => {
                f.write_str("another process uses this member's key: stop one of the two")
            }
            Self::Misbehaviour { member, what } => write!(f, "{} {what}", name(member)),
            Self::ClockWrong { behind_ms } => write!(
                f,
                "this machine's clock is {:?} {}, say most of the members that were asked: set it (NTP)",
                Duration::from_millis(behind_ms.unsigned_abs()),
                if *behind_ms > 0 { "behind" } else { "ahead" }
            ),
            Self::Slow { member, rtt_ms } => {
                write!(
                    f,
                    "a round trip to {} took {rtt_ms} ms, too long for this network's parameters: ",
                    name(member)
                )?;
                f.write_str(
                    "if neither machine is overloaded, create the network with `--preset wan`, or give it more patience",
                )
            }
            Self::NoteFlood { member, accusers: None } => write!(
                f,
                "{} keeps signing notes, which cost every member traffic: unless its program changes its tags that often, \
                 run `ifrit ca revoke {}`",
                name(member),
                member.id
            ),
            Self::NoteFlood { member, accusers: Some(accusers) } => {
                let accusers: Vec<_> = accusers.iter().map(MemberId::to_string).collect();
                write!(f, "{} keeps rebutting accusations", name(member))?;
                match &accusers[..] {
                    // The flag is the signer's own claim, but accusers may also tell nobody except their victim.
                    [] => write!(
                        f,
                        " that this member has not seen: only if its own log names no accusers, run `ifrit ca revoke {}`",
                        member.id
                    ),
                    _ => write!(
                        f,
                        " by {}: check the links between them, and the accusers",
                        accusers.join(", ")
                    ),
                }
            }
            Self::EpochOverrun { .. } => f.write_str("the disk is too slow or full"),
            Self::SeedsUnreachable => f.write_str("no seed answers; this member keeps trying"),
            Self::Lagged { missed } => write!(f, "{missed} events were missed: the reader was too slow"),
        }
    }
}

fn misbehaviour(kind: Misbehaviour) -> &'static str {
    match kind {
        Misbehaviour::Malformed => "sent malformed data",
        Misbehaviour::BadSignature => "sent an invalid signature",
        Misbehaviour::IllegalMask => "sent a note with an invalid ring mask",
        Misbehaviour::TooLarge => "sent more than is allowed",
        Misbehaviour::ForeignCertificate => "sent a certificate of another network",
        _ => "broke the protocol",
    }
}
