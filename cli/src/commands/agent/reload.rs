//! Reloads the settings of a running agent on SIGHUP.

use crate::{
    agent::{
        logging::Logging, published::Published, registry::Registry, signals::Hangups, systemd,
    },
    settings::{Reload, agent::AgentSettings},
};
use ifrit::{Client, Event, Events};
use std::{collections::BTreeSet, sync::Arc};
use tokio::sync::watch;

/// Handles to the parts of a running agent that can be reconfigured.
pub(super) struct Live {
    pub(super) client: Client,
    pub(super) registry: Arc<Registry>,
    pub(super) published: Arc<Published>,
    pub(super) logging: Logging,
    /// The settings in effect, for code that reads them on demand.
    pub(super) settings: watch::Sender<AgentSettings>,
    /// The latest valid settings, which may not all be in effect.
    pub(super) wanted: AgentSettings,
}

/// Reloads the settings on every SIGHUP for the lifetime of the agent.
pub(super) async fn reload_on_sighup(
    mut hangups: Hangups,
    mut events: Events,
    mut reload: Reload<AgentSettings>,
    mut live: Live,
) {
    let Some(mut roles) = live.roles().await else { return };

    loop {
        tokio::select! {
            true = hangups.next() => systemd::reloading(live.reload(&mut reload)).await,
            Some(event) = events.next() => live.on_event(&event, &mut roles).await,
            else => return,
        }
    }
}

impl Live {
    /// Returns this member's roles, unless it has stopped.
    async fn roles(&self) -> Option<BTreeSet<String>> {
        self.client
            .diagnostics()
            .query(|node| node.view().grant(&node.view().me()).roles)
            .await
            .ok()
    }

    /// Logs how this member's roles differ from the `known` ones, and updates those.
    async fn log_role_changes(&self, known: &mut BTreeSet<String>) {
        let Some(roles) = self.roles().await else { return };

        for role in known.difference(&roles) {
            tracing::warn!(
                "the CA has withdrawn the role {role}: lookups omit any service of this agent that needs it"
            );
        }
        for role in roles.difference(known) {
            tracing::info!(
                "the CA has granted the role {role}: services that need it are offered from now on"
            );
        }
        *known = roles;
    }

    /// Follows a change of this member's roles or addresses, and retries the configured services.
    async fn on_event(&self, event: &Event, roles: &mut BTreeSet<String>) {
        let is_own = matches!(event, Event::Updated { member } if member.id == self.client.id());
        let may_have_changed = is_own || matches!(event, Event::Lagged { .. });
        if !may_have_changed {
            return;
        }

        self.log_role_changes(roles).await;
        if let Err(error) = self.apply("service").await {
            tracing::error!("{error:#}");
        }
    }

    async fn reload(&mut self, reload: &mut Reload<AgentSettings>) {
        let Some(update) = reload.read() else { return };
        self.wanted.clone_from(&update.settings);

        // Apply the services last, as they depend on the addresses. Do so even if they are
        // unchanged, because an earlier attempt may have applied only some of them.
        let others = update.changed.iter().copied().filter(|key| *key != "service");
        for key in others.chain(["service"]) {
            reload.finish(&update, key, self.apply(key).await);
        }
    }

    /// Applies one of [`Settings::LIVE`](crate::settings::Settings::LIVE), and then records it as
    /// in effect.
    async fn apply(&self, key: &str) -> anyhow::Result<()> {
        let wanted = self.wanted.clone();
        match key {
            "log" => {
                self.logging.set(&wanted.log)?;
                self.settings.send_modify(|current| current.log = wanted.log);
            }
            "seed_addr" => {
                let seeds = wanted.seed_addr.iter().map(|seed| seed.0.clone()).collect();
                self.client.set_seeds(seeds).await?;
                self.settings.send_modify(|current| current.seed_addr = wanted.seed_addr);
            }
            "advertise" => {
                self.client.set_addrs(wanted.advertise.clone()).await?;
                self.settings.send_modify(|current| current.advertise = wanted.advertise);
            }
            "name" | "tags" => {
                self.published.configure(&self.client, wanted.name_and_tags()).await?;
                self.settings.send_modify(|current| {
                    current.name = wanted.name;
                    current.tags = wanted.tags;
                });
            }
            "service" => {
                self.registry.reload(&wanted.service).await.map_err(anyhow::Error::msg)?;
                self.settings.send_modify(|current| current.service = wanted.service);
            }
            "leave_on_stop" => {
                self.settings.send_modify(|current| current.leave_on_stop = wanted.leave_on_stop);
            }
            "drain_time" => {
                self.settings.send_modify(|current| current.drain_time = wanted.drain_time);
            }
            _ => anyhow::bail!("it requires a restart"),
        }
        Ok(())
    }
}
