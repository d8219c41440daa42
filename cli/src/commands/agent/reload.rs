//! Changes settings of a running agent on SIGHUP.

use crate::{
    agent::{logging::Logging, signals::Hangups, systemd},
    settings::{Reload, agent::AgentSettings},
};
use ifrit_tokio::Client;
use tokio::sync::watch;

/// What can change while the agent runs.
pub(super) struct Live {
    pub(super) client: Client,
    pub(super) logging: Logging,
    /// For code that reads a setting when it needs it.
    pub(super) settings: watch::Sender<AgentSettings>,
}

/// Applies changes on every SIGHUP, as long as the agent runs.
pub(super) async fn at_hangups(mut hangups: Hangups, mut reload: Reload<AgentSettings>, live: Live) {
    while hangups.next().await {
        systemd::reloading(live.reload(&mut reload)).await;
    }
}

impl Live {
    async fn reload(&self, reload: &mut Reload<AgentSettings>) {
        let Some((settings, changed)) = reload.read() else { return };
        for key in changed {
            if let Err(error) = self.apply(key, &settings).await {
                tracing::error!("setting {key} could not be changed: {error:#}");
            }
        }
        self.settings.send_replace(settings);
    }

    /// Applies a change of one of [`Settings::LIVE`](crate::settings::Settings::LIVE). Some keys are only
    /// read from [`Live::settings`].
    async fn apply(&self, key: &str, settings: &AgentSettings) -> anyhow::Result<()> {
        match key {
            "log" => self.logging.set(&settings.log)?,
            "seed_addr" => {
                let seeds = settings.seed_addr.iter().map(|seed| seed.0.clone()).collect();
                self.client.set_seeds(seeds).await?;
            }
            "advertise" => self.client.set_addrs(settings.advertise.clone()).await?,
            "name" | "tags" => self.client.set_tags(settings.name_and_tags()).await?,
            _ => {}
        }
        Ok(())
    }
}
