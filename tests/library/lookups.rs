//! A lookup finds every passing instance, or says that it may not have.

use ifrit_driver::{
    Client,
    discovery::{Catalog, Completeness, Health, LookupError, ServiceDefinition},
    identity::Grant,
};
use ifrit_sim::app::{CaSetup, Simulation};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn start(net: &mut Simulation, grant: &Grant) -> Client {
    let program =
        |builder: ifrit_driver::Builder<_>| async { builder.start().await.map(|me| (me, ())) };
    let member = net.start_with(1, grant, program).remove(0).0;
    net.run(member.joined()).unwrap();
    member
}

fn role(name: &str) -> Grant {
    Grant::default().with_role(name)
}

fn offer(net: &mut Simulation, member: &Client, port: u16, tag: &str) {
    let service = ServiceDefinition::new("db", port).with_tag(tag);
    net.run(member.services().register(&service, Health::Passing)).unwrap();
    net.run_for(SECOND * 2);
}

fn catalog(net: &mut Simulation, member: &Client) -> Catalog {
    net.run(member.services().watch().next()).unwrap()
}

#[test]
fn tag_selects_among_the_instances_of_one_member() {
    let mut net = Simulation::new(1);
    let [provider, _other, reader] = [(); 3].map(|()| start(&mut net, &role("db")));
    offer(&mut net, &provider, 5432, "primary");
    offer(&mut net, &provider, 5433, "replica");

    let assert_found = |catalog: Catalog| {
        let ports = |tag: &str| {
            let found = catalog.select("db", |it| tag.is_empty() || it.tags.contains(tag));
            Vec::from_iter(found.filter(|it| it.is_passing()).map(|it| it.addr().port()))
        };
        assert_eq!(["primary", "replica", ""].map(ports), [[5432], [5433], [5433]]);
        assert_eq!(catalog.tags("db"), ["primary", "replica"].into());
    };
    let mut watch = reader.services().watch();
    assert_found(net.run(watch.next()).unwrap());
    assert_eq!(net.run(reader.services().lookup("db")).unwrap().len(), 1);

    // The instances of a draining member, and stale ones, are found in the same way.
    net.run(provider.set_draining(true)).unwrap();
    assert_found(net.run(watch.next()).unwrap());
    net.run(provider.set_draining(false)).unwrap();
    net.run(watch.next());

    net.cut(&[2]);
    net.run_for(SECOND * 20);
    let cut_off = net.run(watch.next()).unwrap();
    assert_eq!(cut_off.completeness(), Completeness::CutOff);
    assert_found(cut_off);
}

#[test]
fn r31_lookup_waits_only_for_members_that_may_offer_the_service() {
    for (grant, blocks) in
        [(Grant::default(), [false; 2]), (role("web"), [false, true]), (role("*"), [true; 2])]
    {
        let mut net = Simulation::new(1);
        let provider = start(&mut net, &role("db"));
        let slow = start(&mut net, &grant);
        offer(&mut net, &provider, 5432, "any");

        net.set_member_bandwidth(1, Some(2_000));
        let bytes = Vec::from_iter((0..15_000_u32).map(|n| (n.wrapping_mul(n) >> 3) as u8));
        net.run(slow.values().set("large", bytes)).unwrap();
        let reader = start(&mut net, &Grant::default());
        let mut watch = reader.services().watch();
        net.run_for(SECOND);
        assert!(!net.run(reader.diagnostics().query(|it| it.view().has_all_values())).unwrap());

        let waiting = net.run(watch.next()).unwrap();
        for (name, is_blocked) in ["db", "web"].into_iter().zip(blocks) {
            assert_eq!(waiting.completeness_of(name) == Completeness::Incomplete, is_blocked);
            let found = net.run(reader.services().lookup(name)).map(|found| found.len());
            let expected = if is_blocked {
                Err(LookupError::Incomplete)
            } else {
                Ok(usize::from(name == "db"))
            };
            assert_eq!(found, expected, "{name}, {grant:?}");
        }
        assert_eq!(waiting.completeness() == Completeness::Incomplete, blocks[1]);

        net.set_member_bandwidth(1, None);
        net.run_for(SECOND * 10);
        let latest = if blocks[1] { net.run(watch.next()).unwrap() } else { waiting };
        assert_eq!(latest.completeness(), Completeness::Complete);
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r20_catalog_is_incomplete_while_a_wrong_clock_hides_a_certificate() {
    let lifetime = Some(Duration::from_hours(2));
    let mut net = Simulation::with_ca(1, CaSetup { lifetime, ..CaSetup::default() });
    let provider = start(&mut net, &role("db"));
    offer(&mut net, &provider, 5432, "any");

    // Only the provider's certificate ends within the next 90 minutes.
    net.run_for(Duration::from_mins(50));
    _ = [(); 4].map(|()| start(&mut net, &role("db")));
    net.crash(4);
    net.skew(4, 90 * 60_000);
    let reader = net.restart(4);
    net.run_for(SECOND * 30);
    assert!(reader.snapshot().is_ready());
    assert_eq!(catalog(&mut net, &reader).completeness(), Completeness::Incomplete);

    net.skew(4, 0);
    net.run_for(SECOND * 30);
    assert_eq!(net.run(reader.services().lookup("db")).map(|found| found.len()), Ok(1));
}
