//! Keys, certificates and invites. This module performs no I/O: `ifrit_driver::store` reads and
//! writes the files.

pub(crate) mod authority;
pub(crate) mod identity;
pub(crate) mod invite;
pub(crate) mod verifier;

#[cfg(not(any(feature = "rustls-ring", feature = "rustls-aws-lc-rs")))]
compile_error!("enable the feature `rustls-ring` or `rustls-aws-lc-rs`");
#[cfg(all(feature = "rustls-aws-lc-rs", not(feature = "rustls-ring")))]
pub use rustls::crypto::aws_lc_rs as suites;
#[cfg(feature = "rustls-ring")]
pub use rustls::crypto::ring as suites;

pub use self::{
    authority::{Authority, AuthorityError, CsrError, generate_csr, requested_key},
    identity::{Identity, IdentityError, generate_key, pem, random, root_pem},
    invite::{Admission, Invite, InviteError, PlatformToken},
    verifier::RingVerifier,
};
