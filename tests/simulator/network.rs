//! The model of the network, and the random decisions that drive it.

use ifrit_sim::world::{Conditions, CounterRng, Decision, Latency};
use std::time::Duration;

#[test]
fn loss_matches_configured_rate() {
    let rng = CounterRng::new(7);
    let lost = (0..100_000).filter(|n| rng.chance(200_000, Decision::Loss, 1, 2, *n)).count();
    assert!((19_500..20_500).contains(&lost), "{lost}");
    assert!(!rng.chance(0, Decision::Loss, 1, 2, 3));
    assert!(rng.chance(1_000_000, Decision::Loss, 1, 2, 3));
}

#[test]
fn decision_is_deterministic_and_depends_on_every_input() {
    let bits = |seed, class, source, destination, n| {
        CounterRng::new(seed).bits(class, source, destination, n)
    };
    let one = bits(1, Decision::Loss, 2, 3, 4);
    assert_eq!(one, bits(1, Decision::Loss, 2, 3, 4));
    assert_ne!(one, bits(2, Decision::Loss, 2, 3, 4));
    assert_ne!(one, bits(1, Decision::Latency, 2, 3, 4));
    assert_ne!(one, bits(1, Decision::Loss, 3, 2, 4));
    assert_ne!(one, bits(1, Decision::Loss, 2, 3, 5));
}

#[test]
fn partition_blocks_cross_group_traffic_until_healed() {
    let latency = Latency::Fixed(Duration::from_millis(1));
    let mut conditions = Conditions::new(CounterRng::new(1), 4, latency, 0);
    conditions.partition(&[vec![0, 1], vec![2]], false);
    let pass = |conditions: &Conditions| {
        (0..4)
            .flat_map(|a| (0..4).map(move |b| (a, b)))
            .filter(|(a, b)| conditions.passes(*a, *b))
            .count()
    };
    assert_eq!(pass(&conditions), 4 + 1 + 1);
    conditions.partition(&[vec![0, 1]], true);
    assert!(conditions.passes(0, 3) && !conditions.passes(3, 0));
    conditions.heal();
    conditions.cut(1, 2);
    assert_eq!(pass(&conditions), 15);
    conditions.heal();
    assert_eq!(pass(&conditions), 16);
}

#[test]
fn network_and_member_loss_rates_compound() {
    let latency = Latency::Fixed(Duration::from_millis(1));
    let mut conditions = Conditions::new(CounterRng::new(1), 2, latency, 100_000);
    conditions.member_loss_ppm[1] = 800_000;
    let lost = (0..10_000).filter(|n| conditions.loses(0, 1, *n)).count();
    assert!((8_000..8_400).contains(&lost), "{lost}");
    conditions.adversary_loss_ppm[0] = 500_000;
    let lost = (0..10_000).filter(|n| conditions.loses(0, 1, *n)).count();
    assert!((8_950..9_250).contains(&lost), "{lost}");
}

#[test]
fn member_delay_and_reordering_add_latency() {
    let ms = Duration::from_millis;
    let mut conditions = Conditions::new(CounterRng::new(1), 2, Latency::Fixed(ms(10)), 0);
    conditions.member_delay[1] = ms(50);
    assert_eq!(
        (conditions.transit_time(0, 1, 7), conditions.transit_time(1, 0, 7)),
        (ms(60), ms(60))
    );
    conditions.reorder_ppm = 100_000;
    let reordered =
        (0..10_000).filter(|n| conditions.transit_time(0, 1, *n) == ms(60 + 30)).count();
    assert!((900..1100).contains(&reordered), "{reordered}");
}

#[test]
fn latency_stays_within_bounds() {
    let ms = Duration::from_millis;
    let rng = CounterRng::new(5);
    for latency in [
        Latency::Uniform(ms(1), ms(5)),
        Latency::Exponential { min: ms(1), mean: ms(3), max: ms(20) },
    ] {
        let drawn: Vec<_> =
            (0..1000).map(|n| latency.sample(rng.bits(Decision::Latency, 0, 1, n))).collect();
        assert!(drawn.iter().all(|took| (ms(1)..=ms(20)).contains(took)));
        let mean = drawn.iter().sum::<Duration>() / 1000;
        assert!((ms(2) + ms(1) / 2..ms(4)).contains(&mean), "{mean:?}");
    }
}
