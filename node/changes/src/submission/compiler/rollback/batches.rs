//! Orders a rollback's changes to a group in the batches of the rolling update that it undoes.

use anneal_definition::nested::UndoneRollouts;
use anneal_statemachine::{command::SetResource, digest::definition_digest, id::Text};

use super::{RollbackTarget, restore_resource};
use crate::submission::{
    error::SubmitError,
    reader::{CurrentStack, StackReader},
};

impl RollbackTarget {
    /// Replaces the batches of the target revision with the present batches. Returns the pauses
    /// between the batches, which the rollback must set.
    pub(super) fn keep_batches(
        &mut self,
        stored: &dyn StackReader,
        current: &CurrentStack,
        rollouts: &UndoneRollouts,
    ) -> Result<Vec<SetResource>, SubmitError> {
        let names: Vec<Text> = self.resources.keys().cloned().collect();
        let mut pauses = Vec::new();
        for name in names {
            let latest = stored.desired(current.id, &name);
            let is_batch = |other: &&Text| rollouts.is_batch_dependency(&name, other);
            let remains = |other: &&Text| {
                rollouts.is_pause(other) || self.had_resource(stored, current, other)
            };
            let present = latest.iter().flat_map(|latest| latest.depends_on.iter());
            let mut depends_on: Vec<Text> =
                present.filter(is_batch).filter(remains).cloned().collect();
            if rollouts.is_pause(&name) {
                self.resources.remove(&name);
                let Some(latest) = latest else { continue };
                let mut pause = restore_resource(stored, name, latest)?;
                if let Some(definition) = &mut pause.definition {
                    definition.body = rollouts.restart_pause(&pause.name, &definition.body).into();
                    definition.digest = definition_digest(&definition.type_name, &definition.body);
                    definition.depends_on = depends_on;
                }
                pauses.push(pause);
            } else if let Some(Some(earlier)) = self.resources.get_mut(&name) {
                let others = earlier.depends_on.iter().filter(|other| !is_batch(other));
                depends_on.extend(others.cloned());
                depends_on.sort();
                (earlier.extras).edit(|extras| extras.depends_on = depends_on.into());
            }
        }
        Ok(pauses)
    }
}
