use super::{agent::AgentSettings, ca::CaSettings, *};
use clap::{Args, Command, FromArgMatches};
use std::fs;

fn flags<S: Settings>(args: &[&str]) -> Flags<S> {
    let command = Flags::<S>::augment_args(Command::new("test").no_binary_name(true))
        .mut_args(|arg| arg.env(None::<&'static str>));
    Flags::from_arg_matches(&command.try_get_matches_from(args).expect("valid flags"))
        .expect("valid matches")
}

fn load(args: &[&str]) -> anyhow::Result<Loaded<AgentSettings>> {
    Loaded::load(&flags(args))
}

/// Creates a temporary directory with an `ifrit.toml` containing `text`.
fn with_file(text: &str) -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().expect("failed to create temp dir");
    fs::write(dir.path().join("ifrit.toml"), text).expect("failed to write config");
    let path = dir.path().to_str().expect("path is UTF-8").to_owned();
    (dir, path)
}

#[test]
fn flags_override_file_and_file_overrides_defaults() {
    let (_dir, path) = with_file("# mine\ndns = 7\napi = 8\nweb = 8391\nseed_addr = [\"a:1\"]\n");
    let loaded = load(&[
        "--dir",
        &path,
        "--api=9",
        "--leave-on-stop=false",
        "--tags=a=b,c=d",
        "--tags",
        "e=f",
    ]);
    let loaded = loaded.expect("valid settings");
    let settings = &loaded.settings;
    assert_eq!(
        (
            settings.dns.expect("set").0.port(),
            settings.api.expect("set").0.port(),
            settings.seed_addr.len()
        ),
        (7, 9, 1)
    );
    assert_eq!((settings.tags.len(), settings.leave_on_stop), (3, false));
    assert_eq!(settings.drain_time.0.as_secs(), 5);
    assert_eq!(settings.web.expect("web is set").0, ([127, 0, 0, 1], 8391).into());
    let origin = |key: &str| loaded.origins[key].as_str();
    assert_eq!(origin("dns"), format!("{path}/ifrit.toml:2"));
    assert_eq!((origin("api"), origin("metrics")), ("--api", "default"));
    assert_eq!(loaded.overridden.keys().collect::<Vec<_>>(), ["api"]);
}

#[test]
fn errors_include_file_line_key_and_suggestion() {
    for (text, parts) in [
        ("\nlistne = \"a\"", &["ifrit.toml:2: listne: unknown key; did you mean `listen`?"][..]),
        (
            "[something_else]",
            &["ifrit.toml:1: something_else: unknown key; expected one of: dir, join"],
        ),
        ("dns = 1\nlisten = \"here\"", &["ifrit.toml:2: listen: ", "socket address"]),
        ("seed_addr = [\"here:there\"]", &["ifrit.toml:1: seed_addr: expected HOST:PORT"]),
        ("log_format = \"jsom\"", &["log_format: ", "`json`"]),
        ("leave_on_stop = 1", &["leave_on_stop: ", "boolean"]),
        ("[service]\nname = \"a\"", &["ifrit.toml:1: service: write [[service]]"]),
        ("dns = ", &["ifrit.toml:1: "]),
        ("patience = \"1s\"", &["patience: cluster-wide parameter", "ifrit ca init"]),
    ] {
        let (_dir, path) = with_file(text);
        let error = load(&["--dir", &path]).expect_err(text);
        assert_eq!(crate::output::error::exit_code(&error), 2);
        for part in parts {
            assert!(error.to_string().contains(part), "{text}: {error}");
        }
    }
}

/// Asserts that the output of `--write-config` parses, both as is and with every default
/// uncommented.
fn assert_round_trips<S: Settings>() {
    let text = write(&Loaded::<S>::load(&flags(&[])).expect("defaults are valid"));
    let defaults = as_toml(&S::default());
    let is_default =
        |line: &str| defaults.keys().any(|key| line.starts_with(&format!("#{key} = ")));
    let set: String =
        text.lines().map(|line| line[usize::from(is_default(line))..].to_owned() + "\n").collect();
    for text in [text, set] {
        let (_dir, path) = with_file(&text);
        let file = format!("{path}/ifrit.toml");
        let read = Loaded::<S>::load(&flags(&["--config", &file]));
        assert_eq!(
            as_toml(&read.unwrap_or_else(|error| panic!("{error}\n{text}")).settings),
            defaults
        );
    }
}

#[test]
fn generated_config_round_trips() {
    let file = write(&load(&[]).expect("defaults are valid"));
    assert!(file.contains("e.g. [\"KEY=VALUE\"] (reloaded on SIGHUP)\n#tags = []\n"), "{file}");
    assert_round_trips::<AgentSettings>();
    assert_round_trips::<CaSettings>();
}

#[test]
fn secrets_are_redacted() {
    let loaded = load(&["--join", "ifrit1/0123"]).expect("valid settings");
    assert!(
        !format!(
            "{loaded:?}{:?}{}",
            flags::<AgentSettings>(&["--join=ifrit1/0123"]),
            write(&loaded)
        )
        .contains("0123")
    );
}

#[test]
fn reload_applies_each_live_setting_change_once() {
    let (_dir, path) = with_file("");
    let flags = flags::<AgentSettings>(&["--dir", &path]);
    let mut reload =
        Reload::new(flags.clone(), &Loaded::load(&flags).expect("valid settings").settings);
    let mut changed = |text: &str| {
        fs::write(format!("{path}/ifrit.toml"), text).expect("failed to write config");
        let update = reload.read()?;
        for key in &update.changed {
            let result = if *key == "log" { Err(anyhow::anyhow!("it fails")) } else { Ok(()) };
            reload.finish(&update, key, result);
        }
        Some(update.changed)
    };
    assert_eq!(changed(""), Some(vec![]));
    let text = "name = \"one\"\nmetrics = 7\nleave_on_stop = false\n";
    assert_eq!(changed(text), Some(vec!["leave_on_stop", "name"]));
    assert_eq!(changed(text), Some(vec![]));
    assert_eq!(
        changed("leave_on_stop = false\n"),
        Some(vec!["name"]),
        "removing a key counts as a change"
    );
    assert_eq!(changed("nmae = \"one\"\n"), None);
    assert_eq!(changed("service = ['db:1', 'db:2']"), None);
    assert_eq!(changed("token_file = 'token'"), None);
    assert_eq!(changed("api = 8380\nmetrics = '0.0.0.0:8380'"), None);
    assert_eq!(changed("record = '/missing/trace'"), None);
    assert_eq!(changed(&format!("record = '{path}/ifrit.toml'")), None);
    assert_eq!(changed("open = '/missing/root.pem'"), None);

    for _ in 0..2 {
        assert_eq!(changed("leave_on_stop = false\nlog = 'debug'"), Some(vec!["log"]));
    }
}

#[test]
fn addresses_accept_host_names_and_require_port() {
    use values::{HostName, HostPort};
    for good in ["a.example:1", "[::1]:8301", "10.0.0.1:8301"] {
        assert!(good.parse::<HostPort>().is_ok());
    }
    for bad in ["a.example", ":80", "::1:80", "a:0", "a:x", "a:65536"] {
        assert!(bad.parse::<HostPort>().is_err(), "{bad}");
    }
    // Leading whitespace occurs in lists with a space after the comma.
    assert_eq!(" b:1".parse::<HostPort>().expect("valid address").0, "b:1");
    assert_eq!(" b.example".parse::<HostName>().expect("valid host name").0, "b.example");
    for bad in ["", "b.example:8390", "a b"] {
        assert!(bad.parse::<HostName>().is_err(), "{bad}");
    }
}
