//! An in-process cluster for testing your application (feature `ca`).
//!
//! ```
//! use ifrit::testing;
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = testing::cluster_with(3, |n, builder| {
//!     builder.handlers(ifrit::Handlers::new().on_request(move |_, _| async move { Ok(format!("I am {n}")) }).concurrency(64))
//! })
//! .await?;
//! let [first, second, _] = cluster.members() else { unreachable!() };
//! assert_eq!(first.request(second.id(), "who are you?").await?, "I am 1");
//! cluster.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! Use [`Client::abort`](crate::Client::abort) to crash a member and [`LocalCluster::ca`] to admit
//! additional members.

use crate::Tokio;

ifrit_ca::clusters_for!(Tokio);
