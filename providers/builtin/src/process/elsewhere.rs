//! Detects a process that is supervised from another host directory.
//!
//! Without the process's record, an engine would take the supervisor for dead, kill the process and
//! start a second supervisor. The first supervisor would then restart its own copy.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use super::SUPERVISE_SUBCOMMAND;
use super::record::ProcessRecord;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::{Failure, FailureClass};

/// Fails if the instance has no record in the engine's host directory, but has a running supervisor
/// in another.
pub(super) fn check(ctx: &CallContext) -> Result<(), Failure> {
    let own = ProcessRecord::of(ctx).dir;
    if own.exists() {
        return Ok(());
    }
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let found = processes
        .filter_map(|process| supervised_record(&process.path()))
        .filter(|dir| dir.file_name() == own.file_name() && *dir != own)
        .find(|dir| {
            ProcessRecord::at(dir.clone())
                .is_supervised()
                .unwrap_or(true)
        });
    let Some(host_dir) = found.as_deref().and_then(|dir| dir.ancestors().nth(2)) else {
        return Ok(());
    };
    let message = format!(
        "the process is supervised from the host directory {}, but this engine uses {}: restart \
         the engine with the previous ANNEAL_HOST_DIR",
        host_dir.display(),
        ctx.host_dir.display()
    );
    Err(Failure::nothing_done(FailureClass::Transient, message))
}

/// Returns the record directory of `process`, an entry of `/proc`, if that process is a supervisor.
fn supervised_record(process: &Path) -> Option<PathBuf> {
    let command_line = fs::read(process.join("cmdline")).ok()?;
    let mut arguments = command_line.split(|byte| *byte == 0).skip(1);
    if arguments.next()? != SUPERVISE_SUBCOMMAND.as_bytes() {
        return None;
    }
    Some(OsStr::from_bytes(arguments.next()?).into())
}
