//! The files from which scenarios are read.

use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

/// Maximum size of a file. A fault trace of this size has about two million rows, which all become
/// timeline entries.
const BYTES_MAX: u64 = 64 << 20;

/// Reads each file once, so that all runs of an experiment see the same contents.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Inputs(BTreeMap<PathBuf, Vec<u8>>);

impl Inputs {
    pub(super) fn read(&mut self, path: &Path) -> io::Result<&[u8]> {
        let entry = match self.0.entry(path.to_owned()) {
            Entry::Occupied(entry) => return Ok(entry.into_mut()),
            Entry::Vacant(entry) => entry,
        };

        let mut bytes = Vec::new();
        if File::open(path)?.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > BYTES_MAX {
            return Err(io::Error::other(format!("exceeds {BYTES_MAX} bytes")));
        }
        Ok(entry.insert(bytes))
    }
}
