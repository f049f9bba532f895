//! Decides when the plans of a member run, and lets operators list and cancel them.
//!
//! A plan runs as one or more *jobs*, each on a thread. Most jobs spend their time waiting for a
//! provider, so memory limits their number, and only the jobs that compute count against the CPUs.
//! This module does not know what a job computes.

mod admission;
mod jobs;
mod plan;

use std::num::NonZero;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anneal_memory::MemoryMonitor;
use anneal_policy::Policy;
use anneal_proto::v1;
use anneal_provider_core::activity::Activity;
use anneal_provider_core::process_tree;
use anneal_store::replica::Replica;
use tokio::time::{sleep, timeout};

pub(crate) use self::admission::Lane;
use self::admission::{Capacity, Obstacle, Quota};
pub(crate) use self::jobs::Job;
use self::jobs::{Jobs, Measurement};
pub(crate) use self::plan::Plan;
use self::plan::Plans;
pub use self::plan::{Purpose, progress, unless_cancelled};

/// Plans get a limit on programs divided by this number. The rest is for the programs of actions.
const SHARE_DIVISOR: u64 = 2;
/// How often the running jobs are checked for having begun to wait, while other jobs are queued.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How often memory is measured while jobs are queued.
const MEASUREMENT_INTERVAL: Duration = Duration::from_millis(250);
/// How often a queued job updates the reason that its caller sees.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// The plans of a member. Clones share them.
#[derive(Clone)]
pub struct PlanQueue(Arc<Shared>);

struct Shared {
    plans: Arc<Plans>,
    jobs: Mutex<Jobs>,
    cpus: usize,
    plugin_memory: fn() -> u64,
    /// Called for each decision, so that a new policy applies to the jobs that already wait.
    quota: Box<dyn Fn(&str) -> Quota + Send + Sync>,
}

/// The numbers of a [`PlanQueue`] at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Statistics {
    /// The number of plans that have a thread.
    pub running: usize,
    /// The number of plans that wait for other plans.
    pub queued: usize,
    /// How long the oldest queued plan has waited.
    pub longest_wait: Duration,
}

/// A job's place in the queue, and then its share of the member. Dropping it gives up either.
pub(crate) struct Turn {
    queue: PlanQueue,
    lane: Lane,
    key: u64,
}

impl PlanQueue {
    /// Creates an empty queue. `plugin_memory` returns the host's budget for plugins, in bytes.
    pub fn new(replica: Replica, plugin_memory: fn() -> u64) -> Self {
        Self::with_quota(plugin_memory, move |namespace| {
            if namespace.is_empty() {
                return Quota::default();
            }
            let policy = replica.read(|state| Policy::of(state, namespace));
            Quota {
                bytes: policy.max_memory_bytes.map(|it| it / SHARE_DIVISOR),
                threads: policy.max_processes.map(|it| it / SHARE_DIVISOR),
            }
        })
    }

    fn with_quota(
        plugin_memory: fn() -> u64,
        quota: impl Fn(&str) -> Quota + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(Shared {
            plans: Arc::default(),
            jobs: Mutex::default(),
            cpus: std::thread::available_parallelism().map_or(1, NonZero::get),
            plugin_memory,
            quota: Box::new(quota),
        }))
    }

    /// Lists the plan that `header` asks for while `work` runs. The jobs that `work` runs belong to
    /// that plan. `is_delegated` means that the leader has passed the plan on to this member.
    pub fn track<F: Future>(
        &self,
        header: &v1::SubmitHeader,
        purpose: Purpose,
        is_delegated: bool,
        work: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        self.0.plans.add(header, purpose, is_delegated).scope(work)
    }

    /// Returns the plan that this task works for, or else lists a plan until the result is dropped.
    pub(crate) fn plan(&self, header: &v1::SubmitHeader, purpose: Purpose) -> Arc<Plan> {
        Plan::current().unwrap_or_else(|| self.0.plans.add(header, purpose, false))
    }

    /// Returns the plans of this member, oldest first.
    pub fn list(&self) -> Vec<v1::ActivePlan> {
        self.0.plans.all().iter().map(|it| it.describe()).collect()
    }

    /// Cancels the plan `id` of a namespace in the name of `by`. Returns whether the plan exists.
    pub fn cancel(&self, namespace: &str, id: &str, by: &str) -> bool {
        let mut plans = self.0.plans.all();
        plans.retain(|plan| plan.identity.namespace == namespace && plan.identity.id == id);
        plans.iter().for_each(|plan| plan.cancel(by));
        !plans.is_empty()
    }

    /// Returns the numbers for metrics and alarms.
    pub fn statistics(&self) -> Statistics {
        let jobs = lock(&self.0.jobs);
        Statistics {
            running: jobs.running_count(),
            queued: jobs.queued_count(),
            longest_wait: jobs.longest_wait(),
        }
    }

    /// Waits until no job runs, which includes that cancelled jobs have killed their programs.
    pub async fn wait_until_idle(&self) {
        while self.statistics().running > 0 {
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Waits until `job` may start.
    pub(crate) async fn turn(&self, job: Job) -> Turn {
        let plan = Arc::clone(&job.plan);
        let lane = job.lane.clone();
        let (key, mut started) = lock(&self.0.jobs).push(job);
        let turn = Turn {
            queue: self.clone(),
            lane,
            key,
        };
        self.start_what_fits();
        if started.try_recv().is_ok() {
            return turn;
        }
        if !std::mem::replace(&mut lock(&self.0.jobs).is_watched, true) {
            tokio::spawn(self.clone().watch());
        }
        plan.is_queued.store(true, Ordering::Relaxed);
        loop {
            let obstacle = lock(&self.0.jobs).obstacle(&turn.lane);
            let _operation = plan.activity.begin(obstacle.unwrap_or(Obstacle::Jobs));
            if timeout(REPORT_INTERVAL, &mut started).await.is_ok() {
                break;
            }
        }
        plan.is_queued.store(false, Ordering::Relaxed);
        turn
    }

    fn start_what_fits(&self) {
        let capacity = Capacity {
            cpus: self.0.cpus,
            bytes: (self.0.plugin_memory)() / SHARE_DIVISOR,
            free_bytes: 0,
        };
        lock(&self.0.jobs).start_what_fits(capacity, &self.0.quota);
    }

    /// Starts jobs when running jobs begin to wait or turn out to be small, until none is queued.
    async fn watch(self) {
        let mut next_measurement = Instant::now();
        loop {
            if Instant::now() >= next_measurement {
                let activities = lock(&self.0.jobs).activities();
                // Without a measurement, only guaranteed jobs start.
                if let Ok(found) = tokio::task::spawn_blocking(|| measure(activities)).await {
                    lock(&self.0.jobs).record(&found);
                }
                next_measurement = Instant::now() + MEASUREMENT_INTERVAL;
            }
            self.start_what_fits();
            sleep(CHECK_INTERVAL).await;
            let mut jobs = lock(&self.0.jobs);
            if jobs.queued_count() == 0 {
                jobs.is_watched = false;
                return;
            }
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        lock(&self.queue.0.jobs).remove(&self.lane, self.key);
        self.queue.start_what_fits();
    }
}

fn measure(activities: Vec<(u64, Activity)>) -> Measurement {
    let usage = |activity: Activity| activity.plugins().iter().map(process_tree::usage).sum();
    let plugins = activities.into_iter().map(|(key, it)| (key, usage(it)));
    let plugins = plugins.collect();
    let memory = MemoryMonitor::local(None).memory();
    Measurement {
        time: Instant::now(),
        free_bytes: memory.map_or(u64::MAX, |memory| memory.free),
        plugins,
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
