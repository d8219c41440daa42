//! A Byzantine member that applies its strategy only during a given period, and otherwise follows
//! the protocol.

use crate::world::interceptor::{AdversaryCtx, Interceptor, Message};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::{MemberId, Mono};

#[derive(Debug)]
pub(super) struct ActivePeriod {
    inner: Box<dyn Interceptor>,
    /// Start of the period, on the member's own clock.
    from: Mono,
    until: Mono,
    /// Whether the period was open when last checked. `read_delay` has no clock to check it with.
    is_open: bool,
}

impl ActivePeriod {
    pub(super) fn new(inner: Box<dyn Interceptor>, from: Mono, until: Mono) -> Self {
        Self { inner, from, until, is_open: false }
    }

    fn is_open(&mut self, ctx: &AdversaryCtx<'_>) -> bool {
        self.is_open = (self.from..self.until).contains(&ctx.now.mono);
        self.is_open
    }
}

impl Interceptor for ActivePeriod {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        !self.is_open(ctx) || self.inner.on_send(ctx, to, message)
    }

    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        from: MemberId,
        message: Message<'_>,
    ) -> bool {
        !self.is_open(ctx) || self.inner.on_receive(ctx, from, message)
    }

    fn on_send_packet(&mut self, ctx: &mut AdversaryCtx<'_>, to: SocketAddr, bytes: &[u8]) -> bool {
        !self.is_open(ctx) || self.inner.on_send_packet(ctx, to, bytes)
    }

    fn on_packet(&mut self, ctx: &mut AdversaryCtx<'_>, from: SocketAddr, bytes: &[u8]) -> bool {
        !self.is_open(ctx) || self.inner.on_packet(ctx, from, bytes)
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        if ctx.now.mono < self.from {
            ctx.wake_at(self.from);
        } else if self.is_open(ctx) {
            self.inner.on_wake(ctx);
        } else {
            // These effects would otherwise outlast the attack.
            ctx.drop_packets(0);
            ctx.delay_packets(Duration::ZERO);
        }
    }

    fn read_delay(&self) -> Duration {
        if self.is_open { self.inner.read_delay() } else { Duration::ZERO }
    }
}
