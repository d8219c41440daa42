//! An embedded certificate authority (feature `ca`) that admits members with a valid invite.
//!
//! ```
//! use ifrit_smol::{builder, ca};
//!
//! # smol::block_on(async {
//! # let dir = tempfile::tempdir()?;
//! # let dir = dir.path();
//! // Creates the cluster on first use.
//! let ca = ca::serve(dir.join("ca"), "127.0.0.1:0").await?;
//! let mut members = Vec::new();
//! for n in 0..3 {
//!     let invite = ca.invite().await?;
//!     members.push(builder().data_dir(dir.join(format!("member-{n}"))).invite(invite).start().await?);
//! }
//! members[2].joined().await?;
//! # for member in &members {
//! #     member.stop().await?;
//! # }
//! ca.stop().await;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # }).expect("example failed");
//! ```
//!
//! Members need the CA only to enrol and to renew their certificates. The command `ifrit ca` can
//! use the CA's directory while your program is not running. See [`builder`] for more options.

#[doc(inline)]
pub use ifrit_ca::{
    Ca, CaError, CaErrorKind, ServeError, Server, ServerBuilder, Trust, TrustRule, builder, serve,
};
