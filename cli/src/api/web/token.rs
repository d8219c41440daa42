//! The secret that opens the page. It is new at every start, and only the control socket gives it away.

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

    /// Whether `text` is the token. The time that this takes does not depend on how much of it is right.
    pub(super) fn is(&self, text: &str) -> bool {
        text.as_bytes().ct_eq(self.0.as_bytes()).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_token_fits() {
        let (first, second) = (Token::random(), Token::random());
        assert_eq!(first.text().len(), 2 * BYTES);
        assert!(second.is(second.text()) && !second.is(first.text()));
        assert!(
            !second.is("") && !second.is(&second.text()[1..]) && !second.is(&format!("{}0", second.text()))
        );
    }
}
