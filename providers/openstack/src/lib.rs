//! The provider for OpenStack resource types, under the type names that Heat uses.
//!
//! Start with `object.rs`, which defines the `ResourceType` trait that every type implements. This
//! crate knows nothing about stacks, Raft or templates.

mod aodh;
mod barbican;
mod child;
mod cidr;
mod cinder;
mod cloud;
mod designate;
mod flow;
mod glance;
mod id_scope;
mod keystone;
mod label;
mod link_set;
mod location;
mod neutron;
mod nova;
mod object;
mod octavia;
mod operation;
mod orchestration;
mod ordering;
mod ownership;
mod provider;
mod quota;
mod schema;
mod swift;
mod tenant;

use object::ResourceType;

pub use orchestration::Orchestration;
pub use provider::OpenStackProvider;
pub use tenant::{Keystone, TokenIdentity};

/// Returns every resource type that the provider implements.
fn resource_types() -> Vec<Box<dyn ResourceType>> {
    let kinds = [
        neutron::resource_types(),
        nova::resource_types(),
        cinder::resource_types(),
        keystone::resource_types(),
        octavia::resource_types(),
        glance::resource_types(),
        quota::resource_types(),
        aodh::resource_types(),
        designate::resource_types(),
        barbican::resource_types(),
        swift::resource_types(),
    ];
    kinds.into_iter().flatten().collect()
}
