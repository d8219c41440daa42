mod crash;
mod lifecycle;

use super::{review::REVIEW_DELAY, *};
use crate::{
    CertificateState, Enrolled, INVITE_RETENTION, INVITES_MAX, InviteState, Refusal, invite_id,
};
use ifrit_core::certificate::Grant;
use ifrit_core::{
    MemberId, Mono,
    certificate::{Certificate, CertificateError},
    crypto::{P256Verifier, Signer},
    params::Params,
};
use ifrit_driver::store::{ROOT_FILE, load_root};
use ifrit_node::{
    CONTACTS_MAX, Contacts,
    internals::SECRET_LEN,
    pki::{AuthorityError, CsrError, Invite, generate_csr, generate_key},
};
use std::{fs, net::SocketAddr};

const NOW: Wall = Wall::from_unix_millis(1_767_225_600_000);
const HOUR: Duration = Duration::from_secs(3600);

fn temp_ca() -> (tempfile::TempDir, Ca) {
    let dir = tempfile::tempdir().expect("temp dir is created");
    let ca = Ca::init(dir.path(), &ClusterSpec::default(), NOW).expect("CA is created");
    (dir, ca)
}

fn invite(ca: &Ca, uses: u32) -> Invite {
    ca.invite("127.0.0.1:8300", uses, HOUR, NOW).expect("invite is created")
}

fn enrol(ca: &Ca, invite: &Invite, key: &P256Signer, now: Wall) -> Result<Enrolled, Refusal> {
    ca.enrol(&invite.secret, &generate_csr(key), None, "10.0.0.9", now)
}

fn parse(ca: &Ca, der: &[u8]) -> Certificate {
    let certificate = Certificate::parse(der, &ca.root()).expect("certificate matches the profile");
    assert!(certificate.verify(&ca.root(), &P256Verifier));
    certificate
}

/// Tells the CA that its service has run from [`NOW`] until `now`, without a step of the clock.
fn run_until(ca: &Ca, now: Wall) {
    for wall in [NOW, now] {
        ca.tick(Now { mono: Mono::ORIGIN + wall.since(NOW), wall });
    }
}

fn addr(port: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], port))
}

#[test]
fn state_survives_restart() {
    let (dir, ca) = temp_ca();
    let (once, thrice) = (invite(&ca, 1), invite(&ca, 3));
    enrol(&ca, &once, &generate_key(), NOW).expect("enrolment succeeds");
    enrol(&ca, &thrice, &generate_key(), NOW).expect("enrolment succeeds");
    ca.set_address("ca.example:8300").expect("write succeeds");
    let root = ca.root().clone();
    assert!(
        matches!(Ca::open(dir.path()), Err(CaError(Reason::Busy(_)))),
        "database should be locked"
    );
    drop(ca);

    let ca = Ca::open(dir.path()).expect("CA opens");
    assert_eq!(ca.root(), root);
    assert_eq!(ca.address().expect("read succeeds").as_deref(), Some("ca.example:8300"));
    assert_eq!(ca.issued().expect("read succeeds"), 2);
    assert!(matches!(enrol(&ca, &once, &generate_key(), NOW), Err(Refusal::UsedUpInvite)));
    enrol(&ca, &thrice, &generate_key(), NOW).expect("two uses remain");
    enrol(&ca, &thrice, &generate_key(), NOW).expect("one use remains");
    assert!(matches!(enrol(&ca, &thrice, &generate_key(), NOW), Err(Refusal::UsedUpInvite)));
    let log = ca.log(None, 100).expect("read succeeds");
    let entries: Vec<_> = log.iter().map(|row| (row.what.as_str(), row.from.as_str())).collect();
    let (enrol, invite) = (("enrol", "10.0.0.9"), ("invite", "operator"));
    assert_eq!(
        entries,
        [enrol, enrol, enrol, enrol, invite, invite, ("init", "operator")],
        "newest entry comes first"
    );
    assert_eq!(ca.log(Some(log[4].number), 1).expect("read succeeds"), log[5..6]);
}

#[test]
fn second_init_leaves_ca_unchanged() {
    let (dir, ca) = temp_ca();
    let root = ca.root().clone();
    drop(ca);
    assert!(matches!(
        Ca::init(dir.path(), &ClusterSpec::default(), NOW),
        Err(CaError(Reason::Exists(_)))
    ));
    assert_eq!(Ca::open(dir.path()).expect("CA opens").root(), root);
}

