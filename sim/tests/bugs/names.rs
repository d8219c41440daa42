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
        NonPredecessor: "R2: an accusation is accepted despite live members between accuser and accused",
        IgnoredMask: "R2: an accusation on a disabled ring is accepted",
        SkipAccused: "R2: suspected members between accuser and accused are skipped",
        AccuserMatters: "R3: accusations by suspected or skippable members are ignored",
        Circle: "R3: accusations against skippable members may support each other in a cycle",
        LastAccuser: "R3: the latest accuser on a ring is kept instead of the closest",
        NoDisabling: "R4: rings are never disabled",
        UnanswerableDisables: "R4: accusations that need no rebuttal disable rings",
        ExtraRing: "R4: one ring more than the tolerance may be disabled",
        SlowAnswer: "R4: consecutive rebuttals are at least four gossip times apart",
        RenewalsShared: "R4: all peers that see a member as skippable share one renewal limit",
        DownUntold: "R4: a member that is skippable is not notified",
        TimerSurvives: "R5: a rebuttal does not cancel the accusations and their timer",
        AgesStand: "R5: accusations that skip a member keep their age when it signs a new note",
        AgesAtOnce: "R5: accusations age while rate limits may still delay the notes on which they depend",
        FireFirst: "R5: a timer fires before received records about its member are processed",
        OwnGossipTime: "R5: a member derives the gossip time from its own round trips",
        LateFires: "R25: timers ignore that the local event loop is late",
        AgesBeforeJoin: "R5: accusations age before the member has joined",
        NoBackoff: "R1: signs of overload do not delay accusations",
        NoLinkNoMiss: "R1: a member without a link never misses a ping",
        NoDuty: "R6: missing accusations against skippable members are not signed",
        AccusationsFirst: "R7: accusations are sent before the records on which they depend",
        PushAll: "R7: accusations on additional rings are also pushed",
        StallHides: "R7: records withheld by one announcer are not requested from another",
        PastLease: "R20: notes remain valid after their lease has expired",
        DatesDecide: "R20: future-dated notes are rejected",
        ClockExpires: "R20: a wall clock jump expires leases",
        FailedBody: "R22: a record first seen with an invalid signature is later rejected despite a valid one",
        RefusalBlamed: "R22: accusations rejected by the view count as misbehaviour",
        GarbageSpends: "R24: invalid notes consume their owner's rate limit and queue slot",
        TwinsUnordered: "R24: among queued notes with the same epoch, the one from the highest link gets the token",
        Redials: "R24: dials have no backoff",
        WaitsStay: "R24: the dial backoff is never reset",
        FirstOfEpoch: "R24: the first note of an epoch is kept instead of the one with the lower hash",
        NewsCharged: "R8: syncs that yield new records count as unproductive",
        SupplyAll: "R8: every member serves its full view to any peer",
        EmptyLeaf: "R8: the digest does not cover accusations",
        ForgedList: "R18: a revocation list is accepted without the CA's signature",
        AnySuccessor: "R18: a new root is accepted without the old root's signature",
        OlderList: "R18: an older revocation list replaces a newer one",
        OmissionReadmits: "R18: a later revocation list readmits the members that it omits",
        ProofDiscarded: "R18: the link to a revoked member is closed before the proof is sent",
        RevokedHeard: "R18: records and links of revoked members are accepted",
        AnyKey: "R18: a certificate with a different key replaces the current one",
        EpochRepeats: "R19: epochs repeat after a restart",
        NoJump: "R19: a member does not jump above the epoch of a foreign note with its id",
        OneContact: "R9: one contact is enough to join",
        UpUnchecked: "R13: a member is reported up without a liveness check, however long ago it started",
        OneTrain: "R11: all probes of a liveness check fall into one tolerated pause",
        AnyNonce: "R10: a replayed answer passes a liveness check",
        OneAnswerReturns: "R14: one answer gets a lossy member reported up again",
        NoAudits: "R15: nobody is audited",
        NotesExcuse: "R15: every newer note restarts an audit",
        NoAlarms: "R16: a failed liveness check raises no alarm",
        AlarmsDropped: "R16: an alarm that comes during the cooldown is dropped",
        NoAlarmCooldown: "R16: every alarm causes an audit",
        NoIndirectProbes: "R17: an audit fails without trying relays",
        NoBackupRelay: "R17: a check keeps no relay in use but the remembered one",
        NoRelaying: "R17: probes for other members are ignored",
        PeerCertificateUnsaved: "R18: a member does not save its own certificate if a peer has sent it",
        DeadLinkKept: "R35: a link that has failed its keep-alive stays open",
        OldGenerationLinkKept: "R35: the link to an earlier generation stays open",
        NoHeal: "heal: members that are skippable are never dialled",
        MixedValues: "R26: changed values are accepted without verifying the signed hash",
        OldGenerationKept: "R32: values from an earlier generation are not replaced",
        PausedOmitted: "R31: a newcomer is complete before it has checked every member",
        UnsignedOmitted: "R31: an answer omits values that are not signed yet",
        UnknownPeersRefused: "unknown peers: a member ignores accusations against itself sent by an unknown peer",
    }
}

