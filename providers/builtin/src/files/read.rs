//! Reads a file or directory, and compares it with its declaration.

use std::io;
use std::path::Path;

use serde_json::Value;

use super::fs_util::{as_id, error_before_effect, is_not_found};
use super::inspect::{PathEntry, inspect_path};
use super::mount::is_mount_point;
use super::named::{owner_at, record_identity, to_object_state};
use super::object::FsObject;
use super::tag::TagOwner;
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::{Failure, FailureClass};
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::request::{ObjectState, Observed, PropertyDifference};

/// Reads the file or directory at `path` for the resource instance in `ctx`. An object with another
/// owner counts as absent.
pub(super) fn owned<T: FsObject>(
    ctx: &CallContext,
    path: &Path,
    wanted: Option<T>,
) -> Result<Observed, Failure> {
    let owner = match owner_at(ctx, path)? {
        None => return Ok(Observed::absent()),
        Some(TagOwner::Other(instance)) => {
            return absent_because(format!(
                "the existing {} belongs to another resource (instance {instance})",
                T::NOUN
            ));
        }
        Some(TagOwner::Untagged) if !T::RECREATE_ON_CHANGE && !is_mount_point(path) => {
            return absent_because(format!(
                "the existing {} was not created by this resource",
                T::NOUN
            ));
        }
        Some(owner) => owner,
    };
    compare(path, wanted, &owner, &ctx.instance_id)
}

/// Reads the file or directory of a resource with an `external_id`. Ignores the ownership tag.
pub(super) fn external<T: FsObject>(wanted: T) -> Result<Observed, Failure> {
    let path = wanted.placement().path.clone();
    match inspect_path(&path) {
        Ok(PathEntry::Open(opened)) if T::is_kind(&opened) => {
            compare(&path, Some(wanted), &TagOwner::Ours, "")
        }
        Ok(_) => absent_because(format!("{} is not a {}", path.display(), T::NOUN)),
        Err(error) if is_not_found(&error) => Ok(Observed::absent()),
        Err(error) => Err(unreadable(&path, &error)),
    }
}

fn absent_because(reason: String) -> Result<Observed, Failure> {
    Ok(Observed::Absent {
        because: Some(reason),
    })
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure {
        class: FailureClass::Transient,
        ..error_before_effect("cannot read", path, error)
    }
}

/// Compares the object at `path` with `wanted`. `tag` is the expected ownership tag, used only to
/// report that the tag is missing.
fn compare<T: FsObject>(
    path: &Path,
    wanted: Option<T>,
    owner: &TagOwner,
    tag: &str,
) -> Result<Observed, Failure> {
    let failed = |error: io::Error| unreadable(path, &error);
    let (description, opened) = match inspect_path(path) {
        Err(error) if is_not_found(&error) => return Ok(Observed::absent()),
        entry => match entry.map_err(failed)? {
            PathEntry::Open(opened) if T::is_kind(&opened) => ("", Some(opened)),
            PathEntry::Open(opened) if opened.is_dir => ("a directory", None),
            PathEntry::Open(_) => ("a file", None),
            PathEntry::Other(description) => (description, None),
        },
    };
    let Some(mut wanted) = wanted.filter(|wanted| wanted.placement().path == path) else {
        // An object exists at this path, but its desired state is unknown, so no comparison is
        // possible. Reporting the object as absent would make Anneal replace it. Report it as
        // present with a dummy difference, which triggers an update.
        let found = ObjectState {
            physical_id: as_id(path),
            ..ObjectState::default()
        };
        let unknown = difference(
            PropertyPath::default(),
            Value::Null,
            "an existing object".into(),
        );
        return Ok(Observed::present(found, vec![unknown]));
    };
    let Some(mut opened) = opened else {
        if !T::RECREATE_ON_CHANGE {
            return absent_because(format!("{} is {description}", path.display()));
        }
        let kind = difference(PropertyPath::default(), T::NOUN.into(), description.into());
        return Ok(Observed::present(to_object_state(&wanted), vec![kind]));
    };
    if *owner == TagOwner::Ours {
        record_identity(&mut wanted, &opened);
    }
    let is_hidden_by_mount = *owner == TagOwner::Untagged && !T::RECREATE_ON_CHANGE;
    if !is_hidden_by_mount {
        wanted.placement_mut().limit_default_mode(opened.mode);
    }
    let mut object = to_object_state(&wanted);
    let content_difference = wanted
        .diff_content(&mut opened, &mut object)
        .map_err(failed)?;
    let mut differences: Vec<_> = content_difference.into_iter().collect();
    let octal = |mode: u32| Value::from(format!("{mode:04o}"));
    if is_hidden_by_mount {
        // An untagged directory gets this far only if it is a mount point. The mode and tag that
        // were read then belong to the mounted file system, not to the managed directory, so skip
        // comparing them.
        return Ok(Observed::present(object, differences));
    }
    if opened.mode != wanted.placement().mode {
        let (desired, found) = (octal(wanted.placement().mode), octal(opened.mode));
        differences.push(difference(PropertyPath::property("mode"), desired, found));
    }
    differences.extend(wanted.placement().accounts.differences(opened.owner_ids));
    if *owner != TagOwner::Ours {
        let desired = tag.into();
        differences.push(difference(
            PropertyPath::property("mark"),
            desired,
            "none".into(),
        ));
    }
    Ok(Observed::present(object, differences))
}

fn difference(path: PropertyPath, desired: Value, found: Value) -> PropertyDifference {
    PropertyDifference {
        path,
        desired,
        found,
    }
}
