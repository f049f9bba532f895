//! Adds the objects of interrupted creates to the prior state.
//!
//! If a member is killed during a create, the plugin still finishes the call. The stack learns the
//! result from a probe, which cannot always precede the next plan, for example while another lost
//! call still runs. That plan would then show a create, even if the object has to be updated,
//! replaced or deleted.
//!
//! An object that an operator has resolved as tainted has only an id. The plan must show its deletion.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use anneal_planner::StoredInstance;
use anneal_provider_core::{Seals, shown_id};
use anneal_terraform::{CreatedObject, is_tainted_by_lost_create};
use anneal_tf_compile::InstanceRecord;
use anneal_tf_modules::address::{InstanceAddress, ResourceMode};
use anneal_tf_plan::{Providers, State, StateObject, resource_schema};
use anneal_tf_value::Value;
use bytes::Bytes;

use crate::stored::{Stored, applied_provider};

/// Adds each object that a create has returned on this host, and that the stack does not hold yet.
/// Also adds the tainted objects for which the stack holds only an id.
pub(crate) fn add(
    state: &mut State,
    stored: &Stored<'_>,
    providers: &dyn Providers,
    (host_directory, seals): (&Path, &Seals),
) {
    let unfinished = stored.managed().filter(|it| it.1.private.is_empty());
    let objects = unfinished.filter_map(|(address, instance)| {
        let tainted_id = (instance.physical_id.as_deref()).filter(|_| instance.is_tainted);
        if tainted_id.is_none() && instance.lost_create.is_none() {
            return None;
        }
        // A resource that an earlier apply or destroy has removed has no record.
        let record = InstanceRecord::parse(&instance.fragment)
            .or_else(|| tainted_id.map(|_| InstanceRecord::default()))?;
        let provider = (record.provider_instance()).or_else(|| applied_provider(instance))?;
        let (source, type_name) = (&provider.config.provider, &address.resource.type_name);
        let schema =
            resource_schema(providers, source, ResourceMode::Managed, type_name).ok()??;
        let created = if let Some(id) = tainted_id {
            with_only_id(&schema.block.empty(), shown_id(id))?
        } else {
            let (key, ty) = (instance.lost_create.as_ref()?, schema.block.implied_type());
            CreatedObject::read(host_directory, seals, key, &ty)?
        };
        let object = StateObject {
            provider: Arc::new(provider),
            value: record.mark(&created.state),
            schema_version: schema.version,
            private: created.private.to_vec(),
            identity: None,
            tainted: tainted_id.is_some(),
            create_before_destroy: record.create_before_destroy,
            skip_destroy: instance.is_retained,
            prevent_destroy: instance.prevents_destroy,
            dependencies: Arc::new(record.dependency_blocks()),
        };
        Some((address, object))
    });
    state.resources.extend(objects);
}

/// Returns the addresses of the objects in `state` that [only a lost create](is_only_taint) taints.
pub(crate) fn tainted(state: &State, stored: &Stored<'_>) -> BTreeSet<InstanceAddress> {
    let tainted = state.resources.iter().filter(|(_, object)| object.tainted);
    let addresses = tainted.map(|(address, _)| address);
    let lost = addresses.filter(|address| stored.instance(address).is_some_and(is_only_taint));
    lost.cloned().collect()
}

/// Returns whether a lost create has tainted the instance, and neither an operator nor a plan has
/// decided about the object since.
pub(crate) fn is_only_taint(instance: &StoredInstance) -> bool {
    !(instance.is_tainted || instance.is_still_tainted || instance.is_untainted)
        && is_tainted_by_lost_create(&instance.private)
}

/// Returns an object that has the `empty` state of its type, except for its `id`.
fn with_only_id(empty: &Value, id: &str) -> Option<CreatedObject> {
    let mut attributes = empty.as_entries()?.clone();
    if let Some(attribute) = attributes.get_mut("id") {
        *attribute = Value::string(id);
    }
    Some(CreatedObject {
        state: Value::object(attributes),
        private: Bytes::new(),
    })
}
