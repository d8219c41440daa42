use super::*;
use crate::pki::{authority::Authority, identity::generate_key};
use ifrit_core::{ClusterId, MemberId, crypto::Signer, params::ClusterSpec};

const ISSUED: Wall = Wall::from_unix_millis(1_767_225_600_000);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_hours(24);
/// Time from issue until the root is rotated.
const ROTATED: Duration = Duration::from_hours(40 * 24);
const ROOT_BEGIN: Wall = Wall::from_unix_millis(ISSUED.as_unix_millis() - 86_400_000);

fn authority() -> Authority {
    let spec = ClusterSpec::default();
    Authority::create(generate_key(), ClusterId([1; 32]), &spec, ROOT_BEGIN, ISSUED + DAY * 100)
        .unwrap()
}

fn identity(ca: &Authority, lifetime: Duration) -> Identity {
    let (key, skew) = (generate_key(), u64::from(ca.root().params.max_clock_skew_s) * 1000);
    let der = ca.issue(
        &key.public_key(),
        MemberId([9; 32]),
        Wall::from_unix_millis(ISSUED.as_unix_millis() - skew),
        ISSUED + lifetime,
        2,
    );
    Identity::new(ca.root().der(), &der, key).unwrap()
}

fn schedule_for(identity: Identity, seed: u8) -> CaSchedule {
    CaSchedule::new(Some("ca:1".into()), identity, &RngSeed([seed; 32]), Mono::ORIGIN)
}

fn schedule(lifetime: Duration, seed: u8) -> CaSchedule {
    schedule_for(identity(&authority(), lifetime), seed)
}

/// Returns the authority that replaces `ca` at `after`, backdated as by the real CA.
fn successor(ca: &Authority, after: Duration, overlap: Duration) -> Authority {
    let skew = ca.root().params.max_clock_skew();
    ca.successor(
        generate_key(),
        ISSUED + (after - skew),
        ISSUED + DAY * 100,
        ISSUED + after + overlap,
    )
    .unwrap()
}

/// Returns the schedule for a 90-day certificate whose root is trusted for `overlap` after a
/// rotation.
fn rotated(overlap: Duration, seed: u8) -> CaSchedule {
    let ca = authority();
    let identity = identity(&ca, DAY * 90);
    let der = identity.certificate.der().to_vec();
    let next = successor(&ca, ROTATED, overlap);
    let mut schedule = schedule_for(identity, seed);
    schedule.update_identity(next.root(), &Certificate::parse(&der, next.root()).unwrap());
    schedule
}

fn at(after: Duration) -> Now {
    Now { mono: Mono::ORIGIN + after, wall: ISSUED + after }
}

fn settled(live: usize) -> MemberStatus {
    MemberStatus {
        addr: None,
        live,
        has_joined: true,
        is_settled: true,
        role_change: None,
        joins_within: None,
    }
}

/// Advances time to the next request, and completes it.
fn next_request(
    schedule: &mut CaSchedule,
    mut now: Duration,
    status: MemberStatus,
) -> (Duration, CaRequestKind) {
    while schedule.poll(at(now), status.clone()).is_none() {
        now = schedule.deadline().unwrap().since(Mono::ORIGIN).max(now);
    }
    (now, schedule.on_response().unwrap())
}

/// Fails every renewal between `from` and `until`, and returns the times of the attempts.
fn failed_renewals(mut schedule: CaSchedule, from: Duration, until: Duration) -> Vec<Duration> {
    (schedule.check_in_at, schedule.draw_at) = (Mono::NEVER, Mono::NEVER);
    let mut attempts = Vec::new();
    while attempts.last().is_none_or(|last| *last < until) {
        let (now, kind) =
            next_request(&mut schedule, attempts.last().copied().unwrap_or(from), settled(1));
        assert_eq!(kind, CaRequestKind::Renew);
        schedule.on_renewal_failed(at(now), "unreachable");
        attempts.push(now);
    }
    attempts
}

