//! Converts the response to a provider request into the result of its action.

use anneal_provider_core::Applied;
use anneal_resource::quoted;
use anneal_statemachine::command::{ActionResult, ProbeResult};
use anneal_statemachine::row::Action;

use super::ProviderRequest;
use crate::execute::call::ProviderResponse;
use crate::execute::outcome::{self, ProbeTarget};
use crate::execute::preflight::LostPredecessors;
use crate::execute::{external, import};

impl ProviderRequest {
    /// Converts the provider's response into the action result.
    pub(crate) fn into_result(mut self, response: ProviderResponse) -> ActionResult {
        let inherited = Vec::from_iter(self.inherited_secrets().cloned());
        let is_apply = !matches!(response, ProviderResponse::Observed(_));
        if is_apply || self.used.is_some() {
            let used = self.used.get_or_insert_default();
            used.secrets.texts.extend_from_slice(&inherited);
        }
        self.secrets.texts.extend(inherited);
        let used = self.used.as_ref().map(|used| &used.secrets);
        let secrets = used.unwrap_or(&self.secrets).clone();
        let (type_name, registry) = (self.definition.type_name.clone(), self.registry.clone());
        let earlier = self.prior_state.secrets(&type_name, !secrets.at.is_empty());
        let mut result = self.convert(response);
        earlier.keep_masked(&mut result);
        if let Some(values) = outcome::values_of(&mut result) {
            secrets.mark(&type_name, registry.schema(&type_name), values);
            quoted::record(values, &secrets.set());
        }
        result
    }

    /// Returns the secrets that can reach the provider without being among the secret properties.
    pub(super) fn inherited_secrets(&self) -> impl Iterator<Item = &String> {
        let namespace = self.snapshot.sandbox.secrets().values();
        (self.config.secrets.iter().chain(&self.quoted_secrets)).chain(namespace)
    }

    fn convert(self, response: ProviderResponse) -> ActionResult {
        let schema = self.registry.schema(&self.definition.type_name);
        let schema = schema.expect("a type with a provider has a schema");
        match response {
            ProviderResponse::WouldUpdate(changed) => {
                outcome::update_refused(self.snapshot.no_update, &changed)
            }
            // An import only records an object that its plan leaves unchanged. The state may have
            // a second address for the object, through which the same apply has updated it.
            ProviderResponse::Drifted(found)
                if self.prior_state.is_fresh_import && self.keeps_planned_state() =>
            {
                self.convert(ProviderResponse::Applied(Ok(Applied::Done(found.made))))
            }
            ProviderResponse::Drifted(found) => {
                let changed = Vec::from_iter(found.differences.into_iter().map(|it| it.path));
                outcome::update_refused(self.snapshot.no_update, &changed)
            }
            ProviderResponse::Imported(applied) => {
                import::result(schema, &self.snapshot, self.used, applied)
            }
            ProviderResponse::Applied(Ok(Applied::NeedsReplace { because }))
                if self.prior_state.is_fresh_import && !self.snapshot.is_approved =>
            {
                outcome::permanent_failure(import::not_replaced(&because))
            }
            ProviderResponse::Applied(outcome) => {
                let outcome = outcome.and_then(|applied| self.keep_planned_state(applied));
                let outcome = outcome.map(|applied| self.add_import_hint(applied));
                let imports = self.import().is_some();
                let mut used = self.used.unwrap_or_default();
                if !imports {
                    return outcome::from_apply(schema, used, outcome);
                }
                // Do not record the desired properties as applied, because an import does not
                // modify the object. The update that follows applies them.
                used.properties = None;
                let ended = outcome::from_apply(schema, used, outcome);
                match self.snapshot.assignment.action {
                    Action::Probe => outcome::import_as_probe(ended),
                    _ => ended,
                }
            }
            ProviderResponse::Observed(outcome) if self.external_id.is_some() => {
                let id = self.external_id.unwrap_or_default();
                external::result_from_read(schema, self.used.unwrap_or_default(), &id, outcome)
            }
            ProviderResponse::Observed(outcome) => {
                let target = match self.snapshot.assignment.lost_action {
                    None => ProbeTarget::LastApplied(self.secrets),
                    Some(_) => self
                        .used
                        .map_or(ProbeTarget::Unknown(self.secrets), ProbeTarget::LostAction),
                };
                match outcome::from_probe(target, outcome) {
                    ActionResult::Probed(ProbeResult::Inconclusive { .. })
                        if self.snapshot.lost_predecessors
                            == Some(LostPredecessors::NeverCreated) =>
                    {
                        ActionResult::Probed(ProbeResult::Absent)
                    }
                    found => found,
                }
            }
        }
    }

    /// If the provider reports that the object already exists, appends the `anneal apply --import`
    /// command with which the user can manage that object.
    fn add_import_hint(&self, applied: Applied) -> Applied {
        let Applied::Conflict {
            physical_id,
            message,
        } = applied
        else {
            return applied;
        };
        if physical_id.is_empty() {
            return Applied::Conflict {
                physical_id,
                message,
            };
        }
        let (stack, resource) = (&self.snapshot.stack_name, &self.snapshot.assignment.name);
        Applied::Conflict {
            message: format!(
                "{message}. To import the existing object, run `anneal apply --stack {stack} \
                 --import {resource}={physical_id}`. To adopt all objects of a lost cluster, run \
                 `anneal apply --adopt`"
            ),
            physical_id,
        }
    }
}
