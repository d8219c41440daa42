//! Broadcasts between QUIC nodes in virtual time, under loss, a partition and a restart.

use futures_util::future::try_join_all;
use ifrit_core::{MemberId, view::State};
use ifrit_driver::{Builder, Client, Handlers};
use ifrit_node::{Broadcast, NodeEvent};
use ifrit_sim::{
    Setup, World,
    app::{Capacity, Simulation},
};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

const SECOND: Duration = Duration::from_secs(1);

/// A world, and the broadcasts that each member has received since it last started.
struct Net {
    world: World,
    events: Vec<Vec<NodeEvent>>,
}

impl Net {
    fn converged(setup: Setup) -> Self {
        let mut world = World::bootstrap(setup.quic());
        world.run_for(SECOND);
        world.converge_within(SECOND * 60);
        let events = vec![Vec::new(); world.len()];
        Self { world, events }
    }

    fn broadcast(&mut self, member: usize, bytes: &[u8]) -> u64 {
        self.world.with_node(member, |node, now| node.broadcast(now, bytes.to_vec().into()));
        self.events[member].extend(self.world.take_node_events(member));

        let is_outcome = |event: &mut NodeEvent| matches!(event, NodeEvent::Published { .. });
        match self.events[member].extract_if(.., is_outcome).next() {
            Some(NodeEvent::Published { result: Ok(sequence), .. }) => sequence,
            outcome => panic!("the broadcast should be within the limits: {outcome:?}"),
        }
    }

    fn run(&mut self, span: Duration) {
        self.world.run_for(span);
        for (member, events) in self.events.iter_mut().enumerate() {
            events.extend(self.world.take_node_events(member));
        }
    }

    fn until(&mut self, what: &str, limit: Duration, done: impl Fn(&Self) -> bool) {
        let since = self.world.now();
        while !done(self) {
            assert!(self.world.now().since(since) < limit, "{what}: timed out after {limit:?}");
            self.run(SECOND / 20);
        }
    }

    /// Crashes a member and restarts it once all other members have detected the crash.
    fn restart(&mut self, member: usize) {
        self.world.crash(member);
        self.events[member].clear();
        let detected = |world: &World| world.all_see(member, State::Down);
        self.world.run_until_condition(SECOND * 20, detected).expect("crash is detected");
        self.world.restart(member);
        self.world.converge_within(SECOND * 20);
    }

    /// Returns the bodies that `member` received from author `of`, keyed by the author's
    /// generation. Panics if a broadcast is out of order, duplicated, or missing without a
    /// notification.
    fn received(&self, member: usize, of: usize) -> BTreeMap<u64, Vec<Vec<u8>>> {
        let wanted = self.world.id(of);
        let mut next: BTreeMap<(MemberId, u64), u64> = BTreeMap::new();
        let mut received: BTreeMap<u64, Vec<Vec<u8>>> = BTreeMap::new();
        for event in &self.events[member] {
            match event {
                NodeEvent::Broadcast(Broadcast::Message {
                    author,
                    generation,
                    sequence,
                    body,
                    ..
                }) => {
                    let expected = next.entry((*author, *generation)).or_default();
                    assert_eq!(sequence, expected, "{author} at {member}");
                    *expected += 1;
                    if *author == wanted {
                        received.entry(*generation).or_default().push(body.to_vec());
                    }
                }
                NodeEvent::Broadcast(Broadcast::Missed {
                    author, generation, from, to, ..
                }) => {
                    let expected = next.entry((*author, *generation)).or_default();
                    assert_eq!(from, expected, "{author} at {member}");
                    *expected = *to;
                }
                _ => {}
            }
        }
        received
    }

    /// Returns the bodies that `member` received from the author's latest generation.
    fn last(&self, member: usize, of: usize) -> Vec<Vec<u8>> {
        self.received(member, of).pop_last().map(|(_, bodies)| bodies).unwrap_or_default()
    }

