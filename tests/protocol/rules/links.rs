//! When links are dialled, kept and replaced (R1, R24, R35).

use super::{ms, s, without_audits};
use ifrit_core::{Input, LinkError, Notification, view::State};
use ifrit_sim::{
    Setup, World,
    world::{AdversaryCtx, Interceptor},
};
use ifrit_tests::victim::{DialOutcome, TestPeer, Victim};
use std::time::Duration;

fn without_idle_timeout() -> World {
    World::converged(Setup { has_idle_timeout: false, ..Setup::new(4, 1).rings(7) })
}

/// Returns `true` if a message has been accepted within `limit`.
fn is_delivered(
    world: &mut World,
    (from, to): (usize, usize),
    limit: core::time::Duration,
) -> bool {
    let since = world.now();
    let is_queued = world.send_message(from, to, b"hello").is_ok();
    world.run_for(limit);

    let is_accepted = |notice: &_| matches!(notice, Notification::Sent { result: Ok(()), .. });
    is_queued && world.observations_since(since).iter().any(|seen| is_accepted(&seen.notice))
}

/// The core replaces a link that has died silently, although its peer stays live.
#[test]
fn r35_link_that_the_peer_has_forgotten_is_replaced() {
    let mut world = without_idle_timeout();
    world.net.sever(0, 1);
    world.run_for(s(20));
    assert!(is_delivered(&mut world, (0, 1), s(10)), "the dead link was kept");
    assert!(
        world.member(0).view().links().all(|peer| !world.member(0).view().is_link_stale(peer)),
        "a stale link was kept",
    );
}

/// A note from a new generation ends the link to the earlier generation at once.
#[test]
fn r35_link_to_an_earlier_generation_is_closed() {
    let mut world = without_idle_timeout();
    world.run_for(s(6));
    let disk = world.disk(1);
    world.crash(1);

    // Member 0 learns of the restart only through the others, and gets no reset.
    world.net.sever(0, 1);
    world.net.conditions.cut(1, 0);
    world.restart_with_disk(1, disk);
    world.run_for(s(1));

    let restarted = world.id(1);
    assert!(
        !world.member(0).view().links().any(|peer| *peer == restarted),
        "the old link was kept"
    );
}

/// A member that has been declared down is redialled once its links have closed. With packets, that
/// would take an answer to a probe.
#[test]
fn r9_down_member_is_dialled_again() {
    let setup = ifrit_sim::Setup { has_packets: false, ..ifrit_sim::Setup::new(20, 1).rings(7) };
    let mut world = ifrit_sim::World::converged(setup);
    world.crash(3);
    world.run_for(s(70));
    let dials = |world: &World| (0..20).map(|node| world.journal().dials(node, 3)).sum::<u64>();
    let before = dials(&world);
    assert!(
        world.run_until_condition(s(60), |world| dials(world) > before).is_some(),
        "down member was never dialled",
    );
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

/// A reachable member is redialled after 5 s, no matter how often its links close.
#[test]
fn r24_working_link_ends_the_dial_backoff() {
    let (mut world, every) = (without_audits(20, 1), s(20));
    world.corrupt(3, Box::new(LinkFlapper(every)));
    world.run_for(every * 6 + s(8));
    // A monitor that may not dial accuses, and the rebuttal resets its backoff too.
    let is_accused = |notice: &Notification| matches!(notice, Notification::Accused { .. });
    assert!(
        !world.observations().iter().any(|seen| is_accused(&seen.notice)),
        "member was accused"
    );
    assert!(world.all_linked(), "links were not re-established within 8 s");
}

/// Closes all links, then crashes.
#[derive(Debug)]
struct CloseAndCrash;

impl Interceptor for CloseAndCrash {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        for peer in ctx.peers {
            ctx.close_link(*peer);
        }
        ctx.crash();
    }
}

/// Without a link, a failed dial counts as a failed ping.
#[test]
fn r1_crash_is_detected_without_a_link() {
    let mut world = without_audits(20, 1);
    world.corrupt(3, Box::new(CloseAndCrash));
    let bound = world.params().detection;
    let detected = world.run_until_condition(bound, |world| world.all_see(3, State::Down));
    assert!(detected.is_some(), "member is not down after {bound:?}");
}

/// Closes all links ten times per second.
#[derive(Debug)]
struct LinkCloser;

impl Interceptor for LinkCloser {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        for peer in ctx.peers {
            ctx.close_link(*peer);
        }
        ctx.wake_at(ctx.now.mono + ms(100));
    }
}

/// A member is dialled at most once every 5 s.
#[test]
fn r24_member_that_closes_its_links_is_dialled_rarely() {
    const SECONDS: u64 = 30;
    let mut world = without_audits(20, 1);
    world.corrupt(3, Box::new(LinkCloser));
    world.run_for(s(SECONDS));
    let max_dials = (0..20)
        .filter(|node| *node != 3)
        .map(|node| world.journal().dials(node, 3))
        .max()
        .unwrap_or(0);
    assert!(
        max_dials <= SECONDS / 5 + 1,
        "a peer dialled the member {max_dials} times in {SECONDS} s"
    );
}

/// An inbound link can lead to a process that has crashed since it dialled, and an old one may have
/// died in an outage.
#[test]
fn r35_only_the_loss_of_a_new_dialled_link_counts_as_a_refusal() {
    let mut victim = Victim::with_members(200);
    victim.dials = DialOutcome::NoResponse;
    let neighbours = victim.neighbours(200);
    let is_neighbour = |peer: &TestPeer| neighbours.iter().any(|it| it.id == peer.id);
    let peer = (1..=200).map(|n| victim.peer(n)).find(|peer| !is_neighbour(peer)).unwrap();

    let lose_link = |victim: &mut Victim, after: Duration| {
        victim.link(&peer);
        (0..after.as_millis() / 10).for_each(|_| victim.advance(ms(10)));
        victim.handle(Input::NeedLink { member: peer.id }).unwrap();
        victim.handle(Input::LinkDown { member: peer.id }).unwrap();

        victim.notices.drain(..).find_map(|notice| match notice {
            Notification::Link { result, .. } => Some(result),
            _ => None,
        })
    };

    // The victim dials when it loses the first link, so the further links are its own.
    assert_eq!(lose_link(&mut victim, s(0)), None);
    assert_eq!(lose_link(&mut victim, s(8)), None);
    assert_eq!(lose_link(&mut victim, s(0)), Some(Err(LinkError::Refused)));
}
