//! Enrolment with a platform's token.

use super::*;
use crate::{DATABASE_FILE, Grant};
use data_encoding::{BASE64, BASE64URL_NOPAD};
use ifrit_core::{
    certificate::Certificate,
    crypto::{P256Signer, Signer},
};
use ifrit_node::internals::backend::hmac;
use serde_json::{Value, json};

struct Site {
    dir: tempfile::TempDir,
    service: HttpApi,
    issuer: P256Signer,
    now: Now,
}

fn base64(json: &Value) -> String {
    BASE64URL_NOPAD.encode(json.to_string().as_bytes())
}

fn jwk(key: &P256Signer) -> Value {
    let [x, y] = [1, 33].map(|at| BASE64URL_NOPAD.encode(&key.public_key().0[at..][..32]));
    json!({ "kty": "EC", "crv": "P-256", "kid": "1", "x": x, "y": y })
}

fn sign(key: &P256Signer, header: &Value, claims: &Value) -> String {
    let text = format!("{}.{}", base64(header), base64(claims));
    format!("{text}.{}", BASE64URL_NOPAD.encode(&key.clone().sign(text.as_bytes()).0))
}

impl Site {
    fn new() -> Self {
        let ((dir, service), issuer, mut trust) = (service(), generate_key(), Trust::default());
        let rule = |id| {
            json!({
                "id": id, "issuer": "https://a", "audience": "ifrit", "claims": { "/sub": id },
                "roles": ["{/role}"], "name": "{/kubernetes.io/pod/name}",
            })
        };
        let rules = serde_json::from_value(json!([rule("web"), rule("db")]));
        trust.set_rules(rules.expect("rules parse")).expect("rules are valid");
        trust
            .set_keys("https://a", json!({ "keys": [jwk(&issuer)] }).to_string().as_bytes())
            .expect("keys are valid");
        service.set_trust(trust);
        Self { dir, service, issuer, now: NOW }
    }

    fn backup(&self) -> Self {
        let dir = tempfile::tempdir().expect("temp dir is created");
        std::fs::copy(self.dir.path().join(DATABASE_FILE), dir.path().join(DATABASE_FILE))
            .expect("copy succeeds");
        let service = HttpApi::new(Arc::new(Ca::open(dir.path()).expect("CA opens")));
        service.set_trust(Trust::clone(&self.service.trust.lock().expect("not poisoned")));
        Self { dir, service, issuer: self.issuer.clone(), now: self.now }
    }

    fn wait(&mut self, minutes: u64) {
        let time = Duration::from_secs(60 * minutes);
        self.now = Now { mono: self.now.mono + time, wall: self.now.wall + time };
    }

    /// Has the CA forget the certificates that have ended, as any request does.
    fn forget_ended(&self) -> TestResult {
        let ca = self.service.ca();
        ca.tick(self.now);
        ca.invite("x:1", 1, Duration::ZERO, self.now.wall)?;

        let rows = ca.certificates(0, 99, self.now.wall)?;
        assert!(
            rows.iter().all(|row| row.not_after_ms >= self.now.wall.as_unix_millis()),
            "{rows:?}"
        );
        Ok(())
    }

    fn claims(&self, uid: &str) -> Value {
        let now = self.now.wall.as_unix_millis() / 1000;
        json!({
            "iss": "https://a", "aud": ["ifrit"], "sub": "web", "role": "web",
            "iat": now, "nbf": now, "exp": now + 600,
            "kubernetes.io": { "namespace": "shop", "pod": { "name": "web-0", "uid": uid } },
        })
    }

    fn token_with(&self, uid: &str, pointer: &str, value: impl Into<Value>) -> String {
        let mut claims = self.claims(uid);
        *claims.pointer_mut(pointer).expect("claim exists") = value.into();
        sign(&self.issuer, &json!({ "alg": "ES256", "kid": "1" }), &claims)
    }

    fn token(&self, uid: &str) -> String {
        self.token_with(uid, "/aud", "ifrit")
    }

