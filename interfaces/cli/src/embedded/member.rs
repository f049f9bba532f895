//! Starts and stops the embedded member, or connects to the member of another command.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anneal_node::dispatch::StackGate;
use anneal_node::member::{Config, Member, MemberError};
use anneal_node::replica::{Replica, ReplicaConfig};
use anneal_node::storage::directory::DirectoryError;
use anneal_node::telemetry::alarms::STATE_LOCK_LEFT;
use anneal_tf_workdir::identity::{state_directory, state_directory_problem};

use super::program::{self, ProgramLock};
use super::{ADDRESS_FILE, Purpose, UNUSED_FILE, VERSION_FILE};
use crate::duration::FOREVER;
use crate::exit::{FAILURE, Failure, GAVE_UP, Outcome};
use crate::interrupt::Interrupts;
use crate::limits::TemplateLimits;
use crate::member::{encryption_key, member_error, providers};
use crate::{output, place, process};

/// Pause between attempts to open `ANNEAL_STATE_DIR` while another command uses that directory.
const BUSY_PAUSE: Duration = Duration::from_millis(100);
/// Number of such attempts after which the command says why it waits.
const ATTEMPTS_BEFORE_NOTE: u64 = 30;
/// Marker file in the state directory, created by a long-running command such as `anneal ui`. The
/// file tells other commands that they may use that process's member to execute their changes.
const SHARED_FILE: &str = "shared";
/// Keeps the directory out of version control: its state contains secrets.
const GITIGNORE: (&str, &str) = (
    ".gitignore",
    "# Anneal's local state, which contains secrets.\n*\n",
);
/// Raft heartbeat interval. The member has no peers, so short timeouts are safe and keep startup
/// fast.
const HEARTBEAT: Duration = Duration::from_millis(50);
/// Minimum and maximum election timeout. See [`HEARTBEAT`].
const ELECTION: (Duration, Duration) = (Duration::from_millis(100), Duration::from_millis(200));

/// How long a command waits for the embedded member to enable the newest features (raise its
/// feature level). This step is needed if an older release created the local state.
const LEVEL_UPGRADE_TIMEOUT: Duration = Duration::from_secs(3);

/// Records the path of new or moved state, so that a copy can be told from the original.
fn record_location() -> std::io::Result<()> {
    if super::original_directory().is_some() {
        return Ok(());
    }
    let own = Embedded::directory().canonicalize()?;
    let text = format!("{} {}", anneal_client::RequestId::fresh(), own.display());
    std::fs::write(own.join(super::LOCATION_FILE), text)
}

/// A handle to a running embedded member.
pub(crate) struct Embedded {
    address: String,
    /// `None` if another process runs the member.
    member: Option<Member>,
    /// Whether another process runs the member and has [shared](Embedded::share) it.
    is_shared: bool,
    /// Whether the state was unused, and stays so unless this command creates a stack.
    may_be_unused: bool,
    /// Set for the state of a Python program.
    _lock: Option<ProgramLock>,
    /// The directory to return to, if the state is in another project.
    original_directory: Option<PathBuf>,
}

impl Embedded {
    /// Returns `true` if `ANNEAL_STATE_DIR`, or else the working directory, has local state.
    pub(crate) fn exists() -> bool {
        Self::directory().join(VERSION_FILE).exists()
    }

    /// Opens the embedded cluster, or returns `None` if no local state exists.
    pub(crate) async fn open_existing(
        purpose: Purpose,
        templates: TemplateLimits,
    ) -> Outcome<Option<Self>> {
        if Self::exists() {
            Self::open_or_create(purpose, templates).await.map(Some)
        } else {
            Ok(None)
        }
    }

    /// Opens the embedded cluster, creating the state directory if necessary.
    ///
    /// If another command is already running the member, connects to that member. Most commands may
    /// exit at any moment, which would interrupt running actions. If `purpose` involves running
    /// actions, this function therefore fails unless the other command is long-running and has
    /// [shared](Self::share) its member.
    ///
    /// With `ANNEAL_STATE_DIR`, waits for the other command instead, because tools run the commands
    /// of many configurations at once.
    pub(crate) async fn open_or_create(
        purpose: Purpose,
        templates: TemplateLimits,
    ) -> Outcome<Self> {
        if let Some(directory) = place::program_directory() {
            return Box::pin(Self::open_program(directory, purpose, templates)).await;
        }
        let Some(directory) = place::other_directory() else {
            return Self::open_here(purpose, templates).await;
        };
        let original = std::env::current_dir().ok();
        std::env::set_current_dir(&directory).map_err(|error| {
            Failure::new(format!(
                "cannot use the directory {}: {error}",
                directory.display()
            ))
        })?;
        let mut embedded = Box::pin(Self::open_here(purpose, templates)).await?;
        embedded.original_directory = original;
        Ok(embedded)
    }

