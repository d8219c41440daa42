//! `ifrit agent`: runs a member as a standalone process.

mod failure;
mod reload;
mod servers;

use crate::{
    agent::{
        app,
        logging::Logging,
        published::Published,
        registry::Registry,
        saved::Saved,
        signals::{self, Hangups, Signals},
        supervisor, systemd,
    },
    api::{
        event_log::EventLog,
        model::EventRow,
        state::{LeaveRequest, Running, Waiting},
    },
    output::{
        BOLD, Out,
        error::{bad_input, unreadable},
        paint, stream,
    },
    settings::{
        self, Flags, Loaded, Reload, Settings, agent::AgentSettings, directory::check_no_ca,
    },
};
use anyhow::{Context, bail};
use clap::Args;
use ifrit::{Builder, Client, Event, Events, MemberId, error::ShutdownError};
use ifrit_driver::{
    enrol::has_token_of,
    host,
    internals::all_interfaces,
    store::{check_unused, load_identity, save_identity},
};
use ifrit_node::pki::{IdentityError, Invite, PlatformToken};
use serde_json::json;
use servers::Servers;
use std::{path::Path, pin::pin, time::Duration};
use tokio::{
    sync::{mpsc, watch},
    task::spawn_blocking,
    time::{sleep, timeout},
};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit agent --dir node1 --join @invite                 enrol using an invite file, then run
  ifrit agent --dir node1                                restart an enrolled agent
  ifrit agent --dir node2 --join @invite --listen 0.0.0.0:8302     second agent on this host
  ifrit agent --dir node1 --advertise 203.0.113.5:8301   behind a NAT
  ifrit agent --dir node1 --metrics 8390                 serve Prometheus metrics
  ifrit agent --dir node1 --service web:8080/health      offer a service, with a health check
  ifrit agent --dir node1 --dns 8600 --consul-api 8500   let other programs find services

Ctrl-C and SIGTERM mean that the host is going away: the agent withdraws its instances, waits for \
--drain-time if it has any, and leaves. SIGUSR2 stops it for a restart in place: if it is started again \
within about two seconds, it stays live, and its instances stay in lookups.

Settings are also read from ifrit.toml in the agent's directory; --write-config prints a template. Flags \
override environment variables, which override the file. SIGHUP reloads the file and logs which settings \
changed and which require a restart.")]
pub(crate) struct AgentArgs {
    /// Print a config file containing all settings and exit.
    #[arg(long)]
    pub(crate) write_config: bool,
    #[command(flatten)]
    pub(crate) settings: Flags<AgentSettings>,
}

/// Grace period for blocking tasks after the member has stopped.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// Time for which a signal waits for the member to start, if it has instances to withdraw.
const START_GRACE: Duration = Duration::from_secs(3);
/// Interval between reads of the token.
const TOKEN_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout for delivering the result of a leave request to the client.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the agent until it is stopped.
pub(crate) fn run(args: &AgentArgs, out: Out) -> anyhow::Result<()> {
    let loaded = Loaded::load(&args.settings)?;
    if args.write_config {
        return out.text(settings::write(&loaded).trim_end());
    }

    stream::detach().context("failed to start the log writer")?;
    let logging = Logging::start(&loaded.settings.log, loaded.settings.log_format);

    let needs_supervisor =
        loaded.settings.supervisor && loaded.settings.dir.is_some() && !supervisor::is_supervised();
    if needs_supervisor && let Some(code) = supervisor::supervise(&loaded.settings) {
        stream::flush();
        std::process::exit(code.into());
    }

    warn_about_visible_secrets(&loaded);
    let has_default_address = loaded.origins["listen"] == settings::DEFAULT;
    let mut settings = loaded.start()?;
    check_no_ca(settings.dir())?;
    let reload = Reload::new(args.settings.clone(), &settings);

    if has_default_address {
        settings.listen.set_ip(all_interfaces(&*host::system()));
    }
    settings.check_ip_versions().map_err(bad_input)?;
    if let Err(error) = settings.check_app() {
        tracing::error!("{error}");
    }

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2) // a member needs only its event loop and one task per request
        .enable_all()
        .build()
        .context("failed to start the runtime")?;
    let result = runtime.block_on(run_agent(settings, reload, logging, out));

    // An interrupted enrolment may still be waiting for the CA. The next start retries with the
    // same key.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    result
}

