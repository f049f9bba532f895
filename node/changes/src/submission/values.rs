//! Resolves references to the current attributes of a stack's resources, and determines which
//! values are sensitive. Each lookup reads a consistent snapshot.

use anneal_definition::{
    Delegated, KnownValue, Lookup, ParameterValues, nested::is_internal_parameter,
};
use anneal_provider_core::{Reference, Registry};
use anneal_resource::quoted;
use anneal_statemachine::{
    StateMachine,
    id::{InstanceId, StackId, Text},
    row::{AttributeRow, ObservedState},
};
use anneal_store::replica::Replica;

use crate::submission::read_parameters;

/// Selects which values are treated as sensitive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretScope {
    /// Every value that is marked sensitive, whatever its origin.
    Any,
    /// Only values derived from a hidden parameter. Excludes attributes that are marked secret in a
    /// resource type's schema.
    Hidden,
}

/// A [`Lookup`] that reads a stack's current values from the replica.
pub struct StackValues<'a> {
    pub replica: &'a Replica,
    pub registry: &'a Registry,
    pub stack: StackId,
    pub secret: SecretScope,
}

/// Returns the current instance of `resource` and its type, if the object is present.
pub fn present_instance(
    state: &StateMachine,
    stack: StackId,
    resource: &str,
) -> Option<(InstanceId, Text)> {
    let resource = state.resource_brief(state.resource_named(stack, resource)?)?;
    let current = state.instance(resource.current()?)?;
    let is_present = matches!(current.row.observed, ObservedState::Present { .. });
    let (type_name, _) = state.definition(current.row.definition)?;
    is_present.then(|| (current.id, type_name.clone()))
}

/// Returns whether the type's schema declares `attribute` secret. If `attribute` is `None`, checks
/// the value of `get_resource` instead.
pub fn is_secret_by_type(registry: &Registry, type_name: &str, attribute: Option<&str>) -> bool {
    let Some(schema) = registry.schema(type_name) else {
        return false;
    };
    let name = match (attribute, &schema.reference) {
        (Some(name), _) => name,
        (None, Reference::Attribute(name)) => name,
        (None, Reference::PhysicalId) => return false,
    };
    schema
        .attribute(name)
        .is_some_and(|attribute| attribute.secret)
}

impl StackValues<'_> {
    /// Returns the secrets that the public attributes of `resource` quote.
    ///
    /// # Errors
    ///
    /// Returns an error if storage cannot be read.
    pub fn quoted_secrets(&self, resource: &str) -> std::io::Result<Vec<String>> {
        self.replica.read_then(
            |state| {
                let (id, _) = present_instance(state, self.stack, resource)?;
                quoted::exist(state.instance(id)?.row).then_some(id)
            },
            |id, rows| id.map_or(Ok(Vec::new()), |id| quoted::load(rows, id)),
        )
    }

    fn find(&self, resource: &str, attribute: Option<&str>) -> Option<KnownValue> {
        let name = attribute.map(Text::from);
        let (type_name, row) = self.replica.read_then(
            |state| present_instance(state, self.stack, resource),
            |present, rows| {
                let (instance, type_name) = present?;
                let row = rows.attribute(instance, name.as_ref()).ok()?;
                Some((type_name, row))
            },
        )?;
        let Some(row) = row else {
            // The object exists but has not reported this attribute, so the value is null instead
            // of unknown.
            return Some(KnownValue {
                value: serde_json::Value::Null,
                sensitive: false,
            });
        };
        let is_hidden = || {
            !is_secret_by_type(self.registry, &type_name, attribute)
                && has_hidden_parameters(self.replica, self.stack)
        };
        Some(KnownValue {
            value: read_value(&row)?,
            sensitive: row.sensitive && (self.secret == SecretScope::Any || is_hidden()),
        })
    }
}

/// Returns whether the stack has any hidden parameter. If not, every sensitive value in the stack
/// originates from a type that generates secrets.
pub fn has_hidden_parameters(replica: &Replica, stack: StackId) -> bool {
    // Default to `true` if the stack was deleted or its parameters cannot be read.
    stored_parameters(replica, stack).is_none_or(|values| {
        let mut values = values.iter();
        values.any(|(name, parameter)| parameter.hidden && !is_internal_parameter(name))
    })
}

/// Returns the credentials that a user has delegated for the stack, if any.
pub fn stored_delegation(replica: &Replica, stack: StackId) -> Option<Delegated> {
    Delegated::from_parameters(&stored_parameters(replica, stack)?)
}

fn stored_parameters(replica: &Replica, stack: StackId) -> Option<ParameterValues> {
    let parameters = replica.read_then(
        |state| Some(state.stack(stack)?.row.parameters),
        |parameters, rows| match parameters? {
            Some(digest) => rows.blob(digest).ok().flatten(),
            None => Some(Default::default()),
        },
    );
    read_parameters(&parameters?).ok()
}

/// Decodes an attribute value. Returns `None` for invalid JSON, which engines never report.
pub fn read_value(row: &AttributeRow) -> Option<serde_json::Value> {
    serde_json::from_slice(&row.bytes).ok()
}

impl Lookup for StackValues<'_> {
    fn stack_id(&self) -> Option<String> {
        Some(self.stack.to_string())
    }

    fn reference_id(&self, resource: &str) -> Option<KnownValue> {
        self.find(resource, None)
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        self.find(resource, Some(attribute))
    }
}
