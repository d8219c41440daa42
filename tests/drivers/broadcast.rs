//! Broadcasts to all members.

use crate::{cluster::Cluster, driver::Driver};
use futures_util::future::join_all;
use ifrit_core::{BROADCAST_MAX, MemberId};
use ifrit_driver::{Broadcast, Broadcasts, Client, Handlers};
use ifrit_node::{BroadcastError, internals::BROADCAST_BURST};

const MEMBERS: usize = 5;

/// Receives the next `count` broadcasts by author `of`, and returns their sequence numbers.
async fn receive<D: Driver>(from: &mut Broadcasts, of: MemberId, count: usize) -> Vec<u64> {
    let mut received = Vec::new();
    let all = async {
        while received.len() < count {
            match from.next().await.expect("member is running") {
                Broadcast::Message { author, sequence, .. } if author == of => {
                    received.push(sequence);
                }
                Broadcast::Message { .. } => {}
                other => panic!("unexpected broadcast event: {other:?}"),
            }
        }
    };
    D::within("broadcasts", all).await;
    received
}

pub(crate) async fn broadcast_is_delivered_once_in_author_order<D: Driver>() {
    let cluster = Cluster::joined::<D>(MEMBERS).await;
    let mut listeners: Vec<_> = cluster.members.iter().map(Client::broadcasts).collect();
    for n in 0..20u8 {
        let sends = cluster.members.iter().map(|member| member.broadcast(vec![n]));
        for number in D::within("broadcast sends", join_all(sends)).await {
            assert_eq!(number, Ok(n.into()));
        }
    }
    for (listener, member) in listeners.iter_mut().zip(&cluster.members) {
        let others = cluster.members.iter().map(Client::id).filter(|id| *id != member.id());
        let mut got: Vec<_> = others.map(|author| (author, Vec::new())).collect();
        let all = async {
            while got.iter().any(|(_, numbers)| numbers.len() < 20) {
                let next = listener.next().await.expect("member is running");
                let Broadcast::Message { author, sequence, body, .. } = next else {
                    panic!("{next:?}")
                };
                assert_eq!(body[..], [sequence as u8]);
                let of =
                    got.iter_mut().find(|(id, _)| *id == author).expect("author is another member");
                of.1.push(sequence);
            }
        };
        D::within("all broadcasts", all).await;
        for (author, numbers) in got {
            assert!(numbers.iter().copied().eq(0..20), "{author}: {numbers:?}");
        }
        assert_eq!(listener.try_next(), None, "unexpected duplicate or self-delivered broadcast");
    }
    cluster.stop::<D>().await;
}

pub(crate) async fn late_joiner_can_ask_for_history<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(3).await;
    let author = cluster.members[0].clone();
    for n in 0..10u8 {
        author.broadcast(vec![n]).await.expect("broadcast succeeds");
    }
    let late = cluster.add::<D>(|builder| builder.broadcast_history(true)).await;
    // The broadcasts may arrive before the application subscribes.
    cluster.converge::<D>().await;
    let mut listener = late.broadcasts();
    let received = receive::<D>(&mut listener, author.id(), 10).await;
    assert!(received.into_iter().eq(0..10));
    cluster.stop::<D>().await;
}

pub(crate) async fn broadcast_backpressure_loses_no_messages<D: Driver>() {
    let cluster = Cluster::joined::<D>(3).await;
    let author = &cluster.members[0];
    let mut listener = cluster.members[1].broadcasts();
    assert_eq!(
        author.broadcast(vec![7; BROADCAST_MAX + 1]).await,
        Err(BroadcastError::TooLarge { limit: BROADCAST_MAX })
    );
    let count = BROADCAST_BURST as usize / BROADCAST_MAX + 20;
    let sends = (0..count).map(|_| author.broadcast(vec![7; BROADCAST_MAX]));
    for (n, number) in D::within("broadcast sends", join_all(sends)).await.into_iter().enumerate() {
        assert_eq!(number, Ok(n as u64));
    }
    assert_eq!(receive::<D>(&mut listener, author.id(), count).await.len(), count);
    cluster.stop::<D>().await;
    assert_eq!(listener.next().await, None, "subscription ends when the member stops");
}

pub(crate) async fn broadcast_handler_runs_sequentially_despite_panics<D: Driver>() {
    let mut cluster = Cluster::new();
    let (sender, received) = async_channel::bounded(64); // more than this test sends
    let handler = move |_, broadcast| {
        let Broadcast::Message { sequence, .. } = broadcast else {
            panic!("no broadcast should be lost")
        };
        let sender = sender.clone();
        async move {
            _ = sender.send(sequence).await;
            assert!(sequence % 2 == 0, "intentional panic");
        }
    };
    let author = cluster.add::<D>(|builder| builder).await;
    cluster.add::<D>(|builder| builder.handlers(Handlers::new().on_broadcast(handler))).await;
    cluster.converge::<D>().await;
    for n in 0..6u64 {
        assert_eq!(author.broadcast("hello").await, Ok(n));
    }
    for n in 0..6u64 {
        assert_eq!(D::within("next broadcast", received.recv()).await, Ok(n));
    }
    cluster.stop::<D>().await;
    assert!(received.recv().await.is_err(), "handler is dropped when the member stops");
}
