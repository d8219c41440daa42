use super::*;
use crate::pki::verifier::RingVerifier;
use ifrit_core::certificate::Certificate;
use rcgen::KeyPair;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

const DAY: u64 = 86_400_000;
/// 2026-01-01.
const START: Wall = Wall::from_unix_millis(1_767_225_600_000);
const END: Wall = Wall::from_unix_millis(1_767_225_600_000 + 365 * DAY);

fn signer(seed: u8) -> P256Signer {
    P256Signer::from_scalar(&[seed; 32]).expect("scalar is in range")
}

fn authority(seed: u8) -> Authority {
    let mut spec = ClusterSpec::default();
    spec.epsilon_ppm = 1_000;
    Authority::create(signer(seed), ClusterId([seed; 32]), &spec, START, END).expect("valid spec")
}

#[test]
fn issuance_is_deterministic_and_accepted_by_core() {
    let ca = authority(1);
    let (key, id) = (signer(2).public_key(), MemberId([9; 32]));
    let der = ca.issue(&key, id, START, END, 7);
    assert_eq!(der, authority(1).issue(&key, id, START, END, 7));
    assert_eq!(ca.root().der(), authority(1).root().der());
    assert!(der.len() < 450, "{} bytes", der.len());

    let certificate = Certificate::parse(&der, ca.root()).expect("issued certificate should parse");
    assert_eq!((certificate.id, certificate.key()), (id, key));
    assert_eq!((certificate.not_before, certificate.not_after), (START, END));
    assert!(
        certificate.verify(ca.root(), &RingVerifier)
            && certificate.verify(ca.root(), &P256Verifier)
    );
    assert_eq!(ca.root().params.rings, 23);
    assert_eq!(ca.root().params.id, ClusterId([1; 32]));
}

/// In an open cluster every member derives its own certificate, so the encoding must not change
/// with the version of rcgen.
#[test]
fn certificate_encoding_is_stable() {
    let mut spec = ClusterSpec::default();
    spec.epsilon_ppm = 1_000;
    spec.values_rate = Some(2_000);
    let ca =
        Authority::create(signer(1), ClusterId([1; 32]), &spec, START, END).expect("valid spec");
    let key = signer(2).public_key();
    let next = ca.successor(signer(3), START, END, END).expect("valid rotation");
    let member = ca.issue(
        &key,
        MemberId([9; 32]),
        START,
        Wall::from_unix_millis(4_102_444_800_000),
        u64::MAX,
    );
    let service = ca.issue_service(&key, START, END, 8);
    let digest = ifrit_core::crypto::hash(b"", &[&next.root().bundle(), &member, &service]);
    assert_eq!(data_encoding::HEXLOWER.encode(&digest[..8]), "b47a76d47ec3b645");
}

#[test]
fn renewal_preserves_id_and_key() {
    let ca = authority(1);
    let (key, id) = (signer(2).public_key(), MemberId([9; 32]));
    let parse =
        |der: Vec<u8>| Certificate::parse(&der, ca.root()).expect("certificate should parse");
    let old = parse(ca.issue(&key, id, START, END, 7));
    let new = parse(ca.issue(&key, id, START + Duration::from_secs(60), END, 8));
    assert_eq!((old.id, old.key()), (new.id, new.key()));
    assert!(new.supersedes(&old) && !old.supersedes(&new));
}

#[test]
fn certificate_from_other_ca_is_rejected() {
    let (ours, theirs) = (authority(1), authority(3));
    let der = theirs.issue(&signer(2).public_key(), MemberId([9; 32]), START, END, 7);
    assert_eq!(Certificate::parse(&der, ours.root()), Err(CertificateError::OtherCluster));

    // A CA that claims our cluster id with its own key issues well-formed certificates with invalid
    // signatures.
    let impostor =
        Authority::create(signer(3), ClusterId([1; 32]), &ClusterSpec::default(), START, END)
            .expect("default spec is valid");
    let der = impostor.issue(&signer(2).public_key(), MemberId([9; 32]), START, END, 7);
    let certificate =
        Certificate::parse(&der, ours.root()).expect("certificate should be well-formed");
    assert!(
        !certificate.verify(ours.root(), &P256Verifier)
            && !certificate.verify(ours.root(), &RingVerifier)
    );
}

#[test]
fn dates_after_2049_are_encoded_and_overflow_is_clamped() {
    let ca = authority(1);
    let far = Wall::from_unix_millis(4_000_000_000_000);
    let der = ca.issue(&signer(2).public_key(), MemberId([9; 32]), START, far, 7);
    assert_eq!(
        Certificate::parse(&der, ca.root()).expect("certificate should parse").not_after,
        far
    );
    let der = ca.issue(
        &signer(2).public_key(),
        MemberId([9; 32]),
        START,
        Wall::from_unix_millis(u64::MAX),
        7,
    );
    assert_eq!(
        Certificate::parse(&der, ca.root()).expect("certificate should parse").not_after,
        Wall::from_unix_millis(LAST_SECOND * 1000)
    );
}

