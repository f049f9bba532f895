//! Converts the reads of a refresh-only plan to plan items, which the state machine stores.

use crate::submission::SubmitError;
use anneal_provider_core::ObjectState;
use anneal_resource::{
    computed::AppliedLocation, quoted, secrets::mark_copied_id, values::reported_value,
};
use anneal_statemachine::{
    command::{PlanItem, Refresh, Value},
    id::InstanceId,
    row::ActionSet,
};
use anneal_store::replica::Replica;

use super::RefreshedInstance;

pub(super) fn item(
    replica: &Replica,
    refreshed: &RefreshedInstance,
) -> Result<PlanItem, SubmitError> {
    let object = refreshed.object.as_ref();
    // The values replace all stored attributes, including the provider's endpoint.
    let location = AppliedLocation::load(replica, InstanceId(refreshed.instance));
    let location = location.map_err(|error| SubmitError::Internal(error.to_string()))?;
    let values = object.map(|object| {
        let mut values = values(replica, refreshed, object);
        values.extend(location.into_attribute());
        values
    });
    let refresh = Refresh {
        instance: InstanceId(refreshed.instance),
        last_change: refreshed.last_change,
        values: values.unwrap_or_default(),
        private: object.map(|object| object.private.clone()),
    };
    Ok(PlanItem {
        refresh: Some(Box::new(refresh)),
        ..PlanItem::new(refreshed.name.as_str(), ActionSet::NONE)
    })
}

/// Returns the object's reference id and attributes, as an engine reports them.
fn values(replica: &Replica, refreshed: &RefreshedInstance, object: &ObjectState) -> Vec<Value> {
    let physical_id = || {
        let id = InstanceId(refreshed.instance);
        replica.read(|state| Some(state.instance(id)?.row.physical_id.as_ref()?.to_string()))
    };
    let reference = object.reference_id.clone().or_else(physical_id);
    let reference = reference.unwrap_or_default();
    reported_values(object, &reference, &refreshed.secrets)
}

/// Like [`values`], given the reference id. See [`quoted::record`] for `secrets`.
pub(super) fn reported_values(
    object: &ObjectState,
    reference: &str,
    secrets: &[String],
) -> Vec<Value> {
    let reference = serde_json::Value::from(reference);
    let attributes = object.attributes.iter().map(|(name, value)| {
        reported_value(Some(name), value, object.secret_attributes.contains(name))
    });
    let reference = reported_value(None, &reference, false);
    let mut values = Vec::from_iter(std::iter::once(reference).chain(attributes));
    mark_copied_id(&mut values);
    quoted::record(&mut values, &secrets.iter().collect());
    values
}