#[test]
fn missing_corrupt_or_invalid_ca_is_reported() {
    let dir = tempfile::tempdir().expect("temp dir is created");
    assert!(matches!(Ca::open(dir.path()), Err(CaError(Reason::Missing(_)))));
    fs::write(dir.path().join(DATABASE_FILE), b"").expect("file is writable");
    assert!(matches!(Ca::open(dir.path()), Err(CaError(Reason::Corrupt { .. }))));
    fs::write(dir.path().join(DATABASE_FILE), [7; 10_000]).expect("file is writable");
    let error = Ca::open(dir.path()).expect_err("database is corrupt");
    assert!(error.to_string().contains("restore it from a backup"), "{error}");
    let mut spec = ClusterSpec::default();
    spec.rings = Some(4);
    let other = tempfile::tempdir().expect("temp dir is created");
    assert!(matches!(
        Ca::init(other.path(), &spec, NOW),
        Err(CaError(Reason::Authority(AuthorityError::Params(_))))
    ));
    assert!(!other.path().join(DATABASE_FILE).exists());
}

#[test]
fn database_of_another_version_is_refused_and_left_unchanged() {
    for format in [FORMAT + 1, FORMAT - 1] {
        let (dir, ca) = temp_ca();
        let write = ca.begin().expect("transaction begins");
        let mut meta = write.open_table(META).expect("table exists");
        meta.insert("format", &[format][..]).expect("table is writable");
        drop(meta);
        write.commit().expect("transaction commits");

        // The file of an open database is what a crash would leave.
        let path = dir.path().join(DATABASE_FILE);
        let crashed = fs::read(&path).expect("file is readable");
        drop(ca);
        let closed = fs::read(&path).expect("file is readable");

        for bytes in [closed, crashed] {
            fs::write(&path, &bytes).expect("file is writable");
            let error = Ca::open(dir.path()).expect_err("format is unsupported");
            assert!(error.to_string().contains(&format!("unsupported format {format}")), "{error}");
            assert!(fs::read(&path).expect("file is readable") == bytes, "the file has changed");
        }
    }
}

