//! Re-bootstraps a cluster from a backup, or from the files of a surviving member after the other
//! members are permanently lost.
//!
//! The first member's data directory is assembled under a temporary name and then renamed, so it is
//! either complete or absent. The new cluster inherits the previous state but gets a new cluster
//! id, so that old members cannot participate. Its log starts far beyond the last known index,
//! because the old log may have been longer than the available copy.
//!
//! This module does not interpret the stored rows.

pub(super) mod credentials;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use anneal_proto::log::v1::{Identity, Standing};
use anneal_statemachine::{
    access::Token,
    command::{Command, CommandKind, Stamp},
    id::RequestId,
    level::NEWEST,
};
use anneal_store::{
    backup::BackupReader,
    cluster_id, codec,
    files::{link_files, restored_directory},
    network::{Channels, identify::find_member_with_leader},
    replica::{ReplicaStorage, Roster},
    storage::{
        directory::{self, DataDirectory, DirectoryError},
        files,
        log::LogStore,
    },
    types::{Entry, EntryPayload, LeadershipId, LogId, MemberNode, Membership, Proposal, Vote},
};
use anneal_telemetry::{clock::now_ms, totals::Totals};
use openraft::storage::RaftLogStorage;

use self::credentials::{RetainedCertificates, RetainedCredentials};
use super::{
    Config, Encryption, MemberError, config, encryption::key::open_keys, identity::FOUNDER,
    open_files,
};

/// Minimum gap between the last known log index and the first index of the new cluster. A random
/// offset of up to the same size is added, so that two clusters restored from the same state use
/// different indexes.
const LOG_INDEX_GAP: u64 = 1 << 30;
/// File that holds the directory's data keys, each encrypted with the member's master key.
const KEYS_FILE: &str = "KEYS";

/// An error from restoring or recovering a cluster.
#[derive(Debug, thiserror::Error)]
pub enum RebootstrapError {
    /// The target directory is not empty.
    #[error(
        "{0} is not empty: restoring a cluster requires an empty data directory, such as a new \
         subdirectory of this one"
    )]
    NotEmpty(String),
    /// The backup file is invalid or incomplete.
    #[error("cannot use the backup {path}: {source}")]
    Backup {
        /// Path of the backup file.
        path: String,
        /// The error from reading the backup.
        source: io::Error,
    },
    /// The new data directory cannot be written.
    #[error("cannot write to {path}: {source}")]
    Write {
        /// The path that could not be written.
        path: String,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The existing cluster still has a leader, so recovery is unnecessary and unsafe.
    #[error(
        "the cluster is still running: {0} is reachable and has a leader. A recovered \
         cluster would manage the same resources concurrently. Start this member normally \
         instead"
    )]
    Works(String),
    /// The operator asked to keep a token that the backup does not contain.
    #[error("the backup contains no token with the id {0}: check the value of --keep-token")]
    UnknownToken(String),
    /// The directory is not a member's data directory.
    #[error("{0} is not a member's data directory")]
    NoMember(String),
}

/// Summary of a restored or recovered cluster.
#[derive(Clone, Debug, Default)]
pub struct RebootstrapSummary {
    /// The id of the new cluster.
    pub cluster_id: String,
    /// Index of the last log entry inherited from the previous cluster.
    pub index: u64,
    /// Number of stacks carried over from the previous cluster.
    pub stacks: u64,
    /// Number of resources carried over from the previous cluster.
    pub resources: u64,
    /// Number of entries at the end of the old log that may not have been committed. The new
    /// cluster treats them as committed.
    pub undecided: u64,
    /// Number of log entries that other members are known to have had, but that are missing from
    /// this member's log.
    pub missing: u64,
    /// The path to which the member's previous data directory was moved.
    pub before: Option<PathBuf>,
    /// Tokens of the previous cluster that the new cluster does not accept.
    pub revoked_tokens: Vec<Token>,
    /// Tokens of the previous cluster that stay valid.
    pub kept_tokens: Vec<Token>,
}

/// The result of [`restore_with_report`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RestoreReport {
    /// Summary of the new cluster.
    pub summary: RebootstrapSummary,
    /// Whether the issuer's signing keys were kept. `None` if the issuer is off.
    pub issuer_keys_kept: Option<bool>,
}

/// Restores a backup into a data directory for the first member of a new cluster.
///
/// `config` provides the directory, the member's address and the source of the encryption key. The
/// previous cluster's tokens are revoked, its issuer's keys are discarded, and its certificates
/// stay valid.
///
/// # Errors
///
/// Returns an error if the directory is not empty or the backup is unusable. No partial directory
/// is left behind.
pub async fn restore(
    backup: &Path,
    config: &Config,
    by: &str,
) -> Result<RebootstrapSummary, MemberError> {
    let kept = RetainedCredentials {
        certificates: RetainedCertificates::Members,
        ..RetainedCredentials::default()
    };
    restore_keeping(backup, config, &kept, by).await
}

