//! Logs why the core decides as it does. Never pass a key, a nonce, a will or the application's
//! data.

/// Logs a message at the debug level, if the feature `tracing` is enabled.
macro_rules! debug {
    ($($message:tt)*) => {{
        #[cfg(feature = "tracing")]
        tracing::debug!($($message)*);

        // This keeps the arguments in use, without evaluating them.
        #[cfg(not(feature = "tracing"))]
        if false {
            _ = format_args!($($message)*);
        }
    }};
}
