//! Themes for the [invariants of identity](crate::invariant::identity): a history of faults and
//! commands around the real CA, their end, and then one routine operation, because damage may be
//! latent.
//!
//! Faults of identity appear where two ordinary events coincide. So a history has few kinds of
//! step, aims most of them at one member, and often leaves no time between them.

use super::{Draft, line};
use crate::invariant::premises::IDENTITY_BOUND;
use core::time::Duration;
use ifrit_core::params::{ClusterSpec, Preset};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
const INITIAL_MEMBERS: u64 = 3;
const MEMBERS_MAX: u64 = 5;
/// The member at which most steps are aimed.
const VICTIM: u64 = 1;

/// The spans of time that matter in a cluster, in seconds.
#[derive(Clone, Copy)]
struct Scale {
    /// The lease and the certificates' lifetime, or `None` for the defaults.
    periods: Option<(u64, u64)>,
    clock_errors: &'static [i64],
    lifetimes: &'static [i64],
    overlaps: &'static [i64],
    sleeps: &'static [i64],
}

/// Clocks may differ by 10 s, and certificates are renewed every minute.
const FAST: Scale = Scale {
    periods: Some((160, 120)),
    clock_errors: &[4, 30, 300, 2 * HOUR],
    lifetimes: &[60, 120, DAY],
    overlaps: &[20, 60, 600],
    sleeps: &[1, 60, 600, DAY],
};
const DEFAULT: Scale = Scale {
    periods: None,
    clock_errors: &[240, HOUR / 2, 2 * HOUR, 31 * DAY, 300 * DAY, 730 * DAY],
    lifetimes: &[HOUR, 30 * DAY, 3650 * DAY],
    overlaps: &[60, HOUR, 30 * DAY],
    sleeps: &[1, HOUR, 40 * DAY, 200 * DAY],
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    CaClock,
    Restore,
    Rotate,
    Sleep,
    Roles,
    Process,
    Network,
    CaProcess,
    Clock,
    MemberRestore,
    Revoke,
    Timing,
    Lifetime,
    Disk,
    Join,
}

/// The kinds whose combinations have had the most faults come first.
const KINDS: [Kind; 15] = [
    Kind::CaClock,
    Kind::Restore,
    Kind::Rotate,
    Kind::Sleep,
    Kind::Roles,
    Kind::Process,
    Kind::Network,
    Kind::CaProcess,
    Kind::Clock,
    Kind::MemberRestore,
    Kind::Revoke,
    Kind::Timing,
    Kind::Lifetime,
    Kind::Disk,
    Kind::Join,
];
const RISKY_KINDS: usize = 5;

/// Theme: a random history.
pub(super) fn history(draft: &mut Draft) {
    let scale = draft.rng.pick(&[FAST, FAST, FAST, DEFAULT, DEFAULT]);
    let admission = draft.rng.pick(&[
        "invite",
        "invite-once",
        "invite-once",
        "ephemeral",
        "token",
        "ephemeral-token",
    ]);
    let mut history = History::new(draft, scale, admission);

    let risky = &KINDS[..RISKY_KINDS];
    let kinds = [risky, risky, &KINDS, &KINDS].map(|kinds| history.draft.rng.pick(kinds));
    for _ in 0..6 + history.draft.rng.below(12) {
        if history.endings.is_empty() || history.draft.rng.below(4) > 0 {
            let kind = history.draft.rng.pick(&kinds);
            history.step(kind);
        } else {
            history.end_one_fault();
        }
        history.now_ms +=
            history.draft.rng.pick(&[0, 100, 100, 2_000, 2_000, 8_000, 8_000, 65_000]);
    }

    history.recover();
    history.operate();
    history.recover();
}

/// Theme: the seeds from 0 to 9,999 enumerate all sequences of four of the CA's steps, one per
/// decimal digit. Each further 10,000 seeds repeat them with another interval or admission.
pub(super) fn ca_steps(draft: &mut Draft) {
    let seed = draft.seed;
    let interval_ms = [6_000, 100, 35_000][(seed / 10_000 % 3) as usize];
    let admission = ["invite-once", "token", "ephemeral"][(seed / 30_000 % 3) as usize];
    let mut history = History::new(draft, DEFAULT, admission);

    let victim = ids(VICTIM);
    for digit in [1000, 100, 10, 1].map(|unit| seed / unit % 10) {
        match digit {
            0 => history.add("ca = \"restore\""),
            1 => history.add("ca = \"backup\""),
            2 => history.add_all(&["ca = \"crash\"", "ca = \"start\""]),
            3 => history.add("ca = { skew = \"31d\" }"),
            4 => history.add("ca = { skew = \"-5m\" }"),
            5 => history.add_all(&["ca = { rotate = { overlap = \"30d\" } }", "ca = \"backup\""]),
            6 => history
                .add(&format!("ca = {{ roles = {{ members = {victim}, remove = [\"a\"] }} }}")),
            7 => {
                history.add(&format!("ca = {{ roles = {{ members = {victim}, add = [\"a\"] }} }}"))
            }
            8 => history.add(&format!(
                "ca = {{ timing = {{ patience = \"{}ms\" }} }}",
                2_500 + history.now_ms / 100
            )),
            _ => history.add(&format!("revoke = {{ members = {} }}", ids(2))),
        }
        history.now_ms += interval_ms;
    }

    history.add("ca = { skew = \"0s\" }");
    history.recover();
    history.add("join = { count = 1 }");
    history.recover();
}

