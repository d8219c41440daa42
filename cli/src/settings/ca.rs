//! Settings for `ifrit ca serve`.

use super::{
    flags::{Settings, defaults},
    values::{Endpoint, HostName, HostPort, LogFilter, LogFormat, Span, ip_port},
};
use crate::output::error::bad_input;
use clap::Args;
use ifrit_node::CONTACTS_MAX;
use serde::{Deserialize, Serialize};
use std::{
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

/// CA settings, each available as a flag, an environment variable and a config file key.
#[derive(Clone, Debug, Args, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CaSettings {
    /// The CA's directory; required
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
    /// Listen address of the HTTPS service; the default is reachable only from this machine
    #[arg(long, value_name = "ADDR:PORT", default_value_t = SocketAddr::from((Ipv4Addr::LOCALHOST, 8300)),
        value_parser = ip_port)]
    pub(crate) listen: SocketAddr,
    /// Address to embed in invites, if new members cannot reach the CA at its listen address
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Option<HostPort>,
    /// Number of contacts given to a new member; the default is also the maximum
    ///
    /// Contacts are chosen at random from the members that recently checked in with the CA.
    #[arg(long, value_name = "COUNT", default_value_t = CONTACTS_MAX)]
    pub(crate) contacts: usize,
    /// Lifetime of new certificates; the CA saves this value
    #[arg(long, value_name = "TIME")]
    pub(crate) cert_lifetime: Option<Span>,
    /// Time after its expiry during which a certificate can still be renewed; the CA saves this
    /// value
    #[arg(long, value_name = "TIME")]
    pub(crate) grace: Option<Span>,
    /// File with the rules by which workloads enrol with a platform's token; read again every 30 s
    #[arg(long, value_name = "FILE")]
    pub(crate) trust: Option<PathBuf>,
    /// Kubernetes ConfigMap to which the CA writes its fingerprint; must be in the CA's namespace
    #[arg(long, value_name = "NAME")]
    pub(crate) config_map: Option<String>,
    /// Serve /metrics and /healthz over HTTP; a port alone means 127.0.0.1:PORT
    #[arg(long, value_name = "[ADDR:]PORT")]
    pub(crate) metrics: Option<Endpoint>,
    /// Host name by which the address of --metrics is reached, in addition to IP addresses and
    /// localhost
    #[arg(long, value_name = "NAME")]
    pub(crate) allowed_host: Vec<HostName>,
    /// Log level: error, warn, info, debug or trace, optionally per module, as in
    /// `warn,ifrit=debug`
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    pub(crate) log: LogFilter,
    /// Log format
    #[arg(long, default_value = "text")]
    pub(crate) log_format: LogFormat,
}

impl Default for CaSettings {
    fn default() -> Self {
        defaults()
    }
}

impl Settings for CaSettings {
    const PREFIX: &'static str = "IFRIT_CA_";
    const LIVE: &'static [&'static str] = &["log"];

    fn directory(&self) -> Option<&Path> {
        self.dir.as_deref()
    }

    fn validate(&self) -> anyhow::Result<()> {
        if let Some(dir) = self.directory() {
            super::directory::check_root_version(dir)?;
        }

        if self.contacts > CONTACTS_MAX {
            return Err(bad_input(format!(
                "contacts must be at most {CONTACTS_MAX}, got {}",
                self.contacts
            )));
        }

        let port = self.listen.port();
        if port != 0 && self.metrics.is_some_and(|metrics| metrics.0.port() == port) {
            return Err(bad_input("metrics and listen have the same port: change one"));
        }

        if self.listen.ip().is_unspecified() && self.advertise.is_none() {
            return Err(bad_input(format!(
                "{} is a wildcard address: use --advertise HOST:PORT to specify where new members reach the CA",
                self.listen
            )));
        }
        Ok(())
    }
}
