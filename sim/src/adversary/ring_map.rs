//! Ring order of all members, which can be computed from the ids alone.

use ifrit_core::{MemberId, internals::Rings, params::ClusterParams};

/// Rings containing all members, whether running or not.
#[derive(Debug)]
pub(super) struct RingMap {
    ids: Vec<MemberId>,
    rings: Rings,
}

impl RingMap {
    pub(super) fn new(ids: Vec<MemberId>, cluster: &ClusterParams) -> Self {
        let mut rings = Rings::new(cluster.id, cluster.rings);
        let indices: Vec<u32> = (0..ids.len() as u32).collect();
        rings.insert_batch(&ids, &indices);
        Self { ids, rings }
    }

    pub(super) fn k(&self) -> u8 {
        self.rings.k()
    }

    /// Returns the successors of `of` on `ring`, closest first.
    pub(super) fn after<'a>(
        &'a self,
        ring: u8,
        of: &MemberId,
    ) -> impl Iterator<Item = MemberId> + use<'a> {
        self.rings.successors(&self.ids, ring, of).map(|index| self.ids[index as usize])
    }

    /// Returns the direct predecessor of `of` on `ring`.
    pub(super) fn before(&self, ring: u8, of: &MemberId) -> Option<MemberId> {
        self.rings.predecessors(&self.ids, ring, of).next().map(|index| self.ids[index as usize])
    }
}
