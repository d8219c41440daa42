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
        socket::ControlSocket,
        systemd,
    },
    http::server::{self, Policy},
    output::{BOLD, DIM, Out, error::exit_code, hex, paint, stream},
    settings::{
        self, Flags, Loaded, Reload, Settings,
        ca::CaSettings,
        directory::{Access, connect_socket},
    },
};
use anyhow::{Context, bail};
use clap::Args;
use ifrit_ca::{Ca, CaError, ServeError, Server, Trust, internals::Reason};
use ifrit_driver::store::{ROOT_FILE, load_root};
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
  ifrit ca serve --dir backup --check                    verify a backup

Members need the CA only to enrol and to renew their certificates. They can run and restart without it.

Settings are also read from ifrit.toml in the CA's directory; --write-config prints a template. Flags \
override environment variables, which override the file.")]
pub(crate) struct ServeArgs {
    /// Print a config file containing all settings and exit.
    #[arg(long)]
    pub(crate) write_config: bool,
    /// Validate the settings and the file of --trust, verify the database unless it is in use, and
    /// exit. Changes nothing, so it also verifies a backup.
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
    let issuers = check(&settings)?;
    if args.check {
        issuers.check_files()?;
        return verify_database(&settings, out);
    }

    stream::detach().context("failed to start the log writer")?;
    let logging = Logging::start(&settings.log, settings.log_format);
    let reload = Reload::new(args.settings.clone(), &settings);

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("failed to start the runtime")?;
    runtime.block_on(run_service(&settings, issuers, reload, &logging, out))
}

/// Starts the CA service and runs it until Ctrl-C or SIGTERM.
async fn run_service(
    settings: &CaSettings,
    mut issuers: Issuers,
    reload: Reload<CaSettings>,
    logging: &Logging,
    out: Out,
) -> anyhow::Result<()> {
    let mut signals = Signals::new()?;
    let mut hangups = Hangups::new()?;

    let server = Arc::new(start(settings, &mut issuers).await?);
    let platform_errors = Arc::<AtomicUsize>::default();
    let sources = metrics::Sources {
        server: Arc::downgrade(&server),
        platform_errors: platform_errors.clone(),
    };
    let monitoring = serve_metrics(settings, sources).await?;

    let ca = server.ca().clone();
    let (trust_updates, current_trust) = watch::channel(issuers.trust()?);
    save_validity(&ca, settings)?;

    let socket = ControlSocket::new(socket_path(settings.dir()), Access::OWNER);
    socket.bind()?;
    let listener = Arc::downgrade(&socket);
    print_started(&server, settings, out)?;
    systemd::ready(&format!("listening on {}", server.local_addr()));

    let reloaded = Notify::new();
    let administration = admin::serve(listener, ca, server.address().to_owned(), current_trust);
    let platform =
        follow_platform(&server, settings, issuers, &trust_updates, &reloaded, &platform_errors);
    let reloading = reload_on_sighup(&mut hangups, reload, logging, &reloaded);
    tokio::select! {
        () = signals.next() => {}
        () = administration => {}
        () = platform => {}
        () = monitoring => {}
        () = reloading => {}
    }
    systemd::stopping();

    // If a health check still holds the server, the server stops when that check ends.
    if let Some(server) = Arc::into_inner(server) {
        server.stop().await;
    }
    Ok(())
}

/// Saves `--cert-lifetime` and `--grace` in the CA's database, if they are set.
fn save_validity(ca: &Ca, settings: &CaSettings) -> anyhow::Result<()> {
    if let Some(lifetime) = settings.cert_lifetime {
        ca.set_lifetime(lifetime.0).map_err(to_cli_error)?;
    }
    if let Some(grace) = settings.grace {
        ca.set_grace(grace.0)?;
    }
    Ok(())
}

/// Reloads the settings on every SIGHUP, and wakes [`follow_platform`] through `reloaded`.
async fn reload_on_sighup(
    hangups: &mut Hangups,
    mut reload: Reload<CaSettings>,
    logging: &Logging,
    reloaded: &Notify,
) {
    while hangups.next().await {
        reloaded.notify_one();

        let apply = async {
            let Some(update) = reload.read() else { return };
            // Only `log` can be changed at runtime.
            for key in &update.changed {
                reload.finish(&update, key, logging.set(&update.settings.log));
            }
        };
        systemd::reloading(apply).await;
    }
}

/// Binds the address of `--metrics`, if any, and returns the future that serves it.
async fn serve_metrics(
    settings: &CaSettings,
    sources: metrics::Sources,
) -> anyhow::Result<impl Future<Output = ()> + use<>> {
    let mut listener = None;
    if let Some(endpoint) = &settings.metrics {
        let bound = server::bind(endpoint.0, "--metrics").await?;
        tracing::info!("serving metrics at http://{}/metrics", bound.local_addr()?);
        listener = Some(bound);
    }

    let hosts = settings.allowed_host.iter().map(|name| name.0.clone()).collect();
    Ok(async move {
        let Some(listener) = listener else { return pending().await };
        server::serve(listener, metrics::router(sources), Policy::OCCASIONAL, hosts).await;
    })
}

