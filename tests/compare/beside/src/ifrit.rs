//! Ifrit with the default settings of `ifrit ca init`. The attacker accuses every member it is
//! entitled to accuse.

use crate::member::{Commands, addr, report_value, report_view};
use anyhow::{Context, Result};
use ifrit::{Client, Member, MemberId, builder, identity::Identity, values::ValueChange};
use ifrit_core::{ClusterId, Wall, crypto::Signer, params::ClusterSpec, records::AccusationFields};
use ifrit_driver::store::{load_identity, save_identity};
use ifrit_node::pki::{Authority, generate_key};
use std::{
    env,
    path::Path,
    process::Command,
    time::{Duration, SystemTime},
};
use tokio::select;

/// Name of the cluster of agents.
pub const AGENT: &str = "ifrit agent";

/// The default patience of the preset `lan`, in seconds.
const PATIENCE: f64 = 2.0;
const DAY: Duration = Duration::from_secs(86_400);

/// Creates an identity for each member and saves it under `dir`. The cluster's patience is
/// `extension` seconds longer than the default.
pub fn enrol(count: usize, extension: f64, dir: &Path) -> Result<()> {
    let now = Wall::from_unix_millis(SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as u64);
    let cluster = ClusterId(generate_key().scalar());
    let patience = Some(Duration::try_from_secs_f64(PATIENCE + extension)?);
    let mut spec = ClusterSpec::default();
    spec.patience = patience;
    let ca = Authority::create(generate_key(), cluster, &spec, now, now + DAY)?;

    for member in 0..count {
        let (key, id) = (generate_key(), MemberId(generate_key().scalar()));
        let certificate = ca.issue(&key.public_key(), id, now, now + DAY, member as u64 + 2);
        save_identity(
            &Identity::new(ca.root().der(), &certificate, key)?,
            &dir.join(member.to_string()),
        )?;
    }
    Ok(())
}

/// Returns the path of the `ifrit` command.
pub fn binary() -> String {
    env::var("BINARY_UNDER_TEST").unwrap_or_else(|_| "target/release/ifrit".into())
}

pub fn agent(me: usize, dir: &Path) -> Command {
    let mut agent = Command::new(binary());
    agent.args(["agent", "--dir"]).arg(dir.join(me.to_string()));
    agent.args([format!("--name={me}"), format!("--listen={}", addr(me))]);
    // The members that an agent finds while it joins are logged only at the debug level.
    agent.arg("--log=info,ifrit_driver::driver::log=debug");
    if me > 0 {
        agent.arg(format!("--seed-addr={}", addr(0)));
    }
    agent
}

pub async fn run(me: usize, dir: &Path, mut commands: Commands) -> Result<()> {
    let dir = dir.join(me.to_string());
    let mut builder = builder().data_dir(&dir).bind(addr(me)).declared_name(me.to_string());
    if me > 0 {
        builder = builder.seed_addr(addr(0));
    }
    let client = builder.start().await?;
    let (mut members, mut values) = (client.watch(), client.values().watch("").await?);
    loop {
        select! {
            live = members.next() => {
                let live = live.context("the member has stopped")?;
                let others = || live.members().filter(|member| member.id != client.id());
                report_view(names(others()));

                let draining = names(others().filter(|member| member.is_draining));
                println!("draining {}", Vec::from_iter(draining).join(" "));
            }
            Some(change) = values.next() => {
                if let ValueChange::Set(new) = change {
                    report_value(str::from_utf8(&new.value)?);
                }
            }
            Some(command) = commands.recv() => match command.split_once(' ') {
                Some((key, value)) => _ = client.values().set(key, value).await?,
                None => lie(&client, &dir).await?,
            }
        }
    }
}

fn names<'a>(members: impl Iterator<Item = &'a Member>) -> impl Iterator<Item = &'a str> {
    members.filter_map(|member| member.declared_name.as_deref())
}

async fn lie(client: &Client, dir: &Path) -> Result<()> {
    let Identity { root, mut signer, .. } = load_identity(dir)?;
    let (links, lies) = client
        .diagnostics()
        .query(|node| {
            let (view, mut lies) = (node.view(), Vec::new());
            for accused in view.neighbours().copied() {
                let Some(why) = view.explain(&accused) else { continue };
                let epoch = why.suspicion.member.epoch;
                for (ring, accuser) in
                    why.monitors.into_iter().filter(|(_, monitor)| *monitor == view.me())
                {
                    lies.push(AccusationFields { accused, epoch, ring, accuser });
                }
            }
            (view.links().copied().collect::<Vec<_>>(), lies)
        })
        .await?;
    for lie in lies {
        let lie = lie.sign(&root.params, &mut signer);
        for to in links.iter().filter(|to| **to != lie.accused) {
            client.send_raw(*to, lie.frame()).await?;
        }
    }
    Ok(())
}
