//! Checks that this version's encodings match the examples in docs/internals/wire.md byte for byte.
//! Any change breaks compatibility with deployed members.

use crate::{
    ClusterId, MemberId, Wall,
    codes::{DATAGRAM_PACKET, HASH_BUCKET, HASH_LEAF, HASH_RING},
    crypto::{P256Signer, ShortHash, Signature, Signed, Signer, hash},
    liveness::packet,
    membership::fixture,
    merkle::{
        Prefix, Trie,
        sync::{RemoteNode, SyncRequest, SyncResponse},
    },
    messages::MessageFrame,
    params::{ClusterParams, ClusterSpec},
    records::{
        accusation, application_body,
        broadcast::{BroadcastMessage, SeriesId},
        cause::Cause,
        mask::Mask,
        note,
        revocation::{self, RevocationEntry},
        values::ValueSet,
    },
    rings::Rings,
    wire::{
        AdvertisedSet, Bundle, Datagram, Frame, Hello, Kind, Summary, ValuesDigest, Want,
        pack::pack,
    },
};
use alloc::{boxed::Box, collections::BTreeMap, format, string::String, vec, vec::Vec};
use data_encoding::HEXLOWER;
use std::sync::LazyLock;

/// Read at run time, because the published crate does not contain the document.
static WIRE_SPEC: LazyLock<String> = LazyLock::new(|| {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/internals/wire.md");
    std::fs::read_to_string(path).expect("the test runs in the repository")
});

const CLUSTER: ClusterId = ClusterId([3; 32]);
const ME: MemberId = MemberId([1; 32]);
const OTHER: MemberId = MemberId([2; 32]);
/// 2026-01-01.
const EPOCH: u64 = 1_767_225_600_000;

/// Returns the examples by name, excluding those for the node crate. The first word of each line is
/// hex, unless the line starts with `=`.
fn examples() -> BTreeMap<&'static str, Vec<u8>> {
    let core_kinds = ["record", "params", "pairs", "frame", "datagram", "hash"];
    let blocks = WIRE_SPEC.split("\n```vector ").skip(1).filter_map(|block| {
        let (name, rest) = block.split_once('\n')?;
        let lines = rest.split("\n```").next()?.lines().filter(|line| !line.starts_with('='));
        let hex: String = lines.filter_map(|line| line.split_whitespace().next()).collect();
        let is_core = core_kinds.contains(&name.split(' ').next()?);
        is_core.then(|| (name, HEXLOWER.decode(hex.as_bytes()).expect(name)))
    });
    blocks.collect()
}

fn cluster() -> ClusterParams {
    let spec =
        ClusterSpec { epsilon_ppm: 1_000, values_rate: Some(2_000), ..ClusterSpec::default() };
    ClusterParams::new(CLUSTER, &spec).expect("default spec is valid")
}

fn signer() -> P256Signer {
    P256Signer::from_scalar(&[7; 32]).expect("valid scalar")
}

struct Records {
    note: note::Note,
    accusation: accusation::Accusation,
    list: revocation::Revocations,
    values: ValueSet,
}

impl Records {
    fn new() -> Self {
        let (cluster, mut signer) = (cluster(), signer());
        let mut mask = Mask::all(cluster.rings);
        mask.disable(2);
        let addrs = ["192.0.2.1:8400", "[2001:db8::1]:8400"]
            .map(|addr| addr.parse().expect("valid address"));
        let note = note::NoteFields {
            id: ME,
            epoch: EPOCH,
            leaving: false,
            draining: false,
            rebuttal: true,
            mask,
            addrs: addrs.into(),
            tags: b"web".to_vec(),
            generation: Some(EPOCH - 15),
            values: Some(EPOCH + 1),
        };
        let accusation =
            accusation::AccusationFields { accused: OTHER, epoch: EPOCH, ring: 2, accuser: ME };
        let entry = RevocationEntry { id: OTHER, until: Wall(EPOCH + 1) };
        let list =
            revocation::RevocationFields { sequence: 7, entries: vec![entry], succession: vec![] };
        let mut set =
            |number, previous: Option<&ValueSet>, pairs: &[(&'static str, &'static [u8])]| {
                let pairs = pairs.iter().copied();
                ValueSet::sign(&cluster, &ME, number, previous, pairs, &mut signer)
            };
        let first = set(EPOCH, None, &[("old", b"1"), ("port", b"8400")]);
        let values = set(EPOCH + 1, Some(&first), &[("port", b"8400")]);
        Self {
            note: note.sign(&cluster, &mut signer),
            accusation: accusation.sign(&cluster, &mut signer),
            list: list.sign(&cluster, &mut signer).expect("list is within limits"),
            values,
        }
    }

