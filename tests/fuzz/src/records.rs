//! Fuzzes signed records and on-disk files. Any input that parses must re-encode to the same bytes.

use crate::world::{FakeSigner, FakeVerifier, START, WORLD};
use ifrit_core::{
    Config, LocalIdentity, MemberId, Mono, Now, PersistedState, Protocol, RngSeed, Seeds,
    internals::{SyncRequest, SyncResponse},
    params::ClusterParams,
    recorder::replay,
    records::{self, Accusation, BroadcastMessage, Note, Revocations},
};
use std::{sync::Arc, time::Duration};

pub(crate) fn run(bytes: &[u8]) {
    let Some((kind, bytes)) = bytes.split_first() else { return };
    match kind % 9 {
        0 => check_note(bytes),
        1 => check_accusation(bytes),
        2 => check_revocation_list(bytes),
        3 => check_broadcast(bytes),
        4 => {
            if let Some(params) = ClusterParams::decode(bytes) {
                assert_eq!(params.encode()[..], *bytes);
            }
        }
        5 => assert!(SyncRequest::decode(bytes).is_none_or(|request| request.encode() == bytes)),
        6 => assert!(SyncResponse::decode(bytes).is_none_or(|response| response.encode() == bytes)),
        // Traces are shared between operators, so they are untrusted input.
        7 => drop(replay(bytes, Arc::new(FakeVerifier))),
        _ => check_saved_view(bytes),
    }
}

fn check_note(bytes: &[u8]) {
    let params = WORLD.params();
    let Ok(note) = Note::parse(bytes, &params) else { return };
    assert_eq!(note.signed().bytes(), bytes);
    // A will is derived from a note, so it has no fields of its own.
    if note.cause().is_some() {
        return assert!(note.leaving());
    }
    let fields = records::NoteFields {
        id: note.id(),
        epoch: note.epoch(),
        leaving: note.leaving(),
        draining: note.draining(),
        rebuttal: note.is_rebuttal(),
        mask: note.mask(),
        addrs: note.addrs(),
        tags: note.tags().to_vec(),
        generation: None,
        values: None,
    };
    // Future versions may add flags and append fields.
    const FLAGS_AT: usize = 2 + 8 + 32 + 8;
    let (known, body) = (fields.body(&params), note.signed().body());
    assert_eq!(
        (&known[..FLAGS_AT], &known[FLAGS_AT + 1..]),
        (&body[..FLAGS_AT], &body[FLAGS_AT + 1..known.len()])
    );
}

fn check_accusation(bytes: &[u8]) {
    let params = WORLD.params();
    let Ok(accusation) = Accusation::parse(bytes, &params) else { return };
    assert_eq!(accusation.signed().bytes(), bytes);
    assert_eq!(accusation.body(&params), accusation.signed().body());
    assert!(accusation.accused != accusation.accuser && accusation.ring < params.rings);
}

fn check_revocation_list(bytes: &[u8]) {
    let params = WORLD.params();
    let Ok(list) = Revocations::parse(bytes, &params) else { return };
    assert_eq!(list.signed().bytes(), bytes);
    assert!(list.entries().all(|entry| list.contains(&entry.id)));
    assert_eq!(
        list.contains(&MemberId([7; 32])),
        list.entries().any(|entry| entry.id.0 == [7; 32])
    );
    let fields = records::RevocationFields {
        sequence: list.sequence(),
        entries: list.entries().collect(),
        succession: list.succession().to_vec(),
    };
    let rebuilt = fields
        .sign(&params, &mut FakeSigner(WORLD.ca.root().key))
        .expect("parsed list is within the limits");
    assert_eq!(rebuilt.signed().body(), list.signed().body());
}

fn check_broadcast(bytes: &[u8]) {
    let params = WORLD.params();
    let Ok(message) = BroadcastMessage::parse(bytes, &params) else { return };
    let signature = message.signed().signature();
    let rebuilt = BroadcastMessage::new(
        &params,
        message.series_id(),
        message.sequence(),
        message.at(),
        (message.topic(), message.bytes()),
        |_| signature,
    );
    assert_eq!(rebuilt.signed().bytes(), bytes);
}

/// Starts a member with `bytes` as its persisted state and saves its view. A member restarted from
/// that view must know the same members.
fn check_saved_view(bytes: &[u8]) {
    let start = |records: &[u8]| {
        let me = &WORLD.members[0];
        let mut config = Config::new(WORLD.ca.root().clone());
        config.seeds = Seeds::named(1);
        config.verifier = Arc::new(FakeVerifier);
        let identity = LocalIdentity {
            certificate: me.certificate.clone(),
            signer: Box::new(FakeSigner(me.public)),
        };
        let stored = PersistedState { epoch_ceiling: 0, records: records.to_vec() };
        let now = Now { mono: Mono::ORIGIN, wall: START + Duration::from_secs(60) };
        Protocol::new(config, identity, stored, RngSeed([5; 32]), now)
    };
    // Startup can fail, because the input may revoke this member.
    let Ok(member) = start(bytes) else { return };
    // Only live and remembered members are saved.
    let known = |member: &Protocol| -> Vec<_> {
        let view = member.view();
        view.members().filter(|member| !member.state.is_gone()).map(|member| member.id).collect()
    };
    let mut saved = Vec::new();
    member.view().snapshot(&mut saved);
    assert_eq!(known(&start(&saved).expect("saved view is valid")), known(&member));
}
