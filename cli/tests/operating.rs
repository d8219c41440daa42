//! Checks that the commands, flags, settings and metrics in the guides and in `deploy/`
//! exist, and that the numbers quoted there are correct.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{World, document, ifrit, json_lines};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    process::Command,
};

fn crate_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The guides and deployment files that name commands, variables or metrics.
const PAGES: &[&str] = &[
    "../docs/agent/migrating.md",
    "../docs/agent/deployment.md",
    "../docs/agent/production.md",
    "../docs/guide/ca.md",
    "../docs/guide/networks.md",
    "../docs/guide/troubleshooting.md",
    "../docs/agent/services.md",
    "deploy/discovery/dnsmasq.conf",
    "deploy/discovery/haproxy.cfg",
    "deploy/discovery/nginx.conf",
    "deploy/discovery/prometheus.yml",
    "deploy/discovery/resolved.conf",
    "deploy/prometheus/alerts.yml",
    "deploy/discovery/traefik.yml",
    "deploy/discovery/unbound.conf",
    "deploy/docker/Dockerfile",
    "deploy/docker/compose.yaml",
    "deploy/kubernetes/ca.yaml",
    "deploy/kubernetes/kustomization.yaml",
    "deploy/kubernetes/trust.toml",
    "deploy/kubernetes/web.yaml",
    "deploy/package",
    "deploy/systemd/ifrit-agent.service",
    "deploy/systemd/ifrit-ca.service",
    "deploy/systemd/ifrit-drain.service",
];

/// Returns the name and contents of each of the [`PAGES`].
fn pages() -> impl Iterator<Item = (&'static str, String)> {
    PAGES.iter().map(|name| (*name, fs::read_to_string(crate_dir().join(name)).unwrap()))
}

/// Returns every word in `text` that starts with `prefix`.
fn words<'a>(text: &'a str, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    text.match_indices(prefix).map(move |(at, _)| {
        let word = &text[at..];
        &word[..word.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(word.len())]
    })
}

/// Cache of the `--help` output of each command.
#[derive(Default)]
struct HelpCache(BTreeMap<Vec<String>, String>);

impl HelpCache {
    fn get(&mut self, path: &[String]) -> &str {
        self.0.entry(path.to_vec()).or_insert_with(|| {
            let output = ifrit().args(path).arg("--help").output().unwrap();
            assert!(output.status.success(), "ifrit {path:?} --help");
            String::from_utf8(output.stdout).unwrap()
        })
    }

    /// Returns `true` if `command` is a subcommand of `path`.
    fn has(&mut self, path: &[String], command: &str) -> bool {
        let commands = self.get(path).split_once("Commands:").map(|(_, rest)| rest.to_owned());
        let lines = commands.unwrap_or_default();
        lines
            .lines()
            .skip(1)
            .take_while(|line| !line.is_empty())
            .any(|line| line.starts_with("  ") && line.split_whitespace().next() == Some(command))
    }
}

/// Checks a documented command line. Returns an error message, or `None` if the line is valid or is
/// not a command.
fn check_command(line: &str, helps: &mut HelpCache) -> Option<String> {
    let mut path = Vec::new();
    let mut words = line.split_whitespace().peekable();
    let is_name = |word: &str| {
        word.chars().all(|c| c.is_ascii_lowercase() || c == '-') && !word.starts_with('-')
    };
    while let Some(word) = words.peek().copied().filter(|word| is_name(word)) {
        if !helps.has(&path, word) {
            break;
        }
        path.push(word.to_owned());
        words.next();
    }
    let needs_more = helps.get(&path).contains("\nCommands:");
    if needs_more {
        let word = words.peek().copied().unwrap_or("-");
        return is_name(word).then(|| format!("ifrit {line}: unknown command {word:?}"));
    }
    let flags = words
        .filter_map(|word| word.strip_prefix("--"))
        .map(|flag| flag.split('=').next().unwrap());
    let help = helps.get(&path);
    let known = |flag: &&str| {
        help.split([' ', ',', '\n', '=', '[']).any(|word| word.strip_prefix("--") == Some(*flag))
    };
    let unknown: Vec<_> =
        flags.filter(|flag| !flag.is_empty()).filter(|flag| !known(flag)).collect();
    (!unknown.is_empty()).then(|| format!("ifrit {line}: unknown flags {unknown:?}"))
}

