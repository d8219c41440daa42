//! Deterministic TLS: a seeded RNG, RFC 6979 signatures, and a stand-in for the key exchange.
//!
//! Everything else comes from the provider of rustls, as in production. Never use this on a real
//! network: anyone who sees the handshake can decrypt all traffic.

use crate::rng::mix;
use p256::{
    ecdsa::{DerSignature, SigningKey as P256Key, signature::Signer as _},
    pkcs8::DecodePrivateKey,
};
use rustls::{
    Error, NamedGroup, PeerMisbehaved, SignatureAlgorithm, SignatureScheme,
    crypto::{
        ActiveKeyExchange, CryptoProvider, GetRandomFailed, KeyProvider, SecureRandom,
        SharedSecret, SupportedKxGroup,
    },
    sign::{Signer, SigningKey},
};
use rustls_pki_types::PrivateKeyDer;
use std::{cell::Cell, sync::Arc};

thread_local! {
    /// RNG of the currently running node. rustls requires a `'static` source, and each run is
    /// single-threaded.
    static CURRENT: Cell<TlsRng> = const { Cell::new(TlsRng(0)) };
}

/// A per-node RNG based on a hashed counter.
#[derive(Clone, Copy, Debug)]
pub struct TlsRng(u64);

impl TlsRng {
    /// Creates an RNG from a seed.
    pub fn new(seed: [u8; 32]) -> Self {
        let (words, _) = seed.as_chunks();
        Self(words.iter().fold(0, |state, word| mix(state ^ u64::from_le_bytes(*word))))
    }

    /// Installs this RNG as the current thread's TLS randomness source while `act` runs.
    pub fn scope<T>(&mut self, act: impl FnOnce() -> T) -> T {
        let before = CURRENT.replace(*self);
        let result = act();
        *self = CURRENT.replace(before);
        result
    }
}

fn fill_random(bytes: &mut [u8]) {
    let TlsRng(mut state) = CURRENT.get();
    for chunk in bytes.chunks_mut(8) {
        state = mix(state);
        chunk.copy_from_slice(&state.to_le_bytes()[..chunk.len()]);
    }
    // Advance once more so that published output does not reveal future output.
    CURRENT.set(TlsRng(mix(!state)));
}

/// Returns a provider with the same cipher suite and verification as in production.
pub fn provider() -> CryptoProvider {
    CryptoProvider {
        kx_groups: vec![&Deterministic],
        secure_random: &Deterministic,
        key_provider: &Deterministic,
        signature_verification_algorithms: super::verifier::TLS_ALGORITHMS,
        ..ifrit_node::internals::provider()
    }
}

#[derive(Debug)]
struct Deterministic;

impl SecureRandom for Deterministic {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        fill_random(bytes);
        Ok(())
    }
}

impl SupportedKxGroup for Deterministic {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let mut share = [0; KEY_SHARE_LEN];
        fill_random(&mut share);
        Ok(Box::new(Exchange(share)))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::secp256r1
    }
}

/// Length of a key share for P-256, so that handshakes have their real size.
const KEY_SHARE_LEN: usize = 65;

/// A key exchange whose secret is the XOR of both shares. No simulated attacker reads handshakes,
/// and real arithmetic would take a third of a run in which members contact the CA.
struct Exchange([u8; KEY_SHARE_LEN]);

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        if peer.len() != KEY_SHARE_LEN {
            return Err(PeerMisbehaved::InvalidKeyShare.into());
        }

        let secret = self.0.iter().zip(peer).map(|(ours, theirs)| ours ^ theirs);
        Ok(SharedSecret::from(Vec::from_iter(secret)))
    }

    fn pub_key(&self) -> &[u8] {
        &self.0
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::secp256r1
    }
}

impl KeyProvider for Deterministic {
    fn load_private_key(&self, key: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        let key = P256Key::from_pkcs8_der(key.secret_der())
            .map_err(|error| Error::General(error.to_string()))?;
        Ok(Arc::new(Key(key)))
    }
}

/// A member's key, which produces RFC 6979 signatures.
#[derive(Clone, Debug)]
struct Key(P256Key);

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        if !offered.contains(&SignatureScheme::ECDSA_NISTP256_SHA256) {
            return None;
        }
        Some(Box::new(self.clone()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: DerSignature = self.0.sign(message);
        Ok(signature.as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ECDSA_NISTP256_SHA256
    }
}
