//! The plans that operators see and cancel.
//!
//! A plan lasts from the arrival of its request until its last job has really ended, so a plan that
//! is no longer listed holds nothing.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Instant;

use anneal_proto::v1;
use anneal_provider_core::activity::{Activity, Snapshot};

use super::lock;
use crate::submission::SubmitError;

/// Length of a plan's id in hexadecimal digits.
const ID_DIGITS: usize = 12;

tokio::task_local! {
    static CURRENT: Arc<Plan>;
}

/// Why a member computes a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    /// To show the plan.
    Preview,
    /// To commit the change.
    Apply,
}

/// The plans of a member, oldest first.
#[derive(Default)]
pub(super) struct Plans {
    next_key: AtomicU64,
    plans: Mutex<BTreeMap<u64, Weak<Plan>>>,
}

pub(crate) struct Plan {
    /// The fields of the listing that never change.
    pub(super) identity: v1::ActivePlan,
    pub(crate) purpose: Purpose,
    pub(crate) activity: Activity,
    pub(super) is_queued: AtomicBool,
    started: Instant,
    cancelled_by: OnceLock<String>,
    key: u64,
    plans: Arc<Plans>,
}

impl Plans {
    /// Lists a plan until the result is dropped.
    pub(super) fn add(
        self: &Arc<Self>,
        header: &v1::SubmitHeader,
        purpose: Purpose,
        is_delegated: bool,
    ) -> Arc<Plan> {
        let mut activity = Activity::current();
        if !activity.is_recording() {
            activity = Activity::recording();
        }
        let identity = v1::ActivePlan {
            id: id_of(header),
            namespace: header.namespace.clone(),
            stack: header.name.clone(),
            purpose: match purpose {
                Purpose::Preview => "preview".to_owned(),
                Purpose::Apply => "apply".to_owned(),
            },
            by: header.by.clone(),
            is_delegated,
            ..v1::ActivePlan::default()
        };
        let plan = Arc::new(Plan {
            identity,
            purpose,
            activity,
            is_queued: AtomicBool::new(false),
            started: Instant::now(),
            cancelled_by: OnceLock::new(),
            key: self.next_key.fetch_add(1, Ordering::Relaxed),
            plans: Arc::clone(self),
        });
        lock(&self.plans).insert(plan.key, Arc::downgrade(&plan));
        plan
    }

    pub(super) fn all(&self) -> Vec<Arc<Plan>> {
        let plans = lock(&self.plans);
        plans.values().filter_map(Weak::upgrade).collect()
    }
}

/// Returns an id on which the leader and the member that plans for it agree.
fn id_of(header: &v1::SubmitHeader) -> String {
    let request = match header.request_id.as_str() {
        "" => &uuid::Uuid::now_v7().to_string(),
        id => id,
    };
    let digest = blake3::hash(format!("{}/{}/{request}", header.namespace, header.name).as_bytes());
    digest.to_hex()[..ID_DIGITS].to_owned()
}

impl Plan {
    /// Returns the plan that this task works for.
    pub(crate) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Arc::clone).ok()
    }

    pub(super) async fn scope<F: Future>(self: Arc<Self>, work: F) -> F::Output {
        let work = self.activity.scope(work);
        CURRENT.scope(self, work).await
    }

    pub(super) fn cancel(&self, by: &str) {
        self.cancelled_by.get_or_init(|| by.to_owned());
        self.activity.cancel();
    }

    /// Awaits `work`, but drops it as soon as the plan is cancelled. A result that arrives after the
    /// cancellation is discarded, because waits inside `work` may have been cut short.
    pub(crate) async fn unless_cancelled<F: Future>(
        &self,
        work: F,
    ) -> Result<F::Output, SubmitError> {
        match self.activity.unless_cancelled(work).await {
            Ok(result) if !self.activity.is_cancelled() => Ok(result),
            _ => {
                let by = self.cancelled_by.get().map_or("its caller", String::as_str);
                Err(SubmitError::Cancelled(by.to_owned()))
            }
        }
    }

    pub(super) fn describe(&self) -> v1::ActivePlan {
        let state = if self.activity.is_cancelled() {
            "stopping"
        } else if self.is_queued.load(Ordering::Relaxed) {
            "queued"
        } else {
            "running"
        };
        v1::ActivePlan {
            state: state.to_owned(),
            age_ms: self.started.elapsed().as_millis() as u64,
            progress: Some(progress(self.activity.snapshot())),
            ..self.identity.clone()
        }
    }
}

impl Drop for Plan {
    fn drop(&mut self) {
        lock(&self.plans.plans).remove(&self.key);
    }
}

/// Converts what a plan is doing to its message.
pub fn progress(snapshot: Snapshot) -> v1::PlanProgress {
    v1::PlanProgress {
        running: snapshot.running,
        running_count: snapshot.running_count,
        finished: snapshot.finished_reads,
    }
}

/// Awaits `work`, unless an operator cancels the plan that this task works for. `work` must not
/// commit anything, because the error says that nothing was changed.
///
/// # Errors
///
/// Returns [`SubmitError::Cancelled`] if the plan was cancelled.
pub async fn unless_cancelled<F: Future>(work: F) -> Result<F::Output, SubmitError> {
    match Plan::current() {
        Some(plan) => plan.unless_cancelled(work).await,
        None => Ok(work.await),
    }
}
