//! The machine on which a member or a CA runs: its connections, name lookups, randomness and files.
//!
//! Enrolment, the data directory and the CA reach the operating system only through a [`Host`], so
//! the simulator can run them unchanged. The default host is [`System`], the real operating system.

mod access;
mod files;
mod probe;
mod system;
#[doc(hidden)]
pub mod text;

pub use self::{
    access::{Untrusted, check_trusted},
    system::{System, TimedStream},
};

#[cfg(test)]
pub(crate) use self::files::SET_ASIDE_MAX;
#[cfg(feature = "driver")]
pub(crate) use self::system::create_private;

use ifrit_core::{
    MemberId,
    crypto::{P256Signer, PublicKey, Verifier},
    params::ClusterParams,
};
use ifrit_node::pki::RingVerifier;
use rustls::crypto::CryptoProvider;
use std::{
    fmt,
    io::{self, Read, Write},
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// The blocking services of an operating system. Timers, tasks and a member's UDP socket belong to
/// the runtime.
///
/// Errors have the same [kinds](io::ErrorKind) as the errors of `std`. Atomic writes and other
/// sequences of calls are methods of `dyn Host`, so that they are the same for every
/// implementation.
pub trait Host: fmt::Debug + Send + Sync + 'static {
    /// Resolves `host:port`. May block for a minute if the name server does not respond.
    fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>>;

    /// Returns the local address from which packets to `target` would be sent. Sends nothing, and
    /// does not block.
    fn source_towards(&self, target: SocketAddr) -> Option<IpAddr>;

    /// Opens a TCP connection to `host:port`. The lookup, the handshake and all reads and writes
    /// share `timeout`.
    fn connect(&self, addr: &str, timeout: Duration) -> io::Result<Box<dyn Connection>>;

    /// Probes members as their peers do (R10). Returns `true` if any target answers, and fails if
    /// no probe can be sent.
    fn probe(&self, targets: &[ProbeTarget], cluster: &ClusterParams) -> io::Result<bool>;

    /// Returns an environment variable.
    fn var(&self, name: &str) -> Option<String>;

    /// Returns the provider of TLS, which is also the only source of randomness.
    fn crypto(&self) -> Arc<CryptoProvider>;

    /// Returns the verifier of the protocol's signatures.
    fn verifier(&self) -> Arc<dyn Verifier> {
        Arc::new(RingVerifier)
    }

    /// Describes a file or directory, following symbolic links.
    fn metadata(&self, path: &Path) -> io::Result<Metadata>;

    /// Reads a file or pipe that no other local user can modify.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Creates a file that only this user can access. Fails if the name is taken, even by a
    /// symbolic link.
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Renames a file or directory, replacing any file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Like [`Host::rename`], but fails if `to` exists.
    fn rename_new(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Returns the paths of a directory's entries.
    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>>;

    /// Creates a directory and its missing parents, so that only this user can access them.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// Makes the names in a directory survive a power failure.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Locks a directory through the file `path` in it, until the result is dropped.
    fn lock_dir(&self, path: &Path) -> Result<Box<dyn Lock>, LockError>;

    /// Checks that no other local user can modify `dir`, or the named files in it.
    fn check_trusted(&self, dir: &Path, files: &[&str]) -> Result<(), Untrusted>;
}

/// Randomness.
impl dyn Host {
    /// Returns random bytes that are fit for secrets.
    ///
    /// # Panics
    /// Panics if the generator fails.
    pub fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.crypto().secure_random.fill(&mut bytes).expect("random number generator failed");
        bytes
    }

    /// Generates a private key.
    ///
    /// # Panics
    /// Panics if the generator fails.
    pub fn generate_key(&self) -> P256Signer {
        loop {
            if let Some(key) = P256Signer::from_scalar(&self.random()) {
                return key;
            }
        }
    }
}

/// A byte stream from [`Host::connect`].
pub trait Connection: Read + Write {}

impl<T: Read + Write> Connection for T {}

/// A guard from [`Host::lock_dir`].
pub trait Lock: fmt::Debug + Send + Sync {}

/// An open file. Dropping it releases its lock.
pub trait File: fmt::Debug + Send + Sync {
    /// Describes the file, which may have been renamed or removed since it was opened.
    fn metadata(&self) -> io::Result<Metadata>;

    /// Fills `into` with the bytes from `offset` on.
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()>;

    /// Writes all of `bytes` at `offset`, extending the file if necessary.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Truncates the file, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Makes all earlier writes survive a power failure.
    fn sync(&self) -> io::Result<()>;

    /// Takes the exclusive, advisory lock. Returns `false` if another handle has it.
    fn try_lock(&self) -> io::Result<bool>;
}

/// What [`Host::metadata`] reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Metadata {
    /// The type of the entry.
    pub kind: FileKind,
    /// The size in bytes.
    pub len: u64,
    /// Identifies the file itself. A copy has another identity, and a rename keeps it.
    pub identity: String,
    /// Whether other local users can read or write it.
    pub is_exposed: bool,
}

/// The type of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// A regular file.
    File,
    /// A directory.
    Dir,
    /// A pipe, socket or device.
    Other,
}

/// Error returned by [`Host::lock_dir`].
#[derive(Debug)]
pub enum LockError {
    /// The directory is locked already, by the process with this id if that is known.
    Held(Option<u32>),
    /// The lock file cannot be opened.
    Io(io::Error),
}

/// One address of a member, for [`Host::probe`].
#[derive(Clone, Copy, Debug)]
pub struct ProbeTarget {
    /// The member that should answer.
    pub member: MemberId,
    /// The key with which it signs its answer.
    pub key: PublicKey,
    /// The address to probe.
    pub addr: SocketAddr,
}

/// Returns the [`System`], in the form in which a host is passed.
pub fn system() -> Arc<dyn Host> {
    Arc::new(System)
}
