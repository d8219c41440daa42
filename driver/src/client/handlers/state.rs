//! The states of a group of [`Handlers`](super::Handlers), with which the compiler checks that a request
//! handler has a concurrency. Programs need not name them.

/// The group has both a request handler and a concurrency, or neither.
#[derive(Debug)]
pub enum Complete {}

/// The group has a concurrency, so a request handler completes it.
#[derive(Debug)]
pub enum AwaitsRequestHandler {}

/// The group has a request handler. Add a call to [`concurrency`](super::Handlers::concurrency).
#[derive(Debug)]
pub enum MustCallConcurrency {}

/// A state, and the states that follow it.
pub trait HandlerState: Send + Sync + 'static {
    /// The state after [`on_request`](super::Handlers::on_request).
    type WithRequest: HandlerState;
    /// The state after [`concurrency`](super::Handlers::concurrency).
    type WithConcurrency: HandlerState;
}

impl HandlerState for Complete {
    type WithRequest = MustCallConcurrency;
    type WithConcurrency = AwaitsRequestHandler;
}

impl HandlerState for AwaitsRequestHandler {
    type WithRequest = Complete;
    type WithConcurrency = Self;
}

impl HandlerState for MustCallConcurrency {
    type WithRequest = Self;
    type WithConcurrency = Complete;
}

/// A state in which no request handler lacks its concurrency.
#[diagnostic::on_unimplemented(
    message = "a request handler must state its concurrency",
    label = "add `.concurrency(n)` to these handlers",
    note = "n is the number of calls that keeps the handler's CPU cores or database connections busy"
)]
pub trait Registrable: HandlerState {}

#[diagnostic::do_not_recommend]
impl Registrable for Complete {}
#[diagnostic::do_not_recommend]
impl Registrable for AwaitsRequestHandler {}