#[cfg(unix)]
#[test]
fn database_is_accessible_only_to_owner() {
    use std::os::unix::fs::PermissionsExt;
    let (dir, _ca) = temp_ca();
    let mode = fs::metadata(dir.path().join(DATABASE_FILE))
        .expect("database file exists")
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[test]
fn invite_secrets_are_not_stored() {
    let (dir, ca) = temp_ca();
    let invite = invite(&ca, 1);
    drop(ca);
    let bytes = fs::read(dir.path().join(DATABASE_FILE)).expect("file is readable");
    assert!(!bytes.windows(SECRET_LEN).any(|window| window == invite.secret));
}

#[test]
fn invalid_invites_are_rejected_and_pruned() {
    let (_dir, ca) = temp_ca();
    let invite = invite(&ca, 1);
    let wrong = Invite { secret: [1; SECRET_LEN], ..invite.clone() };
    assert!(matches!(enrol(&ca, &wrong, &generate_key(), NOW), Err(Refusal::UnknownInvite)));
    let late = NOW + HOUR + Duration::from_millis(1);
    assert!(matches!(enrol(&ca, &invite, &generate_key(), late), Err(Refusal::ExpiredInvite)));
    assert!(matches!(
        ca.enrol(&invite.secret, b"garbage", None, "", NOW),
        Err(Refusal::Csr(CsrError::Malformed))
    ));
    enrol(&ca, &invite, &generate_key(), NOW + HOUR)
        .expect("rejected requests consume no uses, and the expiry time is inclusive");
    assert!(matches!(enrol(&ca, &invite, &generate_key(), NOW), Err(Refusal::UsedUpInvite)));
    run_until(&ca, late + INVITE_RETENTION * 2);
    ca.invite("x:1", 1, HOUR, late + INVITE_RETENTION * 2).expect("invite is created");
    assert!(matches!(enrol(&ca, &invite, &generate_key(), late), Err(Refusal::UnknownInvite)));
}

/// The CA has served no request here, so it has no checked time to prune by.
#[test]
fn full_invite_table_makes_room_after_the_retention_period() {
    let (_dir, ca) = temp_ca();
    invite(&ca, 1);

    let write = ca.begin().expect("transaction begins");
    let mut invites = write.open_table(INVITES).expect("table exists");
    let record = invites.first().expect("read succeeds").expect("invite exists").1.value().to_vec();
    for number in 1..INVITES_MAX {
        let hash = number.to_be_bytes().repeat(4);
        invites.insert(&hash[..], &record[..]).expect("table is writable");
    }
    drop(invites);
    write.commit().expect("transaction commits");

    let retained_until = NOW + HOUR + INVITE_RETENTION;
    let error = ca.invite("x:1", 1, HOUR, retained_until).expect_err("table is full");
    assert!(error.to_string().contains("kept for 7 days after it expires"), "{error}");

    let later = retained_until + Duration::from_millis(1);
    ca.invite("x:1", 1, HOUR, later).expect("invite is created");
    assert_eq!(ca.invites(0, 10, later).expect("read succeeds").len(), 1);
}

#[test]
fn withdrawn_invite_is_rejected_and_listed_as_withdrawn() {
    let (dir, ca) = temp_ca();
    let (kept, withdrawn) = (invite(&ca, 2), invite(&ca, 2));
    let first = generate_key();
    let member = enrol(&ca, &withdrawn, &first, NOW).expect("enrolment succeeds");
    let row = ca.uninvite(&invite_id(&withdrawn).to_ascii_uppercase(), NOW).expect("invite exists");
    assert_eq!((row.state, row.uses, row.left), (InviteState::Withdrawn, 2, 1));
    assert!(matches!(enrol(&ca, &withdrawn, &generate_key(), NOW), Err(Refusal::WithdrawnInvite)));
    let again = enrol(&ca, &withdrawn, &first, NOW).expect("enrolled member is unaffected");
    assert_eq!(again.certificate, member.certificate);
    enrol(&ca, &kept, &generate_key(), NOW).expect("other invite is unaffected");
    assert!(matches!(ca.uninvite("aaaaaaaa", NOW), Err(CaError(Reason::NoInvite(_)))));
    drop(ca);
    let ca = Ca::open(dir.path()).expect("CA opens");
    let late = NOW + HOUR * 2;
    let mut states: Vec<_> = ca
        .invites(0, 10, late)
        .expect("read succeeds")
        .into_iter()
        .map(|row| (row.id, row.state))
        .collect();
    states.sort_by_key(|(id, _)| *id == invite_id(&withdrawn));
    let expected = [(&kept, InviteState::Expired), (&withdrawn, InviteState::Withdrawn)];
    assert_eq!(states, expected.map(|(invite, state)| (invite_id(invite), state)));
    assert_eq!(ca.invites(1, 10, NOW).expect("read succeeds").len(), 1);
}

#[test]
fn certificates_are_paginated_by_serial() {
    let (_dir, ca) = temp_ca();
    let (invite, key) = (invite(&ca, 5), generate_key());
    let old = enrol(&ca, &invite, &key, NOW).expect("enrolment succeeds").certificate;
    ca.issue(&generate_key().public_key(), NOW).expect("operator needs no invite");
    ca.renew(&old, &generate_csr(&key), "10.0.0.9", NOW + MEMBER_VALIDITY / 2)
        .expect("renewal succeeds");
    let rows = ca.certificates(0, 10, NOW).expect("read succeeds");
    assert_eq!(rows.iter().map(|row| row.serial).collect::<Vec<_>>(), [2, 3, 4]);
    assert_eq!(
        (&rows[0].id, &rows[0].invite),
        (&rows[2].id, &rows[2].invite),
        "renewal keeps the ID and invite"
    );
    assert_eq!(
        (rows[0].invite.as_deref(), rows[1].invite.as_deref()),
        (Some(&*invite_id(&invite)), None)
    );
    assert_eq!(ca.certificates(2, 1, NOW).expect("read succeeds"), rows[1..2]);
    let late = ca.certificates(0, 1, NOW + MEMBER_VALIDITY * 2).expect("read succeeds");
    assert_eq!(
        (rows[0].state, late[0].state),
        (CertificateState::Current, CertificateState::Expired)
    );
}

#[test]
fn certificates_use_configured_lifetime() {
    let (dir, ca) = temp_ca();
    ca.set_lifetime(HOUR).expect("write succeeds");
    drop(ca);
    let ca = Ca::open(dir.path()).expect("CA opens");
    let der =
        enrol(&ca, &invite(&ca, 1), &generate_key(), NOW).expect("enrolment succeeds").certificate;
    assert_eq!(parse(&ca, &der).not_after, NOW + HOUR);
    let der = ca
        .issue(&generate_key().public_key(), NOW + ROOT_VALIDITY)
        .expect("certificate is issued")
        .certificate;
    assert_eq!(
        parse(&ca, &der).not_after,
        ca.root().not_after,
        "certificate must not outlive the root"
    );
}

#[test]
fn enrolment_retry_is_idempotent() {
    let (_dir, ca) = temp_ca();
    let invite = invite(&ca, 1);
    let key = generate_key();
    let first = enrol(&ca, &invite, &key, NOW).expect("enrolment succeeds");
    let again = enrol(&ca, &invite, &key, NOW + HOUR * 2)
        .expect("retry succeeds after the invite has expired");
    assert_eq!(again.certificate, first.certificate);
    assert!(again.is_duplicate && !first.is_duplicate);
    let second = self::invite(&ca, 1);
    let renewed = enrol(&ca, &second, &key, NOW).expect("enrolment succeeds");
    assert_eq!(
        parse(&ca, &renewed.certificate).id,
        parse(&ca, &first.certificate).id,
        "the same key should keep the same member ID"
    );
    assert!(matches!(enrol(&ca, &second, &generate_key(), NOW), Err(Refusal::UsedUpInvite)));
}

#[test]
fn concurrent_enrolments_respect_use_limit() {
    let (_dir, ca) = temp_ca();
    let invite = invite(&ca, 3);
    let granted = std::thread::scope(|scope| {
        let try_enrol = || enrol(&ca, &invite, &generate_key(), NOW).is_ok();
        let threads: Vec<_> = (0..12).map(|_| scope.spawn(try_enrol)).collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("thread does not panic"))
            .filter(|ok| *ok)
            .count()
    });
    assert_eq!((granted, ca.issued().expect("read succeeds")), (3, 3));
}

