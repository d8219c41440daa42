//! An in-process network for testing your application (feature `ca`).
//!
//! ```
//! use ifrit_smol::testing;
//!
//! # smol::block_on(async {
//! let network = testing::network_with(3, |n, builder| {
//!     builder.handlers(ifrit_smol::Handlers::new().on_request(move |_, _| async move { Ok(format!("I am {n}")) }))
//! })
//! .await?;
//! let [first, second, _] = network.members() else { unreachable!() };
//! assert_eq!(first.request(second.id(), "who are you?").await?, "I am 1");
//! network.stop().await;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # }).expect("example failed");
//! ```
//!
//! Use [`Client::abort`](crate::Client::abort) to crash a member and [`LocalNetwork::ca`] to admit
//! additional members.

use crate::Smol;

ifrit_ca::networks_for!(Smol);
