//! Cross-crate tests. No other crate depends on this one.
//!
//! ```text
//!   conformance   each scenario runs over real sockets on both ifrit-tokio and ifrit-smol
//!   worlds        the protocol's rules and the simulator
//!   golden        a transcript of a small network for each rule; see tests/golden/*.txt
//!   vectors       byte-exact test vectors for CA-issued certificates
//!   attacks       hostile input to one core
//!   docs          documentation checks: the README example, links, tests named in the rule table
//!   lint          import cycles, and the dependencies allowed in each crate; not run by default
//! ```
//!
//! `nostd/` is a separate workspace that links ifrit-core without std, and verifies that this check
//! can fail. `fuzz/` is a separate crate that feeds arbitrary bytes to all parsers and keeps
//! previously failing inputs. `compare/` is another workspace that compares Ifrit with foca,
//! chitchat and serf (including under attack) and with quinn and gRPC. See `BENCHMARKS.md` for the
//! results.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Returns the root directory of the workspace.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tests/ is inside the workspace")
}

/// Reads a text file. A relative path starts at [`root`].
pub fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the files below `dir` with this extension, sorted. Skips hidden files, such as an editor's
/// lock files.
pub fn files(dir: impl AsRef<Path>, extension: &str) -> Vec<PathBuf> {
    let dir = root().join(dir);
    let entries = fs::read_dir(&dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display()));

    let mut found = Vec::new();
    for entry in entries {
        let entry = entry.expect("directory entry is readable");
        if entry.file_name().to_string_lossy().starts_with('.') {
            continue;
        }

        let path = entry.path();
        if path.is_dir() {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|actual| actual == extension) {
            found.push(path);
        }
    }

    found.sort();
    found
}

/// Returns the files of the bundled and the general scenarios.
pub fn scenarios() -> Vec<PathBuf> {
    [files("sim/scenarios", "toml"), files("tests/scenarios/general", "toml")].concat()
}

/// Returns the concatenated contents of all Rust files below `dir`.
pub fn sources(dir: &str) -> String {
    files(dir, "rs").into_iter().map(read).collect()
}

/// Runs the examples in the crate READMEs as doctests. They are tested here because all crates are
/// available.
#[cfg(doctest)]
#[doc = include_str!("../../core/README.md")]
#[doc = include_str!("../../driver-tokio/README.md")]
#[doc = include_str!("../../driver-smol/README.md")]
mod readmes {}
