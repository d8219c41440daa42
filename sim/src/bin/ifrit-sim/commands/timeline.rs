//! Prints what a member's recording contains.
//!
//! The recording is replayed twice. The first pass, the [`Survey`], collects the members' names, so
//! that a member has its name even in the lines before the recorded member learnt it.

use ifrit_core::{
    Action, MemberId, Mono, Notification, Now,
    recorder::{self, Decoded, Decoder, ReplayError, Replayed, Step},
    view::{State, View},
};
use ifrit_node::{Event, Member, Problems, Summary, pki::RingVerifier};
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    str::FromStr,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// Interval at which the view is reviewed for problems, as in a running member.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// The last millisecond of the year 9999, beyond which RFC 3339 has no notation.
const WALL_MAX_MS: u64 = 253_402_300_799_999;

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Timeline of a member's recording (each flag implies --timeline)")]
pub(super) struct Selection {
    /// Print the events with their times, and why each member went down
    #[arg(long)]
    timeline: bool,
    /// Print only what concerns this member, and its state at the end. A name, or the start of an id
    #[arg(long, value_name = "NAME")]
    member: Option<String>,
    /// Start at this time: since the start of the recording (90s), or in UTC (2026-05-01T12:00:00)
    #[arg(long, value_name = "TIME")]
    from: Option<Time>,
    /// Stop at this time
    #[arg(long, value_name = "TIME")]
    until: Option<Time>,
    /// Also print every input (<) and action (>), decoded
    #[arg(long)]
    steps: bool,
}

impl Selection {
    pub(super) fn wants_timeline(&self) -> bool {
        let has_period = self.from.is_some() || self.until.is_some();
        self.timeline || self.steps || self.member.is_some() || has_period
    }

    fn includes(&self, moment: &Moment) -> bool {
        self.from.is_none_or(|from| from.compare(moment).is_le())
            && self.until.is_none_or(|until| until.compare(moment).is_ge())
    }
}

/// A point in a recording, as given by the user.
#[derive(Clone, Copy, Debug)]
enum Time {
    Elapsed(Duration),
    Wall(SystemTime),
}

impl Time {
    fn compare(self, moment: &Moment) -> std::cmp::Ordering {
        match self {
            Self::Elapsed(elapsed) => elapsed.cmp(&moment.elapsed),
            Self::Wall(wall) => wall.cmp(&moment.wall),
        }
    }
}

impl FromStr for Time {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let elapsed = ifrit_sim::parse_duration(text).map(Self::Elapsed);
        elapsed
            .or_else(|| humantime::parse_rfc3339_weak(text).ok().map(Self::Wall))
            .ok_or("expected a duration such as 90s, or a time in UTC such as 2026-05-01T12:00:00")
    }
}

/// The time of a step.
struct Moment {
    /// Time since the start of the recording.
    elapsed: Duration,
    /// The recorded member's wall clock.
    wall: SystemTime,
}

impl Moment {
    fn new(now: Now, start: Mono) -> Self {
        let wall = UNIX_EPOCH + Duration::from_millis(now.wall.0.min(WALL_MAX_MS));
        Self { elapsed: now.mono.since(start), wall }
    }
}

/// Replays `recording` and prints the selected part. The inner result is that of the replay.
///
/// # Errors
/// Fails if the selection matches nothing.
pub(super) fn print(
    recording: &[u8],
    selection: &Selection,
    json: bool,
) -> Result<Result<Replayed, ReplayError>, String> {
    let mut survey = Survey::default();
    let surveyed = recorder::replay_with(recording, Arc::new(RingVerifier), |step| {
        survey.add(&step, selection);
    });
    // If the replay fails later on, the steps before that are still worth reading.
    if survey.steps == 0 {
        return Ok(surveyed);
    }

    let Some(last_step) = survey.last_selected else {
        let length = humantime::format_duration(Duration::from_secs(survey.length.as_secs()));
        return Err(format!("nothing was recorded in that period; the recording lasts {length}"));
    };
    let members = selection.member.as_deref().map(|name| survey.find(name)).transpose()?;

    let mut timeline = Timeline {
        selection,
        survey: &survey,
        members,
        json,
        remaining_steps: last_step,
        history: BTreeMap::new(),
        problems: Problems::default(),
        next_review: Mono(0),
    };
    Ok(recorder::replay_with(recording, Arc::new(RingVerifier), |step| timeline.add(&step)))
}

