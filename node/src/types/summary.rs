//! Explains one member's state in words. `ifrit explain`, recordings and the simulator all use
//! this.

use super::{
    problem::{MTU_ADVICE, explain_dial_error},
    problems::{dial_error, is_blocked},
    text::{format_duration, some_of},
};
use ifrit_core::{
    MemberId, Mono, Notification,
    view::{MemberView, State, View},
};
use serde::{Deserialize, Serialize};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// Maximum number of accusers that get a line of their own.
const ACCUSERS_MAX: usize = 8;
/// Number of rebutted accusations from a single member that no longer looks like bad luck.
const REPEATED_ACCUSATIONS: usize = 3;

/// Why a member is in its state, according to one observer. Displays as the conclusion, followed by
/// one indented line per finding.
///
/// ```text
/// web-3 has been down for 12.0 s: it answered none of web-1's probes after an accusation by web-2
///   web-1 last heard from it 15.1 s ago
///   accused by web-2: once, 14.4 s ago; not rebutted
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The member's state and its cause, in one sentence.
    pub conclusion: String,
    /// What the observer knows, one fact per item.
    pub findings: Vec<String>,
}

impl Summary {
    /// Explains the state of `id` in `view` at the time `now`. If the member is down, this takes
    /// time linear in the number of members.
    ///
    /// `history` holds the observer's notifications with their times, oldest first. Notifications
    /// about other members are ignored. `name` returns what to call a member.
    pub fn new<'a>(
        view: &View<'_>,
        id: MemberId,
        history: impl IntoIterator<Item = (Mono, &'a Notification)>,
        now: Mono,
        name: &dyn Fn(&MemberId) -> String,
    ) -> Self {
        let past = Past::new(view, id, history);
        let writer = Writer { view, id, past, now, name, observer: name(&view.me()) };

        let Some(member) = view.member(&id) else {
            return Self { conclusion: writer.absence(), findings: writer.accusations() };
        };

        let findings = [writer.path(&member), writer.accusations(), writer.context(&member)];
        Self { conclusion: writer.conclusion(&member), findings: findings.concat() }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.conclusion)?;
        self.findings.iter().try_for_each(|finding| write!(f, "\n  {finding}"))
    }
}

/// What has happened to the member in its current generation, as far as the observer remembers.
#[derive(Default)]
struct Past {
    accusers: BTreeMap<MemberId, Accuser>,
    downs: usize,
    /// What made the observer probe the member before it last went down.
    last_down: Option<Trigger>,
    expired_at: Option<Mono>,
}

#[derive(Clone, Copy)]
enum Trigger {
    /// An accusation by this member.
    Accusation(MemberId),
    /// An audit, which an alarm may have caused.
    Audit,
}

/// One member's accusations.
#[derive(Default)]
struct Accuser {
    /// The epochs of the accused notes. Accusations on several rings count once.
    epochs: BTreeSet<u64>,
    latest: Option<Mono>,
}

impl Past {
    fn new<'a>(
        view: &View<'_>,
        id: MemberId,
        history: impl IntoIterator<Item = (Mono, &'a Notification)>,
    ) -> Self {
        let mut past = Self::default();
        for (at, notification) in history {
            match notification {
                Notification::Accused { accusation }
                | Notification::AccusedMyself { accusation }
                    if accusation.accused == id =>
                {
                    past.add(accusation.accuser, accusation.epoch, Some(at));
                }
                Notification::Down { member, accusation, .. } if *member == id => {
                    let accuser = accusation.as_ref().map(|accusation| accusation.accuser);
                    past.downs += 1;
                    past.last_down = Some(accuser.map_or(Trigger::Audit, Trigger::Accusation));
                }
                Notification::Restarted { member } if *member == id => past = Self::default(),
                Notification::Expired { member } if *member == id => past.expired_at = Some(at),
                _ => {}
            }
        }

        // Only the first accusation against a note causes a notification.
        for stored in view.suspicion(&id).into_iter().flat_map(|suspicion| suspicion.accusations) {
            past.add(stored.accusation.accuser, stored.accusation.epoch, stored.since);
        }
        past
    }

    fn add(&mut self, accuser: MemberId, epoch: u64, at: Option<Mono>) {
        let accuser = self.accusers.entry(accuser).or_default();
        if accuser.epochs.insert(epoch) {
            accuser.latest = accuser.latest.max(at);
        }
    }
}

/// Writes the parts of the [`Summary`] of member `id`.
struct Writer<'a> {
    view: &'a View<'a>,
    id: MemberId,
    past: Past,
    now: Mono,
    name: &'a dyn Fn(&MemberId) -> String,
    observer: String,
}

