//! Joining the cluster and healing partitions (R9).
//!
//! A newcomer syncs its view with several *contacts*. Its *direct* contacts are supplied by the CA
//! or the operator (seeds), or come from the view that its previous generation saved. [`join`]
//! decides when the member has joined, and [`heal`] finds lost members again.

mod contacts;
mod heal;
mod join;
mod seeds;

pub(crate) use join::{Exchange, Phase};

use crate::{
    MemberId, Mono, Rng,
    api::{action::Action, config},
    limits::SEED_DIALERS,
    links::{Dialer, Links, Outbox},
    membership::{
        Ix, Membership,
        shared::{Restored, ViewSnapshot},
    },
    monitor::join_burst::JoinBurst,
    wire::Summary,
};
use alloc::collections::BTreeSet;
use contacts::{Contacts, Source};
use core::time::Duration;
use heal::Heal;
use seeds::{Backoff, Seeds};

/// Time to wait for an unresponsive contact, in gossip times: one for each message of a dial.
const DIAL_GOSSIP_TIMES: u32 = 4;

/// This member's contacts and join state.
#[derive(Debug)]
pub(crate) struct Bootstrap {
    me: MemberId,
    seeds: Seeds,
    contacts: Contacts,
    /// The remaining members of the saved view, used as contacts if the first ones do not respond.
    /// `None` once exhausted.
    pool: Option<Pool>,
    /// Time at which the pool was last sampled to confirm the join.
    last_sample: Option<Mono>,
    /// Time at which the first sync with a contact completed.
    first_synced: Option<Mono>,
    /// The most recent burst of announcements of unknown members.
    burst: JoinBurst,
    /// The contact whose first sync has started last, and the time of that start.
    latest_sync: Option<(MemberId, Mono)>,
    /// Time of the first link to any peer.
    first_linked: Option<Mono>,
    /// Time since which the CA or the operator has stated that there are no other members.
    alone_since: Option<Mono>,
    started: Mono,
    /// Whether the previous generation left a cluster that had other members.
    has_left_peers: bool,
    /// Whether the previous generation saved other members.
    has_saved_view: bool,
    /// See [`config::Seeds::has_ca`].
    has_ca: bool,
    phase: Phase,
    heal: Heal,
    /// Whether the view was synced with enough contacts, by this generation or by the generation
    /// that saved the view.
    is_confirmed: bool,
    /// Number of other members, if known from the CA, the operator or a previous generation.
    others: Option<u32>,
    /// Number of contacts required to confirm a join (R36).
    required: usize,
    /// Time of the next poll.
    next: Option<Mono>,
}

/// The view from a previous generation, and the members already sampled from it. The remaining
/// members are not stored as a list, which would cost each member in the process memory
/// proportional to the view size.
#[derive(Debug)]
struct Pool {
    view: ViewSnapshot,
    sampled: BTreeSet<Ix>,
    remaining: usize,
}

impl Pool {
    /// Picks a random member, other than `me`, that has not been sampled yet.
    fn sample(&mut self, me: &MemberId, rng: &mut Rng) -> Option<MemberId> {
        self.remaining -= 1;
        let slots = self.view.index_bound();
        let start = rng.below(u64::from(slots)) as Ix;

        // Nearly every slot holds a member that is neither skippable nor sampled, so the search is
        // short.
        let mut unsampled = (start..slots).chain(0..start).filter(|ix| !self.sampled.contains(ix));
        let (ix, id) = unsampled.find_map(|ix| {
            let id = self.view.non_skippable(ix).filter(|id| *id != me)?;
            Some((ix, *id))
        })?;

        self.sampled.insert(ix);
        Some(id)
    }
}

