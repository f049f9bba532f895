//! `Anneal::Directory`: a directory and its permissions.
//!
//! The directory is created under a temporary name, tagged, and then renamed, so the final path
//! never holds an untagged directory.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Dir, Mode, OFlags, openat, unlinkat};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::contents::check_deletable;
use super::fs_util::{
    error_before_effect, error_with_unknown_outcome, expired_error, is_not_found, mount_point_error,
};
use super::inspect::OpenedObject;
use super::mount::is_mounted;
use super::object::{FsObject, Placement};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::Comparison;
use anneal_provider_core::failure::{Failure, FailureClass};
use anneal_provider_core::read_values::boolean;
use anneal_provider_core::request::{ObjectState, PropertyDifference, Values};
use anneal_provider_core::sandbox::PinnedPath;
use anneal_provider_core::schema::{AttributeSchema, Kind, OnChange, PropertySchema, TypeSchema};

const OPEN_DIR: OFlags = OFlags::DIRECTORY
    .union(OFlags::NOFOLLOW)
    .union(OFlags::CLOEXEC);

/// The desired state of a directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Directory {
    #[serde(flatten)]
    place: Placement,
    force: bool,
    #[serde(default)]
    adopt: bool,
}

impl FsObject for Directory {
    const NOUN: &'static str = "directory";
    const DEFAULT_MODE: u32 = 0o755;
    const MODE_DESCRIPTION: &'static str =
        "The permissions, in octal notation. If omitted, a more private directory stays so.";
    const CONFLICT_HINT: &'static str =
        "; set `adopt: true` to adopt the directory and its contents";
    const RECREATE_ON_CHANGE: bool = false;

    fn schema() -> TypeSchema {
        let mut schema = TypeSchema::new(
            "Anneal::Directory",
            "A directory on the engine's host. The parent directory must exist. An existing \
             directory is a conflict unless `adopt` is true. A non-empty directory is only \
             deleted if `force` is true. Changing `path` replaces the directory.",
        );
        schema.properties = vec![
            PropertySchema::new(
                "force",
                &[Kind::Boolean],
                "Delete the directory even if it is not empty, including its contents.",
            )
            .default(false),
            PropertySchema::new(
                "adopt",
                &[Kind::Boolean],
                "Adopt the directory if it already exists.",
            )
            .default(false),
        ];
        schema.attributes = vec![AttributeSchema::new(
            "path",
            Kind::String,
            "The absolute path of the directory.",
        )];
        schema
    }

    fn parse(properties: &Values, placement: Placement) -> Result<Self, Failure> {
        Ok(Self {
            place: placement,
            force: boolean(properties, "force", false)?,
            adopt: boolean(properties, "adopt", false)?,
        })
    }

    fn placement(&self) -> &Placement {
        &self.place
    }

    fn placement_mut(&mut self) -> &mut Placement {
        &mut self.place
    }

    fn adopts_existing(&self) -> bool {
        self.adopt
    }

    fn compare(&self, properties: &Values, comparison: &mut Comparison<'_>) -> Result<(), Failure> {
        comparison.property("force", OnChange::InPlace, || {
            Ok(boolean(properties, "force", false)? != self.force)
        })?;
        comparison.property("adopt", OnChange::InPlace, || {
            Ok(boolean(properties, "adopt", false)? != self.adopt)
        })
    }

    fn create_at(&self, at: &Path) -> io::Result<fs::File> {
        DirBuilder::new().mode(0o700).create(at)?;
        Ok(openat(CWD, at, OPEN_DIR, Mode::empty())?.into())
    }

    fn diff_content(
        &self,
        _: &mut OpenedObject,
        _: &mut ObjectState,
    ) -> io::Result<Option<PropertyDifference>> {
        Ok(None)
    }

    fn remove(ctx: &CallContext, path: &Path, known: Option<&Self>) -> Result<bool, Failure> {
        match PinnedPath::new(path).and_then(fs::remove_dir) {
            Ok(()) => Ok(true),
            Err(error) if is_not_found(&error) => Ok(false),
            Err(error) if error.kind() != io::ErrorKind::DirectoryNotEmpty => {
                Err(error_before_effect("cannot delete", path, &error))
            }
            Err(_) if known.is_some_and(|known| known.force) => {
                check_deletable(ctx, path)?;
                let dir = PinnedPath::new(path)
                    .and_then(|path| Ok(openat(CWD, &*path, OPEN_DIR, Mode::empty())?))
                    .map_err(|error| error_before_effect("cannot open", path, &error))?;
                remove_all_in(ctx, &dir, path)?;
                PinnedPath::new(path)
                    .and_then(fs::remove_dir)
                    .map(|()| true)
                    .map_err(|error| error_with_unknown_outcome("cannot delete", path, &error))
            }
            Err(_) => Err(not_empty_error(path)),
        }
    }

    fn is_kind(opened: &OpenedObject) -> bool {
        opened.is_dir
    }
}

/// Recursively deletes the contents of a directory.
///
/// Checks the lease before each entry, so that deleting a large tree stops when the lease expires.
/// The directory keeps its ownership tag, and the next attempt resumes. Uses directory handles
/// instead of paths, so that symbolic links are never followed, even if a link replaces a directory
/// concurrently.
fn remove_all_in(ctx: &CallContext, dir: &impl AsFd, path: &Path) -> Result<(), Failure> {
    let failed =
        |error: Errno| error_with_unknown_outcome("cannot recursively delete", path, &error.into());
    for entry in Dir::read_from(dir).map_err(failed)? {
        if !ctx.may_act() {
            let expired = expired_error();
            return Err(Failure::unknown_outcome(expired.class, expired.message));
        }
        let entry = entry.map_err(failed)?;
        let name = entry.file_name();
        if [&b"."[..], b".."].contains(&name.to_bytes()) {
            continue;
        }
        match unlinkat(dir, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => continue,
            Err(Errno::ISDIR | Errno::PERM) => {}
            Err(error) => return Err(failed(error)),
        }
        if is_mounted(dir, name) {
            return Err(mount_point_error(
                &path.join(OsStr::from_bytes(name.to_bytes())),
            ));
        }
        let inner = openat(dir, name, OPEN_DIR, Mode::empty()).map_err(failed)?;
        remove_all_in(ctx, &inner, &path.join(OsStr::from_bytes(name.to_bytes())))?;
        unlinkat(dir, name, AtFlags::REMOVEDIR).map_err(failed)?;
    }
    Ok(())
}

fn not_empty_error(path: &Path) -> Failure {
    let first = PinnedPath::directory(path)
        .and_then(fs::read_dir)
        .ok()
        .and_then(|mut entries| entries.next()?.ok());
    let example = first.map(|entry| format!(" (contains {})", entry.file_name().to_string_lossy()));
    let message = format!(
        "cannot delete {}: the directory is not empty{}",
        path.display(),
        example.unwrap_or_default()
    );
    Failure::nothing_done(FailureClass::Transient, message)
}
