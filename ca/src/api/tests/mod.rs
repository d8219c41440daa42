#[cfg(feature = "tokens")]
mod tokens;

use super::BURST;
use super::*;
use ifrit_core::{Mono, Wall, params::ClusterSpec};
use ifrit_node::{
    internals::base32,
    pki::{Invite, generate_csr, generate_key},
};
use proptest::prelude::*;
use std::time::Duration;

const NOW: Now = Now { mono: Mono::from_nanos(1), wall: Wall::from_unix_millis(1_767_225_600_000) };
const SOURCE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

fn service() -> (tempfile::TempDir, HttpApi) {
    let dir = tempfile::tempdir().expect("temp dir is created");
    let ca = Ca::init(dir.path(), &ClusterSpec::default(), NOW.wall).expect("CA is initialised");
    (dir, HttpApi::new(Arc::new(ca)))
}

fn invite(service: &HttpApi, uses: u32) -> Invite {
    service.ca().invite("x:1", uses, Duration::from_secs(60), NOW.wall).expect("invite is created")
}

fn body(invite: &Invite, addr: &str) -> Vec<u8> {
    let csr = Bytes(generate_csr(&generate_key()));
    let request = EnrolRequest {
        secret: base32(&invite.secret),
        csr,
        addr: Contact::new(addr.parse()),
        previous: None,
    };
    serde_json::to_vec(&request).expect("request serialises")
}

fn post(service: &HttpApi, path: &str, body: &[u8]) -> (u16, serde_json::Value) {
    let response = service.handle(NOW, SOURCE, "POST", path, body);
    (response.status, serde_json::from_slice(&response.body).expect("response is always JSON"))
}

#[test]
fn invite_is_exchanged_for_certificate() {
    let (_dir, service) = service();
    let (status, response) = post(&service, ENROL_PATH, &body(&invite(&service, 1), "10.0.0.1:1"));
    assert_eq!(status, 200, "{response}");
    let (_, response) = post(&service, ENROL_PATH, &body(&invite(&service, 1), "10.0.0.2:1"));
    assert_eq!(response["contacts"], serde_json::json!([["10.0.0.1:1"]]));
    assert_eq!(response["now_ms"], NOW.wall.as_unix_millis());
}

/// Otherwise each request, even an unauthenticated one, would read and verify the whole file.
#[test]
#[expect(clippy::disallowed_methods, reason = "this test damages a real file")]
fn requests_reopen_a_failed_database_only_once_a_second() {
    let (dir, service) = service();
    let path = dir.path().join(crate::DATABASE_FILE);
    let invite = invite(&service, 2);
    let enrol_at = |seconds| {
        let now = Now { mono: NOW.mono + Duration::from_secs(seconds), ..NOW };
        service.handle(now, SOURCE, "POST", ENROL_PATH, &body(&invite, "")).status
    };

    for start in [0, 10] {
        let intact = std::fs::read(&path).expect("database file exists");
        std::fs::write(&path, b"damaged").expect("file is written");
        assert_eq!([enrol_at(start), enrol_at(start)], [503, 503]);

        std::fs::write(&path, intact).expect("file is written");
        assert_eq!([enrol_at(start), enrol_at(start + 1)], [503, 200]);
    }
}