    fn enrol(&self, token: &str, key: &P256Signer) -> Result<Certificate, String> {
        self.renew(token, key, None)
    }

    fn renew(
        &self,
        token: &str,
        key: &P256Signer,
        old: Option<&Certificate>,
    ) -> Result<Certificate, String> {
        let (csr, old) = (BASE64.encode(&generate_csr(key)), old.map(|it| BASE64.encode(it.der())));
        let body = json!({ "secret": token, "csr": csr, "previous": old }).to_string();
        let body = self.service.handle(self.now, SOURCE, "POST", TOKEN_PATH, body.as_bytes()).body;
        let response: CertificateResponse =
            serde_json::from_slice(&body).map_err(|_| String::from_utf8_lossy(&body))?;
        Ok(Certificate::parse(&response.certificate.0, &self.service.ca().root()).expect("valid"))
    }

    #[track_caller]
    fn assert_refused(&self, token: &str, key: &P256Signer, reason: &str) {
        let log = || self.service.ca().log(None, 99).expect("log is readable");
        let (before, error) = (log(), self.enrol(token, key).expect_err(reason));
        assert!(error.contains(reason) && !error.contains(token), "{reason}: {error}");
        assert_eq!(log(), before);
    }
}

type TestResult = Result<(), Box<dyn std::error::Error>>;

#[test]
fn key_is_chosen_by_its_purpose_and_by_the_name_in_the_token() -> TestResult {
    let (named, unnamed) = (json!({ "alg": "ES256", "kid": "1" }), json!({ "alg": "ES256" }));
    for (header, (field, value), is_accepted) in [
        (&unnamed, ("use", json!("sig")), true),
        (&named, ("key_ops", json!(["verify"])), true),
        (&named, ("alg", json!("ES256")), true),
        (&named, ("kid", json!("2")), false),
        (&named, ("use", json!("enc")), false),
        (&unnamed, ("key_ops", json!(["encrypt"])), false),
        (&named, ("alg", json!("ECDH-ES")), false),
    ] {
        let site = Site::new();
        let mut key = jwk(&site.issuer);
        key[field] = value;

        let mut trust = Trust::clone(&site.service.trust.lock().expect("not poisoned"));
        let keys = json!({ "keys": [jwk(&generate_key()), key] });
        trust.set_keys("https://a", keys.to_string().as_bytes())?;
        site.service.set_trust(trust);

        let token = sign(&site.issuer, header, &site.claims("a"));
        assert_eq!(site.enrol(&token, &generate_key()).is_ok(), is_accepted, "{header} {key}");
    }
    Ok(())
}

/// Unlike the protocol's signatures, those of an issuer have a high `s` half of the time.
#[test]
fn token_may_have_either_form_of_its_signature() -> TestResult {
    let (site, key) = (Site::new(), generate_key());
    let token = site.token("a");
    let (message, low) = token.rsplit_once('.').expect("the token is signed");

    let low = BASE64URL_NOPAD.decode(low.as_bytes()).expect("the signature is base64");
    let (r, s) = p256::ecdsa::Signature::from_slice(&low).expect("it is valid").split_scalars();
    let high = p256::ecdsa::Signature::from_scalars(r, -s).expect("the scalars are not zero");

    site.enrol(&format!("{message}.{}", BASE64URL_NOPAD.encode(&high.to_bytes())), &key)?;
    Ok(())
}

#[test]
fn workload_keeps_one_identity_even_after_it_expired() -> TestResult {
    let (mut site, key) = (Site::new(), generate_key());
    let first = site.enrol(&site.token("a"), &key)?;
    let mut grant = Grant::default().with_name("web-0").with_role("web").ephemeral();
    grant.scope = first.grant().scope;
    assert_eq!((&site.enrol(&site.token("a"), &key)?, grant), (&first, first.grant()));
    for minutes in [30, 6000] {
        site.wait(minutes);
        site.forget_ended()?;
        site.assert_refused(&site.token("a"), &generate_key(), "other-key");
        let renewed = site.enrol(&site.token("a"), &key)?;
        assert!(renewed.id == first.id && renewed.not_after > site.now.wall);
    }
    site.assert_refused(&site.token("b"), &key, "other-workload");
    Ok(())
}

