//! `ifrit ca serve`: runs the CA service.

use super::admin::{self, socket_path, to_cli_error};
use crate::{
    agent::{
        logging::Logging,
        signals::{Hangups, Signals},
        systemd,
    },
    output::{BOLD, DIM, Out, error::bad_input, paint, stream},
    settings::{
        self, Flags, Loaded, Reload, Settings,
        ca::CaSettings,
        directory::{Access, bind_socket, connect_socket},
    },
};
use anyhow::{Context, bail};
use clap::Args;
use ifrit_node::{
    ca::{self, ServeError, Server},
    limits::CONTACTS_MAX,
};
use serde_json::json;
use std::pin::pin;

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
    #[command(flatten)]
    pub(crate) settings: Flags<CaSettings>,
}

pub(super) fn run(args: &ServeArgs, out: Out) -> anyhow::Result<()> {
    let loaded = Loaded::load(&args.settings)?;
    if args.write_config {
        return out.text(settings::write(&loaded).trim_end());
    }
    stream::detach().context("failed to start the log writer")?;
    let settings = loaded.start()?;
    if settings.contacts > CONTACTS_MAX {
        return Err(bad_input(format!(
            "contacts must be at most {CONTACTS_MAX}, got {}",
            settings.contacts
        )));
    }
    let lifetime = settings.cert_lifetime.map(|span| span.0);
    let logging = Logging::start(&settings.log, settings.log_format);
    let mut reload = Reload::new(args.settings.clone(), &settings);
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.context("failed to start the runtime")?.block_on(async {
        let (mut signals, mut hangups) = (Signals::new()?, Hangups::new()?);
        let server = start(&settings).await?;
        lifetime.map_or(Ok(()), |lifetime| server.ca().set_lifetime(lifetime)).map_err(to_cli_error)?;
        settings.grace.map_or(Ok(()), |grace| server.ca().set_grace(grace.0))?;
        let (listener, _socket) = bind_socket(socket_path(settings.dir()), Access::OWNER)?;
        let mut admin_server = pin!(admin::serve(listener, server.ca().clone(), server.address().to_owned()));
        let network = server.ca().root().params.id.to_string();
        out.print(
            &json!({ "serving": server.local_addr(), "address": server.address(), "network": network }),
            format!(
                "The CA of network {} is listening on {}. Invites point to {}.\n{}",
                paint(BOLD, &network),
                paint(BOLD, server.local_addr()),
                server.address(),
                paint(
                    DIM,
                    format!("Invite: ifrit ca invite --dir {}    Stop: Ctrl-C", settings.dir().display())
                )
            ),
        )?;
        systemd::ready(&format!("listening on {}", server.local_addr()));
        loop {
            tokio::select! {
                () = signals.next() => break,
                () = &mut admin_server => {}
                true = hangups.next() => {}
            }
            // Only `log` can be changed at runtime.
            let change = async { reload.read().map_or(Ok(()), |(settings, _)| logging.set(&settings.log)) };
            systemd::reloading(change).await?;
        }
        systemd::stopping();
        server.stop().await;
        Ok(())
    })
}

async fn start(settings: &CaSettings) -> anyhow::Result<Server> {
    let dir = settings.dir();
    if connect_socket(&socket_path(dir)).is_ok() {
        bail!("`ifrit ca serve` is already running for {}", dir.display());
    }
    let mut builder = ca::builder(dir).listen(settings.listen).contacts(settings.contacts);
    if let Some(address) = &settings.advertise {
        builder = builder.advertise(&address.0);
    }
    builder.start().await.map_err(|error| match error {
        ServeError::Ca(error) => to_cli_error(error),
        ServeError::NoAddress(addr) => bad_input(format!(
            "{addr} is a wildcard address: use --advertise HOST:PORT to specify where new members reach the CA"
        )),
        error => error.into(),
    })
}
