//! Responds to requests for records, within each peer's quota (R8).

use super::frames;
use crate::{
    MemberId, Mono,
    api::input::Lane,
    limits::PAGE,
    links::{Outbox, Purpose},
    membership::Membership,
    wire::{Frame, Want, pack::pack},
};
use alloc::vec::Vec;

/// Sends the requested records to `to` until its quota is exhausted. Returns `true` if all requests
/// were served.
pub(crate) fn respond(
    to: MemberId,
    wants: &[Want],
    members: &Membership,
    out: &mut Outbox,
    now: Mono,
) -> bool {
    let mut wants = wants.iter();
    let mut unchanged = Vec::new();

    loop {
        let capacity = out.quota().remaining(&to, Purpose::Other, now).min(PAGE as u64) as usize;
        let page = frames::next_page(members, &mut wants, capacity, &mut unchanged, now);
        if page.bundles.is_empty() {
            break;
        }
        out.quota().spend(to, page.bytes, now);
        out.send(to, Lane::Records, pack(Frame::Records(page.bundles).encode()));
    }

    if !unchanged.is_empty() {
        out.send(to, Lane::Records, Frame::UpToDate(unchanged).encode());
    }
    wants.len() == 0
}
