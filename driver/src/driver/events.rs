//! Event delivery to subscribers. Each subscriber has a bounded queue, and a lagging subscriber is
//! notified of how many events it missed. The sources of the items share that queue fairly.

use super::limits::{EVENTS_MAX, Limits};
use ifrit_core::{BROADCAST_MAX, MemberId};
use ifrit_node::{
    Broadcast, Event, Topic,
    internals::{BROADCAST_GENERATIONS_MAX, BROADCAST_OVERHEAD, Shares},
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    future::poll_fn,
    ops::{Bound, Range},
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    task::{Context, Poll, Waker},
};

/// An item that can be published.
pub(crate) trait Publish: Clone {
    /// Returns the total cost of the items that a subscriber's queue holds.
    fn capacity(limits: &Limits) -> usize;

    fn cost(&self) -> usize;

    fn source(&self) -> Source {
        None
    }

    /// Returns the generation of the item's source, and the sequence numbers that the item covers.
    fn position(&self) -> Option<(u64, Range<u64>)> {
        None
    }

    /// Creates the item that reports `missed` dropped items of a source.
    fn lagged(missed: u64, source: &Source) -> Self;
}

/// The author and topic of a broadcast. Items without a source concern every topic.
type Source = Option<(MemberId, Topic)>;

fn author(source: &Source) -> Option<MemberId> {
    source.as_ref().map(|(author, _)| *author)
}

fn is_for(source: &Source, wanted: &Topic) -> bool {
    source.as_ref().is_none_or(|(_, topic)| topic == wanted)
}

impl Publish for Event {
    fn capacity(limits: &Limits) -> usize {
        limits.events.max(1)
    }

    /// Events are counted, because a member entry is at most 1 kB.
    fn cost(&self) -> usize {
        1
    }

    fn lagged(missed: u64, _: &Source) -> Self {
        Self::Lagged { missed }
    }
}

impl Publish for Broadcast {
    fn source(&self) -> Source {
        let (Self::Message { author, topic, .. } | Self::Missed { author, topic, .. }) = self
        else {
            return None;
        };
        Some((*author, topic.clone()))
    }

    fn position(&self) -> Option<(u64, Range<u64>)> {
        match *self {
            Self::Message { generation, sequence, .. } => {
                Some((generation, sequence..sequence.saturating_add(1)))
            }
            Self::Missed { generation, from, to, .. } => Some((generation, from..to)),
            _ => None,
        }
    }

    /// The queue holds as much as a member stores for its peers, so that a backlog that can be
    /// fetched also fits.
    fn capacity(limits: &Limits) -> usize {
        limits.broadcast_bytes.max(BROADCAST_MAX + BROADCAST_OVERHEAD)
    }

    fn cost(&self) -> usize {
        let bytes = match self {
            Self::Message { body, .. } => body.len(),
            Self::Equivocation { one, other, .. } => one.len() + other.len(),
            _ => 0,
        };
        bytes + BROADCAST_OVERHEAD
    }

    fn lagged(missed: u64, source: &Source) -> Self {
        Self::Lagged { author: author(source), missed }
    }
}

/// A subscriber's queue, which serves its sources round-robin. When it is full, it drops the oldest
/// item of the [largest source](Self::largest_source).
#[derive(Debug)]
struct EventQueue<T> {
    topic: Topic,
    sources: BTreeMap<Source, SourceQueue<T>>,
    /// The share of the queue that each author occupies.
    shares: Shares<Option<MemberId>>,
    /// The source that was served last.
    served: Source,
    /// If the last item was a lag report, the gaps behind it. The subscriber may still be
    /// processing that report.
    reported_gaps: BTreeMap<u64, Range<u64>>,
    len: usize,
    cost: usize,
    ended: bool,
    reader: Option<Waker>,
    limits: Limits,
}

#[derive(Debug)]
struct SourceQueue<T> {
    /// Number of dropped items that have not been reported yet.
    missed: u64,
    /// The sequence numbers of those items, in each generation that members may still store.
    gaps: BTreeMap<u64, Range<u64>>,
    items: VecDeque<T>,
    cost: usize,
}

