//! A complete member on mio, with files, enrolment and renewal. It sends a request to each member
//! that comes up, and responds to theirs. It leaves on Ctrl-C or `SIGTERM`, and can be killed and
//! restarted at any time.
//!
//! ```sh
//! cargo run --example storage_and_renewal -- DIR IP:PORT [SEED]...
//! ```
//!
//! The member listens on IP:PORT, and keeps its state in DIR. On the first start, set `IFRIT_JOIN`
//! to an invite from `ifrit ca invite`. The example `event_loop` is a simpler form of this event
//! loop.

use ifrit_driver::{
    Clock,
    enrol::{self, obtain_identity},
    store::Store,
};
use ifrit_node::{
    Code, Event, Node, NodeEvent, NodeInput, NodeOutput, StreamEvent, Topic, ifrit_core::Mono,
};
use mio::{Events, Interest, Poll, Token, Waker, net::UdpSocket};
use signal_hook::consts::{SIGINT, SIGTERM};
use std::{
    net::{SocketAddr, ToSocketAddrs},
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
    thread,
    time::Duration,
};

type Error = Box<dyn std::error::Error>;

const SOCKET: Token = Token(0);
const WAKER: Token = Token(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest sleep, because a signal may not interrupt it.
const SLEEP_MAX: Duration = Duration::from_millis(500);

fn main() {
    // `RUST_LOG=ifrit_core=debug` shows why the member decides as it does.
    tracing_subscriber::fmt::init();

    if let Err(error) = run() {
        eprintln!("error: {error}");
        std::process::exit(1);
    }
}

fn run() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().collect();
    let [_, dir, listen, seeds @ ..] = &args[..] else {
        return Err("usage: storage_and_renewal DIR IP:PORT [SEED]...".into());
    };
    let listen = listen.parse().map_err(|_| "IP:PORT is not a socket address")?;

    EventLoop::start(Path::new(dir), listen, seeds)?.run()
}

/// A node, and everything that it does not own itself: the files, the socket and the clock.
struct EventLoop {
    node: Node,
    store: Store,
    socket: UdpSocket,
    clock: Clock,
    background: Background,
    poll: Poll,
    events: Events,
    /// Receives one packet at a time.
    buffer: Vec<u8>,
    is_signalled: Arc<AtomicBool>,
    has_stopped: bool,
}

impl EventLoop {
    fn start(dir: &Path, listen: SocketAddr, seeds: &[String]) -> Result<Self, Error> {
        let poll = Poll::new()?;
        let mut socket = UdpSocket::bind(listen)?;
        poll.registry().register(&mut socket, SOCKET, Interest::READABLE)?;
        let background = Background::new(Waker::new(poll.registry(), WAKER)?);

        let clock = Clock::system();
        let addrs = vec![socket.local_addr()?];

        let mut store = Store::open(dir)?;
        let invite = std::env::var("IFRIT_JOIN").ok();
        obtain_identity(invite.as_deref(), &mut store, &addrs, clock.now().wall).map_err(
            |error| format!("failed to obtain an identity from DIR or IFRIT_JOIN: {error}"),
        )?;

        let mut config = store.node_config(clock.now().wall)?;
        config.addrs = addrs;
        config.seeds = seeds.to_vec();
        let mut node = Node::new(config, clock.origin(), clock.now())?;
        node.requests(clock.now()).set_handler_concurrency(Topic::default(), 64);

        let is_signalled = Arc::new(AtomicBool::new(false));
        signal_hook::flag::register(SIGINT, is_signalled.clone())?;
        signal_hook::flag::register(SIGTERM, is_signalled.clone())?;

        let events = Events::with_capacity(2);
        let buffer = vec![0; 65_536];
        Ok(Self {
            node,
            store,
            socket,
            clock,
            background,
            poll,
            events,
            buffer,
            is_signalled,
            has_stopped: false,
        })
    }

