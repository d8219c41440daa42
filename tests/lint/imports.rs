//! Checks that the modules of a crate do not import each other in a cycle.

use ifrit_tests::{read, root};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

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
    ("driver/src", 3),
    ("ca/src", 8),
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
    for path in ifrit_tests::files(source, "rs") {
        let file = path.strip_prefix(root().join(source)).expect("file is in the source directory");
        let module = module_of(file);
        if !module.iter().any(|part| part == "tests" || part == "bin") {
            files.insert(module, (file.to_owned(), read(&path)));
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
    assert!(cycles.is_empty(), "import cycles:\n{}", cycles.join("\n"));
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
