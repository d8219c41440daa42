//! The operating system as a [`Host`].
#![expect(clippy::disallowed_methods, reason = "this is where the operating system is called")]

use super::{
    Connection, File, FileKind, Host, Lock, LockError, Metadata, ProbeTarget, Untrusted, access,
    probe,
};
use ifrit_core::params::ClusterParams;
use rustls::crypto::CryptoProvider;
use std::{
    fs::{self, OpenOptions, TryLockError},
    io::{self, Read, Seek, SeekFrom, Write},
    net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc},
    thread,
    time::{Duration, Instant, UNIX_EPOCH},
};

/// Permissions of files that contain private keys or state.
#[cfg(unix)]
const PRIVATE: u32 = 0o600;
/// Permissions of directories that contain private files.
#[cfg(unix)]
const PRIVATE_DIR: u32 = 0o700;
/// Timeout for a TCP handshake, which the addresses of a host name share.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct System;

impl Host for System {
    fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        name.to_socket_addrs().map(Vec::from_iter)
    }

    fn source_towards(&self, target: SocketAddr) -> Option<IpAddr> {
        // Connecting a UDP socket only looks up the route.
        let socket = probe::bind_towards(target).ok()?;
        socket.connect(target).ok()?;

        let ip = socket.local_addr().ok()?.ip();
        (!ip.is_unspecified()).then_some(ip)
    }

    fn connect(&self, addr: &str, timeout: Duration) -> io::Result<Box<dyn Connection>> {
        let began = Instant::now();
        let remaining = || timeout.saturating_sub(began.elapsed());

        let addrs = resolve_within(addr.to_owned(), timeout)?;
        let socket = connect_any(&addrs, CONNECT_TIMEOUT.min(remaining()))?;
        socket.set_nodelay(true)?;
        Ok(Box::new(TimedStream::new(socket.into(), remaining())))
    }

    fn probe(&self, targets: &[ProbeTarget], cluster: &ClusterParams) -> io::Result<bool> {
        probe::probe_any(targets, cluster)
    }

    fn var(&self, name: &str) -> Option<String> {
        std::env::var(name).ok()
    }

    fn crypto(&self) -> Arc<CryptoProvider> {
        Arc::new(ifrit_node::internals::provider())
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        fs::metadata(path).map(describe)
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        access::read_trusted(path)
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        Ok(SystemFile::boxed(file))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let file = private_options().read(true).create_new(true).open(path)?;
        make_private(&file)?;
        Ok(SystemFile::boxed(file))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn rename_new(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut from = tempfile::TempPath::try_from_path(from)?;
        from.disable_cleanup(true);
        from.persist_noclobber(to).map_err(|error| error.error)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect()
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        if dir.is_dir() {
            return Ok(());
        }

        let mut builder = fs::DirBuilder::new();
        builder.recursive(true);
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, PRIVATE_DIR);
        builder.create(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        if !cfg!(unix) {
            return Ok(());
        }

        // Some file systems, such as the shares of virtual machines, cannot sync a directory.
        match fs::File::open(dir)?.sync_all() {
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported
                ) =>
            {
                Ok(())
            }
            synced => synced,
        }
    }

    /// Also writes this process's id into the lock file.
    fn lock_dir(&self, path: &Path) -> Result<Box<dyn Lock>, LockError> {
        let mut options = private_options();
        options.read(true).create(true).truncate(false);
        #[cfg(unix)]
        {
            use rustix::fs::OFlags;
            use std::os::unix::fs::OpenOptionsExt;
            // The file is truncated below, so a symbolic link must not be followed.
            options.custom_flags(OFlags::NOFOLLOW.bits() as i32);
        }

        // An enrolled member must be able to run from a directory that it cannot write to.
        let opened = options.open(path);
        let is_writable = opened.is_ok();
        let opened = opened.or_else(|error| {
            let read_only = if path.is_file() { path.into() } else { path.with_file_name(".") };
            fs::File::open(read_only).map_err(|_| error)
        });
        let mut file = opened.map_err(LockError::Io)?;

        match file.try_lock() {
            Ok(()) => {}
            // Some file systems have no locks, and NFS locks only files that are open for writing.
            Err(TryLockError::Error(error))
                if !is_writable || error.kind() == io::ErrorKind::Unsupported =>
            {
                tracing::warn!(%error, "failed to lock the directory; never run two members from it");
            }
            Err(TryLockError::Error(error)) => return Err(LockError::Io(error)),
            Err(TryLockError::WouldBlock) => {
                let content = <dyn Host>::read_regular(self, path).unwrap_or_default();
                return Err(LockError::Held(String::from_utf8_lossy(&content).trim().parse().ok()));
            }
        }

        // The process id is only used in the error above, so failures can be ignored.
        _ = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
        Ok(SystemFile::boxed(file))
    }

    fn check_trusted(&self, dir: &Path, files: &[&str]) -> Result<(), Untrusted> {
        access::check_trusted(dir, files)
    }
}

/// An open file.
#[derive(Debug)]
struct SystemFile {
    file: fs::File,
    /// Held from a seek until the read or write that follows it.
    position: Mutex<()>,
}

impl SystemFile {
    fn boxed(file: fs::File) -> Box<Self> {
        Box::new(Self { file, position: Mutex::default() })
    }

