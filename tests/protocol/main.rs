//! The protocol in the simulator: its rules, attacks on it, and recovery from faults.

mod attacks;
mod deployments;
mod enumeration;
mod hostile;
mod recovery;
mod regressions;
mod rules;
mod strategies;
