//! Runs the examples as a new user would: as separate processes, alongside members that run on a
//! driver.

use crate::{
    cluster::Cluster,
    driver::Driver,
    renewal::{invite, start_ca},
};
use ifrit::{Client, error::CallError};
use ifrit_core::MemberId;
use ifrit_driver::{Handlers, store::load_identity};
use std::{
    io::{BufRead, BufReader},
    net::SocketAddr,
    path::PathBuf,
    process::{Child, Command},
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
        Self::with_invite(name, args, "")
    }

    fn with_invite(name: &str, args: &[&str], invite: &str) -> Self {
        let (out, writer) = std::io::pipe().expect("pipe is created");
        let child = Command::new(example(name))
            .args(args)
            .env("IFRIT_JOIN", invite)
            .stdout(writer.try_clone().expect("pipe is cloned"))
            .stderr(writer)
            .spawn()
            .unwrap_or_else(|error| panic!("{name}: {error}"));
        let out = BufReader::new(out);
        let (line, lines) = sync_channel(LINES_MAX);
        thread::spawn(move || {
            out.lines().map_while(Result::ok).all(|text| line.send(text).is_ok())
        });
        Self { child, lines }
    }

    /// Returns the next line that contains `pattern`, discarding the lines before it.
    fn wait_for_line(&self, pattern: &str) -> String {
        let mut skipped = Vec::new();
        loop {
            match self.lines.recv_timeout(LINE_TIMEOUT) {
                Ok(line) if line.contains(pattern) => return line,
                Ok(line) => skipped.push(line),
                Err(error) => panic!("{error}: expected {pattern:?}, got {skipped:#?}"),
            }
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();

        if thread::panicking() {
            self.lines.iter().for_each(|line| eprintln!("example: {line}"));
        }
    }
}

/// Asks Cargo for an example's binary. With `--workspace`, that is the one that `cargo test` has
/// built.
fn example(name: &str) -> PathBuf {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--workspace", "--message-format=json", "--example", name]);

    let output = cargo.output().expect("failed to run cargo");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
    let executable = |message: serde_json::Value| Some(message["executable"].as_str()?.into());
    messages.flatten().find_map(executable).expect("an example is an executable")
}

/// Checks that member `of` responds with its ID. Retries, because the first request after a restart
/// on another port may use the stale link and fail.
async fn assert_responds<D: Driver>(client: &Client, of: MemberId) {
    let request = async {
        loop {
            match client.request(of, "who are you?").await {
                Err(CallError::Unreachable(_) | CallError::Lost) => {}
                result => return result.expect("request succeeds"),
            }
        }
    };
    let reply = D::within("response", request).await;
    assert_eq!(String::from_utf8_lossy(&reply), format!("{of}, running a custom event loop"));
}

/// A custom event loop without a runtime joins a live cluster, sends and handles requests, is
/// killed, and rejoins.
pub(crate) async fn custom_event_loop_interoperates_with_drivers<D: Driver>() {
    let mut cluster = Cluster::new();
    for _ in 0..2 {
        let handler = |_, _| async { Ok(b"a member on a driver".to_vec()) };
        cluster
            .add::<D>(|builder| {
                builder.handlers(Handlers::new().on_request(handler).concurrency(8192))
            })
            .await;
    }
    let index = cluster.enrol();
    let dir = cluster.dirs[index].path().to_owned();
    let id = load_identity(&dir).expect("identity was just saved").id();
    let (client, seed): (Client, SocketAddr) =
        (cluster.members[0].clone(), cluster.members[0].local_addr());
    // The last process outlives the members, which would otherwise wait for it to acknowledge a
    // response.
    let (mut epoch, mut running) = (0, None);
    for phase in ["the first start", "after a kill"] {
        drop(running.take());
        let program = Program::start(
            "storage_and_renewal",
            &[dir.to_str().expect("valid UTF-8"), "127.0.0.1:0", &seed.to_string()],
        );
        cluster
            .wait_for_all::<D>(phase, move |view| {
                view.member(&id)
                    .is_some_and(|member| member.state.is_live() && member.epoch > epoch)
            })
            .await;
        assert_responds::<D>(&client, id).await;
        program.wait_for_line("reply: a member on a driver");
        epoch = client.snapshot().member(id).cloned().expect("member is known").epoch;
        running = Some(program);
    }
    cluster.stop::<D>().await;
}