#[test]
fn renewal_needs_a_token_also_after_a_restore() -> TestResult {
    let (site, key) = (Site::new(), generate_key());
    let (restored, certificate) = (site.backup(), site.enrol(&site.token("a"), &key)?);
    restored.assert_refused(&site.token("a"), &generate_key(), "not-yet");
    for site in [site, restored] {
        let (ca, csr) = (site.service.ca(), generate_csr(&key));
        assert!(matches!(
            ca.renew(certificate.der(), &csr, "", NOW.wall),
            Err(Refusal::NeedsToken)
        ));
        ca.check_in(certificate.der(), &csr, None, Duration::ZERO, NOW.wall)?;
        let secret = invite(&site.service, 1).secret;
        assert!(matches!(ca.enrol(&secret, &csr, None, "", NOW.wall), Err(Refusal::NeedsToken)));
        site.assert_refused(&site.token("a"), &generate_key(), "other-key");
    }
    Ok(())
}

#[test]
fn name_passes_only_to_a_later_workload_of_the_same_rule_and_namespace() -> TestResult {
    let (mut site, [old, new]) = (Site::new(), [(); 2].map(|()| generate_key()));
    let (restored, early) = (site.backup(), site.token("b"));
    let first = site.enrol(&site.token("a"), &old)?;
    site.service.ca().issue_with(
        &generate_key().public_key(),
        &Grant::default().with_name("db"),
        NOW.wall,
    )?;
    site.wait(1);
    for token in [
        early,
        site.token_with("b", "/sub", "db"),
        site.token_with("b", "/kubernetes.io/namespace", "other"),
        site.token_with("b", "/kubernetes.io/pod/name", "db"),
    ] {
        site.assert_refused(&token, &new, "name-taken");
    }
    assert_ne!(site.enrol(&site.token("b"), &new)?.id, first.id);
    for list in site.service.ca().revocations()?.lists() {
        assert!(list.contains(&first.id));
        restored.service.ca().merge(list.signed().bytes(), "", site.now.wall)?;
    }
    for mut site in [site, restored] {
        site.wait(6000);
        site.assert_refused(&site.token("a"), &old, "revoked");
        site.assert_refused(&site.token("a"), &generate_key(), "revoked");
    }
    Ok(())
}

#[test]
fn rule_does_not_restore_a_withdrawn_role() -> TestResult {
    let (mut site, key) = (Site::new(), generate_key());
    let id = site.enrol(&site.token("a"), &key)?.id;
    site.service.ca().change_roles(&id, &[], &["web".into()], NOW.wall)?;
    for minutes in [0, 6000] {
        site.wait(minutes);
        site.forget_ended()?;
        assert!(site.enrol(&site.token("a"), &key)?.grant().roles.is_empty());
    }
    Ok(())
}

