//! Adds the objects of interrupted creates to the prior state.
//!
//! If a member is killed during a create, the plugin still finishes the call. The stack learns the
//! result from a probe, but with local state no probe runs before the next plan is applied. That
//! plan would then show a create, even if the object has to be updated, replaced or deleted.

use std::path::Path;
use std::sync::Arc;

use anneal_hcl_compile::InstanceRecord;
use anneal_hcl_config::address::ResourceMode;
use anneal_hcl_plan::{Providers, State, StateObject, resource_schema};
use anneal_provider_core::Seals;
use anneal_terraform::CreatedObject;

use crate::stored::Stored;

/// Adds each object that a create has returned on this host, and that the stack does not hold yet.
pub(crate) fn add(
    state: &mut State,
    stored: &Stored<'_>,
    providers: &dyn Providers,
    (host_directory, seals): (&Path, &Seals),
) {
    let unfinished = stored.managed().filter(|it| it.1.private.is_empty());
    let objects = unfinished.filter_map(|(address, instance)| {
        let key = instance.lost_create.as_ref()?;
        let record = InstanceRecord::parse(&instance.fragment)?;
        let provider = record.provider_instance()?;
        let (source, type_name) = (&provider.config.provider, &address.resource.type_name);
        let schema =
            resource_schema(providers, source, ResourceMode::Managed, type_name).ok()??;
        let created =
            CreatedObject::read(host_directory, seals, key, &schema.block.implied_type())?;
        let object = StateObject {
            provider: Arc::new(provider),
            value: record.mark(&created.state),
            schema_version: schema.version,
            private: created.private.to_vec(),
            identity: None,
            tainted: false,
            create_before_destroy: record.create_before_destroy,
            skip_destroy: instance.is_retained,
            prevent_destroy: instance.prevents_destroy,
            dependencies: Arc::new(record.dependency_blocks()),
        };
        Some((address, object))
    });
    state.resources.extend(objects);
}
