//! Helpers for running the `ifrit` binary in child processes, which are killed when the test ends.
#![allow(dead_code, reason = "each test binary uses only some of the helpers")]
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

pub(crate) mod consul;
pub(crate) mod dns;
pub(crate) mod http;

use serde_json::Value;
use std::{
    collections::BTreeSet,
    fs::File,
    io::{ErrorKind, Read},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    ops::Range,
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::Mutex,
    time::{Duration, Instant},
};
use tempfile::TempDir;

/// Timeout for any operation, generous enough for a slow, busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(90);

/// A per-test temporary directory, with helpers for running commands in it.
pub(crate) struct World {
    dir: TempDir,
}

impl World {
    pub(crate) fn new() -> Self {
        let dir = tempfile::Builder::new().prefix("ifrit-test-").tempdir().unwrap();
        let world = Self { dir };
        std::fs::create_dir(world.tmp()).unwrap();
        world
    }

    /// Returns the directory used as `TMPDIR` by child processes.
    fn tmp(&self) -> PathBuf {
        self.path("tmp")
    }

    /// Returns the names of the files remaining in `TMPDIR`.
    pub(crate) fn leftover_temp_files(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.tmp()).unwrap();
        entries.map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned()).collect()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Runs `ifrit` with `args` to completion.
    pub(crate) fn run(&self, args: &[&str]) -> CommandOutput {
        let mut child = Process::start(self, "command", args);
        let status = wait_for("the command exits", || child.child.try_wait().unwrap());
        let [stdout, stderr] = child.output();
        // Remove the output files, because a multi-day soak test runs a million commands.
        for file in [&child.out, &child.err] {
            std::fs::remove_file(file).unwrap();
        }
        CommandOutput { args: args.join(" "), code: status.code(), stdout, stderr }
    }

    /// Runs a command, asserts that it succeeds and returns its stdout.
    pub(crate) fn ok(&self, args: &[&str]) -> String {
        self.run(args).expect_code(0).stdout
    }

    pub(crate) fn agent(&self, name: &str, args: &[&str]) -> Agent {
        self.agent_with(ifrit(), name, args)
    }

    /// Starts an agent using a custom command that wraps [`ifrit`], for example to enter a
    /// namespace.
    pub(crate) fn agent_with(&self, mut command: Command, name: &str, args: &[&str]) -> Agent {
        let dir = self.path(name);
        // Use a port reserved for this test, so that the agent can rebind it.
        let listen = format!("127.0.0.1:{}", free_port());
        let mut all = vec!["agent", "--dir", dir.to_str().unwrap(), "--json"];
        if !args.contains(&"--listen") {
            all.extend(["--listen", &listen]);
        }
        all.extend(args);
        command.args(all);
        let process = Process::spawn(self, name, command);
        Agent { dir, process, id: String::new(), addr: String::new() }
    }
}

/// A CA and, if running, its service process.
pub(crate) struct Ca {
    pub(crate) dir: String,
    pub(crate) port: u16,
    pub(crate) process: Option<Process>,
}

impl Ca {
    /// Creates a small cluster with the `local` preset.
    pub(crate) fn init(world: &World, name: &str) -> Self {
        Self::init_with(world, name, &[])
    }

    /// Creates a cluster whose certificates last 8 s, with a max clock skew of 2 s.
    pub(crate) fn with_short_certificates(world: &World, name: &str) -> Self {
        Self::init_with(world, name, &["--lease", "32s", "--cert-lifetime", "8s"])
    }

    fn init_with(world: &World, name: &str, args: &[&str]) -> Self {
        let dir = world.path(name).to_str().unwrap().to_owned();
        let init = ["ca", "init", "--dir", &dir, "--members", "8", "--preset", "local"];
        world.ok(&[&init, args].concat());
        Self { dir, port: free_port(), process: None }
    }

    /// Starts the CA service.
    pub(crate) fn serve(mut self, world: &World) -> Self {
        self.start(world, &[]);
        self
    }

    /// Starts the CA service with additional flags.
    pub(crate) fn start(&mut self, world: &World, extra_args: &[&str]) {
        let listen = format!("127.0.0.1:{}", self.port);
        let mut args = vec!["ca", "serve", "--dir", &self.dir, "--listen", &listen];
        args.extend(extra_args);
        self.process = Some(Process::start(world, "ca", &args).serving());
    }

    pub(crate) fn stop(&mut self) {
        self.process = None;
    }

    pub(crate) fn invite(&self, world: &World, args: &[&str]) -> String {
        let mut all = vec!["ca", "invite", "--dir", &self.dir];
        all.extend(args);
        let text = world.ok(&all);
        let line = text.lines().find(|line| line.trim().starts_with("ifrit1/"));
        line.unwrap_or_else(|| panic!("no invite in {text}")).trim().to_owned()
    }

