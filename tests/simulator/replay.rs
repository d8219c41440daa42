//! Records simulated members and replays their traces.

use ifrit_core::{
    Action, Command, Config, Input, LocalIdentity, PersistedState, RngSeed, TAGS_MAX,
    crypto::{P256Verifier, PublicKey, Signature, Verifier},
    recorder::{Ended, Mismatch, Recorder, ReplayError, replay},
};
use ifrit_sim::{
    Setup, World,
    testing::recorded::{recorded, take_traces},
    world::Crypto,
};
use sha2::{Digest, Sha256};
use std::{sync::Arc, time::Duration};

const SECOND: Duration = Duration::from_secs(1);
/// Size of a record's kind, length and checksum.
const PREFIX: usize = 1 + 4 + 8;
const EVENT: u8 = 2;
const CHECK: u8 = 4;

/// The traces of all members, and the signature verifier.
type Run = (Vec<(usize, Vec<u8>)>, Arc<dyn Verifier>);

/// Records a run in which members join, one crashes and restarts, and one leaves.
fn eventful<const WAITING_MAX: usize>(members: usize, crypto: Crypto) -> Run {
    let setup = Setup {
        crypto,
        spawn: recorded::<WAITING_MAX>,
        loss_ppm: 50_000,
        ..Setup::new(members, 7)
    };
    let mut world = World::bootstrapped(setup.rings(5));
    world.run_for(SECOND * 10);
    world.crash(1);
    world.run_for(SECOND * 15);
    world.restart(1);
    world.run_for(SECOND * 15);
    world.leave(2);
    world.run_for(SECOND * 5);
    let verifier = world.pki().verifier();
    drop(world);
    (take_traces(), verifier)
}

fn longest(traces: &[(usize, Vec<u8>)]) -> &Vec<u8> {
    traces.iter().map(|(_, trace)| trace).max_by_key(|trace| trace.len()).unwrap()
}

/// Returns the offset and kind of each record, starting with the header.
fn records(trace: &[u8]) -> Vec<(usize, u8)> {
    let mut at = 9;
    let mut all = Vec::new();
    while at < trace.len() {
        all.push((at, trace[at]));
        at += PREFIX + u32::from_be_bytes(trace[at + 1..at + 5].try_into().unwrap()) as usize;
    }
    assert_eq!(at, trace.len());
    all
}

/// Recomputes the checksum of a modified record.
fn seal(trace: &mut [u8], at: usize) {
    let len = u32::from_be_bytes(trace[at + 1..at + 5].try_into().unwrap()) as usize;
    let payload = at + PREFIX..at + PREFIX + len;
    let sum = Sha256::new().chain_update(b"ifrit trace 1").chain_update(&trace[at..at + 5]);
    let sum = sum.chain_update(&trace[payload]).finalize();
    trace[at + 5..at + PREFIX].copy_from_slice(&sum[..8]);
}

#[test]
fn every_trace_replays_to_completion() {
    for (members, crypto) in [(1, Crypto::Ideal), (20, Crypto::Ideal), (5, Crypto::Real)] {
        let (traces, verifier) = match members {
            1 => {
                let setup = Setup { spawn: recorded::<{ usize::MAX }>, ..Setup::new(1, 3) };
                let mut world = World::bootstrap(setup);
                world.run_for(SECOND * 60);
                let verifier = world.pki().verifier();
                drop(world);
                (take_traces(), verifier)
            }
            _ => eventful::<{ usize::MAX }>(members, crypto),
        };
        assert_eq!(
            traces.len(),
            if members == 1 { 1 } else { members + 1 },
            "expected an extra trace for the restarted member"
        );
        for (index, trace) in traces {
            let replayed = replay(&trace, Arc::clone(&verifier))
                .unwrap_or_else(|error| panic!("{index}: {error}"));
            assert_eq!(replayed.ended, Ended::Complete);
            assert_eq!(replayed.records, records(&trace).len() as u64);
            assert_eq!(
                replayed.inputs,
                records(&trace).iter().filter(|(_, kind)| *kind == EVENT).count() as u64
            );
        }
    }
}

