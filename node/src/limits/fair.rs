//! Shares a resource fairly: [`Budget`] decides who may take more, and [`RoundRobin`] and
//! [`PeerQueue`] decide who is next among those that wait. [`BudgetQueue`] combines them.
//!
//! A party may take more of a budget only while it holds less than remains free. This is the
//! dynamic threshold of Choudhury and Hahne (1998). It needs no knowledge of how many parties there
//! are, and a party that never releases anything leaves capacity for all others.
//!
//! [`Budget`] applies the rule to *flows* within *groups*, by adding what a flow holds to what its
//! whole group holds. For example, let the groups be topics, and the flows be the peers that send
//! requests on them. One after another, three peers take single units from a budget of 96 until
//! they are refused:
//!
//! ```text
//! topic    peer    takes   group + flow   free
//! upload   Alice   32      32 + 32 = 64   64
//! upload   Bob     11      43 + 11 = 54   53
//! search   Carol   18      18 + 18 = 36   35
//! ```
//!
//! Carol comes last but gets more than Bob, because she does not share a topic with Alice.

use ifrit_core::MemberId;
use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

/// The last eighth of a budget is reserved for parties that hold nothing.
const RESERVE_DIVISOR: usize = 8;
/// Number of flows that [`RoundRobin::next_admitted`] tries at the front, and again further back.
/// Peers choose the number of flows, so a full scan would let them choose the cost of each request.
const SCAN_MAX: usize = 32;

/// Returns `true` if a party that holds `held` may take more of a budget of which `used` is taken.
/// On its own, a party gets half.
pub(crate) fn has_share(held: usize, used: usize, capacity: usize) -> bool {
    let free = capacity.saturating_sub(used);
    let threshold = if held == 0 { 0 } else { held.max(capacity / RESERVE_DIVISOR) };
    threshold < free
}

/// Amounts by key, and their sum.
#[derive(Debug)]
pub(crate) struct Usage<K> {
    amounts: BTreeMap<K, usize>,
    total: usize,
}

impl<K> Default for Usage<K> {
    fn default() -> Self {
        Self { amounts: BTreeMap::new(), total: 0 }
    }
}

impl<K: Ord + Clone> Usage<K> {
    pub(crate) fn total(&self) -> usize {
        self.total
    }

    /// Returns the number of keys that hold anything.
    pub(crate) fn len(&self) -> usize {
        self.amounts.len()
    }

    pub(crate) fn of(&self, key: &K) -> usize {
        self.amounts.get(key).copied().unwrap_or(0)
    }

    pub(crate) fn add(&mut self, key: &K, amount: usize) {
        self.total += amount;
        match self.amounts.get_mut(key) {
            Some(held) => *held += amount,
            None => _ = self.amounts.insert(key.clone(), amount),
        }
    }

    pub(crate) fn remove(&mut self, key: &K, amount: usize) {
        let Some(held) = self.amounts.get_mut(key) else { return };
        self.total -= amount;
        *held -= amount;
        if *held == 0 {
            self.amounts.remove(key);
        }
    }
}

/// A budget that groups share, and within each group its flows.
///
/// The group is what tends to be slow as a whole: the topic for incoming requests, and otherwise
/// the peer. A group gets at most half of the budget, and a single flow a third. Beyond that, each
/// flow can have one item while the reserve lasts. The last item may exceed the budget.
#[derive(Debug)]
pub struct Budget<G, F> {
    capacity: usize,
    used: usize,
    groups: BTreeMap<G, Usage<F>>,
}

impl<G: Ord + Clone, F: Ord + Clone> Budget<G, F> {
    /// Creates a budget of which nothing is used.
    pub fn new(capacity: usize) -> Self {
        Self { capacity, used: 0, groups: BTreeMap::new() }
    }

    /// Returns the amount that all flows hold together.
    pub fn used(&self) -> usize {
        self.used
    }

    pub(crate) fn capacity(&self) -> usize {
        self.capacity
    }

    /// Returns the amount that a flow holds.
    pub(crate) fn held(&self, group: &G, flow: &F) -> usize {
        self.groups.get(group).map_or(0, |usage| usage.of(flow))
    }

    /// Returns the amount that all flows of a group hold.
    pub(crate) fn held_by_group(&self, group: &G) -> usize {
        self.groups.get(group).map_or(0, Usage::total)
    }

