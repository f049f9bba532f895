//! Evaluates the property values of a provider request and collects the secrets among them.

use std::sync::Arc;

use anneal_definition::EvaluateError;
use anneal_provider_core::IgnoredPaths;
use anneal_resource::ceilings::within_ceilings;
use anneal_resource::config::hidden_parameter_texts;
use anneal_resource::parameters::read_parameters;
use anneal_resource::secrets::{Secrets, texts_at, texts_of};
use anneal_resource::storage::StorageGate;
use anneal_resource::values::{ResolvedValues, StoredValue, UnreadableValue, canonical};
use anneal_statemachine::command::ActionResult;
use anneal_statemachine::row::Action;
use anneal_store::replica::Rows;

use super::{MAX_PROPERTIES_BYTES, ProviderRequest};
use crate::execute::outcome;
use crate::execute::outcome::ActionInputs;
use crate::execute::preflight::{ChunkProgress, DeclineReason};

impl ProviderRequest {
    /// Loads the available values that the definition references.
    pub(super) fn values(
        &self,
        rows: &Rows<'_>,
        progress: &ChunkProgress,
    ) -> std::io::Result<Result<ResolvedValues, UnreadableValue>> {
        let sources = self.snapshot.sources.iter();
        let present = sources.filter_map(|(reference, source)| Some((reference, (*source)?)));
        let present: Vec<_> = present
            .filter(|(reference, _)| !progress.produced.contains(&reference.resource))
            .collect();
        let wanted = (present.iter()).map(|(to, source)| (*source, to.attribute.as_ref()));
        let stored = rows.attribute_each(&Vec::from_iter(wanted))?;
        // `collect` asks for the references in the same order.
        let mut stored = present.iter().zip(stored).peekable();
        Ok(ResolvedValues::collect(
            self.snapshot.assignment.stack.to_string(),
            &self.definition.references,
            &progress.produced,
            |reference| {
                let (_, row) = stored.next_if(|((next, _), _)| *next == reference)?;
                Some(row.map(StoredValue::from))
            },
        ))
    }

    pub(super) fn evaluate(
        &mut self,
        rows: &Rows<'_>,
        progress: &ChunkProgress,
    ) -> std::io::Result<Option<ActionResult>> {
        let values = match self.values(rows, progress)? {
            Ok(values) => values,
            Err(unreadable) => return Ok(Some(outcome::permanent_failure(unreadable.to_string()))),
        };
        if !(self.snapshot).accepts_inputs(&self.definition.references, values.inputs()) {
            return Ok(Some(outcome::declined(
                DeclineReason::UnexpectedInputs.to_string(),
            )));
        }
        let evaluate = || self.evaluator.evaluate(&self.definition.body, &values);
        let evaluated = match within_ceilings(self.snapshot.sandbox.memory_limit(), evaluate) {
            Ok(evaluated) => evaluated,
            Err(error @ (EvaluateError::NotKnown(_) | EvaluateError::StackIdNotKnown)) => {
                return Ok(Some(outcome::declined(error.to_string())));
            }
            Err(error) => return Ok(Some(outcome::permanent_failure(error.to_string()))),
        };
        let mut properties = evaluated.properties;
        self.keep_applied_values(&mut properties);
        let properties = serde_json::Value::Object(properties);
        let bytes = canonical(&properties);
        if bytes.len() > MAX_PROPERTIES_BYTES {
            return Ok(Some(outcome::permanent_failure(format!(
                "the evaluated properties are {} MiB, which exceeds the limit of {} MiB",
                bytes.len() >> 20,
                MAX_PROPERTIES_BYTES >> 20
            ))));
        }
        let secrets = self.secrets(rows, &values, &properties, &evaluated.sensitive)?;
        self.used = Some(ActionInputs {
            properties: Some(bytes),
            inputs: values.inputs().to_vec(),
            secrets,
        });
        if let serde_json::Value::Object(properties) = properties {
            self.properties = properties;
        }
        Ok(None)
    }

    /// Returns the paths at which the evaluated properties hold secrets.
    pub(crate) fn secret_paths(&self) -> IgnoredPaths {
        IgnoredPaths::from_pointers(self.used.iter().flat_map(|used| &used.secrets.at))
    }

    /// Returns whether the provider wants a replacement that this update requires to be created first.
    pub(crate) fn creates_replacement_first(&self) -> bool {
        let type_name = &self.definition.type_name;
        self.snapshot.assignment.action == Action::Update
            && (self.provider).creates_replacement_first(type_name, self.prior(), &self.properties)
    }

    /// Fails a create or update whose evaluated properties cannot be stored.
    pub(super) fn check_storage(
        &self,
        gate: &Arc<StorageGate>,
        rows: &Rows<'_>,
    ) -> std::io::Result<Option<ActionResult>> {
        let assignment = &self.snapshot.assignment;
        let evaluated = self.used.as_ref().and_then(|used| used.properties.as_ref());
        let (Action::Create | Action::Update, Some(evaluated)) = (assignment.action, evaluated)
        else {
            return Ok(None);
        };
        let mut growth = evaluated.len().saturating_sub(self.definition.body.len());
        if growth > 0 && assignment.action == Action::Update {
            let stored = rows
                .properties(assignment.instance)?
                .map_or(0, |stored| stored.len());
            growth = growth.min(evaluated.len().saturating_sub(stored));
        }
        let quota = (&*self.snapshot.namespace, self.snapshot.max_storage_bytes);
        let action = (assignment.instance, assignment.token);
        let admitted = gate.admit(
            quota,
            action,
            assignment.action == Action::Create,
            growth as u64,
        );
        Ok(admitted.err().map(outcome::transient_failure))
    }

    /// Collects the secrets in the stored properties. Probes and deletes pass these properties to
    /// the provider, so its messages must be redacted.
    pub(super) fn collect_prior_secrets(
        &mut self,
        rows: &Rows<'_>,
        progress: &ChunkProgress,
    ) -> std::io::Result<()> {
        let applied = self.prior_state.properties.as_ref();
        if applied.is_none() && !self.prior_state.is_fresh_import {
            return Ok(());
        }
        let Ok(values) = self.values(rows, progress)? else {
            return Ok(());
        };
        if let Ok(evaluated) = self
            .evaluator
            .evaluate_partial(&self.definition.body, &values)
        {
            // An imported object has no applied properties, but its definition lists its secrets.
            let applied = applied.cloned().unwrap_or(evaluated.properties);
            let applied = serde_json::Value::Object(applied);
            let secrets = self.secrets(rows, &values, &applied, &evaluated.sensitive)?;
            self.used = Some(ActionInputs {
                secrets,
                ..ActionInputs::default()
            });
        }
        Ok(())
    }

    /// Returns the secrets to redact: the values of sensitive properties, and the sensitive
    /// attributes and hidden parameters from which they may be derived.
    pub(super) fn secrets(
        &self,
        rows: &Rows<'_>,
        values: &ResolvedValues,
        properties: &serde_json::Value,
        sensitive: &[String],
    ) -> std::io::Result<Secrets> {
        if sensitive.is_empty() {
            return Ok(Secrets::default());
        }
        let mut texts = texts_at(properties, sensitive);
        texts.extend(values.sensitive().flat_map(texts_of));
        if let Some(parameters) = self.snapshot.parameters {
            let stored = rows.blob(parameters)?.unwrap_or_default();
            // Skip parameters that cannot be decoded, because no definition can have used them.
            let parameters = read_parameters(&stored).unwrap_or_default();
            texts.extend(hidden_parameter_texts(&parameters));
        }
        Ok(Secrets {
            texts,
            at: sensitive.to_vec(),
        })
    }
}
