//! Record dissemination (R7, R8).
//!
//! Three mechanisms complement each other. Urgent records are pushed in full to a few members,
//! which forward them ([`push`]). All other changes are announced, and members that lack the
//! records request them ([`announcements`], [`requests`]). Finally, every ping carries a digest of
//! the whole view: if two digests differ, [`sync`] finds the missing records.

mod announcements;
pub(crate) mod answers;
pub(crate) mod frames;
pub(crate) mod handshake;
mod push;
mod reconciler;
mod referrals;
mod requests;
mod revocations;
mod sync;
mod uploads;

pub(crate) use announcements::Announcements;
pub(crate) use push::Push;
pub(crate) use reconciler::{Reconcile, Reconciler};
pub(crate) use referrals::Referrals;
pub(crate) use requests::{Requester, Requests};
pub(crate) use revocations::ListExchange;
pub(crate) use sync::{Sync, SyncStep};
pub(crate) use uploads::{Busy, Uploads};
