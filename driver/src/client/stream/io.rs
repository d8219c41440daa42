//! `AsyncRead` and `AsyncWrite` implementations for message streams.

use super::MessageStream;
use bytes::Bytes;
use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

/// Maximum number of bytes per write. Each write is sent as one message, which the peer can read
/// only once it has arrived in full.
const WRITE_MAX: usize = 64 * 1024;

impl MessageStream {
    /// Passes up to `max` received bytes to `take` and returns the number of bytes passed, or 0 at
    /// the end of the stream.
    fn poll_read_with(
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

    /// Starts sending `bytes` and returns the number of bytes written. Waits while the outbox is full.
    fn poll_write_bytes(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.sender.poll_room(cx))?;
        let len = bytes.len().min(WRITE_MAX);
        if len > 0 {
            self.sender.start_message(Bytes::copy_from_slice(&bytes[..len]))?;
        }
        Poll::Ready(Ok(len))
    }
}

impl futures_io::AsyncRead for MessageStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_read_with(cx, buf.len(), |bytes| buf[..bytes.len()].copy_from_slice(bytes))
    }
}

impl futures_io::AsyncWrite for MessageStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_bytes(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.sender.poll_pending(cx).map_err(Into::into)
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
        buf: &mut tokio::io::ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_read_with(cx, buf.remaining(), |bytes| buf.put_slice(bytes)).map_ok(drop)
    }
}

#[cfg(feature = "tokio")]
impl tokio::io::AsyncWrite for MessageStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_bytes(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.sender.poll_pending(cx).map_err(Into::into)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.sender.poll_finish(cx).map_err(Into::into)
    }
}
