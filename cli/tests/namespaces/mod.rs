//! Production failure scenarios, run against real processes in network namespaces. Requires root,
//! `ip` and `nft`.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

mod addresses;
mod clocks;
mod hosts;
mod limits;
mod production;
mod relay;
mod restarts;
pub(crate) mod site;
mod story;

#[test]
fn relay_entry_point() {
    relay::run();
}
