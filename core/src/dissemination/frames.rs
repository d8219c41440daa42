//! Builds frames that carry members' records.

use crate::{
    MemberId, Mono, Wall,
    limits::{CERTIFICATE_PUSH_WINDOW, PAGE},
    membership::{Ix, Membership},
    records::{accusation::Accusation, note::Note},
    types::id::IdPrefix,
    wire::{Bundle, Frame, Summary, Want, accusation_hash},
};
use alloc::vec::Vec;
use core::slice::Iter;

/// Returns `true` if neighbours may not have a member's certificate yet.
fn has_new_certificate(members: &Membership, ix: Ix, now: Mono) -> bool {
    now.since(members.peer(ix).certificate_since) < CERTIFICATE_PUSH_WINDOW
}

/// Returns `true` if neighbours may not know a member yet. Unlike a renewed certificate, the first is
/// needed to validate the member's records.
fn is_newcomer(members: &Membership, ix: Ix, now: Mono) -> bool {
    !members.peer(ix).renewed && has_new_certificate(members, ix, now)
}

/// Returns `true` if neighbours may lack a member's renewed certificate.
pub(crate) fn has_new_renewal(members: &Membership, ix: Ix, now: Mono) -> bool {
    members.peer(ix).renewed && has_new_certificate(members, ix, now)
}

/// Returns `true` if a note was signed recently. Older notes are new only to a joining member.
pub(crate) fn is_recent(note: &Note, now: Wall) -> bool {
    now.since(note.issued()) < CERTIFICATE_PUSH_WINDOW
}

/// Bundles the selected records of one member.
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

/// Estimates the encoded size of a bundle.
fn len(bundle: &Bundle<'_>) -> usize {
    const HEAD: usize = 40;
    HEAD + bundle.certificate.map_or(0, <[u8]>::len)
        + bundle.note.map_or(0, <[u8]>::len)
        + bundle.accusations.iter().map(|bytes| bytes.len() + 2).sum::<usize>()
}

/// Estimates the number of bytes that a peer will request after a member's records are announced to
/// it.
pub(crate) fn announced_len(members: &Membership, ix: Ix, now: Mono) -> usize {
    let accusations: Vec<&Accusation> = members.valid_accusations(ix).collect();
    len(&bundle(members, ix, has_new_certificate(members, ix, now), true, &accusations))
}

/// Encodes a frame with a member's note, and its certificate if peers may not have it yet.
pub(crate) fn note(members: &Membership, ix: Ix, now: Mono) -> Vec<u8> {
    let certificate = has_new_certificate(members, ix, now);
    Frame::Records(alloc::vec![bundle(members, ix, certificate, true, &[])]).encode()
}

/// Like [`note`], but without a renewed certificate, which is announced instead.
pub(crate) fn pushed_note(members: &Membership, ix: Ix, now: Mono) -> Vec<u8> {
    let certificate = is_newcomer(members, ix, now);
    Frame::Records(alloc::vec![bundle(members, ix, certificate, true, &[])]).encode()
}

/// Encodes a frame with an accusation, preceded by the records that it depends on (R7). Records
/// older than the rebuttal timeout are omitted: all members already have them, and when many
/// members are down they would make up nearly all of the records.
///
/// `is_thorough` is for a recipient that may have missed earlier records. It adds the notes of both
/// parties, and the certificates of the accuser and of the included skipped members.
pub(crate) fn accusation(
    members: &Membership,
    accusation: &Accusation,
    is_thorough: bool,
    now: Mono,
) -> Vec<u8> {
    let needs_certificate = |ix: Ix| is_thorough || is_newcomer(members, ix, now);
    let needs_note = |ix: Ix| {
        needs_certificate(ix)
            || now.since(members.peer(ix).note_since) < members.params().rebuttal_timeout
    };

    // The accusation is valid only if the members that it skips are skippable (R2).
    let mut bundles = Vec::new();
    for ix in members.between(accusation).filter(|ix| !members.is_accusation_propagated(*ix, now)) {
        let suspicion = members.suspicion(ix);
        let slot =
            suspicion.and_then(|suspicion| suspicion.oldest().or_else(|| suspicion.slots.first()));
        let stored = slot.map(|slot| &*slot.accusation);
        bundles.push(bundle(members, ix, needs_certificate(ix), true, stored.as_slice()));
        if bundles.iter().map(len).sum::<usize>() > PAGE {
            break; // anti-entropy delivers the rest
        }
    }

    if let Some(ix) = members.ix(&accusation.accuser)
        && needs_note(ix)
    {
        bundles.push(bundle(members, ix, needs_certificate(ix), true, &[]));
    }
    if let Some(ix) = members.ix(&accusation.accused) {
        let certificate = is_newcomer(members, ix, now);
        bundles.push(bundle(members, ix, certificate, needs_note(ix), &[accusation]));
    }

    Frame::Records(bundles).encode()
}

/// Returns a summary that identifies all stored records of a member.
pub(crate) fn summary(members: &Membership, ix: Ix) -> Summary {
    Summary::new(&members.id(ix), &members.leaf(ix))
}

