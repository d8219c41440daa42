//! Measures a real member's memory use per known member. This is a separate binary because the
//! counting allocator is process-global.

#[path = "../benches/counting/mod.rs"]
mod counting;
#[path = "../benches/known/mod.rs"]
mod known;

use ifrit_core::params::NetworkSpec;
use ifrit_sim::world::{CounterRng, Crypto, Pki};

#[test]
fn memory_per_known_member_is_at_most_1200_bytes() {
    let pki = Pki::new(&NetworkSpec::default(), Crypto::Ideal, CounterRng::new(1));
    assert_eq!(pki.params().rings, 35);

    let usage = known::footprint(&pki, 10_000);
    assert_eq!(usage.known, 10_001);
    let each = usage.bytes / usage.known;
    assert!(
        each <= 1_200,
        "{each} bytes per member (certificate: {}, note: {})",
        usage.certificate,
        usage.note
    );
}
