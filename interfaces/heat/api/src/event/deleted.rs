//! Looks up a deleted nested stack by searching the root stack's event history for the resources
//! that the nested stack contained.

use super::read;
use crate::{call::Call, failure::ApiError, nested::HeatStack, uid::path_id};

impl Call {
    /// Searches the event history of `root` for a deleted nested stack whose path hashes to
    /// `nested_id`.
    ///
    /// # Errors
    ///
    /// Returns an error if the caller may not read the events.
    pub(crate) async fn find_deleted_nested(
        &self,
        root: &HeatStack,
        nested_id: u64,
    ) -> Result<Option<HeatStack>, ApiError> {
        let events = read::fetch_all(self, root, "").await?;
        let found = events.iter().rev().find_map(|event| {
            let ends = event.resource.match_indices('/').map(|(at, _)| at + 1);
            let mut paths = ends.map(|end| &event.resource[..end]);
            Some((
                paths.find(|path| path_id(path) == nested_id)?,
                event.time_ms,
            ))
        });
        Ok(found.map(|(path, at_ms)| root.deleted_descendant(self.uids, path, at_ms)))
    }
}
