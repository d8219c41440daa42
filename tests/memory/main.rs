//! Measures the memory use of real members. This is a separate binary because the counting
//! allocator is process-global.

use futures_util::{FutureExt, future::join_all};
use ifrit_core::params::ClusterSpec;
use ifrit_driver::{Builder, Client, Handlers, Limits, error::StartError};
use ifrit_sim::{
    app::{Simulation, Virtual},
    world::{CounterRng, Crypto, Pki},
};
use ifrit_tests::{counting, known};
use std::{sync::Mutex, time::Duration};

#[global_allocator]
static COUNTING: counting::Counting = counting::Counting;

/// Keeps one test from counting the allocations of another.
static ALLOCATOR: Mutex<()> = Mutex::new(());

/// A delay long enough for a member to be reported down, and for its connections to be drained.
const SETTLE_TIME: Duration = Duration::from_secs(20);

#[test]
fn memory_per_known_member_is_at_most_1200_bytes() {
    let _exclusive = ALLOCATOR.lock();
    let pki = Pki::new(&ClusterSpec::default(), Crypto::Ideal, CounterRng::new(1));
    assert_eq!(pki.params().rings, 35);

    let usage = known::footprint(&pki, 10_000);
    assert_eq!(usage.known, 10_001);
    let each = usage.bytes / usage.known;
    assert!(
        each <= 1_200,
        "{each} bytes per member (certificate: {}, note: {})",
        usage.certificate,
        usage.note
    );
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn memory_does_not_grow_with_the_faults_of_a_peer() {
    let _exclusive = ALLOCATOR.lock();
    let early = memory_after(5);
    let late = memory_after(25);

    // A single connection takes over 20 kB.
    assert!(late < early + 16 * 1024, "a member grew from {early} to {late} bytes");
}

/// Returns the memory of a member whose peer has crashed, left and been partitioned `rounds` times
/// each.
fn memory_after(rounds: usize) -> usize {
    let mut net = Simulation::new(1);
    net.set_reordering(true);
    let mut members = net.start(2, echo);

    for _ in 0..rounds {
        net.crash(1);
        members[1] = net.restart(1);
        communicate(&mut net, &members);

        net.run(members[1].leave()).expect("the member leaves");
        members[1] = net.restart(1);
        communicate(&mut net, &members);

        net.cut(&[1]);
        net.run_for(SETTLE_TIME);
        net.heal();
        communicate(&mut net, &members);
    }

    // The simulator keeps logs of its own, so only the memory that ends with the member counts.
    net.run_for(SETTLE_TIME);
    let with_member = counting::live();
    net.crash(0);
    drop(members.remove(0));
    with_member - counting::live()
}

/// Starts a member whose logs are full after a few rounds.
async fn echo(builder: Builder<Virtual>) -> Result<Client, StartError> {
    let mut limits = Limits::default();
    limits.history = 8;
    limits.events = 8;
    limits.broadcast_bytes = 4096;

    let handlers = Handlers::new()
        .on_request(|_, body| async { Ok(body) })
        .concurrency(8192)
        .on_stream(|_, mut stream| async move {
            while let Some(message) = stream.recv().await? {
                stream.send(message).await?;
            }
            Ok(stream.finish().await?)
        });
    builder.limits(limits).handlers(handlers).start().await
}

/// Has both members make calls to each other, and abandon some of them.
fn communicate(net: &mut Simulation, members: &[Client]) {
    net.run_for(SETTLE_TIME);

    let pairs = [(&members[0], members[1].id()), (&members[1], members[0].id())];
    net.run(join_all(pairs.map(|(member, peer)| async move {
        assert_eq!(member.request(peer, "abandoned").now_or_never(), None);
        assert_eq!(member.request(peer, "hello").await, Ok("hello".into()));
        member.broadcast("hello").await.expect("the member is running");

        let mut stream = member.open_stream(peer).await.expect("the peer is live");
        stream.send("hello").await.expect("the peer is reading");
        assert_eq!(stream.recv().await, Ok(Some("hello".into())));
    })));
}
