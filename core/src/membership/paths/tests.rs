use super::*;
use crate::membership::fixture::{cluster, id, now};

fn params() -> Params {
    Params::derive(&cluster(35))
}

/// Delivers a response of a peer at `at_ms`, after a round trip and one lost round per second.
/// Returns `true` if another probe follows.
fn respond(paths: &mut Paths, peer: u8, at_ms: u64, round_trip_ms: u64, lost_ms: u64) -> bool {
    let sent = at_ms - round_trip_ms;
    let (awaited_since, lost_rounds) = (now(sent - lost_ms).mono, (lost_ms / 1000) as u32);
    let response = Response { sent: now(sent).mono, awaited_since, lost_rounds };
    paths.is_changed_by(&id(peer), response, &params(), now(at_ms).mono)
        && paths.on_response(id(peer), response, &params(), now(at_ms).mono)
}

fn delay_ms(paths: &Paths, peer: u8, at_ms: u64) -> u128 {
    paths.delay(&id(peer), now(at_ms).mono).as_millis()
}

#[test]
fn r25_delay_concerns_one_peer_and_ends_without_responses() {
    let mut paths = Paths::default();
    respond(&mut paths, 1, 10_000, 1150, 0);
    respond(&mut paths, 2, 10_000, 150, 0);

    assert_eq!([1, 2].map(|peer| delay_ms(&paths, peer, 10_000)), [1000, 0]);
    assert_eq!([10_700, 11_000].map(|at| delay_ms(&paths, 1, at)), [300, 0]);

    respond(&mut paths, 1, 20_000, 1150, 0);
    assert_eq!([24_000, 24_700, 25_000].map(|at| delay_ms(&paths, 1, at)), [1000, 300, 0]);

    paths.sweep(&params(), now(60_000).mono);
    assert!(paths.0.is_empty());
}

#[test]
fn r25_prompt_responses_halve_the_delay_and_overtaken_ones_do_not_count() {
    let mut paths = Paths::default();
    respond(&mut paths, 1, 100_000, 60_000, 0);
    assert_eq!(paths.0[&id(1)].delay, PATH_DELAY_MAX);

    respond(&mut paths, 1, 199_900, 4150, 0);
    respond(&mut paths, 1, 200_000, 4150, 0);
    respond(&mut paths, 1, 200_100, 10, 0);
    respond(&mut paths, 1, 200_200, 3000, 0);
    assert_eq!(delay_ms(&paths, 1, 200_200), 2000);

    (3..12).for_each(|n| _ = respond(&mut paths, 1, 200_000 + n * 100, 10, 0));
    assert_eq!(delay_ms(&paths, 1, 201_200), 0);
}

#[test]
fn r25_one_outage_causes_a_short_delay_and_repeated_loss_a_long_one() {
    let mut paths = Paths::default();
    respond(&mut paths, 1, 5000, 10, 1000);
    assert!(paths.0.is_empty(), "one lost probe is common");

    let delays = [10_000, 13_000, 23_000].map(|at| {
        respond(&mut paths, 1, at, 10, 9_000);
        delay_ms(&paths, 1, at)
    });
    assert_eq!(delays, [450, 2250, 8000]);
}

#[test]
fn r25_only_lasting_delay_of_two_peers_is_congestion_and_needs_a_recovery() {
    let mut paths = Paths::default();
    for peer in [1, 2] {
        // These are the answers to the probes that one pause has held up.
        respond(&mut paths, peer, 10_000, 1900, 0);
        respond(&mut paths, peer, 10_000, 1800, 0);
    }
    assert_eq!(paths.congestion(), None);
    assert!(paths.recovery(&id(1)).is_empty());

    respond(&mut paths, 1, 13_000, 1150, 0);
    assert_eq!(paths.congestion(), None);
    respond(&mut paths, 2, 13_000, 1150, 0);
    assert_eq!(paths.congestion(), Some(Duration::from_secs(1)));

    respond(&mut paths, 2, 14_000, 10, 0);
    assert_eq!(paths.congestion(), None);
    assert_eq!(paths.recovery(&id(2)), now(13_000).mono..now(25_000).mono);
}

#[test]
fn r25_own_pause_makes_no_peer_late() {
    let response = Response { sent: now(0).mono, awaited_since: now(0).mono, lost_rounds: 0 };
    let is_changed = |slowdown| {
        let params = Params { slowdown, ..params() };
        Paths::default().is_changed_by(&id(1), response, &params, now(3000).mono)
    };
    assert!(is_changed(1) && !is_changed(PAUSE_SLOWDOWN_MAX));
}

#[test]
fn r25_probes_follow_a_pause_until_its_delay_is_over_and_a_peer_cannot_prolong_that() {
    let mut paths = Paths::default();
    assert!(respond(&mut paths, 1, 10_000, 1900, 0));
    let probes = (1..).take_while(|n| respond(&mut paths, 1, 10_000 + n * 10, 5, 0)).count();
    assert_eq!((probes, delay_ms(&paths, 1, 10_100)), (7, 0));

    assert!(respond(&mut paths, 2, 10_000, 1000, 0));
    assert!(!respond(&mut paths, 2, 11_000, 1000, 0));
}
