//! The state of one end of a link.

use crate::world::event::Dial;
use ifrit_core::{Lane, MemberId, Mono};
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

/// All links of one member.
#[derive(Debug, Default)]
pub(super) struct Endpoint {
    pub(super) links: LinkEnds,
    /// Links that are already up at the acceptor, by peer, with their generation and the time at
    /// which they come up locally.
    pub(super) connecting: BTreeMap<usize, (u32, Mono)>,
    /// By peer, the generation of a closed link and the send time of the frames that it discarded.
    pub(super) discarded: BTreeMap<usize, (u32, Mono)>,
    /// Members that the state machine is currently dialling, and since when. Earlier dials were
    /// cancelled.
    pub(super) dialing: BTreeMap<MemberId, Mono>,
    /// Seeds that are probably unreachable.
    pub(super) unreachable: BTreeSet<usize>,
    /// Whether an idle check is scheduled.
    pub(super) is_check_scheduled: bool,
    /// Bytes sent, headers included.
    pub(super) sent: u64,
}

impl Endpoint {
    /// Returns the generation of the link to `peer` that is up or about to come up.
    pub(super) fn generation(&self, peer: usize) -> Option<u32> {
        let up = self.links.get(peer).map(|end| end.generation);
        up.or_else(|| self.connecting.get(&peer).map(|(generation, _)| *generation))
    }

    /// Returns `true` if the state machine is still waiting for this dial.
    pub(super) fn wants(&self, dial: &Dial) -> bool {
        dial.expect.is_none_or(|(member, _)| {
            self.dialing.get(&member).is_some_and(|since| *since <= dial.started)
        })
    }
}

/// A member's link ends, by peer. They are searched several times per packet, so the peer indices
/// are stored contiguously.
#[derive(Debug, Default)]
pub(super) struct LinkEnds {
    peers: Vec<u32>,
    ends: Vec<LinkEnd>,
}

impl LinkEnds {
    fn find(&self, peer: usize) -> Result<usize, usize> {
        self.peers.binary_search(&(peer as u32))
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = usize> {
        self.peers.iter().map(|peer| *peer as usize)
    }

    /// Returns the last receive time and the peer of the link that has been idle the longest.
    pub(super) fn longest_idle(&self) -> Option<(Mono, usize)> {
        self.ends.iter().map(|end| end.last_received).zip(self.peers()).min()
    }

    pub(super) fn get(&self, peer: usize) -> Option<&LinkEnd> {
        self.find(peer).ok().map(|at| &self.ends[at])
    }

    pub(super) fn get_mut(&mut self, peer: usize) -> Option<&mut LinkEnd> {
        self.find(peer).ok().map(|at| &mut self.ends[at])
    }

    pub(super) fn insert(&mut self, peer: usize, end: LinkEnd) {
        match self.find(peer) {
            Ok(at) => self.ends[at] = end,
            Err(at) => {
                // Grow in small steps, because doubling would leave much of the memory unused.
                if self.ends.len() == self.ends.capacity() {
                    self.ends.reserve_exact(self.ends.len() / 8 + 4);
                }
                self.peers.insert(at, peer as u32);
                self.ends.insert(at, end);
            }
        }
    }

    /// Removes the link to `peer`. Returns `true` if it existed.
    pub(super) fn remove(&mut self, peer: usize) -> bool {
        let Ok(at) = self.find(peer) else { return false };
        self.peers.remove(at);
        self.ends.remove(at);
        true
    }
}

#[derive(Debug)]
pub(super) struct LinkEnd {
    pub(super) generation: u32,
    /// Number of packets sent, used as the RNG counter for fault injection.
    pub(super) packets: u32,
    /// Time at which the last packet arrived.
    pub(super) last_received: Mono,
    /// Send time of the latest packet received. Outgoing packets acknowledge it.
    pub(super) acks: Mono,
    /// Send time of the last ping. Cleared when anything sent since then is acknowledged.
    pub(super) pinged: Option<Mono>,
    /// Send time of the ping for which QUIC is sending probes.
    pub(super) probing: Option<Mono>,
    /// Send time of the last frames, and the space left in their last packet. Frames sent at the
    /// same instant share packets.
    pub(super) burst: (Mono, u64),
    lanes: [LaneEnd; Lane::ALL.len()],
    /// Frames that arrived out of order or were refused.
    pub(super) early: Frames<Rc<[u8]>>,
    /// Frames with lost packets.
    pub(super) lost: Frames<LostFrame>,
}

/// One end of a lane.
#[derive(Debug, Default)]
pub(super) struct LaneEnd {
    /// Sequence number of the next outgoing frame.
    pub(super) next_out: u32,
    /// Bytes sent that the peer has not yet read.
    pub(super) in_flight: u32,
    /// Bytes that the peer has read but that have not yet been reported to the state machine.
    pub(super) written: u32,
    /// Sequence number of the next incoming frame.
    pub(super) next_in: u32,
    /// Whether the state machine has refused the next frame.
    pub(super) is_blocked: bool,
}

/// A map of frames by lane and sequence number. It does not allocate when empty, which is the
/// common case.
#[derive(Debug)]
pub(super) struct Frames<T>(Vec<((Lane, u32), T)>);

impl<T> Default for Frames<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Frames<T> {
    fn find(&self, lane: Lane, sequence: u32) -> Result<usize, usize> {
        self.0.binary_search_by_key(&(lane, sequence), |(key, _)| *key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Lane, u32, &T)> {
        self.0.iter().map(|((lane, sequence), frame)| (*lane, *sequence, frame))
    }

    pub(super) fn get(&self, lane: Lane, sequence: u32) -> Option<&T> {
        self.find(lane, sequence).ok().map(|at| &self.0[at].1)
    }

    pub(super) fn insert(&mut self, lane: Lane, sequence: u32, frame: T) {
        match self.find(lane, sequence) {
            Ok(at) => self.0[at].1 = frame,
            Err(at) => self.0.insert(at, ((lane, sequence), frame)),
        }
    }

    pub(super) fn remove(&mut self, lane: Lane, sequence: u32) -> Option<T> {
        let at = self.find(lane, sequence).ok()?;
        let (_, frame) = self.0.remove(at);
        if self.0.is_empty() {
            // Free the allocation.
            self.0 = Vec::new();
        }
        Some(frame)
    }
}

/// A frame awaiting retransmission.
#[derive(Debug)]
pub(super) struct LostFrame {
    /// Time at which the frame was last sent.
    pub(super) sent: Mono,
    pub(super) bytes: Rc<[u8]>,
    /// Number of packets that have not arrived.
    pub(super) packets: u32,
    /// Number of transmissions so far.
    pub(super) attempt: u32,
}

impl LinkEnd {
    pub(super) fn new(generation: u32, now: Mono) -> Self {
        Self {
            generation,
            packets: 0,
            last_received: now,
            acks: Mono::ORIGIN,
            pinged: None,
            probing: None,
            burst: (Mono::NEVER, 0),
            lanes: Default::default(),
            early: Frames::default(),
            lost: Frames::default(),
        }
    }

    /// Returns the next RNG counter value for fault injection on this link.
    pub(super) fn next_count(&mut self) -> u64 {
        self.packets += 1;
        (u64::from(self.generation) << 32) | u64::from(self.packets)
    }

    pub(super) fn lane(&mut self, lane: Lane) -> &mut LaneEnd {
        &mut self.lanes[lane as usize]
    }

    /// Returns the number of bytes on `lane` that the peer has not yet read.
    pub(super) fn in_flight(&self, lane: Lane) -> usize {
        self.lanes[lane as usize].in_flight as usize
    }
}
