//! R18: a member revoked by the CA is removed from every view immediately and permanently.

use super::{converged, s, without_audits};
use ifrit_core::{
    Command, ConfigError, Lane, MemberId, Mono, Notification, PersistedState, Protocol, Refused,
    RngSeed,
    crypto::hash,
    internals::{FRAME_LIST_VERSIONS, FRAME_REVOCATIONS, FRAME_SYNC_REQUEST, REVOKED_MAX},
    records::Revocations,
    view::State,
};
use ifrit_sim::{
    Setup, World,
    wire::{Bundle, holds, revocations},
    world::{AdversaryCtx, Interceptor, Message, Observation},
};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

/// Returns a CA-signed list that revokes the given members.
fn list(world: &World, sequence: u64, nodes: &[usize]) -> Revocations {
    let ids: Vec<MemberId> = nodes.iter().map(|node| world.id(*node)).collect();
    world.pki().revoke(sequence, &ids)
}

/// Submits the list to a member, as an operator would.
fn submit(world: &mut World, to: usize, list: &Revocations) {
    world.command(to, Command::SetRevocations(list.signed().bytes().to_vec())).unwrap();
}

fn list_sequence(world: &World, node: usize) -> u64 {
    world.member(node).view().revocations().sequence()
}

/// Returns `true` if all other correct members see `subject` as revoked and have no link to it.
fn is_revoked(world: &World, subject: usize) -> bool {
    let mut others = world.correct().into_iter().filter(|node| *node != subject);
    others.all(|node| {
        world.sees(node, subject).is_some_and(|view| view.state == State::Revoked)
            && !world.member(node).view().links().any(|peer| *peer == world.id(subject))
    })
}

#[test]
fn r18_revocation_removes_only_its_target_immediately() {
    for members in [3, 40] {
        let mut world = converged(members, 7, 1);
        world.mark_byzantine(2);

        let since = world.now();
        let list = list(&world, 5, &[2]);
        submit(&mut world, 0, &list);
        let took = world.run_until_condition(s(5), |world| is_revoked(world, 2)).unwrap();
        assert!(took <= world.params().gossip_time, "{took:?} for {members}");
        assert_eq!(
            world.sees(2, 2).unwrap().state,
            State::Revoked,
            "member should be notified before being disconnected"
        );

        world.run_for(s(30));
        assert!(is_revoked(&world, 2));
        let is_revocation =
            |seen: &&Observation| seen.notice == Notification::Revoked { member: world.id(2) };
        assert_eq!(
            world.observations_since(since).iter().filter(is_revocation).count(),
            members,
            "each member should be notified once"
        );
        assert_eq!(world.removals(since), []);
        world.command(2, Command::SetRevocations(list.signed().bytes().to_vec())).ok();
        assert_eq!(world.member(2).view().params().slowdown, 1, "an idle member is not slow");

        let digests: Vec<_> =
            world.correct().into_iter().map(|node| world.member(node).view().digest()).collect();
        assert!(
            digests.array_windows().all(|[a, b]| a == b),
            "identical lists should give identical digests"
        );
        assert!(world.correct().iter().all(|node| world.live_view(*node).len() == members - 1));

        // A later list revokes the same member again.
        let revoked_at = world.sees(0, 2).unwrap().since;
        let later = world.pki().revoke(6, &[world.id(2)]);
        submit(&mut world, 0, &later);
        assert_eq!(
            (list_sequence(&world, 0), world.sees(0, 2).unwrap().since),
            (6, revoked_at),
            "revocation time should be that of the first list"
        );
    }
}

#[test]
fn r18_revocation_survives_restart_of_all_members() {
    let mut world = converged(12, 7, 2);
    world.mark_byzantine(5);
    let list = list(&world, 5, &[5]);
    submit(&mut world, 0, &list);
    world.run_for(s(2));

    for node in (0..12).filter(|node| *node != 5) {
        world.crash(node);
    }
    world.run_for(s(1));
    for node in (0..12).filter(|node| *node != 5) {
        world.start(node);
        assert_eq!(list_sequence(&world, node), 5, "{node} should load the list from disk");
    }
    world.run_for(s(20));

    assert!(is_revoked(&world, 5));
    assert!(
        world.correct().iter().all(|node| world.live_view(*node).len() == 11),
        "{}",
        world.explain()
    );
}

