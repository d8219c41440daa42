//! Connection table, indexed by quinn's handles, with deadlines and work queues.

use super::{
    event::LinkKey,
    link::{Link, Stage},
};
use crate::limits::BODY_WINDOWS_TOTAL;
use ifrit_core::MemberId;
use quinn_proto::ConnectionHandle;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    panic::{AssertUnwindSafe, catch_unwind},
    time::Instant,
};

/// A connection and its scheduling state.
struct Slot {
    link: Link,
    /// Distinguishes successive connections in one slot, because quinn reuses handles.
    generation: u32,
    /// Whether the slot is listed in `Connections::busy`.
    is_busy: bool,
    /// Whether the slot is listed in `Connections::senders`.
    is_sender: bool,
    /// Whether quinn has panicked on this connection. A poisoned connection must not be used again.
    is_poisoned: bool,
    deadline: Option<Instant>,
}

#[derive(Default)]
pub(super) struct Connections {
    slots: Vec<Option<Box<Slot>>>,
    /// Removed links whose events may still be queued. The data that they have received stays
    /// readable.
    removed: BTreeMap<LinkKey, Box<Slot>>,
    generations: u32,
    panics: u64,
    /// Bytes by which the receive windows have grown for requests and responses.
    body_windows: u64,
    /// Links with new events, each listed once.
    busy: VecDeque<usize>,
    /// Links that may have something to send, each listed once.
    senders: VecDeque<usize>,
    /// Next deadline of each link, earliest first.
    deadlines: BTreeSet<(Instant, usize)>,
}

impl Connections {
    pub(super) fn insert(&mut self, ConnectionHandle(slot): ConnectionHandle, link: Link) {
        if slot >= self.slots.len() {
            self.slots.resize_with(slot + 1, || None);
        }

        self.generations = self.generations.wrapping_add(1);
        let entry = Slot {
            link,
            generation: self.generations,
            is_busy: false,
            is_sender: false,
            is_poisoned: false,
            deadline: None,
        };
        self.slots[slot] = Some(Box::new(entry));
        self.mark_busy(slot);
    }

    pub(super) fn remove(&mut self, slot: usize) {
        self.set_deadline(slot, None);
        let Some(entry) = self.slots.get_mut(slot).and_then(Option::take) else { return };
        self.body_windows = self.body_windows.saturating_sub(entry.link.body_window());

        if !entry.is_poisoned && entry.link.member().is_some() {
            self.removed.insert(LinkKey { slot, generation: entry.generation }, entry);
        }
    }

    pub(super) fn drop_removed(&mut self) {
        self.removed.clear();
    }

    /// Like [`Connections::update`], but also for a link that has just been removed.
    pub(super) fn read<R>(&mut self, key: LinkKey, f: impl FnOnce(&mut Link) -> R) -> Option<R> {
        let Some(mut entry) = self.removed.remove(&key) else { return self.update(key, f) };

        // After a panic, the link is not put back.
        let result = catch_unwind(AssertUnwindSafe(|| f(&mut entry.link))).ok()?;
        self.removed.insert(key, entry);
        Some(result)
    }

    pub(super) fn get(&self, slot: usize) -> Option<&Link> {
        Some(&self.slots.get(slot)?.as_ref()?.link)
    }

    pub(super) fn get_mut(&mut self, slot: usize) -> Option<&mut Link> {
        Some(&mut self.entry(slot)?.link)
    }

    /// Returns the link with this key, or `None` if it is gone, even if its slot has been reused.
    pub(super) fn by_key(&mut self, key: LinkKey) -> Option<&mut Link> {
        let entry = self.entry(key.slot)?;
        (entry.generation == key.generation).then_some(&mut entry.link)
    }

    pub(super) fn key(&self, slot: usize) -> Option<LinkKey> {
        let generation = self.slots.get(slot)?.as_ref()?.generation;
        Some(LinkKey { slot, generation })
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &Link)> {
        let slots = self.slots.iter().enumerate();
        slots.filter_map(|(slot, entry)| Some((slot, &entry.as_ref()?.link)))
    }

