//! The first pass over recordings. It collects the members' names, so that a member has its name
//! even in the lines before the recorded member learnt it.
//!
//! Several recordings are aligned by their wall clocks at their starts, and then follow their
//! monotonic clocks. Their order is therefore only as exact as the hosts' clocks were.

use super::{
    files::Recording,
    selection::{Moment, system_time},
};
use ifrit_core::{
    Action, MemberId, Notification, Now, Wall,
    recorder::{ReplayError, Replayed, Step},
    view::{State, View},
};
use ifrit_driver::driver::timeline::{Seen, Sighting, Subject};
use ifrit_node::Member;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

/// What a timeline says where a replay begins to differ, and no stored timeline takes over.
pub(super) const DIVERGED: &str = "from here on, this version behaves differently from the one that recorded: what follows is what it makes of the same inputs, and may not be what the member saw";

/// The members that the recordings mention.
#[derive(Default)]
pub(super) struct Members(BTreeMap<MemberId, Member>);

impl Members {
    fn remember(&mut self, id: MemberId, view: &View<'_>) {
        // A member that has expired is no longer in the view, but keeps its name here.
        self.insert(Member::in_view(id, view, State::Expired));
    }

    fn remember_stored(&mut self, subject: &Subject) {
        let mut member = Member::placeholder(subject.id, subject.state);
        member.name.clone_from(&subject.name);
        member.declared_name.clone_from(&subject.declared_name);
        self.insert(member);
    }

    fn insert(&mut self, member: Member) {
        if member.label().is_some() || !self.0.contains_key(&member.id) {
            self.0.insert(member.id, member);
        }
    }

    pub(super) fn names(&self) -> BTreeMap<MemberId, String> {
        self.0.iter().map(|(id, member)| (*id, member.display_name())).collect()
    }

    /// Returns the members that `name` selects. A host that was replaced has had several ids.
    pub(super) fn find(&self, name: &str) -> Result<BTreeSet<MemberId>, String> {
        let matches = |member: &&Member| {
            member.name.as_deref() == Some(name)
                || member.declared_name.as_deref() == Some(name)
                || (name.starts_with("m-") && member.id.to_string().starts_with(name))
        };
        let found: BTreeSet<_> = self.0.values().filter(matches).map(|member| member.id).collect();
        if !found.is_empty() {
            return Ok(found);
        }

        let mut names = Vec::from_iter(self.names().into_values());
        names.sort();
        let names = ifrit_node::internals::some_of(&names);
        Err(format!("the recording has no member {name:?}; its members are {names}"))
    }
}

/// What must be known about a recording before its first line is printed.
pub(super) struct Survey<'a> {
    pub(super) recording: &'a Recording,
    /// The recorded member and its wall clock at the start, unless nothing could be read.
    pub(super) origin: Option<(MemberId, SystemTime)>,
    /// The time of each step.
    pub(super) steps: Vec<Now>,
    /// The result of the replay, if there are inputs.
    pub(super) result: Option<Result<Replayed, ReplayError>>,
}

impl<'a> Survey<'a> {
    pub(super) fn new(recording: &'a Recording, members: &mut Members) -> Self {
        let mut origin = None;
        let mut steps = Vec::new();
        let result = recording.replay(|step| {
            if origin.is_none() {
                origin = Some((step.view.me(), system_time(step.now.wall)));
                members.remember(step.view.me(), &step.view);
                step.view.members().for_each(|member| members.remember(member.id, &step.view));
            }
            for id in notifications(&step).filter_map(Notification::subject) {
                members.remember(id, &step.view);
            }
            steps.push(step.now);
        });

        if let Some(run) = &recording.stored {
            origin = Some((run.observer.id, system_time(Wall::from_unix_millis(run.started_ms))));
            members.remember_stored(&run.observer);
            for line in &run.lines {
                match &line.seen {
                    Seen::View { members: known, .. } => {
                        known.iter().for_each(|it| members.remember_stored(it))
                    }
                    Seen::Event { subject, .. } => members.remember_stored(subject),
                    Seen::Alive => {}
                }
            }
        }
        Self { recording, origin, steps, result }
    }

    /// Returns the time from the start to the last step, if there is one.
    pub(super) fn replayed_ms(&self) -> Option<u64> {
        Some(self.steps.last()?.mono.since(self.steps[0].mono).as_millis() as u64)
    }

    /// Returns the lines of the stored timeline that come after the last step.
    pub(super) fn stored_tail(&self) -> &'a [Sighting] {
        let lines = self.recording.stored.as_ref().map_or(&[][..], |run| &run.lines);
        &lines[lines.partition_point(|line| Some(line.elapsed_ms) <= self.replayed_ms())..]
    }

    /// Returns the times of all steps, and of the stored lines after them.
    pub(super) fn moments(&self, start: SystemTime) -> impl Iterator<Item = Moment> {
        let steps = self.steps.iter().map(move |now| self.moment(*now, start));
        steps.chain(self.stored_tail().iter().map(move |line| self.stored_moment(line, start)))
    }

    /// Places one of the steps in a timeline that begins at `start`.
    pub(super) fn moment(&self, now: Now, start: SystemTime) -> Moment {
        self.place(now.mono.since(self.steps[0].mono), now.wall, start)
    }

    /// Places a stored line in a timeline that begins at `start`.
    pub(super) fn stored_moment(&self, line: &Sighting, start: SystemTime) -> Moment {
        self.place(
            Duration::from_millis(line.elapsed_ms),
            Wall::from_unix_millis(line.wall_ms),
            start,
        )
    }

    fn place(&self, since_origin: Duration, wall: Wall, start: SystemTime) -> Moment {
        let origin = self.origin.map_or(start, |(_, origin)| origin);
        let elapsed = match origin.duration_since(start) {
            Ok(offset) => since_origin + offset,
            Err(earlier) => since_origin.saturating_sub(earlier.duration()),
        };
        Moment { elapsed, wall: system_time(wall) }
    }
}

pub(super) fn notifications<'a>(
    step: &Step<'a>,
) -> impl Iterator<Item = &'a Notification> + use<'a> {
    step.actions.iter().filter_map(|action| match action {
        Action::Notify(notification) => Some(notification),
        _ => None,
    })
}
