//! Invites: single-line tokens that allow a new member to enrol.

use data_encoding::{BASE32_NOPAD, HEXLOWER};
use ifrit_core::crypto::{Hash, hash};
use std::{fmt, net::SocketAddr, path::PathBuf, str::FromStr};

/// Length of an invite's secret in bytes, enough to make it unguessable.
pub const SECRET_LEN: usize = 16;
/// Maximum number of member addresses in an invite. The cluster's number of contacts (R9) may be
/// larger, but the invite must stay short enough to copy.
pub const INVITE_MEMBERS_MAX: usize = 16;
/// Maximum length of an invite. Longer input is rejected without being parsed.
pub const INVITE_MAX: usize = 2048;

const VERSION: &str = "ifrit1";
const HASH_CHECK: &[u8] = b"ifrit invite check 1";
const CHECK_LEN: usize = 4;

/// An invite, as printed by `ifrit ca invite` and passed to `ifrit agent --join`. Anyone who has it
/// can become a member.
///
/// ```text
/// ifrit1/192.0.2.1:8300/CLUSTER/FINGERPRINT/SECRET[/MEMBER,MEMBER…]/CHECK
/// ```
///
/// The parts are the CA's address, the cluster's id (16 hex digits), the SHA-256 of the root's key
/// (52 characters of base32), the secret (26 characters), addresses of members to contact first,
/// and a checksum of 4 characters that detects copying errors.
#[derive(Clone, PartialEq, Eq)]
pub struct Invite {
    /// Address of the CA, as `host:port`.
    pub ca: String,
    /// The first 8 bytes of the cluster's id, which stays the same when the root is rotated.
    pub cluster: [u8; 8],
    /// [Fingerprint](ifrit_core::certificate::Root::fingerprint) of the cluster's root.
    pub fingerprint: Hash,
    /// The secret that authorises enrolment with the CA.
    pub secret: [u8; SECRET_LEN],
    /// Addresses of up to 16 members to contact first.
    pub members: Vec<SocketAddr>,
}

/// Lets a workload enrol with a token from its platform, such as a Kubernetes service account's. It
/// contains no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlatformToken {
    /// Address of the CA, as `host:port`.
    pub ca: String,
    /// [Fingerprint](ifrit_core::certificate::Root::fingerprint) of the cluster's root. The token
    /// is sent only to a CA with this root or a successor.
    pub fingerprint: Hash,
    /// The file in which the platform keeps a fresh token. It is read for every request.
    pub file: PathBuf,
}

/// What a member presents to the CA if its certificate does not suffice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    /// Used if the CA no longer renews the certificate.
    Invite(Invite),
    /// Used for every renewal.
    Token(PlatformToken),
}

/// An error parsing an [`Invite`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InviteError {
    /// The text is not an invite.
    #[error("not an invite: invites start with `{VERSION}/` (create one with `ifrit ca invite`)")]
    NotAnInvite,
    /// The invite was created by a newer version.
    #[error("unsupported invite version {0}: expected `{VERSION}`")]
    Version(String),
    /// The invite is incomplete or contains duplicated parts.
    #[error("the invite has {0} parts instead of 6 or 7: was the whole line copied?")]
    Parts(usize),
    /// A part is invalid even though the checksum matches.
    #[error("invalid {0} in the invite")]
    Part(&'static str),
    /// The checksum does not match.
    #[error("the invite is damaged: copy the whole line again")]
    Damaged,
}

impl Invite {
    /// Returns the text of the invite without its checksum.
    fn body(&self) -> String {
        let cluster = HEXLOWER.encode(&self.cluster);
        let fingerprint = base32(&self.fingerprint);
        let secret = base32(&self.secret);
        let mut body = format!("{VERSION}/{}/{cluster}/{fingerprint}/{secret}", self.ca);

        let members: Vec<String> =
            self.members.iter().take(INVITE_MEMBERS_MAX).map(SocketAddr::to_string).collect();
        if !members.is_empty() {
            body.push('/');
            body.push_str(&members.join(","));
        }
        body
    }
}

impl fmt::Display for Invite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let body = self.body();
        write!(f, "{body}/{}", checksum(&body))
    }
}

/// Omits the secret, which must not appear in logs.
impl fmt::Debug for Invite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Invite")
            .field("ca", &self.ca)
            .field("members", &self.members)
            .finish_non_exhaustive()
    }
}

impl FromStr for Invite {
    type Err = InviteError;

