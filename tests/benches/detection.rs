//! Measures crash detection when the rings fail, accuracy between members that cannot reach each
//! other, and the traffic that both cost (R15 to R17).
//!
//! `cargo bench --bench detection -- CASE MEMBERS SEED [NUMBER]`
//!
//! | case | what happens |
//! |---|---|
//! | `crash` | NUMBER members crash (one by default) |
//! | `no-accusations`, `no-gossip` | the same, but all members drop every accusation, or every frame |
//! | `monitors`, `random` | one member crashes, and NUMBER % forward nothing: all its monitors, or random members |
//! | `notes` | one member crashes, and an attacker releases one of its withheld notes every NUMBER ms |
//! | `false-alarms` | NUMBER attackers name everybody in an alarm every 5 s |
//! | `idle` | nothing |
//! | `pair`, `flapping-pair` | one member cannot reach two others, always or for 30 s out of 40 |
//! | `groups` | two groups of NUMBER members reach each other only through the remaining members |
//! | `no-address` | one member advertises no address |
//! | `eavesdropper` | the unencrypted probes of NUMBER members are voided |
//!
//! The cluster has the defaults of `ifrit ca init`. The environment can set `RINGS`, `LOSS` (in %),
//! `FOR` (seconds, 300 by default), `QUIC`, `NO_PACKETS` and `NO_AUDITS`.

mod shipped;

use ifrit_core::{
    Command, Lane, MemberId, Notification,
    internals::{ALARM_MAX, BODY_PROBE, FRAME_HELLO},
};
use ifrit_sim::{
    Setup, World,
    wire::{Bundle, alarm, read_records, records},
    world::{AdversaryCtx, Interceptor, Message},
};
use std::{collections::BTreeSet, env, net::SocketAddr, time::Duration};

const TICK: Duration = Duration::from_millis(100);
const WARM_UP: Duration = Duration::from_secs(20);

/// What a member drops instead of sending it.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Drops {
    Accusations,
    Frames,
    Probes,
}

impl Interceptor for Drops {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(lane, frame) = message else { return true };
        let (Self::Accusations, Some(mut bundles)) = (*self, read_records(frame)) else {
            return *self != Self::Frames || frame[0] == FRAME_HELLO;
        };

        bundles.iter_mut().for_each(|bundle| bundle.accusations.clear());
        bundles.retain(|bundle| !bundle.is_empty());
        ctx.send_frame(to, lane, records(&bundles));
        false
    }

    fn on_send_packet(&mut self, _: &mut AdversaryCtx<'_>, _: SocketAddr, bytes: &[u8]) -> bool {
        *self != Self::Probes || bytes[1] != BODY_PROBE
    }
}

/// A world in which one of the cases is staged.
struct Experiment {
    world: World,
    case: String,
    number: usize,
    attackers: BTreeSet<usize>,
    victims: Vec<usize>,
    /// Two members that member 0 cannot reach: a neighbour, and another member if there is one.
    unreachable: [usize; 2],
    /// The withheld notes of member 0, newest first.
    withheld: Vec<Bundle>,
}

impl Experiment {
    fn new(case: &str, setup: Setup, number: usize) -> Self {
        let mut world = World::converged(setup);
        world.run_for(WARM_UP);
        world.net.conditions.loss_ppm = setting("LOSS").unwrap_or(0) * 10_000;

        let non_neighbour = (1..world.len()).find(|member| !world.linked(0).contains(member));
        let mut experiment = Self {
            unreachable: [world.along(0, 0, 1), non_neighbour.unwrap_or(1)],
            world,
            case: case.to_owned(),
            number,
            attackers: BTreeSet::new(),
            victims: Vec::new(),
            withheld: Vec::new(),
        };
        experiment.stage();
        experiment
    }

    fn stage(&mut self) {
        let (members, number) = (self.world.len(), self.number);
        match self.case.as_str() {
            "crash" => self.victims.extend(0..number.max(1)),
            "no-accusations" | "no-gossip" => {
                let drops =
                    if self.case == "no-gossip" { Drops::Frames } else { Drops::Accusations };
                self.corrupt(0..members, drops);
                self.victims.extend(0..number.max(1));
            }
            "monitors" | "random" => {
                if self.case == "monitors" {
                    let rings = 0..self.world.params().rings;
                    self.attackers.extend(rings.map(|ring| self.world.along(ring, 0, -1)));
                }
                for member in 1..members {
                    if self.attackers.len() < members * number / 100 {
                        self.attackers.insert(member);
                    }
                }
                self.corrupt(self.attackers.clone(), Drops::Frames);
                self.victims.push(0);
            }
            "notes" => {
                for index in (1..3000).rev() {
                    let note = self.world.note(0, index * 20, |fields| fields.rebuttal = true);
                    self.withheld.push(Bundle::of(self.world.id(0)).note(&note));
                }
                self.attackers.insert(1);
                self.victims.push(0);
            }
            "false-alarms" => self.attackers.extend(1..=number),
            "idle" | "flapping-pair" => {}
            "pair" => self.break_pairs(),
            "groups" => {
                for pair in 0..number * number {
                    self.cut(pair / number, number + pair % number);
                }
            }
            "no-address" => {
                self.world.command(0, Command::SetAddrs(Vec::new())).expect("it is valid")
            }
            "eavesdropper" => self.corrupt(0..number, Drops::Probes),
            case => panic!("unknown case `{case}`: see tests/benches/detection.rs"),
        }

        for victim in &self.victims {
            self.world.crash(*victim);
        }
    }