    /// The event loop: performs each output of the node, and waits for input when there is none.
    fn run(&mut self) -> Result<(), Error> {
        loop {
            if self.is_signalled.swap(false, Ordering::Relaxed) {
                self.node.leave(self.clock.now(), DRAIN_TIMEOUT);
            }

            match self.node.poll(self.clock.now()) {
                // A failed send, including `WouldBlock`, is like packet loss.
                NodeOutput::Packet { to, bytes, .. } => _ = self.socket.send_to(bytes, to),

                NodeOutput::Resolve { seed, name } => {
                    let name = name.to_owned();
                    self.background
                        .spawn(move || NodeInput::Resolved { seed, result: resolve(&name) });
                }
                NodeOutput::Ca(request) => {
                    self.background.spawn(move || NodeInput::Ca(enrol::perform(request)));
                }

                // If the disk can stall, write on another thread as well.
                NodeOutput::Persist { seq, what } => {
                    self.store.save(&what)?;
                    if let Some(seq) = seq {
                        self.node.handle(self.clock.now(), NodeInput::Persisted { seq })?;
                    }
                }

                NodeOutput::Notify(event) => self.on_event(event)?,
                NodeOutput::Wait { .. } if self.has_stopped => return Ok(()),
                NodeOutput::Wait { until, .. } => self.wait(until)?,
            }
        }
    }

    /// Feeds the node a background result or a packet. If there is neither, sleeps until one
    /// arrives or `deadline` passes.
    fn wait(&mut self, deadline: Option<Mono>) -> Result<(), Error> {
        let input = if let Some(input) = self.background.next_result() {
            input
        } else if let Ok((len, from)) = self.socket.recv_from(&mut self.buffer) {
            NodeInput::Packet { from, local: None, ecn: None, bytes: &self.buffer[..len] }
        } else {
            // Waking early, for example after a signal, is harmless.
            let timeout = deadline.map_or(SLEEP_MAX, |deadline| self.clock.until(deadline));
            _ = self.poll.poll(&mut self.events, Some(timeout.min(SLEEP_MAX)));
            NodeInput::Wake
        };
        Ok(self.node.handle(self.clock.now(), input)?)
    }

    /// The application: sends a request to each member that comes up, and responds to requests.
    fn on_event(&mut self, event: NodeEvent) -> Result<(), Error> {
        let me = self.node.view().me();
        let now = self.clock.now();

        match event {
            NodeEvent::Event(event) => match *event {
                Event::Up { member } => {
                    println!("{} is up", member.id);
                    self.node.requests(now).send(member.id, "who are you?".into(), REQUEST_TIMEOUT);
                }
                Event::Revoked { member } if member.id == me => {
                    return Err("this member is revoked: enrol again in a new directory".into());
                }
                other => println!("{other}"),
            },

            NodeEvent::Request { token, from, body, .. } => {
                println!("request from {from}: {}", body.escape_ascii());
                let response = format!("{me}, running a custom event loop");
                self.node.requests(now).respond(token, Ok(response.into()));
            }
            NodeEvent::Reply { result: Ok(body), .. } => println!("reply: {}", body.escape_ascii()),

            // This program accepts no streams. It must close them, or the peer keeps waiting.
            NodeEvent::Stream(StreamEvent::Incoming { id, .. }) => {
                self.node.stream(now, id).stop(Code::NoHandler);
                self.node.stream(now, id).reset(Code::NoHandler);
            }

            NodeEvent::Unreported(mistake) => eprintln!("bug in the event loop: {mistake}"),
            NodeEvent::Stopped => {
                println!("stopped: {:?}", self.node.shutdown_outcome());
                self.has_stopped = true;
            }
            other => println!("{other:?}"),
        }
        Ok(())
    }
}

/// Runs work that can block for long on other threads, and collects the results for the node.
struct Background {
    sender: mpsc::SyncSender<NodeInput<'static>>,
    results: mpsc::Receiver<NodeInput<'static>>,
    /// Interrupts the event loop's sleep when a result is ready.
    waker: Arc<Waker>,
}

impl Background {
    fn new(waker: Waker) -> Self {
        let (sender, results) = mpsc::sync_channel(16);
        Self { sender, results, waker: Arc::new(waker) }
    }

    fn spawn(&self, work: impl FnOnce() -> NodeInput<'static> + Send + 'static) {
        let sender = self.sender.clone();
        let waker = self.waker.clone();

        thread::spawn(move || {
            let result = work();
            if sender.send(result).is_ok() {
                _ = waker.wake();
            }
        });
    }

    fn next_result(&self) -> Option<NodeInput<'static>> {
        self.results.try_recv().ok()
    }
}

/// Looks up `HOST:PORT`.
#[expect(clippy::disallowed_methods, reason = "this event loop has no `Host`")]
fn resolve(name: &str) -> Result<Vec<SocketAddr>, String> {
    name.to_socket_addrs().map(Vec::from_iter).map_err(|error| error.to_string())
}
