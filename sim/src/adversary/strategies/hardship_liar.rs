//! Reports in its pings and pongs that all of its own pings fail, or that none do, and accuses its ring
//! successors.
//!
//! *Gain*: if the report of one neighbour counted, a correct member would consider itself degraded, or a
//! degraded one would not. *Stopped by*: a member judges itself by its own pings, and the reports of others
//! can only prevent that it is degraded, if nearly all of them agree (R8).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::id::MemberId;

pub(super) const STRATEGY: Strategy = Strategy { name: "hardship-liar", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("strain", "0", "what it reports, in percent; above 100 nobody believes it"),
    ("every", "\"500ms\"", "between two rounds of accusations"),
];

/// Where pings and pongs have the report: after tag, token and digest.
const STRAIN_AT: usize = 1 + 8 + 16;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    let (strain, every) = (input.number(PARAMS, "strain")?, input.span(PARAMS, "every")?);
    let strain = u8::try_from(strain).map_err(|_| "`strain` must be at most 255".to_owned())?;
    Ok(Box::new(HardshipLiar { strain, every, colluders: input.colluder_ids() }))
}

#[derive(Debug)]
struct HardshipLiar {
    strain: u8,
    every: Duration,
    colluders: Vec<MemberId>,
}

impl Interceptor for HardshipLiar {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Message::Datagram(bytes) = message else { return true };
        let mut bytes = bytes.to_vec();
        match bytes.get_mut(STRAIN_AT) {
            Some(strain) => *strain = self.strain,
            None => return true,
        }
        ctx.send_datagram(to, bytes);
        false
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);
        ctx.accuse_successors(&self.colluders);
    }
}