    /// Returns `true` if the flow may take another item.
    pub fn admits(&self, group: &G, flow: &F) -> bool {
        let free = self.capacity.saturating_sub(self.used);
        match (self.held_by_group(group), self.held(group, flow)) {
            // A flow gets its first item even if its group has used up its share, or the group's
            // other flows could lock it out. It must leave half of the reserve for groups that hold
            // nothing.
            (1.., 0) => free > self.capacity / RESERVE_DIVISOR / 2,
            // `by_group` includes `by_flow`. Counting it twice stops a lone flow at a third of the
            // budget, which leaves part of the group's half for its other flows.
            (by_group, by_flow) => has_share(by_group + by_flow, self.used, self.capacity),
        }
    }

    /// Charges `amount`, which must not be 0, to a flow.
    pub fn take(&mut self, group: &G, flow: &F, amount: usize) {
        self.used += amount;
        match self.groups.get_mut(group) {
            Some(usage) => usage.add(flow, amount),
            None => self.groups.entry(group.clone()).or_default().add(flow, amount),
        }
    }

    /// Returns an amount that the flow has taken.
    pub fn release(&mut self, group: &G, flow: &F, amount: usize) {
        let Some(usage) = self.groups.get_mut(group) else { return };
        self.used -= amount;
        usage.remove(flow, amount);
        if usage.total() == 0 {
            self.groups.remove(group);
        }
    }
}

/// A queue in which flows take turns. Within a flow, the lowest item is first.
#[derive(Debug)]
pub(crate) struct RoundRobin<F, T> {
    flows: BTreeMap<F, FlowQueue<T>>,
    /// The flows that have items, in the order of their turns.
    turns: BTreeMap<u64, F>,
    next_turn: u64,
    /// The turn after which the second part of [`Self::find`] resumes, or 0 to start over.
    cursor: u64,
}

#[derive(Debug)]
struct FlowQueue<T> {
    turn: u64,
    items: BTreeSet<T>,
}

impl<F, T> Default for RoundRobin<F, T> {
    fn default() -> Self {
        Self { flows: BTreeMap::new(), turns: BTreeMap::new(), next_turn: 0, cursor: 0 }
    }
}

impl<F: Ord + Clone, T: Ord + Copy> RoundRobin<F, T> {
    /// Returns `true` if there is no item.
    pub(crate) fn is_empty(&self) -> bool {
        self.flows.is_empty()
    }

    /// Adds an item. A flow that had none gets the last turn.
    pub(crate) fn push(&mut self, flow: F, item: T) {
        let queue = match self.flows.entry(flow) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                self.next_turn += 1;
                self.turns.insert(self.next_turn, entry.key().clone());
                entry.insert(FlowQueue { turn: self.next_turn, items: BTreeSet::new() })
            }
        };
        queue.items.insert(item);
    }

    /// Removes an item, if it is queued.
    pub(crate) fn remove(&mut self, flow: &F, item: T) {
        let Some(queue) = self.flows.get_mut(flow) else { return };
        queue.items.remove(&item);
        if queue.items.is_empty() {
            self.turns.remove(&queue.turn);
            self.flows.remove(flow);
        }
    }

    /// Returns the first item of a flow.
    pub(crate) fn first_of(&self, flow: &F) -> Option<T> {
        self.flows.get(flow)?.items.first().copied()
    }

    /// Returns the items of a flow, in order.
    pub(crate) fn items_of(&self, flow: &F) -> impl DoubleEndedIterator<Item = T> + use<'_, F, T> {
        self.flows.get(flow).into_iter().flat_map(|queue| queue.items.iter().copied())
    }

    /// Returns each flow with its first item, in the order of their turns.
    pub(crate) fn heads(&self) -> impl Iterator<Item = (&F, T)> {
        self.turns.values().filter_map(|flow| Some((flow, self.first_of(flow)?)))
    }

    /// Gives a flow the last turn.
    pub(crate) fn end_turn(&mut self, flow: &F) {
        let Some(queue) = self.flows.get_mut(flow) else { return };
        let Some(flow) = self.turns.remove(&queue.turn) else { return };

        self.next_turn += 1;
        queue.turn = self.next_turn;
        self.turns.insert(queue.turn, flow);
    }

    /// Removes and returns the first item of the next flow that `admits` accepts, and ends that
    /// flow's turn. The other flows keep their turns. Each search is bounded, but successive
    /// searches cover all flows.
    pub(crate) fn next_admitted(&mut self, mut admits: impl FnMut(&F) -> bool) -> Option<(F, T)> {
        let flow = self.find(&mut admits)?;
        let item = self.first_of(&flow)?;

        self.end_turn(&flow);
        self.remove(&flow, item);
        Some((flow, item))
    }

    /// Tries the flows that have waited longest, and then a batch further back that moves on with
    /// each search. With 100 blocked flows, every search tries flows 1 to 32. The first also tries
    /// 33 to 64, the second 65 to 96, and the third 97 to 100.
    fn find(&mut self, admits: &mut impl FnMut(&F) -> bool) -> Option<F> {
        for (turn, flow) in self.turns.iter().take(SCAN_MAX) {
            if admits(flow) {
                return Some(flow.clone());
            }
            self.cursor = self.cursor.max(*turn);
        }

        // Flows that stay blocked gather at the front, and must not hide the others.
        let mut rest = self.turns.range(self.cursor + 1..);
        for (turn, flow) in rest.by_ref().take(SCAN_MAX) {
            if admits(flow) {
                return Some(flow.clone());
            }
            self.cursor = *turn;
        }

        if rest.next().is_none() {
            self.cursor = 0;
        }
        None
    }

    /// Returns all items.
    pub(crate) fn into_items(self) -> impl Iterator<Item = T> {
        self.flows.into_values().flat_map(|queue| queue.items)
    }
}

