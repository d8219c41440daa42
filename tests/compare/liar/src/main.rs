//! Counts how many of 100 members are seen as live during a one-minute attack by one member, in
//! both SWIM and Ifrit. Writes the README chart and prints the results for five seeds: `cargo run
//! --release --manifest-path tests/compare/Cargo.toml --bin liar`

mod ifrit;
mod picture;
mod swim;

use anyhow::Result;
use std::{fs, ops::Range};

const MEMBERS: usize = 100;
/// Time range of the attack, in seconds.
const LIE: Range<usize> = 30..90;
/// Duration of a run, in seconds.
const END: usize = 390;
const PICTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/images/liar.svg");

/// Number of live members in each correct member's view (including itself), sampled once per
/// second.
type Views = Vec<Vec<usize>>;

fn main() -> Result<()> {
    for seed in 1..=5 {
        let (swim, (ifrit, accused)) = (swim::run(seed, true)?, ifrit::run(seed)?);
        if seed == 1 {
            println!("SWIM, no attacker: {}", summary(&swim::run(seed, false)?));
            println!("SWIM, no attacker: each member sends {} B/s", swim::idle_traffic(seed)?);
            fs::write(PICTURE, picture::draw(&swim, &ifrit))?;
        }
        println!("SWIM, seed {seed}: {}", summary(&swim));
        println!("Ifrit, seed {seed}: {}, {accused} accusations seen", summary(&ifrit));
    }
    Ok(())
}

fn summary(views: &Views) -> String {
    let during_attack: Vec<usize> = views[LIE].concat();
    let mean = during_attack.iter().sum::<usize>() as f64 / during_attack.len() as f64;
    let smallest = views.iter().flatten().min().expect("views are not empty");
    let incomplete = |sizes: &Vec<usize>| sizes.iter().any(|size| *size < MEMBERS);
    let healed = match views.iter().rposition(incomplete) {
        None => "always complete".into(),
        Some(last) if last + 1 == END => "incomplete at the end".into(),
        Some(last) => {
            format!("recovered {} s after the attack", (last + 1).saturating_sub(LIE.end))
        }
    };
    format!("mean view size during the attack {mean:.1}, minimum {smallest}, {healed}")
}
