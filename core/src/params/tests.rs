use super::*;

/// Returns the default spec with an accepted risk of 10⁻³, for which the expected values below were
/// derived.
fn spec_with_23_rings() -> ClusterSpec {
    ClusterSpec { epsilon_ppm: 1_000, ..ClusterSpec::default() }
}

#[test]
fn r36_default_risk_stays_low_over_ten_turnovers() {
    for members in [10, 100, 1_000] {
        let spec = ClusterSpec { members, ..ClusterSpec::default() };
        let cluster = ClusterParams::new(ClusterId([0; 32]), &spec).expect("valid spec");
        assert!(cluster.risk(0) <= 1e-6 && cluster.risk(10 * members) <= 1e-3, "{members}");
    }
}

#[test]
fn ring_counts_match_design_examples() {
    for (members, byzantine_ppm, rings) in [
        (1_000, 50_000, 13),
        (1_000, 100_000, 23),
        (1_000, 200_000, 51),
        (10_000, 100_000, 27),
        (100_000, 100_000, 31),
    ] {
        assert_eq!(
            rings_for(members, byzantine_ppm, 1_000),
            Ok(rings),
            "N={members} p={byzantine_ppm}"
        );
    }
}

#[test]
fn r9_epsilon_bounds_risk_across_all_joins() {
    for (members, contacts) in [(1, 1), (3, 2), (5, 3), (50, 5), (1_000, 6), (100_000, 8)] {
        let spec = ClusterSpec { members, rings: Some(7), ..spec_with_23_rings() };
        let cluster = ClusterParams::new(ClusterId([0; 32]), &spec);
        assert_eq!(
            Params::derive(&cluster.expect("valid spec")).contacts,
            contacts,
            "{members} members"
        );
    }
}

#[test]
fn r36_all_sizes_tolerate_configured_byzantine_fraction() {
    for byzantine_ppm in [50_000, 100_000, 200_000] {
        for members in (7..=60).chain([100, 333, 1_000, 100_000]) {
            let byzantine = u64::from(members) * u64::from(byzantine_ppm) / 1_000_000;
            let spec = ClusterSpec { members, byzantine_ppm, ..spec_with_23_rings() };
            let cluster = ClusterParams::new(ClusterId([0; 32]), &spec).expect("valid spec");

            assert_eq!(
                u64::from(cluster.byzantine_max()),
                byzantine.max(1),
                "{members} {byzantine_ppm}"
            );
            assert!(cluster.risk(0) <= 1e-3, "{members} {byzantine_ppm}");
        }
    }

    for (members, rings) in
        [(1, 23), (3, 23), (6, 23), (7, 23), (8, 19), (10, 15), (20, 15), (50, 17), (100, 19)]
    {
        assert_eq!(rings_for(members, 100_000, 1_000), Ok(rings), "{members}");
    }
}

#[test]
fn r36_infeasible_byzantine_fraction_reports_maximum() {
    for (members, byzantine_ppm, max) in [(7, 450_000, 2), (1_000, 499_000, 356)] {
        let expected_error = Err(ParamsError::TooManyByzantine { members, max });
        assert_eq!(rings_for(members, byzantine_ppm, 1_000), expected_error, "{members}");
    }

    assert_eq!(rings_for(0, 100_000, 1_000), Err(ParamsError::Zero));
}

#[test]
fn r36_smaller_clusters_tolerate_fewer_attackers() {
    let cluster =
        ClusterParams::new(ClusterId([0; 32]), &spec_with_23_rings()).expect("valid spec");
    for (members, byzantine) in
        [(0, 0), (1, 0), (2, 0), (5, 0), (7, 1), (10, 1), (50, 7), (100, 13), (1_000, 108)]
    {
        assert_eq!(cluster.tolerated_byzantine(members), byzantine, "{members} members");
    }
}

/// Uses 1000 members, 10 % of them Byzantine. Each replacement samples new predecessors.
#[test]
fn r36_risk_grows_with_churn() {
    let cluster =
        ClusterParams::new(ClusterId([0; 32]), &spec_with_23_rings()).expect("valid spec");
    let now = cluster.risk(0);
    let replaced = cluster.risk(1_000);

    assert!(now <= 1e-3 && replaced > 1e-2, "{now} {replaced}");
    assert_eq!(cluster.risk(u32::MAX), 1.0);
}

#[test]
fn expected_detection_time_is_below_bound() {
    for preset in [Preset::Local, Preset::Lan, Preset::Wan] {
        for members in [4, 100, 1_000, 100_000] {
            let spec = ClusterSpec { members, preset, ..spec_with_23_rings() };
            let cluster = ClusterParams::new(ClusterId([0; 32]), &spec).expect("valid spec");
            let params = Params::derive(&cluster);
            assert!(params.expected_detection() < params.detection, "{preset:?} {members}");
        }
    }
}

fn with_patience(
    members: u32,
    preset: Preset,
    patience: Option<Duration>,
) -> Result<ClusterParams, ParamsError> {
    let spec = ClusterSpec { members, preset, patience, rings: Some(23), ..spec_with_23_rings() };
    ClusterParams::new(ClusterId([0; 32]), &spec)
}

#[test]
fn r5_rebuttal_timeout_is_patience_plus_push_time() {
    for preset in [Preset::Local, Preset::Lan, Preset::Wan] {
        for members in [1, 4, 100, 1_000, 100_000, u32::MAX] {
            let push = push_time(members, preset);
            let min = min_patience(members, preset);

            for patience in [None, Some(min), Some(PATIENCE_MAX)] {
                let params =
                    Params::derive(&with_patience(members, preset, patience).expect("valid spec"));
                assert_eq!(params.rebuttal_timeout, params.patience + push);
                assert!(
                    params.rebuttal_timeout >= params.gossip_time * 2
                        && params.gossip_time >= push * 2,
                    "{params:?}"
                );
            }

            for patience in [min - Duration::from_millis(1), PATIENCE_MAX * 2] {
                let expected_error = Err(ParamsError::Patience { min, members });
                assert_eq!(with_patience(members, preset, Some(patience)), expected_error);
            }
        }
    }
}

/// Targets for a LAN with 1000 members: all members detect a crash within the patience plus 0.9
/// s, or within 1 s in total with a patience of 0.5 s, at up to twice the ping cost.
#[test]
fn r5_crash_is_detected_shortly_after_patience() {
    for (patience, margin, pings) in
        [(500, 500, 2), (1_000, 900, 2), (2_000, 900, 1), (10_000, 900, 1)]
    {
        let ms = Duration::from_millis;
        let params = Params::derive(
            &with_patience(1_000, Preset::Lan, Some(ms(patience))).expect("valid spec"),
        );

        let probes = params.quick_accusation_time();
        let detection = params.ping_period + probes + params.batch_window + params.rebuttal_timeout;
        assert!(detection <= ms(patience + margin), "{detection:?} with {patience} ms");
        assert!(params.ping_period * pings >= ms(434), "{patience}");
    }
}
