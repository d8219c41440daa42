//! Calls simulated members by their numbers. They know each other only by their ids.

use crate::world::World;
use ifrit_core::MemberId;
use std::collections::BTreeMap;

/// The numbers of the members of a run.
#[derive(Debug, Default)]
pub struct Numbering {
    by_short_id: BTreeMap<String, usize>,
    /// The current id of each member. An ephemeral member gets a new one when it enrols again.
    ids: BTreeMap<usize, MemberId>,
}

impl Numbering {
    /// Records the current id of a member.
    pub fn learn(&mut self, world: &World, member: usize) {
        let id = world.id(member);
        self.by_short_id.insert(id.short().to_string(), member);
        self.ids.insert(member, id);
    }

    /// Returns the number of the member that currently has this id.
    pub(super) fn number(&self, id: &MemberId) -> Option<usize> {
        let member = *self.by_short_id.get(&id.short().to_string())?;
        (self.ids[&member] == *id).then_some(member)
    }

    /// Replaces each short id in `text` by `member N`.
    pub fn rename(&self, text: &str) -> String {
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && c != '-';
        let rename = |part: &str| {
            let word = part.trim_end_matches(is_separator);
            match self.by_short_id.get(word) {
                Some(number) => format!("member {number}{}", &part[word.len()..]),
                None => part.to_owned(),
            }
        };
        let mut text: String = text.split_inclusive(is_separator).map(rename).collect();

        // The real CA's members have names, which would repeat their numbers.
        if text.contains("member-") {
            for member in self.ids.keys() {
                let number = format!("member {member}");
                text = text.replace(&format!("member-{member} ({number})"), &number);
            }
        }
        text
    }
}