    pub(super) fn slots(&self) -> Vec<usize> {
        self.iter().map(|(slot, _)| slot).collect()
    }

    pub(super) fn stage(&self, slot: usize) -> Option<Stage> {
        self.get(slot).map(Link::stage)
    }

    pub(super) fn member(&self, slot: usize) -> Option<MemberId> {
        self.get(slot)?.member()
    }

    /// Runs `f` on a link. Returns `None` if the link is gone or poisoned. A panic in `f` poisons
    /// only this link, which is then queued as busy, so that the transport discards it.
    pub(super) fn with<R>(&mut self, slot: usize, f: impl FnOnce(&mut Link) -> R) -> Option<R> {
        let entry = self.entry(slot).filter(|entry| !entry.is_poisoned)?;
        let result = catch_unwind(AssertUnwindSafe(|| f(&mut entry.link)));

        if result.is_err() {
            let member = entry.link.member();
            tracing::error!(?member, "the QUIC library panicked: dropping this link");
            entry.is_poisoned = true;
            self.panics += 1;
            self.mark_busy(slot);
        }
        result.ok()
    }

    /// Runs `f` on the link with this key, and queues the link for sending.
    pub(super) fn update<R>(&mut self, key: LinkKey, f: impl FnOnce(&mut Link) -> R) -> Option<R> {
        self.by_key(key)?;
        self.mark_sender(key.slot);
        self.with(key.slot, f)
    }

    /// See [`Link::on_bodies_read`]. A link takes at most half of the remaining budget.
    pub(super) fn on_bodies_read(&mut self, key: LinkKey, bytes: usize) {
        let available = (BODY_WINDOWS_TOTAL - self.body_windows) / 2;
        self.body_windows +=
            self.update(key, |link| link.on_bodies_read(bytes, available)).unwrap_or(0);
    }

    pub(super) fn is_poisoned(&mut self, slot: usize) -> bool {
        self.entry(slot).is_some_and(|entry| entry.is_poisoned)
    }

    pub(super) fn panics(&self) -> u64 {
        self.panics
    }

    pub(super) fn mark_busy(&mut self, slot: usize) {
        if let Some(entry) = self.entry(slot)
            && !entry.is_busy
        {
            entry.is_busy = true;
            self.busy.push_back(slot);
        }
    }

    pub(super) fn mark_sender(&mut self, slot: usize) {
        if let Some(entry) = self.entry(slot)
            && !entry.is_sender
        {
            entry.is_sender = true;
            self.senders.push_back(slot);
        }
    }

    /// Dequeues the next link with new events. The link may no longer exist.
    pub(super) fn next_busy(&mut self) -> Option<usize> {
        let slot = self.busy.pop_front()?;
        if let Some(entry) = self.entry(slot) {
            entry.is_busy = false;
        }
        Some(slot)
    }

    /// Dequeues the next link that may have data to send. The link may no longer exist.
    pub(super) fn next_sender(&mut self) -> Option<usize> {
        let slot = self.senders.pop_front()?;
        if let Some(entry) = self.entry(slot) {
            entry.is_sender = false;
        }
        Some(slot)
    }

    pub(super) fn set_deadline(&mut self, slot: usize, at: Option<Instant>) {
        let Some(entry) = self.entry(slot) else { return };
        let old = std::mem::replace(&mut entry.deadline, at);
        if old == at {
            return;
        }

        if let Some(old) = old {
            self.deadlines.remove(&(old, slot));
        }
        if let Some(at) = at {
            self.deadlines.insert((at, slot));
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        Some(self.deadlines.first()?.0)
    }

    /// Removes and returns the next link whose deadline has passed.
    pub(super) fn next_due(&mut self, now: Instant) -> Option<usize> {
        let &(_, slot) = self.deadlines.first().filter(|(at, _)| *at <= now)?;
        self.set_deadline(slot, None);
        Some(slot)
    }

    fn entry(&mut self, slot: usize) -> Option<&mut Slot> {
        self.slots.get_mut(slot)?.as_deref_mut()
    }

    /// Returns the number of connections created so far.
    #[cfg(test)]
    pub(super) fn generations(&self) -> u32 {
        self.generations
    }
}
