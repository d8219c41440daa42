//! Byzantine members cannot force correct members to send unbounded traffic (R4, R24, R8, R16). See
//! "Traffic that attackers can provoke" in docs/internals/protocol/guarantees.md for a breakdown of
//! the bound.
//!
//! Only the bytes that members choose to send are counted, excluding transport headers and
//! acknowledgements. The check applies to undisturbed runs in which no correct member has more
//! Byzantine direct predecessors than the tolerance.

use super::{
    Findings, Invariant, Premise, note_rate::can_disable_byzantine_rings, premises::FAULT_FREE,
};
use crate::{wire::PROBE_LEN, world::snapshot::WorldSnapshot};
use ifrit_core::{
    Mono,
    internals::{
        NOTE_BUCKET, RESERVE_RATE, RING_DISABLE_MIN, SERVED_BURST, SERVED_BURST_NON_NEIGHBOUR,
        SERVED_MIN, SERVED_RATE, SERVED_RATE_NON_NEIGHBOUR,
    },
    params::FAN_OUT,
};

/// Bytes per second that do not depend on the number of Byzantine members: syncs, queries for newer
/// notes from accused members, values, and idle traffic.
const BASELINE_RATE: f64 = 5_000.0;
/// Bytes needed to push a note with maximum-size tags to four members (R7).
const RECORD_BYTES: f64 = 750.0 * FAN_OUT as f64;

#[derive(Debug, Default)]
pub(super) struct Provoked {
    /// Start time of the measurement and the [`totals`] at that time.
    start: Option<(Mono, Totals)>,
}

/// Counters, summed over the members.
#[derive(Clone, Copy, Debug, Default)]
struct Totals {
    /// Bytes that correct members have sent.
    bytes_sent: u64,
    /// Records that correct members have accepted.
    records_accepted: u64,
    /// Bytes that the scenario's attackers have injected as probes.
    probes_injected: u64,
}

impl Invariant for Provoked {
    fn final_premises(&self) -> &'static [Premise] {
        FAULT_FREE
    }

    fn lacked(&self, snapshot: &WorldSnapshot<'_>) -> Option<&'static str> {
        let has_attackers = snapshot.truth.facts.iter().any(|fact| !fact.correct);
        (!has_attackers || !can_disable_byzantine_rings(snapshot))
            .then_some("attackers within the rings' tolerance")
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, _: &mut Findings) {
        if self.start.is_none() {
            self.start = Some((snapshot.now(), totals(snapshot)));
        }
    }

    fn on_end(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        let Some((start, before)) = self.start else { return };
        if self.lacked(snapshot).is_some() {
            return;
        }

        let params = snapshot.params;
        let members = snapshot.truth.facts.len() as f64;
        let attackers = snapshot.truth.facts.iter().filter(|fact| !fact.correct).count();
        let correct = snapshot.truth.facts.len() - attackers;

        let span = snapshot.now().since(start).as_secs_f64();
        let per_member = |total: u64| total as f64 / correct.max(1) as f64;
        let budget = |burst: u64, rate: u64| burst as f64 + span * rate as f64;
        let after = totals(snapshot);

        // Each attacker can use up its quotas at its suppliers, its ring neighbours and all other
        // members (R8).
        let supply = SERVED_MIN.max(1536 * members as u64);
        let reserve = SERVED_MIN.max(1024 * members as u64);
        // Newcomers may fetch the view from any member.
        let has_newcomers =
            snapshot.truth.facts.iter().any(|fact| fact.joined != Some(Mono::ORIGIN));
        let suppliers = if has_newcomers { 1.0 } else { per_member(params.contacts as u64) };
        let neighbours = per_member(2 * u64::from(params.rings)).min(1.0);
        let served = suppliers * supply as f64 * (span / 3600.0).ceil()
            + neighbours * budget(SERVED_BURST, SERVED_RATE)
            + budget(SERVED_BURST_NON_NEIGHBOUR, SERVED_RATE_NON_NEIGHBOUR);

        // Each attacker can sign notes (R24) and provoke rebuttals (R4), each with an accusation.
        // This is capped at the number of records actually accepted.
        let notes = f64::from(NOTE_BUCKET) + span / params.note_refill().as_secs_f64();
        let rebuttals =
            2.0 * f64::from(params.rings) * (span / RING_DISABLE_MIN.as_secs_f64()).ceil();
        let records = per_member(after.records_accepted.saturating_sub(before.records_accepted))
            .min(attackers as f64 * 2.0 * (notes + rebuttals));

        // Each member named in an alarm costs a probe and an answer, at most once per cooldown
        // (R16).
        let cooldowns = 1.0 + span / params.alarm_cooldown(members as usize, true).as_secs_f64();
        let audits = per_member(named_in_alarms(snapshot)).min(members * cooldowns);
        let alarms = audits * 2.0 * PROBE_LEN as f64;

        // Every probe gets an answer, which is no longer than the probe (R10).
        let answers = per_member(after.probes_injected.saturating_sub(before.probes_injected));

        let shared = alarms + answers + span * BASELINE_RATE + budget(reserve, RESERVE_RATE);
        let allowed = shared + attackers as f64 * served + records * RECORD_BYTES;
        let mean = per_member(after.bytes_sent.saturating_sub(before.bytes_sent));
        if mean > allowed {
            let detail = format!(
                "with {attackers} attackers, each member sent {mean:.0} bytes in {span:.0} s, exceeding the bound of {allowed:.0}"
            );
            findings.violation(None, detail);
        }
    }
}

fn totals(snapshot: &WorldSnapshot<'_>) -> Totals {
    let members =
        (0..snapshot.world.len()).filter(|member| snapshot.correct_view(*member).is_some());

    let mut totals = Totals::default();
    for member in members {
        let counters = snapshot.world.member(member).counters();
        let sent: u64 = counters.sent.each().map(|(_, bytes)| bytes).sum();
        totals.bytes_sent += sent;
        totals.records_accepted += counters.new_records;
    }

    let injected = |member| snapshot.world.adversary_stats(member).probe_bytes;
    totals.probes_injected = (0..snapshot.world.len()).map(injected).sum();
    totals
}

/// Returns the number of short ids in the alarms that all correct members have received.
fn named_in_alarms(snapshot: &WorldSnapshot<'_>) -> u64 {
    let members =
        (0..snapshot.world.len()).filter(|member| snapshot.correct_view(*member).is_some());
    members.map(|member| snapshot.world.member(member).counters().received.alarms / 8).sum()
}
