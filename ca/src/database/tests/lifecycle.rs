//! Grants, grace periods, restores and turnover.

use super::*;
use ifrit_core::params::ParamsChange;
use ifrit_core::{internals::REVOKED_MAX, params::Preset};

const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(86_400);

fn member(ca: &Ca, grant: &Grant, now: Wall) -> (P256Signer, Certificate) {
    let key = generate_key();
    let issued = ca.issue_with(&key.public_key(), grant, now).expect("grant is valid");
    (key, parse(ca, &issued.certificate))
}

fn renew(
    ca: &Ca,
    (key, old): &(P256Signer, Certificate),
    now: Wall,
) -> Result<Certificate, Refusal> {
    ca.renew(old.der(), &generate_csr(key), "", now).map(|new| parse(ca, &new.certificate))
}

/// Returns a CA that is restored from a backup of `dir` as it is now.
fn backup(dir: &tempfile::TempDir) -> (tempfile::TempDir, Ca) {
    let copy = tempfile::tempdir().expect("temp dir is created");
    fs::copy(dir.path().join(DATABASE_FILE), copy.path().join(DATABASE_FILE))
        .expect("copy succeeds");
    let ca = Ca::open(copy.path()).expect("CA opens");
    (copy, ca)
}

#[test]
fn invite_grant_is_attested_and_survives_renewal() {
    let (_dir, ca) = temp_ca();
    let (key, grant) = (generate_key(), Grant::default().with_name("db-1").with_role("db"));
    let invite = ca.invite_with("ca:1", 1, HOUR, &grant, NOW).expect("grant is valid");
    let first =
        parse(&ca, &enrol(&ca, &invite, &key, NOW).expect("enrolment succeeds").certificate);
    assert_eq!(first.grant(), grant);
    let renewed = renew(&ca, &(key, first.clone()), NOW + DAY * 200).expect("renewal succeeds");
    assert!(renewed.supersedes(&first) && renewed.grant() == grant);
}

#[test]
fn second_invite_does_not_change_the_grant_of_a_renewable_member() {
    let (_dir, ca) = temp_ca();
    let grant = Grant::default().with_name("db-1").with_role("db");
    let (key, old) = member(&ca, &grant, NOW);
    assert_eq!(ca.find("DB-1", NOW).ok(), Some(old.id));
    let web = Grant::default().with_role("web");
    for (now, expected) in [(NOW + DAY, &grant), (NOW + DAY * 999, &web)] {
        let invite = ca.invite_with("ca:1", 1, HOUR, &web, now).expect("grant is valid");
        let enrolled = ca.enrol(&invite.secret, &generate_csr(&key), None, "", now);
        let new = parse(&ca, &enrolled.expect("invite is open").certificate);
        assert_eq!((new.id, &new.grant()), (old.id, expected));
    }
}

#[test]
fn name_is_unique_until_its_holder_is_gone() {
    let (_dir, ca) = temp_ca();
    let named = |name| Grant::default().with_name(name);
    let invite = |name, uses, now| ca.invite_with("ca:1", uses, HOUR, &named(name), now);
    assert!(matches!(invite("a", 2, NOW), Err(CaError(Reason::SharedName))));
    assert!(matches!(invite("m-a", 1, NOW), Err(CaError(Reason::Grant(_)))));
    invite("a", 1, NOW).expect("name is free");
    assert!(matches!(invite("A", 1, NOW), Err(CaError(Reason::NameOfInvite { .. }))));
    let later = NOW + DAY;
    let (_, holder) = member(&ca, &named("a"), later);
    assert!(matches!(
        invite("a", 1, holder.not_after + DAY),
        Err(CaError(Reason::NameOfMember { .. }))
    ));
    ca.revoke(&holder.id, "", later).expect("revocation succeeds");
    invite("a", 1, later).expect("name is free again");
}

#[test]
fn r18_expired_certificate_renews_only_within_the_grace_period() {
    let (_dir, ca) = temp_ca();
    ca.set_grace(DAY).expect("write succeeds");
    let lasting = member(&ca, &Grant::default(), NOW);
    let ephemeral = member(&ca, &Grant::default().ephemeral(), NOW);

    assert_eq!(ephemeral.1.not_after, NOW + MINUTE * 50);
    assert!(matches!(renew(&ca, &ephemeral, NOW + MINUTE * 61), Err(Refusal::NotRenewable)));

    let end = lasting.1.not_after + DAY;
    assert!(matches!(renew(&ca, &lasting, end + HOUR), Err(Refusal::NotRenewable)));
    renew(&ca, &lasting, end).expect("grace period has not ended");

    // A read-only directory keeps presenting its first certificate.
    renew(&ca, &lasting, end + DAY * 200).expect("latest certificate is valid");
}

#[test]
fn r20_lifetime_must_cover_the_clock_skew() {
    let (_dir, ca) = temp_ca();
    assert!(matches!(ca.set_lifetime(MINUTE * 39), Err(CaError(Reason::ShortLifetime(_)))));
    ca.set_lifetime(MINUTE * 40).expect("lifetime is four times the skew");
}

