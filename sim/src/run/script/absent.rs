//! Replaces this module in a build without the feature `command`, which rejects scenarios with
//! scripted attackers.

use crate::{
    adversary::StrategyInput,
    scenario::attack::Act,
    world::{Interceptor, World},
};

#[derive(Debug, Default)]
pub(super) struct Script {}

impl Script {
    pub(super) fn interceptor(&self, _: &StrategyInput<'_>) -> Box<dyn Interceptor> {
        unreachable!("a validated scenario has no scripted attacker")
    }

    pub(super) fn begin(&self, _: &mut World) {}

    pub(super) fn act(&self, _: &mut World, _: usize, _: &[usize], _: &Act) -> bool {
        unreachable!("a validated scenario has no scripted attacker")
    }
}
