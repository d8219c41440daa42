//! Settings for `ifrit agent`.

use super::{
    directory::{Access, check_socket_kind},
    flags::{Settings, defaults},
    service::ServiceSetting,
    tags::{self, Name, Tag},
    values::{
        DEFAULT_PORT, Domain, Endpoint, HostName, HostPort, HttpUrl, LogFilter, LogFormat, Mode,
        Secret, SeedAddr, Span, ip_port,
    },
};
use crate::{
    http::token::Token,
    output::error::{bad_input, unreadable},
};
use clap::{ArgAction, Args};
use ifrit_core::ADDRS_MAX;
use ifrit_driver::{
    driver::is_unrelated_file, host, service::SERVICES_MAX, store::CERTIFICATE_FILE,
};
use ifrit_node::{
    Tags,
    pki::{Invite, PlatformToken},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, SocketAddr},
    num::NonZeroU16,
    path::{Path, PathBuf},
};

/// Agent settings, each available as a flag, an environment variable and a config file key.
#[derive(Clone, Debug, Args, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct AgentSettings {
    /// Directory for the agent's key, certificate, state and control socket
    ///
    /// Required. Created if missing, and readable only by the agent's user.
    #[arg(long, help_heading = "Identity")]
    pub(crate) dir: Option<PathBuf>,
    /// Invite from `ifrit ca invite`, or @FILE to read it from a file
    ///
    /// An enrolled agent uses the invite only if its certificate can no longer be renewed. Keep it
    /// secret: anyone who has it can join the cluster. Command lines are visible to all local
    /// users, so prefer a file or the environment variable.
    #[arg(long, value_name = "@FILE", help_heading = "Identity")]
    pub(crate) join: Option<Secret>,
    /// Address of the CA, if it has changed since the invite was created
    ///
    /// Also required on first start if the identity was created with `ifrit ca issue` before `ifrit
    /// ca serve` had ever run. The agent saves the address.
    #[arg(long, value_name = "HOST:PORT", help_heading = "Identity")]
    pub(crate) ca: Option<HostPort>,
    /// File with a token from the platform, such as a Kubernetes service account's, used instead of
    /// an invite
    ///
    /// Requires --ca and --fingerprint. The file is read again for every renewal.
    #[arg(long, value_name = "FILE", help_heading = "Identity")]
    pub(crate) token_file: Option<PathBuf>,
    /// Fingerprint of the CA, as printed by `ifrit ca serve`; the token is sent to no other server
    #[arg(long, value_name = "HEX", help_heading = "Identity")]
    pub(crate) fingerprint: Option<String>,
    /// Directory from `ifrit ca issue`, such as a mounted Secret, to copy if --dir has no identity
    #[arg(long, value_name = "DIR", help_heading = "Identity")]
    pub(crate) identity: Option<PathBuf>,
    /// Shared secret of a cluster without a CA, used instead of an invite
    ///
    /// Created by `ifrit ca init --open`. Anyone who has it can add any number of members, so such
    /// a cluster has no Byzantine fault tolerance.
    #[arg(long, value_name = "FILE", help_heading = "Identity")]
    pub(crate) open: Option<PathBuf>,

    /// UDP address to listen on; port 0 selects a free port
    ///
    /// `[::]` uses both IPv4 and IPv6. It is the default on a host without a default route for
    /// IPv4.
    #[arg(long, value_name = "ADDR:PORT", help_heading = "Network",
        default_value_t = SocketAddr::from((Ipv4Addr::UNSPECIFIED, DEFAULT_PORT)), value_parser = ip_port)]
    pub(crate) listen: SocketAddr,
    /// Address at which peers reach this agent, if different from the listen address; up to 4
    ///
    /// Port 0 stands for the listen port. By default, an agent that listens on all interfaces
    /// advertises the local address that it uses to reach the CA or a seed.
    #[arg(long, value_name = "ADDR:PORT", value_delimiter = ',', help_heading = "Network",
        value_parser = ip_port)]
    pub(crate) advertise: Vec<SocketAddr>,
    /// Address of a seed member to contact, in addition to those provided by the CA; can be
    /// repeated
    ///
    /// Each seed is resolved and dialled again until it is a live member. An agent whose only seed
    /// is its own address starts a cluster by itself. The port defaults to 8301.
    #[arg(long, value_name = "HOST[:PORT]", value_delimiter = ',', help_heading = "Network")]
    pub(crate) seed_addr: Vec<SeedAddr>,

    /// Name that the member declares for itself, such as web-1
    ///
    /// Any member can declare any name, so only the id identifies a member, and tools show a
    /// declared name in quotes. For a name that the CA attests, use `ifrit ca invite --name`.
    ///
    /// May contain ASCII letters, digits, `-`, `_` and `.`, and must not start with `m-`.
    #[arg(long, help_heading = "Metadata")]
    pub(crate) name: Option<Name>,
    /// Tag that peers can filter by; can be repeated
    ///
    /// The name and tags are limited to 512 bytes in total.
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',', help_heading = "Metadata")]
    pub(crate) tags: Vec<Tag>,

    /// Service to offer, with a TCP check, or an HTTP check if there is a path; can be repeated
    ///
    /// The certificate must have a role of the same name. In the config file, a `[[service]]` table
    /// has `name`, `port`, and optionally `address`, `tags` and `check`, such as
    /// `{ http = "/health" }`, `{ tcp = 8080 }` or `{ ttl = "10s" }`.
    #[arg(long, value_name = "NAME:PORT[/PATH]", value_delimiter = ',', help_heading = "Services")]
    pub(crate) service: Vec<ServiceSetting>,
    /// Answer DNS queries for NAME.service.ifrit over UDP and TCP; a bare port binds to loopback
    ///
    /// There is no authentication.
    #[arg(long, value_name = "[ADDR:]PORT", help_heading = "Services")]
    pub(crate) dns: Option<Endpoint>,
    /// DNS domain to serve in addition to `ifrit`, such as `consul`
    #[arg(long, value_name = "DOMAIN", help_heading = "Services")]
    pub(crate) dns_domain: Option<Domain>,
    /// Maximum number of A or AAAA records in an answer, chosen at random; by default all
    ///
    /// Set it to 1 if clients resolve names with glibc, which sorts the addresses and so sends all
    /// traffic to one instance. Clients that balance over the whole list, such as gRPC, need all.
    /// SRV answers are not limited.
    #[arg(long, value_name = "COUNT", help_heading = "Services")]
    pub(crate) dns_address_limit: Option<NonZeroU16>,
    /// Data centre name in Consul's API and in names such as NAME.service.dc1.ifrit
    #[arg(long, value_name = "NAME", default_value = "dc1", help_heading = "Services")]
    pub(crate) datacenter: Domain,
    /// Time between withdrawing the agent's instances and leaving, in which proxies stop using them
    ///
    /// An agent without instances leaves at once.
    #[arg(long, value_name = "TIME", default_value = "5s", help_heading = "Services")]
    pub(crate) drain_time: Span,
    /// Serve the read-only part of Consul's API that proxies use; a bare port binds to loopback
    ///
    /// On any other address, clients must present the API's read token.
    #[arg(long, value_name = "[ADDR:]PORT", help_heading = "Services")]
    pub(crate) consul_api: Option<Endpoint>,

    /// Serve the HTTP API on TCP as well as on the control socket; a bare port binds to loopback
    ///
    /// Clients must present a token. The connection is not encrypted.
    #[arg(long, value_name = "[ADDR:]PORT", help_heading = "API")]
    pub(crate) api: Option<Endpoint>,
    /// File with the token for read-only access, instead of read.token in the directory
    ///
    /// Created with a random token if missing.
    #[arg(long, value_name = "FILE", help_heading = "API")]
    pub(crate) read_token_file: Option<PathBuf>,
    /// File with the token for full access, instead of write.token in the directory
    ///
    /// Created with a random token if missing.
    #[arg(long, value_name = "FILE", help_heading = "API")]
    pub(crate) write_token_file: Option<PathBuf>,
    /// URL to which requests and broadcasts from other members are posted
    ///
    /// Without it, requests fail, and the agent only forwards broadcasts to other members.
    #[arg(long, value_name = "URL", help_heading = "API")]
    pub(crate) app: Option<HttpUrl>,
    /// Number of requests that the application handles at once; required with --app
    ///
    /// Choose enough to keep its CPU cores or database connections busy. Further requests wait.
    #[arg(long, value_name = "N", help_heading = "API")]
    pub(crate) app_concurrency: Option<std::num::NonZeroUsize>,
    /// Path of the Unix socket for the API and `ifrit members`, instead of control.sock in the
    /// directory
    ///
    /// Pass this path to the tools as --dir. Other users cannot enter the agent's directory, so a
    /// shared socket must be elsewhere.
    #[arg(long, value_name = "PATH", help_heading = "API")]
    pub(crate) control_socket: Option<PathBuf>,
    /// Name or id of the group that owns the control socket and has full access to the API
    #[arg(long, value_name = "GROUP", help_heading = "API")]
    pub(crate) control_socket_group: Option<String>,
    /// Permissions of the control socket; 0660 if it has a group, otherwise 0600
    #[arg(long, value_name = "MODE", help_heading = "API")]
    pub(crate) control_socket_mode: Option<Mode>,
    /// Host name to accept in HTTP requests, in addition to addresses and `localhost`; can be
    /// repeated
    ///
    /// Other names are rejected, because any web page could use a name that resolves to this agent
    /// (DNS rebinding).
    #[arg(long, value_name = "HOST", value_delimiter = ',', help_heading = "API")]
    pub(crate) allowed_host: Vec<HostName>,

    /// Serve Prometheus /metrics, /healthz and /readyz over HTTP; a bare port binds to loopback
    ///
    /// There is no authentication. The metrics contain member ids, but no secrets.
    #[arg(long, value_name = "[ADDR:]PORT", help_heading = "Monitoring")]
    pub(crate) metrics: Option<Endpoint>,
    /// Serve a read-only web page on this loopback port; `ifrit web` prints its URL
    #[arg(long, value_name = "PORT", help_heading = "Monitoring")]
    pub(crate) web: Option<Endpoint>,
    /// Time after which a member that is down or gone is omitted from listings, counts and service
    /// lookups
    #[arg(long, value_name = "TIME", default_value = "1h", help_heading = "Monitoring")]
    pub(crate) hide_after: Span,
    /// Log level: error, warn, info, debug or trace, optionally per module, as in
    /// `warn,ifrit=debug`
    #[arg(long, value_name = "LEVEL", default_value = "info", help_heading = "Monitoring")]
    pub(crate) log: LogFilter,
    /// Log format
    #[arg(long, default_value = "text", help_heading = "Monitoring")]
    pub(crate) log_format: LogFormat,
    /// Record all input to a file, for `ifrit-sim replay`
    ///
    /// Recordings from before a restart become FILE.1, FILE.2 and so on, and FILE.timeline keeps the
    /// latest events of all runs. Together they take up to 1 GiB. If the disk is full or too slow,
    /// the agent keeps running.
    ///
    /// Keep a recording secret. It has no private key, but contains the payloads of one-way
    /// messages. Whoever reads it while it is being written can hide a crash from this agent.
    #[arg(long, value_name = "FILE", help_heading = "Monitoring")]
    pub(crate) record: Option<PathBuf>,

    /// Leave the cluster when stopped by Ctrl-C or SIGTERM
    ///
    /// If false, these signals mean a restart in place, like SIGUSR2, and a host that does not
    /// return is reported down.
    #[arg(long, value_name = "true|false", help_heading = "Behaviour", default_value_t = true,
        action = ArgAction::Set, num_args = 0..=1, require_equals = true,
        default_missing_value = "true", hide_possible_values = true)]
    pub(crate) leave_on_stop: bool,
    /// Take this agent's instances out of lookups while it loses most packets to all peers
    ///
    /// The agent stays live. Lookups still return its instances if no other instance passes.
    #[arg(long, value_name = "true|false", help_heading = "Behaviour", default_value_t = true,
        action = ArgAction::Set, num_args = 0..=1, require_equals = true,
        default_missing_value = "true", hide_possible_values = true)]
    pub(crate) drain_when_lossy: bool,
    /// Notify peers immediately, with the cause, if the agent crashes or is killed
    ///
    /// The agent then runs as the child of a supervisor process, which holds no key, forwards
    /// signals and returns the agent's exit code. Set to false if a tool requires the process that
    /// it started to be the agent itself.
    #[arg(long, value_name = "true|false", help_heading = "Behaviour", default_value_t = true,
        action = ArgAction::Set, num_args = 0..=1, require_equals = true,
        default_missing_value = "true", hide_possible_values = true)]
    pub(crate) supervisor: bool,
}

