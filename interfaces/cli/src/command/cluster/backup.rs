//! `anneal cluster backup`, `inspect`, `restore` and `recover`: backups and disaster recovery.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::member::{encryption_key, member_error};
use anneal_atomic_file::{Durability, Options};
use anneal_client::Client;
use anneal_node::backup;
use anneal_node::member::{
    self, Config, KeySource, LISTEN, RebootstrapSummary, RetainedCertificates, RetainedCredentials,
};
use clap::Args;
use serde::Serialize;

use crate::author::author;
use crate::cli::{OutputFormat, RequestTimeout};
use crate::client_error::failure;
use crate::command::serve;
use crate::context::CliContext;
use crate::exit::{Failure, Outcome};
use crate::output::{self, Out, text};

/// Arguments of `anneal cluster backup`.
#[derive(Debug, Args)]
#[command(
    after_help = "The backup contains the secrets of all stacks, so the file is readable only by you. If \
     the cluster has an encryption key, the secrets are encrypted and `restore` needs that \
     same key, even after the cluster's key has been rotated.\n\nTo schedule automatic \
     backups, start members with `anneal serve --backup-dir DIR`."
)]
pub(crate) struct Backup {
    /// Output file, or `-` for standard output
    file: PathBuf,

    #[command(flatten)]
    pub(super) limit: RequestTimeout,
}

/// Arguments of `anneal cluster inspect`.
#[derive(Debug, Args)]
#[command(
    after_help = "If the cluster has an encryption key, that key is required to show the stack names."
)]
pub(crate) struct Inspect {
    /// Backup file
    file: PathBuf,

    #[command(flatten)]
    key: EncryptionKeyArgs,
}

/// Arguments of `anneal cluster restore`.
#[derive(Debug, Args)]
#[command(
    after_help = "After restoring, start the member with `anneal serve --data-dir DIR`. The \
        member checks the outcome of the actions that were in progress, but does not create, \
        update or delete anything until you run `anneal cluster resume`, which first lists the \
        pending actions. Add more members with --join.\n\nA backup does not record which \
        credentials were revoked after it was written, so a restore revokes every token and \
        client certificate. To get back in, issue a certificate with `anneal tls client NAME --role \
        admin --renew`. The certificates of members stay valid, because members need them to form \
        the cluster. The issuer's signing keys are discarded unless you pass --keep-tokens."
)]
pub(crate) struct Restore {
    /// Backup file
    file: PathBuf,

    /// Data directory for the first member of the new cluster; must be empty or not exist
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

    /// Keep the token with this ID valid. May be repeated
    #[arg(long, value_name = "ID")]
    keep_token: Vec<String>,

    /// Keep all tokens in the backup valid, including any that were revoked after the backup, and
    /// keep the issuer's signing keys
    #[arg(long, conflicts_with = "keep_token")]
    keep_tokens: bool,

    /// Keep all client certificates valid, including any that were revoked after the backup
    #[arg(long)]
    keep_certificates: bool,

    /// Revoke the certificates of members too
    #[arg(long, conflicts_with = "keep_certificates")]
    revoke_certificates: bool,

    #[command(flatten)]
    key: EncryptionKeyArgs,
}

/// Arguments of `anneal cluster recover`.
#[derive(Debug, Args)]
#[command(
    after_help = "Use this command only if more than half of the voters are permanently lost. Recover \
     from the member with the highest log index, as shown by `anneal cluster members \
     --local` or in each member's log. The member's previous files are preserved next to the \
     new files. Other members of the old cluster cannot rejoin with their data: start them \
     with empty data directories and --join."
)]
pub(crate) struct Recover {
    /// Data directory of the member, which must be stopped
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

    #[command(flatten)]
    key: EncryptionKeyArgs,
}

/// Source of the key with which the backup or data directory is encrypted.
#[derive(Debug, Args)]
struct EncryptionKeyArgs {
    /// File containing the cluster's encryption key, as for `anneal serve`. Takes precedence over
    /// ANNEAL_ENCRYPTION_KEY_FILE, ANNEAL_ENCRYPTION_KEY_COMMAND and ANNEAL_ENCRYPTION_KEY
    #[arg(long, value_name = "FILE", conflicts_with = "encryption_key_command")]
    encryption_key_file: Option<PathBuf>,

