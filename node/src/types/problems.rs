//! The faults that a member has diagnosed, from their start to their end.
//!
//! ```text
//!  the core's notifications ─┐
//!  the CA schedule, drivers ─┼─► Problems ─► an event at the start, and Event::Resolved at the end
//!  a review of the view ─────┘       └─────► the list of open problems, for tools and metrics
//! ```

use super::{
    event::Event,
    member::Member,
    problem::{Problem, ProblemKind},
};
use ifrit_core::{
    LinkError, MemberId, Mono,
    view::{Reachability, RecentPings, State, View},
};
use std::{collections::BTreeMap, time::Duration};

/// The share of missed pings up to which a loss has ended.
const CLEAR_PERCENT: u32 = 10;
/// Failed dials that show that connections are blocked. A single one may have raced with a restart.
const BLOCKED_DIALS: u32 = 2;
/// Time for which a peer's refusal of a newcomer counts, before the slowdown. It exceeds the
/// longest backoff between dials to a contact.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(25);

/// A problem that has not ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OpenProblem {
    /// The problem, as it was last reported.
    pub problem: Problem,
    /// Time at which it was first reported.
    pub since: Mono,
}

/// One peer's recent refusals of the local member as a duplicate.
#[derive(Clone, Copy, Debug, Default)]
struct Refusals {
    count: u32,
    latest: Mono,
}

/// The open problems of one member. There is at most one of each kind per known member.
///
/// A [`Node`](crate::Node) maintains [its own](crate::Node::problems). An event loop around the
/// bare core can pass each [`Event::Problem`] to [`Problems::record`], and call
/// [`Problems::review`] about once a second.
#[derive(Clone, Debug, Default)]
pub struct Problems {
    open: BTreeMap<(ProblemKind, Option<MemberId>), OpenProblem>,
    /// The peers that refuse this member while it is joining. The view has no record of these
    /// dials, because a newcomer dials its contacts by address.
    refusals: BTreeMap<MemberId, Refusals>,
}

impl Problems {
    /// Returns the open problems. Problems of the local machine come first, since they may cause
    /// the other problems.
    pub fn iter(&self) -> impl Iterator<Item = &OpenProblem> {
        let is_local = |open: &&OpenProblem| {
            open.problem.member().is_none()
                || matches!(open.problem, Problem::Lossy { is_local: true, .. })
        };
        let local = self.open.values().filter(is_local);
        local.chain(self.open.values().filter(move |open| !is_local(open)))
    }

    /// Returns `true` if a problem that concerns no member is open.
    pub(crate) fn is_open(&self, kind: ProblemKind) -> bool {
        self.open.contains_key(&(kind, None))
    }

    /// Records a problem, or its latest details. Returns `true` if the problem is new.
    pub fn record(&mut self, problem: &Problem, now: Mono) -> bool {
        let key = (problem.kind(), problem.member().map(|member| member.id));

        let since = self.open.get(&key).map_or(now, |open| open.since);
        self.open.insert(key, OpenProblem { problem: problem.clone(), since }).is_none()
    }

    /// Ends a problem that concerns no member. Returns the event that says so, if the problem was
    /// open.
    pub fn resolve(&mut self, problem: ProblemKind) -> Option<Event> {
        self.open.remove(&(problem, None))?;
        Some(Event::Resolved { problem, member: None })
    }

    /// Records a peer's claim that it already has a link to this newcomer.
    pub(crate) fn on_refused_as_duplicate(&mut self, peer: MemberId, now: Mono) {
        let refusals = self.refusals.entry(peer).or_default();
        refusals.count = refusals.count.saturating_add(1);
        refusals.latest = now;
    }

    /// Returns the peer that has most recently made that claim.
    pub(crate) fn refused_as_duplicate_by(&self) -> Option<MemberId> {
        self.refusals.iter().max_by_key(|(_, refusals)| refusals.latest).map(|(peer, _)| *peer)
    }

