//! Transcripts list what the members of a run observed, one line per event, in protocol terms. They
//! are used by golden tests.
//!
//! Members are named A, B, C and so on, and notes are numbered in epoch order. Identical
//! observations by several members are merged into one line, with the times of the first and last
//! in seconds since the transcript began. Use [`include_messages`](Transcript::include_messages) to
//! also list the messages between members.

use crate::world::{Observation, SentMessage, World};
use ifrit_core::{MemberId, Mono, Notification, records::Accusation};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

/// A transcript under construction.
#[derive(Debug)]
pub struct Transcript {
    text: String,
    begin: Mono,
    reported: Mono,
    /// Per member, the epochs seen so far.
    epochs: BTreeMap<MemberId, BTreeSet<u64>>,
    /// Per member, the certificates seen so far.
    certificates: BTreeMap<MemberId, Vec<Vec<u8>>>,
    format: Option<Box<dyn MessageFormat>>,
}

/// Describes the messages in a [`Transcript`].
pub trait MessageFormat: std::fmt::Debug {
    /// Returns `None` to omit the message.
    fn describe(
        &mut self,
        transcript: &mut Transcript,
        world: &World,
        message: &SentMessage,
    ) -> Option<String>;
}

/// A transcript line, with its observers and time range.
struct Line {
    text: String,
    observers: BTreeSet<usize>,
    /// The recipients, if the line describes a message.
    recipients: BTreeSet<usize>,
    first: Mono,
    last: Mono,
}

/// Merges an observation into the line with the same text, or starts a new line.
fn add_line(
    lines: &mut Vec<Line>,
    text: String,
    at: Mono,
    observer: usize,
    recipient: Option<usize>,
) {
    let is_same =
        |line: &Line| line.text == text && line.recipients.is_empty() == recipient.is_none();
    let index = match lines.iter().position(is_same) {
        Some(index) => index,
        None => {
            lines.push(Line {
                text,
                observers: BTreeSet::new(),
                recipients: BTreeSet::new(),
                first: at,
                last: at,
            });
            lines.len() - 1
        }
    };

    let line = &mut lines[index];
    line.observers.insert(observer);
    line.recipients.extend(recipient);
    line.last = at;
}

/// Returns the letter that names a member.
pub fn letter(index: usize) -> char {
    char::from(b'A' + u8::try_from(index).expect("member index fits in u8"))
}

/// Returns the [`letter`] of each member.
pub fn letters(members: impl IntoIterator<Item = usize>) -> String {
    members.into_iter().map(|member| letter(member).to_string()).collect::<Vec<_>>().join(" ")
}

impl Transcript {
    /// Creates a transcript that starts with a title, a description and the ring orders.
    pub fn new(world: &World, title: &str, about: &str) -> Self {
        let params = world.params();
        let mut text = format!("# {title}\n");
        for line in about.lines() {
            text += &format!("# {}\n", line.trim());
        }

        let names = letters(0..world.len());
        let rings = if params.rings == 1 { "ring" } else { "rings" };
        write!(
            text,
            "\nmembers {names}; {} {rings}, {} may be Byzantine",
            params.rings, params.tolerance
        )
        .expect("writing to a String cannot fail");
        writeln!(text, "; gossip time {:.2} s", params.gossip_time.as_secs_f64())
            .expect("writing to a String cannot fail");
        for ring in 0..params.rings {
            writeln!(text, "ring {ring}: {}", letters(world.ring(ring)))
                .expect("writing to a String cannot fail");
        }

        let mut transcript = Self {
            text,
            begin: world.now(),
            reported: world.now(),
            epochs: BTreeMap::new(),
            certificates: BTreeMap::new(),
            format: None,
        };

        // Number the initial notes and certificates before any later ones.
        for node in world.running() {
            let view = world.member(node).view();
            for member in view.members() {
                transcript.note(&member.id, member.epoch);
                if let Some(der) = view.certificate(&member.id) {
                    transcript.certificate(&member.id, der);
                }
            }
        }
        transcript
    }