/// A budget for what peers send in flows `K`, and the queue of the items `T` that wait for it.
#[derive(Debug)]
pub(crate) struct BudgetQueue<K, G, F, T> {
    pub(crate) budget: Budget<G, F>,
    pub(crate) waiting: PeerQueue<K, T>,
    /// Says which of a peer and its flow is the budget's group.
    group_first: for<'a> fn(&'a MemberId, &'a K) -> (&'a G, &'a F),
}

impl<K: Ord + Clone, G: Ord + Clone, F: Ord + Clone, T: Ord + Copy> BudgetQueue<K, G, F, T> {
    pub(crate) fn new(
        capacity: usize,
        group_first: for<'a> fn(&'a MemberId, &'a K) -> (&'a G, &'a F),
    ) -> Self {
        Self { budget: Budget::new(capacity), waiting: PeerQueue::default(), group_first }
    }

    /// Dequeues the next item that has a share of the budget, and passes the caller's own tests. The
    /// search is bounded, but includes `peer` and `flow`, which have released capacity, and another
    /// peer that waits in that flow.
    pub(crate) fn next(
        &mut self,
        (peer, flow): (&MemberId, &K),
        admits_peer: impl Fn(&Budget<G, F>, &MemberId) -> bool,
        is_ready: impl Fn(&MemberId, &K) -> bool,
    ) -> Option<T> {
        let Self { budget, waiting, group_first } = self;
        let admits_peer = |peer: &MemberId| admits_peer(budget, peer);
        let admits_flow = |peer: &MemberId, flow: &K| {
            let (group, member) = group_first(peer, flow);
            budget.admits(group, member) && is_ready(peer, flow)
        };

        [Some(*peer), waiting.any_peer_of(flow)].into_iter().flatten().find_map(|peer| {
            waiting.next_admitted(peer, admits_peer, admits_flow).or_else(|| {
                let item = waiting.first_of(&peer, flow);
                let item = item.filter(|_| admits_peer(&peer) && admits_flow(&peer, flow))?;
                waiting.remove(&peer, flow, item);
                Some(item)
            })
        })
    }
}

/// A queue in which peers take turns, and so do the flows of each. With a single level, a flow
/// would lose its turn whenever its peer is at a limit, and a peer could buy turns by inventing
/// topics.
#[derive(Debug)]
pub(crate) struct PeerQueue<F, T> {
    turns: RoundRobin<MemberId, ()>,
    peers: BTreeMap<MemberId, RoundRobin<F, T>>,
    /// An index of the peers that have items in each flow, so that finding one needs no scan.
    by_flow: BTreeSet<(F, MemberId)>,
}

impl<F, T> Default for PeerQueue<F, T> {
    fn default() -> Self {
        Self { turns: RoundRobin::default(), peers: BTreeMap::new(), by_flow: BTreeSet::new() }
    }
}

