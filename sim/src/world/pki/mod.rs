//! The CA of a world, and the keys and certificates of its members.

mod ideal;

pub use ideal::{Ideal, IdealSigner};

use crate::rng::{CounterRng, Decision};
use ifrit_core::{
    accusation::{self, Accusation},
    certificate::Root,
    crypto::{P256Signer, P256Verifier, PublicKey, Signer, Verifier},
    id::{MemberId, NetworkId},
    note::{self, Note},
    params::{NetworkParams, Wish},
    revocation::{self, Entry, Revocations},
    time::Wall,
};
use ifrit_node::pki::Authority;
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

/// How members sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crypto {
    /// [`Ideal`] signatures.
    Ideal,
    /// ECDSA P-256, as in production.
    Real,
}

/// The wall clock when a world starts: 2026-01-01.
pub(crate) const WALL_START: Wall = Wall(1_767_225_600_000);

/// How long the root and certificates are valid.
const VALIDITY: Duration = Duration::from_secs(365 * 24 * 3600);
/// The number of the CA in random decisions. Members have small numbers.
const CA: usize = usize::MAX;

/// The CA of one network, and the way in which its members sign.
#[derive(Debug)]
pub struct Pki {
    authority: Authority,
    /// The key of the root that may follow.
    next: P256Signer,
    successor: OnceLock<Authority>,
    ideal: Option<Ideal>,
    rng: CounterRng,
    /// Public keys by secret scalar. Never iterated.
    keys: Mutex<HashMap<[u8; 32], PublicKey>>,
    /// The members enrolled so far, if several worlds share this network. Never iterated.
    enrolled: Option<Mutex<HashMap<usize, Credentials>>>,
}

/// What a member gets from the CA, and its key.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// Its id.
    pub id: MemberId,
    /// Its certificate in DER.
    pub certificate: Vec<u8>,
    /// The secret scalar of its key.
    pub scalar: [u8; 32],
}

