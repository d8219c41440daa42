// A complete member on mio. `embed DIR IP:PORT [SEED]...` listens on IP:PORT, and keeps its state
// in DIR. On its first start, it enrols with the invite in `IFRIT_JOIN`. It sends a request to each
// member that comes up, and responds to theirs. It can be killed and restarted at any time.
#![allow(clippy::disallowed_types, reason = "this program owns the socket")]

use ifrit_client::{
    Clock,
    enrol::{self, obtain_identity},
    store::Store,
};
use ifrit_node::{
    Input, Node, NodeConfig, NodeEvent, Output, StreamEvent, ifrit_core::Notification,
};
use mio::{Events, Interest, Poll, Token, Waker, net::UdpSocket};
use std::{
    error::Error,
    net::{SocketAddr, ToSocketAddrs},
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

fn main() {
    let Err(error) = run();
    eprintln!("error: {error}");
    std::process::exit(1);
}

fn run() -> Result<std::convert::Infallible, Box<dyn Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, dir, listen, seeds @ ..] = &args[..] else {
        return Err("usage: embed DIR IP:PORT [SEED]...".into());
    };
    let listen = listen.parse().ok().filter(|addr: &SocketAddr| !addr.ip().is_unspecified());
    let listen = listen.ok_or("IP:PORT must be an address that peers can reach")?;
    let (mut poll, mut socket) = (Poll::new()?, UdpSocket::bind(listen)?);
    poll.registry().register(&mut socket, Token(0), Interest::READABLE)?;
    let waker = Arc::new(Waker::new(poll.registry(), Token(1))?);
    let (clock, addrs) = (Clock::system(), vec![socket.local_addr()?]);

    let mut store = Store::open(dir.as_ref())?;
    let invite = std::env::var("IFRIT_JOIN").ok();
    obtain_identity(invite.as_deref(), &mut store, &addrs, clock.now().wall)
        .map_err(|error| format!("{error} (this program reads its invite from IFRIT_JOIN)"))?;
    let config =
        NodeConfig { addrs, seeds: seeds.to_vec(), ..store.node_config(clock.now().wall)? };
    let (me, mut node) = (config.identity.id(), Node::new(config, clock.origin(), clock.now())?);

    // Anything that can block for long runs on another thread, and sends its result back.
    let (results, finished) = mpsc::sync_channel(16);
    let in_background = |work: Box<dyn FnOnce() -> Input<'static> + Send>| {
        let (results, waker) = (results.clone(), waker.clone());
        thread::spawn(move || results.send(work()).ok().map(|()| waker.wake()));
    };
    let (mut events, mut buffer) = (Events::with_capacity(2), [0; 65_536]);
    loop {
        match node.poll(clock.now()) {
            Output::Datagram { to, segment, bytes, .. } => {
                for datagram in bytes.chunks(segment.unwrap_or(bytes.len())) {
                    let _ = socket.send_to(datagram, to); // a failed send is like packet loss
                }
            }
            Output::Persist { seq, what } => {
                store.save(&what)?; // use another thread if the disk can stall
                if let Some(seq) = seq {
                    node.handle(clock.now(), Input::Persisted { seq })?;
                }
            }
            Output::Resolve { seed, name } => {
                let name = name.to_owned();
                in_background(Box::new(move || {
                    let addrs = name.to_socket_addrs().into_iter().flatten().collect();
                    Input::Resolved { seed, addrs }
                }));
            }
            Output::Ca(request) => in_background(Box::new(|| Input::Ca(enrol::perform(request)))),
            Output::Notify(NodeEvent::Member(Notification::Up { member, .. })) => {
                println!("{member} is up");
                let timeout = Duration::from_secs(10);
                node.requests(clock.now()).send(member, "who are you?".into(), timeout);
            }
            Output::Notify(NodeEvent::Member(Notification::Revoked { member })) if member == me => {
                return Err("this member is revoked: enrol again in a new directory".into());
            }
            Output::Notify(NodeEvent::Request { token, from, body, .. }) => {
                println!("request from {from}: {}", body.escape_ascii());
                let response = format!("{me}, running a custom event loop");
                node.requests(clock.now()).respond(token, Ok(response.into()));
            }
            Output::Notify(NodeEvent::Reply { result: Ok(body), .. }) => {
                println!("reply: {}", body.escape_ascii())
            }
            // Unused streams must be closed, or the peer will keep waiting.
            Output::Notify(NodeEvent::Stream(StreamEvent::Incoming { id, .. })) => {
                node.stream(clock.now(), id).stop(ifrit_node::CODE_NO_HANDLER);
                node.stream(clock.now(), id).reset(ifrit_node::CODE_NO_HANDLER);
            }
            Output::Notify(NodeEvent::Diagnosis(event)) => eprintln!("{event}"),
            Output::Notify(event) => println!("{event:?}"),
            Output::Wait { until, .. } => {
                let input = if let Ok(result) = finished.try_recv() {
                    result
                } else if let Ok((len, from)) = socket.recv_from(&mut buffer) {
                    Input::Datagram { from, local: None, ecn: None, bytes: &buffer[..len] }
                } else {
                    // Waking early, for example after a signal, is harmless.
                    let _ = poll.poll(&mut events, until.map(|until| clock.until(until)));
                    Input::Wake
                };
                node.handle(clock.now(), input)?;
            }
        }
    }
}