/// Starts another process with the identity of `node`.
pub(crate) fn start_again(
    world: &World,
    node: usize,
    stored: PersistedState,
) -> Result<Protocol, ConfigError> {
    let pki = world.pki();
    let mut config = ifrit_core::Config::new(pki.root().clone());
    config.verifier = pki.verifier();

    let signer = pki.signer(&world.scalar(node));
    let certificate = world.certificate(node).to_vec();
    let identity = ifrit_core::LocalIdentity { certificate, signer };

    Protocol::new(config, identity, stored, RngSeed([1; 32]), world.clocks(node))
}

#[test]
fn r18_revoked_member_cannot_restart() {
    let mut world = converged(6, 7, 3);
    world.mark_byzantine(2);
    let list = list(&world, 5, &[2]);
    submit(&mut world, 0, &list);
    world.run_for(s(2));

    let id = world.id(2);
    let stored = world.disk(2);
    assert_eq!(start_again(&world, 2, stored).err(), Some(ConfigError::Revoked(id)));
    assert!(
        world.command(2, Command::SetTags(vec![1])) == Err(Refused::Left),
        "revoked member should reject commands"
    );
}

#[test]
fn r18_revocation_reaches_offline_and_partitioned_members() {
    let mut world = converged(12, 7, 4);
    world.mark_byzantine(2);
    world.crash(7);
    world.partition(&[vec![9, 2]], false);
    await_links_closed(&mut world, 7, &[]);
    await_links_closed(&mut world, 9, &[2]);

    let list = list(&world, 5, &[2]);
    submit(&mut world, 0, &list);
    world.run_for(s(10));
    assert!(!is_revoked(&world, 2), "the partitioned member should not have the list yet");

    // Reconnect the two members in turn, so that neither gets the list from a member that has only
    // just received it.
    world.start(7);
    let took = world.run_until_condition(s(20), |world| list_sequence(world, 7) == 5);
    assert!(took.is_some(), "{}", world.explain());

    let since = world.now();
    world.record_messages();
    world.heal();
    // The list may reach member 9 through member 2 before any other member greets it.
    let is_back = |world: &World| {
        list_sequence(world, 9) == 5 && world.sees(0, 9).is_some_and(|view| view.state.is_live())
    };
    assert!(world.run_until_condition(s(60), is_back).is_some(), "{}", world.explain());

    let frames = world
        .journal()
        .messages_since(since)
        .iter()
        .filter(|message| message.frame && message.from != 2 && message.to == 9);
    let first = frames
        .map(|message| message.bytes[0])
        .find(|tag| [FRAME_LIST_VERSIONS, FRAME_SYNC_REQUEST].contains(tag));
    assert_eq!(
        first,
        Some(FRAME_LIST_VERSIONS),
        "greeting should announce the list before any sync"
    );

    let took = world.run_until_condition(s(60), |world| is_revoked(world, 2));
    assert!(took.is_some(), "{}", world.explain());
}

/// Runs until only the members in `except` have a link to `to`, so that no later message uses an
/// old link.
fn await_links_closed(world: &mut World, to: usize, except: &[usize]) {
    let id = world.id(to);
    let others: Vec<usize> =
        (0..world.len()).filter(|node| *node != to && !except.contains(node)).collect();
    let is_linked = |world: &World, node: usize| {
        world
            .running_member(node)
            .is_some_and(|member| member.view().links().any(|peer| *peer == id))
    };

    // Links to Down members stay open until QUIC times them out.
    let took = world
        .run_until_condition(s(70), |world| !others.iter().any(|node| is_linked(world, *node)));
    assert!(took.is_some(), "{}", world.explain());
}

/// Drops all outgoing revocation list frames while the flag is set.
#[derive(Debug)]
struct ListFilter(Arc<AtomicBool>);

