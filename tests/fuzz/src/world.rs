//! One small network, the same in every run.

use ifrit_core::{
    crypto::{P256Signer, PublicKey, Signature, Signer, Verifier, hash},
    id::{MemberId, NetworkId},
    params::{NetworkParams, Wish},
    time::Wall,
};
use ifrit_node::pki::Authority;
use std::{sync::LazyLock, time::Duration};

/// 2026-01-01 in ms.
pub(crate) const START: Wall = Wall(1_767_225_600_000);
/// How long members' certificates are valid.
pub(crate) const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
/// Enough members that each ring has liars and others.
pub(crate) const MEMBERS: usize = 9;

/// A member, and what the CA gave it.
pub(crate) struct Who {
    pub(crate) id: MemberId,
    pub(crate) key: P256Signer,
    pub(crate) public: PublicKey,
    pub(crate) certificate: Vec<u8>,
    /// Its renewed certificate.
    pub(crate) later: Vec<u8>,
}

pub(crate) struct World {
    pub(crate) ca: Authority,
    /// The CA after another root has replaced its first one.
    pub(crate) next: Authority,
    pub(crate) members: Vec<Who>,
}

impl World {
    pub(crate) fn params(&self) -> NetworkParams {
        self.ca.root().params
    }
}

pub(crate) static WORLD: LazyLock<World> = LazyLock::new(|| {
    let wish = Wish { members: MEMBERS as u32, rings: Some(5), ..Wish::default() };
    let network = NetworkId([3; 32]);
    let ca = Authority::create(key(200), network, &wish, START, START + 10 * YEAR).expect("a network");
    let next = ca.succeed(key(201), START + YEAR, START + 11 * YEAR, START + 2 * YEAR).expect("a successor");
    let who = |n: u8| {
        let (key, id) = (key(n), MemberId(hash(b"fuzz id", &[&[n]])));
        let public = key.public_key();
        let issue = |from: Wall, serial| ca.issue(&public, id, from, from + YEAR, serial);
        let (certificate, later) = (issue(START, 10), issue(START + Duration::from_secs(60), 11));
        Who { id, public, key, certificate, later }
    };
    World { members: (1..=MEMBERS as u8).map(who).collect(), ca, next }
});

/// The key with this number, from 1.
pub(crate) fn key(n: u8) -> P256Signer {
    P256Signer::from_scalar(&[n; 32]).expect("in range")
}

/// Accepts every signature that does not end in 0xff. So any bytes get as far as if their sender had stolen
/// every key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Gullible;

impl Verifier for Gullible {
    fn verify(&self, _: &PublicKey, _: &[u8], signature: &Signature) -> bool {
        signature.0[63] != 0xff
    }
}

/// Makes signatures that [`Gullible`] accepts, at the cost of a hash.
#[derive(Clone, Debug)]
pub(crate) struct Scribe(pub(crate) PublicKey);

impl Signer for Scribe {
    fn sign(&mut self, message: &[u8]) -> Signature {
        let mut signature = Signature([1; 64]);
        signature.0[..32].copy_from_slice(&hash(b"fuzz", &[&self.0.0, message]));
        signature
    }

    fn public_key(&self) -> PublicKey {
        self.0
    }
}
