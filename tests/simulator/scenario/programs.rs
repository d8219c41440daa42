//! A scenario runs the user's own program.

use ifrit_driver::{Builder, Client, Runtime, error::StartError};
use ifrit_sim::app::{ScenarioRun, ScenarioTest, Virtual};
use std::{
    fmt::Debug,
    sync::{Arc, Mutex},
    time::Duration,
};

const RESTART: &str = "[[at]]\nt = '2s'\ndo = { crash = { ids = [2] } }\n[[at]]\nt = '9s'\ndo = { restart = { ids = [2] } }";

fn read<Fut, E: Debug>(
    more: &str,
    program: impl Fn(Builder<Virtual>) -> Fut + 'static,
) -> Result<ScenarioTest, String>
where
    Fut: Future<Output = Result<Client, E>> + Send + 'static,
{
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("format = 1\nname = 'x'\nmembers = 3\nuntil = '20s'\n{more}"))
        .unwrap();
    ScenarioTest::read(&file, program).map_err(|error| error.to_string())
}

fn violated(run: &ScenarioRun) -> Vec<&str> {
    run.outcome().violations.iter().map(|violation| violation.invariant.as_str()).collect()
}

#[test]
fn restart_starts_the_program_again_and_its_notes_reach_the_page() {
    for more in ["", "start = 'bootstrap'", "[ca]\nroles = ['web']"] {
        let starts = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&starts);
        let program = move |builder: Builder<Virtual>| {
            let runtime = builder.runtime();
            log.lock().unwrap().push(runtime.member());
            async move {
                // The program takes its time, as one does that opens a database.
                tokio::time::sleep(Duration::from_millis(700)).await;
                let client = builder.start().await?;
                client.joined().await.unwrap();
                runtime.note("</script> has opened its database");
                Ok::<_, StartError>(client)
            }
        };

        let test = read(&format!("{more}\n{RESTART}"), program).unwrap();
        let run = test
            .check(async |members| assert_eq!(members[2].snapshot().peers().count(), 2))
            .run(1)
            .unwrap();
        assert!(run.passed(), "{more}: {run}");
        assert_eq!(starts.lock().unwrap()[3..], [2]);

        let page = tempfile::NamedTempFile::new().unwrap();
        run.write_page(&page).unwrap();
        let page = std::fs::read_to_string(page).unwrap();
        assert!(
            page.contains("has opened its database") && !page.contains("</script> has"),
            "{more}"
        );
    }
}

#[test]
fn failed_check_shrinks_to_a_file_that_still_fails() {
    let noise = "[links]\nloss = 0.01\n[[at]]\nt = '1s'\ndo = { pause = { members = { ids = [0] }, for = '1s' } }";
    let check = async |members: Vec<Client>| {
        assert_eq!(members[0].snapshot().peers().count(), 2, "one is missing")
    };
    let crash = "[[at]]\nt = '2s'\ndo = { crash = { ids = [2] } }";
    let test = read(&format!("{noise}\n{crash}"), Builder::start).unwrap().check(check);

    let run = test.run(1).unwrap();
    assert_eq!(violated(&run), ["expect.check"]);
    assert!(!run.passed() && run.to_string().contains("one is missing"), "{run}");

    let file = tempfile::NamedTempFile::new().unwrap();
    let small = test.shrink(1).unwrap();
    assert!(small.at.len() <= 1 && small.links.loss == 0.0, "{}", small.to_toml());
    std::fs::write(&file, small.to_toml()).unwrap();
    assert!(
        !ScenarioTest::read(&file, Builder::start).unwrap().check(check).run(1).unwrap().passed()
    );
}

#[test]
fn program_that_panics_or_cannot_start_again_fails_the_run() {
    let panics = |builder: Builder<Virtual>| {
        tokio::spawn(async {
            tokio::time::sleep(Duration::from_secs(10)).await;
            panic!("out of ideas");
        });
        builder.start()
    };
    let run = read("", panics).unwrap().run(1).unwrap();
    assert_eq!(violated(&run), ["panic"]);
    assert!(run.to_string().contains("ideas"), "{run}");

    let starts_once = async |builder: Builder<Virtual>| {
        tokio::time::sleep(Duration::from_millis(50)).await;
        std::fs::create_dir(builder.runtime().dir().join("lock")).map_err(|_| "stale lock")?;
        builder.start().await.map_err(|_| "no member")
    };
    let run = read(RESTART, starts_once).unwrap().run(1).unwrap();
    assert_eq!(violated(&run), ["starts"]);

    let never = async |_| Err::<Client, _>("no database");
    let error = read("", never).unwrap().run(1).unwrap_err();
    assert!(error.reason.contains("no database"), "{error}");
}

#[test]
fn program_that_exits_counts_as_stopped() {
    let exits = async |builder: Builder<Virtual>| {
        let is_last = builder.runtime().member() == 2;
        let client = builder.start().await?;
        let exiting = client.clone();
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_secs(8)).await;
            if is_last {
                exiting.abort().await.unwrap();
            }
        });
        Ok::<_, StartError>(client)
    };
    let run = read("", exits)
        .unwrap()
        .check(async |members| assert_eq!(members.len(), 2))
        .run(1)
        .unwrap();
    assert!(run.passed() && run.outcome().crashes.len() == 1, "{run}");
}

#[test]
fn load_runs_beside_the_program_but_greetings_are_refused() {
    let load = "[[at]]\nt = '1s'\ndo = { load = { members = { ids = [0] }, for = '2s' } }";
    let run = read(load, Builder::start).unwrap().run(1).unwrap();
    assert!(run.passed() && run.outcome().calls.succeeded > 0, "{run}");

    let error =
        read("[[at]]\nt = '1s'\ndo = { greet = { count = 2 } }", Builder::start).unwrap_err();
    assert!(error.contains(":6: at[0].do.greet: needs the simulator's own application"), "{error}");
}
