//! Removes members whose lease or certificate has expired, or that were revoked (R20, R18).

use super::*;
use crate::records::RoleChange;

impl Membership {
    /// Returns `true` if a revocation list adds to the stored ones (R18).
    pub(crate) fn needs_list(&self, list: &Revocations, now: Wall) -> bool {
        self.revoked.needs(list, now, self.params().max_clock_skew)
    }

    /// Returns `true` if a note's lease has expired (R20). A newer note never expires sooner, so a
    /// member is never rejected while one of its older notes is valid elsewhere. Future-dated notes
    /// are accepted; otherwise the owner could use the date to choose which members reject the note
    /// (R2).
    pub(crate) fn is_lease_expired(&self, note: &Note, wall: Wall) -> bool {
        let is_expired = self.lease_end(note, wall) < wall;
        if is_expired {
            mark!(R20OutOfLease);
        }
        is_expired
    }

    /// Returns the time at which a note's lease expires on the local clock, which shows `wall`. A wrong
    /// [lead](Self::clock_lead) keeps a note for at most one lease from now.
    fn lease_end(&self, note: &Note, wall: Wall) -> Wall {
        let end = note.issued() + self.params().lease;
        (end + self.clock_lead).min(end.max(wall + self.params().lease))
    }

    /// Returns the time by which the local clock is taken to be ahead. It prolongs leases, but not
    /// certificates, which peers must not be able to revive.
    pub(crate) fn clock_lead(&self) -> Duration {
        self.clock_lead
    }

    pub(crate) fn set_clock_lead(&mut self, lead: Duration) {
        self.clock_lead = lead;
    }

    /// Returns the time at which a member expires (R20). The wall clock is read on arrival, and the
    /// monotonic clock is used until that time.
    pub(super) fn expiry(&self, certificate: &Certificate, note: &Note, now: Now) -> Mono {
        let end = self
            .lease_end(note, now.wall)
            .min(certificate.not_after + self.params().max_clock_skew);
        let by_wall_clock = now.mono + end.since(now.wall);

        // A later record ends no sooner than the stored one. If it seems to, the wall clock has
        // jumped, which must not expire anything.
        let earliest = match self.by_id(&certificate.id) {
            Some(peer) if peer.certificate.not_after <= certificate.not_after => {
                // The lease bounds the error from a clock that was behind.
                peer.until.min(now.mono + self.params().lease)
            }
            _ => now.mono,
        };
        earliest.max(by_wall_clock)
    }

    /// Returns the time at which the next lease or certificate expires.
    pub(crate) fn next_expiry(&self) -> Option<Mono> {
        self.records.first_expiry().map(|(until, _)| until)
    }

    /// Removes all state for members whose lease or certificate has expired on both clocks, except
    /// `me` (R20).
    pub(crate) fn expire(&mut self, me: Ix, now: Now) {
        self.add_newcomers(now.mono);

        while let Some((_, ix)) = self.records.first_expiry().filter(|(at, _)| *at <= now.mono) {
            self.records.cancel_expiry(ix);

            // The wall clock may have been ahead when the records arrived.
            let peer = self.records.peer(ix);
            let until = self.expiry(&peer.certificate, &peer.note, now);
            if until > now.mono {
                self.records.set_expiry(ix, until.min(now.mono + self.params().lease));
            } else if ix != me {
                self.remove_member(ix, Notification::Expired { member: self.id(ix) }, now.mono);
            }
        }
    }

    /// Adds a revocation list and removes its members (R18), except `me`, which is removed only by
    /// its peers.
    pub(crate) fn revoke(&mut self, list: Arc<Revocations>, me: Ix, now: Now) {
        self.remove_revoked(list.entries().map(|entry| entry.id), me, now.mono);
        self.notify_role_changes(&list);

        self.revoked.insert(list, now.wall, self.timing.params().max_clock_skew);
        self.revoked_since.retain(|id, _| self.revoked.contains(id));
    }

    /// Reports the members for which `list` announces a new role change (R18). Must be called
    /// before the list is stored.
    fn notify_role_changes(&mut self, list: &Revocations) {
        let changed_suffixes: BTreeSet<_> = list
            .entries()
            .filter(|entry| !self.revoked.contains(&entry.id))
            .filter_map(|entry| RoleChange::from_key(&entry.id))
            .map(|change| change.member)
            .collect();

        for (&member, ix) in self.records.roster().iter() {
            if changed_suffixes.contains(&member.suffix()) {
                let epoch = self.records.peer(ix).note.epoch();
                self.changes.notify(Notification::Updated { member, epoch });
            }
        }
    }

    /// Restores the revocation lists of a previous generation.
    pub(crate) fn restore_revocations(&mut self, revoked: RevocationSet, me: Ix, now: Mono) {
        if revoked.sequence() > 0 {
            self.remove_revoked(revoked.entries().into_iter().map(|entry| entry.id), me, now);
            self.revoked = revoked;
        }
    }

    fn remove_revoked(&mut self, members: impl Iterator<Item = MemberId>, me: Ix, now: Mono) {
        self.add_newcomers(now);

        for member in members {
            // A member that is not in the view may have been revoked at any time.
            let Some(ix) = self.records.roster().ix(&member) else { continue };
            self.revoked_since.entry(member).or_insert(now);
            if ix != me {
                self.remove_member(ix, Notification::Revoked { member }, now);
            }
        }
    }

    pub(crate) fn revocations(&self) -> &RevocationSet {
        &self.revoked
    }

    /// Stops sharing the stored lists, because the root that signed them has been replaced.
    pub(crate) fn retire_lists(&mut self) {
        self.revoked.on_root_rotated();
    }

    pub(crate) fn is_revoked(&self, id: &MemberId) -> bool {
        self.revoked.contains(id)
    }

    pub(crate) fn revoked_since(&self, id: &MemberId) -> Option<Mono> {
        self.revoked_since.get(id).copied()
    }

    fn remove_member(&mut self, ix: Ix, notification: Notification, now: Mono) {
        let (accusations, mut ctx) = self.accusations(now);
        accusations.on_removing(ix, &mut ctx);

        self.tree.remove(ix, self.records.roster());
        self.records.remove(ix);
        self.changes.on_removed(ix, notification);

        let (accusations, mut ctx) = self.accusations(now);
        accusations.judge_pending(&mut ctx);
    }
}
