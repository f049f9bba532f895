//! Logs of command output, stored per instance on the host that ran the commands.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anneal_mask::StreamMask;
use anneal_seal::WriteKey;

use crate::call::CallContext;
use crate::failure::Failure;
use crate::guard::{CommandExit, LOG_MAX_BYTES, LogTarget, Termination};
use crate::log_file::{LogCursor, LogFile, LogWriter, Logs, LogsRequest, log_read_failure};
use crate::read_values::digest;
use crate::sandbox::Sandbox;

/// The subdirectory of the host directory that contains the logs.
const DIR: &str = "output";
/// A command log is deleted once it has not been written to for this long. A delete call normally
/// removes the log, but some instances are removed without such a call.
const LOG_RETENTION: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// An instance's log, opened for the output of one command.
pub struct CommandLog {
    file: LogFile,
    path: PathBuf,
    key: Option<WriteKey>,
    writer: LogWriter,
    mask: StreamMask,
}

impl CommandLog {
    /// Opens the instance's log and writes a header line for `action`.
    pub fn start(ctx: &CallContext, action: &str) -> Self {
        let (printed, path) = (log_file(ctx), log_path(ctx));
        let key = printed.key();
        let writer = LogWriter::open(&path, key.as_ref(), LOG_MAX_BYTES);
        printed.append_line(&writer, &format!("--- `{action}` started at {}", now()));
        Self {
            file: printed,
            path,
            key,
            writer,
            mask: StreamMask::new(Sandbox::current().secret_set()),
        }
    }

    /// Masks `secrets` in all further output, before the output reaches the disk. The secrets of the
    /// namespace are always masked.
    pub fn add_secrets(&mut self, secrets: &[String]) {
        for secret in secrets {
            self.mask.secrets.add(secret);
        }
    }

    /// Returns whether `secret` is long enough to be told apart from other output.
    pub fn can_mask(secret: &str) -> bool {
        anneal_mask::can_mask(secret)
    }

    /// Returns `text` with the log's secrets masked.
    pub fn mask(&self, text: &str) -> String {
        self.mask.secrets.mask(text)
    }

    /// Appends a chunk of output. A secret may span several chunks.
    pub fn append(&mut self, chunk: &[u8]) {
        self.writer.append(&self.mask.push(chunk));
    }

    /// Writes the last line, which says how the command ended.
    pub fn end(self, outcome: &str) {
        self.writer.append(&self.mask.finish());
        let line = format!("--- {outcome}, at {}", now());
        self.file.append_line(&self.writer, &line);
    }

    /// Returns where the guard writes the command's output.
    #[doc(hidden)]
    pub fn target(&self) -> LogTarget {
        LogTarget {
            path: self.path.clone(),
            key: self.key.clone(),
            secrets: self.mask.secrets.iter().cloned().collect(),
        }
    }

    /// Ends the log with the result of a guarded command.
    #[doc(hidden)]
    pub fn finish(self, ended: &Result<CommandExit, Failure>) {
        self.end(&match ended {
            Ok(ended) => match ended.termination {
                Termination::Exited(code) => format!("exited with code {code}"),
                Termination::Signalled(signal) => format!("killed by signal {signal}"),
                Termination::TimedOut { .. } => "timed out and was killed".to_owned(),
            },
            Err(failure) => failure.message.clone(),
        });
    }

    /// Returns the requested part of the instance's log, or `None` if no command of the instance has
    /// run on this host.
    pub fn read(ctx: &CallContext, request: LogsRequest<'_>) -> Result<Option<Logs>, Failure> {
        let file = log_name(ctx);
        let after = LogCursor::parse(request.after).filter(|cursor| cursor.file == file);
        let max = u64::try_from(request.max_bytes).unwrap_or(u64::MAX);
        let offset = after.map(|cursor| cursor.offset);
        let part = log_file(ctx).read_chunk(offset, max, request.whole_lines);
        Ok(part.map_err(log_read_failure)?.map(|part| Logs {
            text: part.text,
            end: LogCursor {
                file,
                offset: part.end,
                status_digest: String::new(),
            }
            .encode(),
            changed: part.modified,
        }))
    }

    /// Removes the instance's log.
    pub fn remove(ctx: &CallContext) {
        log_file(ctx).remove();
    }
}

fn log_file(ctx: &CallContext) -> LogFile {
    LogFile::at(log_path(ctx), &ctx.seals)
}

fn log_path(ctx: &CallContext) -> PathBuf {
    ctx.host_dir.join(DIR).join(log_name(ctx))
}

fn log_name(ctx: &CallContext) -> String {
    digest(ctx.instance_id.as_bytes())[..32].to_owned()
}

/// Encrypts output that was logged before an encryption key was configured.
pub fn seal_plaintext(ctx: &CallContext) {
    // Ignore errors. The next provider call tries to encrypt the log again.
    let _ = log_file(ctx).seal_plaintext();
}

fn now() -> humantime::Rfc3339Timestamp {
    humantime::format_rfc3339_seconds(SystemTime::now())
}

/// Removes logs that were last modified more than `LOG_RETENTION` ago.
pub fn remove_expired(host_dir: &Path) {
    let Ok(entries) = fs::read_dir(host_dir.join(DIR)) else {
        return;
    };
    for entry in entries.flatten() {
        let modified = entry.metadata().and_then(|metadata| metadata.modified());
        let age = modified.ok().and_then(|modified| modified.elapsed().ok());
        if age.is_some_and(|age| age > LOG_RETENTION) {
            // Ignore errors. The next call to `remove_expired` tries to remove the file again.
            let _ = fs::remove_file(entry.path());
        }
    }
}