    /// Shell command that prints the encryption key
    #[arg(long, value_name = "COMMAND")]
    encryption_key_command: Option<String>,
}

#[derive(Serialize)]
struct BackupSummary {
    cluster_id: String,
    last_log_index: u64,
    made_ms: u64,
    version: String,
    feature_level: u32,
    stacks: u64,
    resources: u64,
    /// Names of the first few stacks in the backup, or `None` if the names are encrypted and no key
    /// was given.
    stack_names: Option<Vec<String>>,
    members: Vec<String>,
    encrypted: bool,
    /// ID of the encryption key that a restore needs, or `None` if the backup is unencrypted or
    /// does not record the ID.
    key_id: Option<String>,
    /// Number of files of the file store in the backup.
    stored_files: u64,
    /// Number of stored files that the state refers to, but that no reachable member had.
    missing_files: u64,
}

/// Maximum number of stack names in table output.
const MAX_LISTED_STACKS: usize = 20;

#[derive(Serialize)]
struct NewClusterJson {
    cluster_id: String,
    last_log_index: u64,
    stacks: u64,
    resources: u64,
    undecided: u64,
    missing: u64,
    before: Option<PathBuf>,
    revoked_tokens: Vec<TokenName>,
    kept_tokens: Vec<TokenName>,
    /// Whether all certificates are revoked, including those of members.
    certificates_revoked: bool,
    client_certificates_revoked: bool,
    /// Present only after a restore of a cluster whose issuer is on.
    #[serde(skip_serializing_if = "Option::is_none")]
    issuer_keys_kept: Option<bool>,
}

#[derive(Serialize)]
struct TokenName {
    id: String,
    name: String,
}

impl Backup {
    pub(super) async fn run(self, ctx: &CliContext, client: &Client) -> Outcome {
        let mut backup = client.backup().await.map_err(failure)?;
        let io = |error| write_error(&self.file, &error);
        if self.file == Path::new("-") {
            let mut out = std::io::stdout().lock();
            while let Some(data) = backup.next().await.map_err(failure)? {
                out.write_all(&data).map_err(io)?;
            }
            return out.flush().map_err(io);
        }
        let mut temporary = self.file.clone().into_os_string();
        temporary.push(".unfinished");
        let options = Options::new(Durability::Content).temporary(temporary.into());
        let mut file = options.open(&self.file).map_err(io)?;
        while let Some(data) = backup.next().await.map_err(failure)? {
            file.write_all(&data).map_err(io)?;
        }
        let contents = read_summary(file.temporary_path(), None).await?;
        file.commit().map_err(io)?;
        print_summary(ctx, &self.file, contents)
    }
}

impl Inspect {
    pub(super) async fn run(self, ctx: &CliContext) -> Outcome {
        let in_environment = self.key.is_absent();
        let mut contents = read_summary(&self.file, self.key.source()).await;
        // The key from the environment may have been rotated since the backup was taken, so the
        // backup may be valid despite the error. Retry without a key, to show the unencrypted part
        // of the summary.
        if in_environment && contents.is_err() {
            contents = self::read_summary(&self.file, None).await;
        }
        let contents = contents?;
        let is_hidden = contents.stack_names.is_none();
        print_summary(ctx, &self.file, contents)?;
        if is_hidden {
            output::note(
                "the stack names are encrypted; to show them, pass the key that the cluster \
                 used at the time of the backup with --encryption-key-file FILE",
            );
        }
        Ok(())
    }
}

impl Restore {
    pub(super) async fn run(self, ctx: &CliContext) -> Outcome {
        let config = self.key.config(&self.data_dir);
        let certificates = if self.keep_certificates {
            RetainedCertificates::All
        } else if self.revoke_certificates {
            RetainedCertificates::None
        } else {
            RetainedCertificates::Members
        };
        let kept = RetainedCredentials {
            all_tokens: self.keep_tokens,
            token_ids: self.keep_token,
            certificates,
        };
        let report = member::restore_with_report(&self.file, &config, &kept, &author()).await;
        let report = report.map_err(member_error::failure)?;
        print_new_cluster(
            ctx,
            &self.data_dir,
            report.summary,
            certificates,
            report.issuer_keys_kept,
        )
    }
}

