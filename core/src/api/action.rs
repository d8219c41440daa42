//! Outputs of a [`Protocol`](crate::Protocol).

use crate::{
    MemberId, Mono, Wall,
    api::{input::Lane, link_error::LinkError},
    records::{accusation::Accusation, cause::Cause},
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use core::net::{IpAddr, SocketAddr};
use serde::Serialize;

/// An action for the driver to perform. Exhaustive, so that an unhandled new variant is a compile
/// error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[must_use]
pub enum Action {
    /// Send an unreliable datagram over a link. It may be dropped.
    Datagram {
        /// The destination, whose link is up.
        to: MemberId,
        /// The datagram.
        bytes: Vec<u8>,
    },
    /// Send a UDP packet that needs no link (R10). An answer must leave from the port that got the probe.
    /// Errors can be ignored. Never requested if [`Config::has_packets`](crate::Config::has_packets)
    /// is `false`.
    Packet {
        /// The destination.
        to: SocketAddr,
        /// The source address for an answer: the `local` of the probe's [`Input::Packet`](crate::Input::Packet).
        local: Option<IpAddr>,
        /// The packet.
        bytes: Vec<u8>,
    },
    /// Send a frame, reliably and in order within its lane. Respond with `Written` once it has left
    /// the send queue.
    Frame {
        /// The destination, whose link is up.
        to: MemberId,
        /// The lane.
        lane: Lane,
        /// The frame.
        bytes: Vec<u8>,
    },
    /// Open a link. Respond with `LinkUp` or `DialFailed`.
    ///
    /// Dials to several addresses of one member may overlap. The first link ends them all, and so does
    /// [`Action::Disconnect`], which follows after 8 s.
    Dial {
        /// The member to dial. The peer's certificate must have this id.
        member: MemberId,
        /// The address to dial.
        addr: SocketAddr,
    },
    /// Resolve a seed again and open a link to it. Respond with `SeedUp` or `SeedDown`.
    DialSeed {
        /// Index of the seed.
        seed: u16,
    },
    /// Close the link to a member or cancel the dials to it, and discard any frames that have not been
    /// delivered. No response is needed: the core has already dropped its state for the link.
    Disconnect {
        /// The peer.
        member: MemberId,
        /// The reason.
        reason: DisconnectReason,
    },
    /// Write state to disk, then respond with `Persisted`.
    Persist {
        /// Sequence number to return in `Persisted`.
        seq: u64,
        /// The state to write.
        what: Persist,
    },
    /// Notify the application.
    Notify(Notification),
    /// There is nothing to do until `until` or the next input.
    Wait {
        /// Time at which to send [`Input::Wake`](crate::Input::Wake), or `None` if no timer is
        /// pending.
        until: Option<Mono>,
        /// The reason for the wait.
        reason: WaitReason,
    },
}

/// State to write to disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Persist {
    /// The epoch ceiling. Epochs below it may be used once it has been persisted (R19).
    EpochCeiling(u64),
    /// The view has changed: save [`View::snapshot`](crate::protocol::view::View::snapshot).
    Records,
}

/// The reason for closing a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[non_exhaustive]
pub enum DisconnectReason {
    /// The link is no longer needed.
    Idle,
    /// The peer misbehaved.
    Misbehaviour,
    /// The peer's certificate expired or was revoked (R18).
    Expired,
    /// There are too many links.
    Crowded,
    /// This member is leaving.
    Leaving,
    /// Both sides have agreed to close the link, and all their messages have been answered (R34).
    Drained,
    /// The link has stopped delivering, its peer is down (R35), or the dials have timed out.
    Unresponsive,
    /// The link or dial is for an earlier run or address of the member (R35).
    Outdated,
}

/// The reason a member is waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[non_exhaustive]
pub enum WaitReason {
    /// No work is scheduled.
    Idle,
    /// Received records are waiting to be processed: send `Wake` immediately.
    Backlog,
    /// The next ping or ping timeout.
    Monitor,
    /// A rebuttal timeout (R5), or the next probe or answer (R10).
    Suspicion,
    /// The expiry of a lease or certificate.
    Lease,
    /// This member's next note.
    OwnNote,
    /// The next attempt to join or to heal a partition.
    Contact,
    /// The next announcement, request or sync.
    Gossip,
    /// The next dial, or its timeout.
    Dial,
}

