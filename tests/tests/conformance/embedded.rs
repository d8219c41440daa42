//! Runs the examples as a new user would: as separate processes, alongside members that run on a
//! driver.

use crate::{cluster::Cluster, driver::Driver};
use ifrit_core::MemberId;
use ifrit_node::pki::Identity;
use ifrit_tokio::{Client, RequestError};
use std::{
    io::{BufRead, BufReader},
    net::SocketAddr,
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::mpsc::{Receiver, sync_channel},
    thread,
    time::Duration,
};

/// Generous timeout for one line of output. Only a failing test waits this long.
const LINE_TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum number of buffered output lines. The child process blocks once the buffer is full.
const LINES_MAX: usize = 1024;

/// A running program and its output. The process is killed on drop.
struct Program {
    child: Child,
    lines: Receiver<String>,
}

impl Program {
    fn start(name: &str, args: &[&str]) -> Self {
        let mut child = Command::new(example(name))
            .args(args)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("{name}: {error}"));
        let out = BufReader::new(child.stdout.take().expect("stdout is piped"));
        let (line, lines) = sync_channel(LINES_MAX);
        thread::spawn(move || {
            out.lines().map_while(Result::ok).all(|text| line.send(text).is_ok())
        });
        Self { child, lines }
    }

    /// Waits for a line that contains `pattern`.
    fn wait_for_line(&self, pattern: &str) {
        let mut output = Vec::new();
        while !output.last().is_some_and(|line: &String| line.contains(pattern)) {
            match self.lines.recv_timeout(LINE_TIMEOUT) {
                Ok(line) => output.push(line),
                Err(error) => panic!("{error}: expected {pattern:?}, got {output:#?}"),
            }
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the path of an example binary, which `cargo test` builds along with the tests. Building
/// it here would use different dependency features and force the next `cargo test` to recompile the
/// dependencies.
fn example(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("test binary has a path");
    let path = test
        .ancestors()
        .nth(2)
        .expect("test binary is in target/debug/deps")
        .join("examples")
        .join(name);
    assert!(
        path.exists(),
        "{} not found: build it with `cargo test --workspace --no-run`",
        path.display()
    );
    path
}

/// Checks that member `of` responds with its ID. Retries, because the first request after a restart
/// on another port may use the stale link and fail.
async fn assert_responds<D: Driver>(client: &Client, of: MemberId) {
    let request = async {
        loop {
            match client.request(of, "who are you?").await {
                Err(RequestError::Unreachable) => {}
                result => return result.expect("request succeeds"),
            }
        }
    };
    let reply = D::within("response", request).await;
    assert_eq!(String::from_utf8_lossy(&reply), format!("{of}, running a custom event loop"));
}

/// A custom event loop without a runtime joins a live network, sends and handles requests, is
/// killed, and rejoins.
pub(crate) async fn custom_event_loop_interoperates_with_drivers<D: Driver>() {
    let mut cluster = Cluster::new();
    for _ in 0..2 {
        let handler = |_, _| async { Ok(b"a member on a driver".to_vec()) };
        cluster.add::<D>(|builder| builder.on_request(handler)).await;
    }
    let index = cluster.enrol();
    let dir = cluster.dirs[index].path().to_owned();
    let id = Identity::load(&dir).expect("identity was just saved").id();
    let (client, seed): (Client, SocketAddr) =
        (cluster.members[0].clone(), cluster.members[0].local_addr());
    let mut epoch = 0;
    for run in ["the first run", "after a kill"] {
        let program =
            Program::start("embed", &[dir.to_str().expect("valid UTF-8"), &seed.to_string()]);
        cluster
            .wait_for_all::<D>(run, move |view| {
                view.member(&id)
                    .is_some_and(|member| member.state.is_live() && member.epoch > epoch)
            })
            .await;
        assert_responds::<D>(&client, id).await;
        program.wait_for_line("reply: a member on a driver");
        epoch = client.member(id).await.expect("member is running").expect("member is known").epoch;
    }
    cluster.stop::<D>().await;
}

/// Runs the core over a custom transport. The example exits on its own after a crash and a restart.
#[test]
fn core_runs_over_pipes() {
    assert!(
        include_str!("../../../README.md")
            .contains("cargo run -p ifrit-node --example core_only\n")
    );
    let program = Program::start("core_only", &[]);
    for pattern in
        ["reports it up", "reports it down: accused by", "restarts from", "reports it up"]
    {
        program.wait_for_line(pattern);
    }
}
