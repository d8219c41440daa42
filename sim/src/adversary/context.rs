//! What many strategies do: look into their member's view, make records with its key, send them, and filter
//! what it sends.

use crate::{
    wire::{Bundle, read_records, records},
    world::interceptor::{AdversaryCtx, Message},
};
use ifrit_core::{
    accusation::{self, Accusation},
    event::Lane,
    id::MemberId,
    note::{self, Note},
    view::MemberView,
};

/// The longest bundle with one accusation takes less than 2 kB, and a frame 64 kB.
pub(crate) const BUNDLES_PER_FRAME: usize = 30;

/// The content of a member's note, taken from its view of itself.
pub(crate) fn note_fields(own: MemberView) -> note::Fields {
    note::Fields {
        id: own.id,
        epoch: own.epoch,
        leaving: false,
        degraded: false,
        answers: false,
        mask: own.mask,
        addrs: own.addrs,
        tags: own.tags,
    }
}

/// Its member's view.
impl AdversaryCtx<'_> {
    /// How its member sees `id`; `None` while its member is sending.
    pub fn sees(&self, id: &MemberId) -> Option<MemberView> {
        self.member?.view().member(id)
    }

    /// The ring neighbours of its member.
    pub fn neighbours(&self) -> Vec<MemberId> {
        self.member.map(|member| member.view().neighbours().copied().collect()).unwrap_or_default()
    }

    /// The certificate and note of `id`.
    pub fn records_of(&self, id: &MemberId) -> Option<Bundle> {
        let view = self.member?.view();
        let bundle = Bundle::of(*id).certificate(view.certificate(id)?);
        Some(Bundle { note: Some(view.note(id)?.to_vec()), ..bundle })
    }

    /// The rings on which its accusations of `id` are valid: those on which it is the closest live
    /// predecessor.
    pub fn rings_before(&self, id: &MemberId) -> Vec<u8> {
        let explained = self.member.and_then(|member| member.view().explain(id));
        let monitors = explained.map(|explained| explained.monitors).unwrap_or_default();
        monitors.into_iter().filter(|(_, monitor)| *monitor == self.id).map(|(ring, _)| ring).collect()
    }
}

/// Records with its member's signature.
impl AdversaryCtx<'_> {
    /// An accusation of `accused`, at the epoch that its member knows; `None` if it knows none.
    pub fn accuse(&mut self, accused: MemberId, ring: u8) -> Option<Accusation> {
        let epoch = self.sees(&accused)?.epoch;
        let fields = accusation::Fields { accused, epoch, ring, accuser: self.id };
        Some(fields.sign(self.params, self.signer))
    }

    /// Its accusations of `accused` on all rings where they are valid, if there are any.
    pub(super) fn accusations_of(&mut self, accused: MemberId) -> Option<Bundle> {
        let mut bundle = Bundle::of(accused);
        for ring in self.rings_before(&accused) {
            bundle = bundle.accusation(&self.accuse(accused, ring)?);
        }
        (!bundle.accusations.is_empty()).then_some(bundle)
    }

    /// Its member's present note, changed by `change`.
    pub fn note(&mut self, change: impl FnOnce(&mut note::Fields)) -> Option<Note> {
        let mut fields = note_fields(self.sees(&self.id)?);
        change(&mut fields);
        Some(fields.sign(self.params, self.signer))
    }
}

/// Sending.
impl AdversaryCtx<'_> {
    /// Sends records to `to` in the urgent lane, in frames that are short enough and name no member twice.
    pub fn send_records(&mut self, to: MemberId, bundles: &[Bundle]) {
        let mut left: Vec<&Bundle> = bundles.iter().collect();
        while !left.is_empty() {
            let mut page: Vec<Bundle> = Vec::new();
            left.retain(|bundle| {
                let fits = page.len() < BUNDLES_PER_FRAME && page.iter().all(|other| other.id != bundle.id);
                page.extend(fits.then(|| (*bundle).clone()));
                !fits
            });
            self.send_frame(to, Lane::Urgent, records(&page));
        }
    }

    /// Sends records to all peers except these.
    pub fn send_records_to_all(&mut self, bundles: &[Bundle], except: &[MemberId]) {
        for to in self.peers.iter().filter(|to| !except.contains(to)) {
            self.send_records(*to, bundles);
        }
    }

    /// Sends each bundle to all peers except the member that it is about.
    pub(super) fn send_records_to_others(&mut self, bundles: &[Bundle]) {
        for to in self.peers {
            let others: Vec<_> = bundles.iter().filter(|bundle| bundle.id != *to).cloned().collect();
            self.send_records(*to, &others);
        }
    }

    /// Accuses each ring successor except these on every ring where that is valid, and sends the accusations
    /// to all peers but the accused. Returns the accused.
    pub(super) fn accuse_successors(&mut self, except: &[MemberId]) -> Vec<MemberId> {
        let mut bundles = Vec::new();
        for accused in self.neighbours().into_iter().filter(|id| !except.contains(id)) {
            bundles.extend(self.accusations_of(accused));
        }
        let accused = bundles.iter().map(|bundle| bundle.id).collect();
        self.send_records_to_others(&bundles);
        accused
    }

    /// Dials ring neighbours to which it has no link.
    pub(super) fn redial(&mut self) {
        for id in self.neighbours().into_iter().filter(|id| !self.peers.contains(id)).take(8) {
            self.dial(id);
        }
    }
}

/// Filters for [`Interceptor::on_send`](crate::world::Interceptor::on_send). They return `true`
/// if the message can pass unchanged. Otherwise they send what is left of it.
impl AdversaryCtx<'_> {
    /// Removes the records that `is_hidden` chooses.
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

    /// Removes its member's own notes, because the adversary issues others.
    pub(super) fn send_without_own_note(&mut self, to: MemberId, message: Message<'_>) -> bool {
        let me = self.id;
        self.send_filtered(to, message, |bundle| bundle.id == me && bundle.note.is_some())
    }

    /// Removes the accusations that its member has signed.
    pub(super) fn send_without_own_accusations(&mut self, to: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(lane, frame) = message else { return true };
        let Some(mut bundles) = read_records(frame) else { return true };
        let before = bundles.clone();
        let is_own = |bytes: &Vec<u8>| {
            Accusation::parse(bytes, self.params).is_ok_and(|accusation| accusation.accuser == self.id)
        };
        bundles.iter_mut().for_each(|bundle| bundle.accusations.retain(|bytes| !is_own(bytes)));
        if bundles == before {
            return true;
        }
        bundles.retain(|bundle| !bundle.is_empty());
        self.send_frame(to, lane, records(&bundles));
        false
    }

    /// Whether a message contains a note of its own member. The honest core must not learn that somebody else
    /// signs in its name.
    pub(crate) fn has_own_note(&self, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return false };
        let is_own = |bundle: &Bundle| bundle.id == self.id && bundle.note.is_some();
        read_records(frame).is_some_and(|bundles| bundles.iter().any(is_own))
    }
}
