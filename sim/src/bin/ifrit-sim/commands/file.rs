//! Output files.

use std::{
    fs,
    io::{BufWriter, Write},
    path::Path,
};

/// Writes a file. Errors include its path.
pub(super) fn save(
    file: &Path,
    write: impl FnOnce(&mut dyn Write) -> std::io::Result<()>,
) -> Result<(), String> {
    let save = || {
        let mut out = BufWriter::new(fs::File::create(file)?);
        write(&mut out)?;
        out.flush()
    };
    save().map_err(|error| format!("{}: {error}", file.display()))
}
