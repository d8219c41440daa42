//! Service instances.

use ifrit::discovery::{Health, Instance};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, net::SocketAddr};
use utoipa::ToSchema;

/// The response header with the index for the next blocking query.
pub(crate) const INDEX_HEADER: &str = "ifrit-index";

/// An instance of a service.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct InstanceRow {
    pub(crate) service: String,
    /// The id of the member that offers the instance.
    pub(crate) member: String,
    /// The name in the member's certificate, or else its id.
    pub(crate) node: String,
    /// The address to connect to, as `IP:PORT`.
    #[schema(value_type = String)]
    pub(crate) addr: SocketAddr,
    /// The address in `addr`, and possibly a second address of the other IP family.
    #[schema(value_type = Vec<String>)]
    pub(crate) addrs: Vec<SocketAddr>,
    pub(crate) tags: BTreeSet<String>,
    /// One of `pending`, `passing`, `critical`, `maintenance`, `down`, `unknown` and `stale`.
    /// `down` means that the member is down, and `unknown` that its latest report has not arrived.
    /// `stale` means that the instance was passing when this agent was cut off from the other
    /// members. Stale instances count as passing.
    #[schema(value_type = String)]
    pub(crate) health: Health,
}

impl From<&Instance> for InstanceRow {
    fn from(instance: &Instance) -> Self {
        Self {
            service: instance.service.clone(),
            member: instance.member.to_string(),
            node: instance.node.clone(),
            addr: instance.addr(),
            addrs: instance.addrs.clone(),
            tags: instance.tags.clone(),
            health: instance.health,
        }
    }
}
