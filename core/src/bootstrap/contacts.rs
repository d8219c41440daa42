//! The table of members from which a newcomer may obtain its view (R9).
//!
//! A busy contact refers a newcomer to other members. Referred members never count towards the
//! required number of contacts, so a newcomer that obtained its records from them joins as
//! `unconfirmed` and keeps querying its contacts. By then its view matches theirs, and a sync is
//! never refused if the digests are equal.
//!
//! Attackers can keep a member busy only until their quotas run out (R8), but they can exhaust its
//! reserve for longer. This affects a member that has lost its disk: it does not count as a
//! newcomer, so it has to obtain the view from its suppliers.

use crate::{
    MemberId,
    limits::{INTRODUCED_ALL_MAX, INTRODUCED_MAX},
    types::id::IdPrefix,
};
use alloc::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Contacts(BTreeMap<IdPrefix, Contact>);

#[derive(Clone, Copy, Debug)]
pub(super) struct Contact {
    pub(super) source: Source,
    pub(super) progress: Progress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// It has responded at an address from the CA or the operator.
    Seed,
    /// It was sampled from the confirmed view of a previous generation.
    Saved,
    /// This peer has named it. A substitute is named by itself.
    Referral(MemberId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// No sync has started yet.
    Pending,
    Syncing,
    Synced,
    /// The contact is not dialled again, but is synced if it has a link.
    Failed,
}

impl Contact {
    /// Returns `true` if the contact counts towards the required number. A Byzantine peer could
    /// name other attackers, so a referral does not.
    pub(super) fn is_direct(&self) -> bool {
        !matches!(self.source, Source::Referral(_))
    }

    pub(super) fn is_synced(&self) -> bool {
        self.progress == Progress::Synced
    }
}

impl Contacts {
    /// Adds a direct contact, even if it has also been referred. Otherwise one peer could prevent
    /// a confirmed join by referring the newcomer to all of its other contacts.
    pub(super) fn add(&mut self, member: MemberId, source: Source) {
        if !self.get(&member).is_some_and(Contact::is_direct) {
            self.0.insert(member.prefix(), Contact { source, progress: Progress::Pending });
        }
    }

    /// Records a referral from `by` to the member `named`.
    pub(super) fn refer(&mut self, by: MemberId, named: IdPrefix) {
        let source = Source::Referral(by);
        let from_peer = self.iter().filter(|contact| contact.source == source).count();
        let total = self.iter().filter(|contact| !contact.is_direct()).count();

        if from_peer < INTRODUCED_MAX && total < INTRODUCED_ALL_MAX {
            self.0.entry(named).or_insert(Contact { source, progress: Progress::Pending });
        }
    }

    pub(super) fn get(&self, member: &MemberId) -> Option<&Contact> {
        self.0.get(&member.prefix())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Contact> {
        self.0.values()
    }

    /// Returns the contacts with which no sync has started.
    pub(super) fn pending(&self) -> impl Iterator<Item = &IdPrefix> {
        self.0.iter().filter(|(_, contact)| contact.progress == Progress::Pending).map(|(id, _)| id)
    }

    pub(super) fn is_synced(&self, member: &MemberId) -> bool {
        self.get(member).is_some_and(Contact::is_synced)
    }

    /// Returns the number of direct contacts that are synced.
    pub(super) fn synced(&self) -> usize {
        self.iter().filter(|contact| contact.is_direct() && contact.is_synced()).count()
    }

    /// Returns `true` if a saved contact has neither failed nor been synced.
    pub(super) fn awaits_saved(&self) -> bool {
        self.iter().any(|contact| {
            contact.source == Source::Saved
                && matches!(contact.progress, Progress::Pending | Progress::Syncing)
        })
    }

    /// Sets a contact's progress. Returns `true` if that is a change.
    pub(super) fn set(&mut self, member: &MemberId, progress: Progress) -> bool {
        let contact = self.0.get_mut(&member.prefix());
        contact
            .is_some_and(|contact| core::mem::replace(&mut contact.progress, progress) != progress)
    }

    /// Handles a failed dial or a lost link. A seed or a referral is added again when it is next
    /// named.
    pub(super) fn on_link_down(&mut self, member: &MemberId) {
        let Some(contact) = self.get(member).filter(|contact| !contact.is_synced()) else { return };

        if contact.source == Source::Saved {
            self.set(member, Progress::Failed);
        } else {
            self.0.remove(&member.prefix());
        }
    }

    /// Discards the results of past syncs.
    pub(super) fn discard_syncs(&mut self) {
        for contact in self.0.values_mut().filter(|contact| contact.is_synced()) {
            contact.progress = Progress::Failed;
        }
    }
}