#[test]
fn truncated_trace_replays_up_to_truncation() {
    let (traces, verifier) = eventful::<{ usize::MAX }>(3, Crypto::Ideal);
    let trace = longest(&traces);
    let all = records(trace);
    // Truncate around the boundaries of the first records, then at regular intervals.
    let near = all.iter().take(60).flat_map(|(at, _)| [at - 1, *at, at + 1, at + PREFIX]);
    let every = (0..trace.len()).step_by(1 + trace.len() / 100);
    let cuts: Vec<usize> = near.chain(every).filter(|cut| *cut < trace.len()).collect();
    let header = all[1].0;
    for cut in cuts {
        let result = replay(&trace[..cut], Arc::clone(&verifier));
        if cut < header {
            assert_eq!(result, Err(ReplayError::NoHeader), "cut at {cut}");
            continue;
        }
        let replayed = result.unwrap_or_else(|error| panic!("cut at {cut}: {error}"));
        let preceding = all.iter().take_while(|(at, _)| *at < cut).count() - 1;
        let is_end = all.iter().any(|(at, _)| *at == cut);
        assert_eq!(replayed.ended, Ended::Truncated { mid_record: !is_end }, "cut at {cut}");
        let complete = preceding + usize::from(is_end);
        assert_eq!(replayed.records, complete as u64, "cut at {cut}");
        let checks = all[..complete].iter().filter(|(_, kind)| *kind == CHECK).count() as u64;
        assert_eq!(
            replayed.inputs,
            checks.saturating_sub(1),
            "cut at {cut}: the first check belongs to startup"
        );
    }
}

#[test]
fn corrupted_byte_is_reported_at_its_record() {
    let (traces, verifier) = eventful::<{ usize::MAX }>(3, Crypto::Ideal);
    let trace = longest(&traces);
    let all = records(trace);
    for number in (1..all.len().min(1200)).step_by(37) {
        let (at, kind) = all[number];
        let end = all.get(number + 1).map_or(trace.len(), |(at, _)| *at);
        for offset in (at + 5..end).step_by(11) {
            let mut changed = trace.clone();
            changed[offset] ^= 0x10;
            let error = replay(&changed, Arc::clone(&verifier)).unwrap_err();
            let ReplayError::Damaged { record, .. } = error else {
                panic!("byte {offset} of record {number} ({kind}): {error}")
            };
            assert_eq!(record, number as u64, "byte {offset}");
        }
    }
}

#[test]
fn modified_event_produces_readable_diff() {
    let (traces, verifier) = eventful::<{ usize::MAX }>(3, Crypto::Ideal);
    let trace = longest(&traces);
    let all = records(trace);
    let pings = (1..all.len()).filter(|number| ping(trace, &all, *number).is_some());
    let mut tried = 0;
    for number in pings.step_by(3) {
        let mut changed = trace.clone();
        // Flip the last byte of the token, which the pong echoes, and the first byte of the digest.
        // If the digests matched originally, no pong was sent.
        let token = ping(trace, &all, number).unwrap() + 8;
        for byte in &mut changed[token..token + 2] {
            *byte ^= 0x10;
        }
        seal(&mut changed, all[number].0);
        let error = replay(&changed, Arc::clone(&verifier)).unwrap_err();
        let ReplayError::Differs(difference) = &error else { panic!("{error}") };
        assert_eq!((difference.record, difference.mismatch), (number as u64, Mismatch::Actions));
        let events = all[..number].iter().filter(|(_, kind)| *kind == EVENT).count();
        assert_eq!(difference.inputs, events as u64, "all earlier events should match");
        for expected in [
            format!("at record {number}"),
            "Datagram { from".to_owned(),
            "Datagram { to".to_owned(),
        ] {
            assert!(error.to_string().contains(&expected), "{expected} is missing: {error}");
        }
        tried += 1;
    }
    assert!(tried > 5, "{tried}");
}

/// Returns the offset of the record's datagram if the record is a received ping.
fn ping(trace: &[u8], all: &[(usize, u8)], number: usize) -> Option<usize> {
    let ((start, kind), (end, _)) = (all[number], *all.get(number + 1)?);
    // The datagram is preceded by two time varints, the event kind, the sender and the length.
    let begin = end.checked_sub(25).filter(|begin| *begin > start + PREFIX + 34)?;
    (kind == EVENT
        && trace[begin - 34] == 0
        && trace[begin - 1] == 25
        && matches!(trace[begin], 1 | 3))
    .then_some(begin)
}

/// A verifier that accepts only the signatures of the CA and of the member itself.
#[derive(Debug)]
struct RestrictedVerifier(Arc<dyn Verifier>, PublicKey, PublicKey);

impl Verifier for RestrictedVerifier {
    fn verify(&self, key: &PublicKey, message: &[u8], signature: &Signature) -> bool {
        (*key == self.1 || *key == self.2) && self.0.verify(key, message, signature)
    }
}

