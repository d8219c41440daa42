//! The timeline of the recordings of real members.
//!
//! Each recording is replayed twice. The first pass, the [`Survey`], collects the members' names,
//! so that a member has its name even in the lines before the recorded member learnt it.
//!
//! Several recordings are aligned by their wall clocks at their starts, and then follow their
//! monotonic clocks. Their order is therefore only as exact as the hosts' clocks were.

use super::{
    cast::Cast,
    printer::{Entry, Format, Line, Printer},
    selection::{Moment, Selection, system_time},
};
use ifrit_core::{
    Action, MemberId, Mono, Notification, Now,
    recorder::{self, Decoder, ReplayError, Replayed, Step},
    view::{State, View},
};
use ifrit_node::{Member, pki::RingVerifier};
use ifrit_sim::trace::Narrator;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, mpsc},
    thread,
    time::{Duration, SystemTime},
};

/// Interval at which the view is reviewed for problems, as in a running member.
pub(super) const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// Number of lines by which the replay of a recording may be ahead of the output.
const LINES_AHEAD: usize = 1_024;

/// Replays the recordings and prints the selected part. Returns the result of each replay.
///
/// # Errors
/// Fails if the selection matches nothing.
pub(in crate::commands) fn print(
    recordings: &[Vec<u8>],
    selection: &Selection,
    json: bool,
) -> Result<Vec<Result<Replayed, ReplayError>>, String> {
    if selection.observer.is_some() {
        return Err("--observer applies to simulations: name only that member's recording".into());
    }

    let mut members = Members::default();
    let (surveys, results): (Vec<_>, Vec<_>) =
        recordings.iter().map(|recording| Survey::new(recording, &mut members)).unzip();

    // If a replay fails later on, the steps before that are still worth reading.
    let walls = || surveys.iter().flat_map(|survey| &survey.steps).map(|now| system_time(now.wall));
    let starts = surveys.iter().filter_map(|survey| survey.steps.first());
    let Some(start) = starts.map(|now| system_time(now.wall)).min() else { return Ok(results) };
    let selection = selection.dated(start, walls().fold(start, SystemTime::max));

    let selected = selection.member.as_deref().map(|name| members.find(name)).transpose()?;
    let cast = Cast { names: members.names(), selected };
    let readers =
        Vec::from_iter(surveys.iter().map(|survey| Reader::new(survey, start, &selection, &cast)));

    if readers.iter().all(|reader| reader.remaining_steps == 0) {
        let ends = surveys
            .iter()
            .filter_map(|survey| Some(survey.moment(*survey.steps.last()?, start).elapsed));
        let length = humantime::format_duration(Duration::from_secs(
            ends.max().unwrap_or_default().as_secs(),
        ));
        let start = humantime::format_rfc3339_seconds(start);
        return Err(format!(
            "nothing was recorded in that period; the recording lasts {length} from {start}"
        ));
    }

    let names =
        surveys.iter().filter_map(|survey| Some(cast.name(&survey.member?).chars().count()));
    let observer_width = if recordings.len() > 1 { names.max().unwrap_or(0) } else { 0 };
    let printer =
        Printer::new(if json { Format::Json } else { Format::Recordings { observer_width } });
    merge(readers, recordings, printer);
    Ok(results)
}

/// Prints the lines of all recordings in order of time. A replay cannot be suspended, so each has a
/// thread.
fn merge(readers: Vec<Reader<'_>>, recordings: &[Vec<u8>], mut printer: Printer) {
    thread::scope(|scope| {
        let mut sources = Vec::new();
        for (mut reader, recording) in readers.into_iter().zip(recordings) {
            let (tx, rx) = mpsc::sync_channel(LINES_AHEAD);
            sources.push(rx.into_iter().peekable());

            // The first pass has already returned the result of this replay.
            scope.spawn(move || {
                recorder::replay_with(recording, Arc::new(RingVerifier), |step| {
                    reader.read(&step).into_iter().try_for_each(|line| tx.send(line).ok());
                })
            });
        }

        loop {
            let heads = sources.iter_mut().enumerate();
            let heads =
                heads.filter_map(|(index, lines)| Some((lines.peek()?.moment.elapsed, index)));
            let Some(line) = heads.min().and_then(|(_, index)| sources[index].next()) else {
                return;
            };
            printer.add(line);
        }
    });
}

