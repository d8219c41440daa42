//! Compares Ifrit with plain quinn (using the same windows) and with tonic over mutual TLS (the Go
//! library's stack). Each server is a separate process on this machine. Rounds are interleaved so
//! that machine noise affects all stacks equally, and results are medians.
//!
//! ```sh
//! cargo run --release --manifest-path tests/compare/Cargo.toml --bin requests -- [ROUNDS [STACK]...]
//! ```
//!
//! With the argument `overload`, `throughput` or `sharing`, it runs a comparison of [`wan`]
//! instead, which needs root.

mod bare;
mod certs;
mod chart;
mod grpc;
mod ours;
mod path;
mod wan;
mod workloads;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use certs::Certs;
use comfy_table::Table;
use grpc::Tuning;
use nix::unistd::Pid;
use std::{
    env,
    io::{self, BufRead, BufReader, Read},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    process::{Child, Command, Stdio},
    time::Duration,
};
use workloads::{Contender, ROWS, round};

/// `ethernet` and `jumbo` are Ifrit with the largest packets that such networks carry.
const STACKS: [&str; 6] = ["ifrit", "ethernet", "jumbo", "single-runtime", "quinn", "tonic"];
/// Default number of rounds, after one that warms up.
const ROUNDS: usize = 7;
/// The first argument of a server process. Its stack and its address follow.
const SERVE: &str = "--serve";
const LOOPBACK: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// The client of a stack under test.
#[derive(Clone)]
enum Stack {
    Ours(ours::Ours),
    Bare(bare::Bare),
    Grpc(grpc::Grpc),
}

impl Stack {
    async fn connect(
        name: &str,
        bind: SocketAddr,
        server: SocketAddr,
        certs: &Certs,
    ) -> Result<Self> {
        Ok(match name {
            "ifrit" | "ethernet" | "jumbo" | "single-runtime" | ours::WITH_LIMIT => {
                Self::Ours(ours::connect(bind, server, name).await?)
            }
            "quinn" => Self::Bare(bare::connect(server, certs).await?),
            _ => Self::Grpc(grpc::connect(server, Tuning::of(name), certs).await?),
        })
    }

    async fn round(&self, server: &Child) -> Result<[f64; ROWS.len()]> {
        round(self, Pid::from_raw(server.id().try_into()?)).await
    }
}

impl Contender for Stack {
    async fn request(&self, body: Bytes, timeout: Duration) -> Result<usize> {
        match self {
            Self::Ours(client) => client.request(body, timeout).await,
            Self::Bare(client) => client.request(body, timeout).await,
            Self::Grpc(client) => client.request(body, timeout).await,
        }
    }

    async fn send(&self, total: usize, size: usize) -> Result<()> {
        match self {
            Self::Ours(client) => client.send(total, size).await,
            Self::Bare(client) => client.send(total, size).await,
            Self::Grpc(client) => client.send(total, size).await,
        }
    }
}

/// Prints the address of a new server, and runs it until the parent process closes standard input.
async fn serve(name: &str, bind: SocketAddr) -> Result<()> {
    let certs = Certs::from_env()?;
    let (addr, _member) = match name {
        "ifrit" | "ethernet" | "jumbo" | "single-runtime" | ours::WITH_LIMIT => {
            let member = ours::serve(bind, name).await?;
            (member.local_addr(), Some(member))
        }
        "quinn" => (bare::serve(&certs)?, None),
        _ => (grpc::serve(bind, Tuning::of(name), &certs).await?, None),
    };
    println!("{}", path::mirror(addr));

    tokio::task::spawn_blocking(|| io::stdin().read_to_end(&mut Vec::new())).await??;
    Ok(())
}

fn spawn_server(name: &str, bind: SocketAddr, certs: &Certs) -> Result<(Child, SocketAddr)> {
    let mut command = Command::new(env::current_exe()?);
    command.args([SERVE, name, &bind.to_string()]).envs(certs.to_env());
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut server = command.spawn()?;

    let mut line = String::new();
    BufReader::new(server.stdout.as_mut().context("no output")?).read_line(&mut line)?;
    Ok((server, line.trim().parse().context("the server has failed to start")?))
}

/// Formats the median of one row, and its range.
fn summary(rounds: &[[f64; ROWS.len()]], row: usize) -> String {
    let mut samples = Vec::from_iter(rounds.iter().map(|round| round[row]));
    samples.sort_by(f64::total_cmp);
    format!(
        "{:.0} ({:.0} to {:.0})",
        samples[samples.len() / 2],
        samples[0],
        samples[samples.len() - 1]
    )
}

#[tokio::main]
async fn main() -> Result<()> {
    let args = Vec::from_iter(env::args().skip(1));
    let args = Vec::from_iter(args.iter().map(String::as_str));
    let (rounds, names) = match args[..] {
        [SERVE, name, bind] => return serve(name, bind.parse()?).await,
        ["overload"] => return wan::overload(&certs::make()?).await,
        ["throughput"] => return wan::throughput(&certs::make()?).await,
        ["sharing"] => return wan::sharing(&certs::make()?).await,
        [] => (ROUNDS, &STACKS[..]),
        [rounds] => (rounds.parse()?, &STACKS[..]),
        [rounds, ref names @ ..] => (rounds.parse()?, names),
    };
    if rounds == 0 || !names.iter().all(|name| STACKS.contains(name)) {
        bail!("usage: requests [ROUNDS [STACK]...], where the stacks are {STACKS:?}");
    }

    let certs = certs::make()?;
    let mut servers = Vec::new();
    let mut stacks = Vec::new();
    for name in names {
        let (server, addr) = spawn_server(name, LOOPBACK, &certs)?;
        let stack = Stack::connect(name, LOOPBACK, addr, &certs).await?;
        stack.round(&server).await?;

        servers.push(server);
        stacks.push((stack, Vec::new()));
    }

    for _ in 0..rounds {
        for ((stack, samples), server) in stacks.iter_mut().zip(&servers) {
            samples.push(stack.round(server).await?);
        }
    }

    let mut table = Table::new();
    table.set_header(["workload"].iter().chain(names));
    for (row, label) in ROWS.into_iter().enumerate() {
        let cells = stacks.iter().map(|(_, samples)| summary(samples, row));
        table.add_row([label.to_owned()].into_iter().chain(cells));
    }
    println!("{table}\nmedians and ranges of {rounds} interleaved rounds");

    for mut server in servers {
        server.wait()?;
    }
    Ok(())
}
