//! One run: a cluster and a cloud, the load on it, the faults, the end of both, and the verdict.

use std::{
    any::Any,
    panic::{AssertUnwindSafe, catch_unwind},
    path::PathBuf,
    process::ExitStatus,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use anneal_client::Client;
use rustix::process::Signal;
use tokio::{task::JoinHandle, time::sleep};

use super::{
    archive::Archiver,
    content::Outside,
    evidence::Evidence,
    failure::Failure,
    faults::{GROWN, Injected, Kind, Need, Planned, all, compare, grown_first, plan, rolling},
    large::LARGE,
    leaks::children_using,
    load::{Load, Stories, Story},
    openstack::{Beside, Servers},
    pacer::Pacer,
    recovery::{How, Loss, most_advanced, watch},
    report::Report,
    ruling::Ruling,
    stop::Stop,
    who::Known,
    witnesses::Witnesses,
};
use crate::{
    Build, Chance, Cluster, Network, Plugins,
    cloud::{Behaviour, CloudProcess, now_us},
    cluster::ALL_VOTE,
    failpoints,
};

/// How a run is made.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Everything is drawn from it.
    pub seed: u64,
    /// How long faults are injected.
    pub duration: Duration,
    /// Members that vote.
    pub members: usize,
    /// Members that only learn.
    pub learners: usize,
    /// Stacks, each with a client.
    pub stacks: usize,
    /// Writes that each client may send per step of a fault (injection, hold, recovery). `None`: the
    /// load is continuous, with a timed calm period before each fault. Faults that wait for the load to
    /// reach a failpoint or a disk need continuous load.
    pub writes_per_step: Option<u32>,
    /// Engine lease in milliseconds; the times of members hang on it.
    pub lease_ms: u64,
    /// Whether members are on a network of their own and are cut off from each other. Needs root.
    pub partitions: bool,
    /// Whether members die at failpoints; their binary has to be built with them.
    pub failpoints: bool,
    /// Whether disks are slow, hang, are full, torn and damaged. Needs root, and failpoints.
    pub disks: bool,
    /// The released build, if members begin with it and are replaced by today's.
    pub released: Option<PathBuf>,
    /// What servers are made of in the OpenStack cloud that the environment names; none: a stand-in is beside the run.
    pub openstack: Option<Servers>,
    /// Only faults of these words; none: of all that are possible.
    pub only: Vec<String>,
    /// Whether the cloud breaks its word about keys and tokens: then a run must be found guilty.
    pub careless: bool,
    /// The simulated cloud's binary.
    pub cloud: PathBuf,
    /// That of its provider of Terraform.
    pub provider: PathBuf,
    /// Where journal, history and the members' logs are kept; none: nowhere.
    pub keep: Option<PathBuf>,
    /// Whether to say on standard error what is being done.
    pub loud: bool,
}

impl Settings {
    /// Of every member.
    pub(super) fn flags(&self) -> Vec<String> {
        let ms = |part: u64| format!("{}ms", self.lease_ms / part);
        [
            ("--engine-heartbeat", ms(6)),
            ("--engine-lease", ms(1)),
            ("--engine-margin", format!("{}ms", self.margin_ms())),
            ("--raft-heartbeat", ms(10)),
            ("--raft-election-min", ms(2)),
            ("--log-checkpoint-entries", CHECKPOINT_ENTRIES.to_string()),
            ("--log-keep-entries", KEEP_ENTRIES.to_string()),
            (
                "--raft-election-max",
                format!("{}ms", self.election_max_ms()),
            ),
        ]
        .into_iter()
        .flat_map(|(flag, value)| [flag.to_owned(), value])
        .collect()
    }

    /// The kinds of faults of such a run.
    ///
    /// # Errors
    /// When one is asked for that there is not, or that such a run can't have.
    pub fn kinds(&self) -> Result<Vec<Kind>, String> {
        let kinds = all();
        let possible: Vec<_> = kinds
            .iter()
            .filter(|kind| kind.needs().iter().all(|need| self.has(*need)))
            .cloned()
            .collect();
        for word in &self.only {
            match kinds.iter().find(|kind| kind.word() == word) {
                None => return Err(format!("there is no fault {word}")),
                Some(kind) if !possible.contains(kind) => {
                    return Err(format!("{word} needs {:?}", kind.needs()));
                }
                Some(_) => {}
            }
        }
        // The replacement of builds is what a run with two of them is for.
        let asked = |kind: &Kind| {
            kind.needs().contains(&Need::Released)
                || self.only.iter().any(|word| kind.word() == word)
        };
        Ok(possible
            .into_iter()
            .filter(|kind| self.only.is_empty() || asked(kind))
            .collect())
    }

