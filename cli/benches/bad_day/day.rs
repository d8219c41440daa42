//! The events of the day, which are the same in each deployment.

use crate::{
    cache::SETTLING_TIME,
    client::{Client, capacity, steady_broadcast_interval, steady_reads},
    deployment::{Barrier, CERTIFICATE_LIFETIME, Deployment, EDGE_SITE, MEMBERS},
    history::{History, Kind, Phase},
    judge::{RECOVERY, ROLL_CALL, SELF_DRAIN, calm},
    member::Input,
};
use ifrit::{Event, Problem};
use std::time::Duration;

/// Time for which a first start may take, on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);

const LOSSY: usize = 5;
const STALLED: usize = 2;
const LIAR: usize = 6;
const CRASHED: usize = 1;
/// The lossy host's loss rate in each direction, so that 84 % of its round trips fail.
const LOSS: f64 = 0.6;
/// Time for which a fault lasts after it must have been detected.
const DETECTED: Duration = Duration::from_secs(15);
/// The stall outlasts the calls' timeout.
const STALL: Duration = Duration::from_secs(15);
/// The outage is long enough for the sites to report each other down.
const OUTAGE: Duration = Duration::from_secs(8);

pub(crate) struct Day<D> {
    client: Client<D>,
    hands_over: bool,
}

impl<D: Deployment> Day<D> {
    pub(crate) fn run(deployment: D, seed: u64, hands_over: bool) -> History {
        let mut day = Self { client: Client::new(deployment, seed), hands_over };

        day.start();
        day.phase(Kind::ScaleOut, Self::scale_out);
        day.phase(Kind::RollingRestart, Self::rolling_restart);

        // Without the hand-over, the damage is done by now.
        if hands_over {
            day.phase(Kind::LossyHost(LOSSY), Self::lossy_host);
            day.phase(Kind::Stall(STALLED), Self::stall);
            day.phase(Kind::Overload, Self::overload);
            day.phase(Kind::UplinkOutage, |day| day.cut_off_edge(OUTAGE));
            day.phase(Kind::Liar, Self::liar);
            day.phase(Kind::CaOutage, Self::ca_outage);
            // The crash would hide an earlier loss from its shard.
            day.phase(Kind::ReadBack, Self::read_back);
            day.phase(Kind::Crash(CRASHED), |day| day.client.kill(CRASHED));
            day.phase(Kind::Partition, |day| {
                day.cut_off_edge(day.client.history.detection_bound + DETECTED)
            });
            day.phase(Kind::ReadBack, Self::read_back);
            day.phase(Kind::PowerCut, Self::power_cut);
        }

        day.phase(Kind::ReadBack, Self::read_back);
        day.stop()
    }

    fn phase(&mut self, kind: Kind, run: impl FnOnce(&mut Self)) {
        let start = self.client.now();
        eprintln!("{:4} s  {}", start.as_secs(), kind.name());

        run(self);
        self.client.history.phases.push(Phase { kind, period: start..self.client.now() });
        self.client.run_for(calm(kind) - ROLL_CALL);

        self.client.set_broadcast_interval(Duration::from_secs(1));
        self.client.run_for(ROLL_CALL);
        self.client.set_broadcast_interval(steady_broadcast_interval());
    }

    /// Waits for a condition, and records a failed step unless it holds within `limit`.
    fn expect(&mut self, what: &str, limit: Duration, is_done: impl Fn(&Client<D>) -> bool) {
        if !self.client.run_until(limit, is_done) {
            self.client.history.failed_steps.push(format!("expected within {limit:?}: {what}"));
        }
    }

    fn start(&mut self) {
        for member in 0..EDGE_SITE.start {
            self.client.deployment.start(member);
            self.expect("a founder serves", START_TIMEOUT, |client| client.is_serving(member));
        }

        self.client.set_load(steady_reads());
        self.client.set_broadcast_interval(steady_broadcast_interval());
        self.client.run_for(RECOVERY);
    }

