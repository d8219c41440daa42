//! Runs the examples as a newcomer does: as programs of their own, beside members on a driver.

use crate::{cluster::Cluster, driver::Driver};
use ifrit_core::id::MemberId;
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

/// A generous limit for one line of output. Only a fault makes a test wait so long.
const LINE_LIMIT: Duration = Duration::from_secs(60);

/// Lines that wait to be read. A program that prints more must wait.
const LINES_MAX: usize = 1024;

/// A running program and its output. It is killed when dropped.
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
        let out = BufReader::new(child.stdout.take().expect("piped"));
        let (line, lines) = sync_channel(LINES_MAX);
        thread::spawn(move || out.lines().map_while(Result::ok).all(|text| line.send(text).is_ok()));
        Self { child, lines }
    }

    /// Waits for a line that contains `words`.
    fn says(&self, words: &str) {
        let mut heard = Vec::new();
        while !heard.last().is_some_and(|line: &String| line.contains(words)) {
            match self.lines.recv_timeout(LINE_LIMIT) {
                Ok(line) => heard.push(line),
                Err(error) => panic!("{error}: it did not say {words:?}, but {heard:#?}"),
            }
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The program of an example, which `cargo test` builds beside the tests. To build it here, with other features of the
/// dependencies, would make the next `cargo test` compile them again.
fn example(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("a test has a path");
    let path = test.ancestors().nth(2).expect("target/debug/deps/TEST").join("examples").join(name);
    assert!(path.exists(), "no {}: `cargo test --workspace --no-run` builds it", path.display());
    path
}

/// After a restart on another port, the first request may still use the old link, and fail.
async fn who<D: Driver>(asker: &Client, of: MemberId) {
    let answer = async {
        loop {
            match asker.request(of, "who are you?").await {
                Err(RequestError::Unreachable) => {}
                answer => return answer.expect("it answers"),
            }
        }
    };
    let reply = D::within("a reply", answer).await;
    assert_eq!(String::from_utf8_lossy(&reply), format!("{of}, in a loop of its own"));
}

/// A loop without any runtime joins a live network, sends and answers requests, is killed, and returns.
pub(crate) async fn a_loop_of_ones_own_is_a_member_like_any_other<D: Driver>() {
    let mut cluster = Cluster::new();
    for _ in 0..2 {
        let answer = |_, _| async { Ok(b"a member on a driver".to_vec()) };
        cluster.add::<D>(|builder| builder.on_request(answer)).await;
    }
    let index = cluster.enrol();
    let dir = cluster.dirs[index].path().to_owned();
    let id = Identity::load(&dir).expect("just written").id();
    let (asker, seed): (Client, SocketAddr) = (cluster.members[0].clone(), cluster.members[0].local_addr());
    let mut epoch = 0;
    for run in ["the first run", "after a kill"] {
        let program = Program::start("embed", &[dir.to_str().expect("UTF-8"), &seed.to_string()]);
        cluster
            .everywhere::<D>(run, move |view| {
                view.member(&id).is_some_and(|member| member.state.is_live() && member.epoch > epoch)
            })
            .await;
        who::<D>(&asker, id).await;
        program.says("reply: a member on a driver");
        epoch = asker.member(id).await.expect("it runs").expect("it is known").epoch;
    }
    cluster.stop::<D>().await;
}

/// The core over a transport that is not ours. The example ends by itself after a crash and a return.
#[test]
fn the_core_runs_over_pipes() {
    assert!(include_str!("../../../README.md").contains("cargo run -p ifrit-node --example core_only\n"));
    let program = Program::start("core_only", &[]);
    for words in ["sees it up", "sees it down: accused by", "is started again", "sees it up"] {
        program.says(words);
    }
}