    /// Enrols an agent with a new invite, and waits until it has started.
    pub(crate) fn admit(&self, world: &World, name: &str, invite_args: &[&str]) -> Agent {
        self.admit_with(world, name, invite_args, &[])
    }

    /// Like [`Ca::admit`], with flags for the agent.
    pub(crate) fn admit_with(
        &self,
        world: &World,
        name: &str,
        invite_args: &[&str],
        args: &[&str],
    ) -> Agent {
        world.agent(name, &[&["--join", &self.invite(world, invite_args)], args].concat()).started()
    }

    /// Returns the JSON rows of `ifrit ca list`.
    pub(crate) fn list(&self, world: &World) -> Vec<Value> {
        json_lines(&world.ok(&["ca", "list", "--json", "--dir", &self.dir]))
    }

    /// Issues an identity into the test subdirectory `name`.
    pub(crate) fn issue(&self, world: &World, name: &str) {
        world.ok(&["ca", "issue", "--dir", &self.dir, "--out", world.path(name).to_str().unwrap()]);
    }
}

/// Exit code and output of a finished command.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    pub(crate) args: String,
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl CommandOutput {
    pub(crate) fn expect_code(self, code: i32) -> Self {
        assert_eq!(self.code, Some(code), "{self:#?}");
        self
    }

    /// Asserts that stderr contains all of `parts`.
    pub(crate) fn expect_stderr(self, parts: &[&str]) -> Self {
        for part in parts {
            assert!(self.stderr.contains(part), "{part:?} not found in {self:#?}");
        }
        self
    }
}

/// Returns a command that runs the `ifrit` binary under test. Set `BINARY_UNDER_TEST` to an
/// absolute path to test or measure a packaged binary.
pub(crate) fn ifrit() -> Command {
    let binary = std::env::var_os("BINARY_UNDER_TEST");
    Command::new(binary.unwrap_or_else(|| env!("CARGO_BIN_EXE_ifrit").into()))
}

