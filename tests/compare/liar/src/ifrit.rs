//! Ifrit in the simulator. Ten times per second, the attacker accuses every member it is entitled
//! to accuse, plus some others.

use crate::{END, Views};
use anyhow::Result;
use ifrit_core::Notification;
use ifrit_sim::{
    Expected, Listener, Options,
    scenario::{Adversary, Scenario},
    world::{Observation, WorldSnapshot},
};

const SCENARIO: &str = r#"
format = 1
name = "one-liar"
members = 100
until = "390s"
links.ordered = false
[cluster_params]
members = 1000
epsilon = 0.000001
[[adversary]]
strategy = "false-accuser"
members = { count = 1 }
from = "30s"
until = "90s"
"#;

#[derive(Default)]
struct Record {
    attackers: Vec<usize>,
    views: Views,
    accused: usize,
}

impl Listener for Record {
    fn on_adversary(&mut self, _: &Adversary, attackers: &[usize]) {
        self.attackers = attackers.to_vec();
    }

    fn on_notice(&mut self, _: &WorldSnapshot<'_>, what: &Observation) {
        self.accused += usize::from(matches!(what.notice, Notification::Accused { .. }));
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, _: &Expected) {
        let correct = (0..snapshot.world.len()).filter(|member| !self.attackers.contains(member));
        self.views.push(correct.map(|member| snapshot.views.count(member)).collect());
    }
}

/// Runs the scenario, and returns the views and the number of accusations observed.
pub fn run(seed: u64) -> Result<(Views, usize)> {
    let scenario = Scenario::parse("one-liar.toml", SCENARIO, None)?;
    let mut record = Record::default();
    ifrit_sim::run_with(&scenario, seed, Options { listeners: vec![&mut record] })?;
    record.views.truncate(END); // the last second is reported twice
    Ok((record.views, record.accused))
}