    fn from_str(text: &str) -> Result<Self, InviteError> {
        // Windows' `echo`, and files of environment variables, keep the quotes.
        let text = text.trim().trim_matches(['"', '\'']);
        let (version, _) = text.split_once('/').ok_or(InviteError::NotAnInvite)?;
        if text.len() > INVITE_MAX || !version.starts_with("ifrit") {
            return Err(InviteError::NotAnInvite);
        }
        if version != VERSION {
            return Err(InviteError::Version(version.chars().take(16).collect()));
        }

        let parts: Vec<&str> = text.split('/').collect();
        let (ca, cluster, fingerprint, secret, members) = match parts[..] {
            [_, ca, cluster, fingerprint, secret, _] => (ca, cluster, fingerprint, secret, ""),
            [_, ca, cluster, fingerprint, secret, members, _] => {
                (ca, cluster, fingerprint, secret, members)
            }
            _ => return Err(InviteError::Parts(parts.len())),
        };

        let (body, check) = text.rsplit_once('/').expect("number of parts was checked above");
        if !check.eq_ignore_ascii_case(&checksum(body)) {
            return Err(InviteError::Damaged);
        }

        Ok(Self {
            ca: host_port(ca).ok_or(InviteError::Part("CA address"))?.to_owned(),
            cluster: parse_cluster(cluster).ok_or(InviteError::Part("cluster"))?,
            fingerprint: parse_base32(fingerprint).ok_or(InviteError::Part("fingerprint"))?,
            secret: parse_base32(secret).ok_or(InviteError::Part("secret"))?,
            members: parse_members(members).ok_or(InviteError::Part("member list"))?,
        })
    }
}

/// Returns `text` if it has the form `host:port`.
fn host_port(text: &str) -> Option<&str> {
    let (host, port) = text.rsplit_once(':')?;
    let is_valid = !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port != 0);
    is_valid.then_some(text)
}

fn parse_cluster(text: &str) -> Option<[u8; 8]> {
    HEXLOWER.decode(text.as_bytes()).ok()?.try_into().ok()
}

fn parse_members(text: &str) -> Option<Vec<SocketAddr>> {
    let parts = text.split(',').filter(|part| !part.is_empty());
    let members: Vec<SocketAddr> = parts.map(|part| part.parse().ok()).collect::<Option<_>>()?;
    (members.len() <= INVITE_MEMBERS_MAX).then_some(members)
}

/// Encodes bytes as lower-case base32 without padding.
pub fn base32(bytes: &[u8]) -> String {
    BASE32_NOPAD.encode(bytes).to_ascii_lowercase()
}

/// Decodes exactly `N` bytes of base32, in either case.
pub fn parse_base32<const N: usize>(text: &str) -> Option<[u8; N]> {
    // Check the length first to avoid decoding oversized input.
    if text.len() != BASE32_NOPAD.encode_len(N) {
        return None;
    }
    BASE32_NOPAD.decode(text.to_ascii_uppercase().as_bytes()).ok()?.try_into().ok()
}

fn checksum(body: &str) -> String {
    let mut text = base32(&hash(HASH_CHECK, &[body.as_bytes()]));
    text.truncate(CHECK_LEN);
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn invite() -> Invite {
        Invite {
            ca: "ca.example:8300".into(),
            cluster: [3; 8],
            fingerprint: [7; 32],
            secret: [9; 16],
            members: vec![
                "[::1]:1".parse().expect("valid address"),
                "10.0.0.1:2".parse().expect("valid address"),
            ],
        }
    }

    #[test]
    fn text_round_trips() {
        let without_members = Invite { members: vec![], ca: "[::1]:8300".into(), ..invite() };
        for invite in [invite(), without_members] {
            let text = invite.to_string();
            assert_eq!(text.parse(), Ok(invite.clone()), "{text}");
            assert_eq!(format!("  {text}\n").parse(), Ok(invite));
        }
        assert!(invite().to_string().len() < 150 + 17);
    }

    #[test]
    fn parse_errors_identify_cause() {
        let good = invite().to_string();
        let parse = |text: &str| text.parse::<Invite>().expect_err(text);
        assert_eq!(parse("hello"), InviteError::NotAnInvite);
        assert_eq!(parse("https://example/1/2/3/4"), InviteError::NotAnInvite);
        assert_eq!(parse(&good.replace("ifrit1", "ifrit2")), InviteError::Version("ifrit2".into()));
        assert_eq!(parse(&good[..good.len() - 2]), InviteError::Damaged);
        assert_eq!(parse(&good.replace("ca.example", "cb.example")), InviteError::Damaged);
        let (truncated, _) = good.split_at(35);
        assert_eq!(parse(truncated), InviteError::Parts(3));
        let with_checksum = |body: String| format!("{body}/{}", checksum(&body));
        let body = invite().body();
        for (body, part) in [
            (body.replace(":8300", ""), "CA address"),
            (body.replace(&base32(&[7; 32]), "abc"), "fingerprint"),
            (body.replace(&base32(&[9; 16]), "abc"), "secret"),
            (body.replace("10.0.0.1", "10.0.0"), "member list"),
        ] {
            assert_eq!(parse(&with_checksum(body)), InviteError::Part(part));
        }
    }

    #[test]
    fn debug_output_omits_secret() {
        assert!(!format!("{:?}", invite()).contains(&base32(&[9; 16])[..8]));
    }

    proptest! {
        #[test]
        fn arbitrary_text_does_not_panic(text in ".{0,200}", index in 0usize..120, byte in any::<char>()) {
            let _ = text.parse::<Invite>();
            let mut damaged: Vec<char> = invite().to_string().chars().collect();
            damaged[index] = byte;
            let _ = damaged.iter().collect::<String>().parse::<Invite>();
        }
    }
}