#[test]
fn members_get_distinct_ids_and_full_validity() {
    let (_dir, ca) = temp_ca();
    let invite = invite(&ca, 2);
    let a = parse(
        &ca,
        &enrol(&ca, &invite, &generate_key(), NOW).expect("enrolment succeeds").certificate,
    );
    let b = parse(
        &ca,
        &enrol(&ca, &invite, &generate_key(), NOW).expect("enrolment succeeds").certificate,
    );
    assert_ne!(a.id, b.id);
    assert!(a.not_before < NOW && NOW + MEMBER_VALIDITY == a.not_after);
}

/// A shorter expiry would let a member control which peers see its certificate expire first.
#[test]
fn r18_renewal_never_shortens_expiry() {
    let (_dir, ca) = temp_ca();
    let key = generate_key();
    let old = enrol(&ca, &invite(&ca, 1), &key, NOW).expect("enrolment succeeds").certificate;

    ca.set_lifetime(HOUR).expect("write succeeds");
    let new = ca
        .renew(&old, &generate_csr(&key), "10.0.0.9", NOW + MEMBER_VALIDITY / 2)
        .expect("renewal succeeds")
        .certificate;
    assert_eq!(parse(&ca, &new).not_after, parse(&ca, &old).not_after);
}

#[test]
fn r18_short_lived_certificate_is_renewed_after_the_lifetime_is_raised() {
    let (_dir, ca) = temp_ca();
    ca.set_lifetime(HOUR).expect("write succeeds");
    let key = generate_key();
    let old = enrol(&ca, &invite(&ca, 1), &key, NOW).expect("enrolment succeeds").certificate;

    ca.set_lifetime(MEMBER_VALIDITY).expect("write succeeds");
    let renewed = ca.renew(&old, &generate_csr(&key), "10.0.0.9", NOW + HOUR / 2);
    assert!(!renewed.expect("renewal succeeds").is_duplicate);
}

