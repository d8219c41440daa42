//! The queue of actions for the driver, with per-lane byte counts and per-peer quotas.

use super::{Purpose, UploadQuota};
use crate::{
    MemberId, Mono,
    api::{
        action::{Action, Notification, Unreported},
        counters::{DisconnectCounts, NotificationCounts, Traffic},
        input::Lane,
    },
    limits::LANE_QUEUE_MAX,
    util::id_map::IdMap,
};
use alloc::{collections::VecDeque, vec::Vec};

/// Capacity retained by an empty queue, which is enough for most inputs. A restart with a full view
/// queues one action per member.
const RETAINED_CAPACITY: usize = 8;

/// Number of sweeps, which are four gossip times apart, after which a lane has stalled.
/// Retransmissions take far less.
const STALL_SWEEPS: u8 = 4;

/// A FIFO queue of actions. Its size is bounded, because each input adds a bounded amount and
/// inputs are rejected above [`OUTBOX_HIGH_WATER`](crate::limits::OUTBOX_HIGH_WATER).
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    queue: VecDeque<Action>,
    bytes: usize,
    tally: Tally,
    lanes: IdMap<[LaneQueue; Lane::ALL.len()]>,
    quota: UploadQuota,
}

/// The frames on one lane of a link that the driver has yet to write.
#[derive(Clone, Copy, Debug, Default)]
struct LaneQueue {
    bytes: u32,
    stall: Stall,
}

/// Counts the consecutive sweeps at which work was pending. Reset it on progress.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stall(u8);

impl Stall {
    /// Returns `true` once for each stall.
    pub(crate) fn on_sweep(&mut self, is_pending: bool) -> bool {
        self.0 = if is_pending { self.0.saturating_add(1) } else { 0 };
        self.0 == STALL_SWEEPS
    }
}

/// Totals for [`Counters`](crate::view::Counters).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) sent: Traffic,
    pub(crate) notifications: NotificationCounts,
    pub(crate) disconnects: DisconnectCounts,
    /// Number of frames dropped because their lane was full.
    pub(crate) dropped: u64,
}

impl Tally {
    fn count(&mut self, action: &Action) {
        match action {
            Action::Datagram { bytes, .. } => self.sent.datagram(bytes),
            Action::Packet { bytes, .. } => self.sent.probes += bytes.len() as u64,
            Action::Frame { bytes, .. } => self.sent.frame(bytes),
            Action::Disconnect { reason, .. } => self.disconnects.count(*reason),
            Action::Notify(notification) => self.notifications.count(notification),
            Action::Dial { .. }
            | Action::DialSeed { .. }
            | Action::Persist { .. }
            | Action::Wait { .. } => {}
        }
    }
}

/// Logs the actions that are decisions rather than traffic.
fn log(action: &Action) {
    match action {
        Action::Dial { member, addr } => debug!("dialling {member} at {addr}"),
        Action::DialSeed { seed } => debug!("dialling seed {seed}"),
        Action::Disconnect { member, reason } => {
            debug!("closing the link or the dials to {member}: {reason:?}")
        }
        Action::Notify(
            Notification::Message { .. }
            | Notification::Sent { result: Ok(()), .. }
            | Notification::Link { result: Ok(()), .. },
        )
        | Action::Datagram { .. }
        | Action::Packet { .. }
        | Action::Frame { .. }
        | Action::Persist { .. }
        | Action::Wait { .. } => {}
        Action::Notify(notification) => debug!("{notification}"),
    }
}

impl Outbox {
    pub(crate) fn push(&mut self, action: Action) {
        log(&action);
        self.bytes += cost(&action);
        self.tally.count(&action);
        self.queue.push_back(action);
    }

    /// Registers a link so that frames can be sent over it.
    pub(crate) fn link_up(&mut self, peer: MemberId) {
        self.lanes.insert(peer, Default::default());

        // Frames for an earlier link would make the responses on the new link match the wrong
        // messages (R34). A queued request to close the earlier link would close the new link.
        self.queue.retain(|action| {
            let is_stale = matches!(
                action,
                Action::Frame { to, lane: Lane::App, .. } | Action::Disconnect { member: to, .. }
                    if *to == peer
            );
            if is_stale {
                self.bytes -= cost(action);
            }
            !is_stale
        });
    }

    pub(crate) fn link_down(&mut self, peer: &MemberId) {
        self.lanes.remove(peer);
    }

    pub(crate) fn is_connected(&self, peer: &MemberId) -> bool {
        self.lanes.contains_key(peer)
    }

