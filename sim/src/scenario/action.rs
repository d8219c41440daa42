//! The entries of a scenario's timeline.

use super::{
    CaAction, DiskAction, Line, Load, SeedEntry, Selector, attack::Act, is_default, value,
};
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// A timeline entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct At {
    /// Time of the action. With `every`, the earliest time at which it may occur.
    #[serde(with = "value::duration")]
    pub t: Duration,
    /// Mean interval between repetitions, if the entry repeats at random times.
    #[serde(default, with = "value::duration")]
    pub every: Option<Duration>,
    /// Interval between repetitions, if the entry repeats periodically.
    #[serde(default, with = "value::duration")]
    pub period: Option<Duration>,
    /// Time at which repetition stops, or `None` for the end of the run.
    #[serde(default, with = "value::duration")]
    pub until: Option<Duration>,
    /// Whether the action may have no effect. If not, an action that affects none of its members is
    /// an error, unless it repeats.
    #[serde(default, skip_serializing_if = "is_default")]
    pub optional: bool,
    /// The action to perform.
    #[serde(rename = "do")]
    pub action: ScenarioAction,
    /// Line number in the scenario file.
    #[serde(skip)]
    pub line: Line,
}

impl At {
    /// Creates an entry that occurs once.
    pub fn once(t: Duration, action: ScenarioAction) -> Self {
        Self { t, every: None, period: None, until: None, optional: false, action, line: Line(0) }
    }

    /// Returns the interval between repetitions, or its mean, if the entry repeats.
    pub fn interval(&self) -> Option<Duration> {
        self.every.or(self.period)
    }

    /// Returns `true` if it is not an error for the entry to find too few members, or none.
    pub(crate) fn is_lenient(&self) -> bool {
        self.optional || self.interval().is_some()
    }
}

