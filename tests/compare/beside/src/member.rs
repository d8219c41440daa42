//! A single member in its own process. Prints its view on every change, and each value that it
//! receives. Reads commands from stdin and exits when stdin is closed.

use crate::{chitchat, foca, ifrit};
use anyhow::{Result, bail};
use std::{
    fmt::Display,
    io,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    process, thread,
};
use tokio::{
    runtime::Runtime,
    sync::mpsc::{self, UnboundedReceiver},
};

/// Commands read from stdin: either `lie`, or a key and a value to publish.
pub type Commands = UnboundedReceiver<String>;

/// Number of peers that the attacker contacts per round. Matches the gossip fanout of foca and
/// serf.
pub const FANOUT: usize = 3;

pub fn addr(member: usize) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 10_000 + member as u16).into()
}

/// Runs a member whose timeout is `extension` seconds longer than the default.
pub fn run(kind: &str, me: usize, count: usize, extension: f64, dir: &Path) -> Result<()> {
    let (sender, commands) = mpsc::unbounded_channel();
    thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            if sender.send(line).is_err() {
                break;
            }
        }
        process::exit(0);
    });
    Runtime::new()?.block_on(async {
        match kind {
            "ifrit" => ifrit::run(me, dir, commands).await,
            "foca" => foca::run(me, count, extension, commands).await,
            "chitchat" => chitchat::run(me, extension, commands).await,
            _ => bail!("unknown member kind: {kind}"),
        }
    })
}

pub fn report_view(others: impl IntoIterator<Item = impl Display>) {
    let others: Vec<String> = others.into_iter().map(|other| other.to_string()).collect();
    println!("sees {}", others.join(" "));
}

/// Prints the sequence number that prefixes `value`.
pub fn report_value(value: &str) {
    println!("has {}", value.split(':').next().unwrap_or_default());
}
