//! Project conventions that no other tool checks. See CONTRIBUTING.md for the rationale. If a rule
//! is wrong, change it here and explain why in the commit message. No file is exempt by name.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Allowed top-level entries: the directories listed in CONTRIBUTING.md and the files that tools
/// expect there. Dotfiles are always allowed.
const TOP_LEVEL: [&str; 18] = [
    "CHANGELOG.md",
    "COMPATIBILITY.md",
    "CONTRIBUTING.md",
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "README.md",
    "SECURITY.md",
    "cli",
    "clippy.toml",
    "core",
    "deny.toml",
    "driver-smol",
    "driver-tokio",
    "node",
    "rustfmt.toml",
    "sim",
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tests/ is inside the workspace")
}

fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the path and contents of every existing text file that git tracks or would track.
fn files() -> Vec<(PathBuf, String)> {
    let mut git = Command::new("git");
    git.args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"]).current_dir(root());
    let output = git.output().expect("git is required to list tracked files");
    assert!(output.status.success(), "git: {}", String::from_utf8_lossy(&output.stderr));
    let paths: BTreeSet<_> = String::from_utf8(output.stdout)
        .expect("valid UTF-8")
        .split('\0')
        .map(PathBuf::from)
        .collect();
    let text = |path: PathBuf| fs::read_to_string(root().join(&path)).ok().map(|text| (path, text));
    let files: Vec<_> = paths.into_iter().filter_map(text).collect();
    assert!(files.len() > 20, "git listed only {} files", files.len());
    files
}

fn rust_files() -> impl Iterator<Item = (PathBuf, String)> {
    files().into_iter().filter(|(path, _)| path.extension().is_some_and(|ext| ext == "rs"))
}

/// Returns all lines that match `is_bad`, formatted as `path:line: text`.
fn lines(
    files: impl IntoIterator<Item = (PathBuf, String)>,
    is_bad: impl Fn(&str) -> bool,
) -> Vec<String> {
    let violations = |(path, text): (PathBuf, String)| -> Vec<String> {
        let bad = text.lines().enumerate().filter(|(_, line)| is_bad(line));
        bad.map(|(at, line)| format!("{}:{}: {}", path.display(), at + 1, line.trim())).collect()
    };
    files.into_iter().flat_map(violations).collect()
}

fn assert_none(found: &[String], rule: &str) {
    assert!(found.is_empty(), "{rule}:\n{}", found.join("\n"));
}

/// Returns the workspace members listed in the root manifest.
fn members() -> Vec<String> {
    let manifest: toml::Table = read("Cargo.toml").parse().expect("valid TOML");
    let list = manifest["workspace"]["members"].as_array().expect("value is an array").clone();
    list.iter().map(|member| member.as_str().expect("path is a string").to_owned()).collect()
}

/// Returns the paths imported by the non-test code in `path`, relative to the crate root.
fn imports(path: &Path, text: &str) -> BTreeSet<Vec<String>> {
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let code: String =
        code.lines().map(|line| line.split("//").next().unwrap_or_default()).collect();
    // Path of the module that `super` refers to.
    let mut parent: Vec<String> =
        path.with_extension("").iter().map(|part| part.to_string_lossy().into()).collect();
    parent.pop();
    if path.ends_with("mod.rs") {
        parent.pop();
    }
    let mut found = BTreeSet::new();
    for (start, base) in [("crate::", Vec::new()), ("super::", parent)] {
        for rest in code.split(start).skip(1) {
            let end = path_end(rest);
            found.extend(
                flatten_use_tree(&rest[..end])
                    .into_iter()
                    .map(|path| [base.clone(), path].concat()),
            );
        }
    }
    found
}

/// Returns the end offset of the path at the start of `text`, including any braced group.
fn path_end(text: &str) -> usize {
    let mut depth = 0_i32;
    for (at, c) in text.char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth > 0 => depth -= 1,
            c if depth > 0 || c.is_alphanumeric() || "_:".contains(c) => {}
            _ => return at,
        }
        if depth == 0 && c == '}' {
            return at + 1;
        }
    }
    text.len()
}

