//! The application's view of live members: member lists, watches, key ownership and fan-out
//! requests.

use crate::{cluster::Cluster, driver::Driver};
use futures_util::{StreamExt, future::join};
use ifrit_driver::{
    Bytes, Change, Client, Context, Event, Failure, Handlers, Member, error::CallError,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

pub(crate) async fn watch_reports_added_changed_and_removed_members<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(2).await;
    let [one, two] = [0, 1].map(|n| cluster.members[n].clone());
    let mut watch = one.watch();
    let first = D::within("initial snapshot", watch.next()).await.expect("member is running");
    assert!(
        first.peers().map(|peer| peer.id).eq([two.id()]) && first.changes().len() == 1,
        "{first:?}"
    );
    let three = cluster.add::<D>(|builder| builder.declared_name("three")).await.id();
    let added = D::within("new member", watch.next()).await.expect("member is running");
    assert!(
        matches!(&added.changes()[..], [Change::Added(row), ..] if row.id == three),
        "{added:?}"
    );
    assert_eq!(added.member(three).expect("it was added").declared_name.as_deref(), Some("three"));
    cluster.converge::<D>().await;
    two.set_tags([("role", "db")]).await.expect("tags are valid");
    let tagged = async {
        while watch
            .next()
            .await
            .expect("member is running")
            .member(two.id())
            .and_then(|it| it.tag("role"))
            != Some("db")
        {}
    };
    D::within("tag update", tagged).await;
    let leaver = cluster.members.remove(1);
    let left = async {
        loop {
            let live = watch.next().await.expect("member is running");
            if let Some(Change::Removed(row)) = live.changes().last() {
                return (live.peers().count(), row.id, row.is_draining);
            }
        }
    };
    let outcome = D::within("member removal", join(left, leaver.leave())).await;
    assert_eq!(outcome, ((1, two.id(), true), Ok(())));
    let id = two.id();
    let has_left = one
        .diagnostics()
        .wait_for(move |view| view.state_of(&id) == Some(ifrit_driver::State::Left));
    D::within("departure", has_left).await.expect("member is running");
    assert_eq!(one.snapshot().peers().map(|peer| peer.id).collect::<Vec<_>>(), [three]);
    cluster.stop::<D>().await;
    assert_eq!(
        D::within("end of stream", async { watch.by_ref().map(drop).count().await }).await,
        0
    );
}

pub(crate) async fn request_to_self_behaves_like_remote_request<D: Driver>() {
    let mut cluster = Cluster::new();
    let handler = |context: Context, body: Bytes| async move {
        let me = context.client()?;
        match &body[..] {
            b"who" => Ok(format!("{} asks {}", context.from, me.id())),
            b"number" => Ok(std::str::from_utf8(b"x")?.parse::<u32>()?.to_string()),
            _ => std::future::pending().await,
        }
    };
    let one = cluster
        .add::<D>(|builder| builder.handlers(Handlers::new().on_request(handler).concurrency(8192)))
        .await;
    let (id, second) = (one.id(), Duration::from_secs(1));
    assert_eq!(one.request(id, "who").await, Ok(format!("{id} asks {id}").into()));
    let Err(CallError::Remote(Failure { text, .. })) = one.request(id, "number").await else {
        panic!("expected a parse failure")
    };
    assert_eq!(text, "invalid digit found in string");
    assert_eq!(one.request(id, "wait").timeout(second).await, Err(CallError::Timeout));
    assert_eq!(one.ping(id).timeout(second).await, Ok(()));
    assert_eq!(one.request_addr(one.local_addr(), "who").await.map(|(from, _)| from), Ok(id));
    cluster.stop::<D>().await;
}