#[test]
fn diverging_replay_fails_at_first_differing_record() {
    let setup =
        Setup { spawn: recorded::<{ usize::MAX }>, crypto: Crypto::Real, ..Setup::new(3, 1) };
    let mut world = World::bootstrapped(setup.rings(3));
    world.run_for(SECOND);
    let ca = world.pki().root().key;
    let own = world.pki().signer(&world.scalar(0)).public_key();
    drop(world);
    let traces = take_traces();
    let (_, trace) = traces.iter().find(|(index, _)| *index == 0).unwrap();
    let verifier: Arc<dyn Verifier> = Arc::new(P256Verifier);
    assert!(replay(trace, Arc::clone(&verifier)).is_ok());
    let Err(ReplayError::Differs(difference)) =
        replay(trace, Arc::new(RestrictedVerifier(Arc::clone(&verifier), ca, own)))
    else {
        panic!("replay should diverge with a different verifier")
    };
    assert_eq!(difference.mismatch, Mismatch::Actions);
    assert!(difference.input.starts_with("Frame { from"), "{difference}");
    assert!(difference.to_string().contains("BadSignature"), "{difference}");
    // If the verifier accepts only the CA's signatures, even the member's own recorded signature is
    // rejected.
    let Err(ReplayError::Differs(difference)) =
        replay(trace, Arc::new(RestrictedVerifier(verifier, ca, ca)))
    else {
        panic!("replay should reject the member's signature")
    };
    assert_eq!((difference.record, difference.mismatch), (0, Mismatch::UnexpectedSignature));
}

#[test]
fn queue_overflow_ends_trace_with_gap() {
    let (traces, verifier) = eventful::<6_000>(3, Crypto::Ideal);
    for (_, trace) in traces {
        assert!(trace.len() < 9_000, "{} bytes were kept", trace.len());
        let replayed = replay(&trace, Arc::clone(&verifier)).unwrap();
        assert_eq!(replayed.ended, Ended::Gap);
        assert!(replayed.inputs > 0 && replayed.records == records(&trace).len() as u64);
    }
}

#[test]
fn rejected_event_has_no_effect_and_is_not_recorded() {
    let world = World::new(Setup::new(1, 1));
    let root = world.pki().root().clone();
    let mut config = Config::new(root);
    config.verifier = world.pki().verifier();
    let signer = world.pki().signer(&world.scalar(0));
    let me = LocalIdentity { certificate: world.certificate(0).to_vec(), signer };
    let now = world.clocks(0);
    let (mut member, mut recorder) =
        Recorder::start(config, me, PersistedState::default(), RngSeed([1; 32]), now, usize::MAX)
            .unwrap();
    let mut trace = recorder.take();
    let tags = |len| Input::Command(Command::SetTags(vec![7; len]));
    for len in [TAGS_MAX, TAGS_MAX + 1, 3] {
        while !matches!(recorder.poll_action(&mut member), Action::Wait { .. }) {}
        assert_eq!(recorder.handle(&mut member, now, tags(len)).is_err(), len > TAGS_MAX);
        trace.append(&mut recorder.take());
    }
    let replayed = replay(&trace, world.pki().verifier()).unwrap();
    assert_eq!(
        (replayed.inputs, replayed.ended),
        (1, Ended::Truncated { mid_record: false }),
        "the last event has no check record yet"
    );
    recorder.finish();
    trace.append(&mut recorder.take());
    let replayed = replay(&trace, world.pki().verifier()).unwrap();
    assert_eq!((replayed.inputs, replayed.ended), (2, Ended::Complete));
}

#[test]
fn replay_does_not_panic_on_malformed_input() {
    let (traces, verifier) = eventful::<4_000>(3, Crypto::Ideal);
    let trace = longest(&traces);
    assert_eq!(replay(b"", Arc::clone(&verifier)), Err(ReplayError::NoHeader));
    assert_eq!(replay(b"what is this", Arc::clone(&verifier)), Err(ReplayError::NotATrace));
    for format in [1, 99] {
        let mut other = trace.clone();
        other[8] = format;
        assert_eq!(
            replay(&other, Arc::clone(&verifier)),
            Err(ReplayError::UnsupportedFormat(format))
        );
    }
    let all = records(trace);
    for (number, (at, _)) in all.iter().enumerate().take(40) {
        let end = all.get(number + 1).map_or(trace.len(), |(at, _)| *at);
        for offset in (*at..end).step_by(if number == 0 { 3 } else { 5 }) {
            let mut changed = trace.clone();
            changed[offset] = changed[offset].wrapping_add(1);
            if offset > at + 5 {
                seal(&mut changed, *at);
            }
            drop(replay(&changed, Arc::clone(&verifier)));
        }
    }
}
