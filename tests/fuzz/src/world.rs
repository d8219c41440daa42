//! A small, fixed cluster shared by all runs.

use ifrit_core::{
    ClusterId, MemberId, Wall,
    crypto::{P256Signer, PublicKey, Signature, Signer, Verifier, hash},
    params::{ClusterParams, ClusterSpec},
};
use ifrit_node::pki::Authority;
use std::{sync::LazyLock, time::Duration};

/// 2026-01-01, in milliseconds since the Unix epoch.
pub(crate) const START: Wall = Wall::from_unix_millis(1_767_225_600_000);
/// Validity period of member certificates.
pub(crate) const YEAR: Duration = Duration::from_hours(365 * 24);
/// Number of members; enough for every ring to contain both Byzantine and correct members.
pub(crate) const MEMBERS: usize = 9;

/// A member's key and CA-issued certificates.
pub(crate) struct Credentials {
    pub(crate) id: MemberId,
    pub(crate) key: P256Signer,
    pub(crate) public: PublicKey,
    pub(crate) certificate: Vec<u8>,
    pub(crate) renewed: Vec<u8>,
}

pub(crate) struct World {
    pub(crate) ca: Authority,
    /// The CA after root rotation.
    pub(crate) next: Authority,
    pub(crate) members: Vec<Credentials>,
}

impl World {
    pub(crate) fn params(&self) -> ClusterParams {
        self.ca.root().params
    }
}

pub(crate) static WORLD: LazyLock<World> = LazyLock::new(|| {
    let mut spec = ClusterSpec::default();
    spec.members = MEMBERS as u32;
    spec.rings = Some(5);
    // The corpus contains roots with this rate.
    spec.values_rate = Some(2_000);
    let cluster = ClusterId([3; 32]);
    let ca = Authority::create(key(200), cluster, &spec, START, START + 10 * YEAR)
        .expect("cluster parameters are valid");
    let next = ca
        .successor(key(201), START + YEAR, START + 11 * YEAR, START + 2 * YEAR)
        .expect("successor root is valid");
    let credentials = |n: u8| {
        let (key, id) = (key(n), MemberId(hash(b"fuzz id", &[&[n]])));
        let public = key.public_key();
        let issue = |from: Wall, serial| ca.issue(&public, id, from, from + YEAR, serial);
        let (certificate, later) = (issue(START, 10), issue(START + Duration::from_secs(60), 11));
        Credentials { id, public, key, certificate, renewed: later }
    };
    World { members: (1..=MEMBERS as u8).map(credentials).collect(), ca, next }
});

/// Returns the `n`th test key, starting at 1.
pub(crate) fn key(n: u8) -> P256Signer {
    P256Signer::from_scalar(&[n; 32]).expect("scalar is in range")
}

/// Verifier that accepts any signature not ending in 0xff, so that inputs are processed as if the
/// sender had stolen every key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FakeVerifier;

impl Verifier for FakeVerifier {
    fn verify(&self, _: &PublicKey, _: &[u8], signature: &Signature) -> bool {
        signature.0[63] != 0xff
    }
}

/// Signer whose signatures cost a single hash and are accepted by [`FakeVerifier`].
#[derive(Clone, Debug)]
pub(crate) struct FakeSigner(pub(crate) PublicKey);

impl Signer for FakeSigner {
    fn sign(&mut self, message: &[u8]) -> Signature {
        let mut signature = Signature([1; 64]);
        signature.0[..32].copy_from_slice(&hash(b"fuzz", &[&self.0.0, message]));
        signature
    }

    fn public_key(&self) -> PublicKey {
        self.0
    }
}
