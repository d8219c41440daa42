//! Performs the steps of the [`Monitor`](crate::monitor::Monitor) (R1).

use super::Protocol;
use crate::{
    MemberId, Mono, Now,
    api::action::Action,
    monitor::{PingMethod, Step},
    wire::{DATAGRAM_LEN, Datagram, Kind},
};
use alloc::vec::Vec;

impl Protocol {
    /// Returns `true` if this member monitors other members, which it does from joining until
    /// leaving.
    pub(super) fn is_monitoring(&self) -> bool {
        self.bootstrap.has_joined() && self.local.is_accepted()
    }

    /// Pings the monitored members and accuses those that do not respond.
    pub(super) fn poll_monitor(&mut self, now: Now) {
        if !self.is_monitoring() {
            return;
        }

        while let Some(step) = self.monitor.poll(&self.membership, now) {
            match step {
                Step::Ping(member) => self.ping(member, now.mono),
                Step::Probe(member, round) => {
                    self.with_probes(|probes, _, ctx| {
                        probes.direct().send_round(member, round, ctx)
                    });
                }
                Step::Accuse(member) => self.on_unresponsive(member, now),
            }
        }

        let Self { monitor, dialer, membership, out, .. } = self;
        monitor.connect(dialer, membership, out, now.mono);
    }

    fn on_unresponsive(&mut self, member: MemberId, now: Now) {
        debug!("suspecting {member}: it has answered neither a ping nor the probes that followed");
        self.counters.ping_failures += 1;
        self.start_keep_alive(member, now.mono);
        // Audit the member too, because an accusation may have no effect: the member may have
        // disabled this monitor's rings, or attackers may invalidate the accusation (R15).
        self.audit_members(&[member.prefix()], now.mono);

        // Silence on a path that is known to be broken is no evidence, and each accusation would
        // only be rebutted. The audit also probes through the relay, so it decides (R17).
        if let Some(relay) = self.liveness.relay(&member).filter(|_| self.is_auditing()) {
            debug!("not accusing {member}: it has answered through {relay}, so an audit decides");
            self.sync_with_relay(relay, now.mono);
            return;
        }

        for (accused, ring) in self.monitor.rings_to_accuse(&member, &self.membership) {
            mark!(R1Accuse);
            self.accuse(accused, ring, now);
        }
    }

    /// Fetches the records that an unreachable ring neighbour cannot gossip. Behind a single
    /// gateway, a member may reach none of its ring neighbours (R17).
    fn sync_with_relay(&mut self, relay: MemberId, now: Mono) {
        if !self.monitor.is_neighbour(&relay) {
            self.dialer.maintain(relay, &self.membership, &mut self.out, now);
            self.reconcile().start_sync(relay);
        }
    }

    fn ping(&mut self, member: MemberId, now: Mono) {
        match self.monitor.ping(&member, self.has_packets, &self.links, &self.membership, now) {
            PingMethod::Datagram { kind, token } => {
                self.counters.pings += 1;
                self.send_datagram(member, kind, token);

                // Without packets, no answer can show that only the link is dead. The member's
                // notes may keep postponing the accusation, which would test the link too.
                if !self.has_packets && self.monitor.is_silent(&member) {
                    self.start_keep_alive(member, now);
                }
            }
            PingMethod::Probe => {
                mark!(R1Unlinked);
                self.probe_directly(member);
            }
            PingMethod::Dial => self.demand_link(member, now),
        }
    }

    pub(super) fn send_datagram(&mut self, to: MemberId, kind: Kind, token: u64) {
        let bytes = self.encode(&self.datagram(kind, token));
        self.out.push(Action::Datagram { to, bytes });
    }

    /// Builds a ping or pong with the local digests.
    pub(super) fn datagram(&self, kind: Kind, token: u64) -> Datagram {
        Datagram {
            kind,
            token,
            digest: self.dissemination.reconciler().digest().into(),
            values: self.values.digest(token),
        }
    }

    pub(super) fn encode(&self, datagram: &Datagram) -> Vec<u8> {
        let mut bytes = datagram.encode();
        if self.dissemination.handshakes().speaks_later_version() {
            bytes.resize(DATAGRAM_LEN, 0);
            bytes.extend([0xff; 4]); // simulates fields appended by a later version
        }
        bytes
    }
}