#[test]
fn opening_authority_requires_root_and_matching_key() {
    let ca = authority(1);
    assert!(Authority::open(signer(1), ca.root().der()).is_ok());
    assert_eq!(Authority::open(signer(2), ca.root().der()).err(), Some(AuthorityError::WrongKey));
    let member = ca.issue(&signer(2).public_key(), MemberId([9; 32]), START, END, 7);
    assert!(matches!(Authority::open(signer(2), &member), Err(AuthorityError::Root(_))));
}

#[test]
fn requested_names_and_privileges_are_ignored() {
    let ca = authority(1);
    let key =
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("failed to generate key");
    let mut greedy = CertificateParams::new(vec!["ca.ifrit".to_owned()]).expect("name is valid");
    greedy.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    greedy.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    greedy.subject_alt_names.push(SanType::URI(
        member_uri(&ca.root().params.id, &MemberId([66; 32])).try_into().expect("URI is ASCII"),
    ));
    let csr = greedy.serialize_request(&key).expect("failed to sign CSR");
    let requested = requested_key(csr.der()).expect("CSR should be valid");

    let der = ca.issue(&requested, MemberId([9; 32]), START, END, 7);
    let certificate =
        Certificate::parse(&der, ca.root()).expect("certificate should match the non-CA profile");
    assert_eq!(certificate.id, MemberId([9; 32]));
    assert!(!der.windows(8).any(|bytes| bytes == b"ca.ifrit"));
}

#[test]
fn csr_requires_proof_of_possession() {
    let csr = generate_csr(&signer(2));
    assert!(csr.len() < 300, "{}", csr.len());
    assert_eq!(requested_key(&csr), Ok(signer(2).public_key()));

    // Substitute a different public key while keeping our signature.
    let (ours, theirs) = (signer(2).public_key().0, signer(3).public_key().0);
    let offset =
        csr.windows(65).position(|bytes| bytes == ours).expect("CSR should contain the key");
    let mut stolen = csr.clone();
    stolen[offset..offset + 65].copy_from_slice(&theirs);
    assert_eq!(requested_key(&stolen), Err(CsrError::NoProof));

    assert_eq!(requested_key(b"garbage"), Err(CsrError::Malformed));
    assert_eq!(requested_key(&[0x30; CSR_MAX + 1]), Err(CsrError::Malformed));
    let p384 =
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P384_SHA384).expect("failed to generate key");
    let csr = CertificateParams::default().serialize_request(&p384).expect("failed to sign CSR");
    assert_eq!(requested_key(csr.der()), Err(CsrError::UnsupportedAlgorithm));
}

proptest::proptest! {
    #[test]
    fn corrupted_csr_does_not_panic(index in 0usize..230, value: u8, len in 0usize..300) {
    let mut csr = generate_csr(&signer(2));
    if let Some(byte) = csr.get_mut(index) {
        *byte = value;
    }
    csr.truncate(len);
    let _ = requested_key(&csr);
    }
}

fn provider() -> rustls::crypto::CryptoProvider {
    crate::transport::provider()
}

#[test]
fn webpki_accepts_member_as_client_and_server() {
    let ca = authority(1);
    let der = ca.issue(&signer(2).public_key(), MemberId([9; 32]), START, END, 7);
    let leaf = CertificateDer::from(der);
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from(ca.root().der())).expect("root should be a valid trust anchor");
    let now = UnixTime::since_unix_epoch(Duration::from_millis(START.as_unix_millis() + DAY));
    let algorithms = provider().signature_verification_algorithms;

    let parsed = rustls::server::ParsedCertificate::try_from(&leaf)
        .expect("webpki should parse the certificate");
    rustls::client::verify_server_cert_signed_by_trust_anchor(
        &parsed,
        &roots,
        &[],
        now,
        algorithms.all,
    )
    .expect("should be valid as a server certificate");
    let clients = rustls::server::WebPkiClientVerifier::builder_with_provider(
        roots.clone().into(),
        provider().into(),
    )
    .build()
    .expect("failed to build verifier");
    clients.verify_client_cert(&leaf, &[], now).expect("should be valid as a client certificate");
    let late = UnixTime::since_unix_epoch(Duration::from_millis(END.as_unix_millis() + DAY));
    clients
        .verify_client_cert(&leaf, &[], late)
        .expect_err("expired certificate should be rejected");

    let service = ca.issue_service(&signer(4).public_key(), START, END, 8);
    assert!(
        Certificate::parse(&service, ca.root()).is_err(),
        "service certificate should not parse as a member certificate"
    );
    let verifier = rustls::client::WebPkiServerVerifier::builder_with_provider(
        roots.into(),
        provider().into(),
    )
    .build()
    .expect("failed to build verifier");
    let name = ServerName::try_from(SERVICE_NAME).expect("name is valid");
    use rustls::client::danger::ServerCertVerifier;
    verifier
        .verify_server_cert(&service.into(), &[], &name, &[], now)
        .expect("should be valid for the service name");
    verifier
        .verify_server_cert(&leaf, &[], &name, &[], now)
        .expect_err("member should not pass as the CA's service");
}