    /// Includes subsequent messages between members.
    pub fn include_messages(&mut self, world: &mut World, format: impl MessageFormat + 'static) {
        self.update(world);
        world.record_messages();
        self.format = Some(Box::new(format));
    }

    /// Adds a line that describes the test's next step.
    pub fn annotate(&mut self, world: &World, step: &str) {
        self.update(world);
        writeln!(self.text, "\n{:>6.1} s  == {step}", self.seconds(world.now()))
            .expect("writing to a String cannot fail");
    }

    /// Adds the observations made since the last call.
    pub fn update(&mut self, world: &World) {
        let mut lines: Vec<Line> = Vec::new();
        for seen in world.observations_since(self.reported) {
            if let Some(text) = self.describe(world, seen) {
                add_line(&mut lines, text, seen.at, seen.observer, None);
            }
        }

        // The format is taken out, because it borrows the transcript mutably.
        if let Some(mut format) = self.format.take() {
            for message in world.journal().messages_since(self.reported) {
                if let Some(text) = format.describe(self, world, message) {
                    add_line(&mut lines, text, message.at, message.from, Some(message.to));
                }
            }
            self.format = Some(format);
        }

        lines.sort_by_key(|line| line.first);
        for line in lines {
            self.write(&line);
        }

        // Events at the current instant have been included, so the next call starts just after it.
        self.reported = Mono::from_nanos(world.now().as_nanos() + 1);
    }

    /// Appends the final view of each running member and returns the transcript text.
    pub fn finish(mut self, world: &World) -> String {
        self.add_views(world, "final views");
        self.text
    }

    /// Appends the current view of each running member.
    pub fn add_views(&mut self, world: &World, when: &str) {
        self.annotate(world, when);

        let mut views: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for node in world.running() {
            views.entry(self.view(world, node)).or_default().push(node);
        }

        for (view, nodes) in views {
            writeln!(self.text, "          {}: {view}", letters(nodes))
                .expect("writing to a String cannot fail");
        }
    }

    /// Appends each member's stored accusations against `subject`.
    pub fn add_accusations(&mut self, world: &World, subject: usize) {
        self.update(world);

        let mut cases: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for node in world.running().into_iter().filter(|node| *node != subject) {
            cases.entry(describe_suspicion(world, node, subject)).or_default().push(node);
        }

        for (case, nodes) in cases {
            writeln!(self.text, "          {}: {case}", letters(nodes))
                .expect("writing to a String cannot fail");
        }
    }

    fn view(&mut self, world: &World, node: usize) -> String {
        let view = world.member(node).view();
        let mut entries = Vec::new();
        for member in view.members() {
            let name = letter(world.index(&member.id));
            let state = format!("{:?}", member.state).to_lowercase();
            let certificate =
                view.certificate(&member.id).map_or(1, |der| self.certificate(&member.id, der));
            let disabled = u32::from(world.params().rings) - member.mask.count();

            let mut details = self.note(&member.id, member.epoch);
            if certificate > 1 {
                details += &format!(", certificate {certificate}");
            }
            if disabled > 0 {
                details += &format!(", rings disabled: {disabled}");
            }
            entries.push(format!("{name} {state} ({details})"));
        }

        entries.sort();
        entries.join(" · ")
    }

    fn seconds(&self, at: Mono) -> f64 {
        at.since(self.begin).as_secs_f64()
    }

    fn write(&mut self, line: &Line) {
        let first = self.seconds(line.first);
        let last = self.seconds(line.last);
        let until = if last - first >= 0.05 {
            format!(", the last {:.1} s later", last - first)
        } else {
            String::new()
        };

        let observers = letters(line.observers.iter().copied());
        let to = if line.recipients.is_empty() { "" } else { " to " };
        let recipients = letters(line.recipients.iter().copied());
        writeln!(self.text, "{first:>6.1} s  {observers}{to}{recipients}: {}{until}", line.text)
            .expect("writing to a String cannot fail");
    }

    /// Returns the ordinal of a certificate among its member's certificates.
    pub fn certificate(&mut self, member: &MemberId, der: &[u8]) -> usize {
        let seen = self.certificates.entry(*member).or_default();
        if let Some(index) = seen.iter().position(|known| known == der) {
            return index + 1;
        }

        seen.push(der.to_vec());
        seen.len()
    }

