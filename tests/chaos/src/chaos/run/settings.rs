//! The settings of a chaos run, and the fault schedule and time limits derived from them.

use std::path::PathBuf;
use std::time::Duration;

use super::{CHECKPOINT_ENTRIES, HANG_GUARD, KEEP_ENTRIES, SLACK_MS};
use crate::chaos::failure::Failure;
use crate::chaos::faults::{
    FaultKind, GROWN_VOTERS, PlannedFault, Requirement, all, grown_first, plan, rolling,
};
use crate::chaos::openstack::ServerSpec;
use anneal_test_harness::Build;

/// A leader of 0.5.0 purges its log even while it sends a checkpoint, so its log must outlast a
/// transfer on a busy machine.
const KEEP_ENTRIES_OF_RELEASE: u64 = 2_000;

/// The configuration of a run.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The seed for all random choices.
    pub seed: u64,
    /// How long faults are injected.
    pub duration: Duration,
    /// Number of voters.
    pub members: usize,
    /// Number of learners.
    pub learners: usize,
    /// Number of stacks, each with its own client.
    pub stacks: usize,
    /// Maximum number of writes per client in each phase of a fault (injection, waiting and
    /// recovery).
    ///
    /// If `None`, clients write continuously, and a fault-free period precedes each fault. Some
    /// faults require `None`, because they need steady writes to reach a failpoint or a disk error.
    pub writes_per_step: Option<u32>,
    /// If set, limits the random part of the time for which a fault stays active.
    pub max_hold: Option<Duration>,
    /// Engine lease in milliseconds. The members' other timeouts are derived from the lease.
    pub lease_ms: u64,
    /// Whether to run the members on an isolated network and inject partitions. Requires root.
    pub partitions: bool,
    /// Whether to crash members at failpoints. Requires a binary built with failpoints.
    pub failpoints: bool,
    /// Whether to inject disk faults. Requires root and failpoints.
    pub disks: bool,
    /// Path to the released binary. If set, members start on that build and are upgraded to the
    /// current build.
    pub released: Option<PathBuf>,
    /// If set, the run uses the real OpenStack cloud named by the environment variables, and
    /// creates servers with this image and flavor. If `None`, the run starts a fake cloud.
    pub openstack: Option<ServerSpec>,
    /// Names of the faults to inject. If empty, all applicable faults are injected.
    pub only: Vec<String>,
    /// Whether the cloud ignores idempotency keys and fencing tokens. The checkers must then report
    /// violations.
    pub careless: bool,
    /// Path to the binary of the simulated cloud.
    pub cloud: PathBuf,
    /// Path to the binary of the simulated cloud's Terraform provider.
    pub provider: PathBuf,
    /// Directory in which to save the journal, history and member logs, if any.
    pub keep: Option<PathBuf>,
    /// Whether to log progress to standard error.
    pub verbose: bool,
}

impl Settings {
    /// Returns the command-line flags for every member.
    pub(in crate::chaos) fn flags(&self) -> Vec<String> {
        let ms = |part: u64| format!("{}ms", self.lease_ms / part);
        let keep_entries = if self.released.is_some() {
            KEEP_ENTRIES_OF_RELEASE
        } else {
            KEEP_ENTRIES
        };
        [
            ("--engine-heartbeat", ms(6)),
            ("--engine-lease", ms(1)),
            ("--engine-margin", format!("{}ms", self.margin_ms())),
            ("--raft-heartbeat", ms(10)),
            ("--raft-election-min", ms(2)),
            ("--log-checkpoint-entries", CHECKPOINT_ENTRIES.to_string()),
            ("--log-keep-entries", keep_entries.to_string()),
            (
                "--raft-election-max",
                format!("{}ms", self.election_max_ms()),
            ),
        ]
        .into_iter()
        .flat_map(|(flag, value)| [flag.to_owned(), value])
        .collect()
    }

