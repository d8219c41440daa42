use super::*;
use crate::store::{CERTIFICATE_FILE, KEY_FILE, load_identity};
use ifrit_core::{MemberId, certificate::Certificate, crypto::P256Verifier};
use ifrit_node::pki::generate_key;
use rcgen::{CertificateParams, CustomExtension, DnType};
use std::time::Duration;

type Change<'a> = &'a dyn Fn(&mut CertificateParams);

const NOW: Wall = Wall::from_unix_millis(1_767_225_600_000);

fn cluster() -> (Root, String) {
    create_open_cluster(&ClusterSpec::default(), NOW).expect("default spec is valid")
}

fn root_key(secret: &str) -> P256Signer {
    parse_key(secret).expect("the secret has a key")
}

#[test]
fn root_certificate_admits_nobody() {
    let ((root, _), (_, other)) = (cluster(), cluster());
    assert!(root.derived_key().is_none());

    let certificate = pem("CERTIFICATE", root.der());
    let with_other_key = certificate.clone() + &pem("PRIVATE KEY", &pkcs8(&root_key(&other)));
    for secret in [certificate, with_other_key] {
        assert!(matches!(join_open_cluster(secret.as_bytes()), Err(OpenError::Pem(_))));
    }
}

/// The secret of such a cluster is its root certificate alone.
#[test]
fn cluster_with_a_derived_key_is_joined_but_not_recorded() {
    use ifrit_core::{Config, Input, Mono, Now, RngSeed, recorder::Recorder};

    let recorded = |secret: &[u8]| {
        let me = join_open_cluster(secret).expect("join");
        let now = Now { mono: Mono::ORIGIN, wall: me.root.not_before };
        let (config, seed) = (Config::new(me.root.clone()), RngSeed([1; 32]));
        let (mut member, mut recorder) =
            Recorder::start(config, me.local(), Default::default(), seed, now, 1 << 20)
                .expect("valid configuration");

        recorder.handle(&mut member, now, Input::Wake).expect("a wake-up is accepted");
        recorder.finish();
        recorder.take()
    };

    assert!(recorded(include_bytes!("derived-key.pem")).is_empty());

    let (_, secret) = cluster();
    let (recording, key) = (recorded(secret.as_bytes()), root_key(&secret).scalar());
    assert!(!recording.is_empty() && !recording.array_windows().any(|bytes| *bytes == key));
}

#[test]
fn joining_with_root_yields_distinct_valid_identities() {
    let (root, pem) = cluster();
    assert!(root.is_open());
    let (one, two) = (
        join_open_cluster(pem.as_bytes()).expect("join"),
        join_open_cluster(pem.as_bytes()).expect("join"),
    );
    assert_ne!(one.id(), two.id());
    assert_eq!(one.id(), open_id(&one.certificate.key()));
    assert_eq!(one.check_dates(NOW).ok(), Some(()));
    let parsed = Certificate::parse(two.certificate.der(), &one.root)
        .expect("certificate belongs to the cluster");
    assert!(parsed.verify(&one.root, &P256Verifier) && parsed.verify(&one.root, &RingVerifier));
}

#[test]
fn identity_is_stable_across_restarts_and_retries() {
    let ((_, pem), dir) = (cluster(), tempfile::tempdir().expect("create temp dir"));
    let store = Store::open(dir.path()).expect("open store");
    let first = join_open_cluster_in(pem.as_bytes(), &store).expect("join");
    std::fs::remove_file(dir.path().join(CERTIFICATE_FILE)).expect("certificate file exists");
    let again = join_open_cluster_in(pem.as_bytes(), &store).expect("join again");
    assert_eq!(again.certificate, first.certificate);
    assert_eq!(load_identity(dir.path()).expect("identity was saved").id(), first.id());
    assert!(dir.path().join(KEY_FILE).exists());
}

#[test]
fn cluster_with_ca_is_not_open() {
    let (begin, end) = (NOW, NOW + ROOT_VALIDITY);
    let ca =
        Authority::create(generate_key(), ClusterId([3; 32]), &ClusterSpec::default(), begin, end)
            .expect("create CA");
    assert!(!ca.root().is_open());
    let root = pem("CERTIFICATE", ca.root().der());
    assert!(matches!(
        join_open_cluster(root.as_bytes()),
        Err(OpenError::NotOpen(ClusterId([3, ..])))
    ));
    assert!(matches!(join_open_cluster(b"not PEM"), Err(OpenError::Pem(_))));
    // In a closed cluster, the CA may assign arbitrary ids.
    let key = generate_key().public_key();
    let der = ca.issue(&key, MemberId([9; 32]), begin, end, 7);
    assert_eq!(Certificate::parse(&der, ca.root()).map(|cert| cert.id), Ok(MemberId([9; 32])));
}