/// A protocol violation by a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
pub enum Misbehaviour {
    /// A known frame or datagram that fails to parse.
    Malformed,
    /// An invalid signature.
    BadSignature,
    /// A correctly signed note with an illegal ring mask.
    IllegalMask,
    /// A frame that exceeds its size limit.
    TooLarge,
    /// A certificate from another network.
    ForeignCertificate,
    /// A frame on [`Lane::App`] was lost, duplicated or reordered. Unless the peer is Byzantine, the
    /// transport is not reliable.
    OutOfSequence,
}

/// A notification for the application. [`Notification::liveness`] suffices to track the live members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub enum Notification {
    /// This member has joined (R9).
    Joined {
        /// Whether fewer contacts responded than the guarantees require. If so, the member keeps
        /// trying other contacts.
        unconfirmed: bool,
    },
    /// A member is live.
    Up {
        /// The member.
        member: MemberId,
        /// The epoch of the member's note.
        epoch: u64,
    },
    /// A valid accusation has been made against a live member.
    Accused {
        /// The signed accusation.
        accusation: Arc<Accusation>,
    },
    /// A member rebutted all accusations with a new note.
    Rebutted {
        /// The member.
        member: MemberId,
        /// The epoch of the new note.
        epoch: u64,
    },
    /// The accusations against a live member became invalid without a rebuttal, because a member
    /// between it and its accuser is live again or the accuser is no longer a member.
    Cleared {
        /// The member.
        member: MemberId,
    },
    /// A member is down: it did not answer the local member's probes (R12).
    Down {
        /// The member.
        member: MemberId,
        /// The epoch of the member's note.
        epoch: u64,
        /// The signed accusation that caused the test, or `None` if the member failed a check, which needs
        /// none (R15, R16).
        accusation: Option<Arc<Accusation>>,
    },
    /// The member that was just reported down had returned less than ten minutes earlier, without
    /// a restart (R14). It is listed again as soon as it answers.
    Flapping {
        /// The member.
        member: MemberId,
    },
    /// A live member does not answer the local member's probes directly, but through a relay (R17). It is
    /// outside the accuracy guarantee, and messages to it may fail.
    Unreachable {
        /// The member.
        member: MemberId,
    },
    /// The values that a live member has named did not arrive within the detection bound (R31). They are
    /// [overdue](crate::view::View::has_overdue_values) until the next [`Notification::ValuesChanged`].
    ValuesMissing {
        /// The member.
        member: MemberId,
    },
    /// A member is down: its host reports that the process terminated without leaving gracefully
    /// (R21).
    Died {
        /// The member.
        member: MemberId,
        /// The cause of termination.
        cause: Cause,
    },
    /// A member has left.
    Left {
        /// The member.
        member: MemberId,
    },
    /// A member's lease or certificate has expired. If that is the local member, it is not
    /// [ready](crate::view::Readiness) until its certificate is renewed and `Joined` follows.
    Expired {
        /// The member.
        member: MemberId,
    },
    /// The CA has revoked a member. If that is the local member, it stops sending and should be
    /// shut down.
    Revoked {
        /// The member.
        member: MemberId,
    },
    /// The network's root has been rotated ([`View::root`](crate::protocol::view::View::root)).
    /// Renew this member's certificate before `until`, when certificates issued under the old root
    /// become invalid.
    RootRotated {
        /// Time at which trust in the old root expires.
        until: Wall,
    },
    /// The CA has reissued the root ([`View::root`](crate::protocol::view::View::root)) to change
    /// the patience or the preset. Certificates are unaffected.
    TimingChanged,
    /// The addresses, tags or grant of a live member, possibly the local one, have changed.
    Updated {
        /// The member.
        member: MemberId,
        /// The epoch of the new note.
        epoch: u64,
    },
    /// This member has been accused. It rebuts the accusation automatically (R4).
    AccusedMyself {
        /// The signed accusation.
        accusation: Arc<Accusation>,
    },
    /// A member signed two different notes with the same epoch; the note with the lower hash wins.
    /// Restoring a backup can cause this.
    Equivocation {
        /// The member.
        member: MemberId,
        /// The epoch.
        epoch: u64,
    },
    /// Another process is using this member's key (R19).
    IdentityInUse {
        /// The epoch of that process's note.
        epoch: u64,
    },
    /// A peer violated the protocol.
    Misbehaviour {
        /// The peer.
        peer: MemberId,
        /// The kind of violation.
        kind: Misbehaviour,
    },
    /// The local clock is wrong, according to a majority of the members queried (R20).
    ClockWrong {
        /// Median offset of the peers' clocks from the local clock, in milliseconds.
        ahead_ms: i64,
    },
    /// A round trip took longer than Δ/2, so the network's Δ is too short for this peer (R5). Also
    /// reported once per run if all round trips to a member exceed the preset's ping timeout (R1).
    Slow {
        /// The peer.
        peer: MemberId,
        /// Round-trip time in milliseconds.
        rtt_ms: u32,
        /// Whether all round trips were too slow, so that the cause is distance rather than pauses or loss.
        is_distant: bool,
    },
    /// A member is signing notes at a high rate, which generates traffic for all members (R24).
    /// Reported at most once per [`FLOOD_REPORT_EVERY`](crate::limits::FLOOD_REPORT_EVERY) for each
    /// member.
    NoteFlood {
        /// The signer, which is the local member if accusations are forcing it to sign notes.
        member: MemberId,
        /// The accusers, if the notes are rebuttals, in which case the member may be a victim. The
        /// list is empty if the accusations were sent only to that member.
        accusers: Option<Box<[MemberId]>>,
    },
    /// The reserved epochs ran out before the next block was persisted (R19).
    EpochOverrun {
        /// The first epoch that was not reserved.
        epoch: u64,
    },
    /// No seed is reachable. The member keeps retrying.
    SeedsUnreachable,
    /// The values of a member, possibly the local one, have changed, or the grant of a member that is
    /// not live. See [`View::values`](crate::protocol::view::View::values).
    ValuesChanged {
        /// The member.
        member: MemberId,
    },
    /// A member signed two different value sets with the same sequence number; the set with the
    /// lower hash wins (R27). Only members that stored the losing set detect this.
    ValuesEquivocation {
        /// The member.
        member: MemberId,
        /// The sequence number of both sets.
        number: u64,
    },
    /// A member's process has restarted, so its sessions and values are gone. Follows
    /// [`Notification::Up`] if the member was not live in the meantime.
    Restarted {
        /// The member.
        member: MemberId,
    },
    /// The event loop fired a timer late. Peers accuse a stalled member, and report it down if the
    /// stall exceeds the network's patience.
    Stalled {
        /// The delay in milliseconds.
        late_ms: u64,
    },
    /// The event loop has been late, or short of CPU time, for five seconds (R25). Repeated every
    /// minute while that lasts.
    Overloaded {
        /// [`Params::slowdown`](crate::params::Params::slowdown).
        slowdown: u32,
    },
    /// An application message has arrived (R34).
    Message {
        /// The authenticated sender.
        from: MemberId,
        /// The message.
        bytes: Arc<[u8]>,
    },
    /// The outcome of an [`Input::Send`](crate::Input::Send).
    Sent {
        /// The recipient.
        to: MemberId,
        /// The token of that input.
        token: u64,
        /// `Ok` if the recipient's core has delivered the message to its event loop.
        result: Result<(), SendError>,
    },
    /// The outcome of all [`Input::NeedLink`](crate::Input::NeedLink) for a member since the last outcome.
    Link {
        /// The peer.
        member: MemberId,
        /// `Ok` if the link is up and not stale.
        result: Result<(), LinkError>,
    },
    /// A lane has made no progress for 12Δ to 16Δ: [`Input::Written`](crate::Input::Written) has not
    /// accounted for its bytes, or a message is unanswered. Either the peer is not reading, or the
    /// transport breaks its contract. Emitted once per stall.
    LaneStalled {
        /// The peer.
        peer: MemberId,
        /// The lane.
        lane: Lane,
    },
    /// The event loop has never reported the outcome of this kind of action, which is a bug in that
    /// loop. Emitted once per kind, [`REPORT_TIMEOUT`](crate::limits::REPORT_TIMEOUT) after the
    /// first such action.
    Unreported(Unreported),
}

