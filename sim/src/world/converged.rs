//! Worlds that start in a converged state, as if they had been running for a long time.
//!
//! All members of a converged world have the same records. A single view is therefore built from
//! every member's first note, and all members start from it simultaneously, copying only the parts
//! that they change. They join through contacts in that view, as after a restart, and connect to
//! their ring neighbours. This takes one ping interval (R1), and [`World::now`] returns the
//! time at which it finished.
//!
//! A converged world differs from a bootstrapped world in three ways. All monotonic clocks are
//! equal, because the view's timestamps come from a single clock. Each member's seed is a random
//! peer rather than the first member. Applications receive no notifications that the other members
//! are up.

use super::{
    START_SPREAD, Setup, World,
    disk::{Disk, DiskWrite, Records},
    process::Clock,
    quic::Stack,
    state_machine::member_of,
};
use crate::rng::{Decision, below};
use core::time::Duration;
use ifrit_core::{Mono, PersistedState, internals::SharedView};

/// Time for which members have already known each other when the world starts.
const KNOWN: Duration = Duration::from_secs(3600);
/// Timeout for all members to connect, beyond the ping interval.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for all members to join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);

impl World {
    /// Creates a world in which all members except newcomers are running, all views are equal and
    /// complete, and ring neighbours are linked. World time is not 0 on return.
    ///
    /// Members do not join individually unless they are full nodes. Use [`World::bootstrapped`] to
    /// simulate the joins.
    ///
    /// # Panics
    /// Panics if connecting takes a virtual minute longer than it should.
    pub fn converged(setup: Setup) -> Self {
        Self::try_converged(setup).unwrap_or_else(|reason| panic!("{reason}"))
    }

    /// Like [`World::converged`], but returns an explanation if the members do not converge.
    pub(crate) fn try_converged(setup: Setup) -> Result<Self, String> {
        if setup.stack == Stack::Core {
            return Self::new(setup).try_converge();
        }

        let mut world = Self::bootstrap(setup);
        world.run_for(START_SPREAD);

        // The user's program may take its time to start, or fail to.
        let failure = |world: &Self| {
            (0..world.len()).find_map(|node| {
                Some(format!("member {node} fails to start: {}", world.start_error(node)?))
            })
        };
        let has_converged =
            |world: &Self| world.running().len() == world.setup.members && world.has_converged();
        let took = world.run_until_condition(JOIN_TIMEOUT, |world| {
            has_converged(world) || failure(world).is_some()
        });

        match (took, failure(&world)) {
            (_, Some(failure)) => Err(failure),
            (None, None) => {
                Err(format!("views did not converge within {JOIN_TIMEOUT:?}:\n{}", world.explain()))
            }
            (Some(_), None) => Ok(world),
        }
    }

    /// Brings a world with no running members into the [converged](Self::converged) state.
    ///
    /// # Panics
    /// Panics if connecting takes a virtual minute longer than it should.
    pub fn converge(self) -> Self {
        self.try_converge().unwrap_or_else(|reason| panic!("{reason}"))
    }

    fn try_converge(mut self) -> Result<Self, String> {
        let origin = KNOWN + Duration::from_nanos(self.rng.bits(Decision::Clock, 0, 0, 1) >> 20);
        for node in 0..self.setup.members {
            self.processes[node].clock = Clock::new(origin);
            if self.setup.contacts.is_empty() {
                self.processes[node].seeds = self.random_peer(node).into_iter().collect();
            }
        }

        let view = self.first_view();
        for node in 0..self.setup.members {
            let mut disk = Disk::default();
            disk.write(DiskWrite::Records(Records::Saved(view.saved())));
            self.processes[node].disk = disk;
            self.start_with(node, PersistedState::default(), &view);
        }

        let timeout = self.params().ping_interval() + CONNECT_TIMEOUT;
        let took =
            self.run_until_condition(timeout, |world| world.has_converged() && world.all_linked());
        match took {
            Some(_) => Ok(self),
            None => Err(format!("not connected after {timeout:?}:\n{}", self.explain())),
        }
    }

    /// Creates a world in which all members except newcomers have started and joined, and all views
    /// are equal and complete.
    ///
    /// # Panics
    /// Panics if convergence takes more than two virtual minutes.
    pub fn bootstrapped(setup: Setup) -> Self {
        let mut world = Self::bootstrap(setup);
        world.run_for(START_SPREAD);
        world.converge_within(JOIN_TIMEOUT);
        world
    }

    fn random_peer(&self, node: usize) -> Option<usize> {
        let others = self.setup.members - 1;
        let index = below(self.rng.bits(Decision::Choice, node, 0, 0), others as u64) as usize;
        // The index counts only the other members, so it skips `node`.
        (others > 0).then(|| index + usize::from(index >= node))
    }

    /// Builds a view from the notes that all members would issue if they started now. Their epochs
    /// and signatures are determined by the keys and clocks.
    fn first_view(&self) -> SharedView {
        let records: Vec<(&[u8], Vec<u8>)> = (0..self.setup.members)
            .filter_map(|node| {
                let init =
                    self.process_init(node, PersistedState::default(), self.empty_view.clone());
                let machine = (self.setup.spawn)(init)?;
                let note = member_of(&*machine)?.view().note(&self.id(node))?.to_vec();
                Some((self.certificate(node), note))
            })
            .collect();

        let now = self.clocks(0);
        let records = records.iter().map(|(der, note)| (*der, &note[..]));
        let since = Mono::from_nanos(now.mono.as_nanos() - KNOWN.as_nanos() as u64);
        self.empty_view.with(self.pki.root(), &*self.pki.verifier(), records, now, since)
    }
}
