//! `ifrit ca serve`: runs the CA service.

use super::{
    admin::{self, socket_path, to_cli_error},
    metrics,
    platform::{Issuers, publish},
};
use crate::{
    agent::{
        logging::Logging,
        signals::{Hangups, Signals},
        systemd,
    },
    http::server::{self, Policy},
    output::{BOLD, DIM, Out, error::exit_code, hex, paint, stream},
    settings::{
        self, Flags, Loaded, Reload, Settings,
        ca::CaSettings,
        directory::{Access, bind_socket, connect_socket},
    },
};
use anyhow::{Context, bail};
use clap::Args;
use ifrit_ca as ca;
use ifrit_ca::{CaError, ServeError, Server, Trust};
use ifrit_client::store::{ROOT_FILE, load_root};
use serde_json::json;
use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::timeout,
};

/// Interval between reads of the trust rules and their issuers' keys.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// The same interval after a failure.
const REFRESH_RETRY: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca serve --dir ca                                for members on this machine
  ifrit ca serve --dir ca --listen 192.0.2.1:8300        for members on other machines
  ifrit ca serve --dir ca --listen 0.0.0.0:8300 --advertise ca.example:8300

Members need the CA only to enrol and to renew their certificates. They can run and restart without it.

Settings are also read from ifrit.toml in the CA's directory; --write-config prints a template. Flags \
override environment variables, which override the file.")]
pub(crate) struct ServeArgs {
    /// Print a config file containing all settings and exit.
    #[arg(long)]
    pub(crate) write_config: bool,
    /// Validate the settings and the file of --trust, and exit.
    #[arg(long, conflicts_with = "write_config")]
    pub(crate) check: bool,
    #[command(flatten)]
    pub(crate) settings: Flags<CaSettings>,
}

pub(super) fn run(args: &ServeArgs, out: Out) -> anyhow::Result<()> {
    let loaded = Loaded::load(&args.settings)?;
    if args.write_config {
        return out.text(settings::write(&loaded).trim_end());
    }

    let settings = loaded.start()?;
    let mut issuers = check(&settings)?;
    if args.check {
        return out.print(&json!({ "valid": true }), "The settings are valid.");
    }

    stream::detach().context("failed to start the log writer")?;
    let lifetime = settings.cert_lifetime.map(|span| span.0);
    let logging = Logging::start(&settings.log, settings.log_format);
    let mut reload = Reload::new(args.settings.clone(), &settings);
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.context("failed to start the runtime")?.block_on(async {
        let (mut signals, mut hangups) = (Signals::new()?, Hangups::new()?);
        let reloaded = Notify::new();
        let server = Arc::new(start(&settings, &mut issuers).await?);
        let platform_errors = Arc::<AtomicUsize>::default();
        let sources = metrics::Sources {
            server: Arc::downgrade(&server),
            platform_errors: platform_errors.clone(),
        };
        let monitoring = serve_metrics(&settings, sources).await?;

        let ca = server.ca().clone();
        let (trust, current_trust) = watch::channel(issuers.trust()?);
        lifetime.map_or(Ok(()), |lifetime| ca.set_lifetime(lifetime)).map_err(to_cli_error)?;
        settings.grace.map_or(Ok(()), |grace| ca.set_grace(grace.0))?;
        let (listener, _socket) = bind_socket(socket_path(settings.dir()), Access::OWNER)?;
        print_started(&server, &settings, out)?;
        systemd::ready(&format!("listening on {}", server.local_addr()));
        let reloading = async {
            while hangups.next().await {
                reloaded.notify_one();
                // Only `log` can be changed at runtime.
                let change = async {
                    let Some(update) = reload.read() else { return };
                    for key in &update.changed {
                        reload.finish(&update, key, logging.set(&update.settings.log));
                    }
                };
                systemd::reloading(change).await;
            }
        };
        tokio::select! {
            () = signals.next() => {}
            () = admin::serve(listener, ca, server.address().to_owned(), current_trust) => {}
            () = follow_platform(&server, &settings, issuers, &trust, &reloaded, &platform_errors) => {}
            () = monitoring => {}
            () = reloading => {}
        }
        systemd::stopping();

        // A health check that is still running stops the server when it ends.
        if let Some(server) = Arc::into_inner(server) {
            server.stop().await;
        }
        Ok(())
    })
}

