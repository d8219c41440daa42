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
    /// Current settings, for code that reads them on demand.
    pub(super) settings: watch::Sender<AgentSettings>,
}

/// Reloads the settings on every SIGHUP for the lifetime of the agent.
pub(super) async fn reload_on_sighup(
    mut hangups: Hangups,
    mut events: Events,
    mut reload: Reload<AgentSettings>,
    live: Live,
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
    /// Retries the configured services if this member may have gained a role.
    async fn on_event(&self, event: &Event) {
        if matches!(event, Event::Lagged { .. })
            || matches!(event, Event::Updated { member } if member.id == self.client.id())
        {
            let settings = self.settings.borrow().clone();
            if let Err(error) = self.apply("service", &settings).await {
                tracing::error!("{error:#}");
            }
        }
    }

    async fn reload(&self, reload: &mut Reload<AgentSettings>) {
        let Some((settings, changed)) = reload.read() else { return };
        for key in changed {
            if let Err(error) = self.apply(key, &settings).await {
                tracing::error!("failed to apply setting {key}: {error:#}");
            }
        }
        self.settings.send_replace(settings);
    }

    /// Applies a changed setting from [`Settings::LIVE`](crate::settings::Settings::LIVE). Some
    /// keys need no action because they are read from [`Live::settings`] on demand.
    async fn apply(&self, key: &str, settings: &AgentSettings) -> anyhow::Result<()> {
        match key {
            "log" => self.logging.set(&settings.log)?,
            "seed_addr" => {
                let seeds = settings.seed_addr.iter().map(|seed| seed.0.clone()).collect();
                self.client.set_seeds(seeds).await?;
            }
            "advertise" => self.client.set_addrs(settings.advertise.clone()).await?,
            "name" | "tags" => self.client.set_tags(settings.name_and_tags()).await?,
            "service" => {
                self.registry.reload(&settings.service).await.map_err(anyhow::Error::msg)?
            }
            _ => {}
        }
        Ok(())
    }
}
