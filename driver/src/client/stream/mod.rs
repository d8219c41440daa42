//! Message streams between applications.

mod io;

use crate::driver::{
    inbox::{Batch, StreamCall, StreamHalf, StreamHalves, StreamReply},
    outbox::Outbox,
};
use bytes::{Buf, Bytes};
use futures_channel::oneshot;
use futures_util::{FutureExt, Sink, stream::Stream};
use ifrit_core::MemberId;
use ifrit_node::{Code, STREAM_MESSAGE_MAX, StreamError};
use std::{
    collections::VecDeque,
    fmt,
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll, ready},
};

/// A bidirectional message stream to another member. Messages arrive whole and in order. Each
/// direction is closed independently.
///
/// A receiver that stops reading applies back-pressure to the peer's [`StreamSender::send`], and
/// blocks no other stream. An idle stream stays open for as long as the link between the two
/// members, possibly for hours. A stream does not keep the member running.
///
/// If either side drops the stream without having called [`finish`](Self::finish), the peer
/// receives [`StreamError::Reset`]. An abandoned stream therefore never looks complete. A stream
/// also fails as soon as the peer is down. If the peer had already finished its direction, however,
/// its messages can still be read.
///
/// ```
/// # use ifrit_driver::{Client, MemberId, error::StreamError};
/// # async fn example(me: Client, member: MemberId) -> Result<(), StreamError> {
/// let mut stream = me.open_stream(member).await?;
/// stream.send("one").await?;
/// stream.send("two").await?;
/// stream.finish().await?;
/// while let Some(message) = stream.recv().await? {
///     println!("{member} sent {} bytes", message.len());
/// }
/// # Ok(())
/// # }
/// ```
///
/// This type also implements [`Stream`] and [`Sink`] for messages.
///
/// # Use as a byte stream
/// This stream can replace a TCP connection in libraries such as hyper: it implements the
/// `AsyncRead` and `AsyncWrite` traits from `futures` and, with the `tokio` feature, their tokio
/// equivalents. These traits do not preserve message boundaries. Closing finishes the sending
/// direction and waits until the peer has received all data. I/O errors wrap the [`StreamError`].
#[derive(Debug)]
pub struct MessageStream {
    sender: StreamSender,
    receiver: StreamReceiver,
}

/// The sending half of a [`MessageStream`]. Implements [`Sink`].
pub struct StreamSender {
    half: StreamHalf,
    outbox: Outbox,
    /// Pending result of the last call to the event loop.
    pending: Option<oneshot::Receiver<Result<(), StreamError>>>,
    /// The error that prevented complete delivery, if any. Returned by every subsequent
    /// [`StreamSender::finish`].
    failed: Option<StreamError>,
}

/// The receiving half of a [`MessageStream`]. Implements [`Stream`], which terminates after the
/// first error.
pub struct StreamReceiver {
    half: StreamHalf,
    /// Pending reply to the last call to the event loop.
    pending: Option<oneshot::Receiver<Batch>>,
    /// Messages that have been received, but not read yet.
    ready: VecDeque<Bytes>,
    /// How the stream has ended, which is reported after the messages in `ready`.
    end: Option<Result<(), StreamError>>,
    /// Whether the [`Stream`] implementation has already yielded the error.
    has_failed: bool,
}

impl MessageStream {
    pub(super) fn new((sending, receiving): StreamHalves) -> Self {
        Self {
            sender: StreamSender {
                half: sending,
                outbox: Outbox::default(),
                pending: None,
                failed: None,
            },
            receiver: StreamReceiver {
                half: receiving,
                pending: None,
                ready: VecDeque::new(),
                end: None,
                has_failed: false,
            },
        }
    }

    /// Returns the id of the remote member, as authenticated by the link.
    pub fn peer(&self) -> MemberId {
        self.sender.peer()
    }

    /// Splits the stream into its halves, for use in two tasks.
    pub fn split(self) -> (StreamSender, StreamReceiver) {
        (self.sender, self.receiver)
    }

