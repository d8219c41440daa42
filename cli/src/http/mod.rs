//! HTTP/1.1 over TCP and Unix sockets, shared by all of the command's servers and clients.

pub(crate) mod client;
mod error;
pub(crate) mod extract;
pub(crate) mod server;
pub(crate) mod tls;
pub(crate) mod token;

pub(crate) use error::{ApiError, ErrorBody};
