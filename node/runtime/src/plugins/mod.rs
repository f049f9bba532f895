//! Shares provider plugins between members. A member that needs a plugin it does not have downloads
//! it from a peer, using the digest recorded in the resource definitions.
//!
//! This module treats plugins as opaque files identified by their digests. The installer decides
//! which files make up a package.

mod download;
mod serve;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use anneal_provider_core::{PluginPeers, Registry};
use anneal_store::replica::Replica;
use tonic::service::RoutesBuilder;

/// Returns this machine's platform as `os/arch`. Members share plugins only within a platform.
fn platform() -> String {
    format!("{}/{}", std::env::consts::OS, std::env::consts::ARCH)
}

/// Serves local plugins to peers, and enables downloading missing plugins from peers. Returns the
/// handle for such downloads, which plans need too.
pub fn mount(
    replica: &Replica,
    providers: &Registry,
    routes: &mut RoutesBuilder,
) -> Arc<dyn PluginPeers> {
    let peers: Arc<dyn PluginPeers> = Arc::new(download::PluginDownloader::new(replica.clone()));
    let hosts = providers.hosts();
    if let Some(hosts) = hosts {
        hosts.borrow_from(Arc::clone(&peers));
    }
    routes.add_service(serve::server(replica.addressee().clone(), hosts.cloned()));
    peers
}
