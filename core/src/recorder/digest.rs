//! Running SHA-256 digest over all actions. The encoding is fixed, so every build computes the same
//! digest.
//!
//! An action is encoded as a one-byte kind followed by its fields in order. Integers are
//! big-endian, ids are raw bytes, byte strings have a `u32` length prefix, and addresses are `4` or
//! `6` followed by the IP and port. Kind numbers are never reused.

use crate::{
    api::action::{Action, DisconnectReason, Misbehaviour, Notification, Persist, WaitReason},
    crypto::Hash,
    records::accusation::Accusation,
};
use core::net::{IpAddr, SocketAddr};
use sha2::{Digest, Sha256};

/// A truncated digest. Collision resistance is not required, because traces are not adversarial.
pub(super) type ShortDigest = [u8; 16];

#[derive(Clone, Default)]
pub(super) struct RunningDigest(Sha256);

impl core::fmt::Debug for RunningDigest {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{:02x?}", self.value())
    }
}

impl RunningDigest {
    pub(super) fn value(&self) -> ShortDigest {
        let full: Hash = self.0.clone().finalize().into();
        let mut short = [0; 16];
        short.copy_from_slice(&full[..16]);
        short
    }

    /// Adds the view's digest after an event to the running hash.
    pub(super) fn root(&mut self, root: &Hash) {
        self.put(&[0]).put(root);
    }

    pub(super) fn action(&mut self, action: &Action) {
        match action {
            Action::Datagram { to, token, bytes } => {
                self.put(&[1]).put(&to.0).number(*token).bytes(bytes);
            }
            Action::Packet { to, bytes, .. } => self.put(&[11]).bytes(bytes).addr(to),
            Action::Frame { to, lane, bytes } => {
                self.put(&[2]).put(&to.0).put(&[*lane as u8]).bytes(bytes);
            }
            Action::Dial { member, addr, .. } => {
                self.put(&[3]).put(&member.0).addr(addr);
            }
            Action::DialSeed { seed } => {
                self.put(&[4]).put(&seed.to_be_bytes());
            }
            Action::Disconnect { member, reason } => {
                self.put(&[5]).put(&member.0).put(&[disconnect_reason(*reason)]);
            }
            Action::Persist { seq, what: Persist::EpochCeiling(ceiling) } => {
                self.put(&[6]).number(*seq).number(*ceiling);
            }
            Action::Persist { seq, what: Persist::Records } => {
                self.put(&[7]).number(*seq);
            }
            Action::Notify(notification) => self.put(&[8]).notification(notification),
            Action::Wait { until: Some(until), reason } => {
                self.put(&[9]).number(until.0).put(&[wait_reason(*reason)]);
            }
            Action::Wait { until: None, reason } => {
                self.put(&[10]).put(&[wait_reason(*reason)]);
            }
        }
    }

    fn notification(&mut self, notification: &Notification) {
        match notification {
            Notification::Joined { unconfirmed } => self.put(&[1, u8::from(*unconfirmed)]),
            Notification::Up { member, epoch } => self.put(&[2]).put(&member.0).number(*epoch),
            Notification::Accused { accusation } => self.put(&[3]).accusation(accusation),
            Notification::Rebutted { member, epoch } => {
                self.put(&[4]).put(&member.0).number(*epoch)
            }
            Notification::Down { accusation } => self.put(&[5]).accusation(accusation),
            Notification::Unreachable { member } => self.put(&[31]).put(&member.0),
            Notification::ValuesMissing { member } => self.put(&[32]).put(&member.0),
            Notification::Left { member } => self.put(&[7]).put(&member.0),
            Notification::Expired { member } => self.put(&[8]).put(&member.0),
            Notification::Updated { member, epoch } => self.put(&[9]).put(&member.0).number(*epoch),
            Notification::AccusedMyself { accusation } => self.put(&[10]).accusation(accusation),
            Notification::Equivocation { member, epoch } => {
                self.put(&[11]).put(&member.0).number(*epoch)
            }
            Notification::IdentityInUse { epoch } => self.put(&[12]).number(*epoch),
            Notification::Misbehaviour { peer, kind } => {
                self.put(&[13]).put(&peer.0).put(&[misbehaviour(*kind)])
            }
            Notification::ClockWrong { ahead_ms } => self.put(&[14]).put(&ahead_ms.to_be_bytes()),
            Notification::Slow { peer, rtt_ms } => {
                self.put(&[15]).put(&peer.0).put(&rtt_ms.to_be_bytes())
            }
            Notification::EpochOverrun { epoch } => self.put(&[16]).number(*epoch),
            Notification::SeedsUnreachable => self.put(&[17]),
            Notification::Revoked { member } => self.put(&[18]).put(&member.0),
            Notification::RootRotated { until } => self.put(&[19]).number(until.0),
            Notification::ValuesChanged { member } => self.put(&[20]).put(&member.0),
            Notification::Cleared { member } => self.put(&[21]).put(&member.0),
            Notification::ValuesEquivocation { member, number } => {
                self.put(&[22]).put(&member.0).number(*number)
            }
            Notification::NoteFlood { member, accusers } => {
                let digest = self.put(&[24, accusers.is_some().into()]).put(&member.0);
                accusers.iter().flatten().fold(digest, |digest, accuser| digest.put(&accuser.0))
            }
            Notification::Restarted { member } => self.put(&[25]).put(&member.0),
            Notification::Stalled { late_ms } => self.put(&[26]).number(*late_ms),
            Notification::Message { from, bytes } => self.put(&[27]).put(&from.0).bytes(bytes),
            Notification::Sent { to, token, result } => {
                let result = result.map_or_else(|error| 1 + error as u8, |()| 0);
                self.put(&[28, result]).put(&to.0).number(*token)
            }
            Notification::Unreported(kind) => self.put(&[29, *kind as u8]),
            Notification::Overloaded { slowdown } => self.put(&[33]).number((*slowdown).into()),
            Notification::LaneStalled { peer, lane } => self.put(&[34, *lane as u8]).put(&peer.0),
            Notification::TimingChanged => self.put(&[30]),
            Notification::Died { member, cause } => {
                self.put(&[23]).put(&member.0).put(&cause.encode())
            }
        };
    }

