//! Decides whether a queued job may start. Reads no clock and measures nothing.
//!
//! A job that has started is never paused, so jobs cannot wait for each other in a cycle.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anneal_provider_core::process_tree::Usage;

use super::Purpose;

/// The number of jobs that a namespace may run whatever they need. With two, a hung plan leaves
/// room for its retry.
const GUARANTEED_JOBS: usize = 2;
/// Maximum number of running jobs, each of which has a thread of the runtime's 512.
const MAX_JOBS: usize = 384;
/// The part of `MAX_JOBS` that only guaranteed jobs may use.
const RESERVED_JOBS: usize = 128;
/// How long each computing job delays the next job of a lane whose CPUs are taken. Long jobs
/// therefore slow a lane down, but never block it.
const DELAY_PER_COMPUTING_JOB: Duration = Duration::from_secs(1);

/// The jobs that start in the order of their arrival. Applies never wait behind previews.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lane {
    /// Empty for the work that the cluster starts by itself, such as automatic rollbacks.
    pub(crate) namespace: String,
    pub(crate) purpose: Purpose,
}

/// What the jobs of a member may use together.
#[derive(Clone, Copy, Debug)]
pub(super) struct Capacity {
    /// The number of jobs of one lane that may compute at once.
    pub(super) cpus: usize,
    pub(super) bytes: u64,
    /// The host's free memory that no running job is about to use.
    pub(super) free_bytes: u64,
}

/// What the jobs of one namespace may use together on a member.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Quota {
    pub(super) bytes: Option<u64>,
    pub(super) threads: Option<u64>,
}

/// Why a job cannot start yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    Cpu,
    Memory,
    Jobs,
    /// The named rule of the namespace's policy.
    Rule(&'static str),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("waiting for other plans to ")?;
        match self {
            Self::Cpu => f.write_str("free a CPU"),
            Self::Memory => f.write_str("free memory"),
            Self::Jobs => f.write_str("finish"),
            Self::Rule(rule) => write!(f, "finish, because of the namespace's rule `{rule}`"),
        }
    }
}

#[derive(Clone, Copy, Default)]
struct Tally {
    jobs: usize,
    usage: Usage,
    computing: usize,
    /// The age of the newest computing job.
    newest: Option<Duration>,
}

/// The running jobs of a member, and the lanes that have queued jobs.
pub(super) struct Occupancy {
    capacity: Capacity,
    lanes: BTreeMap<Lane, Tally>,
    total: Tally,
}

impl Occupancy {
    pub(super) fn new<'a>(capacity: Capacity, queued: impl Iterator<Item = &'a Lane>) -> Self {
        Self {
            capacity,
            lanes: queued
                .map(|lane| (lane.clone(), Tally::default()))
                .collect(),
            total: Tally::default(),
        }
    }

    /// Counts a running job. `computing` is its age, unless it only waits.
    pub(super) fn add(&mut self, lane: &Lane, usage: Usage, computing: Option<Duration>) {
        for tally in [self.lanes.entry(lane.clone()).or_default(), &mut self.total] {
            tally.jobs += 1;
            tally.usage = [tally.usage, usage].into_iter().sum();
            tally.computing += usize::from(computing.is_some());
            tally.newest = tally.newest.into_iter().chain(computing).min();
        }
    }

    /// Returns the memory that the jobs of a lane use. The lane with the least goes first.
    pub(super) fn bytes(&self, lane: &Lane) -> u64 {
        self.tally(lane).usage.bytes
    }

    /// Counts a job that `needs` these resources as running, or returns why it must wait.
    pub(super) fn admit(
        &mut self,
        lane: &Lane,
        needs: Usage,
        quota: impl FnOnce() -> Quota,
    ) -> Result<(), Obstacle> {
        let own = self.tally(lane);
        let namespace = [Purpose::Preview, Purpose::Apply].map(|purpose| {
            let namespace = lane.namespace.clone();
            self.tally(&Lane { namespace, purpose })
        });
        let is_guaranteed =
            own.jobs == 0 || namespace.iter().map(|it| it.jobs).sum::<usize>() < GUARANTEED_JOBS;
        if self.total.jobs >= MAX_JOBS {
            return Err(Obstacle::Jobs);
        }
        if !is_guaranteed {
            self.check_member(own, needs)?;
            let usage = namespace.iter().map(|it| it.usage).chain([needs]).sum();
            check_quota(usage, quota())?;
        }
        self.capacity.free_bytes = self.capacity.free_bytes.saturating_sub(needs.bytes);
        self.add(lane, needs, Some(Duration::ZERO));
        Ok(())
    }

    fn check_member(&self, own: Tally, needs: Usage) -> Result<(), Obstacle> {
        let delay = DELAY_PER_COMPUTING_JOB.saturating_mul(own.computing as u32);
        if own.computing >= self.capacity.cpus && own.newest < Some(delay) {
            return Err(Obstacle::Cpu);
        }
        // Nothing takes memory back from a lane that came first. A later lane still gets its equal
        // share, as long as the host has the memory.
        let share = self.capacity.bytes / self.lanes.len().max(1) as u64;
        let fits = self.total.usage.bytes + needs.bytes <= self.capacity.bytes
            || own.usage.bytes + needs.bytes <= share;
        if !fits || needs.bytes > self.capacity.free_bytes {
            return Err(Obstacle::Memory);
        }
        if self.total.jobs >= MAX_JOBS - RESERVED_JOBS {
            return Err(Obstacle::Jobs);
        }
        Ok(())
    }

    fn tally(&self, lane: &Lane) -> Tally {
        self.lanes.get(lane).copied().unwrap_or_default()
    }
}

