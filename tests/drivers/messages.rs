//! One-way messages.

use crate::{
    cluster::Cluster,
    driver::{Driver, TIMEOUT},
};
use async_channel::{Receiver, bounded};
use futures_util::{
    FutureExt, StreamExt,
    future::{join, join_all},
    stream,
};
use ifrit_core::{MESSAGE_MAX, MemberId};
use ifrit_driver::{Bytes, Client, Handlers, error::CallError};

/// Registers a message handler that blocks until the test has taken the previous message.
pub(crate) async fn inbox(member: &Client) -> Receiver<(MemberId, Bytes)> {
    let (sender, inbox) = bounded(1);
    let handlers = Handlers::new().on_message(move |context, body| {
        let sender = sender.clone();
        async move { _ = sender.send((context.from, body)).await }
    });
    member.register(handlers).await.expect("no message handler exists");
    inbox
}

pub(crate) async fn ten_thousand_messages_arrive_in_order<D: Driver>() {
    let cluster = Cluster::joined::<D>(3).await;
    let (sender, recipient) = (&cluster.members[0], &cluster.members[1]);
    let inbox = inbox(recipient).await;
    let body =
        |n: u32| n.to_be_bytes().repeat(if n.is_multiple_of(500) { MESSAGE_MAX / 4 } else { 25 });
    let sends = stream::iter(0..10_000).map(|n| sender.send(recipient.id(), body(n)));
    let send = sends.buffered(200).for_each(|result| async move { assert_eq!(result, Ok(())) });
    let receive = async {
        for n in 0..10_000 {
            assert_eq!(inbox.recv().await, Ok((sender.id(), body(n).into())));
        }
    };
    D::within("messages", join(send, receive)).await;
    cluster.assert_nobody_went_down().await;
    cluster.stop::<D>().await;
}

pub(crate) async fn message_reaches_every_member_neighbour_or_not<D: Driver>() {
    // With one ring, a member has two neighbours.
    let mut spec = crate::cluster::local_spec();
    spec.rings = Some(1);
    let mut cluster = Cluster::with_spec(&spec);
    for _ in 0..6 {
        cluster.add::<D>(|builder| builder).await;
    }
    cluster.converge::<D>().await;
    let sender = cluster.members.last().expect("cluster is not empty");
    for recipient in &cluster.members {
        let inbox = inbox(recipient).await;
        assert_eq!(D::within("send", sender.send(recipient.id(), "hello")).await, Ok(()));
        assert_eq!(D::within("message", inbox.recv()).await, Ok((sender.id(), "hello".into())));
    }
    cluster.stop::<D>().await;
}

pub(crate) async fn slow_message_handler_blocks_sender_but_not_requests<D: Driver>() {
    let mut cluster = Cluster::new();
    let sender = cluster.add::<D>(|builder| builder).await;
    let recipient = cluster
        .add::<D>(|builder| {
            builder.handlers(
                Handlers::new().on_request(|_, body| async { Ok(body) }).concurrency(8192),
            )
        })
        .await;
    cluster.converge::<D>().await;
    let inbox = inbox(&recipient).await;
    // More than all buffers between the two applications can hold.
    let count = 200;
    let send = |_| sender.send(recipient.id(), vec![7; MESSAGE_MAX]).timeout(TIMEOUT);
    let mut sends = join_all((0..count).map(send));
    for _ in 0..50 {
        assert!((&mut sends).now_or_never().is_none(), "sends should wait for the handler");
        let response = D::within("request", sender.request(recipient.id(), "ping")).await;
        assert_eq!(response, Ok("ping".into()));
    }
    let (results, received) = D::within("messages", join(sends, inbox.take(count).count())).await;
    assert!(results.iter().all(Result::is_ok) && received == count);
    cluster.assert_nobody_went_down().await;
    cluster.stop::<D>().await;
}

pub(crate) async fn undeliverable_message_is_an_error<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(3).await;
    let (sender, recipient) = (cluster.members[0].clone(), cluster.members[2].id());
    let send = |to, len| D::within("send", sender.send(to, vec![0; len]));
    assert_eq!(send(recipient, 1).await, Err(CallError::Refused), "no handler");
    assert_eq!(send(sender.id(), 1).await, Err(CallError::Refused), "no handler");
    assert_eq!(
        send(MemberId([7; 32]), 1).await,
        Err(CallError::Unreachable(ifrit_core::LinkError::NotLive))
    );
    let too_large = CallError::TooLarge { limit: MESSAGE_MAX };
    assert_eq!(send(recipient, MESSAGE_MAX + 1).await, Err(too_large));

    cluster.members.remove(2).abort().await.expect("member was running");
    let result = send(recipient, 1).await;
    assert!(matches!(result, Err(CallError::Lost | CallError::Unreachable(_))), "{result:?}");
    cluster.converge::<D>().await;
    assert_eq!(
        send(recipient, 1).await,
        Err(CallError::Unreachable(ifrit_core::LinkError::NotLive))
    );
    cluster.stop::<D>().await;
}
