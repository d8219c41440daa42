//! A member that receives only what a script sends it.

use ifrit_core::{
    accusation::{Accusation, Fields},
    action::Notification,
    id::MemberId,
    note::Note,
    view::{Explanation, MemberView},
};
use ifrit_sim::{
    Setup, World,
    wire::Bundle,
    world::{AdversaryCtx, Interceptor, Message},
};
use std::time::Duration;

pub(crate) fn s(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

pub(crate) fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// A converged network with 7 rings.
pub(crate) fn converged(members: usize, seed: u64) -> World {
    World::converged(Setup::new(members, seed).rings(7))
}

/// The note with the last bit of its signature flipped.
pub(crate) fn garbled(bundle: &Bundle) -> Bundle {
    let mut garbled = bundle.clone();
    if let Some(last) = garbled.note.as_mut().and_then(|note| note.last_mut()) {
        *last ^= 1;
    }
    garbled
}

/// Receives the frames of one peer only, and sends none. Pings still pass.
#[derive(Debug)]
struct Apart {
    teller: MemberId,
}

impl Interceptor for Apart {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        matches!(message, Message::Datagram(_))
    }

    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, from: MemberId, message: Message<'_>) -> bool {
        from == self.teller || matches!(message, Message::Datagram(_))
    }
}

/// A network in which one member knows only what another one sends it.
pub(crate) struct Told {
    pub(crate) world: World,
    observer: usize,
    teller: usize,
}

impl Told {
    /// The observer, unless a script chooses another.
    pub(crate) const OBSERVER: usize = 0;

    /// A converged network in which the sender is none of `aside`.
    pub(crate) fn new(members: usize, seed: u64, aside: &[usize]) -> Self {
        let world = converged(members, seed);
        let linked = world.linked(Self::OBSERVER);
        let teller = linked.into_iter().find(|peer| !aside.contains(peer)).expect("many have a link");
        Self::of(world, Self::OBSERVER, teller)
    }

    pub(crate) fn of(mut world: World, observer: usize, teller: usize) -> Self {
        let apart = Apart { teller: world.id(teller) };
        world.corrupt(observer, Box::new(apart));
        Self { world, observer, teller }
    }

    /// Sends the observer these records, and waits until they arrive.
    pub(crate) fn tell(&mut self, bundles: &[Bundle]) {
        self.world.send_records(self.teller, self.observer, bundles);
        self.world.run_for(ms(10));
    }

    /// The same, with a frame for each.
    pub(crate) fn tell_each(&mut self, bundles: &[Bundle]) {
        for bundle in bundles {
            self.world.send_records(self.teller, self.observer, std::slice::from_ref(bundle));
        }
        self.world.run_for(ms(10));
    }

    pub(crate) fn note(&mut self, owner: usize, note: &Note) {
        self.tell(&[Bundle::of(self.world.id(owner)).note(note)]);
    }

    /// An accusation (ring, accuser, accused) at the epoch that the observer knows.
    pub(crate) fn word(&self, (ring, accuser, accused): (u8, usize, usize)) -> Accusation {
        let (epoch, world) = (self.sees(accused).epoch, &self.world);
        let fields = Fields { accused: world.id(accused), epoch, ring, accuser: world.id(accuser) };
        world.pki().accuse(&world.scalar(accuser), fields)
    }

    pub(crate) fn accused(&mut self, word: (u8, usize, usize)) {
        let accusation = self.word(word);
        self.tell(&[Bundle::of(self.world.id(word.2)).accusation(&accusation)]);
    }

    pub(crate) fn before(&self, ring: u8, of: usize, steps: isize) -> usize {
        self.world.along(ring, of, -steps)
    }

    /// How the observer sees `subject`.
    pub(crate) fn sees(&self, subject: usize) -> MemberView {
        self.world.sees(self.observer, subject).expect("it is known")
    }

    /// Whether the observer has put any member Down.
    pub(crate) fn put_down(&self) -> bool {
        let mut seen = self.world.observations().iter().filter(|seen| seen.observer == self.observer);
        seen.any(|seen| matches!(seen.notice, Notification::Down { .. }))
    }

    pub(crate) fn explain(&self, subject: usize) -> Explanation {
        let id = self.world.id(subject);
        self.world.member(self.observer).view().explain(&id).expect("it is known")
    }
}