    fn records(&self) -> Vec<(&'static str, Vec<u8>)> {
        let (cluster, mut signer) = (cluster(), signer());
        let mut wills = self.note.wills(&mut signer);
        let (_, will) =
            wills.find(|(cause, _)| *cause == Cause::Signal(9)).expect("SIGKILL has a will");
        drop(wills);
        let succession = revocation::RevocationFields {
            sequence: 8,
            entries: vec![],
            succession: vec![0x30, 0],
        };
        let succession = succession.sign(&cluster, &mut signer).expect("list is within limits");
        let series_id = SeriesId { author: ME, generation: EPOCH + 15, topic: [0; 8] };
        let mut sign = |body: &[u8]| -> Signature { signer.sign(body) };
        let broadcast = BroadcastMessage::new(
            &cluster,
            series_id,
            0,
            Wall(EPOCH),
            ("chat", b"hello"),
            &mut sign,
        );
        let application = Signed::sign(&application_body(&cluster, &ME, b"hello"), &mut signer);
        vec![
            ("record note", self.note.signed().bytes().to_vec()),
            ("record will", will.bytes().to_vec()),
            ("record accusation", self.accusation.signed().bytes().to_vec()),
            ("record revocations", self.list.signed().bytes().to_vec()),
            ("record succession", succession.signed().bytes().to_vec()),
            ("record broadcast", broadcast.signed().bytes().to_vec()),
            ("record application", application.bytes().to_vec()),
            ("record values", self.values.head().signed().bytes().to_vec()),
            ("pairs", self.values.change_since(0).pairs.into_owned()),
            ("params", cluster.encode()),
        ]
    }

    fn frames(&self) -> Vec<(&'static str, Vec<u8>)> {
        let (id, short) = (OTHER.prefix(), ShortHash([9; 16]));
        let summary = Summary { id, leaf: [9; 8] };
        let bundle = |id| Bundle { id, certificate: None, note: None, accusations: vec![] };
        let note = Bundle { note: Some(self.note.signed().bytes()), ..bundle(ME) };
        let accusation =
            Bundle { accusations: vec![self.accusation.signed().bytes()], ..bundle(OTHER) };
        let want = Want {
            id,
            epoch: EPOCH,
            note: [9; 8],
            certificate: false,
            accusations: Some(vec![[8; 4]]),
        };
        let request =
            SyncRequest { nodes: vec![(Prefix::ROOT, short), (Prefix::of(&OTHER, 3), short)] };
        let response = SyncResponse {
            nodes: vec![
                (Prefix::ROOT, RemoteNode::Inner(Box::new([short; 16]))),
                (Prefix::of(&OTHER, 1), RemoteNode::Same),
                (Prefix::of(&OTHER, 2), RemoteNode::Bucket(vec![(OTHER, short)])),
            ],
        };
        let advertised = AdvertisedSet { id: ME.prefix(), version: self.values.head().version() };
        let frames = [
            ("frame hello", Frame::Hello(Hello { minor: 0, features: 0, skippable_at: EPOCH })),
            ("frame records", Frame::Records(vec![note, accusation])),
            ("frame announce", Frame::Announce(vec![summary])),
            ("frame want", Frame::Want(vec![want])),
            ("frame sync-request", Frame::SyncRequest(request.clone())),
            ("frame sync-response", Frame::SyncResponse(response.clone())),
            ("frame redirect", Frame::Redirect(vec![summary])),
            ("frame clock", Frame::Clock(EPOCH)),
            ("frame clock-request", Frame::ClockRequest),
            ("frame list-versions", Frame::ListVersions(vec![self.list.version()])),
            ("frame revocations", Frame::Revocations(self.list.signed().bytes())),
            ("frame up-to-date", Frame::UpToDate(vec![id])),
            ("frame alarm", Frame::Alarm(vec![id])),
            ("frame values-announce", Frame::ValuesAnnounce(vec![advertised])),
            ("frame values-want", Frame::ValuesWant(vec![advertised])),
            ("frame values", Frame::Values(self.values.change_since(EPOCH))),
            ("frame values-push", Frame::ValuesPush(EPOCH, self.values.change_since(EPOCH))),
            ("frame values-sync-request", Frame::ValuesSyncRequest(request)),
            ("frame values-sync-response", Frame::ValuesSyncResponse(response)),
        ];
        let mut all: Vec<_> = frames.iter().map(|(name, frame)| (*name, frame.encode())).collect();
        assert!(
            frames
                .iter()
                .zip(&all)
                .all(|((_, frame), (_, bytes))| Frame::decode(bytes).as_ref() == Ok(frame))
        );
        let messages = [
            ("frame message", MessageFrame::Data { bytes: b"hello", is_last: true }),
            ("frame message-part", MessageFrame::Data { bytes: b"hello", is_last: false }),
            ("frame message-accepted", MessageFrame::Response { is_accepted: true }),
            ("frame message-refused", MessageFrame::Response { is_accepted: false }),
            ("frame message-close", MessageFrame::Close),
        ];
        all.extend(messages.map(|(name, frame)| (name, frame.encode(7))));
        all.push(("frame packed", pack(Frame::Revocations(&[0x55; 300]).encode())));
        all
    }
}

