//! Names that route requests, streams and broadcasts to a component of the application.

use super::tags::escaped;
use ifrit_core::NAME_MAX;
use std::{fmt, sync::Arc};

/// The name to which a request, stream or broadcast is addressed: at most [`NAME_MAX`] bytes of
/// UTF-8. The default name is empty.
///
/// ```
/// use ifrit_node::Name;
///
/// assert_eq!(Name::new("stock")?.as_str(), "stock");
/// assert!(Name::new("x".repeat(65)).is_err());
/// # Ok::<(), ifrit_node::NameTooLong>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Arc<str>);

/// Error returned when a [`Name`] exceeds [`NAME_MAX`] bytes.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("name exceeds {NAME_MAX} bytes")]
pub struct NameTooLong;

ifrit_core::debug_as_display!(NameTooLong);

impl Name {
    /// Creates a name.
    ///
    /// # Errors
    /// Fails if the name exceeds [`NAME_MAX`] bytes.
    pub fn new(name: impl Into<String>) -> Result<Self, NameTooLong> {
        let name: String = name.into();
        if name.len() > NAME_MAX {
            return Err(NameTooLong);
        }
        Ok(Self(name.into()))
    }

    /// Returns the name as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns `true` for the default name.
    pub fn is_default(&self) -> bool {
        self.0.is_empty()
    }
}

/// Quotes the name and escapes control characters, since it may come from another member.
impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_default() {
            return f.write_str("the default name");
        }
        write!(f, "\"{}\"", escaped(&self.0))
    }
}
