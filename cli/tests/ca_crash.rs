//! Repeatedly kills the CA during concurrent enrolments. It must never lose a confirmed enrolment
//! or issue a duplicate certificate.
//!
//! `IFRIT_KILLS=500 cargo test --test command ca_crash:: -- --ignored` overrides the number of
//! kills. Add `--nocapture` to print statistics.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Ca, World, pause, wait_for};
use ifrit_ca as ca;
use ifrit_core::Wall;
use ifrit_driver::enrol::{self, EnrolErrorKind};
use ifrit_node::pki::{Invite, generate_key};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// Number of concurrent enrolment threads.
const NEWCOMERS: usize = 6;
/// Number of uses per invite, fewer than the number of enrolment attempts.
const USES: u32 = 3;

/// Maps each certificate received by a new member to the id of the invite that was used.
type Received = Mutex<BTreeMap<Vec<u8>, String>>;

fn wall() -> Wall {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    Wall::from_unix_millis(since.as_millis() as u64)
}

/// Enrols new members with the current invite until `stop` is set. Retries with the same key when a
/// response is lost.
fn enrol_repeatedly(
    invite: &Mutex<Invite>,
    stop: &AtomicBool,
    received: &Received,
    lost: &AtomicUsize,
) {
    let mut key = generate_key();
    let mut retry_invite = None;
    while !stop.load(Relaxed) {
        let invite = retry_invite.clone().unwrap_or_else(|| invite.lock().unwrap().clone());
        match enrol::request(&invite, &key, None, wall()) {
            Ok(enrolment) => {
                let der = enrolment.identity.certificate.der().to_vec();
                received.lock().unwrap().insert(der, ca::invite_id(&invite));
                key = generate_key();
                retry_invite = None;
            }
            // After a lost response, a retry with the same key and invite must yield the same
            // result.
            Err(error)
                if matches!(
                    error.kind(),
                    EnrolErrorKind::Unreachable | EnrolErrorKind::Unavailable
                ) =>
            {
                lost.fetch_add(1, Relaxed);
                retry_invite = Some(invite);
                pause(Duration::from_millis(5));
            }
            Err(error) if error.to_string().contains("used up") => {
                retry_invite = None;
                pause(Duration::from_millis(2));
            }
            Err(error) => panic!("{error}"),
        }
    }
}

#[test]
fn killed_ca_never_loses_certificates_or_overuses_invites() {
    kill_during_enrolments(8);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn ca_survives_many_kills() {
    kill_during_enrolments(std::env::var("IFRIT_KILLS").map_or(50, |kills| kills.parse().unwrap()));
}

fn kill_during_enrolments(kills: usize) {
    let world = World::new();
    let mut ca = Ca::init(&world, "ca");
    let new_invite = |ca: &Ca| -> Invite { ca.invite(&world, &["--uses", "3"]).parse().unwrap() };
    ca.start(&world, &[]);
    let invite = Mutex::new(new_invite(&ca));
    let (stop, received, lost) = (AtomicBool::new(false), Received::default(), AtomicUsize::new(0));
    let mut created = BTreeSet::from([ca::invite_id(&invite.lock().unwrap())]);
    std::thread::scope(|scope| {
        for _ in 0..NEWCOMERS {
            scope.spawn(|| enrol_repeatedly(&invite, &stop, &received, &lost));
        }
        for kill in 0..kills {
            // Ensure that some kills follow a completed enrolment, even on a slow machine.
            if kill % 4 == 0 {
                let current = ca::invite_id(&invite.lock().unwrap());
                wait_for("a new member has enrolled", || {
                    received.lock().unwrap().values().any(|invite| *invite == current).then_some(())
                });
            }
            // Kill the CA after a random delay, which may fall during its first request or many
            // requests later.
            let random = u64::from_le_bytes(generate_key().scalar()[..8].try_into().unwrap());
            pause(Duration::from_micros(random % 60_000));
            ca.stop();
            // Alternate between creating the invite while the CA is running and while it is
            // stopped.
            if kill % 2 == 0 {
                ca.start(&world, &[]);
            }
            let next = new_invite(&ca);
            created.insert(ca::invite_id(&next));
            *invite.lock().unwrap() = next;
            if kill % 2 == 1 {
                ca.start(&world, &[]);
            }
        }
        stop.store(true, Relaxed);
    });
    ca.stop();

    let received = received.into_inner().unwrap();
    let database = ca::Ca::open(ca.dir.as_ref()).unwrap();
    let (mut rows, mut after) = (Vec::new(), 0);
    while let page @ [.., last] = &database.certificates(after, 1000, wall()).unwrap()[..] {
        after = last.serial;
        rows.extend_from_slice(page);
    }
    let issued: BTreeSet<_> = rows.iter().map(|row| row.id.clone()).collect();
    println!(
        "{kills} kills: {} certificates issued, {} received, {} requests lost or refused, {} invites",
        rows.len(),
        received.len(),
        lost.load(Relaxed),
        created.len()
    );
    assert!(received.len() >= kills.div_ceil(4), "every fourth invite should have been used");
    let mut ids = BTreeSet::new();
    for (der, invite) in &received {
        let certificate =
            ifrit_core::certificate::Certificate::parse(der, &database.root()).unwrap();
        let row = rows.iter().find(|row| row.id == certificate.id.to_string());
        let row = row.unwrap_or_else(|| {
            panic!("{} was issued but is missing from the database", certificate.id)
        });
        assert_eq!(row.invite.as_ref(), Some(invite));
        assert_eq!(row.not_after_ms, certificate.not_after.as_unix_millis());
        assert!(ids.insert(certificate.id), "duplicate member id");
    }
    assert_eq!(issued.len(), rows.len(), "each key should get exactly one certificate");
    let serials: BTreeSet<_> = rows.iter().map(|row| row.serial).collect();
    assert_eq!(serials.len(), rows.len());
    // No invite exceeded its use limit, and each invite's counter matches its enrolments.
    let listed = database.invites(0, 100_000, wall()).unwrap();
    assert_eq!(
        listed.iter().map(|row| row.id.clone()).collect::<BTreeSet<_>>(),
        created,
        "an invite was lost"
    );
    for row in listed {
        let admitted = rows.iter().filter(|issued| issued.invite.as_ref() == Some(&row.id)).count();
        assert!(admitted as u32 <= USES, "{row:?} admitted {admitted}");
        assert_eq!(row.left, USES - admitted as u32, "{row:?} admitted {admitted}");
    }
}
