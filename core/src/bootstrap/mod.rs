//! How a member joins, and how a network that was split comes together again (R16).
//!
//! A newcomer compares its view with several *contacts*: members that the CA or the operator named (seeds), or that an
//! earlier run knew. [`join`] decides when it has joined. [`heal`] reaches members that are down. [`remembered`] lists
//! those that are known, but may not be alive, and [`down_reports`] which of them the contacts see as down.

mod down_reports;
mod heal;
mod join;
mod referred;
mod remembered;
mod seeds;

pub(crate) use down_reports::{DownReports, Join, send_down_report};
pub(crate) use heal::Heal;
pub(crate) use join::{ContactStep, Exchange, Joined};
pub(crate) use remembered::Remembered;

use crate::{
    api::config,
    id::{IdPrefix, MemberId},
    join_burst::JoinBurst,
    links::{Dialer, Links, Out, Outbox},
    membership::{Ix, Membership, shared::Snapshot},
    params::Params,
    seed::Rng,
    time::{Mono, Wall},
};
use alloc::collections::{BTreeMap, BTreeSet};
use referred::Referred;
use seeds::Seeds;

/// A silent contact is waited for this many Δ: one for each message of a dial.
const DIAL_DELTAS: u32 = 4;

/// The contacts of this member, and whether it has joined.
#[derive(Debug)]
pub(crate) struct Bootstrap {
    me: MemberId,
    seeds: Seeds,
    /// Contacts from the view of an earlier run.
    known: BTreeMap<MemberId, Known>,
    /// The other members of that view. They become contacts if the first ones do not answer. `None` if none are left.
    pool: Option<Pool>,
    next_draw: Mono,
    referred: Referred,
    /// Contacts whose whole view was compared with this one.
    synced: BTreeSet<MemberId>,
    /// The last burst of announced members that are unknown here.
    burst: JoinBurst,
    /// When the last comparison with a contact began.
    sync_begun: Mono,
    /// When this member could first have joined. Bursts delay the join by a bounded time from then on.
    ready: Option<Mono>,
    /// Whether an earlier run knew other members.
    is_restart: bool,
    /// When this member joined.
    joined: Option<Mono>,
    /// Whether the view was compared with enough contacts, by this run or by the one that saved it.
    is_confirmed: bool,
    /// How many other members exist, if the CA, the operator or an earlier run has said so.
    others: Option<u32>,
    /// How many contacts are enough (R17).
    contacts: usize,
    /// When to try something next.
    next: Option<Mono>,
}

#[derive(Clone, Debug, Default)]
struct Known {
    was_tried: bool,
    /// When a link to it was first requested.
    asked: Option<Mono>,
}

/// The view of an earlier run, and which of its members were drawn. It keeps no list of the others: that would be as long
/// as the view, in each member of a process.
#[derive(Debug)]
struct Pool {
    view: Snapshot,
    drawn: BTreeSet<Ix>,
    left: usize,
}

impl Pool {
    /// Draws another member at random, but not `me`.
    fn draw(&mut self, me: &MemberId, rng: &mut Rng) -> Option<MemberId> {
        let Self { view, drawn, left } = self;
        *left -= 1;
        // Nearly every place has a live member that was not drawn, so the search ends soon.
        let (from, places) = (rng.below(u64::from(view.places())) as Ix, view.places());
        let at = |ix: Ix| Some((ix, *view.live(ix).filter(|id| *id != me)?));
        let (ix, id) = (from..places).chain(0..from).filter(|ix| !drawn.contains(ix)).find_map(at)?;
        drawn.insert(ix);
        Some(id)
    }
}

impl Bootstrap {
    pub(crate) fn new(me: MemberId, seeds: config::Seeds, contacts: usize, now: Mono) -> Self {
        Self {
            me,
            seeds: Seeds::new(seeds, now),
            known: BTreeMap::new(),
            pool: None,
            next_draw: now,
            referred: Referred::default(),
            synced: BTreeSet::new(),
            burst: JoinBurst::default(),
            sync_begun: now,
            ready: None,
            is_restart: false,
            joined: None,
            is_confirmed: false,
            others: seeds.others,
            contacts,
            next: Some(now),
        }
    }

