//! Tracks which members see each other as live, using one bit per pair, updated from application
//! notifications.

use ifrit_core::Mono;

/// The live views of all members.
#[derive(Clone, Debug)]
pub struct Views {
    members: usize,
    /// One row of bits per observer.
    bits: Vec<u64>,
    /// Number of live members per observer.
    live: Vec<u32>,
    /// Per observer, the time at which its row last changed.
    changed: Vec<Mono>,
}

impl Views {
    /// Creates empty views, in which no member is live.
    pub fn new(members: usize) -> Self {
        let words = members * members.div_ceil(64);
        Self {
            members,
            bits: vec![0; words],
            live: vec![0; members],
            changed: vec![Mono::ORIGIN; members],
        }
    }

    /// Creates views in which all members see each other as live, as in a
    /// [converged](crate::world::World::converged) world, which emits no notifications for its
    /// initial members.
    pub fn full(members: usize, now: Mono) -> Self {
        let mut views = Self::new(members);
        for observer in 0..members {
            for subject in 0..members {
                views.set(observer, subject, true, now);
            }
        }
        views
    }

    /// Returns `true` if `observer` sees `subject` as live.
    pub fn live(&self, observer: usize, subject: usize) -> bool {
        let word = self.bits[observer * self.members.div_ceil(64) + subject / 64];
        (word >> (subject % 64)) & 1 == 1
    }

    /// Returns the number of members that `observer` sees as live, including itself.
    pub fn count(&self, observer: usize) -> usize {
        self.live[observer] as usize
    }

    /// Returns the members that `observer` sees as live, as a bitset of 64-bit words.
    pub fn row(&self, observer: usize) -> &[u64] {
        let words = self.members.div_ceil(64);
        &self.bits[observer * words..][..words]
    }

    /// Returns the time at which the view of `observer` last changed.
    pub fn changed(&self, observer: usize) -> Mono {
        self.changed[observer]
    }

    /// Sets whether `observer` sees `subject` as live. Returns `true` if the view changed.
    pub fn set(&mut self, observer: usize, subject: usize, live: bool, now: Mono) -> bool {
        if self.live(observer, subject) == live {
            return false;
        }

        self.bits[observer * self.members.div_ceil(64) + subject / 64] ^= 1 << (subject % 64);
        self.live[observer] = self.live[observer] + u32::from(live) - u32::from(!live);
        self.changed[observer] = now;
        true
    }

    /// Clears the view of `observer` after its process has exited.
    pub fn clear(&mut self, observer: usize, now: Mono) {
        let words = self.members.div_ceil(64);
        self.bits[observer * words..][..words].fill(0);
        self.live[observer] = 0;
        self.changed[observer] = now;
    }
}
