//! Fuzzes one member's core against attackers that can forge any signature. Arbitrary events arrive
//! in any order and at any rate.

use crate::{
    Choices,
    world::{Credentials, FakeSigner, FakeVerifier, START, WORLD, YEAR},
};
use ifrit_core::{
    Action, Command, Config, FRAME_MAX, Input, Lane, LocalIdentity, MemberId, Mono, Now, Persist,
    PersistedState, Protocol, RngSeed, Seeds, Wall,
    crypto::{PublicKey, Signature, Signer},
    internals::{
        BODY_ANSWER, BODY_PROBE, BODY_RESEED, BODY_VERSION, SIGNS_PER_INPUT, VERIFIES_PER_INPUT,
    },
    recorder::{Recorder, replay},
    records::{self, Accusation, Mask, Note},
};
use ifrit_sim::wire::{self, Bundle};
use std::{
    collections::BTreeMap,
    mem,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex},
    time::Duration,
};

/// The source of all packets.
const SOURCE: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 7000);
/// Maximum number of actions per input; more is treated as an infinite loop.
const ACTIONS_MAX: usize = 100_000;
/// Maximum number of wake-ups at a single instant. Draining a full inbox takes 16.
const WAKES_MAX: usize = 3000;
/// Capacity of the recording buffer; large enough for any fuzzer input.
const RECORD_CAPACITY: usize = 16 * 1024 * 1024;

/// Notes signed by the member, keyed by epoch.
type Signed = Arc<Mutex<BTreeMap<u64, Vec<u8>>>>;

/// Signer for the member under attack. Validates every message that it signs.
#[derive(Debug)]
struct CheckingSigner {
    signer: FakeSigner,
    notes: Signed,
}

impl Signer for CheckingSigner {
    fn sign(&mut self, message: &[u8]) -> Signature {
        let (me, params) = (WORLD.members[0].id, WORLD.params());
        let signature = self.signer.sign(message);
        if let [BODY_VERSION, BODY_RESEED, ..] = message {
            return signature;
        }
        let bytes = [message, &signature.0].concat();
        if let Ok(accusation) = Accusation::parse(&bytes, &params) {
            assert_eq!(accusation.accuser, me, "member must only sign its own accusations");
            return signature;
        }
        let note =
            Note::parse(&bytes, &params).expect("member only signs valid notes and accusations");
        assert_eq!(note.id(), me, "member must only sign its own notes");
        let before =
            self.notes.lock().expect("lock is not poisoned").insert(note.epoch(), message.to_vec());
        assert!(
            before.is_none_or(|before| before == message),
            "conflicting notes for epoch {}",
            note.epoch()
        );
        signature
    }

    fn public_key(&self) -> PublicKey {
        self.signer.public_key()
    }
}

struct Run {
    member: Protocol,
    /// Recorder, if the run is being recorded. A recorded run must replay identically.
    recorder: Option<Recorder>,
    notes: Signed,
    now: Mono,
    /// Wall clock skew in milliseconds.
    skew: i64,
    until: Option<Mono>,
    stored: PersistedState,
    /// Epoch of each member's latest note.
    epochs: Vec<u64>,
    sent: Vec<(MemberId, Lane, Vec<u8>)>,
    dials: Vec<(MemberId, SocketAddr)>,
    /// Probes and answers that the member has sent.
    packets: Vec<Vec<u8>>,
    saved: Vec<u64>,
}

fn start(
    seeds: u16,
    stored: &PersistedState,
    notes: &Signed,
    now: Now,
    recorded: bool,
) -> (Protocol, Option<Recorder>) {
    let me = &WORLD.members[0];
    let mut config = Config::new(WORLD.ca.root().clone());
    config.seeds = Seeds::named(seeds);
    config.verifier = Arc::new(FakeVerifier);
    let signer =
        Box::new(CheckingSigner { signer: FakeSigner(me.public), notes: Arc::clone(notes) });
    let identity = LocalIdentity { certificate: me.certificate.clone(), signer };
    let (stored, seed) = (stored.clone(), RngSeed([5; 32]));
    if recorded {
        let (member, recorder) =
            Recorder::start(config, identity, stored, seed, now, RECORD_CAPACITY)
                .expect("identity is valid");
        return (member, Some(recorder));
    }
    (Protocol::new(config, identity, stored, seed, now).expect("identity is valid"), None)
}

