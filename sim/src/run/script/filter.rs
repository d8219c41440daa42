//! What a scripted attacker's core is allowed to send and receive.

use crate::{
    scenario::attack::TrafficKind,
    wire::Bundle,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use ifrit_core::{
    Lane, MemberId,
    internals::{BODY_PROBE, DATAGRAM_PACKET},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{Arc, Mutex},
};

/// The state that an attacker's [`CoreFilter`] shares with the script.
#[derive(Debug, Default)]
pub(super) struct Tap {
    /// The peers from which each kind of traffic is withheld.
    pub(super) muted: BTreeMap<TrafficKind, BTreeSet<MemberId>>,
    /// The last frame of each type that the core sent or received.
    pub(super) seen: BTreeMap<u8, (Lane, Vec<u8>)>,
}

impl Tap {
    fn observe(&mut self, message: Message<'_>) {
        if let Message::Frame(lane, frame @ [tag, ..]) = message {
            self.seen.insert(*tag, (lane, frame.to_vec()));
        }
    }

    fn mutes(&self, traffic: TrafficKind, to: &MemberId) -> bool {
        self.muted.get(&traffic).is_some_and(|muted| muted.contains(to))
    }
}

/// Filters the traffic of a Byzantine member's unmodified core. The core pings and gossips, but
/// sends no records about Byzantine members, forwards no accusations, and receives no records about
/// itself.
#[derive(Debug)]
pub(super) struct CoreFilter {
    pub(super) colluders: Vec<MemberId>,
    pub(super) tap: Arc<Mutex<Tap>>,
}

impl Interceptor for CoreFilter {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let mut tap = self.tap.lock().expect("mutex is not poisoned");
        tap.observe(message);

        let kinds: &[_] = match message {
            Message::Frame(Lane::Sync, _) => {
                &[TrafficKind::Messages, TrafficKind::Frames, TrafficKind::Sync]
            }
            Message::Frame(..) => &[TrafficKind::Messages, TrafficKind::Frames],
            Message::Datagram([DATAGRAM_PACKET, ..]) => &[TrafficKind::Answers],
            Message::Datagram(_) => &[TrafficKind::Messages, TrafficKind::Pings],
        };

        let hides =
            |bundle: &Bundle| self.colluders.contains(&bundle.id) || !bundle.accusations.is_empty();
        !kinds.iter().any(|kind| tap.mutes(*kind, &to)) && ctx.send_filtered(to, message, hides)
    }

    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        _: MemberId,
        message: Message<'_>,
    ) -> bool {
        self.tap.lock().expect("mutex is not poisoned").observe(message);
        !ctx.has_own_note(message)
    }

    fn on_packet(&mut self, ctx: &mut AdversaryCtx<'_>, from: SocketAddr, bytes: &[u8]) -> bool {
        let tap = self.tap.lock().expect("mutex is not poisoned");
        let mut ignored = tap.muted.get(&TrafficKind::Answers).into_iter().flatten();
        bytes.get(1) != Some(&BODY_PROBE)
            || !ignored.any(|id| ctx.sees(id).is_some_and(|member| member.addrs.contains(&from)))
    }
}
