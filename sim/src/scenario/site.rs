//! The tables `[[site]]`.

use super::{Selector, value};
use crate::world::Capacity;
use core::time::Duration;
use serde::{Deserialize, Serialize};

/// Members that share an uplink and a downlink to all other members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Site {
    /// The members, which must be named rather than sampled.
    pub members: Selector,
    /// The link for the packets that leave the site, or `None` if it is unlimited.
    pub uplink: Option<SiteLink>,
    /// The link for the packets that enter the site, or `None` if it is unlimited.
    pub downlink: Option<SiteLink>,
}

/// A [`Capacity`], as scenario files write it.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SiteLink {
    /// Bytes per second.
    pub rate: u64,
    /// Longest queueing delay.
    #[serde(with = "value::duration")]
    pub queue: Duration,
}

impl From<SiteLink> for Capacity {
    fn from(SiteLink { rate, queue }: SiteLink) -> Self {
        Self { rate, queue }
    }
}

impl Site {
    pub(crate) fn ids(&self) -> &[usize] {
        match &self.members {
            Selector::Ids(ids) => ids,
            // Validation rejects these.
            Selector::Count(_) | Selector::Fraction(_) => &[],
        }
    }

    /// Returns the links that are limited, each with its key.
    pub(crate) fn links(&self) -> impl Iterator<Item = (&'static str, Capacity)> {
        let links = [("uplink", self.uplink), ("downlink", self.downlink)];
        links.into_iter().filter_map(|(key, link)| Some((key, link?.into())))
    }
}