impl Default for AgentSettings {
    fn default() -> Self {
        defaults()
    }
}

impl Settings for AgentSettings {
    const PREFIX: &'static str = "IFRIT_";
    const LIVE: &'static [&'static str] = &[
        "advertise",
        "seed_addr",
        "name",
        "tags",
        "service",
        "log",
        "leave_on_stop",
        "drain_time",
    ];

    fn directory(&self) -> Option<&Path> {
        self.dir.as_deref()
    }

    fn validate(&self) -> anyhow::Result<()> {
        self.validate_identity()?;
        self.validate_api()?;
        self.validate_new_files()?;
        self.validate_ports().map_err(bad_input)?;
        self.validate_addresses().map_err(bad_input)?;
        self.validate_services().map_err(bad_input)?;
        self.name_and_tags()
            .encode()
            .map_err(|error| bad_input(format!("name and tags: {error}")))?;
        Ok(())
    }
}

impl AgentSettings {
    fn validate_identity(&self) -> anyhow::Result<()> {
        if let Some(dir) = &self.dir {
            ifrit_driver::store::check_version(dir)
                .map_err(|error| bad_input(error.to_string()))?;
        }
        self.token()?;
        self.open_root()?;

        // Only the identity is copied, so the member would otherwise found a cluster of its own.
        let is_copied = self.identity.is_some() && !self.is_enrolled();
        if is_copied && self.ca.is_none() && self.seed_addr.is_empty() {
            return Err(bad_input("--identity requires --ca or --seed-addr"));
        }
        Ok(())
    }

