//! HTML report for a single real member, built by replaying a trace recorded with `ifrit agent
//! --record`.

use super::{
    curves::{area, key, log_scale, steps},
    document,
    scale::{Scale, nice},
    time::{self, LEFT, WIDTH},
};
use crate::numbers;
use ifrit_core::{
    Action, Input, MemberId, Mono, Notification, Now,
    crypto::Verifier,
    recorder::{Ended, MAGIC, ReplayError, ReplayObserver, Replayed, replay_observed},
    view::View,
};
use ifrit_node::Event as MemberEvent;
use maud::{Markup, html};
use std::{collections::BTreeMap, sync::Arc};

/// Maximum number of time buckets. When it is exceeded, the bucket width doubles.
const BUCKETS_MAX: usize = 600;
/// Maximum number of notifications listed.
const NOTICES: usize = 200;
const PLOT: f64 = 150.0;

/// Returns `true` if `file` is the trace of a real member rather than of a simulation.
pub fn is_member_trace(file: &[u8]) -> bool {
    file.starts_with(&MAGIC)
}

/// Renders the HTML report for a recorded member.
///
/// # Errors
/// Fails if the file is not a member trace. A damaged trace or a divergent replay is reported on
/// the page instead.
pub fn member_page(trace: &[u8], verifier: Arc<dyn Verifier>) -> Result<String, ReplayError> {
    let mut watched = ReplayStats::default();
    let replayed = replay_observed(trace, verifier, &mut watched);
    if watched.buckets.is_empty()
        && let Err(error) = replayed
    {
        return Err(error);
    }
    Ok(page(&watched, &replayed))
}

#[derive(Debug, Default)]
struct ReplayStats {
    me: Option<MemberId>,
    start: Mono,
    /// Bucket width in seconds, a power of two. 0 before the first event.
    bucket_s: u64,
    buckets: Vec<Bucket>,
    notices: Vec<(f64, String)>,
    counts: BTreeMap<&'static str, u64>,
}

/// Statistics for one or more seconds of the run.
#[derive(Clone, Copy, Debug, Default)]
struct Bucket {
    live: usize,
    known: usize,
    links: usize,
    received: u64,
    sent: u64,
}

impl ReplayStats {
    /// Returns the bucket for `now`. Skipped buckets repeat the previous bucket's gauges, with no
    /// traffic.
    fn bucket(&mut self, now: Now) -> &mut Bucket {
        if self.bucket_s == 0 {
            self.start = now.mono;
            self.bucket_s = 1;
        }
        let second = now.mono.since(self.start).as_secs();
        while second / self.bucket_s >= BUCKETS_MAX as u64 {
            self.buckets = self.buckets.chunks(2).map(merge).collect();
            self.bucket_s *= 2;
        }
        let at = (second / self.bucket_s) as usize;
        let quiet =
            Bucket { received: 0, sent: 0, ..self.buckets.last().copied().unwrap_or_default() };
        if self.buckets.len() <= at {
            self.buckets.resize(at + 1, quiet);
        }
        &mut self.buckets[at]
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }
}

fn merge(pair: &[Bucket]) -> Bucket {
    let sum = |of: fn(&Bucket) -> u64| pair.iter().map(of).sum();
    let last = pair.last().copied().unwrap_or_default();
    Bucket { received: sum(|bucket| bucket.received), sent: sum(|bucket| bucket.sent), ..last }
}

impl ReplayObserver for ReplayStats {
    fn event(&mut self, now: Now, event: &Input<'_>, view: View<'_>) {
        self.me = Some(view.me());
        let (live, known, links) = (view.live(), view.known(), view.links().count());
        let bucket = self.bucket(now);
        bucket.live = live;
        bucket.known = known;
        bucket.links = links;
        match event {
            Input::Datagram { bytes, .. }
            | Input::Packet { bytes, .. }
            | Input::Frame { bytes, .. } => bucket.received += bytes.len() as u64,
            Input::LinkUp { .. } => self.count("links established"),
            Input::LinkDown { .. } => self.count("links lost or dials failed"),
            _ => {}
        }
    }

    fn action(&mut self, now: Now, action: &Action) {
        match action {
            Action::Datagram { bytes, .. }
            | Action::Packet { bytes, .. }
            | Action::Frame { bytes, .. } => {
                self.bucket(now).sent += bytes.len() as u64;
            }
            Action::Dial { .. } | Action::DialSeed { .. } => self.count("dials"),
            Action::Disconnect { .. } => self.count("links closed locally"),
            Action::Notify(_) | Action::Persist { .. } | Action::Wait { .. } => {}
        }
    }

    fn notification(&mut self, now: Now, notification: &Notification, view: View<'_>) {
        // Start the first bucket, because the initial notifications precede any event.
        self.bucket(now);
        self.count(category(notification));
        if self.notices.len() < NOTICES
            && let Some(event) = MemberEvent::new(notification, &view)
        {
            self.notices.push((now.mono.since(self.start).as_secs_f64(), event.to_string()));
        }
    }
}

/// Returns the name of the counter for a notification.
fn category(notification: &Notification) -> &'static str {
    match notification {
        Notification::Joined { .. } => "joins",
        Notification::Up { .. } => "members that came up",
        Notification::Accused { .. } => "accusations stored",
        Notification::AccusedMyself { .. } => "accusations against this member",
        Notification::Rebutted { .. } => "rebuttals by other members",
        Notification::Down { .. } | Notification::Died { .. } => "members that went down",
        Notification::Left { .. } => "members that left",
        Notification::Message { .. } => "messages received",
        Notification::Sent { .. } => "messages sent",
        _ => "other notifications",
    }
}