    fn has(&self, need: Need) -> bool {
        match need {
            Need::Network => self.partitions,
            Need::Voters(least) => self.members >= least,
            Need::Learner => self.learners > 0,
            Need::Failpoints => self.failpoints,
            Need::Disks => self.disks,
            Need::Released => self.released.is_some(),
            Need::Level => self.released.is_none(),
            Need::StandIn => self.openstack.is_none(),
        }
    }

    /// The released build, and today's as it runs beside it.
    pub(super) fn builds(&self) -> Result<(Build, Build), Failure> {
        let binary = self.released.clone();
        let released = Build {
            binary: binary.ok_or("there is no released build")?,
            flags: Vec::new(),
        };
        let mut todays = Build::todays();
        todays.flags = ["--raise-level-after", "never"].map(str::to_owned).into();
        Ok((released, todays))
    }

    /// The faults of the run, in order.
    fn schedule(&self) -> Result<Vec<Planned>, String> {
        let kinds = self.kinds()?;
        if self.members < GROWN && self.learners > 0 {
            return Err(format!("learners need {GROWN} voters from the beginning"));
        }
        let all = self.members + self.learners;
        Ok(match self.released {
            Some(_) => rolling(self.seed, self.duration, all, &kinds),
            None if self.members < GROWN => grown_first(plan(self.seed, self.duration, &kinds)),
            None => plan(self.seed, self.duration, &kinds),
        })
    }

    /// Returns the time allowed for a step that the product should finish within `limit`. Runs with
    /// bounded load must pass on a machine of any speed, so they only guard against hangs.
    pub(super) fn time_limit(&self, limit: Duration) -> Duration {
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

    /// After the loss of a leader the next assignment is to be committed within this.
    pub(super) fn leader_bound_ms(&self) -> u64 {
        self.election_max_ms() + SLACK_MS
    }

    /// After the loss of an engine, which `led` or not, its actions are to be observed and running elsewhere within this.
    pub(super) fn engine_bound_ms(&self, led: bool) -> u64 {
        let election_ms = if led { self.election_max_ms() } else { 0 };
        self.lease_ms + self.margin_ms() + SLACK_MS + election_ms
    }

    /// After so long without a word from it the lease of an engine is over, and its work is another's.
    pub(super) fn lease_is_over(&self) -> Duration {
        Duration::from_millis(self.lease_ms * 2)
    }
}

/// A checkpoint is made, and the log purged, every few seconds.
const CHECKPOINT_ENTRIES: u64 = 300;
pub(super) const KEEP_ENTRIES: u64 = 100;

/// Beyond what is waited for on purpose, going on may take so long. Milliseconds.
const SLACK_MS: u64 = 1_000;

/// Limit for waits on a condition. Only a hang reaches the limit, even on an overloaded machine.
pub(super) const HANG_GUARD: Duration = Duration::from_secs(180);

/// Time for the cluster to become healthy after a fault.
const RECOVERY_LIMIT: Duration = Duration::from_secs(60);

/// Time for a member to exit after SIGTERM, including 10 s for its running actions.
const SHUTDOWN_LIMIT: Duration = Duration::from_secs(20);

/// So far behind the leader a member has caught up, while the load runs.
const BEHIND_ENTRIES: u64 = 50;

/// Deadline for calls that must succeed. Covers several elections on an overloaded machine.
pub(super) const CALL_WITHIN: Duration = Duration::from_secs(60);

/// Between two looks at a condition.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(200);

/// A run under way.
pub(super) struct Run {
    pub(super) settings: Settings,
    pub(super) stop: Stop,
    pub(super) chance: Chance,
    pub(super) cluster: Cluster,
    pub(super) cloud: CloudProcess,
    pub(super) outside: Outside,
    /// Dropped after the members.
    pub(super) plugins: Plugins,
    pub(super) openstack: Beside,
    pub(super) client: Client,
    pub(super) stories: Stories,
    /// Of the eras before.
    pub(super) past_stories: Stories,
    /// The clients that write, and how they are told to end.
    pub(super) load: Option<(Pacer, Vec<JoinHandle<()>>)>,
    pub(super) injected: Vec<Injected>,
    /// What lost members were doing, as it is watched.
    watches: Vec<JoinHandle<Loss>>,
    /// And as it was.
    pub(super) losses: Vec<Loss>,
    /// Until the cluster has converged.
    pub(super) witnesses: Option<Witnesses>,
    /// What they and the load recorded.
    pub(super) evidence: Evidence,
    pub(super) archiver: Archiver,
    pub(super) ruling: Ruling,
    pub(super) guilty: Vec<String>,
    pub(super) retried: u64,
    pub(super) resubmitted: u64,
    /// When faults were turned off.
    pub(super) faults_off: Instant,
    pub(super) began: Instant,
}

/// Makes a run. When it is told to stop, no more faults come, and what was until then is judged.
///
/// # Errors
/// When the harness fails, or the cluster does not even start; what else the product does wrong is in the report.
pub async fn run(settings: Settings, stop: Stop) -> Result<Report, Failure> {
    let planned = settings.schedule()?;
    if settings.failpoints {
        compare(&failpoints()?)?;
    }
    let mut run = Run::begin(settings, stop).await?;
    run.begin_load().await?;
    let faults = async {
        run.cloud.behave(&run.bad_days()).await?;
        for fault in &planned {
            run.inject(fault).await?;
        }
        run.await_call_faults().await?;
        run.cloud.behave(&Behaviour::good()).await?;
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
        Err(why) => Err(why),
    };
    run.sweep_openstack().await;
    run.gather().await?;
    run.keep();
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
        let network = match settings.partitions {
            // As many as may join for a while.
            true => Some(Network::make(size.max(GROWN) + learners + 2)?),
            false => None,
        };
        let host = match &network {
            Some(network) => network.cloud(),
            None => "127.0.0.1".to_owned(),
        };
        let build = match settings.released {
            Some(_) => settings.builds()?.0,
            None => Build::todays(),
        };
        // The released build knows neither.
        let is_secure = settings.released.is_none();
        let openstack = Beside::start(&host, settings.openstack.clone()).await?;
        let plugins = Plugins::with(&settings.provider).map_err(|error| error.to_string())?;
        let known = [openstack.cloud.variables.clone(), plugins.variables()].concat();
        let cluster = AssertUnwindSafe(|| {
            let mut cluster = Cluster::start_as(build, network, is_secure, known, size, &flags);
            for _ in 0..learners {
                cluster.add(&[flags.as_slice(), &["--learner"]].concat());
            }
            cluster
        });
        let cluster = catch_unwind(cluster).map_err(|why| not_started(why.as_ref()))?;
        let cloud = CloudProcess::start(&settings.cloud, cluster.dir(), &host)?;
        let outside = Outside {
            url: cloud.url().to_owned(),
            // The released build knows no types of providers.
            has_provider: settings.released.is_none(),
        };
        let client = cluster.entrance().client(CALL_WITHIN)?;
        Ok(Self {
            chance: Chance::of(settings.seed),
            settings,
            stop,
            cluster,
            cloud,
            outside,
            plugins,
            openstack,
            client,
            stories: Vec::new(),
            past_stories: Vec::new(),
            load: None,
            injected: Vec::new(),
            watches: Vec::new(),
            losses: Vec::new(),
            witnesses: None,
            evidence: Evidence::default(),
            archiver: Archiver::default(),
            ruling: Ruling::default(),
            guilty: Vec::new(),
            retried: 0,
            resubmitted: 0,
            faults_off: Instant::now(),
            began: Instant::now(),
        })
    }

