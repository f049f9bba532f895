//! Values that a stack's resources offer, as expressions look them up, and whether they may be shown. Reads one moment.

use anneal_definition::{Known, Lookup, nested::is_kept};
use anneal_provider::{Reference, Registry};
use anneal_statemachine::{
    StateMachine,
    id::{InstanceId, StackId, Text},
    row::{AttributeRow, Observed},
};
use anneal_store::replica::Replica;

use crate::submit::read_parameters;

/// What is secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Secret {
    /// Whatever may not be shown to everybody, for whatever reason.
    Any,
    /// Only what comes from a hidden parameter: a type's own secrets do not count.
    Hidden,
}

/// Looks values up in a replica.
pub struct StackValues<'a> {
    pub replica: &'a Replica,
    pub registry: &'a Registry,
    pub stack: StackId,
    pub secret: Secret,
}

/// The current instance of a resource, if it is there, and its type.
pub fn present(state: &StateMachine, stack: StackId, resource: &str) -> Option<(InstanceId, Text)> {
    let resource = state.resource(state.resource_named(stack, resource)?)?;
    let current = resource.current?;
    let is_present = matches!(current.row.observed, Observed::Present { .. });
    let (type_name, _) = state.definition(current.row.definition)?;
    is_present.then(|| (current.id, type_name.clone()))
}

/// Whether a sensitive attribute (`None`: the reference id) is so because its type says so.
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
    fn find(&self, resource: &str, attribute: Option<&str>) -> Option<Known> {
        let name = attribute.map(Text::from);
        let (type_name, row) = self.replica.read_then(
            |state| present(state, self.stack, resource),
            |present, rows| {
                let (instance, type_name) = present?;
                let row = rows.attribute(instance, name.as_ref()).ok()?;
                Some((type_name, row))
            },
        )?;
        let Some(row) = row else {
            // It is there, and does not report this.
            return Some(Known {
                value: serde_json::Value::Null,
                sensitive: false,
            });
        };
        let is_hidden = || {
            !is_secret_by_type(self.registry, &type_name, attribute)
                && has_hidden_parameters(self.replica, self.stack)
        };
        Some(Known {
            value: read_value(&row)?,
            sensitive: row.sensitive && (self.secret == Secret::Any || is_hidden()),
        })
    }
}

/// Whether a stack has hidden parameters at all. Without any, what is secret in it comes from a type that makes secrets, by
/// whatever way it came.
pub fn has_hidden_parameters(replica: &Replica, stack: StackId) -> bool {
    let parameters = replica.read_then(
        |state| Some(state.stack(stack)?.row.parameters),
        |parameters, rows| match parameters? {
            Some(digest) => rows.blob(digest).ok().flatten(),
            None => Some(Default::default()),
        },
    );
    // Parameters that have gone with their stack, or can't be read, count as hidden.
    let Some(parameters) = parameters else {
        return true;
    };
    !read_parameters(&parameters).is_ok_and(|values| {
        let mut values = values.iter();
        !values.any(|(name, parameter)| parameter.hidden && !is_kept(name))
    })
}

/// The value of a row; `None` if it is not JSON, which an engine never reports.
pub(crate) fn read_value(row: &AttributeRow) -> Option<serde_json::Value> {
    serde_json::from_slice(&row.bytes).ok()
}

impl Lookup for StackValues<'_> {
    fn stack_id(&self) -> Option<String> {
        Some(self.stack.to_string())
    }

    fn reference_id(&self, resource: &str) -> Option<Known> {
        self.find(resource, None)
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<Known> {
        self.find(resource, Some(attribute))
    }
}
