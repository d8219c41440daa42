//! Switches between the bugs of `bugs.toml`. This file becomes a module of the core, but only in
//! the copy that `plant` makes. [`plant`] or the variable `IFRIT_BUG` selects the bug that is
//! active in the process.

use std::{
    env,
    string::String,
    sync::{LazyLock, RwLock},
};

/// Plants a bug, as a statement before or after the correct code.
///
/// - `planted!(Bug => wrong)` runs `wrong` if the bug is active, and
///   `planted!(Bug if condition => wrong)` only if the condition holds too.
/// - `planted!(Bug => let name = wrong)` replaces the value of the variable `name` if the bug is
///   active.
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

static PLANTED: LazyLock<RwLock<Option<String>>> =
    LazyLock::new(|| RwLock::new(env::var("IFRIT_BUG").ok()));

/// Activates `bug` in the whole process, and deactivates any other bug.
pub fn plant(bug: Option<String>) {
    *PLANTED.write().expect("never poisoned") = bug;
}

/// Returns `true` if `bug` is active.
pub fn is_on(bug: &str) -> bool {
    PLANTED.read().expect("never poisoned").as_deref() == Some(bug)
}
