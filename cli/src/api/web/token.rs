//! Access token for the web page. It is regenerated on every start and exposed only over the
//! control socket.

use crate::output::hex;
use ifrit_node::pki;
use subtle::ConstantTimeEq;

const BYTES: usize = 32;

pub(super) struct Token(String);

impl Token {
    pub(super) fn random() -> Self {
        Self(hex(&pki::random::<BYTES>()))
    }

    pub(super) fn text(&self) -> &str {
        &self.0
    }

    /// Returns `true` if `text` equals the token, comparing in constant time.
    pub(super) fn matches(&self, text: &str) -> bool {
        text.as_bytes().ct_eq(self.0.as_bytes()).into()
    }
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
