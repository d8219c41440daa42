//! Deliberate bugs, and counters of the code that ran. They prove that the tests detect errors.
//!
//! Only builds with `--cfg ifrit_bug` contain them. Such a build has all bugs, and `plant` selects the one that is
//! active in this process. `sim/tests/bugs` lists which test detects which bug.

/// `planted!(Bug => wrong)` runs `wrong` if this bug is active. `planted!(Bug => wrong, else right)` evaluates to one
/// of the two.
#[cfg(not(ifrit_bug))]
macro_rules! planted {
    ($bug:ident => $wrong:expr) => {};
    ($bug:ident => $wrong:expr, else $right:expr) => {
        $right
    };
}

/// Counts how often this place is reached. Does nothing in normal builds.
#[cfg(not(ifrit_bug))]
macro_rules! mark {
    ($mark:ident) => {
        ()
    };
}

#[cfg(ifrit_bug)]
macro_rules! planted {
    ($bug:ident => $wrong:expr) => {
        if $crate::planted::is_on($crate::planted::Bug::$bug) {
            $wrong;
        }
    };
    ($bug:ident => $wrong:expr, else $right:expr) => {
        if $crate::planted::is_on($crate::planted::Bug::$bug) { $wrong } else { $right }
    };
}

#[cfg(ifrit_bug)]
macro_rules! mark {
    ($mark:ident) => {
        $crate::planted::reached($crate::planted::Mark::$mark)
    };
}

#[cfg(ifrit_bug)]
pub use on::*;

#[cfg(ifrit_bug)]
mod on {
    use core::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

