//! Installs an object atomically: creates it under a temporary name, tags it, and renames it to the
//! final path. Readers never see a partial or untagged object.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::fs_util::{
    error_before_effect, error_with_unknown_outcome, expired_error, rename_noreplace, staging_path,
    symlink_metadata, sync_parent,
};
use super::inspect::InodeIdentity;
use super::object::{FsObject, Placement};
use super::tag::OwnershipTags;
use crate::instance_record::InstanceRecords;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::sandbox::PinnedPath;

const RECORDS: InstanceRecords = InstanceRecords { kind: "files" };

/// A record of an attempt to create a file or directory. The record is saved on the host first. The
/// object is then created under a temporary name and renamed to `path`.
///
/// After an interruption, `path` locates the object even if the resource's properties are unknown.
/// `fencing_token` is part of the temporary name, so a leftover can be removed without scanning the
/// directory.
#[derive(Debug, Serialize, Deserialize)]
struct InstallAttempt {
    path: PathBuf,
    fencing_token: u64,
}

/// Returns the path at which the resource instance in `ctx` created, or started to create, a file
/// or directory on this host.
pub(super) fn recorded_path(ctx: &CallContext) -> Result<Option<PathBuf>, Failure> {
    let attempt = RECORDS.load::<InstallAttempt>(ctx)?;
    Ok(attempt.map(|attempt| attempt.path))
}

/// Returns the path at which the resource instance `instance_id` created its file or directory.
/// Returns `None` if this host has no readable record of that create.
pub(super) fn recorded_path_of(ctx: &CallContext, instance_id: &str) -> Option<PathBuf> {
    let attempt = RECORDS.load_as::<InstallAttempt>(ctx, instance_id).ok()??;
    Some(attempt.path)
}

/// Removes any temporary file or directory that this instance has left behind, and then the
/// instance's `InstallAttempt` record.
pub(super) fn clear_record(ctx: &CallContext) {
    // If the temporary file or directory cannot be removed, keep the record. A later cleanup needs
    // the record to find the temporary path.
    if remove_stale_staged(ctx).is_ok() {
        RECORDS.remove(ctx);
    }
}

/// Creates the file or directory under a temporary name, and renames it to its final path. Returns
/// `false` if `exclusive` is set and that path already exists.
pub(super) fn install_object<T: FsObject>(
    ctx: &CallContext,
    desired: &mut T,
    exclusive: bool,
) -> Result<bool, Failure> {
    let path = &desired.placement().path.clone();
    if !ctx.may_act() {
        return Err(expired_error());
    }
    remove_stale_staged(ctx)?;
    RECORDS.save(
        ctx,
        &InstallAttempt {
            path: path.clone(),
            fencing_token: ctx.fencing_token,
        },
    )?;
    let staged = staging_path(path, &ctx.instance_id, ctx.fencing_token);
    let staged_identity = stage(ctx, desired, &staged);
    let staged_identity =
        staged_identity.map_err(|error| error_before_effect("cannot create", path, &error));
    let installed = staged_identity.and_then(|object| {
        if !ctx.may_act() {
            return Err(expired_error());
        }
        let installed = rename(&staged, path, exclusive);
        let installed =
            installed.map_err(|error| error_before_effect("cannot install", path, &error))?;
        Ok(installed.then_some(object))
    });
    let Ok(Some(object)) = installed else {
        remove_staged(&staged);
        return installed.map(|_| false);
    };
    sync_parent(path).map_err(|error| error_with_unknown_outcome("cannot sync", path, &error))?;
    desired.placement_mut().object = Some(object);
    Ok(true)
}

fn rename(staged: &Path, path: &Path, exclusive: bool) -> io::Result<bool> {
    let (staged, path) = (PinnedPath::new(staged)?, PinnedPath::new(path)?);
    if exclusive {
        rename_noreplace(&staged, &path)
    } else {
        fs::rename(staged, path).map(|()| true)
    }
}

fn stage<T: FsObject>(ctx: &CallContext, desired: &T, staged: &Path) -> io::Result<InodeIdentity> {
    let placement = desired.placement();
    let object = desired.create_at(&PinnedPath::new(staged)?)?;
    OwnershipTags::new(ctx).set(&object, &placement.path, &ctx.instance_id)?;
    if let Some((owner, group)) = current_owner_ids(placement) {
        // Only root may change the owner, so ignore errors. The file then belongs to the engine's
        // user.
        let _ = fchown(&object, None, Some(group));
        let _ = fchown(&object, Some(owner), None);
    }
    placement.accounts.chown(&object)?;
    // Set the mode last, because `chown` clears the setuid and setgid bits.
    object.set_permissions(Permissions::from_mode(placement.mode))?;
    object.sync_all()?;
    Ok(InodeIdentity::of(&object.metadata()?))
}

/// Returns the uid and gid of the file that this instance created, so that rewriting the file
/// preserves a manual `chown`.
///
/// The file is recognized by its inode, not by its ownership tag. A user with write access to the
/// directory could plant a file with a copied tag, and would then own the rewritten file.
fn current_owner_ids(placement: &Placement) -> Option<(u32, u32)> {
    let metadata = symlink_metadata(&placement.path).ok()?;
    let is_own = placement.object == Some(InodeIdentity::of(&metadata));
    is_own.then(|| (metadata.uid(), metadata.gid()))
}

/// Removes the temporary file or directory that an earlier attempt created but never renamed to its
/// final path.
fn remove_stale_staged(ctx: &CallContext) -> Result<(), Failure> {
    if let Some(attempt) = RECORDS.load::<InstallAttempt>(ctx)? {
        remove_staged(&staging_path(
            &attempt.path,
            &ctx.instance_id,
            attempt.fencing_token,
        ));
    }
    Ok(())
}

/// Removes a staged object. Errors are ignored, because the next action retries the cleanup.
fn remove_staged(staged: &Path) {
    if let Ok(staged) = &PinnedPath::new(staged) {
        let _ = fs::remove_file(staged).or_else(|_| fs::remove_dir(staged));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use anneal_seal::Seals;
    use tokio::sync::watch;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use anneal_provider_core::call::BootTime;

    #[test]
    fn next_attempt_removes_stale_staged_object() {
        let dir = tempfile::tempdir().unwrap();
        let (_lease, lease) = watch::channel(BootTime::NEVER);
        let ctx = CallContext {
            instance_id: "c-1".to_owned(),
            idempotency_key: "c-1-create-1".to_owned(),
            fencing_token: 8,
            host_bound: true,
            stack: Arc::from("stack"),
            resource: Arc::from("resource"),
            not_after: BootTime::NEVER,
            lease,
            cancel: CancellationToken::new(),
            host_dir: Arc::from(dir.path().join("host")),
            seals: Seals::default(),
            signal_url: Arc::default(),
            nested_id: None,
            config: Arc::default(),
            progress: None,
        };
        let path = dir.path().join("page");
        let staged = |token| staging_path(&path, "c-1", token);
        fs::write(staged(7), "half of it").unwrap();
        fs::write(staged(8), "another's").unwrap();
        let attempt = InstallAttempt {
            path: path.clone(),
            fencing_token: 7,
        };
        RECORDS.save(&ctx, &attempt).unwrap();
        remove_stale_staged(&ctx).unwrap();
        assert!(!staged(7).exists() && staged(8).exists());
        assert_eq!(recorded_path(&ctx), Ok(Some(path)));
    }
}
