//! The playback of the recordings of real members.

use super::{
    files::Recording,
    recordings::REVIEW_INTERVAL,
    survey::{DIVERGED, Members, Survey, notifications},
};
use ifrit_core::{
    MemberId, Mono,
    recorder::{ReplayError, Replayed},
};
use ifrit_driver::driver::timeline::{Seen, Sighting, Subject};
use ifrit_node::{ProblemKind, internals::escaped};
use ifrit_sim::trace::playback::{Entry, Observer, PeerState, Playback, PlaybackBuilder, Roster};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// Size of the stored events that a page shows, for all observers together. It stays below the
/// builder's own limit, which would drop the latest events.
const STORED_BYTES_MAX: usize = 2_500_000;
/// Time by which the stored timeline may outlast a replay that has shown the whole run.
const SAME_END_MS: u64 = 1_000;

/// What some recordings contain.
pub(in crate::commands) struct Recorded {
    pub(in crate::commands) playback: Playback,
    /// The start of the earliest recording.
    pub(in crate::commands) start: SystemTime,
    /// The result of each replay.
    pub(in crate::commands) results: Vec<Option<Result<Replayed, ReplayError>>>,
}

/// The members that the recordings mention, in order of their names.
struct Names {
    names: Vec<String>,
    indices: BTreeMap<MemberId, usize>,
}

impl Names {
    fn new(members: &Members) -> Self {
        let mut sorted = Vec::from_iter(members.names());
        // Sorting by length first puts `web-2` before `web-10`.
        sorted.sort_by(|(_, a), (_, b)| (a.len(), a).cmp(&(b.len(), b)));

        // A host that was replaced has had several ids, and any member can declare another's name.
        let mut names = Vec::new();
        for namesakes in sorted.chunk_by(|a, b| a.1 == b.1) {
            names.extend(namesakes.iter().map(|(id, name)| match namesakes.len() {
                1 => escaped(name),
                _ => format!("{} ({})", escaped(name), id.short()),
            }));
        }

        Self { names, indices: sorted.into_iter().map(|(id, _)| id).zip(0..).collect() }
    }
}

impl Roster for Names {
    fn index(&self, id: &MemberId) -> Option<usize> {
        self.indices.get(id).copied()
    }

    fn name(&self, id: &MemberId) -> String {
        self.index(id).map_or_else(|| id.short().to_string(), |index| self.names[index].clone())
    }
}

/// Replays the recordings, or takes a run from its stored timeline if that goes further.
pub(in crate::commands) fn playback(recordings: &[Recording]) -> Recorded {
    let mut members = Members::default();
    let mut surveys =
        Vec::from_iter(recordings.iter().map(|recording| Survey::new(recording, &mut members)));
    let results = surveys.iter().map(|survey| survey.result.clone()).collect();
    let roster = Names::new(&members);

    surveys.sort_by_key(|survey| survey.origin.map(|(_, at)| at));
    let observers =
        BTreeSet::from_iter(surveys.iter().filter_map(|it| roster.index(&it.origin?.0)));
    let runs = select_runs(&surveys, STORED_BYTES_MAX / observers.len().max(1));
    let start = runs.iter().map(|run| run.start).min().unwrap_or(UNIX_EPOCH);

    let builder = PlaybackBuilder::new(&Vec::from_iter(observers));
    let mut page = Page { builder, roster, start, until_ms: 1, caveats: Vec::new() };
    for run in &runs {
        match run.stored {
            Some((earlier, shown)) => page.add_stored(run, earlier, shown),
            None => page.add_replay(run),
        }
    }

    let mut playback = page.builder.finish(page.roster.names, page.until_ms);
    playback.caveats.extend(page.caveats);
    if runs.len() < surveys.iter().filter(|survey| survey.origin.is_some()).count() {
        playback.caveats.push("To keep the page small, it omits the oldest runs.".into());
    }
    Recorded { playback, start, results }
}

/// The part of a run that the page shows.
struct Run<'a> {
    survey: &'a Survey<'a>,
    member: MemberId,
    start: SystemTime,
    /// The stored lines before that part, and those in it. `None` if the run is replayed.
    stored: Option<(&'a [Sighting], &'a [Sighting])>,
}

