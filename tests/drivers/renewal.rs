//! Certificate renewal and revocation in a running cluster (R18).

use crate::{
    cluster::{Cluster, local_spec, state_of},
    driver::Driver,
};
use ifrit_ca as ca;
use ifrit_ca::{Server, wall};
use ifrit_core::{Refused, certificate::Certificate, view::State};
use ifrit_driver::{Client, Event, Handlers, MessageStream, Notice, Problem, error::ClientError};
use std::time::Duration;
use tempfile::TempDir;

/// Certificate lifetime: short, but much longer than a renewal takes.
const LIFETIME: Duration = Duration::from_secs(8);

pub(crate) async fn start_ca() -> (TempDir, Server) {
    let dir = tempfile::tempdir().expect("temp dir is created");
    // The lease determines the max clock skew, and with it the minimum lifetime.
    let mut spec = local_spec();
    spec.lease = Some(4 * LIFETIME);
    let server = ca::builder(dir.path()).cluster(spec).start().await.expect("CA is created");
    server.ca().set_lifetime(LIFETIME).expect("lifetime is saved");
    (dir, server)
}

pub(crate) async fn invite(ca: &Server) -> String {
    ca.invite().await.expect("invite is created")
}

async fn echo(mut stream: MessageStream) -> Result<(), ifrit_driver::Failure> {
    while let Some(message) = stream.recv().await? {
        stream.send(message).await?;
    }
    Ok(stream.finish().await?)
}

async fn certificate(client: &Client) -> Vec<u8> {
    let own = client
        .diagnostics()
        .query(|node| node.view().certificate(&node.view().me()).map(<[u8]>::to_vec))
        .await;
    own.expect("member is running").expect("view contains the local certificate")
}

pub(crate) async fn r18_stream_survives_automatic_renewal<D: Driver>() {
    let ((_dir, ca), dirs) =
        (start_ca().await, [(); 2].map(|()| tempfile::tempdir().expect("temp dir is created")));
    let one = D::builder()
        .data_dir(dirs[0].path())
        .invite(invite(&ca).await)
        .start()
        .await
        .expect("enrolment succeeds");
    let two = D::builder()
        .data_dir(dirs[1].path())
        .invite(invite(&ca).await)
        .handlers(Handlers::new().on_stream(|_, stream| echo(stream)));
    let two = two.seed_addr(one.local_addr()).start().await.expect("enrolment succeeds");
    let (first, second) = (one.id(), two.id());
    for (member, other) in [(&one, second), (&two, first)] {
        let is_live =
            move |view: ifrit_core::view::View<'_>| state_of(&view, &other) == Some(State::Live);
        D::within("peer discovery", member.diagnostics().wait_for(is_live))
            .await
            .expect("member is running");
    }
    let mut events = one.events();
    while events.try_next().is_some() {} // discard earlier events
    let mut stream = D::within("open stream", one.open_stream(second)).await.expect("stream opens");
    for round in 0..2u8 {
        let before = [certificate(&one).await, certificate(&two).await];
        for member in [&one, &two] {
            let before = before.clone();
            // Wait until this member has the renewed certificates of both members.
            let is_renewed = move |view: ifrit_core::view::View<'_>| {
                let new =
                    |id, before: &Vec<u8>| view.certificate(&id).is_some_and(|der| der != before);
                new(first, &before[0]) && new(second, &before[1])
            };
            D::within("renewed certificates", member.diagnostics().wait_for(is_renewed))
                .await
                .expect("member is running");
        }
        stream.send(vec![round; 100]).await.expect("original stream is still open");
        let back = D::within("echo", stream.recv()).await.expect("stream is still open");
        assert_eq!(back, Some(vec![round; 100].into()));
    }
    while let Some(event) = events.try_next() {
        let is_expected = matches!(
            event,
            Event::Updated { .. }
                | Event::Joined { .. }
                | Event::Notice(Notice::Slow { .. })
                | Event::Notice(Notice::Stalled { .. })
                | Event::Problem(Problem::Overloaded { .. })
        );
        assert!(is_expected, "{event:?}");
    }
    assert_eq!((one.id(), two.id()), (first, second));
    for member in [one, two] {
        member.stop().await.expect("member was running");
    }
}

