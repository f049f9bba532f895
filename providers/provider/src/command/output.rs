//! What an instance's commands have printed, kept on the host that ran them.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anneal_seal::WriteKey;

use crate::call::CallContext;
use crate::failure::Failure;
use crate::guard::{Ended, HowEnded, LOG_MAX_BYTES};
use crate::printed::{Keeper, Logs, LogsRequest, Place, Printed};
use crate::read_values::digest;

/// The directory within the host's.
const DIR: &str = "output";
/// What was not added to for so long is nobody's any more: its instance went without a deletion.
const KEPT_FOR: Duration = Duration::from_secs(30 * 24 * 60 * 60);

/// Where the output of a command goes that runs now.
pub(super) struct Output {
    printed: Printed,
    pub(super) path: PathBuf,
    pub(super) key: Option<WriteKey>,
    keeper: Keeper,
}

impl Output {
    /// Says which command prints from here on.
    pub(super) fn of(ctx: &CallContext, action: &str) -> Self {
        let (printed, path) = (printed(ctx), path(ctx));
        let key = printed.key();
        let keeper = Keeper::of(&path, key.as_ref(), LOG_MAX_BYTES);
        printed.add_line(&keeper, &format!("--- `{action}` begins at {}", now()));
        Self {
            printed,
            path,
            key,
            keeper,
        }
    }

    pub(super) fn has_ended(&self, ended: &Result<Ended, Failure>) {
        let how = match ended {
            Ok(ended) => match ended.how {
                HowEnded::Exited(code) => format!("it ended with exit code {code}"),
                HowEnded::Signalled(signal) => format!("it was killed by signal {signal}"),
                HowEnded::TimedOut { .. } => "its time was over, and it was killed".to_owned(),
            },
            Err(failure) => failure.message.clone(),
        };
        let line = format!("--- {how}, at {}", now());
        self.printed.add_line(&self.keeper, &line);
    }
}

fn printed(ctx: &CallContext) -> Printed {
    Printed::at(path(ctx), &ctx.seals)
}

fn path(ctx: &CallContext) -> PathBuf {
    ctx.host_dir.join(DIR).join(name(ctx))
}

fn name(ctx: &CallContext) -> String {
    digest(ctx.instance_id.as_bytes())[..32].to_owned()
}

/// Seals what was printed before there was a key.
pub(super) fn seal_earlier(ctx: &CallContext) {
    // What can't be sealed now is at the next call.
    let _ = printed(ctx).seal_earlier();
}

fn now() -> humantime::Rfc3339Timestamp {
    humantime::format_rfc3339_seconds(SystemTime::now())
}

/// What is asked for of it; none if no command has run here.
pub(super) fn read(ctx: &CallContext, request: LogsRequest<'_>) -> io::Result<Option<Logs>> {
    let file = name(ctx);
    let after = Place::read(request.after).filter(|place| place.file == file);
    let max = u64::try_from(request.max_bytes).unwrap_or(u64::MAX);
    let part = printed(ctx).part(after.map(|place| place.at), max, request.whole_lines)?;
    Ok(part.map(|part| Logs {
        text: part.text,
        end: Place {
            file,
            at: part.end,
            said: String::new(),
        }
        .write(),
        changed: part.changed,
    }))
}

/// The instance is deleted.
pub(super) fn forget(ctx: &CallContext) {
    printed(ctx).remove();
}

/// Removes what is nobody's any more.
pub(super) fn clear(host_dir: &Path) {
    let Ok(entries) = fs::read_dir(host_dir.join(DIR)) else {
        return;
    };
    for entry in entries.flatten() {
        let changed = entry.metadata().and_then(|is| is.modified());
        let age = changed.ok().and_then(|changed| changed.elapsed().ok());
        if age.is_some_and(|age| age > KEPT_FOR) {
            // One that stays is removed another time.
            let _ = fs::remove_file(entry.path());
        }
    }
}
