//! Scripts for probes, liveness checks and their verdicts (R10 to R14).

use crate::names::Bug;
use crate::{
    isolated::{converged, s},
    scripts::{Script, check},
};
use ifrit_core::{MemberId, Notification, view::State};
use ifrit_sim::{
    Setup, World,
    world::{AdversaryCtx, Interceptor, Message},
};
use std::net::SocketAddr;

pub(crate) const SCRIPTS: &[(Bug, &str, Script)] = &[
    (Bug::AnyNonce, "replayed_answer", replayed_answer),
    (Bug::OneTrain, "pause_during_check", pause_during_check),
    (Bug::UpUnchecked, "join_after_crash", join_after_crash),
    (Bug::OneAnswerReturns, "lossy_member", lossy_member),
    (Bug::DeadLinkKept, "forgotten_connection", forgotten_connection),
    (Bug::OldGenerationLinkKept, "link_to_earlier_generation", link_to_earlier_generation),
];

/// Sends nothing over links, and replaces every packet with the first one.
#[derive(Debug, Default)]
struct Replayer(Option<Vec<u8>>);

impl Interceptor for Replayer {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, _: Message<'_>) -> bool {
        false
    }

    fn on_send_packet(&mut self, ctx: &mut AdversaryCtx<'_>, to: SocketAddr, bytes: &[u8]) -> bool {
        ctx.send_packet(to, self.0.get_or_insert_with(|| bytes.to_vec()).clone());
        false
    }
}

/// R10: an answer passes only the liveness check for which it was signed.
fn replayed_answer() -> Result<(), String> {
    let mut world = converged(12, 1);
    world.corrupt(3, Box::new(Replayer::default()));
    world.accuse_to_all(world.along(0, 3, -1), 3, 0);
    world.run_for(world.params().detection);
    check(world.all_see(3, State::Down), "a replayed answer kept its signer up")
}

/// R11: a member that pauses for the patience passes a liveness check that starts during the pause.
fn pause_during_check() -> Result<(), String> {
    let mut world = converged(12, 1);
    let since = world.now();
    world.pause(3, world.params().patience);
    world.accuse_to_all(world.along(0, 3, -1), 3, 0);
    world.run_for(world.params().detection);
    check(world.removals(since).is_empty(), "a tolerated pause caused a removal")
}

/// R13: a newcomer never reports a member up that crashed before it started.
fn join_after_crash() -> Result<(), String> {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(12, 1).rings(7) });
    world.crash(3);
    world.run_for(world.params().detection);
    let (since, crashed) = (world.now(), world.id(3));
    world.start(12);
    world.run_for(s(5));
    check(world.sees_live(12, 2), "newcomer does not see a running member as live")?;
    let is_up = |notice: &Notification| matches!(notice, Notification::Up { member, .. } if *member == crashed);
    let mut seen = world.observations_since(since).iter();
    check(!seen.any(|seen| is_up(&seen.notice)), "newcomer reported the crashed member up")
}

/// R14: a member that loses most of its packets stays down, although some of its answers arrive.
fn lossy_member() -> Result<(), String> {
    let mut world = converged(12, 1);
    world.net.conditions.member_loss_ppm[3] = 1_000_000;
    world.run_for(s(10));
    check(!world.sees_live(0, 3), "silent member is still live")?;

    world.net.conditions.member_loss_ppm[3] = 800_000;
    let is_live = |world: &World| (4..12).any(|observer| world.sees_live(observer, 3));
    check(world.run_until_condition(s(60), is_live).is_none(), "lossy member was reported up again")
}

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

/// R35: the core replaces a link that has died silently, although its peer stays live.
fn forgotten_connection() -> Result<(), String> {
    let mut world = without_idle_timeout();
    world.net.sever(0, 1);
    world.run_for(s(20));
    check(is_delivered(&mut world, (0, 1), s(10)), "the dead link was kept")?;
    check(
        world.member(0).view().links().all(|peer| !world.member(0).view().is_link_stale(peer)),
        "a stale link was kept",
    )
}

/// R35: a note from a new generation ends the link to the earlier generation at once.
fn link_to_earlier_generation() -> Result<(), String> {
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
    check(!world.member(0).view().links().any(|peer| *peer == restarted), "the old link was kept")
}
