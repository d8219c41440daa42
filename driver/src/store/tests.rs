use super::{KEY_FILE, save_key, *};
use ifrit_node::pki::generate_key;
use std::{fs, net::SocketAddr};

fn temp_dir() -> tempfile::TempDir {
    tempfile::tempdir().expect("failed to create temp dir")
}

fn open(dir: &Path) -> Store {
    Store::open(dir).expect("failed to open store")
}

fn loaded(dir: &Path) -> SavedState {
    open(dir).load()
}

fn addr(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// Writes two versions of every state file.
fn fill(dir: &Path) {
    let mut store = open(dir);
    for version in [1, 2] {
        store.save(&Save::EpochCeiling(10_000 * version)).expect("failed to save");
        store.save(&Save::Records(vec![version as u8; 300])).expect("failed to save");
        store
            .save_contacts(Contacts { addrs: vec![addr(version as u16).into()], others: None })
            .expect("failed to save");
        store.save_ca(&format!("ca.example:{version}")).expect("failed to save");
    }
}

#[test]
fn saved_state_round_trips() {
    let dir = temp_dir();
    assert_eq!(loaded(dir.path()), SavedState::default());
    fill(dir.path());
    let expected = SavedState {
        delivered: Vec::new(),
        stored: PersistedState { epoch_ceiling: 20_000, records: vec![2; 300] },
        contacts: Contacts { addrs: vec![addr(2).into()], others: None },
        ca: Some("ca.example:2".into()),
        admission: None,
        warnings: vec![],
    };
    assert_eq!(loaded(dir.path()), expected);
    assert_eq!(loaded(dir.path()), expected, "loading should not modify the state");
}

#[test]
fn r19_epoch_ceiling_never_decreases() {
    let dir = temp_dir();
    let mut store = open(dir.path());
    store.save(&Save::EpochCeiling(500)).expect("failed to save");
    store.save(&Save::EpochCeiling(400)).expect("failed to save");
    drop(store);

    let mut store = open(dir.path());
    store.save(&Save::EpochCeiling(300)).expect("failed to save");
    drop(store);

    assert_eq!(loaded(dir.path()).stored.epoch_ceiling, 500);
}

#[test]
fn locked_directory_error_includes_pid() {
    let dir = temp_dir();
    let first = open(dir.path());
    let error = Store::open(dir.path()).expect_err("directory should be locked");
    assert!(
        matches!(error, StoreError::Locked { pid: Some(pid), .. } if pid == std::process::id())
    );
    assert!(
        error.to_string().contains("in use by another member in this process (pid "),
        "{error}"
    );
    drop(first);
    open(dir.path());
}

/// Truncates, extends, zeroes and flips bits in each state file.
#[test]
fn corruption_falls_back_to_previous_version() {
    for name in ["epoch", "records", "contacts"] {
        let dir = temp_dir();
        fill(dir.path());
        let path = dir.path().join(name);
        let original = fs::read(&path).expect("failed to read file");
        let truncations = (0..original.len()).step_by(7).map(|len| original[..len].to_vec());
        let flips = (0..original.len()).step_by(5).map(|offset| {
            let mut bytes = original.clone();
            bytes[offset] ^= 0x10;
            bytes
        });
        let longer = [&original[..], &[0]].concat();
        let zeros = vec![0; original.len()];
        for damaged in truncations.chain(flips).chain([longer, zeros]) {
            fs::write(&path, &damaged).expect("failed to write file");
            let found = loaded(dir.path());
            let warned = matches!(&found.warnings[..], [Warning::PreviousUsed { path: of, .. }] if *of == path);
            assert!(warned, "{name}: {:?}", found.warnings);
            assert!(
                found.warnings[0].to_string().ends_with("falling back to the previous version")
            );
            let epoch = if name == "epoch" { 10_000 + EPOCH_BLOCK } else { 20_000 };
            assert_eq!(found.stored.epoch_ceiling, epoch);
            assert_eq!(found.stored.records, vec![if name == "records" { 1 } else { 2 }; 300]);
            assert_eq!(found.contacts.addrs, [addr(if name == "contacts" { 1 } else { 2 }).into()]);
        }
    }
}

#[test]
fn corrupt_file_never_replaces_previous_version() {
    let dir = temp_dir();
    fill(dir.path());
    let path = dir.path().join("records");
    fs::write(&path, b"half").expect("failed to write file");
    let mut store = open(dir.path());
    store.save(&Save::Records(vec![3; 10])).expect("failed to save");
    drop(store);
    fs::write(&path, b"half again").expect("failed to write file");
    assert_eq!(loaded(dir.path()).stored.records, vec![1; 300]);
}

#[test]
fn crash_between_renames_loses_no_acknowledged_write() {
    let dir = temp_dir();
    fill(dir.path());
    let path = dir.path().join("epoch");
    fs::rename(&path, path.with_extension("old")).expect("failed to rename file");
    let found = loaded(dir.path());
    assert_eq!(found.stored.epoch_ceiling, 20_000 + EPOCH_BLOCK);
    assert_eq!(found.warnings.len(), 1);
}

#[test]
fn losing_both_versions_warns_of_consequences() {
    let dir = temp_dir();
    fill(dir.path());
    for name in ["epoch", "epoch.old"] {
        fs::write(dir.path().join(name), b"").expect("failed to write file");
    }
    let found = loaded(dir.path());
    assert_eq!(found.stored.epoch_ceiling, 0);
    assert!(matches!(&found.warnings[..], [Warning::Lost { .. }]));
    assert!(
        found.warnings[0].to_string().contains("depends only on the clock"),
        "{}",
        found.warnings[0]
    );
}

#[test]
fn state_file_of_wrong_kind_is_rejected() {
    let dir = temp_dir();
    fill(dir.path());
    fs::copy(dir.path().join("epoch"), dir.path().join("records")).expect("failed to copy file");
    assert!(matches!(&loaded(dir.path()).warnings[..], [Warning::PreviousUsed { .. }]));
}

#[test]
fn loading_identity_fails_only_if_corrupt() {
    let dir = temp_dir();
    let store = open(dir.path());
    assert!(store.identity().expect("empty directory is not an error").is_none());
    save_key(&generate_key(), dir.path()).expect("failed to save key");
    assert!(dir.path().join(KEY_FILE).exists());
    assert!(store.identity().expect("key without certificate is not an error").is_none());
    fs::write(dir.path().join(CERTIFICATE_FILE), b"").expect("failed to write file");
    assert!(matches!(store.identity(), Err(StoreError::Identity(_))));
}

/// Replaces a file with a directory that cannot be set aside, so that renames fail even for root.
#[cfg(unix)]
fn block_rename_to(path: &Path) -> Vec<std::path::PathBuf> {
    fs::remove_file(path).expect("file should exist");
    let taken =
        (1..=host::SET_ASIDE_MAX).map(|n| format!("{}.unusable-{n}", path.display()).into());
    let obstacles: Vec<_> = taken.chain([path.to_owned()]).collect();
    obstacles.iter().try_for_each(fs::create_dir).expect("failed to create directory");
    obstacles
}

#[cfg(unix)]
#[test]
fn failed_save_keeps_old_state() {
    let dir = temp_dir();
    fill(dir.path());
    let mut store = open(dir.path());
    let obstacles = block_rename_to(&dir.path().join("records.old"));
    store.save(&Save::Records(vec![9; 5])).expect_err("rename should fail");
    drop(store);
    obstacles.iter().try_for_each(fs::remove_dir).expect("directory should exist");
    assert_eq!(loaded(dir.path()).stored.records, vec![2; 300]);
    assert_eq!(
        fs::read_dir(dir.path()).expect("failed to read directory").count(),
        9,
        "no temporary file should remain"
    );
}

const NOW: Wall = Wall::from_unix_millis(1_800_000_000_000);

/// Simulates a member that starts at `now`, and is killed before it saves anything else. Returns
/// its first epoch.
fn start_and_kill(dir: &Path, now: Wall) -> u64 {
    let mut store = open(dir);
    store.reserve(now).expect("failed to reserve epochs");
    store.load().stored.epoch_ceiling.max(now.as_unix_millis())
}

#[test]
fn r19_restart_after_immediate_kill_never_reuses_epoch() {
    let dir = temp_dir();

    // Restart within the same millisecond, after the clock has gone backwards, and a day later.
    let walls = [
        NOW,
        NOW,
        Wall::from_unix_millis(NOW.as_unix_millis() - 5_000),
        Wall::from_unix_millis(NOW.as_unix_millis() + 86_400_000),
        NOW,
    ];
    let first_epochs: Vec<_> = walls.iter().map(|wall| start_and_kill(dir.path(), *wall)).collect();

    assert!(
        first_epochs.is_sorted_by(|previous, next| previous + EPOCH_BLOCK <= *next),
        "{first_epochs:?}"
    );
    assert_eq!(first_epochs[0], NOW.as_unix_millis());
}

#[test]
fn files_are_private_and_stale_temp_files_are_removed() {
    let outer = temp_dir();
    let dir = outer.path().join("node");
    fill(&dir);
    fs::write(dir.join(".unfinished-x1"), b"half").expect("failed to write file");
    fs::write(dir.join("notes of mine"), b"kept").expect("failed to write file");
    drop(open(&dir));
    assert!(!dir.join(".unfinished-x1").exists());
    fs::remove_file(dir.join("notes of mine")).expect("unrelated file should be kept");
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        let mode = |path: &Path| {
            fs::metadata(path).expect("path should exist").permissions().mode() & 0o777
        };
        assert_eq!(mode(&dir), 0o700);
        for entry in fs::read_dir(&dir).expect("failed to read directory") {
            let path = entry.expect("failed to read directory entry").path();
            assert_eq!(mode(&path), 0o600, "{}", path.display());
        }
    }
}