impl Interceptor for ListFilter {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let is_list_frame =
            |bytes: &[u8]| [FRAME_LIST_VERSIONS, FRAME_REVOCATIONS].contains(&bytes[0]);
        let is_filtering = self.0.load(Ordering::Relaxed);
        !(is_filtering && matches!(message, Message::Frame(_, bytes) if is_list_frame(bytes)))
    }
}

#[test]
fn r18_revocation_spreads_by_sync_if_missing_from_greeting() {
    let mut world = converged(12, 7, 10);
    world.mark_byzantine(2);
    world.partition(&[vec![9]], false);
    await_links_closed(&mut world, 9, &[]);

    let list = list(&world, 5, &[2]);
    submit(&mut world, 0, &list);
    world.run_for(s(10));

    // Member 9 reconnects while nobody mentions the list.
    let filtering = Arc::new(AtomicBool::new(true));
    for node in (0..12).filter(|node| ![2, 9].contains(node)) {
        world.corrupt(node, Box::new(ListFilter(Arc::clone(&filtering))));
    }
    world.heal();
    world.run_for(s(20));
    assert!(world.linked(9).len() > 4 && list_sequence(&world, 9) == 0, "{}", world.explain());

    filtering.store(false, Ordering::Relaxed);
    let dials = |world: &World| {
        (0..12)
            .map(|node| world.journal().dials(node, 9) + world.journal().dials(9, node))
            .sum::<u64>()
    };
    let before = dials(&world);
    let took = world.run_until_condition(s(120), |world| list_sequence(world, 9) == 5);
    assert!(took.is_some(), "{}", world.explain());
    assert!(dials(&world) <= before + 1, "list should arrive over existing links");
}

#[test]
fn r18_member_revoked_while_offline_is_notified_on_dial() {
    let mut world = converged(12, 7, 4);
    world.mark_byzantine(2);
    world.partition(&[vec![2]], false);
    await_links_closed(&mut world, 2, &[]);

    let list = list(&world, 5, &[2]);
    submit(&mut world, 0, &list);
    world.run_for(s(10));

    world.heal();
    let is_notified = |world: &World| world.sees(2, 2).unwrap().state == State::Revoked;
    assert!(world.run_until_condition(s(60), is_notified).is_some(), "{}", world.explain());

    let dials = |world: &World| (0..12).map(|node| world.journal().dials(2, node)).sum::<u64>();
    let before = dials(&world);
    world.run_for(s(120));
    assert_eq!(dials(&world), before, "revoked member should stop dialling");
}

#[test]
fn r18_revocation_reaches_newcomer() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(8, 5).rings(7) });
    world.mark_byzantine(2);
    let list = list(&world, 5, &[2]);
    submit(&mut world, 0, &list);
    world.run_for(s(2));

    world.start(8);
    let joined = world.run_until_condition(s(20), |world| world.member(8).view().joined());
    assert!(joined.is_some() && list_sequence(&world, 8) == 5 && is_revoked(&world, 2));
}

#[test]
fn r18_records_signed_by_revoked_member_are_rejected() {
    let mut world = converged(20, 7, 6);
    world.mark_byzantine(2);
    let victim = world.along(0, 2, 1);
    let sender = world.linked(9).into_iter().find(|peer| ![2, victim].contains(peer)).unwrap();
    let note = world.note(2, 1, |_| {});
    let accusation = world.accuse(2, victim, 0);

    let list = list(&world, 5, &[2]);
    submit(&mut world, 0, &list);
    world.run_for(s(2));

    let before = world.member(9).counters();
    let bundles = [
        Bundle::of(world.id(2)).certificate(world.certificate(2)).note(&note),
        Bundle::of(world.id(victim)).accusation(&accusation),
    ];
    world.send_records(sender, 9, &bundles);
    world.run_for(s(1));

    let after = world.member(9).counters();
    assert_eq!(world.sees(9, 2).unwrap().state, State::Revoked);
    assert!(
        world.member(9).view().explain(&world.id(victim)).unwrap().suspicion.accusations.is_empty()
    );
    assert_eq!(after.failed, before.failed);
    assert!(
        after.refusals >= before.refusals + 2,
        "records should be rejected without verifying signatures"
    );
}

