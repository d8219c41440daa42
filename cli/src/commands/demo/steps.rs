//! The steps of the demo.

use super::{crash, lie, network::Network, peer};
use anyhow::{Context, ensure};
use ifrit_core::view::{State, View};
use ifrit_tokio::Event;
use std::time::Instant;

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Ca,
    Join,
    Message,
    Crash,
    FalseAccusation,
    Restart,
    Leave,
}

impl Step {
    pub(super) const ALL: [Self; 7] = [
        Self::Ca,
        Self::Join,
        Self::Message,
        Self::Crash,
        Self::FalseAccusation,
        Self::Restart,
        Self::Leave,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Ca => "ca",
            Self::Join => "join",
            Self::Message => "message",
            Self::Crash => "crash",
            Self::FalseAccusation => "false-accusation",
            Self::Restart => "restart",
            Self::Leave => "leave",
        }
    }

    pub(super) fn description(self) -> &'static str {
        match self {
            Self::Ca => "creating a network and starting its CA",
            Self::Join => "waiting until all members see each other",
            Self::Message => "a member sends a request to another",
            Self::Crash => "a member crashes; waiting for its peers to detect it",
            Self::FalseAccusation => "a member falsely accuses a peer; waiting for the rebuttal",
            Self::Restart => "the crashed member restarts; waiting for it to rejoin",
            Self::Leave => "a member leaves",
        }
    }

    /// Runs the step and returns its output lines, summary first.
    pub(super) async fn run(self, network: &mut Network) -> anyhow::Result<Vec<String>> {
        match self {
            Self::Ca => network.start_ca().await,
            Self::Join => join(network).await,
            Self::Message => message(network).await,
            Self::Crash => crash::run(network).await,
            Self::FalseAccusation => lie::run(network).await,
            Self::Restart => restart(network).await,
            Self::Leave => leave(network).await,
        }
    }
}

async fn join(network: &mut Network) -> anyhow::Result<Vec<String>> {
    let started = Instant::now();
    network.start_all().await?;
    let enrolled = started.elapsed();
    let members = network.running_count();
    network.wait_until(move |view| view.joined() && view.live() == members).await?;
    Ok(vec![format!(
        "{members} members enrolled in {} ms, and all views converged after {} ms",
        enrolled.as_millis(),
        started.elapsed().as_millis()
    )])
}

async fn message(network: &mut Network) -> anyhow::Result<Vec<String>> {
    let [from, to] = network.pick_two();
    let (from, to) = (network.client(from)?, network.client(to)?);
    let started = Instant::now();
    let reply = from.request(to.id(), "hello").await.context("no reply")?;
    let elapsed = started.elapsed();
    ensure!(
        reply == peer::expected_reply(from.id(), "hello"),
        "{} did not receive a request from {}",
        to.id(),
        from.id()
    );
    Ok(vec![format!(
        "{} sent a request to {} and got the reply in {:.1} ms; both sides are authenticated by certificate",
        from.id().short(),
        to.id().short(),
        elapsed.as_secs_f64() * 1e3
    )])
}

async fn restart(network: &mut Network) -> anyhow::Result<Vec<String>> {
    let started = Instant::now();
    let (before, id, old_epoch) = network.restart_crashed().await?;
    ensure!(id == before, "member {before} restarted with a different id: {id}");
    let members = network.running_count();
    let is_back = move |view: View<'_>| {
        let back = view
            .member(&id)
            .is_some_and(|seen| seen.state == State::Live && seen.epoch > old_epoch);
        back && view.live() == members
    };
    network.wait_until(is_back).await?;
    let client = network
        .peer(id)
        .and_then(|peer| peer.client())
        .context("the restarted member is not running")?;
    let epoch = client.member(id).await?.context("the member is missing from its own view")?.epoch;
    Ok(vec![format!(
        "{} rejoined with the same id and was live in all {members} views after {} ms; epoch {old_epoch} -> {epoch}",
        id.short(),
        started.elapsed().as_millis()
    )])
}

async fn leave(network: &mut Network) -> anyhow::Result<Vec<String>> {
    let index = network.pick_one();
    let id = network.client(index)?.id();
    let watches = network.subscribe(id);
    let started = Instant::now();
    network.leave(index).await?;
    network
        .wait_until(move |view| view.member(&id).is_none_or(|seen| seen.state == State::Left))
        .await?;
    let elapsed = started.elapsed();
    let accuses = |event: &Event| matches!(event, Event::Accused { member, .. } if member.id == id);
    let accused = watches.into_iter().any(|mut watch| watch.drain().iter().any(accuses));
    ensure!(!accused, "{id} was accused despite leaving gracefully");
    Ok(vec![format!(
        "{} left; all {} peers were notified within {} ms, and none accused it",
        id.short(),
        network.running_count(),
        elapsed.as_millis()
    )])
}
