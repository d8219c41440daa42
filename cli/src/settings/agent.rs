//! The settings of `ifrit agent`.

use super::{
    flags::{Settings, defaults},
    tags::{self, Name, Tag},
    values::{Endpoint, HostName, HostPort, LogFilter, LogFormat, Secret, Size, Span, ip_port},
};
use crate::output::error::bad_input;
use clap::{ArgAction, Args};
use ifrit_core::config::RecoveryPolicy;
use ifrit_node::{Tags, limits::Limits, pki::Invite};
use serde::{Deserialize, Serialize};
use std::{
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

/// Each field is a flag, a variable and a key of the file.
#[derive(Clone, Debug, Args, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct AgentSettings {
    /// The agent's directory, for its key, certificate, state and control socket
    ///
    /// Required. The agent creates it if it is missing. Only its user may read it.
    #[arg(long, help_heading = "Identity")]
    pub(crate) dir: Option<PathBuf>,
    /// An invite from `ifrit ca invite`, or @FILE with one
    ///
    /// Not needed once the agent has enrolled. Keep it secret: anybody who has it can become a member. All
    /// users of a machine can see its command lines, so use a file or the variable.
    #[arg(long, value_name = "@FILE", help_heading = "Identity")]
    pub(crate) join: Option<Secret>,
    /// The CA's address, if it has changed since the invite was created
    ///
    /// Also needed once if `ifrit ca issue` created the identity before `ifrit ca serve` first ran. The agent
    /// remembers it.
    #[arg(long, value_name = "HOST:PORT", help_heading = "Identity")]
    pub(crate) ca: Option<HostPort>,
    /// The root certificate of a network without a CA, instead of an invite
    ///
    /// `ifrit ca init --open` creates it. Anybody who has it can add any number of members, so such a network
    /// tolerates no liars.
    #[arg(long, value_name = "FILE", help_heading = "Identity")]
    pub(crate) open: Option<PathBuf>,

    /// The address of the agent's UDP socket; port 0 takes any free port
    #[arg(long, value_name = "ADDR:PORT", help_heading = "Network",
        default_value_t = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 8301)), value_parser = ip_port)]
    pub(crate) listen: SocketAddr,
    /// The address at which others reach this agent, if it listens on another one; up to 4
    ///
    /// Port 0 means the listening port. By default, an agent that listens on all interfaces advertises the
    /// address from which it reaches the CA or a seed.
    #[arg(long, value_name = "ADDR:PORT", value_delimiter = ',', help_heading = "Network",
        value_parser = ip_port)]
    pub(crate) advertise: Vec<SocketAddr>,
    /// The address of a member to contact first, besides those that the CA names; repeat it for more
    ///
    /// Names are resolved again at every attempt, until one of them is a live member.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', help_heading = "Network")]
    pub(crate) seed_addr: Vec<HostPort>,

    /// A name for people, such as web-1; only ids identify members
    ///
    /// It has ASCII letters, digits, `-`, `_` and `.`, and does not begin with `m-`.
    #[arg(long, help_heading = "What others see")]
    pub(crate) name: Option<Name>,
    /// A tag that others can filter by; repeat it for more
    ///
    /// Name and tags have at most 512 bytes together.
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',', help_heading = "What others see")]
    pub(crate) tags: Vec<Tag>,

    /// Serve /metrics for Prometheus, /healthz and /readyz over HTTP; a port alone means loopback
    ///
    /// There is no authentication. The metrics contain member ids, but no secrets.
    #[arg(long, value_name = "[ADDR:]PORT", help_heading = "Monitoring")]
    pub(crate) metrics: Option<Endpoint>,
    /// A host name by which metrics may be requested, besides addresses and `localhost`; repeat it for more
    ///
    /// Other names are refused, because any web page can have a name that leads to this agent.
    #[arg(long, value_name = "HOST", value_delimiter = ',', help_heading = "Monitoring")]
    pub(crate) metrics_name: Vec<HostName>,
    /// Serve a read-only web page on this port of loopback; `ifrit web` prints its address
    #[arg(long, value_name = "PORT", help_heading = "Monitoring")]
    pub(crate) web: Option<Endpoint>,
    /// What to log: error, warn, info, debug or trace, also per module, as in `warn,ifrit=debug`
    #[arg(long, value_name = "LEVEL", default_value = "info", help_heading = "Monitoring")]
    pub(crate) log: LogFilter,
    /// How to log
    #[arg(long, default_value = "text", help_heading = "Monitoring")]
    pub(crate) log_format: LogFormat,
    /// Record all input to a new file, for `ifrit-sim replay`
    ///
    /// The recording does not contain the private key. If the disk is full or too slow, it ends, and the
    /// agent runs on.
    #[arg(long, value_name = "FILE", help_heading = "Monitoring")]
    pub(crate) record: Option<PathBuf>,

    /// Leave the network when stopped by Ctrl-C or SIGTERM
    ///
    /// By default the agent only stops. If it starts again soon, nobody notices.
    #[arg(long, value_name = "true|false", help_heading = "Behaviour", default_value_t = false,
        action = ArgAction::Set, num_args = 0..=1, require_equals = true,
        default_missing_value = "true", hide_possible_values = true)]
    pub(crate) leave_on_stop: bool,
    /// If the agent crashes or is killed, tell the others at once, and why
    ///
    /// For that the agent runs as a child process. Its parent has no key; it passes signals on and returns the agent's exit
    /// code. Use false if a tool must find the agent itself under the id of the process that it has started.
    #[arg(long, value_name = "true|false", help_heading = "Behaviour", default_value_t = true,
        action = ArgAction::Set, num_args = 0..=1, require_equals = true,
        default_missing_value = "true", hide_possible_values = true)]
    pub(crate) keeper: bool,
    /// Path of the socket for `ifrit members` and the other tools, if not control.sock in the directory
    ///
    /// At most about 90 bytes long. Give the tools this path as --dir.
    #[arg(long, value_name = "PATH", help_heading = "Behaviour")]
    pub(crate) control_socket: Option<PathBuf>,
    /// How long an agent with bad links stays degraded after they are good again
    ///
    /// The time doubles with each repetition, up to --degraded-max.
    #[arg(long, value_name = "TIME", help_heading = "Behaviour",
        default_value_t = Span(RecoveryPolicy::default().first))]
    pub(crate) degraded_min: Span,
    /// The upper limit of that time; after so long without a repetition it starts at --degraded-min again
    #[arg(long, value_name = "TIME", help_heading = "Behaviour",
        default_value_t = Span(RecoveryPolicy::default().longest))]
    pub(crate) degraded_max: Span,

    /// Messages of `ifrit send` that are answered at the same time; 0 refuses all
    #[arg(long, value_name = "COUNT", help_heading = "Limits", default_value_t = Limits::default().handlers)]
    pub(crate) handlers: usize,
    /// Events buffered for each slow reader, such as a tool or the log
    ///
    /// Beyond that the oldest are dropped, and the reader learns how many.
    #[arg(long, value_name = "COUNT", help_heading = "Limits", default_value_t = Limits::default().events)]
    pub(crate) events: usize,
    /// Size of the broadcasts buffered for each slow reader
    #[arg(long, value_name = "SIZE", help_heading = "Limits",
        default_value_t = Size(Limits::default().event_bytes))]
    pub(crate) event_size: Size,
    /// Size of the broadcasts kept for members that join late
    ///
    /// They are kept for up to 10 minutes, and at most 4 MiB per author.
    #[arg(long, value_name = "SIZE", help_heading = "Limits",
        default_value_t = Size(Limits::default().broadcast_kept))]
    pub(crate) broadcast_size: Size,
    /// Changes of members that `ifrit explain` remembers, about 1 kB each
    #[arg(long, value_name = "COUNT", help_heading = "Limits", default_value_t = Limits::default().history)]
    pub(crate) history: usize,
}

