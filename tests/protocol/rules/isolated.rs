//! A harness that isolates one member, so that it receives only what a test sends it.

use super::{ms, without_audits};
use ifrit_core::{
    MemberId,
    records::{Accusation, AccusationFields, Note},
    view::{Explanation, MemberView},
};
use ifrit_sim::{
    World,
    wire::Bundle,
    world::{AdversaryCtx, Interceptor, Message},
};
use std::time::Duration;

/// Returns a copy of the bundle with the last bit of the note's signature flipped.
pub(crate) fn garbled(bundle: &Bundle) -> Bundle {
    let mut garbled = bundle.clone();
    if let Some(last) = garbled.note.as_mut().and_then(|note| note.last_mut()) {
        *last ^= 1;
    }
    garbled
}

/// Accepts frames from one peer only and sends none. Pings are unaffected.
#[derive(Debug)]
struct Isolated {
    sender: MemberId,
}

impl Interceptor for Isolated {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        matches!(message, Message::Datagram(_))
    }

    fn on_receive(
        &mut self,
        _: &mut AdversaryCtx<'_>,
        from: MemberId,
        message: Message<'_>,
    ) -> bool {
        from == self.sender || matches!(message, Message::Datagram(_))
    }
}

/// A cluster in which the observer receives records from a single sender only.
pub(crate) struct Harness {
    pub(crate) world: World,
    observer: usize,
    sender: usize,
}

impl Harness {
    /// The default observer.
    pub(crate) const OBSERVER: usize = 0;

    /// Creates a converged cluster in which the sender is not in `excluded`.
    pub(crate) fn new(members: usize, seed: u64, excluded: &[usize]) -> Self {
        let world = without_audits(members, seed);
        let linked = world.linked(Self::OBSERVER);
        let sender = linked
            .into_iter()
            .find(|peer| !excluded.contains(peer))
            .expect("observer has a suitable link");
        Self::of(world, Self::OBSERVER, sender)
    }

    pub(crate) fn of(mut world: World, observer: usize, sender: usize) -> Self {
        let isolated = Isolated { sender: world.id(sender) };
        world.corrupt(observer, Box::new(isolated));
        Self { world, observer, sender }
    }

    /// Sends the bundles to the observer and waits for them to arrive.
    pub(crate) fn send(&mut self, bundles: &[Bundle]) {
        self.world.send_records(self.sender, self.observer, bundles);
        self.world.run_for(ms(10));
    }

    /// Like `send`, but uses one frame per bundle.
    pub(crate) fn send_each(&mut self, bundles: &[Bundle]) {
        for bundle in bundles {
            self.world.send_records(self.sender, self.observer, std::slice::from_ref(bundle));
        }
        self.world.run_for(ms(10));
    }

    pub(crate) fn send_note(&mut self, owner: usize, note: &Note) {
        self.send(&[Bundle::of(self.world.id(owner)).note(note)]);
    }

    /// Signs an accusation (ring, accuser, accused) for the epoch in the observer's view.
    pub(crate) fn sign_accusation(
        &self,
        (ring, accuser, accused): (u8, usize, usize),
    ) -> Accusation {
        let (epoch, world) = (self.sees(accused).epoch, &self.world);
        let fields = AccusationFields {
            accused: world.id(accused),
            epoch,
            ring,
            accuser: world.id(accuser),
        };
        world.pki().accuse(&world.scalar(accuser), fields)
    }

    pub(crate) fn send_accusation(&mut self, spec: (u8, usize, usize)) {
        let accusation = self.sign_accusation(spec);
        self.send(&[Bundle::of(self.world.id(spec.2)).accusation(&accusation)]);
    }

    pub(crate) fn before(&self, ring: u8, of: usize, steps: isize) -> usize {
        self.world.along(ring, of, -steps)
    }

    /// Returns the entry for `subject` in the observer's view.
    pub(crate) fn sees(&self, subject: usize) -> MemberView {
        self.world.sees(self.observer, subject).expect("subject is in the observer's view")
    }

    /// Returns `true` if accusations may skip `subject` in the observer's view. An error in the
    /// records has only this effect, because the subject still answers the observer's probes.
    pub(crate) fn is_skippable(&self, subject: usize) -> bool {
        self.world.member(self.observer).view().is_skippable(&self.world.id(subject))
    }

    /// Runs for `span`, and returns `true` if `subject` was skippable at any time.
    pub(crate) fn becomes_skippable(&mut self, subject: usize, span: Duration) -> bool {
        (0..span.as_millis()).any(|_| {
            self.world.run_for(ms(1));
            self.is_skippable(subject)
        })
    }

    pub(crate) fn explain(&self, subject: usize) -> Explanation {
        let id = self.world.id(subject);
        self.world
            .member(self.observer)
            .view()
            .explain(&id)
            .expect("subject is in the observer's view")
    }
}
