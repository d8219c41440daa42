//! The owners of keys.

use crate::{Costs, Result, each};
use ifrit::{Member, MemberId, Snapshot, State};
use sha2::{Digest, Sha256};

pub(crate) fn measure(count: usize) -> Result<Costs> {
    let member = |n: usize| {
        Member::placeholder(MemberId(Sha256::digest(n.to_be_bytes()).into()), State::Live)
    };
    let snapshot = Snapshot::new(member(0), (1..count).map(member));
    let keys = Vec::from_iter((0..20_000).map(|n| format!("user/{n}")));

    Ok(vec![
        ("`owner`", each(keys.len(), |n| snapshot.owner(&keys[n]).ok_or("no owner"))),
        ("`owns`", each(keys.len(), |n| snapshot.owns(&keys[n]))),
        ("`owners(3)`", each(keys.len(), |n| snapshot.owners(&keys[n], 3))),
        ("`among`", each(1000, |_| snapshot.among(|member| member.id.0[0] < 128))),
    ])
}
