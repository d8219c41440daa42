//! A state file and its previous version.

use super::{StoreError, file};
use sha2::{Digest, Sha256};
use std::{
    io,
    path::{Path, PathBuf},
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

impl StateFile {
    pub(super) fn new(dir: &Path, kind: Kind) -> Self {
        let path = dir.join(kind.name());
        Self { previous: path.with_extension("old"), path, kind, is_intact: false }
    }

    pub(super) fn read(&mut self) -> Result<StateRead, StoreError> {
        let current = self.read_one(&self.path)?;
        self.is_intact = matches!(current, Some(Ok(_)));
        let reason = match current {
            Some(Ok(payload)) => return Ok(StateRead::Current(payload)),
            Some(Err(reason)) => Some(reason),
            None => None,
        };
        Ok(match (self.read_one(&self.previous)?, reason) {
            (Some(Ok(payload)), reason) => {
                StateRead::Previous(payload, reason.unwrap_or("last write was interrupted"))
            }
            (_, Some(reason)) => StateRead::Damaged(reason),
            (Some(Err(reason)), None) => StateRead::Damaged(reason),
            (None, None) => StateRead::Missing,
        })
    }

    /// Replaces the file. If the current file is intact, it first becomes the previous version.
    /// Between the two renames only the previous version exists, and [`StateFile::read`] falls back
    /// to it.
    pub(super) fn write(&mut self, payload: &[u8]) -> Result<(), StoreError> {
        let bytes = encode(self.kind, payload);
        let previous = std::mem::take(&mut self.is_intact).then_some(&*self.previous);
        if let Err(error) = file::replace(&self.path, &bytes, previous) {
            self.is_intact = previous.is_some() && self.path.exists();
            return Err(StoreError::io(&self.path)(error));
        }
        self.is_intact = true;
        Ok(())
    }

    fn read_one(&self, path: &Path) -> Result<Option<Result<Vec<u8>, &'static str>>, StoreError> {
        match file::read_regular(path) {
            Ok(bytes) => match newer_version(&bytes) {
                Some(version) => {
                    Err(StoreError::Newer { path: path.into(), version: version.into() })
                }
                None => Ok(Some(decode(self.kind, bytes))),
            },
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => {
                tracing::warn!(%error, path = %path.display(), "failed to read a state file");
                Ok(Some(Err("file is unreadable")))
            }
        }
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
    let (body, checksum) = bytes.split_at_checked(bytes.len().checked_sub(CHECKSUM_LEN)?)?;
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
    let body = bytes.len() - CHECKSUM_LEN;
    let len = u64::from_be_bytes(
        bytes[HEADER_LEN - 8..HEADER_LEN].try_into().expect("slice is 8 bytes long"),
    );
    if len > (body - HEADER_LEN) as u64 {
        return Err("file is truncated");
    }
    if bytes[9] != kind as u8
        || len != (body - HEADER_LEN) as u64
        || Sha256::digest(&bytes[..body])[..] != bytes[body..]
    {
        return Err("file is corrupt");
    }
    bytes.truncate(body);
    bytes.drain(..HEADER_LEN);
    Ok(bytes)
}