/// Returns the summaries of all known members in `ids`.
pub(crate) fn summaries<'a>(
    members: &Membership,
    ids: impl IntoIterator<Item = &'a MemberId>,
) -> Vec<Summary> {
    ids.into_iter().filter_map(|id| members.ix(id)).map(|ix| summary(members, ix)).collect()
}

/// Creates a request for all records of a member that are newer than the stored ones. Queued notes
/// (R24) are ignored because they are unverified, and a forged note could otherwise suppress the
/// request.
pub(crate) fn want_newer(members: &Membership, ix: Ix) -> Want {
    let peer = members.peer(ix);
    let [a, b, c, d, e, f, g, h, ..] = *peer.note.hash();
    let accusations = members
        .synced_accusations(ix)
        .map(|accusation| accusation_hash(accusation.hash()))
        .collect();

    Want {
        id: peer.certificate.id.prefix(),
        epoch: peer.note.epoch(),
        note: [a, b, c, d, e, f, g, h],
        certificate: false,
        accusations: Some(accusations),
    }
}

/// One page of a response, with its approximate size in bytes.
pub(crate) struct Page<'a> {
    pub(crate) bundles: Vec<Bundle<'a>>,
    pub(crate) bytes: usize,
}

/// Collects the requested records until they fill `capacity`. Members without newer records are
/// added to `unchanged`.
pub(crate) fn next_page<'a>(
    members: &'a Membership,
    wants: &mut Iter<'_, Want>,
    capacity: usize,
    unchanged: &mut Vec<IdPrefix>,
    now: Mono,
) -> Page<'a> {
    let mut page = Page { bundles: Vec::new(), bytes: 0 };
    while page.bytes < capacity
        && let Some(want) = wants.next()
    {
        match requested_bundle(members, want, now) {
            Some(bundle) if bundle.is_empty() => unchanged.push(want.id),
            Some(bundle) => {
                page.bytes += len(&bundle);
                page.bundles.push(bundle);
            }
            None => {}
        }
    }
    page
}

/// Bundles the records that `want` asks for. Returns `None` if it gets no response at all.
fn requested_bundle<'a>(members: &'a Membership, want: &Want, now: Mono) -> Option<Bundle<'a>> {
    let ix = members.ix_by_prefix(&want.id)?;
    let note = &members.peer(ix).note;
    let is_newer = want.lacks(note.epoch(), note.hash());
    let accusations = requested_accusations(members, ix, want);

    // An empty bundle still informs a peer that is waiting for a response that there are no
    // updates.
    if accusations.is_empty() && !is_newer && !want.certificate && want.accusations.is_none() {
        return None;
    }

    // A peer that already has the note and accusations may lack a renewed certificate (R18). This
    // member cannot tell if the renewal predates its own start, but if nothing else differs, the
    // certificate must be the reason for the request.
    let is_rest_equal = want.epoch == note.epoch()
        && want.accusations.as_ref().map(Vec::len) == Some(members.valid_accusations(ix).count());
    let is_renewed =
        accusations.is_empty() && !is_newer && (members.peer(ix).renewed || is_rest_equal);

    let certificate =
        want.certificate || is_renewed || (is_newer && has_new_certificate(members, ix, now));
    Some(bundle(members, ix, certificate, is_newer || want.certificate, &accusations))
}

/// Returns the valid accusations that `want` asks for and that its sender lacks.
fn requested_accusations<'a>(members: &'a Membership, ix: Ix, want: &Want) -> Vec<&'a Accusation> {
    let Some(known) = &want.accusations else { return Vec::new() };
    let epoch = members.peer(ix).note.epoch();
    if epoch < want.epoch {
        // The sender's newer note invalidates all of them.
        return Vec::new();
    }

    let lacks = |accusation: &&Accusation| {
        epoch > want.epoch || !known.contains(&accusation_hash(accusation.hash()))
    };
    members.valid_accusations(ix).filter(lacks).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, accuse, cluster, ix, now, world};
    use alloc::sync::Arc;

    fn certificates(frame: &[u8]) -> usize {
        let Ok(Frame::Records(bundles)) = Frame::decode(frame) else { panic!("no records") };
        bundles.iter().filter_map(|bundle| bundle.certificate).count()
    }

    #[test]
    fn r7_pushes_carry_a_first_certificate_but_no_renewed_one() {
        let cluster = cluster(RINGS);
        let mut members = world(&cluster);
        let (member, against) = (ix(&members, 1), accuse(&cluster, 2, 1, 0, 1));
        let pushed = |members: &Membership, at: Mono| {
            let frames =
                [pushed_note(members, member, at), accusation(members, &against, false, at)];
            frames.map(|frame| certificates(&frame))
        };
        assert!(matches!(pushed(&members, Mono(0)), [1, (2..)]));

        let later = now(60_000);
        let renewed = members.peer(member).certificate.renewed();
        members.replace_certificate(member, Arc::new(renewed), later);
        assert_eq!(certificates(&note(&members, member, later.mono)), 1);
        assert_eq!(pushed(&members, later.mono), [0, 0]);
    }
}
