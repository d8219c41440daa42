//! Scripts about who sends what to whom: pushes, requests, links, contacts and clocks.

use crate::{
    scripts::{Script, check},
    told::{converged, ms, s},
};
use ifrit_core::{
    action::Notification,
    event::{Command, Lane},
    id::MemberId,
    planted::Bug,
    tags::{FRAME_HELLO, FRAME_RECORDS},
    time::Mono,
};
use ifrit_sim::{
    Setup, World,
    wire::{Bundle, hello, read_records},
    world::{AdversaryCtx, Interceptor, Message},
};
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

/// The scripts, by the bug that each catches.
pub(crate) const SCRIPTS: &[(Bug, &str, Script)] = &[
    (Bug::RenewalsShared, "told_that_it_is_out", told_that_it_is_out),
    (Bug::NoHeal, "down_without_links", down_without_links),
    (Bug::PushAll, "further_rings", further_rings),
    (Bug::StallHides, "announces_and_stalls", announces_and_stalls),
    (Bug::ClockExpires, "a_year_ahead", a_year_ahead),
    (Bug::WaitsStay, "links_that_flap", links_that_flap),
    (Bug::StallerKept, "a_contact_that_stalls", a_contact_that_stalls),
    (Bug::StrangersRefused, "a_stranger_accuses", a_stranger_accuses),
];

/// R3: a member renews its note for a peer that reports it as down. One peer that always does so must not use
/// up the renewals for others.
fn told_that_it_is_out() -> Result<(), String> {
    let mut world = converged(20, 1);
    let peers = [1, -1].map(|step| world.along(0, 3, step));
    let tell = |world: &mut World, peer: usize| {
        let epoch = world.sees(3, 3).map_or(0, |view| view.epoch);
        world.inject_frame(peer, 3, Lane::Urgent, &hello(epoch));
        world.run_for(s(2));
        world.sees(3, 3).is_some_and(|view| view.epoch > epoch)
    };
    let heard = (0..5).filter(|_| tell(&mut world, peers[0])).count();
    check(heard == 2, format!("one liar had {heard} renewals"))?;
    check(tell(&mut world, peers[1]), "another says so, and it does not renew its note")
}

/// A member that is down is dialled when its links have ended.
fn down_without_links() -> Result<(), String> {
    let mut world = converged(20, 1);
    world.crash(3);
    world.run_for(s(70));
    let dials = |world: &World| (0..20).map(|node| world.dials(node, 3)).sum::<u64>();
    let before = dials(&world);
    check(world.run_until_condition(s(60), |world| dials(world) > before).is_some(), "nobody dials it")
}

/// Counts the pushed frames with accusations of one member.
#[derive(Debug)]
struct Counts(MemberId, Arc<AtomicUsize>);

impl Interceptor for Counts {
    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let accuses = |bundle: &Bundle| bundle.id == self.0 && !bundle.accusations.is_empty();
        if let Message::Frame(Lane::Urgent, frame) = message
            && read_records(frame).is_some_and(|bundles| bundles.iter().any(accuses))
        {
            self.1.fetch_add(1, Ordering::Relaxed);
        }
        true
    }
}

/// R7: of the accusations of a crashed member only the first is pushed. The others follow when views are
/// compared.
fn further_rings() -> Result<(), String> {
    let mut world = World::converged(Setup::new(30, 1).rings(23));
    let heard = Arc::new(AtomicUsize::new(0));
    let counts = Counts(world.id(3), Arc::clone(&heard));
    world.corrupt(8, Box::new(counts));
    world.crash(3);
    world.run_for(world.params().detection);
    let heard = heard.load(Ordering::Relaxed);
    check(heard > 0, "nothing was pushed")?;
    check(heard <= 20, format!("one accused was pushed {heard} times to one member"))
}

/// Announces new records, but never sends them.
#[derive(Debug)]
struct Stalls;

impl Interceptor for Stalls {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(Lane::Records, frame) if frame.first() == Some(&FRAME_RECORDS))
    }
}

