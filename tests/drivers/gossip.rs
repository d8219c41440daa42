//! Application gossip: content sent to neighbours, and their replies.

use crate::{cluster::Cluster, driver::Driver};
use async_channel::Receiver;
use ifrit_core::MemberId;
use ifrit_driver::{Bytes, Context, Failure, Handlers, error::ClientError};
use ifrit_node::GOSSIP_MAX;
use std::collections::BTreeSet;

type Inbox = Receiver<(MemberId, Bytes)>;
/// Channel capacity; far more than any test needs. Excess messages are dropped.
const INBOX_MAX: usize = 4096;

/// Adds a member that replies to gossip with `got CONTENT`. Returns receivers for its incoming
/// content and replies.
async fn add_gossip_member<D: Driver>(cluster: &mut Cluster) -> (Inbox, Inbox) {
    let ((content_tx, content), (reply_tx, replies)) =
        (async_channel::bounded(INBOX_MAX), async_channel::bounded(INBOX_MAX));
    let on_gossip = move |context: Context, content: Bytes| {
        _ = content_tx.try_send((context.from, content.clone()));
        async move { Ok([b"got ", &content[..]].concat()) }
    };
    let on_reply = move |context: Context, body| {
        _ = reply_tx.try_send((context.from, body));
        async {}
    };
    cluster
        .add::<D>(|builder| {
            builder.handlers(Handlers::new().on_gossip(on_gossip).on_gossip_reply(on_reply))
        })
        .await;
    (content, replies)
}

async fn wait_for_message<D: Driver>(
    what: &str,
    from: &Inbox,
    wanted: impl Fn(&(MemberId, Bytes)) -> bool,
) {
    let next = async { while !wanted(&from.recv().await.expect("member is running")) {} };
    D::within(what, next).await;
}

pub(crate) async fn gossip_reaches_neighbours_and_replies_return<D: Driver>() {
    let mut cluster = Cluster::new();
    let mut inboxes = Vec::new();
    // With three members, every pair is adjacent on every ring.
    for _ in 0..3 {
        inboxes.push(add_gossip_member::<D>(&mut cluster).await);
    }
    cluster.converge::<D>().await;
    let author = &cluster.members[0];
    author.set_gossip(Some("one".into())).await.expect("content is within the size limit");
    // Every neighbour eventually receives the content and replies.
    let mut others: BTreeSet<_> = cluster.members[1..].iter().map(|member| member.id()).collect();
    let all = async {
        while !others.is_empty() {
            let (from, body) = inboxes[0].1.recv().await.expect("member is running");
            assert_eq!(body, "got one");
            others.remove(&from);
        }
    };
    D::within("replies from all neighbours", all).await;
    let is_from_author =
        |(from, content): &(MemberId, Bytes)| *from == author.id() && content == "one";
    wait_for_message::<D>("the content", &inboxes[1].0, is_from_author).await;

    author.set_gossip(Some("two".into())).await.expect("content is within the size limit");
    wait_for_message::<D>("the new content", &inboxes[1].0, |(_, content)| content == "two").await;
    let too_large = author.set_gossip(Some(vec![0; GOSSIP_MAX + 1].into())).await;
    assert_eq!(
        too_large,
        Err(ClientError::TooLarge {
            what: "the size in bytes of the gossip content",
            limit: GOSSIP_MAX
        })
    );
    author
        .set_gossip(Some(vec![0; GOSSIP_MAX].into()))
        .await
        .expect("content is exactly at the limit");
    wait_for_message::<D>("maximum-size content", &inboxes[2].0, |(_, content)| {
        content.len() == GOSSIP_MAX
    })
    .await;

    author.set_gossip(None).await.expect("gossip is cleared");
    // Wait for two updates from another member, so that any content still in flight has arrived.
    let other = &cluster.members[1];
    for text in [b"three", b"four."] {
        other
            .set_gossip(Some(text.to_vec().into()))
            .await
            .expect("content is within the size limit");
        wait_for_message::<D>("content from another member", &inboxes[0].0, |(from, content)| {
            *from == other.id() && content[..] == text[..]
        })
        .await;
    }
    while inboxes[2].0.try_recv().is_ok() {}
    wait_for_message::<D>("content from another member", &inboxes[0].0, |(from, _)| {
        *from == other.id()
    })
    .await;
    let since_then: Vec<_> = std::iter::from_fn(|| inboxes[2].0.try_recv().ok()).collect();
    assert!(
        since_then.iter().all(|(from, _)| *from != author.id()),
        "cleared content must not be gossiped"
    );
    cluster.stop::<D>().await;
}

/// In the Go library, a single unresponsive neighbour stops gossip permanently.
pub(crate) async fn unresponsive_neighbour_does_not_delay_gossip<D: Driver>() {
    let mut cluster = Cluster::new();
    let silent = |_, _| std::future::pending::<Result<Bytes, Failure>>();
    cluster.add::<D>(|builder| builder.handlers(Handlers::new().on_gossip(silent))).await;
    let (_, replies) = add_gossip_member::<D>(&mut cluster).await;
    let (_content, _) = add_gossip_member::<D>(&mut cluster).await;
    cluster.converge::<D>().await;
    let (silent, responsive) = (cluster.members[0].id(), cluster.members[2].id());
    cluster.members[1]
        .set_gossip(Some("hello".into()))
        .await
        .expect("content is within the size limit");
    for _ in 0..5 {
        wait_for_message::<D>("gossip reply", &replies, |(from, _)| {
            assert_ne!(*from, silent);
            *from == responsive
        })
        .await;
    }
    cluster.stop_without_draining::<D>().await;
}