#[test]
fn r18_new_roles_supersede_while_a_postdated_certificate_is_outstanding() {
    let (_dir, ca) = temp_ca();
    let key = generate_key();
    let first = enrol(&ca, &invite(&ca, 1), &key, NOW).expect("enrolment succeeds").certificate;
    let renew = |now| {
        let renewed = ca.renew(&first, &generate_csr(&key), "10.0.0.9", now);
        parse(&ca, &renewed.expect("renewal succeeds").certificate)
    };
    renew(NOW + MEMBER_VALIDITY / 2);

    // The clock is corrected, and the roles then change within one second.
    let mut previous = renew(NOW + HOUR);
    for role in ["a", "b", "c", "d"] {
        ca.change_roles(&previous.id, &[role.into()], &[], NOW + HOUR).expect("member is known");
        let next = renew(NOW + HOUR);
        assert!(next.grant().has_role(role) && next.not_before > previous.not_before);
        previous = next;
    }
}

#[test]
fn r18_renewal_keeps_id_and_key() {
    let (_dir, ca) = temp_ca();
    let key = generate_key();
    let old = enrol(&ca, &invite(&ca, 1), &key, NOW).expect("enrolment succeeds").certificate;

    let immediate = ca.renew(&old, &generate_csr(&key), "10.0.0.9", NOW).expect("renewal succeeds");
    assert_eq!(immediate.certificate, old, "immediate renewal should return the same certificate");
    let soon = ca.renew(&old, &generate_csr(&key), "10.0.0.9", NOW + MEMBER_VALIDITY / 9);
    assert!(
        soon.expect("renewal succeeds").is_duplicate,
        "early renewal should return the same certificate"
    );

    let new = ca
        .renew(&old, &generate_csr(&key), "10.0.0.9", NOW + MEMBER_VALIDITY / 2)
        .expect("renewal succeeds")
        .certificate;
    let old_parsed = parse(&ca, &old);
    let new_parsed = parse(&ca, &new);
    assert_eq!((old_parsed.id, old_parsed.key()), (new_parsed.id, new_parsed.key()));
    assert!(new_parsed.supersedes(&old_parsed) && new_parsed.not_after > old_parsed.not_after);

    let is_rejected =
        |result: Result<Enrolled, Refusal>| matches!(result, Err(Refusal::NotRenewable));
    assert!(
        is_rejected(ca.renew(&old, &generate_csr(&generate_key()), "10.0.0.9", NOW)),
        "wrong key"
    );
    assert!(
        is_rejected(ca.renew(&old, &generate_csr(&key), "10.0.0.9", NOW + MEMBER_VALIDITY * 2)),
        "expired"
    );
    assert!(is_rejected(ca.renew(b"garbage", &generate_csr(&key), "10.0.0.9", NOW)));

    let (_other_dir, other) = temp_ca();
    let foreign =
        enrol(&other, &invite(&other, 1), &key, NOW).expect("enrolment succeeds").certificate;
    assert!(
        is_rejected(ca.renew(&foreign, &generate_csr(&key), "10.0.0.9", NOW)),
        "issued by another CA"
    );
}

/// Enrols a member with the given port. Its first check-in is due within a minute.
fn join(ca: &Ca, invite: &Invite, port: u16, now: Wall) -> (P256Signer, Enrolled) {
    let key = generate_key();
    let enrolled = ca.enrol(&invite.secret, &generate_csr(&key), Some(addr(port).into()), "", now);
    (key, enrolled.expect("enrolment succeeds"))
}

#[test]
fn contacts_are_sampled_regardless_of_enrolment_order() {
    let (_dir, ca) = temp_ca();
    let (invite, alone) = (invite(&ca, 100), Contacts { addrs: vec![], others: Some(0) });
    assert_eq!(join(&ca, &invite, 1, NOW).1.contacts, alone);
    assert_eq!(
        join(&ca, &invite, 2, NOW).1.contacts,
        Contacts { addrs: vec![addr(1).into()], others: Some(1) }
    );
    for port in 3..=16 {
        join(&ca, &invite, port, NOW);
    }
    let attackers = 17..=32;
    for port in attackers.clone() {
        join(&ca, &invite, port, NOW);
    }
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..20 {
        // Reuse the same address so that no new contacts are added.
        let contacts = join(&ca, &invite, 99, NOW).1.contacts;
        assert_eq!(contacts.addrs.len(), CONTACTS_MAX);
        assert!(!contacts.addrs.contains(&addr(99).into()), "a member must not be its own contact");
        let correct =
            contacts.addrs.iter().filter(|addr| !attackers.contains(&addr.addrs()[0].port()));
        assert!(correct.count() > 0, "{contacts:?}");
        seen.extend(contacts.addrs);
    }
    assert_eq!(seen.len(), 32, "every member should be sampled eventually");
    let c = Params::derive(&ca.root().params).contacts;
    assert_eq!(self::invite(&ca, 1).members.len(), c, "invite should list enough contacts to join");
}

