//! Message streams.

use crate::{
    cluster::{Cluster, state_of},
    driver::Driver,
};
use futures_util::{
    FutureExt,
    future::{join, join_all},
};
use ifrit_core::{MemberId, view::State};
use ifrit_driver::{Client, Code, Handlers, MessageStream};
use ifrit_node::{
    STREAM_MESSAGE_MAX, StreamError,
    internals::{STREAMS_PER_PEER, STREAMS_TOTAL},
};
use std::{
    future::{Future, pending},
    time::Duration,
};

/// Starts two members: one that opens streams and one that handles them with `handler`.
pub(crate) async fn pair<D: Driver, F, Fut>(handler: F) -> (Cluster, Client, MemberId)
where
    F: Fn(MessageStream) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = ()> + Send + 'static,
{
    let mut cluster = Cluster::new();
    let opener = cluster.add::<D>(|builder| builder).await;
    let handler_id = cluster
        .add::<D>(|builder| {
            builder.handlers(Handlers::new().on_stream(move |_, stream| handler(stream).map(Ok)))
        })
        .await
        .id();
    cluster.converge::<D>().await;
    (cluster, opener, handler_id)
}

/// Echoes every message, and finishes the stream when the peer does.
async fn echo(mut stream: MessageStream) {
    while let Ok(Some(message)) = stream.recv().await {
        if stream.send(message).await.is_err() {
            return;
        }
    }
    stream.finish().await.ok();
}

/// Holds the stream open forever without using it.
pub(crate) async fn hold_open(stream: MessageStream) {
    let _kept = stream;
    pending().await
}

pub(crate) async fn open<D: Driver>(client: &Client, to: MemberId) -> MessageStream {
    D::within("open stream", client.open_stream(to)).await.expect("stream opens")
}

async fn send<D: Driver>(stream: &mut MessageStream, message: &[u8]) {
    D::within("send", stream.send(message.to_vec())).await.expect("send succeeds");
}

async fn recv<D: Driver>(stream: &mut MessageStream) -> Result<Option<Vec<u8>>, StreamError> {
    D::within("message", stream.recv()).await.map(|message| message.map(Vec::from))
}

/// Checks that a member still handles streams.
async fn assert_echoes<D: Driver>(client: &Client, to: MemberId) {
    let mut stream = open::<D>(client, to).await;
    send::<D>(&mut stream, b"still there?").await;
    assert_eq!(recv::<D>(&mut stream).await, Ok(Some(b"still there?".to_vec())));
}

pub(crate) async fn messages_arrive_intact_and_in_order_both_ways<D: Driver>() {
    let (cluster, opener, to) = pair::<D, _, _>(echo).await;
    let stream = open::<D>(&opener, to).await;
    assert_eq!(stream.peer(), to);
    let sizes = [0, 1, 3, 65_536, 7, STREAM_MESSAGE_MAX, 0, 100_000];
    let messages: Vec<_> = sizes.iter().enumerate().map(|(n, size)| vec![n as u8; *size]).collect();
    let (mut sender, mut receiver) = stream.split();
    let sends = async {
        for message in &messages {
            sender.send(message.clone()).await.expect("send succeeds");
        }
        sender.finish().await.expect("peer received all messages");
        assert_eq!(sender.finish().await, Ok(()), "finish is idempotent");
        assert_eq!(sender.send("more").await, Err(StreamError::Closed));
    };
    let receives = async {
        for message in &messages {
            assert_eq!(receiver.recv().await, Ok(Some(message.clone().into())));
        }
        assert_eq!(receiver.recv().await, Ok(None));
        assert_eq!(receiver.recv().await, Ok(None));
    };
    D::within("transfer", join(sends, receives)).await;
    cluster.stop::<D>().await;
}

