//! The crypto provider that the features select.
//!
//! `backend` is its library, and `suites` is rustls's module for it. aws-lc-rs follows the API of
//! ring, so the same code serves both.

cfg_select! {
    feature = "rustls-aws-lc-rs" => {
        pub use aws_lc_rs as backend;
        pub(crate) use rustls::crypto::aws_lc_rs as suites;
    }
    feature = "rustls-ring" => {
        pub use ring as backend;
        pub(crate) use rustls::crypto::ring as suites;
    }
    _ => {
        compile_error!("enable the feature `rustls-aws-lc-rs` or `rustls-ring`");
    }
}
