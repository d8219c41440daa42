//! The operator of the real CA, who follows `docs/guide/ca.md` and keeps the [`Ledger`], and the
//! supervisor of the members.

use super::Runner;
use crate::{
    invariant::identity,
    rng::{Decision, below},
    run::timeline::Occurrence,
    scenario::{CaAction, DiskAction, Error, Selector},
    world::{
        AdmissionMethod, FaultKind, SimulatedCa,
        client::Backup,
        snapshot::ledger::{Entry, Ledger, Role},
    },
};
use core::time::Duration;
use ifrit_ca::{Ca, CaError, CaErrorKind, InviteState, internals::Reason};
use ifrit_core::{MemberId, Mono, Wall, params::ParamsChange, records::RevocationSet};
use std::collections::BTreeMap;

/// Time for which a restored CA waits for its members.
const RESTORE_WAIT: Duration = Duration::from_secs(30);
/// Time within which a member without a valid certificate asks the CA for a new one (R36).
const RENEWAL_BOUND: Duration = Duration::from_secs(23);
/// The CA's default grace period.
const GRACE: Duration = Duration::from_hours(30 * 24);
/// Maximum number of operations that succeed on a disk that is filling up. An atomic write takes
/// six.
const ROOM_MAX: u64 = 12;

/// What the operator keeps besides the ledger.
#[derive(Debug, Default)]
pub(super) struct Operator {
    /// The CA's last backup. A rotation makes it useless.
    backup: Option<Backup>,
    is_patience_in_backup: bool,
    /// Whether the CA has ever been restored, so that it may lack what the ledger has.
    has_restored: bool,
    /// Each backup comes with the end of the certificate in it.
    member_backups: BTreeMap<usize, (Backup, Option<Wall>)>,
    /// Why the last command has had no effect.
    pub(super) failure: Option<String>,
}

/// The groups of an action that has had an effect on the whole cluster, or none.
fn effect(has_effect: bool) -> Vec<Vec<usize>> {
    if has_effect { Vec::new() } else { vec![Vec::new()] }
}