fn page(watched: &ReplayStats, replayed: &Result<Replayed, ReplayError>) -> String {
    let me = watched.me.map_or_else(|| "a member".to_owned(), |me| me.short().to_string());
    let title = format!("{me}: recorded run");
    let long = (watched.buckets.len() as u64 * watched.bucket_s) as f64;
    let body = html! {
        header {
            @match replayed {
                Ok(replayed) => {
                    div.verdict.pass { "✓ replay matches" }
                    h1 { (title) }
                    p.soft {
                        (numbers::count(replayed.events)) " events and " (numbers::count(replayed.actions)) " actions match bit for bit; "
                        (ended(replayed.ended)) " Recorded by version " (replayed.version) "."
                    }
                }
                Err(error) => {
                    div.verdict.fail { "✗ replay failed" }
                    h1 { (title) }
                    pre { (error) }
                }
            }
        }
        section { h2 { "View" } figure { (views(watched, long)) } }
        section { h2 { "Traffic" } figure { (traffic(watched, long)) } p.soft { "Datagram and frame bytes, excluding QUIC, UDP and IP overhead." } }
        section {
            h2 { "Counters" }
            table { tbody { @for (what, count) in &watched.counts { tr { th scope="row" { (what) } td.n { (numbers::count(*count)) } } } } }
        }
        section {
            h2 { "Application notifications" }
            @if watched.notices.is_empty() { p.calm { "None." } }
            ol.story { @for (at, words) in &watched.notices { li { span.when { (numbers::seconds(*at)) } span { (words) } } } }
            @if watched.notices.len() == NOTICES { p.soft { "Only the first " (NOTICES) " are shown." } }
        }
    };
    document(&title, &body)
}

fn ended(ended: Ended) -> &'static str {
    match ended {
        Ended::Complete => "the run ended normally.",
        Ended::Gap => "the recorder then ran out of space.",
        Ended::Truncated { .. } => "the trace is truncated.",
    }
}

fn points(watched: &ReplayStats, value: impl Fn(&Bucket) -> f64) -> Vec<(f64, f64)> {
    let at = |(at, bucket)| ((at as u64 * watched.bucket_s) as f64, value(bucket));
    watched.buckets.iter().enumerate().map(at).collect()
}

fn time_scale(long: f64) -> Scale {
    Scale { from: 0.0, to: long.max(1.0), start: LEFT, end: WIDTH - 18.0 }
}

fn views(watched: &ReplayStats, long: f64) -> Markup {
    let (top, bottom) = (34.0, 34.0 + PLOT);
    let most =
        watched.buckets.iter().map(|bucket| bucket.known.max(bucket.links)).max().unwrap_or(1);
    let (time, scale) = (
        time_scale(long),
        Scale { from: 0.0, to: nice(most.max(1) as f64 * 1.02), start: bottom, end: top },
    );
    html! {
        svg viewBox={ "0 0 " (WIDTH) " " (bottom + 42.0) } role="img" aria-label="Live members, known members and links over time" {
            (time::axis(time, top, bottom))
            (time::name(time, bottom, "seconds since start"))
            (time::values(scale, time, "members", time::label))
            path.expected d=(steps(&points(watched, |bucket| bucket.known as f64), long, time, scale)) {}
            path.most d=(steps(&points(watched, |bucket| bucket.links as f64), long, time, scale)) {}
            path.mean d=(steps(&points(watched, |bucket| bucket.live as f64), long, time, scale)) {}
        }
        p.legend { (key("mean", "live")) (key("expected", "known")) (key("most", "links")) }
    }
}

fn traffic(watched: &ReplayStats, long: f64) -> Markup {
    let (top, bottom) = (34.0, 34.0 + PLOT);
    let rate = |bytes: u64| bytes as f64 / watched.bucket_s.max(1) as f64;
    let all: Vec<_> = watched
        .buckets
        .iter()
        .flat_map(|bucket| [rate(bucket.sent), rate(bucket.received)])
        .collect();
    let most = all.iter().copied().fold(10.0, f64::max);
    let least = all.iter().copied().filter(|rate| *rate > 0.0).fold(most, f64::min);
    let (time, scale) = (time_scale(long), log_scale(least, most, bottom, top));
    let log = |bytes: u64| rate(bytes).max(1.0).log10();
    let received = points(watched, |bucket| log(bucket.received));
    html! {
        svg viewBox={ "0 0 " (WIDTH) " " (bottom + 42.0) } role="img" aria-label="Bytes sent and received per second, over time" {
            (time::axis(time, top, bottom))
            (time::name(time, bottom, "seconds since start"))
            (time::values(scale, time, "bytes per second (log scale)", |power| numbers::bytes(10_f64.powf(power))))
            path.spread d=(area(&points(watched, |_| 0.0), &received, long, time, scale)) {}
            path.mean d=(steps(&points(watched, |bucket| log(bucket.sent)), long, time, scale)) {}
        }
        p.legend { (key("mean", "sent")) (key("spread", "received")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;
    use ifrit_core::Wall;

    #[test]
    fn bucket_count_is_bounded_for_very_long_runs() {
        let mut watched = ReplayStats::default();
        let at = |seconds: u64| Now { mono: Mono(0) + Duration::from_secs(seconds), wall: Wall(0) };
        watched.bucket(at(0)).sent = 3;
        watched.bucket(at(5)).sent += 4;
        assert_eq!((watched.buckets.len(), watched.bucket_s), (6, 1));
        watched.bucket(at(18_000_000_000)).live = 9;
        assert!(watched.buckets.len() <= BUCKETS_MAX && watched.bucket_s >= 30_000_000);
        assert_eq!(
            (watched.buckets[0].sent, watched.buckets[watched.buckets.len() - 1].live),
            (7, 9)
        );
    }
}
