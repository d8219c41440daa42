//! Cross-crate tests. They form a single binary, so that they are linked once
//! and run in parallel.

mod attacks;
mod checks;
mod compatibility;
mod docs;
mod regressions;
mod vectors;
