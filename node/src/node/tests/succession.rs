//! R18: root rotation on running nodes, including the TLS layer.

use super::*;
use crate::pki::identity::generate_key;
use ifrit_core::{
    ClusterId, Wall,
    certificate::Certificate,
    crypto::Signer,
    records::{RevocationEntry, RevocationFields, Revocations},
};

const HOUR: Duration = Duration::from_secs(3600);

fn next_authority(world: &World) -> Authority {
    let (from, to) = (START, START + HOUR * 24 * 365);
    world.authority.successor(generate_key(), from, to, START + HOUR).expect("valid dates")
}

/// Returns the revocation list with which the CA announces the new root.
fn succession_list(next: &Authority) -> Revocations {
    let fields =
        RevocationFields { sequence: 1, entries: Vec::new(), succession: next.root().bundle() };
    fields.sign(&next.root().params, &mut next.key().clone()).expect("valid revocation list")
}

fn announce_root(world: &mut World, n: u8, next: &Authority) {
    let list = succession_list(next).signed().bytes().to_vec();
    world.handle(n, NodeInput::Command(Command::SetRevocations(list)));
}

fn renew(world: &mut World, n: u8, next: &Authority) {
    let key = identity(&world.authority, n).certificate.key();
    let now = world.at().wall;
    let der = next.issue(&key, id(n), now, now + HOUR * 9, 100 + u64::from(n));
    world.handle(n, NodeInput::Command(Command::SetCertificate(der)));
}

fn trusts(world: &World, n: u8, next: &Authority) -> bool {
    world.ends[&n].view().root() == next.root()
}

/// Returns `true` if member `n` advertises a certificate issued by the new root.
fn has_renewed(world: &World, n: u8, next: &Authority) -> bool {
    let view = world.ends[&n].view();
    let advertised = view.certificate(&id(n)).expect("view contains the local certificate");
    Certificate::parse(advertised, next.root())
        .is_ok_and(|certificate| !certificate.is_issued_by_former())
}

#[test]
fn r18_returning_member_learns_new_root_from_peers() {
    let mut world = World::joined(3);
    let next = next_authority(&world);

    world.crash(3);
    announce_root(&mut world, 1, &next);
    world.until(|world| trusts(world, 2, &next));
    renew(&mut world, 1, &next);
    renew(&mut world, 2, &next);
    world.until(|world| world.live(1) == 2 && world.live(2) == 2);

    // Member 3 was offline during the rotation, and there is no CA to query.
    world.start(3, &[1]);
    world.until(|world| world.all_live(3) && trusts(world, 3, &next));
    assert_eq!(world.shared.roots[&3], next.root().bundle());

    let is_rotation = |event: &NodeEvent| matches!(event, NodeEvent::Event(event) if event.kind() == "root-rotated");
    assert_eq!(world.ends[&3].events.iter().filter(|event| is_rotation(event)).count(), 1);

    renew(&mut world, 3, &next);
    assert!(has_renewed(&world, 3, &next));
}

#[test]
fn r18_newcomer_with_new_root_joins_via_outdated_members() {
    let mut world = World::joined(2);
    let next = next_authority(&world);
    world.start_as(identity(&next, 3), 3, &[1]);
    world.until(|world| world.all_live(3) && (1..=2).all(|n| trusts(world, n, &next)));
}

#[test]
fn r18_root_not_signed_by_former_root_is_rejected() {
    let mut world = World::joined(2);

    // The attacker's root has the same cluster id and differs only in its key.
    let attacker = Authority::create(
        generate_key(),
        ClusterId(world.authority.root().params.id.0),
        &ifrit_core::params::ClusterSpec::default(),
        START,
        START + HOUR * 24 * 365,
    );
    let attacker = attacker.expect("valid cluster parameters");
    let next =
        attacker.successor(generate_key(), START, START + HOUR, START + HOUR).expect("valid dates");

    world.start_as(identity(&next, 3), 3, &[1]);
    world.start_as(identity(&attacker, 4), 4, &[1]);
    world.run(Duration::from_secs(60));

    for n in 1..=2 {
        assert_eq!(world.live(n), 2);
        assert_eq!(world.ends[&n].view().root(), world.authority.root());
    }
    assert_eq!((world.live(3), world.live(4)), (1, 1));
}

#[test]
fn r18_revocations_persist_when_root_arrives_before_list() {
    let mut world = World::joined(2);
    let root = world.authority.root();
    let entry = RevocationEntry { id: id(9), until: START + HOUR * 9 };
    let fields = RevocationFields { sequence: 1, entries: vec![entry], succession: Vec::new() };
    let list = fields
        .sign(&root.params, &mut world.authority.key().clone())
        .expect("valid revocation list");
    world.handle(1, NodeInput::Command(Command::SetRevocations(list.signed().bytes().to_vec())));

    let next = next_authority(&world);
    world.handle(1, NodeInput::Command(Command::SetRoot(next.root().bundle())));
    assert!(trusts(&world, 1, &next));

    world.crash(1);
    let old = identity(&world.authority, 1);
    let saved = Identity::new(&world.shared.roots[&1], old.certificate.der(), old.signer)
        .expect("certificate is valid under the saved root");
    world.start_as(saved, 1, &[]);

    assert!(world.ends[&1].view().revocations().contains(&id(9)));
    assert!(trusts(&world, 1, &next));
}

#[test]
fn r18_certificate_starting_after_root_expiry_is_rejected() {
    let mut world = World::joined(1);

    // Shortly before the former root expires, a holder of its key issues a certificate that starts
    // after the expiry.
    let key = generate_key();
    let end = Wall::from_unix_millis(world.at().wall.as_unix_millis() / 1000 * 1000)
        + Duration::from_secs(30);
    let next =
        world.authority.successor(generate_key(), START, START + HOUR, end).expect("valid dates");
    announce_root(&mut world, 1, &next);

    let der = world.authority.issue(
        &key.public_key(),
        id(2),
        end + Duration::from_secs(1),
        end + HOUR,
        77,
    );
    let newcomer = Identity::new(world.authority.root().der(), &der, key)
        .expect("certificate matches the key");
    world.start_as(newcomer, 2, &[1]);

    world.until(|world| world.ends[&2].counters().transport.dials_failed > 0);
    assert_eq!((world.live(1), world.ends[&1].counters().transport.panics), (1, 0));
}

#[test]
fn r18_new_root_is_persisted_before_new_certificate() {
    let mut world = World::joined(1);
    let next = next_authority(&world);
    let now = world.at();
    let key = identity(&world.authority, 1).certificate.key();
    let der = next.issue(&key, id(1), now.wall, now.wall + HOUR * 9, 100);

    let node = &mut world.end(1).node;
    for command in [Command::SetRoot(next.root().bundle()), Command::SetCertificate(der)] {
        node.handle(now, NodeInput::Command(command)).expect("valid command");
    }

    let mut saved = Vec::new();
    loop {
        match node.poll(now) {
            NodeOutput::Persist { what: Save::Root(_), .. } => saved.push("root"),
            NodeOutput::Persist { what: Save::Certificate(_), .. } => saved.push("certificate"),
            NodeOutput::Wait { .. } => break,
            _ => {}
        }
    }
    assert_eq!(saved, ["root", "certificate"], "certificate is unusable without its root");
}
