//! The state of one end of a link.

use crate::world::event::Dial;
use ifrit_core::{event::Lane, id::MemberId, time::Mono};
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

/// All links of one member.
#[derive(Debug, Default)]
pub(super) struct Endpoint {
    pub(super) links: LinkEnds,
    /// Links that are up at the acceptor, by peer: their generation, and when this dialer sees them up.
    pub(super) connecting: BTreeMap<usize, (u32, Mono)>,
    /// The members for which the state machine waits.
    pub(super) dialing: BTreeSet<MemberId>,
    /// Members that dials will probably not reach.
    pub(super) doubtful: BTreeSet<usize>,
    /// Whether a look for silent links is planned.
    pub(super) is_checked: bool,
    /// Bytes sent, headers included.
    pub(super) sent: u64,
}

impl Endpoint {
    /// The generation of the link to `peer` that is up here, or soon will be.
    pub(super) fn generation(&self, peer: usize) -> Option<u32> {
        let up = self.links.get(peer).map(|end| end.generation);
        up.or_else(|| self.connecting.get(&peer).map(|(generation, _)| *generation))
    }

    /// Whether the state machine still wants this dial.
    pub(super) fn wants(&self, dial: &Dial) -> bool {
        dial.expect.is_none_or(|member| self.dialing.contains(&member))
    }
}

/// The ends of links at one member, by peer. They are searched several times for each packet, so the numbers of the
/// peers are close together.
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

    /// The link that has been silent for longest: since when, and its peer.
    pub(super) fn most_silent(&self) -> Option<(Mono, usize)> {
        self.ends.iter().map(|end| end.heard).zip(self.peers()).min()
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
                if self.ends.len() == self.ends.capacity() {
                    self.ends.reserve_exact(self.ends.len() / 8 + 4);
                }
                self.peers.insert(at, peer as u32);
                self.ends.insert(at, end);
            }
        }
    }

    /// Returns whether there was one.
    pub(super) fn remove(&mut self, peer: usize) -> bool {
        let found = self.find(peer);
        if let Ok(at) = found {
            self.peers.remove(at);
            self.ends.remove(at);
        }
        found.is_ok()
    }
}

#[derive(Debug)]
pub(super) struct LinkEnd {
    pub(super) generation: u32,
    /// Packets sent: the counter of fault decisions.
    pub(super) packets: u32,
    /// When the last packet arrived.
    pub(super) heard: Mono,
    /// When the latest packet that arrived had been sent. Own packets acknowledge it.
    pub(super) acks: Mono,
    /// When the last ping was sent, until something sent since is acknowledged.
    pub(super) pinged: Option<Mono>,
    /// The ping for which QUIC sends probes.
    pub(super) probing: Option<Mono>,
    /// The moment of the last frames, and the room left in their last packet: frames of one moment share
    /// packets.
    pub(super) burst: (Mono, u64),
    lanes: [LaneEnd; Lane::ALL.len()],
    /// Frames that arrived too early, or were refused.
    pub(super) early: Frames<Rc<[u8]>>,
    /// Frames out of which packets were lost.
    pub(super) lost: Frames<LostFrame>,
}

/// One end of a lane.
#[derive(Debug, Default)]
pub(super) struct LaneEnd {
    /// The sequence number of the next frame out.
    pub(super) next_out: u32,
    /// Bytes sent that the peer has not read.
    pub(super) under_way: u32,
    /// Bytes that the peer has read, and that the state machine does not know about yet.
    pub(super) written: u32,
    /// The sequence number of the next frame in.
    pub(super) next_in: u32,
    /// The state machine has refused the next frame.
    pub(super) is_blocked: bool,
}

/// Some frames of a link, by lane and sequence number. Most links have none, and then this takes no memory.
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
        let (_, frame) = self.0.remove(self.find(lane, sequence).ok()?);
        if self.0.is_empty() {
            self.0 = Vec::new();
        }
        Some(frame)
    }
}

/// A frame that must be sent again.
#[derive(Debug)]
pub(super) struct LostFrame {
    /// When it was last sent.
    pub(super) sent: Mono,
    pub(super) bytes: Rc<[u8]>,
    /// Packets that have not arrived.
    pub(super) packets: u32,
    /// How often it was sent.
    pub(super) attempt: u32,
}

impl LinkEnd {
    pub(super) fn new(generation: u32, now: Mono) -> Self {
        Self {
            generation,
            packets: 0,
            heard: now,
            acks: Mono(0),
            pinged: None,
            probing: None,
            burst: (Mono::NEVER, 0),
            lanes: Default::default(),
            early: Frames::default(),
            lost: Frames::default(),
        }
    }

    /// The number of the next fault decision on this link.
    pub(super) fn count(&mut self) -> u64 {
        self.packets += 1;
        u64::from(self.generation) << 32 | u64::from(self.packets)
    }

    pub(super) fn lane(&mut self, lane: Lane) -> &mut LaneEnd {
        &mut self.lanes[lane as usize]
    }

    /// Bytes of a lane that the peer has not read.
    pub(super) fn under_way(&self, lane: Lane) -> usize {
        self.lanes[lane as usize].under_way as usize
    }
}
