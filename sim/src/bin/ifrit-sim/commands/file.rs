//! Output files.

use std::{
    fs,
    io::{BufWriter, Write},
    path::Path,
};

/// Fails if writing to `output` would destroy `input`.
pub(super) fn check_distinct(input: &Path, output: &Path) -> Result<(), String> {
    match (input.canonicalize(), output.canonicalize()) {
        (Ok(input), Ok(same)) if input == same => {
            Err(format!("{} is the input: write to another file", output.display()))
        }
        _ => Ok(()),
    }
}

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
