//! A platform that gives each member a token, like Kubernetes.

use data_encoding::BASE64URL_NOPAD;
use ifrit_ca::Trust;
use ifrit_core::{
    Wall,
    crypto::{P256Signer, Signer},
};
use serde_json::json;

/// The path at which a member reads its token.
pub(in crate::world) const FILE: &str = "/run/token";
const ISSUER: &str = "https://platform.test";
const AUDIENCE: &str = "ifrit";
const LIFETIME_S: u64 = 3600;

fn key() -> P256Signer {
    P256Signer::from_scalar(&[6; 32]).expect("the scalar is below the group order")
}

/// Returns the rule that admits all members, with the platform's key.
pub(in crate::world) fn trust(roles: &[String], is_ephemeral: bool) -> Trust {
    let rule = json!({
        "id": "members", "issuer": ISSUER, "audience": AUDIENCE, "claims": { "/namespace": "test" },
        "workload": "/uid", "namespace": "/namespace", "name": "{/pod}",
        "roles": roles, "ephemeral": is_ephemeral,
    });

    let mut trust = Trust::default();
    let rule = serde_json::from_value(rule).expect("the rule has all fields");
    trust.set_rules(vec![rule]).expect("the roles have been validated");
    with_key(trust)
}

#[cfg(feature = "tokens")]
fn with_key(mut trust: Trust) -> Trust {
    let point = key().public_key().0;
    let [x, y] = [1, 33].map(|at| BASE64URL_NOPAD.encode(&point[at..][..32]));
    let keys = json!({ "keys": [{ "kty": "EC", "crv": "P-256", "x": x, "y": y }] });

    trust.set_keys(ISSUER, keys.to_string().as_bytes()).expect("the key is valid");
    trust
}

#[cfg(not(feature = "tokens"))]
fn with_key(_: Trust) -> Trust {
    panic!("admission by tokens requires the feature `tokens` of ifrit-sim")
}

/// Returns a member's token, as a JWT.
pub(super) fn issue(member: usize, now: Wall) -> Vec<u8> {
    let issued = now.as_unix_millis() / 1000;
    let claims = json!({
        "iss": ISSUER, "aud": AUDIENCE, "iat": issued, "exp": issued + LIFETIME_S,
        "namespace": "test", "uid": format!("uid-{member}"), "pod": format!("member-{member}"),
    });

    let parts = [json!({ "alg": "ES256" }), claims];
    let signed = parts.map(|part| BASE64URL_NOPAD.encode(part.to_string().as_bytes())).join(".");
    let signature = BASE64URL_NOPAD.encode(&key().sign(signed.as_bytes()).0);
    format!("{signed}.{signature}").into_bytes()
}