    /// Connects to the member of a running Python program, or else opens the program's state.
    async fn open_program(
        directory: PathBuf,
        purpose: Purpose,
        templates: TemplateLimits,
    ) -> Outcome<Self> {
        let lock = tokio::task::block_in_place(|| ProgramLock::acquire(&directory));
        let lock = lock.map_err(|error| {
            Failure::new(format!("cannot open {}: {error}", directory.display()))
        })?;
        let embedded = match lock.address.clone() {
            Some(address) => Self::connected(address, true),
            None if purpose.needs_engine() => {
                return Err(Failure::with_hint(
                    "the flow's Python program is not running, and only that program can run its \
                     steps; nothing was changed",
                    "repeat the command while the program runs, or without --wait",
                ));
            }
            None => {
                let embedded = start(purpose, templates).await.map_err(failure)?;
                let member = embedded.member.as_ref();
                let stop = member
                    .map(|member| member.context().stop.clone())
                    .unwrap_or_default();
                tokio::spawn(stop.run_until_cancelled_owned(async {
                    program::wanted(directory).await;
                    output::note("error: the flow's program is starting; repeat this command");
                    exit_immediately(FAILURE)
                }));
                embedded
            }
        };
        let _lock = Some(lock);
        Ok(Self { _lock, ..embedded })
    }

    fn connected(address: String, is_shared: bool) -> Self {
        Self {
            address,
            member: None,
            is_shared,
            may_be_unused: false,
            _lock: None,
            original_directory: None,
        }
    }

    async fn open_here(purpose: Purpose, templates: TemplateLimits) -> Outcome<Self> {
        if let Some(problem) = state_directory_problem(process::environment()) {
            return Err(Failure::new(problem));
        }
        let may_be_unused = !Self::is_used()
            && matches!(
                purpose,
                Purpose::RequestOnly | Purpose::ReadObjects | Purpose::ChangeThenExecute
            );
        let mut attempts = 0;
        let error = loop {
            match start(purpose, templates).await {
                Ok(embedded) => {
                    if let Err(error) = record_location() {
                        embedded.close().await;
                        let file = Self::directory().join(super::LOCATION_FILE);
                        let problem = format!("cannot write {}: {error}", file.display());
                        return Err(Failure::new(problem));
                    }
                    // The marker usually does not exist.
                    let _ = std::fs::remove_file(Self::directory().join(UNUSED_FILE));
                    return Ok(Self {
                        may_be_unused,
                        ..embedded
                    });
                }
                Err(error @ MemberError::Directory(DirectoryError::InUse { .. }))
                    if state_directory(process::environment()).is_some()
                        && !shared_file().exists() =>
                {
                    attempts += 1;
                    if attempts == ATTEMPTS_BEFORE_NOTE {
                        output::note(&format!("note: waiting for another command: {error}"));
                    }
                    tokio::time::sleep(BUSY_PAUSE).await;
                }
                Err(error) => break error,
            }
        };
        let is_shared = shared_file().exists();
        match (&error, read_address_file()) {
            (MemberError::Directory(DirectoryError::InUse { .. }), Some(address))
                if is_shared || !purpose.executes_actions() =>
            {
                Ok(Self::connected(address, is_shared))
            }
            _ => Err(failure(error)),
        }
    }

    /// Lets other commands execute their changes on this process's member. Call this only from
    /// commands that run until the user stops them, such as `anneal ui`.
    pub(crate) fn share(&self) {
        if self.is_owned() {
            // A failed write is safe to ignore. Other commands then fail with a message that the
            // state directory is in use, instead of sharing this member.
            let _ = std::fs::write(shared_file(), "");
        }
    }

