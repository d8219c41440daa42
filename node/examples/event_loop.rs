//! A complete member in a plain `UdpSocket` loop. This is the recommended way to embed Ifrit in
//! your own event loop: [`Node`] brings QUIC and TLS, so you only pass on packets and the time.
//!
//! ```sh
//! cargo run --example event_loop
//! ```
//!
//! Three members run on loopback, one per thread, and greet each other. Then one crashes, and the
//! others detect that and leave. They get their certificates from an in-memory [`Authority`], and
//! keep no state. The example `storage_and_renewal` adds what a member needs in production: files,
//! enrolment and renewal.
#![expect(clippy::disallowed_types, reason = "this program owns the sockets")]
#![expect(clippy::disallowed_methods, reason = "this program reads the clocks")]

use ifrit_node::{
    Code, Event, Member, Node, NodeConfig, NodeEvent, NodeInput, NodeOutput, Received, Sent,
    StreamError, StreamEvent, StreamId, Topic,
    ifrit_core::{
        ClusterId, MemberId, Mono, Now, certificate::Grant, crypto::Signer, params::ClusterSpec,
        view::State,
    },
    pki::{Authority, Identity, generate_key, random},
};
use std::{
    collections::BTreeMap,
    net::{SocketAddr, UdpSocket},
    thread,
    time::{Duration, Instant, SystemTime},
};

type Error = Box<dyn std::error::Error + Send + Sync>;

const YEAR: Duration = Duration::from_hours(365 * 24);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const UPLOAD_CHUNKS: usize = 2;
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

fn main() -> Result<(), Error> {
    // `RUST_LOG=ifrit_core=debug` shows why the member decides as it does.
    tracing_subscriber::fmt::init();

    let now = Clock::new().now().wall;
    let cluster = ClusterId(random());
    let ca = Authority::create(generate_key(), cluster, &ClusterSpec::default(), now, now + YEAR)?;

    // A member without a seed starts a new cluster, which the others then join. With only one seed,
    // they report their join as unconfirmed, because that seed could have hidden members from them.
    let mut alice = EventLoop::start(issue(&ca, "alice", 1)?, None)?;
    let seed = alice.socket.local_addr()?;
    let mut bob = EventLoop::start(issue(&ca, "bob", 2)?, Some(seed))?;
    let mut carol = EventLoop::start(issue(&ca, "carol", 3)?, Some(seed))?;

    let threads = [
        thread::spawn(move || alice.leave_after_a_crash()),
        thread::spawn(move || bob.leave_after_a_crash()),
        thread::spawn(move || {
            carol.run_until(|carol| carol.replies == 2)?;
            println!("carol: crashes");
            Ok(())
        }),
    ];
    for thread in threads {
        thread.join().expect("no thread panics")?;
    }

    Ok(())
}

/// Creates a key and a certificate for a new member. Each certificate needs its own `serial`.
fn issue(ca: &Authority, name: &str, serial: u64) -> Result<Identity, Error> {
    let key = generate_key();
    let id = MemberId(random());
    let now = Clock::new().now().wall;

    let mut grant = Grant::default();
    grant.name = Some(name.to_owned());

    let certificate = ca.issue_with(&key.public_key(), id, (now, now + YEAR), serial, &grant)?;
    Ok(Identity::new(&ca.root().bundle(), &certificate, key)?)
}

/// A node, and everything that it does not own itself: the socket, the clock and the application.
struct EventLoop {
    node: Node,
    socket: UdpSocket,
    clock: Clock,
    /// Number of replies to this member's greetings.
    replies: usize,
    /// Number of chunks that each outgoing stream has yet to send.
    uploads: BTreeMap<StreamId, usize>,
    has_stopped: bool,
}

impl EventLoop {
    fn start(identity: Identity, seed: Option<SocketAddr>) -> Result<Self, Error> {
        let socket = UdpSocket::bind("127.0.0.1:0")?;
        let clock = Clock::new();

        let mut config = NodeConfig::new(identity);
        config.addrs = vec![socket.local_addr()?];
        config.seeds = seed.iter().map(SocketAddr::to_string).collect();
        // QUIC measures time in `Instant`s, so the node needs the origin of the monotonic clock.
        let mut node = Node::new(config, clock.origin, clock.now())?;
        // A topic accepts requests once it has a limit. Further requests wait in the node.
        node.requests(clock.now()).set_handler_concurrency(Topic::default(), 64);
        Ok(Self { node, socket, clock, replies: 0, uploads: BTreeMap::new(), has_stopped: false })
    }

    fn leave_after_a_crash(&mut self) -> Result<(), Error> {
        self.run_until(Self::has_seen_a_crash)?;

        // Leaving takes several steps, so the loop must keep running.
        self.node.leave(self.clock.now(), DRAIN_TIMEOUT);
        self.run_until(|this| this.has_stopped)
    }