impl Run {
    fn new(seeds: u16, recorded: bool) -> Self {
        let (notes, stored) = (Signed::default(), PersistedState::default());
        let now = Now { mono: Mono::ORIGIN, wall: START + Duration::from_secs(60) };
        let (member, recorder) = start(seeds, &stored, &notes, now, recorded);
        let mut run = Self {
            member,
            recorder,
            notes,
            now: now.mono,
            skew: 0,
            until: None,
            stored,
            epochs: vec![START.as_unix_millis(); WORLD.members.len()],
            sent: Vec::new(),
            dials: Vec::new(),
            packets: Vec::new(),
            saved: Vec::new(),
        };
        run.drain();
        run
    }

    fn at(&self) -> Now {
        let wall = START + Duration::from_secs(60) + self.now.since(Mono::ORIGIN);
        Now {
            mono: self.now,
            wall: Wall::from_unix_millis(wall.as_unix_millis().saturating_add_signed(self.skew)),
        }
    }

    fn handle(&mut self, input: Input<'_>) {
        let (now, before) = (self.at(), self.member.counters());
        // The checks below also apply to rejected events.
        let _ = match &mut self.recorder {
            Some(recorder) => recorder.handle(&mut self.member, now, input),
            None => self.member.handle(now, input),
        };
        self.drain();
        let after = self.member.counters();
        assert!(after.verified - before.verified <= u64::from(VERIFIES_PER_INPUT), "{after:?}");
        assert!(after.signed - before.signed <= u64::from(SIGNS_PER_INPUT), "{after:?}");
        for (name, used, max) in self.member.view().load().each() {
            assert!(used <= max, "{name}: {used} exceeds the limit of {max}");
        }
    }

    fn drain(&mut self) {
        for _ in 0..ACTIONS_MAX {
            let action = match &mut self.recorder {
                Some(recorder) => recorder.poll_action(&mut self.member),
                None => self.member.poll_action(),
            };
            match action {
                Action::Frame { to, lane, bytes } => {
                    assert!(bytes.len() <= FRAME_MAX, "oversized frame: {} B", bytes.len());
                    self.sent.push((to, lane, bytes));
                }
                Action::Packet { bytes, .. } => self.packets.push(bytes),
                Action::Dial { member, addr } => self.dials.push((member, addr)),
                Action::Persist { seq, what } => {
                    if let Persist::EpochCeiling(ceiling) = what {
                        self.stored.epoch_ceiling = ceiling;
                    }
                    self.saved.push(seq);
                }
                Action::Datagram { .. }
                | Action::DialSeed { .. }
                | Action::Disconnect { .. }
                | Action::Notify(_) => {}
                Action::Wait { until, .. } => {
                    self.until = until;
                    return;
                }
            }
        }
        panic!("member produced an unbounded number of actions");
    }

    /// Wakes the member until its next deadline is in the future. Panics if this takes more than
    /// [`WAKES_MAX`] wake-ups.
    fn settle(&mut self) {
        for _ in 0..WAKES_MAX {
            if self.until.is_none_or(|until| until > self.now) {
                return;
            }
            self.handle(Input::Wake);
        }
        panic!("member keeps requesting wake-ups at the same instant");
    }

    fn advance(&mut self, span: Duration) {
        self.now = self.now + span;
        self.handle(Input::Wake);
    }

