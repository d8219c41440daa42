//! Keys, certificates and invites. This module performs no I/O: [`store`](crate::store) reads and
//! writes the files.

pub(crate) mod authority;
pub(crate) mod identity;
pub(crate) mod invite;
pub(crate) mod verifier;

pub use self::{
    authority::{
        Authority, AuthorityError, CSR_MAX, CsrError, ROOT_VALIDITY, SERVICE_NAME, generate_csr,
        requested_key,
    },
    identity::{Identity, IdentityError, generate_key, pem, random, root_pem},
    invite::{INVITE_MAX, INVITE_MEMBERS_MAX, Invite, InviteError, SECRET_LEN},
    verifier::RingVerifier,
};
