//! Cases in which quinn behaves otherwise than a reader of its API would expect.

use ifrit_driver::{Client, Handlers};
use ifrit_sim::app::Simulation;
use ifrit_tests::sample;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::{sleep, timeout};

const MILLISECOND: Duration = Duration::from_millis(1);

/// quinn cannot merge these when they arrive one by one.
fn mixed_message(number: u64) -> Vec<u8> {
    vec![number as u8; if number.is_multiple_of(3) { 400 } else { 20 }]
}

#[test]
fn paused_reader_keeps_its_link_and_blocks_its_sender() {
    const PAUSE_AT: u64 = 6_000;
    let (received, sent) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));

    let mut net = Simulation::new(1);
    let counter = Arc::clone(&received);
    let members = net.start(2, move |builder| {
        let received = Arc::clone(&counter);
        let handlers = Handlers::new().on_stream(move |_, mut stream| {
            let received = Arc::clone(&received);
            async move {
                while let Some(message) = stream.recv().await? {
                    let number = received.fetch_add(1, Relaxed);
                    assert_eq!(message, mixed_message(number));
                    if number == PAUSE_AT {
                        sleep(MILLISECOND * 20_000).await;
                    }
                }
                Ok(())
            }
        });
        builder.handlers(handlers).start()
    });

    net.run_for(MILLISECOND * 5000);

    let send = async {
        let mut stream = members[0].open_stream(members[1].id()).await?;
        for number in 0..12_000 {
            stream.send(mixed_message(number)).await?;
            sent.fetch_add(1, Relaxed);
            sleep(MILLISECOND).await;
        }
        stream.finish().await
    };
    let ahead = async {
        sleep(MILLISECOND * 24_000).await;
        sent.load(Relaxed) - PAUSE_AT
    };
    let (outcome, ahead) = net.run(async { tokio::join!(send, ahead) });
    net.run_for(MILLISECOND * 1000);

    assert_eq!((outcome, received.load(Relaxed)), (Ok(()), 12_000));
    // The stream's window holds 3,900 of these, and the two batches between the tasks 900 more.
    assert!((2_500..5_000).contains(&ahead), "{ahead}");
}

async fn stop_during_transfer(sender: &Client, peer: &Client, after: Duration) {
    let mut stream = sender.open_stream(peer.id()).await.expect("the stream opens");
    _ = timeout(after, async { while stream.send(vec![7; 16 * 1024]).await.is_ok() {} }).await;
    _ = sender.stop().await;
}

#[test]
fn stop_behind_a_full_congestion_window_closes_the_link() {
    for seed in sample(1, 0..3) {
        let mut net = Simulation::new(seed);
        net.set_delay(MILLISECOND * 20, MILLISECOND * 20);
        net.set_member_bandwidth(0, Some(500_000));
        let members = net.start(2, |builder| {
            let handlers = Handlers::new().concurrency(1).on_request(|_, _| async { Ok("") });
            let handlers = handlers.on_stream(|_, mut stream| async move {
                while stream.recv().await?.is_some() {}
                Ok(())
            });
            builder.handlers(handlers).start()
        });

        net.run_for(MILLISECOND * 5000);

        let (id, peer) = (members[0].id(), members[1].clone());
        net.run(stop_during_transfer(&members[0], &peer, MILLISECOND * (3000 + 37 * seed as u32)));
        net.run_for(MILLISECOND * 700);

        // A request that goes into the closed link is lost. On a new link, it waits for the restart.
        let mut request = None;
        net.run(async { request = Some(tokio::spawn(async move { peer.request(id, "").await })) });
        net.run_for(MILLISECOND * 300);
        let _restarted = net.restart(0);
        let response = net.run(request.expect("it was spawned")).expect("the task ends");
        assert_eq!(response, Ok("".into()), "seed {seed}");
    }
}
