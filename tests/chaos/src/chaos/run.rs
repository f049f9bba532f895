//! A single chaos run: starts a cluster and a cloud, applies load and faults, and checks the
//! result.

mod settings;

use std::{
    any::Any,
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    process::ExitStatus,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use anneal_client::Client;
use rustix::process::Signal;
use tokio::{task::JoinHandle, time::sleep};

pub use self::settings::Settings;
use super::{
    archive::Archiver,
    auxiliary::AuxiliaryClients,
    checks::CheckResults,
    configurations::ConfigurationTarget,
    content::CloudConfig,
    evidence::Evidence,
    failure::Failure,
    faults::{GROWN_VOTERS, InjectedFault, Witness, check_failpoints},
    large::LARGE,
    leaks::children_using,
    load::{Load, StackHistories, StackHistory},
    member_lookup::MemberInfo,
    openstack::OpenStackTarget,
    pacer::Pacer,
    recovery::{Loss, LossKind, most_advanced, watch},
    report::Report,
    stop::Stop,
};
use anneal_test_harness::{
    ALL_VOTE, Build, Cluster, Network, Plugins, SeededRng,
    cloud::{Behaviour, CloudProcess, now_us},
    failpoints,
};

/// Number of log entries between checkpoints. Kept small so that members write a checkpoint and
/// purge the log every few seconds.
const CHECKPOINT_ENTRIES: u64 = 300;
pub(super) const KEEP_ENTRIES: u64 = 100;

/// Number of acknowledged writes that even the shortest run gives to the checkers.
const MIN_WRITES: usize = 24;

/// Extra time that the cluster may take to recover from a member failure, beyond its lease and
/// election timeouts, in milliseconds.
const SLACK_MS: u64 = 1_000;

/// Timeout for waiting on a condition. Long enough that only a hang exceeds it, even on an
/// overloaded machine.
pub(super) const HANG_GUARD: Duration = Duration::from_secs(180);

/// Time limit for the cluster to become healthy after a fault.
const RECOVERY_LIMIT: Duration = Duration::from_secs(60);

/// Time limit for a member to exit after SIGTERM. Includes 10 s for its running actions to finish.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(20);

/// Maximum number of entries by which a member may trail the leader under load and still count as
/// caught up.
const MAX_LAG_ENTRIES: u64 = 50;

/// Deadline for calls that must succeed. Covers several elections on an overloaded machine.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Interval between two polls of a condition.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The state of a run in progress.
pub(super) struct Run {
    pub(super) settings: Settings,
    pub(super) stop: Stop,
    pub(super) chance: SeededRng,
    pub(super) cluster: Cluster,
    pub(super) cloud: CloudProcess,
    pub(super) outside: CloudConfig,
    /// The directory with the Terraform provider plugins. Must be dropped after the members.
    pub(super) plugins: Plugins,
    pub(super) openstack: OpenStackTarget,
    pub(super) configurations: ConfigurationTarget,
    pub(super) client: Client,
    pub(super) histories: StackHistories,
    /// The clients' write histories from earlier clusters, which this run destroyed to test
    /// disaster recovery.
    pub(super) past_histories: StackHistories,
    /// The tasks of the writing clients, and the `Pacer` used to throttle and stop them.
    pub(super) load: Option<(Pacer, Vec<JoinHandle<()>>)>,
    pub(super) injected: Vec<InjectedFault>,
    /// The test stacks for which a provider is currently reporting false state, such as a missing
    /// object. See `faults/lies.rs`.
    pub(super) witnesses: Vec<Witness>,
    /// Number of actions in the `witnesses` stacks that correctly waited for approval, by kind of
    /// action. Counted when those stacks are cleaned up.
    pub(super) witness_holds: BTreeMap<String, u64>,
    /// Tasks that track the interrupted actions of lost members.
    watches: Vec<JoinHandle<Loss>>,
    /// A record of each member failure and of the recovery of the actions that it interrupted.
    /// Filled in when the tasks in `watches` finish.
    pub(super) losses: Vec<Loss>,
    /// The clients other than the main writers: readers, event watchers and writers of shared
    /// stacks. They run until the cluster has converged.
    pub(super) auxiliary_clients: Option<AuxiliaryClients>,
    /// The recordings of all clients.
    pub(super) evidence: Evidence,
    pub(super) archiver: Archiver,
    pub(super) check_results: CheckResults,
    pub(super) violation: Vec<String>,
    pub(super) retried: u64,
    /// Number of requests, such as approvals and imports, that the simulated operator sent to
    /// unblock stacks, by kind. Retries are not counted.
    pub(super) interventions: BTreeMap<String, u64>,
    pub(super) resubmitted: u64,
    /// The time at which fault injection ended.
    pub(super) faults_off: Instant,
    pub(super) began: Instant,
}

/// Executes a chaos run. If `stop` is triggered, no further faults are injected and the history so
/// far is checked.
///
/// # Errors
///
/// Returns an error if the harness fails or the cluster does not start. Other product failures are
/// listed in the report.
pub async fn run(settings: Settings, stop: Stop) -> Result<Report, Failure> {
    let planned = settings.schedule()?;
    if settings.failpoints {
        check_failpoints(&failpoints()?)?;
    }
    let mut run = Run::begin(settings, stop).await?;
    run.begin_load().await?;
    let faults = async {
        run.cloud.set_behaviour(&run.faulty_behaviour()).await?;
        for fault in &planned {
            run.inject(fault).await?;
        }
        run.await_writes(MIN_WRITES).await;
        run.retire_witnesses().await?;
        run.await_call_faults().await?;
        run.cloud.set_behaviour(&Behaviour::reliable()).await?;
        Ok::<(), Failure>(())
    };
    let faults = faults.await;
    run.faults_off = Instant::now();
    if faults.is_err() {
        run.abort_load();
    }
    run.end_load().await?;
    let report = match faults {
        Ok(()) => run.finish(&planned).await.map_err(Failure::from),
        Err(reason) => Err(reason),
    };
    run.sweep_openstack().await;
    run.collect_evidence().await?;
    run.save_artifacts();
    let dir = run.cluster.dir().to_owned();
    drop(run);
    let mut report = report?;
    report.leaked_processes = children_using(&dir);
    Ok(report)
}

impl Run {
    async fn begin(settings: Settings, stop: Stop) -> Result<Self, Failure> {
        let flags = settings.flags();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let (size, learners) = (settings.members, settings.learners);
        let network = if settings.partitions {
            // Size the network for the largest possible cluster, including two extra members that
            // faults may add temporarily.
            Some(Network::create(size.max(GROWN_VOTERS) + learners + 2)?)
        } else {
            None
        };
        let host = match &network {
            Some(network) => network.cloud(),
            None => "127.0.0.1".to_owned(),
        };
        let build = match settings.released {
            Some(_) => settings.builds()?.0,
            None => Build::current(),
        };
        let openstack = OpenStackTarget::start(&host, settings.openstack.clone()).await?;
        let plugins = Plugins::with(&settings.provider).map_err(|error| error.to_string())?;
        let variables = [openstack.cloud.variables.clone(), plugins.variables()].concat();
        let cluster = AssertUnwindSafe(|| {
            let mut cluster = Cluster::start_as(build, network, true, variables, size, &flags);
            for _ in 0..learners {
                cluster.add(&[flags.as_slice(), &["--learner"]].concat());
            }
            cluster
        });
        let cluster = catch_unwind(cluster).map_err(|reason| startup_failure(reason.as_ref()))?;
        let cloud = CloudProcess::start(&settings.cloud, cluster.dir(), &host)?;
        let configurations =
            ConfigurationTarget::start(&settings.cloud, cluster.dir(), &host).await?;
        let outside = CloudConfig {
            url: cloud.url().to_owned(),
            has_provider: true,
        };
        let client = cluster.connector().client(CALL_TIMEOUT)?;
        Ok(Self {
            chance: SeededRng::from_seed(settings.seed),
            settings,
            stop,
            cluster,
            cloud,
            outside,
            plugins,
            openstack,
            configurations,
            client,
            histories: Vec::new(),
            past_histories: Vec::new(),
            load: None,
            injected: Vec::new(),
            witnesses: Vec::new(),
            witness_holds: BTreeMap::new(),
            watches: Vec::new(),
            losses: Vec::new(),
            auxiliary_clients: None,
            evidence: Evidence::default(),
            archiver: Archiver::default(),
            check_results: CheckResults::default(),
            violation: Vec::new(),
            retried: 0,
            interventions: BTreeMap::new(),
            resubmitted: 0,
            faults_off: Instant::now(),
            began: Instant::now(),
        })
    }

    /// Returns the fault injection settings that the simulated cloud uses while faults are enabled.
    pub(super) fn faulty_behaviour(&self) -> Behaviour {
        let bad = Behaviour::faulty(self.settings.seed);
        if self.settings.careless {
            bad.without_guarantees()
        } else {
            bad
        }
    }

    pub(super) fn load(&mut self, pacer: &Pacer) -> Result<Vec<JoinHandle<()>>, String> {
        let mut tasks = Vec::new();
        for n in 0..self.settings.stacks {
            let chance = self.chance.split();
            let (entrance, outside) = (self.cluster.connector(), self.outside.clone());
            let load = Load::new(&entrance, chance, outside, &format!("s{n}"))?;
            self.histories.push(load.history());
            tasks.push(tokio::spawn(load.run(pacer.quota())));
        }
        if self.settings.released.is_some() {
            // The upgrade faults change this stack.
            let large = StackHistory::new(LARGE);
            self.histories.push(Arc::new(Mutex::new(large)));
        }
        tasks.extend(self.load_openstack(pacer)?);
        tasks.extend(self.load_configurations(pacer)?);
        Ok(tasks)
    }

    /// Creates a client for all current members.
    pub(super) fn client_of_all(&self) -> Result<Client, String> {
        self.cluster.connector().client(CALL_TIMEOUT)
    }

    pub(super) fn log(&self, message: &str) {
        if self.settings.verbose {
            let (seed, seconds) = (self.settings.seed, self.began.elapsed().as_secs_f64());
            eprintln!("chaos seed {seed} {seconds:6.1}s {message}");
        }
    }

    /// Logs and records a violation.
    pub(super) fn violation(&mut self, message: &str) {
        self.log(message);
        self.violation.push(message.to_owned());
    }

    /// Keeps the current fault active for `duration`, or until the run is stopped. Refills the
    /// clients' operation quotas, so that they send requests during both the fault and the
    /// recovery.
    pub(super) async fn hold(&self, duration: Duration) {
        self.grant_load();
        self.stop.hold(duration).await;
        self.grant_load();
    }

    /// Starts measuring how the cluster recovers the actions of a member that failed at `since`.
    ///
    /// For a network partition, `same_side` lists the other members that were cut off with it.
    /// Those members are not queried.
    pub(super) async fn track_loss(
        &mut self,
        how: LossKind,
        member_info: MemberInfo,
        since: Instant,
        same_side: &[usize],
    ) {
        let at_us =
            now_us().saturating_sub(u64::try_from(since.elapsed().as_micros()).unwrap_or(0));
        let survivors = (0..self.cluster.members.len())
            .filter(|n| *n != member_info.position && !same_side.contains(n))
            .filter_map(|n| self.client_of(n).ok())
            .collect();
        let noted = async {
            let survivor = most_advanced(survivors).await?;
            let held = survivor.actions_of(member_info.id).await?;
            Ok::<_, String>((survivor, held))
        };
        match noted.await {
            Ok((survivor, held)) => {
                let loss = Loss {
                    how,
                    member: member_info.id,
                    at_us,
                    led: member_info.is_leader,
                    floor: survivor.log_end,
                    held,
                };
                let watched = tokio::spawn(watch(survivor, loss, since));
                self.watches.push(watched);
            }
            Err(reason) => self.log(&format!("cannot measure recovery: {reason}")),
        }
    }

    /// Waits for the tasks that measure recovery after the loss of a member, and stores their
    /// results in `losses`.
    pub(super) async fn await_loss_tracking(&mut self) -> Result<(), String> {
        for watched in std::mem::take(&mut self.watches) {
            let loss = watched
                .await
                .map_err(|e| format!("a tracking task failed: {e}"))?;
            self.losses.push(loss);
        }
        Ok(())
    }

    /// Waits until every member is running, has its expected role, and has caught up with the
    /// leader. Records a violation if the cluster does not recover in time.
    pub(super) async fn await_healthy(&mut self) {
        let limit = self.settings.time_limit(RECOVERY_LIMIT);
        let began = Instant::now();
        loop {
            let problem = self.health_problem().await;
            let Some(problem) = problem else { return };
            if began.elapsed() > limit {
                self.violation(&format!(
                    "the cluster is still unhealthy {limit:?} after a fault: {problem}"
                ));
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn health_problem(&mut self) -> Option<String> {
        for member in &mut self.cluster.members {
            if member.has_exited() {
                // Restart the member, as a process supervisor would. An unexpected exit is reported
                // as a violation.
                let address = member.address().to_owned();
                let was_stopped = member.termination_requested();
                member.restart();
                if !was_stopped {
                    self.violation(&format!("{address} exited unexpectedly"));
                }
                return Some("restarted".to_owned());
            }
        }
        let reply = match self.client.members(false).await {
            Ok(reply) => reply,
            Err(error) => return Some(error.to_string()),
        };
        let learns = |m: &&anneal_client::v1::Member| m.role == "learner";
        let learners = reply.members.iter().filter(learns).count();
        let reached = reply.members.iter().filter(|m| m.reachable).count();
        let (voters, size) = (reply.members.len() - learners, self.cluster.members.len());
        let roles_are_right = voters == self.settings.members && learners == self.settings.learners;
        if reply.leader == 0 || !roles_are_right || reached != size {
            return Some(format!("{:?}", reply.members));
        }
        let leader = reply.members.iter().find(|m| m.id == reply.leader);
        let end = leader.map_or(0, |m| m.last_log_index);
        for n in 0..self.cluster.members.len() {
            let status = match self.client_of(n) {
                Ok(client) => client.cluster_status(true).await.map_err(|e| e.to_string()),
                Err(error) => Err(error),
            };
            match status {
                // A member that has just started can report `healthy` before it learns how far
                // behind it is. So also require its applied index to be close to the end of the
                // log.
                Ok(status) if status.healthy && status.applied_index + MAX_LAG_ENTRIES >= end => {}
                other => return Some(format!("member {n}: {other:?}")),
            }
        }
        None
    }

    /// Reverts any effects left by a fault that failed partway.
    pub(super) fn revert_faults(&mut self) -> Result<(), Failure> {
        self.clear_openstack_faults();
        for member in &mut self.cluster.members {
            member.signal(Signal::CONT);
        }
        if let Some(disk) = &self.cluster.disk {
            disk.free()?;
        }
        match self.cluster.network() {
            Some(network) => Ok(network.heal_all()?),
            None => Ok(()),
        }
    }

    /// Waits for a member to exit. Returns `None` on timeout.
    pub(super) async fn await_exit(&mut self, member: usize) -> Option<ExitStatus> {
        let limit = self.settings.time_limit(SHUTDOWN_LIMIT);
        let began = Instant::now();
        while began.elapsed() < limit {
            if let Some(status) = self.cluster.members[member].exit_status() {
                return Some(status);
            }
            sleep(POLL_INTERVAL).await;
        }
        None
    }

    /// Saves the journal, history and logs to the configured directory, if any.
    fn save_artifacts(&self) {
        let Some(keep) = &self.settings.keep else {
            return;
        };
        let saved = std::fs::create_dir_all(keep).and_then(|()| {
            for entry in std::fs::read_dir(self.cluster.dir())?.flatten() {
                if entry.path().is_file() {
                    std::fs::copy(entry.path(), keep.join(entry.file_name()))?;
                }
            }
            self.evidence.save(keep)?;
            let faults = serde_json::to_string_pretty(&self.injected)?;
            std::fs::write(keep.join("faults.json"), faults)?;
            let losses = serde_json::to_string_pretty(&self.losses)?;
            std::fs::write(keep.join("losses.json"), losses)?;
            for history in &self.histories {
                let history = super::finish::lock(history);
                let text = serde_json::to_string_pretty(&history.writes)?;
                std::fs::write(keep.join(format!("{}.json", history.stack)), text)?;
            }
            Ok(())
        });
        if let Err(error) = saved {
            eprintln!(
                "chaos: failed to save the run to {}: {error}",
                keep.display()
            );
        }
    }
}

/// Classifies a panic during cluster startup. A timeout while forming the cluster is a bug in
/// Anneal, and anything else is a harness failure.
fn startup_failure(reason: &(dyn Any + Send)) -> Failure {
    let reason = reason.downcast_ref::<String>().map_or("", String::as_str);
    let message = format!("the cluster did not start: {reason}");
    if reason.starts_with(ALL_VOTE) {
        Failure::Product(message)
    } else {
        Failure::Harness(message)
    }
}
