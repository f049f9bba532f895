//! Nested stacks that are gone: events still tell of what was in them.

use super::read;
use crate::{
    call::Call,
    failure::Failure,
    nested::{Stack, mark},
};

impl Call {
    /// The stack with this mark that there was within another one.
    ///
    /// # Errors
    /// Events may not be seen.
    pub(crate) async fn nested_before(
        &self,
        around: &Stack,
        marked: u64,
    ) -> Result<Option<Stack>, Failure> {
        let events = read::all(self, around, "").await?;
        let found = events.iter().rev().find_map(|event| {
            let ends = event.resource.match_indices('/').map(|(at, _)| at + 1);
            let mut paths = ends.map(|end| &event.resource[..end]);
            Some((paths.find(|path| mark(path) == marked)?, event.time_ms))
        });
        Ok(found.map(|(path, at_ms)| around.gone(self.uids, path, at_ms)))
    }
}
