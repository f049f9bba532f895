//! Looks up the software config of a deployment whose `config` property holds only the config's id.
//!
//! The provider needs the full config. The compiler supplies the full config if the property is a
//! `get_resource` within the same template. If the value arrives through a parameter or a nested
//! template's output, only the id is available. (A config uses its own text as its id.) The engine
//! then searches the deployment's dependencies for the resource with that id.

use std::collections::BTreeSet;

use anneal_definition::Lookup;
use anneal_resource::values::{ResolvedValues, StoredValue};
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::{ActionResult, Reference};
use anneal_statemachine::id::{InstanceId, Text};
use anneal_statemachine::row::Action;
use anneal_store::replica::{Replica, Rows};
use serde_json::Value;

use super::{PreparedAction, ProviderRequest};
use crate::execute::outcome;
use crate::execute::preflight::ChunkProgress;

/// The name and instance of a resource that may be the deployment's software config.
///
/// The instance is `None` if the resource is created by an earlier step of the same chunk.
type Candidate = (Text, Option<InstanceId>);

impl ProviderRequest {
    /// Adds an attribute of a referenced resource to the request, as an extra property named
    /// `PROPERTY.ATTRIBUTE`.
    ///
    /// Needed when a property holds only the resource's id (from `get_resource`), but the provider
    /// needs more. For example, a software deployment's `config` may hold only the config's id.
    pub(crate) fn with_whole_value(
        mut self: Box<Self>,
        replica: &Replica,
        progress: &ChunkProgress,
    ) -> std::io::Result<PreparedAction> {
        let Some((property, attribute)) = self.incomplete_property() else {
            return Ok(PreparedAction::Call(self));
        };
        let id = &self.properties[&property];
        let found = replica.read_then(
            |machine| self.candidates(machine, &attribute),
            |candidates, rows| values_for(rows, progress, &candidates, (id, &attribute)),
        )?;
        if found.len() > 1 {
            return Ok(PreparedAction::Finished(ambiguous(&property, &found)));
        }
        let whole = found
            .into_iter()
            .map(|(_, value)| (format!("{property}.{attribute}"), value));
        self.properties.extend(whole);
        Ok(PreparedAction::Call(self))
    }

    fn incomplete_property(&self) -> Option<(String, String)> {
        let applies = matches!(
            self.snapshot.assignment.action,
            Action::Create | Action::Update
        );
        let schema = self.registry.schema(&self.definition.type_name);
        let schema = schema.filter(|schema| applies && schema.takes_signals)?;
        schema.properties.iter().find_map(|property| {
            let attribute = property.whole.as_ref()?;
            let is_id = self.properties.get(&property.name)?.is_string();
            is_id.then(|| (property.name.clone(), attribute.clone()))
        })
    }

    /// Returns the resource's direct and indirect dependencies that have `attribute`. The search
    /// passes through resources such as nested stacks, but stops at any resource with an external
    /// object.
    fn candidates(&self, machine: &StateMachine, attribute: &str) -> Vec<Candidate> {
        let mut to_visit = machine.requires(self.snapshot.assignment.resource).to_vec();
        let mut seen: BTreeSet<_> = to_visit.iter().copied().collect();
        let mut candidates = Vec::new();
        while let Some(id) = to_visit.pop() {
            let Some(resource) = machine.resource(id) else {
                continue;
            };
            let schema = resource.type_name.and_then(|it| self.registry.schema(it));
            let Some(schema) = schema.filter(|it| it.has_no_outside && !it.takes_signals) else {
                continue;
            };
            if schema.attributes.iter().any(|it| it.name == attribute) {
                candidates.push((resource.name.clone(), resource.current.map(|it| it.id)));
            } else {
                to_visit.extend(machine.requires(id).iter().filter(|id| seen.insert(**id)));
            }
        }
        candidates
    }
}

/// Returns the value of `attribute` for each resource in `candidates` whose `get_resource` id
/// equals `id`. Duplicate values are omitted.
fn values_for(
    rows: &Rows<'_>,
    progress: &ChunkProgress,
    candidates: &[Candidate],
    (id, attribute): (&Value, &str),
) -> std::io::Result<Vec<(Text, Value)>> {
    let mut found: Vec<(Text, Value)> = Vec::new();
    for (name, instance) in candidates {
        let references = [None, Some(Text::from(attribute))].map(|attribute| Reference {
            resource: name.clone(),
            attribute,
        });
        let read = |reference: &Reference| match instance {
            Some(instance) => rows.attribute(*instance, reference.attribute.as_ref()),
            None => Ok(None),
        };
        let stored = [read(&references[0])?, read(&references[1])?];
        let values =
            ResolvedValues::collect(String::new(), &references, &progress.produced, |it| {
                let row = stored[usize::from(it.attribute.is_some())].clone();
                Some(row.map(StoredValue::from))
            });
        let values = values.unwrap_or_default();
        if values
            .reference_id(name)
            .is_some_and(|known| known.value == *id)
            && let Some(whole) = values.attribute(name, attribute)
            && found.iter().all(|(_, other)| *other != whole.value)
        {
            found.push((name.clone(), whole.value));
        }
    }
    Ok(found)
}

fn ambiguous(property: &str, found: &[(Text, Value)]) -> ActionResult {
    let names: Vec<&str> = found.iter().map(|(name, _)| &**name).collect();
    outcome::permanent_failure(format!(
        "`{property}` could refer to any of {}, because these software configs have identical \
         content but different settings: make the content of each unique, for example with a \
         comment",
        names.join(", ")
    ))
}
