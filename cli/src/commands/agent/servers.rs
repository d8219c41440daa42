//! The agent's HTTP servers: metrics and the web page.

use crate::{
    api::{http, metrics, web::Web},
    settings::agent::AgentSettings,
};
use ifrit_tokio::Client;
use tokio::{sync::watch, task::JoinSet};

/// The running HTTP servers. Dropping this value shuts them down.
pub(super) struct Servers {
    tasks: JoinSet<()>,
    started: watch::Sender<Option<Client>>,
    web: Option<Web>,
}

impl Servers {
    /// Binds the sockets and starts serving metrics. Called before the member starts, so that an
    /// invalid address does not consume an invite.
    pub(super) async fn bind(settings: &AgentSettings) -> anyhow::Result<Self> {
        let (started, member) = watch::channel(None);
        let mut tasks = JoinSet::new();
        if let Some(addr) = settings.metrics {
            let listener = http::bind(addr.0, "--metrics").await?;
            tracing::info!("serving metrics at http://{}/metrics", listener.local_addr()?);
            let names = settings.metrics_name.iter().map(|name| name.0.clone()).collect();
            tasks.spawn(metrics::serve(listener, names, member));
        }
        let web = match settings.web {
            Some(addr) => Some(Web::bind(addr.0).await?),
            None => None,
        };
        Ok(Self { tasks, started, web })
    }

    /// Starts serving the web page, if enabled, once the member is running. Returns its URL.
    pub(super) fn member_started(&mut self, client: &Client) -> Option<String> {
        let _ = self.started.send(Some(client.clone()));
        let (url, serving) = self.web.take()?.open(client.clone());
        self.tasks.spawn(serving);
        Some(url)
    }
}
