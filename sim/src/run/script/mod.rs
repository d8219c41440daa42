//! Performs the steps of [scripted](crate::scenario::attack::SCRIPTED) attackers.

mod filter;

use self::filter::{CoreFilter, Tap};
use crate::{
    adversary::StrategyInput,
    scenario::attack::{Accused, Act, Epoch, FrameKind, TrafficKind},
    wire::{self, Bundle},
    world::{Interceptor, World, interceptor::Effect},
};
use core::time::Duration;
use ifrit_core::{
    Lane, MemberId, Wall,
    internals::{DATAGRAM_PACKET, FRAME_SYNC_RESPONSE, FRAME_VALUES_WANT, RELAYED_BURST},
    records::{AccusationFields, Note},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
};

/// Age of an attacker's new certificate. It must still be newer than the first, which is an hour
/// old.
pub(crate) const CERTIFICATE_AGE: Duration = Duration::from_mins(59);

#[derive(Debug, Default)]
pub(super) struct Script {
    taps: BTreeMap<usize, Arc<Mutex<Tap>>>,
    /// Per attacker, the epoch of the latest note that it has signed.
    epochs: BTreeMap<usize, u64>,
    /// The attackers that were running at the start, whose certificates are known.
    known: BTreeSet<usize>,
    /// The notes available for replay, oldest first.
    notes: Vec<Bundle>,
    /// Number of steps so far.
    steps: u64,
}

impl Script {
    pub(super) fn interceptor(&mut self, input: &StrategyInput<'_>) -> Box<dyn Interceptor> {
        let colluders = input.colluders.iter().map(|member| input.ids[*member]).collect();
        let tap = Arc::clone(self.taps.entry(input.me).or_default());
        Box::new(CoreFilter { colluders, tap })
    }

    /// Collects the first notes and arranges the links, if there are scripted attackers.
    pub(super) fn begin(&mut self, world: &mut World) {
        if self.taps.is_empty() {
            return;
        }

        for member in world.running() {
            let id = world.id(member);
            let view = world.member(member).view();
            self.notes.push(Bundle { note: view.note(&id).map(<[u8]>::to_vec), ..Bundle::of(id) });
            if self.taps.contains_key(&member) {
                self.epochs.insert(member, view.epoch());
                self.known.insert(member);
            }
        }

        for member in world.correct() {
            // Links to contacts outlive the join by a few seconds, and would make a sparse world
            // dense.
            let view = world.member(member).view();
            let is_spare = |id: &&MemberId| {
                view.neighbours().all(|neighbour| neighbour != *id)
                    && !self.taps.contains_key(&world.index(id))
            };
            for id in Vec::from_iter(view.links().filter(is_spare).copied()) {
                world.apply_effect(member, Effect::CloseLink(id));
            }

            for attacker in self.taps.keys() {
                dial(world, *attacker, member);
            }
        }
    }

    /// Takes a step. Returns `false` if the attacker is not running, or a member does not exist.
    pub(super) fn act(&mut self, world: &mut World, by: usize, to: &[usize], act: &Act) -> bool {
        let named = act.members();
        let exist = [by].iter().chain(to).chain(&named).all(|member| *member < world.len());
        if !exist || world.running_member(by).is_none() {
            return false;
        }
        self.steps += 1;

        let records = |bundle: Bundle| (Lane::Urgent, wire::records(&[bundle]));
        let frames = match *act {
            Act::Note { leaving, epoch, date_ms, ref disable } => {
                let bundle = self.note(world, by, (epoch, date_ms), leaving, disable);
                self.notes.push(bundle.clone());
                vec![records(bundle)]
            }
            Act::Accuse(ref accused) => {
                accused.iter().filter_map(|it| self.accuse(world, by, *it)).map(records).collect()
            }
            Act::Replay(age) => {
                let note = self.notes.iter().rev().nth(age % self.notes.len().max(1));
                Vec::from_iter(note.cloned().map(records))
            }
            Act::Frame { kind, about } => vec![self.forge(world, by, kind, about)],
            Act::Copy(nth) => {
                let seen = &self.tap(by).seen;
                Vec::from_iter(seen.values().nth(nth % seen.len().max(1)).cloned())
            }
            Act::Alarm(ref members) => {
                let ids: Vec<_> = members.iter().map(|member| world.id(*member)).collect();
                vec![(Lane::Records, wire::alarm(&ids))]
            }
            Act::Certificate { valid_ms } => {
                let wall = world.wall();
                world.certify(
                    by,
                    Wall::from_unix_millis(
                        wall.as_unix_millis() - CERTIFICATE_AGE.as_millis() as u64,
                    ),
                    Wall::from_unix_millis(wall.as_unix_millis().saturating_add_signed(valid_ms)),
                );
                vec![records(Bundle::of(world.id(by)).certificate(world.certificate(by)))]
            }
            Act::Withhold(traffic) => {
                self.withhold(world, by, to, traffic);
                return true;
            }
            Act::RelayFlood(target) => {
                flood_relays(world, by, to, target);
                return true;
            }
        };

        for to in to.iter().copied() {
            dial(world, by, to);
            for (lane, frame) in &frames {
                world.inject_frame(by, to, *lane, frame);
                // The core's truthful responses would contradict the attacker's.
                if *lane == Lane::Sync {
                    self.tap(by).muted.entry(TrafficKind::Sync).or_default().insert(world.id(to));
                }
            }
        }
        true
    }

