//! Mistakes in an event loop are refused or reported, and a correct loop is never blamed.

use super::Protocol;
use crate::{
    Action, Command, Config, ConfigError, Input, Lane, Notification, Now, PersistedState, Refused,
    RngSeed, Undialable, Unreported, params::ClusterSpec, testing::TestCluster,
};
use alloc::{vec, vec::Vec};
use core::{net::SocketAddr, time::Duration};

fn start(addr: SocketAddr) -> Result<Protocol, ConfigError> {
    let cluster = TestCluster::new(&ClusterSpec::default()).unwrap();
    let config = Config { addrs: vec![addr], ..Config::new(cluster.root()) };
    Protocol::new(
        config,
        cluster.identity(1),
        PersistedState::default(),
        RngSeed([1; 32]),
        Now::default(),
    )
}

#[test]
fn undialable_addresses_are_refused() {
    let mut member = start(([10, 0, 0, 1], 1).into()).unwrap();

    for addr in ["0.0.0.0:1", "[::]:1", "[::ffff:0.0.0.0]:1", "10.0.0.1:0", "224.0.0.1:1"] {
        let addr = addr.parse().unwrap();
        assert_eq!(start(addr).err(), Some(Undialable(addr).into()));

        let input = Input::Command(Command::SetAddrs(vec![addr]));
        assert_eq!(member.handle(Now::default(), input), Err(Refused::from(Undialable(addr))));
    }
}

const TICK: Duration = Duration::from_millis(50);
const HOUR: Duration = Duration::from_secs(3600);

/// Passes in 2,000 inputs, each after advancing the monotonic and the wall clock. Returns the
/// reported mistakes.
fn mistakes<'a>(step: impl Fn(u32) -> (Duration, Duration, Input<'a>)) -> Vec<Unreported> {
    let mut member = start(([10, 0, 0, 1], 1).into()).unwrap();
    let mut now = Now::default();
    let mut mistakes = Vec::new();

    for (mono, wall, input) in (0..2000).map(step) {
        now = Now { mono: now.mono + mono, wall: now.wall + wall };
        member.handle(now, input).unwrap();

        loop {
            let action = member.poll_action();
            if let Action::Persist { seq, .. } = action {
                member.handle(now, Input::Persisted { seq }).unwrap();
            } else if let Action::Notify(Notification::Unreported(mistake)) = action {
                mistakes.push(mistake);
            } else if let Action::Wait { .. } = action {
                break;
            }
        }
    }
    mistakes
}

#[test]
fn stopped_clock_is_reported_but_a_suspend_is_not() {
    for mono in [Duration::ZERO, TICK / 1000] {
        assert_eq!(mistakes(|_| (mono, TICK, Input::Wake)), [Unreported::Clock]);
    }
    assert_eq!(mistakes(|n| (TICK, if n % 10 == 0 { HOUR } else { TICK }, Input::Wake)), []);
}

#[test]
fn overdue_wake_is_reported_but_a_pause_is_not() {
    // The peer stays silent, so its link gets a keep-alive, which needs `Wake`.
    let peer = TestCluster::new(&ClusterSpec::default()).unwrap().identity(2);
    let input = |n, wake_interval| match n {
        0 => Input::LinkUp { member: TestCluster::id(2), certificate: &peer.certificate },
        n if n % wake_interval == 0 => Input::Wake,
        _ => Input::NeedLink { member: TestCluster::id(2) },
    };

    assert_eq!(mistakes(|n| (TICK, TICK, input(n, u32::MAX))), [Unreported::Wake]);
    assert_eq!(mistakes(|n| (TICK, TICK, input(n, 20))), []);
    assert_eq!(mistakes(|n| (HOUR / 60, HOUR / 60, input(n, 20))), []);
}

#[test]
fn frame_is_reported_only_if_its_peer_has_never_had_a_link() {
    let member = TestCluster::id(2);
    let frame = Input::Frame { from: member, lane: Lane::App, bytes: &[0] };
    let after = |first: Input<'_>| {
        mistakes(|n| (TICK, TICK, if n == 0 { first.clone() } else { frame.clone() }))
    };

    assert_eq!(after(Input::Wake), [Unreported::LinkUp]);
    assert_eq!(after(Input::LinkUp { member, certificate: b"refused" }), []);
}