#[test]
fn r18_restored_ca_recognises_its_certificates_and_merges_its_revocations() {
    let (dir, ca) = temp_ca();
    let (_copy, restored) = backup(&dir);
    let grant = Grant::default().with_role("db");
    let good = member(&ca, &grant, NOW);
    let bad = member(&ca, &grant, NOW);
    let list = ca.revoke(&bad.1.id, "", NOW).expect("revocation succeeds");

    let later = NOW + DAY * 200;
    let renewed = renew(&restored, &good, later).expect("certificate is recognised");
    assert_eq!((renewed.id, renewed.grant()), (good.1.id, grant));

    // The revoked member is faster than the members that hold the list.
    let sneaked = renew(&restored, &bad, later).expect("revocation is not known yet");
    assert!(restored.merge(list.signed().bytes(), "", later).expect("write succeeds"));
    assert!(matches!(renew(&restored, &bad, later), Err(Refusal::Revoked)));
    let entries = restored.revocations().expect("read succeeds").entries();
    assert_eq!((entries[0].id, entries[0].until), (bad.1.id, sneaked.not_after + RENEWAL_GRACE));

    let mut forged =
        ca.revoke(&good.1.id, "", NOW).expect("revocation succeeds").signed().bytes().to_vec();
    *forged.last_mut().expect("list is not empty") ^= 1;
    assert!(!restored.merge(&forged, "", later).expect("read succeeds"));
}

#[test]
fn r18_renewal_supersedes_a_presented_certificate_that_a_restore_has_lost() {
    let (dir, ca) = temp_ca();
    let (_copy, restored) = backup(&dir);
    let now = NOW + DAY * 2;
    let (key, first) = member(&ca, &Grant::default(), now);
    let mut holder = (key, first.clone());

    // All clocks fall a day behind. The restored CA learns only of the certificate from that
    // period.
    holder.1 = renew(&ca, &holder, NOW + DAY).expect("renewal succeeds");
    renew(&restored, &holder, NOW + DAY).expect("certificate is recognised");

    // When the clocks are corrected, the member returns to its first certificate.
    holder.1 = first;
    let renewed = renew(&restored, &holder, now).expect("renewal succeeds");
    assert!(renewed.supersedes(&holder.1));

    let repeated = renew(&restored, &holder, now + HOUR).expect("renewal succeeds");
    assert_eq!(repeated.not_before, renewed.not_before, "one certificate earns one renewal");
}

#[test]
fn r18_postdated_certificate_does_not_lift_the_limit_on_renewals() {
    let (_dir, ca) = temp_ca();
    let holder = member(&ca, &Grant::default(), NOW);
    renew(&ca, &holder, NOW + DAY * 200).expect("renewal succeeds");

    let corrected = renew(&ca, &holder, NOW + HOUR).expect("renewal succeeds");
    let repeated = renew(&ca, &holder, NOW + DAY).expect("renewal succeeds");
    assert_eq!(repeated.not_before, corrected.not_before);
}

#[test]
fn r9_restored_ca_does_not_claim_that_a_newcomer_is_alone() {
    let (dir, _ca) = temp_ca();
    let (_copy, restored) = backup(&dir);
    let invite = invite(&restored, 9);
    assert_eq!(join(&restored, &invite, 1, NOW).1.contacts.others, None);
    run_until(&restored, NOW + MINUTE);
    assert_eq!(join(&restored, &invite, 2, NOW + MINUTE).1.contacts.others, Some(1));
}

#[test]
fn r9_restore_over_the_existing_file_is_detected() {
    let (dir, ca) = temp_ca();
    drop(ca);
    let path = dir.path().join(DATABASE_FILE);
    let saved = fs::read(&path).expect("read succeeds");

    let ca = Ca::open(dir.path()).expect("CA opens");
    assert_eq!(join(&ca, &invite(&ca, 1), 1, NOW).1.contacts.others, Some(0));
    drop(ca);

    fs::write(&path, saved).expect("write succeeds");
    let ca = Ca::open(dir.path()).expect("CA opens");
    assert_eq!(join(&ca, &invite(&ca, 1), 1, NOW).1.contacts.others, None);
}

#[test]
fn r18_restored_ca_rotates_only_after_check_ins_and_keeps_later_members() {
    let (dir, ca) = temp_ca();
    let (_copy, restored) = backup(&dir);
    let online = member(&ca, &Grant::default(), NOW);
    let offline = member(&ca, &Grant::default(), NOW);

    renew(&restored, &online, NOW).expect("member is recognised");
    assert!(matches!(restored.rotate(HOUR, NOW), Err(CaError(Reason::Restored))));
    let named = restored.invite_with("ca:1", 1, HOUR, &Grant::default().with_name("db-1"), NOW);
    assert!(matches!(named, Err(CaError(Reason::Restored))));

    run_until(&restored, NOW + MINUTE);
    restored.rotate(HOUR, NOW + MINUTE).expect("rotation succeeds");
    assert!(matches!(renew(&restored, &offline, NOW + DAY), Err(Refusal::NotRenewable)));
    assert!(renew(&restored, &offline, NOW + MINUTE * 2).is_ok());
}