    /// An enum whose variants have a description.
    macro_rules! names {
        ($(#[$doc:meta])* $kind:ident { $($name:ident: $about:literal,)* }) => {
            $(#[$doc])*
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
            pub enum $kind { $(#[doc = $about] $name),* }

            impl $kind {
                /// All variants.
                pub const ALL: &[Self] = &[$(Self::$name),*];

                /// The description, which starts with the rule.
                pub fn about(self) -> &'static str {
                    match self { $(Self::$name => $about),* }
                }
            }
        };
    }

    names! {
        /// A planted bug.
        Bug {
            NonPredecessor: "R1: an accusation counts although live members are between accuser and accused",
            IgnoredMask: "R1: an accusation on a disabled ring counts",
            SkipAccused: "R1: suspected members between accuser and accused are skipped as if they were down",
            AccuserMatters: "R2: accusations by members that are suspected or down do not count",
            Circle: "R2: accusations of members that are down may support each other in a circle",
            LastAccuser: "R2: of two accusers on one ring the latest is kept, not the closest",
            NarrowAnswer: "R3: a member rebuts only accusations that are valid in its own view",
            NoDisabling: "R3: rings are never disabled",
            UnanswerableDisables: "R3: accusations that need no rebuttal disable rings",
            ExtraRing: "R3: t+1 rings may be disabled",
            SmallClusterDisables: "R3: t rings may be disabled however small the cluster is",
            SlowAnswer: "R3: two rebuttals are at least 4Δ apart",
            RenewalsShared: "R3: all peers that see a member as down share one limit for its new notes",
            DownUntold: "R3: a member that is down is not notified",
            TimerSurvives: "R4: a rebuttal does not end the accusations and their timer",
            AgesStand: "R4: accusations over a member keep their age when that member signs a new note",
            AgesAtOnce: "R4: accusations age while rate limits may still delay the notes on which they depend",
            FireFirst: "R4: a timer fires before received records about its member are processed",
            OwnDelta: "R4: a member derives delta from its own round trips",
            FloodSetsBack: "R4: a flooding link can reduce ages without limit",
            LateFires: "R4: accusations age while the member's own loop is stalled",
            AgesBeforeJoin: "R4: accusations age before the member has joined",
            OwnLoss: "R5: the loss on the link to the accused decides how many misses are needed",
            NoBackoff: "R5: signs of overload do not delay accusations",
            NoLinkNoMiss: "R5: a dial that does not complete is not a miss",
            NoDuty: "R6: missing accusations of members that are down are not signed",
            NoHold: "R6: a member that is down returns at once when its accusations lose their support",
            AccusationsFirst: "R7: accusations are sent before the records on which they depend",
            ParkedKept: "R7: parked accusations are not pushed",
            PushAll: "R7: accusations on further rings are pushed too",
            StallHides: "R7: records that one announcer withholds are not requested from another",
            DegradedEasily: "R8: every member that is accused becomes degraded",
            NeverDegraded: "R8: no member ever becomes degraded",
            Restless: "R8: a member that has recovered asks to be woken at once, forever",
            PastLease: "R9: notes count after their lease has ended",
            DatesDecide: "R9: notes dated ahead of the clock are refused",
            ClockExpires: "R9: a jump of the wall clock ends leases",
            FailedBody: "R10: after a bad signature the same body is refused with a good one too",
            RefusalBlamed: "R10: accusations that the view refuses count as misbehaviour",
            GarbageSpends: "R12: invalid notes use up the rate limit of their owner and its place in the queue",
            TwinsUnordered: "R12: of queued notes with one epoch, the one from the highest link gets the token",
            Redials: "R12: dials have no backoff",
            WaitsStay: "R12: a successful handshake does not reset the backoff of dials",
            FirstOfEpoch: "R12: of two notes with one epoch the first is kept, not the one with the lower hash",
            NewsCharged: "R13: walks that bring new records count as useless",
            SupplyAll: "R13: every peer gets the whole view from every member",
            EmptyLeaf: "R13: the digest does not cover accusations",
            ForgedList: "R14: a revocation list needs no signature of the CA",
            AnySuccessor: "R14: a new root needs no signature of the old one",
            OlderList: "R14: an older revocation list replaces a newer one",
            RevokedHeard: "R14: records and links of revoked members are accepted",
            AnyKey: "R14: a certificate with another key replaces the current one",
            EpochRepeats: "R15: epochs repeat after a restart",
            NoJump: "R15: a member does not jump above the epoch of a foreign note with its id",
            OneContact: "R16: one contact is enough to join",
            DownReportsIgnored: "R16: a newcomer takes every member without a valid accusation for live",
            StallerKept: "R16: a contact that sends nothing useful is kept",
            NoHeal: "heal: members that are down are never dialled",
            MixedValues: "R18: changed values are accepted without a check of the signed hash",
            OldRunKept: "R23: values of an earlier run are not replaced",
            StrangersRefused: "strangers: a member ignores accusations against itself if a stranger sends them",
        }
    }

    names! {
        /// A place in the code that a sweep of simulations must reach.
        Mark {
            R1Valid: "R1: an accusation becomes valid",
            R1OverOut: "R1: an accusation is valid over members that are not live",
            R1Blocked: "R1: an accusation is refused because a live member is between",
            R1Disabled: "R1: an accusation on a disabled ring is refused",
            R1Stale: "R1: an accusation of an older epoch is dropped",
            R1Future: "R1: an accusation of a newer epoch causes a request for the note",
            R1UnknownAccuser: "R1: the records of an unknown accuser are requested",
            R2Closer: "R2: a closer accuser replaces the current one",
            R2Farther: "R2: a farther accuser is dropped",
            R2Parked: "R2: an accusation is parked",
            R2Unparked: "R2: a parked accusation becomes valid",
            R2Refound: "R2: the fixpoint is computed again",
            R3Answer: "R3: a rebuttal is signed",
            R3Wide: "R3: a member rebuts an accusation that is not valid in its own view",
            R3Disable: "R3: a ring is disabled",
            R3DisableTwice: "R3: a ring is disabled after a second accusation, although neither is valid",
            R3Late: "R3: a valid accusation arrives after the rebuttal",
            R3Full: "R3: t rings are disabled, so one of them is enabled again",
            R3RingBack: "R3: a disabled ring is enabled again",
            R3ShownOut: "R3: a peer reports that it sees this member as down",
            R3ShownOften: "R3: a peer reports that too often",
            R4Down: "R4: a timer fires and a member goes down",
            R4Saved: "R4: a received record stops a timer that was about to fire",
            R4Late: "R4: the member's own loop was stalled",
            R4Freeze: "R4: ages are paused while a partition heals",
            R5Miss: "R5: a ping is missed",
            R5Accuse: "R5: a silent member is accused",
            R5AckedOnly: "R5: a ping is acknowledged, and no pong came before",
            R5Median: "R5: the median loss of the other members is used",
            R5DialMiss: "R5: a member without a link is dialled instead of pinged",
            R5MissedTurn: "R5: members that an accused one watches are pinged",
            R5Delayed: "R5: an accusation is delayed because the cluster seems overloaded",
            R5Past: "R5: a member behind an accused one is pinged",
            R6Duty: "R6: a missing accusation of a member that is down is signed",
            R6Hold: "R6: a member that is down is quarantined",
            R6HoldEnds: "R6: a quarantine ends and the member returns",
            R7PushParked: "R7: a parked accusation is pushed",
            R7Later: "R7: accusations on further rings are announced after delta",
            R7Another: "R7: another announcer is asked",
            R7AskedAfter: "R7: a request for a newer note makes a member ask for the accusation behind it",
            R8Isolated: "R8: a member reaches almost none of those that it watches",
            R9Renew: "R9: a vote confirms a clock that has jumped",
            R9OutOfLease: "R9: a note is refused because its lease has ended",
            R9ToldClock: "R9: a vote finds this member's clock wrong",
            R10Remembered: "R10: a bad signature is recognised without another check",
            R10Blamed: "R10: a record is misbehaviour",
            R12Waits: "R12: a note waits because its owner is over its rate limit",
            R12OutOfTurn: "R12: a waiting note is processed out of turn",
            R12Equivocation: "R12: two notes have one epoch",
            R12Withheld: "R12: a dial is postponed",
            R13Walk: "R13: a walk begins",
            R13Charged: "R13: the next walk has to wait after useless ones",
            R13AskAccused: "R13: newer notes of suspected members are requested",
            R13Redirect: "R13: a stranger is referred to its ring neighbours",
            R14Renewed: "R14: a later certificate replaces the current one",
            R15Jump: "R15: a member jumps above the epoch of a foreign note",
            R15ShowOwn: "R15: a member that sends an old note of its own gets its newest one",
            R16Confirmed: "R16: joined with enough contacts",
            R16Unconfirmed: "R16: joined with all contacts that answer",
            R16Alone: "R16: joined without a contact",
            R16DownReported: "R16: members are down because all contacts say so",
            R16More: "R16: further members of an earlier view become contacts",
            R16Seed: "R16: a seed is tried again",
            Heal: "heal: a member that is down is dialled",
            HealLinked: "heal: a member that is down answers over an existing link",
            Left: "leave: a note says that its member leaves",
        }
    }

    /// The active bug, counted from 1; 0 for none.
    static PLANTED: AtomicUsize = AtomicUsize::new(0);

    /// Activates only this bug, in the whole process.
    pub fn plant(bug: Option<Bug>) {
        PLANTED.store(bug.map_or(0, |bug| bug as usize + 1), Relaxed);
    }

    pub(crate) fn is_on(bug: Bug) -> bool {
        PLANTED.load(Relaxed) == bug as usize + 1
    }

    static REACHED: [AtomicU64; Mark::ALL.len()] = [const { AtomicU64::new(0) }; Mark::ALL.len()];

    pub(crate) fn reached(mark: Mark) {
        REACHED[mark as usize].fetch_add(1, Relaxed);
    }

    /// How often a mark was reached since the last call.
    pub fn take_count(mark: Mark) -> u64 {
        REACHED[mark as usize].swap(0, Relaxed)
    }
}
