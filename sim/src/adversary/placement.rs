//! Placement of Byzantine members around a target on the rings. A real attacker could obtain such
//! positions by chance or by using many identities.

use super::ring_map::RingMap;
use ifrit_core::{MemberId, params::ClusterParams};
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
    cluster: &ClusterParams,
) -> Result<Option<Vec<usize>>, String> {
    let Some(value) = params.get(AROUND) else { return Ok(None) };
    let number = value.as_integer().and_then(|number| usize::try_from(number).ok());
    let Some(target) = number.filter(|number| *number < ids.len()) else {
        return Err(format!("`{AROUND}` must be a valid member index"));
    };

    let inside = params.get(INSIDE).and_then(toml::Value::as_bool).unwrap_or(false);
    let Some(count) = count else {
        return Err(format!("`{AROUND}` requires `members = {{ count = … }}`"));
    };

    let candidates = ranked_predecessors(&RingMap::new(ids.to_vec(), cluster), &ids[target]);
    let needed = count.saturating_sub(usize::from(inside));
    if candidates.len() < needed {
        return Err(format!(
            "only {} members directly precede `{AROUND}` on some ring",
            candidates.len()
        ));
    }

    let index_of = |id: &MemberId| ids.iter().position(|other| other == id);
    let chosen = candidates[..needed].iter().filter_map(index_of);
    Ok(Some(chosen.chain(inside.then_some(target)).collect()))
}

/// Returns the direct predecessors of `target`, sorted by the number of rings on which they precede
/// it, and then by the first of those rings.
fn ranked_predecessors(map: &RingMap, target: &MemberId) -> Vec<MemberId> {
    let mut ranks: BTreeMap<MemberId, (usize, u8)> = BTreeMap::new();
    for ring in 0..map.k() {
        let Some(id) = map.before(ring, target) else { continue };
        let (ring_count, _first_ring) = ranks.entry(id).or_insert((0, ring));
        *ring_count += 1;
    }

    let mut ranked: Vec<_> = ranks.into_iter().map(|(id, rank)| (rank, id)).collect();
    ranked.sort_unstable();
    ranked.into_iter().map(|(_, id)| id).collect()
}
