//! Scripts for audits, alarms and relays (R15 to R17).

use crate::{
    isolated::s,
    names::Bug,
    scripts::{Script, check},
};
use ifrit_core::{Lane, Mono, view::State};
use ifrit_sim::{
    Setup, World, adversary,
    wire::{Bundle, alarm},
};

pub(crate) const SCRIPTS: &[(Bug, &str, Script)] = &[
    (Bug::NoAudits, "lone_observer", lone_observer),
    (Bug::NotesExcuse, "withheld_notes", withheld_notes),
    (Bug::NoAlarms, "one_correct_monitor", one_correct_monitor),
    (Bug::AlarmsDropped, "alarm_during_cooldown", alarm_during_cooldown),
    (Bug::NoAlarmCooldown, "false_alarms", false_alarms),
    (Bug::NoIndirectProbes, "broken_pair", broken_pair),
    (Bug::NoRelaying, "broken_pair", broken_pair),
];

const VICTIM: usize = 0;

/// Returns a world in which nobody forwards a frame, and a member that has no link to the victim.
fn without_gossip() -> (World, usize) {
    let mut world = World::converged(Setup::new(12, 1).rings(1));
    let everybody: Vec<usize> = (0..world.len()).collect();
    let strategy = adversary::strategy("gossip-dropper").expect("it is bundled");
    world.corrupt_all(strategy, &everybody, &toml::Table::new()).expect("the defaults are valid");

    let observer = world.along(0, VICTIM, 6);
    (world, observer)
}

/// Lets a neighbour of `observer` name the victim in an alarm.
fn raise_alarm(world: &mut World, observer: usize) {
    let frame = alarm(&[world.id(VICTIM)]);
    world.inject_frame(world.along(0, observer, 1), observer, Lane::Records, &frame);
}

/// R15: an observer finds a crash without any help.
fn lone_observer() -> Result<(), String> {
    let (mut world, observer) = without_gossip();
    world.crash(VICTIM);
    world.run_for(world.params().audit_bound(12, true));
    check(!world.sees_live(observer, VICTIM), "the crash stayed hidden")
}

/// R15: notes that were signed before a crash delay its report only once.
fn withheld_notes() -> Result<(), String> {
    let (mut world, observer) = without_gossip();
    let notes: Vec<_> = (1..=15).map(|index| world.note(VICTIM, index * 20, |_| {})).collect();
    world.crash(VICTIM);
    raise_alarm(&mut world, observer);

    for note in notes {
        world.run_for(s(1));
        let bundle = Bundle::of(world.id(VICTIM)).note(&note);
        world.send_records(world.along(0, observer, 1), observer, &[bundle]);
    }
    check(!world.sees_live(observer, VICTIM), "withheld notes hid the crash")
}

/// R16: alarms spread a crash that no accusation reports, long before every observer's own audit.
fn one_correct_monitor() -> Result<(), String> {
    let mut world = World::converged(Setup::new(40, 1).rings(7));
    let monitors: Vec<usize> = (0..7).map(|ring| world.along(ring, VICTIM, -1)).collect();
    let strategy = adversary::strategy("gossip-dropper").expect("it is bundled");
    world.corrupt_all(strategy, &monitors, &toml::Table::new()).expect("the defaults are valid");

    world.crash(VICTIM);
    world.run_for(s(120));
    check(world.all_see(VICTIM, State::Down), "the crash is not known to all")
}

/// R16: a false alarm does not suppress a later true alarm.
fn alarm_during_cooldown() -> Result<(), String> {
    let (mut world, observer) = without_gossip();
    raise_alarm(&mut world, observer);
    world.run_for(s(1));

    world.crash(VICTIM);
    raise_alarm(&mut world, observer);
    world.run_for(world.params().alarm_cooldown(12, true) + s(7));
    check(!world.sees_live(observer, VICTIM), "the second alarm was lost")
}

/// R16: repeating an alarm causes no more audits.
fn false_alarms() -> Result<(), String> {
    let (mut world, observer) = without_gossip();
    let answers = |world: &World| world.member(VICTIM).counters().answer_batches;
    let before = answers(&world);

    for _ in 0..50 {
        raise_alarm(&mut world, observer);
        world.run_for(s(1) / 10);
    }
    check(answers(&world) - before < 10, "every alarm caused an audit")
}

/// R17: two members that cannot reach each other stay live.
fn broken_pair() -> Result<(), String> {
    let mut world = World::converged(Setup::new(12, 1).rings(1));
    let observer = world.along(0, VICTIM, 6);
    world.net.conditions.cut(observer, VICTIM);
    raise_alarm(&mut world, observer);

    world.run_for(s(10));
    check(world.removals(Mono::ORIGIN).is_empty(), "a reachable member was reported down")
}
