//! Keys, certificates and invites. This module performs no I/O: `ifrit_driver::store` reads and
//! writes the files.

pub(crate) mod authority;
pub(crate) mod identity;
pub(crate) mod invite;
pub(crate) mod verifier;

cfg_select! {
    feature = "rustls-aws-lc-rs" => {
        pub(crate) use rustls::crypto::aws_lc_rs as suites;
    }
    feature = "rustls-ring" => {
        pub(crate) use rustls::crypto::ring as suites;
    }
    _ => {
        compile_error!("enable the feature `rustls-aws-lc-rs` or `rustls-ring`");
    }
}

pub use self::{
    authority::{Authority, AuthorityError, CsrError, generate_csr, requested_key},
    identity::{Identity, IdentityError, generate_key, pem, random, root_pem},
    invite::{Admission, Invite, InviteError, PlatformToken},
    verifier::RingVerifier,
};
