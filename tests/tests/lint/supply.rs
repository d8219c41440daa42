//! Checks which crates each package links. Licences, bans and sources are checked by cargo-deny
//! (`deny.toml`).

use std::process::Command;

/// Returns the crates that a user of `package` links with `features`. Features enabled by other
/// workspace members do not count.
fn tree(package: &str, features: &str) -> Vec<String> {
    let output = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(["tree", "--locked", "--edges", "normal", "--prefix", "none", "--format", "{p} {f}"])
        .args(["--package", package, "--features", features])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("failed to run cargo");
    assert!(
        output.status.success(),
        "cargo tree failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    let tree = String::from_utf8_lossy(&output.stdout);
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
            &["getrandom", "rand", "tokio", "smol", "rustls", "quinn-proto", "ring", "ifrit-node"]
                [..],
        ),
        // The node performs no I/O.
        (
            "ifrit-node",
            &[
                "ifrit-client",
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
        // The client needs no runtime, and no futures without the `driver` feature.
        (
            "ifrit-client",
            &["tokio", "smol", "async-io", "futures-util", "futures-channel", "ifrit-tokio"],
        ),
        // Simulated services may use tokio, but the simulator needs no driver.
        ("ifrit-sim", &["smol", "async-io", "ifrit-tokio", "ifrit-smol"]),
        ("ifrit-tokio", &["smol", "async-io", "clap", "ifrit-smol", "ifrit-sim"]),
        ("ifrit-smol", &["tokio", "clap", "ifrit-tokio", "ifrit-sim"]),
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
    for package in ["ifrit-node", "ifrit-tokio", "ifrit-smol", "ifrit-sim"] {
        for name in ["redb", "prometheus-client"] {
            assert!(!links(package, "", name), "{package} links {name}");
        }
    }
    assert!(!links("ifrit-client", "driver", "redb"), "the client must not link the CA");
    assert!(
        links("ifrit-smol", "ca", "redb") && !links("ifrit-smol", "ca", "tokio"),
        "the CA must run on smol"
    );
    assert!(links("ifrit-ca", "", "redb") && links("ifrit", "", "redb"));
    assert!(links("ifrit-tokio", "metrics", "prometheus-client"));
}
