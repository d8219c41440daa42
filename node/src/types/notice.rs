//! Observations that are neither a change of membership nor a lasting fault.

use super::{evidence::Evidence, member::Member};
use ifrit_core::{MemberId, Misbehaviour};
use serde::{Deserialize, Serialize};
use std::{fmt, net::SocketAddr};
use strum::{IntoStaticStr, VariantNames};

/// Something that has happened and that an operator may want to know. Unlike a
/// [`Problem`](crate::Problem), a notice is a single occurrence, and is never resolved. Displays as
/// a sentence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantNames)]
#[strum(serialize_all = "kebab-case")]
#[serde(tag = "event", rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Notice {
    /// The member that was just reported down had returned less than ten minutes earlier, without a
    /// restart. The member becomes live again as soon as it answers a probe.
    Flapping {
        /// The member.
        member: Member,
    },
    /// The cluster has a new root certificate. Members renew their certificates automatically.
    RootRotated {
        /// Time at which certificates issued by the old root expire, in milliseconds since the Unix
        /// epoch.
        until_ms: u64,
    },
    /// The CA has changed the cluster's preset, patience or value rate.
    TimingChanged {
        /// The patience in milliseconds: the longest pause that a healthy member can take without
        /// being reported down.
        patience_ms: u32,
        /// The value rate in bytes per second.
        values_rate: u32,
    },
    /// The local member has been accused. It rebuts the accusation automatically.
    AccusedMyself {
        /// The signed accusation.
        evidence: Evidence,
    },
    /// A member has signed two different notes with the same epoch. Either it is Byzantine, or its
    /// directory was restored or copied.
    Equivocation {
        /// The member.
        member: Member,
        /// The epoch of both notes.
        epoch: u64,
    },
    /// A member has signed two different sets of values with the same
    /// sequence number. It is Byzantine, and some members may briefly see the other set.
    ValuesEquivocation {
        /// The member.
        member: Member,
        /// The sequence number of both sets.
        number: u64,
    },
    /// Another process is using the local member's key. Stop one of the two processes.
    IdentityInUse {
        /// The epoch of that process's note.
        epoch: u64,
    },
    /// The local member's certificate has expired, and the CA has issued a certificate with another
    /// id instead of renewing it. The member cannot return: stop it, and start a new one. The
    /// drivers stop by themselves.
    IdentityReplaced {
        /// The id that the member gets at its next start.
        new_id: MemberId,
    },
    /// A member violated the protocol.
    Misbehaviour {
        /// The member.
        member: Member,
        /// Description of the violation.
        what: String,
    },
    /// The round-trip time is too high for this cluster's parameters. It is a moving average, so it
    /// stays high for about a minute after the member was paused.
    Slow {
        /// The remote member.
        member: Member,
        /// Round-trip time in milliseconds.
        rtt_ms: u32,
        /// Whether even the fastest round trip was too slow, so that the cause is distance rather
        /// than pauses or loss.
        is_distant: bool,
    },
    /// A member is signing notes at a high rate, which causes traffic for every member. Reported at
    /// most once every ten minutes.
    NoteFlood {
        /// The member. This can be the local member, if accusations force it to sign rebuttals.
        member: Member,
        /// The accusers, if the notes are rebuttals, in which case the member may be a victim.
        /// Empty if the accusations were sent only to that member.
        accusers: Option<Vec<MemberId>>,
        /// The [display name](Member::display_name) of each accuser.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        accuser_names: Vec<String>,
    },
    /// The member has failed to reserve epochs on disk in time, because the disk is too slow or
    /// full.
    EpochOverrun {
        /// The first epoch that was not reserved.
        epoch: u64,
    },
    /// The local member's event loop did not run when it should have. Peers accuse a stalled
    /// member, and report it down if the stall exceeds the cluster's patience.
    Stalled {
        /// The delay in milliseconds.
        late_ms: u64,
    },
    /// A peer has rejected this member's certificate. This is only that peer's claim.
    CertificateRejected {
        /// The peer's address.
        addr: SocketAddr,
        /// The peer's reason.
        reason: String,
    },
}