struct History<'a> {
    draft: &'a mut Draft,
    scale: Scale,
    now_ms: u64,
    members: u64,
    has_restored: bool,
    /// For each fault in progress, the actions that end it.
    endings: Vec<Vec<String>>,
}

impl<'a> History<'a> {
    fn new(draft: &'a mut Draft, scale: Scale, admission: &str) -> Self {
        let (lease, lifetime) = scale.periods.unzip();
        draft.members = INITIAL_MEMBERS;
        draft.preset = Preset::Lan;
        draft.spec = ClusterSpec::default();
        draft.spec.lease = lease.map(Duration::from_secs);

        line(&mut draft.keys, format_args!("stack = \"client\""));
        line(
            &mut draft.tables,
            format_args!("\n[ca]\nadmission = \"{admission}\"\nroles = [\"a\"]"),
        );
        draft.tables.extend(lifetime.map(|lifetime| format!("lifetime = \"{lifetime}s\"\n")));

        let mut history = Self {
            draft,
            scale,
            now_ms: 3_000,
            members: INITIAL_MEMBERS,
            has_restored: false,
            endings: Vec::new(),
        };
        history.add_all(&[
            "ca = \"backup\"",
            &format!("disk = {{ backup = {} }}", history.everybody()),
        ]);
        history
    }

    fn add(&mut self, action: &str) {
        self.has_restored |= action == "ca = \"restore\"";

        let entry = format_args!("t = \"{}ms\"\noptional = true\ndo = {{ {action} }}", self.now_ms);
        line(&mut self.draft.tables, format_args!("\n[[at]]\n{entry}"));
    }

    fn add_all(&mut self, actions: &[&str]) {
        actions.iter().for_each(|action| self.add(action));
    }

    /// Adds a fault, and remembers how it ends.
    fn begin(&mut self, action: &str, ending: &[&str]) {
        self.add(action);
        self.endings.push(ending.iter().map(|action| action.to_string()).collect());
    }

    fn end_one_fault(&mut self) {
        let fault = self.draft.rng.below(self.endings.len() as u64) as usize;
        for action in self.endings.remove(fault) {
            self.add(&action);
        }
    }

    fn everybody(&self) -> String {
        format!("{{ ids = {:?} }}", Vec::from_iter(0..self.members))
    }

    fn pick_member(&mut self) -> String {
        let any = self.draft.rng.below(self.members);
        ids(self.draft.rng.pick(&[VICTIM, VICTIM, any]))
    }

    fn step(&mut self, kind: Kind) {
        let who = self.pick_member();
        let restart = format!("restart = {who}");
        let crash = format!("crash = {who}");
        let rng = &mut self.draft.rng;

        match kind {
            Kind::CaClock | Kind::Clock => self.skew(kind, &who),
            Kind::Restore => {
                let action = rng.pick(&["backup", "restore", "restore"]);
                self.add(&format!("ca = \"{action}\""));
            }
            Kind::Rotate => {
                let overlap = rng.pick(self.scale.overlaps);
                self.add_all(&[
                    &format!("ca = {{ rotate = {{ overlap = \"{overlap}s\" }} }}"),
                    "ca = \"backup\"",
                ]);
            }
            Kind::Sleep => {
                let span = rng.pick(self.scale.sleeps);
                let returning = Vec::from_iter((0..self.members).filter(|_| rng.below(5) < 3));
                self.add(&format!("sleep = \"{span}s\""));
                returning
                    .into_iter()
                    .for_each(|member| self.add(&format!("restart = {}", ids(member))));
            }
            Kind::Roles => {
                let (change, role) = (rng.pick(&["add", "remove"]), rng.pick(&["a", "a", "b"]));
                self.add(&format!(
                    "ca = {{ roles = {{ members = {who}, {change} = [\"{role}\"] }} }}"
                ));
            }
            Kind::Process => {
                let exit = rng.pick(&["crash", "crash", "stop", "leave"]);
                self.begin(&format!("{exit} = {who}"), &[&restart]);
            }
            Kind::Network => {
                let cut = format!("ca = {{ cut = {who} }}");
                let partition = format!("partition = {{ groups = [{who}] }}");
                let fault = rng.pick(&[cut.as_str(), &partition, "ca = \"lose-responses\""]);
                self.begin(fault, &["heal = {}"]);
            }
            Kind::CaProcess => {
                let exit = rng.pick(&["stop", "crash"]);
                self.begin(&format!("ca = \"{exit}\""), &["ca = \"start\""]);
            }
            Kind::MemberRestore => {
                let action = rng.pick(&["backup", "restore", "restore"]);
                self.add_all(&[&format!("disk = {{ {action} = {who} }}"), &restart]);
            }
            // Somebody must remain.
            Kind::Revoke if who == ids(0) => {}
            Kind::Revoke => self.add(&format!("revoke = {{ members = {who} }}")),
            Kind::Timing => {
                let patience = rng.pick(&[2_500, 3_000, 4_000]);
                self.add(&format!("ca = {{ timing = {{ patience = \"{patience}ms\" }} }}"));
            }
            Kind::Lifetime => {
                let lifetime = rng.pick(self.scale.lifetimes);
                self.add(&format!("ca = {{ lifetime = \"{lifetime}s\" }}"));
            }
            Kind::Disk => {
                let free = format!("disk = {{ free = {who} }}");
                let power_loss = format!("disk = {{ power-loss = {who} }}");
                let fill = format!("disk = {{ fill = {who} }}");
                match rng.below(5) {
                    0 => self.begin("ca = \"fill-disk\"", &["ca = \"free-disk\""]),
                    1 => self.begin(
                        "ca = \"fill-disk\"",
                        &["ca = \"crash\"", "ca = \"free-disk\"", "ca = \"start\""],
                    ),
                    2 => self.begin(&fill, &[&free]),
                    3 => self.begin(&fill, &[&crash, &restart, &free]),
                    _ => self.begin(&fill, &[&power_loss, &free, &restart]),
                }
            }
            Kind::Join if self.members == MEMBERS_MAX => {}
            Kind::Join => {
                self.members += 1;
                self.add("join = { count = 1 }");
            }
        }
    }

