//! Programs that bring resource types, from one member to another: whoever needs one that is not installed there asks the others,
//! by the digest that definitions hold.
//!
//! Knows nothing of what these programs are, but for their digests.

mod borrow;
mod lend;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use anneal_provider::Registry;
use anneal_store::replica::Replica;
use tonic::service::RoutesBuilder;

/// What programs of this machine are built for, as members tell each other.
fn platform() -> String {
    format!("{}/{}", std::env::consts::OS, std::env::consts::ARCH)
}

/// Lends what is here to other members, and has what is not here borrowed from them.
pub fn mount(replica: &Replica, providers: &Registry, routes: &mut RoutesBuilder) {
    if let Some(hosts) = providers.hosts() {
        hosts.borrow_from(Arc::new(borrow::Others::of(replica.clone())));
    }
    let hosts = providers.hosts();
    routes.add_service(lend::server(replica.addressee().clone(), hosts.cloned()));
}
