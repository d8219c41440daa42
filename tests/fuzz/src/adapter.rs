//! A member behind the stream adapter, whose authenticated peers write arbitrary bytes.

use crate::{
    Choices,
    world::{FakeSigner, FakeVerifier, START, WORLD},
};
use ifrit_core::{
    Config, LinkError, LocalIdentity, Mono, Notification, Now, PersistedState, Protocol, RngSeed,
    Seeds, Unreported,
    adapter::{ConnectionId, StreamAdapter, StreamOutput},
};
use std::{net::SocketAddr, sync::Arc, time::Duration};

/// Number of outputs after which a member counts as spinning.
const OUTPUTS_MAX: usize = 10_000;

pub(crate) fn run(input: &[u8]) {
    let mut choices = Choices(input);
    let mut member = Member::new();

    member.turn();
    while !choices.is_empty() {
        member.step(&mut choices);
        member.turn();
    }
}

struct Member {
    adapter: StreamAdapter,
    /// The connections that neither side has closed.
    open: Vec<ConnectionId>,
    now: Now,
}

impl Member {
    fn new() -> Self {
        let me = &WORLD.members[0];
        let now = Now { mono: Mono::ORIGIN, wall: START };
        let mut config = Config::new(WORLD.ca.root().clone());
        config.addrs = vec![SocketAddr::from(([10, 0, 0, 1], 8301))];
        config.seeds = Seeds::named(1);
        config.verifier = Arc::new(FakeVerifier);
        let identity = LocalIdentity {
            certificate: me.certificate.clone(),
            signer: Box::new(FakeSigner(me.public)),
        };

        let protocol =
            Protocol::new(config, identity, PersistedState::default(), RngSeed([1; 32]), now);
        let adapter = StreamAdapter::new(protocol.expect("configuration is valid"));
        Self { adapter, open: Vec::new(), now }
    }

    fn step(&mut self, choices: &mut Choices<'_>) {
        let peer = &WORLD.members[choices.below(WORLD.members.len())];
        let Some(&id) = self.open.get(choices.below(self.open.len() + 1)) else {
            self.open.push(self.adapter.accept(self.now, [10, 0, 0, choices.byte()].into()));
            return;
        };

        match choices.below(7) {
            0 => self.adapter.on_authenticated(id, &peer.certificate),
            1 => self.adapter.on_flushed(id),
            2 => {
                self.open.retain(|open| *open != id);
                self.adapter.on_closed(id, LinkError::Refused);
            }
            3 => {
                let step = Duration::from_millis(choices.number().into());
                self.now = Now { mono: self.now.mono + step, wall: self.now.wall + step };
            }
            4 => _ = self.adapter.send(self.now, peer.id, 0, b"hello"),
            _ if !self.adapter.wants_read(id) => {}
            5 => {
                let len = choices.byte();
                self.adapter.on_received(id, choices.bytes(len.into()));
            }
            _ => {
                let (kind, len) = (choices.byte(), choices.byte());
                let record = [&[kind, 0, 0, 0, len], choices.bytes(len.into())].concat();
                self.adapter.on_received(id, &record);
            }
        }
    }

    fn turn(&mut self) {
        self.adapter.wake();

        for _ in 0..OUTPUTS_MAX {
            match self.adapter.poll(self.now) {
                StreamOutput::Connect { id, .. } | StreamOutput::ConnectSeed { id, .. } => {
                    self.open.push(id)
                }
                StreamOutput::Write { id, .. } => {
                    assert!(self.open.contains(&id), "write to a closed connection")
                }
                StreamOutput::Close { id } => self.open.retain(|open| *open != id),
                StreamOutput::Persist { seq, .. } => self.adapter.on_persisted(seq),
                StreamOutput::Notify(notification) => {
                    assert_ne!(notification, Notification::Unreported(Unreported::LinkUp))
                }
                StreamOutput::Packet { .. } => {}
                StreamOutput::Wait { .. } => return,
            }
        }
        panic!("the adapter never waits");
    }
}
