//! The timeline of the recordings of real members.
//!
//! A replay yields the lines as far as it goes, and the stored timeline those after that.

use super::{
    cast::Cast,
    files::Recording,
    printer::{Entry, Format, Line, Printer},
    selection::Selection,
    survey::{DIVERGED, Members, Survey, notifications},
};
use ifrit_core::{
    MemberId, Mono,
    recorder::{Decoder, ReplayError, Replayed, Step},
};
use ifrit_driver::driver::timeline::Seen;
use ifrit_sim::trace::Narrator;
use std::{
    collections::BTreeSet,
    sync::mpsc,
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
    recordings: &[Recording],
    selection: &Selection,
    json: bool,
) -> Result<Vec<Option<Result<Replayed, ReplayError>>>, String> {
    if selection.observer.is_some() {
        return Err("--observer applies to simulations: name only that member's recording".into());
    }

    let mut members = Members::default();
    let surveys =
        Vec::from_iter(recordings.iter().map(|recording| Survey::new(recording, &mut members)));
    let results = surveys.iter().map(|survey| survey.result.clone()).collect();

    // If a replay fails later on, the steps before that are still worth reading.
    let origins = || surveys.iter().filter_map(|survey| survey.origin);
    let Some(start) = origins().map(|(_, at)| at).min() else { return Ok(results) };
    let moments = || surveys.iter().flat_map(|survey| survey.moments(start));
    let selection =
        selection.dated(start, moments().map(|moment| moment.wall).fold(start, SystemTime::max));

    let selected = selection.member.as_deref().map(|name| members.find(name)).transpose()?;
    let cast = Cast { names: members.names(), selected };
    let readers =
        Vec::from_iter(surveys.iter().map(|survey| Reader::new(survey, start, &selection, &cast)));

    if !moments().any(|moment| selection.includes(moment)) {
        let end = moments().map(|moment| moment.elapsed).max().unwrap_or_default();
        let length = humantime::format_duration(Duration::from_secs(end.as_secs()));
        let start = humantime::format_rfc3339_seconds(start);
        return Err(format!(
            "nothing was recorded in that period; the recording lasts {length} from {start}"
        ));
    }

    let observers = BTreeSet::from_iter(origins().map(|(member, _)| member));
    let widths = observers.iter().map(|member| cast.name(member).chars().count());
    let observer_width = if observers.len() > 1 { widths.max().unwrap_or(0) } else { 0 };
    let printer =
        Printer::new(if json { Format::Json } else { Format::Recordings { observer_width } });
    merge(readers, printer);
    Ok(results)
}

/// Prints the lines of all recordings in order of time. A replay cannot be suspended, so each has a
/// thread.
fn merge(readers: Vec<Reader<'_>>, mut printer: Printer) {
    thread::scope(|scope| {
        let mut sources = Vec::new();
        for mut reader in readers {
            let (tx, rx) = mpsc::sync_channel(LINES_AHEAD);
            sources.push(rx.into_iter().chain(reader.stored_lines()).peekable());

            // The first pass has already returned the result of this replay.
            if reader.remaining_steps > 0 {
                scope.spawn(move || {
                    reader.survey.recording.replay(|step| {
                        reader.read(&step).into_iter().try_for_each(|line| tx.send(line).ok());
                    })
                });
            }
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

/// Turns the steps of one recording into lines.
struct Reader<'a> {
    survey: &'a Survey<'a>,
    start: SystemTime,
    selection: &'a Selection,
    cast: &'a Cast,
    /// Steps until the end of the selected period.
    remaining_steps: usize,
    narrator: Narrator,
    next_review: Mono,
    has_diverged: bool,
}

impl<'a> Reader<'a> {
    fn new(
        survey: &'a Survey<'a>,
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
            has_diverged: false,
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

        let mut entries = Vec::new();
        if step.has_diverged && !std::mem::replace(&mut self.has_diverged, true) {
            entries.push(Entry::Caveat { message: DIVERGED.into() });
        }
        if self.selection.steps {
            entries.extend(self.decode(step));
        }
        entries.extend(
            events
                .into_iter()
                .filter_map(|event| self.cast.entry(event, &self.narrator, view, now)),
        );
        if self.remaining_steps == 0 && self.stored_lines().next().is_none() {
            entries.extend(self.cast.states(&self.narrator, view, now));
        }

        let line = |entry| Line { moment, observer: Some(self.cast.name(&view.me())), entry };
        entries.into_iter().map(line).collect()
    }

    /// Returns the selected lines of the stored timeline that the replay does not reach.
    fn stored_lines(&self) -> impl Iterator<Item = Line> + use<'a> {
        let Self { survey, start, selection, cast, .. } = *self;
        let first = survey.recording.stored.as_ref().and_then(|run| run.lines.first());

        survey.stored_tail().iter().filter_map(move |line| {
            let entry = match &line.seen {
                Seen::Event { subject, accuser, message, findings, event }
                    if accuser.iter().chain([&subject.id]).any(|id| cast.is_selected(id)) =>
                {
                    Entry::Stored { event: event.clone(), message: message.clone(), findings: findings.clone() }
                }
                Seen::View { .. } if first.is_some_and(|first| std::ptr::eq(first, line)) => {
                    let message = match line.elapsed_ms {
                        0 => "this member has started",
                        _ => "the stored timeline begins here; its older part has made room for newer events",
                    };
                    Entry::Caveat { message: message.into() }
                }
                _ => return None,
            };

            let moment = survey.stored_moment(line, start);
            let observer = survey.origin.map(|(member, _)| cast.name(&member));
            selection.includes(moment).then_some(Line { moment, observer, entry })
        })
    }

    fn decode(&self, step: &Step<'_>) -> Vec<Entry> {
        let name = |id: &MemberId| self.cast.name(id);
        let mut decoder = Decoder::new(step.view, &name);

        let input = step.input.map(|input| decoder.input(input));
        let actions = Vec::from_iter(step.actions.iter().map(|action| decoder.action(action)));
        self.cast.step(step.view.me(), input.as_ref(), &actions)
    }
}
