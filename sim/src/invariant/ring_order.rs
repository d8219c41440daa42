//! The order of all members on each ring, computed without the core's tables.

use crate::world::{World, snapshot::Snapshot};
use ifrit_core::view::{State, View};

/// By ring: members by place, and places by member.
#[derive(Debug, Default)]
pub(super) struct RingOrder {
    order: Vec<Vec<usize>>,
    place: Vec<Vec<usize>>,
}

impl RingOrder {
    /// Computes the order if that was not done yet.
    pub(super) fn fill(&mut self, snapshot: &Snapshot<'_>) -> &Self {
        if self.order.is_empty() {
            self.order = (0..snapshot.params.rings).map(|ring| snapshot.world.ring(ring)).collect();
            self.place = self.order.iter().map(|order| places(order)).collect();
        }
        self
    }

    /// The members before `of` on `ring`, closest first.
    pub(super) fn before(&self, ring: u8, of: usize) -> impl Iterator<Item = usize> {
        let (order, place) = (&self.order[usize::from(ring)], self.place[usize::from(ring)][of]);
        let len = order.len();
        (1..len).map(move |step| order[(place + len - step) % len])
    }

    /// The members strictly between accuser and accused, from the accused on.
    pub(super) fn between(&self, ring: u8, accuser: usize, accused: usize) -> impl Iterator<Item = usize> {
        self.before(ring, accused).take_while(move |member| *member != accuser)
    }
}

/// A ring, and the Byzantine members directly before a member on it, closest first.
pub(super) type Row = (u8, Vec<usize>);

impl RingOrder {
    /// The rings on which Byzantine members are directly before `of`. Members that may rightly be down are
    /// skipped, as in R1.
    pub(super) fn liars_before(&self, snapshot: &Snapshot<'_>, of: usize) -> Vec<Row> {
        let facts = &snapshot.truth.facts;
        let lies = |member: &usize| !facts[*member].correct;
        let counts = |member: &usize| {
            let there = facts[*member].runs() && facts[*member].left.is_none();
            let is_in = there && lies(member) || snapshot.truth.is_well(*member, snapshot.now());
            is_in && snapshot.truth.connected(*member, of)
        };
        let row = |ring| (ring, self.before(ring, of).filter(counts).take_while(lies).collect());
        (0..snapshot.params.rings).map(row).filter(|(_, liars): &Row| !liars.is_empty()).collect()
    }
}

fn places(order: &[usize]) -> Vec<usize> {
    let mut places = vec![0; order.len()];
    order.iter().enumerate().for_each(|(place, member)| places[*member] = place);
    places
}

/// The state of a member, by number, in a view.
pub(super) fn state(world: &World, view: &View<'_>, member: usize) -> Option<State> {
    view.state_of(&world.id(member))
}

/// Whether the accuser is the closest predecessor in this view (R1): no member between the two is live.
pub(super) fn is_clear(world: &World, view: &View<'_>, mut between: impl Iterator<Item = usize>) -> bool {
    between.all(|member| state(world, view, member).is_none_or(State::is_out))
}