#[test]
fn overdue_members_are_excluded_from_contacts() {
    let (dir, ca) = temp_ca();
    let invite = ca.invite("127.0.0.1:8300", 100, HOUR * 100, NOW).expect("invite is created");
    let check_in = |ca: &Ca, (key, enrolled): &(P256Signer, Enrolled), port, now| {
        ca.check_in(
            &enrolled.certificate,
            &generate_csr(key),
            Some(addr(port).into()),
            HOUR / 4,
            now,
        )
    };
    run_until(&ca, NOW);
    let active = join(&ca, &invite, 1, NOW);
    let crowd: Vec<_> = (2..40).map(|port| join(&ca, &invite, port, NOW)).collect();
    run_until(&ca, NOW + HOUR / 60);
    assert_eq!(
        check_in(&ca, &active, 1, NOW + HOUR / 60).expect("check-in succeeds").0.others,
        Some(38)
    );
    let late = NOW + HOUR / 10;
    run_until(&ca, late);
    assert_eq!(
        join(&ca, &invite, 50, late).1.contacts,
        Contacts { addrs: vec![addr(1).into()], others: Some(1) }
    );

    // The member reports a new address.
    check_in(&ca, &active, 7, late).expect("check-in succeeds");
    assert_eq!(check_in(&ca, &crowd[0], 2, late).expect("member can return").0.others, Some(2));
    assert!(
        check_in(&ca, &crowd[0], 2, late).expect("check-in succeeds").1,
        "check-in should count as early"
    );
    let id = parse(&ca, &crowd[0].1.certificate).id;
    ca.revoke(&id, "", late).expect("revocation succeeds");
    assert!(matches!(check_in(&ca, &crowd[0], 2, late), Err(Refusal::Revoked)));
    assert!(matches!(
        ca.check_in(&active.1.certificate, &generate_csr(&generate_key()), None, HOUR, late),
        Err(Refusal::NotRenewable)
    ));
    drop(ca);

    // The CA was down for a long time, so members were unable to check in.
    let (ca, much_later) = (Ca::open(dir.path()).expect("CA opens"), late + HOUR * 20);
    let run_for = |span| ca.tick(Now { mono: Mono::ORIGIN + span, wall: much_later + span });
    run_for(Duration::ZERO);
    let mut found = join(&ca, &invite, 60, much_later).1.contacts;
    found.addrs.sort_unstable();
    assert_eq!(found, Contacts { addrs: vec![addr(7).into(), addr(50).into()], others: Some(2) });
    run_for(HOUR);
    assert_eq!(
        join(&ca, &invite, 61, much_later + HOUR).1.contacts.others,
        Some(0),
        "silent members should be removed"
    );
}

#[test]
fn departed_members_serve_only_as_fallback_contacts() {
    let (_dir, ca) = temp_ca();
    let invite = invite(&ca, 100);
    run_until(&ca, NOW);
    let members: Vec<_> = (1..=3).map(|port| join(&ca, &invite, port, NOW)).collect();
    let check_in = |member: usize, addr, interval, now| {
        run_until(&ca, now);
        let (key, enrolled) = &members[member];
        ca.check_in(&enrolled.certificate, &generate_csr(key), addr, interval, now)
            .expect("check-in succeeds")
    };
    let second = Duration::from_secs(1);
    for member in [0, 1] {
        assert!(
            check_in(member, None, Duration::ZERO, NOW + second).1,
            "departure counts as early but is still recorded"
        );
    }
    let seen = check_in(2, None, HOUR, NOW + second).0;
    assert_eq!((seen.addrs.len(), seen.others), (2, Some(0)), "departed members may have returned");
    let newcomer = join(&ca, &invite, 4, NOW + second * 2);
    assert_eq!(newcomer.1.contacts, Contacts { addrs: vec![addr(3).into()], others: Some(1) });

    // One member returns within seconds and checks in.
    check_in(0, Some(addr(1).into()), HOUR, NOW + second * 3);
    check_in(2, None, Duration::ZERO, NOW + second * 3);
    assert_eq!(
        check_in(1, Some(addr(2).into()), HOUR, NOW + second * 10).0.others,
        Some(2),
        "the first member and the newcomer should be counted"
    );
}