#[test]
fn invite_that_a_restore_reopened_does_not_duplicate_a_name() {
    let (dir, ca) = temp_ca();
    let grant = Grant::default().with_name("db-1");
    let invite = ca.invite_with("ca:1", 1, HOUR, &grant, NOW).expect("grant is valid");
    let ((_copy, restored), key) = (backup(&dir), generate_key());
    let enrol = |ca: &Ca, key| ca.enrol(&invite.secret, &generate_csr(key), None, "", NOW);
    let first = parse(&ca, &enrol(&ca, &key).expect("invite is open").certificate);
    renew(&restored, &(key.clone(), first), NOW).expect("member is recognised");
    assert!(matches!(enrol(&restored, &generate_key()), Err(Refusal::NameTaken(_))));
}

#[test]
fn r18_former_root_certificate_renews_after_the_overlap_only_with_its_record() {
    let (dir, ca) = temp_ca();
    let (_copy, thief) = backup(&dir);
    let known = member(&ca, &Grant::default(), NOW);
    ca.rotate(HOUR, NOW).expect("rotation succeeds");

    let forged = member(&thief, &Grant::default(), NOW);
    for now in [NOW, NOW + DAY] {
        assert!(matches!(renew(&ca, &forged, now), Err(Refusal::NotRenewable)));
    }

    // Even during the overlap, the former key can neither take over an id nor add a role.
    let admin = Grant::default().with_role("admin");
    let forge = |key: P256Signer| {
        let der = thief.authority().issue_with(
            &key.public_key(),
            known.1.id,
            (NOW, NOW + DAY * 999),
            9,
            &admin,
        );
        (key, parse(&thief, &der.expect("grant is valid")))
    };
    assert!(matches!(renew(&ca, &forge(generate_key()), NOW), Err(Refusal::NotRenewable)));
    assert_eq!(
        renew(&ca, &forge(known.0.clone()), NOW).expect("key is known").grant(),
        Grant::default()
    );

    ca.rotate(HOUR, NOW + DAY).expect("rotation succeeds");
    let renewed = renew(&ca, &known, NOW + DAY * 2).expect("member is in the database");
    assert!(renewed.id == known.1.id && !renewed.is_issued_by_former());
}

#[test]
fn r18_timing_change_keeps_certificates_and_blocks_no_rotation() {
    let (dir, ca) = temp_ca();
    let (_copy, restored) = backup(&dir);
    let (_, certificate) = member(&ca, &Grant::default(), NOW);

    let to_wan = ParamsChange { preset: Some(Preset::Wan), ..ParamsChange::default() };
    let list = ca.change_params(to_wan, NOW).expect("timing is valid");
    assert_eq!((list.succession(), ca.root().params.patience_ms), (&ca.root().bundle()[..], 8_000));
    assert_eq!(parse(&ca, certificate.der()), certificate);

    restored.recover_root(ca.root().der(), "", NOW).expect("write succeeds");
    assert_eq!(restored.root(), ca.root());

    ca.rotate(HOUR, NOW).expect("rotation is not blocked");
    let slower = ParamsChange { patience: Some(Duration::from_secs(9)), ..ParamsChange::default() };
    ca.change_params(slower, NOW).expect("change is not blocked");
    assert!(parse(&ca, certificate.der()).is_issued_by_former());
}

#[test]
fn r18_value_rate_follows_the_preset_unless_it_was_chosen() {
    let (_dir, ca) = temp_ca();
    let rate_after = |preset, values_rate| {
        let change = ParamsChange { preset: Some(preset), values_rate, patience: None };
        ca.change_params(change, NOW).expect("timing is valid");
        ca.root().params.values_rate
    };

    assert_eq!(rate_after(Preset::Wan, None), 5_000);
    assert_eq!(rate_after(Preset::Wan, Some(2_000)), 2_000);
    assert_eq!(rate_after(Preset::Lan, None), 2_000);
}

#[test]
fn r18_revocations_are_unlimited_and_survive_a_rotation() {
    let (_dir, ca) = temp_ca();
    let id = |n: usize| MemberId(ifrit_core::crypto::hash(b"", &[&n.to_be_bytes()]));
    for page in 0..2 {
        let entry = |n| ifrit_core::records::RevocationEntry {
            id: id(page * REVOKED_MAX + n),
            until: NOW + DAY,
        };
        let entries = (0..REVOKED_MAX).map(entry).collect();
        let list =
            ifrit_core::records::RevocationFields { sequence: 1, entries, succession: Vec::new() }
                .sign(&ca.root().params, &mut ca.authority().key().clone());
        ca.merge(list.expect("list is full").signed().bytes(), "", NOW).expect("write succeeds");
    }

    let (_, stolen) = member(&ca, &Grant::default(), NOW);
    let list = ca.revoke(&stolen.id, "", NOW).expect("revocation succeeds");
    assert_eq!(list.entries().len(), 1, "full lists should not be signed again");

    ca.rotate(HOUR, NOW).expect("rotation succeeds");
    let set = ca.revocations().expect("read succeeds");
    assert_eq!(set.entries().len(), 2 * REVOKED_MAX + 1);
    assert!(set.lists().all(|list| list.signed().verify(&P256Verifier, &ca.root().key)));
}

