//! What comes out of a [`Member`](crate::member::Member).

use crate::{
    api::event::Lane,
    id::MemberId,
    records::{accusation::Accusation, cause::Cause},
    time::{Mono, Wall},
};
use alloc::{boxed::Box, sync::Arc};
use core::net::SocketAddr;

/// One thing for the driver to do. Exhaustive, so that a driver that ignores a new variant does not compile.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Action<'a> {
    /// Send an unreliable packet.
    Datagram {
        /// The receiver; its link is up.
        to: MemberId,
        /// Identifies the packet in [`Event::SendFailed`](crate::event::Event::SendFailed).
        token: u64,
        /// The packet.
        bytes: &'a [u8],
    },
    /// Send a frame, reliably and in order within its lane.
    Frame {
        /// The receiver; its link is up.
        to: MemberId,
        /// The lane.
        lane: Lane,
        /// The frame.
        bytes: &'a [u8],
    },
    /// Open a link. Answer with `Dialing` when the dial begins, and with `LinkUp` or `LinkDown`.
    Dial {
        /// The member; the peer's certificate must have this id.
        member: MemberId,
        /// Its address.
        addr: SocketAddr,
        /// Whether the member is down here. Then the dial is probably in vain, so ask in a cheap way first.
        is_down: bool,
    },
    /// Resolve this seed again and open a link to it. Answer with `SeedUp` or `SeedDown`.
    DialSeed {
        /// The seed's number.
        seed: u16,
    },
    /// Close a link. Needs no answer: the core has forgotten it.
    Disconnect {
        /// The peer.
        member: MemberId,
        /// The reason.
        reason: DisconnectReason,
    },
    /// Write to disk, then answer with `Persisted`.
    Persist {
        /// The number to answer with.
        seq: u64,
        /// What to write.
        what: Persist,
    },
    /// Notify the application.
    Notify(Notification),
    /// Nothing to do before `until` or the next event.
    Wait {
        /// When to send [`Event::Wake`](crate::event::Event::Wake); `None` if only an event can bring work.
        until: Option<Mono>,
        /// What the member waits for.
        reason: WaitReason,
    },
}

/// What to write to disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persist {
    /// Epochs below this may be used once it is on disk (R15).
    EpochCeiling(u64),
    /// The view has changed: save [`View::snapshot`](crate::view::View::snapshot).
    Records,
}

/// Why a link is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum DisconnectReason {
    /// No longer needed.
    Idle,
    /// The peer misbehaved.
    Misbehaviour,
    /// The peer's certificate expired or was revoked (R14).
    Expired,
    /// Too many links.
    Crowded,
    /// This member is leaving.
    Leaving,
}

/// What the member waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum WaitReason {
    /// Nothing.
    Idle,
    /// Received records that are not processed yet: send `Wake` at once.
    Backlog,
    /// The next ping, or the timeout of one.
    Monitor,
    /// The timeout of an accusation (R4).
    Suspicion,
    /// The end of a lease or certificate.
    Lease,
    /// This member's next note.
    OwnNote,
    /// Joining and healing.
    Contact,
    /// Announcements, requests and synchronisation.
    Gossip,
}

/// How a peer broke the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Misbehaviour {
    /// A known frame or datagram that does not parse.
    Malformed,
    /// A wrong signature.
    BadSignature,
    /// A correctly signed note with an illegal ring mask.
    IllegalMask,
    /// A frame over its size limit.
    TooLarge,
    /// A certificate of another network.
    ForeignCertificate,
}

