//! Applies timeline entries to the world and the ground truth.

use super::{AT, Disturbance, DisturbanceKind, GROUPS, RunState, Runner, Scheduled};
use crate::{
    run::timeline::Occurrence,
    scenario::{ContactPool, Error, ScenarioAction, SeedEntry, Selector},
    world::{FailedStart, Publication, World, net::PathEffect},
};
use core::time::Duration;
use ifrit_core::{Command, Mono, Wall, internals::REVOKED_MAX, records::Cause};
use std::collections::BTreeSet;

impl Runner<'_> {
    /// Returns the correct, running members that have not been selected yet, and the total number
    /// of running members.
    pub(super) fn pool(&self) -> (Vec<usize>, usize) {
        let facts = &self.state.truth.facts;
        let is_running =
            |member: &usize| facts[*member].is_running() && facts[*member].left.is_none();
        let is_free = |member: &usize| facts[*member].correct && !self.chooser.is_taken(*member);

        let running: Vec<_> = (0..facts.len()).filter(is_running).collect();
        (running.iter().copied().filter(is_free).collect(), running.len())
    }

    /// Resolves a selector of a timeline entry. `group` tells the entry's selectors apart.
    pub(super) fn choose(
        &mut self,
        selector: &Selector,
        occurrence: Occurrence,
        group: usize,
    ) -> Result<Vec<usize>, Error> {
        let entry = &self.scenario.at[occurrence.entry];
        let facts = &self.state.truth.facts;
        let (pool, population) = match entry.action {
            ScenarioAction::Restart(_) | ScenarioAction::Move(_) | ScenarioAction::Erase(_) => {
                let exited: Vec<_> =
                    (0..facts.len()).filter(|member| self.has_exited(*member)).collect();
                let count = exited.len();
                (exited, count)
            }
            _ => self.pool(),
        };

        // A member may still be waiting for its first certificate, or for its program.
        let launched = if self.has_free_processes() { self.next_newcomer } else { 0 };
        let has_joined = |member: &usize| {
            *member < launched || facts.get(*member).is_some_and(|it| it.started.is_some())
        };
        let can_apply = |member: &usize| {
            has_joined(member) || (entry.action.applies_to_hosts() && *member < facts.len())
        };
        let selector = match selector {
            Selector::Count(count) if entry.is_lenient() => Selector::Count(pool.len().min(*count)),
            Selector::Ids(ids) if entry.is_lenient() => {
                Selector::Ids(ids.iter().copied().filter(can_apply).collect())
            }
            selector => selector.clone(),
        };

        let chosen = self
            .chooser
            .choose(&selector, place(occurrence, group), &pool, population)
            .map_err(|reason| self.error(occurrence, reason))?;
        if let Some(member) = chosen.iter().find(|member| !can_apply(member)) {
            return Err(self.error(occurrence, format!("member {member} has not joined yet")));
        }
        Ok(chosen)
    }

    /// Resolves the selectors of groups that must not overlap.
    pub(super) fn choose_disjoint(
        &mut self,
        selectors: &[Selector],
        occurrence: Occurrence,
    ) -> Result<Vec<Vec<usize>>, Error> {
        // Named members are taken first, so that no sample includes them.
        let mut order: Vec<_> = selectors.iter().enumerate().collect();
        order.sort_by_key(|(_, selector)| !matches!(selector, Selector::Ids(_)));

        let mut groups = vec![Vec::new(); selectors.len()];
        for (group, selector) in order {
            groups[group] = self.choose(selector, occurrence, group)?;
        }
        Ok(groups)
    }

    /// Creates an error that points at the timeline entry of `occurrence`.
    fn error(&self, occurrence: Occurrence, reason: impl Into<String>) -> Error {
        let entry = &self.scenario.at[occurrence.entry];
        let key = format!("at[{}].do.{}", occurrence.entry, entry.action.name());
        self.scenario.error(entry.line, &key, reason)
    }

    /// Makes all running members eligible again if too few are left for a repeated action.
    fn refill_pool(&mut self, action: &ScenarioAction) {
        let (pool, running) = self.pool();
        let count = |(_, selector): (String, &Selector)| match selector {
            Selector::Count(count) => *count,
            Selector::Fraction(share) => (running as f64 * share).ceil() as usize,
            Selector::Ids(_) => 0,
        };
        if action.selectors().into_iter().map(count).sum::<usize>() <= pool.len() {
            return;
        }

        for (member, fact) in self.state.truth.facts.iter().enumerate() {
            if fact.is_running() {
                self.chooser.release(member);
            }
        }
    }

    pub(super) fn apply(&mut self, occurrence: Occurrence) -> Result<(), Error> {
        let scenario = self.scenario;
        let entry = &scenario.at[occurrence.entry];
        let action = &entry.action;
        if entry.interval().is_some() {
            self.refill_pool(action);
        }

        self.operator.failure = None;
        let groups = self.perform(action, occurrence)?;
        let failure = self.operator.failure.take();
        if has_effect(action, &groups) {
            self.announce(action, &groups);
        } else if !entry.is_lenient() {
            let reason = format!(
                "has no effect: {}; set `optional = true` to allow that",
                failure.as_deref().unwrap_or_else(|| precondition(action))
            );
            return Err(self.error(occurrence, reason));
        }

        self.repeat_lost_commands(true);
        Ok(())
    }

    /// Performs `action`. Returns the groups of members that it affected, or none if it is
    /// cluster-wide.
    fn perform(
        &mut self,
        action: &ScenarioAction,
        occurrence: Occurrence,
    ) -> Result<Vec<Vec<usize>>, Error> {
        let members = match action {
            ScenarioAction::Crash(selector) => self.each(selector, occurrence, Self::crash)?,
            ScenarioAction::Kill(selector) => self.each(selector, occurrence, Self::kill)?,
            ScenarioAction::Tamper(selector) => {
                self.each(selector, occurrence, |runner, member, _| {
                    runner.state.world.tamper_with(member);
                    runner.state.truth.tampered.insert(member);
                    runner.chooser.release(member);
                    true
                })?
            }
            ScenarioAction::Stop(selector) => self.each(selector, occurrence, Self::stop)?,
            ScenarioAction::Move(selector) => {
                self.each(selector, occurrence, Self::change_address)?
            }
            ScenarioAction::Erase(selector) => self.each(selector, occurrence, Self::erase)?,
            ScenarioAction::Sever(selector) => self.each(selector, occurrence, Self::sever)?,
            ScenarioAction::Restart(selector) => self.each(selector, occurrence, Self::restart)?,
            ScenarioAction::Leave(selector) => self.each(selector, occurrence, Self::leave)?,
            ScenarioAction::Join { count, .. } if self.has_ca() => {
                self.enrol(*count, self.state.world.now())
            }
            ScenarioAction::Join { count, contacts, through } => {
                self.join(*count, *contacts, through, occurrence)
            }
            ScenarioAction::Twin(selector) => self.each(selector, occurrence, Self::twin)?,
            ScenarioAction::Attack { by, to, act } => {
                let has_acted = self.script.act(&mut self.state.world, *by, to, act);
                Vec::from_iter(has_acted.then_some(*by))
            }
            ScenarioAction::Heal {} => self.heal(),
            ScenarioAction::Pause { members, span } => {
                let members = self.choose(members, occurrence, 0)?;
                self.pause(members, *span)
            }
            ScenarioAction::Latency { .. }
            | ScenarioAction::Loss { .. }
            | ScenarioAction::Cut { .. } => {
                return self.impair(action, occurrence);
            }
            ScenarioAction::Cpu { members, share, span } => {
                return self.limit(
                    members.as_ref(),
                    DisturbanceKind::Cpu(*share),
                    *span,
                    occurrence,
                );
            }
            ScenarioAction::Bandwidth { members, rate, span } => {
                return self.limit(
                    members.as_ref(),
                    DisturbanceKind::Bandwidth(*rate),
                    *span,
                    occurrence,
                );
            }
            ScenarioAction::DnsOutage { members, span } => {
                let members =
                    members.as_ref().map(|it| self.choose(it, occurrence, 0)).transpose()?;
                let failing =
                    members.clone().unwrap_or_else(|| (0..self.state.world.len()).collect());
                self.disturb(None, DisturbanceKind::DnsOutage(failing), *span);
                return Ok(Vec::from_iter(members));
            }
            ScenarioAction::Churn { members, .. } => {
                self.begin_churn(members.as_ref(), occurrence)?
            }
            ScenarioAction::Skew { members, by_ms } => {
                let members = self.choose(members, occurrence, 0)?;
                self.skew(members, *by_ms)
            }
            ScenarioAction::Partition { groups, oneway, span } => {
                let groups = self.choose_disjoint(groups, occurrence)?;
                if has_effect(action, &groups) {
                    let kind =
                        DisturbanceKind::Partition { groups: groups.clone(), oneway: *oneway };
                    self.disturb(Some(groups.concat()), kind, *span);
                }
                return Ok(groups);
            }
            ScenarioAction::Certificate { members, valid, age } => {
                let members = self.choose(members, occurrence, 0)?;
                for member in &members {
                    self.renew_certificate(*member, *valid, *age);
                }
                members
            }
            ScenarioAction::Revoke { members, .. } if self.has_ca() => {
                self.each(members, occurrence, Self::revoke)?
            }
            ScenarioAction::Revoke { members, to } => {
                let members = self.choose(members, occurrence, 0)?;
                let to = self.choose(to.as_ref().unwrap_or(&Selector::Count(1)), occurrence, 1)?;
                self.publish_list(members, to, occurrence)?
            }
            ScenarioAction::Rotate(selector) => {
                let members = self.choose(selector, occurrence, 0)?;
                self.is_rotated |= !members.is_empty();
                self.publish_list(Vec::new(), members.clone(), occurrence)?;

                for member in &members {
                    self.state.world.certify_by_successor(*member);
                    self.chooser.release(*member);
                }
                members
            }
            ScenarioAction::Send { members, to, bytes, count } => {
                // Sending is not a disturbance, so both sides stay eligible for other actions.
                let chooser = self.chooser.clone();
                let mut members = self.choose(members, occurrence, 0)?;
                let to = self.choose(to, occurrence, 1)?;
                self.chooser = chooser;

                members.retain(|member| self.is_active(*member));
                for pair in members.iter().flat_map(|from| to.iter().map(|to| (*from, *to))) {
                    self.messages.send(&mut self.state.world, pair, *bytes, *count);
                }
                return Ok(vec![members, to]);
            }
            ScenarioAction::Publish { members, bytes } => {
                let members = self.choose_workers(members, occurrence)?;
                let at = self.state.world.now();
                let publication =
                    Publication { at, byte: self.publications as u8, len: *bytes as usize };
                self.publications += 1;

                let RunState { world, truth, params, .. } = &mut self.state;
                for member in members.iter().copied() {
                    world.publish(member, Publication::KEY, Some(&publication.value()));
                    truth.facts[member].publish(publication, params, world.len());
                }
                members
            }
            ScenarioAction::Load(load) => {
                let chooser = self.chooser.clone();
                let members = self.choose(&load.members, occurrence, 0)?;
                let to = load.to.as_ref().map(|to| self.choose(to, occurrence, 1)).transpose()?;
                self.chooser = chooser;

                // The real CA has yet to choose the id of such a recipient.
                let is_unknown = |member: &&usize| self.has_ca() && **member >= self.next_newcomer;
                if let Some(member) = to.iter().flatten().find(is_unknown) {
                    return Err(
                        self.error(occurrence, format!("member {member} has not enrolled yet"))
                    );
                }

                self.state.world.add_load(&load.workload(), &members, to.as_deref());
                for member in members.iter().copied() {
                    if self.state.truth.facts[member].left.is_none() {
                        self.state.world.start_flows(member);
                    }
                }
                return Ok([members].into_iter().chain(to).collect());
            }
            ScenarioAction::Greet(selector) => {
                let members = self.choose_workers(selector, occurrence)?;
                self.state.world.greet_each_other(&members);
                members
            }
            ScenarioAction::Ca(action) => return self.act_on_ca(action, occurrence),
            ScenarioAction::Disk(action) => self.act_on_disks(action, occurrence)?,
            ScenarioAction::Sleep(span) => {
                self.sleep(*span, self.state.world.now());
                return Ok(Vec::new());
            }
        };
        Ok(vec![members])
    }

    /// Returns the selected members that are active. Work is not a disturbance, so they stay
    /// eligible for other actions.
    fn choose_workers(
        &mut self,
        selector: &Selector,
        occurrence: Occurrence,
    ) -> Result<Vec<usize>, Error> {
        let chooser = self.chooser.clone();
        let mut members = self.choose(selector, occurrence, 0)?;
        self.chooser = chooser;

        members.retain(|member| self.is_active(*member));
        Ok(members)
    }

    /// Applies `action` to the selected members, and returns those on which it had an effect.
    fn each(
        &mut self,
        selector: &Selector,
        occurrence: Occurrence,
        action: fn(&mut Self, usize, Mono) -> bool,
    ) -> Result<Vec<usize>, Error> {
        let mut members = self.choose(selector, occurrence, 0)?;
        let now = self.state.world.now();
        members.retain(|member| action(self, *member, now));
        Ok(members)
    }

    /// Returns `true` if the member's process has started, and it has not left.
    pub(super) fn is_active(&self, member: usize) -> bool {
        self.state.world.running_member(member).is_some()
            && self.state.truth.facts[member].left.is_none()
    }

    /// Returns `true` if the member has crashed, or has left and its process has ended.
    fn has_exited(&self, member: usize) -> bool {
        if self.has_free_processes() {
            return member < self.next_newcomer && !self.state.world.has_process(member);
        }

        self.state.truth.facts[member].crashed.is_some()
            || (self.leavers.contains(&member) && self.state.world.running_member(member).is_none())
    }

    pub(super) fn crash(&mut self, member: usize, now: Mono) -> bool {
        self.end_process(member, now, World::crash)
    }

    fn stop(&mut self, member: usize, now: Mono) -> bool {
        self.end_process(member, now, World::stop)
    }

    /// Ends a process without leaving, so that the other members have to detect it.
    fn end_process(&mut self, member: usize, now: Mono, end: fn(&mut World, usize)) -> bool {
        self.set_wanted(member, false);
        let is_running = self.state.truth.facts[member].is_running();
        if self.has_exited(member) || !(is_running || self.state.world.has_process(member)) {
            return false;
        }

        if is_running {
            self.on_exit(member, now);
        }

        let world = &mut self.state.world;
        end(world, member);
        if let Some(twin) = world.twin_of(member) {
            end(world, twin);
        }
        true
    }

    /// Records that a member has stopped without leaving.
    pub(super) fn on_exit(&mut self, member: usize, now: Mono) {
        self.stalls.remove(&member);

        let RunState { world, truth, views, .. } = &mut self.state;
        truth.facts[member].crashed = Some(now);
        truth.facts[member].last_crash = Some(now);
        truth.facts[member].last_epoch =
            world.running_member(member).map_or(0, |real| real.view().epoch());
        self.stats.on_exit(member, true, truth, views, now);
        views.clear(member, now);
    }

    fn change_address(&mut self, member: usize, now: Mono) -> bool {
        let has_exited = self.has_exited(member);
        if has_exited {
            self.state.world.change_address(member);
            self.state.truth.facts[member].moved = Some(now);
        }
        has_exited
    }

    fn erase(&mut self, member: usize, now: Mono) -> bool {
        let has_exited = self.has_exited(member);
        if has_exited {
            self.state.world.erase_disk(member);
            self.state.truth.facts[member].erased = Some(now);
        }
        has_exited
    }

    /// Severs a member's links. Records are late until the links are replaced. That is not a
    /// disturbance, unless probes need links too.
    fn sever(&mut self, member: usize, now: Mono) -> bool {
        let RunState { world, truth, .. } = &mut self.state;
        world.sever(member);
        if !world.has_packets() {
            truth.history.record_cut(member, now + truth.grace);
        }

        self.chooser.release(member);
        true
    }

    fn kill(&mut self, member: usize, now: Mono) -> bool {
        let world = &self.state.world;
        let Some(view) = world.running_member(member).map(|real| real.view()) else { return false };
        let neighbours: Vec<_> = view.neighbours().map(|id| world.index(id)).collect();
        let will = world.will(member, Cause::OutOfMemory);

        self.crash(member, now);
        for neighbour in neighbours {
            self.state.world.send_will(neighbour, &will);
        }
        true
    }

    pub(super) fn restart(&mut self, member: usize, now: Mono) -> bool {
        if !self.has_exited(member) {
            return false;
        }

        let truth = &mut self.state.truth;
        if self.leavers.remove(&member) && truth.facts[member].revoked.is_none() {
            truth.facts[member].left = None;
        }

        if let Some(delay) = self.stats.on_restart(member, truth, now) {
            self.witnesses.on_delay(&self.state.snapshot(), delay);
            self.report_witnesses();
        }
        self.chooser.release(member);
        self.start(member, now);
        true
    }

    pub(super) fn start(&mut self, member: usize, now: Mono) {
        self.set_wanted(member, true);
        self.state.world.start(member);
        match self.state.world.running_member(member) {
            Some(_) => self.on_started(member, now),
            None if self.state.world.has_process(member) => {}
            None => self.on_failed_start(member, now),
        }
    }

    /// Records that a member's node has not started.
    pub(super) fn on_failed_start(&mut self, member: usize, now: Mono) {
        let RunState { world, truth, .. } = &mut self.state;
        let fact = &mut truth.facts[member];
        fact.refused = Some(FailedStart {
            at: now,
            has_expired: fact.expires.is_some_and(|at| at <= world.wall()),
            is_skewed: world.clocks(member).wall != world.wall(),
        });
    }

    /// Records that a member's node is running.
    pub(super) fn on_started(&mut self, member: usize, now: Mono) {
        let RunState { world, truth, views, params } = &mut self.state;
        // Without packets, a restarted member cannot be probed until it has been dialled.
        truth.facts[member].is_quick_restart =
            world.has_packets() && truth.is_quick_restart(member, params.patience, now);
        truth.facts[member].started = Some(now);
        truth.facts[member].joined = None;
        truth.facts[member].crashed = None;
        truth.facts[member].paused_until = truth.facts[member].paused_until.min(now);

        self.stats.on_start(member, views, now);
        self.messages.on_start(member);
        views.clear(member, now);
        views.set(member, member, true, now);

        // Without its disk, a member may start below its earlier epochs, until it hears of them
        // (R19).
        let fact = &mut truth.facts[member];
        let epoch = world.member(member).view().epoch();
        fact.first_epoch =
            if fact.erased.is_some() { epoch.max(fact.last_epoch + 1) } else { epoch };
        fact.published = None;
    }

    /// Starts a twin in the last unused process, so that newcomers keep their numbers. It is not a
    /// member of its own, so the ground truth never counts it as started.
    fn twin(&mut self, member: usize, _: Mono) -> bool {
        let RunState { world, truth, .. } = &mut self.state;
        if world.twin_of(member).is_some() {
            return false;
        }

        let is_unused = |twin: &usize| world.identity(*twin) == world.id(*twin);
        let twin = (0..world.len()).rfind(is_unused).expect("each twin has a process");

        world.start_twin(member, twin);
        truth.facts[member].correct = false;
        truth.facts[twin].correct = false;
        true
    }

    fn leave(&mut self, member: usize, now: Mono) -> bool {
        if !self.is_active(member) {
            return false;
        }

        self.leavers.insert(member);
        self.set_wanted(member, false);
        let RunState { world, truth, views, .. } = &mut self.state;
        truth.facts[member].left = Some(now);
        self.stats.on_exit(member, false, truth, views, now);
        truth.facts[member].last_epoch = world.member(member).view().epoch();
        world.start_leaving(member);
        true
    }

    fn join(
        &mut self,
        count: usize,
        contacts: ContactPool,
        through: &[SeedEntry],
        occurrence: Occurrence,
    ) -> Vec<usize> {
        let now = self.state.world.now();
        let members: Vec<_> = (self.next_newcomer..self.next_newcomer + count).collect();

        let facts = &self.state.truth.facts;
        let is_eligible = |member: &usize| {
            let fact = &facts[*member];
            let runs = fact.is_running() && fact.left.is_none();
            match contacts {
                ContactPool::Correct => runs && fact.correct,
                ContactPool::All => runs,
                ContactPool::Liars => !fact.correct && (runs || members.contains(member)),
            }
        };
        let pool: Vec<_> = (0..facts.len()).filter(is_eligible).collect();
        let is_alone = count == 1 && through == [SeedEntry::Member(self.next_newcomer)];
        if is_alone || (contacts == ContactPool::Liars && pool.is_empty()) {
            return Vec::new();
        }

        self.next_newcomer += count;
        let wanted = self.state.params.contacts;
        for (i, member) in members.iter().enumerate() {
            if through.is_empty() {
                // Sample one extra, because the pool may include the newcomer itself.
                let mut contacts = self.chooser.sample(place(occurrence, i), &pool, wanted + 1);
                contacts.retain(|contact| contact != member);
                contacts.truncate(wanted);
                self.state.world.set_seeds(*member, contacts);
            } else {
                self.state.world.set_contacts(*member, through);
            }

            self.start(*member, now);
        }
        members
    }

    fn heal(&mut self) -> Vec<usize> {
        let now = self.state.world.now();
        let is_healed = |kind: &DisturbanceKind| match kind {
            DisturbanceKind::Partition { .. } => true,
            DisturbanceKind::Path(fault) => fault.effect == PathEffect::Cut,
            _ => false,
        };

        let mut members = BTreeSet::new();
        if self.state.world.ca_mut().is_some_and(|ca| ca.heal()) {
            members.extend(0..self.next_newcomer);
        }

        for number in self.disturbances.find_active(None, is_healed) {
            match self.disturbances.end(number, now).map(|ended| ended.kind) {
                Some(DisturbanceKind::Partition { groups, .. }) => members.extend(groups.concat()),
                Some(DisturbanceKind::Path(fault)) => {
                    let all = 0..self.next_newcomer;
                    members.extend(all.filter(|member| fault.paths.concerns(*member)));
                }
                _ => {}
            }
        }
        members.into_iter().collect()
    }

    fn pause(&mut self, members: Vec<usize>, span: Duration) -> Vec<usize> {
        let mut paused = Vec::new();
        for member in members {
            if self.state.world.pause(member, span) {
                paused.push(member);
            } else {
                self.chooser.release(member);
            }
        }

        let until = self.state.world.now() + span;
        for member in &paused {
            self.state.truth.facts[*member].paused_until = until;
            self.record_pause(*member, span);
        }

        if span > self.state.params.patience {
            let RunState { world, truth, .. } = &mut self.state;
            for member in &paused {
                truth.history.record_pause(*member, world.now(), until + truth.grace);
            }
            self.disturb(Some(paused.clone()), DisturbanceKind::Pause, Some(span));
        } else {
            // A shorter pause is not a disturbance (R5), so these members stay eligible for other
            // actions.
            paused.iter().for_each(|member| self.chooser.release(*member));
        }
        paused
    }

    /// Limits a resource of the selected members, or of all. Returns the selected members as a
    /// group.
    fn limit(
        &mut self,
        selector: Option<&Selector>,
        kind: DisturbanceKind,
        span: Option<Duration>,
        occurrence: Occurrence,
    ) -> Result<Vec<Vec<usize>>, Error> {
        let members = selector.map(|selector| self.choose(selector, occurrence, 0)).transpose()?;
        self.disturb(members.clone(), kind, span);
        Ok(Vec::from_iter(members))
    }

    /// Begins a disturbance and, if it has a `span`, schedules its end.
    pub(super) fn disturb(
        &mut self,
        members: Option<Vec<usize>>,
        kind: DisturbanceKind,
        span: Option<Duration>,
    ) {
        let until = span.map_or(Mono::NEVER, |span| self.state.world.now() + span);
        let number = self.disturbances.begin(Disturbance { members, kind, until });
        if until != Mono::NEVER {
            self.scheduled.push(until, Scheduled::End(number));
        }
    }

    fn skew(&mut self, members: Vec<usize>, by_ms: i64) -> Vec<usize> {
        let now = self.state.world.now();
        for member in members.iter().copied() {
            self.state.world.skew(member, by_ms);

            // The new offset replaces any earlier one.
            let earlier = self
                .disturbances
                .find_active(Some(member), |kind| matches!(kind, DisturbanceKind::Skew(_)));
            for number in earlier {
                self.disturbances.end(number, now);
            }

            if by_ms != 0 {
                self.disturbances.begin(Disturbance {
                    members: Some(vec![member]),
                    kind: DisturbanceKind::Skew(by_ms),
                    until: Mono::NEVER,
                });
            }
        }
        members
    }

    fn renew_certificate(&mut self, member: usize, valid: Duration, age: Duration) {
        let now = self.state.world.now();
        let wall = self.state.world.wall();
        let issued =
            Wall::from_unix_millis(wall.as_unix_millis().saturating_sub(age.as_millis() as u64));
        self.state.world.certify(member, issued, wall + valid);
        self.state.truth.facts[member].expires = Some(wall + valid);

        // Counting this certificate cancels what was scheduled for earlier ones.
        self.certificates[member] += 1;
        let nth = self.certificates[member];
        let expires = now + valid;
        let forgotten = expires + self.state.params.max_clock_skew * 2;
        self.scheduled.push(expires, Scheduled::Expires(member, nth));
        self.scheduled.push(forgotten, Scheduled::Forgotten(member, nth));
    }

    /// Records that the list with this sequence number revokes a member.
    pub(super) fn on_revoked(&mut self, member: usize, sequence: u64, now: Mono) {
        let RunState { truth, views, .. } = &mut self.state;
        let fact = &mut truth.facts[member];
        fact.revoked.get_or_insert(sequence);
        fact.left.get_or_insert(now);
        if fact.is_running() {
            self.stats.on_exit(member, false, truth, views, now);
        }
    }

    /// Signs the next revocation list, adding `members` to it, and delivers it to the members in
    /// `to` as an operator would. Returns the revoked members.
    fn publish_list(
        &mut self,
        members: Vec<usize>,
        mut to: Vec<usize>,
        occurrence: Occurrence,
    ) -> Result<Vec<usize>, Error> {
        let is_running = |member: &usize| self.state.truth.facts[*member].is_running();
        if self.scenario.at[occurrence.entry].is_lenient() {
            to.retain(is_running);
        } else if let Some(member) = to.iter().find(|member| !is_running(member)) {
            let reason = format!("member {member} is not running and cannot receive the list");
            return Err(self.error(occurrence, reason));
        }
        if to.is_empty() {
            return Ok(Vec::new());
        }

        self.lists += 1;
        let sequence = self.lists;
        for member in members.iter().copied() {
            self.on_revoked(member, sequence, self.state.world.now());
        }

        let RunState { world, truth, .. } = &mut self.state;
        let revoked =
            (0..truth.facts.len()).filter(|member| truth.facts[*member].revoked.is_some());
        let ids: Vec<_> = revoked.map(|member| world.id(member)).collect();
        if ids.len() > REVOKED_MAX {
            let reason = format!("cannot revoke {} members: the limit is {REVOKED_MAX}", ids.len());
            return Err(self.error(occurrence, reason));
        }

        let list = if self.is_rotated {
            world.pki().revoke_by_successor(sequence, &ids)
        } else {
            world.pki().revoke(sequence, &ids)
        };

        for member in to {
            // A revoked member no longer accepts commands, so it will not propagate the list.
            let delivered =
                world.command(member, Command::SetRevocations(list.signed().bytes().to_vec()));
            if delivered.is_ok() {
                truth.facts[member].list = sequence;
            }
        }
        Ok(members)
    }
}

