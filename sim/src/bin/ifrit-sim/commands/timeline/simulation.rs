//! The timeline of a simulated run: its faults, what each correct member saw, and what checks
//! found.

use super::{
    cast::Cast,
    printer::{Entry, Format, Line, Printer},
    selection::{Moment, Selection, Time, system_time},
};
use ifrit_core::{Mono, view::View};
use ifrit_node::Event;
use ifrit_sim::{
    Expected, Listener, Violation,
    scenario::{Adversary, Scenario, ScenarioAction},
    trace::{self, Narrator, Numbering},
    world::{CoreStep, Observation, WorldSnapshot},
};
use std::{
    collections::{BTreeMap, VecDeque},
    ops::RangeInclusive,
    time::Duration,
};

pub(in crate::commands) struct SimulationTimeline {
    period: RangeInclusive<Duration>,
    has_steps: bool,
    member: Option<usize>,
    observer: Option<usize>,
    numbering: Numbering,
    cast: Cast,
    /// Number of members, including those that join later.
    members: usize,
    /// Start time of the run.
    origin: Mono,
    narrators: BTreeMap<usize, Narrator>,
    /// The adversaries that have not been printed yet, ordered by their start times.
    adversaries: VecDeque<(Duration, String)>,
    has_ended: bool,
    json: bool,
    printer: Printer,
}

impl SimulationTimeline {
    /// Returns a timeline, if the selection asks for one.
    ///
    /// # Errors
    /// Fails if the selection does not fit a simulation, or this scenario.
    pub(in crate::commands) fn new(
        selection: &Selection,
        scenario: &Scenario,
        json: bool,
    ) -> Result<Option<Self>, String> {
        if !selection.wants_timeline() {
            return Ok(None);
        }

        let elapsed = |time, default| match time {
            None => Ok(default),
            Some(Time::Elapsed(elapsed)) => Ok(elapsed),
            Some(_) => Err("a simulation has no date: give the time since its start, such as 90s"),
        };
        let until = elapsed(selection.until, scenario.until)?.min(scenario.until);
        let period = elapsed(selection.from, Duration::ZERO)?..=until;
        if period.is_empty() {
            let length = humantime::format_duration(scenario.until);
            return Err(format!("nothing is simulated in that period; the run lasts {length}"));
        }

        let number = |name: &String| {
            let number = name.trim_start_matches("member").trim().parse();
            number.map_err(|_| {
                format!("there is no member {name:?}: simulated members have numbers, from 0")
            })
        };

        Ok(Some(Self {
            period,
            has_steps: selection.steps,
            member: selection.member.as_ref().map(number).transpose()?,
            observer: selection.observer,
            numbering: Numbering::default(),
            cast: Cast { names: BTreeMap::new(), selected: None },
            members: 0,
            origin: Mono::ORIGIN,
            narrators: BTreeMap::new(),
            adversaries: VecDeque::new(),
            has_ended: false,
            json,
            printer: Printer::new(Format::Json),
        }))
    }

    /// Prints the remaining lines.
    ///
    /// # Errors
    /// Fails if a selected member did not exist, which depends on how many have joined.
    pub(in crate::commands) fn finish(mut self) -> Result<(), String> {
        self.printer.flush();
        if let Some(unknown) = self.unknown_member() {
            return Err(format!(
                "there is no member {unknown}: the members are 0 to {}",
                self.members - 1
            ));
        }

        if !self.json {
            crate::commands::output::line("");
        }
        Ok(())
    }

    fn unknown_member(&self) -> Option<usize> {
        self.member.into_iter().chain(self.observer).find(|member| *member >= self.members)
    }

    /// Records a member's current id. The real CA chooses it only when the member enrols.
    fn learn(&mut self, snapshot: &WorldSnapshot<'_>, member: usize) {
        let id = snapshot.world.id(member);
        if self.cast.names.contains_key(&id) {
            return;
        }

        self.numbering.learn(snapshot.world, member);
        self.cast.names.insert(id, format!("member {member}"));
        if self.member == Some(member) {
            self.cast.selected = Some([id].into());
        }
    }

    /// Returns `true` if the timeline shows what `member` sees. An attacker's core runs too, but is
    /// shown only on request.
    fn shows(&self, snapshot: &WorldSnapshot<'_>, member: usize) -> bool {
        self.observer.map_or(snapshot.truth.facts[member].correct, |observer| observer == member)
    }

    fn add(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        at: Mono,
        observer: Option<usize>,
        mut entry: Entry,
    ) {
        let elapsed = at.since(self.origin);
        self.add_adversaries(snapshot, elapsed);

        if let Entry::Event { message, .. } = &mut entry {
            *message = self.numbering.rename(message);
        } else if let Entry::Input(step) | Entry::Action(step) = &mut entry {
            step.message = self.numbering.rename(&step.message);
        }
        self.print(snapshot, elapsed, observer, entry);
    }

    /// Prints the adversaries that have started by `elapsed`.
    fn add_adversaries(&mut self, snapshot: &WorldSnapshot<'_>, elapsed: Duration) {
        let due = self.adversaries.partition_point(|(from, _)| *from <= elapsed);
        for (from, message) in Vec::from_iter(self.adversaries.drain(..due)) {
            self.print(snapshot, from, None, Entry::Fault { kind: "adversary", message });
        }
    }