impl Bootstrap {
    pub(crate) fn new(me: MemberId, seeds: config::Seeds, members: &Membership, now: Mono) -> Self {
        Self {
            me,
            seeds: Seeds::new(seeds, now),
            contacts: Contacts::default(),
            pool: None,
            last_sample: None,
            started: now,
            first_synced: None,
            burst: JoinBurst::default(),
            latest_sync: None,
            first_linked: None,
            alone_since: None,
            has_left_peers: false,
            has_saved_view: false,
            has_ca: seeds.has_ca,
            phase: Phase::Syncing,
            // The contacts get a head start, because they are a random sample (R9).
            heal: Heal::new(now + members.gossip_time() * 2),
            is_confirmed: false,
            others: seeds.others,
            required: members.params().contacts,
            next: Some(now),
        }
    }

    /// Restores the view from a previous generation. If that generation's join was confirmed, the
    /// members of its view become contacts. Otherwise the view may contain only Byzantine members,
    /// so they are treated like referred members.
    pub(crate) fn remember(&mut self, members: &Membership, restored: &Restored, rng: &mut Rng) {
        let generation = restored.generation;
        let is_confirmed = generation.is_confirmed;
        self.is_confirmed = is_confirmed;
        self.has_left_peers = generation.has_left_peers;

        let others = members.non_skippable().saturating_sub(1); // excluding this member
        self.has_saved_view = others > 0 || !restored.skippable.is_empty();
        if self.has_saved_view || generation.has_left_peers {
            // The previous generation had peers, so this is not the first member even if no seeds
            // were given. If that generation knew all other members, its count is as reliable as
            // the CA's.
            self.others = (is_confirmed && others > 0).then_some(others as u32);
        }

        if is_confirmed {
            // Try the suppliers first. They are as random as any other members, and attackers
            // cannot exhaust this member's quota with them (R8).
            let suppliers = BTreeSet::from_iter(members.suppliers(&self.me));
            for ix in &suppliers {
                self.contacts.add(members.id(*ix), Source::Saved);
            }
            let missing = self.required - suppliers.len();

            let view = ViewSnapshot::of(members, generation);
            let remaining = others - suppliers.len();
            self.pool = Some(Pool { view, sampled: suppliers, remaining });
            self.sample_contacts(missing, rng);
        }
    }

    /// Samples up to `count` more contacts at random from the previous view.
    fn sample_contacts(&mut self, count: usize, rng: &mut Rng) {
        let Some(pool) = &mut self.pool else { return };
        for _ in 0..count.min(pool.remaining) {
            if let Some(id) = pool.sample(&self.me, rng) {
                self.contacts.add(id, Source::Saved);
            }
        }

        if pool.remaining == 0 {
            self.pool = None;
        }
    }

    /// Checks that the seeds, the contacts and the pool are consistent.
    pub(crate) fn assert_invariants(&self) {
        self.seeds.assert_invariants();

        debug_assert!(!self.is_known(&self.me), "the local member is its own saved contact");

        if let Some(pool) = &self.pool {
            debug_assert!(pool.remaining > 0, "an exhausted pool of contacts was kept");
        }
    }

