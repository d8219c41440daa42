//! The `false-accusation` step: a member accuses its live successor.

use super::network::Network;
use anyhow::{Context, ensure};
use ifrit_client::store::load_identity;
use ifrit_core::{
    records::{Accusation, AccusationFields},
    view::State,
};
use ifrit_node::pki::Identity;
use ifrit_tokio::{Client, Event, Events, Evidence};
use std::time::Instant;

pub(super) async fn run(network: &mut Network) -> anyhow::Result<Vec<String>> {
    let victim = network.pick_one();
    let victim = network.client(victim)?.clone();
    let (accusation, attacker) = forge(network, &victim).await?;
    let mut victim_events = victim.events();
    let mut subscriptions = network.subscribe(victim.id());

    let started = Instant::now();
    let (id, epoch) = (victim.id(), accusation.epoch);
    spread(&attacker, &accusation, network).await?;
    wait_for_accusation(&mut victim_events, &accusation).await?;
    network
        .wait_until(move |view| {
            view.member(&id).is_some_and(|seen| seen.state == State::Live && seen.epoch > epoch)
        })
        .await?;
    let elapsed = started.elapsed();

    let removed = subscriptions.iter_mut().flat_map(|watch| watch.drain());
    let removed: Vec<_> = removed
        .filter(|event| matches!(event, Event::Down { .. }))
        .map(|event| event.to_string())
        .collect();
    ensure!(removed.is_empty(), "the false accusation caused removals: {removed:?}");
    let now = victim.member(id).await?.context("the victim is missing from its own view")?.epoch;
    Ok(vec![
        format!(
            "{} falsely accused {} on ring {}; all {} members accepted the rebuttal within {} ms",
            accusation.accuser.short(),
            id.short(),
            accusation.ring,
            network.running_count(),
            elapsed.as_millis()
        ),
        format!("epoch {epoch} -> {now}; no member was removed"),
    ])
}

/// Signs an accusation against `victim` with the key of one of its ring predecessors. Returns the
/// accusation and the accuser's client.
async fn forge(network: &mut Network, victim: &Client) -> anyhow::Result<(Accusation, Client)> {
    let explanation = victim.explain(victim.id()).await?.and_then(|explanation| explanation.now);
    let explanation = explanation.context("the victim is missing from its own view")?;
    ensure!(!explanation.monitors.is_empty(), "{} has no monitors", victim.id());
    let (ring, accuser) = explanation.monitors[network.choose(explanation.monitors.len())];
    let peer =
        network.peer(accuser).with_context(|| format!("monitor {accuser} is not running"))?;
    let attacker = peer.client().context("the accuser is not running")?.clone();
    let Identity { root, mut signer, .. } = load_identity(peer.dir())?;
    let fields = AccusationFields {
        accused: victim.id(),
        epoch: explanation.suspicion.member.epoch,
        ring,
        accuser,
    };
    Ok((fields.sign(&root.params, &mut signer), attacker))
}

/// Sends the accusation over all of the attacker's links, including the link to the victim.
async fn spread(
    attacker: &Client,
    accusation: &Accusation,
    network: &Network,
) -> anyhow::Result<()> {
    let mut sent = 0;
    for id in network.ids() {
        sent +=
            usize::from(id != attacker.id() && attacker.send_raw(id, accusation.frame()).await?);
    }
    ensure!(sent > 0, "{} has no links", attacker.id());
    Ok(())
}

/// Waits until the victim has received the accusation.
async fn wait_for_accusation(events: &mut Events, accusation: &Accusation) -> anyhow::Result<()> {
    while let Some(event) = events.next().await {
        if matches!(event, Event::AccusedMyself { evidence } if evidence == Evidence::from(accusation))
        {
            return Ok(());
        }
    }
    anyhow::bail!("the victim stopped")
}
