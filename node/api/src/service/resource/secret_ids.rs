//! Masks secret physical ids, and the secrets that ids and attributes quote.

use anneal_changes::submission::values::{has_hidden_parameters, is_secret_by_type};
use anneal_mask::{MASK, SecretSet, is_masked_in_plan};
use anneal_provider_core::{Registry, is_hosted, scrub, shown_id};
use anneal_resource::quoted;
use anneal_statemachine::{id::InstanceId, row::AttributeRow};
use anneal_store::replica::{Replica, Rows};

use super::ResourceSnapshot;

impl ResourceSnapshot {
    pub(super) fn stack_hides_values(&mut self, replica: &Replica) -> bool {
        let stack = self.stack;
        *self
            .has_hidden_parameters
            .get_or_insert_with(|| has_hidden_parameters(replica, stack))
    }

    /// Masks the secrets that the public id and attributes quote, as an operator's plan does. A
    /// short secret is masked too if it has become the name of an attribute.
    pub(super) fn mask_quoted(
        &mut self,
        replica: &Replica,
        rows: &Rows<'_>,
        registry: &Registry,
        current: InstanceId,
    ) -> std::io::Result<()> {
        if !replica.read(|state| {
            state
                .instance(current)
                .is_some_and(|it| quoted::exist(it.row))
        }) {
            return Ok(());
        }
        let secrets = quoted::load(rows, current)?.into_iter();
        let type_name = self.type_name.as_deref().unwrap_or_default();
        let is_key = |secret: &str| {
            self.resource.attributes.iter().any(|it| it.name == secret)
                && is_result_key(registry, type_name, secret)
        };
        let secrets = secrets.filter(|it| is_masked_in_plan(it, false) || is_key(it));
        let secrets = SecretSet::from_iter(secrets);
        scrub::text(&secrets, &mut self.resource.physical_id);
        for attribute in self
            .resource
            .attributes
            .iter_mut()
            .filter(|it| !it.sensitive)
        {
            let mut value = serde_json::from_str(&attribute.json)?;
            if scrub::json(&secrets, &mut value) {
                (attribute.json, attribute.hidden) = (value.to_string(), true);
            }
        }
        Ok(())
    }

    /// Masks a secret physical id, by the same rule as for attributes.
    pub(super) fn mask_id(
        &mut self,
        replica: &Replica,
        rows: &Rows<'_>,
        registry: &Registry,
        current: InstanceId,
    ) -> std::io::Result<()> {
        let type_name = self.type_name.as_deref().unwrap_or_default();
        if self.resource.physical_id.is_empty() || is_secret_by_type(registry, type_name, None) {
            return Ok(());
        }
        if is_secret_id(rows, current, &self.resource.physical_id)?
            && self.stack_hides_values(replica)
        {
            self.resource.physical_id = MASK.to_owned();
        }
        Ok(())
    }

    /// Masks the secret physical ids of deposed instances.
    pub(super) fn mask_deposed(
        &mut self,
        replica: &Replica,
        rows: &Rows<'_>,
    ) -> std::io::Result<()> {
        for (position, instance) in self.deposed.clone().into_iter().enumerate() {
            let is_secret = match self.resource.deposed.get(position) {
                Some(shown) => is_secret_id(rows, instance, &shown.physical_id)?,
                None => false,
            };
            if is_secret && self.stack_hides_values(replica) {
                self.resource.deposed[position].physical_id = MASK.to_owned();
            }
        }
        Ok(())
    }
}

/// Whether an attribute's name is a key of a result, and so may be a secret. Only such keys become
/// attributes that no schema declares.
pub(crate) fn is_result_key(registry: &Registry, type_name: &str, attribute: &str) -> bool {
    !is_hosted(type_name)
        && (registry.schema(type_name)).is_none_or(|schema| schema.attribute(attribute).is_none())
}

/// Whether the provider marked the instance's physical id as sensitive.
pub(crate) fn is_secret_id(
    rows: &Rows<'_>,
    instance: InstanceId,
    id: &str,
) -> std::io::Result<bool> {
    if id.is_empty() {
        return Ok(false);
    }
    let id = serde_json::Value::from(shown_id(id)).to_string();
    let is_secret = |row: AttributeRow| row.sensitive && *row.bytes == *id.as_bytes();
    Ok(rows.attribute(instance, None)?.is_some_and(is_secret))
}
