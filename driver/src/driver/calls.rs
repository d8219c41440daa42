//! Passes the clients' calls to the node.

use super::{Driver, Phase, Runtime, inbox::Call, waits::Caller};
use crate::driver::limits::STARTUP_EVENTS_RETENTION;
use ifrit_core::Now;
use ifrit_node::{CallError, StreamError};
use std::sync::atomic::Ordering;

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

    /// Cancels the calls whose callers were dropped but could not queue a cancellation.
    pub(super) fn cancel_abandoned(&mut self, now: Now) {
        if self.has_cancelled_calls.swap(false, Ordering::Relaxed) {
            for ticket in [self.callers.abandoned(), self.mux.abandoned()].concat() {
                self.on_call(now, Call::Cancel(ticket));
            }
        }
    }

    pub(super) fn on_call(&mut self, now: Now, call: Call) {
        match call {
            Call::Apply(mut operation) => match operation(&mut self.node, now) {
                Some(completion) => self.completions.push(completion),
                None => self.deferred_call = Some(Call::Apply(operation)),
            },
            // The caller was dropped, and its cancellation may have been lost because the queue was
            // full.
            Call::Request { reply, .. } if reply.is_canceled() => {}
            Call::OpenStream { reply, .. } if reply.is_canceled() => {}
            Call::Send { reply, .. } if reply.is_canceled() => {}
            Call::Broadcast { reply, .. } if reply.is_canceled() => {}
            Call::Request { reply, .. } if self.phase == Phase::Unannounced => {
                _ = reply.send(Err(CallError::UnknownMember))
            }
            Call::OpenStream { reply, .. } if self.phase == Phase::Unannounced => {
                _ = reply.send(Err(StreamError::UnknownMember))
            }
            Call::Request { to, is_from_handler, reply, .. }
                if self.rejects_call(to.member(), is_from_handler) =>
            {
                _ = reply.send(Err(CallError::Stopped))
            }
            Call::OpenStream { to, is_from_handler, reply, .. }
                if self.rejects_call(Some(to), is_from_handler) =>
            {
                _ = reply.send(Err(StreamError::Stopped))
            }
            Call::Send { reply, .. } if self.is_winding_down() => {
                _ = reply.send(Err(CallError::Stopped))
            }
            // Dropping the reply channel reports that the member has stopped.
            Call::Broadcast { .. } if self.is_winding_down() => {}
            Call::Request { ticket, to, topic, body, timeout, reply, .. } => {
                let id = self.node.requests(now).send_on_topic(to, topic, body, timeout);
                self.callers.add(id, ticket, Caller::Request(reply));
            }
            Call::Cancel(ticket) => {
                if let Some(id) = self.callers.id_of(ticket) {
                    self.node.requests(now).cancel(id);
                }
                self.mux.cancel(now, &mut self.node, ticket);
            }
            Call::OpenStream { ticket, to, topic, timeout, reply, .. } => {
                let id = self.node.open_stream_on_topic(now, to, topic, timeout);
                self.mux.add_opening(id, ticket, to, reply);
            }
            Call::Send { ticket, to, body, timeout, is_from_handler, reply } => {
                let id = self.node.send(now, to, body, timeout);
                self.callers.add(
                    id,
                    ticket,
                    Caller::Message { reply, is_handler: is_from_handler },
                );
            }
            Call::Broadcast { ticket, topic, body, reply } => {
                let id = self.node.broadcast_on_topic(now, topic, body);
                self.callers.add(id, ticket, Caller::Broadcast(reply));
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