#[test]
fn invalid_tokens_get_a_clear_error_and_change_nothing() -> TestResult {
    let (site, key, now) = (Site::new(), generate_key(), NOW.wall.as_unix_millis() / 1000);
    for (pointer, value, reason) in [
        ("/exp", json!(now - 61), "expired"),
        ("/iat", json!(now - 100_000), "a day old"),
        ("/nbf", json!(now + 61), "not valid yet"),
        ("/iat", json!(1e300), "not valid yet"),
        ("/exp", Value::Null, "claim exp"),
        ("/iss", json!("https://b"), "issuer"),
        ("/aud", json!(["vault"]), "audience"),
        ("/sub", json!("other"), "rules"),
        ("/kubernetes.io/pod", Value::Null, "pod/uid"),
        ("/kubernetes.io/pod/name", json!("a\nrole=db"), "invalid name"),
        ("/role", json!("routes"), "{/role}"),
    ] {
        site.assert_refused(&site.token_with("a", pointer, value), &key, reason);
    }
    let (claims, header) =
        (site.claims("a"), |alg| json!({ "alg": alg, "kid": "1", "jwk": jwk(&key) }));
    let unsigned = |alg| format!("{}.{}", base64(&header(alg)), base64(&claims));
    let public_secret = hmac::Key::new(hmac::HMAC_SHA256, &site.issuer.public_key().0);
    let mac = hmac::sign(&public_secret, unsigned("HS256").as_bytes());
    let critical = json!({ "alg": "ES256", "crit": ["exp"], "exp": 1 });
    for (token, reason) in [
        (unsigned("none") + ".", "RS256 or ES256"),
        (unsigned("ES256") + ".", "signature"),
        (unsigned("HS256") + "." + &BASE64URL_NOPAD.encode(mac.as_ref()), "RS256 or ES256"),
        (sign(&site.issuer, &critical, &claims), "RS256 or ES256"),
        (sign(&site.issuer, &header("RS256"), &claims), "signature"),
        (sign(&key, &header("ES256"), &claims), "signature"),
        (sign(&key, &json!({ "alg": "ES256", "kid": "2" }), &claims), "signing key"),
    ] {
        site.assert_refused(&token, &key, reason);
    }
    Ok(())
}

#[test]
fn withdrawal_outlasts_the_certificate_and_a_second_identity() -> TestResult {
    let mut site = Site::new();
    let (mut restored, id) = (site.backup(), site.enrol(&site.token("a"), &generate_key())?.id);
    site.service.ca().change_roles(&id, &[], &["web".into()], NOW.wall)?;
    restored.service.ca().tick(NOW);
    site.wait(6000);
    restored.wait(6000);
    site.service.ca().revoke_unknown(&ifrit_core::MemberId([1; 32]), "", site.now.wall)?;
    let second = restored.enrol(&site.token("a"), &generate_key())?;
    assert!(site.service.ca().revocations()?.grant(&second).roles.is_empty());
    Ok(())
}

#[test]
fn stolen_token_does_not_starve_its_workload() -> TestResult {
    let (site, key) = (Site::new(), generate_key());
    site.enrol(&site.token("a"), &key)?;
    (0..BURST).for_each(|_| _ = site.enrol(&site.token("a"), &generate_key()));
    site.assert_refused(&site.token("a"), &generate_key(), "too-many");
    Ok(site.enrol(&site.token("a"), &key).map(drop)?)
}

#[test]
fn recovered_member_gets_its_name_back_from_a_workload() -> TestResult {
    let (site, key) = (Site::new(), generate_key());
    let (mut restored, grant) = (site.backup(), Grant::default().with_name("web-0"));
    let issued = site.service.ca().issue_with(&key.public_key(), &grant, NOW.wall)?;
    restored.service.ca().tick(NOW);
    restored.wait(1);
    let (ca, usurper) = (restored.service.ca(), restored.enrol(&site.token("a"), &generate_key())?);
    ca.check_in(&issued.certificate, &generate_csr(&key), None, Duration::ZERO, restored.now.wall)?;
    assert!(ca.revocations()?.contains(&usurper.id));
    Ok(())
}

#[test]
fn expired_workload_does_not_supersede_its_replacement() -> TestResult {
    let (mut site, old) = (Site::new(), generate_key());
    site.enrol(&site.token("a"), &old)?;
    site.wait(6000);
    site.enrol(&site.token("b"), &generate_key())?;
    site.wait(1);
    site.assert_refused(&site.token("a"), &old, "name-taken");
    Ok(())
}