impl Runner<'_> {
    pub(super) fn has_ca(&self) -> bool {
        self.scenario.ca.is_some()
    }

    /// Returns `true` if a member may start long after its process, and stop by itself.
    pub(super) fn has_free_processes(&self) -> bool {
        self.has_ca() || self.state.world.has_program()
    }

    fn ca(&mut self) -> &mut SimulatedCa {
        self.state.world.ca_mut().expect("the scenario has been validated")
    }

    fn ledger(&mut self) -> &mut Ledger {
        &mut self.state.truth.ledger
    }

    /// Opens the ledger of a world whose initial members have enrolled.
    pub(super) fn open_ledger(&mut self) {
        let mut members = vec![Entry::default(); self.state.world.len()];
        members[..self.scenario.members].iter_mut().for_each(|entry| entry.is_wanted = true);

        let patience_ms = Some(self.ca().root().params.patience_ms);
        *self.ledger() = Ledger { members, patience_ms, refusals: Vec::new() };
        self.follow_processes();
    }

    /// Records that the operator has started or stopped a member.
    pub(super) fn set_wanted(&mut self, member: usize, is_wanted: bool) {
        let wall = self.state.world.wall();
        let Some(entry) = self.ledger().members.get_mut(member) else { return };
        entry.is_wanted = is_wanted;

        // A member that has missed the whole overlap starts without a valid certificate.
        if is_wanted && entry.retired.is_some_and(|at| at <= wall) {
            self.log(FaultKind::Expiry, "ca.rotate", RENEWAL_BOUND);
        }
    }

    /// Brings the ground truth up to date with members that have started late, or stopped by
    /// themselves.
    pub(super) fn follow_processes(&mut self) {
        let now = self.state.world.now();

        // The ground truth counts the members of a bootstrap as running from the beginning.
        for member in self.state.world.take_failed_starts() {
            self.on_failed_start(member, now);
            if self.state.truth.facts[member].is_running() {
                self.on_exit(member, now);
                self.refresh_views();
            }
        }

        if !self.has_free_processes() {
            return;
        }
        for member in 0..self.state.world.len() {
            let fact = self.state.truth.facts[member];
            let view = self.state.world.running_member(member).map(|real| real.view());
            let Some((id, expires)) =
                view.map(|view| (view.me(), view.own_certificate().not_after))
            else {
                let world = &self.state.world;
                let is_starting =
                    !self.has_ca() && (world.has_process(member) || world.uptime(member).is_zero());
                if fact.is_running() && !is_starting && !self.leavers.contains(&member) {
                    self.on_exit(member, now);
                    self.refresh_views();
                }
                continue;
            };

            if self.has_ca() {
                self.on_identity(member, id, expires);
            }
            if !fact.is_running() {
                self.on_started(member, now);
                self.refresh_views();
            }
        }
    }

    fn on_identity(&mut self, member: usize, id: MemberId, expires: Wall) {
        let entry = &mut self.state.truth.ledger.members[member];
        // A member that has obtained a new certificate needs no invite.
        if entry.expires.replace(expires) != Some(expires) {
            entry.needs_invite = false;
            entry.retired = None;
        }
        if entry.id() == Some(id) {
            return;
        }

        let initial = Role { is_held: Some(true), revision: 0, is_in_backup: true };
        let roles = self.scenario.ca.iter().flat_map(|ca| &ca.roles);
        entry.roles = roles.map(|name| (name.clone(), initial)).collect();
        entry.ids.push(id);

        // An observer that still sees the former id as live does not see this member as live.
        if entry.ids.len() > 1 {
            self.log(FaultKind::Identity, "ca.admission", Duration::ZERO);
            let now = self.state.world.now();
            for observer in (0..self.state.world.len()).filter(|observer| *observer != member) {
                self.state.views.set(observer, member, false, now);
            }
            self.refresh_views();
        }
    }

    /// Restarts the members that have stopped by themselves, as systemd does.
    pub(super) fn supervise(&mut self) {
        self.follow_processes();
        for member in 0..self.state.truth.ledger.members.len() {
            let world = &mut self.state.world;
            let has_given_up = world.start_error(member).is_some();
            if self.state.truth.ledger.members[member].is_wanted && !has_given_up {
                world.start(member);
            }
        }
        self.follow_processes();
    }

    /// Returns the faults of the real CA and its members' disks that are in progress.
    pub(super) fn identity_faults(&self) -> Vec<(FaultKind, &'static str)> {
        let world = &self.state.world;
        let Some(ca) = world.ca() else { return Vec::new() };

        let full_disk = world.clients.has_full_disk().then_some("disk.fill");
        let outage = ca.outage().or(full_disk).map(|cause| (FaultKind::CaOutage, cause));

        // Without a fault, a certificate that is about to expire violates `still-operable`.
        let soon = world.wall() + self.state.params.max_clock_skew * 2;
        let is_expiring =
            |entry: &Entry| entry.is_wanted && entry.expires.is_some_and(|at| at <= soon);
        let unrenewed = self
            .snapshot()
            .breach(&identity::CALM[0], world.now())
            .filter(|_| self.state.truth.ledger.members.iter().any(is_expiring));

        let is_skewed = (0..world.len()).any(|member| world.clocks(member).wall != world.wall());
        let causes = [
            full_disk,
            is_skewed.then_some("skew"),
            (world.clients.shared.ca_wall() != world.wall()).then_some("ca.skew"),
            unrenewed.map(|fault| fault.cause),
        ];
        let change = causes.into_iter().flatten().next().map(|cause| (FaultKind::Identity, cause));
        outage.into_iter().chain(change).collect()
    }

    /// Starts the CA. After a restore, each start waits for the members.
    fn start_ca(&mut self) -> bool {
        if self.operator.has_restored {
            self.log(FaultKind::CaOutage, "ca.restore", RESTORE_WAIT);
        }
        self.attempt(SimulatedCa::start).is_some()
    }

    /// Runs a command. If the CA's disk is full, the operator makes room and repeats it.
    fn attempt<T>(
        &mut self,
        command: impl Fn(&mut SimulatedCa) -> Result<T, CaError>,
    ) -> Option<T> {
        let mut result = command(self.ca());
        if result.as_ref().is_err_and(|error| error.kind() == CaErrorKind::Storage)
            && self.ca().disk().is_filled()
        {
            self.ca().disk().free();
            result = command(self.ca());
        }

        let error = match result {
            Ok(value) => return Some(value),
            Err(error) => error,
        };
        let is_operators_fault = matches!(
            error.0,
            Reason::Rotating(_)
                | Reason::ShortOverlap
                | Reason::ShortLifetime(_)
                | Reason::RevokedKey
                | Reason::NoMember(_)
                | Reason::Authority(_)
        );
        if !is_operators_fault {
            let since = self.snapshot().calm_since(identity::FAULTS);
            let calm = since.map_or(Duration::ZERO, |since| self.state.world.now().since(since));
            self.ledger().refusals.push((calm, error.to_string()));
        }
        self.operator.failure = Some(format!("the CA refuses: {error}"));
        None
    }

    fn command<T>(&mut self, command: impl Fn(&Ca, Wall) -> Result<T, CaError>) -> Option<T> {
        self.attempt(|ca| ca.command(&command))
    }

    /// Selects members, running or not. They stay eligible for other actions.
    fn choose_any(
        &mut self,
        selector: &Selector,
        occurrence: Occurrence,
    ) -> Result<Vec<usize>, Error> {
        let chooser = self.chooser.clone();
        let members = self.choose(selector, occurrence, 0);
        self.chooser = chooser;
        members
    }

    /// Returns the number of operations after which a disk is full.
    fn room(&self, occurrence: Occurrence) -> u32 {
        let bits = self.state.world.rng().bits(
            Decision::Choice,
            occurrence.entry,
            usize::MAX,
            occurrence.nth,
        );
        below(bits, ROOM_MAX) as u32
    }

    pub(super) fn act_on_ca(
        &mut self,
        action: &CaAction,
        occurrence: Occurrence,
    ) -> Result<Vec<Vec<usize>>, Error> {
        let was_running = self.ca().is_running();
        let has_effect = match action {
            CaAction::Stop | CaAction::Crash => {
                if *action == CaAction::Stop {
                    self.ca().stop()
                } else {
                    self.ca().crash()
                }
                self.operator.failure = Some("the CA is not running".into());
                was_running
            }
            CaAction::Start => {
                self.operator.failure = Some("the CA is running".into());
                !was_running && self.start_ca()
            }
            CaAction::Backup => self.back_up_ca(),
            CaAction::Restore => self.restore_ca(),
            CaAction::FillDisk => {
                let room = self.room(occurrence);
                self.ca().disk().fill_after(room);
                true
            }
            CaAction::FreeDisk => {
                self.ca().disk().free();
                true
            }
            CaAction::LoseResponses => {
                self.ca().lose_responses();
                true
            }
            CaAction::Skew(by_ms) => {
                self.ca().skew(*by_ms);
                if *by_ms == 0 {
                    self.replace_expired_invites();
                }
                true
            }
            CaAction::Rotate { overlap } => self.rotate(*overlap),
            CaAction::Timing { patience } => self.change_patience(*patience),
            CaAction::Lifetime(lifetime) => {
                self.command(|ca, _| ca.set_lifetime(*lifetime)).is_some()
            }
            CaAction::Cut(selector) => {
                let members = self.choose_any(selector, occurrence)?;
                self.ca().cut(&members);
                return Ok(vec![members]);
            }
            CaAction::Roles { members, add, remove } => {
                let mut members = self.choose_any(members, occurrence)?;
                members.retain(|member| self.change_roles(*member, add, remove));
                return Ok(vec![members]);
            }
        };
        Ok(effect(has_effect))
    }

    pub(super) fn act_on_disks(
        &mut self,
        action: &DiskAction,
        occurrence: Occurrence,
    ) -> Result<Vec<usize>, Error> {
        let now = self.state.world.now();
        let mut members = self.choose_any(action.selector().1, occurrence)?;
        if let DiskAction::Restore(_) = action {
            members.retain(|member| self.operator.member_backups.contains_key(member));
            self.operator.failure = Some("none of its members has a backup".into());
        }

        for member in members.iter().copied() {
            let disk = self.state.world.clients.disk(member).clone();
            match action {
                DiskAction::Fill(_) => disk.fill_after(self.room(occurrence)),
                DiskAction::Free(_) => disk.free(),
                DiskAction::Backup(_) => {
                    let expires = self.ledger().members[member].expires;
                    self.operator.member_backups.insert(member, (disk.backup(), expires));
                }
                DiskAction::PowerLoss(_) => {
                    self.crash(member, now);
                    self.state.world.lose_power(member);
                }
                DiskAction::Restore(_) => {
                    self.crash(member, now);
                    let (backup, expires) = &self.operator.member_backups[&member];
                    disk.restore(backup);
                    self.state.truth.ledger.members[member].expires = *expires;
                    self.excuse_past_grace();
                }
            }
        }
        Ok(members)
    }

    pub(super) fn sleep(&mut self, span: Duration, now: Mono) {
        for member in 0..self.next_newcomer {
            self.crash(member, now);
            self.state.world.lose_power(member);
        }
        self.ca().crash();
        self.state.world.sleep(span);
        self.start_ca();

        // An invite lasts only an hour.
        self.excuse(|entry| entry.expires.is_none());
        self.excuse_past_grace();
    }

    /// Records that a certificate can be renewed only until the end of its grace period.
    fn excuse_past_grace(&mut self) {
        let Some(ca) = self.state.world.ca() else { return };
        let grace = ca.setup().grace.unwrap_or(GRACE);
        let wall = self.state.world.wall();
        self.excuse(|entry| entry.expires.is_some_and(|at| at + grace < wall));
    }

    /// Records that the members which have an invite of their own and match `is_affected` may need
    /// a new one.
    fn excuse(&mut self, is_affected: impl Fn(&Entry) -> bool) {
        if self.ca().setup().admission.is_single_use() {
            let started = self.next_newcomer;
            for entry in &mut self.ledger().members[..started] {
                entry.needs_invite |= is_affected(entry);
            }
        }
    }

    /// Creates the invites of new members, and starts them.
    pub(super) fn enrol(&mut self, count: usize, now: Mono) -> Vec<usize> {
        let mut members = Vec::new();
        for member in self.next_newcomer..self.next_newcomer + count {
            if self.attempt(|ca| ca.admit(member, None)).is_none() {
                break;
            }
            self.next_newcomer += 1;
            self.start(member, now);
            members.push(member);
        }
        members
    }

    /// Replaces the unused invites that have expired, as happens when a clock that was behind is
    /// corrected.
    fn replace_expired_invites(&mut self) {
        let now = self.state.world.now();
        for member in 0..self.next_newcomer {
            let has_enrolled = self.ledger().members[member].id().is_some();
            if has_enrolled || !self.ca().has_expired_invite(member) {
                continue;
            }

            // The CA refuses a second invite if the first has yielded a certificate that can still
            // be renewed.
            let is_replaced = self.attempt(|ca| ca.admit(member, None)).is_some();
            if is_replaced && self.ledger().members[member].is_wanted {
                self.crash(member, now);
                self.start(member, now);
            }
        }
    }

    pub(super) fn revoke(&mut self, member: usize, now: Mono) -> bool {
        let Some(id) = self.ledger().members[member].id() else { return false };
        if self.command(|ca, now| ca.revoke_unknown(&id, "", now)).is_none() {
            return false;
        }

        self.ledger().members[member].revoked.push(id);
        self.on_revoked(member, 1, now);
        true
    }

    fn change_roles(&mut self, member: usize, add: &[String], remove: &[String]) -> bool {
        let Some(id) = self.ledger().members[member].id() else { return false };
        let Some(grant) = self.command(|ca, now| ca.change_roles(&id, add, remove, now)) else {
            return false;
        };

        // The CA forgets an ephemeral member that has expired, and with it the roles that it was
        // granted.
        let granted = (!self.ca().setup().admission.is_ephemeral()).then_some(true);
        let added = add.iter().map(|name| (name, granted));
        for (name, is_held) in added.chain(remove.iter().map(|name| (name, Some(false)))) {
            let role = Role { is_held, revision: grant.revision, is_in_backup: false };
            self.ledger().members[member].roles.insert(name.clone(), role);
        }
        true
    }

    fn change_patience(&mut self, patience: Duration) -> bool {
        let change = ParamsChange { patience: Some(patience), ..ParamsChange::default() };
        if self.command(|ca, now| ca.change_params(change, now)).is_none() {
            return false;
        }

        self.ledger().patience_ms = Some(self.ca().root().params.patience_ms);
        self.operator.is_patience_in_backup = false;
        true
    }

    fn rotate(&mut self, overlap: Duration) -> bool {
        // Lists that were signed with a former key are not merged.
        self.repeat_lost_commands(false);

        // The first attempt may succeed although the disk is full, and the second is then refused.
        let before = self.ca().root().fingerprint;
        self.command(|ca, now| ca.rotate(overlap, now));
        if self.ca().root().fingerprint == before {
            return false;
        }
        self.operator.backup = None;

        let until = self.ca().root().former().map(|former| former.until);
        for entry in self.ledger().members.iter_mut().filter(|entry| entry.expires.is_some()) {
            entry.retired = entry.retired.or(until);
        }

        // A member that the backup lacked needs an invite, unless it returns during the overlap.
        if self.operator.has_restored
            && let Some(known) = self.command(|ca, now| ca.certificates(0, usize::MAX, now))
        {
            self.excuse(|entry| {
                entry.id().is_some_and(|id| known.iter().all(|row| row.id != id.to_string()))
            });
        }
        true
    }

    fn back_up_ca(&mut self) -> bool {
        let was_running = self.ca().is_running();
        let Some(backup) = self.attempt(SimulatedCa::backup) else { return false };
        if was_running {
            self.start_ca();
        }

        self.operator.backup = Some(backup);
        if !self.operator.has_restored {
            self.operator.is_patience_in_backup = true;
            let roles = self.ledger().members.iter_mut().flat_map(|entry| entry.roles.values_mut());
            roles.for_each(|role| role.is_in_backup = true);
        }
        true
    }

    fn restore_ca(&mut self) -> bool {
        let Some(backup) = self.operator.backup.clone() else {
            self.operator.failure = Some("there is no backup since the last rotation".into());
            return false;
        };
        self.ca().restore(&backup);
        self.operator.has_restored = true;

        // Only revocations and withdrawals are certain to return, and invites not at all.
        let is_patience_lost = !self.operator.is_patience_in_backup;
        let ledger = self.ledger();
        ledger.patience_ms.take_if(|_| is_patience_lost);
        for role in ledger.members.iter_mut().flat_map(|entry| entry.roles.values_mut()) {
            role.is_held.take_if(|is_held| *is_held && !role.is_in_backup);
        }
        self.excuse(|entry| entry.ids.is_empty());

        // The backup may have invites that have been used since.
        let invites = self.command(|ca, now| ca.invites(0, usize::MAX, now)).unwrap_or_default();
        for invite in invites.iter().filter(|row| row.state == InviteState::Open && row.uses == 1) {
            self.command(|ca, now| ca.uninvite(&invite.id, now));
        }

        self.repeat_lost_commands(true);
        self.start_ca()
    }

    /// Repeats the revocations and withdrawals that a restored CA lacks. If it `relies_on_members`,
    /// that is only needed for those that no running member can return.
    pub(super) fn repeat_lost_commands(&mut self, relies_on_members: bool) {
        if !self.operator.has_restored {
            return;
        }
        let Some(of_ca) = self.command(|ca, _| ca.revocations()) else { return };

        // Members forget a withdrawal from an invited ephemeral member soon after its certificate
        // has expired.
        let are_withdrawals_brief = self.ca().setup().admission == AdmissionMethod::Ephemeral;

        let world = &self.state.world;
        let entries = self.state.truth.ledger.members.clone();
        let survivors =
            (0..entries.len()).filter(|member| relies_on_members && entries[*member].is_owed());
        let of_members = survivors
            .filter_map(|member| Some(world.running_member(member)?.view().revocations().clone()));
        let copies: Vec<RevocationSet> = of_members.chain([of_ca.clone()]).collect();

        for (member, entry) in entries.iter().enumerate() {
            for id in
                entry.revoked.iter().filter(|id| !copies.iter().any(|lists| lists.contains(id)))
            {
                self.command(|ca, now| ca.revoke_unknown(id, "", now));
            }

            let Some(id) = entry.id() else { continue };
            for (name, role) in entry.roles.iter().filter(|(_, role)| role.is_held == Some(false)) {
                let has_it = |lists: &RevocationSet| {
                    lists.role_changes(&id).any(|it| it.revision == role.revision)
                };
                let is_kept =
                    if are_withdrawals_brief { has_it(&of_ca) } else { copies.iter().any(has_it) };
                if !is_kept && !self.change_roles(member, &[], core::slice::from_ref(name)) {
                    // The CA has lost the member too.
                    self.ledger().members[member].roles.remove(name);
                }
            }
        }
    }
}