    /// Returns `true` if this process runs the member.
    pub(crate) fn is_owned(&self) -> bool {
        self.member.is_some()
    }

    /// Returns `true` if this command is connected to a member that another process has shared. A
    /// shared member executes changes for other commands. Only long-running commands such as
    /// `anneal ui` share their member.
    pub(crate) fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// Returns the member's listen address as `HOST:PORT`.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Lets the embedded member work on the stacks that requests change or resume. Until this call,
    /// the member accepts requests, but runs no actions.
    pub(crate) fn start_executing(&self) {
        let config = self.member.as_ref().map(|it| &it.context().config);
        if let Some(after) = config.and_then(|config| config.assigns_after.as_ref()) {
            // `set` fails if execution has already started. Ignore that error, because `anneal up`
            // calls this method twice.
            let _ = after.set(());
        }
    }

    /// Finds out by reads what the interrupted calls of `stack` did, if this process runs the member.
    pub(crate) async fn probe_interrupted_calls(
        &self,
        stack: &anneal_client::StackName,
    ) -> Outcome {
        let Some(member) = &self.member else {
            return Ok(());
        };
        let probed = member.probe_interrupted_calls(&stack.namespace, &stack.name);
        probed.await.map_err(|error| {
            Failure::new(format!(
                "cannot check the interrupted calls of stack {stack}: {error}"
            ))
        })
    }

    /// Waits for the member's running actions to finish, then shuts the member down. Ctrl-C or
    /// SIGTERM during the wait exits the process immediately.
    pub(crate) async fn close(self) {
        if let Some(member) = self.member {
            if self.may_be_unused && member.replica().read(|it| it.stacks().next().is_none()) {
                // Without the marker, the state only counts as used.
                let _ = std::fs::write(Self::directory().join(UNUSED_FILE), "");
            }
            Self::stop(member).await;
        }
        if let Some(directory) = self.original_directory {
            // A directory that is gone has no files that the command could still need.
            let _ = std::env::set_current_dir(directory);
        }
    }

    async fn stop(member: Member) {
        // Ignore errors. A leftover address file only causes a refused connection, and the next
        // start overwrites the file.
        let _ = std::fs::remove_file(address_file());
        let _ = std::fs::remove_file(shared_file());
        if is_busy(&member) {
            output::note("waiting for running actions to finish; press Ctrl-C to exit immediately");
            if member.replica().read(|machine| {
                (machine.stacks())
                    .any(|stack| stack.running > 0 && stack.row.options.publishes_state)
            }) {
                output::note("  that would leave the backend locked until the next apply");
            }
        }
        let alarms = member.replica().alarms().clone();
        let interrupted = async {
            match Interrupts::listen() {
                Ok(mut interrupts) => interrupts.next().await,
                Err(_) => std::future::pending().await,
            }
        };
        tokio::select! {
            result = member.shutdown() => {
                if let Err(error) = result {
                    output::note(&format!("the embedded member failed to shut down cleanly: {error}"));
                }
            }
            () = interrupted => exit_immediately(GAVE_UP),
        }
        // Alarms end with the member, and nothing else records such a lock.
        if let Some(alarm) = (alarms.all().iter()).find(|alarm| alarm.name == STATE_LOCK_LEFT) {
            output::note(&format!("warning: {}", alarm.text));
        }
    }
}

