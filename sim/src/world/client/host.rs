//! The [`Host`] of a simulated machine. A request to the CA is served inside the client's own reads
//! and writes, and takes no virtual time.

use super::{
    disk::Disk,
    machine::{CaService, Shared, lock},
    token,
};
use crate::world::quic::tls;
use ifrit_ca::internals::{read_request, write_response};
use ifrit_core::params::ClusterParams;
use ifrit_driver::host::{
    Connection, File, Host, Lock, LockError, Metadata, ProbeTarget, Untrusted,
};
use rustls::{ServerConnection, crypto::CryptoProvider};
use std::{
    io::{self, ErrorKind, Read, Write},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// The name under which members reach the CA.
pub(in crate::world) const CA_NAME: &str = "ca.test:8300";
/// The CA's address, above those of all members.
pub(in crate::world) const CA_IP: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 255, 255, 254));

#[derive(Debug)]
pub(in crate::world) struct VirtualHost {
    pub(in crate::world) shared: Arc<Shared>,
    /// The member's number, or `None` for the CA.
    pub(in crate::world) member: Option<usize>,
    pub(in crate::world) ip: IpAddr,
    pub(in crate::world) disk: Disk,
}

impl Host for VirtualHost {
    fn resolve(&self, name: &str) -> io::Result<Vec<SocketAddr>> {
        match name.parse() {
            Ok(addr) => Ok(vec![addr]),
            Err(_) => lock(&self.shared.dns).resolve(self.member, name),
        }
    }

    fn source_towards(&self, target: SocketAddr) -> Option<IpAddr> {
        target.is_ipv4().then_some(self.ip)
    }

    fn connect(&self, addr: &str, _: Duration) -> io::Result<Box<dyn Connection>> {
        let is_ca = self.resolve(addr)?[0].ip() == CA_IP;
        let route = lock(&self.shared.ca);
        if !is_ca || self.member.is_some_and(|member| route.is_cut(member)) {
            return Err(ErrorKind::TimedOut.into());
        }

        let service = route.service.upgrade().ok_or(ErrorKind::ConnectionRefused)?;
        let loses_response = route.loses_responses;
        drop(route);

        let mut tls = service.tls.accept(service.api.ca(), self.shared.ca_wall())?;
        tls.set_buffer_limit(None);
        let shared = Arc::clone(&self.shared);
        Ok(Box::new(Exchange {
            tls,
            service,
            shared,
            from: self.ip,
            request: Vec::new(),
            loses_response,
        }))
    }

    fn probe(&self, targets: &[ProbeTarget], _: &ClusterParams) -> io::Result<bool> {
        Ok(targets.iter().any(|target| self.shared.answers_ca(target.member, target.addr)))
    }

    fn var(&self, _: &str) -> Option<String> {
        None
    }

    fn crypto(&self) -> Arc<CryptoProvider> {
        Arc::new(tls::provider())
    }

    fn verifier(&self) -> Arc<dyn ifrit_core::crypto::Verifier> {
        Arc::new(crate::world::quic::verifier::SharedVerifier)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.disk.metadata(path)
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        match self.member {
            // The platform keeps the token fresh, by its own clock.
            Some(member) if path == Path::new(token::FILE) => {
                Ok(token::issue(member, self.shared.wall()))
            }
            _ => self.disk.read(path),
        }
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.disk.open(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.disk.create(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to, true)
    }

    fn rename_new(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to, false)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        self.disk.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir(dir);
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        self.disk.sync_dir()
    }

    fn lock_dir(&self, path: &Path) -> Result<Box<dyn Lock>, LockError> {
        self.disk.lock_dir(path)
    }

    /// A simulated machine has only one user.
    fn check_trusted(&self, _: &Path, _: &[&str]) -> Result<(), Untrusted> {
        Ok(())
    }
}

/// A connection to the CA, whose end runs when the client reads.
struct Exchange {
    tls: ServerConnection,
    service: Arc<CaService>,
    shared: Arc<Shared>,
    from: IpAddr,
    /// The plaintext that the client has written.
    request: Vec<u8>,
    loses_response: bool,
}

impl Write for Exchange {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.tls.read_tls(&mut &*bytes)?;
        let state = self.tls.process_new_packets().map_err(|_| ErrorKind::ConnectionReset)?;

        let mut plaintext = vec![0; state.plaintext_bytes_to_read()];
        self.tls.reader().read_exact(&mut plaintext)?;
        self.request.extend(plaintext);
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Exchange {
    fn read(&mut self, mut into: &mut [u8]) -> io::Result<usize> {
        if !self.request.is_empty() {
            let now = self.service.now(&self.shared);
            let response = match read_request(&mut &core::mem::take(&mut self.request)[..])? {
                Ok(it) => self.service.api.handle(now, self.from, &it.method, &it.path, &it.body),
                Err(response) => response,
            };

            if self.loses_response {
                return Err(ErrorKind::TimedOut.into());
            }
            write_response(&mut self.tls.writer(), &response)?;
        }
        self.tls.write_tls(&mut into)
    }
}