/// Returns the key of the random choice of one group of members in an occurrence.
fn place(occurrence: Occurrence, group: usize) -> (usize, u64) {
    (AT + occurrence.entry * GROUPS + group, occurrence.nth)
}

/// Returns `true` if an action that affected these groups of members did anything.
pub(super) fn has_effect(action: &ScenarioAction, groups: &[Vec<usize>]) -> bool {
    match action {
        // The remaining members form a group too.
        ScenarioAction::Partition { .. } => groups.iter().any(|group| !group.is_empty()),
        _ => groups.iter().all(|group| !group.is_empty()),
    }
}

/// Explains why an action affected none of its members.
fn precondition(action: &ScenarioAction) -> &'static str {
    match action {
        ScenarioAction::Restart(_) | ScenarioAction::Move(_) | ScenarioAction::Erase(_) => {
            "none of its members has stopped, crashed, or left at least 2 s earlier"
        }
        ScenarioAction::Heal {} => "there is no partition or cut",
        ScenarioAction::Join { contacts: ContactPool::Liars, .. } => {
            "no Byzantine member runs as a contact"
        }
        ScenarioAction::Join { .. } => "a new member cannot be its own contact",
        ScenarioAction::Pause { .. } => "its members are stopped or already paused",
        _ => "none of its members is running",
    }
}
