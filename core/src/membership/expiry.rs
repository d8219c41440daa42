//! Removes members whose lease or certificate has expired, or that were revoked (R9, R14).

use super::*;

impl Membership {
    /// Returns `true` if a revocation list supersedes the stored one (R14).
    pub(crate) fn is_newer_list(&self, list: &Revocations) -> bool {
        planted!(OlderList => return true);
        list.version() > self.list_version()
    }

    /// Returns `true` if a note's lease has expired (R9). A newer note never expires sooner, so a
    /// member is never rejected while one of its older notes is valid elsewhere. Future-dated notes
    /// are accepted; otherwise the owner could use the date to choose which members reject the note
    /// (see [`verdict`]).
    pub(crate) fn is_lease_expired(&self, note: &Note, wall: Wall) -> bool {
        planted!(DatesDecide if note.issued() > wall + self.params.max_clock_skew => return true);
        let is_expired = self.lease_end(note) < wall;
        if is_expired {
            mark!(R9OutOfLease);
        }
        is_expired
    }

    /// Returns the wall-clock time at which a note's lease expires.
    fn lease_end(&self, note: &Note) -> Wall {
        planted!(PastLease => return note.issued() + self.params.lease * 1000);
        note.issued() + self.params.lease
    }

    /// Returns the time at which a member expires (R9). The wall clock is read on arrival, and the
    /// monotonic clock is used from then on.
    pub(super) fn expiry(&self, certificate: &Certificate, note: &Note, now: Now) -> Mono {
        let end = self.lease_end(note).min(certificate.not_after + self.params.max_clock_skew);
        now.mono + end.since(now.wall)
    }

    pub(super) fn set_expiry(&mut self, ix: Ix, until: Mono, now: Mono) {
        let was_expiring = self.expires_soon(ix, now);
        let before = core::mem::replace(&mut self.roster[ix].until, until);
        self.expiries.remove(&(before, ix));
        self.expiries.insert((until, ix));
        if was_expiring {
            self.reopen_accusations_by(ix);
        }
    }

    /// Returns `true` if the member's lease or certificate may have expired, or is about to, on
    /// another correct member's clock (R9). For short-lived certificates, the margin is a quarter
    /// of their lifetime. Otherwise their owners would always be close to expiry, and their
    /// accusations would never count.
    pub(super) fn expires_soon(&self, ix: Ix, now: Mono) -> bool {
        let Peer { certificate, until, .. } = &self.roster[ix];
        let lifetime = certificate.not_after.since(certificate.not_before);
        *until <= now + (self.params.max_clock_skew * 2).min(lifetime / 4)
    }

    /// Returns the time at which the next lease or certificate expires.
    pub(crate) fn next_expiry(&self) -> Option<Mono> {
        self.expiries.first().map(|(until, _)| until)
    }

    /// Removes all state for members whose lease or certificate has expired, except `me` (R9).
    pub(crate) fn expire(&mut self, me: Ix, now: Mono) {
        self.add_newcomers(now);
        while let Some((until, ix)) = self.expiries.first() {
            if until > now {
                break;
            }
            self.expiries.remove(&(until, ix));
            if ix != me {
                let member = self.id(ix);
                self.remove_member(ix, Notification::Expired { member }, now);
            }
        }
    }

    /// Removes the members on the revocation list (R14), except `me`, which is removed only by its
    /// peers.
    pub(crate) fn revoke(&mut self, list: Arc<Revocations>, me: Ix, now: Mono) {
        self.add_newcomers(now);
        let revoked =
            list.entries().filter_map(|entry| self.roster.ix(&entry.id)).filter(|ix| *ix != me);
        for ix in revoked.collect::<Vec<_>>() {
            self.expiries.remove(&(self.roster[ix].until, ix));
            let member = self.id(ix);
            self.remove_member(ix, Notification::Revoked { member }, now);
        }
        let since = |id| (id, self.revoked_since.get(&id).copied().unwrap_or(now));
        self.revoked_since = list.entries().map(|entry| since(entry.id)).collect();
        self.revoked = Some(list);
    }

    pub(crate) fn revocations(&self) -> Option<&Arc<Revocations>> {
        self.revoked.as_ref()
    }

    /// Returns the version of the revocation list, or the lowest version if there is no list.
    pub(crate) fn list_version(&self) -> ListVersion {
        self.revoked.as_ref().map(|list| list.version()).unwrap_or_default()
    }

    pub(crate) fn is_revoked(&self, id: &MemberId) -> bool {
        self.revoked.as_ref().is_some_and(|list| list.contains(id))
    }

    pub(crate) fn revoked_since(&self, id: &MemberId) -> Option<Mono> {
        self.revoked_since.get(id).copied()
    }

    fn remove_member(&mut self, ix: Ix, notification: Notification, now: Mono) {
        self.drop_suspicion(ix);
        self.unjudged.remove(&ix);
        // Accusations made by this member no longer count (R1).
        let mut changed = Vec::new();
        for (accused, suspicion) in &mut self.suspicions {
            let before = suspicion.slots.len();
            suspicion.slots.retain(|slot| slot.accuser != ix);
            if suspicion.slots.len() != before {
                changed.push(*accused);
            }
        }
        self.invalidate_dependents(ix);
        self.unjudged.extend(changed.iter().copied());
        self.unjudged.remove(&ix);
        self.rings.remove(&self.roster, ix);
        self.stale_leaves.remove(&ix);
        self.tree.set(&self.roster, ix, None);
        self.live -= usize::from(self.is_live(ix));
        self.remove_down(ix);
        self.doubts.remove(&ix);
        self.roster.remove(ix);
        self.mark_all_changed();
        self.notifications.push(notification);
        self.stale_leaves.extend(changed);
        self.judge_pending(now);
    }

    // ---- digests (R13) ----
}
