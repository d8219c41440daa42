//! Membership events for applications.

use super::{
    evidence::Evidence,
    member::Member,
    notice::{Notice, describe_misbehaviour},
    problem::{Problem, ProblemKind},
};
use ifrit_core::{
    MemberId, Notification,
    records::{Accusation, Cause},
    view::{State, View},
};
use serde::{Deserialize, Serialize};
use std::fmt;
use strum::{IntoStaticStr, VariantNames};

/// A change of membership, a [`Problem`] or a [`Notice`], as observed by the local member.
/// Serialises as a JSON object tagged with the key `event`, and displays as a sentence.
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
///         Event::Problem(problem) => eprintln!("warning: {problem}"),
///         event => println!("{event}"),
///     }
/// }
/// ```
#[derive(
    Clone,
    Debug,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    IntoStaticStr,
    VariantNames,
    strum::EnumDiscriminants,
)]
#[strum_discriminants(
    name(EventKind),
    doc = "An [`Event`] without its details.",
    derive(strum::EnumString),
    strum(serialize_all = "kebab-case"),
    cfg_attr(all(), non_exhaustive)
)]
#[strum(serialize_all = "kebab-case")]
#[serde(tag = "event", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Event {
    /// The local member has joined the cluster.
    Joined {
        /// Whether too few contacts have responded to confirm that this is the real cluster. The
        /// member keeps trying other contacts.
        unconfirmed: bool,
    },
    /// A member has become live.
    Up {
        /// The member.
        member: Member,
    },
    /// A live member has been accused: one of its monitors has signed a statement that the member
    /// does not respond. The member stays live if it answers a probe or rebuts the accusation.
    Accused {
        /// The member.
        member: Member,
        /// The signed accusation.
        evidence: Evidence,
    },
    /// An accused member has rebutted the accusation by signing a new note, and is live.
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
    /// A member has left.
    Left {
        /// The member.
        member: Member,
    },
    /// A member was removed because it has been down for a long time or its certificate has
    /// expired. If this concerns the local member, that member is not
    /// [ready](ifrit_core::view::Readiness) until its certificate has been renewed and
    /// [`Event::Joined`] follows.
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
    /// A [problem](Event::Problem) has ended.
    Resolved {
        /// The problem.
        problem: ProblemKind,
        /// The member that the problem concerned, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        member: Option<Member>,
    },
    /// The subscriber was too slow, and events were dropped at this point in the stream.
    Lagged {
        /// Number of dropped events.
        missed: u64,
    },
    /// A lasting fault has begun.
    #[serde(untagged)]
    Problem(Problem),
    /// Something else has happened that an operator may want to know.
    #[serde(untagged)]
    Notice(Notice),
}

/// The reason a member is down. Serialised in JSON under the key `evidence`, `unanswered` or
/// `cause`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum DownReason {
    /// The member did not answer the probes that followed this signed accusation.
    Evidence(Evidence),
    /// The member failed an audit: it answered no probes, either directly or through any relay. An
    /// audit is a check that the local member makes itself, for example periodically or after
    /// another member's alarm. No accusation was involved, so there is no evidence that others
    /// could verify.
    Unanswered {
        /// The epoch of the member's note.
        epoch: u64,
    },
    /// The member's host reported that its process exited, by sending the member's will (see
    /// `publish_will` in `ifrit-driver`).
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

