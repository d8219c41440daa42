//! Interceptors make a member Byzantine by sitting between its unmodified core and the network. An
//! interceptor has only that member's key.

use ifrit_core::{Lane, MemberId, Mono, Now, Protocol, crypto::Signer, params::ClusterParams};
use std::{fmt, net::SocketAddr, time::Duration};

/// A message as seen by the core.
#[derive(Clone, Copy, Debug)]
pub enum Message<'a> {
    /// An unreliable datagram.
    Datagram(&'a [u8]),
    /// A reliable frame, ordered within its lane.
    Frame(Lane, &'a [u8]),
}

/// A hook that observes all of a member's traffic and can also act on its own. Every method may
/// send through the [`AdversaryCtx`].
pub trait Interceptor: fmt::Debug + Send {
    /// Called when the member sends a message. Return `false` to drop it.
    fn on_send(
        &mut self,
        _ctx: &mut AdversaryCtx<'_>,
        _to: MemberId,
        _message: Message<'_>,
    ) -> bool {
        true
    }

    /// Called when a message arrives. Return `false` to hide it from the member.
    fn on_receive(
        &mut self,
        _ctx: &mut AdversaryCtx<'_>,
        _from: MemberId,
        _message: Message<'_>,
    ) -> bool {
        true
    }

    /// Called when the member sends a probe or an answer without a link. Return `false` to drop it.
    fn on_send_packet(
        &mut self,
        _ctx: &mut AdversaryCtx<'_>,
        _to: SocketAddr,
        _bytes: &[u8],
    ) -> bool {
        true
    }

    /// Called when a packet arrives without a link. Return `false` to hide it from the member.
    fn on_packet(&mut self, _ctx: &mut AdversaryCtx<'_>, _from: SocketAddr, _bytes: &[u8]) -> bool {
        true
    }

    /// Called when the member starts, and at the time requested with [`AdversaryCtx::wake_at`].
    fn on_wake(&mut self, _ctx: &mut AdversaryCtx<'_>) {}

    /// Returns the delay before incoming frames are acknowledged as read.
    fn read_delay(&self) -> Duration {
        Duration::ZERO
    }
}

/// Counters of an adversary's actions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AdversaryStats {
    /// Number of messages that the adversary sent itself.
    pub sent: u64,
    /// Bytes in the probes that the adversary sent itself as plain UDP packets.
    pub probe_bytes: u64,
    /// Number of the member's outgoing messages that the adversary dropped.
    pub withheld: u64,
    /// Number of incoming messages that the adversary hid from its member.
    pub hidden: u64,
    /// Number of dials, link closures and other effects on the adversary's own process.
    pub effects: u64,
}

/// The adversary state stored in a process.
#[derive(Debug)]
pub(super) struct Adversary {
    pub(super) interceptor: Box<dyn Interceptor>,
    pub(super) signer: Box<dyn Signer>,
    pub(super) stats: AdversaryStats,
}

/// The resources available to an adversary: its own key, links and view.
#[derive(Debug)]
pub struct AdversaryCtx<'a> {
    /// The member's clocks.
    pub now: Now,
    /// The member's id.
    pub id: MemberId,
    /// The cluster parameters.
    pub params: &'a ClusterParams,
    /// The signer for the member's key.
    pub signer: &'a mut dyn Signer,
    /// The member's core, or `None` while the core is sending.
    pub member: Option<&'a Protocol>,
    /// The peers to which the member has a link.
    pub peers: &'a [MemberId],
    pub(crate) actions: Vec<AdversaryAction>,
    pub(crate) wake_at: Option<Mono>,
}

#[derive(Clone, Debug)]
pub(crate) enum AdversaryAction {
    Datagram(MemberId, Vec<u8>),
    Frame(MemberId, Lane, Vec<u8>),
    Packet(SocketAddr, Vec<u8>),
    Effect(Effect),
}

/// A change to the member's environment, applied after the member has finished handling the current
/// event.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Effect {
    Dial(MemberId),
    CloseLink(MemberId),
    DropPackets { ppm: u32 },
    DelayPackets(Duration),
    Crash,
}

impl AdversaryCtx<'_> {
    /// Sends a datagram over an existing link.
    pub fn send_datagram(&mut self, to: MemberId, bytes: Vec<u8>) {
        self.actions.push(AdversaryAction::Datagram(to, bytes));
    }

    /// Sends a frame over an existing link.
    pub fn send_frame(&mut self, to: MemberId, lane: Lane, bytes: Vec<u8>) {
        self.actions.push(AdversaryAction::Frame(to, lane, bytes));
    }

    /// Sends a packet that needs no link.
    pub fn send_packet(&mut self, to: SocketAddr, bytes: Vec<u8>) {
        self.actions.push(AdversaryAction::Packet(to, bytes));
    }

    /// Dials a member. Has no effect if a link already exists or the member does not respond.
    pub fn dial(&mut self, to: MemberId) {
        self.actions.push(AdversaryAction::Effect(Effect::Dial(to)));
    }

    /// Closes a link.
    pub fn close_link(&mut self, to: MemberId) {
        self.actions.push(AdversaryAction::Effect(Effect::CloseLink(to)));
    }

    /// Starts dropping `ppm` parts per million of the member's incoming and outgoing packets.
    pub fn drop_packets(&mut self, ppm: u32) {
        self.actions.push(AdversaryAction::Effect(Effect::DropPackets { ppm }));
    }

    /// Starts delaying the member's outgoing packets, including its transport's acknowledgements.
    pub fn delay_packets(&mut self, delay: Duration) {
        self.actions.push(AdversaryAction::Effect(Effect::DelayPackets(delay)));
    }

    /// Crashes the member's process.
    pub fn crash(&mut self) {
        self.actions.push(AdversaryAction::Effect(Effect::Crash));
    }

    /// Schedules a call to [`Interceptor::on_wake`] at `at`, on the member's own clock.
    pub fn wake_at(&mut self, at: Mono) {
        self.wake_at = Some(at);
    }
}
