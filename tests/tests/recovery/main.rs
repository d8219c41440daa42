//! The recovery guarantee of `docs/PROTOCOL.md`: once the faults of a random history have stopped, the
//! cluster works as if they had never happened.
//!
//! `SEEDS=0..2000 cargo test --test recovery NAME -- --nocapture` checks other histories, and prints
//! the recovery times.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

mod check;
mod history;
mod on_app;
mod on_core;
mod service;
mod with_ca;

use self::{
    check::check,
    history::{Episode, Fault, History},
    on_app::Apps,
    on_core::Cores,
};
use std::{ops::Range, time::Duration};

/// Returns the range in `SEEDS`, or else `default`.
fn seeds(default: Range<u64>) -> Range<u64> {
    let Ok(text) = std::env::var("SEEDS") else { return default };
    let (start, end) = text.split_once("..").expect("SEEDS has the form 0..100");
    start.parse().unwrap()..end.parse().unwrap()
}

/// Checks one history for each seed, with one of `sizes` as its number of members.
fn assert_recovery(
    default_seeds: Range<u64>,
    sizes: &[usize],
    check: impl Fn(&History) -> Result<Duration, String>,
) {
    let mut times = Vec::new();
    let mut failed = Vec::new();
    for seed in seeds(default_seeds) {
        let history = History::generate(seed, sizes);
        match check(&history) {
            Ok(time) => times.push((time, seed)),
            Err(error) => {
                println!("{history}  FAILED: {error}");
                failed.push(seed);
            }
        }
    }

    times.sort_unstable();
    if let Some((worst, seed)) = times.last() {
        let (median, _) = times[times.len() / 2];
        println!("{} recovered: median {median:?}, worst {worst:?} (seed {seed})", times.len());
    }
    assert!(failed.is_empty(), "{} histories failed: {failed:?}", failed.len());
}

fn episode(fault: Fault, members: &[usize], ms: Range<u64>) -> Episode {
    let period = Duration::from_millis(ms.start)..Duration::from_millis(ms.end);
    Episode { fault, members: members.to_vec(), period }
}

/// A generated history that has found two faults.
fn repeatedly_severed() -> History {
    let periods = [0..3_787, 5_190..7_406, 8_341..12_901];
    let episodes = periods.map(|ms| episode(Fault::Sever, &[0, 2, 4, 6], ms));
    History { seed: 1_000_422, members: 8, episodes: episodes.into() }
}

#[test]
fn cores_recover() {
    assert_recovery(0..10, &[2, 3, 4, 5, 8, 12, 20], |history| {
        check(Cores::new(history, true), history)
    });
}

#[test]
fn cores_without_packets_recover() {
    assert_recovery(0..5, &[2, 3, 5, 8], |history| check(Cores::new(history, false), history));
}

/// In these histories, a link dies while its peer is down, and a relay then gets the peer reported up.
#[test]
fn first_message_avoids_a_link_that_died_while_its_peer_was_down() {
    let episodes = vec![
        episode(Fault::Pause, &[0, 1, 2, 3, 4, 5, 6, 7], 0..1_304),
        episode(Fault::Sever, &[0, 4, 5, 6], 3_488..11_178),
    ];
    let after_pause = History { seed: 1_000_214, members: 8, episodes };

    for history in [after_pause, repeatedly_severed()] {
        check(Cores::new(&history, false), &history).unwrap();
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn large_clusters_of_cores_recover() {
    assert_recovery(0..2, &[50, 100], |history| check(Cores::new(history, true), history));
}

/// Each history takes seconds, so the stage `slow` of `.ci/run` checks the seeds that follow.
#[test]
fn applications_recover() {
    assert_recovery(0..2, &[2, 3, 4, 6, 8], |history| check(Apps::new(history), history));
}

/// The last fault hits a handshake, which times out just after the first request has joined it.
#[test]
fn first_request_survives_a_severed_handshake() {
    let history = repeatedly_severed();
    check(Apps::new(&history), &history).unwrap();
}

#[tokio::test]
#[ignore = "slow; run by .ci/run"]
async fn clusters_with_a_ca_recover() {
    let results = futures_util::future::join_all(seeds(0..8).map(with_ca::check)).await;
    let failures: Vec<String> = results.into_iter().filter_map(Result::err).collect();
    assert!(failures.is_empty(), "{failures:#?}");
}
