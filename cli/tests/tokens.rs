//! Agents that enrol with tokens from an OpenID Connect issuer. `tests/kubernetes` uses a real one.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Ca, Process, World, ifrit, wait_for};
use data_encoding::BASE64URL_NOPAD;
use ifrit_ca::wall;
use ifrit_core::crypto::{P256Signer, Signer};
use ifrit_node::pki::pem;
use serde_json::json;
use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::TcpListener,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
    thread,
};
use tokio_rustls::rustls::{self, crypto::aws_lc_rs::default_provider, pki_types::PrivateKeyDer};

fn key(n: u8) -> P256Signer {
    P256Signer::from_scalar(&[n; 32]).unwrap()
}

/// Serves the discovery document and the key with the number in `current`. Returns the URL.
fn start_issuer(world: &World, current: Arc<AtomicU8>) -> String {
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".into()]).unwrap();
    fs::write(world.path("roots.pem"), pem("CERTIFICATE", identity.cert.der())).unwrap();
    let secret = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
    let config = rustls::ServerConfig::builder_with_provider(default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth();
    let config = Arc::new(config.with_single_cert(vec![identity.cert.into()], secret).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let discovery = json!({ "issuer": url, "jwks_uri": format!("{url}/keys") });
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut stream = rustls::StreamOwned::new(
                rustls::ServerConnection::new(config.clone()).unwrap(),
                stream,
            );
            let lines = BufReader::new(&mut stream).lines().map_while(Result::ok);
            let head: String = lines.take_while(|line| !line.is_empty()).collect();
            let n = current.load(Ordering::Relaxed);
            let [x, y] =
                [1, 33].map(|at| BASE64URL_NOPAD.encode(&key(n).public_key().0[at..][..32]));
            let keys = json!({ "keys": [{ "kty": "EC", "crv": "P-256", "kid": n.to_string(), "x": x, "y": y }] });
            let body = if head.starts_with("GET /keys") { &keys } else { &discovery }.to_string();
            write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()).ok();
        }
    });
    url
}

#[test]
fn workload_enrols_renews_and_is_replaced_while_the_issuer_rotates_its_key() {
    let (world, current) = (World::new(), Arc::new(AtomicU8::new(1)));
    let (ca, issuer) =
        (Ca::with_short_certificates(&world, "ca"), start_issuer(&world, current.clone()));
    let init =
        ["ca", "init", "--if-missing", "--dir", &ca.dir, "--lease", "32s", "--preset", "local"];
    // What `ca rotate` has changed does not count as another parameter.
    world.ok(&["ca", "rotate", "--dir", &ca.dir, "--patience", "1500ms"]);
    world.ok(&[&init[..], &["--members", "8"]].concat());
    world.run(&init).expect_code(2).expect_stderr(&["other parameters"]);
    let rule = format!(
        "[[rule]]\nid = 'web'\nissuer = '{issuer}'\naudience = 'ifrit'\nclaims.'/sub' = 'web'\nname = 'web-0'\nworkload = '/uid'\nnamespace = '/sub'"
    );
    fs::write(world.path("trust.toml"), rule).unwrap();
    let (mut command, addr) = (ifrit(), format!("127.0.0.1:{}", ca.port));
    command.args([
        "--json", "ca", "serve", "--log", "trace", "--dir", &ca.dir, "--listen", &addr, "--trust",
    ]);
    command.arg(world.path("trust.toml")).env("SSL_CERT_FILE", world.path("roots.pem"));
    let server = Process::spawn(&world, "ca", command);
    let started = wait_for("the CA is listening", || server.lines().pop());
    let fingerprint = started["fingerprint"].as_str().unwrap().to_owned();

    // The number is that of the pod and of the issuer's key.
    let start = |n: u8, dir: &str, fingerprint: &str| {
        let (now, file) = (wall().as_unix_millis() / 1000, world.path("token"));
        let claims = json!({ "iss": issuer, "aud": "ifrit", "sub": "web", "uid": n.to_string(), "iat": now + u64::from(n), "exp": now + 3600 });
        let parts = [json!({ "alg": "ES256", "kid": n.to_string() }), claims];
        let text = parts.map(|part| BASE64URL_NOPAD.encode(part.to_string().as_bytes())).join(".");
        let token = format!("{text}.{}\n", BASE64URL_NOPAD.encode(&key(n).sign(text.as_bytes()).0));
        ifrit_driver::host::system().write_atomic(&file, token.as_bytes()).unwrap();
        world.agent(
            dir,
            &[
                "--log",
                "trace",
                "--ca",
                &addr,
                "--fingerprint",
                fingerprint,
                "--token-file",
                file.to_str().unwrap(),
            ],
        )
    };
    start(1, "pod", &"0".repeat(64)).expect_retries("does not match");
    assert!(ca.list(&world).is_empty());
    let mut first = start(1, "pod", &fingerprint).started();
    start(1, "extra", &fingerprint).expect_retries("another key");
    first.wait_for_log("the certificate is renewed");
    first.process.kill();

    let revoke = ["ca", "revoke", "--dir", &ca.dir, "--invite", "rule:web"];
    world.run(&revoke).expect_code(2).expect_stderr(&["remove it from the file"]);

    let second = start(2, "pod", &fingerprint);
    second.wait_for_log("signing key");
    current.store(2, Ordering::Relaxed);
    server.signal("-HUP");
    let second = second.started();
    assert_ne!(first.id, second.id);
    wait_for("the name has passed on", || {
        ca.list(&world).pop().filter(|row| row["id"] == *second.id && row["name"] == "web-0")
    });
    for process in [&server, &first.process, &second.process] {
        assert!(!process.output().concat().contains("eyJ"), "a token was logged");
    }
    drop((server, second));
    start(3, "pod", &fingerprint).wait_for_log("will keep retrying");
}

