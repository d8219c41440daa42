//! Reads the files that earlier commits have written, and that only this crate can parse
//! (docs/reference/compatibility.md).

use super::{KnownAddresses, previous_port};
use crate::host;
use serde_json::Value;
use std::{
    fs,
    net::{IpAddr, SocketAddr},
    path::Path,
};

/// The address that `tests/fixtures/create` gives to the host.
const HOST_IP: [u8; 4] = [198, 51, 100, 7];

#[test]
fn member_directory_keeps_port_and_addresses() {
    let sets = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures"));
    let sets = sets.unwrap().map(|set| set.unwrap().path());
    let sets = Vec::from_iter(sets.filter(|set| set.join("open-member").exists()));
    assert!(!sets.is_empty());

    for set in sets {
        let (host, dir) = (host::system(), set.join("open-member"));
        let facts: Value = fs::read_to_string(set.join("release.json")).unwrap().parse().unwrap();

        let addr: SocketAddr = facts["open_member_addr"].as_str().unwrap().parse().unwrap();
        assert_eq!(previous_port(&host, &dir), Some(addr.port()));

        let ips = vec![IpAddr::from(HOST_IP)];
        let expected = KnownAddresses { proven: ips.clone(), in_use: ips };
        assert_eq!(KnownAddresses::load(&host, &dir), expected);
    }
}
