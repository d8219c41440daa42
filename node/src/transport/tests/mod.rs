//! Transport tests that run a few members in virtual time, with latency, deterministic loss and
//! unresponsive addresses.

mod attack;
mod basic;
mod chaos;
mod liar;
mod stress;
pub(crate) mod wire;
pub(crate) mod world;

use super::Transport;
use ifrit_core::MemberId;
use quinn_proto::Dir;

impl Transport {
    /// Returns the number of open streams initiated by `member`.
    pub(crate) fn remote_streams(&mut self, member: &MemberId) -> u64 {
        let link = self.link_to(member).and_then(|key| self.connections.by_key(key));
        link.expect("link should be up").quic().streams().remote_open_streams(Dir::Bi)
    }
}
