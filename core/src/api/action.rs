//! Outputs of a [`Protocol`](crate::Protocol).

use crate::{
    MemberId, Mono, Wall,
    api::{input::Lane, link_error::LinkError},
    records::{accusation::Accusation, cause::Cause},
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use core::net::{IpAddr, SocketAddr};
use serde::Serialize;

/// An action for the driver to perform.
///
/// This enum is exhaustive, so a driver that does not handle a new variant fails to compile.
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
    /// Send a packet over plain UDP, without a link (R10). Errors can be ignored.
    ///
    /// The answer to a probe must be sent from the port that received the probe. This action is
    /// never requested if [`Config::has_packets`](crate::Config::has_packets) is `false`.
    Packet {
        /// The destination.
        to: SocketAddr,
        /// The source address for an answer: the `local` of the probe's
        /// [`Input::Packet`](crate::Input::Packet).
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
    /// Dials to several addresses of one member may overlap. Cancel all of them when the first link
    /// is up. If no link is up after 8 s, the core cancels them with [`Action::Disconnect`].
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
    /// Close the link to a member or cancel the dials to it, and discard any frames that have not
    /// been delivered. No response is needed: the core has already dropped its state for the link.
    ///
    /// If the peer may have just accepted a dial, let that dial continue, and report its link as
    /// usual. Cancelling it is safe, but fails the messages that the peer has already sent on the
    /// link.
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
    /// An exclusive upper bound on the epochs (version numbers) of this member's notes. The member
    /// may use the epochs below it once it has been persisted, so that no epoch repeats after a
    /// restart (R19).
    EpochCeiling(u64),
    /// The view has changed: save [`View::snapshot`](crate::protocol::view::View::snapshot).
    Records,
}

/// The reason for closing a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[non_exhaustive]
pub enum DisconnectReason {
    /// The peer misbehaved.
    Misbehaviour,
    /// The peer's certificate expired or was revoked (R18).
    Expired,
    /// There is no capacity for the new link, or the peer does not read the responses to its
    /// messages.
    Crowded,
    /// This member is leaving.
    Leaving,
    /// Both sides have agreed to close the link, and all their messages have been answered (R34).
    Drained,
    /// The link has failed a keep-alive, the peer is down (R35), or the dials have timed out.
    Unresponsive,
    /// The link or dial leads to an earlier generation of the member, which has restarted since, or
    /// to one of its earlier addresses (R35).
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
    /// A certificate from another cluster.
    ForeignCertificate,
    /// A frame on [`Lane::App`] was lost, duplicated or reordered. Unless the peer is Byzantine,
    /// the transport is not reliable.
    OutOfSequence,
}

/// A notification for the application.
///
/// To track which members are live, [`Notification::liveness`] is all that you need. Log the
/// others: the `Display` output of a warning says what to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub enum Notification {
    /// This member has joined: it has obtained a view of the cluster (R9).
    Joined {
        /// Whether fewer contacts responded than the guarantees require. If so, the member keeps
        /// trying other contacts.
        unconfirmed: bool,
    },
    /// A member has become live.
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
    /// The accusations against a live member have become invalid without a rebuttal. Either a
    /// member between the accuser and the accused on the ring is live again, or the accuser is no
    /// longer a member.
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
        /// The signed accusation that caused the failed liveness check. `None` if the member failed
        /// an audit, which needs no accusation (R15, R16).
        accusation: Option<Arc<Accusation>>,
    },
    /// The member that was just reported down is flapping: it had become live again less than ten
    /// minutes earlier, without a restart (R14). This does not delay its next return, so it is
    /// reported up again as soon as it passes a liveness check.
    Flapping {
        /// The member.
        member: MemberId,
    },
    /// A live member answers the local member's probes only through a relay, which is a third
    /// member that forwards them (R17). Messages to the member may fail. The accuracy guarantee,
    /// that a correct member is not reported down, does not cover the member.
    Unreachable {
        /// The member.
        member: MemberId,
    },
    /// A live member has stated that it has newer values, but they have not arrived within the
    /// [detection bound](crate::params::Params::detection) (R31). Its values are
    /// [overdue](crate::view::View::has_overdue_values) until the next
    /// [`Notification::ValuesChanged`].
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
    /// The cluster's root has been rotated ([`View::root`](crate::protocol::view::View::root)).
    /// Renew this member's certificate before `until`, when certificates issued under the old root
    /// become invalid.
    RootRotated {
        /// Time at which trust in the old root expires.
        until: Wall,
    },
    /// The CA has reissued the root ([`View::root`](crate::protocol::view::View::root)) to change
    /// the patience, the preset or the value rate. Certificates are unaffected.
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
    /// A round trip took longer than half the [gossip time](crate::params::Params::gossip_time), so
    /// the cluster's gossip time is too short for this peer (R5).
    ///
    /// This is also reported if all round trips to a member exceed the preset's [max round-trip
    /// time](crate::params::Params::max_round_trip) (R1). Until the local member restarts, that
    /// case is reported only for the first such member.
    Slow {
        /// The peer.
        peer: MemberId,
        /// Round-trip time in milliseconds.
        rtt_ms: u32,
        /// Whether all round trips were too slow, so that the cause is distance rather than pauses
        /// or loss.
        is_distant: bool,
    },
    /// A member is signing notes at a high rate, which generates traffic for all members (R24).
    /// Reported at most once every ten minutes for each member.
    NoteFlood {
        /// The signer, which is the local member if accusations are forcing it to sign notes.
        member: MemberId,
        /// The accusers, if the notes are rebuttals. The member may then be a victim of false
        /// accusations. The list is empty if the accusations were sent only to that member.
        accusers: Option<Box<[MemberId]>>,
    },
    /// This member has used all the epochs that it had reserved on disk, before the next block of
    /// epochs was persisted (R19).
    EpochOverrun {
        /// The first epoch that was not reserved.
        epoch: u64,
    },
    /// No seed is reachable, or all that respond decline to sync, probably because they have not
    /// joined either. The member keeps retrying.
    SeedsUnreachable,
    /// The values of a member, possibly the local member, have changed. See
    /// [`View::values`](crate::protocol::view::View::values).
    ///
    /// This is also reported when the grant of a member that is not live has changed.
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
    /// stall exceeds the cluster's patience.
    Stalled {
        /// The delay in milliseconds.
        late_ms: u64,
    },
    /// The event loop has been late, or short of CPU time, for five seconds (R25). This is repeated
    /// every minute until the overload ends.
    Overloaded {
        /// The factor by which this member stretches its timers. See
        /// [`Params::slowdown`](crate::params::Params::slowdown).
        slowdown: u32,
    },
    /// The responses of at least two members keep taking longer than the gossip time (R25). Until
    /// [that ends](crate::view::View::is_congested), this member probes them more slowly.
    Congested {
        /// The milliseconds by which one of them exceeds the max round-trip time.
        delay_ms: u64,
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
    /// The outcome of an [`Input::NeedLink`](crate::Input::NeedLink). One notification responds to
    /// all such inputs for the member since the previous notification.
    Link {
        /// The peer.
        member: MemberId,
        /// `Ok` if the link is up and not stale.
        result: Result<(), LinkError>,
    },
    /// A lane has made no progress for 12 to 16 [gossip times](crate::params::Params::gossip_time).
    /// Emitted once per stall.
    ///
    /// This means that [`Input::Written`](crate::Input::Written) has not been reported for the
    /// lane's bytes, or that a message has had no response. Either the peer is not reading, or the
    /// transport breaks its contract.
    LaneStalled {
        /// The peer.
        peer: MemberId,
        /// The lane.
        lane: Lane,
    },
    /// The event loop breaks its contract, which is a bug in that loop. Emitted once per kind.
    Unreported(Unreported),
}

