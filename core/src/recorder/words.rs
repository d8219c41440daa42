//! Human-readable descriptions of events and actions.

use crate::{
    api::{
        action::{Action, Notification, Persist},
        input::{Command, Input},
    },
    codes,
};
use alloc::{format, string::String};
use data_encoding::HEXLOWER;

/// Maximum number of packet bytes included in a description.
const PREVIEW_LEN: usize = 24;

pub(super) fn event(event: &Input<'_>) -> String {
    match event {
        Input::Datagram { from, bytes } => format!("{} from {}", datagram(bytes), from.short()),
        Input::Frame { from, lane, bytes } => {
            format!("{} on lane {lane:?} from {}", frame(bytes), from.short())
        }
        Input::LinkUp { member, .. } => format!("link to {} is up", member.short()),
        Input::Dialing { member } => format!("dialling {}", member.short()),
        Input::LinkDown { member } => format!("link to {} is down", member.short()),
        Input::SeedUp { seed, member } => format!("seed {seed} is {}", member.short()),
        Input::SeedDown { seed } => format!("seed {seed} is unreachable"),
        Input::SendFailed { token } => format!("failed to send datagram {token}"),
        Input::PeerAlive { member, .. } => format!("{} acknowledged a ping", member.short()),
        Input::Written { member, lane, bytes } => {
            format!("{bytes} bytes written to {} on lane {lane:?}", member.short())
        }
        Input::Persisted { seq } => format!("write {seq} persisted"),
        Input::Packet { from, bytes, .. } => format!("{} from {from}", packet(bytes)),
        Input::Send { to, token, bytes } => {
            format!("send {} with token {token} to {}", with_bytes("a message", bytes), to.short())
        }
        Input::SetInbox(inbox) => format!("set the inbox to {inbox:?}"),
        Input::RunQueueDelay(delay) => format!("waited {delay:?} for a CPU"),
        Input::LinkUsed { member } => format!("link to {} is in use", member.short()),
        Input::CloseLink { member } => format!("close the link to {}", member.short()),
        Input::Wake => String::from("timer expired"),
        Input::Command(command) => format!("command: {}", self::command(command)),
    }
}

fn command(command: &Command) -> String {
    match command {
        Command::ConfirmValues => String::from("confirm the values"),
        Command::Leave => String::from("leave"),
        Command::SetTags(tags) => format!("set {} bytes of tags", tags.len()),
        Command::SetAddrs(addrs) => format!("set addresses {addrs:?}"),
        Command::SetCertificate(der) => format!("set certificate ({} bytes)", der.len()),
        Command::SetSeeds(seeds) => format!("set {} seeds", seeds.count),
        Command::SetRevocations(list) => format!("set revocation list ({} bytes)", list.len()),
        Command::SetRoot(bundle) => {
            format!("set root ({} bytes including proof)", bundle.len())
        }
        Command::SetValues(changes) => format!("update {} values", changes.len()),
        #[cfg(feature = "testing")]
        Command::SetProtocolMinor(minor) => format!("set protocol minor version {minor}"),
    }
}

pub(super) fn action(action: &Action) -> String {
    match action {
        Action::Datagram { to, token, bytes } => {
            format!("send {} with token {token} to {}", datagram(bytes), to.short())
        }
        Action::Packet { to, bytes, .. } => format!("send {} to {to}", packet(bytes)),
        Action::Frame { to, lane, bytes } => {
            format!("send {} on lane {lane:?} to {}", frame(bytes), to.short())
        }
        Action::Dial { member, addr, .. } => format!("dial {} at {addr}", member.short()),
        Action::DialSeed { seed } => format!("dial seed {seed}"),
        Action::Disconnect { member, reason } => {
            format!("disconnect from {}: {reason:?}", member.short())
        }
        Action::Persist { seq, what: Persist::EpochCeiling(ceiling) } => {
            format!("write {seq}: epoch ceiling {ceiling}")
        }
        Action::Persist { seq, what: Persist::Records } => format!("write {seq}: view snapshot"),
        Action::Notify(Notification::Message { from, bytes }) => {
            format!("deliver {} from {}", with_bytes("a message", bytes), from.short())
        }
        Action::Notify(notification) => format!("notify {notification:?}"),
        Action::Wait { until: Some(until), reason } => {
            format!("wait until {} ns for {reason:?}", until.0)
        }
        Action::Wait { until: None, reason } => format!("wait for an event, {reason:?}"),
    }
}

fn datagram(bytes: &[u8]) -> String {
    let name = match bytes.first() {
        Some(&(codes::DATAGRAM_PING | codes::DATAGRAM_QUIET_PING)) => "a ping",
        Some(&codes::DATAGRAM_PONG) => "a pong",
        Some(&codes::DATAGRAM_PACKET) => return packet(&bytes[1..]),
        _ => "an unknown datagram",
    };
    with_bytes(name, bytes)
}

fn packet(bytes: &[u8]) -> String {
    let name = match bytes.get(1) {
        Some(&codes::BODY_PROBE) => "a probe",
        Some(&codes::BODY_ANSWER) => "an answer",
        Some(&codes::BODY_NOTE) => "a will",
        _ => "an unknown packet",
    };
    with_bytes(name, bytes)
}

fn frame(bytes: &[u8]) -> String {
    let name = match bytes.first() {
        Some(&codes::FRAME_HELLO) => "a hello",
        Some(&codes::FRAME_RECORDS) => "records",
        Some(&codes::FRAME_ANNOUNCE) => "an announcement",
        Some(&codes::FRAME_WANT) => "a request for records",
        Some(&codes::FRAME_WALK_REQUEST) => "a walk request",
        Some(&codes::FRAME_WALK_RESPONSE) => "a walk response",
        Some(&codes::FRAME_REDIRECT) => "a redirect",
        Some(&codes::FRAME_CLOCK) => "a clock report",
        Some(&codes::FRAME_CLOCK_REQUEST) => "a clock request",
        Some(&codes::FRAME_LIST_VERSIONS) => "a revocation list version",
        Some(&codes::FRAME_REVOCATIONS) => "a revocation list",
        Some(&codes::FRAME_UP_TO_DATE) => "a no-updates response",
        Some(&codes::FRAME_VALUES_ANNOUNCE) => "an announcement of values",
        Some(&codes::FRAME_VALUES_WANT) => "a request for values",
        Some(&(codes::FRAME_VALUES | codes::FRAME_VALUES_PUSH)) => "values",
        Some(&codes::FRAME_VALUES_WALK_REQUEST | &codes::FRAME_VALUES_WALK_RESPONSE) => {
            "a value sync message"
        }
        Some(&(codes::FRAME_MESSAGE | codes::FRAME_MESSAGE_PART)) => "message data",
        Some(&codes::FRAME_MESSAGE_ACCEPTED) => "a message acknowledgement",
        Some(&codes::FRAME_MESSAGE_REFUSED) => "a message refusal",
        Some(&codes::FRAME_MESSAGE_CLOSE) => "the end of the messages",
        _ => "an unknown frame",
    };
    with_bytes(name, bytes)
}

fn with_bytes(name: &str, bytes: &[u8]) -> String {
    let preview = &bytes[..bytes.len().min(PREVIEW_LEN)];
    let more = if bytes.len() > PREVIEW_LEN { "…" } else { "" };
    format!("{name} ({} bytes: {}{more})", bytes.len(), HEXLOWER.encode(preview))
}
