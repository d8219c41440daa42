//! The bugs and marks that are planted in the core, by name.

/// Defines an enum with a description for each variant.
macro_rules! names {
    ($(#[$doc:meta])* $kind:ident { $($name:ident: $about:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum $kind { $(#[doc = $about] $name),* }

        impl $kind {
            /// All variants.
            pub(crate) const ALL: &[Self] = &[$(Self::$name),*];

            /// Returns the description, prefixed with the rule it relates to.
            pub(crate) fn about(self) -> &'static str {
                match self { $(Self::$name => $about),* }
            }
        }
    };
}

names! {
    /// A planted bug.
    Bug {
        NonPredecessor: "R1: an accusation is accepted despite live members between accuser and accused",
        IgnoredMask: "R1: an accusation on a disabled ring is accepted",
        SkipAccused: "R1: suspected members between accuser and accused are skipped",
        AccuserMatters: "R2: accusations by suspected or skippable members are ignored",
        Circle: "R2: accusations against skippable members may support each other in a cycle",
        LastAccuser: "R2: the latest accuser on a ring is kept instead of the closest",
        NoDisabling: "R3: rings are never disabled",
        UnanswerableDisables: "R3: accusations that need no rebuttal disable rings",
        ExtraRing: "R3: t+1 rings may be disabled",
        SlowAnswer: "R3: consecutive rebuttals are at least 4Δ apart",
        RenewalsShared: "R3: all peers that see a member as skippable share one renewal limit",
        DownUntold: "R3: a member that is skippable is not notified",
        TimerSurvives: "R4: a rebuttal does not cancel the accusations and their timer",
        AgesStand: "R4: accusations that skip a member keep their age when it signs a new note",
        AgesAtOnce: "R4: accusations age while rate limits may still delay the notes on which they depend",
        FireFirst: "R4: a timer fires before received records about its member are processed",
        OwnDelta: "R4: a member derives Δ from its own round trips",
        LateFires: "R34: timers ignore that the local event loop is late",
        AgesBeforeJoin: "R4: accusations age before the member has joined",
        NoBackoff: "R5: signs of overload do not delay accusations",
        NoLinkNoMiss: "R5: a member without a link never misses a ping",
        NoDuty: "R6: missing accusations against skippable members are not signed",
        AccusationsFirst: "R7: accusations are sent before the records on which they depend",
        PushAll: "R7: accusations on additional rings are also pushed",
        StallHides: "R7: records withheld by one announcer are not requested from another",
        PastLease: "R9: notes remain valid after their lease has expired",
        DatesDecide: "R9: future-dated notes are rejected",
        ClockExpires: "R9: a wall clock jump expires leases",
        FailedBody: "R10: a record first seen with an invalid signature is later rejected despite a valid one",
        RefusalBlamed: "R10: accusations rejected by the view count as misbehaviour",
        GarbageSpends: "R12: invalid notes consume their owner's rate limit and queue slot",
        TwinsUnordered: "R12: among queued notes with the same epoch, the one from the highest link gets the token",
        Redials: "R12: dials have no backoff",
        WaitsStay: "R12: the dial backoff is never reset",
        FirstOfEpoch: "R12: the first note of an epoch is kept instead of the one with the lower hash",
        NewsCharged: "R13: walks that yield new records count as unproductive",
        SupplyAll: "R13: every member serves its full view to any peer",
        EmptyLeaf: "R13: the digest does not cover accusations",
        ForgedList: "R14: a revocation list is accepted without the CA's signature",
        AnySuccessor: "R14: a new root is accepted without the old root's signature",
        OlderList: "R14: an older revocation list replaces a newer one",
        OmissionReadmits: "R14: a later revocation list readmits the members that it omits",
        ProofDiscarded: "R14: the link to a revoked member is closed before the proof is sent",
        RevokedHeard: "R14: records and links of revoked members are accepted",
        AnyKey: "R14: a certificate with a different key replaces the current one",
        EpochRepeats: "R15: epochs repeat after a restart",
        NoJump: "R15: a member does not jump above the epoch of a foreign note with its id",
        OneContact: "R16: one contact is enough to join",
        UpUntested: "R30: a member is listed without a test, however old its run",
        OneVolley: "R28: all probes of a test fall into one tolerated pause",
        AnyNonce: "R27: a replayed answer passes a test",
        OneAnswerReturns: "R31: one answer gets a lossy member listed again",
        NoAudits: "R35: nobody is audited",
        NotesExcuse: "R35: every newer note restarts a check",
        NoAlarms: "R36: a failed test raises no alarm",
        AlarmsDropped: "R36: an alarm that comes during the rest is dropped",
        NoAlarmRest: "R36: every alarm causes a check",
        NoSearch: "R37: a check fails without trying relays",
        NoRelaying: "R37: probes for other members are ignored",
        StallerKept: "R16: a contact that sends nothing useful is kept",
        DeadLinkKept: "R38: a link that has failed its check stays open",
        OldRunLinkKept: "R38: the link to an earlier run stays open",
        NoHeal: "heal: members that are skippable are never dialled",
        MixedValues: "R18: changed values are accepted without verifying the signed hash",
        OldRunKept: "R23: values from an earlier run are not replaced",
        PausedOmitted: "R33: a newcomer is complete before it has tested every member",
        UnsignedOmitted: "R33: an answer omits values that are not signed yet",
        StrangersRefused: "unknown peers: a member ignores accusations against itself sent by an unknown peer",
    }
}

