//! Recording and replay of runs over real sockets.

use crate::{
    cluster::{Cluster, state_of},
    driver::Driver,
};
use ifrit_core::{
    crypto::P256Verifier,
    recorder::{Ended, ReplayError, replay},
    view::State,
};
use ifrit_driver::{error::StartError, store::load_identity};
use ifrit_node::pki::RingVerifier;
use std::{os::unix::fs::PermissionsExt, path::PathBuf, sync::Arc};
use tempfile::TempDir;

const MEMBERS: usize = 3;

pub(crate) async fn recorded_run_replays_exactly<D: Driver>() {
    let mut cluster = Cluster::new();
    let traces = tempfile::tempdir().expect("temp dir is created");
    let paths: Vec<PathBuf> =
        (0..=MEMBERS).map(|n| traces.path().join(format!("{n}.trace"))).collect();
    for path in &paths[..MEMBERS] {
        cluster.add::<D>(|builder| builder.record(path)).await;
    }
    cluster.converge::<D>().await;
    let identity = |dir: &TempDir| load_identity(dir.path()).expect("identity loads");
    let keys: Vec<_> = cluster.dirs.iter().map(|dir| identity(dir).signer.scalar()).collect();
    let crashed = cluster.members.pop().expect("cluster is not empty");
    let (id, index) = (crashed.id(), MEMBERS - 1);
    crashed.abort().await.expect("member was running");
    cluster
        .wait_for_all::<D>("down everywhere", move |view| state_of(&view, &id) == Some(State::Down))
        .await;
    // The member restarts from its persisted state, which is also recorded in the trace.
    let restarted =
        cluster.builder::<D>(index).record(&paths[MEMBERS]).start().await.expect("member starts");
    cluster.members.push(restarted);
    cluster.converge::<D>().await;
    cluster.members[0].leave().await.expect("member was running");
    cluster.members.remove(0);
    cluster.stop::<D>().await;

    for (n, path) in paths.iter().enumerate() {
        let trace = std::fs::read(path).expect("trace was recorded");
        let replayed =
            replay(&trace, Arc::new(RingVerifier)).unwrap_or_else(|error| panic!("{n}: {error}"));
        assert_eq!(replayed.ended, Ended::Complete, "{n}");
        assert!(replayed.inputs > 10 && replayed.actions > 10, "{n}: {replayed:?}");
        assert_eq!(
            replay(&trace, Arc::new(P256Verifier)),
            Ok(replayed),
            "replay must not depend on the verifier"
        );
        let key = keys[n.min(MEMBERS - 1)];
        assert!(!trace.windows(key.len()).any(|bytes| bytes == key), "trace leaks the private key");
        let mode = std::fs::metadata(path).expect("trace file exists").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        check_truncation(&trace);
        check_corruption(&trace);
    }
}

/// Checks that a trace truncated at any point replays up to that point.
fn check_truncation(trace: &[u8]) {
    let mut events = 0;
    for cut in (0..trace.len()).step_by(1 + trace.len() / 24) {
        match replay(&trace[..cut], Arc::new(RingVerifier)) {
            Err(ReplayError::NoHeader) => assert!(events == 0, "no header in {cut} bytes"),
            Err(error) => panic!("truncated at {cut}: {error}"),
            Ok(replayed) => {
                assert!(
                    matches!(replayed.ended, Ended::Truncated { .. }) && replayed.inputs >= events
                );
                events = replayed.inputs;
            }
        }
    }
    assert!(events > 10);
}

/// Checks that replay detects any corrupted byte.
fn check_corruption(trace: &[u8]) {
    for offset in (0..trace.len()).step_by(1 + trace.len() / 24) {
        let mut changed = trace.to_vec();
        changed[offset] ^= 4;
        // A corrupted length is indistinguishable from truncation.
        let result = replay(&changed, Arc::new(RingVerifier));
        assert!(
            !matches!(result, Ok(replayed) if replayed.ended == Ended::Complete),
            "byte {offset}"
        );
    }
}

pub(crate) async fn recording_does_not_overwrite_existing_file<D: Driver>() {
    let mut cluster = Cluster::new();
    let index = cluster.enrol();
    let existing = cluster.dirs[index].path().join("key.pem");
    let before = std::fs::read(&existing).expect("key file is readable");
    let result = cluster.builder::<D>(index).record(&existing).start().await;
    assert!(
        matches!(result, Err(StartError::Config(error)) if error.to_string().starts_with(&format!("{} exists", existing.display())))
    );
    assert_eq!(std::fs::read(&existing).expect("key file is readable"), before);
    let missing_dir = cluster.dirs[index].path().join("no/such/directory");
    let result = cluster.builder::<D>(index).record(&missing_dir).start().await;
    assert!(
        matches!(result, Err(StartError::Config(error)) if error.to_string().contains(&*missing_dir.to_string_lossy()))
    );
    // The failed starts must not have left the directory locked or a socket bound.
    let empty = cluster.dirs[index].path().join("empty");
    std::fs::write(&empty, []).expect("write succeeds");
    let client =
        cluster.builder::<D>(index).record(&empty).start().await.expect("empty file is accepted");
    client.stop().await.expect("member was running");
    let trace = std::fs::read(&empty).expect("trace was recorded");
    assert_eq!(
        replay(&trace, Arc::new(RingVerifier)).expect("replay matches").ended,
        Ended::Complete
    );
}