    fn seek(&self, offset: u64) -> io::Result<MutexGuard<'_, ()>> {
        let position = self.position.lock().unwrap_or_else(PoisonError::into_inner);
        (&self.file).seek(SeekFrom::Start(offset))?;
        Ok(position)
    }
}

impl File for SystemFile {
    fn metadata(&self) -> io::Result<Metadata> {
        self.file.metadata().map(describe)
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let _position = self.seek(offset)?;
        (&self.file).read_exact(into)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let _position = self.seek(offset)?;
        (&self.file).write_all(bytes)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    fn try_lock(&self) -> io::Result<bool> {
        match self.file.try_lock() {
            Ok(()) => Ok(true),
            Err(TryLockError::WouldBlock) => Ok(false),
            // Some file systems have no locks.
            Err(TryLockError::Error(error)) if error.kind() == io::ErrorKind::Unsupported => {
                Ok(true)
            }
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

impl Lock for SystemFile {}

impl Drop for SystemFile {
    /// Closing the file is not enough to unlock it: a child process that another thread is spawning
    /// shares the descriptor until it calls `exec`.
    fn drop(&mut self) {
        _ = self.file.unlock();
    }
}

fn describe(found: fs::Metadata) -> Metadata {
    let kind = if found.is_file() {
        FileKind::File
    } else if found.is_dir() {
        FileKind::Dir
    } else {
        FileKind::Other
    };

    #[cfg(unix)]
    let (inode, is_exposed) = {
        use std::os::unix::fs::MetadataExt;

        // Kubernetes mounts a Secret like this: read-only, for root and the pod's group.
        let is_secret = found.uid() == 0 && (found.mode() & 0o777) == 0o440;
        (found.ino(), (found.mode() & 0o077) != 0 && !is_secret)
    };
    #[cfg(not(unix))]
    let (inode, is_exposed) = (0, false);

    // An inode's number is used again after its file has been removed.
    let created = found.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let identity = format!("{inode} {}", created.unwrap_or_default().as_nanos());
    Metadata { kind, len: found.len(), identity, is_exposed }
}

/// Returns the options that open a file for writing, and create it with mode 0600.
fn private_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, PRIVATE);
    options
}

/// Sets mode 0600, whatever the umask.
fn make_private(file: &fs::File) -> io::Result<()> {
    #[cfg(unix)]
    file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(PRIVATE))?;
    #[cfg(not(unix))]
    let _ = file;
    Ok(())
}

/// Creates a file with mode 0600. An existing file is accepted only if it is an empty regular file.
#[cfg(feature = "driver")]
pub(crate) fn create_private(path: &Path) -> io::Result<fs::File> {
    // Check first, because opening a pipe would block.
    if path.metadata().is_ok_and(|meta| !meta.is_file() || meta.len() > 0) {
        return Err(io::ErrorKind::AlreadyExists.into());
    }

    let file = private_options().create(true).truncate(false).open(path)?;
    if file.metadata()?.len() > 0 {
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    make_private(&file)?;
    Ok(file)
}

fn resolve_within(name: String, timeout: Duration) -> io::Result<Vec<SocketAddr>> {
    // The system's resolver cannot be interrupted, so a slow lookup finishes in the background.
    let (done, resolved) = mpsc::sync_channel(1);
    thread::Builder::new().spawn(move || _ = done.send(System.resolve(&name)))?;

    match resolved.recv_timeout(timeout) {
        Ok(addrs) => addrs,
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "the DNS lookup timed out")),
    }
}

/// Tries each address in turn, with an equal share of `timeout`. Fails with the last error.
fn connect_any(addrs: &[SocketAddr], timeout: Duration) -> io::Result<TcpStream> {
    let mut last_error = io::Error::new(io::ErrorKind::InvalidInput, "invalid address");
    for addr in addrs {
        match TcpStream::connect_timeout(addr, timeout / addrs.len() as u32) {
            Ok(socket) => return Ok(socket),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

/// A TCP stream with an overall deadline, which a slow peer cannot extend.
#[derive(Debug)]
pub struct TimedStream {
    stream: Arc<TcpStream>,
    deadline: Instant,
}

impl TimedStream {
    /// Wraps a stream, whose reads and writes fail once `timeout` has passed.
    pub fn new(stream: Arc<TcpStream>, timeout: Duration) -> Self {
        Self { stream, deadline: Instant::now() + timeout }
    }

    fn remaining(&self) -> io::Result<Duration> {
        let remaining = self.deadline.saturating_duration_since(Instant::now());
        if remaining.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(remaining) }
    }
}

impl Read for TimedStream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.stream.set_read_timeout(Some(self.remaining()?))?;
        (&*self.stream).read(bytes)
    }
}

impl Write for TimedStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.set_write_timeout(Some(self.remaining()?))?;
        (&*self.stream).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        (&*self.stream).flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_is_released_despite_inherited_descriptor() {
        let dir = tempfile::tempdir().expect("failed to create temp dir");
        let path = dir.path().join("lock");
        let locked = SystemFile {
            file: fs::File::create(&path).expect("failed to create file"),
            position: Mutex::default(),
        };
        assert!(locked.try_lock().expect("failed to lock"));

        let inherited = locked.file.try_clone().expect("failed to duplicate descriptor");
        drop(locked);
        System.lock_dir(&path).expect("lock should have been released");
        drop(inherited);
    }
}