/// Returns a page of `docs/`. It is read at run time, because the published crate does not contain
/// it.
pub(crate) fn document(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns a file of `deploy/discovery`, with each of its `ports` replaced by another.
pub(crate) fn recipe(name: &str, ports: &[(u16, u16)]) -> String {
    let mut text = read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/discovery").join(name));
    for (from, to) in ports {
        for sign in [':', '#', '@'] {
            text = text.replace(&format!("{sign}{from}"), &format!("{sign}{to}"));
        }
    }
    text
}

/// Runs the shell's `kill`, because a minimal system has no such program.
pub(crate) fn kill(args: &[&str]) {
    let status = Command::new("sh").args(["-c", r#"kill "$@""#, "sh"]).args(args).status();
    assert!(status.unwrap().success(), "kill {args:?}");
}

/// A child process whose output is redirected to files. Killed on drop.
pub(crate) struct Process {
    pub(crate) child: Child,
    out: PathBuf,
    err: PathBuf,
}

impl Process {
    pub(crate) fn start(world: &World, name: &str, args: &[&str]) -> Self {
        let mut command = ifrit();
        command.args(args);
        Self::spawn(world, name, command)
    }

    /// Spawns an arbitrary command.
    pub(crate) fn spawn(world: &World, name: &str, mut command: Command) -> Self {
        let (out, err) = output_paths(world, name);
        // Disable the supervisor, so that tests kill and measure the agent itself. Supervisor tests
        // pass --supervisor.
        command.env_remove("RUST_LOG").env("TMPDIR", world.tmp()).env("IFRIT_SUPERVISOR", "false");
        let (stdout, stderr) = (File::create(&out).unwrap(), File::create(&err).unwrap());
        let child = command.stdin(Stdio::piped()).stdout(stdout).stderr(stderr).spawn().unwrap();
        Self { child, out, err }
    }

    /// Returns the stdout and stderr captured so far.
    pub(crate) fn output(&self) -> [String; 2] {
        [read(&self.out), read(&self.err)]
    }

    /// Waits for the process to exit, and asserts its exit code and that stderr contains all of
    /// `expected`.
    pub(crate) fn expect_failure(&mut self, code: i32, expected: &[&str]) {
        let ended = self.wait();
        let [stdout, stderr] = self.output();
        let done = CommandOutput { args: String::new(), code: ended, stdout, stderr };
        done.expect_code(code).expect_stderr(expected);
    }

    /// Waits until the CA prints that it is listening. The port opens earlier, but until then
    /// invites may not contain the CA's address.
    pub(crate) fn serving(self) -> Self {
        let is_listening = || self.output()[0].contains("is listening on").then_some(());
        wait_with_context("the CA is listening", is_listening, || self.output().concat());
        self
    }

    /// Parses each complete line of stdout as JSON.
    pub(crate) fn lines(&self) -> Vec<Value> {
        let [out, _] = self.output();
        json_lines(&out[..out.rfind('\n').map_or(0, |end| end + 1)])
    }

    /// Kills the process with SIGKILL and reaps it.
    pub(crate) fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    pub(crate) fn signal(&self, signal: &str) {
        kill(&[signal, &self.child.id().to_string()]);
    }

    pub(crate) fn wait(&mut self) -> Option<i32> {
        let [out, err] = [self.out.clone(), self.err.clone()];
        wait_with_context(
            "the process exits",
            || self.child.try_wait().unwrap(),
            || read(&out) + &read(&err),
        )
        .code()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let [out, err] = self.output();
            eprintln!("--- {}\n{out}{err}", self.out.display());
        }
    }
}

/// Returns unused paths for a process's stdout and stderr.
fn output_paths(world: &World, name: &str) -> (PathBuf, PathBuf) {
    let free = |n: &u32| !world.path(&format!("{name}.{n}.out")).exists();
    let n = (0..).find(free).unwrap();
    (world.path(&format!("{name}.{n}.out")), world.path(&format!("{name}.{n}.err")))
}

fn read(path: &Path) -> String {
    let mut text = Vec::new();
    File::open(path).unwrap().read_to_end(&mut text).unwrap();
    String::from_utf8_lossy(&text).into_owned()
}

pub(crate) struct Agent {
    pub(crate) dir: PathBuf,
    pub(crate) process: Process,
    pub(crate) id: String,
    pub(crate) addr: String,
}

impl Agent {
    /// Waits until the agent has started.
    pub(crate) fn started(mut self) -> Self {
        let line = wait_with_context(
            "the agent starts",
            || self.process.lines().into_iter().find(|line| line["agent"] == "started"),
            || self.process.output().concat(),
        );
        self.id = line["id"].as_str().unwrap().to_owned();
        self.addr = line["addr"].as_str().unwrap().to_owned();
        self
    }

    /// Waits until the agent has logged `text`.
    pub(crate) fn wait_for_log(&self, text: &str) {
        wait_with_context(
            &format!("the agent logs {text:?}"),
            || self.process.output()[1].contains(text).then_some(()),
            || self.process.output().concat(),
        );
    }

    /// Checks that the agent logs `reason` and does not give up. Then stops it.
    pub(crate) fn expect_retries(mut self, reason: &str) {
        self.wait_for_log(reason);
        self.wait_for_log("keep retrying");

        self.process.signal("-TERM");
        self.process.expect_failure(1, &["interrupted during startup"]);
    }

    pub(crate) fn dir(&self) -> &str {
        self.dir.to_str().unwrap()
    }

    /// Connects to the control socket.
    pub(crate) fn connect(&self) -> UnixStream {
        let stream = UnixStream::connect(self.dir.join("control.sock")).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream
    }

    /// Calls the API on the control socket. `call` is a method and a path under `/v1/`.
    pub(crate) fn api(&self, call: &str, body: &str) -> http::Response {
        let ((method, path), mut stream) = (call.split_once(' ').unwrap(), self.connect());
        http::send(&mut stream, method, &format!("/v1/{path}"), &[], body);
        http::receive(stream).unwrap_or_else(|| panic!("no response to {call}"))
    }

    /// Waits until this agent lists exactly these ports as passing for `service`.
    pub(crate) fn wait_for_ports(&self, service: &str, ports: &[u16]) {
        let port =
            |row: &Value| row["addr"].as_str().unwrap().parse::<SocketAddr>().unwrap().port();
        let is_listed = || {
            let response = Some(self.api(&format!("GET services/{service}"), ""));
            let rows = response.filter(|response| response.status == 200)?.json();
            let found: BTreeSet<_> = rows.as_array()?.iter().map(port).collect();
            (found == ports.iter().copied().collect()).then_some(())
        };
        let context = || self.api("GET services?all=true", "").body;
        wait_with_context(&format!("{service} has the ports {ports:?}"), is_listed, context);
    }

    /// Runs a subcommand against this agent and returns its JSON output.
    pub(crate) fn query(&self, world: &World, command: &str, args: &[&str]) -> Vec<Value> {
        let mut all = vec![command, "--json", "--dir", self.dir()];
        all.extend(args);
        json_lines(&world.run(&all).stdout)
    }

    /// Returns the rows of `ifrit members`, or none if the agent does not respond. This is polled,
    /// and so starts no process.
    fn members(&self) -> Vec<Value> {
        let Ok(mut stream) = UnixStream::connect(self.dir.join("control.sock")) else {
            return Vec::new();
        };
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        http::send(&mut stream, "GET", "/v1/members?partial=true", &[], "");

        let response = http::receive(stream).filter(|response| response.status == 200);
        response.map(|response| serde_json::from_str(&response.body).unwrap()).unwrap_or_default()
    }

    /// Returns a member's state in this agent's view, or an empty string if the member is unknown.
    pub(crate) fn state_of(&self, id: &str) -> String {
        let found = self.members().into_iter().find(|member| member["id"] == id);
        found.map(|member| member["state"].as_str().unwrap().to_owned()).unwrap_or_default()
    }

    pub(crate) fn epoch_of(&self, id: &str) -> u64 {
        let found = self.members().into_iter().find(|member| member["id"] == id);
        found.map_or(0, |member| member["epoch"].as_u64().unwrap())
    }

    /// Waits until this agent sees `count` live members.
    pub(crate) fn wait_for_live(&self, world: &World, count: usize) {
        let live = || self.members().iter().filter(|member| member["state"] == "live").count();
        wait_with_context(
            &format!("{} sees {count} live members", self.id),
            || (live() == count).then_some(()),
            || {
                format!(
                    "{:#?}{}",
                    self.query(world, "members", &[]),
                    self.process.output().concat()
                )
            },
        );
    }

    /// Waits until member `id` is in `state` in this agent's view.
    pub(crate) fn wait_for_state(&self, world: &World, id: &str, state: &str) {
        wait_with_context(
            &format!("{} sees {id} {state}", self.id),
            || (self.state_of(id) == state).then_some(()),
            || format!("{:#?}", self.query(world, "explain", &[id])),
        );
    }
}

/// Parses each line as JSON.
pub(crate) fn json_lines(text: &str) -> Vec<Value> {
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}")))
        .collect()
}

/// Polls `condition` until it returns `Some`. Panics on timeout.
pub(crate) fn wait_for<T>(description: &str, condition: impl FnMut() -> Option<T>) -> T {
    wait_with_context(description, condition, String::new)
}

/// Like [`wait_for`], but appends the output of `context` to the panic message.
pub(crate) fn wait_with_context<T>(
    description: &str,
    mut condition: impl FnMut() -> Option<T>,
    context: impl FnOnce() -> String,
) -> T {
    let started = Instant::now();
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(
            started.elapsed() < TIMEOUT,
            "timed out after {TIMEOUT:?} waiting until {description}\n{}",
            context()
        );
        // Many conditions start a process, which takes CPU time from the agents under test.
        pause((started.elapsed() / 4).clamp(Duration::from_millis(30), Duration::from_millis(200)));
    }
}

