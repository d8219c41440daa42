//! Verifies a platform's tokens (OpenID Connect ID tokens, RFC 7519), and maps their claims to
//! grants.

#[cfg(feature = "tokens")]
mod signature;

use super::names::{ANY, Names, name_owners};
use ifrit_core::{
    Wall,
    certificate::{Grant, GrantError},
};
use ifrit_driver::{enrol::protocol::workload_digest as digest, internals::ROUTES_ROLE};
use serde::Deserialize;
use serde_json::Value;
use std::{collections::BTreeMap, time::Duration};

/// Tolerated difference between the clocks of the issuer and the CA.
const LEEWAY: Duration = Duration::from_secs(60);
/// Age at which a token is no longer fresh, whatever its expiry. Kubernetes replaces it within a
/// day.
const AGE_MAX: Duration = Duration::from_hours(25);

/// Admits the workloads whose tokens have certain claims.
///
/// Claims are named by JSON pointers (RFC 6901). In `roles` and `name`, `{POINTER}` stands for that
/// claim.
///
/// ```
/// let rule: ifrit_ca::TrustRule = serde_json::from_str(r#"{
///     "id": "web", "issuer": "https://oidc.example", "audience": "ifrit",
///     "claims": { "/sub": "system:serviceaccount:shop:web" },
///     "roles": ["web"], "name": "{/kubernetes.io/pod/name}.{/kubernetes.io/namespace}"
/// }"#)?;
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TrustRule {
    /// Identifies the rule. A name passes only between workloads of the same rule.
    pub id: String,
    /// The required claim `iss`.
    pub issuer: String,
    /// A required value of the claim `aud`.
    pub audience: String,
    /// Other required claims; at least one.
    pub claims: BTreeMap<String, String>,
    /// The roles to grant. A claim never yields `*` or `routes`.
    #[serde(default)]
    pub roles: Vec<String>,
    /// The name to grant. A workload gets none if the rule of another namespace can yield the same
    /// name, unless this rule's names are a strict subset of that rule's.
    pub name: Option<String>,
    /// Whether the certificates are [short-lived](Grant::ephemeral), which is the default.
    pub ephemeral: Option<bool>,
    /// The claim that identifies a workload, `/kubernetes.io/pod/uid` by default.
    pub workload: Option<String>,
    /// The claim that a workload must share with another to take over its name,
    /// `/kubernetes.io/namespace` by default.
    pub namespace: Option<String>,
}

/// The rules by which a [`HttpApi`](super::HttpApi) admits workloads, and their issuers' keys. The
/// first matching rule applies.
///
/// Setting the keys requires the feature `tokens`. Without it, every token is refused.
#[derive(Clone, Debug, Default)]
pub struct Trust {
    rules: Vec<TrustRule>,
    #[cfg(feature = "tokens")]
    keys: BTreeMap<String, jsonwebtoken::jwk::JwkSet>,
}

/// Error returned for an invalid [`TrustRule`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("rule {rule}: {problem}")]
pub struct RuleError {
    rule: String,
    problem: String,
}

/// Reason for rejecting a token. It never contains the token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The token is malformed or unsigned, or uses another algorithm.
    #[error("the token is not a JWT that is signed with RS256 or ES256")]
    Malformed,
    /// No rule has the token's issuer.
    #[error("the CA does not trust the token's issuer: see `ifrit ca serve --trust`")]
    Issuer,
    /// The CA lacks the key that the token names. The issuer may have just introduced it.
    #[error("the CA has not received the token's signing key from the issuer")]
    UnknownKey,
    /// The signature is invalid.
    #[error("the token's signature is invalid")]
    Signature,
    /// The issuer's RSA key is too short to be secure.
    #[error("the issuer's RSA key has fewer than 2,048 bits: give the issuer a longer key")]
    WeakKey,
    /// The token has expired, or is more than a day old.
    #[error("the token has expired or is more than a day old")]
    Expired,
    /// The token is dated in the future.
    #[error("the token is not valid yet: check the clocks of the CA and the issuer")]
    Early,
    /// No rule of this issuer has the token's audience.
    #[error("the token is for another audience")]
    Audience,
    /// No rule matches the other claims.
    #[error("none of the CA's rules matches the token's claims")]
    NoRule,
    /// This claim is missing or unusable.
    #[error("the token lacks a usable claim {0}")]
    Claim(String),
    /// The claims yield an invalid grant.
    #[error(transparent)]
    Grant(#[from] GrantError),
}

