//! Binds and runs the agent's servers.

use crate::{
    agent::socket::ControlSocket,
    api::{
        catalog::{Feed, Snapshots},
        consul,
        dns::{Dns, Zones},
        metrics,
        state::{Running, Shared, Waiting},
        v1::{self, Tokens},
        web::Web,
    },
    http::{
        server::{Listener, Policy, bind, serve},
        token::Token,
    },
    output::error::bad_input,
    settings::{
        Settings,
        agent::AgentSettings,
        directory::{
            Access, check_socket_path, connect_socket, control_socket_path, remove_stale_temp_dirs,
        },
        values::Endpoint,
    },
};
use anyhow::Context;
use axum::Router;
use ifrit_core::{MemberId, params::Params};
use ifrit_driver::host::{self, check_trusted};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::{sync::watch, task::JoinSet};

/// The running servers. Dropping this value stops them from accepting connections.
pub(super) struct Servers {
    tasks: JoinSet<()>,
    shared: Shared,
    hosts: Vec<String>,
    access: Access,
    feed: Option<Feed>,
    web: Option<Web>,
    socket: Option<Arc<ControlSocket>>,
}

impl Servers {
    /// Binds the listeners. Called before the member starts, so that an invalid address
    /// does not consume an invite.
    pub(super) async fn bind(
        settings: &AgentSettings,
        waiting: watch::Receiver<Waiting>,
    ) -> anyhow::Result<Self> {
        raise_file_limit();
        if let Some(path) = &settings.control_socket {
            check_socket_path(path)?;
        } else if connect_socket(&control_socket_path(settings.dir())).is_ok() {
            // An agent that waits to start holds no lock between its attempts.
            anyhow::bail!("{} is in use by another process", settings.dir().display());
        }

        let (feed, catalog) = Snapshots::new();
        let shared = Shared {
            catalog,
            running: Arc::default(),
            waiting,
            datacenter: settings.datacenter.0.as_str().into(),
        };
        let mut servers = Self {
            tasks: JoinSet::new(),
            shared: shared.clone(),
            hosts: settings.allowed_host.iter().map(|name| name.0.clone()).collect(),
            access: settings.socket_access()?,
            feed: Some(feed),
            web: None,
            socket: None,
        };

        let read_token = || token(settings, settings.read_token_file.as_ref(), "read.token");
        if let Some(Endpoint(addr)) = settings.metrics {
            let listener = bind(addr, "--metrics").await?;
            tracing::info!("serving metrics at http://{}/metrics", listener.local_addr()?);
            servers.spawn(listener, metrics::router(shared.clone()), Policy::OCCASIONAL);
        }

        if let Some(Endpoint(addr)) = settings.api {
            let listener = bind(addr, "--api").await?;
            let read = read_token()?;
            let write = token(settings, settings.write_token_file.as_ref(), "write.token")?;
            if read.matches(write.text()) {
                return Err(bad_input(
                    "the read token equals the write token, so readers could write: change one",
                ));
            }

            tracing::info!("serving the API at http://{}/v1/", listener.local_addr()?);
            if !addr.ip().is_loopback() {
                tracing::warn!(
                    "the API at {addr} is not encrypted: anyone on the path can read its tokens"
                );
            }
            let router = v1::router(shared.clone(), Some(Tokens { read, write }));
            servers.spawn(listener, router, Policy::PERSISTENT);
        }

        if let Some(Endpoint(addr)) = settings.consul_api {
            let listener = bind(addr, "--consul-api").await?;
            let token = if addr.ip().is_loopback() { None } else { Some(read_token()?) };
            tracing::info!("serving Consul's API at http://{}/v1/", listener.local_addr()?);
            servers.spawn(listener, consul::router(shared.clone(), token), Policy::LOOKUPS);
        }

        if let Some(Endpoint(addr)) = settings.dns {
            let dns = Dns::bind(addr).await?;
            tracing::info!("serving DNS at {}", dns.local_addr()?);
            servers.tasks.spawn(dns.serve(Zones::new(shared.catalog, settings)));
        }

        if let Some(Endpoint(addr)) = settings.web {
            servers.web = Some(Web::bind(addr).await?);
        }

        // If the directory is unusable, the member's start says why.
        if create_trusted_dir(settings.dir()).is_ok() {
            servers.serve_control_socket(settings);
        }
        Ok(servers)
    }

    pub(super) fn catalog(&self) -> &Snapshots {
        &self.shared.catalog
    }

    /// Returns the URL of the web page, if it is enabled.
    pub(super) fn page(&self) -> Option<String> {
        self.web.as_ref().map(Web::url)
    }

    /// Hands the running member to the servers.
    pub(super) fn member_started(
        &mut self,
        running: Running,
        settings: &AgentSettings,
        providers: BTreeSet<MemberId>,
    ) {
        let running = self.shared.running.get_or_init(|| Arc::new(running)).clone();
        let client = &running.client;

        if let Some(feed) = self.feed.take() {
            let patience = Params::derive(client.diagnostics().cluster()).patience;
            let watch = client.services().watch().hide_after(settings.hide_after.0);
            self.tasks.spawn(feed.run(watch, providers, patience, running.events.clone()));
        }
        if let Some(web) = self.web.take() {
            self.tasks.spawn(web.serve(running.clone()));
        }

        if let Err(error) = remove_stale_temp_dirs(settings.dir()) {
            tracing::debug!("failed to remove temporary directories: {error:#}");
        }
        if self.socket.is_none() {
            self.serve_control_socket(settings);
        }
    }

    /// Serves the API on the control socket, as soon as that can be created.
    fn serve_control_socket(&mut self, settings: &AgentSettings) {
        let path =
            settings.control_socket.clone().unwrap_or_else(|| control_socket_path(settings.dir()));
        let socket = ControlSocket::new(path, self.access);
        if let Err(error) = socket.bind() {
            tracing::warn!(
                "tools such as `ifrit members` cannot reach this agent: {error:#}; set --control-socket to another path"
            );
        }

        let router = v1::router(self.shared.clone(), None);
        self.spawn(Arc::downgrade(&socket), router, Policy::PERSISTENT);
        self.socket = Some(socket);
    }

    fn spawn(&mut self, listener: impl Listener, router: Router, policy: Policy) {
        self.tasks.spawn(serve(listener, router, policy, self.hosts.clone()));
    }
}

/// Loads the token in `file`, or else in the file `name` in the agent's directory.
fn token(settings: &AgentSettings, file: Option<&PathBuf>, name: &str) -> anyhow::Result<Token> {
    if let Some(file) = file {
        return Token::load_or_create(file);
    }

    create_trusted_dir(settings.dir())?;
    Token::load_or_create(&settings.dir().join(name))
}

fn create_trusted_dir(dir: &Path) -> anyhow::Result<()> {
    host::system()
        .create_dir(dir)
        .with_context(|| format!("failed to create {}", dir.display()))?;
    check_trusted(dir, &[]).map_err(|error| bad_input(error.to_string()))
}

/// Raises the soft limit on open files to the hard limit. The usual 1,024 is below the servers'
/// own limits, so clients could use up the descriptors that checks and the store need.
fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }) {
        tracing::debug!("failed to raise the limit on open files: {error}");
    }
}
