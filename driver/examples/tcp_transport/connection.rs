//! A non-blocking TCP connection with TLS.

use ifrit_core::{
    LinkError,
    adapter::{ConnectionId, StreamAdapter},
};
use mio::net::TcpStream;
use std::io::{self, ErrorKind, Read, Write};

pub(crate) struct Connection {
    id: ConnectionId,
    tcp: TcpStream,
    tls: rustls::Connection,
    is_authenticated: bool,
}

impl Connection {
    pub(crate) fn new(id: ConnectionId, tcp: TcpStream, mut tls: rustls::Connection) -> Self {
        // The adapter hands out one chunk at a time, which bounds this buffer.
        tls.set_buffer_limit(None);
        Self { id, tcp, tls, is_authenticated: false }
    }

    /// Advances the handshake. Returns the peer's certificate once, when the handshake completes.
    pub(crate) fn handshake(&mut self) -> io::Result<Option<Vec<u8>>> {
        while self.tls.is_handshaking() && self.read_socket()? {}
        if self.tls.is_handshaking() || self.is_authenticated {
            return Ok(None);
        }

        self.is_authenticated = true;
        let chain = self.tls.peer_certificates().unwrap_or_default();
        Ok(chain.first().map(|certificate| certificate.to_vec()))
    }

    /// Passes received bytes to the adapter, for as long as it wants them.
    pub(crate) fn receive(&mut self, adapter: &mut StreamAdapter) -> io::Result<()> {
        let mut buffer = [0; 16 * 1024];
        while self.is_authenticated && adapter.wants_read(self.id) {
            match self.tls.reader().read(&mut buffer) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(len) => adapter.on_received(self.id, &buffer[..len]),
                Err(error) if !is_blocked(&error) => return Err(error),
                Err(_) if self.read_socket()? => {}
                Err(_) => break,
            }
        }
        Ok(())
    }

    /// Passes bytes from the socket to TLS. Returns `false` if there are none.
    fn read_socket(&mut self) -> io::Result<bool> {
        match self.tls.read_tls(&mut self.tcp) {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(_) => match self.tls.process_new_packets() {
                Ok(_) => Ok(true),
                Err(error) => Err(io::Error::new(ErrorKind::InvalidData, error)),
            },
            Err(error) if is_blocked(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn write(&mut self, bytes: &[u8], adapter: &mut StreamAdapter) -> io::Result<()> {
        self.tls.writer().write_all(bytes)?;
        self.flush(adapter)
    }

    /// Passes bytes from TLS to the socket, and tells the adapter once it has taken them all.
    pub(crate) fn flush(&mut self, adapter: &mut StreamAdapter) -> io::Result<()> {
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut self.tcp) {
                Ok(_) if !self.tls.wants_write() => adapter.on_flushed(self.id),
                Ok(_) => {}
                Err(error) if is_blocked(&error) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Returns what a sender should learn if a dial fails with `error`.
pub(crate) fn link_error(error: &io::Error) -> LinkError {
    match error.kind() {
        ErrorKind::NetworkUnreachable | ErrorKind::AddrNotAvailable => LinkError::Unroutable,
        ErrorKind::TimedOut | ErrorKind::HostUnreachable => LinkError::TimedOut,
        ErrorKind::InvalidData => LinkError::Authentication,
        _ => LinkError::Refused,
    }
}

/// Returns `true` if the socket is not ready yet. That includes a dial that is still in progress.
fn is_blocked(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected)
}
