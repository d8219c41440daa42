//! Changes to the member's own note: its name, tags and addresses.

use super::{Client, ClientError, Tags};
use ifrit_core::Command as CoreCommand;
use ifrit_node::NodeInput;
use std::net::SocketAddr;

impl Client {
    /// Replaces this member's name and tags, and publishes them. To change a single tag, use
    /// [`Client::set_tag`].
    ///
    /// ```no_run
    /// # use ifrit_driver::{Client, Tags, error::ClientError};
    /// # async fn ready(me: &Client) -> Result<(), ClientError> {
    /// me.set_tags([("role", "db"), ("ready", "yes")]).await?;
    /// me.set_tags(Tags::new().declared_name("db-1").tag("role", "db")).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails without making any change if the name or a tag is invalid, or if their combined size
    /// is too large; see [`Tags`].
    pub async fn set_tags(&self, tags: impl Into<Tags>) -> Result<(), ClientError> {
        self.command(CoreCommand::SetTags(tags.into().encode()?)).await
    }

    /// Sets one tag and publishes it. The name and the other tags are unaffected, even if another
    /// task is changing them.
    ///
    /// Tags are for facts that rarely change. If a member keeps changing its tags more often than
    /// once in 10 s, its peers report a [`NoteFlood`](crate::Notice::NoteFlood). Publish data that
    /// changes often, such as load, as [values](Client::values).
    ///
    /// # Errors
    /// Same as [`Client::set_tags`].
    pub async fn set_tag(
        &self,
        key: impl Into<String>,
        value: impl Into<String>,
    ) -> Result<(), ClientError> {
        let key = key.into();
        let value = value.into();
        self.update_tags(move |tags| _ = tags.tags.insert(key.clone(), value.clone())).await
    }

    /// Removes one tag, if it is set, and publishes the change.
    ///
    /// # Errors
    /// Fails if the member has stopped.
    pub async fn remove_tag(&self, key: impl Into<String>) -> Result<(), ClientError> {
        let key = key.into();
        self.update_tags(move |tags| _ = tags.tags.remove(&key)).await
    }

    /// Reads, changes and publishes the tags in one step on the event loop.
    async fn update_tags(
        &self,
        change: impl Fn(&mut Tags) + Send + 'static,
    ) -> Result<(), ClientError> {
        self.retry(move |node, now| {
            let own = node.view().member(&node.view().me());
            let mut tags = own.and_then(|own| Tags::decode(&own.tags)).unwrap_or_default();
            change(&mut tags);

            let command = CoreCommand::SetTags(tags.encode().map_err(ClientError::from)?);
            Ok(node.handle(now, NodeInput::Command(command))?)
        })
        .await
    }

    /// Replaces and publishes this member's advertised addresses, of which there can be at most
    /// [`ADDRS_MAX`](ifrit_core::ADDRS_MAX). Port 0 is replaced with the listening port. An
    /// empty list restores automatic address detection.
    pub async fn set_addrs(&self, addrs: Vec<SocketAddr>) -> Result<(), ClientError> {
        let is_automatic = addrs.is_empty() && self.local_addr().ip().is_unspecified();
        let address = self.shared.member.address.clone();
        let addrs = if is_automatic {
            vec![address.cached_or_detect()]
        } else if addrs.is_empty() {
            vec![self.local_addr()]
        } else {
            addrs
        };

        let command = CoreCommand::SetAddrs(self.with_port(addrs));
        self.retry(move |node, now| {
            node.handle(now, NodeInput::Command(command.clone()))?;
            address.set_automatic(is_automatic);
            address.clear_host();
            Ok(())
        })
        .await
    }

    pub(super) async fn publish_addrs(&self, addrs: Vec<SocketAddr>) -> Result<(), ClientError> {
        self.command(CoreCommand::SetAddrs(self.with_port(addrs))).await
    }

    /// Replaces port 0 with the listening port.
    pub(super) fn with_port(&self, mut addrs: Vec<SocketAddr>) -> Vec<SocketAddr> {
        for addr in addrs.iter_mut().filter(|addr| addr.port() == 0) {
            addr.set_port(self.local_addr().port());
        }
        addrs
    }
}