pub(crate) async fn members_agree_on_key_owners<D: Driver>() {
    let mut cluster = Cluster::new();
    let handler = |context: Context, key: Bytes| async move {
        Ok(context.client()?.snapshot().owns(key).to_string())
    };
    for _ in 0..4 {
        cluster
            .add::<D>(|builder| {
                builder.handlers(Handlers::new().on_request(handler).concurrency(8192))
            })
            .await;
    }
    cluster.converge::<D>().await;
    let mut owners = BTreeMap::new();
    for key in 0..50u8 {
        let owners_at = |member: &Client| {
            Vec::from_iter(member.snapshot().owners([key], 2).iter().map(|owner| owner.id))
        };
        let first = owners_at(&cluster.members[0]);
        assert_eq!(first.len(), 2);
        for member in &cluster.members {
            assert_eq!(owners_at(member), first, "{key}");
        }
        let owns = cluster.members[0].request(first[0], vec![key]).await;
        assert_eq!(owns, Ok("true".into()));
        owners.insert(key, (first[0], first[1]));
    }
    assert_eq!(
        owners.values().map(|(owner, _)| owner).collect::<BTreeSet<_>>().len(),
        4,
        "every member should own some keys"
    );
    // When a member leaves, only its keys move, each to the next owner.
    let leaver = cluster.members.pop().expect("cluster has four members");
    let id = leaver.id();
    leaver.leave().await.expect("member was running");
    cluster.converge::<D>().await;
    for (key, (owner, next)) in owners {
        let now = cluster.members[0].snapshot().owner([key]).expect("three members are live").id;
        assert_eq!(now, if owner == id { next } else { owner });
    }
    cluster.stop::<D>().await;
}

pub(crate) async fn request_each_returns_per_member_results<D: Driver>() {
    let mut cluster = Cluster::new();
    for n in 0..3 {
        let handler = move |_, _| async move {
            if n == 1 { Err(Failure::new(7, "not today")) } else { Ok("yes") }
        };
        cluster
            .add::<D>(|builder| {
                builder
                    .tag("number", n.to_string())
                    .handlers(Handlers::new().on_request(handler).concurrency(8192))
            })
            .await;
    }
    cluster.converge::<D>().await;
    let ids: Vec<_> = cluster.members.iter().map(Client::id).collect();
    let responses = cluster.members[0].request_each(ids.iter().copied(), "today?");
    let responses: BTreeMap<_, _> = D::within("responses", responses.collect()).await;
    assert_eq!(responses[&ids[0]], Ok("yes".into()), "local member should respond too");
    assert_eq!(responses[&ids[1]], Err(CallError::Remote(Failure::new(7, "not today"))));
    assert_eq!(responses[&ids[2]], Ok("yes".into()));
    cluster.stop::<D>().await;
}

pub(crate) async fn history_records_epoch_of_each_event<D: Driver>() {
    let cluster = Cluster::joined::<D>(2).await;
    let [one, two] = [0, 1].map(|n| cluster.members[n].clone());
    let epoch = |member: Option<Member>| member.expect("member is known").epoch;
    let before = epoch(one.snapshot().member(two.id()).cloned());
    two.set_tags([("role", "db")]).await.expect("tags are valid");
    let id = two.id();
    let has_changed = one
        .diagnostics()
        .wait_for(move |view| view.member(&id).is_some_and(|row| row.epoch > before));
    D::within("a new note", has_changed).await.expect("member is running");
    let explained =
        one.diagnostics().explain(id).await.expect("member is running").expect("member is known");
    let up = explained
        .history
        .iter()
        .find(|past| matches!(past.event, Event::Up { .. }))
        .expect("history has an Up event");
    assert_eq!(epoch(up.event.member().cloned()), before);
    cluster.stop::<D>().await;
}

pub(crate) async fn events_before_first_subscription_are_not_lost<D: Driver>() {
    let cluster = Cluster::joined::<D>(2).await;
    let mut events = cluster.members[0].events();
    let kinds: Vec<_> = std::iter::from_fn(|| events.try_next()).collect();
    assert!(kinds.iter().any(|event| matches!(event, Event::Joined { .. })), "{kinds:?}");
    let up =
        kinds.iter().find(|event| matches!(event, Event::Up { .. })).expect("peer is reported up");
    assert_eq!(
        up.member().map(|member| &member.addrs[..]),
        Some(&[cluster.members[1].local_addr()][..])
    );
    assert_eq!(
        cluster.members[0].events().try_next(),
        None,
        "later subscriptions get no past events"
    );
    let json = serde_json::to_value(up).expect("event serialises");
    assert_eq!(
        (&json["event"], &json["member"]["state"]),
        (&"up".into(), &"live".into()),
        "{json}"
    );
    assert_eq!(serde_json::from_value::<Event>(json).expect("event deserialises"), *up);
    cluster.stop::<D>().await;
}
