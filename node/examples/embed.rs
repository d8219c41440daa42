// A member driven by a custom event loop. `embed DIR HOST:PORT` loads the identity created by
// `ifrit ca issue --out DIR` and joins through HOST:PORT. It sends a "who are you?" request to each
// member that comes up, and responds to incoming requests. It can be killed and restarted at any
// time.
#![expect(
    clippy::disallowed_methods,
    reason = "the event loop reads the clocks and passes the time in"
)]
use ifrit_node::{
    Input, Node, NodeConfig, NodeEvent, Output, StreamEvent,
    ifrit_core::{Mono, Notification, Now, RecoveryPolicy, RngSeed, Wall},
    limits::Limits,
    store::Store,
};
use std::{
    net::{SocketAddr, ToSocketAddrs, UdpSocket},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, dir, seed_addr] = &args[..] else { return Err("usage: embed DIR HOST:PORT".into()) };
    let (origin, socket) = (Instant::now(), UdpSocket::bind("0.0.0.0:0")?);
    let probe = UdpSocket::bind("0.0.0.0:0")?;
    probe.connect(seed_addr)?; // sends nothing, but selects the local address that routes to the seed
    let local_addr = SocketAddr::new(probe.local_addr()?.ip(), socket.local_addr()?.port());
    let now = || Now {
        mono: Mono(0) + origin.elapsed(),
        wall: Wall(
            SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .map_or(0, |since| since.as_millis() as u64),
        ),
    };
    let mut random = [0; 32];
    std::io::Read::read_exact(&mut std::fs::File::open("/dev/urandom")?, &mut random)?;
    let mut store = Store::open(dir.as_ref())?;
    let config = NodeConfig {
        identity: store.identity()?.ok_or("no identity found in the directory")?,
        addrs: vec![local_addr],
        tags: Vec::new(),
        seeds: vec![seed_addr.clone()],
        contacts: None,
        stored: store.load().stored,
        seed: RngSeed(random),
        limits: Limits::default(),
        recovery: RecoveryPolicy::default(),
    };
    let (me, mut node) = (config.identity.id(), Node::new(config, origin, now())?);
    let mut buffer = [0; 65_536];
    loop {
        match node.poll(now()) {
            Output::Datagram { to, segment, bytes, .. } => {
                for datagram in bytes.chunks(segment.unwrap_or(bytes.len())) {
                    let _ = socket.send_to(datagram, to); // a failed send is equivalent to packet loss
                }
            }
            Output::Persist { seq, what } => {
                store.save(&what)?; // save first, then confirm (R15)
                if let Some(seq) = seq {
                    node.handle(now(), Input::Persisted { seq })?;
                }
            }
            Output::Resolve { seed, name } => {
                let addrs: Vec<_> =
                    name.to_socket_addrs().map(Iterator::collect).unwrap_or_default();
                node.handle(now(), Input::Resolved { seed, addrs: &addrs })?;
            }
            Output::Notify(event) => match event {
                NodeEvent::Member(Notification::Up { member, .. }) if member != me => {
                    println!("{member} is up");
                    node.requests(now()).send(
                        member,
                        "who are you?".into(),
                        Duration::from_secs(10),
                    ); // completes with a `Reply` event
                }
                NodeEvent::Member(notification) => println!("{notification:?}"),
                NodeEvent::Request { token, from, body } => {
                    println!("request from {from}: {}", String::from_utf8_lossy(&body));
                    node.requests(now())
                        .respond(token, Ok(format!("{me}, running a custom event loop").into()));
                }
                NodeEvent::Reply { result: Ok(body), .. } => {
                    println!("reply: {}", String::from_utf8_lossy(&body))
                }
                NodeEvent::Reply { result: Err(error), .. } => println!("no reply: {error}"),
                // Unused streams must be closed, or the peer will keep waiting.
                NodeEvent::Stream(StreamEvent::Incoming { id, .. }) => {
                    node.stream(now(), id).stop(0);
                    node.stream(now(), id).reset(0);
                }
                other => println!("{other:?}"),
            },
            Output::Wait { until, .. } => {
                let timeout = until.map_or(Duration::from_secs(1), |until| until.since(now().mono));
                socket.set_read_timeout(Some(timeout.max(Duration::from_millis(1))))?;
                let input = match socket.recv_from(&mut buffer) {
                    Ok((len, from)) => {
                        Input::Datagram { from, local: None, ecn: None, bytes: &buffer[..len] }
                    }
                    Err(_) => Input::Wake, // timed out; waking early is harmless
                };
                node.handle(now(), input)?;
            }
        }
    }
}