/// Port range below the ephemeral range, so that a free port stays free until a test binds it.
const PORTS: Range<u16> = 20_000..32_000;
/// Number of ports in a block. A test process reserves a block by listening on its first port.
const BLOCK: u16 = 100;

/// Returns a port that is free for both TCP and UDP and is reserved for the calling test.
///
/// No port is returned twice, because a test may leave its port unbound for a long time.
pub(crate) fn free_port() -> u16 {
    static BLOCKS: Mutex<(Vec<TcpListener>, Range<u16>)> = Mutex::new((Vec::new(), 0..0));
    let (reservations, unused) = &mut *BLOCKS.lock().unwrap();
    loop {
        if let Some(port) = unused.find(|port| is_unused(*port)) {
            return port;
        }
        let reservation = PORTS
            .step_by(BLOCK.into())
            .find_map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok())
            .expect("no free port block");
        let first = reservation.local_addr().unwrap().port();
        *unused = first + 1..first + BLOCK;
        reservations.push(reservation);
    }
}

/// Returns `true` if both TCP and UDP refuse traffic to `port`.
///
/// This must not bind the port. A child process that another test spawns meanwhile would inherit
/// the socket, and keep the port in use until its `exec`.
fn is_unused(port: u16) -> bool {
    let addr = (Ipv4Addr::LOCALHOST, port);
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    socket.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    socket.connect(addr).unwrap();

    let response = socket.send(&[0]).and_then(|_| socket.recv(&mut [0]));
    response.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        && TcpStream::connect(addr).is_err()
}

#[test]
fn free_port_can_be_bound_while_other_tests_spawn_processes() {
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                for _ in 0..50 {
                    let addr = (Ipv4Addr::LOCALHOST, free_port());
                    TcpListener::bind(addr).unwrap();
                    UdpSocket::bind(addr).unwrap();
                    Command::new("true").status().unwrap();
                }
            });
        }
    });
}

#[test]
fn free_ports_are_not_reused() {
    let ports: std::collections::BTreeSet<_> = (0..2 * BLOCK).map(|_| free_port()).collect();
    assert_eq!(ports.len(), usize::from(2 * BLOCK));
}

#[expect(
    clippy::disallowed_methods,
    reason = "used to poll processes and to wait for invites to expire"
)]
pub(crate) fn pause(time: Duration) {
    std::thread::sleep(time);
}
