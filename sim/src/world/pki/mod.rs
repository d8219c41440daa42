//! The CA of a simulated world, and its members' keys and certificates.

mod ideal;

pub use ideal::{Ideal, IdealSigner};

use crate::rng::{CounterRng, Decision};
use ifrit_core::{
    ClusterId, MemberId, Wall,
    certificate::{Grant, GrantError, Root},
    crypto::{P256Signer, P256Verifier, PublicKey, Signer, Verifier},
    params::{ClusterParams, ClusterSpec},
    records::{self, Accusation, Note, RevocationEntry, Revocations},
};
use ifrit_node::pki::Authority;
use serde::{Deserialize, Serialize};
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

/// The signature scheme used by members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Crypto {
    /// [`Ideal`] signatures.
    #[default]
    Ideal,
    /// ECDSA P-256, as in production.
    Real,
}

/// Wall-clock time at which a world starts: 2026-01-01.
pub(crate) const WALL_START: Wall = Wall::from_unix_millis(1_767_225_600_000);

/// Validity period of the root and of member certificates.
const VALIDITY: Duration = Duration::from_hours(365 * 24);
/// Index that identifies the CA in random decisions. Members have small indices.
const CA: usize = usize::MAX;

/// The CA of a cluster, and the signature scheme used by its members.
#[derive(Debug)]
pub struct Pki {
    authority: Authority,
    /// Key of the next root, used if the root is rotated.
    next: P256Signer,
    successor: OnceLock<Authority>,
    ideal: Option<Ideal>,
    rng: CounterRng,
    /// Public keys by secret scalar. Never iterated.
    keys: Mutex<HashMap<[u8; 32], PublicKey>>,
    /// Members enrolled so far, if this cluster is shared by several worlds. Never iterated.
    enrolled: Option<Mutex<HashMap<usize, Credentials>>>,
}

/// A member's CA-issued identity and its private key.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// The member's id.
    pub id: MemberId,
    /// The member's DER-encoded certificate.
    pub certificate: Vec<u8>,
    /// The secret scalar of the member's key.
    pub scalar: [u8; 32],
}

impl Pki {
    /// Creates the PKI for the cluster described by `spec`. All randomness is derived from `rng`.
    ///
    /// # Panics
    /// Panics if the cluster spec is invalid.
    pub fn new(spec: &ClusterSpec, crypto: Crypto, rng: CounterRng) -> Self {
        let key =
            P256Signer::from_scalar(&scalar(rng, CA)).expect("scalar is below the group order");
        let cluster = ClusterId(rng.bytes(Decision::Identity, CA, 1));
        let not_before = Wall::from_unix_millis(WALL_START.as_unix_millis() - 24 * 3600 * 1000);
        let authority = Authority::create(key, cluster, spec, not_before, WALL_START + VALIDITY)
            .expect("cluster spec is valid");

        let next =
            P256Signer::from_scalar(&scalar(rng, CA - 1)).expect("scalar is below the group order");
        let ca_keys = [authority.root().key, next.public_key()];
        let ideal = (crypto == Crypto::Ideal)
            .then(|| Ideal::new(rng.bytes(Decision::Identity, CA, 2), ca_keys));

        Self {
            authority,
            next,
            successor: OnceLock::new(),
            ideal,
            rng,
            keys: Mutex::default(),
            enrolled: None,
        }
    }

    /// Makes this cluster shareable between worlds. Each member is enrolled only once.
    pub fn shared(self) -> Arc<Self> {
        Arc::new(Self { enrolled: Some(Mutex::default()), ..self })
    }

    /// Enrols the member with the given index.
    ///
    /// # Panics
    /// Never panics: every generated scalar is valid.
    pub fn enrol(&self, index: usize) -> Credentials {
        let Some(enrolled) = &self.enrolled else { return self.issue_first(index) };
        let mut enrolled = enrolled.lock().expect("mutex is not poisoned");
        enrolled.entry(index).or_insert_with(|| self.issue_first(index)).clone()
    }

    /// Returns a certificate for the member with the given index that attests `grant`.
    pub(crate) fn enrol_with(&self, index: usize, grant: &Grant) -> Result<Vec<u8>, GrantError> {
        let Credentials { id, scalar, .. } = self.enrol(index);
        let validity = (
            Wall::from_unix_millis(WALL_START.as_unix_millis() - 3600 * 1000),
            WALL_START + VALIDITY,
        );
        self.authority.issue_with(&self.key(&scalar), id, validity, index as u64 + 2, grant)
    }

    fn issue_first(&self, index: usize) -> Credentials {
        let scalar = scalar(self.rng, index);
        let key = self.key(&scalar);
        let id = MemberId(self.rng.bytes(Decision::Identity, index, 1));
        let certificate = self.issue(&key, id, WALL_START + VALIDITY, index as u64 + 2);
        Credentials { id, certificate, scalar }
    }

    /// Returns the public key for a scalar. Cached, because deriving it is slower than handling a
    /// member event.
    fn key(&self, scalar: &[u8; 32]) -> PublicKey {
        let compute = || P256Signer::from_scalar(scalar).expect("scalar is valid").public_key();
        *self.keys.lock().expect("mutex is not poisoned").entry(*scalar).or_insert_with(compute)
    }

    /// Issues a certificate for `key` and `id` that is valid until `until`.
    pub fn issue(&self, key: &PublicKey, id: MemberId, until: Wall, serial: u64) -> Vec<u8> {
        self.authority.issue(
            key,
            id,
            Wall::from_unix_millis(WALL_START.as_unix_millis() - 3600 * 1000),
            until,
            serial,
        )
    }