    /// What goes wrong with calls while there are faults.
    pub(super) fn bad_days(&self) -> Behaviour {
        let bad = Behaviour::bad(self.settings.seed);
        match self.settings.careless {
            true => bad.careless(),
            false => bad,
        }
    }

    pub(super) fn load(&mut self, pacer: &Pacer) -> Result<Vec<JoinHandle<()>>, String> {
        let mut tasks = Vec::new();
        for n in 0..self.settings.stacks {
            let chance = self.chance.split();
            let (entrance, outside) = (self.cluster.entrance(), self.outside.clone());
            let load = Load::new(&entrance, chance, outside, &format!("s{n}"))?;
            self.stories.push(load.story());
            tasks.push(tokio::spawn(load.run(pacer.quota())));
        }
        match self.settings.released {
            Some(_) => self.stories.push(Arc::new(Mutex::new(Story::of(LARGE)))),
            // The released build may not know its types.
            None => tasks.extend(self.load_openstack(pacer)?),
        }
        Ok(tasks)
    }

    /// A client that knows all members that there are now.
    pub(super) fn client_of_all(&self) -> Result<Client, String> {
        self.cluster.entrance().client(CALL_WITHIN)
    }

    pub(super) fn say(&self, what: &str) {
        if self.settings.loud {
            let (seed, seconds) = (self.settings.seed, self.began.elapsed().as_secs_f64());
            eprintln!("chaos seed {seed} {seconds:6.1}s {what}");
        }
    }

    /// Notes what the product did wrong.
    pub(super) fn guilty(&mut self, what: &str) {
        self.say(what);
        self.guilty.push(what.to_owned());
    }

    /// Keeps the current fault in place for `duration`, or until the run is stopped. Grants load for
    /// the fault and for the recovery that follows.
    pub(super) async fn hold(&self, duration: Duration) {
        self.grant_load();
        self.stop.hold(duration).await;
        self.grant_load();
    }

