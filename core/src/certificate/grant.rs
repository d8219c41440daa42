//! The name and roles that the CA attests in a member certificate
//! (docs/internals/protocol/suspicion.md, "Records").

use crate::limits::{GRANT_MAX, MEMBER_NAME_MAX};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    format,
    string::String,
    vec::Vec,
};
use serde::{Deserialize, Serialize};

/// OID of the non-critical extension that holds a [`Grant`].
pub const GRANT_OID: [u32; 4] = [2, 25, 0x4966_7274, 1];

/// Maximum length of a role, which must fit in a DNS label.
const ROLE_MAX: usize = 63;

/// What the CA attests about a member, in contrast to the tags that the member declares itself.
///
/// ```
/// use ifrit_core::certificate::Grant;
///
/// let grant = Grant::default().with_name("db-1").with_role("db");
/// assert_eq!(grant.encode()?, b"name=db-1\nrole=db\n");
/// assert!(grant.has_role("db") && !grant.has_role("admin"));
/// # Ok::<(), ifrit_core::certificate::GrantError>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Grant {
    /// The member's name; see [`is_member_name`].
    pub name: Option<String>,
    /// The member's roles. A role is `*`, or consists of `a-z`, `0-9` and single inner hyphens.
    pub roles: BTreeSet<String>,
    /// Whether the member is not expected to restart. Its certificates are short-lived, and the CA
    /// forgets it soon after its last certificate has expired.
    pub ephemeral: bool,
    /// Identifies the last change of the roles, or 0 if there was none. Only the CA sets it; see
    /// [`RoleChange`](crate::records::RoleChange).
    pub revision: u64,
    /// The roles that were granted again after a withdrawal, or added to those of a trust rule,
    /// each with its revision. Only the CA sets it.
    pub regranted: BTreeMap<String, u64>,
    /// For a member that enrolled with a platform's token: a hash of the issuer, rule and
    /// namespace. Only the CA sets it.
    pub scope: Option<u64>,
}

/// Error returned for an invalid [`Grant`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GrantError {
    /// The name is invalid.
    #[error(
        "invalid name {0:?}: use a-z, A-Z, 0-9, `-`, `_` and `.`, at most {MEMBER_NAME_MAX} characters, and do not begin with m-"
    )]
    Name(String),
    /// A role is invalid.
    #[error(
        "invalid role {0:?}: use a-z, 0-9 and single inner hyphens, at most {ROLE_MAX} characters"
    )]
    Role(String),
    /// The encoding exceeds [`GRANT_MAX`].
    #[error("name and roles total {0} bytes, but at most {GRANT_MAX} fit in a certificate")]
    TooLong(usize),
}

impl Grant {
    /// Sets the name.
    #[must_use]
    pub fn with_name(mut self, name: impl Into<String>) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Adds a role.
    #[must_use]
    pub fn with_role(mut self, role: impl Into<String>) -> Self {
        self.roles.insert(role.into());
        self
    }

    /// Marks the member as ephemeral.
    #[must_use]
    pub fn ephemeral(mut self) -> Self {
        self.ephemeral = true;
        self
    }

    /// Returns `true` if the member has exactly this role. `*` does not match other roles.
    pub fn has_role(&self, role: &str) -> bool {
        self.roles.contains(role)
    }

    /// Encodes the grant as `key=value` lines. An empty grant has no lines.
    ///
    /// # Errors
    /// Fails if the name or a role is invalid, or if the result exceeds [`GRANT_MAX`].
    pub fn encode(&self) -> Result<Vec<u8>, GrantError> {
        if let Some(name) = self.name.as_ref().filter(|name| !is_member_name(name)) {
            return Err(GrantError::Name(name.clone()));
        }
        if let Some(role) = self.roles.iter().find(|role| !is_role(role)) {
            return Err(GrantError::Role(role.clone()));
        }

        let name = self.name.iter().map(|name| format!("name={name}\n"));
        let roles = self.roles.iter().map(|role| format!("role={role}\n"));
        let ephemeral = self.ephemeral.then(|| "ephemeral=true\n".into());
        let regranted =
            self.regranted.iter().map(|(role, revision)| format!("again={role}:{revision}\n"));
        let mut text: String = name.chain(roles).chain(ephemeral).chain(regranted).collect();
        if text.len() > GRANT_MAX {
            return Err(GrantError::TooLong(text.len()));
        }

        // These lines do not count towards the limit, so that a role can always be withdrawn.
        if self.revision > 0 {
            text.push_str(&format!("revision={}\n", self.revision));
        }
        if let Some(scope) = self.scope {
            text.push_str(&format!("scope={scope}\n"));
        }
        Ok(text.into_bytes())
    }

    /// Decodes a grant, skipping unknown keys. Returns `None` if it is malformed.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let text = core::str::from_utf8(bytes).ok()?;
        let mut grant = Self::default();

        for line in text.lines() {
            match line.split_once('=')? {
                ("name", name) if grant.name.is_none() && is_member_name(name) => {
                    grant.name = Some(name.into());
                }
                ("role", role) if is_role(role) => {
                    grant.roles.insert(role.into());
                }
                ("name" | "role", _) => return None,
                ("ephemeral", "true") => grant.ephemeral = true,
                ("revision", number) => grant.revision = number.parse().ok()?,
                ("scope", number) => grant.scope = Some(number.parse().ok()?),
                ("again", value) => {
                    let (role, revision) = value.split_once(':')?;
                    grant.regranted.insert(role.into(), revision.parse().ok()?);
                }
                _ => {}
            }
        }
        Some(grant)
    }
}

/// Returns `true` if `text` is a valid member name: up to [`MEMBER_NAME_MAX`] ASCII letters,
/// digits, `-`, `_` and `.`, which rules out homoglyphs. It must not start with `m-`, because tools
/// print names and ids in the same position.
pub fn is_member_name(text: &str) -> bool {
    (1..=MEMBER_NAME_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        && !matches!(text.as_bytes(), [b'm' | b'M', b'-', ..])
}

/// Returns `true` if `text` is a valid role: `*`, or up to 63 characters of `a-z`, `0-9` and single
/// inner hyphens, which makes it a DNS label.
pub fn is_role(text: &str) -> bool {
    let is_word = |word: &str| {
        !word.is_empty()
            && word.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
    };
    text == "*" || (text.len() <= ROLE_MAX && text.split('-').all(is_word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grant_round_trips_and_skips_unknown_keys() {
        let grant = Grant::default().with_name("Web-1").with_role("web").with_role("*").ephemeral();
        let bytes = [&b"later=1\n"[..], &grant.encode().expect("grant is valid")].concat();
        assert_eq!(Grant::decode(&bytes), Some(grant));
    }

    #[test]
    fn invalid_grants_are_neither_encoded_nor_decoded() {
        for role in ["", "Web", "web-", "-web", "a--b", "web\nrole=Admin", "w*"] {
            assert!(Grant::default().with_role(role).encode().is_err(), "{role:?}");
            assert_eq!(Grant::decode(format!("role={role}").as_bytes()), None, "{role:?}");
        }
        assert!(Grant::default().with_name("a\nrole=admin").encode().is_err());
        assert_eq!(Grant::decode(b"name=a\nname=b\n"), None);
        let many = (0..40).fold(Grant::default(), |grant, n| grant.with_role(format!("r{n}")));
        assert!(matches!(many.encode(), Err(GrantError::TooLong(_))));
    }
}
