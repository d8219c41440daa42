//! quinn's CUBIC behind the [loss filter](super::loss_filter), with a window that single packets
//! may exceed. The controller also tracks the newest acknowledged packet and the lack of data,
//! which quinn-proto does not otherwise expose.
//!
//! While it has anything but acknowledgements to send, quinn-proto checks
//! `in_flight + 1200 < window` before each packet. Two kinds of packet must not wait for that:
//!
//! - **Pings.** Losses shrink the window to two packets, so a lossy link would block its own pings
//!   (44 % of them at a loss rate of 40 %). For the same reason, the window has a lower bound.
//! - **Acknowledgements.** If both ends fill their windows at once, each withholds the
//!   acknowledgement that the other needs, and the link stalls until a probe timeout.

use super::loss_filter::{Cause, LossFilter};
use crate::limits::{ACK_DELAY, MTU, WINDOW_FLOOR};
use quinn_proto::{
    Connection, RttEstimator,
    congestion::{Controller, ControllerFactory, Cubic},
};
use std::{
    any::Any,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

/// Factory for congestion controllers that have a [`Bypass`].
#[derive(Debug)]
pub(super) struct BypassFactory;

impl ControllerFactory for BypassFactory {
    fn build(self: Arc<Self>, now: Instant, current_mtu: u16) -> Box<dyn Controller> {
        Box::new(BypassController {
            cubic: Cubic::new(Arc::default(), now, current_mtu),
            started: now,
            last_ack: now,
            silence_ended: now,
            loss_filter: LossFilter::new(now),
            last_idle: None,
            bypass: Bypass::default(),
            acked: None,
        })
    }
}

/// The number of bytes by which one connection may currently exceed its congestion window.
#[derive(Clone, Debug, Default)]
pub(super) struct Bypass(Arc<AtomicU64>);

impl Bypass {
    /// Returns the bypass of `connection`'s controller.
    pub(super) fn of(connection: &Connection) -> Option<Self> {
        Some(BypassController::of(connection)?.bypass)
    }

    /// Runs `send` with a congestion window that is `excess` bytes larger.
    pub(super) fn open<R>(&self, excess: u64, send: impl FnOnce() -> R) -> R {
        self.0.store(excess, Ordering::Relaxed);
        let result = send();
        self.0.store(0, Ordering::Relaxed);
        result
    }
}

/// A packet that the peer has acknowledged.
#[derive(Clone, Copy, Debug)]
pub(super) struct Acked {
    pub(super) sent: Instant,
    pub(super) round_trip: Duration,
}

/// Returns the newest packet that the peer has acknowledged on the current path.
pub(super) fn last_acked(connection: &Connection) -> Option<Acked> {
    BypassController::of(connection)?.acked
}

/// Returns the last time at which an acknowledgement has arrived while the connection had nothing
/// to send.
pub(super) fn last_idle(connection: &Connection) -> Option<Instant> {
    BypassController::of(connection)?.last_idle
}

#[derive(Clone)]
struct BypassController {
    cubic: Cubic,
    /// Time at which CUBIC was started, which happens again after each outage.
    started: Instant,
    last_ack: Instant,
    /// Time at which acknowledgements last resumed after a gap. A busy link has no gap of more than
    /// one round trip.
    silence_ended: Instant,
    loss_filter: LossFilter,
    last_idle: Option<Instant>,
    bypass: Bypass,
    /// The newest acknowledged packet.
    acked: Option<Acked>,
}

impl BypassController {
    /// Returns a copy of the current path's controller. A migration replaces the controller.
    fn of(connection: &Connection) -> Option<Box<Self>> {
        connection.congestion_state().clone_box().into_any().downcast().ok()
    }
}

impl Controller for BypassController {
    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet_number: u64) {
        self.cubic.on_sent(now, bytes, last_packet_number);
    }

    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        app_limited: bool,
        rtt: &RttEstimator,
    ) {
        if self.acked.is_none_or(|newest| newest.sent < sent) {
            self.acked = Some(Acked { sent, round_trip: now.saturating_duration_since(sent) });
        }

        if now.saturating_duration_since(self.last_ack) > 2 * rtt.get() + ACK_DELAY {
            self.silence_ended = now;
        }
        self.last_ack = now;

        self.loss_filter.on_ack(now, sent, bytes, rtt.get(), rtt.min());
        self.cubic.on_ack(now, sent, bytes, app_limited, rtt);
    }

    fn on_end_acks(
        &mut self,
        now: Instant,
        in_flight: u64,
        app_limited: bool,
        largest_acked: Option<u64>,
    ) {
        if app_limited {
            self.last_idle = Some(now);
        }
        self.cubic.on_end_acks(now, in_flight, app_limited, largest_acked);
    }

    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent: Instant,
        persistent: bool,
        lost_bytes: u64,
    ) {
        // quinn reports an outage in several parts. A later part would end the new slow start at
        // once.
        if sent < self.started {
            return;
        }

        let is_ecn_mark = lost_bytes == 0;
        if !is_ecn_mark && self.loss_filter.on_loss(lost_bytes) == Cause::Random {
            return;
        }

        // quinn misses an outage if the first acknowledgement after it is for an old packet, and
        // inflates the round trip.
        let is_outage = persistent || sent < self.silence_ended;
        if !is_outage {
            return self.cubic.on_congestion_event(now, sent, persistent, lost_bytes);
        }

        // An outage says nothing about the path's capacity, so the link starts over, like a new
        // one.
        self.cubic = Cubic::new(Arc::default(), now, MTU);
        self.started = now;
        self.loss_filter = LossFilter::new(now);
    }

    fn on_mtu_update(&mut self, new_mtu: u16) {
        self.cubic.on_mtu_update(new_mtu);
    }

    fn window(&self) -> u64 {
        let excess = self.bypass.0.load(Ordering::Relaxed);
        self.cubic.window().max(WINDOW_FLOOR).saturating_add(excess)
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
