use super::{agent::AgentSettings, ca::CaSettings, *};
use clap::{Args, Command, FromArgMatches};
use std::fs;

fn flags<S: Settings>(args: &[&str]) -> Flags<S> {
    let command = Flags::<S>::augment_args(Command::new("test").no_binary_name(true))
        .mut_args(|arg| arg.env(None::<&'static str>));
    Flags::from_arg_matches(&command.try_get_matches_from(args).expect("flags")).expect("flags")
}

fn load(args: &[&str]) -> anyhow::Result<Loaded<AgentSettings>> {
    Loaded::load(&flags(args))
}

/// A directory with this `ifrit.toml`.
fn with_file(text: &str) -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().expect("a directory");
    fs::write(dir.path().join("ifrit.toml"), text).expect("writable");
    let path = dir.path().to_str().expect("UTF-8").to_owned();
    (dir, path)
}

#[test]
fn flags_override_the_file_and_the_file_overrides_defaults() {
    let (_dir, path) = with_file("# mine\nhistory = 7\nevents = 8\nweb = 8391\nseed_addr = [\"a:1\"]\n");
    let loaded = load(&["--dir", &path, "--events=9", "--leave-on-stop", "--tags=a=b,c=d", "--tags", "e=f"]);
    let loaded = loaded.expect("it is right");
    let settings = &loaded.settings;
    assert_eq!((settings.history, settings.events, settings.seed_addr.len()), (7, 9, 1));
    assert_eq!((settings.tags.len(), settings.leave_on_stop), (3, true));
    assert_eq!(settings.handlers, ifrit_node::limits::Limits::default().handlers);
    assert_eq!(settings.web.expect("set").0, ([127, 0, 0, 1], 8391).into());
    let origin = |key: &str| loaded.origins[key].as_str();
    assert_eq!(origin("history"), format!("{path}/ifrit.toml:2"));
    assert_eq!((origin("events"), origin("handlers")), ("--events", "default"));
    assert_eq!(loaded.overridden.keys().collect::<Vec<_>>(), ["events"]);
}

#[test]
fn errors_name_the_file_line_key_and_nearest_key() {
    for (text, parts) in [
        ("\nlistne = \"a\"", &["ifrit.toml:2: listne: unknown key; did you mean `listen`?"][..]),
        ("[something_else]", &["ifrit.toml:1: something_else: unknown key; there are: dir, join"]),
        ("history = 1\nlisten = \"here\"", &["ifrit.toml:2: listen: ", "socket address"]),
        ("seed_addr = [\"here\"]", &["ifrit.toml:1: seed_addr: expected HOST:PORT"]),
        ("log_format = \"jsom\"", &["log_format: ", "`json`"]),
        ("leave_on_stop = 1", &["leave_on_stop: ", "boolean"]),
        ("history = ", &["ifrit.toml:1: "]),
        ("patience = \"1s\"", &["patience: is the same for the whole network", "ifrit ca init"]),
    ] {
        let (_dir, path) = with_file(text);
        let error = load(&["--dir", &path]).expect_err(text);
        assert_eq!(crate::output::error::exit_code(&error), 2);
        parts.iter().for_each(|part| assert!(error.to_string().contains(part), "{text}: {error}"));
    }
}

/// Reads what `--write-config` prints: as it is, and with every default as a setting.
fn reads_back<S: Settings>() {
    let text = write(&Loaded::<S>::load(&flags(&[])).expect("defaults"));
    let defaults = as_toml(&S::default());
    let is_default = |line: &str| defaults.keys().any(|key| line.starts_with(&format!("#{key} = ")));
    let set: String =
        text.lines().map(|line| line[usize::from(is_default(line))..].to_owned() + "\n").collect();
    for text in [text, set] {
        let (_dir, path) = with_file(&text);
        let file = format!("{path}/ifrit.toml");
        let read = Loaded::<S>::load(&flags(&["--config", &file]));
        assert_eq!(as_toml(&read.unwrap_or_else(|error| panic!("{error}\n{text}")).settings), defaults);
    }
}

#[test]
fn a_written_file_can_be_read() {
    let file = write(&load(&[]).expect("defaults"));
    assert!(file.contains("as in [\"KEY=VALUE\"] (changes on SIGHUP)\n#tags = []\n"), "{file}");
    reads_back::<AgentSettings>();
    reads_back::<CaSettings>();
}

#[test]
fn a_secret_is_not_shown() {
    let loaded = load(&["--join", "ifrit1/0123"]).expect("it is right");
    assert!(
        !format!("{loaded:?}{:?}{}", flags::<AgentSettings>(&["--join=ifrit1/0123"]), write(&loaded))
            .contains("0123")
    );
}

#[test]
fn a_change_applies_once_and_one_that_needs_a_restart_does_not() {
    let (_dir, path) = with_file("");
    let flags = flags::<AgentSettings>(&["--dir", &path]);
    let mut reload = Reload::new(flags.clone(), &Loaded::load(&flags).expect("it is right").settings);
    let mut changed = |text: &str| {
        fs::write(format!("{path}/ifrit.toml"), text).expect("writable");
        reload.read().map(|(_, keys)| keys)
    };
    assert_eq!(changed(""), Some(vec![]));
    let text = "name = \"one\"\nhandlers = 7\nleave_on_stop = true\n";
    assert_eq!(changed(text), Some(vec!["leave_on_stop", "name"]));
    assert_eq!(changed(text), Some(vec![]));
    assert_eq!(changed("leave_on_stop = true\n"), Some(vec!["name"]), "it has no name any more");
    assert_eq!(changed("nmae = \"one\"\n"), None);
}

#[test]
fn every_limit_follows_its_setting() {
    let args =
        ["--handlers=11", "--events=15", "--event-size=16KiB", "--broadcast-size=17MiB", "--history=18"];
    let settings = load(&args).expect("it is right").settings;
    let limits = settings.limits();
    assert_eq!((limits.handlers, limits.events, limits.history), (11, 15, 18));
    assert_eq!((limits.event_bytes, limits.broadcast_kept), (16 << 10, 17 << 20));
    assert_eq!(AgentSettings::default().limits(), ifrit_node::limits::Limits::default());
    let settings = load(&["--degraded-min=19s", "--degraded-max=20s"]).expect("it is right").settings;
    let probation = settings.recovery();
    assert_eq!([probation.first, probation.longest].map(|time| time.as_secs()), [19, 20]);
}

#[test]
fn addresses_may_be_names_and_need_a_port() {
    use values::{HostName, HostPort};
    ["a.example:1", "[::1]:8301", "10.0.0.1:8301"]
        .iter()
        .for_each(|good| assert!(good.parse::<HostPort>().is_ok()));
    ["a.example", ":80", "::1:80", "a:0", "a:x", "a:65536"].iter().for_each(|bad| {
        assert!(bad.parse::<HostPort>().is_err(), "{bad}");
    });
    // As in a list with a space after the comma.
    assert_eq!(" b:1".parse::<HostPort>().expect("an address").0, "b:1");
    assert_eq!(" b.example".parse::<HostName>().expect("a name").0, "b.example");
    ["", "b.example:8390", "a b"].iter().for_each(|bad| assert!(bad.parse::<HostName>().is_err(), "{bad}"));
}