/// R7: if a member announces a record but does not send it, another one is asked for it, long before views
/// are compared.
fn announces_and_stalls() -> Result<(), String> {
    let mut world = converged(20, 2);
    (1..20).step_by(2).for_each(|liar| world.corrupt(liar, Box::new(Stalls)));
    for round in 0..5 {
        // The second note in a short time is announced, not pushed.
        let tags = vec![round];
        for tags in [Vec::new(), tags.clone()] {
            world.command(0, Command::SetTags(tags)).map_err(|refused| refused.to_string())?;
            world.run_for(ms(20));
        }
        let limit = world.params().delta * 2;
        let all = |world: &World| {
            world.correct().iter().all(|node| world.sees(*node, 0).is_some_and(|view| view.tags == tags))
        };
        let told = world.run_until_condition(limit, all);
        check(told.is_some(), format!("in round {round} not all know of it after {limit:?}"))?;
    }
    Ok(())
}

/// R9: a clock that is a year ahead expires no lease.
fn a_year_ahead() -> Result<(), String> {
    let mut world = converged(12, 1);
    world.skew(3, 365 * 24 * 3_600_000);
    world.run_for(s(2));
    let live = world.live_view(3).len();
    check(live == 12, format!("it holds {live} of 12 live"))
}

/// Ends all its links now and then.
#[derive(Debug)]
struct Flaps(Duration);

impl Interceptor for Flaps {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.peers.iter().for_each(|peer| ctx.close_link(*peer));
        ctx.wake_at(ctx.now.mono + self.0);
    }
}

/// R12: a reachable member is dialled again after 5 s, however often its links end.
fn links_that_flap() -> Result<(), String> {
    let (mut world, every) = (converged(20, 1), s(20));
    world.corrupt(3, Box::new(Flaps(every)));
    world.run_for(every * 6 + s(8));
    check(world.all_linked(), "not all have their links back 8 s after they ended")
}

/// Greets a new member, and sends it nothing more.
#[derive(Debug)]
struct Greets(MemberId);

impl Interceptor for Greets {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        to != self.0 || !matches!(message, Message::Frame(_, frame) if frame.first() != Some(&FRAME_HELLO))
    }
}

/// R16: a newcomer does not wait for a contact that sends no records.
fn a_contact_that_stalls() -> Result<(), String> {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(20, 1).rings(7) });
    let newcomer = world.id(20);
    world.corrupt(4, Box::new(Greets(newcomer)));
    world.set_seeds(20, vec![4, 9]);
    world.start(20);
    let limit = world.params().delta * 6;
    let joined = world.run_until_condition(limit, |world| world.member(20).view().joined());
    check(joined.is_some(), format!("it is not joined after {limit:?}"))
}

/// Dials one member, and accuses it directly.
#[derive(Debug)]
struct Accuses(MemberId);

impl Interceptor for Accuses {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + ms(500));
        ctx.dial(self.0);
        if let Some(word) = ctx.accuse(self.0, 0) {
            ctx.send_records(self.0, &[Bundle::of(self.0).accusation(&word)]);
        }
    }
}

/// An accused member must also receive accusations from members that are not its neighbours in its own view.
/// They may be its neighbours in other views.
fn a_stranger_accuses() -> Result<(), String> {
    let mut world = World::converged(Setup::new(60, 1).rings(3));
    let neighbours: Vec<_> = world.member(3).view().neighbours().copied().collect();
    let stranger = (0..60).find(|node| *node != 3 && !neighbours.contains(&world.id(*node))).ok_or("none")?;
    let victim = world.id(3);
    world.corrupt(stranger, Box::new(Accuses(victim)));
    world.run_for(s(5));
    let heard = |notice: &Notification| matches!(notice, Notification::AccusedMyself { .. });
    let told = world.observations_since(Mono(0)).iter().any(|seen| seen.observer == 3 && heard(&seen.notice));
    check(told, "it does not hear of it")
}
