//! The `false-accusation` step: a member accuses a healthy member that it monitors.

use super::{network::Network, peer::Peer};
use anyhow::{Context, bail, ensure};
use ifrit_client::store::load_identity;
use ifrit_core::{
    records::{Accusation, AccusationFields},
    view::State,
};
use ifrit_node::pki::Identity;
use ifrit_tokio::{Event, Events, Evidence};
use std::time::Duration;
use tokio::time::timeout;

/// Time after which an accusation that has not reached its victim is replaced. The victim ignores
/// an accusation if it has signed a new note in the meantime.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn run(network: &mut Network) -> anyhow::Result<Vec<String>> {
    let mut subscriptions: Vec<_> = network.running().map(subscribe).collect();

    let Lie { attacker, victim, accusation } = loop {
        let lie = Lie::forge(network).await?;
        if lie.deliver(network).await? {
            break lie;
        }
    };

    let id = victim.id();
    let epoch = accusation.epoch;
    network
        .wait_until(move |view| {
            view.member(&id).is_some_and(|seen| seen.state == State::Live && seen.epoch > epoch)
        })
        .await?;

    for (observer, events) in network.running().zip(&mut subscriptions) {
        while let Some(event) = events.try_next() {
            let is_removal = matches!(event, Event::Down { member, .. } if member.id == id);
            ensure!(!is_removal, "{observer} reported {victim} down");
        }
    }

    Ok(vec![
        format!("{attacker} lied that {victim} had crashed"),
        format!("{victim} proved it was alive, and nobody removed it"),
    ])
}

/// A valid accusation against a healthy member.
struct Lie {
    attacker: Peer,
    victim: Peer,
    accusation: Accusation,
}

impl Lie {
    /// Picks two running members of which one monitors the other, and signs an accusation with the
    /// monitor's key.
    ///
    /// The victim's list of monitors is no place to pick from: a crashed member stays on it for a
    /// while after it was reported down.
    async fn forge(network: &mut Network) -> anyhow::Result<Self> {
        loop {
            let [attacker, victim] = network.pick();
            let report = victim.client.explain(victim.id()).await?.and_then(|report| report.now);
            let report = report.with_context(|| format!("{victim} is not in its own view"))?;
            let monitor = report.monitors.into_iter().find(|(_, id)| *id == attacker.id());
            let Some((ring, accuser)) = monitor else { continue };

            let Identity { root, mut signer, .. } = load_identity(&attacker.dir)?;
            let epoch = report.suspicion.member.epoch;
            let fields = AccusationFields { accused: victim.id(), epoch, ring, accuser };
            let accusation = fields.sign(&root.params, &mut signer);
            return Ok(Self { attacker, victim, accusation });
        }
    }

    /// Sends the accusation over all of the attacker's links. Returns `true` once the victim has
    /// received it, or `false` after [`DELIVERY_TIMEOUT`].
    async fn deliver(&self, network: &Network) -> anyhow::Result<bool> {
        let mut events = subscribe(&self.victim);
        for member in network.running() {
            self.attacker.client.send_raw(member.id(), self.accusation.frame()).await?;
        }

        let expected = Event::AccusedMyself { evidence: Evidence::from(&self.accusation) };
        let received = async {
            while let Some(event) = events.next().await {
                if event == expected {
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

    async fn joined_network(dir: &tempfile::TempDir) -> anyhow::Result<Network> {
        let mut network = Network::new(dir.path(), 4, Some(1));
        network.start_ca().await?;
        network.start_all().await?;
        network.wait_until_all_are_live().await?;
        Ok(network)
    }

    #[tokio::test]
    async fn crashed_monitor_is_never_the_attacker() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let mut network = joined_network(&dir).await?;
        let [crashed] = network.pick();
        network.crash(crashed.id()).await?;

        // The crashed member is still the monitor on a third of the rings.
        for _ in 0..32 {
            assert_ne!(Lie::forge(&mut network).await?.attacker.id(), crashed.id());
        }

        network.tear_down().await;
        Ok(())
    }

    #[tokio::test]
    async fn stale_accusation_is_not_awaited_forever() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let mut network = joined_network(&dir).await?;
        let lie = Lie::forge(&mut network).await?;

        let epoch = lie.accusation.epoch;
        lie.victim.client.set_tag("note", "new").await?;
        lie.victim.client.wait_for(move |view| view.epoch() > epoch).await?;
        assert!(!lie.deliver(&network).await?);

        network.tear_down().await;
        Ok(())
    }
}
