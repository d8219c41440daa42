//! Hooks that violate the protocol.

use super::Node;
use ifrit_core::{MemberId, Now};

impl Node {
    /// Sends `frame` to a member as if the core had produced it. Returns `false` if there is no
    /// link or the lane is full.
    ///
    /// Intended for demonstrations and tests of Byzantine members. Peers cannot trigger this, and
    /// an attacker with this member's key could do the same anyway.
    #[doc(hidden)]
    pub fn send_raw(
        &mut self,
        now: Now,
        to: MemberId,
        lane: ifrit_core::Lane,
        frame: &[u8],
    ) -> bool {
        let now = self.advance(now);
        self.transport.has_capacity(&to, lane) && self.transport.send_frame(now, to, lane, frame)
    }

    /// Like [`Node::send_raw`], but sends an unreliable datagram over the link.
    #[cfg(feature = "raw-frames")]
    #[doc(hidden)]
    pub fn send_raw_datagram(&mut self, now: Now, to: MemberId, datagram: &[u8]) -> bool {
        let now = self.advance(now);
        self.transport.send_ping(now, to, datagram)
    }
}
