//! Requests, streams and broadcasts addressed to a topic.

use super::{
    BroadcastError, Broadcasts, Bytes, Client, MemberId, MessageStream, REQUEST_EACH_CONCURRENCY,
    REQUEST_TIMEOUT, RequestError, Responses, STREAM_OPEN_TIMEOUT, Stopped, StreamError, Topic,
    TopicTooLong,
};
use crate::driver::inbox::Call;
use futures_channel::oneshot;
use futures_util::StreamExt;
use ifrit_core::BROADCAST_MAX;
use ifrit_node::Target;
use std::time::Duration;

/// A [`Client`] whose requests, streams and broadcasts go to the [handlers](super::Handlers::for_topic)
/// for one topic. Created by [`Client::topic`]. It keeps the member running.
///
/// A request to a member without a handler for the topic fails with
/// [`Code::NoHandler`](super::Code::NoHandler), and so does the first receive on a stream. Members
/// relay all broadcasts, and ignore those for topics that they do not use.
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
    pub async fn request(
        &self,
        to: MemberId,
        body: impl Into<Bytes>,
    ) -> Result<Bytes, RequestError> {
        self.request_with(to, body, REQUEST_TIMEOUT).await
    }

    /// See [`Client::request_with`].
    ///
    /// # Cancel safety
    /// Cancelling this method cancels the request and drops the peer's handler, which may already
    /// have run in part or in full.
    pub async fn request_with(
        &self,
        to: MemberId,
        body: impl Into<Bytes>,
        timeout: Duration,
    ) -> Result<Bytes, RequestError> {
        let target = Target::Member(to);
        let (_, response) =
            self.client.send_request(target, self.topic.clone(), body.into(), timeout).await?;
        Ok(response)
    }

    /// See [`Client::request_each`].
    pub fn request_each(
        &self,
        members: impl IntoIterator<Item = MemberId>,
        body: impl Into<Bytes>,
    ) -> Responses {
        let topic = self.clone();
        let body = body.into();
        let members = Vec::from_iter(members);

        let send = move |member| {
            let topic = topic.clone();
            let body = body.clone();
            async move { (member, topic.request(member, body).await) }
        };
        futures_util::stream::iter(members)
            .map(send)
            .buffer_unordered(REQUEST_EACH_CONCURRENCY)
            .boxed()
    }

    /// See [`Client::open_stream`].
    ///
    /// # Cancel safety
    /// If cancelled, a stream that has already been opened is reset.
    pub async fn open_stream(&self, to: MemberId) -> Result<MessageStream, StreamError> {
        self.open_stream_with(to, STREAM_OPEN_TIMEOUT).await
    }

    /// See [`Client::open_stream_with`].
    ///
    /// # Cancel safety
    /// If cancelled, a stream that has already been opened is reset.
    pub async fn open_stream_with(
        &self,
        to: MemberId,
        timeout: Duration,
    ) -> Result<MessageStream, StreamError> {
        let (reply, opened) = oneshot::channel();
        let call = Call::OpenStream { to, topic: self.topic.clone(), timeout, reply };
        self.client.call(call).await.map_err(|Stopped| StreamError::Stopped)?;
        opened.await.unwrap_or(Err(StreamError::Stopped)).map(MessageStream::new)
    }

    /// See [`Client::broadcast`].
    ///
    /// # Cancel safety
    /// This method is not cancel safe: if it is cancelled, the broadcast may still be sent, but
    /// never in part.
    pub async fn broadcast(&self, body: impl Into<Bytes>) -> Result<u64, BroadcastError> {
        let body = body.into();
        if body.len() > BROADCAST_MAX {
            return Err(BroadcastError::TooLarge { limit: BROADCAST_MAX });
        }

        let (done, sent) = oneshot::channel();
        let call = Call::Broadcast(self.topic.clone(), body, done);
        self.client.call(call).await.map_err(|Stopped| BroadcastError::Stopped)?;
        sent.await.unwrap_or(Err(BroadcastError::Stopped))
    }

    /// See [`Client::broadcasts`].
    pub fn broadcasts(&self) -> Broadcasts {
        Broadcasts(self.client.shared.member.broadcasts.subscribe_with_backlog(self.topic.clone()))
    }
}