names! {
    /// A code location that a simulation sweep must reach.
    Mark {
        R2Valid: "R2: an accusation becomes valid",
        R2OverOut: "R2: a valid accusation skips members that are not live",
        R2Blocked: "R2: an accusation is rejected because a live member is in between",
        R2Disabled: "R2: an accusation on a disabled ring is rejected",
        R2Stale: "R2: an accusation for an older epoch is dropped",
        R2Future: "R2: an accusation for a newer epoch triggers a request for the note",
        R2UnknownAccuser: "R2: the records of an unknown accuser are requested",
        R3Closer: "R3: a closer accuser replaces the current one",
        R3Farther: "R3: a more distant accuser is dropped",
        R3Parked: "R3: an accusation is parked",
        R3Refound: "R3: the fixpoint is recomputed",
        R3Unsupported: "R3: a member loses its support and is no longer skippable",
        R4Answer: "R4: a rebuttal is signed",
        R4Disable: "R4: a ring is disabled",
        R4Full: "R4: as many rings are disabled as the tolerance allows, so one is re-enabled",
        R4RingBack: "R4: a disabled ring is re-enabled",
        R4ShownOut: "R4: a peer reports that it sees this member as skippable",
        R4ShownOften: "R4: a peer reports this member as skippable too often",
        R5Down: "R5: a timer fires and a member becomes skippable",
        R5Saved: "R5: a received record cancels a timer that was about to fire",
        R25Late: "R25: the local event loop was late",
        R1Miss: "R1: a ping is missed",
        R1Accuse: "R1: an unresponsive member is accused",
        R1AckedOnly: "R1: a ping is acknowledged before any pong arrives",
        R1Unlinked: "R1: a member without a link is probed instead of pinged",
        R1MissedTurn: "R1: members monitored by an accused member are pinged",
        R1Delayed: "R1: an accusation is delayed because the cluster seems overloaded",
        R1Past: "R1: the successor of an accused member is pinged",
        R6Duty: "R6: a missing accusation against a skippable member is signed",
        R7Later: "R7: accusations on additional rings are announced after one gossip time",
        R7Another: "R7: a record is requested from another announcer",
        R20Renew: "R20: a vote confirms a clock that has jumped",
        R20OutOfLease: "R20: a note is rejected because its lease has expired",
        R20ToldClock: "R20: a vote finds that the local clock is wrong",
        R22Remembered: "R22: a known bad signature is rejected without verifying it again",
        R22Blamed: "R22: a record counts as misbehaviour",
        R24Waits: "R24: a note is queued because its owner exceeded its rate limit",
        R24OutOfTurn: "R24: a queued note is processed out of turn",
        R24Equivocation: "R24: two notes have the same epoch",
        R8Sync: "R8: a sync begins",
        R8Charged: "R8: the next sync is delayed after unproductive syncs",
        R8Redirect: "R8: an unknown peer is redirected to its ring neighbours",
        R18Renewed: "R18: a newer certificate replaces the current one",
        R19Jump: "R19: a member jumps above the epoch of a foreign note",
        R19ShowOwn: "R19: a member that sends its own outdated note receives the newest one",
        R9Confirmed: "R9: joined with enough contacts",
        R9Unconfirmed: "R9: joined with all responsive contacts",
        R9Alone: "R9: joined without a contact",
        R9Silent: "R9: accused members that do not answer a newcomer become skippable together",
        R11Passed: "R11: a liveness check passes",
        R11Postponed: "R11: a liveness check waits for its budget",
        R12Down: "R12: a liveness check fails and a member is reported down",
        R15Down: "R15: an audit fails and a member is reported down",
        R16Alarm: "R16: an alarm is sent",
        R17Indirect: "R17: an audit tries every relay",
        R17Relayed: "R17: an answer arrives through a relay",
        R9More: "R9: linked peers become substitutes for the contacts",
        R9Seed: "R9: a seed is retried",
        Heal: "heal: a member that is skippable is dialled",
        HealLinked: "heal: a member that is skippable responds over an existing link",
        Left: "leave: a note announces that its owner is leaving",
        CaClockStep: "R20: the CA's clock jumps",
        CaReopened: "CA: the database is opened again after a fault",
        CaRecovered: "R18: a restored CA recognises a certificate that its backup lacks",
        CaRolesReturned: "R18: a member returns a role change to a restored CA",
        CaRolesRepeated: "R18: a restored CA repeats a role change above a returned one",
        CaTimingRepeated: "R18: a restored CA repeats a timing change above a returned root",
        RenewalRetried: "R18: a failed renewal is retried",
        RenewalForRoles: "R18: a role change makes a member renew",
        RenewalOrphaned: "R18: a member's certificate is from a root that is no longer trusted",
        RenewalReplaced: "R18: an expired member is assigned a new id",
    }
}

/// Activates `bug` process-wide and deactivates any other bug.
pub(crate) fn plant(bug: Option<Bug>) {
    ifrit_core::planted::plant(bug.map(|bug| format!("{bug:?}")));
}

/// Returns `true` if `mark` was reached since the last call.
pub(crate) fn take_mark(mark: Mark) -> bool {
    ifrit_core::marks::take_mark(&format!("{mark:?}"))
}