    /// See [`StreamSender::send`].
    ///
    /// # Cancel safety
    /// This method is cancel safe: if it is cancelled, the message has not been sent.
    pub async fn send(&mut self, message: impl Into<Bytes>) -> Result<(), StreamError> {
        self.sender.send(message).await
    }

    /// See [`StreamSender::finish`].
    ///
    /// # Cancel safety
    /// This method is cancel safe: another call returns the outcome, and dropping the stream
    /// finishes it.
    pub async fn finish(&mut self) -> Result<(), StreamError> {
        self.sender.finish().await
    }

    /// See [`StreamReceiver::recv`].
    pub async fn recv(&mut self) -> Result<Option<Bytes>, StreamError> {
        self.receiver.recv().await
    }

    /// Resets both directions. The peer receives [`StreamError::Reset`] with `code`.
    pub fn reset(self, code: impl Into<Code>) {
        let code = code.into();
        self.sender.reset(code);
        self.receiver.stop(code);
    }
}

impl StreamSender {
    /// Returns the id of the remote member.
    pub fn peer(&self) -> MemberId {
        self.half.peer()
    }

    /// Sends a message of at most [`STREAM_MESSAGE_MAX`] bytes. Messages go to the transport in
    /// batches of up to 64 KiB. This method waits while a full batch is pending, so a slow reader
    /// applies back-pressure. As with TCP, `Ok` means that the message is queued: only
    /// [`StreamSender::finish`] confirms that the peer has received it.
    ///
    /// # Errors
    /// After [`StreamError::TooLarge`], nothing was sent and the stream remains usable. Any other
    /// error closes the stream, and may concern an earlier message.
    ///
    /// # Cancel safety
    /// This method is cancel safe: if it is cancelled, the message has not been sent.
    pub async fn send(&mut self, message: impl Into<Bytes>) -> Result<(), StreamError> {
        let message = message.into();
        poll_fn(|cx| self.poll_room(cx)).await?;
        self.start_message(message)
    }

    /// Sends raw bytes without a length prefix, for testing how the peer handles malformed
    /// messages.
    ///
    /// # Cancel safety
    /// This method is not cancel safe: if it is cancelled, the data may still be sent, but never in
    /// part.
    #[cfg(all(feature = "testing", debug_assertions))]
    pub async fn send_raw(&mut self, message: Vec<u8>) -> Result<(), StreamError> {
        poll_fn(|cx| self.poll_pending(cx)).await?;
        self.call(|done| StreamCall::SendRaw(message.into(), done))?;
        poll_fn(|cx| self.poll_pending(cx)).await
    }

    /// Finishes the sending direction. Completes once the peer's transport has received all
    /// messages, although its application may not have read them yet. May be called more than once.
    ///
    /// # Errors
    /// Fails if the peer reset the stream or the link was lost before all data was delivered.
    ///
    /// # Cancel safety
    /// This method is cancel safe: another call returns the outcome, and dropping the stream
    /// finishes it.
    pub async fn finish(&mut self) -> Result<(), StreamError> {
        poll_fn(|cx| self.poll_finish(cx)).await
    }

    /// Resets the sending direction. The peer receives [`StreamError::Reset`] with `code` and may
    /// miss previously sent messages.
    pub fn reset(self, code: impl Into<Code>) {
        self.half.abandon(code.into());
    }

    /// Starts sending a message. The outbox must have room.
    fn start_message(&mut self, message: Bytes) -> Result<(), StreamError> {
        if message.len() > STREAM_MESSAGE_MAX {
            return Err(StreamError::TooLarge { limit: STREAM_MESSAGE_MAX });
        }
        if !self.half.is_open() {
            return Err(StreamError::Closed);
        }

        let batch = self.outbox.push(message).then(|| self.outbox.clone());
        batch.map_or(Ok(()), |outbox| self.call(|done| StreamCall::Send(outbox, done)))
    }