/// Warns about secrets on the command line, which all local users can read.
fn warn_about_visible_secrets(loaded: &Loaded<AgentSettings>) {
    let is_inline = loaded.settings.join.as_ref().is_some_and(|join| !join.0.starts_with('@'));
    if is_inline && loaded.origins["join"] == "--join" {
        tracing::warn!(
            "other local users can read an invite on the command line: use --join @FILE or IFRIT_JOIN"
        );
    }

    let has_query = loaded.settings.app.as_ref().is_some_and(|url| url.0.query().is_some());
    if has_query && loaded.origins["app"] == "--app" {
        tracing::warn!("other local users can read the query of --app: use IFRIT_APP");
    }
}

async fn run_agent(
    mut settings: AgentSettings,
    reload: Reload<AgentSettings>,
    logging: Logging,
    out: Out,
) -> anyhow::Result<()> {
    let began = tokio::time::Instant::now();
    let mut signals = Signals::new()?;
    let hangups = Hangups::new()?;
    let mut supervisor = supervisor::Watch::new()?;
    let mut restarts = signals::restarts()?;

    // Check the lock first; otherwise a second agent would only report that the port is in use.
    check_unused(settings.dir())
        .map_err(|error| failure::explain_start(error.into(), &settings))?;
    let reason = "loading its identity, or renewing it with the CA".to_owned();
    let waiting = watch::Sender::new(Waiting { problem: None, reason });
    let mut servers = Servers::bind(&settings, waiting.subscribe()).await?;

    let is_enrolled = settings.is_enrolled();
    if !is_enrolled && let Some(from) = &settings.identity {
        copy_identity(from, settings.dir())?;
    }
    settings.read_invite(is_enrolled)?;

    let mut saved = Saved::load(settings.dir());
    let published = Published::load(settings.dir(), settings.name_and_tags())?;
    let starting = start(&settings, &saved, &published, waiting);
    let interrupted = async {
        // Peers still serve the instances from before the restart, and only a running member can
        // withdraw them. So give the member time to start before acting on a signal.
        if saved.offers().any(|(_, health)| health.is_passing()) {
            sleep(START_GRACE).await;
        }
        signals.next().await;
    };
    let client = tokio::select! {
        client = starting => client?,
        never = systemd::report_until_started(began) => match never {},
        () = interrupted => bail!("interrupted during startup"),
        _ = restarts.recv() => bail!("interrupted during startup"),
        () = supervisor.killed() => bail!("the agent's parent process was killed"),
    };

    // Subscribe before anything else can: only the first subscription receives all past events.
    let events = client.events();
    let role_events = client.events();

    // Only members that enrolled with a token have a scope.
    let grant = client.diagnostics().query(|node| node.view().own_certificate().grant()).await?;
    if grant.scope.is_some() && settings.token_file.is_none() {
        tracing::warn!("this member enrolled with a token, and cannot renew without --token-file");
    }
    let token = settings.token()?.filter(|_| grant.scope.is_some());

    // The settings may have replaced tags.
    published.save().await;
    let mut providers = std::mem::take(&mut saved.providers);
    let registry = Registry::start(client.clone(), settings.dir(), saved, &settings.service).await;
    if client.diagnostics().query(|node| node.view().root().is_open()).await? {
        tracing::warn!(
            "this is an open cluster, so any member can offer any service, with any tags"
        );
    }

    let page = servers.page();
    let log = EventLog::new(ifrit::Limits::default().events);
    let (settings_updates, current_settings) = watch::channel(settings.clone());
    let (leave, mut leave_requests) = mpsc::channel(1);
    let running = Running {
        client: client.clone(),
        node_name: grant.name.unwrap_or_else(|| client.id().to_string()),
        registry: registry.clone(),
        published: published.clone(),
        catalog: servers.catalog().clone(),
        events: log.clone(),
        settings: current_settings.clone(),
        leave,
        page: page.clone(),
        scan: Default::default(),
        hide_after: settings.hide_after.0,
    };
    servers.member_started(running, &settings, providers.clone());

    print_started(&client, &settings, page.is_some(), out)?;
    // The task exits when the member stops.
    tokio::spawn(systemd::report_status(client.clone(), servers.catalog().subscribe(), began));

    let live = reload::Live {
        client: client.clone(),
        registry: registry.clone(),
        published: published.clone(),
        logging,
        settings: settings_updates,
        wanted: settings.clone(),
    };
    let reloading = tokio::spawn(reload::reload_on_sighup(hangups, role_events, reload, live));

    let mut event_logger = pin!(log_events(events, &log, client.id()));
    let mut reason = tokio::select! {
        () = signals.next() => {
            let should_leave = current_settings.borrow().leave_on_stop;
            if should_leave { StopReason::Signal } else { StopReason::Restart }
        }
        _ = restarts.recv() => StopReason::Restart,
        Some(request) = leave_requests.recv() => StopReason::Leave(request),
        reason = &mut event_logger => reason,
        () = supervisor.killed() => StopReason::SupervisorKilled,
        () = foreign_token(token, client.id()) => StopReason::ForeignToken,
    };
    systemd::stopping();
    reloading.abort();

    // Before leaving, give proxies time to stop using this agent's instances.
    let drain_time = current_settings.borrow().drain_time;
    let is_leaving = matches!(reason, StopReason::Signal | StopReason::Leave(_));
    let must_drain = if is_leaving { registry.withdraw().await } else { false };
    if must_drain {
        tracing::info!("withdrawing all instances; leaving in {drain_time}, or on another signal");
        tokio::select! {
            () = sleep(drain_time.0) => {}
            () = signals.next() => {}
            new_reason = event_logger => reason = new_reason,
            () = supervisor.killed() => reason = StopReason::SupervisorKilled,
        }
    }

    let catalog = servers.catalog().latest();
    // Remove the socket while the directory is still locked, before another agent can create its
    // own.
    drop(servers);

    // After a restart in place, the first catalog waits for the instances of these members.
    if catalog.completeness() != ifrit::discovery::Completeness::Incomplete {
        providers = catalog
            .all()
            .filter(|instance| instance.is_passing() && instance.member != client.id())
            .map(|instance| instance.member)
            .collect();
    }
    if !matches!(reason, StopReason::SupervisorKilled | StopReason::Died) {
        let is_restart = matches!(reason, StopReason::Restart);
        registry.close(is_restart.then_some(providers)).await;
    }

    let settings = current_settings.borrow().clone();
    stop(reason, &client, &mut signals, &settings, out).await
}

