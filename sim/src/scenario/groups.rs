//! Reads the table `[groups]`.

use super::{Groups, value};
use serde::{Deserialize, Deserializer};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Deserialize)]
#[serde(transparent)]
struct Members(#[serde(with = "value::list_or_range")] Vec<u64>);

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Groups, D::Error> {
    let sorted = |Members(members)| {
        let index = |member| usize::try_from(member).unwrap_or(usize::MAX);
        BTreeSet::from_iter(members).into_iter().map(index).collect()
    };

    let groups = BTreeMap::<String, Members>::deserialize(deserializer)?;
    Ok(groups.into_iter().map(|(name, members)| (name, sorted(members))).collect())
}

/// The groups of a scenario, which must be known before its selectors can be read.
#[derive(Deserialize)]
pub(super) struct GroupsOnly {
    #[serde(default, deserialize_with = "deserialize")]
    groups: Groups,
}

impl GroupsOnly {
    /// Returns the members of each group as a TOML list.
    pub(super) fn lists(self) -> BTreeMap<String, String> {
        self.groups.into_iter().map(|(name, members)| (name, format!("{members:?}"))).collect()
    }
}
