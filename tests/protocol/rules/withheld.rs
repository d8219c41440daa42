//! R4, R5, R7: Byzantine members withhold records from selected members.

use super::{accused::NeverRebuts, converged, s};
use ifrit_core::{Lane, MemberId, internals::DATAGRAM_PONG, records::Accusation};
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
        let has_subject = || {
            read_records(frame)
                .is_some_and(|bundles| bundles.iter().any(|bundle| bundle.id == self.about))
        };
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
#[ignore = "slow; run by .ci/run"]
fn r7_restart_propagates_despite_withholding_announcers() {
    let (members, attackers, restarted) = (100, 92..100, 50);
    let mut world = World::converged(Setup::new(members, 1));

    // The restarted member's neighbours receive the update directly, so exclude them.
    let near: BTreeSet<usize> = (0..world.params().rings)
        .flat_map(|ring| [-2, -1, 1, 2].map(|steps| world.along(ring, restarted, steps)))
        .collect();
    let victims: Vec<usize> = (1..attackers.start)
        .filter(|node| *node != restarted && !near.contains(node))
        .take(6)
        .collect();

    world.crash(restarted);
    world.run_for(s(20));
    let ids: Vec<_> = victims.iter().map(|node| world.id(*node)).collect();
    let about = world.id(restarted);
    for attacker in attackers {
        world.corrupt(attacker, Box::new(Withholder { victims: ids.clone(), about }));
    }
    world.run_for(s(2));

    world.start(restarted);
    let all_see_it_live =
        |world: &World| victims.iter().all(|node| world.sees_live(*node, restarted));
    assert!(world.run_until_condition(s(5), all_see_it_live).is_some(), "{}", world.explain());
}

/// Drops all messages in both directions, but keeps its links open.
#[derive(Debug)]
pub(super) struct Silent;

impl Interceptor for Silent {
    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, _: Message<'_>) -> bool {
        false
    }

    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, _: Message<'_>) -> bool {
        false
    }
}

/// One accusation of a [`Chain`].
struct Link {
    ring: u8,
    accuser: usize,
    accused: usize,
}

/// A chain of accusations among three Byzantine members and a victim, each of which skips the
/// previously accused member. The victim's timers lag behind those of all other members.
struct Chain {
    links: [Link; 3],
    silent: usize,
}

impl Chain {
    /// Finds a chain among the members below `running`, without member 0.
    fn find(world: &World, running: usize) -> Option<Self> {
        let rings = world.params().rings;
        let before = |ring, node| {
            let mut predecessors =
                (1..world.len() as isize).map(|step| world.along(ring, node, -step));
            predecessors.find(|other| *other < running).unwrap()
        };
        let pairs = || (0..rings).flat_map(move |ring| (1..running).map(move |node| (ring, node)));

        pairs().find_map(|(first_ring, first)| {
            // On the first ring, the order is `second`, `silent`, `first`.
            let silent = before(first_ring, first);
            let second = before(first_ring, silent);

            // On the second, it is `silent`, `first`, `second`.
            let second_ring = (0..rings)
                .find(|ring| before(*ring, second) == first && before(*ring, first) == silent)?;

            // On the third, it is `first` or `silent`, then `second`, then the victim.
            let last_link = pairs().find_map(|(ring, victim)| {
                let accuser = before(ring, second);
                let is_new = ![0, first, second, silent].contains(&victim)
                    && ![first, second, silent].contains(&0);
                let fits =
                    is_new && before(ring, victim) == second && [first, silent].contains(&accuser);
                let link = Link { ring, accuser, accused: victim };
                (fits && world.linked(victim).contains(&silent)).then_some(link)
            })?;

            let links = [
                Link { ring: first_ring, accuser: second, accused: first },
                Link { ring: second_ring, accuser: silent, accused: second },
                last_link,
            ];
            Some(Self { links, silent })
        })
    }

    /// Sends accusation number `link` from the attackers to the given members.
    fn send_link(&self, world: &mut World, link: usize, to: &[usize]) {
        let Link { ring, accuser, accused } = self.links[link];
        let accusation = world.accuse(accuser, accused, ring);
        self.send_accusation(world, accusation, to);
    }

    /// Sends an accusation to the given members, from both attackers that are not silent.
    fn send_accusation(&self, world: &mut World, accusation: Accusation, to: &[usize]) {
        let bundle = Bundle::of(accusation.accused).accusation(&accusation);
        for recipient in to {
            for sender in [self.links[0].accuser, self.links[0].accused] {
                world.send_records(sender, *recipient, std::slice::from_ref(&bundle));
            }
        }
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r4_victim_rebuts_if_peers_see_skipped_member_down_first() {
    let (members, crashed) = (70, 18);
    let mut world = converged(members, 23, 1);
    let gossip_time = world.params().gossip_time;
    let chain =
        Chain::find(&world, members - crashed).expect("a suitable chain of attackers exists");
    let Link { ring, accuser: second, accused: first } = chain.links[0];
    let victim = chain.links[2].accused;

    // Crash so many members that no single member has to accuse them all (R6).
    for node in members - crashed..members {
        world.crash(node);
    }
    world.corrupt(chain.silent, Box::new(Silent));
    for attacker in [first, second] {
        world.corrupt(attacker, Box::new(NeverRebuts));
    }
    world.run_for(s(25));

    // The silent attacker becomes skippable, so that the first link of the chain is valid.
    let correct = world.correct();
    let of_silent = world.accuse(second, chain.silent, ring);
    chain.send_accusation(&mut world, of_silent, &correct);
    world.run_for(gossip_time * 8);

    let since = world.now();
    let bystanders: Vec<usize> = correct.iter().copied().filter(|node| *node != victim).collect();
    chain.send_link(&mut world, 0, &correct);
    world.run_for(gossip_time * 9 / 5);

    // A pong from a Down member stops the victim's timers, and an accusation from a closer accuser
    // restarts them.
    let pong: Vec<u8> = [DATAGRAM_PONG].into_iter().chain([0; 25]).collect();
    world.inject_datagram(chain.silent, victim, &pong);
    world.run_for(Duration::from_millis(10));
    let closer = world.accuse(chain.silent, first, ring);
    chain.send_accusation(&mut world, closer, &[victim]);

    // The attackers send the rest of the chain to everybody but the victim.
    for _ in 0..12 {
        chain.send_link(&mut world, 1, &bystanders);
        chain.send_link(&mut world, 2, &bystanders);
        world.run_for(gossip_time / 2);
    }

    let is_skippable = world.member(bystanders[1]).view().is_skippable(&world.id(second));
    assert!(is_skippable, "victim's predecessor should be skippable");
    assert_eq!(world.removals(since), []);
}