#[test]
fn r18_revoked_member_is_listed_until_certificates_expire() {
    let (dir, ca) = temp_ca();
    let invite = invite(&ca, 9);
    let key = generate_key();
    let old = enrol(&ca, &invite, &key, NOW).expect("enrolment succeeds").certificate;
    let id = parse(&ca, &old).id;
    let other = enrol(&ca, &invite, &generate_key(), NOW).expect("enrolment succeeds");
    let other = parse(&ca, &other.certificate).id;
    ca.renew(&old, &generate_csr(&key), "", NOW + MEMBER_VALIDITY / 2).expect("renewal succeeds");

    assert!(matches!(ca.revoke(&MemberId([7; 32]), "", NOW), Err(CaError(Reason::NoMember(_)))));
    assert_eq!(ca.find(&id.to_string()[..12], NOW).expect("prefix is unique"), id);
    assert!(matches!(ca.find("m-77", NOW), Err(CaError(Reason::NoMember(_)))));

    let list = ca.revoke(&id, "stolen\nlaptop", NOW + HOUR).expect("revocation succeeds");
    assert!(list.signed().verify(&P256Verifier, &ca.root().key));
    let until = NOW + MEMBER_VALIDITY / 2 + MEMBER_VALIDITY + RENEWAL_GRACE;
    let entries: Vec<_> = list.entries().map(|entry| (entry.id, entry.until)).collect();
    assert_eq!(
        entries,
        [(id, until)],
        "entry should last for the grace period of the renewed certificate"
    );

    assert_eq!(ca.revoke(&id, "again", NOW + HOUR * 2).expect("revocation is idempotent"), list);
    assert!(matches!(enrol(&ca, &invite, &key, NOW), Err(Refusal::Revoked)));
    assert!(matches!(
        ca.renew(&old, &generate_csr(&key), "", NOW + HOUR * 2),
        Err(Refusal::Revoked)
    ));
    assert!(matches!(ca.issue(&key.public_key(), NOW), Err(CaError(Reason::RevokedKey))));
    drop(ca);

    let ca = Ca::open(dir.path()).expect("CA opens");
    assert_eq!(ca.revocations().expect("read succeeds").lists().collect::<Vec<_>>(), [&list]);
    let states: Vec<_> =
        ca.certificates(0, 9, NOW).expect("read succeeds").iter().map(|row| row.state).collect();
    assert_eq!(
        states,
        [CertificateState::Revoked, CertificateState::Current, CertificateState::Revoked]
    );
    assert_eq!(ca.log(None, 1).expect("read succeeds")[0].detail, format!("{id}: stolenlaptop"));

    let later = ca.revoke(&other, "", until + HOUR).expect("revocation succeeds");
    assert!(later.sequence() > list.sequence() && !later.contains(&id) && later.contains(&other));
    let row = ca.certificates(0, 1, until + HOUR).expect("read succeeds");
    assert_eq!(
        row[0].state,
        CertificateState::Revoked,
        "the CA should keep revocations permanently"
    );
}

#[test]
fn r18_restored_ca_can_revoke_unknown_member() {
    let (_dir, ca) = temp_ca();
    let unknown = MemberId([7; 32]);
    assert!(matches!(ca.revoke(&unknown, "", NOW), Err(CaError(Reason::NoMember(_)))));

    let list = ca.revoke_unknown(&unknown, "", NOW).expect("unknown ID is accepted");
    let entries: Vec<_> = list.entries().map(|entry| (entry.id, entry.until)).collect();
    assert_eq!(entries, [(unknown, NOW + MEMBER_VALIDITY + RENEWAL_GRACE)]);
}

#[test]
fn r18_sequence_increases_when_clock_goes_backwards() {
    let (_dir, ca) = temp_ca();
    let invite = invite(&ca, 9);
    let member = || {
        let enrolled = enrol(&ca, &invite, &generate_key(), NOW).expect("enrolment succeeds");
        parse(&ca, &enrolled.certificate).id
    };
    let first = member();
    let second = member();

    let sequence = ca.revoke(&first, "", NOW + HOUR).expect("revocation succeeds").sequence();
    assert_eq!(ca.revoke(&second, "", NOW).expect("revocation succeeds").sequence(), sequence + 1);
}