/// A custom event loop enrols, renews its certificate, and fetches a revocation from the CA.
pub(crate) async fn custom_event_loop_is_a_complete_member<D: Driver>() {
    let ((_dir, ca), [own, other]) =
        (start_ca().await, [(); 2].map(|()| tempfile::tempdir().expect("temp dir is created")));
    let args = [own.path().to_str().expect("valid UTF-8"), "127.0.0.1:0"];
    let program = Program::with_invite("storage_and_renewal", &args, &invite(&ca).await);
    program.wait_for_line("has joined");
    let id = load_identity(own.path()).expect("example has enrolled").id();
    let first = std::fs::read(own.path().join("cert.pem")).expect("certificate was saved");

    let peer = D::builder().data_dir(other.path()).invite(invite(&ca).await);
    let peer = peer.start().await.expect("enrolment succeeds");
    let mut certificates = std::collections::BTreeSet::new();
    let has_renewed_twice = peer.diagnostics().wait_for(move |view| {
        certificates.extend(view.certificate(&id).map(<[u8]>::to_vec));
        certificates.len() > 2
    });
    D::within("renewal", has_renewed_twice).await.expect("member is running");
    assert_ne!(std::fs::read(own.path().join("cert.pem")).ok(), Some(first));

    // The certificate of the revoked member must not expire before the example's next check-in.
    ca.ca().set_lifetime(std::time::Duration::from_secs(3600)).expect("lifetime is saved");
    let horizon = ifrit_ca::wall() + std::time::Duration::from_secs(600);
    let is_lasting =
        peer.diagnostics().wait_for(move |view| view.own_certificate().not_after > horizon);
    D::within("renewal", is_lasting).await.expect("member is running");
    D::within("request", peer.request(id, "hello")).await.expect("example responds");
    peer.abort().await.expect("member was running");
    ca.revoke(peer.id()).await.expect("member is known");
    program.wait_for_line("revoked");
}

/// The core's example joins over TCP and TLS, exchanges messages, detects a crash and a restart,
/// and rejects a member of another cluster.
#[test]
fn core_runs_over_tls() {
    let start = |cluster: &Cluster, index: usize, seed: Option<&str>| {
        let dir = cluster.dirs[index].path().to_str().expect("valid UTF-8");
        let program =
            Program::start("tcp_transport", &[&[dir, "127.0.0.1:0"][..], seed.as_slice()].concat());
        let line = program.wait_for_line("is listening on");
        let (id, addr) = line.split_once(" is listening on ").expect("line matches");
        (program, id.to_owned(), addr.to_owned())
    };
    let (mut cluster, mut foreign) = (Cluster::new(), Cluster::new());
    let [first, second, third] = [(); 3].map(|()| cluster.enrol());
    let (first, first_id, seed) = start(&cluster, first, None);
    let (second, second_id, _) = start(&cluster, second, Some(&seed));
    first.wait_for_line(&format!("{second_id} says hello"));
    for _ in 0..2 {
        let (program, id, _) = start(&cluster, third, Some(&seed));
        program.wait_for_line(&format!("{first_id} says hello"));
        first.wait_for_line(&format!("{id} says hello"));
        drop(program);
        first.wait_for_line(&format!("{id} is down"));
    }

    // A member that is its own only seed starts alone, although its saved view has other members.
    drop((first, second));
    let dir = cluster.dirs[0].path().to_str().expect("valid UTF-8");
    let founder = Program::start("tcp_transport", &[dir, &seed, &seed]);
    founder.wait_for_line("has joined");

    let index = foreign.enrol();
    start(&foreign, index, Some(&seed)).0.wait_for_line("no seed offers a view");
}

/// The same example enrols, renews its certificate, fetches a revocation, and
/// leaves when it is asked to terminate.
#[cfg(unix)]
#[tokio::test]
async fn core_over_tls_is_a_complete_member() {
    let (_dir, ca) = start_ca().await;
    let dirs = [(); 2].map(|()| tempfile::tempdir().expect("temp dir is created"));
    let invites = [invite(&ca).await, invite(&ca).await];
    let paths = dirs.each_ref().map(|dir| dir.path().to_owned());

    // The CA runs on this thread, so the test must not block it.
    let first = tokio::task::spawn_blocking(move || {
        let start = |index: usize, seed: Option<&str>| {
            let dir = paths[index].to_str().expect("valid UTF-8");
            let args = [&[dir, "127.0.0.1:0"][..], seed.as_slice()].concat();
            let program = Program::with_invite("tcp_transport", &args, &invites[index]);
            let line = program.wait_for_line("is listening on");
            let (id, addr) = line.split_once(" is listening on ").expect("line matches");
            (program, id.to_owned(), addr.to_owned())
        };
        let (first, _, seed) = start(0, None);
        let enrolled = load_identity(&paths[0]).expect("example has enrolled").certificate;
        first.wait_for_line("has renewed its certificate");
        let renewed = load_identity(&paths[0]).expect("certificate was saved").certificate;
        assert!(renewed.not_after > enrolled.not_after);

        let (mut second, id, _) = start(1, Some(&seed));
        first.wait_for_line(&format!("{id} says hello"));
        let killed = Command::new("kill").arg(second.child.id().to_string()).status();
        assert!(killed.expect("kill runs").success());
        first.wait_for_line(&format!("{id} has left"));
        assert!(second.child.wait().expect("example was running").success());
        (first, renewed.id)
    });
    let (mut first, id) = first.await.expect("the examples behave");

    ca.revoke(id).await.expect("member is known");
    let status = tokio::task::spawn_blocking(move || {
        first.wait_for_line("has been revoked");
        first.child.wait()
    });
    assert_eq!(status.await.expect("example notices").expect("it was running").code(), Some(1));
}
