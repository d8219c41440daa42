//! The gossip guarantees of `ifrit_node`, tested in virtual time under loss, a partition and a
//! restart.

use ifrit_core::view::State;
use ifrit_node::NodeEvent;
use ifrit_sim::{Setup, World};
use std::{collections::BTreeMap, time::Duration};

const SECOND: Duration = Duration::from_secs(1);

/// A world in which member 0 gossips and all other members echo what they receive.
struct Net {
    world: World,
    /// Number of deliveries, keyed by (receiver, content number).
    received: BTreeMap<(usize, u32), u32>,
    /// Number of replies, keyed by (responder, content number).
    replies: BTreeMap<(usize, u32), u32>,
}

impl Net {
    fn converged(setup: Setup) -> Self {
        let mut world = World::bootstrap(setup.quic());
        world.run_for(SECOND);
        world.converge_within(SECOND * 60);
        Self { world, received: BTreeMap::new(), replies: BTreeMap::new() }
    }

    fn set_gossip(&mut self, number: u32) {
        let content = Some(number.to_be_bytes().to_vec().into());
        let set = self.world.with_node(0, |node, now| node.set_gossip(now, content));
        set.expect("member is running").expect("content is within the size limit");
    }

    /// Runs for one gossip time, which is long enough for one ring's turn, including the replies.
    fn turn(&mut self) {
        let end = self.world.now() + self.world.params().gossip_time;
        while self.world.now() < end {
            for member in 0..self.world.len() {
                for event in self.world.take_node_events(member) {
                    self.handle_event(member, event);
                }
            }
            self.world.run_for(SECOND / 50);
        }
    }

    fn handle_event(&mut self, member: usize, event: NodeEvent) {
        match event {
            NodeEvent::Gossip { token, from, content } => {
                assert_eq!(from, self.world.id(0));
                *self.received.entry((member, number(&content))).or_default() += 1;
                self.world
                    .with_node(member, |node, now| node.requests(now).respond(token, Ok(content)));
            }
            NodeEvent::GossipReply { from, body } => {
                assert_eq!(member, 0);
                *self.replies.entry((self.world.index(&from), number(&body))).or_default() += 1;
            }
            _ => {}
        }
    }

    /// Returns member 0's neighbours, each with the number of adjacent ring positions that it
    /// occupies.
    fn sides(&self) -> BTreeMap<usize, u32> {
        let (view, mut sides) = (self.world.member(0).view(), BTreeMap::new());
        let all = (0..view.params().rings).flat_map(|ring| view.ring_neighbours(ring));
        for id in all {
            *sides.entry(self.world.index(&id)).or_default() += 1;
        }
        sides
    }

    fn neighbours(&self) -> Vec<usize> {
        self.sides().into_keys().collect()
    }

    /// Runs turns until `content` has reached the number of members given by `all`.
    fn until_all_have(&mut self, content: u32, all: usize) {
        for _ in 0..60 {
            if self.received.keys().filter(|(_, number)| *number == content).count() == all {
                return;
            }
            self.turn();
        }
        panic!("content {content} did not reach {all} members: {:?}", self.received);
    }

    /// Asserts that every reply corresponds to a delivery of the same content.
    fn assert_replies_match_deliveries(&self) {
        for (key, replies) in &self.replies {
            assert!(self.received.get(key).is_some_and(|got| replies <= got), "{key:?}: {replies}");
        }
    }
}

fn number(content: &[u8]) -> u32 {
    u32::from_be_bytes(content.try_into().expect("content is 4 bytes long"))
}

/// Each turn covers the two neighbours on one ring. After as many turns as there are rings, every
/// ring neighbour has received the content once per ring.
#[test]
fn gossip_reaches_ring_neighbours_once_per_turn() {
    let rings = 5;
    let mut net = Net::converged(Setup::new(7, 21).rings(rings).quic());
    net.set_gossip(1);
    for _ in 0..rings {
        net.turn();
    }
    net.world
        .with_node(0, |node, now| node.set_gossip(now, None))
        .expect("member is running")
        .expect("clearing succeeds");
    net.turn(); // drain in-flight messages
    let neighbours = net.sides();
    let got: BTreeMap<usize, u32> =
        net.received.iter().map(|((member, _), times)| (*member, *times)).collect();
    // The first turn started partway through a gossip time, so one ring may be covered twice.
    let sum = |counts: &BTreeMap<usize, u32>| counts.values().sum::<u32>();
    assert!(got.keys().eq(neighbours.keys()), "received by {got:?}, neighbours are {neighbours:?}");
    assert!(
        neighbours.iter().all(|(member, times)| got[member] >= *times)
            && sum(&got) <= sum(&neighbours) + 2
    );
    assert_eq!(net.received, net.replies, "with no loss, every delivery should get a reply");
    let cleared = net.received.clone();
    for _ in 0..rings {
        net.turn();
    }
    assert_eq!(net.received, cleared, "cleared gossip should not be sent");
}

/// Gossip is not retransmitted, so loss and partitions cause missed turns. Later turns always
/// deliver the current content.
#[test]
fn gossip_continues_under_loss_partition_and_restart() {
    let mut net = Net::converged(Setup { loss_ppm: 200_000, ..Setup::new(6, 22).rings(5) });
    let neighbours = net.neighbours();
    let (all, last) = (neighbours.len(), *neighbours.last().expect("member 0 has neighbours"));
    net.set_gossip(1);
    net.until_all_have(1, all);
    // A partitioned member receives nothing, and gets the current content once the partition heals.
    net.world.partition(&[vec![last]], false);
    net.turn();
    net.turn();
    net.set_gossip(2);
    net.until_all_have(2, all - 1);
    net.set_gossip(3);
    net.world.heal();
    net.world.converge_within(SECOND * 60);
    net.until_all_have(3, all);
    assert!(!net.received.contains_key(&(last, 2)), "replaced content should not be delivered");
    // The same applies to a receiver that restarts.
    net.world.crash(last);
    net.world
        .run_until_condition(SECOND * 30, |world| world.all_see(last, State::Down))
        .expect("crash is detected");
    net.set_gossip(4);
    for _ in 0..5 {
        net.turn();
    }
    assert!(!net.received.contains_key(&(last, 4)));
    net.world.restart(last);
    net.world.converge_within(SECOND * 60);
    net.until_all_have(4, all);
    net.assert_replies_match_deliveries();
    // After a restart, an author sends nothing until its application sets new content.
    net.world.crash(0);
    net.world
        .run_until_condition(SECOND * 30, |world| world.all_see(0, State::Down))
        .expect("crash is detected");
    net.turn();
    net.received.clear();
    net.world.restart(0);
    net.world.converge_within(SECOND * 60);
    for _ in 0..10 {
        net.turn();
    }
    assert!(net.received.is_empty(), "{:?}", net.received);
}