    /// Finds the problems that the view shows to have begun or ended, and returns their events.
    /// Takes time in proportion to the monitored members and the open problems.
    pub fn review(&mut self, view: &View<'_>, now: Mono) -> Vec<Event> {
        let lifetime = REFUSAL_LIFETIME * view.params().slowdown;
        self.refusals.retain(|_, refusals| !view.joined() && now.since(refusals.latest) < lifetime);

        let duplicate = self.find_duplicate(view);
        let is_duplicate = duplicate.is_some();
        let mut events = Vec::new();

        self.open.retain(|(problem, id), open| {
            // A problem with another member ends without an event once that member is not live.
            let is_gone = |id| id != view.me() && !view.state_of(&id).is_some_and(State::is_live);
            if id.is_some_and(is_gone) {
                return false;
            }

            let has_ended = has_ended(open, id.unwrap_or_else(|| view.me()), view, is_duplicate);
            if has_ended {
                let member = id.map(|id| Member::in_view(id, view, State::Live));
                events.push(Event::Resolved { problem: *problem, member });
            }
            !has_ended
        });

        let blocked = duplicate.into_iter().chain(find_blocked(view, is_duplicate));
        let drained = view.is_lossy().then_some(Problem::SelfDrained);
        let delayed = view.has_delayed_values().then_some(Problem::ValuesDelayed);
        let found = self.find_lossy(view).into_iter().chain(drained).chain(delayed).chain(blocked);
        for problem in found {
            let is_new = self.record(&problem, now);
            if is_new {
                events.push(problem.into());
            }
        }
        events
    }

    /// Returns the problem if two peers refuse this member as a duplicate. One is enough if at most
    /// one peer is live.
    fn find_duplicate(&self, view: &View<'_>) -> Option<Problem> {
        let peers = if view.joined() {
            view.blocked().filter(|id| claims_duplicate(&view.reachability(id))).count()
        } else if view.links().next().is_none() {
            self.refusals.values().filter(|refusals| refusals.count >= BLOCKED_DIALS).count()
        } else {
            // Another peer has accepted this newcomer.
            0
        };

        let quorum = if view.live() > 2 { 2 } else { 1 };
        (peers >= quorum).then_some(Problem::DuplicateIdentity { peers: peers as u32 })
    }

    /// Returns the monitored members that miss many pings, or the local member if most of them do.
    fn find_lossy(&self, view: &View<'_>) -> Vec<Problem> {
        let pings = pings_of_live_members(view);
        let lossy = pings.iter().filter(|(_, pings)| pings.is_lossy());
        let problem = |id: MemberId, pings: &RecentPings| Problem::Lossy {
            member: Member::in_view(id, view, State::Live),
            loss_percent: pings.loss_percent().unwrap_or_default(),
            is_local: id == view.me(),
        };

        // All peers are pinged equally often. If the loss is local, the others have therefore
        // missed about half as many pings by the time the first one counts as lossy.
        let losing = pings
            .iter()
            .filter(|(_, pings)| pings.missed() >= RecentPings::LOSSY_MISSES / 2)
            .count();
        let is_local = (losing >= 2 && 2 * losing > pings.len())
            || self.open.contains_key(&(ProblemKind::Lossy, Some(view.me())));

        if is_local {
            lossy.take(1).map(|(_, pings)| problem(view.me(), pings)).collect()
        } else {
            lossy.map(|(id, pings)| problem(*id, pings)).collect()
        }
    }
}

fn pings_of_live_members(view: &View<'_>) -> Vec<(MemberId, RecentPings)> {
    let is_live = |id: &MemberId| view.state_of(id).is_some_and(State::is_live);
    view.monitored().filter(|peer| is_live(&peer.id)).map(|peer| (peer.id, peer.recent)).collect()
}

/// Returns the live members to which connections fail. Those that stay accused are no longer
/// monitored.
fn find_blocked(view: &View<'_>, is_duplicate: bool) -> Vec<Problem> {
    let blocked = view.blocked().filter(|id| is_unexplained(&view.reachability(id), is_duplicate));
    let members = blocked.map(|id| Member::in_view(id, view, State::Expired));
    members
        .filter(|member| member.state.is_live())
        .map(|member| Problem::NoLink {
            reason: dial_error(&view.reachability(&member.id)),
            member,
        })
        .collect()
}

fn claims_duplicate(reachability: &Reachability) -> bool {
    is_blocked(reachability) && reachability.dial_error == Some(LinkError::Duplicate)
}

/// Returns `true` if connections to a member fail, and the local member's identity does not explain
/// that.
fn is_unexplained(reachability: &Reachability, is_duplicate: bool) -> bool {
    is_blocked(reachability) && !(is_duplicate && claims_duplicate(reachability))
}

/// Returns the reason that the last dial to a blocked member failed.
pub(super) fn dial_error(reachability: &Reachability) -> LinkError {
    reachability.dial_error.unwrap_or(LinkError::TimedOut)
}

