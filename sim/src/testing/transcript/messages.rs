//! Formats the messages between members for transcripts.

use super::{Transcript, letter};
use crate::{
    wire::{Bundle, read_announced, read_records, read_up_to_date, read_wanted},
    world::{SentMessage, World},
};
use ifrit_core::{
    internals::{
        DATAGRAM_PING, DATAGRAM_PONG, DATAGRAM_QUIET_PING, FRAME_ANNOUNCE, FRAME_LIST_VERSIONS,
        FRAME_REVOCATIONS, FRAME_WALK_REQUEST, FRAME_WALK_RESPONSE,
    },
    records::{Accusation, Note},
};

impl Transcript {
    /// Describes a message, or returns `None` if no protocol rule concerns it.
    pub(super) fn message(&mut self, world: &World, message: &SentMessage) -> Option<String> {
        let tag = *message.bytes.first()?;
        if !message.frame {
            return self.datagram(world, message, tag);
        }
        if let Some(bundles) = read_records(&message.bytes) {
            let bundles: Vec<String> =
                bundles.iter().map(|bundle| self.bundle(world, bundle)).collect();
            return Some(bundles.join(", then "));
        }
        if let Some(ids) = read_announced(&message.bytes) {
            let word = if tag == FRAME_ANNOUNCE {
                "announces updates for"
            } else {
                "has different records for"
            };
            return Some(format!("{word} {}", letters_for_prefixes(world, &ids)));
        }
        if let Some(ids) = read_wanted(&message.bytes) {
            return Some(format!("requests {}", letters_for_prefixes(world, &ids)));
        }
        if let Some(ids) = read_up_to_date(&message.bytes) {
            return Some(format!("no updates for {}", letters_for_prefixes(world, &ids)));
        }
        match tag {
            FRAME_WALK_REQUEST => Some("walk request".into()),
            FRAME_WALK_RESPONSE => Some("walk response with hashes".into()),
            FRAME_LIST_VERSIONS => Some("revocation list version".into()),
            FRAME_REVOCATIONS => Some("revocation list".into()),
            _ => None,
        }
    }

    fn datagram(&mut self, world: &World, message: &SentMessage, tag: u8) -> Option<String> {
        match tag {
            DATAGRAM_PING | DATAGRAM_QUIET_PING => {
                // Pings are only this close together if the previous ping went unanswered.
                let soon = world.params().ping_timeout * 2;
                let pair = (message.from, message.to);
                let before = self.pings.get(&pair).filter(|(at, _)| message.at.since(*at) < soon);
                let missed = before.map_or(0, |(_, missed)| missed + 1);
                self.pings.insert(pair, (message.at, missed));
                Some(match missed {
                    0 => "ping".into(),
                    missed => format!("ping, after {missed} missed"),
                })
            }
            DATAGRAM_PONG => Some("pong".into()),
            _ => None,
        }
    }

    fn bundle(&mut self, world: &World, bundle: &Bundle) -> String {
        let name = letter(world.index(&bundle.id));
        let network = world.pki().params();
        let mut words = Vec::new();
        if let Some(der) = &bundle.certificate {
            words.push(format!("certificate {}", self.certificate(&bundle.id, der)));
        }
        if let Some(note) = bundle.note.as_ref().and_then(|note| Note::parse(note, network).ok()) {
            words.push(self.note(&bundle.id, note.epoch()));
        }
        let own = if words.is_empty() {
            None
        } else {
            Some(format!("{} of {name}", words.join(" and ")))
        };
        let accusations =
            bundle.accusations.iter().filter_map(|bytes| Accusation::parse(bytes, network).ok());
        let accusations: Vec<Accusation> = accusations.collect();
        let accusations =
            accusations.iter().map(|accusation| self.describe_accusation(world, accusation));
        own.into_iter().chain(accusations).collect::<Vec<_>>().join(" with ")
    }
}

/// Returns the letters of the members whose ids start with the given prefixes.
fn letters_for_prefixes(world: &World, ids: &[[u8; 8]]) -> String {
    let members =
        (0..world.len()).filter(|member| ids.iter().any(|id| world.id(*member).0[..8] == id[..]));
    super::letters(members)
}
