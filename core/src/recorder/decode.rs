//! Describes inputs and actions in words, with their frames and packets decoded.

use crate::{
    Action, Command, Input, Lane, MemberId, Notification,
    codes::DATAGRAM_PACKET,
    liveness::packet::Packet,
    messages::MessageFrame,
    records::{accusation::Accusation, note::Note},
    types::id::IdPrefix,
    view::View,
    wire::{Bundle, Datagram, Frame, Kind, pack::unpack},
};
use alloc::{
    format,
    string::{String, ToString},
    vec::Vec,
};
use core::{fmt, mem};

/// An input or action in words. It never contains the payload of a message or a value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Decoded {
    /// What it is, such as `probe`, `records` or `link-up`. Frames have their names from
    /// docs/internals/wire.md.
    pub kind: &'static str,
    /// The peer and the contents.
    pub text: String,
    /// The members that it mentions. For a probe or an answer, the first is the probed member.
    pub members: Vec<MemberId>,
}

/// Decodes the inputs and actions of one [`Step`](super::Step).
pub struct Decoder<'a> {
    view: View<'a>,
    name: &'a dyn Fn(&MemberId) -> String,
    /// The members that the current text mentions.
    members: Vec<MemberId>,
}

/// The kind and the text of a [`Decoded`].
type Words = (&'static str, String);

impl fmt::Debug for Decoder<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decoder").finish_non_exhaustive()
    }
}

impl<'a> Decoder<'a> {
    /// Creates a decoder that expands the short ids on the wire with `view`, and calls members by
    /// `name`.
    pub fn new(view: View<'a>, name: &'a dyn Fn(&MemberId) -> String) -> Self {
        Self { view, name, members: Vec::new() }
    }

    /// Describes an input.
    pub fn input(&mut self, input: &Input<'_>) -> Decoded {
        let words = match input {
            Input::Datagram { from, bytes } => {
                let contents = self.datagram(bytes);
                with_peer(contents, "from", self.member(from))
            }
            Input::Frame { from, lane, bytes } => {
                let contents = self.frame(*lane, bytes);
                with_peer(contents, "from", self.member(from))
            }
            Input::Packet { from, bytes, .. } => with_peer(self.packet(bytes), "from", from),
            Input::LinkUp { member, .. } => ("link-up", self.member(member)),
            Input::DialFailed { member, addr, error } => {
                ("dial-failed", format!("{} at {addr}: {error}", self.member(member)))
            }
            Input::LinkDown { member } => ("link-down", self.member(member)),
            Input::NeedLink { member } => ("need-link", self.member(member)),
            Input::SeedUp { seed, member } => {
                ("seed-up", format!("seed {seed} is {}", self.member(member)))
            }
            Input::SeedDown { seed } => ("seed-down", format!("seed {seed}")),
            Input::PeerAlive { member, round_trip } => {
                ("ack", format!("from {} after {round_trip:?}", self.member(member)))
            }
            Input::Written { member, lane, bytes } => {
                ("written", format!("{bytes} bytes to {} on {lane:?}", self.member(member)))
            }
            Input::Persisted { seq } => ("persisted", format!("write {seq}")),
            Input::Wake => ("wake", String::new()),
            Input::Command(command) => ("command", describe_command(command)),
            Input::Send { to, bytes, .. } => {
                ("send", format!("{} bytes to {}", bytes.len(), self.member(to)))
            }
            Input::SetInbox(inbox) => ("set-inbox", format!("{inbox:?}")),
            Input::Respond { to, is_accepted } => (
                if *is_accepted { "accept" } else { "refuse" },
                format!("a message from {}", self.member(to)),
            ),
            Input::RunQueueDelay(delay) => ("run-queue-delay", format!("{delay:?}")),
        };
        self.finish(words)
    }

    /// Describes an action.
    pub fn action(&mut self, action: &Action) -> Decoded {
        let words = match action {
            Action::Datagram { to, bytes, .. } => {
                let contents = self.datagram(bytes);
                with_peer(contents, "to", self.member(to))
            }
            Action::Frame { to, lane, bytes } => {
                let contents = self.frame(*lane, bytes);
                with_peer(contents, "to", self.member(to))
            }
            Action::Packet { to, bytes, .. } => with_peer(self.packet(bytes), "to", to),
            Action::Dial { member, addr, .. } => {
                ("dial", format!("{} at {addr}", self.member(member)))
            }
            Action::DialSeed { seed } => ("dial-seed", format!("seed {seed}")),
            Action::Disconnect { member, reason } => {
                ("disconnect", format!("{}: {reason:?}", self.member(member)))
            }
            Action::Persist { seq, what } => ("persist", format!("write {seq}: {what:?}")),
            Action::Notify(notification) => ("notify", self.notification(notification)),
            Action::Wait { until: None, .. } => ("wait", "for input".into()),
            Action::Wait { until: Some(until), reason } => {
                ("wait", format!("{:?} for {reason:?}", until.since(self.view.0.now())))
            }
        };
        self.finish(words)
    }