/// What must be known about a recording before its first line is printed.
#[derive(Default)]
struct Survey {
    members: BTreeMap<MemberId, Member>,
    start: Mono,
    length: Duration,
    steps: u64,
    /// The number of steps up to and including the last one in the selected period.
    last_selected: Option<u64>,
}

impl Survey {
    fn add(&mut self, step: &Step<'_>, selection: &Selection) {
        if self.steps == 0 {
            self.start = step.now.mono;
            self.remember(step.view.me(), &step.view);
            for member in step.view.members() {
                self.remember(member.id, &step.view);
            }
        }
        for id in notifications(step).filter_map(Notification::subject) {
            self.remember(id, &step.view);
        }

        let moment = Moment::new(step.now, self.start);
        self.steps += 1;
        self.length = moment.elapsed;
        if selection.includes(&moment) {
            self.last_selected = Some(self.steps);
        }
    }

    fn remember(&mut self, id: MemberId, view: &View<'_>) {
        // A member that has expired is no longer in the view, but keeps its name here.
        let member = Member::in_view(id, view, State::Expired);
        if member.label().is_some() || !self.members.contains_key(&id) {
            self.members.insert(id, member);
        }
    }

    fn name(&self, id: &MemberId) -> String {
        self.members.get(id).map_or_else(|| id.short().to_string(), Member::display_name)
    }

    /// Returns the members that `name` selects. A host that was replaced has had several ids.
    fn find(&self, name: &str) -> Result<BTreeSet<MemberId>, String> {
        let matches = |member: &&Member| {
            member.name.as_deref() == Some(name)
                || member.declared_name.as_deref() == Some(name)
                || (name.starts_with("m-") && member.id.to_string().starts_with(name))
        };
        let found: BTreeSet<_> =
            self.members.values().filter(matches).map(|member| member.id).collect();
        if !found.is_empty() {
            return Ok(found);
        }

        let mut names: Vec<_> = self.members.values().map(Member::display_name).collect();
        names.sort();
        let names = ifrit_node::internals::some_of(&names);
        Err(format!("the recording has no member {name:?}; its members are {names}"))
    }
}

fn notifications<'a>(step: &Step<'a>) -> impl Iterator<Item = &'a Notification> + use<'a> {
    step.actions.iter().filter_map(|action| match action {
        Action::Notify(notification) => Some(notification),
        _ => None,
    })
}

/// One line of the timeline, as printed by `--json`.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
enum Entry<'a> {
    Input {
        kind: &'static str,
        message: &'a str,
        members: &'a [MemberId],
    },
    Action {
        kind: &'static str,
        message: &'a str,
        members: &'a [MemberId],
    },
    Event {
        #[serde(flatten)]
        event: &'a Event,
        message: String,
        findings: Vec<String>,
    },
    /// The state of the selected member at the end of the period.
    State {
        member: MemberId,
        #[serde(flatten)]
        summary: Summary,
    },
}

impl Entry<'_> {
    /// Returns the line, and the details below it.
    fn text(&self) -> (String, &[String]) {
        match self {
            Self::Input { kind, message, .. } => (format!("< {kind} {message}"), &[]),
            Self::Action { kind, message, .. } => (format!("  > {kind} {message}"), &[]),
            Self::Event { message, findings, .. } => (message.clone(), findings),
            Self::State { summary, .. } => {
                (format!("at the end: {}", summary.conclusion), &summary.findings)
            }
        }
    }
}

#[derive(Serialize)]
struct Line<'a> {
    format: u32,
    time: String,
    elapsed_ms: u128,
    #[serde(flatten)]
    entry: &'a Entry<'a>,
}

struct Timeline<'a> {
    selection: &'a Selection,
    survey: &'a Survey,
    /// The selected members, or `None` for all.
    members: Option<BTreeSet<MemberId>>,
    json: bool,
    /// Steps until the end of the selected period.
    remaining_steps: u64,
    history: BTreeMap<MemberId, Vec<(Mono, Notification)>>,
    problems: Problems,
    next_review: Mono,
}

