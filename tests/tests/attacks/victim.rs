//! The core of one member that knows many others, and lying members with valid certificates.

use ifrit_core::{
    accusation::{self, Accusation},
    action::{Action, Notification},
    config::{Config, LocalIdentity, PersistedState, RecoveryPolicy, Seeds},
    crypto::{P256Signer, Signer, hash},
    event::{Event, Lane, Refused},
    id::{MemberId, NetworkId},
    mask::Mask,
    member::Member,
    note::{Fields, Note},
    params::Wish,
    seed::Seed,
    time::{Mono, Now, Wall},
};
use ifrit_node::pki::{Authority, RingVerifier};
use ifrit_sim::wire::{Bundle, records};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// 2026-01-01 in ms.
const START: Wall = Wall(1_767_225_600_000);
/// The epoch of a first note. Epochs are dates.
pub(crate) const FIRST: u64 = START.0;
const END: Wall = Wall(START.0 + 365 * 24 * 3600 * 1000);

/// A lying member, with its key and certificate.
pub(crate) struct Liar {
    pub(crate) id: MemberId,
    pub(crate) certificate: Vec<u8>,
    pub(crate) signer: P256Signer,
}

/// What happens to the victim's dials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dials {
    /// They fail at once.
    Fail,
    /// Nobody answers.
    Silence,
    /// They wait for their turn, which never comes.
    Wait,
}

/// The member under attack.
pub(crate) struct Victim {
    pub(crate) dials: Dials,
    /// The time of each dial.
    pub(crate) dialed: Vec<Mono>,
    pub(crate) member: Member,
    pub(crate) now: Mono,
    pub(crate) ca: Authority,
    pub(crate) notices: Vec<Notification>,
    /// Frames sent to each member, which has not read them yet.
    pub(crate) sent: BTreeMap<MemberId, Vec<(Lane, Vec<u8>)>>,
    taken: BTreeMap<MemberId, usize>,
}

pub(crate) fn id(n: u32) -> MemberId {
    MemberId(hash(b"attack id", &[&n.to_le_bytes()]))
}

impl Victim {
    /// The victim knows `members` others, and has joined.
    pub(crate) fn among(members: u32) -> Self {
        let mut victim = Self::told_of(0);
        victim.pass(Duration::from_millis(100));
        assert!(victim.member.view().joined(), "it was told of no contact");
        for n in 1..=members {
            victim.meet(n);
        }
        assert_eq!(victim.member.view().live() as u32, members + 1);
        victim
    }

    /// The victim knows nobody, and has this many contacts, which do not answer.
    pub(crate) fn told_of(seeds: u16) -> Self {
        let key = P256Signer::from_scalar(&[1; 32]).expect("in range");
        let ca = Authority::create(key, NetworkId([3; 32]), &Wish::default(), START, END).expect("a network");
        let me = liar(&ca, 0);
        let config = Config {
            root: ca.root().clone(),
            addrs: Vec::new(),
            tags: Vec::new(),
            seeds: Seeds::named(seeds),
            recovery: RecoveryPolicy::default(),
            verifier: Arc::new(RingVerifier),
        };
        let identity = LocalIdentity { certificate: me.certificate, signer: Box::new(me.signer) };
        let now = Now { mono: Mono(0), wall: START + Duration::from_secs(60) };
        let member = Member::new(config, identity, PersistedState::default(), Seed([5; 32]), now)
            .expect("a good identity");
        let mut victim = Self {
            dials: Dials::Fail,
            dialed: Vec::new(),
            member,
            now: Mono(0),
            ca,
            notices: Vec::new(),
            sent: BTreeMap::new(),
            taken: BTreeMap::new(),
        };
        victim.drain();
        victim
    }

    /// A member links to the victim, sends its note, and closes the link.
    pub(crate) fn meet(&mut self, n: u32) {
        let mut other = self.liar(n);
        let note = self.note(&mut other, FIRST);
        self.link(&other);
        let bundle = Bundle::of(other.id).certificate(&other.certificate).note(&note);
        self.frame(&other, &records(&[bundle])).expect("room");
        self.give(Event::LinkDown { member: other.id }).expect("never refused");
        self.sent.clear();
    }

    pub(crate) fn at(&self) -> Now {
        Now { mono: self.now, wall: START + Duration::from_secs(60) + self.now.since(Mono(0)) }
    }

    pub(crate) fn give(&mut self, event: Event<'_>) -> Result<(), Refused> {
        let taken = self.member.handle(self.at(), event);
        self.drain();
        taken
    }