    fn finish(&mut self, (kind, text): Words) -> Decoded {
        Decoded { kind, text, members: mem::take(&mut self.members) }
    }

    /// Returns the name of a member, and records that the current text mentions it.
    fn member(&mut self, id: &MemberId) -> String {
        if !self.members.contains(id) {
            self.members.push(*id);
        }
        (self.name)(id)
    }

    fn member_by_prefix(&mut self, prefix: &IdPrefix) -> String {
        match self.view.0.expand(prefix) {
            Some(id) => self.member(&id),
            None => "an unknown member".into(),
        }
    }

    fn list<'p>(&mut self, prefixes: impl Iterator<Item = &'p IdPrefix>) -> String {
        let names: Vec<_> = prefixes.map(|prefix| self.member_by_prefix(prefix)).collect();
        names.join(", ")
    }

    fn notification(&mut self, notification: &Notification) -> String {
        if let Notification::Message { from, bytes } = notification {
            return format!("Message of {} bytes from {}", bytes.len(), self.member(from));
        }
        let Some(subject) = notification.subject() else { return format!("{notification:?}") };

        let debug = format!("{notification:?}");
        let variant = debug.split(' ').next().unwrap_or_default();
        format!("{variant}: {}", self.member(&subject))
    }

    fn datagram(&mut self, bytes: &[u8]) -> Words {
        if let [DATAGRAM_PACKET, packet @ ..] = bytes {
            return self.packet(packet);
        }
        let Ok(Datagram { kind, token, .. }) = Datagram::decode(bytes) else {
            return invalid(bytes);
        };

        let kind = match kind {
            Kind::Ping => "ping",
            Kind::QuietPing => "quiet-ping",
            Kind::Pong => "pong",
        };
        (kind, format!("token {token}"))
    }

    fn packet(&mut self, bytes: &[u8]) -> Words {
        let cluster = self.view.root().params;
        match Packet::parse(bytes, &cluster) {
            Some(Packet::Probe { target, observer: None, .. }) => {
                ("probe", format!("for {}", self.member_by_prefix(&target)))
            }
            Some(Packet::Probe { target, observer: Some(observer), .. }) => {
                let target = self.member_by_prefix(&target);
                let observer = self.member_by_prefix(&observer);
                ("probe", format!("for {target}, to be relayed on behalf of {observer}"))
            }
            Some(Packet::Answer(answer)) => {
                ("answer", format!("by {}", self.member_by_prefix(&answer.member)))
            }
            None => match Note::parse(bytes, &cluster) {
                Ok(note) => ("will", self.note(&note)),
                Err(_) => invalid(bytes),
            },
        }
    }

    fn frame(&mut self, lane: Lane, bytes: &[u8]) -> Words {
        if lane == Lane::App {
            return message_frame(bytes);
        }
        let unpacked = unpack(bytes).unwrap_or_default();
        let Ok(frame) = Frame::decode(&unpacked) else { return invalid(bytes) };

        match frame {
            Frame::Hello(hello) => ("hello", format!("minor version {}", hello.minor)),
            Frame::Records(bundles) => {
                let records = bundles.iter().flat_map(|bundle| self.bundle(bundle));
                ("records", Vec::from_iter(records).join("; "))
            }
            Frame::Announce(summaries) => {
                ("announce", self.list(summaries.iter().map(|summary| &summary.id)))
            }
            Frame::Redirect(summaries) => {
                ("redirect", self.list(summaries.iter().map(|summary| &summary.id)))
            }
            Frame::Want(wants) => ("want", self.list(wants.iter().map(|want| &want.id))),
            Frame::UpToDate(ids) => ("up-to-date", self.list(ids.iter())),
            Frame::Alarm(ids) => ("alarm", self.list(ids.iter())),
            Frame::SyncRequest(sync) => ("sync-request", nodes(sync.nodes.len())),
            Frame::SyncResponse(sync) => ("sync-response", nodes(sync.nodes.len())),
            Frame::Clock(wall) => ("clock", format!("{wall} ms since the Unix epoch")),
            Frame::ClockRequest => ("clock-request", String::new()),
            Frame::ListVersions(lists) => ("list-versions", format!("{} lists", lists.len())),
            Frame::Revocations(list) => ("revocations", size(list)),
            Frame::ValuesAnnounce(sets) => {
                ("values-announce", self.list(sets.iter().map(|set| &set.id)))
            }
            Frame::ValuesWant(sets) => ("values-want", self.list(sets.iter().map(|set| &set.id))),
            Frame::Values(change) => ("values", size(&change.pairs)),
            Frame::ValuesPush(_, change) => ("values-push", size(&change.pairs)),
            Frame::ValuesSyncRequest(sync) => ("values-sync-request", nodes(sync.nodes.len())),
            Frame::ValuesSyncResponse(sync) => ("values-sync-response", nodes(sync.nodes.len())),
        }
    }

    /// Describes each record of a bundle. Their signatures are not verified.
    fn bundle(&mut self, bundle: &Bundle<'_>) -> Vec<String> {
        let cluster = self.view.root().params;
        let owner = self.member(&bundle.id);
        let mut records = Vec::new();

        if bundle.certificate.is_some() {
            records.push(format!("certificate of {owner}"));
        }

        if let Some(bytes) = bundle.note {
            records.push(match Note::parse(bytes, &cluster) {
                Ok(note) => self.note(&note),
                Err(_) => format!("invalid note of {owner}"),
            });
        }

        for bytes in &bundle.accusations {
            records.push(match Accusation::parse(bytes, &cluster) {
                Ok(accusation) => format!(
                    "accusation of {owner} by {} on ring {}, epoch {}",
                    self.member(&accusation.accuser),
                    accusation.ring,
                    accusation.epoch
                ),
                Err(_) => format!("invalid accusation of {owner}"),
            });
        }
        records
    }

    fn note(&mut self, note: &Note) -> String {
        let meaning = match note.cause() {
            Some(cause) => format!(" ({cause})"),
            None if note.leaving() => " (leaving)".into(),
            None if note.draining() => " (draining)".into(),
            None if note.is_rebuttal() => " (rebuttal)".into(),
            None => String::new(),
        };
        format!("note of {}, epoch {}{meaning}", self.member(&note.id()), note.epoch())
    }
}

