//! The agent's HTTP servers: metrics and the web page.

use crate::{
    api::{http, metrics, web::Web},
    settings::agent::AgentSettings,
};
use ifrit_tokio::Client;
use tokio::{sync::watch, task::JoinSet};

/// They end when this is dropped.
pub(super) struct Servers {
    tasks: JoinSet<()>,
    started: watch::Sender<Option<Client>>,
    web: Option<Web>,
}

impl Servers {
    /// Binds the sockets before the member starts, so that a wrong address does not use up an invite. Serves
    /// metrics from now on.
    pub(super) async fn bind(settings: &AgentSettings) -> anyhow::Result<Self> {
        let (started, member) = watch::channel(None);
        let mut tasks = JoinSet::new();
        if let Some(addr) = settings.metrics {
            let listener = http::bind(addr.0, "--metrics").await?;
            tracing::info!("metrics are served at http://{}/metrics", listener.local_addr()?);
            let names = settings.metrics_name.iter().map(|name| name.0.clone()).collect();
            tasks.spawn(metrics::serve(listener, names, member));
        }
        let web = match settings.web {
            Some(addr) => Some(Web::bind(addr.0).await?),
            None => None,
        };
        Ok(Self { tasks, started, web })
    }

    /// Opens the page, now that the member runs. Returns its address.
    pub(super) fn member_started(&mut self, client: &Client) -> Option<String> {
        let _ = self.started.send(Some(client.clone()));
        let (url, serving) = self.web.take()?.open(client.clone());
        self.tasks.spawn(serving);
        Some(url)
    }
}
