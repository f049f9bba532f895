//! Stores the settings needed to evaluate late inputs during the apply. Late inputs are values that
//! are not persisted, such as ephemeral values and write-only arguments.

use anneal_tf_modules::{InputValues, Loaded};
use anneal_tf_plan::PlannedChanges;

use super::changes::Changes;
use super::{Run, Session};
use crate::late::{self, LateInputs, LateSettings};
use crate::record::Record;

/// Returns the values that were given to ephemeral variables.
pub(super) fn ephemeral_variables(loaded: &Loaded) -> InputValues {
    let declared = &loaded.config.root().module.variables;
    let mut inputs = loaded.inputs.clone();
    inputs.retain(|name, _| declared.get(name).is_some_and(|it| it.ephemeral));
    inputs
}

impl Run<'_> {
    /// Stores `LateSettings` in the new revision's parameters and returns them. Returns `None` if
    /// the stack has no arguments that are evaluated at call time, such as ephemeral values.
    pub(super) fn store_late(
        &self,
        session: &Session<'_>,
        plan: &PlannedChanges,
        record: &Record,
        ephemeral: &InputValues,
        changes: &mut Changes,
    ) -> Option<LateSettings> {
        let new = &mut changes.compiled.as_mut()?.parameters;
        let old = &session.stored.stack.parameters;
        if !late::is_needed(new, old, !changes.retained.is_empty()) {
            return None;
        }
        let unfinished = LateSettings::read(old).filter(|earlier| earlier.continues);
        let id = blake3::keyed_hash(&record.seed(), b"late inputs").to_string();
        let modules = self.configuration.modules.iter().cloned();
        let programs = session.programs.iter();
        let from_secrets = ephemeral.iter().filter(|(_, input)| input.is_from_secret);
        let settings = LateSettings {
            apply: unfinished.map_or_else(|| id.clone(), |earlier| earlier.apply),
            plan: id,
            continues: !plan.deferred.is_empty(),
            member: self.late.map_or(0, LateInputs::member_id),
            variables: record.run.ephemeral_variables.iter().cloned().collect(),
            secret_variables: from_secrets.map(|(name, _)| name.to_string()).collect(),
            directory: self.directory.apply_root.clone(),
            upload: self.directory.view.clone(),
            cwd: session.context.cwd.to_owned(),
            workspace: session.context.workspace.to_owned(),
            time: record.run.time,
            modules: modules
                .map(|it| (it.key, (it.directory, it.package)))
                .collect(),
            programs: programs
                .map(|it| (it.0.to_string(), it.1.clone()))
                .collect(),
            remote_states: LateSettings::remote_states(plan),
        };
        settings.store(new);
        Some(settings)
    }
}