/// Validates what the settings refer to. Returns the trust rules.
fn check(settings: &CaSettings) -> anyhow::Result<Issuers> {
    // Read the root from its file, as the database may be locked. `start` reports a missing CA.
    let root = load_root(&settings.dir().join(ROOT_FILE)).ok();
    if let Some((root, lifetime)) = root.zip(settings.cert_lifetime)
        && lifetime.0 < root.params.certificate_lifetime_min()
    {
        return Err(to_cli_error(CaError(Reason::ShortLifetime(
            root.params.certificate_lifetime_min(),
        ))));
    }

    let mut issuers = Issuers::default();
    if let Some(file) = &settings.trust {
        issuers.read(file)?;
    }
    Ok(issuers)
}

/// Verifies the database, unless a running service is writing to it.
fn verify_database(settings: &CaSettings, out: Out) -> anyhow::Result<()> {
    let dir = settings.dir();
    let (database, text) = if connect_socket(&socket_path(dir)).is_ok() {
        ("in-use", "The database is in use, so it was not verified.".to_owned())
    } else {
        let root = Ca::verify(dir).map_err(to_cli_error)?;
        ("intact", format!("The database of cluster {} is intact.", root.params.id))
    };
    out.print(
        &json!({ "valid": true, "database": database }),
        format!("The settings are valid. {text}"),
    )
}

fn print_started(server: &Server, settings: &CaSettings, out: Out) -> anyhow::Result<()> {
    let root = server.ca().root();
    let cluster = root.params.id.to_string();
    let fingerprint = hex(&root.fingerprint);
    let serving = server.local_addr();
    let address = server.address();

    let hint =
        format!("Invite: ifrit ca invite --dir {}    Stop: Ctrl-C", settings.dir().display());
    out.print(
        &json!({ "serving": serving, "address": address, "cluster": cluster, "fingerprint": fingerprint }),
        format!(
            "The CA of cluster {} is listening on {}. Invites point to {address}.\nFingerprint: {fingerprint}\n{}",
            paint(BOLD, &cluster),
            paint(BOLD, serving),
            paint(DIM, hint)
        ),
    )
}

/// Keeps the trusted keys and the published fingerprint up to date. Logs each fault when it starts
/// and when it ends.
async fn follow_platform(
    server: &Server,
    settings: &CaSettings,
    mut issuers: Issuers,
    trust_updates: &watch::Sender<Trust>,
    reloaded: &Notify,
    error_count: &AtomicUsize,
) {
    let mut logged: Vec<String> = Vec::new();
    loop {
        let errors = refresh_platform(server, settings, &mut issuers, trust_updates).await;
        let errors: Vec<_> = errors.into_iter().map(|error| format!("{error:#}")).collect();

        for error in errors.iter().filter(|error| !logged.contains(*error)) {
            tracing::error!("{error}");
        }
        for error in logged.iter().filter(|error| !errors.contains(*error)) {
            tracing::warn!("no longer failing: {error}");
        }
        error_count.store(errors.len(), Ordering::Relaxed);
        logged = errors;

        let delay = if logged.is_empty() { REFRESH_INTERVAL } else { REFRESH_RETRY };
        _ = timeout(delay, reloaded.notified()).await;
    }
}

/// Rereads the trust rules, fetches their issuers' keys, and publishes the fingerprint. A failure
/// does not skip the later steps. Returns the errors.
async fn refresh_platform(
    server: &Server,
    settings: &CaSettings,
    issuers: &mut Issuers,
    trust_updates: &watch::Sender<Trust>,
) -> Vec<anyhow::Error> {
    let mut errors = Vec::new();
    if let Some(file) = &settings.trust
        && let Err(error) = issuers.read(file)
    {
        errors.push(error);
    }
    errors.extend(issuers.refresh().await);

    match issuers.trust() {
        Ok(trust) => {
            server.set_trust(trust.clone());
            trust_updates.send_replace(trust);
        }
        Err(error) => errors.push(error),
    }

    if let Some(name) = &settings.config_map
        && let Err(error) = publish(name, &server.ca().root()).await
    {
        errors.push(error.context("failed to publish the fingerprint"));
    }
    errors
}

async fn start(settings: &CaSettings, issuers: &mut Issuers) -> anyhow::Result<Server> {
    let dir = settings.dir();
    if connect_socket(&socket_path(dir)).is_ok() {
        bail!("`ifrit ca serve` is already running for {}", dir.display());
    }

    let mut builder = ifrit_ca::builder(dir).listen(settings.listen).contacts(settings.contacts);
    if let Some(address) = &settings.advertise {
        builder = builder.advertise(&address.0);
    }

    // Only bad input stops the start. `follow_platform` retries at once, and logs other failures.
    let errors = issuers.refresh().await;
    if let Some(error) = errors.into_iter().find(|error| exit_code(error) == 2) {
        return Err(error);
    }

    builder.trust(issuers.trust()?).start().await.map_err(|error| match error {
        ServeError::Ca(error) => to_cli_error(error),
        error => error.into(),
    })
}
