//! Simulated hosts on one machine. Each host is a network namespace, connected by a veth pair to a
//! bridge in a separate hub namespace.
//!
//! ```text
//!   host 0  10.77.0.1 ──┐
//!   host 1  10.77.0.2 ──┤ bridge in the hub, where 10.77.0.254 is the CA
//!   ...                 ┘
//! ```
//! nftables drops packets at the receiving host, so a partition can be one-way.

use std::{
    fs,
    io::Write,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{
        LazyLock,
        atomic::{AtomicUsize, Ordering},
    },
};

/// The CA's address.
pub(crate) const HUB: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 254);

/// Port of a containerised agent, both inside the container and on its host.
const PUBLISHED: u16 = 8301;

/// A set of network namespaces, removed on drop. Labs are isolated from each other, so tests can
/// run concurrently.
pub(crate) struct Lab {
    /// Name prefix of this lab's namespaces.
    prefix: String,
}

/// A container on a host's default bridge, removed on drop.
pub(crate) struct Container {
    namespace: String,
}

/// Network faults injected into a host's incoming traffic.
#[derive(Clone, Debug, Default)]
pub(crate) struct Faults {
    /// Hosts whose packets are dropped.
    pub(crate) drop_from: Vec<usize>,
    /// Percentage of UDP packets to drop.
    pub(crate) loss: u8,
    /// Whether a stateful firewall drops everything except replies to the host's own packets.
    pub(crate) firewall: bool,
}

/// Returns the reason why labs are unavailable on this machine, or `None` if they work.
pub(crate) fn unavailable_reason() -> Option<&'static str> {
    static MISSING: LazyLock<Option<String>> = LazyLock::new(|| {
        remove_leftovers();
        let probe = format!("ifrit-{}-probe", std::process::id());
        let faults = Faults { drop_from: vec![0], loss: 1, firewall: true };
        let result =
            run("ip", &["netns", "add", &probe]).and_then(|_| nft(&probe, &rules(&faults)));
        let _ = run("ip", &["netns", "del", &probe]);
        result.err()
    });
    MISSING.as_deref()
}

pub(crate) fn ip(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, host as u8 + 1)
}

pub(crate) fn addr(host: usize, port: u16) -> SocketAddr {
    (ip(host), port).into()
}

/// Lists all network namespaces on this machine.
fn namespaces() -> Vec<String> {
    let listed = run("ip", &["netns", "list"]).unwrap_or_default();
    listed.lines().filter_map(|line| Some(line.split(' ').next()?.to_owned())).collect()
}

/// Returns the directory whose files `ip` mounts over /etc in a namespace.
fn etc(namespace: &str) -> PathBuf {
    Path::new("/etc/netns").join(namespace)
}

/// Removes a namespace, its processes and its /etc overrides, ignoring any that do not exist.
fn remove(namespace: &str) {
    for pid in run("ip", &["netns", "pids", namespace]).unwrap_or_default().lines() {
        let _ = run("sh", &["-c", &format!("kill -9 {pid}")]);
    }
    let _ = fs::remove_dir_all(etc(namespace));
    let _ = run("ip", &["netns", "del", namespace]);
}

/// Removes namespaces left behind by killed test processes.
fn remove_leftovers() {
    for name in &namespaces() {
        let pid = name.strip_prefix("ifrit-").and_then(|rest| rest.split('-').next());
        if pid
            .is_some_and(|pid| pid.parse::<u32>().is_ok() && !Path::new("/proc").join(pid).exists())
        {
            remove(name);
        }
    }
}

impl Lab {
    pub(crate) fn new(count: usize) -> Self {
        static LABS: AtomicUsize = AtomicUsize::new(0);
        let number = LABS.fetch_add(1, Ordering::Relaxed);
        let lab = Self { prefix: format!("ifrit-{}-{number}-", std::process::id()) };
        let hub = lab.hub();
        run_ip(&["netns", "add", &hub]);
        run_ip(&["-n", &hub, "link", "add", "switch", "type", "bridge"]);
        run_ip(&["-n", &hub, "addr", "add", &format!("{HUB}/24"), "dev", "switch"]);
        for link in ["lo", "switch"] {
            run_ip(&["-n", &hub, "link", "set", link, "up"]);
        }
        for host in 0..count {
            let (name, port) = (lab.host(host), format!("port{host}"));
            run_ip(&["netns", "add", &name]);
            run_ip(&[
                "link", "add", "eth0", "netns", &name, "type", "veth", "peer", "name", &port,
                "netns", &hub,
            ]);
            run_ip(&["-n", &hub, "link", "set", &port, "master", "switch", "up"]);
            for link in ["lo", "eth0"] {
                run_ip(&["-n", &name, "link", "set", link, "up"]);
            }
            lab.add_addr(host, ip(host));
        }
        lab
    }