#[test]
fn valid_certificate_is_enough_to_restart() {
    let world = World::new();
    let (mut ca, file) = (Ca::init(&world, "ca"), world.path("token"));
    let [x, y] = [1, 33].map(|at| BASE64URL_NOPAD.encode(&key(1).public_key().0[at..][..32]));
    let keys = json!({ "keys": [{ "kty": "EC", "crv": "P-256", "kid": "1", "x": x, "y": y }] });
    fs::write(world.path("keys.json"), keys.to_string()).unwrap();
    let rule = "keys.a = 'keys.json'\n[[rule]]\nid = 'web'\nissuer = 'a'\naudience = 'ifrit'\nclaims.'/sub' = 'web'\nworkload = '/pod/uid'\nnamespace = '/sub'";
    fs::write(world.path("trust.toml"), rule).unwrap();
    ca.start(&world, &["--trust", world.path("trust.toml").to_str().unwrap()]);

    let write_token = |uid: &str, age: u64| {
        let issued = wall().as_unix_millis() / 1000 - age;
        let claims = json!({ "iss": "a", "aud": "ifrit", "sub": "web", "pod": { "uid": uid }, "uti": age.to_string(), "iat": issued, "exp": issued + 600 });
        let parts = [json!({ "alg": "ES256", "kid": "1" }), claims];
        let text = parts.map(|part| BASE64URL_NOPAD.encode(part.to_string().as_bytes())).join(".");
        let token = format!("{text}.{}", BASE64URL_NOPAD.encode(&key(1).sign(text.as_bytes()).0));
        ifrit_driver::host::system().write_atomic(&file, token.as_bytes()).unwrap();
    };
    let root = ifrit_driver::store::load_root(&world.path("ca/root.pem")).unwrap();
    let (addr, fingerprint) =
        (format!("127.0.0.1:{}", ca.port), data_encoding::HEXLOWER.encode(&root.fingerprint));
    let start = || {
        world.agent(
            "pod",
            &["--ca", &addr, "--fingerprint", &fingerprint, "--token-file", file.to_str().unwrap()],
        )
    };

    let first = start();
    first.wait_for_log("failed to read the token");
    write_token("pod-1", 3600);
    first.wait_for_log("the token has expired");
    write_token("pod-1", 0);
    let id = first.started().id;

    ca.stop();
    write_token("pod-1", 3600);
    assert_eq!(start().started().id, id);
    fs::remove_file(&file).unwrap();
    let mut early = start().started();
    assert_eq!(early.id, id);

    write_token("pod-2", 0);
    early.process.expect_failure(1, &["another workload"]);
    start().wait_for_log("cannot reach the CA");
}
