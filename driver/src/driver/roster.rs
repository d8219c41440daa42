//! The event loop's copy of the live members, which clients read without waiting for the loop.
//!
//! The copy is immutable while a reader holds it. The first change after that clones the list of
//! pointers, but none of the members.

use super::events::lock;
use async_channel::{Receiver, Sender};
use ifrit_core::{
    MemberId,
    view::{Readiness, State, View},
};
use ifrit_node::Member;
use std::sync::{Arc, Mutex};

/// The live members at one moment.
#[derive(Clone, Debug)]
pub(crate) struct Roster {
    /// The local member, in any state.
    pub(crate) me: Arc<Member>,
    /// The live members, sorted by id.
    pub(crate) live: Vec<Arc<Member>>,
    /// `None` once the member has stopped.
    pub(crate) readiness: Option<Readiness>,
    /// Whether the local member loses most packets, so that its peers may only seem to be down.
    pub(crate) is_lossy: bool,
    pub(crate) stalls: u64,
}

impl Roster {
    fn of(view: &View<'_>, stalls: u64) -> Self {
        let live = view.live_members().filter_map(|id| view.member(&id));
        Self {
            me: Arc::new(Member::in_view(view.me(), view, State::Expired)),
            live: live.map(|member| Arc::new(Member::new(member))).collect(),
            readiness: Some(view.readiness()),
            is_lossy: view.is_lossy(),
            stalls,
        }
    }

    pub(crate) fn get(&self, id: &MemberId) -> Option<&Member> {
        Some(&self.live[self.position(id).ok()?])
    }

    /// Adds or replaces a member, or removes it if it is not live.
    pub(crate) fn set(&mut self, member: Member) {
        let member = Arc::new(member);
        if member.id == self.me.id {
            self.me = member.clone();
        }

        match (self.position(&member.id), member.state.is_live()) {
            (Ok(index), true) => self.live[index] = member,
            (Ok(index), false) => _ = self.live.remove(index),
            (Err(index), true) => self.live.insert(index, member),
            (Err(_), false) => {}
        }
    }

    /// Returns `true` if [`Roster::set`] would change nothing.
    fn has(&self, member: &Member) -> bool {
        if member.id == self.me.id {
            return *self.me == *member;
        }
        self.get(&member.id) == Some(member).filter(|member| member.state.is_live())
    }

    fn position(&self, id: &MemberId) -> Result<usize, usize> {
        self.live.binary_search_by(|member| member.id.cmp(id))
    }
}

/// The latest [`Roster`]. The event loop writes it, and clients read it.
#[derive(Clone, Debug)]
pub(crate) struct SharedRoster(Arc<Mutex<Shared>>);

#[derive(Debug)]
struct Shared {
    latest: Arc<Roster>,
    watchers: Vec<Sender<()>>,
}

impl Shared {
    fn notify(&mut self) {
        // A full channel already has a notification.
        self.watchers.retain(|watcher| !watcher.try_send(()).is_err_and(|error| error.is_closed()));
    }
}

impl SharedRoster {
    pub(crate) fn new(view: &View<'_>) -> Self {
        let shared = Shared { latest: Arc::new(Roster::of(view, 0)), watchers: Vec::new() };
        Self(Arc::new(Mutex::new(shared)))
    }

    pub(crate) fn latest(&self) -> Arc<Roster> {
        lock(&self.0).latest.clone()
    }

    /// Returns a channel that receives an item after each change, including the member's stop.
    pub(crate) fn subscribe(&self) -> Receiver<()> {
        let (sender, receiver) = async_channel::bounded(1);
        let mut shared = lock(&self.0);
        shared.watchers.retain(|watcher| !watcher.is_closed());
        shared.watchers.push(sender);
        receiver
    }

    /// Copies the readiness from `view`, and the member `changed`. If the readiness has changed,
    /// copies all members, because not all of them have events until the local one has joined.
    pub(super) fn update(&self, view: &View<'_>, changed: Option<MemberId>) {
        let changed = changed.map(|id| Member::in_view(id, view, State::Expired));
        let mut shared = lock(&self.0);

        let Roster { readiness, is_lossy, stalls, .. } = *shared.latest;
        if readiness != Some(view.readiness()) || is_lossy != view.is_lossy() {
            shared.latest = Arc::new(Roster::of(view, stalls));
            shared.notify();
        } else if let Some(member) = changed.filter(|member| !shared.latest.has(member)) {
            Arc::make_mut(&mut shared.latest).set(member);
            shared.notify();
        }
    }

    pub(super) fn set_stalls(&self, stalls: u64) {
        let mut shared = lock(&self.0);
        if shared.latest.stalls != stalls {
            Arc::make_mut(&mut shared.latest).stalls = stalls;
            shared.notify();
        }
    }

    /// Records that the member has stopped, and so no longer knows who is live.
    pub(super) fn end(&self) {
        let mut shared = lock(&self.0);
        let me = shared.latest.me.clone();
        shared.latest =
            Arc::new(Roster { me, live: Vec::new(), readiness: None, ..*shared.latest });
        shared.notify();
    }
}
