//! Limits the number of concurrent compilations, separately for each namespace.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

/// Maximum number of concurrent jobs per `Lane`. More jobs would only compete for the same cores.
const JOBS_PER_LANE: usize = 2;
/// Maximum number of concurrent jobs across all namespaces, each on its own thread. Because each
/// namespace has its own limit, reaching this total takes at least 32 busy namespaces.
const JOBS_IN_TOTAL: usize = 64;

/// Identifies a job queue. Each queue has its own concurrency limit.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Lane {
    /// Work that the cluster starts by itself, such as scaling and automatic rollbacks.
    Cluster,
    /// Requests for the stacks of one namespace.
    Namespace(String),
    /// Runs the named namespace's proposals one at a time, so that concurrent changes cannot
    /// together exceed its size limits. Used only if the namespace has such limits.
    Proposals(String),
}

/// The job queues of a member.
pub(super) struct Lanes {
    /// The semaphore of each queue. Held weakly, so that it is freed once the queue has no running
    /// or waiting jobs.
    lanes: Mutex<HashMap<Lane, Weak<Semaphore>>>,
    total: Arc<Semaphore>,
}

/// Permission to run one job within the concurrency limits. Dropping the `Turn` lets a waiting job
/// start.
pub(super) struct Turn {
    _lane: OwnedSemaphorePermit,
    _total: Option<OwnedSemaphorePermit>,
}

impl Lanes {
    pub(super) fn new() -> Self {
        Self {
            lanes: Mutex::default(),
            total: Arc::new(Semaphore::new(JOBS_IN_TOTAL)),
        }
    }

    /// Waits for a free slot in the job queue `lane`. The slot is held until the returned `Turn` is
    /// dropped.
    pub(super) async fn turn(&self, lane: Lane) -> Result<Turn, AcquireError> {
        let is_exempt = !matches!(lane, Lane::Namespace(_));
        let own = self.semaphore(lane).acquire_owned().await?;
        let total = if is_exempt {
            None
        } else {
            Some(Arc::clone(&self.total).acquire_owned().await?)
        };
        Ok(Turn {
            _lane: own,
            _total: total,
        })
    }

    fn semaphore(&self, lane: Lane) -> Arc<Semaphore> {
        let mut lanes = self.lanes.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(semaphore) = lanes.get(&lane).and_then(Weak::upgrade) {
            return semaphore;
        }
        lanes.retain(|_, semaphore| semaphore.strong_count() > 0);
        let semaphore = Arc::new(Semaphore::new(match lane {
            Lane::Proposals(_) => 1,
            Lane::Cluster | Lane::Namespace(_) => JOBS_PER_LANE,
        }));
        lanes.insert(lane, Arc::downgrade(&semaphore));
        semaphore
    }
}