    fn print(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        elapsed: Duration,
        observer: Option<usize>,
        entry: Entry,
    ) {
        if self.period.contains(&elapsed) && !self.has_ended && self.unknown_member().is_none() {
            let wall =
                system_time(snapshot.world.wall()) - snapshot.now().since(self.origin + elapsed);
            let observer = observer.map(|observer| format!("member {observer}"));
            self.printer.add(Line { moment: Moment { elapsed, wall }, observer, entry });
        }
    }

    /// Lets the narrator of `observer` produce events from its view, and prints them.
    fn narrate(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observer: usize,
        events: impl FnOnce(&mut Narrator, &View<'_>, Mono) -> Vec<Event>,
    ) {
        let Some(member) = snapshot.world.running_member(observer) else { return };
        if !self.shows(snapshot, observer) {
            return;
        }

        let view = member.view();
        let now = snapshot.world.clocks(observer).mono;
        let narrator = self.narrators.entry(observer).or_default();
        let events = events(narrator, &view, now).into_iter();
        let entries =
            Vec::from_iter(events.filter_map(|event| self.cast.entry(event, narrator, &view, now)));

        for entry in entries {
            self.add(snapshot, snapshot.now(), Some(observer), entry);
        }
    }

    /// Prints the state of the selected member in each view, once.
    fn end(&mut self, snapshot: &WorldSnapshot<'_>) {
        if self.has_ended {
            return;
        }

        // Views are inspected once a second, so this may be after the end of the period.
        self.period = *self.period.start()..=snapshot.now().since(self.origin);
        for observer in 0..snapshot.world.len() {
            let member = snapshot.world.running_member(observer);
            let Some(member) = member.filter(|_| self.shows(snapshot, observer)) else { continue };

            let now = snapshot.world.clocks(observer).mono;
            for entry in
                self.cast.states(self.narrators.entry(observer).or_default(), &member.view(), now)
            {
                self.add(snapshot, snapshot.now(), Some(observer), entry);
            }
        }
        self.has_ended = true;
    }
}

impl Listener for SimulationTimeline {
    fn on_adversary(&mut self, adversary: &Adversary, members: &[usize]) {
        let place = self.adversaries.partition_point(|(from, _)| *from <= adversary.from);
        self.adversaries
            .insert(place, (adversary.from, trace::adversary_label(adversary, members)));
    }

    fn on_start(&mut self, snapshot: &WorldSnapshot<'_>) {
        self.origin = snapshot.now();
        self.members = snapshot.world.len();
        (0..self.members).for_each(|member| self.learn(snapshot, member));

        if !self.json {
            let observer_width = format!("member {0} +{0}", self.members - 1).len();
            self.printer = Printer::new(Format::Simulation { observer_width });
        }
    }

    fn on_action(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        action: &ScenarioAction,
        groups: &[Vec<usize>],
    ) {
        let members = groups.concat();
        if let ScenarioAction::Restart(_) = action {
            self.narrators.retain(|observer, _| !members.contains(observer));
        }

        let is_selected = |member: &usize| [self.member, self.observer].contains(&Some(*member));
        if self.member.is_none() || members.is_empty() || members.iter().any(is_selected) {
            let mut message = trace::label(snapshot, action, groups);
            if let Some(span) =
                action.span().filter(|_| !matches!(action, ScenarioAction::Pause { .. }))
            {
                message += &format!(", for up to {}", humantime::format_duration(span));
            }
            self.add(snapshot, snapshot.now(), None, Entry::Fault { kind: action.name(), message });
        }
    }

    fn on_notice(&mut self, snapshot: &WorldSnapshot<'_>, observation: &Observation) {
        let subject = observation.notice.subject().and_then(|id| snapshot.world.find(&id));
        for member in subject.into_iter().chain([observation.observer]) {
            self.learn(snapshot, member);
        }

        self.narrate(snapshot, observation.observer, |narrator, view, now| {
            Vec::from_iter(narrator.record(&observation.notice, view, now))
        });
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, _: &Expected) {
        let elapsed = snapshot.now().since(self.origin);
        self.add_adversaries(snapshot, elapsed);

        for observer in 0..snapshot.world.len() {
            self.learn(snapshot, observer);
            self.narrate(snapshot, observer, Narrator::review);
        }
        if elapsed >= *self.period.end() {
            self.end(snapshot);
        }
    }

    /// Prints the first violation of each invariant. Whether an expectation is met is not known
    /// yet.
    fn on_witness(&mut self, snapshot: &WorldSnapshot<'_>, witness: &Violation) {
        if !witness.invariant.starts_with("expect.") {
            let entry = Entry::Violation {
                check: witness.invariant.clone(),
                message: witness.detail.clone(),
            };
            self.add(snapshot, snapshot.now(), None, entry);
        }
    }

    fn steps_wanted(&self) -> Option<RangeInclusive<Duration>> {
        self.has_steps.then(|| self.period.clone())
    }

    fn on_step(&mut self, snapshot: &WorldSnapshot<'_>, step: &CoreStep) {
        if !self.shows(snapshot, step.member) {
            return;
        }

        for entry in
            self.cast.step(snapshot.world.id(step.member), step.input.as_ref(), &step.actions)
        {
            self.add(snapshot, step.at, Some(step.member), entry);
        }
    }
}