    /// Returns the kinds of fault that this run injects.
    ///
    /// # Errors
    ///
    /// Returns an error if a requested fault does not exist or its requirements are not met.
    pub fn kinds(&self) -> Result<Vec<FaultKind>, String> {
        let kinds = all();
        let possible: Vec<_> = kinds
            .iter()
            .filter(|kind| kind.needs().iter().all(|need| self.has(*need)))
            .cloned()
            .collect();
        for name in &self.only {
            match kinds.iter().find(|kind| kind.name() == name) {
                None => return Err(format!("unknown fault {name}")),
                Some(kind) if !possible.contains(kind) => {
                    return Err(format!("fault {name} requires {:?}", kind.needs()));
                }
                Some(_) => {}
            }
        }
        // Keep the upgrade and downgrade faults even if `only` does not list them. They are
        // possible only when the run uses the previous release, and are the purpose of such a run.
        let is_selected = |kind: &FaultKind| {
            kind.needs().contains(&Requirement::Released)
                || self.only.iter().any(|name| kind.name() == name)
        };
        Ok(possible
            .into_iter()
            .filter(|kind| self.only.is_empty() || is_selected(kind))
            .collect())
    }

    fn has(&self, need: Requirement) -> bool {
        match need {
            Requirement::Network => self.partitions,
            Requirement::Voters(least) => self.members >= least,
            Requirement::Learner => self.learners > 0,
            Requirement::Failpoints => self.failpoints,
            Requirement::Disks => self.disks,
            Requirement::Released => self.released.is_some(),
            Requirement::CurrentBuild => self.released.is_none(),
            Requirement::FakeOpenStack => self.openstack.is_none(),
        }
    }

    /// Returns the released build and the current build. The current build is configured not to
    /// raise the feature level automatically.
    pub(in crate::chaos) fn builds(&self) -> Result<(Build, Build), Failure> {
        let binary = self.released.clone();
        let released = Build {
            binary: binary.ok_or("no released build is configured")?,
            flags: Vec::new(),
        };
        let mut current = Build::current();
        current.flags = ["--raise-level-after", "never"].map(str::to_owned).into();
        Ok((released, current))
    }

    /// Returns the fault schedule.
    pub(super) fn schedule(&self) -> Result<Vec<PlannedFault>, String> {
        let kinds = self.kinds()?;
        if self.members < GROWN_VOTERS && self.learners > 0 {
            return Err(format!(
                "learners require a cluster that starts with at least {GROWN_VOTERS} voters"
            ));
        }
        let all = self.members + self.learners;
        Ok(match self.released {
            Some(_) => rolling(self.seed, self.duration, all, &kinds),
            None if self.members < GROWN_VOTERS => {
                grown_first(plan(self.seed, self.duration, &kinds))
            }
            None => plan(self.seed, self.duration, &kinds),
        })
    }

    /// Returns the timeout for a step that normally finishes within `limit`.
    ///
    /// If `writes_per_step` is set, the run must pass on arbitrarily slow machines. The timeout is
    /// then the much longer `HANG_GUARD`, which only a hang exceeds.
    pub(in crate::chaos) fn time_limit(&self, limit: Duration) -> Duration {
        match self.writes_per_step {
            Some(_) => HANG_GUARD,
            None => limit,
        }
    }

    fn margin_ms(&self) -> u64 {
        self.lease_ms / 4
    }

    fn election_max_ms(&self) -> u64 {
        self.lease_ms
    }

    /// Returns how soon after losing its leader the cluster must assign work again, in
    /// milliseconds.
    pub(in crate::chaos) fn leader_bound_ms(&self) -> u64 {
        self.election_max_ms() + SLACK_MS
    }

    /// Returns the time allowed for probing and reassigning a failed member's actions, in
    /// milliseconds. Set `led` if the member was the leader, which adds time for an election.
    pub(in crate::chaos) fn engine_bound_ms(&self, led: bool) -> u64 {
        let election_ms = if led { self.election_max_ms() } else { 0 };
        self.lease_ms + self.margin_ms() + SLACK_MS + election_ms
    }

    /// Returns how long to wait for the cluster to expire an unresponsive engine's lease and
    /// reassign its work: twice the lease duration.
    pub(in crate::chaos) fn lease_expiry_wait(&self) -> Duration {
        Duration::from_millis(self.lease_ms * 2)
    }
}