    /// The event loop: performs each output of the node, and waits for input when there is none.
    fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) -> Result<(), Error> {
        loop {
            let now = self.clock.now();
            match self.node.poll(now) {
                // A failed send, including `WouldBlock`, is like packet loss.
                NodeOutput::Packet { to, bytes, .. } => _ = self.socket.send_to(bytes, to),

                // This program's seeds are IP addresses. Look up host names on another thread.
                NodeOutput::Resolve { seed, name } => {
                    let addrs = vec![name.parse()?];
                    self.node.handle(now, NodeInput::Resolved { seed, result: Ok(addrs) })?;
                }

                // A member that can restart must write `what` to disk before it confirms this.
                NodeOutput::Persist { seq: Some(seq), .. } => {
                    self.node.handle(now, NodeInput::Persisted { seq })?;
                }
                NodeOutput::Persist { seq: None, .. } => {}

                NodeOutput::Ca(_) => unreachable!("`NodeConfig::ca` is not set"),
                NodeOutput::Notify(event) => self.on_event(event, now),

                NodeOutput::Wait { until, .. } => {
                    if is_done(self) {
                        return Ok(());
                    }
                    self.wait(until)?;
                }
            }
        }
    }

    /// Feeds the node the next packet, or wakes it at `deadline`. `handle` never refuses these
    /// inputs, only commands.
    fn wait(&mut self, deadline: Option<Mono>) -> Result<(), Error> {
        // The socket rejects a timeout of zero.
        let timeout = deadline.map(|deadline| deadline.since(self.clock.now().mono));
        self.socket
            .set_read_timeout(timeout.map(|timeout| timeout.max(Duration::from_micros(1))))?;

        // By default, packets have at most 1,472 bytes. `local` matters only on a socket with
        // several addresses, and `ecn` only improves congestion control.
        let mut buffer = [0; 2048];
        let input = match self.socket.recv_from(&mut buffer) {
            Ok((len, from)) => {
                NodeInput::Packet { from, local: None, ecn: None, bytes: &buffer[..len] }
            }
            // This is normally the timeout. After any other error, waking early is harmless.
            Err(_) => NodeInput::Wake,
        };
        Ok(self.node.handle(self.clock.now(), input)?)
    }

    /// The application: greets each member that comes up, and replies to greetings.
    fn on_event(&mut self, event: NodeEvent, now: Now) {
        let me = self.name(self.node.view().me());
        match event {
            NodeEvent::Event(event) => {
                println!("{me}: {event}");

                // `send` returns an id, and exactly one `Reply` with that id follows.
                if let Event::Up { member } = *event {
                    self.node.requests(now).send(member.id, "hello".into(), REQUEST_TIMEOUT);

                    let stream = self.node.open_stream(now, member.id, REQUEST_TIMEOUT);
                    self.uploads.insert(stream, UPLOAD_CHUNKS);
                }
            }

            NodeEvent::Request { token, from, .. } => {
                let reply = format!("hello {}, this is {me}", self.name(from));
                self.node.requests(now).respond(token, Ok(reply.into()));
            }
            NodeEvent::Reply { result, .. } => {
                self.replies += 1;
                match result {
                    Ok(body) => println!("{me}: got the reply \"{}\"", body.escape_ascii()),
                    Err(error) => println!("{me}: a greeting has failed: {error}"),
                }
            }

            NodeEvent::Stream(event) => self.on_stream(event, now),
            NodeEvent::Unreported(mistake) => eprintln!("{me}: bug in the event loop: {mistake}"),
            NodeEvent::Stopped => self.has_stopped = true,
            _ => {}
        }
    }

    fn on_stream(&mut self, event: StreamEvent, now: Now) {
        let (id, result) = match event {
            StreamEvent::Connected { id, result } => {
                (id, result.and_then(|()| self.write(id, now)))
            }
            StreamEvent::Writable { id } => (id, self.write(id, now)),
            // The recipient has nothing to send, so it finishes its half at once.
            StreamEvent::Incoming { id, .. } => {
                (id, self.node.stream(now, id).finish().and_then(|()| self.read(id, now)))
            }
            StreamEvent::Readable { id } => (id, self.read(id, now)),
            StreamEvent::Delivered { id, result } => (id, result),
            StreamEvent::Evicted { id } => (id, Err(StreamError::Busy)),
            StreamEvent::Ended { id, reason } => (id, Err(reason)),
            _ => return,
        };

        // Close both halves, or the peer keeps waiting. That is also how to refuse a stream.
        if let Err(error) = result {
            println!("a stream has failed: {error}");
            self.uploads.remove(&id);
            self.node.stream(now, id).stop(Code::Dropped);
            self.node.stream(now, id).reset(Code::Dropped);
        }
    }

    /// Sends until the peer applies back-pressure. `Writable` follows in that case.
    fn write(&mut self, id: StreamId, now: Now) -> Result<(), StreamError> {
        let mut stream = self.node.stream(now, id);
        while let Some(chunks) = self.uploads.get_mut(&id)
            && stream.flush()? != Sent::Pending
        {
            if *chunks == 0 {
                self.uploads.remove(&id);
                return stream.finish();
            }
            *chunks -= 1;
            _ = stream.send(vec![0; 100_000].into())?;
        }
        Ok(())
    }

    /// Receives until no message is left. `Readable` follows when there is more.
    fn read(&mut self, id: StreamId, now: Now) -> Result<(), StreamError> {
        while let Received::Message(chunk) = self.node.stream(now, id).recv()? {
            println!("{}: got {} bytes", self.name(self.node.view().me()), chunk.len());
        }
        Ok(())
    }

    fn has_seen_a_crash(&self) -> bool {
        self.node.view().members_in(State::Down).next().is_some()
    }

    fn name(&self, id: MemberId) -> String {
        let member = self.node.view().member(&id);
        member.map_or_else(|| id.short().to_string(), |member| Member::new(member).display_name())
    }
}

/// The monotonic clock and the wall clock.
struct Clock {
    origin: Instant,
}

impl Clock {
    fn new() -> Self {
        Self { origin: Instant::now() }
    }

    fn now(&self) -> Now {
        Now::from_std(self.origin, Instant::now(), SystemTime::now())
    }
}
