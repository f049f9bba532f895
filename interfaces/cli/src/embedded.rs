//! The one-member cluster of a directory: made by `anneal up` when no cluster is named, and asked by every other
//! command that names none.
//!
//! Knows where it lives and how long it lives: as long as one command. Nothing of what the command does.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anneal_node::member::{Config, Member, MemberError};
use anneal_node::replica::{Replica, ReplicaConfig};
use anneal_node::storage::directory::DirectoryError;

use crate::cli::Patience;
use crate::duration::FAR;
use crate::exit::{Failure, GAVE_UP, Outcome, REFUSED};
use crate::interrupt::Interrupts;
use crate::limits::TemplateLimits;
use crate::{encryption_key, member_error, memory, output, providers};

/// Where it lives, in the directory in which the command is run.
const DIRECTORY: &str = ".anneal";
/// The file in it that says where the running member listens.
const ADDRESS: &str = "address";
/// The file in it that makes it a data directory.
const VERSION: &str = "VERSION";
/// Keeps the directory out of version control: its state contains secrets.
const GITIGNORE: (&str, &str) = (
    ".gitignore",
    "# Anneal's local state, which contains secrets.\n*\n",
);
/// It is alone, so its elections are quick: a command should not wait for seconds to begin.
const HEARTBEAT: Duration = Duration::from_millis(50);
/// See [`HEARTBEAT`].
const ELECTION: (Duration, Duration) = (Duration::from_millis(100), Duration::from_millis(200));

/// The feature level of an old directory is raised within this.
const LEVEL_PATIENCE: Duration = Duration::from_secs(3);

/// What the member is wanted for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To be asked, or to take a change that somebody else carries out.
    Look,
    /// To carry out actions.
    Act,
    /// To take a change, and to carry out actions after [`Embedded::begin_work`]. What an earlier command has left to do would else
    /// run ahead of the change: a stack could be gone before it is asked for, or lose what the change wants to keep.
    Change,
}

impl Purpose {
    /// Of a command that changes something: what nobody waits for would be cut off with the command, so it is not begun.
    pub(crate) fn of(patience: Patience) -> Self {
        match patience {
            Patience::Committed => Self::Look,
            Patience::Endless | Patience::Limited(_) => Self::Change,
        }
    }
}

/// An embedded member that can be asked.
pub(crate) struct Embedded {
    address: String,
    /// None: it belongs to another process.
    member: Option<Member>,
}

impl Embedded {
    /// Whether this directory has one.
    pub(crate) fn exists() -> bool {
        Path::new(DIRECTORY).join(VERSION).exists()
    }

    /// The one of this directory, if there is one. One that another process runs can be asked too, but not be made to
    /// outlive that process.
    pub(crate) async fn open_existing(
        purpose: Purpose,
        templates: TemplateLimits,
    ) -> Outcome<Option<Self>> {
        if !Self::exists() {
            return Ok(None);
        }
        let refused = match start(purpose, templates).await {
            Ok(embedded) => return Ok(Some(embedded)),
            Err(refused) => refused,
        };
        match (&refused, running_elsewhere()) {
            (MemberError::Directory(DirectoryError::InUse { .. }), Some(address))
                if purpose == Purpose::Look =>
            {
                Ok(Some(Self {
                    address,
                    member: None,
                }))
            }
            _ => Err(failure(refused)),
        }
    }

    /// The one of this directory, made if there is none.
    pub(crate) async fn open_or_make(purpose: Purpose, templates: TemplateLimits) -> Outcome<Self> {
        start(purpose, templates).await.map_err(failure)
    }

    /// HOST:PORT it listens on.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// The command has made its [change](Purpose::Change).
    pub(crate) fn begin_work(&self) {
        let config = self.member.as_ref().map(|it| &it.context().config);
        if let Some(after) = config.and_then(|config| config.assigns_after.as_ref()) {
            // `up` calls this twice, and the second call changes nothing.
            let _ = after.set(());
        }
    }