/// Returns the times of the first `count` check-ins.
fn check_ins(status: MemberStatus, count: usize) -> Vec<Duration> {
    let (mut schedule, mut now) = (schedule(DAY * 90, 1), Duration::ZERO);
    let next = || {
        let kind;
        (now, kind) = next_request(&mut schedule, now, status.clone());
        assert!(matches!(kind, CaRequestKind::CheckIn { .. }));
        now
    };
    std::iter::repeat_with(next).take(count).collect()
}

fn spread(times: &[Duration]) -> Duration {
    *times.iter().max().unwrap() - *times.iter().min().unwrap()
}

#[test]
fn r18_renewal_is_at_a_random_point_after_half_of_the_lifetime() {
    let due: Vec<_> =
        (0..20).map(|seed| schedule(DAY, seed).renewal(ISSUED).since(ISSUED)).collect();
    assert!(due.iter().all(|due| (DAY / 2..=DAY * 2 / 3).contains(due)), "{due:?}");
    assert!(spread(&due) > DAY / 12, "{due:?}");
}

#[test]
fn r18_failed_renewal_is_retried_within_30_s_however_long_the_fault_lasts() {
    let attempts = failed_renewals(schedule(DAY, 1), Duration::ZERO, DAY * 2);
    let mut waits = attempts.array_windows().map(|[a, b]| *b - *a);
    assert!(waits.all(|wait| (FAILED_INTERVAL / 2..Duration::from_secs(30)).contains(&wait)));
}

#[test]
fn r18_requests_that_time_out_are_repeated_within_23_s_of_their_start() {
    let (timeout, bound) = (Duration::from_secs(20), Duration::from_secs(23));

    for seed in 0..20 {
        let mut schedule = schedule(DAY, seed);
        let (began, kind) = next_request(&mut schedule, DAY * 2, settled(100));
        assert_eq!(kind, CaRequestKind::Renew);
        schedule.on_renewal_failed(at(began + timeout), "timed out");
        assert!(schedule.retry_at.unwrap() <= at(began + bound).mono);

        schedule.check_in_at = Mono::NEVER;
        schedule.repeat_check_in(100);
        assert!(schedule.check_in_at <= at(began + bound).mono);

        schedule.is_first_check_in = false;
        schedule.check_in_at = at(began).mono;
        let (_, kind) = next_request(&mut schedule, began + timeout, settled(100));
        assert!(matches!(kind, CaRequestKind::CheckIn { .. }), "an overdue check-in gets its turn");
    }
}

#[test]
fn r18_failed_renewals_of_a_large_cluster_reach_the_ca_ten_times_per_second() {
    let mut schedule = schedule(DAY, 1);
    let (now, kind) = next_request(&mut schedule, DAY, settled(10_000));
    assert_eq!(kind, CaRequestKind::Renew);

    schedule.on_renewal_failed(at(now), "unreachable");
    let wait = schedule.retry_at.unwrap().since(at(now).mono);
    assert!((500..1500).contains(&wait.as_secs()), "{wait:?}");
}

#[test]
fn r18_certificate_is_renewed_at_once_after_a_second_rotation() {
    let ca = authority();
    let identity = identity(&ca, DAY * 90);
    let first = successor(&ca, ROTATED, DAY * 30);
    let certificate = Certificate::parse(identity.certificate.der(), first.root()).unwrap();

    let mut schedule = schedule_for(identity, 1);
    schedule.update_identity(first.root(), &certificate);
    assert!(!schedule.needs_renewal(ISSUED + ROTATED));

    schedule.update_identity(successor(&first, ROTATED, DAY * 30).root(), &certificate);
    assert!(schedule.needs_renewal(ISSUED + ROTATED));
}

#[test]
fn r18_certificate_is_renewed_at_once_after_a_rotation_that_is_dated_in_the_future() {
    assert!(rotated(DAY * 30, 1).needs_renewal(ISSUED + DAY));
}

#[test]
fn r18_retries_are_steady_after_a_rotation_that_is_dated_past_the_certificate() {
    let ca = authority();
    let identity = identity(&ca, DAY);
    let der = identity.certificate.der().to_vec();
    let next = successor(&ca, ROTATED, DAY);
    let mut schedule = schedule_for(identity, 1);
    schedule.update_identity(next.root(), &Certificate::parse(&der, next.root()).unwrap());

    let attempts = failed_renewals(schedule, Duration::ZERO, DAY);
    assert!(attempts.array_windows().all(|[a, b]| *b - *a >= FAILED_INTERVAL / 2));
}