    /// Performs the case's recurring actions, and advances the time by one tick.
    fn tick(&mut self, tick: usize) {
        match self.case.as_str() {
            "notes" if tick.is_multiple_of(self.number / 100) => {
                self.world.send_records_to_all(1, self.withheld.pop().as_slice());
            }
            "false-alarms" if tick.is_multiple_of(50) => self.raise_false_alarms(),
            "flapping-pair" if tick.is_multiple_of(400) => self.break_pairs(),
            "flapping-pair" if tick % 400 == 300 => self.world.heal(),
            _ => {}
        }
        self.world.run_for(TICK);
    }

    fn corrupt(&mut self, members: impl IntoIterator<Item = usize>, drops: Drops) {
        for member in members {
            self.world.corrupt(member, Box::new(drops));
        }
    }

    fn cut(&mut self, a: usize, b: usize) {
        self.world.net.conditions.cut(a, b);
        self.world.net.conditions.cut(b, a);
    }

    fn break_pairs(&mut self) {
        for peer in self.unreachable {
            self.cut(0, peer);
        }
    }

    fn raise_false_alarms(&mut self) {
        let everybody: Vec<MemberId> = (0..self.world.len()).map(|it| self.world.id(it)).collect();
        for frame in everybody.chunks(ALARM_MAX).map(alarm) {
            for from in &self.attackers {
                for to in self.world.linked(*from) {
                    self.world.inject_frame(*from, to, Lane::Records, &frame);
                }
            }
        }
    }

    /// Runs until all crashes are reported, or for `limit`, and describes the result.
    fn measure(mut self, limit: Duration) -> String {
        let is_observer = |it: &usize| !self.attackers.contains(it) && !self.victims.contains(it);
        let observers: BTreeSet<usize> = (0..self.world.len()).filter(is_observer).collect();
        let sent = |world: &World| observers.iter().map(|member| world.sent(*member)).sum::<u64>();
        let (start, sent_before) = (self.world.now(), sent(&self.world));

        let expected = observers.len() * self.victims.len();
        let (mut times, mut false_reports, mut relisted) = (Vec::new(), 0, 0);
        self.world.take_observations();
        for tick in 0..limit.div_duration_f64(TICK) as usize {
            self.tick(tick);

            for seen in self.world.take_observations() {
                let subject = seen.notice.subject().map(|id| self.world.index(&id));
                let is_victim = subject.is_some_and(|subject| self.victims.contains(&subject));
                match seen.notice {
                    _ if !observers.contains(&seen.observer) => {}
                    Notification::Down { .. } if is_victim => times.push(seen.at.since(start)),
                    Notification::Down { .. } => false_reports += 1,
                    Notification::Up { .. } if is_victim => relisted += 1,
                    _ => {}
                }
            }
            if expected > 0 && times.len() >= expected {
                break;
            }
        }

        let elapsed = self.world.now().since(start).as_secs_f64();
        let rate = (sent(&self.world) - sent_before) as f64 / elapsed / observers.len() as f64;
        let time =
            |index: usize| times.get(index).map_or_else(|| "-".into(), |it| format!("{it:.1?}"));
        format!(
            "detected {}/{expected}, first {}, median {}, last {}; relisted {relisted}; false {false_reports}; \
             {rate:.0} B/s over {elapsed:.0} s",
            times.len(),
            time(0),
            time(expected / 2),
            time(expected.saturating_sub(1)),
        )
    }
}

fn setting<T: std::str::FromStr>(name: &str) -> Option<T> {
    let value = env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

fn main() {
    let args: Vec<String> = env::args().skip(1).filter(|arg| arg != "--bench").collect();
    let case = args.first().map_or("crash", String::as_str);
    let number =
        |index: usize, default| args.get(index).map_or(default, |it| it.parse().expect("a number"));

    let mut setup = shipped::setup(number(1, 100), number(2, 1) as u64);
    setup.spec.rings = setting("RINGS").or(setup.spec.rings);
    setup.has_audits = env::var_os("NO_AUDITS").is_none();
    setup.has_packets = env::var_os("NO_PACKETS").is_none();
    if env::var_os("QUIC").is_some() {
        setup = setup.quic();
    }

    let limit = Duration::from_secs(setting("FOR").unwrap_or(300));
    println!("{}: {}", args.join(" "), Experiment::new(case, setup, number(3, 0)).measure(limit));
}
