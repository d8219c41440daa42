//! Simulates power failures while the CA is writing, and again during recovery.

use super::*;
use crate::invites::secret_hash;
use ifrit_core::{Rng, RngSeed};
use ifrit_node::pki::Invite;
use std::{
    io,
    sync::{Mutex, MutexGuard},
};

const NOW: Wall = Wall::from_unix_millis(1_767_225_600_000);

/// A simulated disk. A crash preserves synced data and loses a random subset of the unsynced
/// writes.
#[derive(Clone, Debug)]
struct Disk(Arc<Mutex<Image>>);

#[derive(Debug)]
struct Image {
    /// The real file that this one stands in for.
    original: host::Metadata,
    synced: Vec<u8>,
    /// Contents visible to the process.
    current: Vec<u8>,
    unsynced: Vec<(usize, Vec<u8>)>,
    /// Number of operations that will succeed before the power fails.
    remaining: usize,
}

impl Disk {
    fn copy_of(dir: &Path) -> Self {
        let path = dir.join(DATABASE_FILE);
        let original = host::system().metadata(&path).expect("database file exists");
        let current = fs::read(path).expect("database file exists");
        let image = Image {
            original,
            synced: current.clone(),
            current,
            unsynced: vec![],
            remaining: usize::MAX,
        };
        Self(Arc::new(Mutex::new(image)))
    }

    fn image(&self) -> MutexGuard<'_, Image> {
        self.0.lock().expect("lock is not poisoned")
    }

    /// Counts a mutating operation. Returns an error once the power has failed.
    fn change(&self) -> io::Result<MutexGuard<'_, Image>> {
        let mut image = self.image();
        image.remaining =
            image.remaining.checked_sub(1).ok_or_else(|| io::Error::other("power failure"))?;
        Ok(image)
    }

    /// Simulates a reboot, after which the power lasts for `remaining` operations.
    fn restart(&self, rng: &mut Rng, remaining: usize) {
        let mut image = self.image();
        let keep = rng.below(4);
        for (at, bytes) in std::mem::take(&mut image.unsynced) {
            if rng.below(3) < keep {
                let end = image.synced.len().max(at + bytes.len());
                image.synced.resize(end, 0);
                image.synced[at..at + bytes.len()].copy_from_slice(&bytes);
            }
        }
        image.current = image.synced.clone();
        image.remaining = remaining;
    }
}

impl host::File for Disk {
    fn metadata(&self) -> io::Result<host::Metadata> {
        let image = self.image();
        Ok(host::Metadata { len: image.current.len() as u64, ..image.original.clone() })
    }