    /// Issues a certificate for the same key and id that is valid from `from` until `until`.
    ///
    /// # Panics
    /// Panics if the scalar is invalid.
    pub fn renew(&self, scalar: &[u8; 32], id: MemberId, from: Wall, until: Wall) -> Vec<u8> {
        let key = self.key(scalar);
        self.authority.issue(&key, id, from, until, from.as_unix_millis())
    }

    /// Returns the current root.
    pub fn root(&self) -> &Root {
        self.authority.root()
    }

    /// Returns the cluster parameters.
    pub fn params(&self) -> &ClusterParams {
        &self.authority.root().params
    }

    /// Returns the verifier used by members.
    pub fn verifier(&self) -> Arc<dyn Verifier> {
        match &self.ideal {
            Some(ideal) => Arc::new(ideal.clone()),
            None => Arc::new(P256Verifier),
        }
    }

    /// Creates the successor of the current root. The current root stays valid until `until`.
    ///
    /// # Panics
    /// Panics if `until` is before the start of the world.
    pub fn succeed(&self, until: Wall) -> Authority {
        self.succeed_by(self.next.clone(), until)
    }

    /// Returns the CA that takes over when a scenario rotates the root. The current root stays
    /// valid for longer than any run.
    pub(crate) fn successor(&self) -> &Authority {
        self.successor.get_or_init(|| self.succeed(WALL_START + VALIDITY / 2))
    }

    /// Issues a certificate for the same key and id, signed by the CA's next root.
    pub(crate) fn renew_by_successor(
        &self,
        scalar: &[u8; 32],
        id: MemberId,
        from: Wall,
    ) -> Vec<u8> {
        self.successor().issue(&self.key(scalar), id, from, from + VALIDITY, from.as_unix_millis())
    }

    /// Like [`succeed`](Self::succeed), but also changes the cluster's patience.
    ///
    /// # Panics
    /// Panics if the patience is invalid or `until` is before the start of the world.
    pub fn succeed_with_patience(&self, patience: Duration, until: Wall) -> Authority {
        let patience_ms =
            u32::try_from(patience.as_millis()).expect("patience fits in u32 milliseconds");
        let params = ClusterParams { patience_ms, ..*self.params() };

        let from = self.root().not_before;
        let to = WALL_START + VALIDITY * 2;
        let next = self.authority.successor_with(&params, self.next.clone(), from, to, until);
        next.expect("validity dates are consistent")
    }

    /// Returns the revocation list with which the CA announces a reissued root that has `params`.
    ///
    /// # Panics
    /// Panics if anything but the timing changes, or if `sequence` is 0.
    pub fn reissue(&self, sequence: u64, params: &ClusterParams) -> Revocations {
        let next = self.authority.reissue(params, WALL_START + Duration::from_secs(sequence));
        let next = next.expect("only the timing changes");
        sign_list(&next, sequence, &[], next.root().bundle())
    }

    /// Like [`succeed`](Self::succeed), but with the given key, as an attacker who stole the CA key
    /// would do.
    ///
    /// # Panics
    /// Panics if `until` is before the start of the world.
    pub fn succeed_by(&self, key: P256Signer, until: Wall) -> Authority {
        let from = self.root().not_before;
        let to = WALL_START + VALIDITY * 2;
        self.authority.successor(key, from, to, until).expect("validity dates are consistent")
    }

    /// Signs a revocation list with the given sequence number. Listed members stay revoked until
    /// the last certificate expires.
    ///
    /// # Panics
    /// Panics if `sequence` is 0 or there are too many members.
    pub fn revoke(&self, sequence: u64, revoked: &[MemberId]) -> Revocations {
        sign_list(&self.authority, sequence, revoked, Vec::new())
    }

    /// Like [`revoke`](Self::revoke), but signed by the CA's next root. The list also announces the
    /// new root.
    pub(crate) fn revoke_by_successor(&self, sequence: u64, revoked: &[MemberId]) -> Revocations {
        sign_list(self.successor(), sequence, revoked, self.successor().root().bundle())
    }

    /// Returns a signer for the key with the given scalar.
    ///
    /// # Panics
    /// Panics if the scalar is invalid.
    pub fn signer(&self, scalar: &[u8; 32]) -> Box<dyn Signer> {
        match &self.ideal {
            Some(ideal) => Box::new(ideal.signer(self.key(scalar))),
            None => Box::new(P256Signer::from_scalar(scalar).expect("scalar is valid")),
        }
    }

    /// Signs an accusation with the given secret scalar.
    pub fn accuse(&self, scalar: &[u8; 32], fields: records::AccusationFields) -> Accusation {
        fields.sign(self.params(), &mut *self.signer(scalar))
    }

    /// Signs a note with the given secret scalar.
    pub fn note(&self, scalar: &[u8; 32], fields: records::NoteFields) -> Note {
        fields.sign(self.params(), &mut *self.signer(scalar))
    }
}

fn sign_list(
    authority: &Authority,
    sequence: u64,
    revoked: &[MemberId],
    succession: Vec<u8>,
) -> Revocations {
    let entries = revoked
        .iter()
        .map(|id| RevocationEntry { id: *id, until: WALL_START + VALIDITY })
        .collect();
    let fields = records::RevocationFields { sequence, entries, succession };
    fields
        .sign(&authority.root().params, &mut authority.key().clone())
        .expect("revocation list is valid")
}

/// Generates a secret scalar. The top bit is cleared, which keeps it below the group order.
fn scalar(rng: CounterRng, index: usize) -> [u8; 32] {
    let mut scalar = rng.bytes(Decision::Identity, index, 0);
    scalar[0] &= 0x7f;
    scalar
}
