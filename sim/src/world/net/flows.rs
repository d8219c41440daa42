//! The QUIC connections among real packets, as a stateful firewall sees them.

use std::collections::BTreeSet;

/// Size of the smallest QUIC packet with a short header. Dial probes are smaller.
const QUIC_PACKET_MIN: usize = 25;
const LONG_HEADER: u8 = 0x80;

/// One direction of an established connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Flow {
    source: usize,
    destination: usize,
    connection_id: [u8; 4],
}

#[derive(Debug, Default)]
pub(in crate::world) struct Flows {
    seen: BTreeSet<Flow>,
    severed: BTreeSet<Flow>,
}

impl Flows {
    /// Records the flow of a QUIC packet. Returns `false` if that flow has been severed.
    pub(in crate::world) fn passes(
        &mut self,
        source: usize,
        destination: usize,
        packet: &[u8],
    ) -> bool {
        let Some(&[flags, connection_id @ ..]) = packet.first_chunk::<5>() else { return true };
        if packet.len() < QUIC_PACKET_MIN || flags & LONG_HEADER != 0 {
            return true;
        }

        let flow = Flow { source, destination, connection_id };
        self.seen.insert(flow);
        !self.severed.contains(&flow)
    }

    /// Drops all further packets of the connections that `member` has now.
    pub(in crate::world) fn sever(&mut self, member: usize) {
        let is_affected = |flow: &&Flow| flow.source == member || flow.destination == member;
        self.severed.extend(self.seen.iter().filter(is_affected));
    }
}
