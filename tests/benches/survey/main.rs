//! Times each feature through each interface at two sizes, and prints the growth of its CPU time.
//!
//! `cargo bench --bench survey [-- [PART]... [SCALE]]`. The parts are `ca`, `keys`, `simulated` and
//! `loopback`. `SCALE` multiplies the numbers of members. Set `TMPDIR=/dev/shm` to leave out the disk.

mod ca;
mod keys;
mod loopback;
mod simulated;

use rustix::time::{ClockId, clock_gettime};
use std::{env, hint::black_box, time::Duration};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The CPU time of each feature at one size, in microseconds.
type Costs = Vec<(&'static str, f64)>;

/// Returns the CPU time of all threads, in microseconds.
fn cpu() -> f64 {
    let time = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime));
    time.expect("CPU time is not negative").as_secs_f64() * 1e6
}

/// Returns the mean CPU time of `calls` calls, each of which gets its number.
fn each<T>(calls: usize, mut call: impl FnMut(usize) -> T) -> f64 {
    let began = cpu();
    (0..calls).for_each(|number| drop(black_box(call(number))));
    (cpu() - began) / calls as f64
}

fn table(title: &str, sizes: [usize; 2], measure: impl Fn(usize) -> Result<Costs>) -> Result {
    let [small, large] = sizes;
    println!("\n| {title}, µs | {small} | {large} | growth |\n|---|---|---|---|");
    for ((feature, small), (_, large)) in measure(small)?.into_iter().zip(measure(large)?) {
        println!("| {feature} | {small:.2} | {large:.2} | {:.1} |", large / small);
    }
    Ok(())
}

fn main() -> Result {
    let args = Vec::from_iter(env::args().skip(1).filter(|arg| arg != "--bench"));
    let (scale, parts): (Vec<_>, Vec<_>) = args.iter().partition(|arg| arg.parse::<f64>().is_ok());
    let scale: f64 = scale.first().map_or(Ok(1.0), |scale| scale.parse())?;
    let members = |small: f64| [small, small * 10.0].map(|count| (count * scale) as usize);

    let all = ["ca", "keys", "simulated", "loopback"];
    let parts =
        if parts.is_empty() { all.to_vec() } else { parts.iter().map(|it| &***it).collect() };
    for part in parts {
        match part {
            "ca" => table("the CA, by members", members(300.0), ca::measure)?,
            "keys" => table("`Snapshot`, by members", members(100.0), keys::measure)?,
            "simulated" => {
                table("`Client` in `Simulation`, by members", members(8.0), simulated::calls)?;
                table("scenarios, by members", members(6.0), simulated::scenarios)?;
            }
            "loopback" => {
                table("both ends on loopback, by bytes", [1024, 65_536], loopback::by_size)?;
                table("both ends on loopback, by calls at once", [160, 1600], loopback::by_load)?;
            }
            _ => return Err(format!("unknown part {part}: choose from {all:?}").into()),
        }
    }
    Ok(())
}
