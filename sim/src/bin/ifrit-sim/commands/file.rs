//! Output files.

use ifrit_sim::Scenario;
use std::{
    fs,
    io::{BufWriter, Write},
    path::{Path, PathBuf},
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

/// Fails if an output would destroy an input of `scenario`, or the other output.
pub(super) fn check_outputs(
    scenario: &Scenario,
    outputs: [&Option<PathBuf>; 2],
) -> Result<(), String> {
    if let [Some(one), Some(other)] = outputs
        && one == other
    {
        return Err(format!("{} is named for two outputs", one.display()));
    }

    for output in outputs.into_iter().flatten() {
        scenario.inputs().iter().try_for_each(|input| check_distinct(input, output))?;
    }
    Ok(())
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