    fn tap(&self, attacker: usize) -> MutexGuard<'_, Tap> {
        self.taps[&attacker].lock().expect("mutex is not poisoned")
    }

    fn withhold(&self, world: &mut World, by: usize, from: &[usize], traffic: TrafficKind) {
        if traffic == TrafficKind::Packets {
            world.net.conditions.adversary_loss_ppm[by] =
                if from.is_empty() { 0 } else { 1_000_000 };
        }
        self.tap(by).muted.insert(traffic, from.iter().map(|member| world.id(*member)).collect());
    }

    fn note(
        &mut self,
        world: &World,
        by: usize,
        (kind, date_ms): (Epoch, Option<i64>),
        is_leaving: bool,
        disabled: &[u8],
    ) -> Bundle {
        let date =
            date_ms.map_or(0, |offset| world.wall().as_unix_millis().saturating_add_signed(offset));
        let last = self.epochs.entry(by).or_insert_with(|| world.member(by).view().epoch());
        let epoch = match kind {
            Epoch::Next => last.saturating_add(1).max(date),
            Epoch::Far => last.saturating_add(1000).max(date),
            Epoch::Same | Epoch::SameAndNewest => *last,
            Epoch::Older => last.saturating_sub(1),
        };
        *last = epoch.max(*last);

        let is_ranked = kind == Epoch::SameAndNewest;
        let sign = |nonce: u16| {
            world.note(by, 0, |fields| {
                if is_ranked {
                    fields.tags = nonce.to_be_bytes().to_vec();
                }
                fields.epoch = epoch;
                fields.leaving = is_leaving;
                for ring in disabled {
                    fields.mask.disable(*ring);
                }
            })
        };

        // Within an epoch the lower hash wins, so falling hashes make every note the newest.
        let rank = 63 - (self.notes.len() % 64) as u8;
        let has_rank = |note: &Note| !is_ranked || note.hash()[0] / 4 == rank;
        let note = (0..).map(sign).find(has_rank).expect("one in 64 hashes matches");

        let bundle = Bundle::of(world.id(by)).note(&note);
        if self.known.contains(&by) { bundle } else { bundle.certificate(world.certificate(by)) }
    }

    /// Signs an accusation, unless the attacker knows no note of the accused.
    fn accuse(
        &self,
        world: &World,
        by: usize,
        Accused { member, ring }: Accused,
    ) -> Option<Bundle> {
        let signed = self.epochs.get(&member).copied();
        let epoch = signed.or_else(|| Some(world.sees(by, member)?.epoch))?;

        let fields =
            AccusationFields { accused: world.id(member), epoch, ring, accuser: world.id(by) };
        let accusation = world.pki().accuse(&world.scalar(by), fields);
        Some(Bundle::of(world.id(member)).accusation(&accusation))
    }

    fn forge(
        &self,
        world: &World,
        by: usize,
        kind: FrameKind,
        about: Option<usize>,
    ) -> (Lane, Vec<u8>) {
        let id = about.map_or(MemberId([0xee; 32]), |member| world.id(member));
        let wall = world.wall().as_unix_millis();
        let salt = self.steps as u8;

        // Returns an announcement, and the values.
        let values = |number| {
            let mut signer = world.pki().signer(&world.scalar(by));
            wire::values(world.pki().params(), id, number, &[], &mut *signer)
        };

        match kind {
            FrameKind::Announce => (Lane::Records, wire::announce(&[id], salt)),
            FrameKind::Redirect => (Lane::Urgent, wire::redirect(&[id], salt)),
            FrameKind::Want => (Lane::Urgent, wire::want(&[id])),
            FrameKind::UpToDate => (Lane::Urgent, wire::up_to_date(&[id])),
            FrameKind::WantView => (Lane::Sync, wire::ask_root()),
            FrameKind::NotNow => (Lane::Sync, vec![FRAME_SYNC_RESPONSE, 0]),
            FrameKind::Hello => (Lane::Urgent, wire::hello(wall)),
            FrameKind::Clock => (Lane::Urgent, wire::clock(wall / 2)),
            FrameKind::UnknownList => (Lane::Urgent, wire::holds(wall, [salt; 8])),
            FrameKind::AnnounceValues => (Lane::Sync, values(wall * 2)[0].clone()),
            FrameKind::WantValues => {
                (Lane::Sync, [&[FRAME_VALUES_WANT], &values(wall * 2)[0][1..]].concat())
            }
            FrameKind::StaleValues => (Lane::Sync, values(0)[1].clone()),
            FrameKind::ForgedValues => (Lane::Sync, values(wall * 2)[1].clone()),
        }
    }
}

fn flood_relays(world: &mut World, by: usize, relays: &[usize], target: usize) {
    let cluster = *world.pki().params();
    let observer = world.id(by);
    let target = world.id(target);

    for relay in relays.iter().copied() {
        dial(world, by, relay);
        for index in 0..=RELAYED_BURST as u128 {
            let nonce = (u128::from(world.now().as_nanos()) << 64) | index;
            let probe = wire::relayed_probe(&cluster, &observer, &target, &nonce.to_be_bytes());
            world.inject_datagram(by, relay, &[&[DATAGRAM_PACKET], &probe[..]].concat());
        }
    }
}

/// Dials `to` on behalf of a running attacker, unless the two are linked.
fn dial(world: &mut World, from: usize, to: usize) {
    let runs = |member| world.running_member(member).is_some();
    if runs(from) && runs(to) && !world.linked(from).contains(&to) {
        world.apply_effect(from, Effect::Dial(world.id(to)));
    }
}
