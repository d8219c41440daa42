//! `ifrit agent`: one member as a process.

mod failure;
mod reload;
mod servers;

use crate::{
    agent::{
        logging::Logging,
        signals::{Hangups, Signals},
        supervisor, systemd,
    },
    api::control::{handlers::LeaveRequest, server},
    output::{BOLD, Out, error::bad_input, paint},
    settings::{self, Flags, Loaded, Reload, Settings, agent::AgentSettings, directory::check_no_ca},
};
use anyhow::{Context, bail};
use clap::Args;
use ifrit_node::store::{CERTIFICATE_FILE, check_unused};
use ifrit_tokio::{Builder, Client, Event, Events, MemberId};
use serde_json::json;
use servers::Servers;
use std::time::Duration;
use tokio::{
    sync::{mpsc, watch},
    time::{sleep, timeout},
};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit agent --dir node1 --join @invite                 enrol with the invite in a file, then run
  ifrit agent --dir node1                                run again
  ifrit agent --dir node2 --join @invite --listen 0.0.0.0:8302     a second one here
  ifrit agent --dir node1 --advertise 203.0.113.5:8301   behind a NAT
  ifrit agent --dir node1 --metrics 8390                 with metrics for Prometheus

Ctrl-C and SIGTERM stop the agent, but it does not leave the network. If it does not start again within \
about two seconds, the others report it down until it returns. `ifrit leave` leaves the network first.

Settings may also be in ifrit.toml in the directory: --write-config prints such a file. Flags override \
variables, and variables override the file. SIGHUP reloads the file; the log tells what has changed and \
what needs a restart.")]
pub(crate) struct AgentArgs {
    /// Print a settings file with all settings and exit.
    #[arg(long)]
    pub(crate) write_config: bool,
    #[command(flatten)]
    pub(crate) settings: Flags<AgentSettings>,
}

/// Time for blocking tasks to end when the member has stopped.
const END_LIMIT: Duration = Duration::from_secs(1);
/// Time between two attempts to start, after a failure that may pass.
const START_RETRY: Duration = Duration::from_secs(3);
/// Time for the tool that asked the agent to leave to receive the result.
const REPLY_LIMIT: Duration = Duration::from_secs(5);

/// Runs until stopped.
pub(crate) fn run(args: &AgentArgs, out: Out) -> anyhow::Result<()> {
    let loaded = Loaded::load(&args.settings)?;
    if args.write_config {
        return out.text(settings::write(&loaded).trim_end());
    }
    let logging = Logging::start(&loaded.settings.log, loaded.settings.log_format);
    let wants_keeper = loaded.settings.keeper && loaded.settings.dir.is_some() && !supervisor::is_kept();
    if wants_keeper && let Some(code) = supervisor::keep(&loaded.settings) {
        std::process::exit(code.into());
    }
    let settings = loaded.start()?;
    check_no_ca(settings.dir())?;
    let reload = Reload::new(args.settings.clone(), &settings);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2) // one member is one loop and one task per request
        .enable_all()
        .build()
        .context("cannot start threads")?;
    let result = runtime.block_on(live(settings, reload, logging, out));
    // An interrupted enrolment may still wait for the CA. The next start tries again with the same key.
    runtime.shutdown_timeout(END_LIMIT);
    result
}

async fn live(
    mut settings: AgentSettings,
    reload: Reload<AgentSettings>,
    logging: Logging,
    out: Out,
) -> anyhow::Result<()> {
    let (mut signals, hangups, mut keeper) = (Signals::new()?, Hangups::new()?, supervisor::Watch::new()?);
    // A second agent would otherwise only learn that a port is in use.
    check_unused(settings.dir())?;
    let mut servers = Servers::bind(&settings).await?;
    let is_enrolled = settings.dir().join(CERTIFICATE_FILE).exists();
    settings.read_invite(is_enrolled)?;
    let starting = start(&settings);
    let client = tokio::select! {
        client = starting => client?,
        () = signals.next() => bail!("stopped before the agent had started"),
        () = keeper.killed() => bail!("the agent's parent process was killed"),
    };
    let page = servers.member_started(&client);
    let control = match server::bind(settings.dir(), settings.control_socket.as_deref()) {
        Err(error) if failure::is_unwritable(&error) => {
            tracing::warn!("tools such as `ifrit members` cannot reach this agent: {error:#}");
            None
        }
        bound => Some(bound?),
    };
    print_started(&client, &settings, page.is_some(), out)?;
    // It ends with the member.
    tokio::spawn(systemd::follow(client.clone()));
    let (settings, current) = watch::channel(settings);
    let live = reload::Live { client: client.clone(), logging, settings };
    let reloading = tokio::spawn(reload::at_hangups(hangups, reload, live));
    let (leave, mut leaves) = mpsc::channel(1);
    // Before anybody else can take the first subscription, which misses nothing.
    let events = client.events();
    let (listener, socket) = control.unzip();
    let serving = listener.map(|listener| {
        tokio::spawn(server::serve(listener, client.clone(), leave.clone(), current.clone(), page))
    });
    let end = tokio::select! {
        () = signals.next() => End::Signal,
        Some(request) = leaves.recv() => End::Leave(request),
        end = own_end(events, client.id()) => end,
        () = keeper.killed() => End::KeeperKilled,
    };
    systemd::stopping();
    drop(servers);
    // While the directory is still locked: another agent may create its own socket there.
    drop(socket);
    if let Some(serving) = serving {
        serving.abort();
    }
    reloading.abort();
    let (leaves, dir) = {
        let settings = current.borrow();
        (settings.leave_on_stop, settings.dir().to_owned())
    };
    match end {
        End::Signal if leaves => leave_network(&client, &mut signals, out).await,
        End::Signal => {
            client.stop().await.ok();
            print_end(
                out,
                "stopped",
                "stopped, but still a member: if the agent starts again soon, nobody notices",
            )
        }
        End::Leave(request) => leave_on_request(&client, request, out).await,
        End::Revoked => {
            client.stop().await.ok();
            Err(bad_input(
                "the CA has revoked this member: to join again, use another directory and a new invite",
            ))
        }
        End::KeeperKilled => {
            client.abort().await.ok();
            supervisor::report_killed_keeper(&dir);
            bail!("the agent's parent process was killed")
        }
        End::Died => bail!("the member has stopped because of an error: see the log"),
    }
}

