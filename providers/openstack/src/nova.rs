//! Nova (compute) resource types.

mod addresses;
mod agent;
mod aggregate;
mod block_device;
mod flavor;
mod handover;
mod import;
mod interfaces;
mod key_pair;
mod networks;
mod ports;
mod resize;
mod selector;
mod server;
mod server_group;
mod server_image;
mod termination;
mod user_data;

use crate::cloud::Service;
use crate::cloud::listing::Collection;
use crate::object::ResourceType;

pub(crate) use key_pair::KeyPair;

/// The server collection, read at the base microversion that every Nova release supports.
pub(crate) const SERVERS: Collection = Collection {
    service: Service::Compute,
    path: "servers",
    key: "server",
    list_key: "servers",
    details: "servers/detail",
    takes_ids: false,
    version: None,
};

/// Returns the Nova resource types.
pub(crate) fn resource_types() -> Vec<Box<dyn ResourceType>> {
    vec![
        Box::new(server::Server),
        Box::new(KeyPair::default()),
        Box::new(server_group::ServerGroup),
        Box::new(server_image::ServerImage),
        Box::new(flavor::Flavor),
        Box::new(aggregate::HostAggregate),
    ]
}