impl<T: Publish> EventQueue<T> {
    fn new(topic: Topic, ended: bool, limits: Limits) -> Self {
        Self {
            topic,
            sources: BTreeMap::new(),
            shares: Shares::default(),
            served: None,
            reported_gaps: BTreeMap::new(),
            len: 0,
            cost: 0,
            ended,
            reader: None,
            limits,
        }
    }

    fn source(&mut self, source: Source) -> &mut SourceQueue<T> {
        self.sources.entry(source).or_insert(SourceQueue {
            missed: 0,
            gaps: BTreeMap::new(),
            items: VecDeque::new(),
            cost: 0,
        })
    }

    fn next(&mut self) -> Option<T> {
        self.reported_gaps.clear();

        // Continue after the source that was served last, wrapping around.
        let later = self.sources.range((Bound::Excluded(&self.served), Bound::Unbounded));
        let (source, _) = later.chain(&self.sources).next()?;
        let source = source.clone();
        self.served = source.clone();

        // Dropped items are older than the queued ones, so they are reported first.
        let queue = self.sources.get_mut(&source)?;
        let missed = std::mem::take(&mut queue.missed);
        self.reported_gaps = std::mem::take(&mut queue.gaps);
        let item = if missed > 0 { Some(T::lagged(missed, &source)) } else { self.pop(&source) };

        if self.sources[&source].items.is_empty() {
            self.sources.remove(&source);
        }
        item
    }

    fn pop(&mut self, source: &Source) -> Option<T> {
        let queue = self.sources.get_mut(source)?;
        let item = queue.items.pop_front()?;

        queue.cost -= item.cost();
        self.cost -= item.cost();
        self.len -= 1;
        self.shares.subtract(author(source), item.cost());
        Some(item)
    }

    fn push(&mut self, item: T) {
        self.len += 1;
        self.shares.add(author(&item.source()), item.cost());
        self.cost += item.cost();

        let queue = self.source(item.source());
        queue.cost += item.cost();
        queue.items.push_back(item);

        while self.cost > T::capacity(&self.limits) {
            let Some(source) = self.largest_source() else { return };
            self.drop_oldest(source);
        }
    }

    /// Returns the largest source of the author that has the largest share.
    fn largest_source(&self) -> Option<Source> {
        let largest_author = self.shares.largest()?;
        let first_source = largest_author.map(|author| (author, Topic::default()));

        self.sources
            .range(first_source..)
            .take_while(|(source, _)| author(source) == largest_author)
            .max_by_key(|(_, queue)| queue.cost)
            .map(|(source, _)| source.clone())
    }

    /// Drops the oldest item of `source`, and counts it as missed.
    fn drop_oldest(&mut self, source: Source) {
        if let Some((generation, dropped)) = self.pop(&source).and_then(|item| item.position()) {
            let gaps = &mut self.source(source.clone()).gaps;
            gaps.entry(generation).and_modify(|gap| gap.end = dropped.end).or_insert(dropped);
            if gaps.len() > BROADCAST_GENERATIONS_MAX {
                gaps.pop_first();
            }
        }

        // The counts of missed items take memory too. Beyond a limit, they are merged into one
        // count without a source.
        if self.sources.len() > EVENTS_MAX && self.sources[&source].items.is_empty() {
            let missed = self.sources.remove(&source).map_or(0, |queue| queue.missed);
            self.source(None).missed += missed + 1;
        } else {
            self.source(source).missed += 1;
        }
    }
}

/// The receiving end of a subscriber's queue.
#[derive(Clone, Debug)]
pub(crate) struct Subscription<T>(Arc<Mutex<EventQueue<T>>>);

impl<T: Publish> Subscription<T> {
    /// See [`Events::next`](crate::client::Events::next).
    pub(crate) async fn next(&self) -> Option<T> {
        poll_fn(|cx| self.poll(cx)).await
    }

    pub(crate) fn try_next(&self) -> Option<T> {
        lock(&self.0).next()
    }

    /// Returns a lower bound on the number of items to read, which is zero only if there are none.
    /// A source without items still yields a lag report.
    pub(super) fn len(&self) -> usize {
        let queue = lock(&self.0);
        queue.len.max(queue.sources.len())
    }

