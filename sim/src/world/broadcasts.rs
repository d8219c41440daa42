//! What has become of the broadcasts of a scenario's loads.

use core::time::Duration;
use ifrit_core::Mono;
use std::collections::BTreeMap;

/// The broadcasts of one author on one topic, which arrive in order.
pub(crate) type Series = (usize, u8);

#[derive(Debug, Default)]
pub(crate) struct BroadcastLog {
    /// The time and the size of each broadcast that its author has accepted, earliest first.
    sent: BTreeMap<Series, Vec<(Mono, usize)>>,
    /// For each member and series, the time up to which all broadcasts have arrived or were missed.
    positions: BTreeMap<(usize, Series), Mono>,
    /// The member and the age of each delivery.
    pub(crate) deliveries: Vec<(usize, Duration)>,
    /// Number of broadcasts that members were told that they have missed.
    pub(crate) missed: u64,
    /// For each member, the number of broadcasts that have arrived although it already had them.
    duplicates: BTreeMap<usize, u64>,
}

/// The broadcasts that a member has yet to receive.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backlog {
    pub(crate) count: usize,
    pub(crate) bytes: usize,
    pub(crate) oldest: Option<Mono>,
}

impl BroadcastLog {
    pub(crate) fn sent(&self) -> usize {
        self.sent.values().map(Vec::len).sum()
    }

    pub(super) fn on_duplicates(&mut self, member: usize, count: u64) {
        if count > 0 {
            *self.duplicates.entry(member).or_default() += count;
        }
    }

    /// Returns the number of duplicates at each member that has had any.
    pub(crate) fn duplicates(&self) -> impl Iterator<Item = (usize, u64)> {
        self.duplicates.iter().map(|(member, count)| (*member, *count))
    }

    pub(super) fn on_sent(&mut self, series: Series, at: Mono, bytes: usize) {
        let sent = self.sent.entry(series).or_default();
        sent.insert(sent.partition_point(|(other, _)| *other <= at), (at, bytes));
    }

    pub(super) fn on_delivered(&mut self, member: usize, series: Series, sent: Mono, now: Mono) {
        self.deliveries.push((member, now.since(sent)));
        self.positions.insert((member, series), sent);
    }

    /// A report does not say when the broadcasts were sent. The next delivery corrects the position.
    pub(super) fn on_missed(
        &mut self,
        member: usize,
        series: Option<Series>,
        count: u64,
        now: Mono,
    ) {
        self.missed += count;
        self.positions.extend(series.map(|series| ((member, series), now)));
    }

    /// Returns what `member` lacks of the broadcasts that each author has sent after the time that
    /// `since` returns for it. Authors for which it returns `None` are left out.
    pub(crate) fn backlog(&self, member: usize, since: impl Fn(usize) -> Option<Mono>) -> Backlog {
        let mut backlog = Backlog::default();
        for (series, sent) in self.sent.iter().filter(|((author, _), _)| *author != member) {
            let Some(since) = since(series.0) else { continue };
            let position =
                self.positions.get(&(member, *series)).map_or(since, |at| since.max(*at));

            let lacking = &sent[sent.partition_point(|(at, _)| *at <= position)..];
            backlog.count += lacking.len();
            backlog.bytes += lacking.iter().map(|(_, bytes)| bytes).sum::<usize>();
            backlog.oldest = backlog.oldest.into_iter().chain(lacking.first().map(|it| it.0)).min();
        }
        backlog
    }
}