/// What a valid token attests.
#[derive(Debug)]
pub(super) struct Workload {
    /// Hash of the issuer and the workload's claim.
    pub(super) tag: [u8; 16],
    pub(super) issued: Wall,
    /// `rule:ID`, which stands in for an invite's id.
    pub(super) rule: String,
    pub(super) grant: Grant,
    /// The name that the rule would grant, if another namespace has a claim to it.
    pub(super) withheld: Option<Withheld>,
}

/// A name that a workload does not get, because another namespace has a claim to it.
#[derive(Debug)]
pub(super) struct Withheld {
    pub(super) name: String,
    /// The other namespace.
    pub(super) owner: String,
    /// Whether the workload's own namespace has a claim too.
    pub(super) is_contested: bool,
}

impl Trust {
    /// Replaces the rules.
    ///
    /// # Errors
    /// Fails without a change if a rule is invalid.
    pub fn set_rules(&mut self, rules: Vec<TrustRule>) -> Result<(), RuleError> {
        for (index, rule) in rules.iter().enumerate() {
            if let Some(problem) = rule.problem(&rules[..index]) {
                return Err(RuleError { rule: rule.id.clone(), problem });
            }
        }

        self.rules = rules;
        Ok(())
    }

    /// Verifies a token, and applies the first rule that matches it.
    pub(super) fn verify(&self, token: &str, now: Wall) -> Result<Workload, TokenError> {
        let claims = self.verify_signature(token)?;
        let issued = check_validity(&claims, now)?;

        let mut rules =
            self.rules.iter().filter(|rule| rule.has_issuer_and_audience(&claims)).peekable();
        if rules.peek().is_none() {
            return Err(TokenError::Audience);
        }

        let claim = |pointer: &str| {
            let text = claims.pointer(pointer).and_then(Value::as_str);
            text.filter(|text| !text.is_empty()).ok_or_else(|| TokenError::Claim(pointer.into()))
        };
        let rule = rules
            .find(|rule| rule.claims.iter().all(|(key, value)| claim(key) == Ok(value)))
            .ok_or(TokenError::NoRule)?;
        let workload = claim(rule.workload.as_deref().unwrap_or("/kubernetes.io/pod/uid"))?;

        let mut grant = rule.grant(&claim)?;
        let namespace = claim(rule.namespace_claim())?;
        let withheld = grant.name.as_ref().and_then(|name| self.withhold(name, rule, namespace));
        if withheld.is_some() {
            grant.name = None;
        }

        Ok(Workload {
            tag: digest(&[&rule.issuer, workload]),
            issued,
            rule: format!("rule:{}", rule.id.to_ascii_lowercase()),
            withheld,
            grant,
        })
    }

    /// Returns why `name` is withheld from a workload of `own_namespace`, if it is.
    fn withhold(&self, name: &str, own_rule: &TrustRule, own_namespace: &str) -> Option<Withheld> {
        let patterns = self.rules.iter().filter_map(|rule| {
            let namespace =
                if rule.id == own_rule.id { own_namespace } else { rule.fixed_namespace()? };
            rule.names(namespace)
        });
        let patterns: Vec<Names<'_>> = patterns.collect();

        let owners = name_owners(name, &patterns);
        let is_own = |names: &&Names<'_>| names.namespace == (&own_rule.issuer, own_namespace);
        let (issuer, namespace) = owners.iter().find(|names| !is_own(names))?.namespace;
        Some(Withheld {
            name: name.into(),
            owner: format!("{namespace} of {issuer}"),
            is_contested: owners.iter().any(is_own),
        })
    }

    /// Returns `true` if there is a rule with this id, in any case.
    pub fn has_rule(&self, id: &str) -> bool {
        self.rules.iter().any(|rule| rule.id.eq_ignore_ascii_case(id))
    }

    #[cfg(not(feature = "tokens"))]
    fn verify_signature(&self, _token: &str) -> Result<Value, TokenError> {
        Err(TokenError::Issuer)
    }
}

/// Checks that a token is valid and fresh at `now`. Returns its issue time.
fn check_validity(claims: &Value, now: Wall) -> Result<Wall, TokenError> {
    let issued = time_claim(claims, "iat")?;
    let not_before = if claims.get("nbf").is_some() { time_claim(claims, "nbf")? } else { issued };
    if issued.max(not_before) > now + LEEWAY {
        return Err(TokenError::Early);
    }

    let not_after = time_claim(claims, "exp")?.min(issued + AGE_MAX);
    if not_after + LEEWAY < now {
        return Err(TokenError::Expired);
    }
    Ok(issued)
}

