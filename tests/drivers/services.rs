//! Service discovery through the library.

use crate::{cluster::local_spec, driver::Driver};
use ifrit_ca as ca;
use ifrit_driver::{
    Client,
    discovery::{
        Catalog, Completeness, Health, LookupError, RegistrationError, ServiceDefinition,
        ServiceWatch,
    },
    error::ClientError,
    identity::Grant,
};
use std::time::Duration;

async fn until<D: Driver>(watch: &mut ServiceWatch, holds: impl Fn(&Catalog) -> bool) -> Catalog {
    loop {
        let catalog = D::within("catalog", watch.next()).await.expect("member is running");
        if catalog.completeness() == Completeness::Complete && holds(&catalog) {
            return catalog;
        }
    }
}

pub(crate) async fn services_are_registered_looked_up_and_watched<D: Driver>() {
    let dir = tempfile::tempdir().expect("temp dir is created");
    let ca = ca::builder(dir.path().join("ca")).cluster(local_spec());
    let ca = ca.start().await.expect("CA is created");
    let start = async |name: &str, grant| -> Client {
        let invite = ca.invite_with(1, Duration::from_secs(600), grant).await;
        let builder = D::builder().data_dir(dir.path().join(name));
        builder.invite(invite.expect("grant is valid")).start().await.expect("enrolment succeeds")
    };
    let server = start("server", Grant::default().with_role("*")).await;
    let web = ServiceDefinition::new("web", 80).with_tag("v2");
    server.services().register(&web, Health::Passing).await.expect("role permits it");
    let reader = start("reader", Grant::default()).await;
    let refused = reader.services().register(&web, Health::Passing).await;
    assert_eq!(
        refused,
        Err(ClientError::Registration(RegistrationError::MissingRole("web".into())))
    );

    let mut watch = reader.services().watch();
    let first = until::<D>(&mut watch, |_| true).await;
    let found = reader.services().lookup("web").await.expect("view is complete");
    assert!(first.passing("web").eq(&found) && found[0].member == server.id());
    assert_eq!((found[0].addr().port(), &found[0].tags), (80, &web.tags));
    for health in [Health::Critical, Health::Maintenance, Health::Passing] {
        server.services().register(&web, health).await.expect("role permits it");
        until::<D>(&mut watch, |catalog| catalog.all().map(|web| web.health).eq([health])).await;
    }
    server.services().deregister("web", 80).await.expect("member is running");
    until::<D>(&mut watch, |catalog| catalog.names().count() == 0).await;

    for n in 0..=ifrit_driver::service::SERVICES_MAX {
        let service = ServiceDefinition::new(format!("s{n}"), 80);
        let result = server.services().register(&service, Health::Passing).await;
        assert_eq!(result.is_ok(), n < ifrit_driver::service::SERVICES_MAX, "{result:?}");
    }
    until::<D>(&mut watch, |catalog| catalog.names().count() > 0).await;
    server.leave().await.expect("member was running");
    until::<D>(&mut watch, |catalog| catalog.names().count() == 0).await;
    reader.stop().await.expect("member was running");
    while D::within("end of the watch", watch.next()).await.is_some() {}
    assert!(matches!(reader.services().lookup("web").await, Err(LookupError::Stopped(_))));
}
