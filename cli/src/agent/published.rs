//! The values and tags that the application has set through the API. They are saved in
//! `published.json` before a change is acknowledged, and are published again after a restart.

use super::saved::{boot_id, host_time};
use crate::output::error::bad_input;
use ifrit::{
    Builder, Client, Tags,
    error::ClientError,
    values::{Scheduled, ValueUpdate},
};
use ifrit_driver::host;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};
use tokio::{sync::Mutex, task::spawn_blocking};

const FILE: &str = "published.json";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Content {
    values: BTreeMap<String, Value>,
    /// The tags from the settings.
    configured: Tags,
    /// The API's changes to those tags, where `None` removes one.
    tags: BTreeMap<String, Option<String>>,
    /// The kernel's boot id, because a reboot resets the clock of the deadlines.
    boot: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Value {
    bytes: Vec<u8>,
    /// The [`host_time`] at which its TTL ends.
    expires: Option<Duration>,
    /// The same by the wall clock, which can jump, but survives a reboot.
    wall_expires: Option<SystemTime>,
}

impl Content {
    /// Replaces the tags from the settings. The later change of a tag wins, so one that differs there
    /// replaces the API's.
    fn configure(&mut self, configured: Tags) {
        self.tags.retain(|key, _| configured.tags.get(key) == self.configured.tags.get(key));
        self.configured = configured;
    }

    fn all_tags(&self) -> Tags {
        let mut all = self.configured.clone();
        for (key, value) in &self.tags {
            match value {
                Some(value) => all.tags.insert(key.clone(), value.clone()),
                None => all.tags.remove(key),
            };
        }
        all
    }

    fn remove_expired(&mut self) {
        let now = host_time();
        self.values.retain(|_, value| value.expires.is_none_or(|at| at > now));
    }
}

/// The result of a change that has been published.
pub(crate) struct Changed<T> {
    pub(crate) result: T,
    /// Whether the change survives a restart.
    pub(crate) is_persisted: bool,
}

#[derive(Debug)]
pub(crate) struct Published {
    file: PathBuf,
    /// The lock keeps the changes in the order in which the member has seen them.
    current: Mutex<Content>,
    /// The contents of the file. The lock orders its writes, each of which covers all changes so far.
    saved: Mutex<Content>,
}

impl Published {
    /// Reads the file in `dir`, and applies the name and tags from the settings.
    pub(crate) fn load(dir: &Path, configured: Tags) -> anyhow::Result<Arc<Self>> {
        let file = dir.join(FILE);
        let read = host::system()
            .read_regular(&file)
            .and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        let saved: Content = read.unwrap_or_else(|error| {
            if error.kind() != ErrorKind::NotFound && file.exists() {
                let kept = host::system().set_aside(&file).unwrap_or_else(|_| file.clone());
                tracing::error!(
                    "failed to restore values and tags from {}: {error}; set them again",
                    kept.display()
                );
            }
            Content::default()
        });

        let mut current = saved.clone();
        current.configure(configured);
        if let Err(error) = current.all_tags().encode() {
            let file = file.display();
            return Err(bad_input(format!("with the API's tags in {file}, {error}")));
        }

        if current.boot != boot_id() {
            current.boot = boot_id();
            for value in current.values.values_mut() {
                let left =
                    |at: SystemTime| at.duration_since(SystemTime::now()).unwrap_or_default();
                value.expires = value.wall_expires.map(|at| host_time().saturating_add(left(at)));
            }
        }
        current.remove_expired();
        Ok(Arc::new(Self { file, current: Mutex::new(current), saved: Mutex::new(saved) }))
    }

    /// Makes the member publish everything from its start.
    pub(crate) async fn restore(&self, builder: Builder) -> Builder {
        let current = self.current.lock().await;
        let now = host_time();

        builder.tags(current.all_tags()).values(|update| {
            for (key, Value { bytes, expires, .. }) in &current.values {
                set(update, key, bytes, expires.map(|at| at.saturating_sub(now)));
            }
        })
    }

    /// Sets a value, or removes it if `bytes` is `None`.
    pub(crate) async fn set_value(
        self: &Arc<Self>,
        client: &Client,
        key: String,
        bytes: Option<Vec<u8>>,
        ttl: Option<Duration>,
    ) -> Result<Changed<Scheduled>, ClientError> {
        let client = client.clone();
        self.change(async move |mut content| {
            let Some(bytes) = bytes else {
                content.values.remove(&key);
                return Ok((client.values().remove(key).await?, content));
            };

            let scheduled = client.values().update(|update| set(update, &key, &bytes, ttl)).await?;
            let expires = ttl.map(|ttl| host_time().saturating_add(ttl));
            let wall_expires = ttl.and_then(|ttl| SystemTime::now().checked_add(ttl));
            content.values.insert(key, Value { bytes, expires, wall_expires });
            Ok((scheduled, content))
        })
        .await
    }

    /// Sets a tag, or removes it if `value` is `None`.
    pub(crate) async fn set_tag(
        self: &Arc<Self>,
        client: &Client,
        key: String,
        value: Option<String>,
    ) -> Result<Changed<()>, ClientError> {
        self.change_tags(client, |content| {
            if value.is_none() && !content.configured.tags.contains_key(&key) {
                content.tags.remove(&key);
            } else {
                content.tags.insert(key, value);
            }
        })
        .await
    }

    /// Replaces the name and the tags from the settings.
    pub(crate) async fn configure(
        self: &Arc<Self>,
        client: &Client,
        configured: Tags,
    ) -> Result<Changed<()>, ClientError> {
        self.change_tags(client, |content| content.configure(configured)).await
    }

    async fn change_tags(
        self: &Arc<Self>,
        client: &Client,
        change: impl FnOnce(&mut Content) + Send + 'static,
    ) -> Result<Changed<()>, ClientError> {
        let client = client.clone();
        self.change(async move |mut content| {
            change(&mut content);
            Ok((client.set_tags(content.all_tags()).await?, content))
        })
        .await
    }

    /// Publishes a change to a copy of the content, and saves it if that succeeds. It runs as a task,
    /// because a client that disconnects must not separate the two.
    async fn change<T: Send + 'static, F>(
        self: &Arc<Self>,
        publish: impl FnOnce(Content) -> F + Send + 'static,
    ) -> Result<Changed<T>, ClientError>
    where
        F: Future<Output = Result<(T, Content), ClientError>> + Send,
    {
        let this = self.clone();
        let task = tokio::spawn(async move {
            let mut current = this.current.lock().await;
            let (result, changed) = publish(current.clone()).await?;
            *current = changed;
            current.remove_expired();
            drop(current);

            Ok(Changed { result, is_persisted: this.save().await })
        });
        task.await.map_err(|_| ifrit::error::Stopped)?
    }

    /// Writes the file if it is behind. Returns `false` if that fails.
    pub(crate) async fn save(&self) -> bool {
        let mut saved = self.saved.lock().await;
        let current = self.current.lock().await.clone();

        // An agent whose application publishes nothing needs no file.
        let is_empty = |content: &Content| content.values.is_empty() && content.tags.is_empty();
        if *saved == current || (is_empty(&saved) && is_empty(&current)) {
            return true;
        }

        let file = self.file.clone();
        let write = move || -> io::Result<_> {
            host::system().write_atomic(&file, &serde_json::to_vec(&current)?)?;
            Ok(current)
        };
        match spawn_blocking(write).await.map_err(io::Error::from).flatten() {
            Ok(written) => *saved = written,
            Err(error) => {
                tracing::error!(
                    "failed to save values and tags, so a restart would lose the latest: {error}"
                );
                return false;
            }
        }
        true
    }
}

fn set(update: &mut ValueUpdate, key: &str, bytes: &[u8], ttl: Option<Duration>) {
    match ttl {
        Some(ttl) => update.set_with_ttl(key, bytes, ttl),
        None => update.set(key, bytes),
    }
}