impl Notice {
    /// Returns the member that the notice concerns, if any.
    pub fn member(&self) -> Option<&Member> {
        match self {
            Self::Flapping { member }
            | Self::Equivocation { member, .. }
            | Self::ValuesEquivocation { member, .. }
            | Self::Misbehaviour { member, .. }
            | Self::Slow { member, .. }
            | Self::NoteFlood { member, .. } => Some(member),
            Self::RootRotated { .. }
            | Self::TimingChanged { .. }
            | Self::AccusedMyself { .. }
            | Self::IdentityInUse { .. }
            | Self::IdentityReplaced { .. }
            | Self::EpochOverrun { .. }
            | Self::Stalled { .. }
            | Self::CertificateRejected { .. } => None,
        }
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = Member::full_name;
        match self {
            Self::Flapping { member } => write!(
                f,
                "{} is flapping: it is down again within ten minutes of its return; check its \
                 machine for pauses and packet loss, or increase the cluster's patience",
                name(member)
            ),
            Self::TimingChanged { patience_ms, values_rate } => write!(
                f,
                "the cluster has a new root certificate with the same key; its patience is {patience_ms} ms, and its \
                 value rate is {values_rate} B/s"
            ),
            Self::RootRotated { .. } => f.write_str("the cluster has a new root certificate"),
            Self::AccusedMyself { evidence } => {
                write!(
                    f,
                    "{} has accused this member; sending a rebuttal",
                    evidence.accuser_label()
                )
            }
            Self::Equivocation { member, epoch } => {
                write!(f, "{} has signed two different notes with epoch {epoch}", name(member))
            }
            Self::ValuesEquivocation { member, number } => {
                write!(
                    f,
                    "{} has signed two different sets of values with sequence number {number}",
                    name(member)
                )
            }
            Self::IdentityInUse { .. } => {
                f.write_str("another process is using this member's key: stop one of them; a copied machine or directory needs its own identity")
            }
            Self::IdentityReplaced { new_id } => write!(
                f,
                "this member's certificate has expired, and the CA has assigned the new id {}: restart the member",
                new_id.short()
            ),
            Self::Misbehaviour { member, what } => write!(f, "{} {what}", name(member)),
            Self::Slow { member, rtt_ms, is_distant: true } => write!(
                f,
                "{} keeps taking {rtt_ms} ms to respond: unless a link is full, it is too far for this cluster's \
                 preset, and needs the preset `wan`, which is made for round trips of up to 1 s",
                name(member)
            ),
            Self::Slow { member, rtt_ms, is_distant: false } => write!(
                f,
                "{} took {rtt_ms} ms to respond: check both hosts for pauses and overload, and the path for a full link",
                name(member)
            ),
            Self::NoteFlood { member, accusers: None, .. } => write!(
                f,
                "{} keeps signing notes, causing traffic for every member: if its application changes a tag more than \
                 once in 10 s, make that a value instead; otherwise run `ifrit ca revoke {}`",
                name(member),
                member.id
            ),
            Self::NoteFlood { member, accusers: Some(_), accuser_names } => {
                write!(f, "{} keeps rebutting accusations", name(member))?;
                match &accuser_names[..] {
                    // The rebuttal flag is only the signer's claim, but accusers may also send
                    // accusations to their victim alone.
                    [] => write!(
                        f,
                        " that this member has not seen: check its log, and run `ifrit ca revoke {}` only if no accusers are listed there",
                        member.id
                    ),
                    _ => write!(
                        f,
                        " by {}: check the accusers and their links to that member",
                        accuser_names.join(", ")
                    ),
                }
            }
            Self::Stalled { late_ms } => write!(
                f,
                "this member stalled for {late_ms} ms, so peers may have accused it or reported it down: \
                 check for CPU limits, a suspended machine, and code that blocks its event loop"
            ),
            Self::EpochOverrun { .. } => f.write_str("the disk is too slow or full"),
            Self::CertificateRejected { addr, reason } => write!(
                f,
                "a peer rejected this member's certificate at {addr} ({reason}): if others do too, check \
                 this machine's clock and that it can reach the CA"
            ),
        }
    }
}

pub(super) fn describe_misbehaviour(kind: Misbehaviour) -> &'static str {
    match kind {
        Misbehaviour::Malformed => "sent malformed data",
        Misbehaviour::BadSignature => "sent an invalid signature",
        Misbehaviour::IllegalMask => "sent a note with an invalid ring mask",
        Misbehaviour::TooLarge => "exceeded a size limit",
        Misbehaviour::ForeignCertificate => "sent a certificate from another cluster",
        Misbehaviour::OutOfSequence => "sent a message out of sequence",
    }
}
