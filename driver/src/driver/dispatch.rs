//! Passes the node's events and the results of tasks to the callers and handlers that they concern.

use super::{
    DRAIN_TIMEOUT, Driver, Phase, Runtime, STOP_TIMEOUT,
    handler::Job,
    inbox::{AsyncFn, HandlerResult, JobId, Message, Peer, ShutdownMode, TaskResult},
    waits::{CallId, Caller},
    workers::Demand,
};
use bytes::Bytes;
use ifrit_core::{Inbox, MemberId, Now};
use ifrit_node::{
    CallError, Code, Event, Failure, NodeEvent, NodeInput, Notice, Problem, ProblemKind,
    ShutdownPhase, StreamEvent,
};
use std::time::Duration;

impl<R: Runtime> Driver<R> {
    pub(super) fn on_event(&mut self, now: Now, event: NodeEvent) {
        match event {
            NodeEvent::Event(event) => {
                self.roster.update(&self.node.view(), event.member().map(|member| member.id));
                self.conditions.schedule_check();
                self.observers.retain_mut(|observe| observe(&self.node, Some(&event)));
                self.log.write(&event, now.mono);
                self.events.publish(&event);
                if let Some(trace) = &mut self.trace {
                    trace.on_event(&self.node, &event, now);
                }

                // A running member cannot change its id, so it must restart to use the new
                // identity.
                if let Event::Notice(Notice::IdentityReplaced { .. }) = *event {
                    self.begin_shutdown(now, ShutdownMode::Stop, DRAIN_TIMEOUT);
                }
            }
            NodeEvent::Reply { id, from, result } => {
                if let Some(Caller::Request(reply)) = self.callers.remove(CallId::Request(id)) {
                    // `from` is always set for a successful response.
                    let from = from.ok_or(CallError::Lost);
                    _ = reply.send(result.and_then(|body| Ok((from?, body))));
                }
            }
            NodeEvent::Sent { id, result, .. } => {
                if let Some(Caller::Message { reply, .. }) =
                    self.callers.remove(CallId::Request(id))
                {
                    _ = reply.send(result);
                }
            }
            NodeEvent::Published { id, result } => {
                if let Some(Caller::Broadcast(reply)) = self.callers.remove(CallId::Request(id)) {
                    _ = reply.send(result);
                }
            }
            NodeEvent::Stream(StreamEvent::Connected { id, result }) => {
                if let Some(Caller::Stream(peer, reply)) = self.callers.remove(CallId::Stream(id)) {
                    // If the caller was dropped, the halves are dropped too, which releases the stream.
                    _ = reply.send(result.map(|()| self.mux.register(id, peer, false)));
                }
            }
            NodeEvent::Request { token, from, topic, body } => {
                let handler = self.registry.requests.get(&topic).cloned();
                self.start_handler(now, JobId::Request(token), handler, false, from, body);
            }
            NodeEvent::Cancelled { token } => self.handlers.cancel(JobId::Request(token)),
            NodeEvent::Gossip { token, from, content } => {
                let handler = self.registry.gossip.clone();
                self.start_handler(now, JobId::Request(token), handler, true, from, content);
            }
            NodeEvent::GossipReply { from, body } => {
                self.gossip_replies += 1;
                let id = JobId::Reply(self.gossip_replies);
                let handler = self.registry.gossip_reply.clone();
                self.start_handler(now, id, handler, true, from, body);
            }
            NodeEvent::Message { from, body } => {
                // Without a handler, the inbox is closed.
                if let Some(worker) = &self.registry.messages {
                    worker.push((Peer::new(from, &self.node), body));
                }
                self.run_message_handler(now);
            }
            NodeEvent::Stopping => {
                self.stopping.fire();
                self.run_message_handler(now);
            }
            NodeEvent::Stopped => {
                for broadcast in self.registry.take_unprocessed_broadcasts() {
                    self.node.redeliver_after_restart(&broadcast);
                }
                self.phase = Phase::Stopping(now.mono + STOP_TIMEOUT);
            }
            NodeEvent::Stream(event) => {
                self.mux.on_event(now, &mut self.node, &self.tasks, &self.registry, event)
            }
            NodeEvent::Broadcast(broadcast) => {
                self.broadcasts.publish(&broadcast);
                self.registry.run_broadcast_handlers(&self.tasks);
            }
            // A disk, name server or CA is slow. The node has logged a warning.
            NodeEvent::Unreported(_) => {}
            event => debug_assert!(false, "unhandled event: {event:?}"),
        }
    }

