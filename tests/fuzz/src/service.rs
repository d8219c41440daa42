//! The CA's service. A run sends a few requests to a CA that has a member, a revoked member, and invites.
//!
//! Each line is a request. Its first byte selects path, method, source and time. The rest is the body. Some
//! bytes that are not allowed in JSON stand for text that a fuzzer cannot guess: [`World::words`].

use crate::world::{START, key};
use data_encoding::BASE64;
use ifrit_core::{
    certificate::Certificate,
    crypto::{P256Signer, P256Verifier, PublicKey, Signer},
    id::MemberId,
    params::Wish,
    time::{Mono, Now},
};
use ifrit_node::{
    ca::{Ca, DATABASE_FILE, Service},
    pki::generate_csr,
    store::ROOT_FILE,
};
use serde_json::Value;
use std::{
    collections::BTreeSet,
    fs,
    net::IpAddr,
    sync::{Arc, LazyLock},
    time::Duration,
};

/// Requests of one run.
const REQUESTS_MAX: usize = 16;
/// How many newcomers the valid invite admits.
const USES: u32 = 2;
const PATHS: [&str; 4] = ["/v1/enrol", "/v1/renew", "/v1/call", "/v1"];
const MEMBER: u8 = 1;
const REVOKED: u8 = 2;
const NEWCOMERS: [u8; 3] = [3, 4, 5];

struct World {
    /// The CA's files as they are before each run.
    files: [(&'static str, Vec<u8>); 2],
    /// In a body, byte 1 stands for the first of these in quotes, byte 2 for the second, and so on.
    words: Vec<String>,
    member: MemberId,
}

static WORLD: LazyLock<World> = LazyLock::new(|| {
    let dir = tempfile::tempdir().expect("a directory");
    let ca = Ca::init(dir.path(), &Wish::default(), START).expect("a CA");
    let invite = |uses| {
        let invite = ca.invite("ca:1", uses, Duration::from_secs(3600), START).expect("an invite");
        (
            invite.to_string().split('/').nth(3).expect("its secret").to_owned(),
            ifrit_node::ca::invite_id(&invite),
        )
    };
    let ((good, _), (withdrawn, id)) = (invite(USES), invite(1));
    ca.uninvite(&id, START).expect("it was there");
    let csr = |n: u8| BASE64.encode(&generate_csr(&key(n)));
    let issue = |n: u8| ca.issue(&public(n), START).expect("a certificate").certificate;
    let (member, revoked) = (issue(MEMBER), issue(REVOKED));
    let id_of = |der: &[u8]| Certificate::parse(der, &ca.root()).expect("just issued").id;
    ca.revoke(&id_of(&revoked), "fuzz", START).expect("a member");
    let mut words = vec![good, withdrawn, BASE64.encode(&member), BASE64.encode(&revoked)];
    words.extend([MEMBER, REVOKED].into_iter().chain(NEWCOMERS).map(csr));
    let member = id_of(&member);
    drop(ca);
    let files =
        [DATABASE_FILE, ROOT_FILE].map(|name| (name, fs::read(dir.path().join(name)).expect("it is there")));
    World { files, words, member }
});

fn public(n: u8) -> PublicKey {
    let signer: P256Signer = key(n);
    signer.public_key()
}

/// The body, with words in place of the bytes that stand for them.
fn body(line: &[u8]) -> Vec<u8> {
    let word = |byte: &u8| match WORLD.words.get(usize::from(*byte).wrapping_sub(1)) {
        Some(word) => format!("\"{word}\"").into_bytes(),
        None => vec![*byte],
    };
    line.iter().flat_map(word).collect()
}

pub(crate) fn run(bytes: &[u8]) {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, bytes) in &WORLD.files {
        fs::write(dir.path().join(name), bytes).expect("room for a database");
    }
    let service = Service::new(Arc::new(Ca::open(dir.path()).expect("the CA as it was")));
    let mut now = Now { mono: Mono(0), wall: START + Duration::from_secs(5) };
    let mut newcomers = BTreeSet::new();
    for line in bytes.split(|byte| *byte == b'\n').take(REQUESTS_MAX) {
        let Some((how, line)) = line.split_first() else { continue };
        let method = if how & 0x40 == 0 { "POST" } else { "GET" };
        if how & 0x80 != 0 {
            let later = Duration::from_secs(100);
            now = Now { mono: now.mono + later, wall: now.wall + later };
        }
        let source = IpAddr::from([10, 0, 0, how >> 2 & 3]);
        let answer = service.handle(now, source, method, PATHS[usize::from(how & 3)], &body(line));
        let told: Value = serde_json::from_slice(&answer.body).expect("always JSON");
        match answer.status {
            200 => newcomers.extend(granted(&service, &told)),
            400 | 403 | 404 | 405 | 413 | 429 => assert!(told["message"].is_string(), "{told}"),
            status => panic!("{status}: {told}"),
        }
    }
    assert!(newcomers.len() <= USES as usize, "an invite for {USES} let in {newcomers:?}");
}

/// The newcomer that this answer admits, if it does.
fn granted(service: &Service, told: &Value) -> Option<MemberId> {
    let certificate = BASE64.decode(told["certificate"].as_str()?.as_bytes()).expect("base64");
    let root = service.ca().root();
    let certificate = Certificate::parse(&certificate, &root).expect("of the profile");
    assert!(certificate.verify(&root, &P256Verifier));
    if certificate.key() == public(MEMBER) {
        assert_eq!(certificate.id, WORLD.member, "a key is one member");
        return None;
    }
    let is_newcomer = NEWCOMERS.iter().any(|n| public(*n) == certificate.key());
    assert!(is_newcomer, "a certificate for a revoked member, or for a key that nobody proved to hold");
    Some(certificate.id)
}
