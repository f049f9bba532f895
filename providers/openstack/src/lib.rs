//! The provider of OpenStack's resource types, as Heat names them.
//!
//! Start with `object.rs`: what becomes of any REST object, and how a type is a row in a table. It knows nothing about stacks, Raft or
//! templates.

mod cidr;
mod cinder;
mod cloud;
mod flow;
mod glance;
mod id_scope;
mod joined;
mod keystone;
mod location;
mod neutron;
mod nova;
mod object;
mod octavia;
mod operation;
mod ordering;
mod ownership;
mod part;
mod provider;
mod quota;
mod schema;
mod tenant;
mod trust;

use object::ResourceType;

pub use provider::OpenStackProvider;
pub use tenant::{Holder, Keystone};

/// Every type that is made in a cloud.
fn kinds() -> Vec<Box<dyn ResourceType>> {
    let kinds = [
        neutron::kinds(),
        nova::kinds(),
        cinder::kinds(),
        keystone::kinds(),
        octavia::kinds(),
        glance::kinds(),
        quota::kinds(),
    ];
    kinds.into_iter().flatten().collect()
}
