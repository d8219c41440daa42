//! The documents, fixtures and tables of the repository agree with the code.

mod checks;
mod compatibility;
mod docs;
mod vectors;
