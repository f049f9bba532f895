//! Resolves the references of a provider configuration, and records which values were read.

use std::cell::RefCell;
use std::collections::BTreeMap;

use anneal_definition::provider::DATA_SOURCE_PREFIX;
use anneal_definition::{KnownValue, Lookup};
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::Reference;
use anneal_statemachine::id::{InstanceId, Text};
use anneal_statemachine::row::ObservedState;

use super::{ConfigError, ConfigSources, NewValues};
use crate::values::ChunkValues;

/// The values that a provider configuration reads, keyed by resource name and attribute name. The
/// attribute is `None` for the value that `get_resource` returns.
pub(super) type SourceValues = BTreeMap<(String, Option<String>), KnownValue>;

pub(super) struct SourceLookup<'a> {
    sources: &'a ConfigSources<'a>,
    /// The objects that need the configuration being evaluated.
    ///
    /// A resource that is being replaced has an old and a new instance. A reference to that
    /// resource resolves to the instance that these objects depend on, with earlier entries taking
    /// precedence. The default is the current instance.
    dependents: &'a [InstanceId],
    /// Whether the caller will read the data sources again. If so, a data source's last stored
    /// result can serve as a placeholder for an unknown value.
    rereads: bool,
    values: RefCell<SourceValues>,
    /// The data sources whose stored results this lookup has read, as a map from resource name to
    /// instance.
    data_sources: RefCell<BTreeMap<String, InstanceId>>,
    /// The name of the first referenced resource whose value was not known. `check_known` reports
    /// this name.
    unknown: RefCell<Option<String>>,
}

impl<'a> SourceLookup<'a> {
    pub(super) fn new(sources: &'a ConfigSources<'a>, dependents: &'a [InstanceId]) -> Self {
        Self {
            sources,
            dependents,
            rereads: false,
            values: RefCell::default(),
            data_sources: RefCell::default(),
            unknown: RefCell::default(),
        }
    }

    /// Returns a lookup for evaluating secret settings, such as tokens.
    ///
    /// If a data source's value is not known yet, this lookup returns the last stored result as a
    /// placeholder. The caller must read the data source again to get the real value.
    pub(super) fn for_secrets(self) -> Self {
        Self {
            rereads: true,
            ..self
        }
    }

    pub(super) fn check_known(&self) -> Result<(), ConfigError> {
        let unknown = self.unknown.borrow().clone();
        unknown.map_or(Ok(()), |name| Err(ConfigError::NotKnown(name)))
    }

    pub(super) fn into_found(self) -> (SourceValues, BTreeMap<String, InstanceId>) {
        (self.values.into_inner(), self.data_sources.into_inner())
    }

    fn find(&self, resource: &str, attribute: Option<&str>) -> Option<KnownValue> {
        let new = (self.sources.new_values).and_then(|it| it.new_value(resource, attribute));
        let is_data_source = || self.data_sources.borrow().contains_key(resource);
        let found = match new {
            None => self.stored(resource, attribute),
            Some(None) if self.rereads => {
                (self.stored(resource, attribute)).filter(|_| is_data_source())
            }
            Some(new) => new,
        };
        let Some(found) = found else {
            (self.unknown.borrow_mut()).get_or_insert_with(|| resource.to_owned());
            return None;
        };
        let key = (resource.to_owned(), attribute.map(str::to_owned));
        self.values.borrow_mut().insert(key, found.clone());
        Some(found)
    }

    fn stored(&self, resource: &str, attribute: Option<&str>) -> Option<KnownValue> {
        let name = (self.sources.new_values).map_or(resource, |it| it.stored_name(resource));
        let attribute = attribute.map(Text::from);
        let (instance, is_data_source, row) = self.sources.replica.read_then(
            |state| self.existing_instance(state, name),
            |found, rows| {
                let (instance, is_data_source) = found?;
                let row = rows.attribute(instance, attribute.as_ref()).ok()?;
                Some((instance, is_data_source, row))
            },
        )?;
        if is_data_source {
            (self.data_sources.borrow_mut()).insert(resource.to_owned(), instance);
        }
        Some(KnownValue {
            sensitive: row.as_ref().is_some_and(|row| row.sensitive),
            value: match row {
                Some(row) => serde_json::from_slice(&row.bytes).ok()?,
                None => serde_json::Value::Null,
            },
        })
    }

    /// Returns the instance that the resource name `name` refers to, and `true` if the resource is
    /// a data source. Returns `None` if there is no such instance or its object does not exist.
    fn existing_instance(&self, state: &StateMachine, name: &str) -> Option<(InstanceId, bool)> {
        let current = || {
            let resource = state.resource(state.resource_named(self.sources.stack, name)?)?;
            Some(resource.current?.id)
        };
        let applied = |dependent: &InstanceId| {
            (state.dependency_instance(*dependent, name))
                .or_else(|| renamed_dependency(state, *dependent, name))
        };
        let id = self.dependents.iter().find_map(applied).or_else(current)?;
        let row = state.instance(id)?.row;
        let exists = match row.observed {
            ObservedState::Present { .. } => true,
            ObservedState::Unknown => row.seen_present,
            ObservedState::Absent => false,
        };
        let (type_name, _) = state.definition(row.definition)?;
        exists.then(|| (id, type_name.starts_with(DATA_SOURCE_PREFIX)))
    }
}

/// Searches the dependencies of `dependent` for a renamed resource whose previous name was `name`,
/// and returns its instance.
fn renamed_dependency(
    state: &StateMachine,
    dependent: InstanceId,
    name: &str,
) -> Option<InstanceId> {
    let former_name = |id: InstanceId| {
        let resource = state.resource(state.instance(id)?.row.resource)?;
        resource.policy?.moved_from.clone()
    };
    let mut required = state.instance(dependent)?.row.requires.iter().copied();
    required.find(|id| former_name(*id).is_some_and(|former| *former == *name))
}

impl Lookup for SourceLookup<'_> {
    fn stack_id(&self) -> Option<String> {
        Some(self.sources.stack.to_string())
    }

    fn reference_id(&self, resource: &str) -> Option<KnownValue> {
        self.find(resource, None)
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        self.find(resource, Some(attribute))
    }
}

impl NewValues for ChunkValues {
    fn new_value(&self, resource: &str, attribute: Option<&str>) -> Option<Option<KnownValue>> {
        let found = self.find(&Reference {
            resource: resource.into(),
            attribute: attribute.map(Text::from),
        })?;
        let value = found.as_ref().map(|it| serde_json::from_slice(&it.bytes));
        Some(value.transpose().ok().map(|value| KnownValue {
            value: value.unwrap_or_default(),
            sensitive: found.is_some_and(|it| it.sensitive),
        }))
    }
}
