//! Groups of members that share an uplink and a downlink to all other members.

use super::bottleneck::{Bottleneck, Capacity, LimitedLink};
use core::time::Duration;
use ifrit_core::Mono;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) struct Sites(Vec<Site>);

#[derive(Debug)]
struct Site {
    members: BTreeSet<usize>,
    /// The links that are limited.
    uplink: Option<Bottleneck>,
    downlink: Option<Bottleneck>,
}

impl Sites {
    /// Adds a site.
    ///
    /// # Panics
    /// Panics if one of the members is at another site.
    pub(super) fn add(
        &mut self,
        members: &[usize],
        uplink: Option<Capacity>,
        downlink: Option<Capacity>,
        tolerated_delay: Duration,
    ) {
        for member in members {
            assert!(self.find(*member).is_none(), "member {member} is already at a site");
        }

        let bottleneck = |capacity| Bottleneck::new(capacity, tolerated_delay, 0);
        self.0.push(Site {
            members: members.iter().copied().collect(),
            uplink: uplink.map(bottleneck),
            downlink: downlink.map(bottleneck),
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Queues a packet on the uplink of its source's site, and on the downlink of its destination's
    /// site. Returns the total delay, or `None` if the packet is dropped.
    ///
    /// The packet enters both queues at once, so that the packets of each queue stay in the order
    /// of their times.
    pub(super) fn send(
        &mut self,
        source: usize,
        destination: usize,
        bytes: u64,
        now: Mono,
    ) -> Option<Duration> {
        let from = self.find(source);
        let to = self.find(destination);
        let mut delay = Duration::ZERO;
        if from == to {
            return Some(delay);
        }

        if let Some(uplink) = from.and_then(|site| self.0[site].uplink.as_mut()) {
            delay += uplink.send(bytes, now)?;
        }
        if let Some(downlink) = to.and_then(|site| self.0[site].downlink.as_mut()) {
            delay += downlink.send(bytes, now)?;
        }
        Some(delay)
    }

    /// Returns the longest time that a packet from `source` can wait on the sites' links.
    pub(super) fn longest_wait(&self, source: usize) -> Duration {
        let uplink = self.find(source).and_then(|site| self.0[site].uplink);
        let downlinks = self.0.iter().filter_map(|site| Some(site.downlink?.queue()));
        uplink.map_or(Duration::ZERO, |link| link.queue()) + downlinks.max().unwrap_or_default()
    }

    /// Returns the members of the sites whose links have been saturated, each with the last such
    /// time.
    pub(super) fn saturated(&self) -> impl Iterator<Item = (usize, Mono)> {
        self.0.iter().flat_map(|site| {
            let links = site.uplink.iter().chain(&site.downlink);
            let last = links.filter_map(Bottleneck::saturated_at).max();
            site.members.iter().filter_map(move |member| Some((*member, last?)))
        })
    }

    /// Returns the sites' limited links in a cluster of this many `members`.
    pub(super) fn links(&self, members: usize) -> impl Iterator<Item = LimitedLink> {
        self.0.iter().flat_map(move |site| {
            let inside = site.members.len();
            let uplink = site.uplink.map(|link| link.towards(members.saturating_sub(inside)));
            uplink.into_iter().chain(site.downlink.map(|link| link.towards(inside)))
        })
    }

    fn find(&self, member: usize) -> Option<usize> {
        self.0.iter().position(|site| site.members.contains(&member))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_share_the_links_of_their_site() {
        let ms = Duration::from_millis;
        let capacity = |rate| Some(Capacity { rate, queue: ms(250) });
        let mut sites = Sites::default();
        sites.add(&[0, 1], capacity(10_000), capacity(100_000), ms(150));
        let mut send = |source, destination| sites.send(source, destination, 1000, Mono::ORIGIN);

        assert_eq!([send(0, 2), send(1, 3), send(0, 2)], [Some(ms(100)), Some(ms(200)), None]);
        assert_eq!([send(2, 0), send(3, 1)], [Some(ms(10)), Some(ms(20))]);
        assert_eq!([send(0, 1), send(2, 3)], [Some(ms(0)); 2], "these use neither link");
        assert!(sites.saturated().eq([(0, Mono::ORIGIN), (1, Mono::ORIGIN)]));
    }
}