impl Default for AgentSettings {
    fn default() -> Self {
        defaults()
    }
}

impl Settings for AgentSettings {
    const PREFIX: &'static str = "IFRIT_";
    const LIVE: &'static [&'static str] = &["advertise", "seed_addr", "name", "tags", "log", "leave_on_stop"];

    fn directory(&self) -> Option<&Path> {
        self.dir.as_deref()
    }
}

impl AgentSettings {
    /// Reads the invite, if `join` names its file.
    pub(crate) fn read_invite(&mut self, is_enrolled: bool) -> anyhow::Result<()> {
        let Some(Secret(text)) = &self.join else { return Ok(()) };
        let Some(file) = text.strip_prefix('@') else {
            let is_file = !is_enrolled && Path::new(text).is_file();
            return if is_file {
                Err(bad_input(format!("{text} is a file: use --join @{text}")))
            } else {
                Ok(())
            };
        };
        self.join = match std::fs::read_to_string(file) {
            Ok(invite) => Some(Secret(invite)),
            // An enrolled agent does not need it, so the user may have deleted it.
            Err(_) if is_enrolled => None,
            Err(error) => return Err(bad_input(format!("cannot read the invite in {file}: {error}"))),
        };
        Ok(())
    }

    /// The invite, with the CA's present address.
    pub(crate) fn invite(&self) -> Option<String> {
        let text = &self.join.as_ref()?.0;
        let invite = match (text.parse::<Invite>(), &self.ca) {
            (Ok(invite), Some(addr)) => Invite { ca: addr.0.clone(), ..invite }.to_string(),
            // Enrolling says what is wrong with it.
            _ => text.clone(),
        };
        Some(invite)
    }

    /// Name and tags as others get them.
    pub(crate) fn name_and_tags(&self) -> Tags {
        tags::both(self.name.as_ref(), &self.tags)
    }

    pub(crate) fn limits(&self) -> Limits {
        let mut limits = Limits::default();
        limits.handlers = self.handlers;
        limits.events = self.events;
        limits.event_bytes = self.event_size.0;
        limits.broadcast_kept = self.broadcast_size.0;
        limits.history = self.history;
        limits
    }

    pub(crate) fn recovery(&self) -> RecoveryPolicy {
        RecoveryPolicy { first: self.degraded_min.0, longest: self.degraded_max.0 }
    }
}