#[test]
fn rule_is_revoked_without_members_and_after_a_restore() -> TestResult {
    let (site, key) = (Site::new(), generate_key());
    assert_eq!(site.service.ca().revoke_invite("rule:web", "", NOW.wall)?, []);

    let empty = site.backup();
    let first = site.enrol(&site.token("a"), &generate_key())?;
    let restored = site.backup();
    let second = site.enrol(&site.token_with("b", "/kubernetes.io/pod/name", "web-1"), &key)?;

    for (site, revoked, unknown) in
        [(restored, vec![first.id, second.id], vec![]), (empty, vec![], vec![second.id])]
    {
        let ca = site.service.ca();
        ca.check_in(second.der(), &generate_csr(&key), None, Duration::ZERO, NOW.wall)?;
        let found = ca.revoke_invite("rule:web", "", NOW.wall)?;
        assert_eq!(BTreeSet::from_iter(found), BTreeSet::from_iter(revoked));
        assert_eq!(ca.workloads_without_rule(NOW.wall)?, unknown);
    }
    Ok(())
}

#[test]
fn workload_gets_no_name_of_another_namespace() -> TestResult {
    const POD: &str = "{/kubernetes.io/pod/name}";
    const QUALIFIED: &str = "{/kubernetes.io/pod/name}.{/kubernetes.io/namespace}";
    let account = |namespace| format!("system:serviceaccount:{namespace}:app");

    for (templates, pods, expected) in [
        ([POD, POD], ["db-1", "db-1"], [None, None]),
        ([QUALIFIED, QUALIFIED], ["db-1", "db-1"], [Some("db-1.a"), Some("db-1.b")]),
        ([POD, QUALIFIED], ["db-1.b", "db-1"], [None, Some("db-1.b")]),
    ] {
        let site = Site::new();
        let rules = ["a", "b"].into_iter().zip(templates).map(|(id, name)| {
            json!({ "id": id, "issuer": "https://a", "audience": "ifrit", "claims": { "/sub": account(id) }, "name": name })
        });
        let mut trust = Trust::clone(&site.service.trust.lock().expect("not poisoned"));
        trust.set_rules(serde_json::from_value(rules.collect())?)?;
        site.service.set_trust(trust);

        for at in [1, 0] {
            let namespace = ["a", "b"][at];
            let mut claims = site.claims(namespace);
            claims["sub"] = account(namespace).into();
            claims["kubernetes.io"]["namespace"] = namespace.into();
            claims["kubernetes.io"]["pod"]["name"] = pods[at].into();
            let token = sign(&site.issuer, &json!({ "alg": "ES256", "kid": "1" }), &claims);
            assert_eq!(site.enrol(&token, &generate_key())?.grant().name.as_deref(), expected[at]);
        }
    }
    Ok(())
}

#[test]
fn rule_still_decides_its_roles_after_the_operator_has_added_one() -> TestResult {
    let (mut site, key) = (Site::new(), generate_key());
    let id = site.enrol(&site.token("a"), &key)?.id;
    site.service.ca().change_roles(&id, &["exporter".into()], &[], NOW.wall)?;
    site.wait(25);

    let roles = site.enrol(&site.token_with("a", "/role", "api"), &key)?.grant().roles;
    assert!(roles.iter().eq(["api", "exporter"]), "{roles:?}");
    Ok(())
}

#[test]
fn certificate_from_a_clock_that_was_ahead_is_replaced() -> TestResult {
    let (mut site, key) = (Site::new(), generate_key());
    site.wait(6000);
    site.enrol(&site.token("a"), &key)?;

    site.now = Now { wall: NOW.wall, ..site.now };
    assert!(site.enrol(&site.token("a"), &key)?.not_before <= NOW.wall);
    Ok(())
}

#[test]
fn changed_roles_do_not_follow_a_workload_into_another_rule() -> TestResult {
    let (mut site, key) = (Site::new(), generate_key());
    let id = site.enrol(&site.token("a"), &key)?.id;
    site.service.ca().change_roles(&id, &["admin".into()], &[], NOW.wall)?;
    let old = site.enrol(&site.token("a"), &key)?;
    assert!(old.grant().has_role("admin"));
    site.wait(6000);
    site.forget_ended()?;
    assert!(
        !site
            .renew(&site.token_with("a", "/sub", "db"), &key, Some(&old))?
            .grant()
            .has_role("admin")
    );
    Ok(())
}

