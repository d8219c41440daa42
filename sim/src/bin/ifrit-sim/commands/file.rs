//! Output files.

use ifrit_sim::Scenario;
use std::{
    fs::File,
    io::{self, Write},
    path::{Path, PathBuf},
};
use tempfile::NamedTempFile;

/// Fails if writing to `output` would destroy `input`.
pub(super) fn check_distinct(input: &Path, output: &Path) -> Result<(), String> {
    match (input.canonicalize(), output.canonicalize()) {
        (Ok(input), Ok(same)) if input == same => {
            Err(format!("{} is the input: write to another file", output.display()))
        }
        _ => Ok(()),
    }
}

/// Fails if an output would destroy an input of `scenario` or the other output, or cannot be created.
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
        check_writable(output)?;
    }
    Ok(())
}

/// Writes a file, and returns it for appending. An earlier file is replaced only once the new one is
/// complete. Errors include the path.
pub(super) fn save(
    file: &Path,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Result<File, String> {
    let save = || {
        let mut bytes = Vec::new();
        write(&mut bytes)?;

        let Some(mut new) = temporary_for(file)? else {
            let mut device = File::create(file)?;
            return device.write_all(&bytes).map(|()| device);
        };
        new.as_file_mut().write_all(&bytes)?;
        Ok(new.persist(target(file))?)
    };
    save().map_err(|error: io::Error| format!("{}: {error}", file.display()))
}

/// Fails if [`save`] could not create the file.
pub(super) fn check_writable(file: &Path) -> Result<(), String> {
    let checked =
        if file.is_dir() { Err(io::ErrorKind::IsADirectory.into()) } else { temporary_for(file) };
    checked.map(drop).map_err(|error| format!("{}: {error}", file.display()))
}

/// Appends to a file from [`save`]. After an error, the file is as it was.
pub(super) fn append(file: &mut File, bytes: &[u8]) -> io::Result<()> {
    let len = file.metadata()?.len();
    file.write_all(bytes).inspect_err(|_| _ = file.set_len(len))
}

/// Follows a symbolic link, which must not be replaced.
fn target(file: &Path) -> PathBuf {
    file.canonicalize().unwrap_or_else(|_| file.to_owned())
}

/// Creates the file that will replace `file`, unless that is a device or a pipe.
fn temporary_for(file: &Path) -> io::Result<Option<NamedTempFile>> {
    let earlier = file.metadata().ok();
    if earlier.as_ref().is_some_and(|earlier| !earlier.is_file()) {
        return Ok(None);
    }

    // Unlike the default, this file gets the usual permissions.
    let dir = target(file).with_file_name(".");
    let new = tempfile::Builder::new().make_in(dir, |path| File::create_new(path))?;
    if let Some(earlier) = earlier {
        new.as_file().set_permissions(earlier.permissions())?;
    }
    Ok(Some(new))
}