pub(crate) async fn reset_code_propagates_in_both_directions<D: Driver>() {
    let (cluster, opener, to) = pair::<D, _, _>(|mut stream: MessageStream| async move {
        stream.send("ready").await.expect("peer is reading");
        match stream.recv().await {
            // Respond with the next code to prove that the original code arrived.
            Err(StreamError::Reset { code }) => stream.reset(u32::from(code) + 1),
            Ok(Some(_)) => stream.reset(9),
            other => panic!("{other:?}"),
        }
    })
    .await;
    let reset = |code: u32| Err(StreamError::Reset { code: code.into() });
    let mut stream = open::<D>(&opener, to).await;
    assert_eq!(recv::<D>(&mut stream).await, Ok(Some(b"ready".to_vec())));
    send::<D>(&mut stream, b"reset, please").await;
    assert_eq!(recv::<D>(&mut stream).await, reset(9));
    let stopped = async { while stream.send("?").await.is_ok() {} };
    D::within("send failure", stopped).await;
    assert_eq!(stream.send("?").await, Err(StreamError::Closed));
    assert!(stream.finish().await.is_err(), "finish must fail if data was not delivered");

    let mut stream = open::<D>(&opener, to).await;
    assert_eq!(recv::<D>(&mut stream).await, Ok(Some(b"ready".to_vec())));
    let (sender, mut receiver) = stream.split();
    sender.reset(41);
    assert_eq!(
        D::within("end of stream", receiver.recv()).await,
        Err(StreamError::Reset { code: 42.into() })
    );
    cluster.stop::<D>().await;
}

pub(crate) async fn dropped_stream_resets_with_dropped_code<D: Driver>() {
    let (accepted, incoming) = async_channel::bounded(1);
    let (cluster, opener, to) = pair::<D, _, _>(move |stream| {
        _ = accepted.try_send(stream);
        async {}
    })
    .await;
    let dropped = StreamError::Reset { code: Code::Dropped };
    for opener_drops in [true, false] {
        let mut opened = open::<D>(&opener, to).await;
        send::<D>(&mut opened, b"one").await;
        let mut accepted = D::within("stream", incoming.recv()).await.expect("handler is called");
        assert_eq!(accepted.peer(), opener.id());
        assert_eq!(recv::<D>(&mut accepted).await, Ok(Some(b"one".to_vec())));
        let (mut stream, other) =
            if opener_drops { (accepted, opened) } else { (opened, accepted) };
        drop(other);
        assert_eq!(recv::<D>(&mut stream).await, Err(dropped));
        let result = D::within("send failure", async {
            loop {
                if let Err(error) = stream.send("more").await {
                    return error;
                }
            }
        });
        assert_eq!(result.await, dropped);
    }
    cluster.stop::<D>().await;
}

pub(crate) async fn stream_handler_panic_is_reported_and_isolated<D: Driver>() {
    let (cluster, opener, to) = pair::<D, _, _>(|mut stream: MessageStream| async move {
        let message = stream.recv().await.expect("recv succeeds").expect("stream has a message");
        assert!(message != "panic", "intentional panic");
        stream.send(message).await.expect("peer is reading");
        stream.finish().await.ok();
    })
    .await;
    let mut stream = open::<D>(&opener, to).await;
    send::<D>(&mut stream, b"panic").await;
    assert_eq!(recv::<D>(&mut stream).await, Err(StreamError::Reset { code: Code::Panic }));
    assert_echoes::<D>(&opener, to).await;
    cluster.stop::<D>().await;
}

pub(crate) async fn stream_without_handler_is_reset<D: Driver>() {
    let cluster = Cluster::joined::<D>(2).await;
    let mut stream = open::<D>(&cluster.members[0], cluster.members[1].id()).await;
    assert_eq!(recv::<D>(&mut stream).await, Err(StreamError::Reset { code: Code::NoHandler }));
    cluster.stop::<D>().await;
}

