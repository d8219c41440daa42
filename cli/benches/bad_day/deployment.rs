//! The deployment in which the day takes place, whether real or simulated.

use crate::member::{Input, Output};
use ifrit_sim::app::Capacity;
use std::{env, ops::Range, sync::LazyLock, time::Duration};

pub(crate) const MEMBERS: usize = 12;
/// Members per site.
pub(crate) const SITE: usize = 4;
/// The site that is added by the scale-out, and later cut off. Its members share one uplink.
pub(crate) const EDGE_SITE: Range<usize> = 2 * SITE..MEMBERS;

/// The path between the other two sites.
pub(crate) const BACKBONE: Path = Path { round_trip: Duration::from_millis(40), loss: 0.0 };
/// The path between the edge site and any other.
pub(crate) const EDGE_PATH: Path = Path { round_trip: Duration::from_millis(100), loss: 0.005 };
/// The environment variable `UPLINK` sets the rate in kbit/s. No other link is limited.
pub(crate) static EDGE_UPLINK: LazyLock<Capacity> = LazyLock::new(|| {
    let kbit: u64 = env::var("UPLINK").map_or(512, |it| it.parse().expect("UPLINK is a number"));
    Capacity { rate: kbit * 1000 / 8, queue: Duration::from_secs(2) }
});

/// Members renew their certificates every 60 to 80 s.
pub(crate) const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(120);
/// The longest lease that permits [`CERTIFICATE_LIFETIME`].
pub(crate) const LEASE: Duration = Duration::from_secs(480);

pub(crate) struct Path {
    pub(crate) round_trip: Duration,
    /// The loss rate in each direction.
    pub(crate) loss: f64,
}

/// Returns `true` if packets from one member to the other pass through the edge site's uplink.
pub(crate) fn uses_uplink(from: usize, to: usize) -> bool {
    EDGE_SITE.contains(&from) && !EDGE_SITE.contains(&to)
}

/// What separates the edge site from the rest.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Barrier {
    None,
    /// Only the CA can be reached.
    Firewall,
    Partition,
}

/// The hosts, their network and the CA. Members are numbered from 0.
pub(crate) trait Deployment {
    /// Returns the time since the deployment was created.
    fn now(&self) -> Duration;

    /// Starts a member, which enrols on its first start. Does not wait until it has joined.
    fn start(&mut self, member: usize);

    /// Ends a member's process, if it is still running, without notifying its peers.
    fn kill(&mut self, member: usize);

    fn set_barrier(&mut self, barrier: Barrier);

    /// Drops this fraction of the packets that a member sends or receives.
    fn set_loss(&mut self, member: usize, rate: f64);

    fn set_ca_running(&mut self, is_running: bool);

    /// Sends an input on a channel that no fault affects.
    fn send(&mut self, member: usize, input: Input);

    /// Waits for the next output of any member. Returns `None` at the `deadline`.
    fn receive(&mut self, deadline: Duration) -> Option<(usize, Output)>;
}
