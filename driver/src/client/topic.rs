//! Requests, streams and broadcasts addressed to a topic.

use super::{
    BroadcastError, Broadcasts, Bytes, CallError, Client, MemberId, MessageStream, PendingCall,
    Responses, Stopped, StreamError, Topic, error::TopicTooLong,
};
use crate::{driver::inbox::Outgoing, internals::dialable};
use ifrit_node::Target;
use std::net::SocketAddr;

/// A [`Client`] whose requests, streams and broadcasts go to the
/// [handlers](super::Handlers::for_topic) for one topic. Created by [`Client::topic`]. It keeps the
/// member running.
///
/// If the recipient has no handler for the topic, a request fails with
/// [`Code::NoHandler`](super::Code::NoHandler), and so does the first receive on a stream.
/// Broadcasts need no handler: members forward all broadcasts, and ignore those for topics that
/// they do not use.
#[derive(Clone, Debug)]
pub struct TopicClient {
    client: Client,
    topic: Topic,
}

impl Client {
    /// Returns a handle that addresses `topic` on other members.
    ///
    /// # Errors
    /// Fails if the topic is not a valid [`Topic`].
    pub fn topic(&self, topic: impl Into<String>) -> Result<TopicClient, TopicTooLong> {
        Ok(TopicClient { client: self.clone(), topic: Topic::new(topic)? })
    }

    pub(super) fn default_topic(&self) -> TopicClient {
        TopicClient { client: self.clone(), topic: Topic::default() }
    }
}

impl TopicClient {
    /// See [`Client::request`].
    ///
    /// # Cancel safety
    /// Cancelling this method cancels the request and drops the peer's handler, which may already
    /// have run in part or in full.
    pub fn request(
        &self,
        to: MemberId,
        body: impl Into<Bytes>,
    ) -> PendingCall<Result<Bytes, CallError>> {
        self.send_request(Target::Member(to), body.into(), |(_, response)| response)
    }

    /// See [`Client::request_addr`].
    ///
    /// # Cancel safety
    /// Same as [`TopicClient::request`].
    pub fn request_addr(
        &self,
        addr: SocketAddr,
        body: impl Into<Bytes>,
    ) -> PendingCall<Result<(MemberId, Bytes), CallError>> {
        let addr = dialable(addr);
        let is_own = addr == dialable(self.client.local_addr())
            || self.client.snapshot().me().addrs.contains(&addr);
        let to = if is_own { Target::Member(self.client.id()) } else { Target::Addr(addr) };

        self.send_request(to, body.into(), |reply| reply)
    }

    /// Sends a request. `output` converts the responder's id and its response.
    pub(super) fn send_request<T: 'static>(
        &self,
        to: Target,
        body: Bytes,
        output: fn((MemberId, Bytes)) -> T,
    ) -> PendingCall<Result<T, CallError>> {
        let Self { client, topic } = self.clone();
        PendingCall::new(move |timeout| async move {
            let call = |reply| Outgoing::Request { to, topic, body, timeout, reply };
            let outcome =
                client.cancellable_call(call).await.map_err(|Stopped| CallError::Stopped)?;
            outcome.unwrap_or(Err(CallError::Cancelled)).map(output)
        })
    }

    /// Limits this member's concurrent requests on this topic, to all members together, including
    /// the local one. The limit applies to every handle for the topic. The default topic is
    /// `client.topic("")`.
    ///
    /// Further requests wait, and fail with [`CallError::Busy`] if they wait too long. Set a limit
    /// if you upload to many members over one narrow link; see [Overload](Client#overload). A
    /// request to a member that does not respond keeps its place until it times out.
    ///
    /// ```
    /// # async fn example(me: ifrit_driver::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let backups = me.topic("backup")?;
    /// backups.set_concurrency(4).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Panics
    /// Panics if `limit` is 0.
    pub async fn set_concurrency(&self, limit: usize) -> Result<(), Stopped> {
        assert!(limit > 0, "the concurrency limit must be at least 1");
        let topic = self.topic.clone();
        self.client
            .apply(move |node, now| node.requests(now).set_outgoing_concurrency(topic, limit))
            .await
    }

    /// See [`Client::request_each`].
    pub fn request_each(
        &self,
        members: impl IntoIterator<Item = MemberId>,
        body: impl Into<Bytes>,
    ) -> Responses {
        let topic = self.clone();
        let body = body.into();
        Responses::new(Vec::from_iter(members), move |to| topic.request(to, body.clone()))
    }

    /// See [`Client::open_stream`].
    ///
    /// # Cancel safety
    /// If cancelled, a stream that has already been opened is reset.
    pub fn open_stream(&self, to: MemberId) -> PendingCall<Result<MessageStream, StreamError>> {
        let Self { client, topic } = self.clone();
        PendingCall::new(move |timeout| async move {
            let call = |reply| Outgoing::Stream { to, topic, timeout, reply };
            let outcome = client.cancellable_call(call).await.ok().flatten();
            outcome.unwrap_or(Err(StreamError::Stopped)).map(MessageStream::new)
        })
    }

    /// See [`Client::broadcast`].
    ///
    /// # Cancel safety
    /// This method is not cancel safe: if it is cancelled, the broadcast may still be sent, but
    /// never in part.
    pub async fn broadcast(&self, body: impl Into<Bytes>) -> Result<u64, BroadcastError> {
        let (topic, body) = (self.topic.clone(), body.into());
        let call = |reply| Outgoing::Broadcast { topic, body, reply };
        let outcome = self.client.cancellable_call(call).await.ok().flatten();
        outcome.unwrap_or(Err(BroadcastError::Stopped))
    }

    /// See [`Client::broadcasts`].
    pub fn broadcasts(&self) -> Broadcasts {
        Broadcasts(self.client.shared.member.broadcasts.subscribe_with_backlog(self.topic.clone()))
    }
}
