//! The embedded single-member cluster in `./.anneal`. `anneal up` creates this cluster when no
//! endpoints are configured, and other commands then use it by default.
//!
//! The member runs only for the duration of one command, and other commands can connect to the
//! member meanwhile. This module does not depend on any individual command.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anneal_node::member::{Config, Member, MemberError};
use anneal_node::replica::{Replica, ReplicaConfig};
use anneal_node::storage::directory::DirectoryError;

use crate::cli::WaitMode;
use crate::duration::FOREVER;
use crate::exit::{FAILURE, Failure, GAVE_UP, Outcome};
use crate::interrupt::Interrupts;
use crate::limits::TemplateLimits;
use crate::{encryption_key, member_error, memory, output, providers};

/// State directory, relative to the working directory.
const DIRECTORY: &str = ".anneal";
/// File in the state directory that holds the running member's address.
const ADDRESS_FILE: &str = "address";
/// Marker file in the state directory. If the file exists, other commands may use the running
/// member to execute their changes.
const SHARED_FILE: &str = "shared";
/// File whose presence marks an initialized data directory.
const VERSION_FILE: &str = "VERSION";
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

/// Maximum time to wait for a state directory from an older release to be upgraded to the newest
/// feature level.
const LEVEL_UPGRADE_TIMEOUT: Duration = Duration::from_secs(3);

/// Determines whether and when the embedded member executes actions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The embedded member serves reads and commits changes to its log, but creates, updates and
    /// deletes no objects.
    RequestOnly,
    /// The embedded member reads the actual state of objects, for example for a plan, but never
    /// creates, updates or deletes them.
    ReadObjects,
    /// Execute actions immediately.
    Execute,
    /// Commit a change first, and execute actions only after [`Embedded::start_executing`].
    ///
    /// Otherwise, work left over from an earlier command could run before the change is committed.
    /// That work might delete the stack that the command refers to, or resources that the change
    /// would keep.
    ChangeThenExecute,
}

impl Purpose {
    /// Chooses whether the embedded member executes actions for a command that changes a stack.
    /// Without `--wait`, the member starts no actions, because they would be interrupted when the
    /// command exits.
    pub(crate) fn for_wait_mode(wait_mode: WaitMode) -> Self {
        match wait_mode {
            WaitMode::UntilCommitted => Self::RequestOnly,
            WaitMode::Unlimited | WaitMode::Limited(_) => Self::ChangeThenExecute,
        }
    }

    /// Returns `true` if the command needs a member that executes actions.
    pub(crate) fn executes_actions(self) -> bool {
        matches!(self, Self::Execute | Self::ChangeThenExecute)
    }
}

/// A handle to a running embedded member.
pub(crate) struct Embedded {
    address: String,
    /// `None` if another process runs the member.
    member: Option<Member>,
    /// Whether another process runs the member and has [shared](Embedded::share) it.
    is_shared: bool,
}

impl Embedded {
    /// Returns `true` if the working directory has local state.
    pub(crate) fn exists() -> bool {
        Self::exists_in(Path::new("."))
    }

    /// Returns `true` if `directory` has local state.
    pub(crate) fn exists_in(directory: &Path) -> bool {
        directory.join(DIRECTORY).join(VERSION_FILE).exists()
    }

    /// Opens the embedded cluster, or returns `None` if no local state exists.
    pub(crate) async fn open_existing(
        purpose: Purpose,
        templates: TemplateLimits,
    ) -> Outcome<Option<Self>> {
        match Self::exists() {
            true => Self::open_or_create(purpose, templates).await.map(Some),
            false => Ok(None),
        }
    }

    /// Opens the embedded cluster, creating the state directory if necessary.
    ///
    /// If another process is already running the member, this function connects to that member. If
    /// `purpose` requires executing actions, that member must be [shared](Self::share). An unshared
    /// member stops as soon as its own command finishes, which may happen at any moment.
    pub(crate) async fn open_or_create(
        purpose: Purpose,
        templates: TemplateLimits,
    ) -> Outcome<Self> {
        let error = match start(purpose, templates).await {
            Ok(embedded) => return Ok(embedded),
            Err(error) => error,
        };
        let is_shared = shared_file().exists();
        match (&error, read_address_file()) {
            (MemberError::Directory(DirectoryError::InUse { .. }), Some(address))
                if is_shared || !purpose.executes_actions() =>
            {
                Ok(Self {
                    address,
                    member: None,
                    is_shared,
                })
            }
            _ => Err(failure(error)),
        }
    }

