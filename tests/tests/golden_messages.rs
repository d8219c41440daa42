//! Formats the messages between members for transcripts.

use ifrit_core::{
    Mono,
    internals::{
        DATAGRAM_PING, DATAGRAM_PONG, DATAGRAM_QUIET_PING, FRAME_ANNOUNCE, FRAME_LIST_VERSIONS,
        FRAME_REVOCATIONS, FRAME_SYNC_REQUEST, FRAME_SYNC_RESPONSE,
    },
    records::{Accusation, Note},
};
use ifrit_sim::{
    MessageFormat, Transcript, letter, letters,
    wire::{Bundle, read_announced, read_records, read_up_to_date, read_wanted},
    world::{SentMessage, World},
};
use std::collections::BTreeMap;

/// Describes the messages that a filter selects.
#[derive(Debug)]
pub(crate) struct Messages {
    filter: fn(&SentMessage, &str) -> bool,
    /// Per (sender, receiver) pair, the time of the last ping and the number of missed pings before
    /// it.
    pings: BTreeMap<(usize, usize), (Mono, u32)>,
}

impl MessageFormat for Messages {
    fn describe(&mut self, to: &mut Transcript, world: &World, it: &SentMessage) -> Option<String> {
        self.message(to, world, it).filter(|what| (self.filter)(it, what))
    }
}

impl Messages {
    pub(crate) fn matching(filter: fn(&SentMessage, &str) -> bool) -> Self {
        Self { filter, pings: BTreeMap::new() }
    }
    /// Describes a message, or returns `None` if no protocol rule concerns it.
    fn message(
        &mut self,
        to: &mut Transcript,
        world: &World,
        message: &SentMessage,
    ) -> Option<String> {
        let tag = *message.bytes.first()?;
        if !message.frame {
            return self.datagram(world, message, tag);
        }
        if let Some(bundles) = read_records(&message.bytes) {
            let bundles: Vec<String> =
                bundles.iter().map(|bundle| Self::bundle(to, world, bundle)).collect();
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
            FRAME_SYNC_REQUEST => Some("sync request".into()),
            FRAME_SYNC_RESPONSE => Some("sync response with hashes".into()),
            FRAME_LIST_VERSIONS => Some("revocation list version".into()),
            FRAME_REVOCATIONS => Some("revocation list".into()),
            _ => None,
        }
    }

    fn datagram(&mut self, world: &World, message: &SentMessage, tag: u8) -> Option<String> {
        match tag {
            DATAGRAM_PING | DATAGRAM_QUIET_PING => {
                // Pings are only this close together if the previous ping went unanswered.
                let soon = world.params().max_round_trip * 2;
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

    fn bundle(to: &mut Transcript, world: &World, bundle: &Bundle) -> String {
        let name = letter(world.index(&bundle.id));
        let network = world.pki().params();
        let mut words = Vec::new();
        if let Some(der) = &bundle.certificate {
            words.push(format!("certificate {}", to.certificate(&bundle.id, der)));
        }
        if let Some(note) = bundle.note.as_ref().and_then(|note| Note::parse(note, network).ok()) {
            words.push(to.note(&bundle.id, note.epoch()));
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
            accusations.iter().map(|accusation| to.describe_accusation(world, accusation));
        own.into_iter().chain(accusations).collect::<Vec<_>>().join(" with ")
    }
}

/// Returns the letters of the members whose ids start with the given prefixes.
fn letters_for_prefixes(world: &World, ids: &[[u8; 8]]) -> String {
    let members =
        (0..world.len()).filter(|member| ids.iter().any(|id| world.id(*member).0[..8] == id[..]));
    letters(members)
}