/// The action performed by a timeline entry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum ScenarioAction {
    /// Crashes processes.
    Crash(Selector),
    /// Crashes processes, after which their hosts send their wills: notes, signed in advance, that
    /// report the termination (R21).
    Kill(Selector),
    /// Stops processes without leaving. Full nodes close their links first.
    Stop(Selector),
    /// Gives stopped members a new address.
    Move(Selector),
    /// Empties the disks of stopped members. They keep their identities.
    Erase(Selector),
    /// Restarts stopped members.
    Restart(Selector),
    /// Makes members leave gracefully.
    Leave(Selector),
    /// Starts new members.
    Join {
        /// Number of new members.
        count: usize,
        /// The pool from which their contacts are chosen.
        #[serde(default, skip_serializing_if = "is_default")]
        contacts: ContactPool,
        /// The contacts to use, instead of a random choice from the pool.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        through: Vec<SeedEntry>,
    },
    /// Makes members crash and restart, each at its own exponentially distributed times.
    Churn {
        /// The affected members, or `None` for all correct members that are running.
        members: Option<Selector>,
        /// Mean time to failure.
        #[serde(with = "value::duration")]
        uptime: Duration,
        /// Mean time to repair.
        #[serde(with = "value::duration")]
        downtime: Duration,
        /// Duration of the churn. The members that are down at its end restart.
        #[serde(rename = "for", default, with = "value::duration")]
        span: Option<Duration>,
    },
    /// Ends partitions and cuts.
    Heal {},
    /// Pauses processes.
    Pause {
        /// The members to pause.
        members: Selector,
        /// Duration of the pause.
        #[serde(rename = "for", with = "value::duration")]
        span: Duration,
    },
    /// Limits the CPU time of members.
    Cpu {
        /// The affected members, or `None` for all.
        members: Option<Selector>,
        /// The fraction of a core that each may use.
        share: f64,
        /// Duration of the limit.
        #[serde(rename = "for", default, with = "value::duration")]
        span: Option<Duration>,
    },
    /// Limits the uplinks of members.
    Bandwidth {
        /// The affected members, or `None` for all.
        members: Option<Selector>,
        /// The bytes per second that each can send.
        rate: u64,
        /// Duration of the limit.
        #[serde(rename = "for", default, with = "value::duration")]
        span: Option<Duration>,
    },
    /// Makes the DNS lookups of members fail.
    DnsOutage {
        /// The affected members, or `None` for all.
        members: Option<Selector>,
        /// Duration of the outage.
        #[serde(rename = "for", default, with = "value::duration")]
        span: Option<Duration>,
    },
    /// Adds latency to the selected packets, or to all packets if none are selected.
    Latency {
        /// The members whose packets are affected, in both directions.
        members: Option<Selector>,
        /// The senders, if only one direction is affected.
        from: Option<Selector>,
        /// The receivers, if only one direction is affected.
        to: Option<Selector>,
        /// Two groups, if only the packets between them are affected.
        between: Option<[Selector; 2]>,
        /// The latency to add.
        #[serde(with = "value::duration")]
        add: Duration,
        /// Duration of the added latency.
        #[serde(rename = "for", default, with = "value::duration")]
        span: Option<Duration>,
    },
    /// Skews wall clocks.
    Skew {
        /// The members whose clocks are skewed.
        members: Selector,
        /// Clock offset in milliseconds, positive if ahead.
        #[serde(rename = "by", with = "value::signed_ms")]
        by_ms: i64,
    },
    /// Drops a fraction of the selected packets, or of all packets if none are selected.
    Loss {
        /// The members whose packets are affected, in both directions.
        members: Option<Selector>,
        /// The senders, if only one direction is affected.
        from: Option<Selector>,
        /// The receivers, if only one direction is affected.
        to: Option<Selector>,
        /// Two groups, if only the packets between them are affected.
        between: Option<[Selector; 2]>,
        /// Fraction of packets lost. With `burst`, only during a burst.
        #[serde(deserialize_with = "value::fraction")]
        rate: f64,
        /// Mean duration of a burst, in the Gilbert-Elliott model.
        #[serde(default, with = "value::duration")]
        burst: Option<Duration>,
        /// Mean time from the end of a burst to the next.
        #[serde(default, with = "value::duration")]
        gap: Option<Duration>,
        /// Duration of the added loss.
        #[serde(rename = "for", default, with = "value::duration")]
        span: Option<Duration>,
    },
    /// Drops the selected packets, or all packets if none are selected.
    Cut {
        /// The members whose packets are affected, in both directions.
        members: Option<Selector>,
        /// The senders, if only one direction is affected.
        from: Option<Selector>,
        /// The receivers, if only one direction is affected.
        to: Option<Selector>,
        /// Two groups, if only the packets between them are affected.
        between: Option<[Selector; 2]>,
        /// Duration of the cut.
        #[serde(rename = "for", default, with = "value::duration")]
        span: Option<Duration>,
    },
    /// Silently drops all further packets of the members' current links. New links work.
    Sever(Selector),
    /// Partitions the network into groups.
    Partition {
        /// The groups. All remaining members form an additional group.
        groups: Vec<Selector>,
        /// Whether packets still pass from earlier groups to later groups.
        #[serde(default, skip_serializing_if = "is_default")]
        oneway: bool,
        /// Duration of the partition.
        #[serde(rename = "for", default, with = "value::duration")]
        span: Option<Duration>,
    },
    /// Issues short-lived certificates to members.
    Certificate {
        /// The members that receive a certificate.
        members: Selector,
        /// Time until the certificates expire.
        #[serde(with = "value::duration")]
        valid: Duration,
        /// Age of the certificates when the members receive them.
        #[serde(default, with = "value::duration", skip_serializing_if = "is_default")]
        age: Duration,
    },
    /// Revokes members and delivers the new revocation list to other members, as an operator would.
    Revoke {
        /// The members to revoke.
        members: Selector,
        /// The members that receive the list from the operator, or `None` for one random member.
        to: Option<Selector>,
    },
    /// Rotates the CA's root and issues certificates under the new root to the selected members.
    Rotate(Selector),
    /// Makes an on-path attacker without a key delay, replay and forge the packets of the selected
    /// members.
    Tamper(Selector),
    /// Starts a *twin* of each selected member: a second, unmodified process with the same
    /// identity. This makes the member Byzantine. Later partitions separate the member from its
    /// twin.
    Twin(Selector),
    /// Makes a [scripted](super::attack::SCRIPTED) attacker take a step.
    Attack {
        /// The attacker.
        by: usize,
        /// The recipients.
        to: Vec<usize>,
        /// What the attacker does.
        act: Act,
    },
    /// Makes members *greet* each other: they try each way of communicating once, without retrying.
    Greet(Selector),
    /// Makes members publish a new value that replaces their previous value.
    Publish {
        /// The publishing members.
        members: Selector,
        /// Size of the value in bytes.
        bytes: u64,
    },
    /// Makes members send one-way messages, as fast as back-pressure allows (R34).
    Send {
        /// The senders.
        members: Selector,
        /// The recipients. Every sender sends to every recipient.
        to: Selector,
        /// Size of each message in bytes, including an 8-byte sequence number.
        #[serde(default = "default_message_bytes", skip_serializing_if = "is_default_bytes")]
        bytes: usize,
        /// Number of messages per sender and recipient.
        #[serde(default = "default_message_count", skip_serializing_if = "is_default_count")]
        count: u32,
    },
    /// Makes clients send requests, streams or broadcasts for some time.
    Load(Load),
    /// Injects a fault into the real CA, or runs an operator's command on it.
    Ca(CaAction),
    /// Acts on the disks of members. Requires the real CA.
    Disk(DiskAction),
    /// Cuts the power of all members and the real CA for this long. Only the wall clocks advance,
    /// so the outage takes no virtual time. Afterwards, only the CA starts again by itself.
    Sleep(#[serde(with = "value::duration")] Duration),
}

