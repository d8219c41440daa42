//! Data structures that implement no protocol rule.

pub(crate) mod duplicates;
pub(crate) mod id_map;
pub(crate) mod rate_limit;
pub(crate) mod read;

/// Implements `Debug` as `Display` for error types, because that is how Rust prints the error that
/// `main` returns.
#[doc(hidden)]
#[macro_export]
macro_rules! debug_as_display {
    ($($error:ty),+ $(,)?) => {$(
        impl core::fmt::Debug for $error {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                core::fmt::Display::fmt(self, f)
            }
        }
    )+};
}
