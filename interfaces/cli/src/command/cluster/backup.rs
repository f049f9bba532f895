//! `anneal cluster backup`, `inspect`, `restore` and `recover`: what the cluster knows, in one file, and clusters that begin with it.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anneal_client::Client;
use anneal_node::backup;
use anneal_node::member::{self, Begun, Config, KeptCredentials, KeySource, LISTEN};
use clap::Args;
use serde::Serialize;
use tokio::io::AsyncWriteExt;

use crate::author::author;
use crate::call::Call;
use crate::cli::{CallLimit, Form};
use crate::command::serve;
use crate::exit::{Failure, Outcome};
use crate::output::{self, Out, text};
use crate::refusal::failure;
use crate::{encryption_key, member_error};

/// Makes one.
#[derive(Debug, Args)]
#[command(
    after_help = "The file has the secrets of all stacks in it, and is readable to you alone. In a cluster with an encryption key \
they are encrypted with it, and `restore` needs the same key, also after the cluster's key has been rotated. Members make backups by themselves with `anneal serve --backup-dir DIR`."
)]
pub(crate) struct Backup {
    /// Where to write it; - for standard output
    file: PathBuf,

    #[command(flatten)]
    pub(super) limit: CallLimit,
}

/// Checks one.
#[derive(Debug, Args)]
#[command(
    after_help = "Names of stacks are encrypted if the cluster has an encryption key: it is needed to show them."
)]
pub(crate) struct Inspect {
    /// The backup
    file: PathBuf,

    #[command(flatten)]
    key: Key,
}

/// Begins with one.
#[derive(Debug, Args)]
#[command(
    after_help = "Then start the member: anneal serve --data-dir DIR. It looks at whatever was under way, and makes, changes and \
deletes nothing before `anneal cluster resume`, which shows first what would be done. More members join with --join.\n\n\
A backup does not know which credentials were revoked after it was written, so a restore revokes every token that you \
do not keep. Certificates stay valid, because members need theirs to form the cluster, unless you pass --revoke-certificates."
)]
pub(crate) struct Restore {
    /// The backup
    file: PathBuf,

    /// Where the first member of the new cluster will keep what it knows; must be empty, or not there
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

    /// Keep the token with this id valid; may be repeated
    #[arg(long, value_name = "ID")]
    keep_token: Vec<String>,

    /// Keep all tokens in the backup valid, including any that were revoked after the backup
    #[arg(long, conflicts_with = "keep_token")]
    keep_tokens: bool,

    /// Revoke every certificate issued until now, including those of members
    #[arg(long)]
    revoke_certificates: bool,

    #[command(flatten)]
    key: Key,
}

/// Begins with what a member has left.
#[derive(Debug, Args)]
#[command(
    after_help = "Only when more than half of the voters are gone for good. Take the member that has come furthest: `anneal cluster \
members --local` tells, or the log of each. Its files of before stay beside the new ones. Members of before can't take part any more: \
start them with empty directories and --join."
)]
pub(crate) struct Recover {
    /// The data directory of the member, which must have ended
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

    #[command(flatten)]
    key: Key,
}

/// With what the files are encrypted.
#[derive(Debug, Args)]
struct Key {
    /// The file with the cluster's encryption key, as for `anneal serve`. Else ANNEAL_ENCRYPTION_KEY counts
    #[arg(long, value_name = "FILE", conflicts_with = "encryption_key_command")]
    encryption_key_file: Option<PathBuf>,

    /// A shell command that prints this key
    #[arg(long, value_name = "COMMAND")]
    encryption_key_command: Option<String>,
}

#[derive(Serialize)]
struct Contents {
    cluster_id: String,
    last_log_index: u64,
    made_ms: u64,
    version: String,
    feature_level: u32,
    stacks: u64,
    resources: u64,
    /// Of the first stacks; `None` if they are encrypted, and there is no key.
    stack_names: Option<Vec<String>>,
    members: Vec<String>,
    encrypted: bool,
    /// The id of the encryption key that a restore needs; `None` if there is none, or it was not recorded.
    key_id: Option<String>,
}

/// Stacks that are named to people.
const NAMED: usize = 20;

#[derive(Serialize)]
struct Began {
    cluster_id: String,
    last_log_index: u64,
    stacks: u64,
    resources: u64,
    undecided: u64,
    missing: u64,
    before: Option<PathBuf>,
    revoked_tokens: Vec<TokenName>,
    kept_tokens: Vec<TokenName>,
    certificates_revoked: bool,
}

#[derive(Serialize)]
struct TokenName {
    id: String,
    name: String,
}

