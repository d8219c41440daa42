//! Requests renewals and check-ins from the event loop, and applies the CA's responses.

use super::{
    Node, PendingOutput,
    awaited::Awaitable,
    ca::Contacts,
    ca::{CaOutcome, CaRequestKind, CaResponse, MemberStatus},
};
use ifrit_core::{Command, Now, certificate::Certificate, records::Revocations};
use std::{collections::BTreeSet, net::SocketAddr};

impl Node {
    pub(super) fn poll_ca(&mut self, now: Now) {
        if self.stopped || self.ca.deadline().is_none_or(|at| at > now.mono) {
            return;
        }
        let view = self.protocol.view();
        if let Some(certificate) = view.certificate(&view.me()) {
            self.ca.update_identity(view.root(), certificate);
        }
        let is_joining = !view.joined() && self.transport.counters().links > 0;
        let status = MemberStatus {
            addr: view.member(&view.me()).and_then(|me| me.addrs.first().copied()),
            live: view.live(),
            is_settled: view.is_ready() && !view.unconfirmed(),
            joins_within: is_joining.then(|| view.params().delta * 4),
        };
        if let Some(request) = self.ca.poll(now, status) {
            self.awaited.insert(Awaitable::Ca, now.mono);
            self.ca_requested = request.now;
            self.pending.push_back(PendingOutput::Ca(request));
        }
    }

    pub(super) fn on_ca_response(&mut self, now: Now, response: CaResponse) {
        if response.requested.is_some_and(|requested| requested != self.ca_requested) {
            return; // the request has timed out, and a later one has replaced it
        }
        self.awaited.remove(Awaitable::Ca);
        let request = self.ca.on_response();
        if self.ca.is_leaving() || self.stopped {
            return;
        }
        match response.result {
            Ok(CaOutcome::Renewed(certificate)) => self.install_certificate(now, &certificate),
            Ok(CaOutcome::CheckedIn(outcome)) => {
                self.ca.log_reachability(&outcome);
                if let Some(list) = outcome.revocations {
                    self.install_revocations(now, list);
                }
                if let Some(contacts) = outcome.contacts {
                    self.on_contacts(now, contacts);
                }
            }
            Ok(CaOutcome::Left) => {}
            Err(error) if request == Some(CaRequestKind::Renew) => {
                self.ca.on_renewal_failed(now, &error)
            }
            Err(error) if self.view().joined() => {
                tracing::debug!(%error, "failed to check in with the CA")
            }
            Err(error) => {
                tracing::warn!(%error, "not joined yet, and failed to get contacts from the CA")
            }
        }
    }

    fn install_certificate(&mut self, now: Now, certificate: &Certificate) {
        if !self.ca.on_renewed(now, certificate) {
            return;
        }
        match self.command(now, Command::SetCertificate(certificate.der().to_vec())) {
            Ok(()) => {
                let valid_for = certificate.not_after.since(now.wall);
                tracing::info!(?valid_for, "the certificate is renewed");
            }
            Err(refused) => {
                self.ca.on_rejected(now, &format!("the new certificate was rejected: {refused}"))
            }
        }
    }

    fn install_revocations(&mut self, now: Now, bytes: Vec<u8>) {
        let view = self.view();
        let is_new = Revocations::parse(&bytes, &view.root().params).is_ok_and(|list| {
            view.revocations().needs(&list, now.wall, view.params().max_clock_skew)
        });
        if is_new && let Err(refused) = self.command(now, Command::SetRevocations(bytes)) {
            // The next check-in returns the list again.
            tracing::warn!(%refused, "the CA's revocation list was rejected");
        }
    }

    /// Adopts the CA's contacts if the member needs more, or if one of them is unknown: that member
    /// may be on the other side of a partition.
    fn on_contacts(&mut self, now: Now, contacts: Contacts) {
        let view = self.protocol.view();
        let is_alone = !view.joined() || view.live() <= 1;
        if is_alone && contacts.addrs.is_empty() && contacts.others.is_some_and(|others| others > 0)
        {
            self.ca.log_isolation();
        }
        let known: BTreeSet<SocketAddr> = view.members().flat_map(|member| member.addrs).collect();
        let is_settled = view.is_ready() && !view.unconfirmed();
        if !is_settled || contacts.addrs.iter().any(|addr| !known.contains(addr)) {
            self.set_contacts(now, contacts);
        }
    }
}
