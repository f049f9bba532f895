//! Plans the import of objects that come with provider state from another tool or cluster. This
//! member reads each object and asks its provider for a plan. Has no side effects.

use std::collections::{BTreeSet, HashMap};

use crate::submission::{SubmitError, adoption_property, may_be_enabled};
use anneal_definition::{KnownValue, Lookup, PartlyEvaluated};
use anneal_provider_core::{
    ImportRequest, ObjectState, PlannedAction, Prior, PropertyPath, Values,
};
use anneal_resource::ignore::ignored_paths;
use anneal_statemachine::{
    StateMachine,
    command::{Definition, ExistingObject, Import},
    id::Text,
    row::ID_SUFFIX_SEPARATOR,
};
use futures_util::{StreamExt as _, stream};
use tokio::runtime::Handle;

use super::{
    change::{self, SecretMask},
    planned_change::PlannedChange,
    planned_values::PlannedValues,
    planner::Planner,
    read_call::MAX_CONCURRENT_READS,
    resource::evaluate,
};

pub(super) const ALREADY_OWNED: &str = "another resource already owns the object; run `anneal stack abandon` on its stack to release it";

/// The state of each imported object, or the reason why the import would be rejected.
pub(super) type ImportedObjects = HashMap<Text, Result<ObjectState, String>>;

/// Returns the imports that carry provider state in addition to an id.
pub(super) fn imports_with_state(imports: Vec<Import>) -> Vec<(Text, ExistingObject)> {
    let with_state = imports.into_iter();
    let with_state = with_state.filter(|import| !import.object.private.is_empty());
    with_state
        .map(|import| (import.resource, import.object))
        .collect()
}