/// Binds the address of `--metrics`, if any, and returns the future that serves it.
async fn serve_metrics(
    settings: &CaSettings,
    sources: metrics::Sources,
) -> anyhow::Result<impl Future<Output = ()> + use<>> {
    let mut listener = None;
    if let Some(endpoint) = &settings.metrics {
        let bound = listener.insert(server::bind(endpoint.0, "--metrics").await?);
        tracing::info!("serving metrics at http://{}/metrics", bound.local_addr()?);
    }

    let hosts = settings.allowed_host.iter().map(|name| name.0.clone()).collect();
    Ok(async move {
        let Some(listener) = listener else { return pending().await };
        server::serve(listener, metrics::router(sources), Policy::OCCASIONAL, hosts).await;
    })
}

/// Validates what the settings refer to. Returns the trust rules.
fn check(settings: &CaSettings) -> anyhow::Result<Issuers> {
    // The database may be in use, and the start reports a missing CA.
    let root = load_root(&settings.dir().join(ROOT_FILE)).ok();
    if let Some((root, lifetime)) = root.zip(settings.cert_lifetime)
        && lifetime.0 < root.params.certificate_lifetime_min()
    {
        return Err(to_cli_error(CaError::ShortLifetime(root.params.certificate_lifetime_min())));
    }

    let mut issuers = Issuers::default();
    settings.trust.iter().try_for_each(|file| issuers.read(file))?;
    Ok(issuers)
}

fn print_started(server: &Server, settings: &CaSettings, out: Out) -> anyhow::Result<()> {
    let (root, serving, address) = (server.ca().root(), server.local_addr(), server.address());
    let (network, fingerprint) = (root.params.id.to_string(), hex(&root.fingerprint));
    let hint =
        format!("Invite: ifrit ca invite --dir {}    Stop: Ctrl-C", settings.dir().display());
    out.print(
        &json!({ "serving": serving, "address": address, "network": network, "fingerprint": fingerprint }),
        format!(
            "The CA of network {} is listening on {}. Invites point to {address}.\nFingerprint: {fingerprint}\n{}",
            paint(BOLD, &network),
            paint(BOLD, serving),
            paint(DIM, hint)
        ),
    )
}

/// Keeps the trusted keys and the published fingerprint up to date. Logs the start and the end of each fault.
async fn follow_platform(
    server: &Server,
    settings: &CaSettings,
    mut issuers: Issuers,
    current: &watch::Sender<Trust>,
    reloaded: &Notify,
    error_count: &AtomicUsize,
) {
    let mut logged = Vec::new();
    loop {
        let mut results = Vec::from_iter(settings.trust.iter().map(|file| issuers.read(file)));
        results.extend(issuers.refresh().await.into_iter().map(Err));
        results.push(issuers.trust().map(|trust| {
            server.set_trust(trust.clone());
            current.send_replace(trust);
        }));
        if let Some(name) = &settings.config_map {
            results.push(
                publish(name, &server.ca().root())
                    .await
                    .context("failed to publish the fingerprint"),
            );
        }
        let errors =
            Vec::from_iter(results.into_iter().filter_map(Result::err).map(|it| format!("{it:#}")));
        for error in errors.iter().filter(|error| !logged.contains(*error)) {
            tracing::error!("{error}");
        }
        for error in logged.iter().filter(|error| !errors.contains(*error)) {
            tracing::warn!("no longer failing: {error}");
        }
        error_count.store(errors.len(), Ordering::Relaxed);
        logged = errors;

        _ = timeout(
            if logged.is_empty() { REFRESH_INTERVAL } else { REFRESH_RETRY },
            reloaded.notified(),
        )
        .await;
    }
}

async fn start(settings: &CaSettings, issuers: &mut Issuers) -> anyhow::Result<Server> {
    let dir = settings.dir();
    if connect_socket(&socket_path(dir)).is_ok() {
        bail!("`ifrit ca serve` is already running for {}", dir.display());
    }
    let mut builder = ca::builder(dir).listen(settings.listen).contacts(settings.contacts);
    if let Some(address) = &settings.advertise {
        builder = builder.advertise(&address.0);
    }

    // The next refresh follows at once, and logs the failures that may pass.
    if let Some(error) = issuers.refresh().await.into_iter().find(|it| exit_code(it) == 2) {
        return Err(error);
    }
    builder.trust(issuers.trust()?).start().await.map_err(|error| match error {
        ServeError::Ca(error) => to_cli_error(error),
        error => error.into(),
    })
}