enum End {
    Signal,
    Leave(LeaveRequest),
    Revoked,
    KeeperKilled,
    Died,
}

/// Waits until the CA revokes this member (R14), or its loop ends.
async fn own_end(mut events: Events, me: MemberId) -> End {
    while let Some(event) = events.next().await {
        if matches!(event, Event::Revoked { member } if member.id == me) {
            return End::Revoked;
        }
    }
    End::Died
}

/// Starts the member. After a failure that may pass, such as a wrong clock, it tries again.
async fn start(settings: &AgentSettings) -> anyhow::Result<Client> {
    let mut is_logged = false;
    loop {
        let error = match builder(settings)?.start().await {
            Ok(client) => return Ok(client),
            Err(error) => error,
        };
        let Some(why) = failure::that_may_pass(&error) else {
            return Err(failure::explain_start(error, settings));
        };
        if !is_logged {
            tracing::warn!("{why}");
        }
        is_logged = true;
        systemd::waiting(&why);
        sleep(START_RETRY).await;
    }
}

fn builder(settings: &AgentSettings) -> anyhow::Result<Builder> {
    let mut builder = ifrit_tokio::builder()
        .data_dir(settings.dir())
        .bind(settings.listen)
        .limits(settings.limits())
        .recovery(settings.recovery())
        .on_request(|_, body| async move { Ok(body) });
    if let Some(invite) = &settings.invite() {
        builder = builder.invite(invite);
    }
    if let Some(ca) = &settings.ca {
        builder = builder.ca(&*ca.0);
    }
    if let Some(file) = &settings.open {
        let root = std::fs::read(file);
        let root = root.map_err(|error| bad_input(format!("cannot read {}: {error}", file.display())))?;
        tracing::warn!(
            "this is an open network: anybody who has {} can add members, so it tolerates no liars",
            file.display()
        );
        builder = builder.open_network(root);
    }
    if let Some(minor) = minor_for_tests()? {
        builder = builder.set_protocol_minor(minor);
    }
    builder = builder.tags(settings.name_and_tags());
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

/// The minor version of the wire protocol, for tests of upgrades.
fn minor_for_tests() -> anyhow::Result<Option<u16>> {
    let Some(minor) = std::env::var_os("IFRIT_TEST_MINOR") else { return Ok(None) };
    let minor = minor.to_str().and_then(|minor| minor.parse().ok());
    minor.map(Some).ok_or_else(|| bad_input("IFRIT_TEST_MINOR must be a number below 65536"))
}

fn print_started(client: &Client, settings: &AgentSettings, has_page: bool, out: Out) -> anyhow::Result<()> {
    let (id, addr, dir) = (client.id(), client.local_addr(), settings.dir().display().to_string());
    let reached = settings.control_socket.as_deref().unwrap_or_else(|| settings.dir()).display();
    tracing::info!(version = env!("CARGO_PKG_VERSION"), %id, %addr, network = %client.network().id, "started");
    if has_page {
        tracing::info!("the web page is open; `ifrit web --dir {reached}` prints its address");
    }
    let text = format!(
        "{} runs on {addr}.\nTo see the members: ifrit members --dir {reached}    To stop: Ctrl-C",
        paint(BOLD, id)
    );
    out.print(&json!({ "agent": "started", "id": id.to_string(), "addr": addr, "dir": dir }), text)
}

async fn leave_network(client: &Client, signals: &mut Signals, out: Out) -> anyhow::Result<()> {
    tokio::select! {
        left = client.leave() => left?,
        () = signals.next() => bail!("stopped before the agent had left: the others will report it down"),
    }
    print_end(out, "left", "left the network and stopped")
}

async fn leave_on_request(client: &Client, request: LeaveRequest, out: Out) -> anyhow::Result<()> {
    let left = client.leave().await.map_err(|error| error.to_string());
    let failed = left.clone().err();
    if request.done.send(left).is_ok() {
        let _ = timeout(REPLY_LIMIT, request.answered).await;
    }
    match failed {
        None => print_end(out, "left", "left the network and stopped"),
        Some(error) => bail!("could not leave: {error}"),
    }
}

fn print_end(out: Out, what: &str, text: &str) -> anyhow::Result<()> {
    out.print(&json!({ "agent": what }), text)
}
