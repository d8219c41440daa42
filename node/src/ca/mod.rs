//! A certificate authority with a database: invites, issued certificates and revocations.
//!
//! [`Ca`] stores these and signs with an [`Authority`](crate::pki::Authority). [`Service`] answers members and those who want to
//! enrol, without I/O. [`serve`] runs a [`Server`] around them: a program has a CA in one line, and `ifrit ca
//! serve` uses the same.
//!
//! Members do not need this module. It exists only with the feature `ca`.

mod database;
mod error;
mod heard;
mod http;
mod invites;
mod issue;
mod lists;
mod reach;
mod revoke;
mod rotate;
mod rows;
#[expect(
    clippy::disallowed_methods,
    reason = "it waits on sockets, with deadlines, and hands the time to the CA"
)]
mod server;
mod service;
mod tls;

pub use self::{
    database::{AUDIT_MAX, Ca, MEMBER_VALIDITY},
    error::{CaError, Refusal},
    invites::{INVITE_MEMORY, InviteRow, InviteState, invite_id},
    issue::Enrolled,
    lists::{Holds, IssuedRow, LogRow},
    revoke::{list_from_pem, list_to_pem},
    rotate::Rotated,
    server::{Builder, ServeError, Server, builder, serve, wall},
    service::{Answer, BODY_MAX, BURST, REFILL, Service},
};
use std::time::Duration;

/// Name of the database in the CA's directory.
pub const DATABASE_FILE: &str = "ca.redb";
/// Invites that are remembered. More than anyone needs, and few enough to read all of them quickly.
pub const INVITES_MAX: u64 = 10_000;
/// The shortest time for which both roots are accepted. Members renew within half of it.
pub const OVERLAP_MIN: Duration = Duration::from_secs(10);
