//! Embeds the bundled scenarios, and the summary of each strategy, for `ifrit-sim list`.

use std::{env, fs, io, path::Path};

fn main() -> io::Result<()> {
    table("scenarios", "scenarios.rs", |stem, text| Some((stem.to_owned(), text.to_owned())))?;
    table("src/adversary/strategies", "strategies.rs", |_, text| {
        let name = text.split_once("name: \"")?.1.split_once('"')?.0;
        let summary = text.lines().map_while(|line| line.strip_prefix("//! "));
        Some((name.to_owned(), summary.collect::<Vec<_>>().join(" ")))
    })
}

/// Writes a sorted slice expression with one pair of strings per file in `dir`.
fn table(
    dir: &str,
    out: &str,
    row: impl Fn(&str, &str) -> Option<(String, String)>,
) -> io::Result<()> {
    println!("cargo::rerun-if-changed={dir}");
    let mut rows = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let is_source =
            path.extension().is_some_and(|extension| extension == "toml" || extension == "rs");
        // Editors and archivers leave hidden files with the same extension.
        if is_source && !stem.starts_with('.') {
            rows.extend(row(&stem, &fs::read_to_string(&path)?));
        }
    }
    rows.sort();
    let out_dir = env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("OUT_DIR is not set"))?;
    fs::write(Path::new(&out_dir).join(out), format!("&{rows:?}"))
}
