//! Records on disk whether the provisioners of a create have started, succeeded or failed.
//!
//! If the create fails or its result is lost, the next probe reads the record to decide whether the
//! object is tainted. Each record is the file `terraform/provisioners/KEY` in the host directory,
//! where `KEY` is the create's idempotency key. A delete records only that its provisioners have
//! started, so that they are not repeated.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use anneal_atomic_file::Durability;
use anneal_provider_core::{CallContext, Failure, FailureClass};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

const DIRECTORY: &str = "terraform/provisioners";

/// The progress of a create's provisioners. Stored on disk, so variants must not be renamed.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Progress {
    Started,
    Succeeded,
    Failed(String),
}

/// Returns the path of the file that records the progress of this call's provisioners, relative to
/// the host directory. The path is also an input to the file's encryption, so a file cannot be
/// decrypted under another path.
fn relative_path(ctx: &CallContext) -> String {
    format!("{DIRECTORY}/{}", ctx.idempotency_key)
}

fn failure(ctx: &CallContext, error: &dyn std::fmt::Display) -> Failure {
    let path = ctx.host_dir.join(relative_path(ctx));
    let message = format!("cannot access {}: {error}", path.display());
    Failure::unknown_outcome(FailureClass::Transient, message)
}

/// Durably writes `progress` to the progress file of this call, replacing the previous
/// content.
pub(super) async fn write(ctx: &CallContext, progress: Progress) -> Result<(), Failure> {
    let plain = serde_json::to_vec(&progress).map_err(|error| failure(ctx, &error))?;
    let relative = relative_path(ctx);
    let sealed = ctx.seals.seal(relative.as_bytes(), &plain);
    let (directory, path) = (ctx.host_dir.join(DIRECTORY), ctx.host_dir.join(relative));
    let written = spawn_blocking(move || {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&directory)?;
        anneal_atomic_file::write(&path, &sealed, Durability::Full)
    });
    let written = written.await.map_err(|error| failure(ctx, &error))?;
    written.map_err(|error| failure(ctx, &error))
}

/// Reads how far the provisioners of this call got. Returns `None` if no provisioner has
/// started on this host.
pub(super) async fn read(ctx: &CallContext) -> Result<Option<Progress>, Failure> {
    let relative = relative_path(ctx);
    let path = ctx.host_dir.join(&relative);
    let stored = spawn_blocking(move || fs::read(path)).await;
    let stored = match stored.map_err(|error| failure(ctx, &error))? {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        stored => stored.map_err(|error| failure(ctx, &error))?,
    };
    // The progress file exists, which alone proves that a provisioner has started. So report
    // `Progress::Started` even if the file cannot be decrypted or parsed.
    let plain = ctx.seals.unseal(relative.as_bytes(), stored).ok();
    let progress = plain.and_then(|plain| serde_json::from_slice(&plain).ok());
    Ok(Some(progress.unwrap_or(Progress::Started)))
}

/// Removes the call records that are no longer needed. `is_needed` receives each call's idempotency
/// key.
pub(crate) fn remove_unneeded(host_dir: &Path, is_needed: &dyn Fn(&str) -> bool) -> io::Result<()> {
    let entries = match fs::read_dir(host_dir.join(DIRECTORY)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries.flatten() {
        let name = entry.file_name();
        let key = name.to_str().filter(|name| !name.starts_with('.'));
        if key.is_some_and(|key| !is_needed(key)) {
            // Another engine on this host may have removed the file already.
            let _ = fs::remove_file(entry.path());
        }
    }
    Ok(())
}
