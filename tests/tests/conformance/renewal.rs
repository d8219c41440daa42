//! Certificates and revocations while members run (R14).

use crate::{
    cluster::{Cluster, state_of, wish},
    driver::Driver,
};
use ifrit_core::{certificate::Certificate, event::Refused, view::State};
use ifrit_node::{
    ca::{self, Server, wall},
    client::{Client, ClientError, Event, MessageStream},
};
use std::time::Duration;
use tempfile::TempDir;

/// Short, but much longer than a renewal takes.
const LIFETIME: Duration = Duration::from_secs(6);

async fn serving() -> (TempDir, Server) {
    let dir = tempfile::tempdir().expect("a directory");
    let server = ca::builder(dir.path()).network(wish()).start().await.expect("a CA");
    server.ca().set_lifetime(LIFETIME).expect("it writes");
    (dir, server)
}

async fn invite(ca: &Server) -> String {
    ca.invite().await.expect("it writes")
}

async fn echo(mut stream: MessageStream) {
    while let Ok(Some(message)) = stream.recv().await {
        if stream.send(message).await.is_err() {
            return;
        }
    }
}

async fn certificate(client: &Client) -> Vec<u8> {
    let own = client.query(|node| node.view().certificate(&node.view().me()).map(<[u8]>::to_vec)).await;
    own.expect("it runs").expect("its own")
}

pub(crate) async fn r14_members_renew_by_themselves_and_a_stream_goes_on<D: Driver>() {
    let ((_dir, ca), dirs) = (serving().await, [(); 2].map(|()| tempfile::tempdir().expect("a directory")));
    let one =
        D::builder().data_dir(dirs[0].path()).invite(invite(&ca).await).start().await.expect("enrolled");
    let two =
        D::builder().data_dir(dirs[1].path()).invite(invite(&ca).await).on_stream(|_, stream| echo(stream));
    let two = two.seed_addr(one.local_addr()).start().await.expect("enrolled");
    let (first, second) = (one.id(), two.id());
    for (member, other) in [(&one, second), (&two, first)] {
        let sees = move |view: ifrit_core::view::View<'_>| state_of(&view, &other) == Some(State::Live);
        D::within("they meet", member.wait_for(sees)).await.expect("it runs");
    }
    let mut events = one.events();
    while events.try_next().is_some() {} // from before they met
    let mut stream = D::within("a stream", one.open_stream(second)).await.expect("it is there");
    for round in 0..2u8 {
        let before = [certificate(&one).await, certificate(&two).await];
        for member in [&one, &two] {
            let before = before.clone();
            // Each member knows the new certificates of both.
            let later = move |view: ifrit_core::view::View<'_>| {
                let new = |id, before: &Vec<u8>| view.certificate(&id).is_some_and(|der| der != before);
                new(first, &before[0]) && new(second, &before[1])
            };
            D::within("renewed certificates", member.wait_for(later)).await.expect("it runs");
        }
        stream.send(vec![round; 100]).await.expect("the stream of the first day");
        let back = D::within("an echo", stream.recv()).await.expect("it goes on");
        assert_eq!(back, Some(vec![round; 100].into()));
    }
    while let Some(event) = events.try_next() {
        let is_news = matches!(event, Event::Updated { .. } | Event::Joined { .. } | Event::Slow { .. });
        assert!(is_news, "{event:?}");
    }
    assert_eq!((one.id(), two.id()), (first, second));
    for member in [one, two] {
        member.stop().await.expect("it ran until now");
    }
}

pub(crate) async fn r14_another_root_follows_and_a_stream_goes_on<D: Driver>() {
    let ((_dir, ca), dirs) = (serving().await, [(); 3].map(|()| tempfile::tempdir().expect("a directory")));
    let first_invite = invite(&ca).await;
    let one =
        D::builder().data_dir(dirs[0].path()).invite(invite(&ca).await).start().await.expect("enrolled");
    let two =
        D::builder().data_dir(dirs[1].path()).invite(invite(&ca).await).on_stream(|_, stream| echo(stream));
    let two = two.seed_addr(one.local_addr()).start().await.expect("enrolled");
    let second = two.id();
    let sees = move |view: ifrit_core::view::View<'_>| state_of(&view, &second) == Some(State::Live);
    D::within("they meet", one.wait_for(sees)).await.expect("it runs");
    let mut stream = D::within("a stream", one.open_stream(second)).await.expect("it is there");
    let mut events = one.events();
    let rotated = ca.ca().rotate(Duration::from_secs(3600), wall()).expect("the first time");
    one.set_revocations(rotated.list.signed().bytes().to_vec()).await.expect("the CA's");
    for member in [&one, &two] {
        let root = rotated.root.clone();
        // Certificates expire so soon here that members renew them anyway. From now on the new root signs
        // them.
        let done = move |view: ifrit_core::view::View<'_>| {
            let of_new = |id| {
                let der = view.certificate(&id)?;
                Some(!Certificate::parse(der, &root).ok()?.is_of_former())
            };
            *view.root() == root && view.members().all(|member| of_new(member.id) == Some(true))
        };
        D::within("new certificates of both", member.wait_for(done)).await.expect("it runs");
    }
    let third = D::builder().data_dir(dirs[2].path()).invite(first_invite).seed_addr(two.local_addr());
    let third = third.start().await.expect("an invite of before");
    D::within("it joins", third.wait_for(|view| view.live() == 3)).await.expect("it runs");
    stream.send(b"still there".to_vec()).await.expect("the stream of before");
    assert_eq!(D::within("an echo", stream.recv()).await.expect("it goes on"), Some("still there".into()));
    two.stop().await.expect("it ran until now");
    let two = D::builder().data_dir(dirs[1].path()).seed_addr(one.local_addr());
    let two = two.start().await.expect("root and certificate on its disk fit");
    D::within("it is back", two.wait_for(|view| view.live() == 3)).await.expect("it runs");
    let down = std::iter::from_fn(|| events.try_next());
    let down = down.filter(|event| matches!(event, Event::Expired { .. } | Event::Revoked { .. }));
    assert_eq!(down.count(), 0);
    for member in [one, two, third] {
        member.stop().await.expect("it ran until now");
    }
}

pub(crate) async fn r14_revoked_is_out_everywhere_and_stays_out<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(3).await;
    let gone = cluster.members.pop().expect("three");
    let id = gone.id();
    let foreign = Cluster::new().revoke(1, &[id]);
    let refused = cluster.members[0].set_revocations(foreign).await;
    assert_eq!(refused, Err(ClientError::Refused(Refused::WrongRevocations)));
    cluster.members[0].set_revocations(cluster.revoke(1, &[id])).await.expect("the CA's");
    cluster.everywhere::<D>("it is revoked", move |view| state_of(&view, &id) == Some(State::Revoked)).await;
    cluster.complete::<D>().await;
    assert_eq!(cluster.members[1].request(id, "hello").await, Err(ifrit_node::RequestError::UnknownMember));
    gone.stop().await.ok();

    let again = cluster.members.remove(1);
    again.stop().await.expect("it ran");
    let again = cluster.builder::<D>(1).start().await.expect("its directory is free");
    let held = again.member(id).await.expect("it runs").map(|view| view.state);
    assert_eq!(held, Some(State::Revoked), "from its disk, before it has heard of anybody");
    cluster.members.push(again);
    cluster.stop::<D>().await;
}
