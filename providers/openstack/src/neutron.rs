//! Networks and what is on them. What is one REST object is a row here; the rest has files of its own.

mod link;
mod parts;
mod port;
mod route;
mod router;
mod security_group;
mod table;
mod trunk;

use crate::object::ResourceType;

pub(crate) use port::port_body;
pub(crate) use table::one_of;

/// All types of Neutron.
pub(crate) fn kinds() -> Vec<Box<dyn ResourceType>> {
    let mut kinds = table::kinds();
    kinds.push(Box::new(port::Port));
    kinds.push(Box::new(router::Router));
    kinds.push(Box::new(security_group::SecurityGroup));
    kinds.push(Box::new(trunk::Trunk));
    kinds.extend(parts::kinds());
    kinds.extend(link::kinds());
    kinds.extend(route::kinds());
    kinds
}
