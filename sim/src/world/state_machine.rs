//! The program that a process runs on simulated links: the core, or a test state machine with the
//! same contract.

use ifrit_core::{
    Action, Config, ConfigError, Input, LocalIdentity, Now, PersistedState, Protocol, Refused,
    RngSeed, internals::SharedView,
};
use std::{any::Any, fmt};

/// The initial state of a process.
#[derive(Debug)]
pub struct ProcessInit {
    /// The member's index in the world.
    pub index: usize,
    /// The cluster configuration and the member's advertised details.
    pub config: Config,
    /// The member's certificate and key.
    pub identity: LocalIdentity,
    /// The state loaded from disk.
    pub stored: PersistedState,
    /// The initial view, which interns records. Empty except in a
    /// [converged](crate::World::converged) world.
    pub view: SharedView,
    /// The RNG seed, which differs on every start.
    pub seed: RngSeed,
    /// The current clock readings.
    pub now: Now,
    /// The world's [`has_audits`](crate::Setup::has_audits).
    pub has_audits: bool,
    /// The world's [`inbound_links`](crate::Setup::inbound_links).
    pub inbound_links: Option<usize>,
}

/// A state machine with the core's contract.
pub trait StateMachine: fmt::Debug {
    /// See [`Protocol::handle`].
    fn handle(&mut self, now: Now, input: Input<'_>) -> Result<(), Refused>;
    /// See [`Protocol::poll_action`].
    fn poll_action(&mut self) -> Action;
    /// Returns the state for downcasting in tests. The world tries to downcast it to a
    /// [`Protocol`].
    fn as_any(&self) -> &dyn Any;
}

impl StateMachine for Protocol {
    fn handle(&mut self, now: Now, input: Input<'_>) -> Result<(), Refused> {
        Self::handle(self, now, input)
    }

    fn poll_action(&mut self) -> Action {
        Self::poll_action(self)
    }

    fn as_any(&self) -> &dyn Any {
        self
    }
}

pub(super) fn member_of(machine: &dyn StateMachine) -> Option<&Protocol> {
    machine.as_any().downcast_ref()
}

/// Starts a state machine. Returns `None` if the process exits immediately.
pub type Spawn = fn(ProcessInit) -> Option<Box<dyn StateMachine>>;

/// Starts a real member. Returns `None` if it refuses to start, as an agent would: because it is
/// revoked (R18), or its certificate is not valid according to its clock.
///
/// # Panics
/// Panics if the core rejects the generated configuration for any other reason.
pub fn spawn_member(init: ProcessInit) -> Option<Box<dyn StateMachine>> {
    let ProcessInit {
        config, identity, stored, view, seed, now, has_audits, inbound_links, ..
    } = init;
    let mut member = match Protocol::sharing(config, identity, stored, &view, seed, now) {
        Err(error) if is_refusal(&error) => return None,
        member => member.expect("simulated configuration is valid"),
    };

    if !has_audits {
        member.disable_audits();
    }
    if let Some(max) = inbound_links {
        member.limit_inbound_links(max);
    }
    Some(Box::new(member))
}

/// Returns `true` if a scenario can cause this error.
pub(super) fn is_refusal(error: &ConfigError) -> bool {
    use ConfigError::{Expired, NoEpochLeft, NotYetValid, Revoked};
    matches!(error, Revoked(_) | Expired { .. } | NotYetValid { .. } | NoEpochLeft(_))
}
