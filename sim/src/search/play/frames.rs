//! What Byzantine members send besides records, and what they withhold.

use super::{Playout, Step, dial, plan};
use crate::{
    wire::{self, Bundle},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use ifrit_core::{
    Lane, MemberId,
    internals::{
        BODY_PROBE, DATAGRAM_PACKET, FRAME_VALUES_WANT, FRAME_WALK_RESPONSE, RELAYED_BURST,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{Arc, Mutex},
};

/// The kinds of traffic that a Byzantine member can withhold, indexed by a step's `EPOCH`.
const WITHHELD: [(Traffic, &str); 6] = [
    (Traffic::Messages, "frames, pings and pongs"),
    (Traffic::Frames, "frames"),
    (Traffic::Sync, "comparisons and values"),
    (Traffic::Datagrams, "pings and pongs"),
    (Traffic::Packets, "all packets, including acknowledgements,"),
    (Traffic::Answers, "answers and relayed probes"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Traffic {
    Messages,
    Frames,
    Sync,
    Datagrams,
    Answers,
    /// Applies to all peers.
    Packets,
}

/// The state that a Byzantine member's [`CoreFilter`] shares with the plan.
#[derive(Debug, Default)]
pub(super) struct Tap {
    /// The peers from which each kind of traffic is withheld.
    muted: BTreeMap<Traffic, BTreeSet<MemberId>>,
    /// The last frame of each type that the core sent or received.
    seen: BTreeMap<u8, (Lane, Vec<u8>)>,
}

impl Tap {
    fn observe(&mut self, message: Message<'_>) {
        if let Message::Frame(lane, frame @ [tag, ..]) = message {
            self.seen.insert(*tag, (lane, frame.to_vec()));
        }
    }

    fn mutes(&self, traffic: Traffic, to: &MemberId) -> bool {
        self.muted.get(&traffic).is_some_and(|muted| muted.contains(to))
    }
}

/// Filters the traffic of a Byzantine member's unmodified core. The core pings and gossips, but
/// sends no records about Byzantine members, forwards no accusations, and receives no records about
/// itself.
#[derive(Debug)]
pub(super) struct CoreFilter {
    pub(super) colluders: Arc<Vec<MemberId>>,
    pub(super) tap: Arc<Mutex<Tap>>,
}

impl Interceptor for CoreFilter {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let mut tap = self.tap.lock().expect("mutex is not poisoned");
        tap.observe(message);

        let kinds: &[_] = match message {
            Message::Frame(Lane::Sync, _) => &[Traffic::Messages, Traffic::Frames, Traffic::Sync],
            Message::Frame(..) => &[Traffic::Messages, Traffic::Frames],
            Message::Datagram([DATAGRAM_PACKET, ..]) => &[Traffic::Answers],
            Message::Datagram(_) => &[Traffic::Messages, Traffic::Datagrams],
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
        let mut ignored = tap.muted.get(&Traffic::Answers).into_iter().flatten();
        bytes.get(1) != Some(&BODY_PROBE)
            || !ignored.any(|id| ctx.sees(id).is_some_and(|member| member.addrs.contains(&from)))
    }
}

impl Playout<'_> {
    /// Describes the traffic that a step withholds.
    pub(in crate::search) fn withheld(step: Step) -> &'static str {
        WITHHELD[usize::from(step[plan::EPOCH])].1
    }

    /// Starts or stops withholding traffic from the step's recipients.
    pub(super) fn withhold(&mut self, step: Step, starts: bool) {
        let (traffic, _) = WITHHELD[usize::from(step[plan::EPOCH])];
        let liar = self.speaker(step);
        let muted = match (starts, step[plan::NEAR].min(step[plan::FAR])) {
            (false, _) => Vec::new(),
            (true, 0) => self.recipients(step),
            (true, _) => (0..self.ids.len()).collect(),
        };

        if traffic == Traffic::Packets {
            let loss_ppm = if muted.is_empty() { 0 } else { 1_000_000 };
            self.world.net.conditions.adversary_loss_ppm[liar] = loss_ppm;
        }

        let muted_ids = muted.into_iter().map(|member| self.ids[member]).collect();
        self.tap(step).muted.insert(traffic, muted_ids);
    }

    pub(super) fn send_frame(&mut self, step: Step) {
        let liar = self.speaker(step);
        let (_, frames) = self.frames(step);

        for to in self.recipients(step) {
            dial(&mut self.world, liar, to);
            for (lane, frame) in &frames {
                self.world.inject_frame(liar, to, *lane, frame);
                // The core's truthful responses would contradict the attacker's.
                if *lane == Lane::Sync {
                    self.tap(step).muted.entry(Traffic::Sync).or_default().insert(self.ids[to]);
                }
            }
        }
    }

    /// Returns the only member that a step's alarm names, or `None` if it names everybody.
    pub(in crate::search) fn alarmed(&self, step: Step) -> Option<usize> {
        match step[plan::MORE] {
            0 => Some(self.roles.victim),
            1 => Some(self.roles.bystander(step[plan::WHO])),
            _ => None,
        }
    }

    pub(super) fn raise_alarm(&mut self, step: Step) {
        let named =
            self.alarmed(step).map_or_else(|| self.ids.clone(), |member| vec![self.ids[member]]);
        let liar = self.speaker(step);
        let frame = wire::alarm(&named);

        for to in self.recipients(step) {
            dial(&mut self.world, liar, to);
            self.world.inject_frame(liar, to, Lane::Records, &frame);
        }
    }

    pub(super) fn flood_relays(&mut self, step: Step) {
        let liar = self.speaker(step);
        let network = *self.world.pki().params();
        let observer = self.ids[liar];
        let target = self.ids[self.roles.victim];

        for to in self.recipients(step) {
            dial(&mut self.world, liar, to);
            for index in 0..=RELAYED_BURST as u128 {
                let nonce = (u128::from(self.world.now().0) << 64) | index;
                let probe = wire::relayed_probe(&network, &observer, &target, &nonce.to_be_bytes());
                self.world.inject_datagram(liar, to, &[&[DATAGRAM_PACKET], &probe[..]].concat());
            }
        }
    }

    /// Returns a description of the frames that a step sends, and the frames. Types that are not
    /// forged here are replayed, so that new types need no code.
    pub(in crate::search) fn frames(&self, step: Step) -> (String, Vec<(Lane, Vec<u8>)>) {
        let liar = self.speaker(step);
        let subject = match step[plan::MORE] {
            0 | 1 => Some(self.roles.victim),
            2 => Some(self.roles.bystander(step[plan::WHO])),
            _ => None,
        };
        let id = subject.map_or(MemberId([0xee; 32]), |subject| self.ids[subject]);
        let wall = self.world.wall().0;
        let salt = self.checks as u8;

        let values = |number| {
            let mut signer = self.world.pki().signer(&self.world.scalar(liar));
            wire::values(self.world.pki().params(), id, number, &[], &mut *signer)
        };
        let [announced, forged] = values(wall * 2);
        let [_, stale] = values(0);
        let wanted = [&[FRAME_VALUES_WANT], &announced[1..]].concat();

        let (name, lane, frames) = match step[plan::EPOCH] * 5 + step[plan::DATE] {
            0..=2 => ("an announcement", Lane::Records, vec![wire::announce(&[id], salt)]),
            3 | 4 => ("a redirect", Lane::Urgent, vec![wire::redirect(&[id], salt)]),
            5 => ("a request", Lane::Urgent, vec![wire::want(&[id])]),
            6 => ("`up-to-date`", Lane::Urgent, vec![wire::up_to_date(&[id])]),
            7 => ("a request for the view", Lane::Sync, vec![wire::ask_root()]),
            8 => ("\"not now\"", Lane::Sync, vec![vec![FRAME_WALK_RESPONSE, 0]]),
            9 => ("a hello that calls its recipient down", Lane::Urgent, vec![wire::hello(wall)]),
            10 => ("a wrong time", Lane::Urgent, vec![wire::clock(wall / 2)]),
            11 => (
                "an unknown revocation list's hash",
                Lane::Urgent,
                vec![wire::holds(wall, [salt; 8])],
            ),
            12 | 13 => ("an announcement of values", Lane::Sync, vec![announced]),
            14 => ("a request for values", Lane::Sync, vec![wanted]),
            15 | 16 => ("stale values", Lane::Sync, vec![stale]),
            17 => ("forged values", Lane::Sync, vec![forged]),
            18 | 19 => ("stale values and a new announcement", Lane::Sync, vec![stale, announced]),
            gene => {
                let nth = usize::from(gene - 20) * 2 + usize::from(step[plan::MORE] % 2);
                let tap = self.tap(step);
                let frame = tap.seen.values().cycle().nth(nth).cloned();
                return ("a copy of an earlier frame".into(), frame.into_iter().collect());
            }
        };

        let subject = subject.map_or_else(
            || "an unknown member".into(),
            |subject| crate::testing::letter(subject).to_string(),
        );
        let frames = frames.into_iter().map(|frame| (lane, frame)).collect();
        (format!("{name} (subject: {subject})"), frames)
    }
}
