//! Checks that the documentation matches the repository.

use ifrit_tests::{files, read, root, sources};
use std::process::Command;

/// CI compiles and runs the examples, so the code in these pages works.
#[test]
fn rust_code_is_taken_from_the_examples() {
    let words = |code: &str| Vec::from_iter(code.split_whitespace()).join(" ");
    let examples =
        ["core", "node", "driver", "driver-tokio"].map(|name| sources(&format!("{name}/examples")));
    let examples = words(&examples.concat());

    for page in ["README.md", "docs/guide/tokio.md", "docs/guide/event-loop.md"] {
        let text = read(page);
        assert!(text.contains("```rust\n"), "{page} has no code");

        for block in text.split("```rust\n").skip(1) {
            let (code, _) = block.split_once("```").expect("code block is closed");
            assert!(examples.contains(&words(code)), "{page}: no example contains\n{code}");
        }
    }
}

#[test]
fn pages_named_in_comments_and_messages_exist() {
    for dir in ["core", "node", "driver", "driver-tokio/src", "driver-smol", "ca", "cli", "sim"] {
        for rest in sources(dir).split("docs/").skip(1) {
            let mut words = rest.split(|c: char| !c.is_ascii_alphanumeric() && !"/-.".contains(c));
            let page = words.next().unwrap_or_default().trim_end_matches('.');
            assert!(root().join("docs").join(page).exists(), "{dir} names docs/{page}");
        }
    }
}

#[test]
fn documentation_links_resolve() {
    let crates = ["core", "node", "driver", "driver-tokio", "driver-smol", "ca", "cli", "sim"];
    let mut pages = Vec::from(["README.md", "CHANGELOG.md"].map(|name| root().join(name)));
    pages.extend(crates.map(|name| root().join(name).join("README.md")));
    pages.extend(["docs", ".github"].into_iter().flat_map(|dir| files(dir, "md")));

    let mut seen = 0;
    for path in &pages {
        let page = path.display();
        let text = read(path);
        let dir = path.parent().expect("file has a parent directory");
        for target in text.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if target.contains("://") {
                continue;
            }
            seen += 1;
            let (file, anchor) =
                target.split_once('#').map_or((target, None), |(file, at)| (file, Some(at)));
            let file = if file.is_empty() { path.clone() } else { dir.join(file) };
            assert!(file.exists(), "{page}: {target} does not exist");
            if let Some(anchor) = anchor {
                assert!(
                    read(&file).lines().any(|line| is_heading(line, anchor)),
                    "{page}: #{anchor}"
                );
            }
        }
    }
    assert!(seen > 10, "too few links found");
}

/// Parses the examples in docs/internals/wire.md or in the decoder's output into their names and
/// whitespace-separated fields.
pub(crate) fn examples(page: &str) -> Vec<(&str, Vec<Vec<&str>>)> {
    let blocks = page
        .split("```vector ")
        .skip(1)
        .filter_map(|block| block.split("\n```").next()?.split_once('\n'));
    blocks
        .map(|(name, lines)| {
            (name, lines.lines().map(|line| line.split_whitespace().collect()).collect())
        })
        .collect()
}

#[test]
fn every_wire_tag_has_tested_example() {
    let page = read("docs/internals/wire.md");
    let examples = examples(&page);
    let sources = sources("core/src") + &sources("node/src");
    for (name, _) in &examples {
        assert!(
            sources.contains(&format!("\"{name}\"")),
            "no test compares {name} with the actual encoding"
        );
    }
    // (source file, constant name prefix, example kind, index of the tag byte in the example)
    let tags = [
        ("core/src/codes.rs", "FRAME_", "frame", 0),
        ("core/src/codes.rs", "DATAGRAM_", "datagram", 0),
        ("core/src/codes.rs", "BODY_", "record", 1),
        ("node/src/app/stream_type.rs", "REPLY_", "answer", 0),
        ("node/src/app/stream_type.rs", "", "stream", 0),
        ("node/src/app/broadcast/frame.rs", "TAG_", "broadcast", 0),
    ];
    for (file, prefix, kind, at) in tags {
        let text = read(file);
        let numbers =
            text.lines().filter_map(|line| line.split_once("const ")?.1.split_once(": u8 = "));
        let numbers: Vec<(&str, &str)> = numbers
            .filter(|(name, _)| {
                name.starts_with(prefix) && (!prefix.is_empty() || !name.starts_with("REPLY_"))
            })
            .filter(|(name, _)| *name != "FRAME_LATER" && !name.starts_with("BODY_VERSION"))
            // That signature is never sent.
            .filter(|(name, _)| *name != "BODY_RESEED")
            .filter(|(name, _)| !name.starts_with("FLAG_"))
            .collect();
        assert!(!numbers.is_empty(), "{file}: no tag begins with {prefix}");
        for (name, number) in numbers {
            let tag = number.trim_end_matches(';').parse::<u8>().expect("tag is a number");
            let has_tag = |(of, lines): &(&str, Vec<Vec<&str>>)| {
                of.starts_with(&format!("{kind} ")) && lines[at][0] == format!("{tag:02x}")
            };
            assert!(
                examples.iter().any(has_tag),
                "docs/internals/wire.md has no example of {name}"
            );
        }
    }
}

/// The decoder shares no code with Ifrit, so anything that it cannot decode indicates a gap in
/// docs/internals/wire.md.
#[test]
#[ignore = "needs python3"]
fn independent_decoder_reads_wire_format() {
    let page = root().join("docs/internals/wire.md");
    let output = Command::new("python3")
        .arg(root().join("tests/wire/decode.py"))
        .arg(&page)
        .output()
        .expect("failed to run python3");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let output = String::from_utf8(output.stdout).expect("valid UTF-8");
    assert_eq!(examples(&output), examples(&read(page)));
}

/// Returns `true` if `line` is a heading with the given anchor.
fn is_heading(line: &str, anchor: &str) -> bool {
    let words = line.trim_start_matches('#').trim().to_lowercase();
    let slug: String = words.chars().filter(|c| c.is_alphanumeric() || " -".contains(*c)).collect();
    line.starts_with('#') && slug.replace(' ', "-") == anchor
}

#[test]
fn readme_comparison_matches_the_benchmarks() {
    let (readme, benchmarks) = (read("README.md"), read("docs/internals/benchmarks.md"));
    let row = |page: &str, name: &str| -> Vec<f64> {
        let row = page.lines().find(|line| line.starts_with(&format!("| {name}"))).expect(name);
        let cells = row.split('|').skip(2).filter_map(|cell| cell.split('(').next());
        cells.flat_map(str::split_whitespace).filter_map(|word| word.parse().ok()).collect()
    };
    for (summary, source) in [
        ("crash detection with default", "default timeouts: crash detection"),
        ("crash detection with timeouts", "matched timeouts: crash detection"),
        ("median view", "one-minute attack: view size"),
        ("idle traffic", "idle: sent"),
        ("traffic to join", "start and the next 20 s: sent"),
    ] {
        let mut measured = row(&benchmarks, source);
        // The README leaves out unencrypted Serf.
        measured.remove(measured.len() - 2);
        assert_eq!(row(&readme, summary), measured, "{summary}");
    }
}
