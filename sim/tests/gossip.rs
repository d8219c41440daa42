//! The promises of `ifrit_node` about gossip, with loss, a partition and a restart in virtual time.

use ifrit_core::view::State;
use ifrit_node::NodeEvent;
use ifrit_sim::{Setup, World};
use std::{collections::BTreeMap, time::Duration};

const SECOND: Duration = Duration::from_secs(1);

/// A world in which member 0 gossips, and all others answer with what they received.
struct Net {
    world: World,
    /// How often each other member got each content, by its number.
    got: BTreeMap<(usize, u32), u32>,
    /// How often the answer to each content came back from each other member.
    answered: BTreeMap<(usize, u32), u32>,
}

impl Net {
    fn converged(setup: Setup) -> Self {
        let mut world = World::bootstrap(setup.quic());
        world.run_for(SECOND);
        world.converge_within(SECOND * 60);
        Self { world, got: BTreeMap::new(), answered: BTreeMap::new() }
    }

    fn say(&mut self, number: u32) {
        let content = Some(number.to_be_bytes().to_vec().into());
        let set = self.world.with_node(0, |node, now| node.set_gossip(now, content));
        set.expect("it runs").expect("small");
    }

    /// Runs for one Δ: all get the content and answer, and its turn on one ring is over.
    fn turn(&mut self) {
        let end = self.world.now() + self.world.params().delta;
        while self.world.now() < end {
            for member in 0..self.world.len() {
                for event in self.world.take_node_events(member) {
                    self.take(member, event);
                }
            }
            self.world.run_for(SECOND / 50);
        }
    }

    fn take(&mut self, member: usize, event: NodeEvent) {
        match event {
            NodeEvent::Gossip { token, from, content } => {
                assert_eq!(from, self.world.id(0));
                *self.got.entry((member, number(&content))).or_default() += 1;
                self.world.with_node(member, |node, now| node.requests(now).respond(token, Ok(content)));
            }
            NodeEvent::GossipReply { from, body } => {
                assert_eq!(member, 0);
                *self.answered.entry((self.world.index(&from), number(&body))).or_default() += 1;
            }
            _ => {}
        }
    }

    /// The neighbours of member 0, and on how many sides of its rings each is.
    fn sides(&self) -> BTreeMap<usize, u32> {
        let (view, mut sides) = (self.world.member(0).view(), BTreeMap::new());
        let all = (0..view.params().rings).flat_map(|ring| view.beside(ring));
        all.for_each(|id| *sides.entry(self.world.index(&id)).or_default() += 1);
        sides
    }

    fn beside(&self) -> Vec<usize> {
        self.sides().into_keys().collect()
    }

    /// Runs turn after turn until `all` members got this content.
    fn until_all_have(&mut self, content: u32, all: usize) {
        for _ in 0..60 {
            if self.got.keys().filter(|(_, number)| *number == content).count() == all {
                return;
            }
            self.turn();
        }
        panic!("{content} has not come to {all}: {:?}", self.got);
    }

    /// Each answer belongs to one exchange, so there is none without its content.
    fn answers_are_of_what_was_given(&self) {
        for (key, answers) in &self.answered {
            assert!(self.got.get(key).is_some_and(|got| answers <= got), "{key:?}: {answers}");
        }
    }
}

fn number(content: &[u8]) -> u32 {
    u32::from_be_bytes(content.try_into().expect("as it was said"))
}

/// A turn covers one ring, on which two members are neighbours. After k turns all ring neighbours got the
/// content, once per ring.
#[test]
fn gossip_comes_once_per_turn_to_whoever_is_beside() {
    let rings = 5;
    let mut net = Net::converged(Setup::new(7, 21).rings(rings).quic());
    net.say(1);
    (0..rings).for_each(|_| net.turn());
    net.world.with_node(0, |node, now| node.set_gossip(now, None)).expect("it runs").expect("cleared");
    net.turn(); // what is under way arrives
    let beside = net.sides();
    let got: BTreeMap<usize, u32> = net.got.iter().map(|((member, _), times)| (*member, *times)).collect();
    // The first turn began in the middle of a Δ, so one ring may come twice.
    let sum = |counts: &BTreeMap<usize, u32>| counts.values().sum::<u32>();
    assert!(got.keys().eq(beside.keys()), "{got:?}, beside are {beside:?}");
    assert!(beside.iter().all(|(member, times)| got[member] >= *times) && sum(&got) <= sum(&beside) + 2);
    assert_eq!(net.got, net.answered, "without loss each is answered");
    let cleared = net.got.clone();
    (0..rings).for_each(|_| net.turn());
    assert_eq!(net.got, cleared, "cleared is cleared");
}

/// Nothing is sent twice, so loss and partitions cost turns. Later turns bring the current content, never an
/// old one.
#[test]
fn gossip_goes_on_under_loss_partition_and_restart() {
    let mut net = Net::converged(Setup { loss_ppm: 200_000, ..Setup::new(6, 22).rings(5) });
    let beside = net.beside();
    let (all, last) = (beside.len(), *beside.last().expect("somebody is"));
    net.say(1);
    net.until_all_have(1, all);
    // A member that is cut off receives nothing. Afterwards it receives the current content.
    net.world.partition(&[vec![last]], false);
    net.turn();
    net.turn();
    net.say(2);
    net.until_all_have(2, all - 1);
    net.say(3);
    net.world.heal();
    net.world.converge_within(SECOND * 60);
    net.until_all_have(3, all);
    assert!(!net.got.contains_key(&(last, 2)), "what was replaced is gone");
    // The same applies to a receiver that restarts.
    net.world.crash(last);
    net.world.run_until_condition(SECOND * 30, |world| world.all_see(last, State::Down)).expect("noticed");
    net.say(4);
    (0..5).for_each(|_| net.turn());
    assert!(!net.got.contains_key(&(last, 4)));
    net.world.restart(last);
    net.world.converge_within(SECOND * 60);
    net.until_all_have(4, all);
    net.answers_are_of_what_was_given();
    // After a restart, an author sends nothing until its application does.
    net.world.crash(0);
    net.world.run_until_condition(SECOND * 30, |world| world.all_see(0, State::Down)).expect("noticed");
    net.turn();
    net.got.clear();
    net.world.restart(0);
    net.world.converge_within(SECOND * 60);
    (0..10).for_each(|_| net.turn());
    assert!(net.got.is_empty(), "{:?}", net.got);
}