#[test]
fn r18_forged_list_is_rejected_and_older_list_readmits_nobody() {
    let mut world = converged(12, 7, 7);
    let peer = world.linked(4)[0];
    let newer = list(&world, 5, &[2]);

    // A list from another CA with the same name, and a list modified in transit.
    let foreign = World::new(Setup::new(3, 99)).pki().revoke(9, &[world.id(3)]);
    let mut changed = list(&world, 9, &[3]).signed().bytes().to_vec();
    let last = changed.len() - 1;
    changed[last] ^= 1;
    for bytes in [foreign.signed().bytes(), &changed[..]] {
        let refused = world.command(0, Command::SetRevocations(bytes.to_vec()));
        assert_eq!(refused, Err(Refused::WrongRevocations));
    }

    // A peer that sends the modified list is blamed.
    let changed = Revocations::parse(&changed, world.pki().params()).unwrap();
    world.mark_byzantine(peer);
    world.inject_frame(peer, 4, Lane::Urgent, &revocations(&changed));
    world.run_for(s(1));
    assert_eq!(list_sequence(&world, 4), 0);
    let blames_peer = |seen: &Observation| match &seen.notice {
        Notification::Misbehaviour { peer: blamed, .. } => *blamed == world.id(peer),
        _ => false,
    };
    let observed = world.observations_since(Mono::ORIGIN);
    assert!(observed.iter().any(|seen| seen.observer == 4 && blames_peer(seen)));

    // A genuine list is followed by an older one, which lacks its entry.
    world.mark_byzantine(2);
    submit(&mut world, 0, &newer);
    world.run_for(s(2));
    let older = list(&world, 4, &[3]);
    world.mark_byzantine(3);
    submit(&mut world, 0, &older);
    let peer = world.linked(4)[0];
    world.inject_frame(peer, 4, Lane::Urgent, &revocations(&older));
    world.run_for(s(2));

    assert!(
        list_sequence(&world, 0) == 5 && list_sequence(&world, 4) == 5 && is_revoked(&world, 2)
    );
    assert!(is_revoked(&world, 3), "an older list should add its entries");
}

#[test]
fn r18_lists_with_same_sequence_are_both_enforced() {
    let mut world = converged(12, 7, 8);
    let lists = [list(&world, 5, &[2]), list(&world, 5, &[3])];
    for node in [2, 3] {
        world.mark_byzantine(node);
    }

    submit(&mut world, 0, &lists[0]);
    submit(&mut world, 6, &lists[1]);
    world.run_for(s(20));

    assert!(is_revoked(&world, 2) && is_revoked(&world, 3));
    assert!(world.agree(&world.correct()), "{}", world.explain());
}

/// The second list lacks the entry of the first, as if the CA had been restored from a backup.
#[test]
fn r18_list_from_restored_ca_readmits_nobody() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(10, 5).rings(7) });
    for (sequence, member) in [(5, 2), (6, 3)] {
        world.mark_byzantine(member);
        let list = list(&world, sequence, &[member]);
        submit(&mut world, 0, &list);
        world.run_for(s(5));
    }

    world.restart(4);
    assert_eq!(world.member(4).view().revocations().entries().len(), 2, "both lists are on disk");

    world.start(10);
    world.run_for(s(10));
    assert!(is_revoked(&world, 2) && is_revoked(&world, 3), "{}", world.explain());

    // The CA merges the lists.
    let merged = list(&world, 7, &[2, 3]);
    submit(&mut world, 0, &merged);
    world.run_for(s(2));
    for node in world.correct() {
        assert!(world.member(node).view().revocations().lists().eq([&merged]), "{node}");
    }
}

