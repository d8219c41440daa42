//! Per-thread CPU time, which is unaffected by other load on the machine.

use std::time::Duration;

pub(crate) fn cpu() -> Duration {
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat")
        .expect("this benchmark requires Linux");
    let nanos = stat.split(' ').next().and_then(|nanos| nanos.parse().ok());
    Duration::from_nanos(nanos.expect("first schedstat field is the CPU time in nanoseconds"))
}