    /// Handles all actions. Dials end as `dials` says, and nobody reads the frames.
    fn drain(&mut self) {
        loop {
            let mut gone = None;
            match self.member.poll_action() {
                Action::Dial { member, .. } => gone = Some(member),
                Action::Frame { to, lane, bytes } => {
                    self.sent.entry(to).or_default().push((lane, bytes.to_vec()));
                }
                Action::Notify(notice) => self.notices.push(notice),
                Action::Datagram { .. }
                | Action::Disconnect { .. }
                | Action::DialSeed { .. }
                | Action::Persist { .. } => {}
                Action::Wait { .. } => return,
            }
            let Some(member) = gone else { continue };
            self.dialed.push(self.now);
            if self.dials != Dials::Wait {
                self.member.handle(self.at(), Event::Dialing { member }).expect("never refused");
            }
            if self.dials == Dials::Fail {
                self.member.handle(self.at(), Event::LinkDown { member }).expect("never refused");
            }
        }
    }

    pub(crate) fn pass(&mut self, span: Duration) {
        self.now = self.now + span;
        self.give(Event::Wake).expect("never refused");
    }

    pub(crate) fn liar(&self, n: u32) -> Liar {
        liar(&self.ca, n)
    }

    pub(crate) fn link(&mut self, liar: &Liar) {
        self.give(Event::LinkUp { member: liar.id, certificate: &liar.certificate }).expect("room");
    }

    pub(crate) fn frame(&mut self, from: &Liar, bytes: &[u8]) -> Result<(), Refused> {
        self.give(Event::Frame { from: from.id, lane: Lane::Urgent, bytes })
    }

    /// Up to `count` ring neighbours. The victim accepts their gossip.
    pub(crate) fn neighbours(&self, count: usize) -> Vec<Liar> {
        let near: BTreeSet<MemberId> = self.member.view().neighbours().copied().collect();
        let all = (1..=self.member.view().known() as u32).map(|n| self.liar(n));
        all.filter(|liar| near.contains(&liar.id)).take(count).collect()
    }

    /// Sends a frame until the victim accepts it, as a link does.
    pub(crate) fn insist(&mut self, from: &Liar, bytes: &[u8]) {
        while self.frame(from, bytes) == Err(Refused::Backpressure) {
            self.pass(Duration::from_millis(5));
        }
    }

    pub(crate) fn note(&self, of: &mut Liar, epoch: u64) -> Note {
        note(&self.ca, of, epoch)
    }

    pub(crate) fn has_link(&self, liar: &Liar) -> bool {
        self.member.view().links().any(|id| *id == liar.id)
    }

    pub(crate) fn links(&self) -> usize {
        self.member.view().links().count()
    }

    /// A peer reads all frames that were sent to it.
    pub(crate) fn read(&mut self, liar: &Liar) {
        self.read_id(liar.id);
    }

    pub(crate) fn read_id(&mut self, member: MemberId) {
        for (lane, bytes) in self.sent.remove(&member).unwrap_or_default() {
            *self.taken.entry(member).or_default() += bytes.len();
            let bytes = bytes.len() as u32;
            self.give(Event::Written { member, lane, bytes }).expect("never refused");
        }
    }

    /// Bytes that a peer has read.
    pub(crate) fn read_by(&self, liar: &Liar) -> usize {
        self.taken.get(&liar.id).copied().unwrap_or(0)
    }

    pub(crate) fn my_epoch(&self) -> u64 {
        self.member.view().member(&id(0)).map_or(0, |me| me.epoch)
    }

    /// A valid accusation of a member, at the epoch that the victim knows.
    pub(crate) fn accusation(&self, by: &mut Liar, accused: MemberId, ring: u8) -> Accusation {
        let epoch = self.member.view().member(&accused).map_or(1, |member| member.epoch);
        let fields = accusation::Fields { accused, epoch, ring, accuser: by.id };
        fields.sign(&self.ca.root().params, &mut by.signer)
    }

    /// Bytes that a peer has not read yet.
    pub(crate) fn sent_to(&self, liar: &Liar) -> usize {
        self.sent.get(&liar.id).into_iter().flatten().map(|(_, bytes)| bytes.len()).sum()
    }
}

fn liar(ca: &Authority, n: u32) -> Liar {
    let scalar = hash(b"attack key", &[&n.to_le_bytes()]);
    let signer = P256Signer::from_scalar(&scalar).expect("in range");
    let certificate = ca.issue(&signer.public_key(), id(n), START, END, u64::from(n) + 2);
    Liar { id: id(n), certificate, signer }
}

fn note(ca: &Authority, of: &mut Liar, epoch: u64) -> Note {
    let params = ca.root().params;
    let fields = Fields {
        id: of.id,
        epoch,
        leaving: false,
        degraded: false,
        answers: false,
        mask: Mask::all(params.rings),
        addrs: vec!["10.0.0.1:7000".parse().expect("an address")],
        tags: Vec::new(),
    };
    fields.sign(&params, &mut of.signer)
}
