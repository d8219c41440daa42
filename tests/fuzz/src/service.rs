//! Fuzzes the CA service. Each run sends a few requests to a CA that has one member, one revoked
//! member and some invites.
//!
//! Each input line is a request. The first byte selects the path, method, source and time, and the
//! rest is the body. Some bytes that are invalid in JSON are placeholders for strings that the
//! fuzzer cannot guess; see [`World::words`]. Between two bytes 0x1F, the issuer signs the text as
//! a token's claims. Between two bytes 0x1E, the text is encoded as a part of a forged token.

use crate::world::{START, key};
use data_encoding::{BASE64, BASE64URL_NOPAD};
use ifrit_ca::{Ca, DATABASE_FILE, HttpApi, Trust};
use ifrit_core::{
    MemberId, Mono, Now,
    certificate::Certificate,
    crypto::{P256Signer, P256Verifier, PublicKey, Signer},
    params::ClusterSpec,
};
use ifrit_driver::store::ROOT_FILE;
use ifrit_node::pki::generate_csr;
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    fs,
    net::IpAddr,
    sync::{Arc, LazyLock},
    time::Duration,
};

/// Maximum number of requests per run.
const REQUESTS_MAX: usize = 16;
/// Number of new members that the valid invite admits.
const USES: u32 = 2;
const PATHS: [&str; 4] = ["/v1/enrol", "/v1/renew", "/v1/call", "/v1/token"];
const MEMBER: u8 = 1;
const REVOKED: u8 = 2;
const ISSUER: u8 = 6;
const NEWCOMERS: [u8; 3] = [3, 4, 5];