#[test]
fn r18_renewals_are_spread_over_the_first_half_of_a_rotation() {
    let overlap = DAY * 7;
    let due: Vec<_> = (0..20)
        .map(|seed| rotated(overlap, seed).renewal(ISSUED + ROTATED).since(ISSUED + ROTATED))
        .collect();

    assert!(due.iter().all(|due| *due <= overlap / 2), "{due:?}");
    assert!(spread(&due) > overlap / 4, "{due:?}");
}

#[test]
fn r18_retries_are_frequent_during_a_short_rotation_and_steady_afterwards() {
    let overlap = Duration::from_secs(60);
    let attempts = failed_renewals(rotated(overlap, 1), ROTATED, ROTATED + overlap + HOUR);

    let within = attempts.iter().filter(|at| **at < ROTATED + overlap).count();
    assert!((8..100).contains(&within), "{attempts:?}");
    assert!(attempts.len() - within < 300, "{attempts:?}");
}

#[test]
fn r18_only_a_newer_certificate_is_installed() {
    let mut schedule = schedule(HOUR, 1);
    let same = schedule.identity.certificate.clone();
    let mut later = identity(&authority(), DAY).certificate;
    later.not_before = later.not_before + HOUR;

    assert!(schedule.on_renewed(at(HOUR), &later));
    assert!(!schedule.on_renewed(at(HOUR), &same));
    assert!(schedule.retry_at.is_some());
}

#[test]
fn check_in_rate_is_independent_of_the_cluster_size() {
    for members in [1, 30] {
        let times = check_ins(settled(members), 40);
        assert!(times[0] <= FIRST_CHECK_IN_DELAY_MAX);
        let each = times[39] / 40 / members as u32;
        let expected = DRAW_INTERVAL / (DRAWN as u32 + 1)..CLUSTER_INTERVAL;
        assert!(expected.contains(&each), "{each:?}");
    }
}

/// Returns the longest time without a check-in during the first hour of `members` members that
/// start together. All but `survivors` of them are reported down after five minutes.
fn longest_gap(members: u8, survivors: u8) -> Duration {
    let (identity, crash) = (identity(&authority(), DAY * 90), Duration::from_secs(300));
    let mut times = vec![Duration::ZERO, HOUR];
    for member in 0..members {
        let (mut schedule, mut now) = (schedule_for(identity.clone(), member), Duration::ZERO);
        while now < if member < survivors { HOUR } else { crash } {
            let live = if now < crash { members } else { survivors };
            if schedule.poll(at(now), settled(live.into())).is_some() {
                schedule.on_response();
                times.push(now);
            }
            now = schedule.deadline().unwrap().since(Mono::ORIGIN);
        }
    }
    times.sort();
    times.array_windows().map(|[a, b]| *b - *a).max().unwrap()
}

#[test]
fn some_member_checks_in_every_minute_after_a_mass_start_or_crash() {
    let gaps = [(1, 1), (30, 30), (250, 250), (250, 3)].map(|(all, left)| longest_gap(all, left));
    assert!(gaps.iter().all(|gap| *gap <= Duration::from_secs(60)), "{gaps:?}");
}

/// The CA does not record a check-in within 4 s of the last one, and would keep the old deadline.
#[test]
fn draw_never_directly_follows_a_check_in() {
    let times = check_ins(settled(3), 200);
    let shortest = times.array_windows().map(|[a, b]| *b - *a).min().unwrap();
    assert!(shortest >= Duration::from_secs(5), "{shortest:?}");
}

#[test]
fn unconfirmed_member_checks_in_every_minute() {
    let times = check_ins(MemberStatus { is_settled: false, ..settled(3) }, 200);
    let longest = times.array_windows().map(|[a, b]| *b - *a).max().unwrap();
    assert!(longest <= Duration::from_secs(60), "{longest:?}");
}