#[test]
fn stolen_token_does_not_starve_a_workload_whose_certificate_is_forgotten() -> TestResult {
    let (mut site, key) = (Site::new(), generate_key());
    let old = site.enrol(&site.token("a"), &key)?;
    site.wait(6000);
    site.forget_ended()?;
    (0..BURST).for_each(|_| _ = site.enrol(&site.token("a"), &generate_key()));
    site.assert_refused(&site.token("a"), &generate_key(), "too-many");
    Ok(site.renew(&site.token("a"), &key, Some(&old)).map(drop)?)
}

#[test]
fn recovered_workload_gets_its_name_back_from_another_rule_but_not_from_its_replacement()
-> TestResult {
    for (rule, checks_in) in [("db", false), ("db", true), ("web", false), ("web", true)] {
        let (site, key) = (Site::new(), generate_key());
        let (mut restored, old) = (site.backup(), site.enrol(&site.token("a"), &key)?);
        restored.service.ca().tick(NOW);
        restored.wait(25);
        let other = restored.enrol(&restored.token_with("b", "/sub", rule), &generate_key())?;
        let (ca, now) = (restored.service.ca(), restored.now.wall);
        if checks_in {
            ca.check_in(old.der(), &generate_csr(&key), None, Duration::ZERO, now)?;
            assert!(!ca.revocations()?.contains(&other.id), "a check-in needs no token");
        }
        assert_eq!(restored.renew(&restored.token("a"), &key, Some(&old)).is_ok(), rule == "db");
        assert_eq!(ca.revocations()?.contains(&other.id), rule == "db");
    }
    Ok(())
}

#[test]
fn revoked_rule_lists_its_workloads_for_a_year() -> TestResult {
    let site = Site::new();
    let id = site.enrol(&site.token("a"), &generate_key())?.id;
    site.service.ca().revoke_invite("rule:web", "", NOW.wall)?;
    let until = site.service.ca().revocations()?.lists().find_map(|list| list.until(&id));
    assert!(until >= Some(NOW.wall + Duration::from_hours(365 * 24)));
    Ok(())
}

#[test]
fn workload_that_changed_its_rule_since_the_backup_does_not_supersede_itself() -> TestResult {
    let (mut site, key) = (Site::new(), generate_key());
    site.enrol(&site.token("a"), &key)?;
    site.wait(25);
    let restored = site.backup();
    let moved = site.enrol(&site.token_with("a", "/sub", "db"), &key)?;
    restored.renew(&site.token_with("a", "/sub", "db"), &key, Some(&moved))?;
    assert!(!restored.service.ca().revocations()?.contains(&moved.id));
    Ok(())
}

#[test]
fn rule_is_revoked_after_a_step_of_the_clock() -> TestResult {
    let mut site = Site::new();
    let id = site.enrol(&site.token("a"), &generate_key())?.id;

    site.now.wall = NOW.wall + Duration::from_hours(3);
    site.enrol(&site.token_with("b", "/sub", "db"), &generate_key())?;
    assert_eq!(site.service.ca().revoke_invite("rule:web", "", NOW.wall)?, [id]);
    Ok(())
}

#[test]
fn recovered_certificate_binds_no_second_key_to_a_workload() -> TestResult {
    let site = Site::new();
    let mut restored = site.backup();
    let key = generate_key();
    let lost = site.enrol(&site.token("a"), &key)?;

    restored.service.ca().tick(restored.now);
    restored.wait(1);
    restored.enrol(&restored.token("a"), &generate_key())?;

    let csr = generate_csr(&key);
    let check_in =
        restored.service.ca().check_in(lost.der(), &csr, None, Duration::ZERO, restored.now.wall);
    assert!(matches!(check_in, Err(Refusal::OtherKey)), "{check_in:?}");
    Ok(())
}