/// Copies the identity of `--identity` into the agent's directory.
fn copy_identity(from: &Path, dir: &Path) -> anyhow::Result<()> {
    let identity = load_identity(from).map_err(|error| match &error {
        IdentityError::Io { cause, .. } => unreadable("--identity", cause),
        _ => bad_input(format!("--identity: {error}")),
    })?;
    save_identity(&identity, dir).context("failed to copy --identity")?;
    Ok(())
}

/// Stops the member in the way that `reason` requires, and returns the agent's result.
async fn stop(
    reason: StopReason,
    client: &Client,
    signals: &mut Signals,
    settings: &AgentSettings,
    out: Out,
) -> anyhow::Result<()> {
    match reason {
        StopReason::Signal => leave_cluster(client, signals, out).await,
        StopReason::Restart => stop_for_restart(client, signals, settings, out).await,
        StopReason::Leave(request) => leave_on_request(client, request, out).await,
        StopReason::Revoked => {
            client.stop().await.ok();
            Err(bad_input(
                "the CA has revoked this member: to rejoin, use a new directory, as a new workload or with a new invite that repeats its name and roles",
            ))
        }
        StopReason::ForeignToken => {
            client.stop().await.ok();
            bail!(
                "the token names another workload than this member's: start the agent again to enrol anew"
            )
        }
        StopReason::Replaced => {
            client.stop().await.ok();
            bail!(
                "this member has expired, and the CA has assigned a new id: start the agent again to use it"
            )
        }
        StopReason::SupervisorKilled => {
            client.abort().await.ok();
            supervisor::report_supervisor_killed(settings.dir());
            bail!("the agent's parent process was killed")
        }
        StopReason::Died => {
            bail!("the member stopped because of an error: see the log for details")
        }
    }
}

