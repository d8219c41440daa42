//! R3, R4, R7: Byzantine members withhold records from selected members.

use super::{converged, s};
use ifrit_core::{Lane, MemberId, Mono, internals::DATAGRAM_PONG, records::Accusation};
use ifrit_sim::{
    Setup, World,
    wire::{Bundle, read_records, read_wanted, redirect},
    world::{AdversaryCtx, Interceptor, Message},
};
use std::{collections::BTreeSet, time::Duration};

/// Continuously announces updates about one member to its victims, but never sends them.
#[derive(Debug)]
struct Withholder {
    victims: Vec<MemberId>,
    about: MemberId,
}

impl Interceptor for Withholder {
    fn on_receive(
        &mut self,
        _: &mut AdversaryCtx<'_>,
        from: MemberId,
        message: Message<'_>,
    ) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        let is_requested = || {
            read_wanted(frame).is_some_and(|ids| ids.iter().any(|id| self.about.0.starts_with(id)))
        };
        !(self.victims.contains(&from) && is_requested())
    }

    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        let has_subject =
            || read_records(frame).is_some_and(|all| all.iter().any(|one| one.id == self.about));
        !(self.victims.contains(&to) && has_subject())
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + Duration::from_millis(3));
        for victim in self.victims.clone() {
            if ctx.peers.contains(&victim) {
                ctx.send_frame(victim, Lane::Records, redirect(&[self.about], 7));
            } else {
                ctx.dial(victim);
            }
        }
    }
}

#[test]
fn r7_restart_propagates_despite_withholding_announcers() {
    let (members, attackers, restarted) = (100, 92..100, 50);
    let mut world = World::converged(Setup::new(members, 1));
    let rings = world.params().rings;
    let near = |step| (0..rings).map(move |ring| (ring, step));
    let near: BTreeSet<usize> = [-2, -1, 1, 2]
        .into_iter()
        .flat_map(near)
        .map(|(ring, step)| world.along(ring, restarted, step))
        .collect();
    // The restarted member's neighbours receive the update directly, so exclude them.
    let victims: Vec<usize> = (1..attackers.start)
        .filter(|node| *node != restarted && !near.contains(node))
        .take(6)
        .collect();
    world.crash(restarted);
    world.run_for(s(20));
    let (ids, about) =
        (victims.iter().map(|node| world.id(*node)).collect::<Vec<_>>(), world.id(restarted));
    for attacker in attackers {
        world.corrupt(attacker, Box::new(Withholder { victims: ids.clone(), about }));
    }
    world.run_for(s(2));
    world.start(restarted);
    let all = |world: &World| victims.iter().all(|node| world.sees_live(*node, restarted));
    assert!(world.run_until_condition(s(5), all).is_some(), "{}", world.explain());
}

/// Drops all messages in both directions, but keeps its links open.
#[derive(Debug)]
struct Silent;

impl Interceptor for Silent {
    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, _: Message<'_>) -> bool {
        false
    }

    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, _: Message<'_>) -> bool {
        false
    }
}

#[derive(Debug)]
struct NeverRebuts;

impl Interceptor for NeverRebuts {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        let own = |bundle: &Bundle| bundle.id == ctx.id && bundle.note.is_some();
        !read_records(frame).is_some_and(|bundles| bundles.iter().any(own))
    }
}

/// A chain of accusations among three Byzantine members and a victim, each of which skips the
/// previously accused member. The victim's timers lag behind those of all other members.
struct Chain {
    /// The accusations, as (ring, accuser, accused).
    links: [(u8, usize, usize); 3],
    silent: usize,
}

impl Chain {
    fn find(world: &World, running: usize) -> Option<Self> {
        let rings = world.params().rings;
        let before = |ring, node| {
            let back = (1..world.len() as isize).map(|step| world.along(ring, node, -step));
            back.into_iter().find(|other| *other < running).unwrap()
        };
        let pairs = || (0..rings).flat_map(move |ring| (1..running).map(move |node| (ring, node)));
        pairs().find_map(|(q, first)| {
            let silent = before(q, first);
            let second = before(q, silent);
            let s =
                (0..rings).find(|s| before(*s, second) == first && before(*s, first) == silent)?;
            let (r, victim, accuser) = pairs().find_map(|(r, victim)| {
                let accuser = before(r, second);
                let is_new = ![0, first, second, silent].contains(&victim)
                    && ![first, second, silent].contains(&0);
                let fits =
                    is_new && before(r, victim) == second && [first, silent].contains(&accuser);
                (fits && world.linked(victim).contains(&silent)).then_some((r, victim, accuser))
            })?;
            Some(Self {
                links: [(q, second, first), (s, silent, second), (r, accuser, victim)],
                silent,
            })
        })
    }

    /// Sends accusation number `link` from the attackers to the given members.
    fn send_link(&self, world: &mut World, link: usize, to: &[usize]) {
        let (ring, accuser, accused) = self.links[link];
        let accusation = world.accuse(accuser, accused, ring);
        self.send_accusation(world, accusation, to);
    }

    fn send_accusation(&self, world: &mut World, accusation: Accusation, to: &[usize]) {
        let bundle = Bundle::of(accusation.accused).accusation(&accusation);
        for (from, to) in
            to.iter().flat_map(|to| [self.links[0].1, self.links[0].2].map(|from| (from, *to)))
        {
            world.send_records(from, to, std::slice::from_ref(&bundle));
        }
    }
}

#[test]
fn r3_victim_rebuts_if_peers_see_skipped_member_down_first() {
    let (members, crashed) = (70, 18);
    let mut world = converged(members, 23, 1);
    let delta = world.params().delta;
    let chain =
        Chain::find(&world, members - crashed).expect("a suitable chain of attackers exists");
    let [(q, second, first), _, (_, _, victim)] = chain.links;
    // Crash so many members that no single member has to accuse them all (R6).
    for node in members - crashed..members {
        world.crash(node);
    }
    world.corrupt(chain.silent, Box::new(Silent));
    for attacker in [first, second] {
        world.corrupt(attacker, Box::new(NeverRebuts));
    }
    world.run_for(s(25));
    let others: Vec<usize> = world.correct().into_iter().collect();
    let of_silent = world.accuse(second, chain.silent, q);
    chain.send_accusation(&mut world, of_silent, &others);
    world.run_for(delta * 8);
    let (since, rest): (Mono, Vec<usize>) =
        (world.now(), others.iter().copied().filter(|node| *node != victim).collect());
    chain.send_link(&mut world, 0, &others);
    world.run_for(delta * 9 / 5);
    // A pong from a Down member stops the victim's timers, and an accusation from a closer accuser
    // restarts them.
    let pong: Vec<u8> = [DATAGRAM_PONG].into_iter().chain([0; 25]).collect();
    world.inject_datagram(chain.silent, victim, &pong);
    world.run_for(Duration::from_millis(10));
    let closer = world.accuse(chain.silent, first, q);
    chain.send_accusation(&mut world, closer, &[victim]);
    for _ in 0..12 {
        chain.send_link(&mut world, 1, &rest);
        chain.send_link(&mut world, 2, &rest);
        world.run_for(delta / 2);
    }
    let is_skippable = world.member(rest[1]).view().is_skippable(&world.id(second));
    assert!(is_skippable, "victim's predecessor should be skippable");
    assert_eq!(world.removals(since), []);
}
