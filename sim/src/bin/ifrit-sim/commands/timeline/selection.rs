//! The part of a timeline that the user has asked for.

use std::{
    str::FromStr,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

const DAY: Duration = Duration::from_hours(24);
/// The last millisecond of the year 9999, beyond which RFC 3339 has no notation.
const WALL_MAX_MS: u64 = 253_402_300_799_999;

#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Timeline (each flag implies --timeline)")]
pub(in crate::commands) struct Selection {
    /// Print the events with their times, and why each member went down
    #[arg(long)]
    timeline: bool,
    /// Print only what concerns this member, and its state at the end. Give a name or an id prefix,
    /// or in a simulation the member's number
    #[arg(long, value_name = "NAME")]
    pub(super) member: Option<String>,
    /// In a simulation, print only what this member saw
    #[arg(long, value_name = "N")]
    pub(super) observer: Option<usize>,
    /// Start at this time, given as a duration since the start (90s) or, for recordings, in UTC
    /// (12:00:00, 2026-05-01T12:00:00)
    #[arg(long, value_name = "TIME")]
    pub(super) from: Option<Time>,
    /// Stop at this time
    #[arg(long, value_name = "TIME")]
    pub(super) until: Option<Time>,
    /// Also print every input (<) and action (>), decoded
    #[arg(long)]
    pub(super) steps: bool,
}

impl Selection {
    pub(in crate::commands) fn wants_timeline(&self) -> bool {
        let has_period = self.from.is_some() || self.until.is_some();
        let has_member = self.member.is_some() || self.observer.is_some();
        self.timeline || self.steps || has_member || has_period
    }

    /// Gives each time of day a date: the first on which it is between `start` and `end`, or else
    /// that of `start`.
    pub(super) fn dated(&self, start: SystemTime, end: SystemTime) -> Self {
        let date = |time| {
            let Time::OfDay(since_midnight) = time else { return time };
            let days =
                start.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() / DAY.as_secs();
            let first = UNIX_EPOCH + Duration::from_secs(days * DAY.as_secs()) + since_midnight;
            Time::Wall(if first < start && first + DAY <= end { first + DAY } else { first })
        };
        Self { from: self.from.map(date), until: self.until.map(date), ..self.clone() }
    }

    /// Returns `true` if `moment` is in the selected period, whose times must be
    /// [dated](Self::dated).
    pub(super) fn includes(&self, moment: Moment) -> bool {
        let compare = |time| match time {
            Time::Elapsed(elapsed) => elapsed.cmp(&moment.elapsed),
            Time::Wall(wall) => wall.cmp(&moment.wall),
            Time::OfDay(_) => unreachable!("the selection is dated"),
        };
        self.from.is_none_or(|from| compare(from).is_le())
            && self.until.is_none_or(|until| compare(until).is_ge())
    }
}

/// A point in a timeline, as given by the user.
#[derive(Clone, Copy, Debug)]
pub(super) enum Time {
    Elapsed(Duration),
    Wall(SystemTime),
    /// Time since midnight in UTC.
    OfDay(Duration),
}

impl FromStr for Time {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let wall = |text: &str| humantime::parse_rfc3339_weak(text).ok();
        let of_day = || wall(&format!("1970-01-01T{text}"))?.duration_since(UNIX_EPOCH).ok();

        ifrit_driver::duration::parse_duration(text).ok()
            .map(Self::Elapsed)
            .or_else(|| wall(text).map(Self::Wall))
            .or_else(|| of_day().map(Self::OfDay))
            .ok_or("expected a duration such as 90s, or a time in UTC such as 12:00:00 or 2026-05-01T12:00:00")
    }
}

/// The time of a line.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    /// Time since the start of the timeline.
    pub(super) elapsed: Duration,
    /// The observer's wall clock.
    pub(super) wall: SystemTime,
}

pub(super) fn system_time(wall: ifrit_core::Wall) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(wall.as_unix_millis().min(WALL_MAX_MS))
}
