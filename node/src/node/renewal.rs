//! Requests renewals and check-ins from the event loop, and applies the CA's responses.

use super::{Node, PendingOutput, addresses::Advertised, awaited::Awaitable};
use crate::{
    Notice, Problem, ProblemKind,
    pki::identity::Identity,
    renewal::{
        CaFailure, CaOutcome, CaRequestKind, CaResponse, CheckInOutcome, Contacts, MemberStatus,
        list_id,
    },
    types::addr::Contact,
};
use ifrit_core::{
    Command, Now, Wall, internals::LISTS_ADVERTISED_MAX, records::Revocations, view::Readiness,
};
use std::{collections::BTreeSet, net::SocketAddr};

impl Node {
    pub(super) fn poll_ca(&mut self, now: Now) {
        self.request_from_ca(now);

        if let Some(failure) = self.ca.take_renewal_failure() {
            self.report(failure);
        }
    }

    fn request_from_ca(&mut self, now: Now) {
        if self.stopped || self.ca.deadline().is_none_or(|at| at > now.mono) {
            return;
        }

        let view = self.protocol.view();
        self.ca.update_identity(view.root(), view.own_certificate());

        // A member that rejoins after an expiry needs the CA's guidance as much as a newcomer does.
        let has_joined = view.joined() && view.readiness() != Readiness::Joining;
        let is_joining = !has_joined && !view.is_isolated();
        let status = MemberStatus {
            addr: view.member(&view.me()).and_then(|me| Contact::new(me.addrs)),
            live: view.live(),
            has_joined,
            is_settled: view.is_ready() && !view.unconfirmed(),
            role_change: self.last_role_change(),
            joins_within: is_joining.then(|| view.params().gossip_time * 4),
        };

        let request = self.ca.poll(now, status);
        if !self.ca.needs_renewal(now.wall) {
            self.resolve(ProblemKind::RenewalFailed);
        }

        let Some(mut request) = request else { return };
        if let CaRequestKind::CheckIn { held, .. } = &mut request.kind {
            held.extend(self.view().revocations().lists().take(LISTS_ADVERTISED_MAX).map(list_id));
        }

        self.awaited.insert(Awaitable::Ca, now.mono);
        self.ca_requested = request.now;
        self.pending.push_back(PendingOutput::Ca(request));
    }

    /// Returns the revision of the last role change that the local certificate does not reflect.
    pub(super) fn last_role_change(&self) -> Option<u64> {
        let view = self.view();
        let me = view.me();
        let installed = view.own_certificate().grant().revision;

        let revisions = view.revocations().role_changes(&me).map(|change| change.revision);
        revisions.filter(|revision| *revision > installed).max()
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

        // A refusal also shows that the CA is reachable.
        if matches!(response.result, Ok(_) | Err(CaFailure { is_refusal: true, .. })) {
            self.ca_heard = Some(now.wall);
            self.resolve(ProblemKind::CaUnreachable);
        }

        if let Some(ca_time) = response.ca_time {
            self.compare_clocks(now, ca_time);
        }

        match response.result {
            Ok(CaOutcome::Renewed(identity)) => self.install_identity(now, &identity),
            Ok(CaOutcome::CheckedIn(outcome)) => self.on_checked_in(now, outcome),
            Ok(CaOutcome::Done) => {}
            Err(error) if request == Some(CaRequestKind::Renew) => {
                self.ca.on_renewal_failed(now, &error.reason)
            }
            Err(CaFailure { reason, is_refusal: true }) => {
                self.report(Problem::CaRefused { reason });
                self.ca.on_reached(now);
                self.ca.repeat_check_in(self.view().live());
            }
            Err(CaFailure { reason, is_refusal: false }) => {
                let is_repeated = self.ca.on_check_in_failed(self.view().live());
                if is_repeated || !self.view().joined() {
                    self.report(Problem::CaUnreachable { reason });
                }
                if !self.view().joined() && self.seeds.on_ca_unreachable() {
                    self.on_seeds_changed(now);
                }
            }
        }
    }

    /// Reports a CA whose clock differs from the local one, unless the peers have found the local
    /// one wrong.
    fn compare_clocks(&mut self, now: Now, ca_time: Wall) {
        // The CA read its clock between the request and the response. The local one may have jumped
        // meanwhile.
        let local = ca_time.clamp(self.ca_requested.min(now.wall), self.ca_requested.max(now.wall));
        let ahead_ms = ca_time.ahead_of(local);

        let view = self.protocol.view();
        if u128::from(ahead_ms.unsigned_abs()) <= view.params().max_clock_skew.as_millis() {
            return self.resolve(ProblemKind::CaClockWrong);
        }

        self.ca.repeat_check_in(view.live());
        if !view.is_clock_wrong() {
            let has_peers = view.links().next().is_some();
            self.report(Problem::CaClockWrong { ahead_ms, has_peers });
        }
    }