impl Recover {
    pub(super) async fn run(self, ctx: &CliContext) -> Outcome {
        let mut config = self.key.config(&self.data_dir);
        // Recovery needs the TLS files, because it contacts the other members to check whether they
        // are still running.
        config.tls = serve::tls_files(ctx)?;
        let cluster = member::recover(&config, &author()).await;
        print_new_cluster(
            ctx,
            &self.data_dir,
            cluster.map_err(member_error::failure)?,
            RetainedCertificates::All,
            None,
        )
    }
}

impl EncryptionKeyArgs {
    fn config(self, data_dir: &Path) -> Config {
        let mut config = Config::new(data_dir);
        // This address is only a placeholder for the restore or recovery. The member announces its
        // real address when it is later started with `anneal serve`.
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
        file.or(command).or_else(encryption_key::of_member_from_env)
    }
}

async fn read_summary(file: &Path, key: Option<KeySource>) -> Outcome<BackupSummary> {
    let head = backup::inspect(file);
    let head = head.map_err(|error| Failure::new(format!("{}: {error}", file.display())))?;
    let stack_names = backup::stack_names(file, &head, key.as_ref()).await;
    let stack_names = stack_names.map_err(member_error::failure)?;
    Ok(BackupSummary {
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
        stored_files: head.stored_files,
        missing_files: head.missing_files,
    })
}

fn print_summary(ctx: &CliContext, file: &Path, contents: BackupSummary) -> Outcome {
    warn_about_missing_files(contents.missing_files);
    let mut out = Out::new();
    match ctx.format() {
        OutputFormat::Json => out.json(&contents)?,
        OutputFormat::Table => {
            let created_at = std::time::UNIX_EPOCH + Duration::from_millis(contents.made_ms);
            out.line(&format!(
                "{}: valid backup of cluster {}, {} with {}, taken at {} (log entry {}){}",
                file.display(),
                contents.cluster_id,
                text::pluralize(contents.stacks, "stack"),
                text::pluralize(contents.resources, "resource"),
                humantime::format_rfc3339_seconds(created_at),
                contents.last_log_index,
                match (&contents.key_id, contents.encrypted) {
                    (Some(id), _) => format!("; encrypted with key {}", text::printable(id)),
                    (None, true) => "; encrypted".to_owned(),
                    (None, false) => String::new(),
                },
            ))?;
            let names = contents.stack_names.unwrap_or_default();
            for name in names.iter().take(MAX_LISTED_STACKS) {
                out.line(&format!("  {}", text::printable(name)))?;
            }
            let listed = names.len().min(MAX_LISTED_STACKS) as u64;
            if listed > 0 && contents.stacks > listed {
                out.line(&format!("  and {} more", contents.stacks - listed))?;
            }
        }
    }
    out.finish()
}

fn warn_about_missing_files(count: u64) {
    if count > 0 {
        output::warn(&format!(
            "the backup lacks {}; a stack that needs these files must be applied again from its \
             directory",
            text::pluralize(count, "stored file"),
        ));
    }
}