    pub(crate) fn peers(&self) -> impl Iterator<Item = &MemberId> {
        self.lanes.keys()
    }

    /// Sends a frame to a connected peer. If the lane is full, the frame is dropped and counted; a
    /// later sync recovers its records.
    pub(crate) fn send(&mut self, to: MemberId, lane: Lane, bytes: Vec<u8>) {
        let Some(lanes) = self.lanes.get_mut(&to) else { return };
        let queued = &mut lanes[lane as usize].bytes;
        if *queued as usize >= LANE_QUEUE_MAX {
            self.tally.dropped += 1;
            return;
        }

        *queued += bytes.len() as u32;
        self.push(Action::Frame { to, lane, bytes });
    }

    /// Returns `true` if the peer has exhausted its quota (R8, see [`UploadQuota::remaining`]).
    /// Check this before building a frame for the peer.
    pub(crate) fn is_quota_exhausted(&self, peer: &MemberId, now: Mono) -> bool {
        self.quota.remaining(peer, Purpose::Urgent, now) == 0
    }

    /// Sends a frame that counts against the peer's quota.
    pub(crate) fn upload(&mut self, to: MemberId, lane: Lane, bytes: Vec<u8>, now: Mono) {
        self.quota.spend(to, bytes.len(), now);
        self.send(to, lane, bytes);
    }

    pub(crate) fn quota(&mut self) -> &mut UploadQuota {
        &mut self.quota
    }

    /// Records that the driver has written `bytes` bytes on a lane.
    pub(crate) fn on_written(&mut self, to: &MemberId, lane: Lane, bytes: u32) {
        if let Some(lanes) = self.lanes.get_mut(to) {
            let queue = &mut lanes[lane as usize];
            queue.bytes = queue.bytes.saturating_sub(bytes);
            queue.stall = Stall::default();
        }
    }

    /// Reports the lanes whose frames the driver has stopped writing.
    pub(crate) fn sweep(&mut self, now: Mono) {
        self.quota.sweep(now);

        let mut stalled = Vec::new();
        for (peer, lanes) in self.lanes.iter_mut() {
            for (lane, queue) in Lane::ALL.into_iter().zip(lanes) {
                if queue.stall.on_sweep(queue.bytes > 0) {
                    stalled.push(Notification::LaneStalled { peer: *peer, lane });
                }
            }
        }

        for notification in stalled {
            self.notify(notification);
        }
    }

    /// Returns the number of bytes queued for a peer on one lane.
    pub(crate) fn queued(&self, peer: &MemberId, lane: Lane) -> usize {
        self.lanes.get(peer).map_or(0, |lanes| lanes[lane as usize].bytes as usize)
    }

    /// Returns the number of bytes queued on the fullest lane.
    pub(crate) fn fullest_lane(&self) -> usize {
        self.lanes.values().flatten().map(|queue| queue.bytes as usize).max().unwrap_or(0)
    }

    pub(crate) fn notify(&mut self, notification: Notification) {
        self.push(Action::Notify(notification));
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn tally(&self) -> Tally {
        self.tally
    }

    /// Returns the kind of the next action, if the driver must report its outcome.
    pub(crate) fn next_to_report(&self) -> Option<Unreported> {
        match self.queue.front()? {
            Action::DialSeed { .. } => Some(Unreported::DialSeed),
            Action::Persist { .. } => Some(Unreported::Persist),
            Action::Datagram { .. }
            | Action::Dial { .. }
            | Action::Frame { .. }
            | Action::Packet { .. }
            | Action::Disconnect { .. }
            | Action::Notify(_)
            | Action::Wait { .. } => None,
        }
    }

    pub(crate) fn pop(&mut self) -> Option<Action> {
        let Some(action) = self.queue.pop_front() else {
            self.queue.shrink_to(RETAINED_CAPACITY);
            return None;
        };

        self.bytes -= cost(&action);
        Some(action)
    }
}

/// Returns the size of an action's payload plus a fixed overhead for its queue entry.
fn cost(action: &Action) -> usize {
    const OVERHEAD: usize = 64;

    let payload = match action {
        Action::Datagram { bytes, .. }
        | Action::Packet { bytes, .. }
        | Action::Frame { bytes, .. } => bytes.len(),
        Action::Notify(Notification::Message { bytes, .. }) => bytes.len(),
        Action::Dial { .. }
        | Action::DialSeed { .. }
        | Action::Disconnect { .. }
        | Action::Persist { .. }
        | Action::Notify(_)
        | Action::Wait { .. } => 0,
    };
    OVERHEAD + payload
}