fn default_message_bytes() -> usize {
    100
}

fn default_message_count() -> u32 {
    1
}

fn is_default_bytes(bytes: &usize) -> bool {
    *bytes == default_message_bytes()
}

fn is_default_count(count: &u32) -> bool {
    *count == default_message_count()
}

impl ScenarioAction {
    /// Returns the action's key in scenario files.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Crash(_) => "crash",
            Self::Kill(_) => "kill",
            Self::Stop(_) => "stop",
            Self::Move(_) => "move",
            Self::Erase(_) => "erase",
            Self::Restart(_) => "restart",
            Self::Leave(_) => "leave",
            Self::Join { .. } => "join",
            Self::Churn { .. } => "churn",
            Self::Heal {} => "heal",
            Self::Pause { .. } => "pause",
            Self::Cpu { .. } => "cpu",
            Self::Bandwidth { .. } => "bandwidth",
            Self::DnsOutage { .. } => "dns-outage",
            Self::Latency { .. } => "latency",
            Self::Skew { .. } => "skew",
            Self::Loss { .. } => "loss",
            Self::Cut { .. } => "cut",
            Self::Sever(_) => "sever",
            Self::Partition { .. } => "partition",
            Self::Certificate { .. } => "certificate",
            Self::Revoke { .. } => "revoke",
            Self::Rotate(_) => "rotate",
            Self::Tamper(_) => "tamper",
            Self::Twin(_) => "twin",
            Self::Attack { .. } => "attack",
            Self::Greet(_) => "greet",
            Self::Publish { .. } => "publish",
            Self::Send { .. } => "send",
            Self::Load(_) => "load",
            Self::Ca(_) => "ca",
            Self::Disk(_) => "disk",
            Self::Sleep(_) => "sleep",
        }
    }

    /// Returns the action's selectors, each with its key relative to the action.
    pub(crate) fn selectors(&self) -> Vec<(String, &Selector)> {
        let (members, to) = match self {
            Self::Crash(selector)
            | Self::Kill(selector)
            | Self::Stop(selector)
            | Self::Move(selector)
            | Self::Erase(selector)
            | Self::Sever(selector)
            | Self::Greet(selector)
            | Self::Restart(selector)
            | Self::Leave(selector)
            | Self::Twin(selector)
            | Self::Rotate(selector)
            | Self::Tamper(selector) => return vec![(String::new(), selector)],
            Self::Partition { groups, .. } => {
                return groups
                    .iter()
                    .enumerate()
                    .map(|(i, group)| (format!(".groups[{i}]"), group))
                    .collect();
            }
            Self::Ca(action) => {
                return Vec::from_iter(action.selector().map(|(key, it)| (key.to_owned(), it)));
            }
            Self::Disk(action) => {
                let (key, selector) = action.selector();
                return vec![(key.to_owned(), selector)];
            }
            Self::Join { .. } | Self::Attack { .. } | Self::Heal {} | Self::Sleep(_) => {
                (None, None)
            }
            Self::Latency { .. } | Self::Loss { .. } | Self::Cut { .. } => {
                return self.paths().map(PathKeys::selectors).unwrap_or_default();
            }
            Self::Churn { members, .. }
            | Self::Cpu { members, .. }
            | Self::Bandwidth { members, .. }
            | Self::DnsOutage { members, .. } => (members.as_ref(), None),
            Self::Pause { members, .. }
            | Self::Skew { members, .. }
            | Self::Certificate { members, .. }
            | Self::Publish { members, .. } => (Some(members), None),
            Self::Revoke { members, to } => (Some(members), to.as_ref()),
            Self::Send { members, to, .. } => (Some(members), Some(to)),
            Self::Load(load) => (Some(&load.members), load.to.as_ref()),
        };

        let keyed = [(".members", members), (".to", to)].into_iter();
        keyed.filter_map(|(key, selector)| Some((key.to_owned(), selector?))).collect()
    }

    /// Returns the keys that select packets, if the action has them.
    pub(crate) fn paths(&self) -> Option<PathKeys<'_>> {
        match self {
            Self::Latency { members, from, to, between, .. }
            | Self::Loss { members, from, to, between, .. }
            | Self::Cut { members, from, to, between, .. } => Some(PathKeys {
                members: members.as_ref(),
                from: from.as_ref(),
                to: to.as_ref(),
                between: between.as_ref(),
            }),
            _ => None,
        }
    }

    /// Returns the groups of members that must not overlap, and their key.
    pub(crate) fn disjoint_groups(&self) -> Option<(&'static str, &[Selector])> {
        match self {
            Self::Partition { groups, .. } => Some(("groups", groups)),
            _ => Some(("between", self.paths()?.between?)),
        }
    }

    /// Returns `false` if the action is an application's work, or a step of an attack.
    pub(crate) fn is_fault(&self) -> bool {
        !matches!(
            self,
            Self::Send { .. }
                | Self::Publish { .. }
                | Self::Greet(_)
                | Self::Load(_)
                | Self::Attack { .. }
        )
    }

    /// Returns `true` if the action only starts or stops processes.
    pub(crate) fn is_lifecycle(&self) -> bool {
        matches!(
            self,
            Self::Crash(_)
                | Self::Kill(_)
                | Self::Stop(_)
                | Self::Leave(_)
                | Self::Restart(_)
                | Self::Join { .. }
        )
    }

    /// Returns `true` if the action concerns hosts rather than processes, so that it can name a
    /// member that has yet to join.
    pub(crate) fn applies_to_hosts(&self) -> bool {
        self.paths().is_some()
            || matches!(
                self,
                Self::Partition { .. }
                    | Self::Skew { .. }
                    | Self::Tamper(_)
                    | Self::Churn { .. }
                    | Self::Load(_)
                    | Self::Cpu { .. }
                    | Self::Bandwidth { .. }
                    | Self::DnsOutage { .. }
                    | Self::Ca(CaAction::Cut(_))
                    | Self::Disk(DiskAction::Fill(_) | DiskAction::Free(_))
            )
    }

    /// Returns the number of new processes that the action starts.
    pub(crate) fn newcomers(&self) -> usize {
        match self {
            Self::Join { count, .. } | Self::Twin(Selector::Count(count)) => *count,
            Self::Twin(Selector::Ids(ids)) => ids.len(),
            _ => 0,
        }
    }

    /// Returns the action's duration, if it ends on its own.
    pub fn span(&self) -> Option<Duration> {
        match self {
            Self::Pause { span, .. } => Some(*span),
            Self::Latency { span, .. }
            | Self::Loss { span, .. }
            | Self::Cut { span, .. }
            | Self::Churn { span, .. }
            | Self::Cpu { span, .. }
            | Self::Bandwidth { span, .. }
            | Self::DnsOutage { span, .. }
            | Self::Partition { span, .. } => *span,
            Self::Certificate { valid, .. } => Some(*valid),
            _ => None,
        }
    }
}

/// The keys with which an action selects packets. Without any, it affects all packets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PathKeys<'a> {
    pub(crate) members: Option<&'a Selector>,
    pub(crate) from: Option<&'a Selector>,
    pub(crate) to: Option<&'a Selector>,
    pub(crate) between: Option<&'a [Selector; 2]>,
}

impl<'a> PathKeys<'a> {
    fn selectors(self) -> Vec<(String, &'a Selector)> {
        let keyed = [
            (".members", self.members),
            (".from", self.from),
            (".to", self.to),
            (".between[0]", self.between.map(|[first, _]| first)),
            (".between[1]", self.between.map(|[_, second]| second)),
        ];
        keyed.into_iter().filter_map(|(key, selector)| Some((key.to_owned(), selector?))).collect()
    }
}

/// The pool from which a joining member's contacts are chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ContactPool {
    /// Correct members.
    #[default]
    Correct,
    /// All members.
    All,
    /// Byzantine members, including those that join at the same time.
    Liars,
}
