//! Integration tests for the `ifrit` command, built as a single binary so that they link once and
//! run in parallel.

mod api;
mod backup_and_recovery;
mod bad_input;
mod ca;
mod ca_crash;
mod checks;
mod cluster;
mod common;
mod compatibility;
mod config;
mod consul;
mod demo;
mod disk;
mod examples;
mod host_faults;
mod identity;
mod kill;
mod metrics;
mod namespaces;
mod open;
mod operating;
mod programs;
mod record;
mod revoke;
mod rotate;
mod saved_files;
mod secrets;
mod services;
mod supervisor;
mod systemd;
mod tokens;
mod tools;
mod transitions;
mod waiting;