    fn all_have(&self, of: usize, count: u64) -> bool {
        (0..self.events.len())
            .filter(|member| *member != of)
            .all(|member| self.last(member, of) == payloads(count))
    }
}

fn payloads(count: u64) -> Vec<Vec<u8>> {
    (0..count).map(|n| n.to_be_bytes().to_vec()).collect()
}

#[test]
fn broadcasts_arrive_once_and_in_order_under_loss() {
    let mut net = Net::converged(Setup { loss_ppm: 200_000, ..Setup::new(8, 4).rings(5) });
    for n in 0..50u64 {
        for author in [0, 3] {
            assert_eq!(net.broadcast(author, &n.to_be_bytes()), n);
        }
        net.run(SECOND / 10);
    }
    let done = |net: &Net| net.all_have(0, 50) && net.all_have(3, 50);
    net.until("full delivery", SECOND * 30, done);
    net.run(SECOND * 30);
    assert!(done(&net), "no broadcast should be delivered twice");
}

#[test]
fn broadcasts_from_both_sides_arrive_after_partition_heals() {
    let mut net = Net::converged(Setup::new(8, 5).rings(5));
    net.world.partition(&[vec![0, 1, 2, 3]], false);
    net.world
        .run_until_condition(SECOND * 60, |world| {
            world.agree(&[0, 1, 2, 3]) && world.agree(&[4, 5, 6, 7])
        })
        .expect("each side converges separately");
    for n in 0..100u64 {
        net.broadcast(0, &n.to_be_bytes());
        net.broadcast(5, &n.to_be_bytes());
        net.run(SECOND / 10);
    }
    assert_eq!((net.last(1, 0), net.last(4, 0)), (payloads(100), payloads(0)));
    net.world.heal();
    net.until("full delivery", SECOND * 60, |net| net.all_have(0, 100) && net.all_have(5, 100));
}

#[test]
fn broadcasts_that_expire_during_a_partition_are_reported_as_missed() {
    let mut net = Simulation::new(1);
    let members = net.start(4, |builder| builder.start());
    net.run_for(SECOND * 10);
    let mut broadcasts = members[3].broadcasts();

    net.cut(&[3]);
    for _ in 0..3 {
        net.run(members[0].broadcast("lost")).expect("the broadcast is accepted");
    }
    net.run_for(Duration::from_mins(20));
    net.heal();

    let event = net.run(broadcasts.next());
    assert!(matches!(event, Some(Broadcast::Missed { from: 0, to: 3, .. })), "{event:?}");
}

/// The bulk is twice what the last member's link can carry. With many topics, all seven neighbours
/// send at once.
#[test]
#[ignore = "slow; run by .ci/run"]
fn bulk_of_one_author_does_not_hold_up_another() {
    for (topics, rate, queue) in
        [(1, 250_000, SECOND / 10), (8, 250_000, SECOND * 2), (32, 64_000, SECOND * 2)]
    {
        let mut net = Simulation::new(1);
        let link = Capacity { rate, queue };
        net.add_site(&[7], Some(link), Some(link));
        let members = net.start(8, |builder| builder.start());
        net.run_for(SECOND * 15);

        let mut received = members[7].broadcasts();
        let bulk = async {
            for n in 0..u32::MAX {
                let topic = members[0].topic(format!("bulk-{}", n % topics)).expect("it is short");
                topic.broadcast(vec![7; 50_000]).await.expect("the broadcast is accepted");
                tokio::time::sleep(SECOND / 10).await;
            }
        };
        let small = async {
            for _ in 0..12 {
                let next = tokio::time::sleep(SECOND);
                members[1].broadcast("small").await.expect("the broadcast is accepted");
                tokio::time::timeout(SECOND * 2, received.next()).await.expect("it is not held up");
                next.await;
            }
        };
        net.run(async {
            tokio::select! { biased; () = small => {}, () = bulk => {} }
        });
    }
}