fn datagrams() -> Vec<(&'static str, Vec<u8>)> {
    let datagram = |kind, values| Datagram { kind, token: 7, digest: ShortHash([9; 16]), values };
    let challenges =
        [4, 5].map(|byte| packet::Challenge { nonce: [byte; 16], generation: EPOCH - 15 });
    let probe = packet::probe(&ME, &challenges[1], None, &cluster());
    let mut answers = packet::answers(&ME, EPOCH + 1, &challenges, &cluster(), &mut signer());
    vec![
        ("record probe", probe),
        ("datagram packet", [&[DATAGRAM_PACKET], &answers[1][..]].concat()),
        ("record answer", answers.remove(1)),
        ("datagram ping", datagram(Kind::Ping, ValuesDigest::default()).encode()),
        ("datagram quiet-ping", datagram(Kind::QuietPing, ValuesDigest::default()).encode()),
        ("datagram pong", datagram(Kind::Pong, ValuesDigest([8; 4])).encode()),
    ]
}

/// Returns the hash inputs, after checking that they produce the expected hashes.
fn hash_inputs() -> Vec<(&'static str, Vec<u8>)> {
    let cluster = fixture::cluster(fixture::RINGS);
    let members = fixture::world(&cluster);
    let ix = fixture::ix(&members, 1);
    let peer = members.peer(ix);
    let leaf = [HASH_LEAF, &fixture::id(1).0, &peer.certificate.hash, peer.note.hash()].concat();
    let (mut trie, ids) = (Trie::new(), [ME]);
    trie.set(&ids[..], 0, Some([9; 32]));
    let all = [
        (
            "hash ring",
            [HASH_RING, &CLUSTER.0, &[2], &ME.0].concat(),
            Rings::new(CLUSTER, 3).position(2, &ME),
        ),
        ("hash leaf", leaf, members.leaf(ix)),
        ("hash bucket", [HASH_BUCKET, &ME.0, &[9; 32]].concat(), trie.settle(&ids[..])),
    ];
    all.into_iter()
        .map(|(name, bytes, result)| {
            assert_eq!(hash(b"", &[&bytes]), result, "{name}");
            (name, bytes)
        })
        .collect()
}

#[test]
fn encodings_match_wire_spec() {
    let (mut examples, records) = (examples(), Records::new());
    let all = [records.records(), records.frames(), datagrams(), hash_inputs()].concat();
    let mismatches =
        all.into_iter().filter(|(name, bytes)| examples.remove(name).as_ref() != Some(bytes));
    let mismatches: Vec<String> =
        mismatches.map(|(name, bytes)| format!("{name}: {}", HEXLOWER.encode(&bytes))).collect();
    assert!(
        mismatches.is_empty(),
        "encodings that do not match docs/internals/wire.md:\n{}",
        mismatches.join("\n")
    );
    assert!(
        examples.is_empty(),
        "examples in docs/internals/wire.md without a matching encoding: {:?}",
        examples.keys()
    );
}
