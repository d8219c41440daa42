//! Applies the entries that delay or drop packets.

use super::{DisturbanceKind, Runner, actions::has_effect};
use crate::{
    run::timeline::Occurrence,
    scenario::{Error, PathKeys, ScenarioAction},
    world::net::{Impairment, PathEffect, PathFault, Paths},
};
use core::time::Duration;
use std::{collections::BTreeSet, sync::Arc};

impl Runner<'_> {
    /// Begins latency, loss or a cut. Returns the groups of members that the action names.
    pub(super) fn impair(
        &mut self,
        action: &ScenarioAction,
        occurrence: Occurrence,
    ) -> Result<Vec<Vec<usize>>, Error> {
        let keys = action.paths().expect("the action selects packets");
        let chooser = self.chooser.clone();
        let paths = self.choose_paths(keys, occurrence)?;
        if !matches!(paths, Paths::At(_)) {
            // The ends of a path stay eligible for other actions.
            self.chooser = chooser;
        }

        let groups: Vec<Vec<_>> =
            paths.groups().iter().map(|group| group.iter().copied().collect()).collect();
        if !has_effect(action, &groups) {
            return Ok(groups);
        }

        // A steady fault of a member's own, or of the whole network, needs no look at the path.
        let is_undirected = matches!(paths, Paths::All | Paths::At(_));
        let own = groups.first().cloned();
        let on_paths =
            |effect| (None, DisturbanceKind::Path(Arc::new(PathFault { paths, effect })));

        let (members, kind) = match *action {
            ScenarioAction::Loss { rate, burst: Some(burst), gap: Some(gap), .. } => {
                on_paths(PathEffect::Bursts { loss: rate, burst, gap })
            }
            ScenarioAction::Loss { rate, .. } if is_undirected => {
                (own, DisturbanceKind::Loss(rate))
            }
            ScenarioAction::Loss { rate, .. } => {
                on_paths(PathEffect::Steady(Impairment { loss: rate, delay: Duration::ZERO }))
            }
            ScenarioAction::Latency { add, .. } if is_undirected => {
                (own, DisturbanceKind::Delay(add))
            }
            ScenarioAction::Latency { add, .. } => {
                on_paths(PathEffect::Steady(Impairment { loss: 0.0, delay: add }))
            }
            _ => on_paths(PathEffect::Cut),
        };

        self.disturb(members, kind, action.span());
        Ok(groups)
    }

    fn choose_paths(&mut self, keys: PathKeys<'_>, occurrence: Occurrence) -> Result<Paths, Error> {
        if let Some(between) = keys.between {
            let groups = self.choose_disjoint(between, occurrence)?;
            let group = |index: usize| groups[index].iter().copied().collect();
            return Ok(Paths::Between(group(0), group(1)));
        }

        let mut choose =
            |selector, group| self.choose(selector, occurrence, group).map(BTreeSet::from_iter);
        Ok(match (keys.members, keys.from, keys.to) {
            (Some(members), ..) => Paths::At(choose(members, 0)?),
            (None, Some(from), Some(to)) => Paths::OneWay(choose(from, 0)?, choose(to, 1)?),
            (None, Some(from), None) => Paths::From(choose(from, 0)?),
            (None, None, Some(to)) => Paths::To(choose(to, 0)?),
            (None, None, None) => Paths::All,
        })
    }
}
