//! Placement of Byzantine members around a target on the rings. A real attacker could obtain such
//! positions by chance or by using many identities.

use super::ring_map::RingMap;
use ifrit_core::{MemberId, params::NetworkParams};
use std::collections::BTreeMap;

const AROUND: &str = "around";
const INSIDE: &str = "inside";
/// Placement parameters, accepted by every strategy.
pub const PLACEMENT_PARAMS: &[&str] = &[AROUND, INSIDE];

/// Returns the indices of `count` Byzantine members placed around the target named in `params`, or
/// `None` if no target is named.
///
/// Each chosen member directly precedes the target on some ring, preferably on only one. If
/// `inside` is set, the target itself is one of the chosen members.
///
/// # Errors
/// Fails if a parameter is invalid. The message names the offending key.
pub fn members_around(
    params: &toml::Table,
    count: Option<usize>,
    ids: &[MemberId],
    network: &NetworkParams,
) -> Result<Option<Vec<usize>>, String> {
    let Some(value) = params.get(AROUND) else { return Ok(None) };
    let number = value.as_integer().and_then(|number| usize::try_from(number).ok());
    let Some((center, at)) = number.and_then(|number| Some((ids.get(number)?, number))) else {
        return Err(format!("`{AROUND}` must be a valid member index"));
    };
    let inside = params.get(INSIDE).and_then(toml::Value::as_bool).unwrap_or(false);
    let Some(count) = count else {
        return Err(format!("`{AROUND}` requires `members = {{ count = … }}`"));
    };
    let map = RingMap::new(ids.to_vec(), network);
    let mut predecessors: BTreeMap<MemberId, (usize, u8)> = BTreeMap::new();
    for (ring, id) in (0..map.k()).filter_map(|ring| Some((ring, map.before(ring, center)?))) {
        predecessors.entry(id).or_insert((0, ring)).0 += 1;
    }
    let mut order: Vec<_> = predecessors.into_iter().map(|(id, rank)| (rank, id)).collect();
    order.sort_unstable();
    let before = count.saturating_sub(usize::from(inside));
    if order.len() < before {
        return Err(format!(
            "only {} members directly precede `{AROUND}` on some ring",
            order.len()
        ));
    }
    let number = |id: &MemberId| ids.iter().position(|other| other == id);
    let chosen = order[..before].iter().filter_map(|(_, id)| number(id));
    Ok(Some(chosen.chain(inside.then_some(at)).collect()))
}
