//! Generated histories of quick restarts under load, with handlers that a stop cuts off.

use ifrit_core::RngSeed;
use ifrit_driver::{Broadcast, Builder, Client, Handlers, error::ShutdownError};
use ifrit_sim::app::{CaSetup, Simulation};
use ifrit_tests::sample;
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::sleep;

const RESTARTS: usize = 4;
const BROADCASTS: u64 = 200;
/// Time from a restart until a request has succeeded: a dial interval (R24), and a few round trips.
const RESPONSE_TIME: Duration = Duration::from_millis(1500);

#[test]
fn quick_restarts_neither_stall_requests_nor_lose_or_repeat_broadcasts() {
    for seed in sample(1, 0..6) {
        run_history(seed);
    }
}

fn run_history(seed: u64) {
    let mut rng = RngSeed([0; 32]).child(&seed.to_string()).rng();
    let mut pick =
        |millis: &[u64]| Duration::from_millis(millis[rng.below(millis.len() as u64) as usize]);

    let mut net = crate::simulation(seed);
    let delay = pick(&[0, 1, 10]);
    net.set_delay(delay, delay);
    let sender = net.start(2, Builder::start).remove(0);

    let processed = Arc::new(Mutex::new(Vec::new()));
    let handling_time = pick(&[1, 40, 300]);
    let log = processed.clone();
    let program =
        move |builder: Builder<_>| builder.handlers(handlers(log.clone(), handling_time)).start();
    let mut receiver = net.start(1, program).remove(0);
    net.run_for(Duration::from_secs(5));
    net.run(async { spawn_load(&sender, &receiver) });

    for _ in 0..RESTARTS {
        net.run_for(pick(&[100, 1100, 3000]));
        let drain_timeout = pick(&[0, 20, 1000]);
        let stopped = net.run(async { receiver.stop().drain_timeout(drain_timeout).await });
        assert!(matches!(stopped, Ok(()) | Err(ShutdownError::Unfinished(_))), "{stopped:?}");

        net.run_for(pick(&[0, 10, 300]));
        let restarted = net.now();
        receiver = net.restart(2);
        while net.run(sender.request(receiver.id(), "")).is_err()
            && net.now() < restarted + RESPONSE_TIME
        {
            net.run_for(Duration::from_millis(10));
        }

        let elapsed = net.now() - restarted;
        assert!(elapsed < RESPONSE_TIME, "seed {seed}: no response for {elapsed:?}");
    }

    net.run_for(Duration::from_secs(20) + handling_time * BROADCASTS as u32);
    assert_eq!(
        *processed.lock().expect("no handler has panicked"),
        Vec::from_iter(0..BROADCASTS),
        "seed {seed}"
    );
}

fn handlers(processed: Arc<Mutex<Vec<u64>>>, handling_time: Duration) -> Handlers {
    Handlers::new().on_request(|_, body| async { Ok(body) }).concurrency(8192).on_broadcast(
        move |_, broadcast| {
            let Broadcast::Message { sequence, .. } = broadcast else { panic!("{broadcast:?}") };
            let processed = processed.clone();
            async move {
                sleep(handling_time).await;
                processed.lock().expect("no handler has panicked").push(sequence);
            }
        },
    )
}

/// Sends the broadcasts over ten seconds, along with requests that keep the receiver's link in
/// demand.
fn spawn_load(sender: &Client, receiver: &Client) {
    let author = sender.clone();
    tokio::spawn(async move {
        for _ in 0..BROADCASTS {
            author.broadcast("").await.expect("the sender is running");
            sleep(Duration::from_millis(50)).await;
        }
    });

    let caller = sender.clone();
    let callee = receiver.id();
    tokio::spawn(async move {
        for _ in 0..500 {
            // Requests fail while the receiver is stopped.
            _ = caller.request(callee, "").await;
            sleep(Duration::from_millis(20)).await;
        }
    });
}

#[test]
fn member_keeps_its_identity_through_a_power_failure() {
    let mut net = Simulation::with_ca(1, CaSetup::default());
    let before = net.start(1, |builder| builder.start()).remove(0);

    net.lose_power(0);
    assert_eq!(net.restart(0).id(), before.id());
}
