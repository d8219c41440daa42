//! Runs the tests of the example `cache`. With `test = true`, Cargo would not build the program, which the command's
//! tests run.

#[path = "../examples/cache.rs"]
#[expect(dead_code, reason = "the tests do not call `main`")]
mod cache;
