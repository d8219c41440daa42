//! Lints for the structure of the workspace. They say nothing about the product's behaviour, so
//! they run only on request: `cargo test --workspace --test lint`.

mod clippy;
mod deploy;
mod imports;
mod names;
mod supply;
