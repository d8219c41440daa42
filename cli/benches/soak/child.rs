//! The programs that the soak test runs on its hosts, as subcommands of its own executable.

use crate::{
    accuser::{self, links},
    common::dns,
};
use domain::base::{Rtype, iana::Rcode};
use ifrit::{Client, Context, Handlers, builder};
use ifrit_driver::store::load_identity;
use std::{
    net::SocketAddr,
    path::PathBuf,
    process::{Command, ExitCode},
    time::Duration,
};

/// A `records` frame that ends in the middle of its first number.
const TRUNCATED_RECORDS: [u8; 2] = [2, 0xff];

#[derive(clap::Subcommand)]
pub(crate) enum Child {
    /// Runs a member that broadcasts every request that it receives.
    #[command(hide = true)]
    Broadcaster(Member),
    /// Runs a member that accuses every member that it may, and tells all but the accused.
    #[command(hide = true)]
    Attacker(Member),
    /// Runs a member that sends malformed frames.
    #[command(hide = true)]
    Garbler(Member),
    /// Prints the service's addresses.
    #[command(hide = true)]
    Resolve,
}

#[derive(clap::Args)]
pub(crate) struct Member {
    dir: PathBuf,
    addr: SocketAddr,
    invite: String,
}

impl Child {
    pub(crate) fn command(name: &str) -> Command {
        let mut command =
            Command::new(std::env::current_exe().expect("failed to locate the current executable"));
        command.arg(name);
        command
    }

    #[tokio::main(flavor = "current_thread")]
    pub(crate) async fn run(self) -> ExitCode {
        match self {
            Self::Broadcaster(member) => {
                let handler = |context: Context, body| async move {
                    Ok(context.client()?.broadcast(body).await?.to_string())
                };
                let _client =
                    member.start(Handlers::new().on_request(handler).concurrency(8192)).await;
                std::future::pending().await
            }
            Self::Attacker(member) => member.attack().await,
            Self::Garbler(member) => member.garble().await,
            Self::Resolve => {
                let answer = dns::tcp(8600, "web.service.ifrit", Rtype::A);
                assert_eq!(answer.rcode, Rcode::NOERROR);
                println!("{}", answer.records.join("\n"));
                ExitCode::SUCCESS
            }
        }
    }
}

impl Member {
    async fn start(&self, handlers: Handlers) -> Client {
        let builder = builder().data_dir(&self.dir).invite(&self.invite).bind(self.addr);
        let client = builder.handlers(handlers).start().await.expect("failed to start the member");
        println!("{}", client.id());
        client
    }

    async fn garble(&self) -> ! {
        let client = self.start(Handlers::new()).await;
        loop {
            for to in links(&client).await {
                client.send_raw(to, TRUNCATED_RECORDS.to_vec()).await.expect("member is running");
            }
            tokio::time::sleep(Duration::from_secs(5)).await;
        }
    }

    async fn attack(&self) -> ! {
        let client = self.start(Handlers::new()).await;
        accuser::attack(client, load_identity(&self.dir).expect("identity loads")).await
    }
}
