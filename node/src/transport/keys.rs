//! The keys of stateless resets and of retry tokens.
//!
//! quinn implements its traits for the provider's types, but drops those of aws-lc-rs if any crate
//! of the application enables quinn's feature `ring`. This module therefore has types of its own.

use crate::pki::provider::backend::{
    aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey},
    hkdf::{HKDF_SHA256, Prk, Salt},
    hmac::{self, HMAC_SHA256},
};
use quinn_proto::crypto::{AeadKey, CryptoError, HandshakeTokenKey, HmacKey};
use std::fmt;

/// Keys derived from the member's private key, so that they survive a restart. They allow a
/// restarted member to notify its former peers within one round trip that their links are gone.
pub(super) struct Keys(Prk);

impl Keys {
    pub(super) fn derive(scalar: &[u8; 32]) -> Self {
        Self(Salt::new(HKDF_SHA256, b"ifrit link 1").extract(scalar))
    }

    pub(super) fn reset(&self) -> impl HmacKey + use<> {
        ResetKey(hmac::Key::new(HMAC_SHA256, &expand(&self.0, b"reset")))
    }

    pub(super) fn token(&self) -> impl HandshakeTokenKey + use<> {
        TokenKey(Prk::new_less_safe(HKDF_SHA256, &expand(&self.0, b"token")))
    }
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keys(..)")
    }
}

fn expand(secret: &Prk, label: &[u8]) -> [u8; 32] {
    let mut key = [0; 32];
    secret
        .expand(&[label], HKDF_SHA256)
        .and_then(|output| output.fill(&mut key))
        .expect("output length equals the hash length");
    key
}

struct ResetKey(hmac::Key);

impl HmacKey for ResetKey {
    fn sign(&self, data: &[u8], signature: &mut [u8]) {
        signature.copy_from_slice(hmac::sign(&self.0, data).as_ref());
    }

    fn signature_len(&self) -> usize {
        HMAC_SHA256.digest_algorithm().output_len()
    }

    fn verify(&self, data: &[u8], signature: &[u8]) -> Result<(), CryptoError> {
        hmac::verify(&self.0, data, signature).map_err(|_| CryptoError)
    }
}

struct TokenKey(Prk);

impl HandshakeTokenKey for TokenKey {
    fn aead_from_hkdf(&self, random_bytes: &[u8]) -> Box<dyn AeadKey> {
        let key = UnboundKey::new(&AES_256_GCM, &expand(&self.0, random_bytes));
        Box::new(OneTimeKey(LessSafeKey::new(key.expect("the key has 256 bits"))))
    }
}

/// The key of a single token, whose nonce can therefore be constant.
struct OneTimeKey(LessSafeKey);

impl OneTimeKey {
    fn nonce() -> Nonce {
        Nonce::assume_unique_for_key([0; 12])
    }
}

impl AeadKey for OneTimeKey {
    fn seal(&self, data: &mut Vec<u8>, additional_data: &[u8]) -> Result<(), CryptoError> {
        let aad = Aad::from(additional_data);
        self.0.seal_in_place_append_tag(Self::nonce(), aad, data).map_err(|_| CryptoError)
    }

    fn open<'a>(
        &self,
        data: &'a mut [u8],
        additional_data: &[u8],
    ) -> Result<&'a mut [u8], CryptoError> {
        let aad = Aad::from(additional_data);
        self.0.open_in_place(Self::nonce(), aad, data).map_err(|_| CryptoError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use data_encoding::HEXLOWER;

    /// Peers hold the reset tokens of a member's previous run, which may have had another version
    /// or provider. The expected values are from Python's `cryptography`.
    #[test]
    fn keys_are_stable() {
        let keys = Keys::derive(&[7; 32]);

        let mut signature = vec![0; keys.reset().signature_len()];
        keys.reset().sign(b"id", &mut signature);
        assert_eq!(
            HEXLOWER.encode(&signature),
            "13a0b2110121640ccedc4351c62e849e292466a5bda23ed50567469bc622d3c6"
        );
        assert!(keys.reset().verify(b"id", &signature).is_ok());
        assert!(keys.reset().verify(b"other", &signature).is_err());

        let key = keys.token().aead_from_hkdf(b"random");
        let mut token = b"token".to_vec();
        key.seal(&mut token, b"address").expect("the token is short");
        assert_eq!(HEXLOWER.encode(&token), "58f76d461436eaebe8747fde139cad2d1f773aa498");
        assert!(key.open(&mut token.clone(), b"other").is_err());
        assert_eq!(key.open(&mut token, b"address").expect("the token is intact"), b"token");
    }
}