#[test]
fn ephemeral_members_are_forgotten_and_idle_certificates_are_listed() {
    let (_dir, ca) = temp_ca();
    let invite = ca
        .invite_with("ca:1", 999, DAY, &Grant::default().ephemeral(), NOW)
        .expect("grant is valid");
    for n in 0..40 {
        let now = NOW + MINUTE * 10 * n.into();
        run_until(&ca, now);
        join(&ca, &invite, 1 + n, now);
    }
    let rows = ca.certificates(0, 99, NOW + MINUTE * 390).expect("read succeeds");
    let in_use: Vec<_> = rows.iter().map(|row| row.in_use).collect();
    assert_eq!(in_use, [false, false, false, false, false, false, true], "one hour of members");
}

#[test]
fn command_with_the_clock_ahead_deletes_no_invite_or_ephemeral_member() -> Result<(), Refusal> {
    for has_run in [false, true] {
        let (_dir, ca) = temp_ca();
        let now = NOW + DAY;
        if has_run {
            run_until(&ca, now);
        }
        let open = ca.invite_with("ca:1", 2, DAY, &Grant::default().ephemeral(), now)?;
        enrol(&ca, &open, &generate_key(), now)?;

        ca.invite("ca:1", 1, HOUR, now + DAY * 400)?;

        enrol(&ca, &open, &generate_key(), now)?;
        assert_eq!(ca.revoke_invite(&invite_id(&open), "", now)?.len(), 2);
    }
    Ok(())
}

#[test]
fn second_invite_does_not_hide_a_member_from_the_revocation_of_the_first() {
    let (_dir, ca) = temp_ca();
    let (stolen, own, key) = (invite(&ca, 3), invite(&ca, 3), generate_key());
    let [thief, ..] =
        [(&stolen, &key), (&own, &key), (&own, &generate_key())].map(|(invite, key)| {
            parse(&ca, &enrol(&ca, invite, key, NOW).expect("invite is open").certificate).id
        });
    let rows = ca.certificates(0, 9, NOW).expect("database is readable");
    assert_eq!(rows[1].invite, Some(invite_id(&stolen)));
    assert_eq!(ca.revoke_invite(&invite_id(&stolen), "", NOW).expect("invite exists"), [thief]);
    assert!(ca.revocations().expect("database is readable").contains(&thief));
    assert!(matches!(enrol(&ca, &stolen, &generate_key(), NOW), Err(Refusal::WithdrawnInvite)));
    assert!(matches!(ca.revoke_invite("typo", "", NOW), Err(CaError(Reason::NoInvite(_)))));
}

#[test]
fn withdrawn_role_stays_void_if_a_restored_ca_renews_it() -> Result<(), Refusal> {
    let (dir, ca) = temp_ca();
    let thief = member(&ca, &Grant::default().with_role("db").with_role("web"), NOW);
    let ((_copy, restored), id, db) = (backup(&dir), thief.1.id, ["db".to_owned()]);
    ca.change_roles(&id, &[], &db, NOW)?;
    let (lists, later) = (ca.revocations()?, NOW + DAY * 200);
    let renewed = renew(&restored, &thief, later)?;
    assert!(renewed.grant().has_role("db") && lists.entries().is_empty());
    assert_eq!(lists.grant(&renewed), Grant::default().with_role("web"));
    for list in lists.lists() {
        restored.merge(list.signed().bytes(), "", later)?;
    }
    let merged = restored.revocations()?;
    assert!(merged.lists().flat_map(|list| list.entries()).any(|it| it.until > renewed.not_after));
    assert!(!renew(&restored, &thief, later + DAY * 200)?.grant().has_role("db"));
    Ok(())
}

#[test]
fn each_role_change_yields_a_superseding_certificate() -> Result<(), Refusal> {
    let ((_dir, ca), db) = (temp_ca(), ["db".to_owned()]);
    let mut holder = member(&ca, &Grant::default(), NOW);
    for is_granted in [true, false].repeat(4) {
        let (add, remove) = db.split_at(is_granted.into());
        ca.change_roles(&holder.1.id, add, remove, NOW)?;
        let (lists, renewed) = (ca.revocations()?, renew(&ca, &holder, NOW)?);
        assert!(renewed.supersedes(&holder.1) && !lists.grant(&holder.1).has_role("db"));
        assert_eq!(lists.grant(&renewed).has_role("db"), is_granted);
        holder.1 = renewed;
    }
    Ok(())
}

