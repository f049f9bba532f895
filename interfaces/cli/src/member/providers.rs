//! Assembles the providers that are built into this binary.
//!
//! This module reads provider schemas but never calls a provider.

use std::sync::Arc;

use anneal_client::v1;
#[cfg(feature = "openstack")]
use anneal_openstack::OpenStackProvider;
use anneal_output::exit::{Failure, Outcome};
use anneal_output::warn;
use anneal_provider::{Companion, Hosts, Registry};
use anneal_terraform::TerraformProviders;
use anneal_tf_provisioner::BuiltInProvisioners;

/// Returns a registry of all built-in providers, for a single command. Some providers need helper
/// processes, which they start by re-executing this binary under an internal name.
pub(crate) fn registry() -> Registry {
    with_all(TerraformProviders::for_command)
}

/// Like [`registry`], but a restarted member finds its plugins still running.
pub(crate) fn for_member() -> Registry {
    with_all(TerraformProviders::with_warning_handler)
}

/// A constructor of the host of Terraform's plugins.
type NewPlugins = fn(&Companion, fn(&str)) -> TerraformProviders;

fn with_all(plugins: NewPlugins) -> Registry {
    let registry = built_in(plugins);
    #[cfg(feature = "openstack")]
    let registry = with_openstack(registry, OpenStackProvider::default());
    registry
}

/// Returns a registry of the built-in providers except OpenStack.
fn built_in(plugins: NewPlugins) -> Registry {
    let companion = Companion::this_program();
    let mut registry = Registry::built_in(&companion);
    let provisioners = Arc::new(BuiltInProvisioners::new(&companion));
    let hosts = plugins(&companion, warn).with_provisioners(provisioners);
    registry.set_hosts(Arc::new(hosts));
    registry
}

/// Returns the built-in providers for a member that authenticates users with OpenStack Keystone.
/// The OpenStack provider can then act on behalf of those users.
#[cfg(feature = "openstack")]
pub(crate) fn for_tenants_of(keystone: &anneal_openstack::Keystone) -> Registry {
    let registry = built_in(TerraformProviders::with_warning_handler);
    with_openstack(registry, OpenStackProvider::with_keystone(keystone))
}

#[cfg(feature = "openstack")]
fn with_openstack(mut registry: Registry, provider: OpenStackProvider) -> Registry {
    registry
        .add(Arc::new(provider))
        .expect("OpenStack type names should not collide with built-in types");
    registry
}

/// Returns the host of Terraform's plugins, for a single command.
pub(crate) fn plugin_hosts() -> Outcome<Arc<dyn Hosts>> {
    let hosts = registry().hosts().cloned();
    hosts.ok_or_else(|| Failure::new("this build does not support Terraform providers"))
}

/// Returns the built-in resource types in the format of the cluster API. Only the client's
/// counterpart of this function fails.
pub(crate) fn types() -> Outcome<Vec<v1::ProviderType>> {
    let registry = registry();
    let types = registry.listed().map(|schema| v1::ProviderType {
        provider: provider_of(&schema.name).into(),
        r#type: schema.name.clone(),
        description: schema.description.clone(),
        schema_json: schema.json().to_string(),
    });
    Ok(types.collect())
}

/// Returns the provider name of a type, which is the part before the last `::`.
fn provider_of(kind: &str) -> &str {
    kind.rsplit_once("::")
        .map_or(kind, |(provider, _)| provider)
}
