//! Planted bugs and coverage marks, used to verify that the tests detect errors.
//!
//! Both are compiled in only with `--cfg ifrit_bug`. Such a build contains every bug, and `plant`
//! or `IFRIT_BUG` selects the one that is active in the process. `sim/tests/bugs` lists which test
//! detects each bug of the core, and `.ci/bugs` does so for the other crates.

/// Plants a bug, as a one-line statement before or after the correct code. It expands to nothing in
/// normal builds.
///
/// - `planted!(Bug => wrong)` runs `wrong` if the bug is active, and `planted!(Bug if condition =>
///   wrong)` only if the condition holds too.
/// - `planted!(Bug => let name = wrong)` replaces the value of the variable `name` if the bug is
///   active.
#[cfg(not(ifrit_bug))]
#[doc(hidden)]
#[macro_export]
macro_rules! planted {
    ($bug:ident $($wrong:tt)*) => {};
}

/// Records that this point is reached. A no-op in normal builds.
#[cfg(not(ifrit_bug))]
#[doc(hidden)]
#[macro_export]
macro_rules! mark {
    ($mark:ident) => {
        ()
    };
}

#[cfg(ifrit_bug)]
#[doc(hidden)]
#[macro_export]
macro_rules! planted {
    ($bug:ident => let $name:ident = $wrong:expr) => {
        let $name = if $crate::planted::is_on(stringify!($bug)) { $wrong } else { $name };
    };
    ($bug:ident $(if $condition:expr)? => $wrong:expr) => {
        if $crate::planted::is_on(stringify!($bug)) $(&& $condition)? {
            $wrong;
        }
    };
}

#[cfg(ifrit_bug)]
#[doc(hidden)]
#[macro_export]
macro_rules! mark {
    ($mark:ident) => {
        $crate::planted::reached(stringify!($mark))
    };
}

#[cfg(ifrit_bug)]
pub use on::*;

#[cfg(ifrit_bug)]
mod on {
    use std::{
        collections::BTreeSet,
        env,
        string::String,
        sync::{LazyLock, Mutex, RwLock},
    };

    static PLANTED: LazyLock<RwLock<Option<String>>> =
        LazyLock::new(|| RwLock::new(env::var("IFRIT_BUG").ok()));
    static REACHED: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());

    /// Activates `bug` process-wide and deactivates any other bug.
    pub fn plant(bug: Option<String>) {
        *PLANTED.write().expect("never poisoned") = bug;
    }

    /// Returns `true` if `bug` is active.
    pub fn is_on(bug: &str) -> bool {
        PLANTED.read().expect("never poisoned").as_deref() == Some(bug)
    }

    /// Records that `mark` was reached.
    pub fn reached(mark: &'static str) {
        REACHED.lock().expect("never poisoned").insert(mark);
    }

    /// Returns `true` if `mark` was reached since the last call.
    pub fn take_mark(mark: &str) -> bool {
        REACHED.lock().expect("never poisoned").remove(mark)
    }
}