#[test]
fn unrelated_change_by_a_restored_ca_does_not_undo_a_withdrawal() -> Result<(), Refusal> {
    let (dir, ca) = temp_ca();
    let thief = member(&ca, &Grant::default().with_role("db"), NOW);
    let ((_copy, restored), later) = (backup(&dir), NOW + MINUTE);
    run_until(&restored, later);
    ca.change_roles(&thief.1.id, &[], &["db".into()], NOW)?;
    restored.change_roles(&thief.1.id, &["web".into()], &[], later)?;
    assert!(ca.revocations()?.grant(&renew(&restored, &thief, later)?).roles.iter().eq(["web"]));
    Ok(())
}

#[test]
fn r18_repeated_revocation_outlasts_a_lifetime_that_was_raised_after_the_backup()
-> Result<(), Refusal> {
    let (dir, ca) = temp_ca();
    ca.set_lifetime(DAY)?;
    let holder = member(&ca, &Grant::default(), NOW);
    let (_copy, restored) = backup(&dir);

    ca.set_lifetime(DAY * 365)?;
    let renewed = renew(&ca, &holder, NOW + DAY)?;
    assert!(
        restored.revoke(&renewed.id, "", NOW + DAY)?.until(&renewed.id) >= Some(renewed.not_after)
    );
    Ok(())
}

#[test]
fn longer_grace_period_does_not_duplicate_a_name() -> Result<(), Refusal> {
    let ((_dir, ca), grant) = (temp_ca(), Grant::default().with_name("db-1"));
    let (old, later) = (member(&ca, &grant, NOW), NOW + DAY * 400);
    member(&ca, &grant, later);
    ca.set_grace(DAY * 100)?;
    assert!(matches!(renew(&ca, &old, later), Err(Refusal::NameTaken(_))));
    Ok(())
}

#[test]
fn r18_certificate_from_the_future_is_superseded_once_it_is_valid() {
    let (_dir, ca) = temp_ca();
    let skew = ca.root().params.max_clock_skew();
    let holder = member(&ca, &Grant::default(), NOW + HOUR);
    let (_, postdated) = &holder;

    let corrected = renew(&ca, &holder, NOW).expect("renewal succeeds");
    assert!(corrected.replaces(postdated, NOW, skew));
    assert_eq!(renew(&ca, &holder, NOW + MINUTE).ok(), Some(corrected));

    // A peer that has stored it may spread it again.
    let later = postdated.not_before + MINUTE;
    let renewed = renew(&ca, &holder, later).expect("renewal succeeds");
    assert!(renewed.supersedes(postdated) && renewed.is_current(later, skew));
    assert_eq!(renew(&ca, &holder, later + MINUTE).ok(), Some(renewed));
}

#[test]
fn r18_new_roles_supersede_a_certificate_from_a_clock_that_was_slightly_ahead() {
    let (_dir, ca) = temp_ca();
    let holder = member(&ca, &Grant::default(), NOW + MINUTE * 15);
    let (_, first) = &holder;

    ca.change_roles(&first.id, &["db".into()], &[], NOW).expect("the member is known");
    assert!(renew(&ca, &holder, NOW).expect("renewal succeeds").supersedes(first));
}

#[test]
fn r18_revocation_is_listed_again_once_the_clock_is_set_back() {
    let (_dir, ca) = temp_ca();
    let [(_, revoked), (key, other)] = [(); 2].map(|()| member(&ca, &Grant::default(), NOW));
    let is_listed = || ca.revocations().expect("lists are readable").contains(&revoked.id);
    ca.revoke(&revoked.id, "", NOW).expect("revocation succeeds");

    ca.change_params(ParamsChange::default(), NOW + DAY * 800).expect("a list is signed");
    assert!(!is_listed());

    ca.check_in(other.der(), &generate_csr(&key), None, HOUR, NOW).expect("check-in succeeds");
    assert!(is_listed());
}

#[test]
fn root_does_not_expire_earlier_after_a_rotation_with_the_clock_behind() {
    let (_dir, ca) = temp_ca();
    let not_after = ca.root().not_after;

    let rotated = ca.rotate(DAY, Wall::from_unix_millis(60_000_000)).expect("rotation succeeds");
    assert_eq!(rotated.root.not_after, not_after);
}

#[test]
fn rotation_with_the_clock_behind_does_not_end_the_grace_period() {
    let later = NOW + DAY * 100;
    let behind = NOW + DAY;

    for has_earlier_rotation in [false, true] {
        let (_dir, ca) = temp_ca();
        ca.set_lifetime(DAY * 10).expect("the lifetime is long enough");
        let holder = member(&ca, &Grant::default(), later);
        if has_earlier_rotation {
            ca.rotate(DAY, later).expect("rotation succeeds");
        }

        renew(&ca, &holder, behind).expect("renewal succeeds");
        ca.rotate(DAY, behind).expect("rotation succeeds");
        renew(&ca, &holder, behind).expect("renewal succeeds");

        let renewed = renew(&ca, &holder, later).expect("the first certificate is still valid");
        assert!(renewed.not_after > later);
    }
}

