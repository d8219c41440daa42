//! Checks which crates each package links. Licences, bans and sources are checked by cargo-deny
//! (`.deny.toml`).

use std::{collections::BTreeSet, process::Command};

/// Runs `cargo tree`, and returns one line for each crate: its name, version and features.
fn cargo_tree(args: &[&str]) -> String {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--color", "never", "--prefix", "none", "--format", "{p} {f}"])
        .args(args)
        .current_dir(ifrit_tests::root())
        .output()
        .expect("failed to run cargo");
    assert!(output.status.success(), "cargo tree: {}", String::from_utf8_lossy(&output.stderr));

    String::from_utf8_lossy(&output.stdout).replace(" (*)", "")
}

/// Returns the crates that a user of `package` links with `features`. Features enabled by other
/// workspace members do not count.
fn tree(package: &str, features: &str) -> Vec<String> {
    let tree = cargo_tree(&["--edges", "normal", "--package", package, "--features", features]);
    assert!(
        !tree.split([' ', ',', '\n']).any(|feature| feature == "testing"),
        "{package} enables test hooks: {tree}"
    );
    tree.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect()
}

#[test]
fn layers_depend_only_on_lower_layers() {
    for (package, forbidden) in [
        // The core uses no clock, socket, OS randomness or higher layer.
        (
            "ifrit-core",
            &[
                "getrandom",
                "rand",
                "tokio",
                "smol",
                "rustls",
                "quinn-proto",
                "aws-lc-rs",
                "ring",
                "ifrit-node",
            ][..],
        ),
        // The node performs no I/O.
        (
            "ifrit-node",
            &[
                "ifrit-driver",
                "tempfile",
                "rustix",
                "redb",
                "socket2",
                "quinn-udp",
                "mio",
                "httparse",
                "hyper",
                "tokio",
                "smol",
                "futures-util",
            ],
        ),
        // The driver needs no runtime, and no futures without the `driver` feature.
        (
            "ifrit-driver",
            &["tokio", "smol", "async-io", "futures-util", "futures-channel", "ifrit"],
        ),
        // Simulated services may use tokio, but the simulator needs no driver.
        ("ifrit-sim", &["smol", "async-io", "ifrit", "ifrit-smol"]),
        ("ifrit", &["smol", "async-io", "clap", "ifrit-smol", "ifrit-sim"]),
        ("ifrit-smol", &["tokio", "clap", "ifrit", "ifrit-sim"]),
    ] {
        let tree = tree(package, "");
        assert_eq!(tree.first().map(String::as_str), Some(package));
        let found: Vec<_> =
            forbidden.iter().filter(|name| tree.iter().any(|line| line == *name)).collect();
        assert!(found.is_empty(), "{package} links {found:?}");
    }
}

/// An application that embeds a member usually runs no CA, and may use a different metrics library.
#[test]
fn default_features_link_no_database_or_metrics() {
    let links = |package, features, name| tree(package, features).iter().any(|line| line == name);
    for package in ["ifrit-node", "ifrit", "ifrit-smol"] {
        for name in ["redb", "prometheus-client"] {
            assert!(!links(package, "", name), "{package} links {name}");
        }
    }
    assert!(!links("ifrit", "ca", "jsonwebtoken") && links("ifrit", "tokens", "jsonwebtoken"));
    // The simulator is only a dependency of tests, and runs the real CA.
    assert!(!links("ifrit-sim", "", "prometheus-client"));
    assert!(!links("ifrit-driver", "driver", "redb"), "the driver must not link the CA");
    assert!(
        links("ifrit-smol", "ca", "redb") && !links("ifrit-smol", "ca", "tokio"),
        "the CA must run on smol"
    );
    assert!(links("ifrit-ca", "", "redb") && links("ifrit-cli", "", "redb"));
    assert!(links("ifrit", "metrics", "prometheus-client"));
}

#[test]
fn each_provider_links_only_its_own_library() {
    const LIBRARIES: [&str; 5] = ["aws-lc-rs", "ring", "rsa", "p384", "ed25519-dalek"];
    let libraries = |args: &[&str]| {
        let tree = cargo_tree(&[&["--edges", "normal"], args].concat());
        let names: BTreeSet<_> = tree.lines().filter_map(|line| line.split(' ').next()).collect();
        LIBRARIES.into_iter().filter(|name| names.contains(name)).collect::<Vec<_>>()
    };

    assert_eq!(libraries(&["--workspace"]), ["aws-lc-rs"]);
    for package in ["ifrit", "ifrit-smol", "ifrit-sim"] {
        for library in ["aws-lc-rs", "ring"] {
            let features = format!("tokens,rustls-{library}");
            let args = ["--package", package, "--no-default-features", "--features", &features];
            assert_eq!(libraries(&args), [library], "{package}");
        }
    }
}

/// A crate that gains a feature in tests is compiled twice, and so is everything that depends on
/// it.
#[test]
fn tests_reuse_the_build_of_the_binaries() {
    let for_binaries = cargo_tree(&["--workspace", "--edges", "no-dev"]);
    let for_tests = cargo_tree(&["--workspace"]);

    let for_tests: BTreeSet<_> = for_tests.lines().collect();
    let rebuilt: BTreeSet<_> =
        for_binaries.lines().filter(|line| !for_tests.contains(line)).collect();
    assert!(rebuilt.is_empty(), "add the tests' features to tests/Cargo.toml: {rebuilt:#?}");
}
