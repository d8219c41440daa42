//! Test harness: the core of one member with many known peers, and Byzantine members with valid
//! certificates.

use ifrit_core::{
    Action, ClusterId, Config, Input, Lane, LocalIdentity, MemberId, Mono, Notification, Now,
    PersistedState, Protocol, Refused, RngSeed, Seeds, Wall,
    crypto::{P256Signer, Signer, hash},
    params::ClusterSpec,
    records::{self, Accusation, Mask, Note, NoteFields},
};
use ifrit_node::pki::{Authority, RingVerifier};
use ifrit_sim::wire::{Bundle, records};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// 2026-01-01, in milliseconds since the Unix epoch.
const START: Wall = Wall::from_unix_millis(1_767_225_600_000);
/// Epoch of a member's first note. It is the victim's start time, so the member becomes live
/// without a liveness check (R13).
pub const FIRST_EPOCH: u64 = START.as_unix_millis();
const END: Wall = Wall::from_unix_millis(START.as_unix_millis() + 365 * 24 * 3600 * 1000);

/// A test-controlled member, with its key and certificate.
#[derive(Clone)]
pub struct TestPeer {
    pub id: MemberId,
    pub certificate: Vec<u8>,
    pub signer: P256Signer,
}

/// Outcome of the victim's dials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialOutcome {
    /// Dials fail immediately.
    Fail,
    /// Dials get no response.
    NoResponse,
}

/// The member under attack.
pub struct Victim {
    pub dials: DialOutcome,
    /// Time of each dial.
    pub dialed: Vec<Mono>,
    pub member: Protocol,
    pub now: Mono,
    pub ca: Authority,
    pub notices: Vec<Notification>,
    /// Unread frames sent to each member.
    pub sent: BTreeMap<MemberId, Vec<(Lane, Vec<u8>)>>,
    bytes_read: BTreeMap<MemberId, usize>,
}

pub fn id(n: u32) -> MemberId {
    MemberId(hash(b"attack id", &[&n.to_le_bytes()]))
}

impl Victim {
    /// Creates a victim that has joined and knows `members` peers.
    pub fn with_members(members: u32) -> Self {
        let mut victim = Self::with_seeds(0);
        victim.advance(Duration::from_millis(100));
        assert!(victim.member.view().joined(), "a member without contacts joins immediately");
        for n in 1..=members {
            victim.introduce(n);
        }
        assert_eq!(victim.member.view().live() as u32, members + 1);
        victim
    }

    /// Creates a victim that knows no peers and has `seeds` unresponsive contacts.
    pub fn with_seeds(seeds: u16) -> Self {
        let key = P256Signer::from_scalar(&[1; 32]).expect("scalar is in range");
        let ca = Authority::create(key, ClusterId([3; 32]), &ClusterSpec::default(), START, END)
            .expect("cluster parameters are valid");
        let me = peer(&ca, 0);
        let mut config = Config::new(ca.root().clone());
        config.seeds = Seeds::named(seeds);
        config.verifier = Arc::new(RingVerifier);
        let identity = LocalIdentity { certificate: me.certificate, signer: Box::new(me.signer) };
        let now = Now { mono: Mono::ORIGIN, wall: START };
        let member =
            Protocol::new(config, identity, PersistedState::default(), RngSeed([5; 32]), now)
                .expect("identity is valid");
        let mut victim = Self {
            dials: DialOutcome::Fail,
            dialed: Vec::new(),
            member,
            now: Mono::ORIGIN,
            ca,
            notices: Vec::new(),
            sent: BTreeMap::new(),
            bytes_read: BTreeMap::new(),
        };
        victim.drain();
        victim
    }

    /// Links member `n` to the victim, sends its note, and closes the link.
    pub fn introduce(&mut self, n: u32) {
        let mut other = self.peer(n);
        let note = self.note(&mut other, FIRST_EPOCH);
        self.link(&other);
        let bundle = Bundle::of(other.id).certificate(&other.certificate).note(&note);
        self.frame(&other, &records(&[bundle])).expect("victim has capacity");
        self.handle(Input::LinkDown { member: other.id }).expect("input is never rejected");
        self.sent.clear();
    }

    pub fn at(&self) -> Now {
        Now { mono: self.now, wall: START + self.now.since(Mono::ORIGIN) }
    }

    pub fn handle(&mut self, input: Input<'_>) -> Result<(), Refused> {
        let result = self.member.handle(self.at(), input);
        self.drain();
        result
    }

