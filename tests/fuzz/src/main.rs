//! libFuzzer entry point, built by `tests/fuzz/run`. Runs the target named by the `TARGET`
//! environment variable.
#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(init: { target(); }, |bytes: &[u8]| target()(bytes));

#[cfg(fuzzing)]
fn target() -> ifrit_fuzz::Target {
    static TARGET: std::sync::OnceLock<ifrit_fuzz::Target> = std::sync::OnceLock::new();
    *TARGET.get_or_init(|| {
        let name = std::env::var("TARGET").expect("tests/fuzz/run sets TARGET");
        ifrit_fuzz::target(&name).expect("TARGET names a known target")
    })
}

/// Prints the target names when built without libFuzzer.
#[cfg(not(fuzzing))]
fn main() {
    for (name, _) in ifrit_fuzz::TARGETS {
        println!("{name}");
    }
}
