//! A state file and its previous version.

use super::StoreError;
use crate::host::Host;
use sha2::{Digest, Sha256};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Magic number at the start of every state file.
const MAGIC: &[u8; 8] = b"ifrit st";
/// State file format version. Future versions must also keep the checksum in the last
/// [`CHECKSUM_LEN`] bytes, so that a corrupt file is never mistaken for a newer one.
const VERSION: u8 = 1;
/// Length of the header: magic number, version, kind and payload length.
const HEADER_LEN: usize = 8 + 1 + 1 + 8;
const CHECKSUM_LEN: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Epoch = 1,
    Records = 2,
    Contacts = 3,
    Ca = 4,
    Delivered = 5,
    #[cfg(feature = "driver")]
    Port = 6,
    #[cfg(feature = "driver")]
    Address = 7,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Epoch => "epoch",
            Self::Records => "records",
            Self::Contacts => "contacts",
            Self::Ca => "ca",
            Self::Delivered => "delivered",
            #[cfg(feature = "driver")]
            Self::Port => "port",
            #[cfg(feature = "driver")]
            Self::Address => "address",
        }
    }
}

#[derive(Debug)]
pub(super) struct StateFile {
    host: Arc<dyn Host>,
    pub(super) path: PathBuf,
    previous: PathBuf,
    kind: Kind,
    /// Whether the current file is intact. A corrupt file must not replace the previous version.
    is_intact: bool,
}

pub(super) enum StateRead {
    Missing,
    Current(Vec<u8>),
    /// The payload of the previous version, and the reason the current file is unusable.
    Previous(Vec<u8>, &'static str),
    Damaged(&'static str),
}

/// What was found in one version of a state file.
enum Content {
    Missing,
    Intact(Vec<u8>),
    /// The reason why the file is unusable.
    Unusable(&'static str),
}

impl StateFile {
    pub(super) fn new(host: &Arc<dyn Host>, dir: &Path, kind: Kind) -> Self {
        let path = dir.join(kind.name());
        Self {
            host: Arc::clone(host),
            previous: path.with_extension("old"),
            path,
            kind,
            is_intact: false,
        }
    }

    pub(super) fn read(&mut self) -> Result<StateRead, StoreError> {
        let current = self.read_one(&self.path)?;
        self.is_intact = matches!(current, Content::Intact(_));
        let problem = match current {
            Content::Intact(payload) => return Ok(StateRead::Current(payload)),
            Content::Unusable(reason) => Some(reason),
            Content::Missing => None,
        };

        let previous = self.read_one(&self.previous)?;
        Ok(match (previous, problem) {
            (Content::Intact(payload), _) => {
                StateRead::Previous(payload, problem.unwrap_or("last write was interrupted"))
            }
            (_, Some(reason)) | (Content::Unusable(reason), None) => StateRead::Damaged(reason),
            (Content::Missing, None) => StateRead::Missing,
        })
    }

    /// Replaces the file. If the current file is intact, it first becomes the previous version.
    /// Between the two renames only the previous version exists, and [`StateFile::read`] falls back
    /// to it.
    pub(super) fn write(&mut self, payload: &[u8]) -> Result<(), StoreError> {
        let bytes = encode(self.kind, payload);
        let previous = std::mem::take(&mut self.is_intact).then_some(&*self.previous);

        if let Err(error) = self.host.replace(&self.path, &bytes, previous) {
            // The current file may already have become the previous version.
            self.is_intact = previous.is_some() && self.host.exists(&self.path);
            return Err(StoreError::io(&self.path)(error));
        }

        self.is_intact = true;
        Ok(())
    }

    /// Reads one version of the file. Fails only if its format is too new.
    fn read_one(&self, path: &Path) -> Result<Content, StoreError> {
        let bytes = match self.host.read_regular(path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Content::Missing),
            Err(error) => {
                tracing::warn!(%error, path = %path.display(), "failed to read a state file");
                return Ok(Content::Unusable("file is unreadable"));
            }
        };

        if let Some(version) = newer_version(&bytes) {
            return Err(StoreError::Format {
                path: path.into(),
                version: version.into(),
                expected: VERSION.into(),
            });
        }

        Ok(match decode(self.kind, bytes) {
            Ok(payload) => Content::Intact(payload),
            Err(reason) => Content::Unusable(reason),
        })
    }
}

fn encode(kind: Kind, payload: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_LEN + payload.len() + CHECKSUM_LEN);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&[VERSION, kind as u8]);
    bytes.extend_from_slice(&(payload.len() as u64).to_be_bytes());
    bytes.extend_from_slice(payload);

    let checksum = Sha256::digest(&bytes);
    bytes.extend_from_slice(&checksum);
    bytes
}

/// Returns the format version if `bytes` is an intact file in a newer format.
fn newer_version(bytes: &[u8]) -> Option<u8> {
    let body_len = bytes.len().checked_sub(CHECKSUM_LEN)?;
    let (body, checksum) = bytes.split_at(body_len);
    let version = *body.strip_prefix(MAGIC)?.first()?;
    (version > VERSION && Sha256::digest(body)[..] == *checksum).then_some(version)
}

fn decode(kind: Kind, mut bytes: Vec<u8>) -> Result<Vec<u8>, &'static str> {
    if bytes.len() < HEADER_LEN + CHECKSUM_LEN {
        return Err("file is truncated");
    }
    if bytes[..8] != *MAGIC {
        return Err("not an Ifrit state file");
    }
    if bytes[8] != VERSION {
        return Err("file is corrupt");
    }

    let body_len = bytes.len() - CHECKSUM_LEN;
    let payload_len = (body_len - HEADER_LEN) as u64;
    let declared_len = u64::from_be_bytes(
        bytes[HEADER_LEN - 8..HEADER_LEN].try_into().expect("slice is 8 bytes long"),
    );
    if declared_len > payload_len {
        return Err("file is truncated");
    }

    let (body, checksum) = bytes.split_at(body_len);
    if bytes[9] != kind as u8
        || declared_len != payload_len
        || Sha256::digest(body)[..] != *checksum
    {
        return Err("file is corrupt");
    }

    bytes.truncate(body_len);
    bytes.drain(..HEADER_LEN);
    Ok(bytes)
}
