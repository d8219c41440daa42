//! Calls whose cost may depend on the size of the cluster, and the simulator's own cost.

use crate::{Costs, Result, each};
use ifrit_ca::Grant;
use ifrit_driver::{
    Builder, Handlers,
    discovery::{Health, ServiceDefinition},
};
use ifrit_sim::{
    Setup, World,
    app::{ScenarioTest, Simulation},
};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const CALLS: usize = 100;

/// The calls follow each other, so that virtual time nearly stands still.
fn per_call<T>(net: &mut Simulation, call: impl AsyncFn() -> T) -> f64 {
    let calls = async || {
        for _ in 0..CALLS {
            call().await;
        }
    };
    each(1, |_| net.run(calls())) / CALLS as f64
}

pub(crate) fn calls(count: usize) -> Result<Costs> {
    let mut net = Simulation::new(1);
    let mut members = Vec::new();
    let start = each(1, |_| {
        members = net.start_with(count, &Grant::default().with_role("*"), |builder| async {
            // Each member offers three services of its own, and the first three also offer `db`.
            let number = builder.runtime().member();
            let names = (0..3)
                .map(|n| format!("app-{number}-{n}"))
                .chain((number < 3).then(|| "db".into()));
            let builder = names.fold(builder, |it, name| {
                it.offer(ServiceDefinition::new(name, 80), Health::Passing)
            });

            let handlers = Handlers::new().concurrency(64).on_request(|_, body| async { Ok(body) });
            builder
                .handlers(handlers.on_broadcast(|_, _| async {}))
                .start()
                .await
                .map(|me| (me, ()))
        });
        net.run_for(25 * SECOND);
    });

    let (me, peer, all) = (&members[0].0, members[1].0.id(), count as f64);
    let idle = each(10, |_| net.run_for(SECOND));
    let mut spread = |call: &dyn Fn(&mut Simulation, usize)| {
        let with_idling = each(10, |n| {
            call(&mut net, n);
            net.run_for(SECOND / 5);
        });
        (with_idling - idle / 5.0) / all
    };
    let broadcast = spread(&|net, _| _ = net.run(me.broadcast(vec![7; 100])).unwrap());
    let value = spread(&|net, n| _ = net.run(me.values().set("key", vec![n as u8; 50])).unwrap());
    let tag =
        spread(&|net, n| net.run(members[n % count].0.set_tag("zone", n.to_string())).unwrap());

    let (net, diagnostics) = (&mut net, me.diagnostics());
    Ok(vec![
        ("start, per member", start / all),
        ("an idle second, per member", idle / all),
        ("broadcast, per receiver", broadcast),
        ("value, per receiver", value),
        ("tag, per receiver", tag),
        (
            "`lookup` of 3 instances",
            per_call(net, async || assert_eq!(me.services().lookup("db").await.unwrap().len(), 3)),
        ),
        ("`find` of one value", per_call(net, async || me.values().find("key").await.unwrap())),
        ("values of one member", per_call(net, async || me.values().of(peer).await.unwrap())),
        (
            "`Node::owner`",
            per_call(net, async || diagnostics.query(|node| node.owner("key")).await.unwrap()),
        ),
        ("`explain`", per_call(net, async || diagnostics.explain(peer).await.unwrap())),
        ("`problems`", per_call(net, async || diagnostics.problems().await.unwrap())),
        ("metrics", per_call(net, async || diagnostics.sample().await.unwrap())),
    ])
}

pub(crate) fn scenarios(count: usize) -> Result<Costs> {
    let idle = |setup| {
        let mut world = World::converged(setup);
        world.run_for(20 * SECOND);
        each(60, |_| world.run_for(SECOND)) / count as f64
    };

    let file = tempfile::NamedTempFile::new()?;
    let crash = "[[at]]\nt = '5s'\ndo = { crash = { count = 1 } }";
    std::fs::write(
        &file,
        format!("format = 1\nname = 'a'\nmembers = {count}\nuntil = '30s'\n{crash}"),
    )?;
    let test = ScenarioTest::read(&file, Builder::start)?;
    let mut run = None;
    let crash = each(1, |_| run = test.run(1).ok().filter(|run| run.passed()));
    let run = run.ok_or("the scenario has failed")?;

    Ok(vec![
        ("an idle second of the core, per member", idle(Setup::new(count, 1))),
        ("an idle second of `Node`, per member", idle(Setup::new(count, 1).quic())),
        ("`ScenarioTest` with a crash, per member", crash / count as f64),
        ("its page, per member", each(1, |_| run.write_page(&file).unwrap()) / count as f64),
    ])
}
