//! Answers requests for records, within each peer's quota (R13).

use super::frames;
use crate::{
    api::event::Lane,
    id::MemberId,
    limits::PAGE,
    links::{Outbox, Purpose},
    membership::Membership,
    time::Mono,
    wire::{Frame, Want, pack::pack},
};
use alloc::vec::Vec;

/// Sends `to` the records that it requested, while its quota lasts. Returns whether it lasted.
pub(crate) fn answer(
    to: MemberId,
    wants: &[Want],
    purpose: Purpose,
    members: &Membership,
    out: &mut Outbox,
    now: Mono,
) -> bool {
    let (mut wants, mut no_news) = (wants.iter(), Vec::new());
    loop {
        let room = out.quota().left(&to, purpose, now).min(PAGE as u64) as usize;
        let page = frames::next_page(members, &mut wants, room, &mut no_news, now);
        if page.bundles.is_empty() {
            break;
        }
        out.quota().spend(to, page.bytes, now);
        out.send(to, Lane::Records, pack(Frame::Records(page.bundles).encode()));
    }
    if !no_news.is_empty() {
        out.send(to, Lane::Records, Frame::NoNews(no_news).encode());
    }
    wants.len() == 0
}

/// R7: whether a peer requests a note of the member `me` that is newer than the current one, of `epoch`. Then the peer
/// holds an accusation of this member.
pub(crate) fn asks_for_newer(wants: &[Want], me: &MemberId, epoch: u64) -> bool {
    wants.iter().any(|want| want.id == me.prefix() && want.epoch == epoch && want.accusations.is_none())
}
