//! The links of this member, what is sent over them, and how much each peer may cost.

mod dialer;
mod outbox;
mod quota;
mod work;

pub(crate) use dialer::Dialer;
pub(crate) use outbox::{Out, Outbox, Tally};
pub(crate) use quota::{Purpose, UploadQuota};
pub(crate) use work::{WorkBudget, price};

use crate::{
    id::MemberId,
    id_map::{IdMap, IdSet},
    limits::STRANGER_LINKS_MAX,
    membership::Membership,
    params::Params,
    records::certificate::Certificate,
    time::{Mono, Now, Wall},
};
use alloc::{sync::Arc, vec::Vec};
use core::time::Duration;

/// A new link is kept for this many Δ, even if nobody needs it.
const KEEP_DELTAS: u32 = 16;

/// The members with a link, and what is known of each link.
#[derive(Debug, Default)]
pub(crate) struct Links {
    links: IdMap<Link>,
}

#[derive(Debug)]
struct Link {
    certificate: Arc<Certificate>,
    /// When the certificate ends, on the monotonic clock (R9).
    expires: Mono,
    /// Whether this member dialled. Then it closes the link when nobody needs it.
    dialed: bool,
    keep_until: Mono,
    opened: Mono,
    /// When the peer last brought something new.
    useful: Mono,
    /// When it last sent anything.
    heard: Mono,
}

impl Links {
    pub(crate) fn open(
        &mut self,
        member: MemberId,
        certificate: Arc<Certificate>,
        dialed: bool,
        params: &Params,
        now: Now,
    ) {
        let (expires, opened) = (expiry(&certificate, params, now), now.mono);
        let keep_until = opened + params.delta * KEEP_DELTAS;
        let link = Link { certificate, expires, dialed, keep_until, opened, useful: opened, heard: opened };
        self.links.insert(member, link);
    }

    /// Returns whether there was a link.
    pub(crate) fn close(&mut self, member: &MemberId) -> bool {
        self.links.remove(member).is_some()
    }

    pub(crate) fn contains(&self, member: &MemberId) -> bool {
        self.links.contains_key(member)
    }

    pub(crate) fn len(&self) -> usize {
        self.links.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.links.is_empty()
    }

    /// The members with a link.
    pub(crate) fn peers(&self) -> impl Iterator<Item = &MemberId> {
        self.links.keys()
    }

    /// The members that dialled this one.
    pub(crate) fn callers(&self) -> impl Iterator<Item = &MemberId> {
        self.links.iter().filter(|(_, link)| !link.dialed).map(|(id, _)| id)
    }

    /// The certificate that the peer showed in the handshake, or a later one.
    pub(crate) fn certificate(&self, member: &MemberId) -> Option<&Arc<Certificate>> {
        self.links.get(member).map(|link| &link.certificate)
    }

    /// The peer sent something. Returns whether it has a link.
    pub(crate) fn on_heard(&mut self, member: &MemberId, now: Mono) -> bool {
        let link = self.links.get_mut(member);
        link.map(|link| link.heard = now).is_some()
    }

    /// The peer brought something new.
    pub(crate) fn on_useful(&mut self, member: &MemberId, now: Mono) {
        if let Some(link) = self.links.get_mut(member) {
            link.useful = now;
        }
    }

    /// This member needs the link: treats it as if this member had dialled.
    pub(crate) fn adopt(&mut self, member: &MemberId, now: Mono) {
        if let Some(link) = self.links.get_mut(member) {
            (link.dialed, link.useful) = (true, now);
        }
    }

    /// For how long the peer has brought nothing new.
    pub(crate) fn useless_for(&self, member: &MemberId, now: Mono) -> Duration {
        self.links.get(member).map_or(Duration::MAX, |link| now.since(link.useful))
    }

    /// Whether the link is so new that it is kept in any case.
    pub(crate) fn is_new(&self, member: &MemberId, now: Mono) -> bool {
        self.links.get(member).is_some_and(|link| link.keep_until > now)
    }

    /// Whether the link is older than `age`.
    pub(crate) fn is_older(&self, member: &MemberId, age: Duration, now: Mono) -> bool {
        self.links.get(member).is_some_and(|link| link.opened + age <= now)
    }

    // ---- which links end ------------------------------------------------------------------------------------------

    /// R5: ring neighbours always have room. Strangers share [`STRANGER_LINKS_MAX`] links.
    pub(crate) fn is_crowded_for(&self, member: &MemberId, neighbours: &IdSet) -> bool {
        !neighbours.contains(member)
            && self.len() > STRANGER_LINKS_MAX
            && self.strangers(neighbours) > STRANGER_LINKS_MAX
    }

    /// The number of links to members that are not ring neighbours.
    pub(crate) fn strangers(&self, neighbours: &IdSet) -> usize {
        self.peers().filter(|id| !neighbours.contains(id)).count()
    }

    /// R16: the stranger whose link is closed to make room for a new one. Either its link is no longer new, or it got
    /// what it asked for: `is_served` decides that, and also gets whether the peer was silent for `silence`. Otherwise
    /// members that keep their links forever keep newcomers out, and the first members that start keep out the later
    /// ones. The peer that was useless for longest goes first.
    pub(crate) fn least_needed(
        &self,
        neighbours: &IdSet,
        is_served: impl Fn(&MemberId, bool) -> bool,
        silence: Duration,
        now: Mono,
    ) -> Option<MemberId> {
        let may_go = |(id, link): &(&MemberId, &Link)| {
            !link.dialed
                && (link.keep_until <= now || is_served(id, link.heard <= now - silence))
                && !neighbours.contains(id)
        };
        self.links.iter().filter(may_go).min_by_key(|(_, link)| link.useful).map(|(id, _)| *id)
    }

    /// The links that this member dialled, has kept for long enough, and does not need.
    pub(crate) fn idle(&self, is_needed: impl Fn(&MemberId) -> bool, now: Mono) -> Vec<MemberId> {
        let is_idle =
            |(id, link): &(&MemberId, &Link)| link.dialed && link.keep_until <= now && !is_needed(id);
        self.links.iter().filter(is_idle).map(|(id, _)| *id).collect()
    }

    /// R14: the links whose certificate has expired. If the peer has renewed it, the link uses the new one instead.
    pub(crate) fn expired(&mut self, members: &Membership, now: Now) -> Vec<MemberId> {
        let mut expired = Vec::new();
        for (id, link) in self.links.iter_mut().filter(|(_, link)| link.expires <= now.mono) {
            let held = members.by_id(id).map(|peer| &peer.certificate);
            match held.filter(|held| held.is_current(now.wall, members.params().allowance)) {
                Some(renewed) => {
                    link.expires = expiry(renewed, members.params(), now);
                    link.certificate = Arc::clone(renewed);
                }
                None => expired.push(*id),
            }
        }
        expired
    }

    /// R14: marks certificates of links as issued by the former root, which is trusted until `until`: all of them, or
    /// those that were marked before.
    pub(crate) fn rotate_root(&mut self, until: Wall, all: bool, params: &Params, now: Now) {
        for (_, link) in self.links.iter_mut().filter(|(_, link)| all || link.certificate.is_of_former()) {
            link.certificate = Arc::new(link.certificate.of_former(until));
            link.expires = expiry(&link.certificate, params, now);
        }
    }
}

fn expiry(certificate: &Certificate, params: &Params, now: Now) -> Mono {
    now.mono + (certificate.not_after + params.allowance).since(now.wall)
}
