//! Decides whether the cluster has stopped, so that a member may start it again (R9).
//!
//! Waiting for overdue check-ins would take too long: up to two hours in a large cluster. Instead,
//! the CA probes all joined members, which is called a *survey*. It concludes that no joined member
//! is left if none of them answers, and none has checked in for [`SILENCE`], during which other
//! requests have arrived. Failed probes alone prove nothing, because a firewall may drop them.

use ifrit_core::{MemberId, Mono};
use ifrit_node::Contact;
use std::{collections::BTreeMap, time::Duration};

/// Time within which some member of a running cluster checks in. It covers two of the cluster's
/// random draws of who checks in, plus a margin.
const SILENCE: Duration = Duration::from_secs(12);
/// Time without any request after which the CA may have been cut off itself. Silence counts only
/// from the next request.
const REQUEST_GAP_MAX: Duration = Duration::from_secs(6);
/// Minimum interval between surveys, each of which may probe every member.
const SURVEY_INTERVAL: Duration = Duration::from_secs(2);
/// Time after which a member that has not checked in is forgotten. It exceeds every deadline.
const RETENTION: Duration = Duration::from_hours(3);

/// What the CA knows about a member, at its current address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The member has received contacts with its certificate, and may have joined.
    Enrolled,
    /// The member has reported that it has not joined.
    Joining,
    /// The member has joined, or was told that it may do so alone.
    Joined,
}

#[derive(Debug)]
struct Member {
    addr: Contact,
    state: State,
    updated: Mono,
}

/// The evidence that members are running.
#[derive(Debug, Default)]
pub(super) struct Presence {
    members: BTreeMap<MemberId, Member>,
    /// Time from which the cluster counts as silent.
    silent_from: Mono,
    last_request: Option<Mono>,
    /// Number of check-ins of joined members.
    check_ins: u64,
    /// The joined member that checked in last.
    latest: Option<MemberId>,
    next_survey: Mono,
    next_sweep: Mono,
}

/// The probes that decide whether the cluster has stopped.
#[derive(Debug)]
pub(super) struct Survey {
    /// The members that must not answer, starting with the most likely to.
    pub(super) members: Vec<(MemberId, Contact)>,
    check_ins: u64,
}

impl Presence {
    pub(super) fn on_request(&mut self, now: Mono) {
        let previous = self.last_request.replace(now);
        if previous.is_none_or(|last| now.since(last) > REQUEST_GAP_MAX) {
            self.silent_from = self.silent_from.max(now + SILENCE);
        }
    }

    pub(super) fn on_enrolled(&mut self, id: MemberId, addr: Option<&Contact>, now: Mono) {
        self.update(id, addr, State::Enrolled, now);
    }

    pub(super) fn on_joining(&mut self, id: MemberId, addr: Option<&Contact>, now: Mono) {
        self.update(id, addr, State::Joining, now);
    }

    /// Handles a member that has joined, or was told that it may do so alone.
    pub(super) fn on_joined(&mut self, id: MemberId, addr: Option<&Contact>, now: Mono) {
        self.update(id, addr, State::Joined, now);

        self.silent_from = self.silent_from.max(now + SILENCE);
        self.check_ins += 1;
        if addr.is_some() {
            self.latest = Some(id);
        }
    }

    pub(super) fn on_left(&mut self, id: &MemberId) {
        self.members.remove(id);
    }

    /// Returns the address of the joined member that checked in last. After a mass crash, a random
    /// sample may contain no survivor.
    pub(super) fn latest(&self) -> Option<&Contact> {
        let member = self.members.get(self.latest.as_ref()?)?;
        (member.state == State::Joined).then_some(&member.addr)
    }

    pub(super) fn is_survey_due(&self, now: Mono) -> bool {
        self.next_survey <= now
    }

    /// Returns `true` if no survey can begin while this member counts as running.
    pub(super) fn rules_out_survey(&self, id: &MemberId, now: Mono) -> bool {
        let is_joining = self.members.get(id).is_some_and(|it| it.state == State::Joining);
        now < self.silent_from && !is_joining
    }

    /// Begins a survey of the members that count as `running`, if its failure would show that the
    /// cluster has stopped.
    pub(super) fn survey(&mut self, running: &[(MemberId, Contact)], now: Mono) -> Option<Survey> {
        let state = |id| self.members.get(id).map(|member| member.state);
        if !self.is_survey_due(now) || running.iter().any(|(id, _)| self.rules_out_survey(id, now))
        {
            return None;
        }
        self.next_survey = now + SURVEY_INTERVAL;

        let joined = running.iter().filter(|(id, _)| state(id) != Some(State::Joining));
        let mut members = Vec::from_iter(joined.cloned());
        members.sort_by_key(|(id, _)| Some(*id) != self.latest);
        Some(Survey { members, check_ins: self.check_ins })
    }

    /// Returns `true` if no joined member has checked in since `survey` began.
    pub(super) fn is_unchanged(&self, survey: &Survey) -> bool {
        self.check_ins == survey.check_ins
    }

    fn update(&mut self, id: MemberId, addr: Option<&Contact>, state: State, now: Mono) {
        if self.next_sweep <= now {
            self.next_sweep = now + RETENTION;
            self.members.retain(|_, member| now.since(member.updated) < RETENTION);
        }
        let Some(addr) = addr else { return };
        self.members.insert(id, Member { addr: addr.clone(), state, updated: now });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;

    const START: Mono = Mono::ORIGIN;

    fn member(index: u8) -> (MemberId, Contact) {
        (MemberId([index; 32]), SocketAddr::from(([10, 0, 0, index], 7946)).into())
    }

    fn with_joined_member() -> Presence {
        let (id, addr) = member(1);
        let mut presence = Presence::default();
        presence.on_joined(id, Some(&addr), START);
        presence
    }

    #[test]
    fn failed_probes_count_only_after_silence() {
        assert!(with_joined_member().survey(&[member(1)], START).is_none());
    }

    #[test]
    fn silence_counts_for_every_member() {
        let mut presence = with_joined_member();
        assert!(presence.survey(&[member(1), member(2)], START + SILENCE).is_some());
    }

    #[test]
    fn claiming_an_address_exempts_no_member() {
        let mut presence = with_joined_member();
        presence.on_joining(member(2).0, Some(&member(1).1), START);
        assert_eq!(presence.survey(&[member(1)], START + SILENCE).unwrap().members, [member(1)]);
    }

    #[test]
    fn outage_of_the_ca_is_not_silence() {
        let mut presence = with_joined_member();
        presence.on_request(START);
        presence.on_request(START + SILENCE * 2);
        assert!(presence.survey(&[member(1)], START + SILENCE * 2).is_none());
    }

    #[test]
    fn check_in_during_a_survey_voids_it() {
        let mut presence = with_joined_member();
        let survey = presence.survey(&[member(1)], START + SILENCE).unwrap();
        assert!(presence.is_unchanged(&survey));

        presence.on_joined(member(2).0, None, START + SILENCE);
        assert!(!presence.is_unchanged(&survey));
    }
}