struct World {
    /// Initial contents of the CA's files for each run.
    files: [(&'static str, Vec<u8>); 2],
    /// Placeholder strings. In a body, byte 1 expands to the first string in quotes, byte 2 to the
    /// second, and so on.
    words: Vec<String>,
    member: MemberId,
}

static WORLD: LazyLock<World> = LazyLock::new(|| {
    let dir = tempfile::tempdir().expect("temp dir is created");
    let ca = Ca::init(dir.path(), &ClusterSpec::default(), START).expect("CA is created");
    let invite = |uses| {
        let invite =
            ca.invite("ca:1", uses, Duration::from_secs(3600), START).expect("invite is created");
        (
            invite.to_string().split('/').nth(4).expect("invite contains a secret").to_owned(),
            ifrit_ca::invite_id(&invite),
        )
    };
    let ((good, _), (withdrawn, id)) = (invite(USES), invite(1));
    ca.uninvite(&id, START).expect("invite exists");
    let csr = |n: u8| BASE64.encode(&generate_csr(&key(n)));
    let issue = |n: u8| ca.issue(&public(n), START).expect("certificate is issued").certificate;
    let (member, revoked) = (issue(MEMBER), issue(REVOKED));
    let id_of =
        |der: &[u8]| Certificate::parse(der, &ca.root()).expect("certificate was just issued").id;
    ca.revoke(&id_of(&revoked), "fuzz", START).expect("member is known");
    let mut words = vec![good, withdrawn, BASE64.encode(&member), BASE64.encode(&revoked)];
    words.extend([MEMBER, REVOKED].into_iter().chain(NEWCOMERS).map(csr));
    let member = id_of(&member);
    drop(ca);
    let files = [DATABASE_FILE, ROOT_FILE]
        .map(|name| (name, fs::read(dir.path().join(name)).expect("CA file exists")));
    World { files, words, member }
});

fn public(n: u8) -> PublicKey {
    let signer: P256Signer = key(n);
    signer.public_key()
}

/// Builds a request body by expanding the placeholder bytes in `line`.
fn body(line: &[u8]) -> Vec<u8> {
    let word = |byte: &u8| match WORLD.words.get(usize::from(*byte).wrapping_sub(1)) {
        Some(word) => format!("\"{word}\"").into_bytes(),
        None => vec![*byte],
    };
    let sign = |claims: &[u8]| {
        let text =
            [br#"{"alg":"ES256"}"#, claims].map(|part| BASE64URL_NOPAD.encode(part)).join(".");
        format!("{text}.{}", BASE64URL_NOPAD.encode(&key(ISSUER).sign(text.as_bytes()).0))
    };
    let line = replace_between(&replace_between(line, 0x1f, sign), 0x1e, |part| {
        BASE64URL_NOPAD.encode(part)
    });
    line.iter().flat_map(word).collect()
}

fn replace_between(line: &[u8], mark: u8, replace: impl Fn(&[u8]) -> String) -> Vec<u8> {
    let parts = line.split(|byte| *byte == mark).enumerate();
    parts
        .flat_map(|(at, part)| if at % 2 == 0 { part.to_vec() } else { replace(part).into() })
        .collect()
}

/// Trusts a single workload.
fn trust() -> Trust {
    let rule = json!({
        "id": "r", "issuer": "i", "audience": "a", "claims": { "/sub": "s" },
        "workload": "/sub", "namespace": "/n", "name": "{/n}", "roles": ["{/r}"],
    });
    let [x, y] = [1, 33].map(|at| BASE64URL_NOPAD.encode(&public(ISSUER).0[at..][..32]));
    let (mut trust, keys) =
        (Trust::default(), json!({ "keys": [{ "kty": "EC", "crv": "P-256", "x": x, "y": y }] }));
    trust
        .set_rules(vec![serde_json::from_value(rule).expect("rule parses")])
        .expect("rule is valid");
    trust.set_keys("i", keys.to_string().as_bytes()).expect("key is valid");
    trust
}

pub(crate) fn run(bytes: &[u8]) {
    let [invited, workloads] = admit(bytes);
    assert!(invited <= USES as usize, "invite with {USES} uses admitted {invited}");
    assert!(workloads <= bytes.contains(&0x1f).into(), "{workloads} identities for one workload");
}

/// Returns the number of members that the requests admit with an invite, and with a token.
fn admit(bytes: &[u8]) -> [usize; 2] {
    let dir = tempfile::tempdir().expect("temp dir is created");
    for (name, bytes) in &WORLD.files {
        fs::write(dir.path().join(name), bytes).expect("CA file is written");
    }
    let service = HttpApi::new(Arc::new(Ca::open(dir.path()).expect("CA files are valid")));
    let mut now = Now { mono: Mono::ORIGIN, wall: START + Duration::from_secs(5) };
    let mut newcomers = [BTreeSet::new(), BTreeSet::new()];
    service.set_trust(trust());
    for line in bytes.split(|byte| *byte == b'\n').take(REQUESTS_MAX) {
        let Some((selector, line)) = line.split_first() else { continue };
        let method = if selector & 0x40 == 0 { "POST" } else { "GET" };
        if selector & 0x80 != 0 {
            let later = Duration::from_secs(100);
            now = Now { mono: now.mono + later, wall: now.wall + later };
        }
        let source = IpAddr::from([10, 0, 0, selector >> 2 & 3]);
        let response =
            service.handle(now, source, method, PATHS[usize::from(selector & 3)], &body(line));
        let json: Value = serde_json::from_slice(&response.body).expect("response is JSON");
        match response.status {
            200 => newcomers[usize::from(selector & 3 == 3)].extend(granted(&service, &json)),
            400 | 403 | 404 | 405 | 413 | 429 => assert!(json["message"].is_string(), "{json}"),
            status => panic!("{status}: {json}"),
        }
    }
    newcomers.map(|ids| ids.len())
}

/// Returns the new member admitted by this response, if any.
fn granted(service: &HttpApi, json: &Value) -> Option<MemberId> {
    let certificate =
        BASE64.decode(json["certificate"].as_str()?.as_bytes()).expect("valid base64");
    let root = service.ca().root();
    let certificate =
        Certificate::parse(&certificate, &root).expect("certificate matches the profile");
    assert!(certificate.verify(&root, &P256Verifier));
    if certificate.key() == public(MEMBER) {
        assert_eq!(certificate.id, WORLD.member, "a key must map to a single member");
        return None;
    }
    let is_newcomer = NEWCOMERS.iter().any(|n| public(*n) == certificate.key());
    assert!(is_newcomer, "certificate issued to a revoked member or without proof of possession");
    Some(certificate.id)
}

#[test]
fn corpus_reaches_both_kinds_of_enrolment() {
    assert_eq!(admit(include_bytes!("../corpus/service/enrolments")), [2, 1]);
}