#[test]
fn enrolment_with_the_clock_behind_can_be_repeated_while_the_invite_is_open() {
    let (_dir, ca) = temp_ca();
    let key = generate_key();
    let invite = ca.invite_with("ca:1", 1, HOUR, &Grant::default(), NOW).expect("grant is valid");
    let behind = Wall::from_unix_millis(NOW.as_unix_millis() - (DAY * 400).as_millis() as u64);
    enrol(&ca, &invite, &key, behind).expect("enrolment succeeds");

    assert!(matches!(enrol(&ca, &invite, &key, NOW + DAY), Err(Refusal::ExpiredInvite)));
    assert!(matches!(enrol(&ca, &invite, &generate_key(), NOW), Err(Refusal::UsedUpInvite)));
    let repeated = enrol(&ca, &invite, &key, NOW).expect("the key has consumed the use");
    assert!(parse(&ca, &repeated.certificate).not_after > NOW);
}

#[test]
fn r18_no_certificate_outlasts_one_from_the_future_that_supersedes_it() {
    let (_dir, ca) = temp_ca();
    ca.set_lifetime(HOUR).expect("the lifetime is long enough");
    let holder = member(&ca, &Grant::default(), NOW + HOUR);
    let (_, postdated) = &holder;

    ca.set_lifetime(DAY).expect("the lifetime is long enough");
    assert_eq!(renew(&ca, &holder, NOW).expect("renewal succeeds").not_after, postdated.not_after);

    let renewed = renew(&ca, &holder, NOW + HOUR).expect("renewal succeeds");
    assert!(renewed.supersedes(postdated) && renewed.not_after > postdated.not_after);
}

#[test]
fn r18_certificate_from_the_future_does_not_limit_those_from_the_next_root() {
    let (_dir, ca) = temp_ca();
    let holder = member(&ca, &Grant::default(), NOW + DAY * 60);
    let (_, postdated) = &holder;
    renew(&ca, &holder, NOW).expect("renewal succeeds");

    ca.rotate(DAY * 7, NOW).expect("rotation succeeds");
    let renewed = renew(&ca, &holder, NOW + HOUR).expect("renewal succeeds");
    assert!(renewed.supersedes(&parse(&ca, postdated.der())));
    assert!(renewed.not_after > NOW + DAY * 8, "the certificate should outlast the overlap");
}

#[test]
fn restore_settles_after_a_minute_whatever_the_clock_says() {
    for step in [Wall::from_unix_millis(NOW.as_unix_millis() - 7_200_000), NOW + HOUR * 2] {
        let (dir, _ca) = temp_ca();
        let (_copy, restored) = backup(&dir);

        restored.tick(Now { mono: Mono::ORIGIN, wall: step });
        restored.tick(Now { mono: Mono::from_nanos(1000), wall: NOW });
        assert!(matches!(restored.rotate(HOUR, NOW), Err(CaError(Reason::Restored))));

        restored.tick(Now { mono: Mono::ORIGIN + MINUTE, wall: NOW + MINUTE });
        restored.rotate(HOUR, NOW + MINUTE).expect("a minute has passed");
    }
}

#[test]
fn withdrawal_after_a_restore_supersedes_a_grant_with_a_later_date() -> Result<(), Refusal> {
    let ((dir, ca), db) = (temp_ca(), ["db".to_owned()]);
    let mut holder = member(&ca, &Grant::default().with_role("db"), NOW);
    let (_copy, restored) = backup(&dir);

    let later = NOW + MINUTE * 5;
    ca.change_roles(&holder.1.id, &[], &db, later)?;
    ca.change_roles(&holder.1.id, &db, &[], later)?;
    holder.1 = renew(&ca, &holder, later)?;

    restored.change_roles(&holder.1.id, &[], &db, NOW)?;
    for list in ca.revocations()?.lists() {
        restored.merge(list.signed().bytes(), "", NOW)?;
    }
    assert!(!restored.revocations()?.grant(&holder.1).has_role("db"));
    assert!(!renew(&restored, &holder, NOW)?.grant().has_role("db"));
    Ok(())
}

#[test]
fn timing_that_is_set_after_a_restore_supersedes_a_root_with_a_later_date() -> Result<(), CaError> {
    let (dir, ca) = temp_ca();
    let (_copy, restored) = backup(&dir);
    let patience = |secs| ParamsChange {
        patience: Some(Duration::from_secs(secs)),
        ..ParamsChange::default()
    };

    ca.change_params(patience(5), NOW + MINUTE * 5)?;
    restored.change_params(patience(7), NOW)?;
    restored.recover_root(ca.root().der(), "", NOW)?;

    assert_eq!(restored.root().params.patience_ms, 7000);
    assert!(restored.root().not_before > ca.root().not_before);
    Ok(())
}

