//! A cluster begins anew: from a backup, or from the files of one member when the others are gone for good.
//!
//! Its first member gets a directory that is whole under its name, or not there. It has the state of before, and a cluster id of
//! its own, so that nobody from before can take part; its log goes on far beyond the one before, which may have been longer than is
//! known here. Knows nothing of what the rows mean.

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
    backup::Reading,
    cluster_id, codec,
    network::{Channels, identify::where_it_works},
    replica::{Files, Roster},
    storage::{
        directory::{self, DataDirectory, DirectoryError},
        files,
        log::LogStore,
    },
    types::{Entry, EntryPayload, LeadershipId, LogId, MemberNode, Membership, Proposal, Vote},
};
use anneal_telemetry::{clock::now_ms, totals::Totals};
use openraft::storage::RaftLogStorage;

use super::{
    Config, Encryption, MemberError, config, credentials::KeptCredentials, identity::FOUNDER,
    key::open_keys, open_files,
};

/// So many entries at least may have followed the last that is known here; and up to as many more, by chance, so that two clusters
/// that begin from the same state are told from each other.
const GAP: u64 = 1 << 30;
/// Keys of the data directory, each encrypted with the member's own.
const KEYS: &str = "KEYS";

/// Why a cluster does not begin anew.
#[derive(Debug, thiserror::Error)]
pub enum AnewError {
    /// Something is there already.
    #[error("{0} is not empty: a cluster begins anew in a data directory of its own")]
    NotEmpty(String),
    /// It is no backup, or not whole.
    #[error("the backup {path} can't be used: {source}")]
    Backup {
        /// The file.
        path: String,
        /// What is wrong.
        source: io::Error,
    },
    /// Its files can't be put there.
    #[error("can't write to {path}: {source}")]
    Write {
        /// Where.
        path: String,
        /// What the system says.
        source: io::Error,
    },
    /// Nothing is lost.
    #[error(
        "the cluster works: {0} answers, and knows its leader. A new one of this member's files would manage the same things beside it. Start this \
         member as always instead"
    )]
    Works(String),
    /// The operator asked to keep a token that the backup does not contain.
    #[error("the backup contains no token with the id {0}: check the value of --keep-token")]
    UnknownToken(String),
    /// No member has used it.
    #[error("{0} holds no member's files")]
    NoMember(String),
}

/// What a cluster begins with.
#[derive(Clone, Debug, Default)]
pub struct Begun {
    /// The id of the new cluster.
    pub cluster_id: String,
    /// The last entry of the one before that it contains.
    pub index: u64,
    /// Stacks that it knows.
    pub stacks: u64,
    /// Their resources.
    pub resources: u64,
    /// Entries at the end that may never have been decided; they count from now on.
    pub undecided: u64,
    /// Entries that other members had, as far as this one was told, and that are missing.
    pub missing: u64,
    /// Where the member's files of before are.
    pub before: Option<PathBuf>,
    /// Tokens of the previous cluster that the new cluster does not accept.
    pub revoked_tokens: Vec<Token>,
    /// Tokens of the previous cluster that stay valid.
    pub kept_tokens: Vec<Token>,
}

/// Restores a backup into a data directory, for the first member of a new cluster. `config` gives
/// the directory, the member's address and the source of the encryption key. The previous cluster's
/// tokens are revoked, and its certificates stay valid.
///
/// # Errors
/// If the directory is in use, or the backup can't be used; then nothing is there.
pub async fn restore(backup: &Path, config: &Config, by: &str) -> Result<Begun, MemberError> {
    let kept = KeptCredentials {
        all_tokens: false,
        ..KeptCredentials::all()
    };
    restore_keeping(backup, config, &kept, by).await
}

/// Like [`restore`], but revokes exactly the tokens and certificates that are not in `kept`.
///
/// # Errors
/// As for [`restore`], or if `kept` names a token that the backup does not contain.
pub async fn restore_keeping(
    backup: &Path,
    config: &Config,
    kept: &KeptCredentials,
    by: &str,
) -> Result<Begun, MemberError> {
    let target = &config.data_dir;
    refuse_used(target)?;
    let place = Place::beside(target)?;
    let (from, rows) = (backup.to_owned(), place.rows()?);
    let unpacked = tokio::task::spawn_blocking(move || {
        let (head, rest) = Reading::open(&from)?;
        rest.unpack(Some(&rows))?;
        files::flush_directory(&rows)?;
        Ok(head)
    });
    let unpacked = unpacked
        .await
        .unwrap_or_else(|panic| Err(io::Error::other(panic)));
    let head = unpacked.map_err(|source| AnewError::Backup {
        path: backup.display().to_string(),
        source,
    })?;
    if !head.keys.is_empty() {
        open_keys(backup, &head, config.encryption.as_ref()).await?;
        place.put(KEYS, &head.keys)?;
    }
    let asked = noted(by, "restore", backup.display().to_string());
    let begun = begin(
        &place,
        config,
        &head.cluster_id,
        head.members,
        (kept, by),
        asked,
    )
    .await?;
    place.becomes(target)?;
    Ok(begun)
}