    fn validate_api(&self) -> anyhow::Result<()> {
        self.socket_access()?;
        if let Some(path) = &self.control_socket {
            check_socket_kind(path)?;
        }

        let load = |file: &Option<PathBuf>, name: &str, is_used: bool| {
            let file = file.clone().or_else(|| Some(self.dir.as_ref()?.join(name)));
            match file {
                Some(file) if is_used => Token::load(&file),
                _ => Ok(None),
            }
        };
        let has_api = self.api.is_some();
        let is_consul_public = self.consul_api.is_some_and(|api| !api.0.ip().is_loopback());
        let read = load(&self.read_token_file, "read.token", has_api || is_consul_public)?;
        let write = load(&self.write_token_file, "write.token", has_api)?;

        let is_one_file = has_api
            && self.read_token_file.is_some()
            && self.read_token_file == self.write_token_file;
        if is_one_file || read.zip(write).is_some_and(|(read, write)| read.matches(write.text())) {
            return Err(bad_input(
                "the read token equals the write token, so readers could write: change one",
            ));
        }
        Ok(())
    }

    /// Checks the files that the agent creates. Of their directories, it creates only its own.
    fn validate_new_files(&self) -> anyhow::Result<()> {
        let mut files = Vec::new();
        if self.api.is_some() {
            files.extend([&self.read_token_file, &self.write_token_file]);
        }
        files.push(&self.record);

        for file in files.into_iter().flatten() {
            let parent = file.parent().filter(|dir| !dir.as_os_str().is_empty());
            if let Some(dir) = parent.filter(|dir| Some(*dir) != self.dir.as_deref()) {
                dir.metadata().map_err(|error| {
                    unreadable(format_args!("the directory of {}", file.display()), &error)
                })?;
            }
        }

        match &self.record {
            Some(file) if is_unrelated_file(file) => {
                let file = file.display();
                Err(bad_input(format!(
                    "{file} exists and is not a recording: record to a different file"
                )))
            }
            _ => Ok(()),
        }
    }

