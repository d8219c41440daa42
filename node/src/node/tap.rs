//! A hook through which the simulator observes the core inside a node.

use ifrit_core::{Action, Input, view::View};
use std::fmt;

/// Observes every input and action of a node's core.
pub trait Tap: fmt::Debug + Send + Sync {
    /// Called before the core handles `input`.
    fn on_input(&mut self, view: View<'_>, input: &Input<'_>);

    /// Called before the node executes `action`.
    fn on_action(&mut self, view: View<'_>, action: &Action);
}
