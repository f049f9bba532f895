//! Previews the adoption of an exported stack with a dry run (a *rehearsal*) of each import. Each
//! object is read and compared with its definition. References resolve to the values read for
//! earlier resources. Has no side effects.

use std::{
    collections::{BTreeSet, HashMap},
    sync::{Arc, Mutex},
};

use crate::submission::SubmitError;
use anneal_definition::{KnownValue, Lookup, PartlyEvaluated, body::external_id};
use anneal_proto::v1;
use anneal_provider_core::{
    CallContext, Failure, ImportRequest, ObjectState, Observed, Prior, Progress,
    PropertyDifference, Provider, ReadRequest, Values, shown_id,
};
use anneal_resource::{
    external_read, mask,
    secrets::{Secrets, masked},
};
use anneal_statemachine::{
    command::{Definition, ExistingObject, Import},
    id::Text,
};
use serde_json::Value;
use tokio::runtime::Handle;

use super::{
    NESTED_TYPE, imported::ALREADY_OWNED, planned_change::PlannedChange, planner::Planner,
    resource::evaluate,
};

/// The only provider that supports dry-run imports. Its `import` modifies nothing when called with
/// a read-only context.
pub(super) const REHEARSING_SOURCE: &str = "openstack";
/// Placeholder for the stack's id when previewing the adoption of an exported stack.
///
/// Adoption assigns a new id, which is not known yet. With the placeholder, the preview correctly
/// shows a change for every object that embeds the stack's id.
const NEW_STACK_ID: &str = "(new stack id)";

/// The objects that the preview imports as a dry run, by resource name.
pub(super) type DryRunImports = HashMap<Text, ExistingObject>;

/// The result of a dry-run import: the state that a real import would store, and how the object
/// differs from its definition. After a real import, drift repair would revert these differences.
type DryRunResult = (ObjectState, Vec<PropertyDifference>);

impl Planner<'_> {
    /// Removes and returns the entries of `imports` that have no side effects, and so can run
    /// during a preview.
    pub(super) fn take_rehearsed(&self, imports: &mut Vec<Import>) -> DryRunImports {
        let can_rehearse = |import: &mut Import| {
            let definition = self.declared(&import.resource);
            let schema = definition.and_then(|it| self.schema(&it.type_name));
            let is_read_only = schema.is_some_and(|schema| {
                schema.has_no_outside || schema.source.as_deref() == Some(REHEARSING_SOURCE)
            });
            is_read_only && !import.object.is_leftover()
        };
        let rehearsed = imports.extract_if(.., can_rehearse);
        rehearsed.map(|it| (it.resource, it.object)).collect()
    }

    /// Plans a resource that is adopted from an exported stack and has no instance yet, by
    /// performing its import as a dry run. Returns `None` if the resource must be planned like any
    /// other new resource.
    pub(super) fn rehearse(
        &self,
        name: &Text,
        definition: &Definition,
        lookup: &dyn Lookup,
    ) -> Result<Option<PlannedChange>, SubmitError> {
        let Some(imports) = &self.rehearsed else {
            return Ok(None);
        };
        let (import, external) = (imports.get(name), external_id(&definition.body));
        let is_nested = *definition.type_name == *NESTED_TYPE;
        if import.is_none() && external.is_none() && !is_nested {
            return Ok(None);
        }
        let values = DryRunLookup {
            planner: self,
            planned: lookup,
        };
        let after = evaluate(self.evaluator, &definition.body, &values)?;
        if !after.unknown.is_empty() {
            return Ok(import.map(|_| PlannedChange {
                has_unknown_values: true,
                attributes: Some(Values::new()),
                reason: "cannot compare the imported object with the template, because the \
                     resource depends on a resource that is not imported"
                    .into(),
                ..PlannedChange::new("import")
            }));
        }
        if is_nested {
            return Ok(Some(self.plan_nested_stack(definition, &after)));
        }
        if import.is_some_and(|it| !definition.traits.derived_id && self.is_owned(definition, it)) {
            return Ok(Some(refusal(ALREADY_OWNED.to_owned())));
        }
        let remarks = Arc::new(Remarks::default());
        let call = self.call_provider(name, definition, async |provider, ctx| {
            let ctx = CallContext {
                progress: Some(remarks.clone()),
                ..ctx.clone()
            };
            match (import, external.as_deref()) {
                (Some(object), _) => inspect(provider, &ctx, definition, object, &after).await,
                (None, id) => read_external(provider, &ctx, id.unwrap_or_default(), &after).await,
            }
        });
        let secrets = Secrets::at(&after.properties, &after.sensitive);
        Ok(Some(match Handle::current().block_on(call) {
            Ok(inspected) => PlannedChange {
                reason: masked(remarks.joined(), &secrets.texts),
                ..self.plan_inspected(definition, &after, &secrets, inspected)
            },
            Err(reason) => refusal(masked(reason, &secrets.texts)),
        }))
    }

    fn plan_inspected(
        &self,
        definition: &Definition,
        after: &PartlyEvaluated,
        secrets: &Secrets,
        (state, differences): DryRunResult,
    ) -> PlannedChange {
        let names = differences.iter().filter_map(|it| it.path.top());
        let names: BTreeSet<String> = names.map(str::to_owned).collect();
        let schema = self.schema(&definition.type_name);
        let shown = mask::masked_in_full(&differences, Some(secrets), schema).into_iter();
        let changes = shown.map(|it| v1::PropertyChange {
            hidden: it.is_hidden(),
            property: it.path,
            before: it.found,
            after: it.desired,
            ..Default::default()
        });
        let mut change = PlannedChange {
            properties: names.into_iter().collect(),
            changes: changes.collect(),
            attributes: Some(state.attributes),
            secret_attributes: state.secret_attributes.into_iter().collect(),
            ..PlannedChange::new("import")
        };
        self.mark_secret_attributes(definition, after, &mut change);
        change.reference_id = Some(KnownValue {
            sensitive: state.reference_id.is_some() && !change.secret_attributes.is_empty(),
            value: match state.reference_id {
                Some(id) => id.into(),
                None => shown_id(&state.physical_id).into(),
            },
        });
        change
    }

    /// Plans the helper resource that provides the outputs of a nested stack.
    fn plan_nested_stack(&self, definition: &Definition, after: &PartlyEvaluated) -> PlannedChange {
        let outputs = after.properties.get("attributes");
        let id = after.properties.get("reference_id");
        let id = id.filter(|id| id.is_string()).cloned();
        let mut change = PlannedChange {
            attributes: Some(
                outputs
                    .and_then(Value::as_object)
                    .cloned()
                    .unwrap_or_default(),
            ),
            reference_id: Some(KnownValue {
                value: id.unwrap_or_else(|| NEW_STACK_ID.into()),
                sensitive: after.sensitive.iter().any(|it| it == "/reference_id"),
            }),
            ..PlannedChange::new("create")
        };
        self.mark_secret_attributes(definition, after, &mut change);
        change
    }
}

