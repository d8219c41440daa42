//! Ids of members and networks.

use core::{cmp::Ordering, fmt, str::FromStr};
use data_encoding::BASE32_NOPAD;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// The prefix of printed member ids.
const PREFIX: &str = "m-";
/// Base32 characters for 32 bytes.
const TEXT_LEN: usize = 52;
/// Characters in the short form: 40 bits, enough to tell 10⁵ members apart.
const SHORT_LEN: usize = 8;

/// A member's id: 32 random bytes drawn by the CA (PROTOCOL.md, "Identity").
///
/// Printed as `m-` and 52 lower-case base32 characters, which [`FromStr`] accepts. With serde it is this text in formats for people, such
/// as JSON, and 32 bytes in others.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct MemberId(pub [u8; 32]);

/// The order of the bytes. The first eight nearly always decide it, with one instruction.
impl Ord for MemberId {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let lead = |id: &Self| u64::from_be_bytes(id.prefix());
        lead(self).cmp(&lead(other)).then_with(|| self.0.cmp(&other.0))
    }
}

impl PartialOrd for MemberId {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The first 8 bytes of an id, used on the wire. Nobody can cause collisions, because the CA draws ids at random.
pub(crate) type IdPrefix = [u8; 8];

impl MemberId {
    pub(crate) fn prefix(&self) -> IdPrefix {
        let [a, b, c, d, e, f, g, h, ..] = self.0;
        [a, b, c, d, e, f, g, h]
    }

    /// A shortened printed form, for people only.
    pub fn short(&self) -> impl fmt::Display + use<> {
        Short(*self)
    }

    /// The 52 base32 characters without `m-`, as in QUIC server names.
    pub fn base32(&self) -> alloc::string::String {
        let mut text = BASE32_NOPAD.encode(&self.0);
        text.make_ascii_lowercase();
        text
    }

    /// Reverses [`MemberId::base32`]; accepts upper case too.
    pub fn from_base32(text: &str) -> Result<Self, ParseIdError> {
        if text.len() != TEXT_LEN {
            return Err(ParseIdError);
        }
        let bytes = BASE32_NOPAD.decode(text.to_ascii_uppercase().as_bytes()).map_err(|_| ParseIdError)?;
        Ok(Self(bytes.try_into().map_err(|_| ParseIdError)?))
    }
}

struct Short(MemberId);

impl fmt::Display for Short {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", &self.0.base32()[..SHORT_LEN])
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", self.base32())
    }
}

impl fmt::Debug for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&Short(*self), f)
    }
}

impl FromStr for MemberId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        Self::from_base32(text.strip_prefix(PREFIX).ok_or(ParseIdError)?)
    }
}

impl Serialize for MemberId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            self.0.serialize(serializer)
        }
    }
}

impl<'de> Deserialize<'de> for MemberId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let text = alloc::string::String::deserialize(deserializer)?;
            return text.parse().map_err(D::Error::custom);
        }
        Deserialize::deserialize(deserializer).map(Self)
    }
}

/// The text is not a member id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a member id: expected `m-` and 52 base32 characters")]
pub struct ParseIdError;

/// A network's random 32-byte id, drawn by `ca init` and copied into every later root.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NetworkId(pub [u8; 32]);

impl NetworkId {
    /// The first 8 bytes, as in certificates and signed bodies.
    pub fn prefix(&self) -> [u8; 8] {
        let mut prefix = [0; 8];
        prefix.copy_from_slice(&self.0[..8]);
        prefix
    }
}

impl fmt::Display for NetworkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.prefix().iter().try_for_each(|b| write!(f, "{b:02x}"))
    }
}

impl fmt::Debug for NetworkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn text_form_round_trips() {
        let id = MemberId([0xa7; 32]);
        assert_eq!(id.to_string().parse(), Ok(id));
        assert_eq!(id.to_string().len(), 54);
        assert_eq!("m-abc".parse::<MemberId>(), Err(ParseIdError));
        assert_eq!(id.base32().parse::<MemberId>(), Err(ParseIdError));
    }
}
