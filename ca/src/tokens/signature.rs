//! Verifies a token's signature. This is a feature, because it links RSA and further elliptic
//! curves.

use super::{TokenError, Trust};
use jsonwebtoken::{
    Algorithm, DecodingKey, Header, Validation, crypto,
    dangerous::insecure_decode,
    jwk::{Jwk, KeyOperations, PublicKeyUse},
};
use serde_json::Value;

impl Trust {
    /// Replaces an issuer's keys with a JWK set (RFC 7517). Requires the feature `tokens`.
    ///
    /// # Errors
    /// Fails without a change if `json` is not a JWK set.
    pub fn set_keys(&mut self, issuer: &str, json: &[u8]) -> serde_json::Result<()> {
        // The library has no default if the application enables its other provider too.
        if crypto::CryptoProvider::try_get_default().is_none() {
            _ = crypto::rust_crypto::DEFAULT_PROVIDER.install_default();
        }

        self.keys.insert(issuer.into(), serde_json::from_slice(json)?);
        Ok(())
    }

    /// Returns the claims if the issuer that they name has signed them. Keys in the header are
    /// ignored.
    pub(super) fn verify_signature(&self, token: &str) -> Result<Value, TokenError> {
        let unverified = insecure_decode::<Value>(token)
            .ok()
            .filter(|decoded| matches!(decoded.header.alg, Algorithm::RS256 | Algorithm::ES256))
            .ok_or(TokenError::Malformed)?;

        // An issuer's URL may be discovered only together with its keys.
        let is_complete = self.rules.iter().all(|rule| self.keys.contains_key(&rule.issuer));
        let rule = self
            .rules
            .iter()
            .find(|rule| unverified.claims["iss"] == rule.issuer)
            .ok_or(if is_complete { TokenError::Issuer } else { TokenError::UnknownKey })?;

        let set = self.keys.get(&rule.issuer).into_iter().flat_map(|set| &set.keys);
        let mut keys = set.filter(|key| may_verify(key, &unverified.header)).peekable();
        keys.peek().ok_or(TokenError::UnknownKey)?;

        // The caller checks the claims, because the library would read the system clock.
        let mut validation = Validation::new(unverified.header.alg);
        validation.required_spec_claims.clear();
        validation.validate_exp = false;
        validation.validate_aud = false;

        let verified = keys.find_map(|key| {
            jsonwebtoken::decode(token, &DecodingKey::from_jwk(key).ok()?, &validation).ok()
        });
        Ok(verified.ok_or(TokenError::Signature)?.claims)
    }
}

/// Returns `true` unless the key's purpose (RFC 7517, section 4) or the token's `kid` excludes it. An
/// issuer with one key need not name it.
fn may_verify(key: &Jwk, header: &Header) -> bool {
    let key = &key.common;
    (header.kid.is_none() || header.kid == key.key_id)
        && key.public_key_use.as_ref().is_none_or(|purpose| *purpose == PublicKeyUse::Signature)
        && key.key_operations.as_ref().is_none_or(|uses| uses.contains(&KeyOperations::Verify))
        && key.key_algorithm.is_none_or(|algorithm| algorithm == header.alg.into())
}
