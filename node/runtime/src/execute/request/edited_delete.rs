//! Passes a resource's latest declaration to the delete of its object, so that a user can correct a
//! `delete` command although the object gets no more updates.

use anneal_statemachine::row::{RowKey, RowValue};
use anneal_store::replica::Rows;
use bytes::Bytes;

use super::ProviderRequest;
use crate::execute::preflight::ChunkProgress;

impl ProviderRequest {
    pub(super) fn edit_delete(
        &mut self,
        rows: &Rows<'_>,
        progress: &ChunkProgress,
    ) -> std::io::Result<()> {
        let Some(editor) = self.provider.delete_editor() else {
            return Ok(());
        };
        let (Some(body), Ok(values)) = (self.latest_body(rows)?, self.values(rows, progress)?)
        else {
            return Ok(());
        };
        let declared = self.evaluator.evaluate_partial(&body, &values).ok();
        let Some(declared) = declared.filter(|declared| declared.unknown.is_empty()) else {
            return Ok(());
        };
        let (private, is_tainted) = (&self.prior_state.private, self.snapshot.tainted);
        if let Some(edited) = editor.edit(private, is_tainted, &declared.properties) {
            let properties = serde_json::Value::Object(declared.properties);
            let secrets = self.secrets(rows, &values, &properties, &declared.sensitive)?;
            let used = self.used.get_or_insert_default();
            used.secrets.texts.extend(secrets.texts);
            self.prior_state.private = edited.private;
        }
        Ok(())
    }

    /// Returns the body of the desired definition or, for a removed resource, the body that the
    /// deletion of its stack has left as the planned result.
    fn latest_body(&self, rows: &Rows<'_>) -> std::io::Result<Option<Bytes>> {
        if let Some(desired) = self.snapshot.desired {
            let desired = rows.definition(desired)?;
            let desired = desired.filter(|desired| desired.type_name == self.definition.type_name);
            return Ok(desired.map(|desired| desired.body));
        }
        let resource = RowKey::Resource(self.snapshot.assignment.resource);
        Ok(match rows.get(&resource)? {
            Some(RowValue::Resource(row)) => row.planned_result.as_deref().cloned(),
            _ => None,
        })
    }
}