    /// Returns the name of the hub's namespace.
    pub(crate) fn hub(&self) -> String {
        format!("{}hub", self.prefix)
    }

    fn host(&self, host: usize) -> String {
        format!("{}{host}", self.prefix)
    }

    /// Wraps `command` to run on `host`.
    pub(crate) fn on(&self, host: usize, command: &Command) -> Command {
        inside(&self.host(host), command)
    }

    /// Wraps `command` to run on the CA's host.
    pub(crate) fn in_hub(&self, command: &Command) -> Command {
        inside(&self.hub(), command)
    }

    /// Adds an address to a host. The host's default route points to the hub, which does not
    /// forward packets.
    pub(crate) fn add_addr(&self, host: usize, ip: Ipv4Addr) {
        run_ip(&["-n", &self.host(host), "addr", "add", &format!("{ip}/24"), "dev", "eth0"]);
        run_ip(&["-n", &self.host(host), "route", "replace", "default", "via", &HUB.to_string()]);
    }

    /// Removes an address from a host.
    pub(crate) fn remove_addr(&self, host: usize, ip: Ipv4Addr) {
        run_ip(&["-n", &self.host(host), "addr", "del", &format!("{ip}/24"), "dev", "eth0"]);
    }

    /// Makes the DNS server unreachable, so that every lookup hangs for longer than the test
    /// timeout.
    pub(crate) fn break_dns(&self, host: usize) {
        let lost = "table inet names {
                      chain incoming {
                        type filter hook input priority 0;
                        udp dport 53 drop
                      }
                    }\n";
        nft(&self.hub(), lost).unwrap_or_else(|error| panic!("{error}"));
        self.use_hub_as_name_server(host, "timeout:30 attempts:5");
    }

    /// Configures the resolver of the processes that start on `host` from now on.
    pub(crate) fn use_hub_as_name_server(&self, host: usize, options: &str) {
        let dir = etc(&self.host(host));
        fs::create_dir_all(&dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display()));
        let written =
            fs::write(dir.join("resolv.conf"), format!("nameserver {HUB}\noptions {options}\n"));
        written.unwrap_or_else(|error| panic!("{}: {error}", dir.display()));
    }

    /// Starts a container on a host and publishes its agent's port, as Docker does. New connections
    /// are routed to this container.
    pub(crate) fn container(&self, host: usize, ip: Ipv4Addr) -> Container {
        let (outside, namespace) = (self.host(host), format!("{}{host}-{ip}", self.prefix));
        let gateway = Ipv4Addr::new(172, 17, 0, 1);
        if run("ip", &["-n", &outside, "link", "show", "docker0"]).is_err() {
            run_ip(&["-n", &outside, "link", "add", "docker0", "type", "bridge"]);
            run_ip(&["-n", &outside, "addr", "add", &format!("{gateway}/16"), "dev", "docker0"]);
            run_ip(&["-n", &outside, "link", "set", "docker0", "up"]);
            let forward = "echo 1 >/proc/sys/net/ipv4/ip_forward";
            run_ip(&["netns", "exec", &outside, "sh", "-c", forward]);
        }
        let (last, name) = (ip.octets()[3], &namespace);
        run_ip(&["netns", "add", name]);
        let port = format!("veth{last}");
        run_ip(&[
            "link", "add", "eth0", "netns", name, "type", "veth", "peer", "name", &port, "netns",
            &outside,
        ]);
        run_ip(&["-n", &outside, "link", "set", &port, "master", "docker0", "up"]);
        run_ip(&["-n", name, "addr", "add", &format!("{ip}/16"), "dev", "eth0"]);
        for link in ["lo", "eth0"] {
            run_ip(&["-n", name, "link", "set", link, "up"]);
        }
        run_ip(&["-n", name, "route", "add", "default", "via", &gateway.to_string()]);
        let rules = format!(
            "table ip docker {{ }}
             delete table ip docker
             table ip docker {{
               chain incoming {{
                 type nat hook prerouting priority -100;
                 iifname \"eth0\" udp dport {PUBLISHED} dnat to {ip}
               }}
               chain outgoing {{
                 type nat hook postrouting priority 100;
                 ip saddr 172.17.0.0/16 oifname \"eth0\" masquerade
               }}
             }}\n"
        );
        nft(&outside, &rules).unwrap_or_else(|error| panic!("host {host}: {error}"));
        Container { namespace }
    }

    pub(crate) fn set(&self, host: usize, faults: &Faults) {
        nft(&self.host(host), &rules(faults))
            .unwrap_or_else(|error| panic!("host {host}: {error}"));
    }

    /// Applies one nftables rule to all of a host's incoming packets, in addition to its
    /// [`Faults`]. Replaces the previous rule.
    pub(crate) fn filter(&self, host: usize, rule: &str) {
        let rules = format!(
            "table inet extra {{ }}
             delete table inet extra
             table inet extra {{
               chain incoming {{
                 type filter hook input priority 0;
                 {rule}
               }}
             }}\n"
        );
        nft(&self.host(host), &rules).unwrap_or_else(|error| panic!("host {host}: {error}"));
    }

    /// Returns the number of packets dropped at `host` since its faults were last set.
    pub(crate) fn dropped(&self, host: usize) -> u64 {
        let listed =
            run("ip", &["netns", "exec", &self.host(host), "nft", "-j", "list", "counters"]);
        let listed: serde_json::Value =
            serde_json::from_str(&listed.expect("failed to list counters")).expect("valid JSON");
        let counters = listed["nftables"].as_array().expect("`nftables` is an array");
        counters.iter().filter_map(|item| item["counter"]["packets"].as_u64()).sum()
    }
}

