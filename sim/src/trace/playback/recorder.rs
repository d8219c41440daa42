//! Records the playback of a simulated run.

use super::{
    Entry, Life, Observer, PeerState, Playback, PlaybackBuilder, Roster, Status,
    failures::FailureLog,
};
use crate::{
    run::{Completion, Expected, Listener},
    scenario::{Adversary, ScenarioAction},
    trace::Numbering,
    world::{Annotation, Groups, MemberFacts, Observation, WorldSnapshot},
};
use ifrit_core::{MemberId, Mono};
use ifrit_node::Event;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(in crate::trace) struct PlaybackRecorder {
    /// Start time of the run.
    origin: Mono,
    builder: PlaybackBuilder,
    numbering: Numbering,
    groups: Groups,
    strategies: BTreeMap<usize, String>,
    /// Per member, the changes of its status.
    changes: Vec<Vec<(u64, Status)>>,
    failures: FailureLog,
}

impl PlaybackRecorder {
    pub(in crate::trace) fn finish(mut self, until_ms: u64) -> Playback {
        let names = (0..self.changes.len()).map(|member| format!("member {member}")).collect();
        let life = |(member, changes)| Life { strategy: self.strategies.remove(&member), changes };

        let mut playback = self.builder.finish(names, until_ms);
        playback.groups = self.groups;
        playback.truth = Some(self.changes.into_iter().enumerate().map(life).collect());
        playback.failures = self.failures.finish(&mut playback.caveats);
        playback
    }

    fn millis(&self, at: Mono) -> u64 {
        at.since(self.origin).as_millis() as u64
    }

    /// Records a change of a member's status, and begins or ends the log of its view.
    fn follow(&mut self, snapshot: &WorldSnapshot<'_>, member: usize) {
        let (last_ms, last) =
            self.changes[member].last().copied().unwrap_or((0, Status::Unstarted));
        let (status, since) = match status(&snapshot.truth.facts[member], snapshot.now()) {
            // With the real CA, a process runs before its member does, since it must enrol first.
            (Status::Unstarted, now) if snapshot.world.has_process(member) => {
                (Status::Joining, now)
            }
            (Status::Unstarted, now) if last != Status::Unstarted => (Status::Stopped, now),
            other => other,
        };

        if status == Status::Joining || status != last {
            self.numbering.learn(snapshot.world, member);
        }
        if status == last {
            return;
        }

        let at_ms = self.millis(since).max(last_ms);
        self.changes[member].push((at_ms, status));

        if !status.is_running() {
            self.builder.end(member, at_ms);
        } else if !last.is_running() {
            // Only a converged world starts with members that have joined, and their views are
            // complete.
            let is_converged = snapshot.truth.facts[member].joined == Some(Mono::ORIGIN);
            let live = if is_converged { snapshot.views.count(member) } else { 0 };
            self.builder.begin(member, at_ms, live);
        }
    }

    fn observe(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        index: usize,
        record: impl FnOnce(&mut PlaybackBuilder, &Observer<'_, Numbering>),
    ) {
        self.follow(snapshot, index);

        let Some(member) = snapshot.world.running_member(index) else { return };
        let observer = Observer {
            index,
            view: member.view(),
            now: snapshot.world.clocks(index).mono,
            at_ms: self.millis(snapshot.now()),
            roster: &self.numbering,
        };
        record(&mut self.builder, &observer);
    }
}

impl Listener for PlaybackRecorder {
    fn on_adversary(&mut self, adversary: &Adversary, liars: &[usize]) {
        self.strategies.extend(liars.iter().map(|liar| (*liar, adversary.strategy.clone())));
    }

    fn on_start(&mut self, snapshot: &WorldSnapshot<'_>) {
        let members = 0..snapshot.world.len();
        let correct = members.clone().filter(|member| snapshot.truth.facts[*member].correct);

        self.origin = snapshot.now();
        self.builder = PlaybackBuilder::new(&Vec::from_iter(correct));
        self.groups = snapshot.world.groups().clone();
        self.changes = vec![Vec::new(); members.len()];
        members.for_each(|member| self.follow(snapshot, member));
    }

    fn on_action(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        action: &ScenarioAction,
        groups: &[Vec<usize>],
    ) {
        if let ScenarioAction::Twin(_) = action {
            self.strategies.extend(groups[0].iter().map(|member| (*member, "twin".into())));
        }
        (0..snapshot.world.len()).for_each(|member| self.follow(snapshot, member));
    }

    fn on_notice(&mut self, snapshot: &WorldSnapshot<'_>, observation: &Observation) {
        // With the real CA, a member starts by itself, and a peer may be the first to say so.
        if let Some(subject) = observation.notice.subject().and_then(|id| snapshot.world.find(&id))
        {
            self.follow(snapshot, subject);
        }

        self.observe(snapshot, observation.observer, |builder, observer| {
            builder.notify(observer, &observation.notice)
        });
    }

    fn on_note(&mut self, snapshot: &WorldSnapshot<'_>, note: &Annotation) {
        self.follow(snapshot, note.member);
        let lines = ["note".to_owned(), note.text.clone()];
        let entry = Entry {
            at_ms: self.millis(note.at),
            member: note.member,
            state: PeerState::Live,
            accuser: None,
            texts: Vec::new(),
        };
        self.builder.push(note.member, entry, &lines);
    }

    fn on_completion(&mut self, completion: &Completion) {
        self.failures.add(completion, self.origin);
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, _: &Expected) {
        for member in 0..snapshot.world.len() {
            self.observe(snapshot, member, PlaybackBuilder::review);
        }
    }
}

impl Roster for Numbering {
    fn index(&self, id: &MemberId) -> Option<usize> {
        self.number(id)
    }

    fn name(&self, id: &MemberId) -> String {
        self.rename(&id.short().to_string())
    }

    fn describe(&self, event: &Event) -> String {
        self.rename(&event.to_string())
    }
}

/// Returns the status of a member, and the time since which it has had it.
fn status(fact: &MemberFacts, now: Mono) -> (Status, Mono) {
    match *fact {
        MemberFacts { started: None, .. } => (Status::Unstarted, now),
        MemberFacts { left: Some(at), .. } => (Status::Departed, at),
        MemberFacts { crashed: Some(at), .. } => (Status::Stopped, at),
        _ if now < fact.paused_until => (Status::Paused, now),
        MemberFacts { joined: Some(at), .. } => (Status::Running, at.max(fact.paused_until)),
        MemberFacts { started: Some(at), .. } => (Status::Joining, at.max(fact.paused_until)),
    }
}