pub(crate) async fn thousands_of_concurrent_streams_work<D: Driver>() {
    let mut cluster = Cluster::new();
    let opener = cluster.add::<D>(|builder| builder).await;
    let per_topic = STREAMS_PER_PEER / 2;
    let (ended, ends) = async_channel::bounded(4 * per_topic);
    let mut others = Vec::new();
    for _ in 0..2 {
        let ended = ended.clone();
        let handlers = Handlers::new().on_stream(move |_, stream| {
            let ended = ended.clone();
            async move {
                echo(stream).await;
                _ = ended.try_send(());
                Ok(())
            }
        });
        others.push(cluster.add::<D>(|builder| builder.handlers(handlers)).await.id());
    }
    cluster.converge::<D>().await;
    let opens = others.iter().flat_map(|to| (0..per_topic).map(|_| opener.open_stream(*to)));
    let streams = D::within("streams", join_all(opens)).await;
    let mut streams: Vec<_> =
        streams.into_iter().map(|stream| stream.expect("stream is within the quota")).collect();
    let excess = opener.open_stream(others[0]).timeout(Duration::from_millis(100));
    assert_eq!(D::within("timeout", excess).await.err(), Some(StreamError::Timeout));
    let exchanges = streams.iter_mut().enumerate().map(|(n, stream)| async move {
        stream.send(n.to_be_bytes().to_vec()).await.expect("send succeeds");
        assert_eq!(stream.recv().await, Ok(Some(n.to_be_bytes().to_vec().into())));
    });
    D::within("echoes", join_all(exchanges)).await;
    drop(streams);
    // An opener that has stopped would not retransmit the resets.
    for _ in 0..others.len() * per_topic {
        D::within("end of a handler", ends.recv()).await.expect("channel is open");
    }
    let reopen = async { while opener.open_stream(others[0]).await.is_err() {} };
    D::within("capacity for another stream", reopen).await;
    cluster.converge::<D>().await;
    cluster.stop::<D>().await;
}

pub(crate) async fn cancelled_send_is_all_or_nothing<D: Driver>() {
    let (cluster, opener, to) = pair::<D, _, _>(|mut stream: MessageStream| async move {
        // The handler starts late so that sends block.
        assert_eq!(stream.recv().await, Ok(Some("begin".into())));
        echo(stream).await;
    })
    .await;
    let mut stream = open::<D>(&opener, to).await;
    send::<D>(&mut stream, b"begin").await;
    let (mut sender, mut receiver) = stream.split();
    let (cancelled, seen) = D::within(
        "transfer",
        join(
            async {
                let mut dropped = Vec::new();
                for n in 0..200_u8 {
                    let message = vec![n; 50_000];
                    if n % 3 == 0 {
                        // Some sends are dropped before the event loop receives the message, and
                        // some after.
                        if n % 2 == 0 {
                            opener.diagnostics().query(|_| ()).await.expect("member is running");
                        }
                        if sender.send(message).now_or_never().is_none() {
                            dropped.push(n);
                        }
                    } else {
                        sender.send(message).await.expect("send succeeds");
                    }
                }
                sender.finish().await.expect("peer received all data");
                dropped
            },
            async {
                let mut seen = Vec::new();
                while let Some(message) = receiver.recv().await.expect("messages are intact") {
                    assert_eq!(message, vec![message[0]; 50_000]);
                    seen.push(message[0]);
                }
                seen
            },
        ),
    )
    .await;
    assert!(seen.is_sorted(), "{seen:?}");
    let missing: Vec<_> = (0..200).filter(|n| !seen.contains(n)).collect();
    assert!(missing.iter().all(|n| cancelled.contains(n)), "{missing:?} of {cancelled:?}");
    cluster.stop::<D>().await;
}

pub(crate) async fn cancelled_finish_still_completes<D: Driver>() {
    let (result_tx, result_rx) = async_channel::bounded(1);
    let (cluster, opener, to) = pair::<D, _, _>(move |mut stream: MessageStream| {
        let result_tx = result_tx.clone();
        async move {
            while let Ok(Some(_)) = stream.recv().await {}
            result_tx.send(stream.recv().await).await.expect("test is receiving");
        }
    })
    .await;
    let mut pending = 0;
    for _ in 0..20 {
        let mut stream = open::<D>(&opener, to).await;
        send::<D>(&mut stream, b"all there is").await;
        // Finishing takes a round trip, but other threads may complete it while this thread is
        // descheduled.
        pending += usize::from(stream.finish().now_or_never().is_none());
        drop(stream);
        assert_eq!(D::within("end of stream", result_rx.recv()).await, Ok(Ok(None)));
    }
    assert!(pending > 0, "no finish was dropped while pending");
    cluster.stop::<D>().await;
}