fn refusal(reason: String) -> PlannedChange {
    PlannedChange {
        reason,
        attributes: Some(Values::new()),
        ..PlannedChange::new("refuse")
    }
}

/// Imports the object as a dry run, then compares the object with its definition. Predicts the
/// drift that would be found after a real import.
async fn inspect(
    provider: &dyn Provider,
    ctx: &CallContext,
    definition: &Definition,
    object: &ExistingObject,
    after: &PartlyEvaluated,
) -> Result<DryRunResult, Failure> {
    let type_name = &*definition.type_name;
    let request = ImportRequest {
        type_name,
        physical_id: &object.physical_id,
        properties: &after.properties,
        private: &object.private,
    };
    let state = provider.import(ctx, request).await?;
    let request = ReadRequest {
        type_name,
        prior: Prior {
            properties: Some(&after.properties),
            attributes: Some(&state.attributes),
            physical_id: Some(&state.physical_id),
            private: &state.private,
        },
        aim: None,
    };
    match provider.read(ctx, request).await? {
        Observed::Present(found) => Ok((state, found.differences)),
        Observed::Absent { .. } => Err(Failure::refused("the object has just been deleted")),
    }
}

async fn read_external(
    provider: &dyn Provider,
    ctx: &CallContext,
    id: &str,
    after: &PartlyEvaluated,
) -> Result<DryRunResult, Failure> {
    let request =
        external_read::read_request(&after.type_name, id, &after.properties, Prior::default());
    match provider.read_external(ctx, request).await? {
        Observed::Present(found) => {
            ctx.remark("Anneal reads the external object but never modifies it");
            Ok((found.made, Vec::new()))
        }
        Observed::Absent { .. } => Err(Failure::refused(format!(
            "the external object {id} does not exist"
        ))),
    }
}

/// Collects the warnings of a provider call.
#[derive(Default)]
struct Remarks(Mutex<Vec<String>>);

impl Remarks {
    fn joined(&self) -> String {
        self.0.lock().expect("lock poisoned").join("; ")
    }
}

impl Progress for Remarks {
    fn physical_id(&self, _physical_id: &str) {}

    fn remark(&self, remark: &str) {
        let mut remarks = self.0.lock().expect("lock poisoned");
        remarks.push(remark.to_owned());
    }
}

/// A [`Lookup`] for dry-run imports. Once a resource's object has been read, any attribute that the
/// object lacks is null instead of unknown.
struct DryRunLookup<'a> {
    planner: &'a Planner<'a>,
    planned: &'a dyn Lookup,
}

impl Lookup for DryRunLookup<'_> {
    fn stack_id(&self) -> Option<String> {
        let id = self.planned.stack_id();
        id.or_else(|| Some(NEW_STACK_ID.to_owned()))
    }

    fn reference_id(&self, resource: &str) -> Option<KnownValue> {
        self.planned.reference_id(resource)
    }

    fn attribute(&self, resource: &str, attribute: &str) -> Option<KnownValue> {
        self.planned.attribute(resource, attribute).or_else(|| {
            // If the object was read but lacks the attribute, return null instead of an unknown
            // value, as an engine would.
            let (change, _) = self.planner.planned(resource)?;
            change.reference_id.as_ref().map(|_| KnownValue {
                value: Value::Null,
                sensitive: false,
            })
        })
    }
}
