//! Counters for operators. The protocol never reads them.

use crate::{
    api::action::{DisconnectReason, Notification},
    codes,
};
use core::time::Duration;

/// Defines a struct of counters that can be listed by name.
macro_rules! counts {
    ($(#[$meta:meta])* pub struct $name:ident { $($(#[$doc:meta])* pub $field:ident: u64,)* }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct $name { $($(#[$doc])* pub $field: u64,)* }

        impl $name {
            /// Returns the name and value of each counter.
            pub fn each(&self) -> impl Iterator<Item = (&'static str, u64)> + use<> {
                [$((stringify!($field), self.$field)),*].into_iter()
            }
        }
    };
}

/// Monotonically increasing event counts since the member started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Signature verifications performed.
    pub verified: u64,
    /// Signature verifications that failed.
    pub failed: u64,
    /// Signatures created.
    pub signed: u64,
    /// New records received.
    pub new_records: u64,
    /// Received records that were already stored.
    pub duplicates: u64,
    /// Records rejected without penalising the sender (R22).
    pub refusals: u64,
    /// Frames and datagrams skipped because their tag is unknown.
    pub unknown: u64,
    /// Frames and datagrams that violated the protocol.
    pub misbehaved: u64,
    /// Pings sent.
    pub pings: u64,
    /// Pings that were lost. A ping that is answered late does not count.
    pub pings_missed: u64,
    /// Number of times that a monitored member missed enough consecutive pings to be accused.
    pub ping_failures: u64,
    /// Accusations signed.
    pub accusations: u64,
    /// Signatures created to answer probes (R10).
    pub answer_batches: u64,
    /// Accusations received, by outcome.
    pub accusations_received: AccusationCounts,
    /// Notes signed, including rebuttals.
    pub notes: u64,
    /// Rebuttals signed.
    pub rebuttals: u64,
    /// Syncs started, in which this member compares its view with a peer's view (R8).
    pub syncs: u64,
    /// Inputs rejected because of back-pressure.
    pub refused: u64,
    /// Frames dropped because a lane was full. A later sync delivers their records.
    pub dropped: u64,
    /// Ping round-trip times.
    pub round_trips: RoundTrips,
    /// Work spent on frames and signature verification, in units of about 20 ns (R23).
    pub work: u64,
    /// Bytes sent in frames and pings, by category.
    pub sent: Traffic,
    /// Bytes received in frames and pings, by category.
    pub received: Traffic,
    /// Notifications to the application.
    pub notifications: NotificationCounts,
    /// Links closed by this member.
    pub disconnects: DisconnectCounts,
}

counts! {
    /// Counts of received accusations. Each accusation is counted once, under its outcome.
    pub struct AccusationCounts {
        /// New accusations that were stored; they may only become valid later.
        pub accepted: u64,
        /// New accusations against this member.
        pub of_self: u64,
        /// Accusations that were already stored.
        pub duplicate: u64,
        /// Accusations that were already rebutted: their epoch is older than that of the stored
        /// note.
        pub stale: u64,
        /// Accusations superseded by a stored accusation from a closer accuser on the same ring
        /// (R3).
        pub farther: u64,
        /// Accusations whose epoch is newer than that of the stored note. The newer note is
        /// requested.
        pub future: u64,
        /// Accusations from an unknown accuser. The accuser's records are requested.
        pub unknown_accuser: u64,
        /// Accusations on a ring that the accused has disabled (R4).
        pub ring_disabled: u64,
        /// Accusations against a member that is unknown or has left.
        pub not_accusable: u64,
        /// Accusations with a live member between the accuser and the accused (R2).
        pub blocked: u64,
        /// Accusations from a newer protocol version or another cluster.
        pub foreign: u64,
        /// Accusations that failed to parse.
        pub malformed: u64,
        /// Accusations with an invalid signature.
        pub bad_signature: u64,
    }
}

/// A histogram of ping round-trip times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoundTrips {
    /// Sample counts per bucket. `counts[i]` covers times above the previous bound, up to and
    /// including `BOUNDS[i]`; the last bucket covers times above all bounds.
    pub counts: [u64; Self::BOUNDS.len() + 1],
    /// Sum of all round-trip times.
    pub total: Duration,
}

