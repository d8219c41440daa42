//! Configuration for creating a member.

use crate::{
    MemberId, Now, Wall,
    certificate::{Certificate, CertificateError, Root},
    crypto::{P256Verifier, Signer, Verifier},
    limits::{ADDRS_MAX, TAGS_MAX},
    records::{revocation::Revocations, revocation_set::RevocationSet},
    wire::Frame,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use core::net::{Ipv4Addr, SocketAddr};
use serde::{Deserialize, Serialize};

/// The cluster and this member's settings.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The cluster's root certificate, including the previous root after a rotation.
    pub root: Root,
    /// Addresses advertised to other members; at most [`ADDRS_MAX`], and none
    /// [undialable](Undialable).
    pub addrs: Vec<SocketAddr>,
    /// Application data to include in this member's note; at most [`TAGS_MAX`] bytes.
    pub tags: Vec<u8>,
    /// Seeds through which to join the cluster.
    pub seeds: Seeds,
    /// Whether the transport can send and receive plain UDP, and so performs
    /// [`Action::Packet`](crate::Action::Packet). Defaults to `true`.
    ///
    /// Without packets, a member must be dialled before it can be probed. A healthy member may then
    /// be reported down if the handshake takes longer than the patience.
    pub has_packets: bool,
    /// Whether the member starts as if after [`Command::SetDraining`](crate::Command::SetDraining).
    /// Defaults to `false`.
    pub is_draining: bool,
    /// Whether the member drains itself while all of its paths lose most packets (R38). Defaults to
    /// `true`.
    pub drains_when_lossy: bool,
    /// The signature verifier. `ifrit_node::pki::RingVerifier` is faster than the default.
    pub verifier: Arc<dyn Verifier>,
}

/// Bootstrap information that the driver obtained from the CA or the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Seeds {
    /// Number of seeds that the driver can dial by index; at most
    /// [`SEEDS_MAX`](crate::limits::SEEDS_MAX).
    pub count: u16,
    /// Number of other members, if provided by the CA or the operator. With 0, this member joins
    /// alone; with `None`, it can only join through other members.
    ///
    /// If the saved view contains other members, it overrides the value in the [`Config`], because
    /// those members may still be running. To restart a stopped cluster from one member, make that
    /// member its own only seed, or pass 0 with [`Command::SetSeeds`](crate::Command::SetSeeds).
    ///
    /// With `None`, a join through fewer seeds than the required [number of
    /// contacts](crate::params::Params::contacts) stays [unconfirmed](crate::Notification::Joined).
    /// An unconfirmed member can still be ready.
    pub others: Option<u32>,
    /// Whether a CA server decides which member starts the cluster, by setting `others` to 0.
    ///
    /// Without a CA server, and with `others` unknown, members that have no view yet sync with each
    /// other. They thus start a cluster from a shared list of seeds.
    pub has_ca: bool,
}

impl Seeds {
    /// Creates `count` operator-supplied seeds. A count of 0 means that this is the first member,
    /// unless it has a saved view.
    pub fn named(count: u16) -> Self {
        Self { count, others: (count == 0).then_some(0), has_ca: false }
    }
}

impl Config {
    /// Returns the default configuration for the cluster of `root`: no addresses, tags or seeds,
    /// and the built-in signature verifier.
    ///
    /// ```
    /// # use ifrit_core::{Config, Seeds, certificate::Root};
    /// # fn configure(root: Root, addr: std::net::SocketAddr) -> Config {
    /// let mut config = Config::new(root);
    /// config.addrs = vec![addr];
    /// config.seeds = Seeds::named(1);
    /// # config
    /// # }
    /// ```
    pub fn new(root: Root) -> Self {
        Self {
            root,
            addrs: Vec::new(),
            tags: Vec::new(),
            seeds: Seeds::named(0),
            has_packets: true,
            is_draining: false,
            drains_when_lossy: true,
            verifier: Arc::new(P256Verifier),
        }
    }

    /// Validates the configuration. Returns the member's certificate and the revocation lists saved
    /// by a previous generation. If one of the lists carries a newer root, `root` is updated.
    pub(crate) fn check(
        &mut self,
        me: &LocalIdentity,
        stored: &PersistedState,
        now: Now,
    ) -> Result<(Certificate, RevocationSet), ConfigError> {
        // This comes first, because a saved list may carry the root that issued the certificate.
        let revoked = stored.revocations(&mut self.root, &*self.verifier, now.wall);

        let certificate = Certificate::parse(&me.certificate, &self.root)?;
        if !certificate.verify(&self.root, &*self.verifier) {
            return Err(ConfigError::Certificate(CertificateError::BadSignature));
        }
        if me.signer.public_key() != certificate.key() {
            return Err(ConfigError::WrongKey(certificate.id));
        }
        if revoked.contains(&certificate.id) {
            return Err(ConfigError::Revoked(certificate.id));
        }

        let max_clock_skew = self.root.params.max_clock_skew();
        if now.wall > certificate.not_after + max_clock_skew {
            return Err(ConfigError::Expired { now: now.wall, until: certificate.not_after });
        }
        if now.wall + max_clock_skew < certificate.not_before {
            return Err(ConfigError::NotYetValid { now: now.wall, from: certificate.not_before });
        }

        if self.addrs.len() > ADDRS_MAX {
            return Err(ConfigError::TooManyAddrs);
        }
        Undialable::check(&self.addrs)?;
        canonicalise(&mut self.addrs);
        if self.tags.len() > TAGS_MAX {
            return Err(ConfigError::TagsTooLong);
        }

        // Epochs never repeat, and the highest one may already have been used (R19).
        if stored.epoch_ceiling == u64::MAX {
            return Err(ConfigError::NoEpochLeft(certificate.id));
        }
        Ok((certificate, revoked))
    }
}