impl Backup {
    pub(super) async fn run(self, call: &Call, client: &Client) -> Outcome {
        let mut backup = client.backup().await.map_err(failure)?;
        if self.file == Path::new("-") {
            let mut out = std::io::stdout().lock();
            while let Some(data) = backup.next().await.map_err(failure)? {
                let written = out.write_all(&data);
                written.map_err(|error| unwritten(&self.file, &error))?;
            }
            return out.flush().map_err(|error| unwritten(&self.file, &error));
        }
        let mut unfinished = self.file.clone().into_os_string();
        unfinished.push(".unfinished");
        let unfinished = PathBuf::from(unfinished);
        let saved = async {
            let mut options = tokio::fs::OpenOptions::new();
            options.write(true).create(true).truncate(true).mode(0o600);
            let io = |error| unwritten(&unfinished, &error);
            let mut file = options.open(&unfinished).await.map_err(io)?;
            while let Some(data) = backup.next().await.map_err(failure)? {
                file.write_all(&data).await.map_err(io)?;
            }
            file.flush().await.map_err(io)?;
            file.sync_all().await.map_err(io)?;
            let contents = contents(&unfinished, None).await?;
            std::fs::rename(&unfinished, &self.file).map_err(io)?;
            Ok(contents)
        };
        let saved: Outcome<Contents> = saved.await;
        if saved.is_err() {
            // It may not even be there.
            let _ = std::fs::remove_file(&unfinished);
        }
        tell(call, &self.file, saved?)
    }
}

impl Inspect {
    pub(super) async fn run(self, call: &Call) -> Outcome {
        let in_environment = self.key.is_absent();
        let mut contents = contents(&self.file, self.key.source()).await;
        // The key in the environment is today's. A backup from before it was changed is whole all the same.
        if in_environment && contents.is_err() {
            contents = self::contents(&self.file, None).await;
        }
        let contents = contents?;
        let is_hidden = contents.stack_names.is_none();
        tell(call, &self.file, contents)?;
        if is_hidden {
            output::note(
                "the names of its stacks are encrypted: to see them, give the key that the cluster had then, --encryption-key-file FILE",
            );
        }
        Ok(())
    }
}

impl Restore {
    pub(super) async fn run(self, call: &Call) -> Outcome {
        let config = self.key.config(&self.data_dir);
        let kept = KeptCredentials {
            all_tokens: self.keep_tokens,
            token_ids: self.keep_token,
            certificates: !self.revoke_certificates,
        };
        let begun = member::restore_keeping(&self.file, &config, &kept, &author()).await;
        let begun = begun.map_err(member_error::failure)?;
        began(call, &self.data_dir, begun, !kept.certificates)
    }
}

impl Recover {
    pub(super) async fn run(self, call: &Call) -> Outcome {
        let mut config = self.key.config(&self.data_dir);
        // The others are asked whether they still work.
        config.tls = serve::tls_files(call)?;
        let begun = member::recover(&config, &author()).await;
        began(
            call,
            &self.data_dir,
            begun.map_err(member_error::failure)?,
            false,
        )
    }
}

impl Key {
    fn config(self, data_dir: &Path) -> Config {
        let mut config = Config::new(data_dir);
        // It says where it really is when it starts.
        config.listen = Some(LISTEN.to_owned());
        config.encryption = self.source();
        config
    }

    fn is_absent(&self) -> bool {
        self.encryption_key_file.is_none() && self.encryption_key_command.is_none()
    }

    fn source(self) -> Option<KeySource> {
        let file = self.encryption_key_file.map(KeySource::File);
        let command = self.encryption_key_command.map(KeySource::Command);
        file.or(command).or_else(encryption_key::given)
    }
}

async fn contents(file: &Path, key: Option<KeySource>) -> Outcome<Contents> {
    let head = backup::inspect(file);
    let head = head.map_err(|error| Failure::refused(format!("{}: {error}", file.display())))?;
    let stack_names = backup::stack_names(file, &head, key.as_ref()).await;
    let stack_names = stack_names.map_err(member_error::failure)?;
    Ok(Contents {
        cluster_id: head.cluster_id,
        last_log_index: head.index,
        made_ms: head.made_ms,
        version: head.version,
        feature_level: head.feature_level,
        stacks: head.stacks,
        resources: head.resources,
        stack_names,
        members: head.members,
        encrypted: !head.keys.is_empty(),
        key_id: Some(head.key_id).filter(|id| !id.is_empty()),
    })
}