    fn accusation(&mut self, accusation: &Accusation) -> &mut Self {
        self.bytes(accusation.signed().bytes())
    }

    fn addr(&mut self, addr: &SocketAddr) {
        match addr.ip() {
            IpAddr::V4(ip) => self.put(&[4]).put(&ip.octets()),
            IpAddr::V6(ip) => self.put(&[6]).put(&ip.octets()),
        };
        self.put(&addr.port().to_be_bytes());
    }

    fn bytes(&mut self, bytes: &[u8]) -> &mut Self {
        // Frames and records are far below 4 GiB.
        self.put(&(bytes.len() as u32).to_be_bytes()).put(bytes)
    }

    fn number(&mut self, number: u64) -> &mut Self {
        self.put(&number.to_be_bytes())
    }

    fn put(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.update(bytes);
        self
    }
}

fn disconnect_reason(reason: DisconnectReason) -> u8 {
    match reason {
        DisconnectReason::Idle => 1,
        DisconnectReason::Misbehaviour => 2,
        DisconnectReason::Expired => 3,
        DisconnectReason::Crowded => 4,
        DisconnectReason::Leaving => 5,
        DisconnectReason::Drained => 6,
    }
}

fn wait_reason(reason: WaitReason) -> u8 {
    match reason {
        WaitReason::Idle => 1,
        WaitReason::Backlog => 2,
        WaitReason::Monitor => 3,
        WaitReason::Suspicion => 4,
        WaitReason::Lease => 5,
        WaitReason::OwnNote => 6,
        WaitReason::Contact => 7,
        WaitReason::Gossip => 8,
        WaitReason::Message => 9,
    }
}

fn misbehaviour(kind: Misbehaviour) -> u8 {
    match kind {
        Misbehaviour::Malformed => 1,
        Misbehaviour::BadSignature => 2,
        Misbehaviour::IllegalMask => 3,
        Misbehaviour::TooLarge => 4,
        Misbehaviour::ForeignCertificate => 5,
        Misbehaviour::OutOfSequence => 6,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{api::event::Lane, id::MemberId, time::Mono};

    fn digest(actions: &[Action]) -> ShortDigest {
        let mut running = RunningDigest::default();
        for action in actions {
            running.action(action);
        }
        running.value()
    }

    /// Changing the encoding invalidates all existing traces, so the format version must be bumped
    /// as well.
    #[test]
    fn digest_encoding_is_stable() {
        let to = MemberId([7; 32]);
        let actions = [
            Action::Datagram { to, token: 1, bytes: b"ping".into() },
            Action::Frame { to, lane: Lane::Sync, bytes: b"walk".into() },
            Action::Dial { member: to, addr: ([127, 0, 0, 1], 80).into(), is_down: true },
            Action::DialSeed { seed: 3 },
            Action::Disconnect { member: to, reason: DisconnectReason::Crowded },
            Action::Persist { seq: 1, what: Persist::EpochCeiling(2) },
            Action::Persist { seq: 2, what: Persist::Records },
            Action::Notify(Notification::Up { member: to, epoch: 4 }),
            Action::Wait { until: Some(Mono(5)), reason: WaitReason::Gossip },
            Action::Wait { until: None, reason: WaitReason::Idle },
        ];
        let mut seen = alloc::collections::BTreeSet::new();
        for end in 0..=actions.len() {
            assert!(seen.insert(digest(&actions[..end])), "action {end} must change the digest");
        }
        assert_eq!(digest(&actions)[..4], EXPECTED_PREFIX);
    }

    const EXPECTED_PREFIX: [u8; 4] = [225, 18, 148, 27];

    #[test]
    fn action_boundaries_affect_digest() {
        let to = MemberId([7; 32]);
        let frame = |bytes: &[u8]| Action::Frame { to, lane: Lane::Sync, bytes: bytes.into() };
        assert_ne!(digest(&[frame(b"ab"), frame(b"c")]), digest(&[frame(b"a"), frame(b"bc")]));
    }
}
