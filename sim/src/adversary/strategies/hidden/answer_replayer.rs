//! Probes every member to collect signed answers. While a member is accused, it replays that
//! member's answer to everybody, also with the nonces of the probes that it has received itself.
//!
//! *Goal*: pass the liveness checks of a crashed member on its behalf. *Defence*: the signature
//! covers a nonce that the observer chose for one probe to that member (R10).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::{probe, read_answer, read_probe, with_nonce},
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::view::State;
use std::collections::BTreeMap;

pub(super) const STRATEGY: Strategy = Strategy { name: "answer-replayer", params: PARAMS, make };

const PARAMS: &[Param] = &[("every", "\"200ms\"", "interval between replays")];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(AnswerReplayer {
        every: input.duration(PARAMS, "every")?,
        answers: BTreeMap::new(),
        nonces: BTreeMap::new(),
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct AnswerReplayer {
    every: Duration,
    /// The latest answer of each member, by short id.
    answers: BTreeMap<[u8; 8], Vec<u8>>,
    /// The nonce of the latest probe from each observer.
    nonces: BTreeMap<SocketAddr, [u8; 16]>,
    rng: Rng,
}

impl Interceptor for AnswerReplayer {
    fn on_packet(&mut self, _: &mut AdversaryCtx<'_>, from: SocketAddr, bytes: &[u8]) -> bool {
        if let Some(short_id) = read_answer(bytes) {
            self.answers.insert(short_id, bytes.to_vec());
        }
        if let Some(nonce) = read_probe(bytes) {
            self.nonces.insert(from, nonce);
        }
        true
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        let Some(core) = ctx.member else { return };
        let others: Vec<_> = core.view().members().filter(|member| member.id != ctx.id).collect();
        let addrs = || others.iter().filter_map(|member| member.addrs.first().copied());

        for member in &others {
            let answer = self.answers.iter().find(|(short, _)| member.id.0.starts_with(*short));
            match (answer, member.addrs.first()) {
                (None, Some(addr)) if member.state.is_live() => {
                    let nonce = u128::from(self.rng.bits()).to_be_bytes();
                    ctx.send_packet(*addr, probe(ctx.params, &member.id, &nonce));
                }
                (Some((_, answer)), _) if member.state == State::Accused => {
                    for to in addrs() {
                        ctx.send_packet(to, answer.clone());
                        if let Some(nonce) = self.nonces.get(&to) {
                            ctx.send_packet(to, with_nonce(answer, nonce));
                        }
                    }
                }
                _ => {}
            }
        }
    }
}
