//! The `false-accusation` step: a member accuses a healthy member that it monitors.

use super::{cluster::DemoCluster, peer::Peer};
use crate::output::hex;
use anyhow::{Context, bail, ensure};
use ifrit::{Event, Events};
use ifrit_core::{
    records::{Accusation, AccusationFields},
    view::State,
};
use ifrit_driver::store::load_identity;
use ifrit_node::pki::Identity;
use std::time::Duration;
use tokio::time::timeout;

/// Time after which an accusation that has not reached its victim is replaced. The victim ignores
/// an accusation if it has signed a new note in the meantime.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn run(cluster: &mut DemoCluster) -> anyhow::Result<Vec<String>> {
    let mut subscriptions: Vec<_> = cluster.running().map(subscribe).collect();

    let [victim] = cluster.pick();
    let Lie { attacker, accusation, .. } = loop {
        let lie = Lie::forge(&victim, cluster).await?;
        if lie.deliver(cluster).await? {
            break lie;
        }
    };

    let id = victim.id();
    let epoch = accusation.epoch;
    cluster
        .wait_until(move |view| {
            view.member(&id).is_some_and(|seen| seen.state == State::Live && seen.epoch > epoch)
        })
        .await?;

    for (observer, events) in cluster.running().zip(&mut subscriptions) {
        while let Some(event) = events.try_next() {
            let is_removal = matches!(event, Event::Down { member, .. } if member.id == id);
            ensure!(!is_removal, "{observer} reported {victim} down");
        }
    }

    Ok(vec![
        format!("{attacker} lied that {victim} had crashed"),
        format!("{victim} proved to be alive, and stayed in every view"),
    ])
}

/// A valid accusation against a healthy member.
struct Lie {
    attacker: Peer,
    victim: Peer,
    accusation: Accusation,
}

impl Lie {
    /// Signs an accusation against `victim` with the key of one of its monitors.
    async fn forge(victim: &Peer, cluster: &DemoCluster) -> anyhow::Result<Self> {
        let report =
            victim.client.diagnostics().explain(victim.id()).await?.and_then(|report| report.now);
        let report = report.with_context(|| format!("{victim} is not in its own view"))?;

        // A crashed member remains a monitor for a while after it was reported down.
        let mut running_monitors = report.monitors.iter().filter_map(|(ring, monitor)| {
            Some((*ring, cluster.running().find(|member| member.id() == *monitor)?))
        });
        let (ring, attacker) =
            running_monitors.next().with_context(|| format!("nobody monitors {victim}"))?;

        let Identity { root, mut signer, .. } = load_identity(&attacker.dir)?;
        let epoch = report.suspicion.member.epoch;
        let fields = AccusationFields { accused: victim.id(), epoch, ring, accuser: attacker.id() };
        let accusation = fields.sign(&root.params, &mut signer);
        Ok(Self { attacker: attacker.clone(), victim: victim.clone(), accusation })
    }

    /// Sends the accusation over all of the attacker's links. Returns `true` once the victim has
    /// received it, or `false` after [`DELIVERY_TIMEOUT`].
    async fn deliver(&self, cluster: &DemoCluster) -> anyhow::Result<bool> {
        let mut events = subscribe(&self.victim);
        for member in cluster.running() {
            self.attacker.client.send_raw(member.id(), self.accusation.frame()).await?;
        }

        let expected = hex(self.accusation.signed().bytes());
        let received = async {
            while let Some(event) = events.next().await {
                if matches!(event, Event::Notice(ifrit::Notice::AccusedMyself { evidence }) if evidence.signed == expected)
                {
                    return Ok(true);
                }
            }
            bail!("{} has stopped", self.victim)
        };
        timeout(DELIVERY_TIMEOUT, received).await.unwrap_or(Ok(false))
    }
}

/// Subscribes to a member's future events.
fn subscribe(member: &Peer) -> Events {
    let mut events = member.client.events();
    // The first subscription replays all events since startup.
    while events.try_next().is_some() {}
    events
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn joined_cluster(dir: &tempfile::TempDir) -> anyhow::Result<DemoCluster> {
        let mut cluster = DemoCluster::new(dir.path(), 4, Some(1));
        cluster.start_ca().await?;
        cluster.start_all().await?;
        cluster.wait_until_all_are_live().await?;
        Ok(cluster)
    }

    #[tokio::test]
    async fn crashed_monitor_is_never_the_attacker() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let mut cluster = joined_cluster(&dir).await?;
        let [victim] = cluster.pick();
        let crashed = Lie::forge(&victim, &cluster).await?.attacker.id();

        cluster.crash(crashed).await?;
        assert_ne!(Lie::forge(&victim, &cluster).await?.attacker.id(), crashed);

        cluster.tear_down().await;
        Ok(())
    }

    #[tokio::test]
    async fn stale_accusation_is_not_awaited_forever() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let mut cluster = joined_cluster(&dir).await?;
        let [victim] = cluster.pick();
        let lie = Lie::forge(&victim, &cluster).await?;

        // R4: a member still reacts to an accusation against its previous note.
        for value in ["first", "second"] {
            let epoch = victim.client.diagnostics().query(|node| node.view().epoch()).await?;
            victim.client.set_tag("note", value).await?;
            victim.client.diagnostics().wait_for(move |view| view.epoch() > epoch).await?;
        }
        assert!(!lie.deliver(&cluster).await?);

        cluster.tear_down().await;
        Ok(())
    }
}
