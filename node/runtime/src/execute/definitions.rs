//! Definitions with their bodies, which are not kept in memory. Knows nothing of what they say.

use std::collections::HashMap;
use std::sync::Arc;

use anneal_statemachine::digest::Digest;
use anneal_statemachine::row::DefinitionRow;
use anneal_store::replica::Rows;

/// Definitions read lately; they are content-addressed, so one is never out of date.
#[derive(Default)]
pub(crate) struct Definitions {
    read: HashMap<Digest, Arc<DefinitionRow>>,
}

/// Definitions remembered, at most: a large stack has as many as it has kinds of resources, or one each.
const MAX_DEFINITIONS: usize = 4_096;

impl Definitions {
    /// A definition with its body.
    ///
    /// # Errors
    /// If rows can't be read.
    pub(crate) fn get(
        &mut self,
        rows: &Rows<'_>,
        digest: Digest,
    ) -> std::io::Result<Option<Arc<DefinitionRow>>> {
        if let Some(known) = self.read.get(&digest) {
            return Ok(Some(Arc::clone(known)));
        }
        let Some(row) = rows.definition(digest)? else {
            return Ok(None);
        };
        if self.read.len() >= MAX_DEFINITIONS {
            self.read.clear();
        }
        let row = Arc::new(row);
        self.read.insert(digest, Arc::clone(&row));
        Ok(Some(row))
    }
}