/// Rewrites a state file with the given format version and a valid checksum.
fn set_format_version(dir: &Path, name: &str, version: u8) {
    let path = dir.join(name);
    let mut bytes = fs::read(&path).expect("failed to read file");
    bytes[8] = version;
    let body = bytes.len() - 32;
    let checksum = <sha2::Sha256 as sha2::Digest>::digest(&bytes[..body]);
    bytes[body..].copy_from_slice(&checksum);
    fs::write(path, bytes).expect("failed to write file");
}

#[test]
fn downgrade_is_rejected_without_modifying_files() {
    for name in ["epoch", "records", "contacts", "version"] {
        let dir = temp_dir();
        fill(dir.path());
        let path = dir.path().join(name);
        let before = fs::read(&path).expect("failed to read file");
        match name {
            "version" => fs::write(&path, "4\n").expect("failed to write file"),
            name => set_format_version(dir.path(), name, 4),
        }
        let newer = fs::read(&path).expect("failed to read file");
        let error = Store::open(dir.path()).expect_err("newer format should be rejected");
        assert!(
            matches!(&error, StoreError::Format { path: found, version: 4, .. } if *found == path),
            "{error}"
        );
        let message = error.to_string();
        assert!(
            message.contains("unsupported format 4") && message.contains("run the version"),
            "{message}"
        );
        assert_eq!(
            fs::read(&path).expect("failed to read file"),
            newer,
            "file should not be overwritten"
        );
        // The directory is still intact for the newer version, and for this version once the file
        // is restored.
        fs::write(&path, before).expect("failed to write file");
        assert_eq!(loaded(dir.path()).stored.epoch_ceiling, 20_000);
    }
}

