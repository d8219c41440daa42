//! Verifies that ifrit-core does not need an operating system. This program links it without std,
//! then signs, verifies, parses and creates a member. It exits with 45 on success and 101 on panic;
//! any other code identifies the failed check.
//!
//! If ifrit-core or one of its dependencies linked std, compilation would fail with a duplicate
//! `panic_impl` (E0152). libc is linked only for startup and exit.
#![no_std]
#![no_main]

extern crate alloc;

mod heap;
mod proof;

/// Exit code for success. Unlike 0, it is unlikely to occur by accident.
const SUCCESS: i32 = 45;

#[link(name = "c")]
unsafe extern "C" {
    fn exit(code: i32) -> !;
}

#[unsafe(no_mangle)]
extern "C" fn main(_argc: i32, _argv: *const *const u8) -> i32 {
    match proof::all() {
        Ok(()) => SUCCESS,
        Err(failed) => failed,
    }
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    // SAFETY: libc's exit accepts any code and does not return.
    unsafe { exit(101) }
}

// The precompiled `alloc` crate supports unwinding and references these two symbols. They are never
// called with `panic = "abort"`.
#[unsafe(no_mangle)]
extern "C" fn rust_eh_personality() {}
#[unsafe(no_mangle)]
extern "C" fn _Unwind_Resume() {}
