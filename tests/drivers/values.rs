//! Values that members publish to the whole cluster.

use crate::{cluster::Cluster, driver::Driver};
use ifrit_core::VALUES_MAX;
use ifrit_driver::{
    error::{ClientError, StartError},
    values::{ValueChange, ValueWatch},
};
use std::{collections::BTreeMap, time::Duration};

/// Applies changes from `watch` to `table` until it equals `wanted`.
async fn wait_for_values<D: Driver>(
    watch: &mut ValueWatch,
    table: &mut BTreeMap<String, Vec<u8>>,
    wanted: &[(&str, &str)],
) {
    let wanted: BTreeMap<_, _> =
        wanted.iter().map(|(key, value)| ((*key).to_owned(), value.as_bytes().to_vec())).collect();
    while *table != wanted {
        match D::within("a change", watch.next()).await.expect("member is running") {
            ValueChange::Set(new) => drop(table.insert(new.key, new.value.to_vec())),
            ValueChange::Removed { key, .. } => drop(table.remove(&key)),
            change => panic!("unexpected change: {change:?}"),
        }
    }
}

pub(crate) async fn initial_values_are_published_at_start<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(2).await;
    let newcomer = cluster.add::<D>(|builder| builder.values(|own| own.set("port", "8080"))).await;
    let own = newcomer.values().of(newcomer.id()).await.expect("member is running");
    assert_eq!(own["port"], "8080", "value should be set before joining");
    let mut watch = cluster.members[0].values().watch("").await.expect("member is running");
    wait_for_values::<D>(&mut watch, &mut BTreeMap::new(), &[("port", "8080")]).await;
    cluster.enrol();
    let result =
        cluster.builder::<D>(3).values(|own| own.set("large", vec![0; VALUES_MAX])).start().await;
    assert!(
        matches!(&result, Err(StartError::Config(error)) if error.to_string().contains("initial values: the size")),
        "{result:?}"
    );
    drop(newcomer);
    cluster.stop::<D>().await;
}

pub(crate) async fn values_propagate_and_are_removed_when_owner_leaves<D: Driver>() {
    let mut cluster = Cluster::joined::<D>(3).await;
    let owner = cluster.members[0].clone();
    owner.values().set("web/port", "8080").await.expect("values are within the size limit");
    owner.values().set("db/port", "5432").await.expect("values are within the size limit");
    let (mut watch, mut table) = (
        cluster.members[1].values().watch("web/").await.expect("member is running"),
        BTreeMap::new(),
    );
    wait_for_values::<D>(&mut watch, &mut table, &[("web/port", "8080")]).await;
    let both = owner.values().update(|own| {
        own.set("web/port", "8081");
        own.set_with_ttl("web/job", "42", Duration::from_secs(1));
    });
    both.await.expect("values are within the size limit");
    wait_for_values::<D>(&mut watch, &mut table, &[("web/port", "8081"), ("web/job", "42")]).await;
    wait_for_values::<D>(&mut watch, &mut table, &[("web/port", "8081")]).await;
    let too_large = owner.values().set("large", vec![0; VALUES_MAX]).await;
    assert_eq!(
        too_large,
        Err(ClientError::TooLarge {
            what: "the size in bytes of all of this member's keys and values",
            limit: VALUES_MAX
        })
    );

    let newcomer = cluster.add::<D>(|builder| builder).await;
    cluster.converge::<D>().await;
    D::within("all values", newcomer.values().complete()).await.expect("member is running");
    let found = newcomer.values().find("").await.expect("member is running");
    let found: Vec<_> =
        found.iter().map(|found| (found.member, &found.key[..], &found.value[..])).collect();
    assert_eq!(found, [(owner.id(), "db/port", &b"5432"[..]), (owner.id(), "web/port", b"8081")]);

    let id = owner.id();
    drop(owner);
    cluster.members.remove(0).leave().await.expect("member was running");
    wait_for_values::<D>(&mut watch, &mut table, &[]).await;
    let last = newcomer.values().of(id).await.expect("member is running");
    assert_eq!(last.len(), 2, "last values should remain available");
    drop(newcomer);
    cluster.stop::<D>().await;
}
