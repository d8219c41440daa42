//! The command's tests list the deployment files by name, so that a stray file does not fail them.

use ifrit_tests::{read, root};
use std::{fs, io};

#[test]
fn every_deployment_file_is_tested() -> io::Result<()> {
    for (dir, test) in [
        ("discovery", "programs.rs"),
        ("discovery", "operating.rs"),
        ("docker", "operating.rs"),
        ("kubernetes", "operating.rs"),
        ("systemd", "operating.rs"),
    ] {
        let source = read(format!("cli/tests/{test}"));
        for entry in fs::read_dir(root().join("cli/deploy").join(dir))? {
            let name = entry?.file_name().display().to_string();
            assert!(source.contains(&name), "list {dir}/{name} in cli/tests/{test}");
        }
    }
    Ok(())
}