    /// Uses the restored view of an earlier run. If that run had enough contacts, the members of its view are contacts
    /// now. Otherwise the view may contain only liars, and its members count like those that others named.
    pub(crate) fn remember(&mut self, members: &Membership, is_confirmed: bool, rng: &mut Rng) {
        let others = members.live().saturating_sub(1); // without this one
        if others > 0 {
            // This member was not alone then, so it is not the first member now, even if nobody named a seed. If the
            // earlier run knew all others, their number is as good as one from the CA.
            self.others = is_confirmed.then_some(others as u32);
        }
        self.is_confirmed = is_confirmed;
        self.is_restart = others > 0;

        self.next_draw = self.next_draw + members.delta() * 2;
        if is_confirmed {
            // R13: its suppliers come first. They are as random as others, and liars cannot use up what they serve it.
            let drawn = BTreeSet::from_iter(members.suppliers(&self.me));
            self.known.extend(drawn.iter().map(|ix| (members.id(*ix), Known::default())));
            let view = Snapshot::of(members, is_confirmed);
            self.pool = Some(Pool { view, left: others - drawn.len(), drawn });
            self.draw(self.contacts - self.known.len(), rng);
        }
    }

    /// Makes more members of the earlier view contacts, drawn at random.
    fn draw(&mut self, count: usize, rng: &mut Rng) {
        let Some(pool) = &mut self.pool else { return };
        for _ in 0..count.min(pool.left) {
            let id = pool.draw(&self.me, rng);
            id.into_iter().for_each(|id| _ = self.known.insert(id, Known::default()));
        }
        if pool.left == 0 {
            self.pool = None;
        }
    }

    pub(crate) fn has_joined(&self) -> bool {
        self.joined.is_some()
    }

    pub(crate) fn joined(&self) -> Option<Mono> {
        self.joined
    }

    /// Whether it has joined, but with fewer contacts than the promise needs.
    pub(crate) fn is_unconfirmed(&self) -> bool {
        self.has_joined() && !self.is_confirmed
    }

    /// Whether the view was compared with enough contacts. Before this member has joined, that is about the earlier
    /// run.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// Whether no contact's view was compared with this one.
    pub(crate) fn is_alone(&self) -> bool {
        self.synced.is_empty() && !self.referred.is_any_synced()
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        self.next
    }

    /// Checks contacts and seeds now.
    pub(crate) fn wake(&mut self, now: Mono) {
        self.next = Some(now);
    }

    /// Checks them at this time at the latest.
    pub(crate) fn wake_by(&mut self, at: Mono) {
        self.next = Some(self.next.map_or(at, |next| next.min(at)));
    }

    /// Everything was checked. Sets when to check again.
    pub(crate) fn sleep(&mut self, next: Option<Mono>) {
        self.next = next;
    }

    // ---- who is a contact -----------------------------------------------------------------------------------------

    /// Whether this member knows the contact by itself. That counts even if others name it too. Otherwise a contact
    /// could name all others, none of them would count, and a newcomer would never join.
    fn is_own_contact(&self, member: &MemberId) -> bool {
        self.known.contains_key(member) || self.seeds.contains(member)
    }

    pub(crate) fn is_contact(&self, member: &MemberId) -> bool {
        self.is_own_contact(member) || self.referred.contains(member)
    }

