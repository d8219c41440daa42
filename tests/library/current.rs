//! What an application reads is current, and every change reaches it. These tests run the whole
//! client in virtual time.

use ifrit_core::MemberId;
use ifrit_driver::{
    Bytes, Client, Event, Events, Failure, Handlers, Limits, Member, Readiness, Snapshot, State,
    Watch,
    error::{CallError, ShutdownError, Stopped},
    values::{ValueChange, ValueWatch},
};
use ifrit_node::Node;
use ifrit_sim::app::Simulation;
use ifrit_tests::repeatable;
use proptest::prelude::*;
use std::{collections::BTreeMap, future::pending, net::SocketAddr, time::Duration};
use tokio::time::{Instant, timeout};

const MEMBERS: usize = 6;
const SECOND: Duration = Duration::from_secs(1);

/// The parts of a member that applications depend on.
type Row = (Vec<SocketAddr>, BTreeMap<String, String>, u64);

fn table<'a>(members: impl IntoIterator<Item = &'a Member>) -> BTreeMap<MemberId, Row> {
    let row = |member: &Member| {
        (member.id, (member.addrs.clone(), member.tags.clone(), member.generation))
    };
    members.into_iter().filter(|member| member.state.is_live()).map(row).collect()
}

/// What an application knows about the cluster.
#[derive(Debug, PartialEq)]
struct Knowledge {
    members: BTreeMap<MemberId, Row>,
    owners: Vec<Option<MemberId>>,
    values: BTreeMap<(MemberId, String), Bytes>,
}

const KEYS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];

/// An application that follows its member's subscriptions and never queries it.
struct Follower {
    client: Client,
    watch: Watch,
    live: Snapshot,
    events: Events,
    from_events: BTreeMap<MemberId, Member>,
    /// Set if events were dropped, after which only the watches are accurate.
    has_lagged: bool,
    value_watch: ValueWatch,
    values: BTreeMap<(MemberId, String), Bytes>,
}

impl Follower {
    async fn new(client: Client) -> Self {
        let events = client.events();
        let mut watch = client.watch();
        let live = watch.next().await.expect("the first item is immediate");
        let value_watch = client.values().watch("").await.expect("member is running");
        let (from_events, values) = Default::default();
        Self { client, watch, live, events, from_events, has_lagged: false, value_watch, values }
    }

    async fn catch_up(&mut self) {
        let moment = Duration::from_millis(3);
        while let Ok(Some(live)) = timeout(moment, self.watch.next()).await {
            self.live = live;
        }
        while let Ok(Some(change)) = timeout(Duration::ZERO, self.value_watch.next()).await {
            match change {
                ValueChange::Set(new) => self.values.insert((new.member, new.key), new.value),
                ValueChange::Removed { member, key } => self.values.remove(&(member, key)),
                change => panic!("unexpected change: {change:?}"),
            };
        }
        while let Some(event) = self.events.try_next() {
            self.has_lagged |= matches!(event, Event::Lagged { .. });
            self.from_events.extend(event.member().map(|member| (member.id, member.clone())));
        }
    }

    async fn query(&self) -> Knowledge {
        let read = |node: &Node| {
            let view = node.view();
            let me = Member::in_view(view.me(), &view, State::Expired);
            (Snapshot::new(me, view.members().map(Member::new)), view.is_ready())
        };
        let (view, is_ready) =
            self.client.diagnostics().query(read).await.expect("member is running");
        let owners = KEYS.map(|key| view.owner(key).filter(|_| is_ready).map(|owner| owner.id));

        let values = self.client.values().find("").await.expect("member is running");
        let values = values.into_iter().map(|found| ((found.member, found.key), found.value));
        Knowledge {
            members: table(view.members()),
            owners: owners.into(),
            values: values.collect(),
        }
    }