    fn on_checked_in(&mut self, now: Now, outcome: CheckInOutcome) {
        self.resolve(ProblemKind::CaRefused);

        let was_unreachable = self.ca.is_unreachable();
        if let Some(unreachable) = self.ca.on_probed(&outcome) {
            // If peers get through and the CA never has, the address is right.
            let is_change =
                matches!(unreachable, Problem::AddressUnreachable { was_reachable: true, .. });
            if is_change || self.advertised != Advertised::Probed {
                self.report(unreachable);
            } else if !was_unreachable {
                tracing::warn!(
                    "the CA cannot reach this member, although its peers do: unless its UDP port is open to the CA and to newcomers, they cannot join through it"
                );
            }
        } else if outcome.is_reachable == Some(true) {
            self.resolve(ProblemKind::AddressUnreachable);
        }
        self.ca.on_reached(now);

        for bundle in outcome.roots {
            self.install_root(now, bundle);
        }
        for list in outcome.revocations {
            self.install_revocations(now, list);
        }

        // A CA that was restored from a backup may have lost some lists.
        let view = self.protocol.view();
        let known_to_ca = BTreeSet::from_iter(outcome.held);
        let lost = view.revocations().lists().filter(|list| !known_to_ca.contains(&list_id(list)));
        self.ca.return_lists(lost.map(|list| list.signed().bytes().to_vec()), now.mono);

        if let Some(contacts) = outcome.contacts {
            self.on_contacts(now, contacts);
        }
    }

    /// Trusts a root from the CA if it follows the current one. The CA also sends older roots.
    fn install_root(&mut self, now: Now, bundle: Vec<u8>) {
        if self.command(now, Command::SetRoot(bundle)).is_ok() {
            // Each root must reach TLS and the disk before the next one replaces it.
            self.execute_actions(now);
        }
    }

    fn install_identity(&mut self, now: Now, identity: &Identity) {
        if identity.id() != self.view().me() {
            self.ca.on_renewal_failed(now, "the CA has assigned a new id: restart this member");
            if self.view().own_certificate().not_after < now.wall {
                ifrit_core::mark!(RenewalReplaced);
                self.emit(Notice::IdentityReplaced { new_id: identity.id() }.into());
            }
            return;
        }

        let certificate = &identity.certificate;
        let should_install = self.ca.on_renewed(now, certificate);
        if !should_install {
            return;
        }

        // The root comes first, because the certificate may be issued by a new one.
        self.install_root(now, identity.root.bundle());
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
        if !is_new {
            return;
        }

        if let Err(refused) = self.command(now, Command::SetRevocations(bytes)) {
            // The next check-in returns the list again.
            tracing::warn!(%refused, "the CA's revocation list was rejected");
        }
    }

    /// Adopts the CA's contacts. A member that needs no more contacts keeps only those that are not
    /// live in its view, because they may be on the other side of a partition.
    fn on_contacts(&mut self, now: Now, mut contacts: Contacts) {
        let is_alone = !self.view().joined() || self.view().live() <= 1;
        let has_no_contacts = contacts.addrs.is_empty() && contacts.others > Some(0);
        match self.ca.isolation().filter(|_| is_alone && has_no_contacts) {
            Some(isolation) => self.report(isolation),
            None => self.resolve(ProblemKind::NoContacts),
        }

        let view = self.protocol.view();
        // New contacts would restart the wait for the former ones.
        if is_alone && contacts.others == Some(0) && view.may_join_alone() {
            return;
        }

        if view.is_ready() && !view.unconfirmed() {
            let live: BTreeSet<SocketAddr> = view
                .live_members()
                .filter_map(|id| view.member(&id))
                .flat_map(|member| member.addrs)
                .collect();

            contacts.addrs.extend(self.seeds.former_contacts(now.mono).cloned());
            contacts
                .addrs
                .retain(|contact| contact.addrs().iter().any(|addr| !live.contains(addr)));
            contacts.addrs.sort();
            contacts.addrs.dedup();

            if contacts.addrs == self.seeds.contacts() {
                return;
            }
        }

        self.set_contacts(now, contacts);
    }
}