impl Pki {
    /// The network that `wish` asks for. Everything random in it follows from `rng`.
    ///
    /// # Panics
    /// No network can be as `wish` asks.
    pub fn new(wish: &Wish, crypto: Crypto, rng: CounterRng) -> Self {
        let key = P256Signer::from_scalar(&scalar(rng, CA)).expect("cleared to be below the order");
        let network = NetworkId(rng.bytes(Decision::Identity, CA, 1));
        let before = Wall(WALL_START.0 - 24 * 3600 * 1000);
        let authority = Authority::create(key, network, wish, before, WALL_START + VALIDITY);
        let authority = authority.expect("a possible network");
        let next = P256Signer::from_scalar(&scalar(rng, CA - 1)).expect("cleared to be below the order");
        let cas = [authority.root().key, next.public_key()];
        let ideal = (crypto == Crypto::Ideal).then(|| Ideal::new(rng.bytes(Decision::Identity, CA, 2), cas));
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

    /// Lets several worlds use this network. Each member is enrolled once.
    pub fn shared(self) -> Arc<Self> {
        Arc::new(Self { enrolled: Some(Mutex::default()), ..self })
    }

    /// Enrols the member with this number.
    ///
    /// # Panics
    /// Never: every scalar drawn is valid.
    pub fn enrol(&self, index: usize) -> Credentials {
        let Some(enrolled) = &self.enrolled else { return self.issue_first(index) };
        let mut enrolled = enrolled.lock().expect("no enrolment panics");
        enrolled.entry(index).or_insert_with(|| self.issue_first(index)).clone()
    }

    fn issue_first(&self, index: usize) -> Credentials {
        let scalar = scalar(self.rng, index);
        let key = self.key(&scalar);
        let id = MemberId(self.rng.bytes(Decision::Identity, index, 1));
        let certificate = self.issue(&key, id, WALL_START + VALIDITY, index as u64 + 2);
        Credentials { id, certificate, scalar }
    }

    /// The public key of a scalar. It is computed once, because that takes longer than an event of a member.
    fn key(&self, scalar: &[u8; 32]) -> PublicKey {
        let compute = || P256Signer::from_scalar(scalar).expect("a key's scalar").public_key();
        *self.keys.lock().expect("no computation panics").entry(*scalar).or_insert_with(compute)
    }

    /// Issues a certificate for `key` and `id` that is valid until `until`.
    pub fn issue(&self, key: &PublicKey, id: MemberId, until: Wall, serial: u64) -> Vec<u8> {
        self.authority.issue(key, id, Wall(WALL_START.0 - 3600 * 1000), until, serial)
    }

    /// Issues a certificate for the same key and id that is valid from `from` until `until`.
    ///
    /// # Panics
    /// The scalar is not valid.
    pub fn renew(&self, scalar: &[u8; 32], id: MemberId, from: Wall, until: Wall) -> Vec<u8> {
        let key = self.key(scalar);
        self.authority.issue(&key, id, from, until, from.0)
    }

    /// The present root.
    pub fn root(&self) -> &Root {
        self.authority.root()
    }

    /// The network's parameters.
    pub fn params(&self) -> &NetworkParams {
        &self.authority.root().params
    }

    /// The verifier that members use.
    pub fn verifier(&self) -> Arc<dyn Verifier> {
        match &self.ideal {
            Some(ideal) => Arc::new(ideal.clone()),
            None => Arc::new(P256Verifier),
        }
    }

    /// The root that follows the present one, which stays valid until `until`.
    ///
    /// # Panics
    /// `until` is before the start of the world.
    pub fn succeed(&self, until: Wall) -> Authority {
        self.succeed_by(self.next.clone(), until)
    }

    /// The CA after a scenario has replaced the root. The present one stays valid for longer than any run.
    pub(crate) fn successor(&self) -> &Authority {
        self.successor.get_or_init(|| self.succeed(WALL_START + VALIDITY / 2))
    }

    /// Issues a certificate of the [successor](Self::successor) for the same key and id.
    pub(crate) fn renew_by_successor(&self, scalar: &[u8; 32], id: MemberId, from: Wall) -> Vec<u8> {
        self.successor().issue(&self.key(scalar), id, from, from + VALIDITY, from.0)
    }

    /// [`succeed`](Self::succeed) with another patience for the network.
    ///
    /// # Panics
    /// The patience is not possible, or `until` is before the start of the world.
    pub fn succeed_with_patience(&self, patience: Duration, until: Wall) -> Authority {
        let patience_ms = u32::try_from(patience.as_millis()).expect("a few seconds");
        let params = NetworkParams { patience_ms, ..*self.params() };
        let (from, to) = (self.root().not_before, WALL_START + VALIDITY * 2);
        let next = self.authority.succeed_with(&params, self.next.clone(), from, to, until);
        next.expect("the world's dates are in order")
    }

    /// The same with this key, as somebody would do who stole the key of the network.
    ///
    /// # Panics
    /// `until` is before the start of the world.
    pub fn succeed_by(&self, key: P256Signer, until: Wall) -> Authority {
        let (from, to) = (self.root().not_before, WALL_START + VALIDITY * 2);
        self.authority.succeed(key, from, to, until).expect("the world's dates are in order")
    }

    /// The revocation list with this number. Each member on it stays revoked until the last certificate ends.
    ///
    /// # Panics
    /// `sequence` is 0, or there are too many members.
    pub fn revoke(&self, sequence: u64, who: &[MemberId]) -> Revocations {
        sign_list(&self.authority, sequence, who, Vec::new())
    }

    /// The same from the [successor](Self::successor). It announces the new root too.
    pub(crate) fn revoke_by_successor(&self, sequence: u64, who: &[MemberId]) -> Revocations {
        sign_list(self.successor(), sequence, who, self.successor().root().bundle())
    }

    /// The signer with the key of this scalar.
    ///
    /// # Panics
    /// The scalar is not valid.
    pub fn signer(&self, scalar: &[u8; 32]) -> Box<dyn Signer> {
        match &self.ideal {
            Some(ideal) => Box::new(ideal.signer(self.key(scalar))),
            None => Box::new(P256Signer::from_scalar(scalar).expect("a key's scalar")),
        }
    }

    /// An accusation signed with the key of this scalar.
    pub fn accuse(&self, scalar: &[u8; 32], fields: accusation::Fields) -> Accusation {
        fields.sign(self.params(), &mut *self.signer(scalar))
    }

    /// A note signed with the key of this scalar.
    pub fn note(&self, scalar: &[u8; 32], fields: note::Fields) -> Note {
        fields.sign(self.params(), &mut *self.signer(scalar))
    }
}

/// A secret scalar. Its first bit is cleared, which puts it below the order of the group.
fn sign_list(authority: &Authority, sequence: u64, who: &[MemberId], succession: Vec<u8>) -> Revocations {
    let entries = who.iter().map(|id| Entry { id: *id, until: WALL_START + VALIDITY }).collect();
    let fields = revocation::Fields { sequence, entries, succession };
    fields.sign(&authority.root().params, &mut authority.key().clone()).expect("a list that can be")
}

fn scalar(rng: CounterRng, index: usize) -> [u8; 32] {
    let mut scalar = rng.bytes(Decision::Identity, index, 0);
    scalar[0] &= 0x7f;
    scalar
}