fn with_peer((kind, contents): Words, direction: &str, peer: impl fmt::Display) -> Words {
    let separator = if contents.is_empty() { "" } else { ": " };
    (kind, format!("{direction} {peer}{separator}{contents}"))
}

fn message_frame(bytes: &[u8]) -> Words {
    match MessageFrame::decode(bytes) {
        Ok((_, Some(frame))) => match frame {
            MessageFrame::Data { bytes, is_last: true } => ("message", size(bytes)),
            MessageFrame::Data { bytes, is_last: false } => ("message-part", size(bytes)),
            MessageFrame::Response { is_accepted: true } => ("message-accepted", String::new()),
            MessageFrame::Response { is_accepted: false } => ("message-refused", String::new()),
            MessageFrame::Close => ("message-close", String::new()),
        },
        Ok((_, None)) | Err(_) => invalid(bytes),
    }
}

fn describe_command(command: &Command) -> String {
    match command {
        Command::SetTags(tags) => format!("SetTags: {}", tags.escape_ascii()),
        Command::SetCertificate(der) => format!("SetCertificate: {}", size(der)),
        Command::SetRevocations(list) => format!("SetRevocations: {}", size(list)),
        Command::SetRoot(bundle) => format!("SetRoot: {}", size(bundle)),
        Command::SetValues(values) => {
            format!("SetValues: {:?}", Vec::from_iter(values.iter().map(|value| &value.key)))
        }
        Command::Leave
        | Command::PrepareLeave
        | Command::SetDraining(_)
        | Command::SetAddrs(_)
        | Command::SetSeeds(_)
        | Command::ConfirmValues => {
            format!("{command:?}")
        }
        #[cfg(all(feature = "testing", debug_assertions))]
        Command::SetProtocolMinor(_) => format!("{command:?}"),
    }
}

fn invalid(bytes: &[u8]) -> Words {
    ("unknown", size(bytes))
}

fn size(bytes: &[u8]) -> String {
    format!("{} bytes", bytes.len())
}

fn nodes(count: usize) -> String {
    count.to_string() + " tree nodes"
}