    fn validate_ports(&self) -> Result<(), String> {
        let listeners = [
            ("--api", self.api),
            ("--consul-api", self.consul_api),
            ("--dns", self.dns),
            ("--metrics", self.metrics),
            ("--web", self.web),
        ];
        let tcp: Vec<_> = listeners
            .into_iter()
            .filter_map(|(flag, endpoint)| Some((flag, endpoint?.0)))
            .collect();
        let udp: Vec<_> = self
            .dns
            .map(|dns| ("--dns", dns.0))
            .into_iter()
            .chain([("--listen", self.listen)])
            .collect();

        for sockets in [tcp, udp] {
            for (index, (flag, addr)) in sockets.iter().enumerate() {
                let conflict = sockets[..index].iter().find(|(_, other)| conflicts(*addr, *other));
                if let Some((other_flag, _)) = conflict {
                    let port = addr.port();
                    return Err(format!(
                        "{other_flag} and {flag} both use port {port}: change one"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Checks that the socket can receive what peers send to at least one advertised address.
    pub(crate) fn check_ip_versions(&self) -> Result<(), String> {
        let has_ipv4 = self.advertise.iter().any(|addr| addr.ip().to_canonical().is_ipv4());
        match self.advertise.first().filter(|_| !has_ipv4) {
            Some(addr) if self.listen.is_ipv4() => Err(format!(
                "--advertise {addr} needs an IPv6 socket: set --listen [::]:{}",
                self.listen.port()
            )),
            _ => Ok(()),
        }
    }

    fn validate_addresses(&self) -> Result<(), String> {
        if self.advertise.len() > ADDRS_MAX {
            return Err(format!("--advertise: use at most {ADDRS_MAX} addresses"));
        }
        if let Some(addr) = self.advertise.iter().find(|addr| addr.ip().is_unspecified()) {
            return Err(format!(
                "--advertise {addr}: use an address at which peers reach this agent"
            ));
        }

        if let Some(Endpoint(addr)) = self.web.filter(|web| !web.0.ip().is_loopback()) {
            return Err(format!(
                "--web {addr}: the page is not encrypted, so it must be on loopback. Specify only a port, and use `ssh -L` \
                 for remote access"
            ));
        }
        Ok(())
    }

    /// Checks that requests can reach the application. An agent starts even if they cannot, so that an
    /// upgrade does not take it out of the cluster.
    pub(crate) fn check_app(&self) -> Result<(), &'static str> {
        if self.app.is_some() && self.app_concurrency.is_none() {
            return Err(
                "requests are refused, because `app` needs `app_concurrency`: set it to the number of requests that the application can handle at once",
            );
        }
        Ok(())
    }

    fn validate_services(&self) -> Result<(), String> {
        let mut names = BTreeSet::new();
        for ServiceSetting { name, .. } in &self.service {
            if !names.insert(name) {
                return Err(format!(
                    "service {name} is defined twice: lookups list one instance per agent and service"
                ));
            }
        }

        if names.len() > SERVICES_MAX {
            return Err(format!("service: an agent offers at most {SERVICES_MAX} instances"));
        }
        Ok(())
    }

    /// Returns the secret of the open cluster, if one is configured.
    pub(crate) fn open_root(&self) -> anyhow::Result<Option<Vec<u8>>> {
        let Some(file) = &self.open else { return Ok(None) };

        // The usual error would print the secret.
        if file.to_string_lossy().contains("-----BEGIN") {
            return Err(bad_input("--open takes the path of root.pem, not its contents"));
        }
        let secret =
            host::system().read_text(file).map_err(|error| unreadable(file.display(), &error))?;
        Ok(Some(secret.into()))
    }

    pub(crate) fn is_enrolled(&self) -> bool {
        self.dir.as_ref().is_some_and(|dir| dir.join(CERTIFICATE_FILE).exists())
    }

    pub(crate) fn socket_access(&self) -> anyhow::Result<Access> {
        Access::new(
            self.control_socket_group.as_deref(),
            self.control_socket_mode.map(|mode| mode.0),
        )
    }

    /// Reads the invite from a file if `join` has the form `@FILE`.
    pub(crate) fn read_invite(&mut self, is_enrolled: bool) -> anyhow::Result<()> {
        let Some(Secret(text)) = &self.join else { return Ok(()) };
        let Some(file) = text.strip_prefix('@') else {
            if !is_enrolled && Path::new(text).is_file() {
                return Err(bad_input(format!("{text} is a file: use --join @{text}")));
            }
            return Ok(());
        };

        self.join = match host::system().read_text(file.as_ref()) {
            Ok(invite) if invite.trim().is_empty() && !is_enrolled => {
                return Err(bad_input(format!(
                    "{file} is empty: write an invite from `ifrit ca invite` to it"
                )));
            }
            Ok(invite) => Some(Secret(invite)),
            // An enrolled agent does not need the invite, so the user may have deleted the file.
            Err(error) if is_enrolled => {
                tracing::warn!(
                    "continuing without the invite, because {file} is unreadable: {error}"
                );
                None
            }
            Err(error) => {
                return Err(unreadable(format_args!("the invite from {file}"), &error));
            }
        };
        Ok(())
    }

    /// Returns the invite, with its CA address overridden by `ca` if set.
    pub(crate) fn invite(&self) -> Option<String> {
        let text = &self.join.as_ref()?.0;
        let invite = match (text.parse::<Invite>(), &self.ca) {
            (Ok(invite), Some(addr)) => Invite { ca: addr.0.clone(), ..invite }.to_string(),
            // Pass a malformed invite through unchanged; enrolment reports the error.
            _ => text.clone(),
        };
        Some(invite)
    }

    pub(crate) fn token(&self) -> anyhow::Result<Option<PlatformToken>> {
        let Some(file) = self.token_file.clone() else { return Ok(None) };

        let decode = |hex: &String| {
            data_encoding::HEXLOWER_PERMISSIVE.decode(hex.trim().as_bytes()).ok()?.try_into().ok()
        };
        let fingerprint = self.fingerprint.as_ref().and_then(decode);

        match (self.ca.clone(), fingerprint, &self.join, &self.open) {
            (Some(HostPort(ca)), Some(fingerprint), None, None) => {
                Ok(Some(PlatformToken { ca, fingerprint, file }))
            }
            _ => Err(bad_input(
                "--token-file requires --ca and --fingerprint (64 hex digits), and excludes --join and --open",
            )),
        }
    }

    /// Returns the advertised name and tags.
    pub(crate) fn name_and_tags(&self) -> Tags {
        tags::combine(self.name.as_ref(), &self.tags)
    }
}

/// Returns `true` if two sockets of the same protocol cannot be bound to these addresses at once.
fn conflicts(first: SocketAddr, second: SocketAddr) -> bool {
    let is_same_port = first.port() != 0 && first.port() == second.port();
    let is_same_family = first.is_ipv4() == second.is_ipv4();
    let has_wildcard = first.ip().is_unspecified() || second.ip().is_unspecified();
    is_same_port && (first.ip() == second.ip() || (is_same_family && has_wildcard))
}