/// What the application is notified of.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notification {
    /// This member has joined (R16).
    Joined {
        /// Fewer contacts answered than the promise needs; the member keeps trying others.
        unconfirmed: bool,
    },
    /// A member is live.
    Up {
        /// The member.
        member: MemberId,
        /// Its epoch.
        epoch: u64,
    },
    /// A live member has a valid accusation.
    Accused {
        /// The signed accusation.
        accusation: Arc<Accusation>,
    },
    /// A member answered all accusations with a new note.
    Rebutted {
        /// The member.
        member: MemberId,
        /// Its new epoch.
        epoch: u64,
    },
    /// The accusations of a live member do not count any more, although it has not answered: a member between it and its
    /// accuser is live again, or the accuser is no longer a member.
    Cleared {
        /// The member.
        member: MemberId,
    },
    /// A member is down.
    Down {
        /// The signed accusation that was not answered.
        accusation: Arc<Accusation>,
    },
    /// A member says that it is degraded (R8).
    Degraded {
        /// The member.
        member: MemberId,
    },
    /// A member's process has ended without a goodbye, says its host (R25): the member is down.
    Died {
        /// The member.
        member: MemberId,
        /// Why.
        cause: Cause,
    },
    /// A member has left.
    Left {
        /// The member.
        member: MemberId,
    },
    /// A member's lease or certificate has expired.
    Expired {
        /// The member.
        member: MemberId,
    },
    /// The CA has revoked a member. If it is this member, it sends nothing more: stop it.
    Revoked {
        /// The member.
        member: MemberId,
    },
    /// A new root has replaced the network's ([`View::root`](crate::view::View::root)). Renew this member's
    /// certificate by `until`: those of the old root are not valid longer.
    RootRotated {
        /// When trust in the old root ends.
        until: Wall,
    },
    /// A live member's addresses or tags changed.
    Updated {
        /// The member.
        member: MemberId,
        /// Its new epoch.
        epoch: u64,
    },
    /// This member is accused. It answers by itself (R3).
    AccusedMyself {
        /// The signed accusation.
        accusation: Arc<Accusation>,
    },
    /// A member signed two different notes with one epoch; the one with the lower hash counts. A restored backup can
    /// cause this.
    Equivocation {
        /// The member.
        member: MemberId,
        /// The epoch.
        epoch: u64,
    },
    /// Another process uses this member's key (R15).
    IdentityInUse {
        /// The epoch of that process's note.
        epoch: u64,
    },
    /// A peer broke the protocol.
    Misbehaviour {
        /// The peer.
        peer: MemberId,
        /// How.
        kind: Misbehaviour,
    },
    /// This machine's clock is wrong, according to most of the members that were asked (R9).
    ClockWrong {
        /// The median of their clocks minus this one, in ms.
        ahead_ms: i64,
    },
    /// A round trip took over Δ/2: the network's Δ is too short for it (R4). Also reported once per run if all round trips
    /// to a member exceed the preset's ping timeout (R5).
    Slow {
        /// The peer.
        peer: MemberId,
        /// The round trip in ms.
        rtt_ms: u32,
    },
    /// A member keeps signing notes, which cost every member traffic (R12). Reported at most once per
    /// [`FLOOD_REPORT_EVERY`](crate::limits::FLOOD_REPORT_EVERY) for each member.
    NoteFlood {
        /// The member; this one, if accusations force it to.
        member: MemberId,
        /// `Some` if the notes are rebuttals: then the member may be a victim. The list is empty if the accusations went only to
        /// that member.
        accusers: Option<Box<[MemberId]>>,
    },
    /// The reserved epochs ran out before the disk confirmed the next block (R15).
    EpochOverrun {
        /// The first epoch that was not reserved.
        epoch: u64,
    },
    /// No seed answers; the member keeps trying.
    SeedsUnreachable,
    /// A member's values changed, or this member's own: see [`View::values`](crate::view::View::values).
    ValuesChanged {
        /// The member.
        member: MemberId,
    },
    /// A member signed two different sets of values with one number; the one with the lower hash counts (R19). Only
    /// members that held the other one notice it.
    ValuesEquivocation {
        /// The member.
        member: MemberId,
        /// The number.
        number: u64,
    },
}

impl Notification {
    /// The epoch of the member's note that it is about, if there is one.
    pub fn epoch(&self) -> Option<u64> {
        if let Self::Accused { accusation } | Self::Down { accusation } = self {
            return Some(accusation.epoch);
        }
        let (Self::Up { epoch, .. } | Self::Rebutted { epoch, .. } | Self::Updated { epoch, .. }) = self
        else {
            return None;
        };
        Some(*epoch)
    }

    /// The member that this is about; `None` if it is this one, or the network.
    pub fn subject(&self) -> Option<MemberId> {
        match self {
            Self::Up { member, .. }
            | Self::Rebutted { member, .. }
            | Self::Degraded { member }
            | Self::Died { member, .. }
            | Self::Left { member }
            | Self::Expired { member }
            | Self::Revoked { member }
            | Self::Updated { member, .. }
            | Self::Cleared { member }
            | Self::ValuesChanged { member }
            | Self::NoteFlood { member, .. }
            | Self::ValuesEquivocation { member, .. }
            | Self::Equivocation { member, .. } => Some(*member),
            Self::Accused { accusation } | Self::Down { accusation } => Some(accusation.accused),
            Self::Misbehaviour { peer, .. } | Self::Slow { peer, .. } => Some(*peer),
            Self::Joined { .. }
            | Self::AccusedMyself { .. }
            | Self::IdentityInUse { .. }
            | Self::ClockWrong { .. }
            | Self::EpochOverrun { .. }
            | Self::RootRotated { .. }
            | Self::SeedsUnreachable => None,
        }
    }
}