pub(crate) async fn r18_stream_survives_root_rotation<D: Driver>() {
    let ((_dir, ca), dirs) =
        (start_ca().await, [(); 3].map(|()| tempfile::tempdir().expect("temp dir is created")));
    let first_invite = invite(&ca).await;
    let one = D::builder()
        .data_dir(dirs[0].path())
        .invite(invite(&ca).await)
        .start()
        .await
        .expect("enrolment succeeds");
    let two = D::builder()
        .data_dir(dirs[1].path())
        .invite(invite(&ca).await)
        .handlers(Handlers::new().on_stream(|_, stream| echo(stream)));
    let two = two.seed_addr(one.local_addr()).start().await.expect("enrolment succeeds");
    let second = two.id();
    let is_live =
        move |view: ifrit_core::view::View<'_>| state_of(&view, &second) == Some(State::Live);
    D::within("peer discovery", one.diagnostics().wait_for(is_live))
        .await
        .expect("member is running");
    let mut stream = D::within("open stream", one.open_stream(second)).await.expect("stream opens");
    let mut events = one.events();
    let rotated =
        ca.ca().rotate(Duration::from_secs(3600), wall()).expect("first rotation succeeds");
    one.set_revocations(rotated.list.signed().bytes().to_vec())
        .await
        .expect("list is signed by the CA");
    for member in [&one, &two] {
        let root = rotated.root.clone();
        // The short lifetime forces a renewal, and renewed certificates are signed by the new root.
        let done = move |view: ifrit_core::view::View<'_>| {
            let is_signed_by_new_root = |id| {
                let der = view.certificate(&id)?;
                Some(!Certificate::parse(der, &root).ok()?.is_issued_by_former())
            };
            *view.root() == root
                && view.members().all(|member| is_signed_by_new_root(member.id) == Some(true))
        };
        D::within("certificates from the new root", member.diagnostics().wait_for(done))
            .await
            .expect("member is running");
    }
    let third =
        D::builder().data_dir(dirs[2].path()).invite(first_invite).seed_addr(two.local_addr());
    let third = third.start().await.expect("invite from before the rotation is valid");
    D::within("join", third.diagnostics().wait_for(|view| view.live() == 3))
        .await
        .expect("member is running");
    stream.send(b"still there".to_vec()).await.expect("original stream is still open");
    assert_eq!(
        D::within("echo", stream.recv()).await.expect("stream is still open"),
        Some("still there".into())
    );
    drop(stream);
    two.stop().await.expect("member was running");
    let two = D::builder().data_dir(dirs[1].path()).seed_addr(one.local_addr());
    let two = two.start().await.expect("stored root and certificate match");
    D::within("rejoin", two.diagnostics().wait_for(|view| view.live() == 3))
        .await
        .expect("member is running");
    let down = std::iter::from_fn(|| events.try_next());
    let down = down.filter(|event| matches!(event, Event::Expired { .. } | Event::Revoked { .. }));
    assert_eq!(down.count(), 0);
    for member in [one, two, third] {
        member.stop().await.expect("member was running");
    }
}

pub(crate) async fn r18_revocation_propagates_and_persists<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(3).await;
    let revoked = cluster.members.pop().expect("cluster has three members");
    let id = revoked.id();
    let foreign = Cluster::new().revoke(1, &[id]);
    let result = cluster.members[0].set_revocations(foreign).await;
    assert_eq!(result, Err(ClientError::Invalid(Refused::WrongRevocations.to_string())));
    cluster.members[0]
        .set_revocations(cluster.revoke(1, &[id]))
        .await
        .expect("list is signed by the CA");
    cluster
        .wait_for_all::<D>("revocation", move |view| state_of(&view, &id) == Some(State::Revoked))
        .await;
    cluster.converge::<D>().await;
    assert_eq!(
        cluster.members[1].request(id, "hello").await,
        Err(ifrit_node::CallError::UnknownMember)
    );
    revoked.stop().await.ok();

    let stopped = cluster.members.remove(1);
    stopped.stop().await.expect("member was running");
    let restarted = cluster.builder::<D>(1).start().await.expect("data directory is unlocked");
    let stored = restarted.diagnostics().query(move |node| node.view().state_of(&id));
    let stored = stored.await.expect("member is running");
    assert_eq!(
        stored,
        Some(State::Revoked),
        "revocation should be loaded from disk before any peer contact"
    );
    cluster.members.push(restarted);
    cluster.stop::<D>().await;
}