/// An address that no peer can dial: a wildcard such as `0.0.0.0`, a multicast or broadcast
/// address, or port 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("peers cannot dial {0}: advertise the IP address and port at which they reach this host")]
pub struct Undialable(pub SocketAddr);

impl Undialable {
    /// Checks addresses that are about to be advertised.
    ///
    /// # Errors
    /// Returns the first address that is undialable.
    pub fn check(addrs: &[SocketAddr]) -> Result<(), Self> {
        for addr in addrs {
            let ip = addr.ip().to_canonical();
            if addr.port() == 0
                || ip.is_unspecified()
                || ip.is_multicast()
                || ip == Ipv4Addr::BROADCAST
            {
                return Err(Self(*addr));
            }
        }
        Ok(())
    }
}

/// Converts IPv4-mapped addresses, which a peer with an IPv4 socket could not dial, to IPv4.
pub(crate) fn canonicalise(addrs: &mut [SocketAddr]) {
    for addr in addrs {
        addr.set_ip(addr.ip().to_canonical());
    }
}

/// This member's certificate and key.
#[derive(Debug)]
pub struct LocalIdentity {
    /// The DER-encoded certificate.
    pub certificate: Vec<u8>,
    /// Signer for the certificate's key.
    pub signer: Box<dyn Signer>,
}

/// State that the member persisted before its last restart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PersistedState {
    /// Exclusive upper bound on the epochs that may have been used (R19); 0 if nothing is stored.
    pub epoch_ceiling: u64,
    /// The last [`View::snapshot`](crate::protocol::view::View::snapshot); empty if there is none.
    pub records: Vec<u8>,
}

impl PersistedState {
    /// Returns `true` if the previous generation left a cluster that had other members.
    pub(crate) fn has_left_peers(&self) -> bool {
        Frame::decode_saved(&self.records).is_ok_and(|saved| saved.has_left_peers)
    }

    /// Returns the saved revocation lists that `root` or its former root has signed. Replaces
    /// `root` if a list carries a newer one.
    pub fn revocations(
        &self,
        root: &mut Root,
        verifier: &dyn Verifier,
        now: Wall,
    ) -> RevocationSet {
        let mut revoked = RevocationSet::default();
        let max_clock_skew = root.params.max_clock_skew();
        let lists = Frame::decode_saved(&self.records).map(|saved| saved.lists).unwrap_or_default();

        for bytes in lists {
            let Ok(list) = Revocations::parse(bytes, &root.params) else { continue };
            if let Some(next) = list.root_after(root, verifier) {
                if next.key != root.key {
                    revoked.on_root_rotated();
                }
                *root = next;
                revoked.insert(Arc::new(list), now, max_clock_skew);
            } else if list.is_signed_by_former(root, verifier) {
                revoked.insert_former(list, now, max_clock_skew);
            }
        }
        revoked
    }
}

/// An error that prevents a member from being created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The certificate is invalid or belongs to another cluster.
    #[error("invalid certificate: {0}")]
    Certificate(CertificateError),
    /// The key does not match the certificate.
    #[error("key does not match the certificate of {0}")]
    WrongKey(MemberId),
    /// The certificate has expired, or the clock is ahead.
    #[error("certificate expired {} s ago by this machine's clock", now.since(*until).as_secs())]
    Expired {
        /// The current wall-clock time.
        now: Wall,
        /// The end of the certificate's validity period.
        until: Wall,
    },
    /// The certificate is not yet valid, so the local clock is behind, or the CA's was ahead.
    #[error(
        "certificate is not valid for another {} s; check the system clock", from.since(*now).as_secs()
    )]
    NotYetValid {
        /// The current wall-clock time.
        now: Wall,
        /// The start of the certificate's validity period.
        from: Wall,
    },
    /// The CA has revoked this member (R18).
    #[error("{0} has been revoked by the CA; enrol again in a new directory")]
    Revoked(MemberId),
    /// The member may already have used the highest possible epoch (R19).
    #[error(
        "{0} has exhausted its epochs: its key was used to sign the highest epoch, or its stored state is corrupt; \
         revoke it and enrol again in a new directory"
    )]
    NoEpochLeft(MemberId),
    /// Too many addresses.
    #[error("too many addresses (maximum is {ADDRS_MAX})")]
    TooManyAddrs,
    /// An advertised address cannot be dialled.
    #[error(transparent)]
    Undialable(#[from] Undialable),
    /// The tags exceed their size limit.
    #[error("tags exceed the limit of {TAGS_MAX} bytes")]
    TagsTooLong,
}

impl From<CertificateError> for ConfigError {
    fn from(error: CertificateError) -> Self {
        Self::Certificate(error)
    }
}
