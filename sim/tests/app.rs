//! Application code in virtual time: what a network does to it, and that a seed repeats everything.

use ifrit_node::{
    client::{Broadcast, Builder, Client, Event, StartError, State},
    driver::Runtime,
};
use ifrit_sim::app::Network;
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

/// Long enough to find a crashed member down.
const LATER: Duration = Duration::from_secs(20);

async fn echo<R: Runtime>(builder: Builder<R>) -> Result<Client, StartError> {
    let member = builder
        .on_request(|_, body| async {
            tokio::time::sleep(Duration::from_millis(30)).await;
            Ok(body)
        })
        .on_stream(|_, mut stream| async move {
            while let Ok(Some(message)) = stream.recv().await {
                stream.send(message).await.expect("it still reads");
            }
        })
        .start()
        .await?;
    member.joined().await.expect("it runs");
    Ok(member)
}

/// How one member sees another.
fn state(net: &mut Network, at: &Client, of: &Client) -> Option<State> {
    net.run(at.member(of.id())).expect("it runs").map(|member| member.state)
}

#[test]
fn members_answer_stream_and_broadcast_under_loss() {
    let mut net = Network::new(1);
    net.set_loss(0.05);
    let members = net.start(4, echo);
    net.run(async {
        for to in &members[1..] {
            assert_eq!(members[0].request(to.id(), "hello").await, Ok("hello".into()));
        }
        let mut stream = members[1].open_stream(members[2].id()).await.expect("a link");
        for message in ["one", "two"] {
            stream.send(message).await.expect("it reads");
            assert_eq!(stream.recv().await, Ok(Some(message.into())));
        }
        let mut heard: Vec<_> = members[1..].iter().map(Client::broadcasts).collect();
        members[0].broadcast("all").await.expect("short");
        for heard in &mut heard {
            let Some(Broadcast::Message { body, .. }) = heard.next().await else { panic!("it is heard") };
            assert_eq!(body, "all");
        }
    });
}

#[test]
fn a_crash_ends_all_tasks_of_a_member_and_a_restart_brings_it_back() {
    let ticks = Arc::new(AtomicUsize::new(0));
    let mut net = Network::new(2);
    let mut members = net.start(4, echo);
    let counter = ticks.clone();
    members.extend(net.start(1, move |builder| {
        let ticks = counter.clone();
        async move {
            // Not spawned through the member's runtime: a service calls tokio itself.
            tokio::spawn(async move {
                loop {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    ticks.fetch_add(1, Relaxed);
                }
            });
            echo(builder).await
        }
    }));
    net.run_for(Duration::from_secs(10));
    let before = ticks.load(Relaxed);
    assert!((10..12).contains(&before), "{before}");
    let mut events = members[0].events();
    net.crash(4);
    net.run_for(LATER);
    assert_eq!(ticks.load(Relaxed), before, "its tasks are gone");
    assert_eq!(state(&mut net, &members[0], &members[4]), Some(State::Down));
    let told = std::iter::from_fn(|| events.try_next());
    let is_down = |event: &Event| matches!(event, Event::Down { .. });
    assert_eq!(told.filter(is_down).count(), 1);
    assert!(net.run(members[4].members()).is_err(), "the old client has stopped");
    let back = net.restart(4);
    assert_eq!(back.id(), members[4].id());
    assert_eq!(net.run(members[0].request(back.id(), "again")), Ok("again".into()));
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_cut_separates_and_heals() {
    let mut net = Network::new(3);
    let members = net.start(5, echo);
    net.cut(&[0, 1]);
    net.run_for(LATER);
    assert!(state(&mut net, &members[0], &members[1]).is_some_and(State::is_live));
    assert_eq!(state(&mut net, &members[0], &members[2]), Some(State::Down));
    assert_eq!(state(&mut net, &members[2], &members[0]), Some(State::Down));
    net.heal();
    net.run_for(LATER * 3);
    for at in &members {
        for of in &members {
            assert!(state(&mut net, at, of).is_some_and(State::is_live));
        }
    }
}

#[test]
fn a_muted_member_hears_the_others_and_answers_only_some() {
    let mut net = Network::new(3);
    let members = net.start(4, echo);
    net.mute(3, &[0]);
    net.run_for(Duration::from_secs(5));
    let mut ask = |from: usize| {
        let ask = members[from].request_with(members[3].id(), "hello", Duration::from_secs(2));
        net.run(ask).is_ok()
    };
    assert!(!ask(0) && ask(1));
    net.heal();
    net.run_for(LATER);
    assert_eq!(net.run(members[0].request(members[3].id(), "hello")), Ok("hello".into()));
}

#[test]
fn a_paused_member_goes_on_and_its_clock_did_not_stop() {
    let mut net = Network::new(4);
    let members = net.start(4, echo);
    let begin = members[3].now().mono;
    net.pause(3, Duration::from_secs(5));
    net.run_for(Duration::from_secs(4));
    let early = net.run(async {
        tokio::time::timeout(Duration::from_millis(500), members[0].request(members[3].id(), "hello")).await
    });
    assert!(!matches!(early, Ok(Ok(_))), "nothing runs there");
    net.run_for(LATER);
    assert_eq!(net.run(members[0].request(members[3].id(), "hello")), Ok("hello".into()));
    assert!(members[3].now().mono.since(begin) > LATER);
}

#[test]
fn nobody_correct_goes_down_because_a_member_lies() {
    let mut net = Network::new(5);
    let members = net.start(6, echo);
    let mut events: Vec<_> = members[1..].iter().map(Client::events).collect();
    net.lie(0, "false-accuser");
    net.run_for(LATER);
    let told: Vec<_> =
        events.iter_mut().flat_map(|events| std::iter::from_fn(|| events.try_next())).collect();
    let accused = |event: &Event| matches!(event, Event::Rebutted { .. });
    assert!(told.iter().any(accused), "it does accuse");
    for of in &members {
        assert!(state(&mut net, &members[1], of).is_some_and(State::is_live));
    }
}

#[test]
fn a_seed_repeats_every_packet_and_another_does_not() {
    let digest = |seed| {
        let mut net = Network::new(seed);
        net.set_loss(0.1);
        let members = net.start(4, echo);
        net.run(async {
            members[0].request(members[1].id(), "hello").await.expect("an answer");
            members[2].broadcast("all").await.expect("short");
        });
        net.crash(1);
        net.run_for(Duration::from_secs(5));
        net.digest()
    };
    assert_eq!(digest(5), digest(5));
    assert_ne!(digest(5), digest(6));
}