/// Like [`restore`], but `kept` selects the tokens and certificates that stay valid. All others are
/// revoked.
///
/// # Errors
///
/// Returns an error in the same cases as [`restore`], or if `kept` names a token that the backup
/// does not contain.
pub async fn restore_keeping(
    backup: &Path,
    config: &Config,
    kept: &RetainedCredentials,
    by: &str,
) -> Result<RebootstrapSummary, MemberError> {
    Ok(restore_with_report(backup, config, kept, by).await?.summary)
}

/// Like [`restore_keeping`], but also reports on the issuer's keys.
///
/// # Errors
///
/// Returns an error in the same cases as [`restore_keeping`].
pub async fn restore_with_report(
    backup: &Path,
    config: &Config,
    kept: &RetainedCredentials,
    by: &str,
) -> Result<RestoreReport, MemberError> {
    let target = &config.data_dir;
    ensure_empty(target)?;
    let staging = StagingDirectory::next_to(target)?;
    let (from, rows) = (backup.to_owned(), staging.create_rows_dir()?);
    let store = staging.directory.files();
    let unpacked = tokio::task::spawn_blocking(move || {
        let (head, rest) = BackupReader::open(&from)?;
        let stored_files = restored_directory(&store, !head.keys.is_empty());
        rest.with_stored_files(stored_files)
            .extract_verified(&rows)?;
        files::flush_directory(&rows)?;
        Ok(head)
    });
    let unpacked = unpacked
        .await
        .unwrap_or_else(|panic| Err(io::Error::other(panic)));
    let head = unpacked.map_err(|source| RebootstrapError::Backup {
        path: backup.display().to_string(),
        source,
    })?;
    if !head.keys.is_empty() {
        open_keys(backup, &head, config.encryption.as_ref()).await?;
        staging.write_file(KEYS_FILE, &head.keys)?;
    }
    let audit = audit_entry(by, "restore", backup.display().to_string());
    let report = bootstrap_from_rows(
        &staging,
        config,
        &head.cluster_id,
        head.members,
        (kept, by),
        audit,
    )
    .await?;
    staging.commit(target)?;
    Ok(report)
}

/// Recovers a cluster from a surviving member. The stopped member's data directory is converted in
/// place, and it becomes the first member of a new cluster.
///
/// # Errors
///
/// Returns an error if the member is running, its cluster still has a leader, or its files are
/// unusable. The original files are then left unchanged.
pub async fn recover(config: &Config, by: &str) -> Result<RebootstrapSummary, MemberError> {
    anneal_provider::choose_tls();
    // Continue with a warning if TLS cannot be set up. The operator may have only a client
    // certificate, which cannot be used to contact the other members.
    let channels = config::read_tls(config).inspect_err(
        |why| tracing::warn!(%why, "cannot check whether the other members are still running"),
    );
    let channels = channels.ok().map(Channels::new);
    let target = &config.data_dir;
    if !target.join("VERSION").exists() {
        return Err(RebootstrapError::NoMember(target.display().to_string()).into());
    }
    let directory = Arc::new(DataDirectory::open(target)?);
    let (log, mut member_files) = open_offline(&directory, config).await?;
    let identity = log.identity()?.ok_or(MemberError::Nameless)?;
    let committed = log.committed()?.max(member_files.position().last);
    let last = log.last().map_or(0, |last| last.index);
    let roster = Roster::open(super::addressee(&identity), log.clone())?;
    let membership = member_files.membership()?;
    let listed = membership.nodes().map(|(_, node)| node.address.clone());
    let known: Vec<String> = listed.chain(roster.addresses()).collect();
    if let Some(channels) = channels
        && let Some(live_address) =
            find_member_with_leader(&channels, &identity.cluster_id, known.clone()).await
    {
        return Err(RebootstrapError::Works(live_address).into());
    }
    let promised = roster.message().sightings.into_iter();
    let promised = promised.filter_map(|sighting| Some(sighting.promise?.last_log_index));
    let promised = promised.max().unwrap_or(0);
    drop(roster);
    member_files.apply_log().await?;

    let staging = StagingDirectory::next_to(target)?;
    let rows = member_files.export_rows()?;
    let copied = staging.create_rows_dir().and_then(|to| {
        fs::remove_dir(&to)?;
        files::copy_database(rows.path(), &to)?;
        files::flush_files(&to)?;
        link_files(&directory.files(), &staging.directory.files())
    });
    copied.map_err(|source| write_error(&staging.path, source))?;
    if let Ok(keys) = fs::read(target.join(KEYS_FILE)) {
        staging.write_file(KEYS_FILE, &keys)?;
    }
    drop(rows);
    drop(log);
    member_files.close().await;
    let description = format!("from the files of member {}", identity.member_id);
    let audit = audit_entry(by, "recover", description);
    // Keep all credentials. An old backup could revive credentials that were revoked since, but a
    // surviving member's log can lack only the most recent revocations.
    let kept = (&RetainedCredentials::all(), by);
    let report =
        bootstrap_from_rows(&staging, config, &identity.cluster_id, known, kept, audit).await?;
    let mut summary = report.summary;
    summary.undecided = last.saturating_sub(committed.map_or(0, |committed| committed.index));
    summary.missing = promised.saturating_sub(last);

    let previous_dir = sibling_path(target, &format!("before-{}", summary.index));
    files::rename_directory(target, &previous_dir)
        .map_err(|source| write_error(&previous_dir, source))?;
    staging.commit(target)?;
    drop(directory);
    // Mark the old data directory as closed, so that no member starts from it. A failure is not
    // fatal: such a member would learn from its peers that the cluster has been replaced.
    let why = "its cluster was re-bootstrapped from this directory";
    if let Err(error) = directory::close(&previous_dir, why) {
        tracing::warn!(path = %previous_dir.display(), %error, "failed to mark the previous data \
             directory as unusable");
    }
    summary.before = Some(previous_dir);
    Ok(summary)
}