names! {
    /// A code location that a simulation sweep must reach.
    Mark {
        R1Valid: "R1: an accusation becomes valid",
        R1OverOut: "R1: a valid accusation skips members that are not live",
        R1Blocked: "R1: an accusation is rejected because a live member is in between",
        R1Disabled: "R1: an accusation on a disabled ring is rejected",
        R1Stale: "R1: an accusation for an older epoch is dropped",
        R1Future: "R1: an accusation for a newer epoch triggers a request for the note",
        R1UnknownAccuser: "R1: the records of an unknown accuser are requested",
        R2Closer: "R2: a closer accuser replaces the current one",
        R2Farther: "R2: a more distant accuser is dropped",
        R2Parked: "R2: an accusation is parked",
        R2Refound: "R2: the fixpoint is recomputed",
        R2Unsupported: "R2: a member loses its support and is no longer skippable",
        R3Answer: "R3: a rebuttal is signed",
        R3Disable: "R3: a ring is disabled",
        R3Full: "R3: t rings are disabled, so one is re-enabled",
        R3RingBack: "R3: a disabled ring is re-enabled",
        R3ShownOut: "R3: a peer reports that it sees this member as skippable",
        R3ShownOften: "R3: a peer reports this member as skippable too often",
        R4Down: "R4: a timer fires and a member becomes skippable",
        R4Saved: "R4: a received record cancels a timer that was about to fire",
        R34Late: "R34: the local event loop was late",
        R5Miss: "R5: a ping is missed",
        R5Accuse: "R5: an unresponsive member is accused",
        R5AckedOnly: "R5: a ping is acknowledged before any pong arrives",
        R5Unlinked: "R5: a member without a link is probed instead of pinged",
        R5MissedTurn: "R5: members monitored by an accused member are pinged",
        R5Delayed: "R5: an accusation is delayed because the cluster seems overloaded",
        R5Past: "R5: the successor of an accused member is pinged",
        R6Duty: "R6: a missing accusation against a skippable member is signed",
        R7Later: "R7: accusations on additional rings are announced after Δ",
        R7Another: "R7: a record is requested from another announcer",
        R9Renew: "R9: a vote confirms a clock that has jumped",
        R9OutOfLease: "R9: a note is rejected because its lease has expired",
        R9ToldClock: "R9: a vote finds that the local clock is wrong",
        R10Remembered: "R10: a known bad signature is rejected without verifying it again",
        R10Blamed: "R10: a record counts as misbehaviour",
        R12Waits: "R12: a note is queued because its owner exceeded its rate limit",
        R12OutOfTurn: "R12: a queued note is processed out of turn",
        R12Equivocation: "R12: two notes have the same epoch",
        R13Walk: "R13: a walk begins",
        R13Charged: "R13: the next walk is delayed after unproductive walks",
        R13Redirect: "R13: an unknown peer is redirected to its ring neighbours",
        R14Renewed: "R14: a newer certificate replaces the current one",
        R15Jump: "R15: a member jumps above the epoch of a foreign note",
        R15ShowOwn: "R15: a member that sends its own outdated note receives the newest one",
        R16Confirmed: "R16: joined with enough contacts",
        R16Unconfirmed: "R16: joined with all responsive contacts",
        R16Alone: "R16: joined without a contact",
        R16Silent: "R16: accused members that do not answer a newcomer become skippable together",
        R28Passed: "R28: a test passes",
        R28Postponed: "R28: a test waits for its budget",
        R29Down: "R29: a test fails and a member is reported down",
        R35Down: "R35: a check fails and a member is reported down",
        R36Alarm: "R36: an alarm is sent",
        R37Search: "R37: a check tries every relay",
        R37Relayed: "R37: an answer arrives through a relay",
        R16More: "R16: additional members from an earlier view become contacts",
        R16Seed: "R16: a seed is retried",
        Heal: "heal: a member that is skippable is dialled",
        HealLinked: "heal: a member that is skippable responds over an existing link",
        Left: "leave: a note announces that its owner is leaving",
        CaClockStep: "R9: the CA's clock jumps",
        CaReopened: "CA: the database is opened again after a fault",
        CaRecovered: "R14: a restored CA recognises a certificate that its backup lacks",
        CaRolesReturned: "R14: a member returns a role change to a restored CA",
        CaRolesRepeated: "R14: a restored CA repeats a role change above a returned one",
        CaTimingRepeated: "R14: a restored CA repeats a timing change above a returned root",
        RenewalRetried: "R14: a failed renewal is retried",
        RenewalForRoles: "R14: a role change makes a member renew",
        RenewalOrphaned: "R14: a member's certificate is from a root that is no longer trusted",
        RenewalReplaced: "R14: an expired member is assigned a new id",
    }
}

/// Activates `bug` process-wide and deactivates any other bug.
pub(crate) fn plant(bug: Option<Bug>) {
    ifrit_core::planted::plant(bug.map(|bug| format!("{bug:?}")));
}

/// Returns `true` if `mark` was reached since the last call.
pub(crate) fn take_mark(mark: Mark) -> bool {
    ifrit_core::planted::take_mark(&format!("{mark:?}"))
}
