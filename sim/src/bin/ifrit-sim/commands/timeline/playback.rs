//! The playback of the recordings of real members, aligned as in [their
//! timeline](super::recordings).

use super::{
    recordings::{Members, REVIEW_INTERVAL, Survey, notifications},
    selection::system_time,
};
use ifrit_core::{
    MemberId, Mono,
    recorder::{self, ReplayError, Replayed},
};
use ifrit_node::{internals::escaped, pki::RingVerifier};
use ifrit_sim::trace::playback::{Observer, Playback, PlaybackBuilder, Roster};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

/// What some recordings contain.
pub(in crate::commands) struct Recorded {
    pub(in crate::commands) playback: Playback,
    /// The start of the earliest recording.
    pub(in crate::commands) start: SystemTime,
    /// The result of each replay.
    pub(in crate::commands) results: Vec<Result<Replayed, ReplayError>>,
}

/// The members that the recordings mention, in order of their names.
struct Names {
    names: Vec<String>,
    indices: BTreeMap<MemberId, usize>,
}

impl Names {
    fn new(members: &Members) -> Self {
        let mut sorted = Vec::from_iter(members.names());
        // Sorting by length first puts `web-2` before `web-10`.
        sorted.sort_by(|(_, a), (_, b)| (a.len(), a).cmp(&(b.len(), b)));

        // A host that was replaced has had several ids, and any member can declare another's name.
        let mut names = Vec::new();
        for namesakes in sorted.chunk_by(|a, b| a.1 == b.1) {
            names.extend(namesakes.iter().map(|(id, name)| match namesakes.len() {
                1 => escaped(name),
                _ => format!("{} ({})", escaped(name), id.short()),
            }));
        }

        Self { names, indices: sorted.into_iter().map(|(id, _)| id).zip(0..).collect() }
    }
}

impl Roster for Names {
    fn index(&self, id: &MemberId) -> Option<usize> {
        self.indices.get(id).copied()
    }

    fn name(&self, id: &MemberId) -> String {
        self.index(id).map_or_else(|| id.short().to_string(), |index| self.names[index].clone())
    }
}

/// Replays the recordings. One that fails to replay contributes the steps before the failure.
pub(in crate::commands) fn playback(recordings: &[Vec<u8>]) -> Recorded {
    let mut members = Members::default();
    let (surveys, results): (Vec<_>, Vec<_>) =
        recordings.iter().map(|recording| Survey::new(recording, &mut members)).unzip();
    let roster = Names::new(&members);

    let starts = surveys.iter().filter_map(|survey| survey.steps.first());
    let start = starts.map(|now| system_time(now.wall)).min().unwrap_or(UNIX_EPOCH);
    let observer_of = |survey: &Survey| roster.index(&survey.member?);
    let observers = BTreeSet::from_iter(surveys.iter().filter_map(observer_of));

    let mut builder = PlaybackBuilder::new(&Vec::from_iter(observers));
    let mut until_ms = 1;
    for (survey, recording) in surveys.iter().zip(recordings) {
        let Some(index) = observer_of(survey) else { continue };
        let millis = |now| survey.moment(now, start).elapsed.as_millis() as u64;

        let mut at_ms = millis(survey.steps[0]);
        let mut next_review = Mono::ORIGIN;
        builder.begin(index, at_ms, 0);

        // The survey has already returned the result of this replay.
        _ = recorder::replay_with(recording, Arc::new(RingVerifier), |step| {
            at_ms = at_ms.max(millis(step.now));
            let observer =
                Observer { index, view: step.view, now: step.now.mono, at_ms, roster: &roster };

            notifications(&step).for_each(|notification| builder.notify(&observer, notification));
            if observer.now >= next_review {
                next_review = observer.now + REVIEW_INTERVAL;
                builder.review(&observer);
            }
        });

        // The log includes the moment of its last step.
        builder.end(index, at_ms + 1);
        until_ms = until_ms.max(at_ms);
    }

    Recorded { playback: builder.finish(roster.names, until_ms), start, results }
}