async fn open_offline(
    directory: &Arc<DataDirectory>,
    config: &Config,
) -> Result<(LogStore, ReplicaStorage), MemberError> {
    let mut offline = Config::new(directory.path());
    offline.encryption.clone_from(&config.encryption);
    // Capacity 0 means that the member has no engine. `Encryption::open` then skips the keys of the
    // host directory, which this host's engines share.
    offline.capacity = 0;
    let encryption = Encryption::open(&offline).await?;
    let cache_bytes = config.replica.log_cache_bytes;
    open_files(directory, cache_bytes, encryption.data().clone()).await
}

/// Builds the audit log entry for a restore or recovery, which implicitly removes all previous
/// members.
fn audit_entry(by: &str, action: &str, about: String) -> CommandKind {
    let note = CommandKind::AuditNote {
        request: RequestId(uuid::Uuid::now_v7().into_bytes()),
        action: action.into(),
        target: about.into(),
    };
    CommandKind::Audited {
        caller: by.into(),
        trace: None,
        kind: Box::new(note),
    }
}

/// Turns the rows in a staging directory into the state of a new single-member cluster.
/// `previous_addresses` are the member addresses of the previous cluster.
async fn bootstrap_from_rows(
    staging: &StagingDirectory,
    config: &Config,
    previous_cluster_id: &str,
    previous_addresses: Vec<String>,
    (kept, by): (&RetainedCredentials, &str),
    audit: CommandKind,
) -> Result<RestoreReport, MemberError> {
    let directory = Arc::clone(&staging.directory);
    let (mut log, files) = open_offline(&directory, config).await?;
    let tokens = files.read(|state| state.tokens().cloned().collect());
    let (kept_tokens, revoked_tokens) = match kept.split(tokens) {
        Ok(split) => split,
        Err(error) => {
            drop(log);
            files.close().await;
            return Err(error.into());
        }
    };
    let position = files.position();
    let first = position.index() + LOG_INDEX_GAP + rand::random_range(0..LOG_INDEX_GAP);
    let leadership = LeadershipId {
        term: position.last.map_or(0, |last| last.leader_id.term) + 1,
        node_id: FOUNDER,
    };
    let address = config.advertise.clone().or_else(|| config.listen.clone());
    let node = MemberNode {
        address: address.unwrap_or_default(),
        becomes_voter: true,
    };
    let members = Membership::new(
        vec![BTreeSet::from([FOUNDER])],
        BTreeMap::from([(FOUNDER, node)]),
    );
    let members = members.map_err(io::Error::other)?;
    let wall_ms = now_ms();
    let command = |kind| {
        let stamp = Stamp {
            state_ms: position.state_ms,
            wall_ms,
        };
        let command = codec::encode_command(&Command { stamp, kind });
        EntryPayload::Normal(Proposal { command })
    };
    let payloads = [
        EntryPayload::Membership(members),
        command(CommandKind::FeatureLevel { level: NEWEST }),
        command(CommandKind::Rebootstrap),
    ];
    let revocations = kept.revocations(&revoked_tokens, by, wall_ms);
    let has_issuer = files.read(anneal_issuer::keys::version) > 0;
    let key_discard = files.read(|state| kept.issuer_key_discard(state, by));
    let issuer_keys_kept = has_issuer.then_some(key_discard.is_none());
    let requests = revocations.into_iter().chain(key_discard);
    let requests = requests.chain([audit]).map(command);
    let payloads = payloads.into_iter().chain(requests);
    let entries = (first..).zip(payloads).map(|(index, payload)| Entry {
        log_id: LogId::new(leadership, index),
        payload,
    });
    files.apply(entries.collect()).await?;
    kept.outlast_cutoff(wall_ms).await;

    let cluster_id = cluster_id::successor_id(previous_cluster_id, first);
    log.save_vote(&Vote::new(leadership.term, FOUNDER)).await?;
    if let Some(last) = files.position().last {
        log.purge(last).await?;
    }
    log.set_identity(&Identity {
        cluster_id: cluster_id.clone(),
        member_id: FOUNDER,
        founder: false,
        join: Vec::new(),
        becomes_voter: true,
        before: previous_addresses,
        standing: Standing::Unspecified.into(),
    })?;
    drop(log);
    let totals = files.read(Totals::of);
    files.close().await;
    let summary = RebootstrapSummary {
        cluster_id,
        index: position.index(),
        stacks: totals.stacks,
        resources: totals.resources,
        revoked_tokens,
        kept_tokens,
        ..RebootstrapSummary::default()
    };
    Ok(RestoreReport {
        summary,
        issuer_keys_kept,
    })
}

