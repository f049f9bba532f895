//! Neutron (networking) resource types.
//!
//! Types that map to a single REST object are defined in `table.rs`. The other types have their own
//! modules.

mod children;
mod link;
mod port;
mod route;
mod router;
mod rule;
mod security_group;
mod segments;
mod table;
mod trunk;
mod value_specs;

use crate::object::ResourceType;

pub(crate) use port::port_body;
pub(crate) use table::one_of;

/// Returns the Neutron resource types.
pub(crate) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    let mut kinds = table::resource_types();
    kinds.push(Box::new(port::Port));
    kinds.push(Box::new(router::Router));
    kinds.push(Box::new(security_group::SecurityGroup));
    kinds.push(Box::new(trunk::Trunk));
    kinds.extend(children::resource_types());
    kinds.extend(link::resource_types());
    kinds.extend(route::resource_types());
    kinds
}