    /// What [`DownReports`] needs to know about the join.
    pub(crate) fn join_at(&self, now: Wall) -> Join<'_> {
        Join { synced: &self.synced, is_restart: self.is_restart, now }
    }

    /// Whether it is a contact from the view of an earlier run.
    pub(crate) fn is_known(&self, member: &MemberId) -> bool {
        self.known.contains_key(member)
    }

    /// A contact names other members to ask instead of itself.
    pub(crate) fn on_referral(&mut self, from: MemberId, named: impl Iterator<Item = IdPrefix>) {
        if !self.has_joined() && self.is_contact(&from) {
            named.for_each(|named| self.referred.add(from, named));
        }
    }

    /// An unknown member was announced.
    pub(crate) fn on_stranger_announced(&mut self, members: &Membership, now: Mono) {
        self.burst.came(now, members.delta());
    }

    // ---- seeds ----------------------------------------------------------------------------------------------------

    pub(crate) fn set_seeds(&mut self, seeds: config::Seeds, now: Mono) {
        self.seeds.replace(seeds, now);
        self.others = seeds.others;
        self.wake(now);
    }

    /// A seed was reached: it is `member`. Returns whether that is a contact: not if it is this member itself, or if
    /// the seed was replaced.
    pub(crate) fn on_seed_up(&mut self, seed: u16, member: MemberId, now: Mono) -> bool {
        if !self.seeds.exists(seed) {
            return false;
        }
        let is_me = member == self.me;
        self.seeds.on_up(seed, member, is_me, now);
        self.wake(now);
        !is_me
    }

    /// A comparison with a contact begins.
    pub(crate) fn on_sync(&mut self, now: Mono) {
        self.sync_begun = now;
    }

    /// A seed could not be reached. Returns whether to notify the application that no seed answers.
    pub(crate) fn on_seed_down(
        &mut self,
        seed: u16,
        links: &Links,
        params: &Params,
        rng: &mut Rng,
        now: Mono,
    ) -> bool {
        if !self.seeds.exists(seed) {
            return false;
        }
        let is_last = self.seeds.on_down(seed, params, rng, now) && links.is_empty();
        if is_last {
            self.seeds.on_reported();
        }
        self.wake(now);
        is_last
    }

    /// Dials the seeds that are due. Never gives up before a seed is a live member and the join is confirmed. Returns
    /// when the next one is due.
    pub(crate) fn dial_seeds(
        &mut self,
        members: &Membership,
        out: &mut Outbox,
        rng: &mut Rng,
        now: Mono,
    ) -> Option<Mono> {
        let is_found = |member: &MemberId| {
            out.is_connected(member) || members.ix(member).is_some_and(|ix| members.is_live(ix))
        };
        if self.has_joined() && self.is_confirmed && self.seeds.is_any_found(is_found) {
            return None;
        }
        let (due, next) = self.seeds.poll(is_found, members.params(), rng, now);
        due.into_iter().for_each(|seed| out.push(Out::DialSeed { seed }));
        next
    }

    // ---- links ----------------------------------------------------------------------------------------------------

    /// Dials the contacts that were not tried yet.
    pub(crate) fn dial_contacts(
        &mut self,
        dialer: &mut Dialer,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        for (member, known) in self.known.iter_mut().filter(|(_, known)| !known.was_tried) {
            if out.is_connected(member) || self.synced.contains(member) {
                continue;
            }
            // It cannot answer without an address, or after its lease has ended: do not wait for it.
            known.was_tried = members.by_id(member).is_none_or(|peer| peer.note.addrs().is_empty());
            known.asked.get_or_insert(now);
            dialer.dial(*member, members, out, now);
        }
    }

    /// Dials members that contacts named.
    pub(crate) fn dial_referred(
        &self,
        dialer: &mut Dialer,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        for member in self.referred.waiting(members) {
            dialer.dial(member, members, out, now);
        }
    }

    /// A link ended, or a dial failed.
    pub(crate) fn on_link_down(&mut self, member: &MemberId, members: &Membership, rng: &mut Rng, now: Mono) {
        if let Some(known) = self.known.get_mut(member) {
            known.was_tried = true;
        }
        self.referred.on_tried(member);
        // A seed that is a live member needs no link to count as found, unless the join still needs its view.
        let is_live = members.ix(member).is_some_and(|ix| members.is_live(ix));
        if !(self.has_joined() && is_live && (self.is_confirmed || self.synced.contains(member))) {
            self.seeds.on_lost(member, members.params(), rng, now);
        }
        self.wake(now);
    }
}