#[test]
fn root_that_has_expired_can_be_replaced() -> Result<(), Refusal> {
    let (_dir, ca) = temp_ca();
    let end = ca.root().not_after;
    let holder =
        member(&ca, &Grant::default(), Wall::from_unix_millis(end.as_unix_millis() - 86_400_000));

    let later = end + DAY;
    assert!(matches!(
        ca.change_params(ParamsChange::default(), later),
        Err(CaError(Reason::RootExpired))
    ));
    ca.rotate(DAY * 30, later)?;
    assert!(!parse(&ca, holder.1.der()).is_current(later, MINUTE));
    assert!(renew(&ca, &holder, later)?.is_current(later, MINUTE));
    Ok(())
}

#[test]
fn superseded_certificates_are_deleted_once_they_have_ended() -> Result<(), Refusal> {
    let (_dir, ca) = temp_ca();
    ca.set_lifetime(HOUR)?;
    let (invite, key) = (invite(&ca, 1), generate_key());
    let first = parse(&ca, &enrol(&ca, &invite, &key, NOW)?.certificate);

    let (holder, mut now) = ((key, first), NOW);
    for _ in 0..40 {
        now = now + MINUTE * 35;
        run_until(&ca, now);
        renew(&ca, &holder, now)?;
    }

    assert!(ca.certificates(0, 99, now)?.len() <= 3);
    assert_eq!(ca.revoke_invite(&invite_id(&invite), "", now)?, [holder.1.id]);
    assert!(matches!(renew(&ca, &holder, now), Err(Refusal::Revoked)));
    Ok(())
}

#[test]
fn ambiguous_prefix_selects_no_member() {
    let (_dir, ca) = temp_ca();
    let mut ids = [(); 2].map(|()| [7; 32]);
    ids[1][31] = 8;

    for (id, key) in ids.map(MemberId).into_iter().zip([(); 2].map(|()| generate_key())) {
        let der = ca.authority().issue(&key.public_key(), id, NOW, NOW + DAY, 9);
        ca.renew(&der, &generate_csr(&key), "", NOW).expect("the certificate is recognised");
    }
    assert!(matches!(
        ca.find(&MemberId(ids[0]).base32()[..8], NOW),
        Err(CaError(Reason::Ambiguous(_)))
    ));
}

#[test]
fn roles_of_a_revoked_member_do_not_change() {
    let (_dir, ca) = temp_ca();
    let (_, revoked) = member(&ca, &Grant::default(), NOW);
    ca.revoke(&revoked.id, "", NOW).expect("revocation succeeds");

    assert!(ca.change_roles(&revoked.id, &["db".into()], &[], NOW).is_err());
}

#[test]
fn former_key_binds_no_second_key_to_a_member_of_a_restored_ca() {
    let (dir, thief) = temp_ca();
    let (_, known) = member(&thief, &Grant::default(), NOW);
    let (_copy, ca) = backup(&dir);
    run_until(&ca, NOW + MINUTE);
    ca.rotate(DAY, NOW + MINUTE).expect("rotation succeeds");

    let key = generate_key();
    let der = thief.authority().issue(&key.public_key(), known.id, NOW, NOW + DAY, 9);
    assert!(matches!(
        renew(&ca, &(key, parse(&thief, &der)), NOW + MINUTE),
        Err(Refusal::NotRenewable)
    ));
}

#[test]
fn lineage_of_roots_is_kept() {
    let (_dir, ca) = temp_ca();
    for day in 0..3 {
        ca.rotate(HOUR, NOW + DAY * day).expect("rotation succeeds");
    }
    assert_eq!(ca.lineage().expect("read succeeds").len(), 2);
}

#[test]
fn r18_renewal_is_valid_at_the_moment_when_a_certificate_from_the_future_becomes_valid() {
    let (_dir, ca) = temp_ca();
    let skew = ca.root().params.max_clock_skew();
    let holder = member(&ca, &Grant::default(), NOW + HOUR);
    renew(&ca, &holder, NOW).expect("renewal succeeds");

    let now = NOW + (holder.1.not_before.since(NOW) - skew);
    assert!(renew(&ca, &holder, now).expect("renewal succeeds").is_current(now, skew));
}

#[test]
fn grant_after_a_restore_supersedes_a_lost_withdrawal() -> Result<(), Refusal> {
    for now in [NOW, NOW + MINUTE * 9] {
        let ((dir, ca), db) = (temp_ca(), ["db".to_owned()]);
        let holder = member(&ca, &Grant::default().with_role("db"), NOW);
        let (_copy, restored) = backup(&dir);
        ca.change_roles(&holder.1.id, &[], &db, NOW + MINUTE * 5)?;

        restored.change_roles(&holder.1.id, &db, &[], now)?;
        for list in ca.revocations()?.lists() {
            restored.merge(list.signed().bytes(), "", now)?;
        }
        let renewed = renew(&restored, &holder, now)?;
        assert!(restored.revocations()?.grant(&renewed).has_role("db"));
    }
    Ok(())
}