/// Returns `true` if the pings show that the loss has ended. The window may be short, because the
/// pings are forgotten whenever a member is not monitored.
fn is_clear(pings: &RecentPings) -> bool {
    !pings.is_lossy() && pings.loss_percent().is_some_and(|percent| percent <= CLEAR_PERCENT)
}

pub(super) fn is_blocked(reachability: &Reachability) -> bool {
    reachability.blocked_dials >= BLOCKED_DIALS
}

/// Returns `true` if the view shows that a problem with `member` has ended.
fn has_ended(open: &OpenProblem, member: MemberId, view: &View<'_>, is_duplicate: bool) -> bool {
    let reachability = view.reachability(&member);
    match open.problem.kind() {
        ProblemKind::ClockWrong => !view.is_clock_wrong(),
        ProblemKind::Overloaded => view.params().slowdown == 1,
        ProblemKind::Congested => !view.is_congested(),
        // A member without peers sends no pings that could show the end of the loss.
        ProblemKind::Lossy if view.live() <= 1 => true,
        ProblemKind::Lossy if member == view.me() => {
            let pings = pings_of_live_members(view);
            let clear = pings.iter().filter(|(_, pings)| is_clear(pings)).count();
            let is_any_lossy = pings.iter().any(|(_, pings)| pings.is_lossy());
            clear > 0 && (!is_any_lossy || 2 * clear >= pings.len())
        }
        ProblemKind::Lossy => {
            // Others have taken over as its monitors, so there will be no more pings.
            let is_handed_over = view.state_of(&member) == Some(State::Live)
                && !view.monitored().any(|peer| peer.id == member);
            is_clear(&reachability.pings) || is_handed_over
        }
        ProblemKind::SelfDrained => !view.is_lossy(),
        ProblemKind::DuplicateIdentity => !is_duplicate,
        ProblemKind::NoLink => !is_unexplained(&reachability, is_duplicate),
        ProblemKind::CaClockWrong => view.is_clock_wrong(),
        ProblemKind::Unreachable => reachability.relay.is_none(),
        ProblemKind::ValuesMissing => !view.has_overdue_values(&member),
        ProblemKind::ValuesDelayed => !view.has_delayed_values(),
        ProblemKind::SeedsUnreachable => view.is_ready() || (view.joined() && !view.is_isolated()),
        ProblemKind::NoContacts => view.live() > 1,
        // Whoever has reported these also resolves them.
        ProblemKind::SendFailed
        | ProblemKind::SaveFailed
        | ProblemKind::RuntimeBlocked
        | ProblemKind::CaUnreachable
        | ProblemKind::CaRefused
        | ProblemKind::RenewalFailed
        | ProblemKind::AddressUnused
        | ProblemKind::AddressUnreachable => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_and_notices_serialise_like_other_events() {
        let events = [
            (Event::Lagged { missed: 1 }, r#"{"event":"lagged","missed":1}"#),
            (
                Problem::SeedsUnreachable { seeds: Vec::new() }.into(),
                r#"{"event":"seeds-unreachable"}"#,
            ),
            (crate::Notice::Stalled { late_ms: 7 }.into(), r#"{"event":"stalled","late_ms":7}"#),
        ];
        for (event, json) in events {
            assert_eq!(serde_json::to_string(&event).unwrap(), json);
            assert_eq!(serde_json::from_str::<Event>(json).unwrap(), event);
            assert!(json.contains(event.kind()) && Event::kinds().any(|kind| kind == event.kind()));
        }
    }

    #[test]
    fn problem_begins_and_ends_once_and_can_recur() {
        let mut problems = Problems::default();
        let failure = |reason: &str| Problem::SaveFailed { reason: reason.into() };

        for start in [Mono::from_nanos(1), Mono::from_nanos(5)] {
            assert!(problems.record(&failure("full"), start));
            assert!(
                !problems.record(&failure("read-only"), Mono::from_nanos(start.as_nanos() + 1))
            );
            let open: Vec<_> = problems.iter().map(|open| (open.since, &open.problem)).collect();
            assert_eq!(open, [(start, &failure("read-only"))]);

            assert!(problems.resolve(ProblemKind::SaveFailed).is_some());
            assert!(problems.resolve(ProblemKind::SaveFailed).is_none());
        }
    }
}
