//! Cross-crate tests. No other crate depends on this one.
//!
//! ```text
//!   conformance   each scenario runs over real sockets on both ifrit-tokio and ifrit-smol
//!   golden        a transcript of a small network for each rule; see tests/golden/*.txt
//!   vectors       byte-exact test vectors for CA-issued certificates
//!   attacks       hostile input to one core
//!   compatibility the files and wire examples of earlier releases (COMPATIBILITY.md)
//!   docs          documentation checks: the README example, links, tests named in the rule table
//!   supply        the dependencies allowed in each crate
//!   tidy          project conventions that no other tool checks (CONTRIBUTING.md)
//! ```
//!
//! `nostd/` is a separate workspace that links ifrit-core without std, and verifies that this check
//! can fail. `fuzz/` is a separate crate that feeds arbitrary bytes to all parsers and keeps
//! previously failing inputs. `compare/` is another workspace that compares Ifrit with foca,
//! chitchat and serf (including under attack) and with quinn and gRPC. See `BENCHMARKS.md` for the
//! results.

/// Runs the examples in the crate READMEs as doctests. They are tested here because all crates are
/// available.
#[cfg(doctest)]
#[doc = include_str!("../../core/README.md")]
#[doc = include_str!("../../driver-tokio/README.md")]
#[doc = include_str!("../../driver-smol/README.md")]
mod readmes {}
