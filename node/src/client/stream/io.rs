//! A message stream as a connection that carries bytes.

use super::MessageStream;
use crate::proto::StreamError;
use bytes::Bytes;
use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

/// Bytes of one write, sent as one message. The other side can read a message only once all of it is there.
const WRITE_MAX: usize = 64 * 1024;

impl MessageStream {
    /// Passes up to `max` received bytes to `take`, and returns how many. None are at the end.
    fn poll_take(
        &mut self,
        cx: &mut Context<'_>,
        max: usize,
        take: impl FnOnce(&[u8]),
    ) -> Poll<io::Result<usize>> {
        let bytes = ready!(self.receiver.poll_bytes(cx))?;
        let taken = bytes.len().min(max);
        take(&bytes[..taken]);
        self.receiver.consume(taken);
        Poll::Ready(Ok(taken))
    }

    /// Returns how many bytes are on their way. The next write waits until the transport has accepted them.
    fn poll_put(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.sender.poll_settled(cx))?;
        let put = bytes.len().min(WRITE_MAX);
        if put > 0 {
            self.sender.begin(Bytes::copy_from_slice(&bytes[..put]))?;
        }
        Poll::Ready(Ok(put))
    }
}

impl futures_io::AsyncRead for MessageStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        self.poll_take(cx, into.len(), |bytes| into[..bytes.len()].copy_from_slice(bytes))
    }
}

impl futures_io::AsyncWrite for MessageStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_put(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.sender.poll_settled(cx).map_err(Into::into)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.sender.poll_finish(cx).map_err(Into::into)
    }
}

#[cfg(feature = "tokio")]
impl tokio::io::AsyncRead for MessageStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut tokio::io::ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_take(cx, into.remaining(), |bytes| into.put_slice(bytes)).map_ok(drop)
    }
}

#[cfg(feature = "tokio")]
impl tokio::io::AsyncWrite for MessageStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_put(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.sender.poll_settled(cx).map_err(Into::into)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.sender.poll_finish(cx).map_err(Into::into)
    }
}

/// Contains the [`StreamError`]: see [`io::Error::get_ref`].
impl From<StreamError> for io::Error {
    fn from(error: StreamError) -> Self {
        let kind = match error {
            StreamError::Unreachable | StreamError::UnknownMember => io::ErrorKind::HostUnreachable,
            StreamError::Timeout => io::ErrorKind::TimedOut,
            StreamError::Refused => io::ErrorKind::ConnectionRefused,
            StreamError::Reset { .. } => io::ErrorKind::ConnectionReset,
            StreamError::TooLarge { .. } => io::ErrorKind::InvalidData,
            StreamError::Cut => io::ErrorKind::UnexpectedEof,
            StreamError::Busy => io::ErrorKind::ResourceBusy,
            StreamError::Closed => io::ErrorKind::BrokenPipe,
            StreamError::Lost | StreamError::Stopped => io::ErrorKind::ConnectionAborted,
        };
        Self::new(kind, error)
    }
}
