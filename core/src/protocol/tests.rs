//! Mistakes in an event loop are refused or reported, and a correct loop is never blamed.

use super::Protocol;
use crate::{
    Command, Config, ConfigError, Input, Now, PersistedState, Refused, RngSeed, Undialable,
    params::NetworkSpec, testing::TestNetwork,
};
use alloc::vec;
use core::net::SocketAddr;

fn start(addr: SocketAddr) -> Result<Protocol, ConfigError> {
    let network = TestNetwork::new(&NetworkSpec::default()).unwrap();
    let config = Config { addrs: vec![addr], ..Config::new(network.root()) };
    Protocol::new(
        config,
        network.identity(1),
        PersistedState::default(),
        RngSeed([1; 32]),
        Now::default(),
    )
}

#[test]
fn undialable_addresses_are_refused() {
    let mut member = start(([10, 0, 0, 1], 1).into()).unwrap();

    for addr in ["0.0.0.0:1", "[::]:1", "[::ffff:0.0.0.0]:1", "10.0.0.1:0", "224.0.0.1:1"] {
        let addr = addr.parse().unwrap();
        assert_eq!(start(addr).err(), Some(Undialable(addr).into()));

        let input = Input::Command(Command::SetAddrs(vec![addr]));
        assert_eq!(member.handle(Now::default(), input), Err(Refused::from(Undialable(addr))));
    }
}
