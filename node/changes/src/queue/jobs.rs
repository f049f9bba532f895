//! The table of a member's queued and running jobs, with what each is known or expected to use.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anneal_provider_core::activity::Activity;
use anneal_provider_core::process_tree::Usage;
use tokio::sync::oneshot;

use super::admission::{Capacity, Lane, Obstacle, Occupancy, Quota};
use super::plan::Plan;
use crate::submission::Claim;

/// What the plugins of a configuration count as until they can be measured. About the AWS provider.
const STARTING_PLUGINS: Usage = Usage {
    bytes: 128 << 20,
    threads: 16,
};
/// How long a plugin that has started may still be growing to its working size.
const GROWING_TIME: Duration = Duration::from_secs(1);
/// Memory of a job beyond its documents and values, such as thread stacks and schemas, in bytes.
const JOB_BYTES: u64 = 4 << 20;
/// Memory of the host that jobs leave free, in bytes.
const HEADROOM_BYTES: u64 = 256 << 20;
/// The age up to which a measurement may admit a job.
const MAX_MEASUREMENT_AGE: Duration = Duration::from_secs(1);

/// A step of a plan that runs on a thread.
pub(crate) struct Job {
    pub(crate) lane: Lane,
    pub(crate) plan: Arc<Plan>,
    pub(crate) claim: Claim,
    /// Whether the job starts plugin processes of its own.
    pub(crate) has_plugins: bool,
}

struct Queued {
    job: Job,
    since: Instant,
    start: oneshot::Sender<()>,
}

struct Running {
    job: Job,
    since: Instant,
    /// What the plugins used at the last measurement.
    plugins: Usage,
}

#[derive(Default)]
struct Waiting {
    jobs: BTreeMap<u64, Queued>,
    obstacle: Option<Obstacle>,
}

/// The memory of the host and of the plugins at one moment.
pub(super) struct Measurement {
    pub(super) time: Instant,
    pub(super) free_bytes: u64,
    /// By the key of the job.
    pub(super) plugins: BTreeMap<u64, Usage>,
}

/// The jobs by key, and therefore oldest first.
#[derive(Default)]
pub(super) struct Jobs {
    next_key: u64,
    /// Has no empty lanes.
    queued: BTreeMap<Lane, Waiting>,
    running: BTreeMap<u64, Running>,
    /// The time of the last measurement, and the memory that the host had free.
    measured: Option<(Instant, u64)>,
    /// Whether a task is watching the queued jobs.
    pub(super) is_watched: bool,
}

impl Job {
    fn usage(&self, plugins: Usage) -> Usage {
        Usage {
            bytes: JOB_BYTES + self.claim.working_bytes() + plugins.bytes,
            threads: plugins.threads,
        }
    }

    fn starting_plugins(&self) -> Usage {
        if self.has_plugins {
            STARTING_PLUGINS
        } else {
            Usage::default()
        }
    }
}

impl Jobs {
    /// Returns the job's key, and a receiver that is notified when the job may start.
    pub(super) fn push(&mut self, job: Job) -> (u64, oneshot::Receiver<()>) {
        self.next_key += 1;
        let (start, started) = oneshot::channel();
        let lane = self.queued.entry(job.lane.clone()).or_default();
        let since = Instant::now();
        lane.jobs
            .insert(self.next_key, Queued { job, since, start });
        (self.next_key, started)
    }

    /// Removes a job, whether it has started or not.
    pub(super) fn remove(&mut self, lane: &Lane, key: u64) {
        if self.running.remove(&key).is_none() {
            self.take_queued(lane, key);
        }
    }

    fn take_queued(&mut self, lane: &Lane, key: u64) -> Option<Queued> {
        let waiting = self.queued.get_mut(lane)?;
        let queued = waiting.jobs.remove(&key);
        if waiting.jobs.is_empty() {
            self.queued.remove(lane);
        }
        queued
    }

