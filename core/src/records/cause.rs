//! Causes of ungraceful process termination (R21).

use core::fmt;
use serde::{Deserialize, Serialize};

/// The reason a process terminated, as reported by its host. Serialised in JSON as `{"signal":9}`,
/// `{"exit":101}`, `"out-of-memory"` or `"other"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// Killed by the given signal.
    Signal(u8),
    /// Exited with the given code.
    Exit(u8),
    /// Killed by the kernel's OOM killer.
    OutOfMemory,
    /// Any other cause.
    Other,
}

impl Cause {
    /// The causes for which each member signs a will. A cause's position in this list determines
    /// the will's number. The list is limited to causes that are common in practice, because each
    /// one costs a signature.
    pub const SIGNED: [Self; 14] = [
        Self::Other,
        Self::OutOfMemory,
        Self::Signal(9),
        Self::Signal(15),
        // Crashes: SIGQUIT, SIGILL, SIGABRT, SIGBUS, SIGFPE, SIGSEGV and SIGSYS.
        Self::Signal(3),
        Self::Signal(4),
        Self::Signal(6),
        Self::Signal(7),
        Self::Signal(8),
        Self::Signal(11),
        Self::Signal(31),
        // General error, invalid input and Rust panic.
        Self::Exit(1),
        Self::Exit(2),
        Self::Exit(101),
    ];

    /// Number of epochs reserved for wills above each note (R21).
    pub(crate) const WILLS: u64 = Self::SIGNED.len() as u64;

    /// Returns the entry of [`Cause::SIGNED`] under which this cause is reported.
    pub fn signed(self) -> Self {
        if Self::SIGNED.contains(&self) { self } else { Self::Other }
    }

    pub(crate) fn encode(self) -> [u8; Self::LEN] {
        match self {
            Self::Other => [0, 0],
            Self::Signal(number) => [1, number],
            Self::Exit(code) => [2, code],
            Self::OutOfMemory => [3, 0],
        }
    }

    /// Decodes a cause. Unknown causes from later versions map to `Other`.
    pub(super) fn decode(bytes: [u8; Self::LEN]) -> Self {
        match bytes {
            [1, number] => Self::Signal(number),
            [2, code] => Self::Exit(code),
            [3, _] => Self::OutOfMemory,
            _ => Self::Other,
        }
    }

    /// Encoded size in bytes.
    pub(crate) const LEN: usize = 2;
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Signal(number) => write!(f, "killed by signal {number}"),
            Self::Exit(code) => write!(f, "exit code {code}"),
            Self::OutOfMemory => f.write_str("killed by the OOM killer"),
            Self::Other => f.write_str("process terminated"),
        }
    }
}
