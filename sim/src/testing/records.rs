//! Helpers that let a test sign and send records on behalf of a member.

use crate::{
    adversary::note_fields,
    wire::{Bundle, records},
    world::World,
};
use ifrit_core::{
    Lane,
    records::{self, Accusation, Cause, Note},
};

impl World {
    /// Signs an accusation by `accuser` against `accused`, using the epoch in the accuser's view,
    /// or 0 if it has none. Marks `accuser` as Byzantine.
    pub fn accuse(&mut self, accuser: usize, accused: usize, ring: u8) -> Accusation {
        self.mark_byzantine(accuser);
        let epoch = self.sees(accuser, accused).map_or(0, |view| view.epoch);
        let fields = records::AccusationFields {
            accused: self.id(accused),
            epoch,
            ring,
            accuser: self.id(accuser),
        };
        self.pki().accuse(&self.scalar(accuser), fields)
    }

    /// Signs a copy of the current note of `member`, after adding `above` to its epoch and applying
    /// `change`.
    pub fn note(
        &self,
        member: usize,
        above: u64,
        change: impl FnOnce(&mut records::NoteFields),
    ) -> Note {
        let seen = self.sees(member, member).expect("member is in its own view");
        let mut fields = note_fields(seen);
        fields.epoch += above;
        change(&mut fields);
        self.pki().note(&self.scalar(member), fields)
    }

    /// Returns the will of `member` for `cause`, as stored by its host (R21).
    pub fn will(&self, member: usize, cause: Cause) -> Vec<u8> {
        let view = self.member(member).view();
        let note = view.note(&view.me()).expect("member has a note");
        let note = Note::parse(note, self.pki().params()).expect("local note is valid");

        let mut signer = self.pki().signer(&self.scalar(member));
        let will = note.wills(&mut *signer).find(|(will_cause, _)| *will_cause == cause.signed());
        let (_, will) = will.expect("a will exists for every cause");
        will.bytes().to_vec()
    }

    /// Sends records from `from` to `to` on the urgent lane, if the two are linked.
    pub fn send_records(&mut self, from: usize, to: usize, bundles: &[Bundle]) {
        self.inject_frame(from, to, Lane::Urgent, &records(bundles));
    }

    /// Sends records from `from` to all its peers.
    pub fn send_records_to_all(&mut self, from: usize, bundles: &[Bundle]) {
        for to in self.linked(from) {
            self.send_records(from, to, bundles);
        }
    }

    /// Makes `liar` accuse `accused` on `ring` and send the accusation to all its peers.
    pub fn accuse_to_all(&mut self, liar: usize, accused: usize, ring: u8) {
        let accusation = self.accuse(liar, accused, ring);
        let bundle = Bundle::of(self.id(accused)).accusation(&accusation);
        self.send_records_to_all(liar, &[bundle]);
    }
}