#[test]
fn author_resumes_and_receiver_catches_up_after_restart() {
    let mut net = Net::converged(Setup::new(6, 6).rings(5));
    for n in 0..20u64 {
        net.broadcast(0, &n.to_be_bytes());
        net.broadcast(1, &n.to_be_bytes());
    }
    net.until("full delivery", SECOND * 10, |net| net.all_have(0, 20) && net.all_have(1, 20));
    let first =
        net.received(2, 0).into_keys().next().expect("at least one generation was received");
    net.restart(0);
    net.restart(3);
    // Peers must serve the broadcasts from before the author's restart, even to members that have
    // lost their state for that author.
    net.until("catch-up", SECOND * 20, |net| {
        net.last(3, 1) == payloads(20) && net.last(0, 0) == payloads(20)
    });
    assert_eq!(net.received(3, 0).get(&first), Some(&payloads(20)));
    for n in 0..5u64 {
        assert_eq!(
            net.broadcast(0, &n.to_be_bytes()),
            n,
            "a new generation should start at sequence number 0"
        );
    }
    net.until("delivery of the new generation", SECOND * 20, |net| net.all_have(0, 5));
    let generations: Vec<_> = net.received(2, 0).into_keys().collect();
    assert!(
        generations.len() == 2 && generations[0] == first && generations[1] > first,
        "{generations:?}"
    );
}

const TOPICS: [&str; 8] = ["", "a", "b", "c", "d", "e", "f", "g"];

/// The broadcasts that all members together have received, and those that they were told they had
/// missed.
#[derive(Default)]
struct Tally {
    received: AtomicU64,
    missed: AtomicU64,
}