    pub(crate) fn has_joined(&self) -> bool {
        self.joined().is_some()
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    pub(crate) fn is_syncing(&self) -> bool {
        matches!(self.phase, Phase::Syncing | Phase::Settling { .. })
    }

    /// Returns `true` if the previous generation left other members behind, and this generation has
    /// not joined yet.
    pub(crate) fn is_returning(&self) -> bool {
        self.has_left_peers && !self.has_joined()
    }

    /// Returns `true` if the CA or the operator has stated that there are no other members. The
    /// operator can do so by making a member its own only seed.
    pub(crate) fn is_only_member(&self) -> bool {
        self.others == Some(0) || self.seeds.are_all_me()
    }

    /// Discards the number of other members and the confirmation, which are stale after an absence.
    pub(crate) fn start_rejoin(&mut self) {
        self.others = None;
        self.is_confirmed = false;
        self.contacts.discard_syncs();
    }

    /// Repeats the syncs of a join, because records that they brought were wrongly rejected.
    pub(crate) fn sync_again(&mut self, now: Mono) {
        self.contacts.discard_syncs();
        self.first_synced = self.first_synced.and(Some(now));
        self.wake(now);
    }

    /// Completes a rejoin that has lasted for `elapsed`, if the view is up to date. Returns `true`
    /// in that case.
    ///
    /// Once the contacts have had time to respond, any peer's view is accepted. As in a join, the
    /// result is then unconfirmed.
    pub(crate) fn poll_rejoin(
        &mut self,
        elapsed: Duration,
        has_view_of: impl Fn(&MemberId) -> bool,
        links: &Links,
        members: &Membership,
    ) -> bool {
        if self.is_only_member() {
            self.is_confirmed = true;
            return true;
        }

        let may_join =
            self.is_confirmed || elapsed >= members.slow_gossip_time() * DIAL_GOSSIP_TIMES;
        let is_present =
            |peer: &&MemberId| members.ix(peer).is_some_and(|ix| !members.is_skippable(ix));
        may_join && links.peers().filter(is_present).any(has_view_of)
    }

    pub(crate) fn joined(&self) -> Option<Mono> {
        if let Phase::Joined { at } = self.phase { Some(at) } else { None }
    }

    /// Returns `true` if this member has joined, but with fewer contacts than the guarantees
    /// require.
    pub(crate) fn is_unconfirmed(&self) -> bool {
        self.has_joined() && !self.is_confirmed
    }

    /// Returns `true` if the view was synced with enough contacts. Until this member has joined,
    /// this refers to the previous generation.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        self.next
    }

    /// Schedules an immediate poll of the contacts and seeds.
    pub(crate) fn wake(&mut self, now: Mono) {
        self.next = Some(now);
    }

    /// Sets the time of the next poll, after a poll has completed.
    pub(crate) fn sleep(&mut self, next: Option<Mono>) {
        self.next = next;
    }

    // ---- contacts ----

    pub(crate) fn is_contact(&self, member: &MemberId) -> bool {
        self.contacts.get(member).is_some()
    }

    /// Returns `true` if `member` is a contact from the view of a previous generation.
    pub(crate) fn is_known(&self, member: &MemberId) -> bool {
        self.contacts.get(member).is_some_and(|contact| contact.source == Source::Saved)
    }

    /// Handles a contact's referral to other members.
    pub(crate) fn on_referral(&mut self, from: MemberId, named: &[Summary]) {
        if !self.has_joined() && self.is_contact(&from) {
            for summary in named.iter().filter(|summary| summary.id != self.me.prefix()) {
                self.contacts.refer(from, summary.id);
            }
        }
    }

    /// Handles an announcement, because a burst of unknown members delays the join. Announcements
    /// are unsigned, so they do not delay a member that has restarted with a confirmed view.
    pub(crate) fn on_announce(&mut self, summaries: &[Summary], members: &Membership, now: Mono) {
        let is_unknown = |summary: &Summary| members.ix_by_prefix(&summary.id).is_none();
        if !self.has_joined() && !self.is_confirmed && summaries.iter().any(is_unknown) {
            self.burst.on_new_member(now, members.slow_gossip_time());
        }
    }

    // ---- seeds ----

    pub(crate) fn set_seeds(&mut self, seeds: config::Seeds, now: Mono) {
        self.seeds.replace(seeds, now);
        // An unknown count does not replace the one from the saved view.
        self.others = seeds.others.or_else(|| self.others.filter(|others| *others > 0));
        self.has_ca = seeds.has_ca;
        self.wake(now);
    }

    /// Handles a seed that was reached and identified as `member`. Returns `true` if `member`
    /// becomes a contact, or `false` if it has no link or the seed has been replaced.
    pub(crate) fn on_seed_up(
        &mut self,
        seed: u16,
        member: MemberId,
        links: &Links,
        now: Mono,
    ) -> bool {
        if !self.seeds.exists(seed) {
            return false;
        }

        self.seeds.on_up(seed, member, member == self.me);
        self.wake(now);

        let is_linked = links.contains(&member);
        if is_linked {
            self.contacts.add(member, Source::Seed);
        }
        is_linked
    }

