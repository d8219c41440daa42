//! Replays the corpus, which contains inputs that increase coverage and inputs that previously
//! caused a failure.

use std::{fs, panic::catch_unwind, path::Path};

#[test]
fn corpus_replays_without_panic() {
    for (name, run) in ifrit_fuzz::TARGETS {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(name);
        let files = fs::read_dir(&dir).unwrap_or_else(|error| panic!("{}: {error}", dir.display()));
        let mut count = 0;
        for file in files {
            let path = file.expect("directory entry is readable").path();
            if !path.is_file() {
                continue;
            }
            let bytes = fs::read(&path).expect("corpus file is readable");
            assert!(catch_unwind(|| run(&bytes)).is_ok(), "{name} panicked on {}", path.display());
            count += 1;
        }
        assert!(count > 0, "{name} has no corpus");
    }
}
