//! Keys, certificates and invites. This module performs no I/O: `ifrit_driver::store` reads and
//! writes the files.

pub(crate) mod authority;
pub(crate) mod identity;
pub(crate) mod invite;
pub(crate) mod provider;
pub(crate) mod verifier;

pub use self::{
    authority::{Authority, AuthorityError, CsrError, generate_csr, requested_key},
    identity::{Identity, IdentityError, generate_key, pem, random, root_pem},
    invite::{Admission, Invite, InviteError, PlatformToken},
    verifier::RingVerifier,
};