/// Expands `a::{b, c::d}` into the paths `a::b` and `a::c::d`.
fn flatten_use_tree(tree: &str) -> Vec<Vec<String>> {
    let (head, rest) = tree.split_once('{').map_or((tree, None), |(head, rest)| (head, Some(rest)));
    let head: Vec<String> = head
        .split("::")
        .map(str::trim)
        .filter(|part| !part.is_empty())
        .map(str::to_owned)
        .collect();
    let Some(rest) = rest else { return vec![head] };
    let (mut depth, mut items) = (0_i32, vec![String::new()]);
    for c in rest.strip_suffix('}').unwrap_or(rest).chars() {
        depth += i32::from(c == '{') - i32::from(c == '}');
        match c {
            ',' if depth == 0 => items.push(String::new()),
            c => items.last_mut().expect("items is never empty").push(c),
        }
    }
    let paths =
        items.iter().filter(|item| !item.trim().is_empty()).flat_map(|item| flatten_use_tree(item));
    paths.map(|path| [head.clone(), path].concat()).collect()
}

/// Returns the modules involved in an import cycle, if any.
fn find_cycle(edges: &BTreeMap<String, BTreeSet<String>>) -> Option<Vec<String>> {
    let mut remaining = edges.clone();
    // A module that imports none of the remaining modules is not part of a cycle.
    while let Some(done) =
        remaining.iter().find(|(_, to)| !to.iter().any(|to| remaining.contains_key(to)))
    {
        let done = done.0.clone();
        remaining.remove(&done);
    }
    (!remaining.is_empty()).then(|| remaining.into_keys().collect())
}

/// The source directory of each crate, and the minimum number of its top-level modules that import
/// a sibling. The minimum detects a parser that silently finds nothing.
const SOURCES: [(&str, usize); 9] = [
    ("core/src", 16),
    ("node/src", 3),
    ("node/client/src", 3),
    ("node/ca/src", 8),
    ("driver-tokio/src", 0),
    ("driver-smol/src", 0),
    ("cli/src", 3),
    ("sim/src", 8),
    ("sim/src/bin/ifrit-sim", 0),
];

/// Returns the module path of a file, given relative to its crate's source directory.
fn module_of(file: &Path) -> Vec<String> {
    let mut path: Vec<String> =
        file.with_extension("").iter().map(|part| part.to_string_lossy().into()).collect();
    path.pop_if(|last| ["mod", "lib", "main"].contains(&last.as_str()));
    path
}

/// Returns the imports of each module of a crate, outside tests. An import of an item that a parent
/// module re-exports counts as an import of the module that defines the item.
fn import_graph(source: &str) -> BTreeMap<Vec<String>, BTreeSet<Vec<String>>> {
    let mut files = BTreeMap::new();
    for (path, text) in rust_files() {
        let Ok(file) = path.strip_prefix(source) else { continue };
        let module = module_of(file);
        if !module.iter().any(|part| part == "tests" || part == "bin") {
            files.insert(module, (file.to_owned(), text));
        }
    }
    let mut reexports = BTreeMap::new();
    for (module, (_, text)) in &files {
        for tree in text.split("\npub use ").skip(1).chain(text.split("\npub(crate) use ").skip(1))
        {
            for path in flatten_use_tree(&tree[..path_end(tree)]) {
                let target = match path[0].as_str() {
                    "crate" => path[1..].to_vec(),
                    "self" => [module, &path[1..]].concat(),
                    _ => [&module[..], &path].concat(),
                };
                reexports.insert([module, &path[path.len() - 1..]].concat(), target);
            }
        }
    }
    let resolve = |mut path: Vec<String>| {
        while let Some((len, target)) =
            (1..=path.len()).filter(|len| !files.contains_key(&path[..*len])).find_map(|len| {
                Some((len, reexports.get(&path[..len]).filter(|target| **target != path[..len])?))
            })
        {
            path = [target, &path[len..]].concat();
        }
        while !files.contains_key(&path) {
            path.pop();
        }
        path
    };
    let imports_of = |file, text| imports(file, text).into_iter().map(&resolve).collect();
    files.iter().map(|(module, (file, text))| (module.clone(), imports_of(file, text))).collect()
}

