//! Cache of resource definitions, including their bodies, which the state machine does not keep in
//! memory.

use std::collections::HashMap;
use std::sync::Arc;

use anneal_statemachine::digest::Digest;
use anneal_statemachine::row::DefinitionRow;
use anneal_store::replica::Rows;

/// Recently read definitions. Definitions are content-addressed, so entries never become stale.
#[derive(Default)]
pub(crate) struct DefinitionCache {
    entries: HashMap<Digest, Arc<DefinitionRow>>,
}

/// Maximum number of cached definitions. A large stack may have as many definitions as resources.
const MAX_DEFINITIONS: usize = 4_096;

impl DefinitionCache {
    /// Returns the definition with this digest, reading it from storage on a cache miss.
    ///
    /// # Errors
    ///
    /// Returns an error if storage cannot be read.
    pub(crate) fn get(
        &mut self,
        rows: &Rows<'_>,
        digest: Digest,
    ) -> std::io::Result<Option<Arc<DefinitionRow>>> {
        if let Some(known) = self.entries.get(&digest) {
            return Ok(Some(Arc::clone(known)));
        }
        let Some(row) = rows.definition(digest)? else {
            return Ok(None);
        };
        if self.entries.len() >= MAX_DEFINITIONS {
            self.entries.clear();
        }
        let row = Arc::new(row);
        self.entries.insert(digest, Arc::clone(&row));
        Ok(Some(row))
    }
}