pub(crate) async fn cancelled_recv_loses_no_messages<D: Driver>() {
    let (cluster, opener, to) = pair::<D, _, _>(echo).await;
    let (mut sender, mut receiver) = open::<D>(&opener, to).await.split();
    let sends = async {
        for n in 0..500_u16 {
            sender.send(n.to_be_bytes().to_vec()).await.expect("send succeeds");
        }
        sender.finish().await.expect("peer received all data");
    };
    let receives = async {
        let mut seen = Vec::new();
        loop {
            // This usually cancels the first `recv`.
            let next = match receiver.recv().now_or_never() {
                Some(next) => next,
                None => receiver.recv().await,
            };
            match next.expect("stream is still open") {
                Some(message) => seen.push(message),
                None => return seen,
            }
        }
    };
    let ((), seen) = D::within("transfer", join(sends, receives)).await;
    assert!(seen.into_iter().eq((0..500_u16).map(|n| n.to_be_bytes().to_vec())));
    cluster.stop::<D>().await;
}

pub(crate) async fn oversized_message_is_not_sent<D: Driver>() {
    let (cluster, opener, to) = pair::<D, _, _>(echo).await;
    let mut stream = open::<D>(&opener, to).await;
    let error = stream.send(vec![0; STREAM_MESSAGE_MAX + 1]).await;
    assert_eq!(error, Err(StreamError::TooLarge { limit: STREAM_MESSAGE_MAX }));
    // The stream still works.
    send::<D>(&mut stream, b"small").await;
    assert_eq!(recv::<D>(&mut stream).await, Ok(Some(b"small".to_vec())));
    cluster.stop::<D>().await;
}

/// Replies with the result of its first `recv`.
#[cfg(debug_assertions)]
async fn report_first_recv(mut stream: MessageStream) {
    let report = format!("{:?}", stream.recv().await);
    stream.send(report).await.ok();
    stream.finish().await.ok();
}

#[cfg(debug_assertions)]
pub(crate) async fn close_mid_message_is_reported_as_truncation<D: Driver>() {
    let (cluster, opener, to) = pair::<D, _, _>(report_first_recv).await;
    for broken in [&[0, 0][..], &[0, 0, 0, 9, 1, 2, 3]] {
        let (mut sender, mut receiver) = open::<D>(&opener, to).await.split();
        D::within("send", sender.send_raw(broken.to_vec())).await.expect("send succeeds");
        D::within("finish", sender.finish()).await.expect("peer received all data");
        let report = D::within("message", receiver.recv()).await;
        assert_eq!(report, Ok(Some(format!("Err({:?})", StreamError::Truncated).into())));
    }
    cluster.stop::<D>().await;
}

#[cfg(debug_assertions)]
pub(crate) async fn oversized_length_prefix_ends_stream_immediately<D: Driver>() {
    let (cluster, opener, to) = pair::<D, _, _>(report_first_recv).await;
    for length in [STREAM_MESSAGE_MAX as u32 + 1, u32::MAX] {
        let (mut sender, mut receiver) = open::<D>(&opener, to).await.split();
        D::within("send", sender.send_raw(length.to_be_bytes().to_vec()))
            .await
            .expect("send succeeds");
        let report = D::within("message", receiver.recv()).await;
        let error = StreamError::TooLarge { limit: STREAM_MESSAGE_MAX };
        assert_eq!(report, Ok(Some(format!("Err({error:?})").into())));
        let stopped = async {
            loop {
                if let Err(error) = sender.send("?").await {
                    return error;
                }
            }
        };
        assert_eq!(
            D::within("send failure", stopped).await,
            StreamError::Reset { code: ifrit_driver::Code::TooLarge }
        );
    }
    cluster.stop::<D>().await;
}

