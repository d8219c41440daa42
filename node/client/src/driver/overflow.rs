//! Temporary sockets for the probes that do not fit into the member's socket.
//!
//! Linux charges a packet that waits for ARP to its socket for three seconds. The tests of 15 dead
//! hosts on the local subnet thus fill a default send buffer, and the member could then neither
//! answer probes nor test live members (R28).

use super::{
    datagrams::{Datagrams, ReadBuffer},
    udp::Udp,
};
use ifrit_core::Mono;
use std::{
    collections::VecDeque,
    io,
    net::{IpAddr, SocketAddr, UdpSocket},
    time::Duration,
};

/// Maximum number of sockets. Each holds about 400 probes, so together they cover the tests of 900
/// dead hosts. Beyond that, the oldest socket is closed early.
const SOCKETS_MAX: usize = 64;
/// Time for which a socket waits for answers after its last probe: longer than any preset's round trip.
const LINGER: Duration = Duration::from_secs(5);

/// The sockets are not registered with the runtime. They are read in every turn, and a test ends
/// only on a timer, which starts a turn.
#[derive(Default)]
pub(super) struct Overflow {
    /// Each socket and the time of its last probe, oldest first.
    sockets: VecDeque<(UdpSocket, Udp, Mono)>,
}

impl Overflow {
    /// Sends a probe from the newest socket, or from a new one on `ip` if that is full.
    pub(super) fn send(&mut self, probe: &Datagrams<'_>, ip: IpAddr, now: Mono) -> io::Result<()> {
        if let Some((socket, udp, used)) = self.sockets.back_mut() {
            *used = now;
            match udp.send(&*socket, probe) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                result => return result,
            }
        }
        if self.sockets.len() == SOCKETS_MAX {
            self.sockets.pop_front();
        }
        let (socket, mut udp) = Udp::bind(SocketAddr::new(ip, 0))?;
        let result = udp.send(&socket, probe);
        self.sockets.push_back((socket, udp, now));
        result
    }

    /// Fills the empty buffer from the first socket that has received anything.
    pub(super) fn receive(&self, into: &mut ReadBuffer) {
        for (socket, udp, _) in &self.sockets {
            // Errors concern earlier probes, which count as lost.
            _ = udp.receive(socket, into);
            if !into.is_empty() {
                return;
            }
        }
    }

    pub(super) fn close_idle(&mut self, now: Mono) {
        self.sockets.retain(|(.., used)| now.since(*used) < LINGER);
    }
}