    /// Sets the CA's clock, a member's, or both. The machine sometimes boots with that clock.
    fn skew(&mut self, kind: Kind, who: &str) {
        let rng = &mut self.draft.rng;
        let by = rng.pick(self.scale.clock_errors) * rng.pick(&[1, -1]);
        let (is_shared, reboots) = (rng.below(3) == 0, rng.below(3) == 0);

        if kind == Kind::CaClock {
            self.begin(&format!("ca = {{ skew = \"{by}s\" }}"), &["ca = { skew = \"0s\" }"]);
            if reboots {
                self.add_all(&["ca = \"crash\"", "ca = \"start\""]);
            }
        }
        if kind == Kind::Clock || is_shared {
            let skew = |by| format!("skew = {{ members = {who}, by = \"{by}s\" }}");
            self.begin(&skew(by), &[&skew(0)]);

            // A role change makes the member renew while both clocks are wrong.
            if kind == Kind::CaClock && !reboots {
                self.add(&format!("ca = {{ roles = {{ members = {who}, add = [\"b\"] }} }}"));
            }
            if reboots {
                self.add_all(&[&format!("crash = {who}"), &format!("restart = {who}")]);
            }
        }
    }

    /// Ends all faults, starts all members, and waits until the invariants apply.
    fn recover(&mut self) {
        while !self.endings.is_empty() {
            self.end_one_fault();
        }

        // A member that is leaving needs a moment before it can start again.
        self.now_ms += 3_000;
        self.add(&format!("restart = {}", self.everybody()));
        self.wait_for_calm();
    }

    fn wait_for_calm(&mut self) {
        let restore_wait_ms = if self.has_restored { 30_000 } else { 0 };
        self.now_ms += restore_wait_ms + IDENTITY_BOUND.as_millis() as u64 + 2_000;
        self.draft.until_s = self.now_ms.div_ceil(1000);
    }

    fn operate(&mut self) {
        let who = self.pick_member();
        let roles = |change| format!("ca = {{ roles = {{ members = {who}, {change} }} }}");

        match self.draft.rng.below(8) {
            0 => self.add("join = { count = 1 }"),
            1 => self.add(&roles("add = [\"b\"], remove = [\"a\"]")),
            2 => self.add(&roles("add = [\"a\"]")),
            3 => self.add("ca = { timing = { patience = \"5s\" } }"),
            4 => self.add(&format!("revoke = {{ members = {} }}", ids(VICTIM))),
            5 => self.add(&format!(
                "ca = {{ rotate = {{ overlap = \"{}s\" }} }}",
                self.scale.overlaps[1]
            )),
            // After a full stop, any one member starts the cluster again.
            6 => {
                self.add_all(&[
                    &format!("crash = {}", self.everybody()),
                    &format!("restart = {who}"),
                ]);
                self.wait_for_calm();
            }
            // Two lifetimes pass.
            _ => self.now_ms += self.scale.periods.map_or(0, |(_, lifetime)| lifetime * 2_000),
        }
    }
}

fn ids(member: u64) -> String {
    format!("{{ ids = [{member}] }}")
}
