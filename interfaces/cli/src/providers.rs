//! The resource types that are built into this binary.
//!
//! Knows schemas; calls no provider.

use std::sync::Arc;

use anneal_client::v1;
#[cfg(feature = "openstack")]
use anneal_openstack::OpenStackProvider;
use anneal_provider::{Companion, Registry};
use anneal_terraform::TerraformProviders;

/// Every built-in provider. Their companion processes are this binary under a hidden name.
pub(crate) fn registry() -> Registry {
    let registry = built_in();
    #[cfg(feature = "openstack")]
    let registry = with(registry, OpenStackProvider::default());
    registry
}

/// All but OpenStack.
fn built_in() -> Registry {
    let companion = Companion::this_program();
    let mut registry = Registry::built_in(&companion);
    registry.set_hosts(Arc::new(TerraformProviders::new(&companion, warn)));
    registry
}

/// Reports a problem with Terraform's settings on standard error, or in a member's log.
pub(crate) fn warn(problem: &str) {
    crate::output::note(&format!("warning: {problem}"));
}

/// The same, with an OpenStack that also acts with the rights that others have handed on.
#[cfg(feature = "openstack")]
pub(crate) fn for_tenants_of(keystone: &anneal_openstack::Keystone) -> Registry {
    with(built_in(), OpenStackProvider::for_tenants_of(keystone))
}

#[cfg(feature = "openstack")]
fn with(mut registry: Registry, provider: OpenStackProvider) -> Registry {
    registry
        .add(Arc::new(provider))
        .expect("OpenStack's types have names of their own");
    registry
}

/// Their types, as a cluster lists them.
pub(crate) fn types() -> Vec<v1::ProviderType> {
    let registry = registry();
    registry
        .listed()
        .map(|schema| v1::ProviderType {
            provider: provider_of(&schema.name).into(),
            r#type: schema.name.clone(),
            description: schema.description.clone(),
            schema_json: schema.json().to_string(),
        })
        .collect()
}

/// The provider's name: the part of the type before its last word.
fn provider_of(kind: &str) -> &str {
    kind.rsplit_once("::")
        .map_or(kind, |(provider, _)| provider)
}
