use super::*;
use crate::node::tests::network::origin;

const PACKET: u64 = 1200;
const SHORTEST: Duration = Duration::from_millis(100);

/// A path on which one packet is acknowledged or lost every millisecond.
struct Path {
    filter: LossFilter,
    now: Instant,
    ack_delay: Duration,
}

impl Path {
    fn new() -> Self {
        let now = origin() + Duration::from_secs(1);
        Self { filter: LossFilter::new(now), now, ack_delay: Duration::ZERO }
    }

    /// Sends 10,000 packets, of which one in `lost_one_in` is lost, and the others have these round
    /// trips in turn. Returns `true` if a loss in the second half was taken for congestion.
    fn is_congested(&mut self, lost_one_in: usize, round_trips_ms: &[u64]) -> bool {
        let mut round_trips = round_trips_ms.iter().copied().map(Duration::from_millis).cycle();
        let mean = round_trips_ms.iter().sum::<u64>() / round_trips_ms.len() as u64;
        let smoothed = Duration::from_millis(mean);
        let mut is_congested = false;

        for packet in 0..10_000 {
            self.now += Duration::from_millis(1);
            if packet % lost_one_in == 0 {
                let cause = self.filter.on_loss(PACKET);
                is_congested |= cause == Cause::Congestion && packet >= 5000;
            } else {
                let sent =
                    self.now - round_trips.next().expect("the cycle is endless") - self.ack_delay;
                self.filter.on_ack(self.now, sent, PACKET, smoothed, SHORTEST);
            }
        }
        is_congested
    }
}

#[test]
fn loss_is_congestion_while_a_queue_stands() {
    let mut path = Path::new();
    for _ in 0..2 {
        assert!(!path.is_congested(100, &[120]));
        assert!(path.is_congested(100, &[130]));
    }
}

#[test]
fn loss_is_congestion_while_it_exceeds_the_budget() {
    let mut path = Path::new();
    for _ in 0..2 {
        assert!(!path.is_congested(33, &[100]));
        assert!(path.is_congested(16, &[100]));
    }
}

#[test]
fn jitter_is_not_a_queue() {
    assert!(!Path::new().is_congested(100, &[180, 140, 160, 110]));
}

#[test]
fn delayed_acknowledgements_are_not_a_queue() {
    let mut path = Path { ack_delay: Duration::from_millis(25), ..Path::new() };
    assert!(!path.is_congested(100, &[110]));
}

#[test]
fn only_a_long_burst_of_loss_is_congestion() {
    assert_eq!(Path::new().filter.on_loss(40 * PACKET), Cause::Random);
    assert_eq!(Path::new().filter.on_loss(100 * PACKET), Cause::Congestion);
}
