//! Supplies the properties for deleting or updating an object that an operator has identified.
//!
//! No provider call has reported such an object, so only its physical id is stored. The provider
//! gets the declared properties of the lost create instead.

use anneal_provider_core::is_hosted;
use anneal_statemachine::StateMachine;
use anneal_statemachine::command::ActionResult;
use anneal_statemachine::row::Action;
use anneal_store::replica::Rows;

use super::ProviderRequest;
use crate::execute::outcome::needs_replacement;
use crate::execute::preflight::{ActionSnapshot, ChunkProgress};

impl ActionSnapshot {
    /// Returns whether the action deletes an object whose create may never have been reported, or
    /// probes after such a delete. A Terraform provider imports the object by its id instead.
    fn may_delete_unreported_object(&self) -> bool {
        let assignment = &self.assignment;
        assignment.lost_action.unwrap_or(assignment.action) == Action::Delete
            && self.may_be_unreported()
    }

    /// Returns whether the action applies a new definition to such an object. The provider needs the
    /// old properties to tell whether the edit requires a replacement.
    fn may_edit_unreported_object(&self) -> bool {
        self.assignment.action == Action::Update
            && self.assignment.definition != self.applied_definition
            && self.may_be_unreported()
    }

    fn may_be_unreported(&self) -> bool {
        // A failed create has reported its leftover, but an operator's `--tainted` gives only an id.
        let is_reported_leftover = self.tainted && !self.is_unproven;
        self.applied_fingerprint.is_none()
            && !(is_reported_leftover
                || self.traits.derived_id
                || is_hosted(&self.assignment.type_name))
    }

    /// For the deletion of an unreported object, resolves references to the instances that the
    /// create used. The values of their replacements could address a different object.
    pub(crate) fn with_original_sources(mut self, machine: &StateMachine) -> Self {
        if self.may_delete_unreported_object() {
            for (reference, source) in &mut self.sources {
                *source =
                    machine.dependency_instance(self.assignment.instance, &reference.resource);
            }
        }
        self
    }
}

impl ProviderRequest {
    /// Uses the declared properties as the prior state of an object that has none. Does nothing if
    /// a necessary value is no longer known, because an incomplete request could address the wrong
    /// object. An update then ends with the returned result.
    pub(super) fn assume_declared_properties(
        &mut self,
        rows: &Rows<'_>,
        progress: &ChunkProgress,
    ) -> std::io::Result<Option<ActionResult>> {
        let has_state =
            self.prior_state.properties.is_some() || !self.prior_state.private.is_empty();
        let is_edited = self.snapshot.may_edit_unreported_object();
        if has_state || !(is_edited || self.snapshot.may_delete_unreported_object()) {
            return Ok(None);
        }
        if let Some(created) = rows.definition(self.snapshot.applied_definition)?
            && let Ok(values) = self.values(rows, progress)?
            && let Ok(evaluated) = self.evaluator.evaluate_partial(&created.body, &values)
            && evaluated.unknown.iter().all(|pointer| {
                let property = pointer.split('/').nth(1).unwrap_or_default();
                self.provider.locates_object_without(property)
            })
        {
            self.prior_state.properties = Some(evaluated.properties);
        }
        let is_unknown = is_edited && self.prior_state.properties.is_none();
        Ok(is_unknown.then(|| needs_replacement("an edit of an object whose values are unknown")))
    }
}
