//! The arguments of [`Diagnostics::query`](super::diagnostics::Diagnostics::query) and
//! [`Diagnostics::wait_for`](super::diagnostics::Diagnostics::wait_for). For more of the lower
//! layers, depend on `ifrit-core`, `ifrit-node` or `ifrit-driver`.

pub use ifrit_core::view::View;
pub use ifrit_node::Node;
