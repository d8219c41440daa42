//! Reloads the settings of a running agent on SIGHUP.

use crate::{
    agent::{logging::Logging, registry::Registry, signals::Hangups, systemd},
    settings::{Reload, agent::AgentSettings},
};
use ifrit_tokio::{Client, Event, Events};
use std::sync::Arc;
use tokio::sync::watch;

/// Handles to the parts of a running agent that can be reconfigured.
pub(super) struct Live {
    pub(super) client: Client,
    pub(super) registry: Arc<Registry>,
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
    loop {
        tokio::select! {
            true = hangups.next() => systemd::reloading(live.reload(&mut reload)).await,
            Some(event) = events.next() => live.on_event(&event).await,
            else => return,
        }
    }
}

impl Live {
    /// Retries the configured services if this member may have gained a role or an address.
    async fn on_event(&self, event: &Event) {
        let is_own = matches!(event, Event::Updated { member } if member.id == self.client.id());
        let may_have_changed = is_own || matches!(event, Event::Lagged { .. });
        if !may_have_changed {
            return;
        }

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
                self.client.set_tags(wanted.name_and_tags()).await?;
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
