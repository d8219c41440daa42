//! Coverage marks, with which `tests/bugs` checks that generated scenarios reach each branch of the
//! rules.
//!
//! They are compiled only with `--cfg ifrit_marks`.

/// Records that this point is reached. Does nothing in a normal build.
#[cfg(not(ifrit_marks))]
#[doc(hidden)]
#[macro_export]
macro_rules! mark {
    ($mark:ident) => {
        ()
    };
}

#[cfg(ifrit_marks)]
#[doc(hidden)]
#[macro_export]
macro_rules! mark {
    ($mark:ident) => {
        $crate::marks::reached(stringify!($mark))
    };
}

#[cfg(ifrit_marks)]
pub use on::*;

#[cfg(ifrit_marks)]
mod on {
    use std::{collections::BTreeSet, sync::Mutex};

    static REACHED: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());

    /// Records that `mark` was reached.
    pub fn reached(mark: &'static str) {
        REACHED.lock().expect("never poisoned").insert(mark);
    }

    /// Returns `true` if `mark` was reached since the last call.
    pub fn take_mark(mark: &str) -> bool {
        REACHED.lock().expect("never poisoned").remove(mark)
    }
}