/// The reason that a message was not confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize)]
#[non_exhaustive]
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

/// Something that the event loop has failed to report, in most cases for 15 s. Its `Display` output
/// says how to fix the event loop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error, Serialize)]
#[non_exhaustive]
pub enum Unreported {
    /// [`Action::DialSeed`].
    #[error(
        "Action::DialSeed must be followed by Input::SeedUp or Input::SeedDown, or the member cannot join"
    )]
    DialSeed,
    /// [`Action::Persist`].
    #[error("Action::Persist must be followed by Input::Persisted, or the view is not saved again")]
    Persist,
    /// [`Action::Packet`]. A peer has answered a probe over its link, but no UDP packet has ever
    /// arrived.
    #[error(
        "probes are answered only over links: perform Action::Packet and pass in Input::Packet, or clear Config::has_packets"
    )]
    Packet,
    /// The deadline of [`Action::Wait`] has passed, and only other inputs arrive.
    #[error(
        "Input::Wake is overdue, so crashes are not detected: send it at the deadline of Action::Wait, even while other inputs arrive"
    )]
    Wake,
    /// The monotonic clock stands nearly still while the wall clock advances.
    #[error(
        "the monotonic clock stands still, so crashes are not detected: check its unit, keep its origin fixed, and do not derive it from the system time"
    )]
    Clock,
    /// A frame has arrived from a peer that has never had a link.
    #[error(
        "frames without a link are dropped: send Input::LinkUp first, also for the connections that you accept"
    )]
    LinkUp,
}

impl Unreported {
    pub(crate) const ALL: [Self; 6] =
        [Self::DialSeed, Self::Persist, Self::Packet, Self::Wake, Self::Clock, Self::LinkUp];
}

impl Notification {
    /// Returns `(member, true)` if a member has become live, and `(member, false)` if it is not
    /// live any more, for whatever reason. A member can be reported as not live repeatedly: for
    /// example, it is down and then expires. The local member is reported only if it expires or is
    /// revoked.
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
    /// member or the cluster.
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
            | Self::Congested { .. }
            | Self::Message { .. }
            | Self::Sent { .. }
            | Self::Link { .. }
            | Self::Unreported(_)
            | Self::SeedsUnreachable => None,
        }
    }
}