    /// Handles a failed dial to a seed. Returns `true` if the application should be notified that
    /// no seed is reachable.
    pub(crate) fn on_seed_down(
        &mut self,
        seed: u16,
        links: &Links,
        members: &Membership,
        rng: &mut Rng,
        now: Mono,
    ) -> bool {
        if !self.seeds.exists(seed) {
            return false;
        }

        let backoff = self.seed_backoff(members);
        let are_all_down = self.seeds.on_down(seed, backoff, rng, now);
        self.wake(now);

        are_all_down && links.is_empty() && self.seeds.take_report()
    }

    /// Schedules a dial to `member` if it is a seed, because it may return without its saved view.
    /// A member that is killed while it leaves does not close its links, so this cannot wait for
    /// the link to end.
    pub(crate) fn on_left(
        &mut self,
        member: &MemberId,
        members: &Membership,
        rng: &mut Rng,
        now: Mono,
    ) {
        self.seeds.on_lost(member, self.seed_backoff(members), rng, now);
        self.wake(now);
    }

    /// Dials the seeds that are due, and returns the time at which the next seed is due. A seed
    /// that is unknown or skippable is retried indefinitely, because it may have started a cluster
    /// of its own.
    pub(crate) fn dial_seeds(
        &mut self,
        members: &Membership,
        out: &mut Outbox,
        rng: &mut Rng,
        now: Mono,
    ) -> Option<Mono> {
        let is_found = |member: &MemberId| {
            out.is_connected(member)
                || members.ix(member).is_some_and(|ix| !members.is_skippable(ix))
        };
        let backoff = self.seed_backoff(members);
        let (due, next) = self.seeds.poll(is_found, backoff, rng, now);

        for seed in due {
            out.push(Action::DialSeed { seed });
        }
        next
    }

    fn seed_backoff(&self, members: &Membership) -> Backoff {
        let params = members.params();
        let max = params.heal_period.max(params.seed_backoff);
        if !self.has_joined() || !self.is_confirmed {
            return Backoff { first: params.seed_backoff, max: max * params.slowdown };
        }

        // One link suffices to merge two clusters, so the members share the work. That is too
        // little work to need the slowdown, which is high just after a pause.
        let max = max * members.non_skippable().div_ceil(SEED_DIALERS) as u32;
        Backoff { first: max, max }
    }

    // ---- links ----

    /// Dials the contacts that have not been tried yet.
    pub(crate) fn dial_contacts(
        &self,
        dialer: &mut Dialer,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        for ix in self.contacts.pending().filter_map(|id| members.ix_by_prefix(id)) {
            dialer.maintain(members.id(ix), members, out, now);
        }
    }

    /// Handles a new link. Returns `true` if the view must be synced with the peer at once.
    pub(crate) fn on_link_up(
        &mut self,
        peer: &MemberId,
        is_dialed: bool,
        members: &Membership,
        now: Mono,
    ) -> bool {
        // The join syncs with its contacts in turn.
        if !self.has_joined() {
            self.wake(now);
            return false;
        }

        // A skippable peer may be on the other side of a partition, and a saved contact may confirm
        // the join.
        let is_skippable = members.ix(peer).is_some_and(|ix| members.is_skippable(ix));
        is_dialed && (is_skippable || self.is_known(peer))
    }

    /// Handles a closed link or a failed dial.
    pub(crate) fn on_link_down(
        &mut self,
        member: &MemberId,
        members: &Membership,
        rng: &mut Rng,
        now: Mono,
    ) {
        self.contacts.on_link_down(member);

        // A seed that is known and not skippable counts as found without a link, unless its view is
        // still needed for the join.
        let is_present = members.ix(member).is_some_and(|ix| !members.is_skippable(ix));
        let needs_view =
            !self.has_joined() || (!self.is_confirmed && !self.contacts.is_synced(member));
        if !is_present || needs_view {
            self.seeds.on_lost(member, self.seed_backoff(members), rng, now);
        }

        self.wake(now);
    }
}
