//! Looks up the instances, definitions, schemas and provider configurations that planning needs.

use crate::submission::{StackReader as _, SubmitError, values::read_value};
use anneal_provider_core::{ObjectState, TypeSchema, Values};
use anneal_resource::config;
use anneal_resource::config::ResolvedConfig;
use anneal_statemachine::command::{Definition, Policy};
use anneal_statemachine::id::{InstanceId, Text};
use anneal_statemachine::row::{InstanceRow, ObservedState};
use anneal_statemachine::view::InstanceView;
use bytes::Bytes;

use super::Planner;
use crate::preview::planned_change::ResourceInstances;

impl<'a> Planner<'a> {
    /// Returns the resource's old name if the change renames the resource, and `name` otherwise.
    pub(in crate::preview) fn stored_name<'n>(&'n self, name: &'n str) -> &'n str {
        self.old_names.get(name).map_or(name, |before| before)
    }

    pub(in crate::preview) fn instances(&self, name: &str) -> ResourceInstances {
        let name = self.stored_name(name);
        let Some(current_stack) = &self.base else {
            return ResourceInstances::default();
        };
        let found = self.replica.read(|state| {
            let id = state.resource_named(current_stack.id, name)?;
            let with_type = |instance: InstanceView<'_>| {
                let (type_name, _) = state.definition(instance.row.definition)?;
                Some((instance.id, instance.row.clone(), type_name.clone()))
            };
            let current = state.resource(id)?.current;
            let healthy = |row: &InstanceRow| {
                row.observed == ObservedState::Present { healthy: true }
                    && !row.delete_begun
                    && !row.tainted
            };
            let deposed = state.deposed(id).filter(|it| healthy(it.row));
            let deposed = deposed.filter(|instance| self.vanished(instance.id).is_none());
            Some(ResourceInstances {
                current: current.and_then(with_type),
                deposed: deposed.filter_map(with_type).collect(),
                hold: current.and_then(|current| state.hold_reason(current.id)),
                needs_update: false,
                awaits_deletion: current.is_some_and(|current| !current.wanted),
            })
        });
        found.unwrap_or_default()
    }

    /// Returns the resource's policy after the change. A removed resource keeps its last policy.
    pub(in crate::preview) fn policy(&self, name: &Text) -> Policy {
        if let Some(definition) = self.declared(name) {
            return definition.policy.clone();
        }
        let stored = self.replica.read(|state| {
            let id = state.resource_named(self.stack()?, name)?;
            state.resource(id)?.policy.cloned()
        });
        stored.unwrap_or_default()
    }

    /// Returns the reference id, attributes and private data that the instance last reported.
    pub(in crate::preview) fn stored_object(
        &self,
        id: InstanceId,
    ) -> Result<ObjectState, SubmitError> {
        let mut object = ObjectState {
            private: self.private(id)?,
            ..ObjectState::default()
        };
        let reader = self.replica.rows();
        let rows = reader.newest();
        let reference = rows.attribute(id, None).map_err(SubmitError::storage)?;
        object.reference_id = reference.and_then(|row| serde_json::from_slice(&row.bytes).ok());
        for (name, row) in rows.attributes(id).map_err(SubmitError::storage)? {
            if row.sensitive {
                object.secret_attributes.push(name.to_string());
            }
            let value = read_value(&row).unwrap_or_default();
            object.attributes.insert(name.to_string(), value);
        }
        Ok(object)
    }

    /// Returns the definition of `name` in the stack's stored revision. Used for resources that the
    /// planned change does not redefine.
    pub(in crate::preview) fn desired_definition(
        &self,
        name: &str,
    ) -> Result<Option<Definition>, SubmitError> {
        let Some(current_stack) = &self.base else {
            return Ok(None);
        };
        let desired = self.replica.desired(current_stack.id, name);
        let Some((desired, digest)) = desired.and_then(|it| it.definition.map(|d| (it, d))) else {
            return Ok(None);
        };
        let row = self.replica.definition(digest)?;
        Ok(Some(Definition {
            digest,
            type_name: row.type_name,
            body: row.body,
            references: row.references.into(),
            depends_on: desired.depends_on.to_vec(),
            policy: desired.policy.as_deref().cloned().unwrap_or_default(),
            traits: desired.traits,
        }))
    }

    pub(in crate::preview) fn applied_body(&self, row: &InstanceRow) -> Result<Bytes, SubmitError> {
        Ok(self.replica.definition(row.definition)?.body)
    }

    /// Returns the properties last applied to the instance, if they are stored.
    pub(in crate::preview) fn applied_properties(
        &self,
        id: InstanceId,
    ) -> Result<Option<Values>, SubmitError> {
        let rows = self.replica.rows();
        let bytes = rows.newest().properties(id).map_err(SubmitError::storage)?;
        Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
    }

    /// Returns whether the instance was imported and has not been updated since. An import stores
    /// null as the applied properties.
    pub(in crate::preview) fn is_fresh_import(&self, id: InstanceId) -> Result<bool, SubmitError> {
        let rows = self.replica.rows();
        let bytes = rows.newest().properties(id).map_err(SubmitError::storage)?;
        Ok(bytes.is_some_and(|bytes| *bytes == *b"null"))
    }

    pub(in crate::preview) fn private(&self, id: InstanceId) -> Result<Bytes, SubmitError> {
        let rows = self.replica.rows();
        let private = rows.newest().private(id).map_err(SubmitError::storage)?;
        Ok(private.unwrap_or_default())
    }

    pub(in crate::preview) fn schema(&self, type_name: &str) -> Option<&TypeSchema> {
        self.registry.schema(type_name)
    }

    /// Returns whether the new definition would place the object in another location, such as
    /// another region. Compares the provider configurations in the applied and desired definitions.
    pub(in crate::preview) fn changes_location(
        &self,
        type_name: &str,
        applied_body: &[u8],
        desired_body: &[u8],
    ) -> bool {
        let registry = self.registry;
        let schema = registry.schema(type_name);
        let (before, after) = (
            config::public_config(schema, applied_body),
            config::public_config(schema, desired_body),
        );
        let provider = registry.provider(type_name);
        before != after && provider.is_some_and(|it| !it.is_same_place(&before, &after))
    }

    /// Returns the provider configuration for `definition`, such as the endpoint and credentials.
    pub(in crate::preview) fn provider_config(&self, definition: &Definition) -> ResolvedConfig {
        let schema = self.schema(&definition.type_name);
        let raw_config = config::declared_config(schema, &definition.body);
        let configured =
            raw_config.and_then(|raw_config| ResolvedConfig::resolve(raw_config, &self.parameters));
        configured.unwrap_or_default()
    }

    /// Returns the provider configuration for `body`, using the parameter values from before the
    /// change. Returns `None` if those values lack the required secrets.
    pub(in crate::preview) fn previous_provider_config(
        &self,
        type_name: &str,
        body: &[u8],
    ) -> Result<Option<ResolvedConfig>, SubmitError> {
        let parameters = self
            .base
            .as_ref()
            .and_then(|current_stack| current_stack.parameters);
        let rows = self.replica.rows();
        ResolvedConfig::read(&rows.newest(), self.schema(type_name), body, parameters)
            .map_err(SubmitError::storage)
    }
}