#[test]
fn r18_thousands_of_revocations_reach_members_and_newcomers() {
    let mut world = World::converged(Setup { newcomers: 1, ..Setup::new(8, 5).rings(7) });
    world.mark_byzantine(2);
    for page in 1..=5 {
        let made_up_id = |index: usize| MemberId(hash(b"", &[&[page], &index.to_be_bytes()]));
        let ids: Vec<_> = (0..REVOKED_MAX).map(made_up_id).collect();
        let list = world.pki().revoke(page.into(), &ids);
        submit(&mut world, 0, &list);
        world.run_for(s(1));
    }

    let stolen = list(&world, 6, &[2]);
    submit(&mut world, 0, &stolen);
    assert!(world.run_until_condition(s(1), |world| is_revoked(world, 2)).is_some());

    world.start(8);
    world.run_for(s(10));
    for node in world.correct() {
        let revoked = world.member(node).view().revocations().entries().len();
        assert_eq!(revoked, 5 * REVOKED_MAX + 1, "{node}");
    }
}

/// Runs on both the modelled links and QUIC, which must treat a closed link alike.
#[test]
fn r18_revoked_member_learns_it_within_two_seconds_of_contact() {
    for (is_quic, is_offline) in [(false, false), (false, true), (true, false), (true, true)] {
        let setup = Setup::new(6, 3).rings(7);
        let mut world = World::converged(if is_quic { setup.quic() } else { setup });
        world.mark_byzantine(2);

        if is_offline {
            world.crash(2);
        }
        let list = list(&world, 5, &[2]);
        submit(&mut world, 0, &list);
        if is_offline {
            world.run_for(s(10));
            world.start(2);
        }

        let knows = |world: &World| world.sees(2, 2).unwrap().state == State::Revoked;
        assert!(world.run_until_condition(s(2), knows).is_some(), "{is_quic} {is_offline}");

        world.run_for(s(5));
        assert!(is_revoked(&world, 2) && world.linked(2).is_empty());
    }
}

/// Advertises nonexistent lists and never sends one.
#[derive(Debug)]
struct FalseListAdvertiser(MemberId);

impl Interceptor for FalseListAdvertiser {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + s(1) / 50);
        if ctx.peers.contains(&self.0) {
            ctx.send_frame(self.0, Lane::Urgent, holds(0, [0; 8]));
            ctx.send_frame(self.0, Lane::Urgent, holds(u64::MAX, [1; 8]));
        }
    }

    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, _: Message<'_>) -> bool {
        true
    }
}

#[test]
fn r18_serving_revocation_lists_is_rate_limited() {
    let mut world = converged(12, 7, 9);
    let made_up_ids: Vec<MemberId> = (0..1000u32)
        .map(|number| {
            MemberId(core::array::from_fn(|index| number.to_le_bytes()[index % 4] ^ 0x5a))
        })
        .collect();
    let list = world.pki().revoke(5, &made_up_ids);
    submit(&mut world, 4, &list);
    world.run_for(s(2));

    let attacker = world.linked(4)[0];
    let id = world.id(4);
    world.corrupt(attacker, Box::new(FalseListAdvertiser(id)));
    let before = world.sent(4);
    world.run_for(s(60));

    // The member may send the list once per gossip time, on top of its ordinary traffic.
    let bytes = world.sent(4) - before;
    let list_len = list.signed().bytes().len() as u64;
    let max_sends = 60_000 / world.params().gossip_time.as_millis() as u64 + 1;
    assert!(
        bytes < list_len * max_sends + 60 * 4_000,
        "{bytes} B in a minute, for lists of {list_len} B"
    );
    assert_eq!(world.removals(Mono::ORIGIN), []);
}

/// An older list never replaces a newer one.
#[test]
fn r18_covered_list_is_not_stored() {
    let mut world = without_audits(12, 1);
    let newer = world.pki().revoke(9, &[world.id(2), world.id(5)]);
    submit(&mut world, 0, &newer);
    world.run_for(s(2));
    let older = list(&world, 8, &[5]);
    let (peer, before) = (world.linked(4)[0], world.member(4).counters().new_records);
    world.inject_frame(peer, 4, Lane::Urgent, &revocations(&older));
    world.run_for(s(2));
    // Check the counter, because peers quickly resend the newer list.
    assert!(world.member(4).counters().new_records == before, "older list was accepted");
}
