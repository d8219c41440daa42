//! Helpers shared by strategies: inspecting the local view, signing and sending records, and
//! filtering outgoing messages.

use crate::{
    wire::{Bundle, read_records, records},
    world::interceptor::{AdversaryCtx, Message},
};
use ifrit_core::{
    Lane, MemberId,
    records::{self, Accusation, Note},
    view::MemberView,
};

/// Maximum number of bundles per frame. A bundle with one accusation is under 2 kB, and a frame
/// holds 64 kB.
pub(crate) const BUNDLES_PER_FRAME: usize = 30;

/// Returns the fields of a member's note, taken from the member's entry in its own view.
pub(crate) fn note_fields(own: MemberView) -> records::NoteFields {
    records::NoteFields {
        id: own.id,
        epoch: own.epoch,
        leaving: false,
        draining: false,
        rebuttal: false,
        mask: own.mask,
        addrs: own.addrs,
        tags: own.tags,
        generation: Some(own.generation),
        values: None,
    }
}

/// Access to the controlled member's view.
impl AdversaryCtx<'_> {
    /// Returns the entry for `id` in the local view, or `None` while the controlled member is
    /// sending.
    pub fn sees(&self, id: &MemberId) -> Option<MemberView> {
        self.member?.view().member(id)
    }

    /// Returns the controlled member's ring neighbours.
    pub fn neighbours(&self) -> Vec<MemberId> {
        self.member.map(|member| member.view().neighbours().copied().collect()).unwrap_or_default()
    }

    /// Returns the certificate and note of `id`.
    pub fn records_of(&self, id: &MemberId) -> Option<Bundle> {
        let view = self.member?.view();
        let bundle = Bundle::of(*id).certificate(view.certificate(id)?);
        Some(Bundle { note: Some(view.note(id)?.to_vec()), ..bundle })
    }

    /// Returns the rings on which the controlled member is the closest live predecessor of `id`,
    /// and can therefore validly accuse it.
    pub fn rings_before(&self, id: &MemberId) -> Vec<u8> {
        let explained = self.member.and_then(|member| member.view().explain(id));
        let monitors = explained.map(|explained| explained.monitors).unwrap_or_default();
        monitors
            .into_iter()
            .filter(|(_, monitor)| *monitor == self.id)
            .map(|(ring, _)| ring)
            .collect()
    }
}

/// Signing records with the controlled member's key.
impl AdversaryCtx<'_> {
    /// Signs an accusation against `accused` at its latest known epoch. Returns `None` if `accused`
    /// is unknown.
    pub fn accuse(&mut self, accused: MemberId, ring: u8) -> Option<Accusation> {
        let epoch = self.sees(&accused)?.epoch;
        let fields = records::AccusationFields { accused, epoch, ring, accuser: self.id };
        Some(fields.sign(self.params, self.signer))
    }

    /// Signs an accusation against `accused` for every ring on which it would be valid. Returns
    /// `None` if there is no such ring.
    pub(super) fn accusations_of(&mut self, accused: MemberId) -> Option<Bundle> {
        let mut bundle = Bundle::of(accused);
        for ring in self.rings_before(&accused) {
            bundle = bundle.accusation(&self.accuse(accused, ring)?);
        }
        (!bundle.accusations.is_empty()).then_some(bundle)
    }

    /// Signs a copy of the controlled member's current note after applying `change` to it.
    pub fn note(&mut self, change: impl FnOnce(&mut records::NoteFields)) -> Option<Note> {
        let mut fields = note_fields(self.sees(&self.id)?);
        change(&mut fields);
        Some(fields.sign(self.params, self.signer))
    }
}

/// Sending records and dialling peers.
impl AdversaryCtx<'_> {
    /// Sends records to `to` on the urgent lane, split into frames that fit the size limit and
    /// contain no member twice.
    pub fn send_records(&mut self, to: MemberId, bundles: &[Bundle]) {
        let mut remaining: Vec<&Bundle> = bundles.iter().collect();
        while !remaining.is_empty() {
            let mut page: Vec<Bundle> = Vec::new();
            remaining.retain(|bundle| {
                let fits = page.len() < BUNDLES_PER_FRAME
                    && page.iter().all(|other| other.id != bundle.id);
                if fits {
                    page.push((*bundle).clone());
                }
                !fits
            });

            self.send_frame(to, Lane::Urgent, records(&page));
        }
    }

    /// Sends records to all peers not listed in `except`.
    pub fn send_records_to_all(&mut self, bundles: &[Bundle], except: &[MemberId]) {
        for to in self.peers.iter().filter(|to| !except.contains(to)) {
            self.send_records(*to, bundles);
        }
    }

    /// Sends each bundle to all peers except the bundle's subject.
    pub(super) fn send_records_to_others(&mut self, bundles: &[Bundle]) {
        for to in self.peers {
            let others: Vec<_> =
                bundles.iter().filter(|bundle| bundle.id != *to).cloned().collect();
            self.send_records(*to, &others);
        }
    }

    /// Accuses each ring successor not listed in `except` on every ring where the accusation is
    /// valid, and sends the accusations to all peers but the accused. Returns the accused members.
    pub(super) fn accuse_successors(&mut self, except: &[MemberId]) -> Vec<MemberId> {
        let mut bundles = Vec::new();
        for accused in self.neighbours().into_iter().filter(|id| !except.contains(id)) {
            bundles.extend(self.accusations_of(accused));
        }

        let accused = bundles.iter().map(|bundle| bundle.id).collect();
        self.send_records_to_others(&bundles);
        accused
    }

    /// Dials ring neighbours that are not currently connected.
    pub(super) fn redial(&mut self) {
        for id in self.neighbours().into_iter().filter(|id| !self.peers.contains(id)).take(8) {
            self.dial(id);
        }
    }
}

/// Filters for [`Interceptor::on_send`](crate::world::Interceptor::on_send). Each returns `true` if
/// the message can pass unchanged, and otherwise sends the filtered message itself.
impl AdversaryCtx<'_> {
    /// Removes the records for which `is_hidden` returns `true`.
    pub(crate) fn send_filtered(
        &mut self,
        to: MemberId,
        message: Message<'_>,
        mut is_hidden: impl FnMut(&Bundle) -> bool,
    ) -> bool {
        let Message::Frame(lane, frame) = message else { return true };
        let Some(mut bundles) = read_records(frame) else { return true };

        let before = bundles.len();
        bundles.retain(|bundle| !is_hidden(bundle));
        if bundles.len() == before {
            return true;
        }

        self.send_frame(to, lane, records(&bundles));
        false
    }

    /// Removes the accusations signed by the controlled member.
    pub(super) fn send_without_own_accusations(
        &mut self,
        to: MemberId,
        message: Message<'_>,
    ) -> bool {
        let Message::Frame(lane, frame) = message else { return true };
        let Some(mut bundles) = read_records(frame) else { return true };

        let before = bundles.clone();
        let is_own = |bytes: &Vec<u8>| {
            Accusation::parse(bytes, self.params)
                .is_ok_and(|accusation| accusation.accuser == self.id)
        };
        for bundle in &mut bundles {
            bundle.accusations.retain(|bytes| !is_own(bytes));
        }
        if bundles == before {
            return true;
        }

        bundles.retain(|bundle| !bundle.is_empty());
        self.send_frame(to, lane, records(&bundles));
        false
    }
}
