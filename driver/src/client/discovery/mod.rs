//! Service discovery: members offer instances of services, and look them up locally. Requires the
//! feature `discovery`. Start with [`Services`].

mod catalog;
mod services;
mod timers;

pub use self::{
    catalog::{Catalog, Completeness},
    services::{LookupError, ServiceWatch, Services},
};
pub use crate::service::{Health, Instance, RegistrationError, ServiceDefinition};
