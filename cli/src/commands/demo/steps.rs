//! The steps of the demo.

use super::{cluster::DemoCluster, lie, peer};
use anyhow::{Context, ensure};
use ifrit_core::view::State;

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
            Self::Ca => "creating a cluster and starting its CA",
            Self::Join => "waiting until all members see each other",
            Self::Message => "a member sends a request to another",
            Self::Crash => "a member crashes; waiting for its peers to detect it",
            Self::FalseAccusation => "a member claims that a healthy peer has crashed",
            Self::Restart => "the crashed member restarts; waiting for it to rejoin",
            Self::Leave => "a member leaves",
        }
    }

    /// Runs the step and returns its output lines, summary first.
    pub(super) async fn run(self, cluster: &mut DemoCluster) -> anyhow::Result<Vec<String>> {
        match self {
            Self::Ca => cluster.start_ca().await,
            Self::Join => join(cluster).await,
            Self::Message => message(cluster).await,
            Self::Crash => crash(cluster).await,
            Self::FalseAccusation => lie::run(cluster).await,
            Self::Restart => restart(cluster).await,
            Self::Leave => leave(cluster).await,
        }
    }
}

async fn join(cluster: &mut DemoCluster) -> anyhow::Result<Vec<String>> {
    cluster.start_all().await?;
    cluster.wait_until_all_are_live().await?;

    let members = cluster.running().count();
    let names: Vec<_> = cluster.running().take(3).map(|member| member.name.as_str()).collect();
    Ok(vec![
        format!("{} and {} more joined with an invite", names.join(", "), members - names.len()),
        format!("each of them sees all {members} members"),
    ])
}

async fn message(cluster: &mut DemoCluster) -> anyhow::Result<Vec<String>> {
    let [from, to] = cluster.pick();

    let response = from.client.request(to.id(), "hello").await;
    let response = response.with_context(|| format!("{to} did not respond to {from}"))?;
    ensure!(response == peer::response(from.id(), b"hello"), "{to} did not recognise {from}");

    Ok(vec![
        format!("{from} sent {to} a request and got a response"),
        "both proved their identity with a certificate".into(),
    ])
}

async fn crash(cluster: &mut DemoCluster) -> anyhow::Result<Vec<String>> {
    let [member] = cluster.pick();
    let id = member.id();

    cluster.crash(id).await?;
    cluster.wait_until(move |view| view.state_of(&id) == Some(State::Down)).await?;

    let others = cluster.running().count();
    Ok(vec![
        format!("{member} crashed, and all {others} others noticed"),
        format!("each probed {member} itself before reporting it down"),
    ])
}

async fn restart(cluster: &mut DemoCluster) -> anyhow::Result<Vec<String>> {
    let member = cluster.restart_crashed().await?;
    cluster.wait_until_all_are_live().await?;

    let others = cluster.running().count() - 1;
    Ok(vec![
        format!("{member} restarted with the same identity"),
        format!("all {others} others see it again"),
    ])
}

async fn leave(cluster: &mut DemoCluster) -> anyhow::Result<Vec<String>> {
    let [member] = cluster.pick();
    let id = member.id();

    cluster.leave(id).await?;
    cluster.wait_until(move |view| view.state_of(&id) == Some(State::Left)).await?;

    let others = cluster.running().count();
    Ok(vec![
        format!("{member} left the cluster"),
        format!("all {others} others know that it did not crash"),
    ])
}
