//! Order of all members on each ring, computed independently of the core's tables.

use crate::world::{World, snapshot::WorldSnapshot};
use ifrit_core::{
    MemberId,
    view::{State, View},
};

/// Per-ring mappings from position to member and from member to position.
#[derive(Debug, Default)]
pub(super) struct RingOrder {
    order: Vec<Vec<usize>>,
    position: Vec<Vec<usize>>,
    /// The ids for which the order was computed.
    ids: Vec<MemberId>,
}

impl RingOrder {
    /// Computes the order unless it is already cached.
    pub(super) fn fill(&mut self, snapshot: &WorldSnapshot<'_>) -> &Self {
        let ids = || (0..snapshot.world.len()).map(|member| snapshot.world.id(member));

        // The real CA assigns a member's id only when that member enrols.
        let is_outdated = snapshot.world.ca().is_some() && !ids().eq(self.ids.iter().copied());
        if self.order.is_empty() || is_outdated {
            self.ids = ids().collect();
            self.order = (0..snapshot.params.rings).map(|ring| snapshot.world.ring(ring)).collect();
            self.position = self.order.iter().map(|order| invert(order)).collect();
        }
        self
    }

    /// Returns the predecessors of `of` on `ring`, closest first.
    pub(super) fn before(&self, ring: u8, of: usize) -> impl Iterator<Item = usize> {
        let order = &self.order[usize::from(ring)];
        let position = self.position[usize::from(ring)][of];
        let len = order.len();
        (1..len).map(move |step| order[(position + len - step) % len])
    }

    /// Returns the members strictly between `accuser` and `accused`, starting next to `accused`.
    pub(super) fn between(
        &self,
        ring: u8,
        accuser: usize,
        accused: usize,
    ) -> impl Iterator<Item = usize> {
        self.before(ring, accused).take_while(move |member| *member != accuser)
    }
}

/// A ring and a member's consecutive Byzantine predecessors on it, closest first.
pub(super) type Row = (u8, Vec<usize>);

impl RingOrder {
    /// Returns the rings on which Byzantine members directly precede `of`. As in R2, members that
    /// may legitimately be down are skipped.
    pub(super) fn byzantine_predecessors(
        &self,
        snapshot: &WorldSnapshot<'_>,
        of: usize,
    ) -> Vec<Row> {
        let facts = &snapshot.truth.facts;
        let is_byzantine = |member: &usize| !facts[*member].correct;
        let is_eligible = |member: &usize| {
            let is_running = facts[*member].is_running() && facts[*member].left.is_none();
            let is_active = (is_running && is_byzantine(member))
                || snapshot.truth.is_well(*member, snapshot.now());
            is_active && snapshot.truth.connected(*member, of)
        };

        let row = |ring| {
            (ring, self.before(ring, of).filter(is_eligible).take_while(is_byzantine).collect())
        };
        (0..snapshot.params.rings)
            .map(row)
            .filter(|(_, attackers): &Row| !attackers.is_empty())
            .collect()
    }
}

fn invert(order: &[usize]) -> Vec<usize> {
    let mut positions = vec![0; order.len()];
    for (index, member) in order.iter().enumerate() {
        positions[*member] = index;
    }
    positions
}

/// Returns the state in `view` of the member with the given index.
pub(super) fn state(world: &World, view: &View<'_>, member: usize) -> Option<State> {
    view.state_of(&world.id(member))
}

/// Returns `true` if the member is known in `view` and accusations may not skip it (R2).
pub(super) fn is_monitor(world: &World, view: &View<'_>, member: usize) -> bool {
    view.note(&world.id(member)).is_some() && !view.is_skippable(&world.id(member))
}

/// Returns `true` if every member in `between` is skippable in `view`, which makes the accuser the
/// closest predecessor (R2).
pub(super) fn is_clear(
    world: &World,
    view: &View<'_>,
    mut between: impl Iterator<Item = usize>,
) -> bool {
    between.all(|member| !is_monitor(world, view, member))
}