/// Extracts the command lines from `text`: everything from `ifrit ` to the end of each command.
fn command_lines(text: &str) -> Vec<&str> {
    let begins = text.match_indices("ifrit ").filter(|(at, _)| {
        // Skip matches that are part of a longer word.
        !text[..*at].ends_with(|c: char| c.is_ascii_alphanumeric() || "-_.".contains(c))
    });
    let ends = |c: char| "`|#);&\"\n".contains(c);
    begins
        .map(|(at, begin)| &text[at + begin.len()..])
        .map(|rest| &rest[..rest.find(ends).unwrap_or(rest.len())])
        .collect()
}

#[test]
fn documented_commands_and_flags_exist() {
    let mut helps = HelpCache::default();
    let (mut seen, mut faults) = (0, Vec::new());
    for (name, text) in pages() {
        for line in command_lines(&text) {
            seen += 1;
            faults.extend(check_command(line, &mut helps).map(|fault| format!("{name}: {fault}")));
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
    assert!(seen > 30, "only {seen} commands were found");
    for wrong in ["membres --dir x", "ca wrong", "agent --dri x"] {
        assert!(check_command(wrong, &mut helps).is_some(), "{wrong} was accepted");
    }
}

#[test]
fn every_documented_variable_and_metric_exists() {
    let mut helps = HelpCache::default();
    let agent = helps.get(&["agent".to_owned()]).to_owned();
    let ca = helps.get(&["ca".to_owned(), "serve".to_owned()]).to_owned();
    let known: BTreeSet<&str> = words(&agent, "IFRIT_").chain(words(&ca, "IFRIT_")).collect();
    let metrics = document("reference/metrics.md");
    let metrics: BTreeSet<&str> = words(&metrics, "ifrit_").collect();
    let mut seen = 0;
    for (name, text) in pages() {
        for variable in words(&text, "IFRIT_").filter(|word| *word != "IFRIT_") {
            seen += 1;
            assert!(known.contains(variable), "{name}: {variable}");
        }
        // Prometheus's discovery labels and log targets are not metrics.
        for metric in words(&text.replace("__meta_ifrit_", "").replace("ifrit_core=", ""), "ifrit_")
        {
            let metric = metric.strip_suffix("_bucket").unwrap_or(metric);
            assert!(metrics.contains(metric), "{name}: {metric}");
        }
    }
    assert!(seen > 10, "only {seen} variables were found");
}

#[test]
fn sizing_table_matches_plan_output() {
    let (world, guide) = (World::new(), document("guide/networks.md"));
    let rows: Vec<Vec<&str>> = guide
        .lines()
        .filter(|line| line.contains("| lan |") || line.contains("| wan |"))
        .map(|line| line.split('|').map(str::trim).filter(|cell| !cell.is_empty()).collect())
        .collect();
    assert!(rows.len() >= 8, "{rows:?}");
    for row in rows {
        let plan =
            &json_lines(&world.ok(&["--json", "plan", "--members", row[0], "--preset", row[1]]))[0];
        let seconds = |key: &str| format!("{:.1} s", plan[key].as_f64().unwrap() / 1000.0);
        let expected = [
            plan["rings"].to_string(),
            plan["attackers"].to_string(),
            seconds("patience_ms"),
            seconds("expected_detection_ms"),
            seconds("detection_bound_ms"),
            format!("{} B/s", plan["idle_bytes_per_s"]),
            format!("{:.0} MB", plan["memory_bytes"].as_f64().unwrap() / 1e6),
        ];
        assert_eq!(row[2..], expected, "{row:?}");
    }
}

#[test]
#[ignore = "needs systemd-analyze"]
fn systemd_units_are_valid() {
    let world = World::new();
    for unit in ["ifrit-agent.service", "ifrit-ca.service"] {
        let text = fs::read_to_string(crate_dir().join("deploy/systemd").join(unit)).unwrap();
        // systemd-analyze checks that the program exists.
        let text = text
            .replace("ExecStart=ifrit", concat!("ExecStart=\"", env!("CARGO_BIN_EXE_ifrit"), "\""));
        fs::write(world.path(unit), text).unwrap();
        let output = Command::new("systemd-analyze")
            .args(["verify", "--man=no"])
            .arg(world.path(unit))
            .output()
            .expect("failed to run systemd-analyze");
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && !stderr.contains(unit), "{stderr}");
    }
}