impl RoundTrips {
    /// Upper bucket bounds, ranging from a fast LAN to the slowest link that the `wan` preset
    /// tolerates.
    pub const BOUNDS: [Duration; 12] = [
        Duration::from_micros(100),
        Duration::from_micros(250),
        Duration::from_micros(500),
        Duration::from_millis(1),
        Duration::from_micros(2_500),
        Duration::from_millis(5),
        Duration::from_millis(10),
        Duration::from_millis(25),
        Duration::from_millis(50),
        Duration::from_millis(100),
        Duration::from_millis(250),
        Duration::from_secs(1),
    ];

    pub(crate) fn add(&mut self, rtt: Duration) {
        let bucket = Self::BOUNDS.partition_point(|bound| *bound < rtt);
        self.counts[bucket] += 1;
        self.total = self.total.saturating_add(rtt);
    }
}

counts! {
    /// Byte counts by category, excluding transport overhead.
    pub struct Traffic {
        /// Pings and pongs.
        pub pings: u64,
        /// Probes and their answers, and wills.
        pub probes: u64,
        /// Hello frames, which are sent first on each link.
        pub hello: u64,
        /// Certificates, notes and accusations.
        pub records: u64,
        /// Announcements of new records (R7).
        pub announce: u64,
        /// Requests for records, and empty responses to them.
        pub want: u64,
        /// Syncs of the view (R8).
        pub sync: u64,
        /// Redirects to other members (R8, R9).
        pub redirect: u64,
        /// Wall-clock queries and responses (R20).
        pub clock: u64,
        /// Revocation lists (R18).
        pub revocations: u64,
        /// Values published by members (R26).
        pub values: u64,
        /// Application messages (R34).
        pub messages: u64,
        /// Alarms (R16).
        pub alarms: u64,
        /// Unknown frames from a newer protocol version.
        pub unknown: u64,
    }
}

impl Traffic {
    pub(crate) fn datagram(&mut self, bytes: &[u8]) {
        let is_probe = bytes.first() == Some(&codes::DATAGRAM_PACKET);
        let sum = if is_probe { &mut self.probes } else { &mut self.pings };
        *sum += bytes.len() as u64;
    }

    pub(crate) fn frame(&mut self, bytes: &[u8]) {
        let Some(tag) = bytes.first() else { return };
        let sum = match *tag {
            codes::FRAME_HELLO => &mut self.hello,
            codes::FRAME_RECORDS | codes::FRAME_PACKED => &mut self.records,
            codes::FRAME_ANNOUNCE => &mut self.announce,
            codes::FRAME_WANT | codes::FRAME_UP_TO_DATE => &mut self.want,
            codes::FRAME_SYNC_REQUEST | codes::FRAME_SYNC_RESPONSE => &mut self.sync,
            codes::FRAME_ALARM => &mut self.alarms,
            codes::FRAME_REDIRECT => &mut self.redirect,
            codes::FRAME_CLOCK | codes::FRAME_CLOCK_REQUEST => &mut self.clock,
            codes::FRAME_LIST_VERSIONS | codes::FRAME_REVOCATIONS => &mut self.revocations,
            codes::FRAME_VALUES_ANNOUNCE
            | codes::FRAME_VALUES_WANT
            | codes::FRAME_VALUES
            | codes::FRAME_VALUES_PUSH
            | codes::FRAME_VALUES_SYNC_REQUEST
            | codes::FRAME_VALUES_SYNC_RESPONSE => &mut self.values,
            codes::FRAME_MESSAGE..=codes::FRAME_MESSAGE_REFUSED | codes::FRAME_MESSAGE_CLOSE => {
                &mut self.messages
            }
            _ => &mut self.unknown,
        };
        *sum += bytes.len() as u64;
    }
}

counts! {
    /// Counts of application notifications, by [`Notification`] variant.
    #[expect(missing_docs, reason = "each field counts the notification of the same name")]
    pub struct NotificationCounts {
        pub joined: u64,
        pub up: u64,
        pub accused: u64,
        pub rebutted: u64,
        pub cleared: u64,
        pub down: u64,
        pub left: u64,
        pub expired: u64,
        pub revoked: u64,
        pub root_rotated: u64,
        pub updated: u64,
        pub accused_myself: u64,
        pub equivocation: u64,
        pub identity_in_use: u64,
        pub misbehaviour: u64,
        pub clock_wrong: u64,
        pub slow: u64,
        pub epoch_overrun: u64,
        pub seeds_unreachable: u64,
        pub values_changed: u64,
        pub values_equivocation: u64,
        pub note_flood: u64,
        pub restarted: u64,
        pub stalled: u64,
        pub overloaded: u64,
        pub congested: u64,
        pub flapping: u64,
        pub unreachable: u64,
        pub values_missing: u64,
    }
}

