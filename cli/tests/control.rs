//! Tests of the control socket with raw and misbehaving clients.

use crate::common::{self, Agent, Ca, World, wait_with_context};
use serde_json::Value;
use std::{
    io::{BufRead, BufReader, ErrorKind, Write},
    os::unix::net::UnixStream,
};

fn agent(world: &World) -> Agent {
    Ca::init(world, "ca").issue(world, "node");
    world.agent("node", &[]).started()
}

fn connect(agent: &Agent) -> UnixStream {
    let stream = UnixStream::connect(agent.dir.join("control.sock")).expect("failed to connect");
    stream.set_read_timeout(Some(common::TIMEOUT)).expect("failed to set timeout");
    stream
}

/// Reads the next line from the agent, or returns `None` if the agent closed the connection.
fn line(stream: &UnixStream) -> Option<Value> {
    let mut line = String::new();
    match BufReader::new(stream).read_line(&mut line) {
        Ok(0) => None,
        // The agent closed the connection with unread data pending.
        Err(error) if error.kind() == ErrorKind::ConnectionReset => None,
        Ok(_) => Some(serde_json::from_str(&line).expect("valid JSON")),
        Err(error) => panic!("the agent neither responded nor closed the connection: {error}"),
    }
}

#[test]
fn agent_survives_garbage_and_oversized_requests() {
    let world = World::new();
    let agent = agent(&world);
    for bad in [
        &b"garbage\n"[..],
        b"{\"request\":\"no-such-thing\"}\n",
        b"\xff\xfe\n",
        b"{\"request\":\"send\"}\n",
    ] {
        let mut stream = connect(&agent);
        stream.write_all(bad).expect("failed to send request");
        let response = line(&stream).expect("no response");
        assert!(response["response"] == "error" && response["bad_input"] == true, "{response}");
    }
    let mut endless = connect(&agent);
    while endless.write_all(&[b'x'; 64 * 1024]).is_ok() {}
    let _ = line(&endless);
    assert_eq!(agent.query(&world, "members", &[]).len(), 1);
}

#[test]
fn idle_and_excess_clients_are_disconnected() {
    let world = World::new();
    let agent = agent(&world);
    let idle: Vec<_> = (0..32).map(|_| connect(&agent)).collect();
    let is_refused =
        || world.run(&["members", "--dir", agent.dir()]).stderr.contains("tools are connected");
    wait_with_context("an excess client is refused", || is_refused().then_some(()), String::new);
    for stream in &idle {
        assert_eq!(line(stream), None);
    }
    wait_with_context(
        "connections are accepted again",
        || (agent.query(&world, "members", &[]).len() == 1).then_some(()),
        || agent.process.output().concat(),
    );
}

#[test]
fn client_may_half_close_after_request() {
    let world = World::new();
    let agent = agent(&world);
    let mut stream = connect(&agent);
    stream.write_all(b"{\"request\":\"members\"}\n").expect("failed to send request");
    stream.shutdown(std::net::Shutdown::Write).expect("failed to half-close");
    assert_eq!(line(&stream).expect("no response")["id"], agent.id.as_str());
}