    fn scale_out(&mut self) {
        self.client.deployment.set_barrier(Barrier::Firewall);
        for member in EDGE_SITE {
            self.client.deployment.start(member);
        }

        let any_serves = |client: &Client<D>| EDGE_SITE.clone().any(|it| client.is_serving(it));
        if self.client.run_until(Duration::from_secs(30), any_serves) {
            self.client.history.failed_steps.push("a newcomer is ready behind the firewall".into());
        }

        self.client.deployment.set_barrier(Barrier::None);
        let all_serve = |client: &Client<D>| EDGE_SITE.clone().all(|it| client.is_serving(it));
        self.expect("all newcomers serve", RECOVERY, all_serve);
    }

    /// Restarts each member as soon as the previous one is serving again.
    fn rolling_restart(&mut self) {
        for member in 0..MEMBERS {
            self.client.deregister(member);
            self.expect("a gateway is idle", RECOVERY, |client| !client.has_pending_calls(member));

            self.client.deployment.send(member, Input::Leave { hands_over: self.hands_over });
            self.expect("a member leaves", SETTLING_TIME, |client| client.has_left(member));

            self.client.kill(member);
            self.client.deployment.start(member);
            self.expect("a restarted member serves", RECOVERY, |client| client.is_serving(member));
        }
    }

    fn lossy_host(&mut self) {
        let end = self.client.now() + SELF_DRAIN + DETECTED;

        self.client.deployment.set_loss(LOSSY, LOSS);
        self.expect("the lossy host drains", SELF_DRAIN, |client| !client.is_serving(LOSSY));
        self.client.run_for(end - self.client.now());

        self.client.deployment.set_loss(LOSSY, 0.0);
    }

    fn stall(&mut self) {
        if !self.client.is_serving(LOSSY) {
            self.client.history.failed_steps.push("the lossy host has not resumed serving".into());
        }

        self.client.deployment.send(STALLED, Input::Stall(STALL));
        self.client.run_for(STALL);
    }

    fn overload(&mut self) {
        self.client.set_load(2 * capacity());
        self.client.run_for(Duration::from_secs(60));
        self.client.set_load(steady_reads());
    }

    fn liar(&mut self) {
        self.client.deployment.send(LIAR, Input::Lie(true));
        self.client.run_for(Duration::from_secs(30));
        self.client.deployment.send(LIAR, Input::Lie(false));
    }

    /// A certificate has at least 40 s left when its renewal is due, so the CA returns in time.
    fn ca_outage(&mut self) {
        let start = self.client.now();
        self.client.deployment.set_ca_running(false);

        self.expect("a renewal fails", CERTIFICATE_LIFETIME, |client| {
            let mut events = client.history.events_in(start..Duration::MAX);
            events.any(|event| matches!(event, Event::Problem(Problem::RenewalFailed { .. })))
        });
        self.client.run_for(Duration::from_secs(20));

        self.client.deployment.set_ca_running(true);
    }

    fn cut_off_edge(&mut self, duration: Duration) {
        self.client.deployment.set_barrier(Barrier::Partition);
        self.client.run_for(duration);
        self.client.deployment.set_barrier(Barrier::None);
    }

    fn power_cut(&mut self) {
        EDGE_SITE.for_each(|member| self.client.kill(member));
        self.client.run_for(self.client.history.detection_bound + DETECTED);

        EDGE_SITE.for_each(|member| self.client.deployment.start(member));
        let all_serve = |client: &Client<D>| EDGE_SITE.clone().all(|it| client.is_serving(it));
        self.expect("the edge site serves again", RECOVERY, all_serve);
    }

    fn read_back(&mut self) {
        self.client.read_back();
        self.client.set_load(capacity() / 2);
        self.client.run_until(Duration::from_secs(3600), Client::has_read_back);
        self.client.set_load(steady_reads());
    }

    fn stop(mut self) -> History {
        self.client.stop_load();

        let is_idle = |client: &Client<D>| !(0..MEMBERS).any(|it| client.has_pending_calls(it));
        self.expect("all calls end", RECOVERY, is_idle);
        self.client.history
    }
}
