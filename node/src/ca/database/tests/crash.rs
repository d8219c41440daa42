//! Power failures while the CA writes, and again during the recovery.

use super::*;
use crate::{ca::invites::secret_hash, pki::invite::Invite};
use ifrit_core::{Rng, RngSeed};
use std::{
    io,
    sync::{Mutex, MutexGuard},
};

const NOW: Wall = Wall(1_767_225_600_000);

/// A disk that keeps synced data. A crash loses a random part of the rest.
#[derive(Clone, Debug)]
struct Disk(Arc<Mutex<Image>>);

#[derive(Debug)]
struct Image {
    synced: Vec<u8>,
    /// What the process reads.
    now: Vec<u8>,
    unsynced: Vec<(usize, Vec<u8>)>,
    /// How many more changes succeed before the power fails.
    left: usize,
}

impl Disk {
    fn image(&self) -> MutexGuard<'_, Image> {
        self.0.lock().expect("no panic")
    }

    /// Counts a change. Fails once the power has failed.
    fn change(&self) -> io::Result<MutexGuard<'_, Image>> {
        let mut image = self.image();
        image.left = image.left.checked_sub(1).ok_or_else(|| io::Error::other("no power"))?;
        Ok(image)
    }

    /// Restarts the machine, with power for `left` changes.
    fn restart(&self, rng: &mut Rng, left: usize) {
        let mut image = self.image();
        let keep = rng.below(4);
        for (at, bytes) in std::mem::take(&mut image.unsynced) {
            if rng.below(3) < keep {
                let end = image.synced.len().max(at + bytes.len());
                image.synced.resize(end, 0);
                image.synced[at..at + bytes.len()].copy_from_slice(&bytes);
            }
        }
        image.now = image.synced.clone();
        image.left = left;
    }
}

impl redb::StorageBackend for Disk {
    fn len(&self) -> io::Result<u64> {
        Ok(self.image().now.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let image = self.image();
        let from = image.now.get(offset as usize..).and_then(|rest| rest.get(..out.len()));
        out.copy_from_slice(from.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut image = self.change()?;
        image.now.resize(len as usize, 0);
        // File systems do not reorder this and writes beyond the former end.
        image.synced.resize(len as usize, 0);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut image = self.change()?;
        for (at, bytes) in std::mem::take(&mut image.unsynced) {
            image.synced[at..at + bytes.len()].copy_from_slice(&bytes);
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let (mut image, at) = (self.change()?, offset as usize);
        image.now[at..at + data.len()].copy_from_slice(data);
        image.unsynced.push((at, data.to_vec()));
        Ok(())
    }
}

fn open(disk: &Disk, dir: &Path) -> Result<Ca, CaError> {
    Ca::of(dir, Database::builder().create_with_backend(disk.clone())?)
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn what_the_ca_has_answered_survives_a_crash_and_another_one_during_the_recovery() {
    let dir = tempfile::tempdir().expect("a directory");
    drop(Ca::init(dir.path(), &NetworkSpec::default(), NOW).expect("it is made"));
    let made = fs::read(dir.path().join(DATABASE_FILE)).expect("it is there");
    let (mut rng, mut during_recovery) = (RngSeed([8; 32]).rng(), 0);
    for round in 0..300 {
        let image = Image { synced: made.clone(), now: made.clone(), unsynced: vec![], left: usize::MAX };
        let disk = Disk(Arc::new(Mutex::new(image)));
        let ca = open(&disk, dir.path()).expect("it opens");
        let invite = || ca.invite("ca.example:1", 1, Duration::from_secs(60), NOW);
        let mut answered: Vec<Invite> = (0..round % 3).map(|_| invite().expect("there is power")).collect();
        disk.image().left = rng.below(24) as usize;
        while let Ok(invite) = invite() {
            answered.push(invite);
        }
        drop(ca);
        disk.restart(&mut rng, round % 20);
        during_recovery += usize::from(open(&disk, dir.path()).is_err());
        disk.restart(&mut rng, usize::MAX);
        let ca = open(&disk, dir.path()).unwrap_or_else(|error| panic!("round {round}: {error}"));
        for invite in answered {
            assert!(ca.knows_invite(&secret_hash(&invite.secret)).expect("it reads"), "round {round}");
        }
    }
    assert!(during_recovery > 50, "{during_recovery}");
}