    fn try_lock(&self) -> io::Result<bool> {
        Ok(true)
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let image = self.image();
        let from = image.current.get(offset as usize..).and_then(|rest| rest.get(..out.len()));
        out.copy_from_slice(from.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut image = self.change()?;
        image.current.resize(len as usize, 0);
        // File systems do not reorder a resize with writes beyond the previous end of the file.
        image.synced.resize(len as usize, 0);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut image = self.change()?;
        for (at, bytes) in std::mem::take(&mut image.unsynced) {
            image.synced[at..at + bytes.len()].copy_from_slice(&bytes);
        }
        Ok(())
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let (mut image, at) = (self.change()?, offset as usize);
        image.current[at..at + data.len()].copy_from_slice(data);
        image.unsynced.push((at, data.to_vec()));
        Ok(())
    }
}

fn open(disk: &Disk, dir: &Path) -> Result<Ca, CaError> {
    let authority = read_authority(dir, &storage::verify(&disk.image().current, dir)?)?;
    let ca = Ca::from_parts(host::system(), dir, Storage::new(Box::new(disk.clone()))?, authority);
    ca.detect_restore()?;
    Ok(ca)
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn committed_invites_survive_crash_during_recovery() {
    let dir = tempfile::tempdir().expect("temp dir is created");
    drop(Ca::init(dir.path(), &ClusterSpec::default(), NOW).expect("CA is created"));
    let (mut rng, mut during_recovery) = (RngSeed([8; 32]).rng(), 0);
    for round in 0..300 {
        let disk = Disk::copy_of(dir.path());
        let ca = open(&disk, dir.path()).expect("CA opens");
        let invite = || ca.invite("ca.example:1", 1, Duration::from_secs(60), NOW);
        let mut committed: Vec<Invite> =
            (0..round % 3).map(|_| invite().expect("power has not failed yet")).collect();
        disk.image().remaining = rng.below(24) as usize;
        while let Ok(invite) = invite() {
            committed.push(invite);
        }
        drop(ca);
        disk.restart(&mut rng, round % 20);
        during_recovery += usize::from(open(&disk, dir.path()).is_err());
        disk.restart(&mut rng, usize::MAX);
        let ca = open(&disk, dir.path()).unwrap_or_else(|error| panic!("round {round}: {error}"));
        for invite in committed {
            assert!(
                ca.stored_invite(&secret_hash(&invite.secret)).expect("read succeeds").is_some(),
                "round {round}"
            );
        }
    }
    assert!(during_recovery > 50, "{during_recovery}");
}

#[test]
fn ca_works_again_after_a_failed_write() {
    let dir = tempfile::tempdir().expect("temp dir is created");
    drop(Ca::init(dir.path(), &ClusterSpec::default(), NOW).expect("CA is created"));

    for _ in 0..2 {
        // This copy of the file accepts no more writes. The file itself is intact.
        let disk = Disk::copy_of(dir.path());
        let ca = open(&disk, dir.path()).expect("CA opens");
        disk.image().remaining = 0;

        let invite = || ca.invite("ca.example:1", 1, Duration::from_secs(60), NOW);
        let error = invite().expect_err("the disk fails").to_string();
        assert!(!error.contains("backup"), "{error}");
        invite().expect("the database is opened again");
    }
}

#[test]
fn interrupted_init_can_be_repeated() {
    let (dir, spec) = (tempfile::tempdir().expect("temp dir is created"), ClusterSpec::default());
    assert!(
        Ca::init_on(host::system(), dir.path(), &spec, NOW, |_| Err(CaError(Reason::Restored)))
            .is_err()
    );
    assert!(matches!(Ca::open(dir.path()), Err(CaError(Reason::Missing(_)))));

    let (leftover, _) = host::system().create_temp(dir.path()).expect("file is created");
    drop(Ca::init(dir.path(), &spec, NOW).expect("CA is created"));
    assert!(Ca::open(dir.path()).is_ok() && !leftover.exists());
}

#[test]
fn backup_that_replaces_an_open_database_is_noticed() {
    let dir = tempfile::tempdir().expect("temp dir is created");
    let (path, copy) = (dir.path().join(DATABASE_FILE), dir.path().join("copy"));
    let ca = Ca::init(dir.path(), &ClusterSpec::default(), NOW).expect("CA is created");
    run_until(&ca, NOW + Duration::from_secs(600));

    fs::copy(&path, &copy).and_then(|_| fs::rename(&copy, &path)).expect("file is replaced");

    let is_settled = |minutes: u32| {
        let elapsed = Duration::from_secs(60) * minutes;
        ca.tick(Now { mono: Mono::ORIGIN + elapsed, wall: NOW + elapsed });
        !ca.is_restored().expect("the database is open")
    };
    assert!(!ca.is_healthy(), "the operator must learn that the file was replaced");
    assert_eq!([is_settled(10), is_settled(11)], [false, true]);
    assert!(ca.is_healthy());
}

#[test]
fn each_damaged_page_is_reported_or_unused() {
    let (dir, ca) = temp_ca();
    let members = [(); 3]
        .map(|()| ca.issue(&generate_key().public_key(), NOW).expect("certificate is issued"));
    drop(ca);

    let path = dir.path().join(DATABASE_FILE);
    let intact = fs::read(&path).expect("database file exists");
    let used = (0..intact.len() / 4096)
        .filter(|page| intact[page * 4096..][..4096].iter().any(|byte| *byte != 0));

    let mut reported = 0;
    for page in used {
        let mut damaged = intact.clone();
        damaged[page * 4096..][..4096].fill(0);
        fs::write(&path, &damaged).expect("file is written");

        match Ca::open(dir.path()) {
            Ok(ca) => {
                assert_eq!(ca.certificates(0, 9, NOW).expect("page is unused").len(), members.len())
            }
            Err(CaError(Reason::Corrupt { .. })) => {
                assert!(
                    fs::read(&path).is_ok_and(|found| found == damaged),
                    "page {page} was changed"
                );
                reported += 1;
            }
            Err(error) => panic!("page {page}: {error}"),
        }
    }
    assert!(reported >= 5, "{reported}");
}

#[test]
fn damage_that_the_cache_hides_is_found_within_a_minute() {
    let (dir, ca) = temp_ca();
    let minutes = |count: u32| NOW + Duration::from_secs(60) * count;
    run_until(&ca, minutes(1));
    assert!(ca.is_healthy());

    let file = host::system().open(&dir.path().join(DATABASE_FILE)).expect("database file exists");
    let len = file.metadata().expect("file is open").len;
    file.write_at(4096, &vec![0; len as usize - 4096]).expect("file is written");

    run_until(&ca, minutes(2));
    assert!(!ca.is_healthy());
    assert!(matches!(
        ca.invite("ca.example:1", 1, HOUR, minutes(2)),
        Err(CaError(Reason::Corrupt { .. }))
    ));
}

#[test]
fn database_with_another_key_is_refused_until_the_right_one_returns() {
    let (dir, ca) = temp_ca();
    let path = dir.path().join(DATABASE_FILE);
    let before_rotation = fs::read(&path).expect("file is readable");
    let root = ca.rotate(HOUR, NOW).expect("rotation succeeds").root;
    let current = fs::read(&path).expect("file is readable");

    let (other_dir, _other) = temp_ca();
    let foreign = fs::read(other_dir.path().join(DATABASE_FILE)).expect("file is readable");

    for wrong in [before_rotation, foreign] {
        fs::write(&path, wrong).expect("file is writable");
        let error = ca.issued().expect_err("the key is wrong");
        assert!(error.to_string().contains("latest key"), "{error}");

        fs::write(&path, &current).expect("file is writable");
        ca.issued().expect("the database is opened again");
        assert_eq!(ca.root(), root);
    }
}

#[test]
fn reopening_is_paced_if_the_database_fails_again_each_time() {
    let (_dir, ca) = temp_ca();
    ca.abandon_storage();
    assert!(ca.may_serve(Mono::ORIGIN));
    ca.issued().expect("the database is opened again");

    ca.abandon_storage();
    assert!(!ca.may_serve(Mono::ORIGIN));
    assert!(ca.may_serve(Mono::ORIGIN + REOPEN_INTERVAL));
}
