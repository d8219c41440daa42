//! Runs the tests of the examples. With `test = true`, Cargo would not build their programs,
//! which the command's tests run.

#[path = "../examples/cache.rs"]
#[expect(dead_code, reason = "the tests do not call `main`")]
mod cache;

#[path = "../examples/replicated_register.rs"]
#[expect(dead_code, reason = "the tests do not call `main`")]
mod replicated_register;

#[path = "../examples/simple_cache.rs"]
#[expect(dead_code, reason = "the tests do not call `main`")]
mod simple_cache;