/// Makes of the files of a member that has ended those of the first member of a new cluster, in their place.
///
/// # Errors
/// If the member runs, its cluster works, or its files can't be used; then they are as they were.
pub async fn recover(config: &Config, by: &str) -> Result<Begun, MemberError> {
    anneal_provider::choose_tls();
    // The operator's certificate may be for clients only: then no other member can be asked.
    let channels = config::read_tls(config).inspect_err(
        |why| tracing::warn!(%why, "the other members can't be asked whether they work"),
    );
    let channels = channels.ok().map(Channels::new);
    let target = &config.data_dir;
    if !target.join("VERSION").exists() {
        return Err(AnewError::NoMember(target.display().to_string()).into());
    }
    let directory = Arc::new(DataDirectory::open(target)?);
    let (log, mut found) = open(&directory, config).await?;
    let identity = log.identity()?.ok_or(MemberError::Nameless)?;
    let decided = log.committed()?.max(found.position().last);
    let last = log.last().map_or(0, |last| last.index);
    let others = Roster::open(super::addressee(&identity), log.clone())?;
    let membership = found.membership()?;
    let listed = membership.nodes().map(|(_, node)| node.address.clone());
    let known: Vec<String> = listed.chain(others.addresses()).collect();
    if let Some(channels) = channels
        && let Some(works) = where_it_works(&channels, &identity.cluster_id, known.clone()).await
    {
        return Err(AnewError::Works(works).into());
    }
    let promised = others.message().sightings.into_iter();
    let promised = promised.filter_map(|seen| Some(seen.promise?.last_log_index));
    let promised = promised.max().unwrap_or(0);
    drop(others);
    found.apply_log().await?;

    let place = Place::beside(target)?;
    let rows = found.rows_apart()?;
    let copied = place.rows().and_then(|to| {
        fs::remove_dir(&to)?;
        files::copy_database(rows.path(), &to)?;
        files::flush_files(&to)
    });
    copied.map_err(|source| unwritten(&place.path, source))?;
    if let Ok(keys) = fs::read(target.join(KEYS)) {
        place.put(KEYS, &keys)?;
    }
    drop(rows);
    drop(log);
    found.close().await;
    let of = format!("from the files of member {}", identity.member_id);
    let asked = noted(by, "recover", of);
    // Unlike a backup, a survivor's log can miss only the most recent revocations.
    let kept = (&KeptCredentials::all(), by);
    let mut begun = begin(&place, config, &identity.cluster_id, known, kept, asked).await?;
    begun.undecided = last.saturating_sub(decided.map_or(0, |decided| decided.index));
    begun.missing = promised.saturating_sub(last);

    let before = beside(target, &format!("before-{}", begun.index));
    files::rename_directory(target, &before).map_err(|source| unwritten(&before, source))?;
    place.becomes(target)?;
    drop(directory);
    // It could not do much: whoever it meets tells it the same.
    let why = "its cluster has begun anew from what was here";
    if let Err(error) = directory::close(&before, why) {
        tracing::warn!(path = %before.display(), %error, "the files of before are not marked as closed");
    }
    begun.before = Some(before);
    Ok(begun)
}

async fn open(
    directory: &Arc<DataDirectory>,
    config: &Config,
) -> Result<(LogStore, Files), MemberError> {
    let mut here = Config::new(directory.path());
    here.encryption.clone_from(&config.encryption);
    // What its engine leaves on the host is none of this.
    here.capacity = 0;
    let encryption = Encryption::open(&here).await?;
    let cache_bytes = config.replica.log_cache_bytes;
    open_files(directory, cache_bytes, encryption.data().clone()).await
}

