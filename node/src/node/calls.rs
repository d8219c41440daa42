//! What the application asks of a node: requests, messages, streams, broadcasts and signatures.

use super::{Node, ShutdownPhase};
use crate::{
    app::{RequestId, Requests, Session, SignatureStatus, Stream, StreamId},
    limits::GOSSIP_MAX,
    types::topic::Topic,
};
use bytes::Bytes;
use ifrit_core::{Inbox, Input as CoreInput, MemberId, Now, Refused, crypto::Signature};
use std::time::Duration;

impl Node {
    /// Returns a handle for sending, cancelling and responding to requests.
    ///
    /// ```
    /// # use {ifrit_core::{MemberId, Now}, ifrit_node::{Node, Target}, std::time::Duration};
    /// # fn example(node: &mut Node, now: Now, peer: MemberId) {
    /// let timeout = Duration::from_secs(10);
    /// let hello = node.requests(now).send(peer, "hello".into(), timeout);
    /// let ping = node.requests(now).send(Target::Echo(peer), "".into(), timeout);
    /// # }
    /// ```
    pub fn requests(&mut self, now: Now) -> Requests<'_> {
        self.session(now).requests()
    }

    /// Sends a one-way message of up to [`MESSAGE_MAX`](ifrit_core::MESSAGE_MAX) bytes to any
    /// member, and dials it if there is no link. Exactly one [`NodeEvent::Sent`](crate::NodeEvent::Sent)
    /// follows, within `timeout`.
    ///
    /// A message is delivered at most once, and messages to one member arrive in order.
    pub fn send(&mut self, now: Now, to: MemberId, body: Bytes, timeout: Duration) -> RequestId {
        self.session(now).send(to, body, timeout)
    }

    /// Sets what happens to incoming messages. By default they are delivered as
    /// [`NodeEvent::Message`](crate::NodeEvent::Message).
    pub fn set_inbox(&mut self, now: Now, inbox: Inbox) {
        let now = self.advance(now);

        // Once the node refuses new work, the inbox stays closed.
        if self.shutdown_phase() < ShutdownPhase::Finishing {
            // This input is never rejected.
            let _ = self.core(now, CoreInput::SetInbox(inbox));
        }
    }

    /// Responds to the oldest unanswered message from `to`, if the inbox is [`Inbox::Manual`].
    pub fn respond_to_message(&mut self, now: Now, to: MemberId, is_accepted: bool) {
        let now = self.advance(now);

        // This input is never rejected.
        let _ = self.core(now, CoreInput::Respond { to, is_accepted });
    }

    /// Opens a message stream, and dials the member if there is no link to it. Exactly one
    /// [`StreamEvent::Connected`](crate::StreamEvent::Connected) follows, within `timeout`. The
    /// event reports success once the member has accepted the stream, which takes one round trip if
    /// the member has capacity.
    pub fn open_stream(&mut self, now: Now, to: MemberId, timeout: Duration) -> StreamId {
        self.open_stream_on_topic(now, to, Topic::default(), timeout)
    }

    /// Like [`Node::open_stream`], but addressed to a topic on the recipient.
    pub fn open_stream_on_topic(
        &mut self,
        now: Now,
        to: MemberId,
        topic: Topic,
        timeout: Duration,
    ) -> StreamId {
        self.session(now).open_stream(to, topic, timeout)
    }

    /// Returns a handle to a message stream.
    pub fn stream(&mut self, now: Now, id: StreamId) -> Stream<'_> {
        let now = self.advance(now);
        self.app
            .session(now, &mut self.transport, &self.protocol, &mut self.offenders)
            .stream(id, &mut self.budget)
    }

    pub(crate) fn session(&mut self, now: Now) -> Session<'_> {
        let now = self.advance(now);
        self.app.session(now, &mut self.transport, &self.protocol, &mut self.offenders)
    }

    /// Signs application data with this member's key. Any member can verify the 64-byte signature
    /// with [`Node::verify`]. The data is always signed together with a domain separation prefix
    /// (see [`records`](ifrit_core::records)), so it is safe to sign untrusted input.
    pub fn sign(&self, bytes: &[u8]) -> Signature {
        self.app.signer().sign(bytes)
    }

    /// Verifies that the application of member `id` signed `bytes`. Costs one signature check and
    /// no network traffic.
    pub fn verify(&self, id: &MemberId, bytes: &[u8], signature: &Signature) -> SignatureStatus {
        self.app.signer().verify(id, self.view().key(id), bytes, signature)
    }

    /// Broadcasts `body` to all members. It waits while this member exceeds 1 MiB/s, or is ahead of its
    /// fastest neighbour. Exactly one [`NodeEvent::Published`](crate::NodeEvent::Published) follows.
    ///
    /// A *series* consists of the broadcasts that this member has sent on one topic since it started.
    ///
    /// Each member receives the broadcasts of a series once and in order, provided that a path of
    /// correct members connects it to this member. Members that were partitioned or restarted
    /// receive the broadcasts that are still retained.
    ///
    /// `body` is limited to [`BROADCAST_MAX`](ifrit_core::BROADCAST_MAX) bytes. The sender does not
    /// receive its own broadcast. End the node with [`Node::leave`] or [`Node::stop`],
    /// or its last broadcasts may be lost.
    pub fn broadcast(&mut self, now: Now, body: Bytes) -> RequestId {
        self.broadcast_on_topic(now, Topic::default(), body)
    }

    /// Like [`Node::broadcast`], but addressed to a topic.
    pub fn broadcast_on_topic(&mut self, now: Now, topic: Topic, body: Bytes) -> RequestId {
        self.session(now).broadcast(topic, body)
    }

    /// Sets the application's gossip payload, or stops gossiping if `content` is `None`. Once per
    /// [interval](crate::NodeConfig::gossip_interval), the payload is sent to the closest live member in
    /// each direction on one ring, cycling through the rings. The recipients get
    /// [`NodeEvent::Gossip`](crate::NodeEvent::Gossip), and their responses are reported as
    /// [`NodeEvent::GossipReply`](crate::NodeEvent::GossipReply). Lost gossip is not retransmitted,
    /// and an unresponsive neighbour does not delay gossip to other members.
    ///
    /// # Errors
    /// Fails if `content` exceeds [`GOSSIP_MAX`]. The previous payload then remains in effect.
    pub fn set_gossip(&mut self, now: Now, content: Option<Bytes>) -> Result<(), Refused> {
        self.advance(now);
        if self.app.set_gossip(content) {
            Ok(())
        } else {
            Err(Refused::TooLarge {
                what: "the size in bytes of the gossip content",
                limit: GOSSIP_MAX,
            })
        }
    }
}