fn print_new_cluster(
    ctx: &CliContext,
    data_dir: &Path,
    cluster: RebootstrapSummary,
    certificates: RetainedCertificates,
    issuer_keys_kept: Option<bool>,
) -> Outcome {
    let [revoked_tokens, kept_tokens] =
        [&cluster.revoked_tokens, &cluster.kept_tokens].map(|tokens| {
            let names = tokens.iter().map(|token| TokenName {
                id: token.id.to_string(),
                name: token.name.to_string(),
            });
            names.collect::<Vec<_>>()
        });
    let mut out = Out::new();
    if matches!(ctx.format(), OutputFormat::Json) {
        out.json(&NewClusterJson {
            cluster_id: cluster.cluster_id,
            last_log_index: cluster.index,
            stacks: cluster.stacks,
            resources: cluster.resources,
            undecided: cluster.undecided,
            missing: cluster.missing,
            before: cluster.before,
            revoked_tokens,
            kept_tokens,
            certificates_revoked: certificates == RetainedCertificates::None,
            client_certificates_revoked: certificates != RetainedCertificates::All,
            issuer_keys_kept,
        })?;
        return out.finish();
    }
    out.line(&format!(
        "{}: created a new cluster with {stacks} and {resources}, as of log entry {index}",
        data_dir.display(),
        stacks = text::pluralize(cluster.stacks, "stack"),
        resources = text::pluralize(cluster.resources, "resource"),
        index = cluster.index,
    ))?;
    if cluster.undecided > 0 {
        out.line(&match cluster.undecided {
            1 => "the last log entry may not have been committed by a quorum; it is now treated \
             as committed"
                .to_owned(),
            more => format!(
                "the last {more} log entries may not have been committed by a quorum; they \
                 are now treated as committed"
            ),
        })?;
    }
    if cluster.missing > 0 {
        out.line(&format!(
            "other members had newer data: the recovered cluster is missing at least {}. If one \
             of those members is still available, recover from its data directory instead",
            match cluster.missing {
                1 => "1 log entry".to_owned(),
                more => format!("{more} log entries"),
            },
        ))?;
    }
    if let Some(before) = cluster.before {
        out.line(&format!(
            "the previous files were saved in {}",
            before.display()
        ))?;
    }
    for line in credential_lines(&revoked_tokens, &kept_tokens, certificates) {
        out.line(&line)?;
    }
    match issuer_keys_kept {
        Some(true) => out.line(
            "the issuer's signing keys are kept, so this cluster can sign as the original. If you \
             replaced a key after the backup, replace it again: anneal cluster issuer rotate",
        )?,
        Some(false) => out.line(
            "the issuer's signing keys are discarded, so runs get no tokens. Run `anneal cluster \
             issuer rotate`, publish the key, and run `anneal cluster issuer activate`; or restore \
             again with --keep-tokens",
        )?,
        None => {}
    }
    out.line(&format!(
        "next: run `anneal serve --data-dir {}` with the member's other flags, then `anneal \
         cluster resume --preview`",
        data_dir.display()
    ))?;
    out.finish()
}

/// Returns output lines that tell the operator which tokens and certificates of the original
/// cluster are still valid after a restore, and which were revoked.
fn credential_lines(
    revoked: &[TokenName],
    kept: &[TokenName],
    certificates: RetainedCertificates,
) -> Vec<String> {
    let mut lines = Vec::new();
    let count = |tokens: &[TokenName]| text::pluralize(tokens.len() as u64, "token");
    let groups = [
        (
            revoked,
            format!(
                "{} revoked, because a backup cannot show which tokens are still trusted. Create \
                 new tokens, or restore again with --keep-token ID",
                count(revoked)
            ),
        ),
        (
            kept,
            format!(
                "{} kept. Tokens that you revoked after the restored state was saved are valid \
                 again. To revoke one, run: anneal token revoke ID",
                count(kept)
            ),
        ),
    ];
    for (tokens, heading) in groups.into_iter().filter(|(tokens, _)| !tokens.is_empty()) {
        lines.push(heading);
        let line = |token: &TokenName| format!("  {}  {}", token.id, text::printable(&token.name));
        lines.extend(tokens.iter().map(line));
    }
    let certificates = match certificates {
        RetainedCertificates::None => {
            "all existing TLS certificates are revoked. Renew every member and client \
             certificate: anneal tls member|client --renew"
        }
        RetainedCertificates::Members => {
            "client certificates are revoked, and those of members are kept. If you use TLS, renew \
             yours first: anneal tls client NAME --role admin --renew"
        }
        RetainedCertificates::All => {
            "TLS certificates are kept. If you revoked a certificate after the restored state \
             was saved, revoke it again: anneal cluster revoke FILE"
        }
    };
    lines.push(certificates.to_owned());
    let records = "plan reviews are discarded. If you changed policies, secrets or webhooks \
        after the restored state was saved, make those changes again";
    lines.push(records.to_owned());
    lines
}

fn write_error(file: &Path, error: &std::io::Error) -> Failure {
    Failure::new(format!("cannot write {}: {error}", file.display()))
}
