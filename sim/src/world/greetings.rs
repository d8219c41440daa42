//! Greetings, with which applications find out whether their first attempt to reach a member works.
//!
//! A greeting is a message. A client sends a request and opens a stream at the same time, so that
//! each is the first to use the link.

use super::{World, client::GREETING, process::Program};
use core::time::Duration;
use ifrit_core::{Input, Mono, Notification};
use std::collections::BTreeMap;

/// Number of members that each member greets in a round. In a small cluster, these are all.
const RECIPIENTS_MAX: usize = 8;

/// One member's attempt to reach another.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Greeting {
    pub(crate) from: usize,
    /// `None` for a broadcast, after which the sender waits for those of the other members.
    pub(crate) to: Option<usize>,
    pub(crate) began: Mono,
    /// Whether the recipient had just been reported up.
    pub(crate) is_on_up: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Greetings {
    /// The greetings without an outcome, by sender and token.
    pending: BTreeMap<(usize, u64), Greeting>,
    failed: Vec<(Greeting, String)>,
    /// The last token of a core or a client. The messages of scenarios have the token 0.
    last_token: u64,
}

impl Greetings {
    pub(crate) fn pending(&self) -> impl Iterator<Item = &Greeting> {
        self.pending.values()
    }

    /// Returns the greetings that have failed, each with the reason, in the order of their
    /// failures.
    pub(crate) fn failed(&self) -> &[(Greeting, String)] {
        &self.failed
    }

    fn begin(&mut self, greeting: Greeting) -> u64 {
        self.last_token += 1;
        self.pending.insert((greeting.from, self.last_token), greeting);
        self.last_token
    }

    /// Records an outcome. Returns `false` if the token is not that of a greeting.
    pub(super) fn end(&mut self, from: usize, token: u64, result: Result<(), String>) -> bool {
        let Some(greeting) = self.pending.remove(&(from, token)) else { return false };
        self.failed.extend(result.err().map(|reason| (greeting, reason)));
        true
    }

    /// Returns `true` if a notification is about a greeting, and records any outcome.
    pub(super) fn consume(&mut self, observer: usize, notice: &Notification) -> bool {
        match notice {
            Notification::Message { bytes, .. } => bytes[..] == *GREETING,
            Notification::Sent { token, result, .. } => {
                self.end(observer, *token, result.map_err(|error| format!("message: {error}")))
            }
            _ => false,
        }
    }

    pub(super) fn on_exit(&mut self, member: usize) {
        self.pending.retain(|(from, _), _| *from != member);
    }
}

impl World {
    /// Makes `from` greet a member that has just been reported up.
    pub(crate) fn greet_on_up(&mut self, from: usize, to: usize) {
        self.greet(Greeting { from, to: Some(to), began: self.now(), is_on_up: true }, to);
    }

    /// Makes each of `members` greet the next few. Clients also check that they agree on the owners
    /// of some keys, and exchange broadcasts.
    pub(crate) fn greet_each_other(&mut self, members: &[usize]) {
        let began = self.now();
        for (index, from) in members.iter().copied().enumerate() {
            let others = members.iter().cycle().skip(index + 1).take(members.len() - 1);
            for to in others.copied().take(RECIPIENTS_MAX) {
                self.greet(Greeting { from, to: Some(to), began, is_on_up: false }, to);
            }

            if let Some(Program::Client(client)) = &self.processes[from].program {
                let token =
                    self.greetings.begin(Greeting { from, to: None, began, is_on_up: false });
                client.exchange_broadcasts(token, began, members.len() - 1);
            }
        }
        self.wake_clients();
    }

    fn greet(&mut self, greeting: Greeting, to: usize) {
        let from = greeting.from;
        let to = self.id(to);
        let now = self.clocks(from);

        let process = &mut self.processes[from];
        let refused = match &process.program {
            Some(Program::Client(client)) => {
                client.greet(self.greetings.begin(greeting), to, !greeting.is_on_up);
                None
            }
            Some(Program::Quic(_)) => {
                // A node chooses its own tokens.
                let send = |node: &mut ifrit_node::Node| {
                    node.send(now, to, GREETING.into(), Duration::MAX)
                };
                let id = process.with_node(send).expect("it runs");
                self.greetings.pending.insert((from, id.0), greeting);
                None
            }
            _ => {
                let token = self.greetings.begin(greeting);
                let sent = self.try_deliver_event(from, Input::Send { to, token, bytes: GREETING });
                sent.inspect_err(|_| _ = self.greetings.pending.remove(&(from, token))).err()
            }
        };

        self.greetings.failed.extend(refused.map(|error| (greeting, format!("message: {error}"))));
        self.drain_actions(from);
    }
}