    /// Lets other commands execute their changes on this process's member. Call this only from
    /// commands that run until the user stops them, such as `anneal ui`.
    pub(crate) fn share(&self) {
        if self.is_owned() {
            // Ignore write errors. Without the marker file, other commands do not use this member,
            // and report that the state directory is in use.
            let _ = std::fs::write(shared_file(), "");
        }
    }

    /// Returns `true` if this process runs the member.
    pub(crate) fn is_owned(&self) -> bool {
        self.member.is_some()
    }

    /// Returns `true` if the embedded member runs in another, long-lived process, such as `anneal
    /// ui`, that lets other commands execute their changes on the member.
    pub(crate) fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// Returns the member's listen address as `HOST:PORT`.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Allows a member opened with [`Purpose::ChangeThenExecute`] to start executing actions.
    pub(crate) fn start_executing(&self) {
        let config = self.member.as_ref().map(|it| &it.context().config);
        if let Some(after) = config.and_then(|config| config.assigns_after.as_ref()) {
            // `up` calls this method twice. The second call has no effect.
            let _ = after.set(());
        }
    }

    /// Shuts the member down after its running actions finish. A signal exits the process
    /// immediately.
    pub(crate) async fn close(self) {
        let Some(member) = self.member else {
            return;
        };
        // Ignore errors. A leftover address file only causes a refused connection, and the next
        // start overwrites the file.
        let _ = std::fs::remove_file(address_file());
        let _ = std::fs::remove_file(shared_file());
        if is_busy(&member) {
            output::note("waiting for running actions to finish; press Ctrl-C to exit immediately");
        }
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
    }
}

async fn start(purpose: Purpose, templates: TemplateLimits) -> Result<Embedded, MemberError> {
    memory::enable_background_purging();
    let mut config = Config::new(DIRECTORY);
    config.listen = Some("127.0.0.1:0".into());
    config.allows_local_directory = true;
    config.limits = templates.limits();
    config.encryption = encryption_key::from_env();
    config.replica = ReplicaConfig {
        heartbeat: HEARTBEAT,
        election_min: ELECTION.0,
        election_max: ELECTION.1,
        ..ReplicaConfig::default()
    };
    match purpose {
        Purpose::RequestOnly => config.capacity = 0,
        Purpose::ReadObjects | Purpose::Execute | Purpose::ChangeThenExecute => {
            config.assigns_after = (purpose != Purpose::Execute).then(Arc::default);
            // Raise the feature level immediately, because there are no older members that the
            // upgrade could lock out.
            config.raise_level_after = Some(Duration::ZERO);
            // On shutdown, wait for running actions without a time limit. This cluster has no other
            // member that could resume an interrupted action, such as a migration script.
            config.drain_timeout = FOREVER;
        }
    }
    let member = Member::start(config, providers::registry()).await;
    // Write `.gitignore` only after starting the member, because a member refuses to initialize a
    // non-empty directory.
    write_gitignore();
    let member = member?;
    // Remove any `shared` marker file that a killed process left behind.
    let _ = std::fs::remove_file(shared_file());
    if purpose != Purpose::RequestOnly {
        // The member raises the cluster's feature level (the version of the state machine's rules)
        // after startup. Wait for that, so that the next request can use the newest features. The
        // level is not raised if the cluster has other members.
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
        address,
        member: Some(member),
        is_shared: false,
    })
}

/// Adds a `.gitignore` to the state directory, unless it already has one.
fn write_gitignore() {
    let (name, content) = GITIGNORE;
    let path = Path::new(DIRECTORY).join(name);
    if Embedded::exists()
        && !path.exists()
        && let Err(error) = std::fs::write(&path, content)
    {
        output::note(&format!(
            "warning: cannot write {}: {error}. Keep ./{DIRECTORY} out of version control: it contains secrets",
            path.display()
        ));
    }
}

/// Returns `true` if the member's engine has running actions.
fn is_busy(member: &Member) -> bool {
    let replica = member.replica();
    let has_running_actions =
        replica.read(|machine| machine.stacks().any(|stack| stack.running > 0));
    // A member with zero capacity executes no actions, so it is never busy. Any action that the
    // state lists as running was started by an earlier engine.
    has_running_actions && member.context().config.capacity > 0
}

/// Exits the process if the replica fails. The command cannot succeed without its member, and would
/// otherwise hang waiting for a response or for running actions.
async fn exit_on_fatal_error(replica: Replica, stopped: impl Future<Output = ()>) {
    let reason = tokio::select! {
        reason = replica.failed() => reason,
        // Drop the replica handle on shutdown, because the member's files are closed only after all
        // handles are gone.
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
    Path::new(DIRECTORY).join(ADDRESS_FILE)
}

fn shared_file() -> PathBuf {
    Path::new(DIRECTORY).join(SHARED_FILE)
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