    /// Starts `handler`, or responds with a failure if gossip has none, or exceeds its share.
    fn start_handler(
        &mut self,
        now: Now,
        id: JobId,
        handler: Option<AsyncFn<Message, HandlerResult>>,
        is_gossip: bool,
        from: MemberId,
        body: Bytes,
    ) {
        let message = (Peer::new(from, &self.node), body);
        let job = handler.map(|handler| Job { id, is_gossip, handler, message });
        if !job.is_some_and(|job| self.handlers.start(&self.tasks, job)) {
            self.respond(now, id, Err(Failure::new(Code::NoHandler, "")));
        }
    }

    fn respond(&mut self, now: Now, id: JobId, response: HandlerResult) {
        if let JobId::Request(token) = id {
            self.node.requests(now).respond(token, response);
        }
    }

    /// Applies the handlers' concurrency limits, and accepts messages once they have a handler.
    pub(super) fn on_handlers_added(&mut self, now: Now) {
        for (topic, limit) in std::mem::take(&mut self.registry.new_limits) {
            self.node.requests(now).set_handler_concurrency(topic, limit);
        }

        let inbox = if self.registry.messages.is_some() { Inbox::Manual } else { Inbox::Closed };
        self.node.set_inbox(now, inbox);
    }

    /// Passes queued messages to their handler, and responds to those that it has taken.
    pub(super) fn run_message_handler(&mut self, now: Now) {
        let Some(worker) = &mut self.registry.messages else { return };

        let demand = if self.node.shutdown_phase() >= ShutdownPhase::Finishing {
            Demand::Stopping
        } else if self.callers.has_sending_handler() {
            Demand::Ahead
        } else {
            Demand::Next
        };
        for (to, is_accepted) in worker.run(demand, &self.tasks) {
            self.node.respond_to_message(now, to, is_accepted);
        }
    }

    pub(super) fn on_task_result(&mut self, now: Now, result: TaskResult) {
        match result {
            TaskResult::Saved(saved) => {
                for seq in self.persister.on_saved(&self.tasks, now.mono, saved) {
                    self.feed(now, NodeInput::Persisted { seq });
                }

                match self.persister.failure() {
                    Some(reason) => self.node.report(Problem::SaveFailed { reason: reason.into() }),
                    None => self.node.resolve(ProblemKind::SaveFailed),
                }
            }
            TaskResult::Resolved { seed, mut result } => {
                self.lookups.on_finished(&self.tasks);

                // Drop addresses that the socket cannot reach. Otherwise an IPv4 socket would dial
                // each IPv6 address and wait for it to time out.
                if let Ok(addrs) = &mut result {
                    addrs.retain(|addr| self.udp.can_reach(addr));
                    if addrs.is_empty() {
                        result = Err(
                            "no address has the socket's IP version: listen on [::]".to_owned()
                        );
                    }
                }
                self.feed(now, NodeInput::Resolved { seed, result });
            }
            TaskResult::Cancelled(ticket) => self.cancel(now, ticket),
            TaskResult::Stream(id, call) => self.mux.on_call(now, &mut self.node, id, call),
            TaskResult::StreamHandled(id) => self.mux.handler_returned(now, &mut self.node, id),
            TaskResult::CaResponded(response) => self.feed(now, NodeInput::Ca(response)),
            TaskResult::Responded { id, response } => {
                self.handlers.on_finished(id);
                self.respond(now, id, response);
            }
            TaskResult::BroadcastsHandled(topic) => {
                if let Some(worker) = self.registry.broadcasts.get_mut(&topic) {
                    worker.on_idle();
                    worker.run(&topic, &self.tasks);
                }
            }
            // Every turn responds to the messages that have been taken.
            TaskResult::MessageTaken => {}
            TaskResult::MessagesHandled => {
                if let Some(worker) = &mut self.registry.messages {
                    worker.on_idle();
                }
            }
            TaskResult::RuntimeGone => {
                if !self.is_shutting_down() {
                    tracing::warn!(
                        "the runtime that started this member has shut down, so the member stops without leaving"
                    );
                }
                self.begin_shutdown(now, ShutdownMode::Abort, Duration::ZERO)
            }
        }
    }
}