/// The reason that a message was not confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize)]
pub enum SendError {
    /// The recipient is not live, or no link to it could be opened.
    #[error("the member is unreachable: {0}; the message was not delivered")]
    Unreachable(LinkError),
    /// The recipient's inbox is closed, or the sender has left, expired or been revoked.
    #[error("the member refused the message: it accepts no messages, or none from this member")]
    Refused,
    /// The link was lost, or the recipient went down, before it responded.
    #[error("the link was lost; the message may have been delivered")]
    Lost,
}

/// A kind of [`Action`] whose outcome the event loop has failed to report. Displays as advice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize)]
pub enum Unreported {
    /// [`Action::DialSeed`].
    #[error(
        "Action::DialSeed must be followed by Input::SeedUp or Input::SeedDown, or the member cannot join"
    )]
    DialSeed,
    /// [`Action::Persist`].
    #[error("Action::Persist must be followed by Input::Persisted, or the view is not saved again")]
    Persist,
    /// [`Action::Packet`]. A peer has answered over its link, but no packet has ever arrived.
    #[error(
        "probes are answered only over links: perform Action::Packet and pass in Input::Packet, or clear Config::has_packets"
    )]
    Packet,
}

impl Unreported {
    pub(crate) const ALL: [Self; 3] = [Self::DialSeed, Self::Persist, Self::Packet];
}

