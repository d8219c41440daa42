//! The window's rules, one round trip at a time. `tests/library/paths.rs` tests them on links.

use super::*;

const MAX_ROUND_TRIP: Duration = Duration::from_millis(150);

/// A link that always fills its window.
struct Link {
    window: Window,
    start: Instant,
    now: Instant,
}

impl Link {
    /// Returns a link whose window has grown for six round trips of 100 ms.
    fn new() -> Self {
        let now = crate::node::tests::network::origin();
        let mut link = Self { window: Window::new(now, MAX_ROUND_TRIP), start: now, now };
        (0..6).for_each(|_| _ = link.round(100));
        link
    }

    /// Sends a window, which is acknowledged after `ms`. Returns the new size.
    fn round(&mut self, ms: u64) -> u64 {
        let sent = self.now + Duration::from_micros(1);
        self.window.on_sent(sent);
        self.now = sent + Duration::from_millis(ms);

        let wall = Wall::UNIX_EPOCH + (self.now - self.start);
        let bytes = self.window.size();
        self.window.on_ack(self.now, wall, Ack { sent, bytes, burst: bytes, in_flight: 0 });
        self.window.size()
    }

    fn lose(&mut self, bytes: u64) -> u64 {
        self.window.on_loss(self.now, self.now, bytes);
        self.window.size()
    }
}

#[test]
fn queue_cuts_the_window_until_it_is_gone() {
    let mut link = Link::new();
    let full = link.window.size();

    assert_eq!(link.round(600), full / 4);
    assert_eq!(link.round(600), full / 16);
    assert!((0..20).map(|_| link.round(100)).last() > Some(full));
}

#[test]
fn foreign_delay_is_tested_again_in_the_next_minute() {
    let mut link = Link::new();

    let is_cut = |_: &u32| link.window.size() > link.round(1000);
    assert_eq!(Vec::from_iter((0..80).filter(is_cut)), [0, 1, 2, 3, 59, 60, 61, 62]);
}

#[test]
fn foreign_delay_is_forgotten_once_it_has_ended() {
    let mut link = Link::new();
    (0..6).for_each(|_| _ = link.round(1000));
    (0..6).for_each(|_| _ = link.round(100));

    // A cut for growth would leave at least half.
    let before = link.window.size();
    assert!(link.round(1000) < before / 4);
}

#[test]
fn narrow_window_pauses_after_whole_packets_only_while_there_is_a_queue() {
    let mut link = Link::new();
    (0..3).for_each(|_| _ = link.round(3000));
    assert_eq!(link.window.batch(), Some(2 * PAYLOAD));

    let mut pause_after = |ms| {
        let sent = link.now + Duration::from_micros(1);
        link.now = sent + Duration::from_millis(ms);
        let ack = Ack { sent, bytes: 2 * PAYLOAD, burst: 2 * PAYLOAD, in_flight: 0 };
        link.window.on_ack(link.now, Wall::UNIX_EPOCH, ack);

        let pause = link.window.resumes_at(link.now).map(|at| at - link.now);
        link.now += pause.unwrap_or_default();
        pause
    };
    assert!(pause_after(250).is_some_and(|pause| pause > Duration::from_millis(500)));
    assert_eq!(pause_after(100), None);
}

#[test]
fn long_route_is_tested_only_once() {
    let now = crate::node::tests::network::origin();
    let mut link = Link { window: Window::new(now, MAX_ROUND_TRIP), start: now, now };

    let is_cut = |_: &u32| link.window.size() > link.round(5000);
    assert!((0..20).filter(is_cut).all(|round| round < 4));
}

#[test]
fn loss_cuts_the_window_only_with_a_queue_or_beyond_its_budget() {
    let mut link = Link::new();
    let full = link.window.size();
    assert_eq!(link.lose(1200), full);

    let queued = link.round(150);
    assert!(link.lose(1200) < queued * 2 / 3);

    let mut link = Link::new();
    assert_eq!(link.lose(12_000), (full as f64 * LOSS_FACTOR) as u64);
}

#[test]
fn idle_link_keeps_only_a_short_burst() {
    let mut link = Link::new();
    let full = link.window.size();

    link.window.on_sent(link.now + Duration::from_secs(2));
    assert!(link.window.size().abs_diff(full * 3 / 10) <= 1);
}
