//! Collects the panics of simulated application code. Runtimes and handlers catch them, so only the
//! panic hook sees them all.

use std::{cell::RefCell, panic, sync::Once};

thread_local! {
    /// The panics so far, while [`collect`] is running on this thread.
    static CAUGHT: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Runs `work`, and returns the messages of the panics that were caught inside it.
pub(crate) fn collect<T>(work: impl FnOnce() -> T) -> (T, Vec<String>) {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            // The thread may be shutting down, in which case nothing is being collected.
            _ = CAUGHT.try_with(|caught| {
                if let Some(messages) = caught.borrow_mut().as_mut() {
                    messages.push(info.to_string());
                }
            });
            previous(info);
        }));
    });

    CAUGHT.set(Some(Vec::new()));
    let output = work();
    (output, CAUGHT.take().unwrap_or_default())
}
