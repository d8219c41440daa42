//! Topics that route requests, streams and broadcasts to a component of the application.

use super::tags::escaped;
use ifrit_core::TOPIC_MAX;
use std::{fmt, sync::Arc};

/// The topic to which a request, stream or broadcast is addressed: at most [`TOPIC_MAX`] bytes of
/// UTF-8. The default topic is empty.
///
/// ```
/// use ifrit_node::Topic;
///
/// assert_eq!(Topic::new("stock")?.as_str(), "stock");
/// assert!(Topic::new("x".repeat(65)).is_err());
/// # Ok::<(), ifrit_node::TopicTooLong>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Topic(Arc<str>);

/// Error returned when a [`Topic`] exceeds [`TOPIC_MAX`] bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("topic exceeds {TOPIC_MAX} bytes")]
pub struct TopicTooLong;

impl Topic {
    /// Creates a topic.
    ///
    /// # Errors
    /// Fails if the topic exceeds [`TOPIC_MAX`] bytes.
    pub fn new(topic: impl Into<String>) -> Result<Self, TopicTooLong> {
        let topic: String = topic.into();
        if topic.len() > TOPIC_MAX {
            return Err(TopicTooLong);
        }
        Ok(Self(topic.into()))
    }

    /// Returns the topic as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns `true` for the default topic.
    pub fn is_default(&self) -> bool {
        self.0.is_empty()
    }
}

/// Quotes the topic and escapes control characters, since it may come from another member.
impl fmt::Display for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_default() {
            return f.write_str("the default topic");
        }
        write!(f, "\"{}\"", escaped(&self.0))
    }
}
