//! Limits on request bodies: the number of large bodies in memory, and the number of JSON values
//! per body.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use anneal_proto::v1;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum number of large bodies that one project holds in memory at a time.
const LARGE_PER_PROJECT: usize = 2;
/// Maximum number of large bodies in memory across all projects. Together they take at most 1 GiB.
const LARGE_IN_TOTAL: usize = 16;
/// Maximum number of JSON values in one body. Two bytes of JSON can take about 100 bytes once
/// parsed.
pub(crate) const MAX_VALUES: usize = 4_000_000;

/// Limits how many large bodies are in memory at once. A per-project limit prevents one project's
/// stalled uploads from taking all slots.
pub(crate) struct LargeBodies {
    projects: Mutex<HashMap<String, Weak<Semaphore>>>,
    total: Arc<Semaphore>,
}

/// A permit to hold one large body in memory.
pub(crate) struct Slot {
    _project: OwnedSemaphorePermit,
    _total: OwnedSemaphorePermit,
}

impl LargeBodies {
    pub(crate) fn new() -> Self {
        Self {
            projects: Mutex::default(),
            total: Arc::new(Semaphore::new(LARGE_IN_TOTAL)),
        }
    }

    /// Waits for a permit to hold a large request body in memory, within both the project's limit
    /// and the global limit. Callers without a role in `project` share a separate limit, so that
    /// they cannot use up the project's permits.
    pub(crate) async fn slot(&self, caller: &v1::WhoAmIReply, project: &str) -> Option<Slot> {
        let covers = |grant: &v1::Grant| grant.namespace.as_ref().is_none_or(|own| own == project);
        let has_role = caller.grants.iter().any(covers);
        let semaphore = self.semaphore(if has_role { project } else { "" });
        Some(Slot {
            _project: semaphore.acquire_owned().await.ok()?,
            _total: Arc::clone(&self.total).acquire_owned().await.ok()?,
        })
    }

    fn semaphore(&self, project: &str) -> Arc<Semaphore> {
        let mut projects = self.projects.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(semaphore) = projects.get(project).and_then(Weak::upgrade) {
            return semaphore;
        }
        projects.retain(|_, semaphore| semaphore.strong_count() > 0);
        let semaphore = Arc::new(Semaphore::new(LARGE_PER_PROJECT));
        projects.insert(project.to_owned(), Arc::downgrade(&semaphore));
        semaphore
    }
}

/// Returns whether a JSON document has more than [`MAX_VALUES`] values, without parsing it.
pub(crate) fn has_too_many_values(json: &[u8]) -> bool {
    if json.len() <= MAX_VALUES {
        return false;
    }
    let (mut values, mut in_string, mut escaped) = (0, false, false);
    for byte in json {
        match byte {
            _ if escaped => escaped = false,
            b'\\' => escaped = true,
            b'"' => in_string = !in_string,
            b',' | b'[' | b'{' if !in_string => values += 1,
            _ => {}
        }
    }
    values > MAX_VALUES
}
