//! The settings of `ifrit ca serve`.

use super::{
    flags::{Settings, defaults},
    values::{HostPort, LogFilter, LogFormat, Span, ip_port},
};
use clap::Args;
use ifrit_node::limits::CONTACTS_MAX;
use serde::{Deserialize, Serialize};
use std::{
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

/// Each field is a flag, a variable and a key of the file.
#[derive(Clone, Debug, Args, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct CaSettings {
    /// The CA's directory; required
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
    /// The address of the HTTPS service; by default only this machine reaches it
    #[arg(long, value_name = "ADDR:PORT", default_value_t = SocketAddr::from((Ipv4Addr::LOCALHOST, 8300)),
        value_parser = ip_port)]
    pub(crate) listen: SocketAddr,
    /// The address at which newcomers reach it, if it listens on another one; invites contain it
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Option<HostPort>,
    /// How many members a newcomer is told of, at most the default
    ///
    /// They are chosen at random from those that contacted the CA recently.
    #[arg(long, value_name = "COUNT", default_value_t = CONTACTS_MAX)]
    pub(crate) contacts: usize,
    /// How long new certificates are valid; the CA remembers it
    #[arg(long, value_name = "TIME")]
    pub(crate) cert_lifetime: Option<Span>,
    /// What to log: error, warn, info, debug or trace, also per module, as in `warn,ifrit=debug`
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    pub(crate) log: LogFilter,
    /// How to log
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
}