impl Timeline<'_> {
    fn add(&mut self, step: &Step<'_>) {
        if self.remaining_steps == 0 {
            return;
        }
        self.remaining_steps -= 1;

        // Steps before the period are not printed, but may explain what happens in it.
        let events = self.record(step);
        let moment = Moment::new(step.now, self.survey.start);
        if !self.selection.includes(&moment) {
            return;
        }

        if self.selection.steps {
            self.print_decoded(step, &moment);
        }
        for event in events.iter().filter(|event| self.concerns_selection(event, &step.view)) {
            let findings = match event {
                Event::Down { member, .. } => self.explain(member.id, step).findings,
                _ => Vec::new(),
            };
            self.print(&moment, &Entry::Event { event, message: event.to_string(), findings });
        }

        if self.remaining_steps == 0 {
            for &member in self.members.iter().flatten() {
                self.print(&moment, &Entry::State { member, summary: self.explain(member, step) });
            }
        }
    }

    /// Updates the history and the problems, and returns the step's events.
    fn record(&mut self, step: &Step<'_>) -> Vec<Event> {
        let now = step.now.mono;
        let mut events = Vec::new();

        for notification in notifications(step) {
            let Some(event) = Event::new(notification, &step.view) else { continue };
            let subject = notification.subject().unwrap_or_else(|| step.view.me());
            self.history.entry(subject).or_default().push((now, notification.clone()));
            self.problems.record(&event, now);
            events.push(event);
        }

        if now >= self.next_review {
            self.next_review = now + REVIEW_INTERVAL;
            events.extend(self.problems.review(&step.view, now));
        }
        events
    }

    fn explain(&self, id: MemberId, step: &Step<'_>) -> Summary {
        let history = self.history.get(&id).into_iter().flatten();
        let history = history.map(|(at, notification)| (*at, notification));
        Summary::new(&step.view, id, history, step.now.mono, &|id| self.survey.name(id))
    }

    fn is_selected(&self, id: &MemberId) -> bool {
        self.members.as_ref().is_none_or(|members| members.contains(id))
    }

    /// Returns `true` if a selected member is the subject of the event, or the accuser in it.
    fn concerns_selection(&self, event: &Event, view: &View<'_>) -> bool {
        let subject = event.member().map_or_else(|| view.me(), |member| member.id);
        self.is_selected(&subject)
            || event.evidence().is_some_and(|evidence| self.is_selected(&evidence.accuser))
    }

    fn print_decoded(&self, step: &Step<'_>, moment: &Moment) {
        let name = |id: &MemberId| self.survey.name(id);
        let mut decoder = Decoder::new(step.view, &name);
        let is_wanted = |decoded: &Decoded| {
            self.is_selected(&step.view.me())
                || decoded.members.iter().any(|id| self.is_selected(id))
        };

        let input = step.input.map(|input| decoder.input(input));
        let actions = step.actions.iter().map(|action| decoder.action(action));
        let actions: Vec<_> = actions.filter(is_wanted).collect();

        // An action makes no sense without the input that caused it.
        let input = input.filter(|input| is_wanted(input) || !actions.is_empty());
        if let Some(Decoded { kind, text, members, .. }) = &input {
            self.print(moment, &Entry::Input { kind, message: text, members });
        }
        for Decoded { kind, text, members, .. } in &actions {
            self.print(moment, &Entry::Action { kind, message: text, members });
        }
    }

    fn print(&self, moment: &Moment, entry: &Entry<'_>) {
        let time = humantime::format_rfc3339_millis(moment.wall).to_string();
        if self.json {
            let line = Line { format: 1, time, elapsed_ms: moment.elapsed.as_millis(), entry };
            anstream::println!("{}", serde_json::json!(line));
            return;
        }

        let prefix = format!("{time} {:>9.3}s  ", moment.elapsed.as_secs_f64());
        let (text, details) = entry.text();
        anstream::println!("{prefix}{}", text.trim_end());
        for detail in details {
            anstream::println!("{:indent$}  {detail}", "", indent = prefix.len());
        }
    }
}
