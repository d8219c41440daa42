//! Builds frames with the records of members.

use crate::{
    id::{IdPrefix, MemberId},
    limits::{CERTIFICATE_NEWS, PAGE},
    membership::{Ix, Membership},
    records::{accusation::Accusation, note::Note},
    time::{Mono, Wall},
    wire::{Bundle, Frame, Summary, Want, held},
};
use alloc::vec::Vec;
use core::slice::Iter;

/// Whether neighbours may still lack a member's certificate.
fn has_new_certificate(members: &Membership, ix: Ix, now: Mono) -> bool {
    now.since(members.peer(ix).certificate_since) < CERTIFICATE_NEWS
}

/// Whether a note was signed lately. An older one that a newcomer receives is new only to the newcomer.
pub(crate) fn is_recent(note: &Note, now: Wall) -> bool {
    now.since(note.issued()) < CERTIFICATE_NEWS
}

/// Records of one member.
pub(crate) fn bundle<'a>(
    members: &'a Membership,
    ix: Ix,
    certificate: bool,
    note: bool,
    accusations: &[&'a Accusation],
) -> Bundle<'a> {
    let peer = members.peer(ix);
    Bundle {
        id: peer.note.id(),
        certificate: certificate.then(|| peer.certificate.der()),
        note: note.then(|| peer.note.signed().bytes()),
        accusations: accusations.iter().map(|accusation| accusation.signed().bytes()).collect(),
    }
}

fn len(bundle: &Bundle<'_>) -> usize {
    const HEAD: usize = 40;
    HEAD + bundle.certificate.map_or(0, <[u8]>::len)
        + bundle.note.map_or(0, <[u8]>::len)
        + bundle.accusations.iter().map(|bytes| bytes.len() + 2).sum::<usize>()
}

/// About how many bytes a peer requests if a member's records are announced to it.
pub(crate) fn announced_len(members: &Membership, ix: Ix, now: Mono) -> usize {
    let accusations: Vec<&Accusation> = members.valid_accusations(ix).collect();
    len(&bundle(members, ix, has_new_certificate(members, ix, now), true, &accusations))
}

/// A member's note, with its certificate if that may be unknown.
pub(crate) fn note(members: &Membership, ix: Ix, now: Mono) -> Vec<u8> {
    let certificate = has_new_certificate(members, ix, now);
    Frame::Records(alloc::vec![bundle(members, ix, certificate, true, &[])]).encode()
}

/// R7: an accusation, after the records on which it depends. Those older than the answer time are left out: everybody
/// has them, and when many members are down, these are nearly all records.
pub(crate) fn accusation(
    members: &Membership,
    accusation: &Accusation,
    certificates: bool,
    now: Mono,
) -> Vec<u8> {
    let may_lack = |ix: &Ix| {
        certificates
            || has_new_certificate(members, *ix, now)
            || now.since(members.peer(*ix).note_since) < members.params().answer_time
    };
    let mut bundles = Vec::new();
    for ix in members.between(accusation).filter(|ix| !members.is_old_news(*ix, now)) {
        let suspicion = members.suspicion(ix);
        let held = suspicion.and_then(|suspicion| suspicion.oldest().or_else(|| suspicion.slots.first()));
        let held: Vec<&Accusation> = held.map(|slot| &*slot.accusation).into_iter().collect();
        let certificate = certificates || has_new_certificate(members, ix, now);
        bundles.push(bundle(members, ix, certificate, true, &held));
        if bundles.iter().map(len).sum::<usize>() > PAGE {
            break; // anti-entropy brings the rest
        }
    }
    if let Some(ix) = members.ix(&accusation.accuser).filter(may_lack) {
        let certificate = certificates || has_new_certificate(members, ix, now);
        bundles.push(bundle(members, ix, certificate, true, &[]));
    }
    if let Some(ix) = members.ix(&accusation.accused) {
        bundles.push(bundle(
            members,
            ix,
            has_new_certificate(members, ix, now),
            may_lack(&ix),
            &[accusation],
        ));
    }
    planted!(AccusationsFirst => bundles.reverse());
    Frame::Records(bundles).encode()
}

/// Identifies all records that are held about a member.
pub(crate) fn summary(members: &Membership, ix: Ix) -> Summary {
    Summary::new(&members.id(ix), &members.leaf(ix))
}

/// The same for all of `ids` that are known.
pub(crate) fn summaries<'a>(
    members: &Membership,
    ids: impl IntoIterator<Item = &'a MemberId>,
) -> Vec<Summary> {
    ids.into_iter().filter_map(|id| members.ix(id)).map(|ix| summary(members, ix)).collect()
}

/// A request for everything about a member that is newer than what is held. Queued notes (R12) do not count: they are
/// unverified, so a forged one would suppress the request.
pub(crate) fn want_newer(members: &Membership, ix: Ix) -> Want {
    let peer = members.peer(ix);
    let (id, epoch) = (&peer.certificate.id, peer.note.epoch());
    let [a, b, c, d, e, f, g, h, ..] = *peer.note.hash();
    let accusations = members.valid_accusations(ix).map(|accusation| held(accusation.hash())).collect();
    Want {
        id: id.prefix(),
        epoch,
        note: [a, b, c, d, e, f, g, h],
        certificate: false,
        accusations: Some(accusations),
    }
}

/// A page of an answer, and its size in bytes, about.
pub(crate) struct Page<'a> {
    pub(crate) bundles: Vec<Bundle<'a>>,
    pub(crate) bytes: usize,
}

/// Collects the requested records until they fill `room`. Members without anything new go to `no_news`.
pub(crate) fn next_page<'a>(
    members: &'a Membership,
    wants: &mut Iter<'_, Want>,
    room: usize,
    no_news: &mut Vec<IdPrefix>,
    now: Mono,
) -> Page<'a> {
    let mut page = Page { bundles: Vec::new(), bytes: 0 };
    while page.bytes < room
        && let Some(want) = wants.next()
    {
        match answer(members, want, now) {
            Some(bundle) if bundle.is_empty() => no_news.push(want.id),
            Some(bundle) => {
                page.bytes += len(&bundle);
                page.bundles.push(bundle);
            }
            None => {}
        }
    }
    page
}

fn answer<'a>(members: &'a Membership, want: &Want, now: Mono) -> Option<Bundle<'a>> {
    let ix = members.ix_by_prefix(&want.id)?;
    let note = &members.peer(ix).note;
    let is_newer = want.lacks(note.epoch(), note.hash());
    let accusations: Vec<&Accusation> = match &want.accusations {
        Some(known) if note.epoch() >= want.epoch => {
            let is_same = note.epoch() == want.epoch;
            let lacks = |accusation: &&Accusation| !is_same || !known.contains(&held(accusation.hash()));
            members.valid_accusations(ix).filter(lacks).collect()
        }
        Some(_) | None => Vec::new(),
    };
    // An empty bundle still tells a peer that waits for an answer that there is nothing new.
    if accusations.is_empty() && !is_newer && !want.certificate && want.accusations.is_none() {
        return None;
    }
    // R14: the peer has everything else, so its view may differ by a renewed certificate.
    let is_renewed = accusations.is_empty() && !is_newer && members.peer(ix).renewed;
    let certificate = want.certificate || is_renewed || is_newer && has_new_certificate(members, ix, now);
    Some(bundle(members, ix, certificate, is_newer || want.certificate, &accusations))
}