#[test]
fn corrupt_version_file_is_rewritten() {
    let dir = temp_dir();
    fill(dir.path());
    for damaged in [&b""[..], b"\xff\xff", b"one"] {
        fs::write(dir.path().join("version"), damaged).expect("failed to write file");
        assert_eq!(loaded(dir.path()).stored.epoch_ceiling, 20_000);
        assert_eq!(fs::read(dir.path().join("version")).expect("failed to read file"), b"3\n");
    }
}

/// Simulates a full disk, even when running as root, by making the target of the first rename a
/// directory.
#[cfg(unix)]
#[test]
fn full_disk_allows_start_only_if_clock_is_past_ceiling() {
    let dir = temp_dir();
    fill(dir.path());
    block_rename_to(&dir.path().join("epoch.old"));
    let mut store = open(dir.path());
    assert!(
        matches!(store.reserve(Wall::from_unix_millis(19_999)), Err(StoreError::Io { .. })),
        "epochs up to 20,000 may already have been used"
    );
    store.reserve(Wall::from_unix_millis(20_001)).expect("clock is past the ceiling");
    let loaded = store.load();
    assert_eq!(loaded.stored.epoch_ceiling, 20_000);
    assert!(matches!(&loaded.warnings[..], [Warning::NotWritable { .. }]), "{:?}", loaded.warnings);
    assert!(loaded.warnings[0].to_string().contains("relying on the clock"));
}
