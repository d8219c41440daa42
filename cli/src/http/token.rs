//! Bearer tokens.

use crate::output::{
    error::{bad_input, unreadable},
    hex,
};
use anyhow::Context;
use axum::http::{HeaderMap, header::AUTHORIZATION};
use ifrit_driver::host;
use ifrit_node::pki;
use std::{io::ErrorKind, path::Path};
use subtle::ConstantTimeEq;

/// Random bytes in a generated token.
const BYTES: usize = 32;
/// Minimum length of a token that the operator supplies. Guesses are not rate-limited.
const LENGTH_MIN: usize = 16;

#[derive(Clone)]
pub(crate) struct Token(String);

impl Token {
    pub(crate) fn random() -> Self {
        Self(hex(&pki::random::<BYTES>()))
    }

    /// Reads the token in `path`. If the file is missing, creates it with a random token.
    pub(crate) fn load_or_create(path: &Path) -> anyhow::Result<Self> {
        if let Some(token) = Self::load(path)? {
            return Ok(token);
        }

        let token = Self::random();
        host::system()
            .write_atomic(path, format!("{}\n", token.0).as_bytes())
            .with_context(|| format!("failed to create the token file {}", path.display()))?;
        Ok(token)
    }

    /// Reads the token in `path`, if that exists.
    pub(crate) fn load(path: &Path) -> anyhow::Result<Option<Self>> {
        let at = path.display();
        let host = host::system();
        let text = match host.check_regular(path).and_then(|()| host.read_text(path)) {
            Ok(text) => text.trim().to_owned(),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(unreadable(format_args!("the token file {at}"), &error)),
        };

        if text.len() < LENGTH_MIN || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(bad_input(format!(
                "{at}: a token is one word of at least {LENGTH_MIN} ASCII characters; delete the file to generate one"
            )));
        }
        Ok(Some(Self(text)))
    }

    pub(crate) fn text(&self) -> &str {
        &self.0
    }

    /// Returns `true` if `text` equals the token, comparing in constant time.
    pub(crate) fn matches(&self, text: &str) -> bool {
        text.as_bytes().ct_eq(self.0.as_bytes()).into()
    }
}

/// Returns the token in the `Authorization` header (RFC 6750).
pub(crate) fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_token_matches() {
        let (first, second) = (Token::random(), Token::random());
        assert_eq!(first.text().len(), 2 * BYTES);
        assert!(second.matches(second.text()) && !second.matches(first.text()));
        assert!(
            !second.matches("")
                && !second.matches(&second.text()[1..])
                && !second.matches(&format!("{}0", second.text()))
        );
    }
}
