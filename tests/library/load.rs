//! The library's promise of isolation, which the invariant `isolation` checks in generated
//! scenarios. For more of them, run `ifrit-sim sweep --generated --theme load --seeds 0..300`.

use futures_util::future::{join, join_all, pending, select};
use ifrit_driver::{
    Builder, Bytes, Client, Handlers, REQUEST_MAX,
    error::{BroadcastError, CallError, StreamError},
};
use ifrit_sim::{
    app::Simulation,
    run,
    scenario::{Scenario, generated_name},
};
use ifrit_tests::sample;
use std::{pin::pin, time::Duration};
use tokio::time::{sleep, timeout};

#[test]
fn calls_are_isolated_under_generated_load() {
    // Seed 0 takes ten times as long as the others.
    for seed in sample(1, (0..4).rev()) {
        let name = generated_name(Some("load"), seed);
        let scenario = Scenario::read(name.as_ref(), None).unwrap();
        let outcome = run(&scenario, seed).unwrap();

        assert!(!outcome.not_exercised.contains(&"isolation".to_owned()), "{name}");
        assert!(outcome.passed(), "{name}: {:#?}", outcome.violations);
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn calls_complete_under_generated_strain() {
    for seed in (4..30).step_by(5) {
        let name = generated_name(Some("load"), seed);
        let outcome = run(&Scenario::read(name.as_ref(), None).unwrap(), seed).unwrap();
        assert!(outcome.passed(), "{name}: {:#?}", outcome.violations);
    }
}

/// Starts two members with a round trip of 20 ms.
fn pair(handlers: fn() -> Handlers) -> (Simulation, Client, Client) {
    let mut net = crate::simulation(1);
    net.set_delay(Duration::from_millis(10), Duration::from_millis(10));

    let members = net.start(2, move |builder| builder.handlers(handlers()).start());
    net.run(join_all(
        members.iter().map(|member| member.diagnostics().wait_for(|view| view.live() == 2)),
    ));
    (net, members[0].clone(), members[1].clone())
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn stream_of_small_messages_does_not_starve_a_large_response() {
    let (mut net, me, peer) = pair(|| {
        Handlers::new()
            .on_request(|_, _| async { Ok(vec![7; REQUEST_MAX / 10]) })
            .concurrency(8192)
            .on_stream(|_, mut stream| async move {
                loop {
                    stream.send(Bytes::from_static(&[7; 4096])).await?;
                }
            })
    });
    // Loss keeps the congestion window below the send window.
    net.set_loss(0.01);

    net.run(async {
        let mut stream = me.open_stream(peer.id()).await.unwrap();
        tokio::spawn(async move { while stream.recv().await.is_ok() {} });

        sleep(Duration::from_secs(3)).await;
        assert_eq!(me.request(peer.id(), "").await.err(), None);
    });
}

#[test]
fn dropped_call_does_not_open_its_stream_later() {
    const SHARE: usize = 1024;
    let (mut net, me, peer) = pair(|| {
        Handlers::new().on_stream(|_, mut stream| async move { Ok(stream.recv().await.map(drop)?) })
    });

    net.run(async {
        let open = join_all((0..SHARE).map(|_| me.open_stream(peer.id()))).await;
        assert!(timeout(Duration::from_secs(1), me.open_stream(peer.id())).await.is_err());
        // The loop has handled the cancellation once it answers a later call.
        me.diagnostics().query(|_| ()).await.unwrap();

        drop(open);
        me.open_stream(peer.id()).await.unwrap();
        let opened = me.diagnostics().query(|node| node.counters().app.streams_out).await.unwrap();
        assert_eq!(opened as usize, SHARE + 1);
    });
}

#[test]
fn broadcast_of_an_unannounced_member_is_not_reported_as_sent() {
    let mut net = crate::simulation(1);
    let me = net.start(1, Builder::start_unannounced).remove(0);

    let (sent, _) = net.run(join(me.broadcast("early"), me.stop()));
    assert_eq!(sent, Err(BroadcastError::Stopped));
}

#[test]
fn refused_streams_do_not_use_up_the_credit_for_requests() {
    let (mut net, me, peer) = pair(|| Handlers::new().on_stream(|_, _stream| pending()));

    net.run(async {
        // This handler keeps the peer draining, and so refusing streams.
        let _stream = me.open_stream(peer.id()).await.unwrap();
        me.ping(peer.id()).await.unwrap();
        let stop = peer.stop().drain_timeout(Duration::from_secs(60));
        select(stop, pin!(peer.stopping())).await;

        for _ in 0..100 {
            assert_eq!(me.open_stream(peer.id()).await.err(), Some(StreamError::Refused));
        }
        assert_eq!(me.ping(peer.id()).await, Ok(()));
    });
}

#[test]
fn finished_stream_can_be_read_after_its_sender_has_gone() {
    for shut_down in [Client::leave, Client::stop] {
        let (mut net, me, peer) = pair(|| {
            Handlers::new().on_stream(|context, mut stream| async move {
                stream.send("first").await?;
                context.stopping().await;
                stream.send("last").await?;
                Ok(stream.finish().await?)
            })
        });

        net.run(async {
            let mut stream = me.open_stream(peer.id()).await.unwrap();
            assert_eq!(stream.recv().await, Ok(Some("first".into())));

            assert_eq!(shut_down(&peer).await, Ok(()));
            me.diagnostics().wait_for(|view| view.live() == 1).await.unwrap();
            assert_eq!(stream.recv().await, Ok(Some("last".into())));
            assert_eq!(stream.recv().await, Ok(None));
            assert!(stream.finish().await.is_err());
        });
    }
}

#[test]
fn stop_reports_a_stream_that_it_could_not_finish() {
    let (mut net, me, peer) = pair(|| {
        Handlers::new().on_stream(|_, stream| async move {
            let _unread = stream;
            pending().await
        })
    });

    net.run(async {
        let mut stream = me.open_stream(peer.id()).await.unwrap();
        stream.send(vec![7; REQUEST_MAX]).await.unwrap();
        assert!(timeout(Duration::from_secs(1), stream.finish()).await.is_err());

        drop(stream);
        assert!(me.stop().await.is_err());
    });
}

#[test]
fn concurrent_broadcasts_keep_their_order() {
    let (mut net, me, _peer) = pair(Handlers::new);

    let numbers = net.run(join_all((0..1000).map(|_| me.broadcast(""))));
    assert!(numbers.into_iter().eq((0..1000).map(Ok)));
}

#[test]
fn finished_stream_can_be_read_after_a_stateless_reset() {
    let (mut net, me, peer) = pair(|| {
        Handlers::new().on_stream(|_, mut stream| async move {
            stream.send("last").await?;
            Ok(stream.finish().await?)
        })
    });
    let mut stream = net.run(me.open_stream(peer.id())).unwrap();
    net.run_for(Duration::from_secs(1));

    // The restarted peer answers this request's packet, which belongs to the old link, with a
    // reset.
    net.crash(1);
    net.restart(1);
    assert!(net.run(me.request(peer.id(), vec![7; 1000])).is_err());
    assert_eq!(net.run(stream.recv()), Ok(Some("last".into())));
}

#[test]
fn calls_to_the_local_member_do_not_prolong_a_stop() {
    const HANDLING_TIME: Duration = Duration::from_millis(50);

    let (mut net, me, _peer) = pair(|| {
        Handlers::new()
            .on_request(|context, body| async move {
                sleep(HANDLING_TIME).await;
                if body == "nested" {
                    return Ok(body);
                }

                let me = context.client()?;
                Ok(me.request(me.id(), "nested").await?)
            })
            .concurrency(8192)
            .on_stream(|_, _| async {
                sleep(HANDLING_TIME).await;
                Ok(())
            })
    });

    // The callers are staggered, so that some handler is always running.
    let me = &me;
    let callers = join_all((0..4).map(|caller| async move {
        sleep(HANDLING_TIME / 4 * caller).await;
        loop {
            _ = me.open_stream(me.id()).await;
            if let Err(error) = me.request(me.id(), "").await {
                return error;
            }
        }
    }));
    let stop = async {
        sleep(Duration::from_secs(1)).await;
        me.stop().await
    };

    let (errors, stopped) = net.run(join(callers, stop));
    assert_eq!(stopped, Ok(()));
    assert!(errors.iter().all(|error| *error == CallError::Stopped), "{errors:?}");
}

#[test]
fn task_that_serves_a_peer_can_call_the_local_member_during_a_stop() {
    let (mut net, me, peer) = pair(|| {
        Handlers::new()
            .on_request(|context, body| async move {
                if body == "nested" {
                    return Ok(body);
                }

                let me = context.client()?;
                me.stopping().await;
                Ok(tokio::spawn(async move { me.request(me.id(), "nested").await })
                    .await
                    .unwrap()?)
            })
            .concurrency(8192)
    });

    let stop = async {
        sleep(Duration::from_secs(1)).await;
        me.stop().await
    };
    let request = async { peer.request(me.id(), "").await };
    assert_eq!(net.run(join(request, stop)), (Ok("nested".into()), Ok(())));
}

#[test]
fn uploads_on_a_lossy_path_do_not_hold_up_small_requests() {
    let (mut net, me, peer) = pair(|| {
        Handlers::new().on_request(|_, _| async { Ok("") }).concurrency(8192).on_stream(
            |_, mut stream| async move {
                while stream.recv().await?.is_some() {}
                Ok(())
            },
        )
    });
    net.set_loss(0.02);

    // Streams that have been granted credit raise the limit of the send window.
    let body = Bytes::from(vec![7; 100 * 1024]);
    let _streams = net.run(join_all((0..4).map(|_| async {
        let mut stream = me.open_stream(peer.id()).await.unwrap();
        stream.send(body.clone()).await.unwrap();
        stream
    })));
    net.run_for(Duration::from_secs(2));

    let uploads = join_all((0..40).map(|_| async {
        me.request(peer.id(), body.clone()).timeout(Duration::from_secs(60)).await.unwrap()
    }));
    let heartbeats = async {
        let began = tokio::time::Instant::now();
        for _ in 0..50 {
            me.request(peer.id(), "").await.unwrap();
        }
        began.elapsed() / 50
    };

    let (_, mean) = net.run(join(uploads, heartbeats));
    assert!(mean < Duration::from_millis(40), "a request takes {mean:?}, or over two round trips");
}