fn start_counting(net: &mut Simulation, count: usize, tally: &Arc<Tally>) -> Vec<Client> {
    let tally = Arc::clone(tally);
    net.start(count, move |builder| {
        let tally = Arc::clone(&tally);
        let count = move |_, broadcast| {
            match broadcast {
                Broadcast::Missed { from, to, .. } => tally.missed.fetch_add(to - from, Relaxed),
                _ => tally.received.fetch_add(1, Relaxed),
            };
            async {}
        };

        let handlers = TOPICS.map(|topic| Handlers::for_topic(topic).on_broadcast(count.clone()));
        handlers.into_iter().fold(builder, Builder::handlers).start()
    })
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn author_on_a_narrow_uplink_waits_for_its_neighbours() {
    const COUNT: u64 = 100;

    let (mut net, tally) = (Simulation::new(1), Arc::default());
    let members = start_counting(&mut net, 3, &tally);
    net.run_for(SECOND * 5);
    net.set_member_bandwidth(0, Some(125_000));

    // This is more than a member stores for one author.
    for topic in TOPICS[..3].iter().cycle().take(COUNT as usize) {
        net.run(members[0].topic(*topic).unwrap().broadcast(vec![0; 64_000])).unwrap();
    }
    net.run(members[0].leave().drain_timeout(SECOND * 120)).unwrap();
    net.run_for(SECOND);

    assert_eq!([&tally.received, &tally.missed].map(|it| it.load(Relaxed)), [2 * COUNT, 0]);
}

#[test]
fn members_that_start_together_do_not_take_history_for_a_gap() {
    let (mut net, tally) = (Simulation::new(1), Arc::default());
    let authors = start_counting(&mut net, 4, &tally);
    let broadcast = |net: &mut Simulation| {
        net.run_for(SECOND * 5);
        for author in &authors {
            net.run(author.broadcast("hello")).unwrap();
        }
        net.run_for(SECOND * 5);
    };

    broadcast(&mut net);
    let _newcomers = start_counting(&mut net, 12, &tally);
    broadcast(&mut net);

    assert_eq!([&tally.received, &tally.missed].map(|it| it.load(Relaxed)), [4 * 3 + 4 * 15, 0]);
}

#[test]
fn backlog_on_one_topic_does_not_block_a_small_broadcast_on_another() {
    let mut net = Simulation::new(1);
    let members = start_counting(&mut net, 3, &Arc::default());
    net.run_for(SECOND * 5);
    net.set_member_bandwidth(0, Some(125_000));

    let author = members[0].clone();
    let bulk = async move { while author.broadcast(vec![0; 64_000]).await.is_ok() {} };
    net.run(async { drop(tokio::spawn(bulk)) });
    net.run_for(SECOND * 10);

    for _ in 0..10 {
        let began = net.now();
        net.run(members[0].topic("second").unwrap().broadcast("small")).unwrap();
        assert!(net.now() - began < SECOND / 10, "waited for {:?}", net.now() - began);
        net.run_for(SECOND);
    }
}

/// Fills every member's storage for the first member with delivered broadcasts, on seven topics.
/// Then lets that member send `count` broadcasts at once on another topic, and checks that all
/// members receive them.
fn check_burst_beside_old_topics(size: usize, count: u64, degrade: impl FnOnce(&mut Simulation)) {
    let (mut net, tally) = (Simulation::new(1), Arc::default());
    let members = start_counting(&mut net, size, &tally);
    let send = async |name: &str| {
        let topic = members[0].topic(name).expect("the topic's name is valid");
        topic.broadcast(vec![0; 64_000]).await
    };
    net.run_for(SECOND * 5);

    for topic in TOPICS[1..].iter().cycle().take(70) {
        net.run(send(topic)).expect("the broadcast is accepted");
    }
    net.run_for(SECOND * 10);

    degrade(&mut net);
    net.run(try_join_all((0..count).map(|_| send(TOPICS[0])))).expect("the burst is accepted");
    net.run_for(SECOND * 90);

    let expected = (70 + count) * (size as u64 - 1);
    assert_eq!([&tally.received, &tally.missed].map(|it| it.load(Relaxed)), [expected, 0]);
}

#[test]
fn old_topics_do_not_displace_unsent_broadcasts() {
    check_burst_beside_old_topics(3, 60, |net| net.set_member_bandwidth(0, Some(125_000)));
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn old_topics_do_not_displace_a_burst_before_it_is_forwarded() {
    check_burst_beside_old_topics(12, 30, |net| net.set_delay(SECOND / 20, SECOND / 20));
}

/// The backlog fills the uplink, so every response is late. If the receivers then ask every member
/// of the site, the copies alone keep the uplink full.
#[test]
#[ignore = "slow; run by .ci/run"]
fn broadcasts_from_an_edge_site_catch_up_after_an_outage() {
    const EDGE: [usize; 4] = [8, 9, 10, 11];

    let mut net = Simulation::builder(1).cluster(|spec| spec.members = 50).build();
    net.set_delay(SECOND / 20, SECOND / 20);
    net.set_loss(0.005);
    net.add_site(&EDGE, Some(Capacity { rate: 64_000, queue: SECOND * 2 }), None);

    let members = net.start_with(12, &Default::default(), |builder| async {
        let received = Arc::new(AtomicU64::new(0));
        let counter = received.clone();
        let handlers = Handlers::new().on_broadcast(move |_, broadcast| {
            assert!(matches!(broadcast, Broadcast::Message { .. }), "{broadcast:?}");
            counter.fetch_add(1, Relaxed);
            async {}
        });
        builder.handlers(handlers).start().await.map(|me| (me, received))
    });
    net.run_for(SECOND * 30);

    // Broadcasts for one second. Returns the most broadcasts that an outside member lacks.
    let broadcast = |net: &mut Simulation| {
        let sequence = net.run(members[EDGE[0]].0.broadcast(vec![0; 3000])).expect("member runs");
        net.run_for(SECOND);
        let outside = members[..EDGE[0]].iter();
        outside.map(|(_, received)| sequence + 1 - received.load(Relaxed)).max()
    };

    for _ in 0..2 {
        net.cut(&EDGE);
        assert_eq!((0..20).map(|_| broadcast(&mut net)).last(), Some(Some(20)));

        net.heal();
        let seconds = (0..180).position(|_| broadcast(&mut net) == Some(0));
        println!("the outside members have caught up after {seconds:?} s");
        assert!(seconds.is_some(), "the backlog does not shrink");
    }
}
