use super::*;
use ifrit_core::{
    ClusterId, MemberId, Wall, certificate::CertificateError, crypto::Signer, params::ClusterSpec,
};
use ifrit_node::pki::{Authority, generate_key};
use std::{fs, time::Duration};

const START: Wall = Wall::from_unix_millis(1_767_225_600_000);
const DAY: Duration = Duration::from_secs(86_400);

fn authority(seed: u8) -> Authority {
    let key = P256Signer::from_scalar(&[seed; 32]).expect("scalar is in range");
    Authority::create(key, ClusterId([seed; 32]), &ClusterSpec::default(), START, START + DAY * 365)
        .expect("default parameters are valid")
}

fn identity(ca: &Authority, key: &P256Signer) -> Identity {
    let der = ca.issue(&key.public_key(), MemberId([9; 32]), START, START + DAY, 7);
    Identity::new(ca.root().der(), &der, key.clone())
        .expect("root, certificate and key should match")
}

#[test]
fn files_round_trip_with_private_permissions() {
    let dir = tempfile::tempdir().expect("failed to create temp dir");
    let dir = dir.path().join("node/deeper");
    let saved = identity(&authority(1), &generate_key());
    save_identity(&saved, &dir).expect("failed to save identity");
    let loaded = load_identity(&dir).expect("failed to load identity");
    assert_eq!((loaded.id(), loaded.certificate.der()), (saved.id(), saved.certificate.der()));
    assert_eq!(loaded.signer.scalar(), saved.signer.scalar());
    assert_eq!(loaded.root, saved.root);
    assert_eq!(
        fs::read_dir(&dir).expect("failed to read directory").count(),
        3,
        "no temporary file should remain"
    );
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        let mode = |path: &Path| {
            fs::metadata(path).expect("path should exist").permissions().mode() & 0o777
        };
        assert_eq!(mode(&dir), 0o700);
        assert_eq!(mode(&dir.join(KEY_FILE)), 0o600);
    }
}

#[test]
fn missing_and_corrupt_files_are_reported() {
    let dir = tempfile::tempdir().expect("failed to create temp dir");
    let error = load_identity(dir.path()).expect_err("empty directory should not load");
    assert!(matches!(error, IdentityError::Missing(_)), "{error}");
    save_identity(&identity(&authority(1), &generate_key()), dir.path())
        .expect("failed to save identity");
    for name in [ROOT_FILE, CERTIFICATE_FILE, KEY_FILE] {
        let path = dir.path().join(name);
        let original = fs::read(&path).expect("failed to read file");
        for len in [0, 1, original.len() / 2, original.len() - 20] {
            fs::write(&path, &original[..len]).expect("failed to write file");
            let error = load_identity(dir.path()).expect_err("truncated file should not load");
            let is_expected =
                matches!(&error, IdentityError::Damaged { path: found, .. } if *found == path);
            assert!(is_expected, "{name} truncated to {len}: {error}");
        }
        fs::write(&path, original).expect("failed to write file");
    }
    load_identity(dir.path()).expect("restored files should load");
}

#[test]
fn mismatched_key_or_root_is_rejected() {
    let (ours, theirs) = (authority(1), authority(2));
    let (a, b) = (identity(&ours, &generate_key()), identity(&theirs, &generate_key()));
    let wrong_key = Identity::new(ours.root().der(), a.certificate.der(), b.signer.clone());
    assert!(matches!(wrong_key, Err(IdentityError::WrongKey(id)) if id == a.id()));
    let wrong_root = Identity::new(theirs.root().der(), a.certificate.der(), a.signer.clone());
    assert!(matches!(wrong_root, Err(IdentityError::Certificate(CertificateError::OtherCluster))));
}

#[test]
fn validity_check_allows_for_clock_skew() {
    let identity = identity(&authority(1), &generate_key());
    let max_clock_skew = identity.root.params.max_clock_skew();
    let before =
        |span: Duration| Wall::from_unix_millis(START.as_unix_millis() - span.as_millis() as u64);
    let second = Duration::from_secs(1);
    identity.check_dates(START).expect("certificate should be valid");
    identity.check_dates(before(max_clock_skew)).expect("slow clock should be tolerated");
    identity.check_dates(START + DAY + max_clock_skew).expect("fast clock should be tolerated");
    let early =
        identity.check_dates(before(max_clock_skew + second)).expect_err("should not be valid yet");
    assert!(
        matches!(early, IdentityError::NotYetValid { ahead, .. } if ahead == max_clock_skew + second)
    );
    let late = identity
        .check_dates(START + DAY + max_clock_skew + second)
        .expect_err("should have expired");
    assert!(matches!(late, IdentityError::Expired { ago, .. } if ago == max_clock_skew + second));
}