#[test]
fn no_crate_has_import_cycles() {
    let mut cycles = Vec::new();
    for (source, importers_min) in SOURCES {
        // Build one graph per set of sibling modules. Imports from a parent module do not count as
        // edges.
        let mut levels: BTreeMap<String, BTreeMap<String, BTreeSet<String>>> = BTreeMap::new();
        for (from, imports) in import_graph(source) {
            for to in imports {
                let shared = from.iter().zip(&to).take_while(|(a, b)| a == b).count();
                if let (Some(a), Some(b)) = (from.get(shared), to.get(shared)) {
                    levels
                        .entry(from[..shared].join("/"))
                        .or_default()
                        .entry(a.clone())
                        .or_default()
                        .insert(b.clone());
                }
            }
        }
        let importers = levels.get("").map_or(0, BTreeMap::len);
        assert!(importers >= importers_min, "found only {importers} importing modules in {source}");
        for (level, mut edges) in levels {
            if let Some(cycle) = find_cycle(&edges) {
                edges.retain(|module, _| cycle.contains(module));
                for imports in edges.values_mut() {
                    imports.retain(|module| cycle.contains(module));
                }
                cycles.push(format!("{source}/{level}: {edges:?}"));
            }
        }
    }
    assert_none(&cycles, "import cycles");
}

#[test]
fn import_cycle_is_detected() {
    let edges = |list: &[(&str, &str)]| {
        let mut edges: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (a, b) in list {
            edges.entry((*a).into()).or_default().insert((*b).into());
        }
        edges
    };
    assert_eq!(find_cycle(&edges(&[("a", "b"), ("b", "c"), ("a", "c")])), None);
    assert!(find_cycle(&edges(&[("a", "b"), ("b", "c"), ("c", "a")])).is_some());
    let text = "use crate::{a::{b, c}, d};\nuse super::e::F;\nfn f() { crate::g::h() }";
    let found = imports(Path::new("x/y.rs"), text);
    let found: Vec<String> = found.iter().map(|path| path.join("::")).collect();
    assert_eq!(found, ["a::b", "a::c", "d", "g::h", "x::e::F"]);
}

#[test]
fn top_level_has_only_known_entries() {
    let is_known =
        |name: &str| name.starts_with('.') || name == "tests" || TOP_LEVEL.contains(&name);
    let tops: BTreeSet<_> = files()
        .iter()
        .filter_map(|(path, _)| path.iter().next()?.to_str().map(str::to_owned))
        .collect();
    let unknown: Vec<_> = tops.into_iter().filter(|name| !is_known(name)).collect();
    assert_none(&unknown, "top-level entries not listed in `TOP_LEVEL`");
}

#[test]
fn no_machine_specific_paths() {
    // Built at run time so that this file passes its own check.
    let homes = ["work", "farm", "home", "root", "Users"].map(|home| format!("/{home}/"));
    let has_local_path = |line: &str| {
        homes.iter().any(|home| {
            let mut before =
                line.match_indices(home.as_str()).map(|(at, _)| line[..at].chars().next_back());
            before.any(|c| c.is_none_or(|c| !(c.is_alphanumeric() || "_.-/$}".contains(c))))
        })
    };
    assert!(has_local_path(&format!("at \"{}x\"", homes[0])), "check must detect a violation");
    assert_none(&lines(files(), has_local_path), "machine-specific paths");
}

