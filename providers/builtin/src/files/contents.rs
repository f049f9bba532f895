//! Checks that deleting a directory recursively would not destroy files or directories that other
//! resources manage.

use std::fs::{self, DirEntry};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::fs_util::{
    error_before_effect, expired_error, is_not_found, mount_point_error, symlink_metadata,
};
use super::install::recorded_path_of;
use super::mount::is_mount_point;
use super::tag::{OwnershipTags, TagOwner};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::{Failure, FailureClass};
use anneal_provider_core::sandbox::PinnedPath;

/// Checks that the directory `root` can safely be deleted with all its contents.
///
/// Fails if the tree contains a mount point, or a file or directory that another resource instance
/// owns. Files that the stack can recreate are exempt. The failure is transient, because the other
/// instance may be about to be deleted too.
pub(super) fn check_deletable(ctx: &CallContext, root: &Path) -> Result<(), Failure> {
    let mut pending = vec![root.to_owned()];
    while let Some(dir) = pending.pop() {
        let entries = match PinnedPath::directory(&dir).and_then(fs::read_dir) {
            Err(error) if is_unreachable(&error) => continue,
            entries => entries.map_err(|error| error_before_effect("cannot list", &dir, &error))?,
        };
        for entry in entries {
            if !ctx.may_act() {
                return Err(expired_error());
            }
            let entry = entry.map_err(|error| error_before_effect("cannot list", &dir, &error))?;
            let path = dir.join(entry.file_name());
            if check_entry(ctx, root, &path, &entry)? {
                pending.push(path);
            }
        }
    }
    Ok(())
}

/// Checks a single entry of the tree, and returns whether the entry is a directory.
fn check_entry(
    ctx: &CallContext,
    root: &Path,
    path: &Path,
    entry: &DirEntry,
) -> Result<bool, Failure> {
    let kind = match entry.file_type() {
        Err(error) if is_unreachable(&error) => return Ok(false),
        kind => kind.map_err(|error| error_before_effect("cannot inspect", path, &error))?,
    };
    if !kind.is_dir() && !kind.is_file() {
        return Ok(false);
    }
    if kind.is_dir() && is_mount_point(path) {
        return Err(mount_point_error(path));
    }
    let owner = match OwnershipTags::new(ctx).owner(path, &ctx.instance_id) {
        Ok(TagOwner::Other(owner)) if !is_copy(ctx, path, &owner) => owner,
        Ok(_) => return Ok(kind.is_dir()),
        Err(error) if is_unreachable(&error) => return Ok(false),
        // Treat an unreadable file as untagged. Reading an ownership tag requires read permission,
        // which other users' files may not grant.
        Err(error) if kind.is_file() && error.kind() == io::ErrorKind::PermissionDenied => {
            return Ok(false);
        }
        Err(error) => return Err(error_before_effect("cannot inspect", path, &error)),
    };
    if kind.is_file() && ctx.is_disposable(&owner) {
        return Ok(false);
    }
    let noun = if kind.is_dir() { "directory" } else { "file" };
    let message = format!(
        "cannot delete {}: it contains the {noun} {}, which Anneal manages separately or has \
         retained. Nothing was deleted. Move or remove that {noun} first, or keep the outer \
         directory with `deletion_policy: retain`",
        root.display(),
        path.display()
    );
    Err(Failure::nothing_done(FailureClass::Transient, message))
}

/// Returns whether `error` means that the path no longer exists or is too long for the OS. In both
/// cases, no resource can manage an object at that path.
fn is_unreachable(error: &io::Error) -> bool {
    is_not_found(error) || error.kind() == io::ErrorKind::InvalidFilename
}

/// Returns whether `path` is only a copy of the file or directory that the instance `owner` manages
/// elsewhere. `cp -a` also copies the ownership tag, so the tag alone does not show this.
fn is_copy(ctx: &CallContext, path: &Path, owner: &str) -> bool {
    let inode = |path: &Path| symlink_metadata(path).map(|it| (it.dev(), it.ino()));
    let original = recorded_path_of(ctx, owner).and_then(|original| inode(&original).ok());
    original.is_some_and(|original| inode(path).is_ok_and(|found| found != original))
}