/// For the record of requests: everybody who was a member before is none from here on.
fn noted(by: &str, action: &str, about: String) -> CommandKind {
    let note = CommandKind::TakeNote {
        request: RequestId(uuid::Uuid::now_v7().into_bytes()),
        action: action.into(),
        about: about.into(),
    };
    CommandKind::Asked {
        by: by.into(),
        trace: None,
        kind: Box::new(note),
    }
}

/// Makes the rows that are in a place those of a new cluster of one member. `listened`: where members of the one before did.
async fn begin(
    place: &Place,
    config: &Config,
    before: &str,
    listened: Vec<String>,
    (kept, by): (&KeptCredentials, &str),
    asked: CommandKind,
) -> Result<Begun, MemberError> {
    let directory = Arc::clone(&place.directory);
    let (mut log, files) = open(&directory, config).await?;
    let tokens = files.read(|state| state.tokens().cloned().collect());
    let (kept_tokens, revoked_tokens) = match kept.split(tokens) {
        Ok(split) => split,
        Err(error) => {
            drop(log);
            files.close().await;
            return Err(error.into());
        }
    };
    let was = files.position();
    let first = was.index() + GAP + rand::random_range(0..GAP);
    let leadership = LeadershipId {
        term: was.last.map_or(0, |last| last.leader_id.term) + 1,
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
            state_ms: was.state_ms,
            wall_ms,
        };
        let command = codec::encode_command(&Command { stamp, kind });
        EntryPayload::Normal(Proposal { command })
    };
    let payloads = [
        EntryPayload::Membership(members),
        command(CommandKind::FeatureLevel { level: NEWEST }),
        command(CommandKind::BeginAnew),
    ];
    let revocations = kept.revocations(&revoked_tokens, by, wall_ms);
    let requests = revocations.into_iter().chain([asked]).map(command);
    let payloads = payloads.into_iter().chain(requests);
    let entries = (first..).zip(payloads).map(|(index, payload)| Entry {
        log_id: LogId::new(leadership, index),
        payload,
    });
    files.apply(entries.collect()).await?;

    let cluster_id = cluster_id::anew(before, first);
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
        before: listened,
        standing: Standing::Unspecified.into(),
    })?;
    drop(log);
    let totals = files.read(Totals::of);
    files.close().await;
    Ok(Begun {
        cluster_id,
        index: was.index(),
        stacks: totals.stacks,
        resources: totals.resources,
        revoked_tokens,
        kept_tokens,
        ..Begun::default()
    })
}

/// Where a directory is put together; it goes if it never gets its name.
struct Place {
    path: PathBuf,
    directory: Arc<DataDirectory>,
    is_named: bool,
}

impl Place {
    fn beside(target: &Path) -> Result<Self, MemberError> {
        let path = beside(target, "unfinished");
        files::remove_directory(&path).map_err(|source| unwritten(&path, source))?;
        let directory = Arc::new(DataDirectory::open(&path)?);
        Ok(Self {
            path,
            directory,
            is_named: false,
        })
    }

    /// The directory of its rows, empty.
    fn rows(&self) -> io::Result<PathBuf> {
        let rows = self.directory.state().join("1");
        fs::create_dir_all(&rows)?;
        Ok(rows)
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), MemberError> {
        let path = self.path.join(name);
        let written = fs::write(&path, bytes).and_then(|()| fs::File::open(&path)?.sync_all());
        written.map_err(|source| unwritten(&path, source).into())
    }

    fn becomes(mut self, target: &Path) -> Result<(), MemberError> {
        files::flush_directory(&self.path).map_err(|source| unwritten(&self.path, source))?;
        files::rename_directory(&self.path, target).map_err(|source| unwritten(target, source))?;
        self.is_named = true;
        Ok(())
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if !self.is_named
            && let Err(error) = files::remove_directory(&self.path)
        {
            tracing::warn!(path = %self.path.display(), %error, "what was not finished is still there");
        }
    }
}

fn beside(target: &Path, what: &str) -> PathBuf {
    let mut name = target.file_name().unwrap_or_default().to_os_string();
    name.push(format!(".{what}"));
    target.with_file_name(name)
}

fn unwritten(path: &Path, source: io::Error) -> AnewError {
    AnewError::Write {
        path: path.display().to_string(),
        source,
    }
}

fn refuse_used(target: &Path) -> Result<(), MemberError> {
    let path = target.display().to_string();
    match fs::read_dir(target).map(|mut entries| entries.next().is_some()) {
        Ok(true) => Err(AnewError::NotEmpty(path).into()),
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(DirectoryError::Io { path, source }.into())
        }
        _ => Ok(()),
    }
}
