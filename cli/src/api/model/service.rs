//! Service instances.

use ifrit_tokio::discovery::{Health, Instance};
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
    /// That address, and possibly a second one of the other family.
    #[schema(value_type = Vec<String>)]
    pub(crate) addrs: Vec<SocketAddr>,
    pub(crate) tags: BTreeSet<String>,
    /// `pending`, `passing`, `critical`, `maintenance`, `down` if the member is, `unknown` if its latest report is
    /// missing, or `stale` if it was passing when this agent was cut off. Stale instances count as passing.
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