/// The members that the recordings mention.
#[derive(Default)]
pub(super) struct Members(BTreeMap<MemberId, Member>);

impl Members {
    fn remember(&mut self, id: MemberId, view: &View<'_>) {
        // A member that has expired is no longer in the view, but keeps its name here.
        let member = Member::in_view(id, view, State::Expired);
        if member.label().is_some() || !self.0.contains_key(&id) {
            self.0.insert(id, member);
        }
    }

    pub(super) fn names(&self) -> BTreeMap<MemberId, String> {
        self.0.iter().map(|(id, member)| (*id, member.display_name())).collect()
    }

    /// Returns the members that `name` selects. A host that was replaced has had several ids.
    fn find(&self, name: &str) -> Result<BTreeSet<MemberId>, String> {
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
#[derive(Default)]
pub(super) struct Survey {
    /// The recorded member, unless the recording has no step.
    pub(super) member: Option<MemberId>,
    /// The time of each step.
    pub(super) steps: Vec<Now>,
}

impl Survey {
    pub(super) fn new(
        recording: &[u8],
        members: &mut Members,
    ) -> (Self, Result<Replayed, ReplayError>) {
        let mut survey = Self::default();
        let result = recorder::replay_with(recording, Arc::new(RingVerifier), |step| {
            if survey.member.replace(step.view.me()).is_none() {
                members.remember(step.view.me(), &step.view);
                step.view.members().for_each(|member| members.remember(member.id, &step.view));
            }
            for id in notifications(&step).filter_map(Notification::subject) {
                members.remember(id, &step.view);
            }
            survey.steps.push(step.now);
        });
        (survey, result)
    }

    /// Places one of the steps in a timeline that begins at `start`.
    pub(super) fn moment(&self, now: Now, start: SystemTime) -> Moment {
        let first = self.steps[0];
        let offset = system_time(first.wall).duration_since(start).unwrap_or_default();
        Moment { elapsed: offset + now.mono.since(first.mono), wall: system_time(now.wall) }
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

/// Turns the steps of one recording into lines.
struct Reader<'a> {
    survey: &'a Survey,
    start: SystemTime,
    selection: &'a Selection,
    cast: &'a Cast,
    /// Steps until the end of the selected period.
    remaining_steps: usize,
    narrator: Narrator,
    next_review: Mono,
}

impl<'a> Reader<'a> {
    fn new(
        survey: &'a Survey,
        start: SystemTime,
        selection: &'a Selection,
        cast: &'a Cast,
    ) -> Self {
        let last =
            survey.steps.iter().rposition(|now| selection.includes(survey.moment(*now, start)));
        Self {
            survey,
            start,
            selection,
            cast,
            remaining_steps: last.map_or(0, |last| last + 1),
            narrator: Narrator::default(),
            next_review: Mono::ORIGIN,
        }
    }

    fn read(&mut self, step: &Step<'_>) -> Vec<Line> {
        if self.remaining_steps == 0 {
            return Vec::new();
        }
        self.remaining_steps -= 1;

        // Steps before the period are not printed, but may explain what happens in it.
        let view = &step.view;
        let now = step.now.mono;
        let mut events = Vec::from_iter(
            notifications(step).filter_map(|it| self.narrator.record(it, view, now)),
        );
        if now >= self.next_review {
            self.next_review = now + REVIEW_INTERVAL;
            events.extend(self.narrator.review(view, now));
        }

        let moment = self.survey.moment(step.now, self.start);
        if !self.selection.includes(moment) {
            return Vec::new();
        }

        let mut entries = if self.selection.steps { self.decode(step) } else { Vec::new() };
        entries.extend(
            events
                .into_iter()
                .filter_map(|event| self.cast.entry(event, &self.narrator, view, now)),
        );
        if self.remaining_steps == 0 {
            entries.extend(self.cast.states(&self.narrator, view, now));
        }

        let line = |entry| Line { moment, observer: Some(self.cast.name(&view.me())), entry };
        entries.into_iter().map(line).collect()
    }

    fn decode(&self, step: &Step<'_>) -> Vec<Entry> {
        let name = |id: &MemberId| self.cast.name(id);
        let mut decoder = Decoder::new(step.view, &name);

        let input = step.input.map(|input| decoder.input(input));
        let actions = Vec::from_iter(step.actions.iter().map(|action| decoder.action(action)));
        self.cast.step(step.view.me(), input.as_ref(), &actions)
    }
}
