//! Describes notifications in words.

use super::action::Notification;
use core::fmt;

/// One sentence, with advice if something is wrong. It never contains the application's data.
impl fmt::Display for Notification {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Joined { unconfirmed: false } => write!(f, "this member has joined"),
            Self::Joined { unconfirmed: true } => write!(
                f,
                "this member has joined through few contacts, which could have hidden members from it"
            ),
            Self::Up { member, .. } => write!(f, "{member} is up"),
            Self::Accused { accusation } => {
                write!(f, "{} is accused by {}", accusation.accused, accusation.accuser)
            }
            Self::Rebutted { member, .. } => write!(f, "{member} has rebutted its accusations"),
            Self::Cleared { member } => {
                write!(f, "the accusations against {member} are no longer valid")
            }
            Self::Down { member, accusation: Some(accusation), .. } => write!(
                f,
                "{member} is down: no answer to probes after an accusation by {}",
                accusation.accuser
            ),
            Self::Down { member, accusation: None, .. } => {
                write!(f, "{member} is down: no answer to an audit")
            }
            Self::Flapping { member } => {
                write!(f, "{member} is flapping: check its host for pauses and packet loss")
            }
            Self::Unreachable { member } => write!(
                f,
                "{member} answers only through a relay: check that its addresses are reachable from here"
            ),
            Self::ValuesMissing { member } => {
                write!(f, "the latest values of {member} have not arrived: check its links")
            }
            Self::Died { member, cause } => write!(f, "{member} is down: {cause}"),
            Self::Left { member } => write!(f, "{member} has left"),
            Self::Expired { member } => write!(
                f,
                "{member} has expired: if it still runs, check its certificate and its clock"
            ),
            Self::Revoked { member } => write!(f, "{member} has been revoked"),
            Self::RootRotated { .. } => write!(
                f,
                "the CA has a new root: use it for new links, and renew this member's certificate"
            ),
            Self::TimingChanged => write!(
                f,
                "the CA has changed the timing: save the new root, and use it for new links"
            ),
            Self::Updated { member, .. } => {
                write!(f, "{member} has changed its addresses, tags, roles or draining flag")
            }
            Self::AccusedMyself { accusation } => {
                write!(f, "this member is accused by {}, and rebuts that", accusation.accuser)
            }
            Self::Equivocation { member, epoch } => write!(
                f,
                "{member} has signed two notes with epoch {epoch}: unless it was restored from a backup, revoke it"
            ),
            Self::IdentityInUse { .. } => write!(
                f,
                "another process has used this member's key: give each member its own identity"
            ),
            Self::Misbehaviour { peer, kind } => write!(
                f,
                "{peer} has violated the protocol ({kind:?}): check that the transport delivers frames whole and in order, or else revoke it"
            ),
            Self::ClockWrong { ahead_ms } => write!(
                f,
                "the wall clock differs from that of most peers by {} s: synchronise it (NTP)",
                ahead_ms.unsigned_abs() / 1000
            ),
            Self::Slow { peer, rtt_ms, is_distant: true } => write!(
                f,
                "round trips to {peer} take {rtt_ms} ms, too long for this cluster's preset: `wan` allows up to 1 s"
            ),
            Self::Slow { peer, rtt_ms, is_distant: false } => write!(
                f,
                "a round trip to {peer} took {rtt_ms} ms: check both hosts for pauses, and the path for a full link"
            ),
            Self::NoteFlood { member, accusers: Some(_) } => write!(
                f,
                "{member} keeps rebutting accusations: check its network and its accusers"
            ),
            Self::NoteFlood { member, accusers: None } => write!(
                f,
                "{member} signs notes at a high rate: check how often it restarts or changes its tags"
            ),
            Self::EpochOverrun { .. } => write!(
                f,
                "this member has used up its saved epochs: check the disk, and respond to Action::Persist"
            ),
            Self::SeedsUnreachable => write!(
                f,
                "no seed offers a view: check their addresses, the firewalls, and that all members use the same transport"
            ),
            Self::ValuesChanged { member } => write!(f, "the values of {member} have changed"),
            Self::ValuesEquivocation { member, number } => write!(
                f,
                "{member} has signed two value sets with number {number}: check for a copy of it, or revoke it"
            ),
            Self::Restarted { member } => write!(f, "{member} has restarted"),
            Self::Stalled { late_ms } => write!(
                f,
                "the event loop was {late_ms} ms late: check for blocking calls and a paused host"
            ),
            Self::Overloaded { slowdown } => write!(
                f,
                "this member takes up to {slowdown} times as long to detect a crash: check for CPU limits and blocking calls"
            ),
            Self::Congested { delay_ms } => write!(
                f,
                "responses from several peers are about {delay_ms} ms late: check for a full link, and use the preset `wan` if that lasts"
            ),
            Self::Message { from, bytes } => {
                write!(f, "{from} has sent a message of {} bytes", bytes.len())
            }
            Self::Sent { to, token, result: Ok(()) } => {
                write!(f, "{to} has accepted message {token}")
            }
            Self::Sent { to, token, result: Err(error) } => {
                write!(f, "message {token} to {to} has failed: {error}")
            }
            Self::Link { member, result: Ok(()) } => write!(f, "the link to {member} is up"),
            Self::Link { member, result: Err(error) } => {
                write!(f, "there is no link to {member}: {error}")
            }
            Self::LaneStalled { peer, lane } => write!(
                f,
                "lane {lane:?} to {peer} has stalled: unless that peer hangs, check that the transport reports Input::Written"
            ),
            Self::Unreported(mistake) => write!(f, "bug in the event loop: {mistake}"),
        }
    }
}
