//! What the outside client has seen. Times are measured from the creation of the deployment.

use crate::member::Response;
use ifrit::{Event, Member, MemberId, Snapshot};
use ifrit_core::view::State;
use std::{collections::BTreeMap, ops::Range, time::Duration};

#[derive(Default)]
pub(crate) struct History {
    /// In the order of their start.
    pub(crate) calls: Vec<Call>,
    /// Each event, with its time and the member that reported it.
    pub(crate) events: Vec<(Duration, usize, Event)>,
    /// Each member's own traffic in each second: the time of the report, and the bytes.
    pub(crate) sent: Vec<(Duration, u64)>,
    /// Each delivered broadcast: the time, the recipient and the author.
    pub(crate) broadcasts: Vec<(Duration, usize, MemberId)>,
    pub(crate) phases: Vec<Phase>,
    pub(crate) ids: BTreeMap<usize, MemberId>,
    /// The longest time that this cluster may take to report an unreachable member down.
    pub(crate) detection_bound: Duration,
    /// Each step of the day that did not go as the documents say.
    pub(crate) failed_steps: Vec<String>,
}

impl History {
    /// Returns the member that owns `key` while all members but the `absent` one are serving.
    pub(crate) fn owner(&self, key: usize, absent: Option<usize>) -> usize {
        let serving = self.ids.iter().filter(|(member, _)| Some(**member) != absent);
        let members = serving.map(|(_, id)| Member::placeholder(*id, State::Live));
        let snapshot =
            Snapshot::new(Member::placeholder(MemberId([0; _]), State::Expired), members);

        let owner = snapshot.owner(key.to_string()).expect("members are serving");
        self.member(owner.id)
    }

    pub(crate) fn member(&self, id: MemberId) -> usize {
        *self.ids.iter().find(|(_, known)| **known == id).expect("the member has started").0
    }

    pub(crate) fn calls_started_in(&self, period: &Range<Duration>) -> &[Call] {
        let first = self.calls.partition_point(|call| call.period.start < period.start);
        let end = self.calls.partition_point(|call| call.period.start < period.end);
        &self.calls[first..end]
    }

    pub(crate) fn events_in(&self, period: Range<Duration>) -> impl Iterator<Item = &Event> {
        self.events.iter().filter(move |(at, ..)| period.contains(at)).map(|(.., event)| event)
    }
}

#[derive(Debug)]
pub(crate) struct Call {
    /// A key is the number of the call that writes it, so each key is written once.
    pub(crate) key: usize,
    pub(crate) is_write: bool,
    /// The member to which the client sent the call.
    pub(crate) gateway: usize,
    pub(crate) period: Range<Duration>,
    pub(crate) outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Pending,
    Succeeded,
    /// A read of an acknowledged write found nothing.
    Missed,
    Shed,
    Failed(String),
    /// A response that the cache must never give, such as another key's value.
    Corrupt,
}

impl Outcome {
    pub(crate) fn new(response: Response, expected: &str) -> Self {
        match response {
            Response::Ok(reply) if reply.split(' ').next() == Some(expected) => Self::Succeeded,
            Response::Ok(_) => Self::Corrupt,
            Response::NotFound => Self::Missed,
            Response::Busy => Self::Shed,
            Response::Failed(error) => Self::Failed(error),
        }
    }
}

/// The period in which an operation or a fault was in progress.
pub(crate) struct Phase {
    pub(crate) kind: Kind,
    pub(crate) period: Range<Duration>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    ScaleOut,
    RollingRestart,
    LossyHost(usize),
    /// A member's handlers wait for a lock.
    Stall(usize),
    Overload,
    /// The edge site's uplink fails briefly.
    UplinkOutage,
    Liar,
    CaOutage,
    /// The client reads every acknowledged write.
    ReadBack,
    Crash(usize),
    Partition,
    /// All members of the edge site crash, and later start at once.
    PowerCut,
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ScaleOut => "scale-out",
            Self::RollingRestart => "rolling restart",
            Self::LossyHost(_) => "lossy host",
            Self::Stall(_) => "stall",
            Self::Overload => "overload",
            Self::UplinkOutage => "uplink outage",
            Self::Liar => "liar",
            Self::CaOutage => "CA outage",
            Self::ReadBack => "read-back",
            Self::Crash(_) => "crash",
            Self::Partition => "partition",
            Self::PowerCut => "power cut",
        }
    }
}

/// Returns the latencies of the successful calls, in ascending order.
pub(crate) fn latencies<'a>(calls: impl IntoIterator<Item = &'a Call>) -> Vec<Duration> {
    let successful = calls.into_iter().filter(|call| call.outcome == Outcome::Succeeded);
    let mut latencies = Vec::from_iter(successful.map(|call| call.period.end - call.period.start));
    latencies.sort();
    latencies
}

pub(crate) fn percentile(sorted: &[Duration], percent: usize) -> Option<Duration> {
    sorted.get(sorted.len() * percent / 100).copied()
}
