//! Finds the topics on which most requests time out. This is only reported, and gets no request
//! shed.

use crate::{
    limits::{
        TIMEOUTS_IDLE, TIMEOUTS_PERCENT, TIMEOUTS_SAMPLE_CALLS, TIMEOUTS_SAMPLE_TIME,
        TIMEOUTS_TOPICS_MAX,
    },
    types::topic::Topic,
};
use ifrit_core::Mono;
use std::collections::BTreeMap;

/// The recent outcomes on each topic that has had a timeout. A cancelled request counts as timed
/// out.
#[derive(Debug, Default)]
pub(super) struct Timeouts(BTreeMap<Topic, Outcomes>);

#[derive(Debug, Default)]
struct Outcomes {
    /// Start of the current sample.
    since: Mono,
    latest: Mono,
    timed_out: u64,
    completed: u64,
    /// Number of consecutive samples in which most requests have timed out.
    bad_samples: u32,
}

impl Timeouts {
    pub(super) fn on_timed_out(&mut self, topic: &Topic, now: Mono) {
        if !self.0.contains_key(topic) && self.0.len() < TIMEOUTS_TOPICS_MAX {
            self.0.insert(topic.clone(), Outcomes { since: now, ..Outcomes::default() });
        }

        if let Some(outcomes) = self.0.get_mut(topic) {
            outcomes.timed_out += 1;
            outcomes.latest = now;
        }
    }

    pub(super) fn on_completed(&mut self, topic: &Topic, now: Mono) {
        if let Some(outcomes) = self.0.get_mut(topic) {
            outcomes.completed += 1;
            outcomes.latest = now;
        }
    }

    /// Ends the samples that are complete. Returns a topic with two bad samples in a row, since one
    /// can be a single burst.
    pub(super) fn review(&mut self, now: Mono) -> Option<Topic> {
        self.0.retain(|_, outcomes| {
            let Outcomes { since, latest, timed_out, completed, bad_samples } = *outcomes;
            let calls = timed_out + completed;
            if now < since + TIMEOUTS_SAMPLE_TIME || calls < TIMEOUTS_SAMPLE_CALLS {
                return now < latest + TIMEOUTS_IDLE;
            }

            let bad_samples = bad_samples.saturating_add(1);
            *outcomes = Outcomes { since: now, latest, bad_samples, ..Outcomes::default() };
            100 * timed_out > TIMEOUTS_PERCENT * calls
        });

        let (topic, _) = self.0.iter().find(|(_, outcomes)| outcomes.bad_samples >= 2)?;
        Some(topic.clone())
    }
}