pub(crate) async fn stuck_stream_handlers_are_bounded<D: Driver>() {
    // Test both a handler that keeps its stream and one that drops it.
    for kept in [true, false] {
        let (cluster, opener, to) = pair::<D, _, _>(move |mut stream: MessageStream| async move {
            stream.send("here").await.ok();
            stream.finish().await.ok();
            let _kept = kept.then_some(stream);
            pending().await
        })
        .await;
        // One topic of one peer gets a third of the limit.
        for n in 0..STREAMS_TOTAL.div_ceil(3) {
            let mut stream = open::<D>(&opener, to).await;
            assert_eq!(recv::<D>(&mut stream).await, Ok(Some(b"here".to_vec())), "{n}");
            // The stream is dropped here, but its handler keeps running.
        }
        let excess = opener.open_stream(to).timeout(Duration::from_millis(100));
        assert_eq!(D::within("timeout", excess).await.err(), Some(StreamError::Timeout));
        cluster.converge::<D>().await;
        cluster.stop_without_draining::<D>().await;
    }
}

pub(crate) async fn open_stream_to_unknown_or_down_member_fails_fast<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(3).await;
    let unknown = D::within("error", cluster.members[0].open_stream(MemberId([1; 32]))).await;
    assert_eq!(unknown.err(), Some(StreamError::UnknownMember));
    let crashed = cluster.members.pop().expect("cluster has three members");
    let id = crashed.id();
    crashed.abort().await.expect("member was running");
    cluster.wait_for_all::<D>("down", move |view| state_of(&view, &id) == Some(State::Down)).await;
    let down = D::within("error", cluster.members[0].open_stream(id)).await;
    assert_eq!(down.err(), Some(StreamError::Unreachable(ifrit_core::LinkError::NotLive)));
    cluster.stop::<D>().await;
}

pub(crate) async fn streams_end_when_either_member_stops<D: Driver>() {
    let (mut cluster, opener, to) = pair::<D, _, _>(hold_open).await;
    let mut stream = open::<D>(&opener, to).await;
    send::<D>(&mut stream, b"hello").await;
    let acceptor = cluster.members.pop().expect("cluster has two members");
    // This handler never returns. Stopping closes the links, so the peer notices immediately.
    _ = D::within("stop", acceptor.stop().drain_timeout(Duration::ZERO)).await;
    assert_eq!(recv::<D>(&mut stream).await, Err(StreamError::Lost));
    let mut restarted = cluster
        .builder::<D>(1)
        .handlers(Handlers::new().on_stream(|_, stream| echo(stream).map(Ok)))
        .start()
        .await
        .expect("data directory is unlocked");
    cluster.members.push(restarted.clone());
    cluster.converge::<D>().await;
    assert_echoes::<D>(&opener, to).await;
    let mut stream = open::<D>(&opener, to).await;
    send::<D>(&mut stream, b"hello").await;
    std::mem::swap(&mut restarted, &mut cluster.members[1]);
    D::within("stop", opener.stop()).await.expect("member was running");
    let end = async {
        loop {
            match stream.recv().await {
                Ok(_) => {}
                Err(error) => return error,
            }
        }
    };
    assert_eq!(D::within("end of stream", end).await, StreamError::Stopped);
    assert_eq!(stream.send("?").await, Err(StreamError::Stopped));
    assert_eq!(opener.open_stream(to).await.err(), Some(StreamError::Stopped));
    cluster.members.remove(0);
    cluster.stop::<D>().await;
}

pub(crate) async fn stream_does_not_keep_member_running<D: Driver>() {
    let (mut cluster, opener, to) = pair::<D, _, _>(echo).await;
    let mut stream = open::<D>(&opener, to).await;
    send::<D>(&mut stream, b"hello").await;
    drop(opener);
    cluster.members.remove(0);
    let end = async {
        loop {
            match stream.recv().await {
                Ok(_) => {}
                Err(error) => return error,
            }
        }
    };
    assert_eq!(D::within("end of stream", end).await, StreamError::Stopped);
    cluster.stop::<D>().await;
}
