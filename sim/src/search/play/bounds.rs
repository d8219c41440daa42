//! The guarantees that have a deadline, and the assumptions under which they apply.

use super::{Harm, HarmKind, Kind, Playout, SPREADS, after, before, plan};
use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

/// Time after its join within which a newcomer sees every correct member as live.
const NEWCOMER_VIEW: Duration = Duration::from_secs(5);

impl Playout<'_> {
    /// Returns `true` if some view has yet to meet a bound, and records the harm if it is overdue.
    /// The share of a bound that has elapsed adds to the score.
    pub(super) fn check_bounds(&mut self, observers: &[usize]) -> bool {
        let started = |newcomer: &usize| self.world().running_member(*newcomer).is_some();
        let members: Vec<_> = self
            .roles
            .covered
            .iter()
            .copied()
            .chain(self.roles.newcomers().filter(started))
            .collect();

        let mut is_pending = false;
        for observer in members {
            let hops = self.hops(observer, observers);
            for subject in 0..self.ids.len() {
                let Some((kind, elapsed, bound)) = self.unmet(observer, subject, &hops) else {
                    continue;
                };

                is_pending = true;
                if elapsed >= bound {
                    self.harm.get_or_insert(Harm { observer, subject, kind });
                } else {
                    let share = elapsed.as_millis() * 4000 / bound.as_millis();
                    self.deadline_score = self.deadline_score.max(share as u32);
                }
            }
        }
        is_pending
    }

    /// Returns what `observer` still has wrong about `subject`, for how long, and its bound.
    fn unmet(
        &self,
        observer: usize,
        subject: usize,
        hops: &BTreeMap<usize, u32>,
    ) -> Option<(HarmKind, Duration, Duration)> {
        let world = self.world();
        let params = world.params();
        let now = world.now();
        let view = world.member(observer).view();
        let is_live = view.state_of(&self.ids[subject]).is_some_and(|state| state.is_live());

        // Crashed members that follow each other on a ring are detected one after the other.
        let crashed = self.roles.correct.iter().filter(|member| self.has_crashed(**member)).count();
        let detection = params.detection * crashed.max(1) as u32 + params.gossip_time * 4;
        let spread =
            |hops: u32| detection + (params.ping_interval() + params.gossip_time * 4) * hops;
        let calm = now.since(self.disturbed());
        let has_values = self.plan.world[plan::VALUES] > 0;

        if subject == observer {
            let is_ready = view.joined() && (view.has_all_values() || !has_values);
            let is_new = !self.roles.covered.contains(&observer);
            return (is_new && !is_ready)
                .then(|| (HarmKind::NotReady, calm, spread(1) + detection));
        }

        if self.has_crashed(subject) {
            let mask = view.member(&self.ids[subject]).filter(|_| is_live)?.mask;
            let mut monitors = mask.rings().filter_map(|ring| {
                before(&self.roles.rings[usize::from(ring)], subject)
                    .find(|member| self.runs(*member))
            });
            let is_monitored = monitors.any(|monitor| hops.contains_key(&monitor));

            let audit =
                world.has_audits().then(|| params.prompt_audit_bound(self.ids.len() as u32, true));
            let bound = if is_monitored { detection } else { audit? };
            return Some((HarmKind::HiddenCrash, calm, bound));
        }

        if !is_live && self.roles.covered.contains(&subject) && view.joined() {
            return Some(match self.joined.get(&observer) {
                Some(joined) => (HarmKind::HiddenMember, now.since(*joined), NEWCOMER_VIEW),
                None => (HarmKind::HiddenMember, calm, Duration::ZERO),
            });
        }

        let bound = spread(*hops.get(&subject)?);
        if !is_live {
            return Some((HarmKind::HiddenMember, calm, bound));
        }
        if has_values && world.values(observer, subject) != world.values(subject, subject) {
            return Some((HarmKind::HiddenValues, calm, bound));
        }

        // Views differ until a certificate has expired on all clocks, which may take too long.
        let is_skewed = SPREADS[usize::from(self.plan.world[plan::SPREAD])] > 3_000;
        let differs = view.digest() != world.member(subject).view().digest()
            && !(is_skewed && self.plan.has(Kind::Expire));
        differs.then_some((HarmKind::Divergence, now.since(self.stopped?), bound))
    }

    /// Returns `true` if a process runs with the identity of `member`.
    fn runs(&self, member: usize) -> bool {
        let world = self.world();
        let mut processes = [member].into_iter().chain(world.twin_of(member));
        processes.any(|process| world.running_member(process).is_some())
    }

    fn has_crashed(&self, member: usize) -> bool {
        self.roles.correct.contains(&member) && !self.runs(member)
    }

    /// Returns the `members` that `from` reaches through ring neighbours that are also `members`,
    /// with their distances. Records and values are only certain to spread along such paths.
    fn hops(&self, from: usize, members: &[usize]) -> BTreeMap<usize, u32> {
        let mut hops = BTreeMap::new();
        let mut queue = VecDeque::from([(from, 0)]);

        while let Some((member, distance)) = queue.pop_front() {
            if !members.contains(&member) || hops.contains_key(&member) {
                continue;
            }
            hops.insert(member, distance);
            if hops.len() == members.len() {
                break;
            }

            for ring in &self.roles.rings {
                // A crashed member ends the path. The members on either side exchange records only
                // once both have detected the crash, which is what the path is needed for.
                let is_present = |other: &usize| self.runs(*other) || self.has_crashed(*other);
                let next =
                    [before(ring, member).find(is_present), after(ring, member).find(is_present)];
                queue.extend(next.into_iter().flatten().map(|next| (next, distance + 1)));
            }
        }
        hops
    }
}