impl Event {
    /// Returns all values that [`Event::kind`] can return.
    pub fn kinds() -> impl Iterator<Item = &'static str> {
        let own = Self::VARIANTS.iter().filter(|kind| !matches!(**kind, "problem" | "notice"));
        let problems = ProblemKind::ALL.iter().map(|kind| kind.as_str());
        own.chain(Notice::VARIANTS).copied().chain(problems)
    }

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
                Self::Notice(Notice::Flapping { member: member(id, State::Down) })
            }
            Notification::Unreachable { member: id } => {
                Self::Problem(Problem::Unreachable { member: member(id, State::Live) })
            }
            Notification::ValuesMissing { member: id } => {
                Self::Problem(Problem::ValuesMissing { member: member(id, State::Live) })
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
            Notification::RootRotated { until } => {
                Self::Notice(Notice::RootRotated { until_ms: until.as_unix_millis() })
            }
            Notification::TimingChanged => {
                let params = &view.root().params;
                Self::Notice(Notice::TimingChanged {
                    patience_ms: params.patience_ms,
                    values_rate: params.values_rate,
                })
            }
            Notification::AccusedMyself { accusation } => {
                Self::Notice(Notice::AccusedMyself { evidence: Evidence::new(accusation, view) })
            }
            Notification::Equivocation { member: id, epoch } => {
                Self::Notice(Notice::Equivocation {
                    member: member(id, State::Expired),
                    epoch: *epoch,
                })
            }
            Notification::ValuesEquivocation { member: id, number } => {
                Self::Notice(Notice::ValuesEquivocation {
                    member: member(id, State::Expired),
                    number: *number,
                })
            }
            Notification::IdentityInUse { epoch } => {
                Self::Notice(Notice::IdentityInUse { epoch: *epoch })
            }
            Notification::Misbehaviour { peer, kind } => Self::Notice(Notice::Misbehaviour {
                member: member(peer, State::Expired),
                what: describe_misbehaviour(*kind).to_owned(),
            }),
            // The core reports how far the peers' clocks are ahead of the local one.
            Notification::ClockWrong { ahead_ms } => {
                Self::Problem(Problem::ClockWrong { behind_ms: *ahead_ms })
            }
            Notification::Slow { peer, rtt_ms, is_distant } => Self::Notice(Notice::Slow {
                member: member(peer, State::Expired),
                rtt_ms: *rtt_ms,
                is_distant: *is_distant,
            }),
            Notification::NoteFlood { member: id, accusers } => Self::Notice(Notice::NoteFlood {
                member: member(id, State::Expired),
                accusers: accusers.as_deref().map(<[_]>::to_vec),
                accuser_names: accusers
                    .iter()
                    .flatten()
                    .map(|id| member(id, State::Expired).display_name())
                    .collect(),
            }),
            Notification::EpochOverrun { epoch } => {
                Self::Notice(Notice::EpochOverrun { epoch: *epoch })
            }
            Notification::SeedsUnreachable => {
                Self::Problem(Problem::SeedsUnreachable { seeds: Vec::new() })
            }
            Notification::Restarted { member: id } => {
                Self::Restarted { member: member(id, State::Live) }
            }
            Notification::Stalled { late_ms } => {
                Self::Notice(Notice::Stalled { late_ms: *late_ms })
            }
            Notification::Congested { delay_ms } => {
                Self::Problem(Problem::Congested { delay_ms: *delay_ms })
            }
            Notification::Overloaded { slowdown } => {
                Self::Problem(Problem::Overloaded { slowdown: *slowdown })
            }
            _ => return None,
        })
    }

    /// Returns the member that the event is about, or `None` if it concerns the local member or the
    /// cluster as a whole.
    pub fn member(&self) -> Option<&Member> {
        match self {
            Self::Up { member }
            | Self::Accused { member, .. }
            | Self::Rebutted { member }
            | Self::Cleared { member }
            | Self::Down { member, .. }
            | Self::Left { member }
            | Self::Expired { member }
            | Self::Revoked { member }
            | Self::Updated { member }
            | Self::Restarted { member }
            | Self::ValuesChanged { member } => Some(member),
            Self::Resolved { member, .. } => member.as_ref(),
            Self::Problem(problem) => problem.member(),
            Self::Notice(notice) => notice.member(),
            Self::Joined { .. } | Self::Lagged { .. } => None,
        }
    }

    /// Returns the signed accusation, if any.
    pub fn evidence(&self) -> Option<&Evidence> {
        match self {
            Self::Accused { evidence, .. }
            | Self::Down { reason: DownReason::Evidence(evidence), .. }
            | Self::Notice(Notice::AccusedMyself { evidence }) => Some(evidence),
            _ => None,
        }
    }

    /// Returns the name of the event's kind, as used in JSON. Each problem and each notice is a
    /// kind.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Problem(problem) => problem.kind().as_str(),
            Self::Notice(notice) => notice.into(),
            event => event.into(),
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = Member::full_name;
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
            Self::Left { member } => write!(f, "{} has left", name(member)),
            Self::Expired { member } => write!(f, "{} has expired", name(member)),
            Self::Revoked { member } => write!(f, "the CA has revoked {}", name(member)),
            Self::Updated { member } if member.is_draining => {
                write!(f, "{} is draining", name(member))
            }
            Self::Updated { member } => {
                write!(
                    f,
                    "{} has changed its addresses or tags, or has stopped draining",
                    name(member)
                )
            }
            Self::ValuesChanged { member } => {
                write!(f, "{} has published new values", name(member))
            }
            Self::Restarted { member } => write!(f, "{} has restarted", name(member)),
            Self::Resolved { problem, member: None } => f.write_str(problem.resolution()),
            Self::Resolved { problem, member: Some(member) } => {
                write!(f, "{} {}", name(member), problem.resolution())
            }
            Self::Lagged { missed } => {
                write!(f, "dropped {missed} events because the subscriber was too slow")
            }
            Self::Problem(problem) => problem.fmt(f),
            Self::Notice(notice) => notice.fmt(f),
        }
    }
}

impl From<Problem> for Event {
    fn from(problem: Problem) -> Self {
        Self::Problem(problem)
    }
}

impl From<Notice> for Event {
    fn from(notice: Notice) -> Self {
        Self::Notice(notice)
    }
}
