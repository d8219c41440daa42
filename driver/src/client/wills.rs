//! Tells the cluster at once that a member's process has died, so that no calls are sent to it.
//!
//! Peers need about 3 s to detect a crash by themselves. A member with a
//! [data directory](crate::Builder::data_dir) therefore signs *wills* in advance, which say that its
//! process has exited. Any process on the same host that outlives it can send one, without the key.
//! If the whole machine or container stops, peers detect that as they would without a will.
//!
//! | your program runs | send the will with |
//! |---|---|
//! | under systemd | `ExecStopPost=-ifrit will --dir DIR` |
//! | under a supervisor of your own | [`publish_will`] |
//! | on its own | a second copy of itself, as follows |
//!
//! The copy waits for the end of its standard input, which comes when the program exits for any
//! reason. Call this function first in `main`, and keep its result until `main` returns.
//!
//! ```no_run
//! use ifrit_driver::wills::{Cause, publish_will_if_crashed};
//! use std::{env, io, process::{self, Child, Command, Stdio}};
//!
//! fn report_crashes(dir: &str) -> io::Result<Child> {
//!     if env::var_os("SEND_WILL").is_some() {
//!         io::copy(&mut io::stdin(), &mut io::sink())?;
//!         publish_will_if_crashed(dir.as_ref(), Cause::Other)?;
//!         process::exit(0);
//!     }
//!     let mut copy = Command::new(env::current_exe()?);
//!     copy.args(env::args_os().skip(1)).env("SEND_WILL", "1").stdin(Stdio::piped()).spawn()
//! }
//! ```

pub use crate::store::{exit_cause, publish_will, publish_will_if_crashed};
pub use ifrit_core::records::Cause;