#[test]
fn departure_is_reported_once_after_the_request_in_flight() {
    let (mut schedule, now) = (schedule(DAY * 90, 1), at(FIRST_DELAY_MIN * 3));
    assert!(schedule.poll(now, MemberStatus { is_settled: false, ..settled(1) }).is_some());
    schedule.leave(now.mono);
    assert_eq!(schedule.deadline(), None);
    schedule.on_response();
    assert_eq!(schedule.poll(now, settled(1)).unwrap().kind, CaRequestKind::Leave);
    assert!(!schedule.has_left());
    schedule.on_response();
    assert!(schedule.has_left());
    assert_eq!(schedule.poll(at(HOUR), settled(1)), None);
}

#[test]
fn join_in_progress_postpones_only_the_first_check_in() {
    let wait = Duration::from_secs(4);
    let times =
        check_ins(MemberStatus { is_settled: false, joins_within: Some(wait), ..settled(1) }, 2);
    assert!((FIRST_DELAY_MIN + wait..=FIRST_DELAY_MIN * 3 + wait).contains(&times[0]), "{times:?}");
    assert!(times[1] - times[0] <= JOINING_INTERVAL_MIN * 3 / 2, "{times:?}");
}

#[test]
fn isolated_member_keeps_checking_in_often() {
    let status = MemberStatus { has_joined: false, is_settled: false, ..settled(1) };
    let mut schedule = schedule(DAY * 90, 1);

    let mut previous = Duration::ZERO;
    while previous < HOUR {
        let (now, _) = next_request(&mut schedule, previous, status.clone());
        assert!(now - previous <= ISOLATED_INTERVAL * 3 / 2, "after {previous:?}");

        schedule.on_reached(at(now));
        previous = now;
    }
}

#[test]
fn member_without_contacts_checks_in_soon_and_then_backs_off() {
    let times = check_ins(MemberStatus { is_settled: false, ..settled(1000) }, 20);
    assert!(times[0] <= FIRST_DELAY_MIN * 3 && times[1] <= JOINING_INTERVAL_MIN * 2, "{times:?}");
    let last = times[19] - times[18];
    assert!((JOINING_INTERVAL_MAX / 2..=JOINING_INTERVAL_MAX * 3 / 2).contains(&last), "{times:?}");
}

#[test]
fn r18_renewal_is_repeated_until_the_new_roles_supersede_the_old_ones() {
    let ca = authority();
    let identity = identity(&ca, DAY * 90);
    let (key, id) = (identity.signer.public_key(), identity.id());
    let mut schedule = schedule_for(identity, 1);
    let status = || MemberStatus { role_change: Some(1), ..settled(3) };
    let mut renew = |after: Duration, not_before: Wall| {
        let request = schedule.poll(at(after), status()).map(|request| request.kind);
        assert_eq!(request, Some(CaRequestKind::Renew));
        schedule.on_response();

        let mut grant = ifrit_core::certificate::Grant::default();
        grant.revision = 1;
        let der = ca.issue_with(&key, id, (not_before, ISSUED + DAY * 90), 3, &grant).unwrap();
        schedule.on_renewed(at(after), &Certificate::parse(&der, ca.root()).unwrap())
    };

    assert!(!renew(Duration::ZERO, ROOT_BEGIN), "the CA's clock is behind");
    assert!(renew(FAILED_INTERVAL * 2, ISSUED));
}

#[test]
fn unreachable_member_checks_in_again_within_30_s() {
    let addr = std::net::SocketAddr::from(([10, 0, 0, 1], 7946));
    let status = MemberStatus { addr: Some(addr.into()), ..settled(200) };
    let outcome = CheckInOutcome {
        revocations: Vec::new(),
        roots: Vec::new(),
        held: Vec::new(),
        contacts: None,
        source: None,
        is_reachable: Some(false),
    };

    let mut schedule = schedule(DAY * 90, 1);
    let (mut previous, _) = next_request(&mut schedule, Duration::ZERO, status.clone());
    for _ in 0..10 {
        assert!(schedule.on_probed(&outcome).is_some());

        let (now, _) = next_request(&mut schedule, previous, status.clone());
        assert!(now - previous <= Duration::from_secs(30));
        previous = now;
    }
}
