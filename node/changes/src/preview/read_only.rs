//! Rereads data sources and other read-only resources, so that their dependents are planned with
//! the current results.

use std::{cell::RefCell, collections::HashMap};

use crate::submission::{StackReader as _, SubmitError};
use anneal_definition::{KnownValue, PartlyEvaluated};
use anneal_provider_core::{Applied, ApplyRequest, ObjectState, Prior, PropertyPath, Values};
use anneal_resource::{
    ignore::ignored_paths,
    planned_result,
    secrets::{Secrets, masked},
    values::canonical,
};
use anneal_statemachine::{
    command::{Definition, Reference},
    digest::value_digest,
    id::Text,
};
use tokio::runtime::Handle;

use super::{
    planned_change::{PlannedChange, ResourceInstances},
    planned_values::PlannedValues,
    planner::Planner,
    resource::evaluate,
};

/// The result or error of each read-only resource that this plan has read.
pub(super) type ResultCache = RefCell<HashMap<Text, Result<ObjectState, String>>>;

impl Planner<'_> {
    /// Reads an existing read-only resource (such as a data source) again, and uses the result as
    /// its planned attributes.
    pub(super) fn plan_read_only(
        &self,
        name: &Text,
        definition: &Definition,
        instances: &ResourceInstances,
        change: &mut PlannedChange,
    ) -> Result<(), SubmitError> {
        let (Some((id, ..)), "unchanged" | "update") = (&instances.current, change.action) else {
            return Ok(());
        };
        let after = evaluate(self.evaluator, &definition.body, &PlannedValues::new(self))?;
        let stored = self.stored_object(*id)?;
        let result = match self.pending_dependency(definition) {
            Some(dependency) => Err(format!(
                "will be read during apply, after {dependency} has \
                changed"
            )),
            None if !after.unknown.is_empty() => Err(self.describe_unknown(definition)),
            None => self
                .reread(name, definition, (instances, &stored), &after)?
                .map_err(|error| format!("the result could not be read: {error}")),
        };
        let found = match result {
            Ok(found) => found,
            Err(reason) => {
                (change.action, change.reason) = ("update", reason);
                (change.attributes, change.id_may_change) = (Some(Values::new()), true);
                return Ok(());
            }
        };
        let reference_id = found.reference_id.clone().or(stored.reference_id.clone());
        let is_same =
            self.is_same_result(name, definition, &stored.attributes, &found.attributes)?
                && reference_id == stored.reference_id;
        let is_stored = self.live.is_some() && !(is_same && change.action == "unchanged");
        change.read_result = is_stored.then(|| planned_result::encode(&found));
        if is_same {
            change.attributes = None;
            return Ok(());
        }
        if change.action == "unchanged" {
            (change.action, change.drifted) = ("update", true);
            "the data source's result has changed since the last read"
                .clone_into(&mut change.reason);
        }
        change.reference_id = reference_id.map(|id| KnownValue {
            value: id.into(),
            sensitive: !after.sensitive.is_empty(),
        });
        change.attributes = Some(found.attributes);
        let secret = found.secret_attributes.into_iter();
        (change.secret_attributes).extend(secret.chain(stored.secret_attributes));
        self.mark_secret_attributes(definition, &after, change);
        Ok(())
    }

    /// Returns whether the `stored` and newly `found` attributes of a read-only resource are
    /// equivalent. Disregards attributes that are listed in `ignore_changes` and that no resource
    /// references, such as a provider's access token.
    fn is_same_result(
        &self,
        name: &Text,
        definition: &Definition,
        stored: &Values,
        found: &Values,
    ) -> Result<bool, SubmitError> {
        let names = stored.keys().chain(found.keys());
        let changed: Vec<&String> = names
            .filter(|it| stored.get(*it) != found.get(*it))
            .collect();
        let ignored = ignored_paths(Some(&definition.policy));
        let is_ignored = |it: &&String| ignored.covers(&PropertyPath::property(it));
        if changed.is_empty() || !changed.iter().all(is_ignored) {
            return Ok(changed.is_empty());
        }
        let is_changed = |it: &Reference| {
            it.resource == *name && changed.iter().any(|of| it.attribute.as_deref() == Some(of))
        };
        let reads_change = |it: &Definition| it.references.iter().any(is_changed);
        let dependents = |stack| self.replica().dependents(stack, self.stored_name(name));
        for dependent in self.stack().map(dependents).unwrap_or_default() {
            if self
                .desired_definition(&dependent)?
                .is_some_and(|it| reads_change(&it))
            {
                return Ok(false);
            }
        }
        Ok(!self.set.values().flatten().any(reads_change))
    }

    /// If the new properties depend on a read-only resource such as a data source, stores their
    /// digest in `change.volatile_inputs`. The plan id includes this digest, because such values
    /// can change between preview and apply.
    pub(super) fn record_volatile_inputs(
        &self,
        definition: &Definition,
        instances: &ResourceInstances,
        change: &mut PlannedChange,
    ) -> Result<(), SubmitError> {
        change.is_read_only = definition.policy.read_only;
        let is_volatile = |it: &PlannedChange| it.is_read_only || it.volatile_inputs.is_some();
        if change.action == "unchanged" || !self.referenced_changes(definition).any(is_volatile) {
            return Ok(());
        }
        let after = match change.action {
            "update" => self.evaluate_update(definition, instances)?,
            _ => evaluate(self.evaluator, &definition.body, &PlannedValues::new(self))?,
        };
        change.volatile_inputs = Some(value_digest(&canonical(&after.properties.into())));
        Ok(())
    }

    /// Returns the first dependency of `definition` that has a planned change to an external
    /// object. Reading the read-only resource before that change could give an outdated result.
    fn pending_dependency<'d>(&self, definition: &'d Definition) -> Option<&'d Text> {
        let referenced = definition.references.iter().map(|it| &it.resource);
        definition.depends_on.iter().chain(referenced).find(|name| {
            self.planned(name).is_some_and(|(change, type_name)| {
                let has_object = self
                    .schema(type_name)
                    .is_none_or(|it| !it.capabilities.derived_id);
                change.action != "unchanged" && has_object && !self.policy(name).read_only
            })
        })
    }

    /// Reads a read-only resource, such as a data source, with the same provider request that an
    /// engine would send. The request has no side effects. Blocks until the provider responds.
    fn reread(
        &self,
        name: &Text,
        definition: &Definition,
        (instances, stored): (&ResourceInstances, &ObjectState),
        after: &PartlyEvaluated,
    ) -> Result<Result<ObjectState, String>, SubmitError> {
        let (Some((id, row, _)), Some(live)) = (&instances.current, &self.live) else {
            return Ok(Ok(stored.clone()));
        };
        if let Some(result) = live.results.borrow().get(name) {
            return Ok(result.clone());
        }
        if !live.observations.is_on_this_host(row) {
            return Ok(Err(
                "the resource can only be read on the host where it was \
                created"
                    .to_owned(),
            ));
        }
        let before = self.applied_properties(*id)?;
        let request = ApplyRequest::Update {
            type_name: &definition.type_name,
            prior: Prior {
                properties: before.as_ref(),
                attributes: Some(&stored.attributes),
                physical_id: row.physical_id.as_deref(),
                private: &stored.private,
            },
            properties: &after.properties,
            heard: None,
        };
        let call = self.call_provider(name, definition, async |it, ctx| {
            it.apply(ctx, request).await
        });
        let secrets = Secrets::at(&after.properties, &after.sensitive).texts;
        let result = match Handle::current().block_on(call) {
            Ok(Applied::Done(found)) => Ok(found),
            Ok(_) => Err("the object was not found".to_owned()),
            Err(error) => Err(masked(error, &secrets)),
        };
        (live.results.borrow_mut()).insert(name.clone(), result.clone());
        Ok(result)
    }
}