async fn start(purpose: Purpose, templates: TemplateLimits) -> Result<Embedded, MemberError> {
    #[cfg(feature = "jemalloc")]
    {
        crate::memory::enable_background_purging();
        crate::memory::install_thread_meter();
    }
    let mut config = Config::new(Embedded::directory());
    config.listen = Some("127.0.0.1:0".into());
    config.allows_local_directory = true;
    config.plugins_survive = true;
    config.limits = templates.limits();
    // The Python package starts its members without a key.
    if place::program_directory().is_none() {
        config.encryption = encryption_key::from_env();
    }
    config.replica = ReplicaConfig {
        heartbeat: HEARTBEAT,
        election_min: ELECTION.0,
        election_max: ELECTION.1,
        ..ReplicaConfig::default()
    };
    config.assigns_after = Some(Arc::default());
    let gate = StackGate::default().with_scans(purpose == Purpose::Serve);
    config.stack_gate = Some(gate.with_engine(purpose.needs_engine()));
    match purpose {
        Purpose::RequestOnly | Purpose::CommitOnly => config.capacity = 0,
        Purpose::ReadObjects | Purpose::ChangeThenExecute | Purpose::Serve => {
            // Enable the newest features immediately. A cluster normally delays raising its feature
            // level, because older releases cannot join afterwards. An embedded cluster has no
            // older members.
            config.raise_level_after = Some(Duration::ZERO);
            // On shutdown, wait for running actions without a time limit. This cluster has no other
            // member that could resume an interrupted action, such as a migration script.
            config.drain_timeout = FOREVER;
        }
    }
    let member = Member::start(config, providers::registry()).await;
    // Write `.gitignore` only after starting the member, because a member refuses to initialize a
    // non-empty directory.
    if !matches!(
        member,
        Err(MemberError::Directory(DirectoryError::InUse { .. }))
    ) {
        write_gitignore();
    }
    let member = member?;
    // The `shared` file tells other commands that they may run their changes on this member. A
    // killed process may have left the file behind, so remove it.
    let _ = std::fs::remove_file(shared_file());
    if purpose.needs_engine() {
        // Shortly after startup, a single-member cluster upgrades itself to the newest feature
        // level. Wait for the upgrade, because the next request may need the new features. A
        // cluster with several members skips this upgrade.
        member
            .replica()
            .wait_for_newest_level(LEVEL_UPGRADE_TIMEOUT)
            .await;
    }
    let stopped = member.context().stop.clone().cancelled_owned();
    tokio::spawn(exit_on_fatal_error(member.replica().clone(), stopped));
    let address = member.address().to_string();
    // Ignore write errors. Without the address file, other processes cannot connect, and report
    // that the state directory is in use.
    let _ = std::fs::write(address_file(), &address);
    Ok(Embedded {
        member: Some(member),
        ..Embedded::connected(address, false)
    })
}

/// Adds a `.gitignore` to the state directory, unless it already has one.
fn write_gitignore() {
    let (name, content) = GITIGNORE;
    let path = Embedded::directory().join(name);
    if Embedded::exists()
        && !path.exists()
        && let Err(error) = std::fs::write(&path, content)
    {
        output::note(&format!(
            "warning: cannot write {}: {error}. Keep its directory out of version control: it contains secrets",
            path.display()
        ));
    }
}

/// Returns `true` if the member's engine has running actions.
fn is_busy(member: &Member) -> bool {
    let replica = member.replica();
    let has_running_actions =
        replica.read(|machine| machine.stacks().any(|stack| stack.running > 0));
    // A member with zero capacity executes no actions. Any actions that are recorded as running are
    // then left over from an earlier process.
    has_running_actions && member.context().config.capacity > 0
}

/// Exits the process if the replica fails. The command cannot succeed without its member, and would
/// otherwise hang waiting for a response or for running actions.
async fn exit_on_fatal_error(replica: Replica, stopped: impl Future<Output = ()>) {
    let reason = tokio::select! {
        reason = replica.failed() => reason,
        // The member is shutting down normally. Return to drop `replica`, because the member cannot
        // close its files while this handle exists.
        () = stopped => return,
    };
    output::note(&format!(
        "error: the embedded member stopped after a fatal error: {reason}"
    ));
    exit_immediately(FAILURE);
}

/// Exits without running the storage library's destructors, because its threads may still be
/// running.
fn exit_immediately(code: u8) -> ! {
    signal_hook::low_level::exit(i32::from(code))
}

fn address_file() -> PathBuf {
    Embedded::directory().join(ADDRESS_FILE)
}

fn shared_file() -> PathBuf {
    Embedded::directory().join(SHARED_FILE)
}

fn read_address_file() -> Option<String> {
    let address = std::fs::read_to_string(address_file()).ok()?;
    let address = address.trim().to_string();
    (!address.is_empty()).then_some(address)
}

fn failure(error: MemberError) -> Failure {
    match (&error, read_address_file()) {
        (MemberError::Directory(DirectoryError::InUse { .. }), Some(address)) => {
            Failure::with_hint(
                error.to_string(),
                format!(
                    "wait for the other command to finish, or connect to its member with \
                 --endpoints {address}"
                ),
            )
        }
        _ => member_error::failure(error),
    }
}