    /// Ends it in order: what runs is finished. A signal ends it at once.
    pub(crate) async fn close(self) {
        let Some(member) = self.member else {
            return;
        };
        // A stale address is only a refused connection; the next start writes a new one.
        let _ = std::fs::remove_file(address_file());
        if is_busy(&member) {
            output::note("finishing what runs; Ctrl-C ends at once");
        }
        let interrupted = async {
            match Interrupts::listen() {
                Ok(mut interrupts) => interrupts.next().await,
                Err(_) => std::future::pending().await,
            }
        };
        tokio::select! {
            ended = member.shutdown() => {
                if let Err(error) = ended {
                    output::note(&format!("the embedded member ended badly: {error}"));
                }
            }
            () = interrupted => end_at_once(GAVE_UP),
        }
    }
}

async fn start(purpose: Purpose, templates: TemplateLimits) -> Result<Embedded, MemberError> {
    memory::give_back_aside();
    let mut config = Config::new(DIRECTORY);
    config.listen = Some("127.0.0.1:0".into());
    config.limits = templates.limits();
    config.encryption = encryption_key::given();
    config.replica = ReplicaConfig {
        heartbeat: HEARTBEAT,
        election_min: ELECTION.0,
        election_max: ELECTION.1,
        ..ReplicaConfig::default()
    };
    match purpose {
        Purpose::Look => config.capacity = 0,
        Purpose::Act | Purpose::Change => {
            config.assigns_after = (purpose == Purpose::Change).then(Arc::default);
            // Nobody else is there whom a newer level could leave behind.
            config.raise_level_after = Some(Duration::ZERO);
            // Nor is there anybody who would go on with a migration that was killed half-way.
            config.drain_timeout = FAR;
        }
    }
    let member = Member::start(config, providers::registry()).await;
    // Written only after the start, because a member refuses to initialize a non-empty directory.
    write_gitignore();
    let member = member?;
    if purpose != Purpose::Look {
        // What is asked for next is done by the newest rules. A directory whose cluster has other members keeps its level.
        member.replica().until_newest_level(LEVEL_PATIENCE).await;
    }
    let stopped = member.context().stop.clone().cancelled_owned();
    tokio::spawn(end_when_it_fails(member.replica().clone(), stopped));
    let address = member.address().to_string();
    // Without it other processes cannot ask this one, and say that the directory is in use.
    let _ = std::fs::write(address_file(), &address);
    Ok(Embedded {
        address,
        member: Some(member),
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

/// Whether its engine is in the middle of something.
fn is_busy(member: &Member) -> bool {
    let replica = member.replica();
    let runs = replica.read(|machine| machine.stacks().any(|stack| stack.running > 0));
    // A member that only looks runs nothing: what counts as running was begun by an engine before it.
    runs && member.context().config.capacity > 0
}

/// The command cannot be carried out without its member, and must not wait for it: neither for an answer, nor for the end of
/// what runs.
async fn end_when_it_fails(replica: Replica, stopped: impl Future<Output = ()>) {
    let why = tokio::select! {
        why = replica.failed() => why,
        // The member's files can be closed only once everybody has let go of them.
        () = stopped => return,
    };
    output::note(&format!("error: the embedded member cannot go on: {why}"));
    end_at_once(REFUSED);
}

/// Without the storage library's destructors, under which its threads may still run.
fn end_at_once(code: u8) -> ! {
    signal_hook::low_level::exit(i32::from(code))
}

fn address_file() -> PathBuf {
    Path::new(DIRECTORY).join(ADDRESS)
}

fn running_elsewhere() -> Option<String> {
    let address = std::fs::read_to_string(address_file()).ok()?;
    let address = address.trim().to_string();
    (!address.is_empty()).then_some(address)
}

fn failure(error: MemberError) -> Failure {
    match (&error, running_elsewhere()) {
        (MemberError::Directory(DirectoryError::InUse { .. }), Some(address)) => {
            Failure::refused_with(
                error.to_string(),
                format!("wait until it ends, or ask it while it runs: --endpoints {address}"),
            )
        }
        _ => member_error::failure(error),
    }
}
