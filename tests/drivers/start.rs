//! Starts many members concurrently on an otherwise idle machine.

use crate::{
    cluster::Cluster,
    driver::{Driver, OnTokio},
};
use futures_util::future::join_all;
use ifrit_core::params::ClusterSpec;
use ifrit_driver::Event;

const MEMBERS: usize = 64;

#[test]
#[ignore = "slow; run by .ci/run"]
fn concurrent_start_converges_without_false_positives() {
    OnTokio::run(async {
        let mut cluster = Cluster::with_spec(&ClusterSpec::default());
        let first = cluster.add::<OnTokio>(|builder| builder).await;
        let others = (1..MEMBERS).map(|_| {
            let builder =
                OnTokio::builder().identity(cluster.identity()).seed_addr(first.local_addr());
            async move {
                let member = builder.start().await.expect("member starts");
                (member.events(), member)
            }
        });
        let mut events = vec![first.events()];
        for (subscription, member) in join_all(others).await {
            events.push(subscription);
            cluster.members.push(member);
        }
        cluster.converge::<OnTokio>().await;
        // Any Down event is a false positive, even if the member later recovers.
        let received =
            events.iter_mut().flat_map(|events| std::iter::from_fn(|| events.try_next()));
        let wrong = |event: &Event| matches!(event, Event::Down { .. } | Event::Lagged { .. });
        assert_eq!(received.filter(wrong).count(), 0);
        cluster.stop::<OnTokio>().await;
    });
}