fn tell(call: &Call, file: &Path, contents: Contents) -> Outcome {
    let mut out = Out::new();
    match call.form() {
        Form::Json => out.json(&contents)?,
        Form::Table => {
            let made = std::time::UNIX_EPOCH + Duration::from_millis(contents.made_ms);
            out.line(&format!(
                "{}: whole; cluster {}, {} with {}, as of {} (log entry {}){}",
                file.display(),
                contents.cluster_id,
                text::number(contents.stacks, "stack"),
                text::number(contents.resources, "resource"),
                humantime::format_rfc3339_seconds(made),
                contents.last_log_index,
                match (&contents.key_id, contents.encrypted) {
                    (Some(id), _) => format!("; encrypted with key {}", text::printable(id)),
                    (None, true) => "; encrypted".to_owned(),
                    (None, false) => String::new(),
                },
            ))?;
            let names = contents.stack_names.unwrap_or_default();
            for name in names.iter().take(NAMED) {
                out.line(&format!("  {}", text::printable(name)))?;
            }
            let named = names.len().min(NAMED) as u64;
            if named > 0 && contents.stacks > named {
                out.line(&format!("  and {} more", contents.stacks - named))?;
            }
        }
    }
    out.done()
}

fn began(call: &Call, data_dir: &Path, begun: Begun, certificates_revoked: bool) -> Outcome {
    let [revoked_tokens, kept_tokens] = [&begun.revoked_tokens, &begun.kept_tokens].map(|tokens| {
        let names = tokens.iter().map(|token| TokenName {
            id: token.id.to_string(),
            name: token.name.to_string(),
        });
        names.collect::<Vec<_>>()
    });
    let mut out = Out::new();
    if matches!(call.form(), Form::Json) {
        out.json(&Began {
            cluster_id: begun.cluster_id,
            last_log_index: begun.index,
            stacks: begun.stacks,
            resources: begun.resources,
            undecided: begun.undecided,
            missing: begun.missing,
            before: begun.before,
            revoked_tokens,
            kept_tokens,
            certificates_revoked,
        })?;
        return out.done();
    }
    out.line(&format!(
        "{}: a new cluster with {} and {}, as of log entry {}",
        data_dir.display(),
        text::number(begun.stacks, "stack"),
        text::number(begun.resources, "resource"),
        begun.index,
    ))?;
    if begun.undecided > 0 {
        out.line(&match begun.undecided {
            1 => "the last log entry was perhaps never confirmed by a quorum; it counts from now on".to_owned(),
            more => format!(
                "the last {more} log entries were perhaps never confirmed by a quorum; they count from now on"
            ),
        })?;
    }
    if begun.missing > 0 {
        out.line(&format!(
            "missing: {} or more that other members had. If one of these members is still there, recover from its directory instead",
            match begun.missing {
                1 => "1 log entry".to_owned(),
                more => format!("{more} log entries"),
            },
        ))?;
    }
    if let Some(before) = begun.before {
        out.line(&format!("the files of before: {}", before.display()))?;
    }
    for line in credential_lines(&revoked_tokens, &kept_tokens, certificates_revoked) {
        out.line(&line)?;
    }
    out.line(&format!(
        "next: anneal serve --data-dir {}, with its other flags; then anneal cluster resume --preview",
        data_dir.display()
    ))?;
    out.done()
}

/// Describes what became of the previous cluster's credentials.
fn credential_lines(
    revoked: &[TokenName],
    kept: &[TokenName],
    certificates_revoked: bool,
) -> Vec<String> {
    let mut lines = Vec::new();
    let groups = [
        (
            revoked,
            "revoked, because a backup does not record later revocations. Create new tokens, or \
             restore again with --keep-token ID",
        ),
        (
            kept,
            "kept. Revoke again any that the lost cluster revoked later: anneal token revoke ID",
        ),
    ];
    for (tokens, fate) in groups.into_iter().filter(|(tokens, _)| !tokens.is_empty()) {
        let count = text::number(tokens.len() as u64, "token");
        lines.push(format!("{count} {fate}"));
        let line = |token: &TokenName| format!("  {}  {}", token.id, text::printable(&token.name));
        lines.extend(tokens.iter().map(line));
    }
    let certificates = match certificates_revoked {
        true => {
            "TLS certificates issued until now are revoked. Renew those of all members and \
             clients: anneal tls member|client --renew"
        }
        false => {
            "TLS certificates are kept, even those that the lost cluster revoked later. Revoke \
             these again: anneal cluster revoke FILE"
        }
    };
    lines.push(certificates.to_owned());
    lines
}

fn unwritten(file: &Path, error: &std::io::Error) -> Failure {
    Failure::refused(format!("can't write {}: {error}", file.display()))
}
