//! The files from which scenarios are read.

use ifrit_driver::host::text;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    fs::File,
    io,
    path::{Path, PathBuf},
};

/// Reads each file once, so that all runs of an experiment see the same contents.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Inputs(BTreeMap<PathBuf, Vec<u8>>);

impl Inputs {
    pub(super) fn read(&mut self, path: &Path) -> io::Result<&[u8]> {
        let entry = match self.0.entry(path.to_owned()) {
            Entry::Occupied(entry) => return Ok(entry.into_mut()),
            Entry::Vacant(entry) => entry,
        };

        Ok(entry.insert(text::read_up_to(File::open(path)?, text::FILE_MAX)?))
    }
}
