//! Selections of members.

use super::value;
use serde::{Deserialize, Serialize};

/// Selects members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Selector {
    /// The given number of random members.
    Count(usize),
    /// A random fraction of the running members.
    Fraction(#[serde(deserialize_with = "value::fraction")] f64),
    /// The members with the given indices.
    Ids(Vec<usize>),
}