impl Planner<'_> {
    /// Reads the imported objects concurrently, blocking until all reads finish.
    pub(super) fn read_imports(&self, with_state: Vec<(Text, ExistingObject)>) -> ImportedObjects {
        let reads = with_state.into_iter().filter_map(|(name, object)| {
            let definition = self.declared(&name)?;
            // A type with `derived_id` exists only in Anneal's state, and has no external object to
            // read. A plan must not run a command that nobody has confirmed yet.
            if definition.traits.derived_id || *definition.type_name == *"Anneal::Command" {
                return None;
            }
            let is_owned = self.is_owned(definition, &object);
            Some(async move {
                if is_owned {
                    return (name, Err(ALREADY_OWNED.to_owned()));
                }
                let request = ImportRequest {
                    type_name: &definition.type_name,
                    physical_id: &object.physical_id,
                    properties: &Values::new(),
                    private: &object.private,
                };
                let read = self.call_provider(&name, definition, async |it, ctx| {
                    it.import(ctx, request).await
                });
                let read = read.await;
                (name, read)
            })
        });
        let reads = stream::iter(reads).buffer_unordered(MAX_CONCURRENT_READS);
        Handle::current().block_on(reads.collect())
    }

    /// Returns whether another resource already manages the object to import.
    ///
    /// Always returns `false` for an id that contains `ID_SUFFIX_SEPARATOR`. A suffix is only added
    /// to an object that is known to be distinct from other objects with the same id.
    pub(super) fn is_owned(&self, definition: &Definition, object: &ExistingObject) -> bool {
        let (type_name, realm) = (&definition.type_name, definition.traits.realm);
        let id = &object.physical_id;
        let has_owner = |state: &StateMachine| !state.holders(type_name, realm, id).is_empty();
        !id.contains(ID_SUFFIX_SEPARATOR) && self.replica().read(has_owner)
    }

    /// Adds a note to `change` if an object that Anneal did not create may be affected. There are
    /// two cases: a create that may adopt an existing object, and the replacement of a newly
    /// imported object.
    pub(super) fn note_foreign_objects(
        &self,
        definition: &Definition,
        change: &mut PlannedChange,
    ) -> Result<(), SubmitError> {
        let replaces = change.action == "replace" || change.may_be_replaced;
        if let (true, Some(id)) = (replaces, change.instance)
            && self.is_fresh_import(id)?
        {
            change.add_reason("the existing object was imported, not created by Anneal");
        }
        if (replaces || change.action == "create")
            && let Some(property) = adoption_property(&definition.type_name)
            && let after = evaluate(self.evaluator, &definition.body, &PlannedValues::new(self))?
            && may_be_enabled(&after, property)
        {
            change.add_reason(&format!(
                "this resource may adopt an existing object, because `{property}` is set"
            ));
        }
        Ok(())
    }

    /// Plans the changes that an object would undergo after its import.
    pub(super) fn plan_import(
        &self,
        definition: &Definition,
        read: &Result<ObjectState, String>,
        lookup: &dyn Lookup,
    ) -> Result<PlannedChange, SubmitError> {
        let rejected = |because: String| PlannedChange {
            reason: because,
            attributes: Some(Values::new()),
            ..PlannedChange::new("refuse")
        };
        let state = match read {
            Ok(state) => state,
            Err(reason) => return Ok(rejected(reason.clone())),
        };
        let after = evaluate(self.evaluator, &definition.body, lookup)?;
        let prior = Prior {
            properties: None,
            attributes: Some(&state.attributes),
            physical_id: Some(&state.physical_id),
            private: &state.private,
        };
        let (action, attributes) = match self.provider_plan(definition, Some(prior), &after) {
            Ok(planned) => planned,
            Err(reason) => return Ok(rejected(reason)),
        };
        let reference_id = state.reference_id.as_ref().map(|id| KnownValue {
            value: id.clone().into(),
            sensitive: false,
        });
        let secret_attributes: BTreeSet<String> = state.secret_attributes.iter().cloned().collect();
        let import_change = PlannedChange {
            has_unknown_values: !after.unknown.is_empty(),
            reference_id,
            ..PlannedChange::new("import")
        };
        let top = |paths: &[PropertyPath]| -> BTreeSet<String> {
            let names = paths.iter().filter_map(PropertyPath::top);
            names.map(str::to_owned).collect()
        };
        // Drop the replacement if `ignore_changes` covers every property that forces it. The engine
        // does the same for an imported object.
        let ignored = ignored_paths(Some(&definition.policy));
        let action = match action {
            PlannedAction::Replace { because }
                if !because.is_empty() && because.iter().all(|path| ignored.covers(path)) =>
            {
                PlannedAction::Nothing
            }
            action => action,
        };
        Ok(match action {
            PlannedAction::Nothing => PlannedChange {
                attributes: Some(state.attributes.clone()),
                secret_attributes,
                ..import_change
            },
            PlannedAction::Update { changed } => {
                let changed = top(&changed);
                let planned = PartlyEvaluated {
                    properties: attributes.clone(),
                    ..after
                };
                let secret = secret_attributes.iter().map(|name| format!("/{name}"));
                let mask = SecretMask {
                    pointers: secret.chain(planned.sensitive.iter().cloned()).collect(),
                    schema: None,
                    quoted: &self.quoted.borrow(),
                };
                let before = &state.attributes;
                PlannedChange {
                    changes: change::property_changes(
                        &changed,
                        before,
                        &planned,
                        &mask,
                        &self.value_budget,
                    ),
                    properties: changed.into_iter().collect(),
                    attributes: Some(attributes),
                    secret_attributes,
                    ..import_change
                }
            }
            PlannedAction::Create | PlannedAction::Replace { .. } => {
                let because = match &action {
                    PlannedAction::Replace { because } => top(because),
                    _ => BTreeSet::new(),
                };
                let names: Vec<String> = because.into_iter().collect();
                let reason = if names.is_empty() {
                    "the object would have to be replaced".to_owned()
                } else {
                    format!(
                        "the object would have to be replaced: {} cannot be changed in place",
                        names.join(", ")
                    )
                };
                PlannedChange {
                    properties: names,
                    ..rejected(reason)
                }
            }
        })
    }
}
