//! Full and partial stops of a cluster with the real CA, through the API with which users test
//! their services.

use futures_util::future::try_join_all;
use ifrit_core::{Rng, RngSeed};
use ifrit_driver::Client;
use ifrit_sim::app::{CaSetup, Simulation};
use std::time::Duration;

const EPISODES: usize = 2;
/// The time within which the first member is ready after a full stop (docs/guide/networks.md,
/// "Readiness").
const READY_BOUND: Duration = Duration::from_secs(22);
/// The bound of the recovery guarantee.
const RECOVERY_BOUND: Duration = Duration::from_secs(10);

/// The random choices of one history.
struct Dice(Rng);

impl Dice {
    fn new(seed: u64) -> Self {
        Self(RngSeed([0; 32]).child(&seed.to_string()).rng())
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.0.below(choices.len() as u64) as usize]
    }
}

/// Stops some or all members, and perhaps the CA, and starts some members again. Does so
/// repeatedly.
pub(crate) fn check(seed: u64) -> Result<(), String> {
    let mut dice = Dice::new(seed);
    let mut net = Simulation::with_ca(seed, CaSetup::default());
    net.set_reordering(true);
    let mut numbers = 0..;
    let mut enrol = |net: &mut Simulation| {
        let client = net.start(1, |builder| builder.start()).remove(0);
        (client, numbers.next().unwrap())
    };

    let mut running = Vec::from_iter((0..dice.pick(&[2, 3, 5])).map(|_| enrol(&mut net)));
    let mut story = format!("seed {seed}: {} members start", running.len());
    await_recovery(&mut net, &running).map_err(|error| format!("{story}: {error}"))?;

    for _ in 0..EPISODES {
        let survivors = dice.pick(&[0, 0, 1]).min(running.len() - 1);
        let is_crash = dice.pick(&[false, true]);
        let stopped = running.split_off(survivors);
        story += &format!("; {} stop (crash: {is_crash})", stopped.len());
        for (client, member) in &stopped {
            if is_crash {
                net.crash(*member)
            } else {
                net.run(async { client.stop().await }).unwrap()
            }
        }

        if dice.pick(&[false, false, true]) {
            story += ", the CA restarts";
            net.ca().stop();
            net.ca().start().unwrap();
        }

        for (_, member) in stopped.into_iter().take(dice.pick(&[1, 1, 2, 3])) {
            let is_replaced = dice.pick(&[false, true]);
            story += if is_replaced { ", one is replaced" } else { ", one restarts" };
            running.push(if is_replaced { enrol(&mut net) } else { (net.restart(member), member) });
        }
        await_recovery(&mut net, &running).map_err(|error| format!("{story}: {error}"))?;
    }
    Ok(())
}

fn await_recovery(net: &mut Simulation, running: &[(Client, usize)]) -> Result<(), String> {
    let began = net.now();
    let joins = try_join_all(running.iter().map(|(client, _)| client.joined()));
    net.run(joins).map_err(|error| error.to_string())?;

    let waited = net.now() - began;
    if waited > READY_BOUND {
        return Err(format!("the members are ready after {waited:?}"));
    }

    net.run_for(RECOVERY_BOUND);
    for (client, member) in running {
        let peers = Vec::from_iter(client.snapshot().peers().cloned());
        let is_running = |id| running.iter().any(|(other, _)| other.id() == id);
        if peers.len() + 1 != running.len() || !peers.iter().all(|peer| is_running(peer.id)) {
            return Err(format!(
                "member {member} does not see exactly the running members as live"
            ));
        }
    }
    Ok(())
}
