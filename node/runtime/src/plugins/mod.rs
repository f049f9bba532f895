//! Shares provider plugins between members. A member that needs a plugin it does not have downloads
//! it from a peer, using the digest recorded in the resource definitions.
//!
//! This module treats plugins as opaque files identified by their digests.

mod download;
mod serve;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use anneal_provider_core::Registry;
use anneal_store::replica::Replica;
use tonic::service::RoutesBuilder;

/// Returns this machine's platform as `os/arch`. Members share plugins only within a platform.
fn platform() -> String {
    format!("{}/{}", std::env::consts::OS, std::env::consts::ARCH)
}

/// Serves local plugins to peers, and enables downloading missing plugins from peers.
pub fn mount(replica: &Replica, providers: &Registry, routes: &mut RoutesBuilder) {
    if let Some(hosts) = providers.hosts() {
        hosts.borrow_from(Arc::new(download::PluginDownloader::new(replica.clone())));
    }
    let hosts = providers.hosts();
    routes.add_service(serve::server(replica.addressee().clone(), hosts.cloned()));
}