    /// Notes that a member was lost at that moment, and watches what becomes of what it was doing. `with_it`: positions
    /// of those that hear no more of the rest than it does.
    pub(super) async fn lost(&mut self, how: How, known: Known, since: Instant, with_it: &[usize]) {
        let at_us =
            now_us().saturating_sub(u64::try_from(since.elapsed().as_micros()).unwrap_or(0));
        let survivors = (0..self.cluster.members.len())
            .filter(|n| *n != known.position && !with_it.contains(n))
            .filter_map(|n| self.client_of(n).ok())
            .collect();
        let noted = async {
            let survivor = most_advanced(survivors).await?;
            let held = survivor.held_by(known.id).await?;
            Ok::<_, String>((survivor, held))
        };
        match noted.await {
            Ok((survivor, held)) => {
                let loss = Loss {
                    how,
                    member: known.id,
                    at_us,
                    led: known.leads,
                    floor: survivor.log_end,
                    held,
                };
                let watched = tokio::spawn(watch(survivor, loss, since));
                self.watches.push(watched);
            }
            Err(why) => self.say(&format!("what was lost can't be measured: {why}")),
        }
    }

    /// Waits until everything that was lost has been watched to its end.
    pub(super) async fn end_watches(&mut self) -> Result<(), String> {
        for watched in std::mem::take(&mut self.watches) {
            let loss = watched.await.map_err(|e| format!("a watch failed: {e}"))?;
            self.losses.push(loss);
        }
        Ok(())
    }

    /// Waits until every member runs, votes and has caught up with the leader; a cluster that does not come back is
    /// guilty.
    pub(super) async fn whole(&mut self) {
        let limit = self.settings.time_limit(RECOVERY_LIMIT);
        let began = Instant::now();
        loop {
            let seen = self.not_whole().await;
            let Some(seen) = seen else { return };
            if began.elapsed() > limit {
                self.guilty(&format!("not whole {limit:?} after a fault: {seen}"));
                return;
            }
            sleep(LOOK_EVERY).await;
        }
    }

    async fn not_whole(&mut self) -> Option<String> {
        for member in &mut self.cluster.members {
            if member.has_ended() {
                // As a supervisor would. That it ended by itself is told in the report.
                let address = member.address().to_owned();
                let by_us = member.was_ended();
                member.restart();
                if !by_us {
                    self.guilty(&format!("{address} ended by itself"));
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
                // One that has just started has not heard yet how far behind it is.
                Ok(status) if status.healthy && status.applied_index + BEHIND_ENTRIES >= end => {}
                other => return Some(format!("member {n}: {other:?}")),
            }
        }
        None
    }

    /// Takes back whatever a fault that ended half-way has left.
    pub(super) fn take_back(&mut self) -> Result<(), Failure> {
        self.mend_openstack();
        for member in &mut self.cluster.members {
            member.signal(Signal::CONT);
        }
        if let Some(disk) = &self.cluster.disk {
            disk.free()?;
        }
        match self.cluster.network() {
            Some(network) => Ok(network.mend_all()?),
            None => Ok(()),
        }
    }

    /// How a member ended; `None`: not in time.
    pub(super) async fn ends(&mut self, member: usize) -> Option<ExitStatus> {
        let limit = self.settings.time_limit(SHUTDOWN_LIMIT);
        let began = Instant::now();
        while began.elapsed() < limit {
            if let Some(status) = self.cluster.members[member].ended_with() {
                return Some(status);
            }
            sleep(LOOK_EVERY).await;
        }
        None
    }

    /// Copies journal, history and logs to where they outlive the run.
    fn keep(&self) {
        let Some(keep) = &self.settings.keep else {
            return;
        };
        let kept = std::fs::create_dir_all(keep).and_then(|()| {
            for entry in std::fs::read_dir(self.cluster.dir())?.flatten() {
                if entry.path().is_file() {
                    std::fs::copy(entry.path(), keep.join(entry.file_name()))?;
                }
            }
            self.evidence.keep(keep)?;
            let faults = serde_json::to_string_pretty(&self.injected)?;
            std::fs::write(keep.join("faults.json"), faults)?;
            let losses = serde_json::to_string_pretty(&self.losses)?;
            std::fs::write(keep.join("losses.json"), losses)?;
            for story in &self.stories {
                let story = super::finish::lock(story);
                let text = serde_json::to_string_pretty(&story.done)?;
                std::fs::write(keep.join(format!("{}.json", story.stack)), text)?;
            }
            Ok(())
        });
        if let Err(error) = kept {
            eprintln!("chaos: {} can't be kept: {error}", keep.display());
        }
    }
}

/// Members that do not form a cluster in time are the product's failure; all else that can go wrong then is the harness's.
fn not_started(why: &(dyn Any + Send)) -> Failure {
    let why = why.downcast_ref::<String>().map_or("", String::as_str);
    let told = format!("the cluster did not start: {why}");
    if why.starts_with(ALL_VOTE) {
        Failure::Product(told)
    } else {
        Failure::Harness(told)
    }
}