    /// Polls until the outbox has room for another message.
    fn poll_room(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        match self.poll_pending(cx) {
            Poll::Pending if self.half.is_open() && !self.outbox.is_full() => Poll::Ready(Ok(())),
            outcome => outcome,
        }
    }

    /// Sends a call to the event loop. `poll_pending` yields its result.
    fn call(
        &mut self,
        make_call: impl FnOnce(StreamReply<()>) -> StreamCall,
    ) -> Result<(), StreamError> {
        if !self.half.is_open() {
            return Err(StreamError::Closed);
        }

        let (done, pending) = oneshot::channel();
        let is_running = self.half.call(make_call(done));
        self.pending = Some(pending);
        if is_running { Ok(()) } else { Err(StreamError::Stopped) }
    }

    /// Polls for the result of the last call to the event loop.
    fn poll_pending(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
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
        // The last message may still be pending when the caller gives up.
        self.half.finish_on_drop();
        ready!(self.poll_pending(cx))?;
        if let Some(error) = self.failed {
            return Poll::Ready(Err(error));
        }

        if self.half.is_open() {
            self.call(StreamCall::Finish)?;
            self.half.close();
        }
        self.poll_pending(cx)
    }
}

impl StreamReceiver {
    /// Returns the id of the remote member.
    pub fn peer(&self) -> MemberId {
        self.half.peer()
    }

    /// Waits for the next message. Returns `None` once the peer has finished the stream and all
    /// messages have been read.
    ///
    /// # Errors
    /// Fails if the peer reset the stream, possibly in the middle of a message
    /// ([`StreamError::Truncated`]), if it sent an oversized message, or if the link was lost.
    /// Unread messages may then be lost, unless the peer had finished the stream.
    pub async fn recv(&mut self) -> Result<Option<Bytes>, StreamError> {
        poll_fn(|cx| self.poll_recv(cx)).await
    }

    /// Stops receiving. A later [`StreamSender::send`] or [`StreamSender::finish`] of the peer fails
    /// with [`StreamError::Reset`] and `code`.
    pub fn stop(self, code: impl Into<Code>) {
        self.half.abandon(code.into());
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Bytes>, StreamError>> {
        ready!(self.poll_ready(cx))?;
        Poll::Ready(Ok(self.ready.pop_front()))
    }

    /// Polls until a message is buffered or the stream ends, in which case the buffer stays empty.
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
            self.ready = batch.messages;
            self.end = batch.end;
            if self.end.is_some() {
                self.half.close();
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Returns the unread bytes of the next message, or an empty slice at the end of the stream.
    fn poll_bytes(&mut self, cx: &mut Context<'_>) -> Poll<Result<&[u8], StreamError>> {
        // Skip empty messages, which the reader would mistake for the end of the stream.
        while self.ready.front().is_none_or(Bytes::is_empty) {
            self.ready.pop_front();
            ready!(self.poll_ready(cx))?;
            if self.ready.is_empty() {
                return Poll::Ready(Ok(&[]));
            }
        }
        Poll::Ready(Ok(self.ready.front().map_or(&[], |message| message)))
    }

    /// Marks `bytes` bytes of the next message as read.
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
        self.poll_room(cx)
    }

    fn start_send(mut self: Pin<&mut Self>, message: Bytes) -> Result<(), StreamError> {
        let has_room = self.pending.is_none() || !self.outbox.is_full();
        assert!(has_room, "start_send called before poll_ready completed");
        self.start_message(message)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        self.poll_pending(cx)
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
        self.sender.poll_room(cx)
    }

    fn start_send(mut self: Pin<&mut Self>, message: Bytes) -> Result<(), StreamError> {
        Pin::new(&mut self.sender).start_send(message)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        self.sender.poll_pending(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<(), StreamError>> {
        self.sender.poll_finish(cx)
    }
}

impl fmt::Debug for StreamSender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamSender")
            .field("id", &self.half.id())
            .field("peer", &self.peer())
            .finish()
    }
}

impl fmt::Debug for StreamReceiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamReceiver")
            .field("id", &self.half.id())
            .field("peer", &self.peer())
            .finish()
    }
}