/// Keeps the latest stored events of each observer that fit into `bytes_max`.
fn select_runs<'a>(surveys: &'a [Survey<'a>], bytes_max: usize) -> Vec<Run<'a>> {
    let mut sizes = BTreeMap::<MemberId, usize>::new();
    let mut runs = Vec::new();

    for survey in surveys.iter().rev() {
        let Some((member, origin)) = survey.origin else { continue };
        let goes_further = |line: &Sighting| {
            matches!(line.seen, Seen::Event { .. })
                || Some(line.elapsed_ms.saturating_sub(SAME_END_MS)) > survey.replayed_ms()
        };
        let Some(run) = survey
            .recording
            .stored
            .as_ref()
            .filter(|_| survey.stored_tail().iter().any(goes_further))
        else {
            runs.push(Run { survey, member, start: origin, stored: None });
            continue;
        };

        let size = sizes.entry(member).or_default();
        let fits = |line: &&Sighting| {
            if let Seen::Event { message, findings, .. } = &line.seen {
                *size += 100 + message.len() + findings.iter().map(String::len).sum::<usize>();
            }
            *size <= bytes_max
        };
        let (earlier, shown) =
            run.lines.split_at(run.lines.len() - run.lines.iter().rev().take_while(fits).count());

        if let Some(first) = shown.first() {
            let start =
                origin.checked_add(Duration::from_millis(first.elapsed_ms)).unwrap_or(origin);
            runs.push(Run { survey, member, start, stored: Some((earlier, shown)) });
        }
    }

    runs.reverse();
    runs
}

/// A playback in the making.
struct Page {
    builder: PlaybackBuilder,
    roster: Names,
    start: SystemTime,
    until_ms: u64,
    caveats: Vec<String>,
}

impl Page {
    fn add_replay(&mut self, Run { survey, member, .. }: &Run<'_>) {
        let (Some(index), Some(first)) = (self.roster.index(member), survey.steps.first()) else {
            return;
        };
        let millis = |now| survey.moment(now, self.start).elapsed.as_millis() as u64;

        let mut at_ms = millis(*first);
        let mut next_review = Mono::ORIGIN;
        let mut diverged_at_ms = None;
        self.builder.begin(index, at_ms, 0);

        // The survey has already returned the result of this replay.
        survey.recording.replay(|step| {
            at_ms = at_ms.max(millis(step.now));
            diverged_at_ms = diverged_at_ms.or_else(|| step.has_diverged.then_some(at_ms));
            let observer = Observer {
                index,
                view: step.view,
                now: step.now.mono,
                at_ms,
                roster: &self.roster,
            };

            notifications(&step)
                .for_each(|notification| self.builder.notify(&observer, notification));
            if observer.now >= next_review {
                next_review = observer.now + REVIEW_INTERVAL;
                self.builder.review(&observer);
            }
        });

        if let Some(at_ms) = diverged_at_ms {
            let name = self.roster.name(member);
            self.caveats
                .push(format!("The view of {name} at {:.1} s: {DIVERGED}.", at_ms as f64 / 1e3));
        }
        self.end(index, at_ms);
    }

    fn add_stored(
        &mut self,
        Run { survey, member, .. }: &Run<'_>,
        earlier: &[Sighting],
        shown: &[Sighting],
    ) {
        let Some(index) = self.roster.index(member) else { return };
        let start = self.start;
        let millis = |line| survey.stored_moment(line, start).elapsed.as_millis() as u64;
        self.builder.begin(index, millis(&shown[0]), 0);

        if shown[0].elapsed_ms > 0 {
            self.caveats.push(format!(
                "The page has only the latest part of the timeline of {}.",
                self.roster.name(member)
            ));

            let mut states = BTreeMap::new();
            for line in earlier.iter().chain(&shown[..1]) {
                match &line.seen {
                    Seen::View { members, .. } => {
                        states.extend(members.iter().map(|it| (it.id, it)))
                    }
                    Seen::Event { subject, .. } => _ = states.insert(subject.id, subject),
                    Seen::Alive => {}
                }
            }
            for subject in states.into_values() {
                let lines =
                    ["state".into(), format!("is {} when the timeline begins", subject.state)];
                self.push(index, millis(&shown[0]), subject, None, &lines);
            }
        }

        for line in shown {
            if let Seen::Event { subject, accuser, message, findings, event } = &line.seen {
                let kind = event["event"].as_str().unwrap_or_default().to_owned();
                let lines = [&[kind, message.clone()], &findings[..]].concat();
                self.push(index, millis(line), subject, *accuser, &lines);
            }
        }
        self.end(index, shown.last().map_or(0, millis));
    }

    /// Adds an entry, whose first line is its kind.
    fn push(
        &mut self,
        observer: usize,
        at_ms: u64,
        subject: &Subject,
        accuser: Option<MemberId>,
        lines: &[String],
    ) {
        let Some(member) = self.roster.index(&subject.id) else { return };
        let is_unreachable = [ProblemKind::Unreachable, ProblemKind::NoLink]
            .iter()
            .any(|kind| kind.as_str() == lines[0]);
        let state = PeerState::of(subject.state, subject.is_draining, is_unreachable);

        let accuser = accuser.and_then(|id| self.roster.index(&id));
        self.builder.push(
            observer,
            Entry { at_ms, member, state, accuser, texts: Vec::new() },
            lines,
        );
    }

    fn end(&mut self, observer: usize, at_ms: u64) {
        // The log includes the moment of its last step.
        self.builder.end(observer, at_ms.saturating_add(1));
        self.until_ms = self.until_ms.max(at_ms);
    }
}
