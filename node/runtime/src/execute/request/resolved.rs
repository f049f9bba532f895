//! Supplies the properties for deleting an object that an operator resolved as present.
//!
//! No provider call has reported such an object, so only its physical id is stored. The provider
//! gets the declared properties of the lost create instead.

use anneal_provider::is_hosted;
use anneal_statemachine::StateMachine;
use anneal_statemachine::row::Action;
use anneal_store::replica::Rows;

use super::ProviderRequest;
use crate::execute::preflight::{ActionSnapshot, ChunkProgress};

impl ActionSnapshot {
    /// Returns whether the action deletes an object whose create may never have been reported, or
    /// probes after such a delete. A Terraform provider imports the object by its id instead.
    fn may_delete_unreported_object(&self) -> bool {
        let assignment = &self.assignment;
        assignment.lost_action.unwrap_or(assignment.action) == Action::Delete
            && self.applied_fingerprint.is_none()
            && !(self.tainted || self.traits.derived_id || is_hosted(&assignment.type_name))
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
    /// a value is no longer known, because an incomplete request could delete the wrong object.
    pub(super) fn assume_declared_properties(
        &mut self,
        rows: &Rows<'_>,
        progress: &ChunkProgress,
    ) -> std::io::Result<()> {
        let has_state =
            self.prior_state.properties.is_some() || !self.prior_state.private.is_empty();
        if has_state || !self.snapshot.may_delete_unreported_object() {
            return Ok(());
        }
        if let Ok(values) = self.values(rows, progress)?
            && let Ok(evaluated) = self.evaluator.evaluate(&self.definition.body, &values)
        {
            self.prior_state.properties = Some(evaluated.properties);
        }
        Ok(())
    }
}