#[test]
fn former_key_does_not_make_a_restored_ca_revise_the_roles_of_another_member() -> Result<(), Refusal>
{
    let (dir, thief) = temp_ca();
    let (_, victim) = member(&thief, &Grant::default(), NOW);
    let (_copy, ca) = backup(&dir);

    run_until(&ca, NOW + MINUTE);
    let revision = ca.change_roles(&victim.id, &["db".into()], &[], NOW + MINUTE)?.revision;
    ca.rotate(DAY, NOW + MINUTE)?;

    let (key, mut id, mut grant) = (generate_key(), victim.id, Grant::default());
    id.0[0] ^= 1;
    grant.revision = u64::MAX - 1;
    let der = thief.authority().issue_with(&key.public_key(), id, (NOW, NOW + DAY), 9, &grant);
    renew(&ca, &(key, parse(&thief, &der.expect("grant is valid"))), NOW + MINUTE)?;

    assert!(ca.revocations()?.role_changes(&victim.id).all(|change| change.revision == revision));
    Ok(())
}

#[test]
fn roles_that_no_longer_fit_after_a_restore_block_no_renewal() -> Result<(), Refusal> {
    let (dir, ca) = temp_ca();
    let mut holder = member(&ca, &Grant::default().with_role("db"), NOW);
    let (id, (_copy, restored)) = (holder.1.id, backup(&dir));

    let role = |prefix, n| [format!("{prefix}{n:030}")];
    let later = NOW + MINUTE * 5;
    let count =
        (0..).take_while(|n| ca.change_roles(&id, &role("a", *n), &[], later).is_ok()).count();
    holder.1 = renew(&ca, &holder, later)?;

    restored.change_roles(&id, &role("b", 0), &["db".into()], NOW)?;
    let grant = renew(&restored, &holder, NOW)?.grant();
    assert_eq!((grant.roles.len(), grant.has_role("db")), (count, false));
    Ok(())
}

#[test]
fn r18_revocation_outlasts_a_certificate_from_the_future_that_a_restore_has_lost()
-> Result<(), Refusal> {
    let (dir, ca) = temp_ca();
    let holder = member(&ca, &Grant::default(), NOW);
    let (_copy, restored) = backup(&dir);
    let lost = renew(&ca, &holder, NOW + DAY * 300)?;

    let id = holder.1.id;
    assert!(restored.revoke(&id, "", NOW)?.until(&id) >= Some(lost.not_after));

    let (_, later) = member(&ca, &Grant::default(), NOW + DAY * 300);
    assert!(restored.revoke_unknown(&later.id, "", NOW)?.until(&later.id) >= Some(later.not_after));
    Ok(())
}

#[test]
fn ephemeral_member_keeps_a_granted_role_if_it_enrols_again() -> Result<(), Refusal> {
    let (_dir, ca) = temp_ca();
    let key = generate_key();
    let invite = ca.invite_with("ca:1", 9, DAY, &Grant::default().ephemeral(), NOW)?;
    let id = parse(&ca, &enrol(&ca, &invite, &key, NOW)?.certificate).id;
    ca.change_roles(&id, &["web".into()], &[], NOW)?;

    let again = parse(&ca, &enrol(&ca, &invite, &key, NOW + HOUR * 2)?.certificate);
    assert_eq!(again.id, id);
    assert!(again.grant().has_role("web"));
    Ok(())
}

#[test]
fn operator_is_warned_about_the_dates_of_the_root() -> Result<(), CaError> {
    let (_dir, ca) = temp_ca();
    let warning = |now| ca.root_warning(now).map(Option::unwrap_or_default);
    assert_eq!(warning(NOW)?, "");
    assert!(warning(NOW + (ROOT_VALIDITY - DAY * 30))?.contains("expires in"));
    assert!(warning(NOW + ROOT_VALIDITY + DAY)?.contains("has expired"));

    ca.rotate(HOUR, NOW + DAY * 400)?;
    assert!(warning(NOW)?.contains("the previous key is accepted"));

    ca.rotate(HOUR, NOW)?;
    assert_eq!(warning(NOW)?, "");
    Ok(())
}

#[test]
fn name_that_a_restore_has_duplicated_is_reported_and_selects_no_member() -> Result<(), Refusal> {
    let (dir, ca) = temp_ca();
    let (_copy, restored) = backup(&dir);
    let grant = Grant::default().with_name("db-1");
    let lost = member(&ca, &grant, NOW);

    let now = NOW + HOUR;
    run_until(&restored, now);
    let (_, replacement) = member(&restored, &grant, now);
    renew(&restored, &lost, now)?;

    assert!(matches!(restored.find("db-1", now), Err(CaError(Reason::Ambiguous(_)))));
    assert_eq!(restored.name_warnings(now)?.len(), 1);
    assert_eq!(restored.health().next_review, Mono::ORIGIN + HOUR + REVIEW_DELAY);

    restored.revoke(&lost.1.id, "", now)?;
    assert_eq!(restored.find("db-1", now)?, replacement.id);
    assert!(restored.name_warnings(now)?.is_empty());
    Ok(())
}
