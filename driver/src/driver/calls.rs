//! Passes the clients' calls to the node.

use super::{
    Driver, Phase, Runtime,
    inbox::{Call, Outgoing, Ticket},
    waits::{CallId, Caller},
};
use crate::driver::limits::STARTUP_EVENTS_RETENTION;
use ifrit_core::Now;
use ifrit_node::{CallError, Code, StreamError};

/// Maximum number of client calls handled per turn.
const CALLS_PER_TURN: usize = 32;

impl<R: Runtime> Driver<R> {
    pub(super) fn process_calls(&mut self, now: Now) {
        for _ in 0..CALLS_PER_TURN {
            let next = self.deferred_call.take().or_else(|| self.calls.try_recv().ok());
            let Some(call) = next else { return };

            self.on_call(now, call);
            if self.deferred_call.is_some() {
                return;
            }
        }
    }

    fn start(&mut self, now: Now, ticket: Ticket, is_from_handler: bool, call: Outgoing) {
        let is_unannounced = self.phase == Phase::Unannounced;
        let (id, caller) = match call {
            // A cancellation can overtake its call.
            Outgoing::Request { reply, .. } if reply.is_canceled() => return,
            Outgoing::Stream { reply, .. } if reply.is_canceled() => return,
            Outgoing::Message { reply, .. } if reply.is_canceled() => return,
            Outgoing::Broadcast { reply, .. } if reply.is_canceled() => return,

            Outgoing::Request { reply, .. } if is_unannounced => {
                return drop(reply.send(Err(CallError::UnknownMember)));
            }
            Outgoing::Stream { reply, .. } if is_unannounced => {
                return drop(reply.send(Err(StreamError::UnknownMember)));
            }
            Outgoing::Request { to, reply, .. }
                if self.rejects_call(to.member(), is_from_handler) =>
            {
                return drop(reply.send(Err(CallError::Stopped)));
            }
            Outgoing::Message { reply, .. } if self.is_winding_down() => {
                _ = reply.send(Err(CallError::Stopped));
                return;
            }
            // For these two, dropping the reply channel reports that the member has stopped.
            Outgoing::Stream { to, .. } if self.rejects_call(Some(to), is_from_handler) => return,
            Outgoing::Broadcast { .. } if self.is_winding_down() => return,

            Outgoing::Request { to, topic, body, timeout, reply } => {
                let id = self.node.requests(now).send_on_topic(to, topic, body, timeout);
                (CallId::Request(id), Caller::Request(reply))
            }
            Outgoing::Stream { to, topic, timeout, reply } => {
                let id = self.node.open_stream_on_topic(now, to, topic, timeout);
                (CallId::Stream(id), Caller::Stream(to, reply))
            }
            Outgoing::Message { to, body, timeout, reply } => {
                let id = self.node.send(now, to, body, timeout);
                (CallId::Request(id), Caller::Message { reply, is_handler: is_from_handler })
            }
            Outgoing::Broadcast { topic, body, reply } => {
                let id = self.node.broadcast_on_topic(now, topic, body);
                (CallId::Request(id), Caller::Broadcast(reply))
            }
        };
        self.callers.add(id, ticket, caller);
    }

    /// Cancels a call. Its outcome still follows, and removes the caller.
    pub(super) fn cancel(&mut self, now: Now, ticket: Ticket) {
        match self.callers.id_of(ticket) {
            Some(CallId::Request(id)) => self.node.requests(now).cancel(id),
            Some(CallId::Stream(id)) => self.node.stream(now, id).reset(Code::Dropped),
            None => {}
        }
    }

    pub(super) fn on_call(&mut self, now: Now, call: Call) {
        match call {
            Call::Apply(mut operation) => match operation(&mut self.node, now) {
                Some(completion) => self.completions.push(completion),
                None => self.deferred_call = Some(Call::Apply(operation)),
            },
            Call::Start { ticket, is_from_handler, call } => {
                self.start(now, ticket, is_from_handler, call)
            }
            Call::Ordered(position) => {
                while let Some(call) = position.take_oldest() {
                    self.on_call(now, call);
                }
            }
            Call::Register(handlers, done) => {
                let result = self.registry.add(&handlers, &self.broadcasts);
                _ = done.send(result);
                self.tasks.drop_on_application_runtime(handlers);

                self.registry.run_broadcast_handlers(&self.tasks);
                self.on_handlers_added(now);
            }
            Call::WaitFor(condition, interval, met) => {
                self.conditions.add(condition, interval, met)
            }
            Call::Observe(mut observe) => {
                let keep = observe(&self.node, None);
                if keep {
                    self.observers.push(observe);
                }
            }
            Call::Announce if self.phase == Phase::Unannounced => {
                self.phase = Phase::Running;
                self.backlog_until = Some(now.mono + STARTUP_EVENTS_RETENTION);
            }
            Call::Announce => {}
            Call::Shutdown { mode, timeout, done } => {
                self.shutdown_waiters.push(done);
                self.begin_shutdown(now, mode, timeout);
            }
        }
    }
}
