//! Verifies a token's signature. This is a feature, because it links RSA and further elliptic
//! curves.

use super::{TokenError, Trust};
use jsonwebtoken::{
    Algorithm, DecodingKey, Validation, crypto, dangerous::insecure_decode, jwk::Jwk,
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

        let is_named = |key: &&Jwk| key.common.key_id == unverified.header.kid;
        let key = self
            .keys
            .get(&rule.issuer)
            .and_then(|set| set.keys.iter().find(is_named))
            .ok_or(TokenError::UnknownKey)?;

        // The caller checks the claims, because the library would read the system clock.
        let mut validation = Validation::new(unverified.header.alg);
        validation.required_spec_claims.clear();
        validation.validate_exp = false;
        validation.validate_aud = false;

        let verified = DecodingKey::from_jwk(key)
            .and_then(|key| jsonwebtoken::decode(token, &key, &validation));
        Ok(verified.map_err(|_| TokenError::Signature)?.claims)
    }
}