    /// Processes all pending actions. Dials complete according to `dials`, and frames are left
    /// unread.
    fn drain(&mut self) {
        loop {
            let mut dial_target = None;
            match self.member.poll_action() {
                Action::Dial { member, addr } => dial_target = Some((member, addr)),
                Action::Frame { to, lane, bytes } => {
                    self.sent.entry(to).or_default().push((lane, bytes));
                }
                Action::Notify(notice) => self.notices.push(notice),
                Action::Datagram { .. }
                | Action::Packet { .. }
                | Action::Disconnect { .. }
                | Action::DialSeed { .. }
                | Action::Persist { .. } => {}
                Action::Wait { .. } => return,
            }
            let Some((member, addr)) = dial_target else { continue };
            self.dialed.push(self.now);
            if self.dials == DialOutcome::Fail {
                self.member
                    .handle(
                        self.at(),
                        Input::DialFailed { member, addr, error: ifrit_core::LinkError::Refused },
                    )
                    .expect("input is never rejected");
            }
        }
    }

    pub fn advance(&mut self, span: Duration) {
        self.now = self.now + span;
        self.handle(Input::Wake).expect("input is never rejected");
    }

    pub fn peer(&self, n: u32) -> TestPeer {
        peer(&self.ca, n)
    }

    pub fn link(&mut self, peer: &TestPeer) {
        self.handle(Input::LinkUp { member: peer.id, certificate: &peer.certificate })
            .expect("victim has capacity");
    }

    pub fn frame(&mut self, from: &TestPeer, bytes: &[u8]) -> Result<(), Refused> {
        self.handle(Input::Frame { from: from.id, lane: Lane::Urgent, bytes })
    }

    /// Returns up to `count` ring neighbours, whose gossip the victim accepts.
    pub fn neighbours(&self, count: usize) -> Vec<TestPeer> {
        let neighbours: BTreeSet<MemberId> = self.member.view().neighbours().copied().collect();
        let all = (1..=self.member.view().known() as u32).map(|n| self.peer(n));
        all.filter(|peer| neighbours.contains(&peer.id)).take(count).collect()
    }

    /// Retries a frame until the victim accepts it, as a real link would.
    pub fn send_with_retry(&mut self, from: &TestPeer, bytes: &[u8]) {
        while self.frame(from, bytes) == Err(Refused::Backpressure) {
            self.advance(Duration::from_millis(5));
        }
    }

    pub fn note(&self, of: &mut TestPeer, epoch: u64) -> Note {
        note(&self.ca, of, epoch)
    }

    pub fn has_link(&self, peer: &TestPeer) -> bool {
        self.member.view().links().any(|id| *id == peer.id)
    }

    pub fn links(&self) -> usize {
        self.member.view().links().count()
    }

    /// Simulates `peer` reading all frames sent to it.
    pub fn read(&mut self, peer: &TestPeer) {
        self.read_id(peer.id);
    }

    pub fn read_id(&mut self, member: MemberId) {
        for (lane, bytes) in self.sent.remove(&member).unwrap_or_default() {
            *self.bytes_read.entry(member).or_default() += bytes.len();
            let bytes = bytes.len() as u32;
            self.handle(Input::Written { member, lane, bytes }).expect("input is never rejected");
        }
    }

    /// Returns the number of bytes that `peer` has read.
    pub fn read_by(&self, peer: &TestPeer) -> usize {
        self.bytes_read.get(&peer.id).copied().unwrap_or(0)
    }

    pub fn my_epoch(&self) -> u64 {
        self.member.view().member(&id(0)).map_or(0, |me| me.epoch)
    }

    /// Signs an accusation against `accused` at the epoch known to the victim.
    pub fn accusation(&self, by: &mut TestPeer, accused: MemberId, ring: u8) -> Accusation {
        let epoch = self.member.view().member(&accused).map_or(1, |member| member.epoch);
        let fields = records::AccusationFields { accused, epoch, ring, accuser: by.id };
        fields.sign(&self.ca.root().params, &mut by.signer)
    }

    /// Returns the number of bytes that `peer` has not read yet.
    pub fn sent_to(&self, peer: &TestPeer) -> usize {
        self.sent.get(&peer.id).into_iter().flatten().map(|(_, bytes)| bytes.len()).sum()
    }
}

fn peer(ca: &Authority, n: u32) -> TestPeer {
    let scalar = hash(b"attack key", &[&n.to_le_bytes()]);
    let signer = P256Signer::from_scalar(&scalar).expect("scalar is in range");
    let certificate = ca.issue(&signer.public_key(), id(n), START, END, u64::from(n) + 2);
    TestPeer { id: id(n), certificate, signer }
}

fn note(ca: &Authority, of: &mut TestPeer, epoch: u64) -> Note {
    let params = ca.root().params;
    let fields = NoteFields {
        id: of.id,
        epoch,
        leaving: false,
        draining: false,
        rebuttal: false,
        mask: Mask::all(params.rings),
        addrs: vec!["10.0.0.1:7000".parse().expect("address is valid")],
        tags: Vec::new(),
        generation: None,
        values: None,
    };
    fields.sign(&params, &mut of.signer)
}