impl Writer<'_> {
    fn elapsed(&self, since: Mono) -> String {
        format_duration(self.now.since(since))
    }

    /// Returns the conclusion for a member that is not in the view.
    fn absence(&self) -> String {
        let name = (self.name)(&self.id);
        let observer = &self.observer;

        match self.past.expired_at {
            Some(at) => format!(
                "{name} expired {} ago: {observer} has not seen it renew its certificate or lease",
                self.elapsed(at)
            ),
            None => format!("{name} is unknown to {observer}, which has no note from it"),
        }
    }

    fn conclusion(&self, member: &MemberView) -> String {
        let name = (self.name)(&self.id);
        let observer = &self.observer;
        let age = self.elapsed(member.since);

        match member.state {
            State::Live | State::Accused => match self.defect(member) {
                Some(defect) => format!("{name} is live, but {defect}"),
                None => format!("{name} has been live for {age}"),
            },
            State::Down => format!("{name} has been down for {age}: {}", self.cause(member)),
            State::Left => format!("{name} left the cluster {age} ago"),
            State::Expired => format!("{name} is not ready: its certificate has expired"),
            State::Revoked => format!("{name} was revoked by the CA {age} ago"),
            State::Remembered if !self.view.joined() => {
                format!("{name} is not live, because {observer} has not joined")
            }
            State::Remembered => {
                format!("{name} is not live, because it has not answered {observer} yet")
            }
        }
    }

    /// Returns the most serious thing that is wrong with a live member.
    fn defect(&self, member: &MemberView) -> Option<String> {
        let reachability = self.view.reachability(&self.id);
        let observer = &self.observer;

        Some(if let Some(relay) = reachability.relay {
            format!("{observer} reaches it only through {}", (self.name)(&relay))
        } else if is_blocked(&reachability) {
            format!("{observer} cannot connect to it")
        } else if reachability.pings.is_lossy() {
            let percent = reachability.pings.loss_percent()?;
            format!("{percent} % of the pings from {observer} go unanswered")
        } else if self.view.has_overdue_values(&self.id) {
            "its latest values have not arrived".to_owned()
        } else if member.state == State::Accused {
            "accused: it is reported down if it neither answers probes nor rebuts".to_owned()
        } else {
            let accuser = self.lone_accuser(member)?;
            format!("{} keeps accusing it", (self.name)(&accuser))
        })
    }

    /// Returns the member that has accused this one far more often than all others together, and
    /// was refuted each time.
    fn lone_accuser(&self, member: &MemberView) -> Option<MemberId> {
        let counts = self.past.accusers.iter().map(|(id, accuser)| (accuser.epochs.len(), *id));
        let total: usize = counts.clone().map(|(count, _)| count).sum();
        let (most, accuser) = counts.max()?;

        // The observer knows that its own accusations are honest.
        if accuser == self.view.me() {
            return None;
        }

        let is_alone = most >= REPEATED_ACCUSATIONS * (1 + total - most);
        let latest = self.past.accusers[&accuser].latest?;
        let is_recent = self.now.since(latest) < self.view.params().detection * 10;
        let has_stayed_live = member.state.is_live() && self.past.downs == 0;
        (is_alone && is_recent && has_stayed_live).then_some(accuser)
    }

    /// Returns why the member is down.
    fn cause(&self, member: &MemberView) -> String {
        let observer = &self.observer;
        if let Some(cause) = member.cause {
            return format!("its host reported that the process ended: {cause}");
        }

        match self.past.last_down {
            Some(Trigger::Accusation(accuser)) => format!(
                "it answered none of the probes from {observer} after an accusation by {}",
                (self.name)(&accuser)
            ),
            Some(Trigger::Audit) => format!(
                "it answered none of the probes from {observer}, directly or through any relay, after an \
                 audit or an alarm"
            ),
            None => format!("it does not answer the probes from {observer}"),
        }
    }

    /// Returns what the observer has seen first-hand.
    fn path(&self, member: &MemberView) -> Vec<String> {
        if self.id == self.view.me() || !(member.state.is_live() || member.state == State::Down) {
            return Vec::new();
        }

        let reachability = self.view.reachability(&self.id);
        let observer = &self.observer;

        let mut findings = vec![match reachability.heard {
            Some(at) => format!("{observer} last heard from it {} ago", self.elapsed(at)),
            None => format!("{observer} has had no recent contact with it"),
        }];

        let pings = reachability.pings;
        if member.state.is_live() && pings.sent() > 1 {
            let round_trip = reachability.round_trip.map(|round_trip| {
                format!("; a round trip takes {:.2} ms", round_trip.last.as_secs_f64() * 1e3)
            });
            findings.push(format!(
                "it missed {} of its last {} pings{}",
                pings.missed(),
                pings.sent(),
                round_trip.unwrap_or_default()
            ));
        }

        if reachability.relay.is_some() {
            findings.push(format!(
                "it does not answer directly: check the routes and firewalls between it and {observer}"
            ));
        }
        if is_blocked(&reachability) {
            let reason = explain_dial_error(dial_error(&reachability));
            findings.push(format!(
                "it answers probes, which are small, but {} dials have failed: {reason}",
                reachability.blocked_dials
            ));
        } else if member.state == State::Accused && self.view.is_skippable(&self.id) {
            findings.push(format!(
                "its rebuttal is overdue. If that lasts, it answers probes but has no connection: read its \
                 log, and {MTU_ADVICE}"
            ));
        }
        findings
    }

    /// Returns one line per accuser, the most persistent first.
    fn accusations(&self) -> Vec<String> {
        // A final note has a higher epoch too, but rebuts nothing.
        let is_running =
            |member: &MemberView| member.state != State::Left && member.cause.is_none();
        let epoch = self.view.member(&self.id).filter(is_running).map(|member| member.epoch);

        let mut accusers: Vec<_> =
            self.past.accusers.iter().map(|(id, accuser)| ((self.name)(id), accuser)).collect();
        accusers.sort_by_key(|(name, accuser)| (Reverse(accuser.epochs.len()), name.clone()));

        let mut lines: Vec<_> = accusers
            .iter()
            .take(ACCUSERS_MAX)
            .map(|(name, accuser)| self.accuser_line(name, accuser, epoch))
            .collect();
        if accusers.len() > ACCUSERS_MAX {
            lines.push(format!("accused by {} more members", accusers.len() - ACCUSERS_MAX));
        }
        lines
    }

    /// Describes one accuser's accusations. `epoch` is the accused member's, if it may be running.
    fn accuser_line(&self, name: &str, accuser: &Accuser, epoch: Option<u64>) -> String {
        let ago = accuser.latest.map(|at| format!("{} ago", self.elapsed(at)));
        let when = match (accuser.epochs.len(), ago) {
            (1, Some(ago)) => format!("once, {ago}"),
            (1, None) => "once".to_owned(),
            (count, Some(ago)) => format!("{count} times, last {ago}"),
            (count, None) => format!("{count} times"),
        };

        let outcome = match epoch {
            Some(epoch) if accuser.epochs.last().is_some_and(|last| epoch > *last) => "; rebutted",
            Some(_) => "; not rebutted",
            None => "",
        };
        format!("accused by {name}: {when}{outcome}")
    }

    /// Returns what the facts suggest.
    fn context(&self, member: &MemberView) -> Vec<String> {
        let mut findings = Vec::new();

        if let Some(accuser) = self.lone_accuser(member) {
            let accuser = (self.name)(&accuser);
            findings.push(format!(
                "it has stayed live throughout, so either the link between {accuser} and it is bad, or \
                 {accuser} accuses it falsely: run `ifrit members` on both"
            ));
        }
        if self.past.downs > 1 {
            findings.push(format!(
                "it has gone down {} times: check its host for pauses and packet loss",
                self.past.downs
            ));
        }

        let others = self.went_down_together(member);
        if !others.is_empty() {
            findings.push(format!(
                "{} went silent at about the same time: suspect a partition or a shared failure, and ask \
                 an agent on the other side",
                some_of(&others)
            ));
        }
        findings
    }

    /// Returns the names of the others that went down without a known cause around the same time.
    fn went_down_together(&self, member: &MemberView) -> Vec<String> {
        let is_silent = |member: &MemberView| member.state == State::Down && member.cause.is_none();
        if !is_silent(member) {
            return Vec::new();
        }

        // The detection bound is far longer, and would connect unrelated failures.
        let window = self.view.params().check_duration() * 2;
        let is_near = |other: &MemberView| {
            other.since.since(member.since).max(member.since.since(other.since)) <= window
        };
        let others = self.view.members().filter(|other| other.id != self.id);
        let together = others.filter(|other| is_silent(other) && is_near(other));

        let mut names: Vec<_> = together.map(|other| (self.name)(&other.id)).collect();
        names.sort();
        names
    }
}
