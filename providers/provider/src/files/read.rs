//! Reads a file or directory, and compares it with its declaration.

use std::io;
use std::path::Path;

use serde_json::Value;

use super::mark::Owner;
use super::mount::is_mount_point;
use super::named::{made, owner, recognize};
use super::object::Object;
use super::place::{as_id, before_effect, is_nothing};
use super::seen::{Seen, see};
use crate::call::CallContext;
use crate::failure::{Failure, FailureClass};
use crate::path::PropertyPath;
use crate::request::{Made, Observed, PropertyDifference};

/// Reads the object of the calling instance. An object with another owner counts as absent.
pub(super) fn owned<T: Object>(
    ctx: &CallContext,
    path: &Path,
    wanted: Option<T>,
) -> Result<Observed, Failure> {
    let owner = match owner(ctx, path)? {
        None => return Ok(Observed::absent()),
        Some(Owner::Other(instance)) => {
            return because(format!(
                "the {} there belongs to instance {instance}",
                T::NOUN
            ));
        }
        Some(Owner::Nobody) if !T::REMADE && !is_mount_point(path) => {
            return because(format!(
                "the {} there is not the one that was made",
                T::NOUN
            ));
        }
        Some(owner) => owner,
    };
    compare(path, wanted, &owner, &ctx.instance_id)
}

/// Reads an object that `external_id` names, regardless of its ownership tag.
pub(super) fn external<T: Object>(wanted: T) -> Result<Observed, Failure> {
    let path = wanted.place().path.clone();
    match see(&path) {
        Ok(Seen::Open(there)) if T::is_kind(&there) => {
            compare(&path, Some(wanted), &Owner::Ours, "")
        }
        Ok(_) => because(format!("{} is not a {}", path.display(), T::NOUN)),
        Err(error) if is_nothing(&error) => Ok(Observed::absent()),
        Err(error) => Err(unreadable(&path, &error)),
    }
}

fn because(reason: String) -> Result<Observed, Failure> {
    Ok(Observed::Absent {
        because: Some(reason),
    })
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure {
        class: FailureClass::Transient,
        ..before_effect("read", path, error)
    }
}

/// Compares the object at `path` with `wanted`. `tag` is reported if the ownership tag is missing.
fn compare<T: Object>(
    path: &Path,
    wanted: Option<T>,
    owner: &Owner,
    tag: &str,
) -> Result<Observed, Failure> {
    let failed = |error: io::Error| unreadable(path, &error);
    let (what, there) = match see(path) {
        Err(error) if is_nothing(&error) => return Ok(Observed::absent()),
        seen => match seen.map_err(failed)? {
            Seen::Open(there) if T::is_kind(&there) => ("", Some(there)),
            Seen::Open(there) if there.is_dir => ("a directory", None),
            Seen::Open(_) => ("a file", None),
            Seen::Other(what) => (what, None),
        },
    };
    let Some(mut wanted) = wanted.filter(|wanted| wanted.place().path == path) else {
        // Nobody knows what it should be; that is no reason to replace it, an update follows.
        let found = Made {
            physical_id: as_id(path),
            ..Made::default()
        };
        let unknown = difference(PropertyPath::default(), Value::Null, "something".into());
        return Ok(Observed::present(found, vec![unknown]));
    };
    let Some(mut there) = there else {
        if !T::REMADE {
            return because(format!("{} is {what}", path.display()));
        }
        let kind = difference(PropertyPath::default(), T::NOUN.into(), what.into());
        return Ok(Observed::present(made(&wanted), vec![kind]));
    };
    if *owner == Owner::Ours {
        recognize(&mut wanted, &there);
    }
    let mut made = made(&wanted);
    let examined = wanted.examine(&mut there, &mut made).map_err(failed)?;
    let mut differences: Vec<_> = examined.into_iter().collect();
    let octal = |mode: u32| Value::from(format!("{mode:04o}"));
    if *owner == Owner::Nobody && !T::REMADE {
        // A file system that is mounted over it has a mode and a mark of its own.
        return Ok(Observed::present(made, differences));
    }
    if there.mode != wanted.place().mode {
        let (desired, found) = (octal(wanted.place().mode), octal(there.mode));
        differences.push(difference(PropertyPath::property("mode"), desired, found));
    }
    differences.extend(wanted.place().accounts.differences(there.holders));
    if *owner != Owner::Ours {
        let desired = tag.into();
        differences.push(difference(
            PropertyPath::property("mark"),
            desired,
            "none".into(),
        ));
    }
    Ok(Observed::present(made, differences))
}

fn difference(path: PropertyPath, desired: Value, found: Value) -> PropertyDifference {
    PropertyDifference {
        path,
        desired,
        found,
    }
}