#[test]
fn rejections_have_expected_status_and_code() {
    let (_dir, service) = service();
    let used_up = invite(&service, 1);
    post(&service, ENROL_PATH, &body(&used_up, ""));
    let unknown = Invite { secret: [1; 16], ..used_up.clone() };
    let expired = service
        .ca()
        .invite("x:1", 1, Duration::ZERO, Wall::from_unix_millis(NOW.wall.as_unix_millis() - 1))
        .expect("invite is created");
    let good = invite(&service, 5);
    let with = |change: &dyn Fn(&mut serde_json::Value)| {
        let mut value = serde_json::from_slice(&body(&good, "")).expect("body is valid JSON");
        change(&mut value);
        value.to_string().into_bytes()
    };
    for (path, body, status, code) in [
        (ENROL_PATH, body(&used_up, ""), 403, "used-up-invite"),
        (ENROL_PATH, body(&unknown, ""), 403, "unknown-invite"),
        (ENROL_PATH, body(&expired, ""), 403, "expired-invite"),
        (ENROL_PATH, b"garbage".to_vec(), 400, "malformed"),
        (ENROL_PATH, with(&|v| v["secret"] = "abc".into()), 400, "malformed"),
        (ENROL_PATH, with(&|v| v["csr"] = "!".into()), 400, "malformed"),
        (ENROL_PATH, with(&|v| v["csr"] = "AAAA".into()), 400, "bad-csr"),
        (ENROL_PATH, body(&good, "0.0.0.0:1"), 400, "malformed"),
        (ENROL_PATH, body(&good, "10.0.0.1:0"), 400, "malformed"),
        (ENROL_PATH, vec![b' '; BODY_MAX + 1], 413, "too-large"),
        (RENEW_PATH, br#"{"certificate":"AAAA","csr":"AAAA"}"#.to_vec(), 403, "not-renewable"),
        (CHECK_IN_PATH, b"{}".to_vec(), 400, "malformed"),
        ("/", vec![], 404, "not-found"),
    ] {
        let (found, response) = post(&service, path, &body);
        assert_eq!((found, response["error"].as_str()), (status, Some(code)), "{path}: {response}");
        assert!(!response["message"].as_str().expect("message is a string").is_empty());
    }
    assert_eq!(service.handle(NOW, SOURCE, "GET", CHECK_IN_PATH, b"").status, 405);
    // Unknown fields are ignored, since newer versions may add fields.
    let later = with(&|v| v["future_field"] = true.into());
    assert_eq!(
        post(&service, ENROL_PATH, &later).0,
        200,
        "rejected requests should not consume the invite"
    );
}

/// An entire cluster may share a single IP address.
#[test]
fn authenticated_requests_bypass_source_rate_limit() {
    let (_dir, service) = service();
    let good = invite(&service, 100);
    let key = generate_key();
    let csr = || Bytes(generate_csr(&key));
    let enrol =
        EnrolRequest { secret: base32(&good.secret), csr: csr(), addr: None, previous: None };
    let (_, granted) =
        post(&service, ENROL_PATH, &serde_json::to_vec(&enrol).expect("request serialises"));
    let granted: CertificateResponse =
        serde_json::from_value(granted).expect("response contains a certificate");
    for _ in 0..2 * BURST {
        post(&service, "/", b"");
    }
    assert_eq!(post(&service, "/", b"").0, 429);
    assert_eq!(
        post(&service, ENROL_PATH, &body(&good, "")).0,
        200,
        "invite holder should be served"
    );
    let certificate = || granted.certificate.clone();
    let check_in = CheckInRequest {
        has_joined: true,
        certificate: certificate(),
        csr: csr(),
        addr: None,
        again_s: 60,
        held: Vec::new(),
        root: None,
    };
    let check_in = serde_json::to_vec(&check_in).expect("request serialises");
    let renew = serde_json::to_vec(&RenewRequest { certificate: certificate(), csr: csr() })
        .expect("request serialises");
    assert_eq!(post(&service, CHECK_IN_PATH, &check_in).0, 200, "member should be served");
    // The enrolment and the check-in count too.
    for _ in 2..BURST {
        assert_eq!(post(&service, RENEW_PATH, &renew).0, 200);
    }
    assert_eq!(post(&service, RENEW_PATH, &renew).0, 429, "per-member rate limit should apply");
    assert_eq!(post(&service, ENROL_PATH, &body(&good, "")).0, 200);
    let other =
        RenewRequest { certificate: certificate(), csr: Bytes(generate_csr(&generate_key())) };
    assert_eq!(
        post(&service, RENEW_PATH, &serde_json::to_vec(&other).expect("request serialises")).0,
        429,
        "another member's certificate should not bypass the limit"
    );
}

#[test]
fn secret_guessing_is_rate_limited_per_source() {
    let (_dir, service) = service();
    let good = invite(&service, 100);
    let wrong = Invite { secret: [1; 16], ..good.clone() };
    for _ in 0..50 {
        assert_eq!(
            post(&service, ENROL_PATH, &body(&good, "")).0,
            200,
            "successful enrolments should not be rate-limited"
        );
    }
    for _ in 0..BURST {
        assert_eq!(post(&service, ENROL_PATH, &body(&wrong, "")).0, 403);
    }
    assert_eq!(post(&service, ENROL_PATH, &body(&wrong, "")).0, 429);
    let other = IpAddr::from([10, 0, 0, 1]);
    assert_eq!(service.handle(NOW, other, "POST", ENROL_PATH, &body(&wrong, "")).status, 403);
    let later = Now { mono: NOW.mono + Duration::from_secs(2), ..NOW };
    assert_eq!(service.handle(later, SOURCE, "POST", ENROL_PATH, &body(&wrong, "")).status, 403);
}

#[test]
fn addresses_of_one_ipv6_host_share_rate_limit() {
    let (_dir, service) = service();
    let request = |n| {
        let source = IpAddr::from([0x2001, 0xdb8, 0, 1, 0, 0, 0, n]);
        service.handle(NOW, source, "POST", "/", b"").status
    };
    assert!((0..BURST as u16).all(|n| request(n) == 404));
    assert_eq!(request(u16::MAX), 429);
}

#[test]
fn arbitrary_body_does_not_panic() {
    let (_dir, service) = service();
    let good = body(&invite(&service, 1_000_000), "10.0.0.1:1");
    let n = std::cell::Cell::new(0);
    proptest!(ProptestConfig::with_cases(64), |(place in 0..good.len(), byte: u8, junk in proptest::collection::vec(any::<u8>(), 0..100))| {
        n.set(n.get() + 1);
        let source = IpAddr::from(u32::to_be_bytes(n.get()));
        let mut body = good.clone();
        body[place] = byte;
        for body in [body, junk] {
            for path in [ENROL_PATH, RENEW_PATH, CHECK_IN_PATH] {
                let response = service.handle(NOW, source, "POST", path, &body);
                prop_assert!(serde_json::from_slice::<serde_json::Value>(&response.body).is_ok());
            }
        }
    });
}

#[test]
fn fresh_keys_do_not_escape_the_rate_limit_of_their_invite() {
    let (_dir, service) = service();
    let (busy, other) = (invite(&service, 9), invite(&service, 9));
    let hash = crate::invites::secret_hash(&busy.secret);
    (1..INVITE_BURST).for_each(|_| assert!(charge(&service.invites, hash, NOW)));
    let statuses =
        [&busy, &busy, &other].map(|invite| post(&service, ENROL_PATH, &body(invite, "")).0);
    assert_eq!(statuses, [200, 429, 200]);
}