    /// Compares the subscriptions with a query, at the next moment at which nothing changes.
    async fn check(&mut self) {
        let mut queried = self.query().await;
        loop {
            self.catch_up().await;
            if std::mem::replace(&mut queried, self.query().await) == queried {
                break;
            }
        }
        let watched = Knowledge {
            members: table(self.live.members()),
            owners: KEYS.map(|key| self.live.owner(key).map(|owner| owner.id)).into(),
            values: self.values.clone(),
        };
        assert_eq!(watched, queried, "watches differ from a query");
        let mut from_events = table(self.from_events.values());
        from_events.remove(&self.client.id());
        queried.members.remove(&self.client.id());
        assert!(self.has_lagged || from_events == queried.members, "{from_events:?} {queried:?}");
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Crash,
    Restart,
    Leave,
    SetTag,
    AddAddress,
    SetValue,
    Isolate,
    /// Drops the member's packets to some peers.
    Mute,
    /// Isolates the member twice.
    Flap,
    Pause,
    Heal,
}

fn step() -> impl Strategy<Value = (Step, usize, u64)> {
    use Step::*;
    let steps = &[
        Crash, Restart, Restart, Leave, SetTag, AddAddress, SetValue, Isolate, Mute, Flap, Pause,
        Heal,
    ];
    (prop::sample::select(steps), 0..MEMBERS, prop_oneof![0..300u64, 300..6000u64])
}

/// Checks every follower after each step.
fn follow_through(seed: u64, steps: &[(Step, usize, u64)], event_buffer: usize) {
    let mut net = crate::simulation(seed);
    let clients = net.start(MEMBERS, move |builder| {
        let mut limits = Limits::default();
        limits.events = event_buffer;
        builder.limits(limits).start()
    });
    let mut followers: Vec<_> =
        clients.into_iter().map(|client| Some(net.run(Follower::new(client)))).collect();
    for (n, &(step, index, wait_ms)) in steps.iter().chain(&[(Step::Heal, 0, 15_000)]).enumerate() {
        let client = followers[index].as_ref().map(|follower| follower.client.clone());
        match (step, client) {
            (Step::Crash, _) => {
                net.crash(index);
                followers[index] = None;
            }
            (Step::Restart, _) => {
                let client = net.restart(index);
                followers[index] = Some(net.run(Follower::new(client)));
            }
            (Step::Leave, Some(client)) => {
                net.run(client.leave()).expect("nothing is pending");
                followers[index] = None;
            }
            (Step::SetTag, Some(client)) => {
                net.run(client.set_tag("step", n.to_string())).expect("tag is valid");
            }
            (Step::AddAddress, Some(client)) => {
                let addrs = vec![client.local_addr(), ([192, 0, 2, n as u8], 7000).into()];
                net.run(client.set_addrs(addrs)).expect("addresses are valid");
            }
            (Step::SetValue, Some(client)) => {
                net.run(client.values().set(KEYS[n % 2], [n as u8])).expect("value fits");
            }
            (Step::Isolate, _) => net.cut(&[index]),
            (Step::Mute, _) => net.mute(index, &[1, 2, 3].map(|offset| (index + offset) % MEMBERS)),
            (Step::Flap, _) => {
                for _ in 0..2 {
                    net.cut(&[index]);
                    net.run_for(8 * SECOND);
                    net.heal();
                    net.run_for(4 * SECOND);
                }
            }
            (Step::Pause, _) => net.pause(index, Duration::from_millis(wait_ms)),
            (Step::Heal, _) => net.heal(),
            (_, None) => {}
        }
        net.run_for(Duration::from_millis(wait_ms));
        for follower in followers.iter_mut().flatten() {
            net.run(follower.check());
        }
    }
}

proptest! {
    #![proptest_config(repeatable(4))]

    #[test]
    #[ignore = "slow; run by .ci/run"]
    fn subscriptions_always_agree_with_a_query(
        seed in any::<u64>(),
        steps in prop::collection::vec(step(), 8..16),
        event_buffer in prop_oneof![3 => Just(1024), 1 => Just(2)],
    ) {
        follow_through(seed, &steps, event_buffer);
    }
}

fn joined(net: &mut Simulation, count: usize) -> Vec<Client> {
    let members = net.start(count, |builder| {
        builder
            .handlers(
                Handlers::new()
                    .on_request(|_, _| pending::<Result<Bytes, Failure>>())
                    .concurrency(8192)
                    .on_stream(|_, stream| async move {
                        let _open = stream;
                        pending().await
                    }),
            )
            .start()
    });
    for member in &members {
        net.run(member.diagnostics().wait_for(move |view| view.joined() && view.live() >= count))
            .expect("member is running");
    }
    members
}

#[test]
fn snapshot_has_completed_writes_and_received_events() {
    let mut net = crate::simulation(1);
    let members = joined(&mut net, 3);
    let me = &members[0];

    // The later writes exceed the rate at which a member signs its notes.
    net.run(async {
        for number in (0..50).map(|number| number.to_string()) {
            me.set_tag("number", &number).await.expect("tag is valid");
            assert_eq!(me.snapshot().me().tag("number"), Some(&*number));
        }
    });

    let (before, mut events) = (me.snapshot(), me.events());
    net.crash(2);
    net.run(async {
        while !matches!(events.next().await, Some(Event::Down { .. })) {}
        assert_eq!(me.snapshot().member(members[2].id()), None);
    });
    assert!(before.member(members[2].id()).is_some(), "a snapshot never changes");
}

#[test]
fn snapshot_names_no_owner_before_the_join_or_after_the_stop() {
    let mut net = crate::simulation(1);
    let members = joined(&mut net, 2);
    net.cut(&[0, 1]);
    let me = net.start(1, |builder| builder.start()).remove(0);
    let status = || (me.snapshot().readiness(), me.snapshot().owner("key").is_some());
    assert_eq!(status(), (Ok(Readiness::Joining), false));

    net.heal();
    net.run(me.joined()).expect("its seeds are reachable");
    assert_eq!(status(), (Ok(Readiness::Ready), true));
    assert_eq!(me.snapshot().peers().count(), members.len());

    net.run(me.stop()).expect("nothing is pending");
    assert_eq!(status(), (Err(Stopped), false));
    assert!(net.run(me.watch().next()).is_none());
}

#[test]
fn values_of_an_earlier_generation_are_never_shown_again() {
    for downtime in [Duration::ZERO, 10 * SECOND] {
        let mut net = crate::simulation(1);
        let members = joined(&mut net, 5);
        let id = members[4].id();
        net.run(members[4].values().set("ready", "yes")).expect("value fits");
        net.run_for(2 * SECOND);
        let generation = |net: &mut Simulation| {
            let read = move |node: &Node| node.view().member(&id).map(|member| member.generation);
            net.run(members[0].diagnostics().query(read)).expect("member is running")
        };
        let first_generation = generation(&mut net);
        assert_eq!(net.run(members[0].values().find("")).map(|found| found.len()), Ok(1));
        net.crash(4);
        net.run_for(downtime);
        net.restart(4);
        for _ in 0..300 {
            net.run_for(Duration::from_millis(10));
            if generation(&mut net) != first_generation {
                assert_eq!(net.run(members[0].values().find("")), Ok(Vec::new()));
            }
        }
        assert_ne!(generation(&mut net), first_generation, "the restart should be visible");
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn newcomers_are_not_complete_by_agreeing_with_each_other() {
    for seed in 0..2 {
        let mut net = crate::simulation(seed);
        for member in joined(&mut net, 5) {
            net.run(member.values().set("port", "8080")).expect("value fits");
        }
        net.run_for(2 * SECOND);
        net.start(15, |builder| async {
            let member = builder.start().await.expect("member starts");
            member.values().complete().await?;
            assert_eq!(member.values().find("").await?.len(), 5);
            Ok::<_, ifrit_driver::error::Stopped>(member)
        });
    }
}

#[test]
fn streams_and_requests_fail_when_their_peer_is_down() {
    let mut net = crate::simulation(1);
    let members = joined(&mut net, 4);
    let (client, id) = (&members[0], members[3].id());
    let mut stream = net.run(client.open_stream(id)).expect("stream opens");
    net.run(stream.send("hello")).expect("stream is open");
    net.run_for(SECOND);
    net.crash(3);
    net.run(async {
        let down = async {
            client
                .diagnostics()
                .wait_for(move |view| view.state_of(&id) == Some(State::Down))
                .await
                .ok();
            Instant::now()
        };
        let (down, received, response) =
            tokio::join!(biased; down, stream.recv(), client.request(id, "").timeout(100 * SECOND));
        assert!(received.is_err() && response == Err(CallError::Lost), "{response:?}");
        assert_eq!(
            client.request(id, "").await,
            Err(CallError::Unreachable(ifrit_core::LinkError::NotLive))
        );
        assert!(down.elapsed() < SECOND / 10, "{:?}", down.elapsed());
    });
}

fn panic_in_handler(net: &mut Simulation) {
    let members = net.start(1, |builder| {
        builder
            .handlers(
                Handlers::new()
                    .on_request(|_, body: Bytes| async move { Ok(vec![body[0]]) })
                    .concurrency(8192),
            )
            .start()
    });
    assert!(net.run(members[0].request(members[0].id(), "")).is_err());
}

#[test]
#[should_panic(expected = "index out of bounds")]
fn panic_in_a_handler_fails_the_test() {
    panic_in_handler(&mut crate::simulation(1));
}

#[test]
#[should_panic(expected = "bug in a task")]
fn panic_in_a_task_fails_the_test() {
    let mut net = crate::simulation(1);
    net.start(1, |builder| async {
        tokio::spawn(async { panic!("bug in a task") });
        builder.start().await
    });
    net.run_for(SECOND);
}

#[test]
fn panics_can_be_allowed() {
    let mut net = crate::simulation(1);
    net.allow_panics();
    panic_in_handler(&mut net);
}

#[test]
fn isolated_member_reports_that_its_broadcast_was_cut_off() {
    let mut net = crate::simulation(1);
    let members = joined(&mut net, 4);
    net.cut(&[0]);
    net.run_for(90 * SECOND);
    net.run(members[0].broadcast("last words")).expect("broadcast fits");
    let result = net.run(members[0].leave());
    assert!(matches!(result, Err(ShutdownError::Unfinished(cut_off)) if cut_off.broadcasts == 1));
}