impl<F: Ord + Clone, T: Ord + Copy> PeerQueue<F, T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    pub(crate) fn first_of(&self, peer: &MemberId, flow: &F) -> Option<T> {
        self.peers.get(peer)?.first_of(flow)
    }

    /// Returns a peer that has items in `flow`.
    pub(crate) fn any_peer_of(&self, flow: &F) -> Option<MemberId> {
        let (found, peer) = self.by_flow.range((flow.clone(), MemberId([0; 32]))..).next()?;
        (found == flow).then_some(*peer)
    }

    pub(crate) fn push(&mut self, peer: MemberId, flow: F, item: T) {
        self.by_flow.insert((flow.clone(), peer));
        self.peers.entry(peer).or_default().push(flow, item);
        self.turns.push(peer, ());
    }

    pub(crate) fn remove(&mut self, peer: &MemberId, flow: &F, item: T) {
        let Some(flows) = self.peers.get_mut(peer) else { return };
        flows.remove(flow, item);

        if flows.first_of(flow).is_none() {
            self.by_flow.remove(&(flow.clone(), *peer));
        }
        if flows.is_empty() {
            self.peers.remove(peer);
            self.turns.remove(peer, ());
        }
    }

    /// Removes and returns the next item whose peer and flow are both admitted. The search is
    /// bounded, but always includes the peer that has `released` capacity.
    pub(crate) fn next_admitted(
        &mut self,
        released: MemberId,
        admits_peer: impl Fn(&MemberId) -> bool,
        admits_flow: impl Fn(&MemberId, &F) -> bool,
    ) -> Option<T> {
        // Whether a peer can be served is known only after searching its flows. The predicate
        // therefore also takes the item, and leaves it in `next`.
        let mut next = None;
        let mut take_from = |peer: &MemberId| {
            let flows = self.peers.get_mut(peer).filter(|_| admits_peer(peer));
            next = flows.and_then(|flows| flows.next_admitted(|flow| admits_flow(peer, flow)));
            next.is_some()
        };
        let peer = match self.turns.next_admitted(&mut take_from) {
            Some((peer, ())) => peer,
            // The bounded search may have missed the peer that is most likely to have room now.
            None => take_from(&released).then_some(released)?,
        };

        // The peer queues again, unless this was its last item.
        let (flow, item) = next?;
        self.turns.push(peer, ());
        self.remove(&peer, &flow, item);
        Some(item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes single items for as long as the flow is admitted, and returns their number.
    fn fill(budget: &mut Budget<u32, u32>, group: u32, flow: u32) -> usize {
        while budget.admits(&group, &flow) {
            budget.take(&group, &flow, 1);
        }
        budget.held(&group, &flow)
    }

    #[test]
    fn flow_gets_a_third_and_group_gets_half() {
        let mut budget = Budget::new(3000);
        assert_eq!(fill(&mut budget, 0, 0), 1000);

        let group: usize = (0..10).map(|flow| fill(&mut budget, 0, flow)).sum();
        assert!((1490..1510).contains(&group), "{group}");
        assert!(fill(&mut budget, 1, 0) >= 490);
    }

    #[test]
    fn flows_that_never_release_leave_capacity_for_others() {
        let mut budget = Budget::new(8000);
        for group in 0..1000 {
            assert!(fill(&mut budget, group, 0) > 0, "group {group}");
        }
    }

    #[test]
    fn group_with_many_flows_leaves_capacity_for_other_groups() {
        let mut budget = Budget::new(16);
        for flow in 0..100 {
            fill(&mut budget, 0, flow);
        }
        assert!(budget.admits(&1, &0));
    }

    #[test]
    fn failed_searches_change_no_turn_and_reach_every_flow() {
        let mut queue = RoundRobin::default();
        for flow in 0..200 {
            queue.push(flow, ());
        }

        for flow in 0..10 {
            assert_eq!(queue.next_admitted(|_| false), None);
            assert_eq!(queue.next_admitted(|_| true), Some((flow, ())));
        }
        for wanted in [199, 50] {
            assert!(
                (0..=200 / SCAN_MAX).any(|_| queue.next_admitted(|flow| *flow == wanted).is_some())
            );
        }
    }

    #[test]
    fn released_budget_keeps_no_state() {
        let mut budget = Budget::new(1);
        budget.take(&1, &2, 5);
        assert!(!budget.admits(&3, &4));

        budget.release(&1, &2, 5);
        assert!(budget.groups.is_empty() && budget.admits(&3, &4));
    }

    #[test]
    fn flows_take_turns_and_refused_flows_keep_their_items() {
        let mut queue = RoundRobin::default();
        for (flow, item) in [('a', 1), ('a', 2), ('a', 3), ('b', 4), ('c', 5), ('b', 6)] {
            queue.push(flow, item);
        }

        let served = std::iter::from_fn(|| queue.next_admitted(|flow| *flow != 'c'));
        assert_eq!(Vec::from_iter(served.map(|(_, item)| item)), [1, 4, 2, 6, 3]);
        assert_eq!(Vec::from_iter(queue.into_items()), [5]);
    }
}