/// Covers the certificate variants that an attacker could issue with the root's key, which is
/// public in an open cluster.
#[test]
fn key_has_exactly_one_valid_certificate() {
    let (root, pem) = cluster();
    let victim = join_open_cluster(pem.as_bytes()).expect("join");
    let attacker = Authority::open(root_key(&pem), root.der()).expect("root key is shared");
    let (key, id) = (victim.certificate.key(), victim.id());
    let (begin, end) = (root.not_before, root.not_after);
    let second = Duration::from_secs(1);
    let parse = |der: Vec<u8>| Certificate::parse(&der, &root).map(|cert| cert.hash);
    let same = attacker.issue(&key, id, begin, end, OPEN_SERIAL.into());
    assert_eq!(parse(same), Ok(victim.certificate.hash));
    for (case, der) in [
        ("different id", attacker.issue(&key, MemberId([9; 32]), begin, end, OPEN_SERIAL.into())),
        (
            "different key",
            attacker.issue(&generate_key().public_key(), id, begin, end, OPEN_SERIAL.into()),
        ),
        ("later start", attacker.issue(&key, id, begin + second, end, OPEN_SERIAL.into())),
        ("earlier expiry", attacker.issue(&key, id, begin, begin + second, OPEN_SERIAL.into())),
        ("different serial", attacker.issue(&key, id, begin, end, 3)),
    ] {
        assert!(matches!(parse(der), Err(CertificateError::Profile(_))), "{case}");
    }
}

#[test]
fn certificate_with_modified_fields_is_rejected() {
    let (root, pem) = cluster();
    let victim = join_open_cluster(pem.as_bytes()).expect("join");
    let attacker = Authority::open(root_key(&pem), root.der()).expect("root key is shared");
    let issue_with = |change: Change<'_>| {
        let der = attacker.issue_modified(
            &victim.certificate.key(),
            victim.id(),
            OPEN_SERIAL.into(),
            change,
        );
        Certificate::parse(&der, &root).map(|cert| cert.hash)
    };
    assert_eq!(issue_with(&|_| ()), Ok(victim.certificate.hash));
    let extension =
        |oid: &[u64], value: &[u8]| CustomExtension::from_oid_content(oid, value.to_vec());
    let changes: [(&str, Change<'_>); 4] = [
        ("subject name", &|cert| cert.distinguished_name.push(DnType::CommonName, "me")),
        ("extra extension", &|cert| cert.custom_extensions.push(extension(&[1, 2, 3, 4], &[5, 0]))),
        ("no key usage", &|cert| cert.extended_key_usages.clear()),
        // Basic constraints: not a CA.
        ("extra constraint", &|cert| {
            cert.custom_extensions.push(extension(&[2, 5, 29, 19], &[0x30, 0]))
        }),
    ];
    for (case, change) in changes {
        assert!(matches!(issue_with(change), Err(CertificateError::Profile(_))), "{case}");
    }
}

/// Anyone can sign with the root's key in an open cluster, so its revocation lists cannot be
/// trusted.
#[test]
fn r18_open_cluster_rejects_revocations() {
    use ifrit_core::{
        Command, Config, Input, Mono, Now, PersistedState, Protocol, Refused, RngSeed,
        records::{RevocationEntry, RevocationFields},
    };

    let (root, pem) = cluster();
    let [me, victim] = [(); 2].map(|()| join_open_cluster(pem.as_bytes()).expect("join"));
    let mut config = Config::new(me.root.clone());
    config.verifier = std::sync::Arc::new(RingVerifier);
    let now = Now { mono: Mono::ORIGIN, wall: NOW };
    let member =
        Protocol::new(config, me.local(), PersistedState::default(), RngSeed([1; 32]), now);

    let fields = RevocationFields {
        sequence: 1,
        entries: vec![RevocationEntry { id: victim.id(), until: NOW }],
        succession: vec![],
    };
    let list = fields.sign(&root.params, &mut root_key(&pem)).expect("sign revocation list");

    let command = Command::SetRevocations(list.signed().bytes().to_vec());
    let result = member.expect("valid configuration").handle(now, Input::Command(command));
    assert_eq!(result, Err(Refused::WrongRevocations));
}