    /// Simulates a process restart from the persisted state.
    fn restart(&mut self, seeds: u16) {
        // A member fails to start if it is revoked, or if its certificate has expired according to
        // its local clock.
        let may_be_expired = self.skew != 0 || self.at().wall > START + YEAR;
        if may_be_expired || self.member.view().revocations().sequence() > 0 {
            return;
        }
        self.verify_replay();
        self.stored.records.clear();
        self.member.view().snapshot(&mut self.stored.records);
        let recorded = self.recorder.is_some();
        (self.member, self.recorder) = start(seeds, &self.stored, &self.notes, self.at(), recorded);
        self.dials.clear();
        self.saved.clear();
        self.drain();
    }

    fn verify_replay(&mut self) {
        let Some(recorder) = &mut self.recorder else { return };
        recorder.finish();
        let trace = recorder.take();
        replay(&trace, Arc::new(FakeVerifier)).expect("replay is deterministic");
    }

    fn frame(&mut self, from: usize, lane: Lane, bytes: &[u8]) {
        self.handle(Input::Frame { from: WORLD.members[from].id, lane, bytes });
    }
}

fn pick_member(choices: &mut Choices<'_>) -> &'static Credentials {
    &WORLD.members[choices.below(WORLD.members.len())]
}

/// Picks between one and `max` distinct members.
fn pick_ids(choices: &mut Choices<'_>, max: usize) -> Vec<MemberId> {
    let (first, count) = (choices.below(WORLD.members.len()), 1 + choices.below(max));
    (first..first + count).map(|n| WORLD.members[n % WORLD.members.len()].id).collect()
}

/// Generates a note signed by the member at index `of`.
fn note(choices: &mut Choices<'_>, run: &mut Run, of: usize) -> Note {
    let (params, owner) = (WORLD.params(), &WORLD.members[of]);
    let (step, flags, disabled) = (choices.byte(), choices.byte(), choices.byte());
    run.epochs[of] = match step {
        255 => u64::MAX,
        240..255 => run.epochs[of].saturating_sub(u64::from(step - 240) * 1000),
        200..240 => run.at().wall.as_unix_millis().saturating_add(u64::from(step - 200) * 60_000),
        _ => run.epochs[of].saturating_add(u64::from(step)),
    };
    let mut mask = Mask::all(params.rings);
    for ring in (0..params.rings).filter(|ring| disabled >> ring & 1 == 1) {
        mask.disable(ring);
    }
    let addrs = (0..flags >> 6).map(|n| ([10, 0, 0, n], 7000).into()).collect();
    let fields = records::NoteFields {
        id: owner.id,
        epoch: run.epochs[of],
        leaving: flags & 1 == 1,
        draining: flags & 0x80 != 0,
        rebuttal: flags & 4 == 4,
        mask,
        addrs,
        tags: vec![flags; usize::from(flags >> 3 & 7)],
        generation: None,
        values: None,
    };
    fields.sign(&params, &mut FakeSigner(owner.public))
}

/// Generates records about one member, any of which may be false.
fn bundle(choices: &mut Choices<'_>, run: &mut Run) -> Bundle {
    let (of, flags, params) = (choices.below(WORLD.members.len()), choices.byte(), WORLD.params());
    let owner = &WORLD.members[of];
    let mut bundle = Bundle::of(owner.id);
    if flags & 1 == 1 {
        bundle =
            bundle.certificate(if flags & 128 == 0 { &owner.certificate } else { &owner.renewed });
    }
    if flags & 2 == 2 {
        bundle = bundle.note(&note(choices, run, of));
    }
    for _ in 0..flags >> 2 & 7 {
        let (by, ring) =
            (&WORLD.members[choices.below(WORLD.members.len())], choices.byte() % params.rings);
        let epoch =
            run.member.view().member(&owner.id).map_or(run.epochs[of], |member| member.epoch);
        let fields = records::AccusationFields { accused: owner.id, epoch, ring, accuser: by.id };
        bundle = bundle.accusation(&fields.sign(&params, &mut FakeSigner(by.public)));
    }
    bundle
}

/// Applies one event, or a few related events.
fn step(choices: &mut Choices<'_>, run: &mut Run) {
    let op = choices.byte();
    let lane = Lane::ALL[usize::from(op / 32) % Lane::ALL.len()];
    match op % 32 {
        0 => run.advance(Duration::from_millis(u64::from(choices.byte()) * 4)),
        1 => run.advance(Duration::from_millis(u64::from(choices.number()))),
        2 => run.advance(Duration::from_secs(u64::from(choices.number()) * 2)),
        3 | 4 => {
            let peer = pick_member(choices);
            let certificate = if op < 128 { &peer.certificate } else { &peer.renewed };
            run.handle(Input::LinkUp { member: peer.id, certificate });
        }
        5 => run.handle(Input::LinkDown { member: pick_member(choices).id }),
        6 => run.handle(Input::NeedLink { member: pick_member(choices).id }),
        7 => {
            let (from, len) = (choices.below(WORLD.members.len()), usize::from(choices.byte()));
            run.frame(from, lane, choices.bytes(len));
        }
        // Wills are accepted from any sender.
        8 if op >= 128 => {
            let (of, number) = (choices.below(WORLD.members.len()), usize::from(choices.byte()));
            let note = note(choices, run, of);
            let mut signer = FakeSigner(WORLD.members[of].public);
            let mut wills = note.wills(&mut signer).map(|(_, will)| will);
            if let Some(will) = wills.nth(number % 16) {
                run.handle(Input::Packet { from: SOURCE, local: None, bytes: will.bytes() });
            }
        }
        // Turns a recent probe or answer into an arbitrary packet that may have a valid nonce.
        8 if op >= 64 => {
            let mut packet = run.packets.pop().unwrap_or_else(|| {
                [&[BODY_VERSION, BODY_PROBE], &WORLD.params().id.0[..8], &run.member.view().me().0]
                    .concat()
            });
            packet[1] = [BODY_PROBE, BODY_ANSWER][choices.below(2)];
            packet.truncate(34);
            let (len, padding) = (choices.below(128), choices.below(256));
            packet.extend(choices.bytes(len));
            packet.resize(packet.len() + padding, 0);
            run.handle(Input::Packet { from: SOURCE, local: None, bytes: &packet });
        }
        8 => {
            let (from, len) = (pick_member(choices).id, choices.below(64));
            run.handle(Input::Datagram { from, bytes: choices.bytes(len) });
        }
        9..=15 => {
            let (from, count) = (choices.below(WORLD.members.len()), 1 + choices.below(5));
            let bundles: Vec<Bundle> = (0..count).map(|_| bundle(choices, run)).collect();
            run.frame(from, lane, &wire::records(&bundles));
        }
        16..=19 => {
            let (from, ids) = (choices.below(WORLD.members.len()), pick_ids(choices, 8));
            let frame = match op % 32 {
                16 => wire::announce(&ids, choices.byte()),
                17 => wire::want(&ids),
                18 => wire::redirect(&ids, choices.byte()),
                _ => wire::up_to_date(&ids),
            };
            run.frame(from, lane, &frame);
        }
        20 => {
            let (from, number) = (choices.below(WORLD.members.len()), u64::from(choices.number()));
            let frame = match number % 4 {
                0 => wire::hello(number),
                1 => wire::hello(run.member.view().epoch()),
                2 => wire::clock(START.as_unix_millis() + (number << 10)),
                _ => wire::holds(number, [number as u8; 8]),
            };
            run.frame(from, lane, &frame);
        }
        // Reflect one of the member's own frames back to it, slightly mutated.
        21 | 22 => {
            let (from, at, flip) =
                (choices.below(WORLD.members.len()), choices.number(), choices.byte());
            if let Some((_, lane, mut bytes)) = run.sent.pop() {
                let at = usize::from(at) % bytes.len();
                bytes[at] ^= flip;
                run.frame(from, lane, &bytes);
            }
        }
        23 => {
            let round_trip = Duration::from_millis(choices.byte().into());
            run.handle(Input::PeerAlive { member: pick_member(choices).id, round_trip });
        }
        24 => {
            if let Some((member, addr)) = run.dials.pop() {
                run.handle(Input::DialFailed {
                    member,
                    addr,
                    error: ifrit_core::LinkError::Refused,
                });
            }
        }
        25 => {
            for (member, lane, bytes) in mem::take(&mut run.sent) {
                run.handle(Input::Written { member, lane, bytes: bytes.len() as u32 });
            }
        }
        26 => {
            if let Some(seq) = run.saved.pop() {
                run.handle(Input::Persisted { seq });
            }
        }
        27 => {
            let (sequence, out, from) =
                (u64::from(choices.byte()) + 1, choices.number(), pick_member(choices).id);
            let revoked = WORLD.members.iter().enumerate().filter(|(n, _)| out >> n & 1 == 1);
            let entries = revoked
                .map(|(_, peer)| records::RevocationEntry {
                    id: peer.id,
                    until: Wall::from_unix_millis(u64::MAX),
                })
                .collect();
            let succession =
                if sequence % 4 == 0 { WORLD.next.root().bundle() } else { Vec::new() };
            let mut signer = FakeSigner(WORLD.ca.root().key);
            let fields = records::RevocationFields { sequence, entries, succession };
            let list =
                fields.sign(&WORLD.params(), &mut signer).expect("list is within the size limit");
            run.handle(Input::Frame { from, lane, bytes: &wire::revocations(&list) });
        }
        28 => {
            run.skew = i64::from(choices.byte() as i8) * 100_000;
            run.handle(Input::Wake);
        }
        29 => run.restart(u16::from(choices.byte() % 4)),
        30 => {
            let seed = u16::from(choices.byte() % 4);
            let member = pick_member(choices).id;
            run.handle(if seed == 0 {
                Input::SeedDown { seed }
            } else {
                Input::SeedUp { seed: seed - 1, member }
            });
        }
        _ => {
            let number = choices.byte();
            run.handle(Input::Command(match number % 8 {
                0 => Command::SetTags(vec![number; 3]),
                1 => Command::SetSeeds(Seeds::named(u16::from(number / 8))),
                2 => Command::SetCertificate(WORLD.members[0].renewed.clone()),
                3 => Command::SetAddrs(vec![([10, 0, 0, number], 1).into()]),
                4 => Command::SetRoot(WORLD.next.root().bundle()),
                5 => Command::SetRevocations(choices.bytes(200).to_vec()),
                6 if number > 250 => Command::Leave,
                6 if number > 245 => Command::PrepareLeave,
                6 if number > 235 => Command::SetDraining(number > 240),
                _ => return,
            }));
        }
    }
}

pub(crate) fn run(bytes: &[u8]) {
    let mut choices = Choices(bytes);
    let mode = choices.byte();
    let mut run = Run::new(u16::from(mode & 3), mode >= 192);
    run.advance(Duration::from_millis(100));
    if mode & 4 == 0 {
        for (n, peer) in WORLD.members.iter().enumerate().skip(1) {
            run.handle(Input::LinkUp { member: peer.id, certificate: &peer.certificate });
            let note = note(&mut Choices(&[]), &mut run, n);
            let bundle = Bundle::of(peer.id).certificate(&peer.certificate).note(&note);
            run.frame(n, Lane::Urgent, &wire::records(&[bundle]));
        }
    }
    while !choices.is_empty() {
        step(&mut choices, &mut run);
        run.settle();
    }
    run.advance(Duration::from_secs(3));
    run.settle();
    let view = run.member.view();
    assert!(view.live() <= view.known() && view.members().count() == view.known());
    for peer in &WORLD.members {
        let state = view.state_of(&peer.id);
        assert_eq!(view.member(&peer.id).map(|member| member.state), state);
        assert!(
            view.explain(&peer.id)
                .is_none_or(|explanation| Some(explanation.suspicion.member.state) == state)
        );
    }
    run.verify_replay();
}