#[test]
fn no_unfinished_code_or_disabled_tests() {
    // Clippy catches `todo!` and similar macros. The markers are split so that this file passes its
    // own check.
    let marks =
        [concat!("FIX", "ME"), concat!("XX", "X"), concat!("HA", "CK"), concat!("#[ign", "ore")];
    // Tests that are too slow for contributors may be ignored, provided that CI runs them.
    let long = concat!("#[ign", "ore = \"slow; run by .ci/run\"]");
    let ci = fs::read_to_string(root().join(".ci/run")).expect(".ci/run exists");
    assert!(
        ci.contains("cargo test --workspace --lib --tests -- --ignored"),
        "CI does not run the long tests"
    );
    let is_marked =
        |line: &str| marks.iter().any(|mark| line.contains(mark)) && line.trim() != long;
    assert_none(&lines(rust_files(), is_marked), "unfinished code or disabled tests");
}

#[test]
fn public_core_limits_are_defined_in_limits_rs() {
    let is_bound = |line: &str| {
        let name =
            line.trim_start().strip_prefix("pub const ").and_then(|rest| rest.split(':').next());
        name.is_some_and(|name| {
            name.ends_with("_MAX") || name.starts_with("MAX_") || name.ends_with("_LIMIT")
        })
    };
    assert!(is_bound("    pub const X_MAX: u8 = 1;"), "check must detect a violation");
    let is_elsewhere = |path: &Path| path.starts_with("core/src") && !path.ends_with("limits.rs");
    let elsewhere = rust_files().filter(|(path, _)| is_elsewhere(path));
    assert_none(
        &lines(elsewhere, is_bound),
        "public core limits must be defined in core/src/limits.rs, with a rationale",
    );
}

#[test]
fn every_crate_has_crate_level_docs() {
    for member in members() {
        let [lib, main] = ["lib", "main"].map(|name| format!("{member}/src/{name}.rs"));
        let path = if root().join(&lib).exists() { lib } else { main };
        assert!(
            read(&path).starts_with("//! "),
            "{path} does not begin with crate-level documentation"
        );
    }
}

#[test]
fn core_and_node_forbid_unsafe_code_and_undocumented_items() {
    for path in
        ["core/src/lib.rs", "node/src/lib.rs", "node/client/src/lib.rs", "node/ca/src/lib.rs"]
    {
        for line in ["#![forbid(unsafe_code)]", "#![deny(missing_docs)]"] {
            assert!(read(path).lines().any(|l| l == line), "{path} lacks {line}");
        }
    }
}

#[test]
fn versions_edition_and_lints_are_inherited() {
    for member in members() {
        let manifest: toml::Table =
            read(format!("{member}/Cargo.toml")).parse().expect("valid TOML");
        let is_shared = |value: &toml::Value| {
            value.get("workspace").and_then(toml::Value::as_bool) == Some(true)
        };
        for key in ["version", "edition", "rust-version", "license"] {
            assert!(
                is_shared(&manifest["package"][key]),
                "{member}: {key} is not inherited from the workspace"
            );
        }
        assert!(
            is_shared(&manifest["lints"]),
            "{member}: lints are not inherited from the workspace"
        );
        for kind in ["dependencies", "dev-dependencies", "build-dependencies"] {
            for (name, value) in
                manifest.get(kind).and_then(toml::Value::as_table).into_iter().flatten()
            {
                assert!(
                    is_shared(value),
                    "{member}: the version of {name} is not inherited from the workspace"
                );
            }
        }
    }
}

/// Returns the method paths that a clippy.toml disallows.
fn bans(path: &str) -> BTreeSet<String> {
    let table: toml::Table = read(path).parse().expect("valid TOML");
    let entries = table["disallowed-methods"].as_array().expect("value is an array").clone();
    entries
        .iter()
        .map(|entry| {
            assert!(entry.get("reason").is_some(), "{path}: ban has no reason: {entry}");
            entry["path"].as_str().expect("path is a string").to_owned()
        })
        .collect()
}

#[test]
fn every_clippy_toml_includes_root_bans() {
    let shared = bans("clippy.toml");
    for path in ["core/clippy.toml", "node/clippy.toml", "sim/clippy.toml"] {
        let own = bans(path);
        let missing: Vec<_> = shared.difference(&own).collect();
        assert!(missing.is_empty(), "{path} lacks {missing:?}: clippy reads only the nearest file");
    }
}
