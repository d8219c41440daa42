//! The CA's monotonic time. Every wait is measured in it, so a wrong wall clock can neither prolong
//! nor skip one.

use ifrit_core::{MemberId, Mono};
use std::{collections::BTreeMap, time::Duration};

/// The time and the check-ins since the service opened its database. Time during which the service
/// is stopped does not count.
#[derive(Debug, Default)]
pub(super) struct Uptime {
    /// The first and the latest tick.
    ticks: Option<(Mono, Mono)>,
    /// The uptime at each member's last recorded check-in.
    check_ins: BTreeMap<MemberId, Duration>,
    /// The uptime at which old check-ins were last forgotten.
    swept: Duration,
    /// The uptime up to which the database has counted the time since a restore.
    counted: Duration,
}

impl Uptime {
    /// Advances the time. Concurrent requests may report their times out of order.
    pub(super) fn tick(&mut self, now: Mono) {
        let (_, latest) = self.ticks.get_or_insert((now, now));
        *latest = now.max(*latest);
    }

    /// Returns the time for which the service has run, or `None` if this process only runs a
    /// command.
    pub(super) fn elapsed(&self) -> Option<Duration> {
        self.ticks.map(|(first, latest)| latest.since(first))
    }

    pub(super) fn on_check_in(&mut self, id: MemberId) {
        if let Some(now) = self.elapsed() {
            self.check_ins.insert(id, now);
        }
    }

    /// Returns the time since a member's last recorded check-in, if there was one since the
    /// database was opened.
    pub(super) fn since_check_in(&self, id: &MemberId) -> Option<Duration> {
        Some(self.elapsed()? - *self.check_ins.get(id)?)
    }

    /// Returns the time for which a member could have checked in, but has not.
    pub(super) fn silence(&self, id: &MemberId) -> Duration {
        self.since_check_in(id).or_else(|| self.elapsed()).unwrap_or_default()
    }

    /// Forgets the check-ins that are older than `age`, once per `age`.
    pub(super) fn forget_check_ins(&mut self, age: Duration) {
        let now = self.elapsed().unwrap_or_default();
        if now - self.swept >= age {
            self.swept = now;
            self.check_ins.retain(|_, at| now - *at <= age);
        }
    }

    /// Returns the uptime that the database has not counted yet.
    pub(super) fn uncounted(&self) -> Duration {
        self.elapsed().unwrap_or_default().saturating_sub(self.counted)
    }

    pub(super) fn on_counted(&mut self, span: Duration) {
        self.counted += span;
    }
}