/// Reads a claim that is given in seconds since the Unix epoch.
fn time_claim(claims: &Value, name: &str) -> Result<Wall, TokenError> {
    let seconds = claims[name].as_f64().ok_or_else(|| TokenError::Claim(name.into()))?;
    Ok(Wall::from_unix_millis((seconds * 1e3) as u64))
}

/// Replaces each `{POINTER}` in `template` with that claim.
fn expand<'a>(
    mut template: &str,
    claim: &dyn Fn(&str) -> Result<&'a str, TokenError>,
) -> Result<String, TokenError> {
    let mut text = String::new();
    while let Some((start, rest)) = template.split_once('{')
        && rest.starts_with('/')
        && let Some((pointer, rest)) = rest.split_once('}')
    {
        text = text + start + claim(pointer)?;
        template = rest;
    }
    Ok(text + template)
}

impl TrustRule {
    /// Returns what is wrong with this rule, which follows the `earlier` ones.
    fn problem(&self, earlier: &[Self]) -> Option<String> {
        // A placeholder for every claim is enough to check the templates.
        if let Err(error) = self.grant(&|_| Ok("x")) {
            Some(error.to_string())
        } else if earlier.iter().any(|other| other.id.eq_ignore_ascii_case(&self.id)) {
            Some("it is defined twice".into())
        } else if self.claims.is_empty() {
            Some("without `claims`, it admits every workload of the issuer".into())
        } else if self.claims.keys().any(|key| !key.starts_with('/')) {
            Some("claims are JSON pointers, such as \"/sub\"".into())
        } else {
            None
        }
    }

    /// Returns `true` if a token with these claims is from this rule's issuer and for its audience.
    fn has_issuer_and_audience(&self, claims: &Value) -> bool {
        // The claim is either one audience or an array of them.
        let claim = &claims["aud"];
        let audiences = claim.as_array().map_or_else(|| std::slice::from_ref(claim), Vec::as_slice);
        claims["iss"] == self.issuer && audiences.iter().any(|audience| *audience == self.audience)
    }

    fn namespace_claim(&self) -> &str {
        self.namespace.as_deref().unwrap_or("/kubernetes.io/namespace")
    }

    /// Returns the namespace of all workloads of this rule, if its claims require one.
    fn fixed_namespace(&self) -> Option<&str> {
        match (self.claims.get(self.namespace_claim()), self.namespace.as_deref()) {
            (Some(namespace), _) => Some(namespace),
            (None, Some("/iss")) => Some(&self.issuer),
            (None, None | Some("/kubernetes.io/namespace")) => {
                self.claims.get("/sub")?.strip_prefix("system:serviceaccount:")?.split(':').next()
            }
            (None, Some(_)) => None,
        }
    }

    /// Returns the names that this rule can grant in `namespace`.
    fn names<'a>(&'a self, namespace: &'a str) -> Option<Names<'a>> {
        let claim = |pointer: &str| match self.claims.get(pointer) {
            _ if pointer == self.namespace_claim() => Ok(namespace),
            required => Ok(required.map_or(ANY, String::as_str)),
        };

        let pattern = expand(self.name.as_ref()?, &claim).ok()?;
        let parts = pattern.split(ANY).map(String::from).collect();
        Some(Names { namespace: (&self.issuer, namespace), parts })
    }

    /// Returns what this rule grants to a workload whose claims `claim` looks up.
    fn grant<'a>(
        &self,
        claim: &dyn Fn(&str) -> Result<&'a str, TokenError>,
    ) -> Result<Grant, TokenError> {
        let mut grant = Grant::default();
        for template in &self.roles {
            let role = expand(template, claim)?;
            // Only the rule itself may grant these roles, never a claim.
            if role != *template && ["*", ROUTES_ROLE].contains(&&*role) {
                return Err(TokenError::Claim(template.clone()));
            }
            grant.roles.insert(role);
        }

        grant.name = self.name.as_deref().map(|name| expand(name, claim)).transpose()?;
        grant.ephemeral = self.ephemeral.unwrap_or(true);
        let namespace = claim(self.namespace_claim())?;
        grant.scope = Some(u64::from_be_bytes(digest(&[&self.issuer, &self.id, namespace])));

        // Encoding validates the name and the roles.
        grant.encode()?;
        Ok(grant)
    }
}