fn check_quota(usage: Usage, quota: Quota) -> Result<(), Obstacle> {
    if quota.bytes.is_some_and(|limit| usage.bytes > limit) {
        return Err(Obstacle::Rule("max-memory"));
    }
    if quota.threads.is_some_and(|limit| usage.threads > limit) {
        return Err(Obstacle::Rule("max-processes"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: Usage = Usage {
        bytes: 100,
        threads: 10,
    };

    fn lane(namespace: &str, purpose: Purpose) -> Lane {
        let namespace = namespace.to_owned();
        Lane { namespace, purpose }
    }

    /// Returns a member whose namespace `a` has `count` previews that wait for a provider.
    fn with_waiting(count: usize, bytes: u64, queued: &Lane) -> Occupancy {
        let capacity = Capacity {
            cpus: 2,
            bytes,
            free_bytes: u64::MAX,
        };
        let mut occupancy = Occupancy::new(capacity, [queued].into_iter());
        (0..count).for_each(|_| occupancy.add(&lane("a", Purpose::Preview), JOB, None));
        occupancy
    }

    /// Returns how many jobs of `lane` start, and why the next one does not.
    fn fill(occupancy: &mut Occupancy, lane: &Lane, quota: Quota) -> (usize, Obstacle) {
        let mut results = (0..).map(|count| (count, occupancy.admit(lane, JOB, || quota)));
        (results.find_map(|(count, result)| Some((count, result.err()?)))).unwrap()
    }

    #[test]
    fn waiting_jobs_hold_no_cpu() {
        let previews = lane("a", Purpose::Preview);
        let mut occupancy = with_waiting(48, u64::MAX, &previews);
        let filled = fill(&mut occupancy, &previews, Quota::default());
        assert_eq!(filled, (2, Obstacle::Cpu));
    }

    #[test]
    fn long_computations_delay_a_lane_without_blocking_it() {
        let previews = lane("a", Purpose::Preview);
        for (seconds, expected) in [(4, 0), (5, 1)] {
            let mut occupancy = with_waiting(0, u64::MAX, &previews);
            (0..5).for_each(|_| occupancy.add(&previews, JOB, Some(Duration::from_secs(seconds))));
            let filled = fill(&mut occupancy, &previews, Quota::default());
            assert_eq!(filled, (expected, Obstacle::Cpu));
        }
    }

    #[test]
    fn full_member_still_gives_other_lanes_their_share() {
        for (queued, expected) in [
            (lane("a", Purpose::Preview), 0),
            (lane("a", Purpose::Apply), 5),
            (lane("b", Purpose::Preview), 5),
        ] {
            let mut occupancy = with_waiting(10, 1000, &queued);
            occupancy.capacity.cpus = 100;
            let filled = fill(&mut occupancy, &queued, Quota::default());
            assert_eq!(filled, (expected, Obstacle::Memory), "{queued:?}");
        }
    }

    #[test]
    fn guaranteed_jobs_start_on_a_host_without_memory() {
        let previews = lane("a", Purpose::Preview);
        let mut occupancy = with_waiting(0, u64::MAX, &previews);
        occupancy.capacity.cpus = 100;
        occupancy.capacity.free_bytes = 0;
        let applies = lane("a", Purpose::Apply);
        for (lane, expected) in [(previews, 2), (applies, 1)] {
            let filled = fill(&mut occupancy, &lane, Quota::default());
            assert_eq!(filled, (expected, Obstacle::Memory));
        }
    }

    #[test]
    fn quota_bounds_the_previews_and_applies_of_a_namespace_together() {
        let applies = lane("a", Purpose::Apply);
        let quota = |bytes, threads| Quota { bytes, threads };
        for (quota, expected) in [
            (quota(Some(700), None), (3, Obstacle::Rule("max-memory"))),
            (quota(None, Some(60)), (2, Obstacle::Rule("max-processes"))),
        ] {
            let mut occupancy = with_waiting(4, u64::MAX, &applies);
            occupancy.capacity.cpus = 100;
            assert_eq!(fill(&mut occupancy, &applies, quota), expected);
        }
    }

    #[test]
    fn one_namespace_cannot_take_all_threads() {
        let previews = lane("a", Purpose::Preview);
        let mut occupancy = with_waiting(MAX_JOBS - RESERVED_JOBS, u64::MAX, &previews);
        let filled = fill(&mut occupancy, &previews, Quota::default());
        assert_eq!(filled, (0, Obstacle::Jobs));
        let other = lane("b", Purpose::Apply);
        assert_eq!(fill(&mut occupancy, &other, Quota::default()).0, 2);
    }
}