/// Stops without leaving, unless a signal says that the host is going away while the member still
/// drains.
async fn stop_for_restart(
    client: &Client,
    signals: &mut Signals,
    settings: &AgentSettings,
    out: Out,
) -> anyhow::Result<()> {
    let has_left = tokio::select! {
        _ = client.stop() => false,
        () = signals.next(), if settings.leave_on_stop => {
            check_left(client.leave().drain_timeout(Duration::ZERO).await).is_ok()
        }
    };
    if !has_left {
        let text = "stopped without leaving the cluster: peers report this member down unless it restarts within the patience";
        return print_end(out, "stopped", text);
    }

    // Leaving has withdrawn the instances. Give proxies time to stop using them.
    _ = timeout(settings.drain_time.0, signals.next()).await;
    print_end(out, "left", "left the cluster and stopped")
}

enum StopReason {
    /// Ctrl-C or SIGTERM, with `leave_on_stop`.
    Signal,
    /// SIGUSR2, or Ctrl-C or SIGTERM without `leave_on_stop`.
    Restart,
    /// A request to the API.
    Leave(LeaveRequest),
    Revoked,
    /// The platform's token names another workload.
    ForeignToken,
    /// The certificate has expired, and the CA has assigned a new id.
    Replaced,
    SupervisorKilled,
    /// The member's event loop has exited.
    Died,
}

/// Completes once the token names another workload. The token is polled, because it may have been
/// missing or outdated at startup.
async fn foreign_token(token: Option<PlatformToken>, me: MemberId) {
    let Some(token) = token else { return std::future::pending().await };
    loop {
        sleep(TOKEN_INTERVAL).await;

        let token = token.clone();
        if let Ok(Some(false)) = spawn_blocking(move || has_token_of(&token, &me)).await {
            return;
        }
    }
}

/// Feeds the API's event log until the CA revokes (R18) or replaces this member, or its event loop
/// exits.
async fn log_events(mut events: Events, log: &EventLog, me: MemberId) -> StopReason {
    while let Some(event) = events.next().await {
        log.push(EventRow::from(&event).stamped());
        match event {
            Event::Revoked { member } if member.id == me => return StopReason::Revoked,
            Event::Notice(ifrit_node::Notice::IdentityReplaced { .. }) => {
                return StopReason::Replaced;
            }
            _ => {}
        }
    }
    StopReason::Died
}

/// Starts the member, and waits for the end of transient errors such as an incorrect clock.
async fn start(
    settings: &AgentSettings,
    saved: &Saved,
    published: &Published,
    waiting: watch::Sender<Waiting>,
) -> anyhow::Result<Client> {
    // Behind a firewall, the first attempt takes 20 s to fail.
    let invite = settings.invite().and_then(|invite| invite.parse::<Invite>().ok());
    let ca = settings.ca.clone().map(|ca| ca.0).or_else(|| invite.map(|invite| invite.ca));
    if let Some(ca) = ca.filter(|_| !settings.is_enrolled()) {
        waiting.send_replace(Waiting {
            problem: None,
            reason: format!("enrolling with the CA at {ca}"),
        });
    }

    let mut builder = published.restore(builder(settings)?).await;
    for (service, health) in saved.offers() {
        builder = builder.offer(service, health);
    }

    let mut logged_kind = None;
    let builder = builder.retry_start(move |error| {
        let reason = failure::transient_message(error);

        let kind = Some(failure::kind(error));
        if logged_kind != kind {
            logged_kind = kind;
            tracing::warn!("{reason}");
        }
        systemd::waiting(&reason);
        waiting.send_replace(Waiting { problem: failure::problem(error), reason });
    });
    builder.start().await.map_err(|error| failure::explain_start(error, settings))
}