/// A temporary directory in which the new data directory is assembled. Deleted on drop unless it
/// was committed.
struct StagingDirectory {
    path: PathBuf,
    directory: Arc<DataDirectory>,
    is_committed: bool,
}

impl StagingDirectory {
    fn next_to(target: &Path) -> Result<Self, MemberError> {
        let path = sibling_path(target, "unfinished");
        files::remove_directory(&path).map_err(|source| write_error(&path, source))?;
        let directory = Arc::new(DataDirectory::open(&path)?);
        Ok(Self {
            path,
            directory,
            is_committed: false,
        })
    }

    /// Creates the empty directory for the row store and returns its path.
    fn create_rows_dir(&self) -> io::Result<PathBuf> {
        let rows = self.directory.state().join("1");
        fs::create_dir_all(&rows)?;
        Ok(rows)
    }

    fn write_file(&self, name: &str, bytes: &[u8]) -> Result<(), MemberError> {
        let path = self.path.join(name);
        let written = fs::write(&path, bytes).and_then(|()| fs::File::open(&path)?.sync_all());
        written.map_err(|source| write_error(&path, source).into())
    }

    fn commit(mut self, target: &Path) -> Result<(), MemberError> {
        files::flush_directory(&self.path).map_err(|source| write_error(&self.path, source))?;
        files::rename_directory(&self.path, target)
            .map_err(|source| write_error(target, source))?;
        self.is_committed = true;
        Ok(())
    }
}

impl Drop for StagingDirectory {
    fn drop(&mut self) {
        if !self.is_committed
            && let Err(error) = files::remove_directory(&self.path)
        {
            tracing::warn!(path = %self.path.display(), %error, "failed to remove the incomplete data directory");
        }
    }
}

fn sibling_path(target: &Path, suffix: &str) -> PathBuf {
    let mut name = target.file_name().unwrap_or_default().to_os_string();
    name.push(format!(".{suffix}"));
    target.with_file_name(name)
}

fn write_error(path: &Path, mut source: io::Error) -> RebootstrapError {
    use io::ErrorKind::{CrossesDevices, ResourceBusy};
    // Only a rename replaces a directory atomically, and a mount point cannot be renamed.
    if matches!(source.kind(), CrossesDevices | ResourceBusy) {
        let message = format!(
            "{source}. The data directory must not be a mount point: create a subdirectory there, \
             move the member's files into it if there are any, and pass that as --data-dir"
        );
        source = io::Error::new(source.kind(), message);
    }
    RebootstrapError::Write {
        path: path.display().to_string(),
        source,
    }
}

fn ensure_empty(target: &Path) -> Result<(), MemberError> {
    let path = target.display().to_string();
    match fs::read_dir(target).map(|mut entries| entries.next().is_some()) {
        Ok(true) => Err(RebootstrapError::NotEmpty(path).into()),
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(DirectoryError::Io { path, source }.into())
        }
        _ => Ok(()),
    }
}
