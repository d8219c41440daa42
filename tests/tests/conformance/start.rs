//! Many members start at once on one machine that does nothing else.

use crate::{
    cluster::Cluster,
    driver::{Driver, OnTokio},
};
use futures_util::future::join_all;
use ifrit_core::params::Wish;
use ifrit_node::client::Event;

const MEMBERS: usize = 64;

#[test]
#[ignore = "long: .ci/run runs it"]
fn members_that_start_together_see_all_others_and_report_nobody_down() {
    OnTokio::run(async {
        let mut cluster = Cluster::of(&Wish::default());
        let first = cluster.add::<OnTokio>(|builder| builder).await;
        let others = (1..MEMBERS).map(|_| {
            let builder = OnTokio::builder().identity(cluster.identity()).seed_addr(first.local_addr());
            async move {
                let member = builder.start().await.expect("started");
                (member.events(), member)
            }
        });
        let mut events = vec![first.events()];
        for (told, member) in join_all(others).await {
            events.push(told);
            cluster.members.push(member);
        }
        cluster.complete::<OnTokio>().await;
        // It is a mistake to report a member as down, even if it returns.
        let told = events.iter_mut().flat_map(|events| std::iter::from_fn(|| events.try_next()));
        let wrong = |event: &Event| matches!(event, Event::Down { .. } | Event::Lagged { .. });
        assert_eq!(told.filter(wrong).count(), 0);
        cluster.stop::<OnTokio>().await;
    });
}
