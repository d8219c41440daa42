//! QUIC with packet encryption disabled, otherwise identical to production. Mutated packets
//! therefore reach the code behind decryption, as if they had been sent by a member with a valid
//! certificate.

use rustls::{
    Error, SupportedCipherSuite, Tls13CipherSuite,
    crypto::{
        CryptoProvider,
        aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256,
        cipher::{AeadKey, Iv},
    },
    quic::{Algorithm, HeaderProtectionKey, PacketKey, Tag},
};
use std::sync::LazyLock;

/// Length of the authentication tag that follows a packet's payload.
pub(crate) const TAG: usize = 16;

/// The production cipher suite with packet encryption disabled.
static SUITE: LazyLock<Tls13CipherSuite> = LazyLock::new(|| {
    let suite = TLS13_AES_128_GCM_SHA256.tls13().expect("suite is TLS 1.3");
    Tls13CipherSuite {
        common: rustls::crypto::CipherSuiteCommon { ..suite.common },
        hkdf_provider: suite.hkdf_provider,
        aead_alg: suite.aead_alg,
        quic: Some(&NullCipher),
    }
});

/// Returns the simulator's deterministic provider with packet encryption disabled.
pub(crate) fn provider() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: vec![SupportedCipherSuite::Tls13(&SUITE)],
        ..ifrit_sim::world::provider()
    }
}

struct NullCipher;

impl Algorithm for NullCipher {
    fn packet_key(&self, _: AeadKey, _: Iv) -> Box<dyn PacketKey> {
        Box::new(Self)
    }

    fn header_protection_key(&self, _: AeadKey) -> Box<dyn HeaderProtectionKey> {
        Box::new(Self)
    }

    fn aead_key_len(&self) -> usize {
        16
    }
}

impl PacketKey for NullCipher {
    fn encrypt_in_place(&self, _: u64, _: &[u8], _: &mut [u8]) -> Result<Tag, Error> {
        Ok(Tag::from(&[0; TAG][..]))
    }

    fn decrypt_in_place<'a>(
        &self,
        _: u64,
        _: &[u8],
        payload: &'a mut [u8],
    ) -> Result<&'a [u8], Error> {
        let length = payload.len().checked_sub(TAG).ok_or(Error::DecryptError)?;
        Ok(&payload[..length])
    }

    fn tag_len(&self) -> usize {
        TAG
    }

    fn confidentiality_limit(&self) -> u64 {
        u64::MAX
    }

    fn integrity_limit(&self) -> u64 {
        u64::MAX
    }
}

impl HeaderProtectionKey for NullCipher {
    fn encrypt_in_place(&self, _: &[u8], _: &mut u8, _: &mut [u8]) -> Result<(), Error> {
        Ok(())
    }

    fn decrypt_in_place(&self, _: &[u8], _: &mut u8, _: &mut [u8]) -> Result<(), Error> {
        Ok(())
    }

    fn sample_len(&self) -> usize {
        16
    }
}