    /// Returns a label with the ordinal of a note among its member's notes.
    pub fn note(&mut self, member: &MemberId, epoch: u64) -> String {
        let epochs = self.epochs.entry(*member).or_default();
        epochs.insert(epoch);
        format!("note {}", epochs.range(..=epoch).count())
    }

    fn describe(&mut self, world: &World, seen: &Observation) -> Option<String> {
        let name = |id: &MemberId| letter(world.index(id));
        Some(match &seen.notice {
            Notification::Joined { unconfirmed: false } => "joined".into(),
            Notification::Joined { unconfirmed: true } => {
                "joined with too few contacts (unconfirmed)".into()
            }
            Notification::Up { member, epoch } => {
                format!("{} is live ({})", name(member), self.note(member, *epoch))
            }
            Notification::Accused { accusation } => {
                format!("accusation stored: {}", self.describe_accusation(world, accusation))
            }
            Notification::AccusedMyself { accusation } => {
                format!("accusation against self: {}", self.describe_accusation(world, accusation))
            }
            Notification::Rebutted { member, epoch } => {
                format!("{} rebuts ({})", name(member), self.note(member, *epoch))
            }
            Notification::Down { member, accusation: None, .. } => {
                format!("{} is down because it has failed an audit", name(member))
            }
            Notification::Down { accusation: Some(accusation), .. } => {
                format!(
                    "{} is down because {}",
                    name(&accusation.accused),
                    self.describe_accusation(world, accusation)
                )
            }
            Notification::Cleared { member } => format!("{} is no longer accused", name(member)),
            Notification::Flapping { member } => format!("{} is flapping", name(member)),
            Notification::Unreachable { member } => format!("{} is unreachable", name(member)),
            Notification::Died { member, cause } => format!("{} is down: {cause}", name(member)),
            Notification::Left { member } => format!("{} has left", name(member)),
            Notification::Expired { member } => format!("{}'s lease has expired", name(member)),
            Notification::Revoked { member } => format!("{} is revoked", name(member)),
            Notification::TimingChanged => "the timing has changed".to_owned(),
            Notification::RootRotated { until } => {
                format!(
                    "root rotated; the previous root is trusted until {}",
                    until.as_unix_millis()
                )
            }
            Notification::Updated { member, epoch } => {
                format!("{} has changed ({})", name(member), self.note(member, *epoch))
            }
            Notification::Equivocation { member, epoch } => {
                format!("{} equivocates ({})", name(member), self.note(member, *epoch))
            }
            Notification::IdentityInUse { .. } => "its key is in use elsewhere".into(),
            Notification::Misbehaviour { peer, kind } => {
                format!("{} misbehaves: {kind:?}", name(peer))
            }
            _ => return None,
        })
    }

    /// Describes an accusation.
    pub fn describe_accusation(&mut self, world: &World, accusation: &Accusation) -> String {
        let name = |id: &MemberId| letter(world.index(id));
        let note = self.note(&accusation.accused, accusation.epoch);
        format!(
            "{} accuses {} on ring {} ({note})",
            name(&accusation.accuser),
            name(&accusation.accused),
            accusation.ring
        )
    }
}

/// Describes the state and accusations of `subject` in the view of `node`.
fn describe_suspicion(world: &World, node: usize, subject: usize) -> String {
    let name = letter(subject);
    let Some(explained) = world.member(node).view().explain(&world.id(subject)) else {
        return format!("{name} is unknown");
    };

    let state = format!("{:?}", explained.suspicion.member.state).to_lowercase();
    let mut text = format!("{name} is {state}");
    for charge in &explained.suspicion.accusations {
        let accuser = letter(world.index(&charge.accusation.accuser));
        let valid = if charge.valid { "valid" } else { "parked" };
        write!(text, " · {accuser} on ring {}, {valid}", charge.accusation.ring)
            .expect("writing to a String cannot fail");
    }
    text
}