impl Container {
    /// Wraps `command` to run in this container.
    pub(crate) fn on(&self, command: &Command) -> Command {
        inside(&self.namespace, command)
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        remove(&self.namespace);
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        for name in namespaces().iter().filter(|name| name.starts_with(&self.prefix)) {
            remove(name);
        }
    }
}

fn rules(faults: &Faults) -> String {
    let sources =
        faults.drop_from.iter().map(|host| ip(*host).to_string()).collect::<Vec<_>>().join(", ");
    let cut = if sources.is_empty() {
        String::new()
    } else {
        format!("ip saddr {{ {sources} }} counter name taken drop")
    };
    let lost = match faults.loss {
        0 => String::new(),
        loss => format!("meta l4proto udp numgen random mod 100 < {loss} counter name taken drop"),
    };
    let firewall = if faults.firewall { "ct state new counter name taken drop" } else { "" };
    // Declare the table first, so that the delete succeeds even if it did not exist.
    format!(
        "table inet weather {{ }}
         delete table inet weather
         table inet weather {{
           counter taken {{ }}
           chain incoming {{
             type filter hook input priority 0;
             iifname != \"eth0\" accept
             {cut}
             {lost}
             {firewall}
           }}
         }}\n"
    )
}

fn nft(namespace: &str, rules: &str) -> Result<(), String> {
    let mut command = Command::new("ip");
    command
        .args(["netns", "exec", namespace, "nft", "-f", "-"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| format!("ip: {error}"))?;
    let stdin = child.stdin.take();
    let written = stdin.map_or(Ok(()), |mut stdin| stdin.write_all(rules.as_bytes()));
    let output = child.wait_with_output().map_err(|error| format!("nft: {error}"))?;
    match written {
        Ok(()) if output.status.success() => Ok(()),
        _ => Err(format!("nft: {}", String::from_utf8_lossy(&output.stderr).trim())),
    }
}

fn inside(namespace: &str, command: &Command) -> Command {
    let mut inside = Command::new("ip");
    inside.args(["netns", "exec", namespace]).arg(command.get_program()).args(command.get_args());
    for (key, value) in command.get_envs() {
        match value {
            Some(value) => inside.env(key, value),
            None => inside.env_remove(key),
        };
    }
    inside
}

fn run(program: &str, args: &[&str]) -> Result<String, String> {
    let output =
        Command::new(program).args(args).output().map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    } else {
        Err(format!(
            "{program} {}: {}",
            args.join(" "),
            String::from_utf8_lossy(&output.stderr).trim()
        ))
    }
}

fn run_ip(args: &[&str]) {
    run("ip", args).unwrap_or_else(|error| panic!("{error}"));
}
