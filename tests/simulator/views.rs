//! The table of who sees whom as live.

use ifrit_core::Mono;
use ifrit_sim::world::Views;

#[test]
fn full_views_contain_all_members() {
    let views = Views::full(65, Mono::from_nanos(3));
    assert!((0..65).all(|observer| views.count(observer) == 65 && views.live(observer, 64)));
}

#[test]
fn row_count_tracks_live_members() {
    let mut views = Views::new(70);
    assert!(
        views.set(1, 65, true, Mono::from_nanos(5)) && !views.set(1, 65, true, Mono::from_nanos(6))
    );
    assert!(
        views.set(1, 2, true, Mono::from_nanos(7)) && views.set(1, 65, false, Mono::from_nanos(8))
    );
    assert!(views.live(1, 2) && !views.live(1, 65) && !views.live(2, 1));
    assert_eq!((views.count(1), views.count(0), views.changed(1)), (1, 0, Mono::from_nanos(8)));
    views.clear(1, Mono::from_nanos(9));
    assert_eq!(views.count(1), 0);
}
