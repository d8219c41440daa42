//! Tests of the monitor, without a network.

use super::*;
use crate::{
    limits::TRAIN_ROUNDS,
    membership::fixture::{RINGS, cluster, id, now, world},
};

/// A monitor whose members all acknowledge its pings at once, except one.
struct Fixture {
    monitor: Monitor,
    members: Membership,
    ms: u64,
    suspect: MemberId,
    is_silent: bool,
    can_probe: bool,
    /// The token of the last ping to the suspect.
    token: u64,
}

impl Fixture {
    fn new() -> Self {
        let members = world(&cluster(RINGS));
        let mut monitor = Monitor::new(id(0), true, Mono(0));
        monitor.on_changes(&Touched::all(), &members, now(0));
        let suspect = *monitor.targets.keys().next().unwrap();

        let mut fixture =
            Self { monitor, members, ms: 0, suspect, is_silent: false, can_probe: true, token: 0 };
        fixture.run_until(|fixture, _| fixture.ms > 60_000);
        assert_eq!(fixture.monitor.lost_pings(), 0);
        fixture.is_silent = true;
        fixture
    }

    /// Returns the steps for the suspect and their times, up to the point at which `is_done`.
    fn run_until(&mut self, is_done: impl Fn(&Self, &[(u64, Step)]) -> bool) -> Vec<(u64, Step)> {
        let mut steps = Vec::new();
        while !is_done(self, &steps) {
            let mono = self.monitor.next().unwrap();
            self.ms = mono.0 / 1_000_000;
            let now = Now { mono, ..now(self.ms) };

            while let Some(step) = self.monitor.poll(&self.members, now) {
                let (Step::Ping(member) | Step::Probe(member, _) | Step::Accuse(member)) = step;
                let is_ping = step == Step::Ping(member);
                let token = is_ping.then(|| self.monitor.on_ping(&member, self.can_probe, mono));

                if member == self.suspect && self.is_silent {
                    self.token = token.unwrap_or(self.token);
                    steps.push((self.ms, step));
                } else {
                    assert!(is_ping, "unexpected {step:?} for a responsive member");
                    assert!(self.monitor.on_acked(&member, Duration::ZERO, now, &self.members));
                }
            }
        }
        steps
    }

    /// Returns the time from the first unanswered ping to the accusation, and the numbers of pings
    /// and rounds.
    fn accuse(&mut self) -> (Duration, usize, usize) {
        let steps = self.run_until(|_, steps| matches!(steps.last(), Some((_, Step::Accuse(_)))));
        let pings = steps.iter().filter(|(_, step)| matches!(step, Step::Ping(_))).count();
        let rounds = steps.iter().filter(|(_, step)| matches!(step, Step::Probe(..))).count();
        let time = Duration::from_millis(self.ms - steps[0].0);
        (time, pings, rounds)
    }
}

#[test]
fn r1_missed_ping_starts_one_train() {
    let mut fixture = Fixture::new();
    let (time, pings, rounds) = fixture.accuse();
    assert_eq!((pings, rounds), (1, TRAIN_ROUNDS));
    assert_eq!(time.as_millis(), fixture.members.params().quick_accusation_time().as_millis());

    let (_, pings, rounds) = fixture.accuse();
    assert_eq!((pings, rounds), (1, 0), "the member has been silent since that train");
}

#[test]
fn r1_answer_ends_the_train_and_the_next_miss_starts_another() {
    let mut fixture = Fixture::new();
    fixture.run_until(|_, steps| steps.len() == TRAIN_ROUNDS);
    let params = fixture.members.params();
    fixture.monitor.on_response(&fixture.suspect, now(fixture.ms), params);

    let (_, pings, rounds) = fixture.accuse();
    assert_eq!((pings, rounds), (1, TRAIN_ROUNDS));
}

#[test]
fn r1_overload_spreads_the_train_over_the_second_half_of_the_delay() {
    let mut fixture = Fixture::new();
    let params = *fixture.members.params();
    for _ in 0..2 {
        fixture.monitor.on_rebuttal(&params, now(fixture.ms).mono);
    }

    let steps = fixture.run_until(|_, steps| matches!(steps.last(), Some((_, Step::Accuse(_)))));
    let rounds = steps.iter().filter(|(_, step)| matches!(step, Step::Probe(..)));
    let rounds = Vec::from_iter(rounds.map(|(at, _)| at - steps[0].0));

    assert!(rounds.len() == TRAIN_ROUNDS && steps.len() < TRAIN_ROUNDS + 10, "{steps:?}");
    assert!(rounds[0] > 1000 && rounds.array_windows().all(|[a, b]| b - a > 50), "{rounds:?}");
}

