//! Verifies a token's signature. jsonwebtoken parses tokens and keys, and the crypto provider
//! verifies them.

use super::{TokenError, Trust};
use data_encoding::BASE64URL_NOPAD;
use ifrit_node::internals::backend::signature::{
    ECDSA_P256_SHA256_FIXED, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents, UnparsedPublicKey,
};
use jsonwebtoken::{
    Algorithm, Header,
    dangerous::insecure_decode,
    jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyOperations, PublicKeyUse},
};
use serde_json::Value;

/// The smallest key that RS256 allows (RFC 7518, section 3.3).
const RSA_BITS_MIN: usize = 2048;

impl Trust {
    /// Replaces an issuer's keys with a JWK set (RFC 7517). Requires the feature `tokens`.
    ///
    /// # Errors
    /// Fails without a change if `json` is not a JWK set.
    pub fn set_keys(&mut self, issuer: &str, json: &[u8]) -> serde_json::Result<()> {
        self.keys.insert(issuer.into(), serde_json::from_slice(json)?);
        Ok(())
    }

    /// Returns the claims if the issuer that they name has signed them. Keys in the header are
    /// ignored.
    pub(super) fn verify_signature(&self, token: &str) -> Result<Value, TokenError> {
        let (message, signature) = token.rsplit_once('.').ok_or(TokenError::Malformed)?;
        let unverified = insecure_decode::<Value>(token).map_err(|_| TokenError::Malformed)?;
        let header = &unverified.header;

        // A critical extension must be understood (RFC 7515, section 4.1.11), and none is.
        if !matches!(header.alg, Algorithm::RS256 | Algorithm::ES256) || header.crit.is_some() {
            return Err(TokenError::Malformed);
        }

        // An issuer's URL may be discovered only together with its keys.
        let is_complete = self.rules.iter().all(|rule| self.keys.contains_key(&rule.issuer));
        let rule = self
            .rules
            .iter()
            .find(|rule| unverified.claims["iss"] == rule.issuer)
            .ok_or(if is_complete { TokenError::Issuer } else { TokenError::UnknownKey })?;

        let set = self.keys.get(&rule.issuer).into_iter().flat_map(|set| &set.keys);
        let signature = decode(signature)?;
        let mut error = TokenError::UnknownKey;
        for key in set.filter(|key| may_verify(key, header)) {
            match verify(key, header.alg, message.as_bytes(), &signature) {
                Ok(()) => return Ok(unverified.claims),
                Err(reason) => error = reason,
            }
        }
        Err(error)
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

fn verify(
    key: &Jwk,
    algorithm: Algorithm,
    message: &[u8],
    signature: &[u8],
) -> Result<(), TokenError> {
    let result = match (algorithm, &key.algorithm) {
        (Algorithm::ES256, AlgorithmParameters::EllipticCurve(key))
            if key.curve == EllipticCurve::P256 =>
        {
            let uncompressed_point = [vec![4], decode(&key.x)?, decode(&key.y)?].concat();
            UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, uncompressed_point)
                .verify(message, signature)
        }
        (Algorithm::RS256, AlgorithmParameters::RSA(key)) => {
            let (n, e) = (decode_integer(&key.n)?, decode_integer(&key.e)?);

            // ring would round the size up to whole bytes.
            let bits = n.first().map_or(0, |top| 8 * n.len() - top.leading_zeros() as usize);
            if bits < RSA_BITS_MIN {
                return Err(TokenError::WeakKey);
            }
            RsaPublicKeyComponents { n, e }.verify(&RSA_PKCS1_2048_8192_SHA256, message, signature)
        }
        _ => return Err(TokenError::Signature),
    };
    result.map_err(|_| TokenError::Signature)
}

fn decode(text: &str) -> Result<Vec<u8>, TokenError> {
    BASE64URL_NOPAD.decode(text.as_bytes()).map_err(|_| TokenError::Signature)
}

/// Drops leading zeros, which the providers refuse, but some issuers write (RFC 7518, section
/// 6.3.1.1).
fn decode_integer(text: &str) -> Result<Vec<u8>, TokenError> {
    Ok(decode(text)?.into_iter().skip_while(|byte| *byte == 0).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns the modulus of an RSA key of this size, and a token that OpenSSL has signed with it.
    fn signed_with(bits: usize) -> (Vec<u8>, String) {
        let all: Value = serde_json::from_str(include_str!("rsa_tokens.json")).expect("valid JSON");
        let field = |name| all[bits.to_string()][name].as_str().expect("the size is listed");
        (decode(field("n")).expect("valid base64"), field("token").into())
    }

    fn trusting(moduli: &[&[u8]]) -> Trust {
        let rule =
            json!({ "id": "a", "issuer": "https://a", "audience": "a", "claims": { "/sub": "a" } });
        let key = |n: &&[u8]| json!({ "kty": "RSA", "n": BASE64URL_NOPAD.encode(n), "e": "AQAB" });
        let keys = json!({ "keys": moduli.iter().map(key).collect::<Vec<_>>() });

        let mut trust = Trust::default();
        trust.set_rules(vec![serde_json::from_value(rule).expect("rule parses")]).expect("valid");
        trust.set_keys("https://a", keys.to_string().as_bytes()).expect("keys parse");
        trust
    }

    #[test]
    fn rsa_key_needs_2048_bits() {
        for (bits, expected) in [
            (1024, Err(TokenError::WeakKey)),
            (2047, Err(TokenError::WeakKey)),
            (2048, Ok(json!({ "iss": "https://a" }))),
            (4096, Ok(json!({ "iss": "https://a" }))),
        ] {
            let (modulus, token) = signed_with(bits);
            let padded = [&[0; 200], &modulus[..]].concat();
            assert_eq!(trusting(&[&modulus]).verify_signature(&token), expected, "{bits}");
            assert_eq!(trusting(&[&padded]).verify_signature(&token), expected, "{bits}, padded");
        }
    }

    #[test]
    fn weak_key_does_not_affect_the_other_keys_of_its_issuer() {
        let ((weak, _), (strong, token)) = (signed_with(1024), signed_with(2048));
        assert!(trusting(&[&weak, &strong]).verify_signature(&token).is_ok());
    }

    #[test]
    fn rsa_signature_of_another_key_is_refused() {
        let ((other, _), (_, token)) = (signed_with(4096), signed_with(2048));
        assert_eq!(trusting(&[&other]).verify_signature(&token), Err(TokenError::Signature));
    }

    #[test]
    fn application_chooses_the_backend_of_jsonwebtoken() {
        let (modulus, token) = signed_with(2048);
        assert!(trusting(&[&modulus]).verify_signature(&token).is_ok());
        assert!(jsonwebtoken::crypto::CryptoProvider::try_get_default().is_none());
    }
}
