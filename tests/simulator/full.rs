//! Full nodes (QUIC and TLS over virtual UDP), and a comparison of their traffic with the link
//! model.

use ifrit_sim::{Setup, World};
use std::{process::Command, time::Duration};

const SECOND: Duration = Duration::from_secs(1);

fn converged(setup: Setup) -> World {
    let mut world = World::bootstrap(setup);
    world.run_for(SECOND);
    world.converge_within(SECOND * 60);
    world
}

/// Returns the mean idle traffic sent per member, in bytes per second.
fn idle(world: &mut World, span: Duration) -> u64 {
    let sum = |world: &World| (0..world.len()).map(|member| world.sent(member)).sum::<u64>();
    let before = sum(world);
    world.run_for(span);
    (sum(world) - before) / world.len() as u64 / span.as_secs()
}

#[test]
fn full_nodes_tolerate_loss_and_partition() {
    let mut world = converged(Setup { loss_ppm: 200_000, ..Setup::new(6, 4).rings(5).quic() });
    let since = world.now();
    world.run_for(SECOND * 60);
    assert_eq!(world.removals(since), [], "20 % loss should not remove any member");
    world.partition(&[vec![0, 1, 2]], false);
    world
        .run_until_condition(SECOND * 60, |world| {
            world.agree(&[0, 1, 2]) && world.agree(&[3, 4, 5])
        })
        .expect("each side converges separately");
    world.heal();
    world.converge_within(SECOND * 60);
}

fn digest() -> u64 {
    let mut world = converged(Setup { loss_ppm: 50_000, ..Setup::new(5, 7).rings(3).quic() });
    world.crash(2);
    world.run_for(SECOND * 10);
    world.digest()
}

/// The digest covers every UDP packet, including TLS keys and signatures. The child process re-runs
/// this test.
#[test]
fn full_nodes_are_deterministic_across_processes() {
    let mine = digest();
    if std::env::var_os("IFRIT_SIM_DIGEST").is_some() {
        println!("digest={mine:016x}");
        return;
    }
    assert_eq!(digest(), mine, "digest differs within one process");
    let name = "full::full_nodes_are_deterministic_across_processes";
    let exe = std::env::current_exe().expect("path of the test binary is available");
    let other = Command::new(exe)
        .args([name, "--exact", "--nocapture"])
        .env("IFRIT_SIM_DIGEST", "1")
        .output();
    let printed =
        String::from_utf8(other.expect("child process starts").stdout).expect("output is UTF-8");
    assert!(printed.contains(&format!("digest={mine:016x}")), "{printed}");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn link_model_traffic_matches_full_nodes() {
    for loss_ppm in [0, 100_000] {
        let setup = || Setup { loss_ppm, ..Setup::new(10, 5).rings(7) };
        let (mut model, mut full) = (converged(setup()), converged(setup().quic()));
        let (modelled, real) = (idle(&mut model, SECOND * 60), idle(&mut full, SECOND * 60));
        println!("loss {loss_ppm} ppm: model {modelled} B/s, full nodes {real} B/s");
        let within = |share: u64| {
            modelled * 100 > real * (100 - share) && modelled * 100 < real * (100 + share)
        };
        assert!(
            within(if loss_ppm == 0 { 10 } else { 40 }),
            "model {modelled}, full nodes {real} B/s"
        );
    }
}
