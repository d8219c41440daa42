//! The flags that replace values of a scenario.

use ifrit_sim::scenario::Setting;

#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct Settings {
    /// Replace a value of the scenario, such as `cluster_params.patience=5s` or `at[0].t=20s`
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<Setting>,
    /// Short for `--set members=N`
    #[arg(long, value_name = "N")]
    members: Option<usize>,
}

impl Settings {
    pub(super) fn is_empty(&self) -> bool {
        self.all().is_empty()
    }

    pub(super) fn all(&self) -> Vec<Setting> {
        self.set.iter().cloned().chain(self.members.map(Setting::members)).collect()
    }
}
