//! A sweep runs what it was given, and a failed write loses nothing.

use super::{crash_scenario, output_in};
use std::{
    fs,
    io::{BufRead, BufReader},
    process::{Command, Stdio},
};

#[test]
#[ignore = "slow; run by .ci/run"]
fn sweep_reads_its_files_once_and_writes_each_row_at_once() {
    let dir = crash_scenario("x", "[fault_trace]\nfile = 'x.csv'");
    fs::write(dir.path().join("x.csv"), "time,member,event\n2,2,crash").unwrap();

    let mut sweep = Command::new(env!("CARGO_BIN_EXE_ifrit-sim"));
    sweep.args("sweep x.toml --seeds 1000 --jobs 1 --json --csv out.csv".split(' '));
    let mut sweep = sweep.current_dir(&dir).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(sweep.stdout.take().unwrap()).lines().map(Result::unwrap);

    lines.next().unwrap();
    for file in ["x.toml", "x.csv"] {
        fs::write(dir.path().join(file), "").unwrap();
    }
    // More than a pipe holds, so that some of these runs begin after the change.
    let outcomes = lines
        .by_ref()
        .take(100)
        .map(|line| serde_json::from_str::<ifrit_sim::Outcome>(&line).unwrap());
    assert_eq!(outcomes.filter(|outcome| outcome.crashes.len() == 2).count(), 100);

    sweep.kill().unwrap();
    sweep.wait().unwrap();
    assert!(fs::read_to_string(dir.path().join("out.csv")).unwrap().lines().count() > 100);
}

#[test]
#[cfg(target_os = "linux")]
fn failed_write_is_an_error_and_keeps_the_earlier_file() {
    let dir = crash_scenario("x", "");
    let sim = env!("CARGO_BIN_EXE_ifrit-sim");
    fs::write(dir.path().join("page.html"), "earlier").unwrap();

    for command in
        ["run x.toml >/dev/full", "sweep x.toml --json >/dev/full", "run x.toml --report page.html"]
    {
        let script = format!("trap '' XFSZ; ulimit -f 8; exec '{sim}' {command}");
        let output = Command::new("sh").args(["-c", &script]).current_dir(&dir).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{command}: {output:?}");
    }
    assert_eq!(fs::read_to_string(dir.path().join("page.html")).unwrap(), "earlier");
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 2);
    assert_eq!(
        output_in(&dir, "sweep x.toml --seeds 100000000 --shard 0/100000000").status.code(),
        Some(2)
    );
}
