//! Temporary sockets for the probes and answers that do not fit into the member's socket (see
//! [`socket`](super::socket)).

use super::{
    packets::{PacketBatch, ReadBuffer},
    udp::Udp,
};
use ifrit_core::Mono;
use std::{
    collections::VecDeque,
    io,
    net::{IpAddr, SocketAddr, UdpSocket},
    time::Duration,
};

/// Time for which a socket waits for answers after its last probe. Exceeds any preset's round trip.
const LINGER: Duration = Duration::from_secs(5);

/// The sockets are not registered with the runtime, but are read in every turn. That is soon
/// enough, because a liveness check fails only when a timer fires, and every timer starts a turn.
pub(super) struct Overflow {
    /// The open sockets, oldest first.
    sockets: VecDeque<OverflowSocket>,
    sockets_max: usize,
}

struct OverflowSocket {
    socket: UdpSocket,
    udp: Udp,
    last_used: Mono,
}

impl Overflow {
    pub(super) fn new(sockets_max: usize) -> Self {
        Self { sockets: VecDeque::new(), sockets_max }
    }

    /// Sends a packet from the newest socket, or from a new one on `ip` if that is full.
    pub(super) fn send(
        &mut self,
        packet: &PacketBatch<'_>,
        ip: IpAddr,
        now: Mono,
    ) -> io::Result<()> {
        if let Some(OverflowSocket { socket, udp, last_used }) = self.sockets.back_mut() {
            *last_used = now;
            match udp.send(&*socket, packet) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                result => return result,
            }
        }

        if self.sockets.len() == self.sockets_max {
            self.sockets.pop_front();
        }

        let (socket, mut udp) = Udp::bind(SocketAddr::new(ip, 0))?;
        let result = udp.send(&socket, packet);
        self.sockets.push_back(OverflowSocket { socket, udp, last_used: now });
        result
    }

    /// Fills the empty buffer from the first socket that has received anything.
    pub(super) fn receive(&self, into: &mut ReadBuffer) {
        for OverflowSocket { socket, udp, .. } in &self.sockets {
            // Errors concern earlier probes, which count as lost.
            _ = udp.receive(socket, into);
            if !into.is_empty() {
                return;
            }
        }
    }

    pub(super) fn close_idle(&mut self, now: Mono) {
        self.sockets.retain(|socket| now.since(socket.last_used) < LINGER);
    }
}
