//! Applies `ignore_changes` to an update. See [`anneal_resource::ignore`].

use std::panic::AssertUnwindSafe;

use anneal_definition::provider::ProviderConfig;
use anneal_provider_core::{
    AcceptRequest, CallContext, Failure, FailureClass, FailureEffect, IgnoredPaths, Values,
};
use anneal_resource::secrets::texts_at;
use anneal_resource::values::{ResolvedValues, canonical};
use anneal_statemachine::command::{ActionResult, ReportedObject, Value};
use anneal_statemachine::row::{Action, AttributeRow};
use anneal_store::replica::Rows;
use futures_util::FutureExt;

use super::{MAX_PROPERTIES_BYTES, ProviderRequest};
use crate::execute::call::wait_for_abort;
use crate::execute::outcome::{self, ActionInputs};

impl ProviderRequest {
    /// Returns whether `action` is an update of a managed object that has ignored paths.
    fn ignores_changes(&self, action: Action) -> bool {
        action == Action::Update && self.external_id.is_none() && !self.snapshot.ignored.is_empty()
    }

    /// Applies `ignore_changes` by resetting the ignored paths in `properties` to their last
    /// applied values. Affects only an update, or the probe that follows an interrupted update.
    pub(super) fn keep_applied_values(&self, properties: &mut Values) {
        let assignment = &self.snapshot.assignment;
        if self.ignores_changes(assignment.lost_action.unwrap_or(assignment.action))
            && let Some(applied) = &self.prior_state.properties
        {
            self.snapshot.ignored.copy(applied, properties);
        }
    }

    /// Returns the result of an update if `ignore_changes` makes the provider call unnecessary, or
    /// `None` if the provider must be called.
    ///
    /// The update succeeds at once if only ignored values changed. The update fails if it would
    /// expose a secret: an ignored property keeps its old secret value, but the new definition no
    /// longer marks the property as secret.
    pub(super) fn finish_ignored_update(
        &self,
        rows: &Rows<'_>,
    ) -> std::io::Result<Option<ActionResult>> {
        let snapshot = &self.snapshot;
        if !self.ignores_changes(snapshot.assignment.action) {
            return Ok(None);
        }
        let applied = rows.definition(snapshot.applied_definition)?;
        let Some((used, applied)) = self.used.as_ref().zip(applied) else {
            return Ok(None);
        };
        if let Some(pointer) = self.exposed_secret(&applied.body, &used.secrets.at) {
            return Ok(Some(outcome::permanent_failure(format!(
                "`ignore_changes` keeps the secret at {pointer}, but the template no longer has a \
                 secret there, so the value would not be masked. Use a hidden parameter for the \
                 value, or stop ignoring it"
            ))));
        }
        let config = |body: &[u8]| ProviderConfig::of(body).ok();
        let is_unchanged = snapshot.is_intact
            && !self.has_computed_config()
            && self.prior_state.properties.as_ref() == Some(&self.properties)
            && config(&applied.body) == config(&self.definition.body);
        if is_unchanged {
            self.stored_result(rows, used).map(Some)
        } else {
            Ok(None)
        }
    }

    /// Returns the JSON pointer of a secret that the update would expose, if any.
    ///
    /// This happens when a path in `ignore_changes` held a secret, and the new definition no longer
    /// lists the path as `sensitive`. The old value would be kept, but no longer masked.
    fn exposed_secret(&self, applied_body: &[u8], sensitive: &[String]) -> Option<String> {
        let no_values = ResolvedValues::default();
        let applied = self.evaluator.evaluate_partial(applied_body, &no_values);
        let still_secret = IgnoredPaths::from_pointers(sensitive);
        applied.ok()?.sensitive.into_iter().find(|pointer| {
            self.snapshot.ignored.covers_pointer(pointer) && !still_secret.covers_pointer(pointer)
        })
    }

    /// Builds a successful result from the instance's stored attributes, without calling the
    /// provider. No attribute changes, so no dependent needs an update.
    fn stored_result(&self, rows: &Rows<'_>, used: &ActionInputs) -> std::io::Result<ActionResult> {
        let instance = self.snapshot.assignment.instance;
        let reference_id = rows.attribute(instance, None)?.map(|row| (None, row));
        let attributes = rows.attributes(instance)?.into_iter();
        let attributes = attributes.map(|(name, row)| (Some(name), row));
        let value = |(name, row): (_, AttributeRow)| Value {
            name,
            digest: row.digest,
            bytes: row.bytes,
            sensitive: row.sensitive,
        };
        Ok(ActionResult::Done(ReportedObject {
            values: reference_id
                .into_iter()
                .chain(attributes)
                .map(value)
                .collect(),
            inputs: used.inputs.clone(),
            remark: Some("only ignored properties changed, so the object was not modified".into()),
            ..ReportedObject::default()
        }))
    }

    /// Reads the object's current values at the `ignore_changes` paths and uses them in the update,
    /// so that external changes to them are preserved.
    ///
    /// # Errors
    ///
    /// Returns a failure without side effects if the values cannot be read. The update must not
    /// start then, because it would revert them.
    pub(crate) async fn accept_changes(&mut self, ctx: &CallContext) -> Result<(), Failure> {
        if !self.ignores_changes(self.snapshot.assignment.action) {
            return Ok(());
        }
        let request = AcceptRequest {
            type_name: &self.definition.type_name,
            prior: self.prior(),
            properties: &self.properties,
            paths: &self.snapshot.ignored,
        };
        let call = AssertUnwindSafe(self.provider.accept_changes(ctx, request)).catch_unwind();
        let response = tokio::select! {
            biased;
            response = call => response.unwrap_or_else(|_| {
                Err(Failure::refused("the provider panicked while reading the object"))
            }),
            message = wait_for_abort(ctx) => {
                Err(Failure::nothing_done(FailureClass::Transient, message))
            }
        };
        let response = response.map_err(|failure| Failure {
            verdict: FailureEffect::NothingDone,
            ..failure
        });
        let Some(accepted) = response? else {
            return Ok(());
        };
        let paths = &self.snapshot.ignored;
        paths.copy(&accepted.properties, &mut self.properties);
        let properties = self.properties.clone().into();
        let bytes = canonical(&properties);
        if bytes.len() > MAX_PROPERTIES_BYTES {
            return Err(Failure::refused(format!(
                "the object's values at the paths in `ignore_changes` exceed the limit of {} MiB",
                MAX_PROPERTIES_BYTES >> 20
            )));
        }
        if let Some(used) = &mut self.used {
            used.properties = Some(bytes);
            let secrets = texts_at(&properties, &used.secrets.at);
            used.secrets.texts.extend(secrets);
        }
        if let Some(applied) = &mut self.prior_state.properties {
            *applied = accepted.properties;
        }
        self.accepted_private = Some(accepted.private);
        Ok(())
    }
}
