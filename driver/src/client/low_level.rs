//! The layers below the [`Client`](super::Client), for [`Diagnostics::query`](crate::client::diagnostics::Diagnostics::query), manual enrolment
//! and other runtimes. Most applications need none of this.

pub use crate::{clock::Clock, driver, enrol, store};
pub use ifrit_core::{self, view::View};
pub use ifrit_node::{self, Node};