fn builder(settings: &AgentSettings) -> anyhow::Result<Builder> {
    let mut builder = ifrit::builder().data_dir(settings.dir()).bind(settings.listen);
    if let Some(url) = &settings.app {
        builder = builder.handlers(app::handlers(url, settings.app_concurrency));
    }

    if let Some(invite) = &settings.invite() {
        builder = builder.invite(invite);
    }
    if let Some(ca) = &settings.ca {
        builder = builder.ca(&*ca.0);
    }
    if let Some(token) = settings.token()? {
        builder = builder.token(token);
    }
    if let Some((file, root)) = settings.open.as_ref().zip(settings.open_root()?) {
        tracing::warn!(
            "this is an open cluster: anyone with {} can add members, so it has no Byzantine fault tolerance",
            file.display()
        );
        builder = builder.open_cluster(root);
    }

    builder = builder.drain_when_lossy(settings.drain_when_lossy);
    if let Some(file) = &settings.record {
        builder = builder.record(file);
    }

    for seed in &settings.seed_addr {
        builder = builder.seed_addr(&seed.0);
    }
    for addr in &settings.advertise {
        builder = builder.advertise(*addr);
    }
    Ok(builder)
}

fn print_started(
    client: &Client,
    settings: &AgentSettings,
    has_page: bool,
    out: Out,
) -> anyhow::Result<()> {
    let id = client.id();
    let addr = client.local_addr();
    let dir = settings.dir().display().to_string();
    let control_path =
        settings.control_socket.as_deref().unwrap_or_else(|| settings.dir()).display();

    tracing::info!(version = env!("CARGO_PKG_VERSION"), %id, %addr, cluster = %client.diagnostics().cluster().id, "started");
    if has_page {
        tracing::info!("serving the web page; `ifrit web --dir {control_path}` prints its URL");
    }

    let text = format!(
        "{} is running on {addr}.\nTo list members: ifrit members --dir {control_path}    To stop: Ctrl-C",
        paint(BOLD, id)
    );
    out.print(&json!({ "agent": "started", "id": id.to_string(), "addr": addr, "dir": dir }), text)
}

/// Leaves the cluster. Work that was cut off and a missing acknowledgement are only logged, because
/// the member has stopped regardless.
async fn leave(client: &Client) -> Result<(), ShutdownError> {
    check_left(client.leave().await)
}

/// Ignores the errors after which the member has left nevertheless.
fn check_left(result: Result<(), ShutdownError>) -> Result<(), ShutdownError> {
    match result {
        Err(ShutdownError::Unfinished(_)) => Ok(()),
        Err(error @ ShutdownError::Unheard) => {
            tracing::warn!("{error}");
            Ok(())
        }
        result => result,
    }
}

async fn leave_cluster(client: &Client, signals: &mut Signals, out: Out) -> anyhow::Result<()> {
    tokio::select! {
        left = leave(client) => left?,
        () = signals.next() => bail!("interrupted while leaving: peers will report this member down"),
    }
    print_end(out, "left", "left the cluster and stopped")
}

async fn leave_on_request(client: &Client, request: LeaveRequest, out: Out) -> anyhow::Result<()> {
    let left = leave(client).await.map_err(|error| error.to_string());
    let failed = left.clone().err();

    if request.done.send(left).is_ok() {
        let _ = timeout(REPLY_TIMEOUT, request.connection.closed()).await;
    }

    match failed {
        None => print_end(out, "left", "left the cluster and stopped"),
        Some(error) => bail!("failed to leave the cluster: {error}"),
    }
}

fn print_end(out: Out, status: &str, text: &str) -> anyhow::Result<()> {
    out.print(&json!({ "agent": status }), text)
}
