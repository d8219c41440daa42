//! Message streams between programs.

mod io;

use crate::{
    driver::inbox::{Batch, StreamCall, StreamHalf, StreamHalves, StreamReply},
    limits::STREAM_MESSAGE_MAX,
    proto::StreamError,
};
use bytes::{Buf, Bytes};
use futures_channel::oneshot;
use futures_util::{FutureExt, Sink, stream::Stream};
use ifrit_core::MemberId;
use std::{
    collections::VecDeque,
    fmt,
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

/// How long [`Client::open_stream`](super::Client::open_stream) waits for a link.
pub const STREAM_OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// A bidirectional stream of messages to one member. Messages arrive whole and in order. Each direction ends
/// separately.
///
/// A receiver that does not read slows down [`StreamSender::send`] on the other side, and nothing else. An
/// idle stream lives as long as its link, which can be hours; it does not keep the member running. If a
/// stream is dropped before its end, the other side gets [`StreamError::Reset`] with
/// [`CODE_DROPPED`](super::CODE_DROPPED).
///
/// ```
/// # use ifrit_node::client::{Client, MemberId, StreamError};
/// # async fn ask(me: Client, member: MemberId) -> Result<(), StreamError> {
/// let mut stream = me.open_stream(member).await?;
/// stream.send("one").await?;
/// stream.send("two").await?;
/// stream.finish().await?;
/// while let Some(message) = stream.recv().await? {
///     println!("{member} sends {} bytes", message.len());
/// }
/// # Ok(())
/// # }
/// ```
///
/// It is also a [`Stream`] and a [`Sink`] of messages.
///
/// # As a connection
/// Programs that speak over TCP, such as hyper, can use this stream instead: it implements `AsyncRead` and
/// `AsyncWrite` of futures, and with the feature `tokio` those of tokio. They see bytes, and not where a
/// message ends. Closing finishes this direction: it waits until the other side has everything. Errors contain
/// the [`StreamError`].
#[derive(Debug)]
pub struct MessageStream {
    sender: StreamSender,
    receiver: StreamReceiver,
}

/// The sending half of a [`MessageStream`], also as a [`Sink`] of messages.
pub struct StreamSender {
    half: StreamHalf,
    /// The pending result of the last call to the loop.
    pending: Option<oneshot::Receiver<Result<(), StreamError>>>,
    /// Why not all has arrived. Every later [`StreamSender::finish`] returns it.
    failed: Option<StreamError>,
}

/// The receiving half of a [`MessageStream`], also as a [`Stream`] of messages, which ends after an error.
pub struct StreamReceiver {
    half: StreamHalf,
    /// The pending answer to the last call to the loop.
    pending: Option<oneshot::Receiver<Batch>>,
    ready: VecDeque<Bytes>,
    end: Option<Result<(), StreamError>>,
    /// Whether [`Stream`] has returned the error.
    has_failed: bool,
}

impl MessageStream {
    pub(super) fn new((sending, receiving): StreamHalves) -> Self {
        let (ready, end, has_failed) = (VecDeque::new(), None, false);
        Self {
            sender: StreamSender { half: sending, pending: None, failed: None },
            receiver: StreamReceiver { half: receiving, pending: None, ready, end, has_failed },
        }
    }

    /// The member at the other end, authenticated by the link.
    pub fn peer(&self) -> MemberId {
        self.sender.peer()
    }

    /// Splits the stream into its halves, for use in two tasks.
    pub fn split(self) -> (StreamSender, StreamReceiver) {
        (self.sender, self.receiver)
    }

    /// See [`StreamSender::send`].
    pub async fn send(&mut self, message: impl Into<Bytes>) -> Result<(), StreamError> {
        self.sender.send(message).await
    }

    /// See [`StreamSender::finish`].
    pub async fn finish(&mut self) -> Result<(), StreamError> {
        self.sender.finish().await
    }

    /// See [`StreamReceiver::recv`].
    pub async fn recv(&mut self) -> Result<Option<Bytes>, StreamError> {
        self.receiver.recv().await
    }

    /// Resets both directions: the other end gets [`StreamError::Reset`] with this code. Codes from
    /// 0xffff_ff00 on are reserved for this library.
    pub fn reset(self, code: u32) {
        self.sender.reset(code);
        self.receiver.stop(code);
    }
}

impl StreamSender {
    /// The member at the other end.
    pub fn peer(&self) -> MemberId {
        self.half.peer()
    }

    /// Sends a message of at most [`STREAM_MESSAGE_MAX`] bytes. Returns when the transport has accepted all
    /// of it, so a slow reader slows this down. Only [`StreamSender::finish`] confirms that the other side
    /// has it.
    ///
    /// If the future is dropped, the message is sent completely or not at all, and the stream remains usable.
    ///
    /// # Errors
    /// [`StreamError::TooLarge`]: nothing was sent, and the stream remains usable. After any other error it
    /// is closed.
    pub async fn send(&mut self, message: impl Into<Bytes>) -> Result<(), StreamError> {
        let message = message.into();
        poll_fn(|cx| self.poll_settled(cx)).await?;
        self.begin(message)?;
        poll_fn(|cx| self.poll_settled(cx)).await
    }

    /// Sends raw bytes, without the length in front. For tests of how the other side handles malformed
    /// messages.
    #[cfg(feature = "fault-injection")]
    pub async fn send_as_is(&mut self, message: Vec<u8>) -> Result<(), StreamError> {
        poll_fn(|cx| self.poll_settled(cx)).await?;
        self.call(|done| StreamCall::SendAsIs(message.into(), done))?;
        poll_fn(|cx| self.poll_settled(cx)).await
    }

    /// Ends this direction. Returns when the other side's transport has received all messages; its program
    /// may not have read them yet. If the future is dropped, the stream still finishes, unless the call had
    /// not begun. May be called again.
    ///
    /// # Errors
    /// The other side reset the stream, or the link broke before everything had arrived.
    pub async fn finish(&mut self) -> Result<(), StreamError> {
        poll_fn(|cx| self.poll_finish(cx)).await
    }

    /// Resets this direction. The other end gets [`StreamError::Reset`] with this code, and may miss messages
    /// sent before.
    pub fn reset(self, code: u32) {
        self.half.abandon(code);
    }

    /// Begins to send a message. The one before must be settled.
    fn begin(&mut self, message: Bytes) -> Result<(), StreamError> {
        if message.len() > STREAM_MESSAGE_MAX {
            return Err(StreamError::TooLarge { limit: STREAM_MESSAGE_MAX });
        }
        self.call(|done| StreamCall::Send(message, done))
    }

    fn call(&mut self, call: impl FnOnce(StreamReply<()>) -> StreamCall) -> Result<(), StreamError> {
        if !self.half.is_open() {
            return Err(StreamError::Closed);
        }
        let (done, pending) = oneshot::channel();
        self.half.call(call(done));
        self.pending = Some(pending);
        Ok(())
    }

    /// Waits for the result of the last call.
    fn poll_settled(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        let Some(pending) = &mut self.pending else { return Poll::Ready(Ok(())) };
        let result = ready!(pending.poll_unpin(cx)).unwrap_or(Err(StreamError::Stopped));
        self.pending = None;
        if let Err(error) = result {
            self.half.close();
            self.failed = Some(error);
        }
        Poll::Ready(result)
    }

    fn poll_finish(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        ready!(self.poll_settled(cx))?;
        if let Some(error) = self.failed {
            return Poll::Ready(Err(error));
        }
        if self.half.is_open() {
            self.call(StreamCall::Finish)?;
            self.half.close();
        }
        self.poll_settled(cx)
    }
}

impl StreamReceiver {
    /// The member at the other end.
    pub fn peer(&self) -> MemberId {
        self.half.peer()
    }

    /// Waits for the next message. `None` once the other side has finished and all messages were read.
    /// Cancel-safe.
    ///
    /// # Errors
    /// The other side reset the stream, perhaps within a message ([`StreamError::Cut`]), or sent a message
    /// that is too large; or the link broke. Complete messages that arrived before are returned first, unless
    /// the reset discarded them.
    pub async fn recv(&mut self) -> Result<Option<Bytes>, StreamError> {
        poll_fn(|cx| self.poll_recv(cx)).await
    }

    /// Stops receiving: the other end's next [`StreamSender::send`] fails with [`StreamError::Reset`] and
    /// this code.
    pub fn stop(self, code: u32) {
        self.half.abandon(code);
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, StreamError>> {
        ready!(self.poll_ready(cx))?;
        Poll::Ready(Ok(self.ready.pop_front()))
    }

    /// Waits until a message is ready. None is at the end.
    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        while self.ready.is_empty() {
            if let Some(end) = self.end {
                return Poll::Ready(end);
            }
            let half = &self.half;
            let pending = self.pending.get_or_insert_with(|| {
                let (reply, pending) = oneshot::channel();
                half.call(StreamCall::Receive(reply));
                pending
            });
            let stopped = || Batch { end: Some(Err(StreamError::Stopped)), ..Batch::default() };
            let batch = ready!(pending.poll_unpin(cx)).unwrap_or_else(|_| stopped());
            self.pending = None;
            (self.ready, self.end) = (batch.messages, batch.end);
            if self.end.is_some() {
                self.half.close();
            }
        }
        Poll::Ready(Ok(()))
    }

    /// The bytes of the next message that are not read yet. None are at the end.
    fn poll_bytes(&mut self, cx: &mut Context<'_>) -> Poll<Result<&[u8], StreamError>> {
        while self.ready.front().is_none_or(Bytes::is_empty) {
            self.ready.pop_front();
            ready!(self.poll_ready(cx))?;
            if self.ready.is_empty() {
                return Poll::Ready(Ok(&[]));
            }
        }
        Poll::Ready(Ok(self.ready.front().map_or(&[], |message| message)))
    }

    /// Counts bytes of the next message as read.
    fn consume(&mut self, bytes: usize) {
        if let Some(message) = self.ready.front_mut() {
            message.advance(bytes);
            if message.is_empty() {
                self.ready.pop_front();
            }
        }
    }
}

impl Stream for StreamReceiver {
    type Item = Result<Bytes, StreamError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.has_failed {
            return Poll::Ready(None);
        }
        let next = ready!(self.poll_recv(cx));
        self.has_failed = next.is_err();
        Poll::Ready(next.transpose())
    }
}

impl Sink<Bytes> for StreamSender {
    type Error = StreamError;

    fn poll_ready(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        self.poll_settled(cx)
    }

    fn start_send(mut self: Pin<&mut Self>, message: Bytes) -> Result<(), StreamError> {
        assert!(self.pending.is_none(), "poll_ready comes first");
        self.begin(message)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        self.poll_settled(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        self.poll_finish(cx)
    }
}

impl Stream for MessageStream {
    type Item = Result<Bytes, StreamError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Pin::new(&mut self.receiver).poll_next(cx)
    }
}

impl Sink<Bytes> for MessageStream {
    type Error = StreamError;

    fn poll_ready(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        self.sender.poll_settled(cx)
    }

    fn start_send(mut self: Pin<&mut Self>, message: Bytes) -> Result<(), StreamError> {
        Pin::new(&mut self.sender).start_send(message)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        self.sender.poll_settled(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        self.sender.poll_finish(cx)
    }
}

impl fmt::Debug for StreamSender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamSender").field("id", &self.half.id()).field("peer", &self.peer()).finish()
    }
}

impl fmt::Debug for StreamReceiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamReceiver").field("id", &self.half.id()).field("peer", &self.peer()).finish()
    }
}
