//! Connects the working directories on this host to the engine and to the log.

use std::{
    collections::HashMap,
    io,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::{Duration, Instant},
};

use anneal_changes::configuration::{ReplicaStacks, StoredStacks as _};
use anneal_provider::default_host_dir;
use anneal_runtime::{execute::HostFiles, lease::host_reports::report};
use anneal_statemachine::{
    command::HostCommand,
    id::{StackId, Text},
};
use anneal_store::replica::Replica;
use anneal_tf_service::{Snapshot, WorkingDirectories};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// How long a result waits for a quorum to store its files. Covers an election.
const MAX_WAIT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// When the last successful scan of a stack's directory began. Locked during a scan.
type LastScan = Mutex<Option<Instant>>;

pub(super) struct StackFiles {
    replica: Replica,
    stacks: ReplicaStacks,
    directories: WorkingDirectories,
    runtime: Handle,
    stop: CancellationToken,
    /// Lets the actions that finish during a scan share the next one.
    scans: Mutex<HashMap<StackId, Weak<LastScan>>>,
}

impl StackFiles {
    pub(super) fn new(replica: &Replica, stop: &CancellationToken) -> Arc<Self> {
        Arc::new(Self {
            replica: replica.clone(),
            stacks: ReplicaStacks::new(replica.clone()),
            directories: directories(replica),
            runtime: Handle::current(),
            stop: stop.clone(),
            scans: Mutex::default(),
        })
    }

    /// Stores this host's directories that the file store lacks, because an earlier release has
    /// created them, or because the store has lost them. Also updates the copies of stacks that have
    /// moved away. Blocks.
    pub(super) fn synchronize(&self) -> io::Result<()> {
        let host = self.host();
        let mut stacks = self.replica.read(|state| {
            let pinned = state.stacks_pinned_to(&host);
            let homes = state.homes().filter(|(_, home)| home.host == host);
            let snapshots = homes.filter_map(|(id, home)| Some((id, Some(home.snapshot?))));
            Vec::from_iter(pinned.map(|id| (id, None)).chain(snapshots))
        });
        let files = self.replica.files();
        stacks.retain(|(_, snapshot)| snapshot.is_none_or(|id| !files.contains(id.into())));
        let missing = self.replica.read(|state| {
            let rows = stacks
                .iter()
                .filter_map(|(id, _)| Some(state.stack(*id)?.row));
            Vec::from_iter(rows.map(|row| (row.namespace.clone(), row.name.clone())))
        });
        let mut result = self.directories.follow_homes(&self.stacks, &host);
        for (namespace, name) in missing.iter().take_while(|_| !self.stop.is_cancelled()) {
            let stored = || {
                self.prepare(namespace, name)?;
                if let Some(warning) = self.store_once(namespace, name)? {
                    anneal_telemetry::warn!(%namespace, stack = %name, "{warning}");
                }
                // An action that ended meanwhile found no home, and did not store its files.
                self.store_once(namespace, name).map(drop)
            };
            result = result.and(stored());
        }
        result
    }

    fn store_once(&self, namespace: &str, name: &str) -> io::Result<Option<String>> {
        let record = |stack, snapshot: Snapshot| {
            let command = HostCommand::StoreDirectory {
                stack: StackId(stack),
                host: self.host(),
                previous: snapshot.previous.map(Into::into),
                snapshot: snapshot.id.into(),
                has_local_files: snapshot.has_local_files,
            };
            let unreachable = |text: &str| io::Error::new(io::ErrorKind::HostUnreachable, text);
            let reported = self
                .stop
                .run_until_cancelled(report(&self.replica, command));
            match self.runtime.block_on(reported) {
                Some(Ok(true)) => Ok(()),
                Some(Ok(false)) => Err(unreachable("the stack's directory changed meanwhile")),
                Some(Err(status)) => Err(unreachable(status.message())),
                None => Err(unreachable("this member is shutting down")),
            }
        };
        (self.directories).store(&self.stacks, &self.host(), (namespace, name), record)
    }

    /// Returns the id under which this member's engine has registered, or an empty string.
    fn host(&self) -> Text {
        let member = self.replica.member_id();
        let host = (self.replica).read(|state| Some(state.engine(member)?.row.host.clone()));
        host.unwrap_or_else(|| "".into())
    }

    fn last_scan(&self, stack: StackId) -> Arc<LastScan> {
        let mut scans = self.scans.lock().unwrap_or_else(PoisonError::into_inner);
        scans.retain(|_, scan| scan.strong_count() > 0);
        let scan = scans.get(&stack).and_then(Weak::upgrade);
        let scan = scan.unwrap_or_default();
        scans.insert(stack, Arc::downgrade(&scan));
        scan
    }
}

impl HostFiles for StackFiles {
    fn prepare(&self, namespace: &str, name: &str) -> io::Result<()> {
        self.directories.update(&self.stacks, namespace, name)
    }

    fn store(&self, namespace: &str, name: &str) -> Option<String> {
        let (stack, finished) = (StackId(self.stacks.find(namespace, name)?), Instant::now());
        let last_scan = self.last_scan(stack);
        let mut last_scan = last_scan.lock().unwrap_or_else(PoisonError::into_inner);
        while last_scan.is_none_or(|began| began <= finished) {
            let began = Instant::now();
            match self.store_once(namespace, name) {
                Ok(warning) => {
                    *last_scan = Some(began);
                    return warning;
                }
                Err(error)
                    if error.kind() == io::ErrorKind::HostUnreachable
                        && finished.elapsed() < MAX_WAIT
                        && !self.stop.is_cancelled() =>
                {
                    std::thread::sleep(RETRY_INTERVAL);
                }
                Err(error) => {
                    return Some(format!(
                        "the new files of the working directory exist only on host {} until a later \
                         action stores them: {error}",
                        self.host()
                    ));
                }
            }
        }
        None
    }
}

pub(super) fn directories(replica: &Replica) -> WorkingDirectories {
    WorkingDirectories::new(&default_host_dir(), &replica.addressee().cluster_id)
}
