//! Scripts for message flow: pushes, requests, links, contacts and clocks.

use crate::names::Bug;
use crate::{
    isolated::{converged, ms, s},
    scripts::{Script, check},
};
use ifrit_core::{Command, Lane, MemberId, Mono, Notification, internals::FRAME_RECORDS};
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

pub(crate) const SCRIPTS: &[(Bug, &str, Script)] = &[
    (Bug::RenewalsShared, "per_peer_renewals", per_peer_renewals),
    (Bug::NoHeal, "down_without_links", down_without_links),
    (Bug::PushAll, "further_rings", further_rings),
    (Bug::StallHides, "announces_and_stalls", announces_and_stalls),
    (Bug::ClockExpires, "clock_year_ahead", clock_year_ahead),
    (Bug::WaitsStay, "flapping_links", flapping_links),
    (Bug::UnknownPeersRefused, "non_neighbour_accuses", non_neighbour_accuses),
];

/// R4: a member renews its note when a peer reports it down. A peer that does so constantly must
/// not exhaust the renewals available to other peers.
fn per_peer_renewals() -> Result<(), String> {
    let mut world = converged(20, 1);
    let peers = [1, -1].map(|step| world.along(0, 3, step));
    let report_down = |world: &mut World, peer: usize| {
        let epoch = world.sees(3, 3).map_or(0, |view| view.epoch);
        world.inject_frame(peer, 3, Lane::Urgent, &hello(epoch));
        world.run_for(s(2));
        world.sees(3, 3).is_some_and(|view| view.epoch > epoch)
    };
    let renewals = (0..5).filter(|_| report_down(&mut world, peers[0])).count();
    check(renewals == 2, format!("a single attacker triggered {renewals} renewals"))?;
    check(report_down(&mut world, peers[1]), "member did not renew its note for a second peer")
}

/// A member that has been declared down is redialled once its links have closed. With packets, that
/// would take an answer to a probe.
fn down_without_links() -> Result<(), String> {
    let setup = ifrit_sim::Setup { has_packets: false, ..ifrit_sim::Setup::new(20, 1).rings(7) };
    let mut world = ifrit_sim::World::converged(setup);
    world.crash(3);
    world.run_for(s(70));
    let dials = |world: &World| (0..20).map(|node| world.journal().dials(node, 3)).sum::<u64>();
    let before = dials(&world);
    check(
        world.run_until_condition(s(60), |world| dials(world) > before).is_some(),
        "down member was never dialled",
    )
}

/// Counts pushed frames that contain accusations against the given member.
#[derive(Debug)]
struct PushCounter(MemberId, Arc<AtomicUsize>);

impl Interceptor for PushCounter {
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

/// R7: only the first accusation against a crashed member is pushed. The rest spread through syncs.
fn further_rings() -> Result<(), String> {
    let mut world = World::converged(Setup::new(30, 1).rings(23));
    let counter = Arc::new(AtomicUsize::new(0));
    let counts = PushCounter(world.id(3), Arc::clone(&counter));
    world.corrupt(8, Box::new(counts));
    world.crash(3);
    world.run_for(world.params().detection);
    let pushes = counter.load(Ordering::Relaxed);
    check(pushes > 0, "nothing was pushed")?;
    check(
        pushes <= 20,
        format!("accusations against one member were pushed {pushes} times to the same peer"),
    )
}

/// Announces new records, but never sends them.
#[derive(Debug)]
struct StallingAnnouncer;

impl Interceptor for StallingAnnouncer {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(Lane::Records, frame) if frame.first() == Some(&FRAME_RECORDS))
    }
}

/// R7: if a peer announces a record but does not send it, the record is requested from another peer
/// long before the next sync.
fn announces_and_stalls() -> Result<(), String> {
    let mut world = converged(20, 2);
    for attacker in (1..20).step_by(2) {
        world.corrupt(attacker, Box::new(StallingAnnouncer));
    }
    for round in 0..5 {
        // A second note in quick succession is announced rather than pushed.
        let tags = vec![round];
        for tags in [Vec::new(), tags.clone()] {
            world.command(0, Command::SetTags(tags)).map_err(|refused| refused.to_string())?;
            world.run_for(ms(20));
        }
        let limit = world.params().gossip_time * 2;
        let all = |world: &World| {
            world
                .correct()
                .iter()
                .all(|node| world.sees(*node, 0).is_some_and(|view| view.tags == tags))
        };
        let propagated = world.run_until_condition(limit, all);
        check(
            propagated.is_some(),
            format!("update in round {round} did not reach all members within {limit:?}"),
        )?;
    }
    Ok(())
}

/// R20: a clock that is a year ahead does not expire any leases.
fn clock_year_ahead() -> Result<(), String> {
    let mut world = converged(12, 1);
    world.skew(3, 365 * 24 * 3_600_000);
    world.run_for(s(2));
    let live = world.live_view(3).len();
    check(live == 12, format!("only {live} of 12 members are live"))
}

/// Closes all links periodically.
#[derive(Debug)]
struct LinkFlapper(Duration);

impl Interceptor for LinkFlapper {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        for peer in ctx.peers {
            ctx.close_link(*peer);
        }
        ctx.wake_at(ctx.now.mono + self.0);
    }
}

/// R24: a reachable member is redialled after 5 s, no matter how often its links close.
fn flapping_links() -> Result<(), String> {
    let (mut world, every) = (converged(20, 1), s(20));
    world.corrupt(3, Box::new(LinkFlapper(every)));
    world.run_for(every * 6 + s(8));
    // A monitor that may not dial accuses, and the rebuttal resets its backoff too.
    let is_accused = |notice: &Notification| matches!(notice, Notification::Accused { .. });
    check(!world.observations().iter().any(|seen| is_accused(&seen.notice)), "member was accused")?;
    check(world.all_linked(), "links were not re-established within 8 s")
}

/// Dials one member, and accuses it directly.
#[derive(Debug)]
struct DirectAccuser(MemberId);

impl Interceptor for DirectAccuser {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + ms(500));
        ctx.dial(self.0);
        if let Some(accusation) = ctx.accuse(self.0, 0) {
            ctx.send_records(self.0, &[Bundle::of(self.0).accusation(&accusation)]);
        }
    }
}

/// An accused member must also accept accusations from members that are not its neighbours in its
/// own view, because they may be its neighbours in other views.
fn non_neighbour_accuses() -> Result<(), String> {
    let mut world = World::converged(Setup::new(60, 1).rings(3));
    let neighbours: Vec<_> = world.member(3).view().neighbours().copied().collect();
    let accuser = (0..60)
        .find(|node| *node != 3 && !neighbours.contains(&world.id(*node)))
        .ok_or("no non-neighbour found")?;
    let victim = world.id(3);
    world.corrupt(accuser, Box::new(DirectAccuser(victim)));
    world.run_for(s(5));
    let is_accused = |notice: &Notification| matches!(notice, Notification::AccusedMyself { .. });
    let is_notified = world
        .observations_since(Mono::ORIGIN)
        .iter()
        .any(|seen| seen.observer == 3 && is_accused(&seen.notice));
    check(is_notified, "accused member was not notified")
}