impl Notification {
    /// Returns `(member, true)` if a member has become live, and `(member, false)` if it is not live
    /// any more, for whatever reason. A member can be reported as not live repeatedly: for example,
    /// it is down and then expires. The local member is reported only if it expires or is revoked.
    ///
    /// ```
    /// # use {ifrit_core::{MemberId, Notification}, std::collections::BTreeSet};
    /// fn track(live: &mut BTreeSet<MemberId>, notification: &Notification) {
    ///     match notification.liveness() {
    ///         Some((member, true)) => _ = live.insert(member),
    ///         Some((member, false)) => _ = live.remove(&member),
    ///         None => {}
    ///     }
    /// }
    /// ```
    pub fn liveness(&self) -> Option<(MemberId, bool)> {
        let is_live = matches!(self, Self::Up { .. });
        let is_gone = matches!(
            self,
            Self::Down { .. }
                | Self::Died { .. }
                | Self::Left { .. }
                | Self::Expired { .. }
                | Self::Revoked { .. }
        );
        if !is_live && !is_gone {
            return None;
        }

        self.subject().map(|member| (member, is_live))
    }

    /// Returns the epoch of the note that this notification refers to, if any.
    pub fn epoch(&self) -> Option<u64> {
        if let Self::Accused { accusation } = self {
            return Some(accusation.epoch);
        }

        let (Self::Up { epoch, .. }
        | Self::Down { epoch, .. }
        | Self::Rebutted { epoch, .. }
        | Self::Updated { epoch, .. }) = self
        else {
            return None;
        };
        Some(*epoch)
    }

    /// Returns the member that this notification refers to, or `None` if it concerns the local
    /// member or the network.
    pub fn subject(&self) -> Option<MemberId> {
        match self {
            Self::Up { member, .. }
            | Self::Down { member, .. }
            | Self::Rebutted { member, .. }
            | Self::Flapping { member }
            | Self::Unreachable { member }
            | Self::ValuesMissing { member }
            | Self::Died { member, .. }
            | Self::Left { member }
            | Self::Expired { member }
            | Self::Revoked { member }
            | Self::Updated { member, .. }
            | Self::Cleared { member }
            | Self::Restarted { member }
            | Self::ValuesChanged { member }
            | Self::NoteFlood { member, .. }
            | Self::ValuesEquivocation { member, .. }
            | Self::Equivocation { member, .. } => Some(*member),
            Self::Accused { accusation } => Some(accusation.accused),
            Self::Misbehaviour { peer, .. }
            | Self::Slow { peer, .. }
            | Self::LaneStalled { peer, .. } => Some(*peer),
            Self::Joined { .. }
            | Self::AccusedMyself { .. }
            | Self::IdentityInUse { .. }
            | Self::ClockWrong { .. }
            | Self::EpochOverrun { .. }
            | Self::RootRotated { .. }
            | Self::TimingChanged
            | Self::Stalled { .. }
            | Self::Overloaded { .. }
            | Self::Message { .. }
            | Self::Sent { .. }
            | Self::Link { .. }
            | Self::Unreported(_)
            | Self::SeedsUnreachable => None,
        }
    }
}
