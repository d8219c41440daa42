//! Byzantine members cannot make correct ones send without limit (R3, R12, R13). PROTOCOL.md, "What liars can provoke", has
//! the parts of the bound.
//!
//! It counts what members decide to send, without the headers and acknowledgements of the transport. It judges
//! runs without disturbances, in which no correct member has more than t Byzantine ones directly before it.

use super::{Findings, Invariant, note_rate::are_rings_kept};
use crate::world::{Observation, snapshot::Snapshot};
use ifrit_core::{
    action::Notification,
    limits::{
        NOTE_BUCKET, RESERVE_RATE, RING_BACK_MIN, SERVED_BURST, SERVED_BURST_STRANGER, SERVED_MIN,
        SERVED_RATE, SERVED_RATE_STRANGER,
    },
    params::FAN_OUT,
    time::Mono,
};

/// Bytes per second that do not depend on the number of Byzantine members: comparisons of views, questions for newer
/// notes of accused members, values, and what an idle member sends.
const ALWAYS: f64 = 5_000.0;
/// A note with all the tags that it may have, pushed to four members (R7).
const RECORD: f64 = 750.0 * FAN_OUT as f64;

#[derive(Debug, Default)]
pub(super) struct Provoked {
    /// The beginning, and the [`totals`] before it.
    start: Option<(Mono, (u64, u64))>,
    /// Whether members joined during the run. Newcomers may get the view from everybody.
    has_newcomers: bool,
}

impl Invariant for Provoked {
    fn name(&self) -> &'static str {
        "provoked"
    }

    fn on_notice(&mut self, _: &Snapshot<'_>, what: &Observation, _: &mut Findings) {
        self.has_newcomers |= matches!(what.notice, Notification::Joined { .. });
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, _: &mut Findings) {
        self.start.get_or_insert_with(|| (snapshot.now(), totals(snapshot)));
    }

    fn on_end(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        let liars = snapshot.truth.facts.iter().filter(|fact| !fact.correct).count();
        let correct = snapshot.truth.facts.len() - liars;
        let calm = snapshot.truth.last_disturbance == Mono(0) && snapshot.world.net.conditions.loss_ppm == 0;
        let Some((start, before)) = self.start.filter(|_| calm && liars > 0 && are_rings_kept(snapshot))
        else {
            return;
        };
        let span = snapshot.now().since(start).as_secs_f64();
        let (params, members) = (snapshot.params, snapshot.truth.facts.len() as f64);
        let per_member = |total: u64| total as f64 / correct.max(1) as f64;
        let budget = |burst: u64, rate: u64| burst as f64 + span * rate as f64;
        let (sent, records) = totals(snapshot);

        // R13: what each of them gets from its suppliers, its ring neighbours and all others.
        let [supply, reserve] = [1536, 1024].map(|each| SERVED_MIN.max(each * members as u64));
        let suppliers = if self.has_newcomers { 1.0 } else { per_member(params.contacts as u64) };
        let neighbours = per_member(2 * u64::from(params.rings)).min(1.0);
        let served = suppliers * supply as f64 * (span / 3600.0).ceil()
            + neighbours * budget(SERVED_BURST, SERVED_RATE)
            + budget(SERVED_BURST_STRANGER, SERVED_RATE_STRANGER);
        // R3, R12: its own notes and the answers to it, each with an accusation. Only those count that it did cause.
        let notes = f64::from(NOTE_BUCKET) + span / params.note_refill().as_secs_f64();
        let answers = 2.0 * f64::from(params.rings) * (span / RING_BACK_MIN.as_secs_f64()).ceil();
        let records =
            per_member(records.saturating_sub(before.1)).min(liars as f64 * 2.0 * (notes + answers));

        let shared = span * ALWAYS + budget(reserve, RESERVE_RATE);
        let allowed = shared + liars as f64 * served + records * RECORD;
        let mean = per_member(sent.saturating_sub(before.0));
        if mean > allowed {
            let detail = format!(
                "with {liars} liars each member sent {mean:.0} bytes in {span:.0} s, {allowed:.0} are the bound"
            );
            findings.violation(None, detail);
        }
    }
}

/// The bytes that all correct members have sent, and the records that they have accepted.
fn totals(snapshot: &Snapshot<'_>) -> (u64, u64) {
    let members = (0..snapshot.world.len()).filter(|member| snapshot.correct_view(*member).is_some());
    members.map(|member| snapshot.world.member(member).counters()).fold(
        (0, 0),
        |(bytes, records), counters| {
            let sent: u64 = counters.sent.each().into_iter().map(|(_, bytes)| bytes).sum();
            (bytes + sent, records + counters.new_records)
        },
    )
}
