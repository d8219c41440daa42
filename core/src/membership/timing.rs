//! The parameters that are in effect, which change with the root (R18) and the slowdown (R25).

use crate::{
    Mono,
    limits::SLOWDOWN_MAX,
    params::{ClusterParams, Params},
};

#[derive(Clone, Debug)]
pub(super) struct Timing {
    params: Params,
    /// The parameters that apply after a change, and the time at which they take full effect.
    pending: Option<(Mono, Params)>,
}

impl Timing {
    pub(super) fn new(cluster: &ClusterParams) -> Self {
        Self { params: Params::derive(cluster), pending: None }
    }

    pub(super) fn params(&self) -> &Params {
        &self.params
    }

    /// Sets the slowdown. Returns `true` if it has changed.
    pub(super) fn set_slowdown(&mut self, slowdown: u32) -> bool {
        debug_assert!((1..=SLOWDOWN_MAX).contains(&slowdown), "the slowdown must be in range");

        let has_changed = self.params.slowdown != slowdown;
        self.params.slowdown = slowdown;
        has_changed
    }

    /// Applies the CA's change, which peers may not have seen yet. For two rebuttal timeouts, this
    /// member rebuts as quickly as the shorter patience requires, and waits for rebuttals as long
    /// as the longer patience allows.
    pub(super) fn change(&mut self, cluster: &ClusterParams, now: Mono) {
        let old = self.params;
        let new = Params::derive(cluster);

        self.params = Params {
            gossip_time: old.gossip_time.min(new.gossip_time),
            rebuttal_timeout: old.rebuttal_timeout.max(new.rebuttal_timeout),
            push_time: old.push_time.min(new.push_time),
            max_round_trip: old.max_round_trip.max(new.max_round_trip),
            note_spread: old.note_spread.max(new.note_spread),
            slowdown: old.slowdown,
            ..new
        };
        self.pending = Some((now + self.params.rebuttal_timeout * 2, new));
    }

    /// Ends the transition after a change, once it has elapsed. Returns `true` if it does.
    pub(super) fn settle(&mut self, now: Mono) -> bool {
        let Some((_, params)) = self.pending.take_if(|(at, _)| *at <= now) else { return false };
        self.params = Params { slowdown: self.params.slowdown, ..params };
        true
    }
}