#[test]
fn r18_rotations_do_not_overlap_and_survive_restart() {
    let (dir, ca) = temp_ca();
    let invite = invite(&ca, 9);
    let old = ca.root();
    let member =
        |ca: &Ca| enrol(ca, &invite, &generate_key(), NOW).expect("enrolment succeeds").certificate;
    let first = member(&ca);
    let second = member(&ca);
    let id = parse(&ca, &first).id;

    assert!(matches!(ca.rotate(Duration::from_secs(9), NOW), Err(CaError(Reason::ShortOverlap))));
    assert_eq!(ca.root(), old);

    let revoked = ca.revoke(&parse(&ca, &second).id, "", NOW).expect("revocation succeeds");
    let rotated = ca.rotate(HOUR, NOW).expect("first rotation succeeds");
    let root = ca.root();
    assert_eq!((root.params, root.serial), (old.params, 2));
    assert!(root.key != old.key && rotated.list.sequence() > revoked.sequence());
    assert!(rotated.list.signed().verify(&P256Verifier, &root.key));
    assert_eq!(rotated.list.entries().len(), 1, "list should keep existing revocations");
    assert_eq!(rotated.list.succession(), root.bundle());

    let margin = old.params.max_clock_skew() * 2;
    assert!(matches!(ca.rotate(HOUR, NOW + HOUR + margin), Err(CaError(Reason::Rotating(_)))));
    drop(ca);

    std::fs::remove_file(dir.path().join(ROOT_FILE)).expect("root file exists");
    let ca = Ca::open(dir.path()).expect("CA opens");
    assert_eq!(ca.root(), root);
    assert_eq!(load_root(&dir.path().join(ROOT_FILE)).expect("root file was recreated"), root);
    assert_eq!(
        ca.revocations().expect("read succeeds").lists().collect::<Vec<_>>(),
        [&rotated.list]
    );
    assert_eq!(ca.log(None, 1).expect("read succeeds")[0].what, "rotate");

    let rows = ca.certificates(0, 9, NOW).expect("read succeeds");
    assert!(
        rows.iter().all(|row| row.former && row.not_after_ms == (NOW + HOUR).as_unix_millis()),
        "{rows:?}"
    );
    let late = ca.certificates(0, 1, NOW + HOUR * 2).expect("read succeeds");
    assert_eq!(late[0].state, CertificateState::Expired, "certificate should expire with its root");

    let key = generate_key();
    let third = ca.issue(&key.public_key(), NOW).expect("certificate is issued").certificate;
    assert!(!parse(&ca, &third).is_issued_by_former());

    let end = NOW + HOUR + margin + HOUR;
    let later = ca.rotate(HOUR, end).expect("the overlap is over");
    assert_eq!(later.root.serial, 3);
    assert_eq!(Certificate::parse(&first, &ca.root()), Err(CertificateError::UnknownRoot));
    let rows = ca.certificates(0, 9, end).expect("read succeeds");
    let states: Vec<_> = rows.iter().map(|row| (row.state, row.former)).collect();
    assert_eq!(
        states,
        [
            (CertificateState::Expired, true),
            (CertificateState::Revoked, true),
            (CertificateState::Current, true)
        ]
    );

    let list = ca.revoke(&id, "", end).expect("revocation succeeds");
    assert_eq!(list.succession(), ca.root().bundle());
    let late = ca.revoke(&parse(&ca, &third).id, "", end + HOUR * 3).expect("revocation succeeds");
    assert_eq!(late.succession(), ca.root().bundle(), "a member may have missed the whole overlap");
}

#[test]
fn r18_used_invite_is_rejected_after_the_grace_period() {
    let (_dir, ca) = temp_ca();
    let invite = invite(&ca, 1);
    let key = generate_key();
    enrol(&ca, &invite, &key, NOW).expect("enrolment succeeds");
    ca.rotate(HOUR, NOW).expect("first rotation succeeds");

    let max_clock_skew = ca.root().params.max_clock_skew();
    let late =
        enrol(&ca, &invite, &key, NOW + MEMBER_VALIDITY + RENEWAL_GRACE + max_clock_skew * 2);
    assert!(
        matches!(late, Err(Refusal::ExpiredInvite)),
        "certificate should have expired: {late:?}"
    );

    let new =
        enrol(&ca, &invite, &key, NOW + HOUR).expect("certificate is still renewable").certificate;
    assert!(!parse(&ca, &new).is_issued_by_former());
}