impl NotificationCounts {
    pub(crate) fn count(&mut self, notification: &Notification) {
        let count = match notification {
            Notification::Joined { .. } => &mut self.joined,
            Notification::Up { .. } => &mut self.up,
            Notification::Accused { .. } => &mut self.accused,
            Notification::Rebutted { .. } => &mut self.rebutted,
            Notification::Cleared { .. } => &mut self.cleared,
            Notification::Down { .. } | Notification::Died { .. } => &mut self.down,
            Notification::Left { .. } => &mut self.left,
            Notification::Expired { .. } => &mut self.expired,
            Notification::Revoked { .. } => &mut self.revoked,
            Notification::RootRotated { .. } | Notification::TimingChanged => {
                &mut self.root_rotated
            }
            Notification::Updated { .. } => &mut self.updated,
            Notification::AccusedMyself { .. } => &mut self.accused_myself,
            Notification::Equivocation { .. } => &mut self.equivocation,
            Notification::IdentityInUse { .. } => &mut self.identity_in_use,
            Notification::Misbehaviour { .. } => &mut self.misbehaviour,
            Notification::ClockWrong { .. } => &mut self.clock_wrong,
            Notification::Slow { .. } => &mut self.slow,
            Notification::EpochOverrun { .. } => &mut self.epoch_overrun,
            Notification::SeedsUnreachable => &mut self.seeds_unreachable,
            Notification::ValuesChanged { .. } => &mut self.values_changed,
            Notification::ValuesEquivocation { .. } => &mut self.values_equivocation,
            Notification::NoteFlood { .. } => &mut self.note_flood,
            Notification::Restarted { .. } => &mut self.restarted,
            Notification::Stalled { .. } => &mut self.stalled,
            Notification::Overloaded { .. } => &mut self.overloaded,
            Notification::Congested { .. } => &mut self.congested,
            Notification::Flapping { .. } => &mut self.flapping,
            Notification::Unreachable { .. } => &mut self.unreachable,
            Notification::ValuesMissing { .. } => &mut self.values_missing,
            Notification::Message { .. }
            | Notification::Sent { .. }
            | Notification::Link { .. }
            | Notification::LaneStalled { .. }
            | Notification::Unreported(_) => return,
        };
        *count += 1;
    }
}

counts! {
    /// Counts of links closed by this member, by [`DisconnectReason`].
    #[expect(missing_docs, reason = "each field counts the reason of the same name")]
    pub struct DisconnectCounts {
        pub idle: u64,
        pub misbehaviour: u64,
        pub expired: u64,
        pub crowded: u64,
        pub leaving: u64,
        pub unresponsive: u64,
        pub outdated: u64,
    }
}

impl DisconnectCounts {
    pub(crate) fn count(&mut self, reason: DisconnectReason) {
        let count = match reason {
            DisconnectReason::Drained => &mut self.idle,
            DisconnectReason::Misbehaviour => &mut self.misbehaviour,
            DisconnectReason::Expired => &mut self.expired,
            DisconnectReason::Crowded => &mut self.crowded,
            DisconnectReason::Leaving => &mut self.leaving,
            DisconnectReason::Unresponsive => &mut self.unresponsive,
            DisconnectReason::Outdated => &mut self.outdated,
        };
        *count += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trip_bucket_bounds_are_inclusive() {
        let mut trips = RoundTrips::default();
        for (us, bucket) in [(0, 0), (100, 0), (101, 1), (250, 1), (1_000_000, 11), (1_000_001, 12)]
        {
            let before = trips.counts[bucket];
            trips.add(Duration::from_micros(us));
            assert_eq!(trips.counts[bucket], before + 1, "{us} us");
        }
        assert_eq!(trips.total, Duration::from_micros(2_000_452));
        assert!(RoundTrips::BOUNDS.is_sorted());
    }

    #[test]
    fn traffic_is_counted_by_frame_category() {
        let mut traffic = Traffic::default();
        for (tag, bytes) in [
            (codes::FRAME_PACKED, 3),
            (codes::FRAME_RECORDS, 4),
            (codes::FRAME_SYNC_REQUEST, 5),
            (codes::FRAME_SYNC_RESPONSE, 6),
            (250, 7),
        ] {
            traffic.frame(&alloc::vec![tag; bytes]);
        }
        traffic.frame(&[]);
        assert_eq!((traffic.records, traffic.sync, traffic.unknown), (7, 11, 7));
        assert_eq!(traffic.each().map(|(_, bytes)| bytes).sum::<u64>(), 25);
    }
}