    pub(crate) fn poll(&self, cx: &Context<'_>) -> Poll<Option<T>> {
        let mut queue = lock(&self.0);
        if let Some(item) = queue.next() {
            return Poll::Ready(Some(item));
        }
        if queue.ended {
            return Poll::Ready(None);
        }

        queue.reader = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Subscription<Broadcast> {
    /// Empties the queue. Returns the ranges whose loss the subscriber has not processed, and then
    /// the unread items.
    pub(super) fn take_unread(&self) -> Vec<Broadcast> {
        let mut queue = lock(&self.0);
        let mut unread = Vec::new();

        let unreported = queue.sources.iter().map(|(source, queue)| (source, &queue.gaps));
        for (source, gaps) in unreported.chain([(&queue.served, &queue.reported_gaps)]) {
            let Some((author, topic)) = source else { continue };
            unread.extend(gaps.iter().map(|(&generation, gap)| Broadcast::Missed {
                author: *author,
                generation,
                topic: topic.clone(),
                from: gap.start,
                to: gap.end,
            }));
        }

        unread.extend(std::iter::from_fn(|| queue.next()));
        unread
    }
}

/// The queues of all subscribers. The event loop publishes, and clients subscribe.
#[derive(Clone, Debug)]
pub(crate) struct Publisher<T> {
    subscribers: Arc<Mutex<Subscribers<T>>>,
}

#[derive(Debug)]
struct Subscribers<T> {
    queues: Vec<Weak<Mutex<EventQueue<T>>>>,
    backlog: Option<Backlog<T>>,
    ended: bool,
    limits: Limits,
}

/// The items published since startup. The event loop starts before the application can subscribe.
#[derive(Debug)]
struct Backlog<T> {
    /// The items for all topics.
    queue: EventQueue<T>,
    /// The topics whose first subscriber has received the backlog.
    claimed: BTreeSet<Topic>,
}

impl<T: Publish> Publisher<T> {
    pub(crate) fn new(limits: Limits) -> Self {
        let subscribers = Subscribers { queues: Vec::new(), backlog: None, ended: false, limits };
        Self { subscribers: Arc::new(Mutex::new(subscribers)) }
    }

    /// Starts retaining items for [`Publisher::subscribe_with_backlog`].
    pub(crate) fn start_backlog(&self) {
        let mut subscribers = lock(&self.subscribers);
        let queue = EventQueue::new(Topic::default(), false, subscribers.limits);
        subscribers.backlog = Some(Backlog { queue, claimed: BTreeSet::new() });
    }

    pub(super) fn drop_backlog(&self) {
        lock(&self.subscribers).backlog = None;
    }

    /// Subscribes to the subsequent items for the default topic.
    #[cfg(any(test, feature = "discovery"))]
    pub(crate) fn subscribe(&self) -> Subscription<T> {
        lock(&self.subscribers).add(Topic::default())
    }

    /// Subscribes to the items for `topic`. The first such subscription also receives the backlog.
    pub(crate) fn subscribe_with_backlog(&self, topic: Topic) -> Subscription<T> {
        let mut subscribers = lock(&self.subscribers);
        let subscription = subscribers.add(topic.clone());

        let Some(backlog) = &mut subscribers.backlog else { return subscription };
        let is_first = backlog.claimed.insert(topic.clone());
        if is_first {
            let mut queue = lock(&subscription.0);
            let sources = backlog.queue.sources.iter().filter(|(source, _)| is_for(source, &topic));
            for (source, stored) in sources {
                let copy = queue.source(source.clone());
                copy.missed = stored.missed;
                copy.gaps = stored.gaps.clone();
                for item in &stored.items {
                    queue.push(item.clone());
                }
            }
        }

        subscription
    }

    pub(super) fn publish(&self, item: &T) {
        let mut subscribers = lock(&self.subscribers);
        if let Some(backlog) = &mut subscribers.backlog {
            backlog.queue.push(item.clone());
        }

        let source = item.source();
        subscribers.for_each_queue(|queue| {
            if is_for(&source, &queue.topic) {
                queue.push(item.clone());
            }
        });
    }

    /// Signals to all subscribers that no more events will follow.
    pub(super) fn end(&self) {
        let mut subscribers = lock(&self.subscribers);
        subscribers.ended = true;
        subscribers.for_each_queue(|queue| queue.ended = true);
    }
}

impl<T: Publish> Subscribers<T> {
    fn add(&mut self, topic: Topic) -> Subscription<T> {
        let queue = Arc::new(Mutex::new(EventQueue::new(topic, self.ended, self.limits)));
        self.queues.retain(|queue| queue.strong_count() > 0);
        self.queues.push(Arc::downgrade(&queue));
        Subscription(queue)
    }

    /// Applies `change` to each queue and wakes its reader. Removes dropped subscriptions.
    fn for_each_queue(&mut self, mut change: impl FnMut(&mut EventQueue<T>)) {
        self.queues.retain(|queue| {
            let Some(queue) = queue.upgrade() else { return false };

            let waker = {
                let mut queue = lock(&queue);
                change(&mut queue);
                queue.reader.take()
            };
            if let Some(waker) = waker {
                waker.wake();
            }
            true
        });
    }
}

/// Locks `mutex`, ignoring poisoning: no code in this module can panic in the middle of an update.
pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use futures_util::FutureExt;
    use ifrit_core::Wall;

    const NOTICE: Event =
        Event::Problem(ifrit_node::Problem::SeedsUnreachable { seeds: Vec::new() });

    #[test]
    fn full_queue_drops_events_and_reports_lag() {
        for limit in [
            Limits::default(),
            crate::driver::testing::limits(|it| {
                it.events = 5;
            }),
        ] {
            let publisher = Publisher::new(limit);
            let events = publisher.subscribe();
            for _ in 0..limit.events + 3 {
                publisher.publish(&NOTICE);
            }
            assert_eq!(lock(&events.0).len, limit.events);
            assert_eq!(events.try_next(), Some(Event::Lagged { missed: 3 }));
            for _ in 0..limit.events {
                assert_eq!(events.try_next(), Some(NOTICE));
            }
            assert_eq!(events.try_next(), None);
        }
    }

    #[test]
    fn broadcast_queue_enforces_byte_limit_and_reports_lag() {
        let limits = crate::driver::testing::limits(|it| {
            it.broadcast_bytes = 2 * 1024 * 1024;
        });
        let publisher = Publisher::new(limits);
        let broadcasts = publisher.subscribe();
        let author = MemberId([1; 32]);
        let body = Bytes::from(vec![7; 64 * 1024]);
        let capacity = (limits.broadcast_bytes / (body.len() + BROADCAST_OVERHEAD)) as u64;
        for sequence in 0..capacity + 3 {
            publisher.publish(&Broadcast::Message {
                author,
                generation: 1,
                sequence,
                timestamp: Wall::UNIX_EPOCH,
                topic: Topic::default(),
                body: body.clone(),
            });
        }
        assert_eq!(
            broadcasts.try_next(),
            Some(Broadcast::Lagged { author: Some(author), missed: 3 })
        );
        for expected in 3..capacity + 3 {
            let Some(Broadcast::Message { sequence, .. }) = broadcasts.try_next() else {
                panic!("expected a queued message")
            };
            assert_eq!(sequence, expected);
        }
        assert_eq!(broadcasts.try_next(), None);
    }

    /// Returns limits under which about [`EVENTS_MAX`] tiny broadcasts fit.
    fn small_limits() -> Limits {
        Limits { broadcast_bytes: EVENTS_MAX * BROADCAST_OVERHEAD, ..Limits::default() }
    }

    #[test]
    fn queue_holds_all_broadcasts_that_a_peer_can_store() {
        let publisher = Publisher::new(Limits::default());
        let broadcasts = publisher.subscribe();
        let stored = Limits::default().broadcast_bytes / BROADCAST_OVERHEAD;

        (0..stored).for_each(|n| publisher.publish(&message((n % 16) as u8, "", 0)));
        assert_eq!(lock(&broadcasts.0).len, stored);
    }

    fn message(author: u8, topic: &str, len: usize) -> Broadcast {
        Broadcast::Message {
            author: MemberId([author; 32]),
            generation: 1,
            sequence: 0,
            timestamp: Wall::UNIX_EPOCH,
            topic: Topic::new(topic).expect("topic is valid"),
            body: vec![0; len].into(),
        }
    }

    #[test]
    fn unread_broadcasts_include_those_dropped_in_each_generation() {
        let publisher = Publisher::new(Limits { broadcast_bytes: 0, ..Limits::default() });
        let subscriptions = [publisher.subscribe(), publisher.subscribe()];
        for position in [(1, 7), (1, 8), (2, 0), (2, 1)] {
            let mut broadcast = message(1, "", BROADCAST_MAX);
            if let Broadcast::Message { generation, sequence, .. } = &mut broadcast {
                (*generation, *sequence) = position;
            }
            publisher.publish(&broadcast);
        }
        assert!(matches!(subscriptions[1].try_next(), Some(Broadcast::Lagged { missed: 3, .. })));

        for subscription in subscriptions {
            let unread =
                Vec::from_iter(subscription.take_unread().iter().filter_map(Publish::position));
            assert_eq!(unread, [(1, 7..9), (2, 0..1), (2, 1..2)]);
            assert_eq!(subscription.try_next(), None, "the handler must not process them as well");
        }
    }

    #[test]
    fn many_topics_do_not_increase_an_authors_share() {
        let publisher = Publisher::new(small_limits());
        publisher.start_backlog();
        (0..1_000).for_each(|_| publisher.publish(&message(2, "", 1)));
        (0..2 * EVENTS_MAX)
            .for_each(|n| publisher.publish(&message(1, &format!("n{}", n % 64), 1)));
        let broadcasts = publisher.subscribe_with_backlog(Topic::default());
        assert_eq!(std::iter::from_fn(|| broadcasts.try_next()).count(), 1_000);
    }

    #[test]
    fn flood_displaces_and_delays_no_other_author_or_topic() {
        for (flooder, topic, len) in [(1, "", 1), (1, "", 60_000), (2, "bulk", 1)] {
            let publisher = Publisher::new(small_limits());
            publisher.start_backlog();
            publisher.publish(&message(2, "", 1));
            let flood = message(flooder, topic, len);
            (0..2 * EVENTS_MAX).for_each(|_| publisher.publish(&flood));
            let broadcasts = publisher.subscribe_with_backlog(Topic::default());
            let first: Vec<_> = std::iter::from_fn(|| broadcasts.try_next()).take(2).collect();
            assert_eq!(first.last(), Some(&message(2, "", 1)));
            let is_gap = |it: &Broadcast| matches!(it, Broadcast::Lagged { author, .. } if *author == Some(MemberId([1; 32])));
            assert_eq!(first.iter().any(is_gap), flooder == 1);
        }
    }

    #[test]
    fn subscription_ends_after_queue_is_drained() {
        let publisher = Publisher::new(Limits::default());
        let events = publisher.subscribe();
        assert_eq!(events.next().now_or_never(), None);
        publisher.publish(&NOTICE);
        publisher.end();
        assert_eq!(events.next().now_or_never(), Some(Some(NOTICE)));
        assert_eq!(events.next().now_or_never(), Some(None));
        assert_eq!(publisher.subscribe().next().now_or_never(), Some(None));
    }

    #[test]
    fn first_subscriber_receives_backlog_unless_released() {
        for is_late in [false, true] {
            let publisher = Publisher::new(Limits::default());
            publisher.start_backlog();
            publisher.publish(&NOTICE);
            if is_late {
                publisher.drop_backlog();
                publisher.publish(&NOTICE);
                assert!(lock(&publisher.subscribers).queues.is_empty());
            }
            assert_eq!(
                publisher.subscribe_with_backlog(Topic::default()).try_next(),
                (!is_late).then_some(NOTICE)
            );
            assert_eq!(publisher.subscribe_with_backlog(Topic::default()).try_next(), None);
        }
    }

    #[test]
    fn dropped_subscription_is_removed() {
        let publisher = Publisher::new(Limits::default());
        drop(publisher.subscribe());
        publisher.publish(&NOTICE);
        assert!(lock(&publisher.subscribers).queues.is_empty());
    }
}