    /// Starts every job that fits. The cost does not depend on the length of the lanes.
    pub(super) fn start_what_fits(&mut self, capacity: Capacity, quota: &dyn Fn(&str) -> Quota) {
        if self.queued.is_empty() {
            return;
        }
        let mut occupancy = self.occupancy(capacity);
        let order = |lane: &Lane, waiting: &Waiting, occupancy: &Occupancy| {
            let first = *waiting.jobs.keys().next()?;
            Some((occupancy.bytes(lane), first, lane.clone()))
        };
        let lanes = self.queued.iter();
        let mut heads: BTreeSet<_> = lanes
            .filter_map(|(lane, waiting)| order(lane, waiting, &occupancy))
            .collect();
        while let Some((_, key, lane)) = heads.pop_first()
            && let Some(waiting) = self.queued.get_mut(&lane)
        {
            let job = &waiting.jobs[&key].job;
            let needs = job.usage(job.starting_plugins());
            waiting.obstacle = (occupancy.admit(&lane, needs, || quota(&lane.namespace))).err();
            if waiting.obstacle.is_none() {
                self.start(&lane, key);
                heads.extend((self.queued.get(&lane)).and_then(|it| order(&lane, it, &occupancy)));
            }
        }
    }

    fn start(&mut self, lane: &Lane, key: u64) {
        if let Some(Queued { job, start, .. }) = self.take_queued(lane, key) {
            let running = Running {
                job,
                since: Instant::now(),
                plugins: Usage::default(),
            };
            self.running.insert(key, running);
            // A caller that has just left is about to remove its job.
            let _ = start.send(());
        }
    }

    fn occupancy(&self, mut capacity: Capacity) -> Occupancy {
        let measured = (self.measured).filter(|(time, _)| time.elapsed() < MAX_MEASUREMENT_AGE);
        capacity.free_bytes = measured.map_or(0, |(_, free)| free.saturating_sub(HEADROOM_BYTES));
        let mut jobs = Vec::new();
        for running in self.running.values() {
            let load = running.job.plan.activity.load();
            let mut plugins = running.plugins;
            let grown = (load.has_plugins_since).map(|since| since + GROWING_TIME);
            if (grown.zip(measured)).is_none_or(|(grown, (time, _))| time < grown) {
                let expected = running.job.starting_plugins();
                let growth = expected.bytes.saturating_sub(plugins.bytes);
                capacity.free_bytes = capacity.free_bytes.saturating_sub(growth);
                plugins.bytes += growth;
                plugins.threads = plugins.threads.max(expected.threads);
            }
            let computing = (!load.is_waiting).then(|| running.since.elapsed());
            jobs.push((&running.job.lane, running.job.usage(plugins), computing));
        }
        let mut occupancy = Occupancy::new(capacity, self.queued.keys());
        for (lane, usage, computing) in jobs {
            occupancy.add(lane, usage, computing);
        }
        occupancy
    }

    /// Returns the activities of the jobs whose plugins need measuring.
    pub(super) fn activities(&self) -> Vec<(u64, Activity)> {
        let jobs = self.running.iter().filter(|(_, it)| it.job.has_plugins);
        jobs.map(|(key, it)| (*key, it.job.plan.activity.clone()))
            .collect()
    }

    pub(super) fn record(&mut self, measurement: &Measurement) {
        self.measured = Some((measurement.time, measurement.free_bytes));
        for (key, running) in &mut self.running {
            running.plugins = (measurement.plugins.get(key).copied()).unwrap_or_default();
        }
    }

    /// Returns why the first job of `lane` has not started.
    pub(super) fn obstacle(&self, lane: &Lane) -> Option<Obstacle> {
        self.queued.get(lane)?.obstacle
    }

    pub(super) fn running_count(&self) -> usize {
        self.running.len()
    }

    pub(super) fn queued_count(&self) -> usize {
        self.queued.values().map(|lane| lane.jobs.len()).sum()
    }

    pub(super) fn longest_wait(&self) -> Duration {
        let heads = self
            .queued
            .values()
            .filter_map(|it| it.jobs.values().next());
        (heads.map(|queued| queued.since.elapsed()).max()).unwrap_or_default()
    }
}
