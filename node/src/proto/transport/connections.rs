//! All connections, by quinn's handle, with their deadlines and the work to do for them.

use super::{event::LinkKey, link::Link};
use std::{
    collections::{BTreeSet, VecDeque},
    panic::{AssertUnwindSafe, catch_unwind},
    time::Instant,
};

/// One connection, and the queues that contain it.
struct Slot {
    link: Link,
    /// Distinguishes successive connections in one slot, because quinn reuses handles.
    generation: u32,
    is_busy: bool,
    is_sender: bool,
    deadline: Option<Instant>,
}

#[derive(Default)]
pub(super) struct Connections {
    slots: Vec<Option<Box<Slot>>>,
    generations: u32,
    /// Links with new events, each listed once.
    busy: VecDeque<usize>,
    /// Links that may have something to send, each listed once.
    senders: VecDeque<usize>,
    /// One deadline per link.
    deadlines: BTreeSet<(Instant, usize)>,
}

/// The QUIC library has panicked.
pub(super) struct Panicked;

impl Connections {
    pub(super) fn insert(&mut self, link: Link) {
        let slot = link.handle.0;
        if slot >= self.slots.len() {
            self.slots.resize_with(slot + 1, || None);
        }
        self.generations = self.generations.wrapping_add(1);
        let generation = self.generations;
        let entry = Slot { link, generation, is_busy: false, is_sender: false, deadline: None };
        self.slots[slot] = Some(Box::new(entry));
        self.mark_busy(slot);
    }

    pub(super) fn remove(&mut self, slot: usize) -> Option<Link> {
        self.set_deadline(slot, None);
        Some(self.slots.get_mut(slot)?.take()?.link)
    }

    pub(super) fn get(&self, slot: usize) -> Option<&Link> {
        Some(&self.slots.get(slot)?.as_ref()?.link)
    }

    pub(super) fn get_mut(&mut self, slot: usize) -> Option<&mut Link> {
        Some(&mut self.entry(slot)?.link)
    }

    /// The link with this key; `None` if it is gone, even if another link has its slot now.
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

    /// All slots in use.
    pub(super) fn slots(&self) -> Vec<usize> {
        self.iter().map(|(slot, _)| slot).collect()
    }

    /// Runs `f` on a link and catches panics. `None` if there is no such link.
    pub(super) fn run<R>(
        &mut self,
        slot: usize,
        f: impl FnOnce(&mut Link) -> R,
    ) -> Option<Result<R, Panicked>> {
        let link = self.get_mut(slot)?;
        Some(catch_unwind(AssertUnwindSafe(|| f(link))).map_err(|_| Panicked))
    }

    /// Queues a link that has new events.
    pub(super) fn mark_busy(&mut self, slot: usize) {
        if let Some(entry) = self.entry(slot)
            && !std::mem::replace(&mut entry.is_busy, true)
        {
            self.busy.push_back(slot);
        }
    }

    /// Queues a link that may have something to send.
    pub(super) fn mark_sender(&mut self, slot: usize) {
        if let Some(entry) = self.entry(slot)
            && !std::mem::replace(&mut entry.is_sender, true)
        {
            self.senders.push_back(slot);
        }
    }

    /// The next link with new events. It may be gone.
    pub(super) fn next_busy(&mut self) -> Option<usize> {
        let slot = self.busy.pop_front()?;
        self.entry(slot).into_iter().for_each(|entry| entry.is_busy = false);
        Some(slot)
    }

    /// The next link that may have something to send. It may be gone.
    pub(super) fn next_sender(&mut self) -> Option<usize> {
        let slot = self.senders.pop_front()?;
        self.entry(slot).into_iter().for_each(|entry| entry.is_sender = false);
        Some(slot)
    }

    pub(super) fn set_deadline(&mut self, slot: usize, at: Option<Instant>) {
        let Some(entry) = self.entry(slot) else { return };
        let old = std::mem::replace(&mut entry.deadline, at);
        if old != at {
            old.into_iter().for_each(|old| _ = self.deadlines.remove(&(old, slot)));
            at.into_iter().for_each(|at| _ = self.deadlines.insert((at, slot)));
        }
    }

    /// The earliest deadline of all links.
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

    /// The number of connections so far.
    #[cfg(test)]
    pub(super) fn generations(&self) -> u32 {
        self.generations
    }
}
