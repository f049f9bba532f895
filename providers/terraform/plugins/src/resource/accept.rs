//! Implements `ignore_changes`. As in Terraform, the object's actual values at the ignored paths
//! are copied from the refreshed state into the configuration.

use std::collections::BTreeSet;

use anneal_provider_core::{AcceptRequest, Accepted, Failure, Values};
use bytes::Bytes;
use serde_json::Value as Json;

use super::{ExistingObject, Resource};
use crate::plan::differences;
use crate::reserved::{METADATA, dynamic_types, set_property};
use crate::schema::{AttributeKind, Members, Nesting};
use crate::stored::StoredObject;
use crate::value::ValueExt as _;

impl Resource<'_> {
    pub(crate) async fn accept(
        &self,
        stored: &StoredObject,
        request: AcceptRequest<'_>,
    ) -> Result<Option<Accepted>, Failure> {
        if stored.is_tainted || self.is_moved {
            return Ok(None);
        }
        let known = self.load_stored(stored).await?;
        let Some(object) = self.refresh_owned(&known).await? else {
            return Ok(None);
        };
        let applied = request.applied();
        let block = &self.schema.block;
        let Json::Object(mut state) = object.state.to_json() else {
            return Ok(None);
        };
        retain_configurable(block.into(), &mut state);
        // Copy only the attributes that have drifted. Others may hold values that the provider
        // reports but would not accept, such as an empty string for an unset attribute.
        let drifted = self.drifted_attributes(&object, applied).await;
        let types = dynamic_types(&self.state_type, &object.state).unwrap_or_default();
        let mut current = applied.clone();
        for name in drifted.unwrap_or_else(|| applied.keys().cloned().collect()) {
            let attribute = block.attributes.get(&name);
            // Skip write-only attributes, and computed attributes that the configuration leaves
            // unset. The provider keeps the current value of an unset computed attribute anyway.
            let is_unset = applied.get(&name).is_none_or(Json::is_null);
            if attribute.is_some_and(|it| it.write_only || (it.computed && is_unset)) {
                continue;
            }
            match state.get(&name) {
                Some(value) => set_property(&mut current, &name, value.clone(), types.get(&name)),
                None if name == METADATA => {}
                None => drop(current.remove(&name)),
            }
        }
        let mut properties = applied.clone();
        request.paths.copy(&current, &mut properties);
        Ok(Some(Accepted {
            properties,
            private: Bytes::copy_from_slice(request.prior.private),
        }))
    }

    /// Returns the names of the top-level attributes that have drifted, or `None` if planning
    /// fails.
    ///
    /// Asks the provider to plan an update back to `applied`, the last applied properties. Every
    /// attribute that this plan would change has drifted.
    async fn drifted_attributes(
        &self,
        object: &ExistingObject,
        applied: &Values,
    ) -> Option<BTreeSet<String>> {
        let config = self.config(applied, &[]).ok()?;
        let planned = self.plan(Some(object), config).await.ok()?;
        let differences = differences(&self.schema.block, &planned.prior, &planned.state);
        let names = differences.iter().filter_map(|(path, ..)| path.top());
        Some(names.map(str::to_owned).collect())
    }
}

/// Removes the null and read-only attributes from a state, which turns it into a configuration.
fn retain_configurable(members: Members<'_>, state: &mut Values) {
    state.retain(|name, value| {
        if let Some(nested) = members.blocks.get(name) {
            retain_in_items((&nested.block).into(), nested.nesting, value);
        } else if let Some(attribute) = members.attributes.get(name) {
            if attribute.is_read_only() {
                return false;
            }
            if let AttributeKind::Nested {
                nesting,
                attributes,
            } = &attribute.kind
            {
                retain_in_items(attributes.into(), *nesting, value);
            }
        }
        !value.is_null()
    });
}

fn retain_in_items(members: Members<'_>, nesting: Nesting, value: &mut Json) {
    let items: Vec<&mut Json> = match (nesting, value) {
        (_, Json::Array(items)) => items.iter_mut().collect(),
        (Nesting::Map, Json::Object(items)) => items.values_mut().collect(),
        (_, single) => vec![single],
    };
    for item in items.into_iter().filter_map(Json::as_object_mut) {
        retain_configurable(members, item);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::schema::Attribute;
    use crate::schema::examples::{block, nested, text};

    #[test]
    fn read_only_and_null_attributes_are_removed_at_every_level() {
        let id = || Attribute {
            computed: true,
            optional: false,
            required: false,
            ..text()
        };
        let rule = block([("port", text()), ("id", id())], []);
        let schema = block(
            [("name", text()), ("id", id())],
            [("rule", nested(Nesting::List, rule))],
        );
        let state = json!({"name": null, "id": "1", "rule": [{"port": "80", "id": "2"}]});
        let mut state = state.as_object().cloned().unwrap();
        retain_configurable((&schema).into(), &mut state);
        assert_eq!(Json::from(state), json!({"rule": [{"port": "80"}]}));
    }
}