#[test]
fn r1_monitor_that_cannot_probe_waits_for_a_whole_liveness_check() {
    let mut fixture = Fixture::new();
    fixture.can_probe = false;
    let params = *fixture.members.params();

    let (time, ..) = fixture.accuse();
    let earliest = params.check_duration();
    assert!((earliest..earliest + params.max_round_trip).contains(&time), "{time:?}");
}

#[test]
fn r1_withheld_pong_does_not_prove_liveness() {
    for (delay, is_alive) in [(1_000, true), (5_000, false)] {
        let mut fixture = Fixture::new();
        let sent = fixture.run_until(|_, steps| steps.len() == 2)[0].0;

        let Fixture { monitor, members, suspect, token, .. } = &mut fixture;
        monitor.on_pong(suspect, *token, now(sent + delay), members);
        assert_eq!(!monitor.is_silent(suspect), is_alive, "after {delay} ms");
    }
}

#[test]
fn r1_slow_answer_to_a_train_lengthens_the_timeout() {
    let mut fixture = Fixture::new();
    let params = *fixture.members.params();
    let round_trip = params.max_round_trip * 2;

    fixture.run_until(|_, steps| steps.len() == 2);
    fixture.monitor.on_answer(&fixture.suspect, round_trip, now(fixture.ms), &params);

    let steps = fixture.run_until(|_, steps| steps.len() == 2);
    let timeout = Duration::from_millis(steps[1].0 - steps[0].0);
    assert!(timeout > round_trip, "{timeout:?}");
}

#[test]
fn r1_longest_timeout_does_not_delay_the_accusation_beyond_its_bound() {
    for (can_probe, rebuttals) in [(true, 0), (true, 1), (true, 2), (false, 0)] {
        let mut fixture = Fixture::new();
        let params = *fixture.members.params();
        fixture.can_probe = can_probe;

        fixture.run_until(|_, steps| steps.len() == 2);
        fixture.monitor.on_acked(
            &fixture.suspect,
            params.patience,
            now(fixture.ms),
            &fixture.members,
        );
        fixture.run_until(|_, steps| steps.len() == 1);
        fixture.monitor.on_acked(
            &fixture.suspect,
            params.patience,
            now(fixture.ms),
            &fixture.members,
        );
        for _ in 0..rebuttals {
            fixture.monitor.on_rebuttal(&params, now(fixture.ms).mono);
        }

        let (time, ..) = fixture.accuse();
        assert!(time <= params.gossip_time + params.check_duration(), "{time:?}");
    }
}

#[test]
fn slow_monitor_counts_the_missed_ping_of_a_crashed_member() {
    let mut fixture = Fixture::new();
    fixture.members.set_slowdown(2);
    fixture.run_until(|_, steps| steps.iter().any(|(_, step)| matches!(step, Step::Accuse(_))));

    fixture.monitor.update_targets(&fixture.members, &BTreeMap::new(), now(fixture.ms));
    assert_eq!(fixture.monitor.lost_pings(), 1);
}

#[test]
fn member_that_withholds_its_pongs_gets_no_extra_pings() {
    let mut fixture = Fixture::new();
    let (suspect, start) = (fixture.suspect, fixture.ms);
    let interval_ms = fixture.members.params().ping_interval().as_millis() as u64;

    // After one miss, all pings request pongs.
    fixture.run_until(|_, steps| steps.len() == 2);
    for _ in 0..40 {
        let now = Now { mono: Mono((fixture.ms + 1) * 1_000_000), ..now(fixture.ms) };
        fixture.monitor.update_target(&suspect, Target::request_pong);
        fixture.monitor.on_acked(&suspect, Duration::ZERO, now, &fixture.members);
        fixture.run_until(|_, steps| !steps.is_empty());
    }

    assert!(fixture.monitor.recent_pings(&suspect).is_lossy());
    assert!(fixture.ms - start >= 39 * interval_ms);
}
