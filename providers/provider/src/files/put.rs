//! Preparing an object beside its place, marking it, and putting it there, so that nobody ever sees half of it, or
//! all of it without its mark.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::mark::Marks;
use super::object::{Object, Place};
use super::place::{
    before_effect, out_of_time, preparation, put_exclusively, sync_parent, without_verdict,
};
use super::seen::Identity;
use crate::call::CallContext;
use crate::failure::Failure;
use crate::instance_record::InstanceRecords;

const RECORDS: InstanceRecords = InstanceRecords { kind: "files" };

/// Where an instance's object is to be, and who began last to put it there. Without it a lost create could only be
/// found by somebody who still knows its path, and what it prepared only by searching the directory.
#[derive(Debug, Serialize, Deserialize)]
struct Begun {
    path: PathBuf,
    fencing_token: u64,
}

/// The path of what an instance has, or began to make, on this host.
pub(super) fn begun_at(ctx: &CallContext) -> Result<Option<PathBuf>, Failure> {
    let begun = RECORDS.recall::<Begun>(ctx)?;
    Ok(begun.map(|begun| begun.path))
}

/// The path at which another instance created its object, if this host has a readable record.
pub(super) fn begun_by(ctx: &CallContext, instance_id: &str) -> Option<PathBuf> {
    let begun = RECORDS.recall_as::<Begun>(ctx, instance_id).ok()??;
    Some(begun.path)
}

/// The instance has nothing on this host any more.
pub(super) fn forget(ctx: &CallContext) {
    // What was prepared can't be found without its record.
    if sweep(ctx).is_ok() {
        RECORDS.forget(ctx);
    }
}

/// Makes the object whole and puts it in its place. False if that was to be `exclusive` and something is there.
pub(super) fn put<T: Object>(
    ctx: &CallContext,
    wanted: &mut T,
    exclusive: bool,
) -> Result<bool, Failure> {
    let path = &wanted.place().path.clone();
    if !ctx.may_act() {
        return Err(out_of_time());
    }
    sweep(ctx)?;
    RECORDS.remember(
        ctx,
        &Begun {
            path: path.clone(),
            fencing_token: ctx.fencing_token,
        },
    )?;
    let prepared = preparation(path, &ctx.instance_id, ctx.fencing_token);
    let made = prepare(ctx, wanted, &prepared);
    let made = made.map_err(|error| before_effect("make", path, &error));
    let placed = made.and_then(|object| {
        if !ctx.may_act() {
            return Err(out_of_time());
        }
        let placed = if exclusive {
            put_exclusively(&prepared, path)
        } else {
            fs::rename(&prepared, path).map(|()| true)
        };
        let placed = placed.map_err(|error| before_effect("put in place", path, &error))?;
        Ok(placed.then_some(object))
    });
    let Ok(Some(object)) = placed else {
        remove(&prepared);
        return placed.map(|_| false);
    };
    sync_parent(path).map_err(|error| without_verdict("make durable", path, &error))?;
    wanted.place_mut().object = Some(object);
    Ok(true)
}

fn prepare<T: Object>(ctx: &CallContext, wanted: &T, prepared: &Path) -> io::Result<Identity> {
    let place = wanted.place();
    let object = wanted.make(prepared)?;
    Marks::of(ctx).put(&object, &place.path, &ctx.instance_id)?;
    if let Some((owner, group)) = holders_of_own(place) {
        // Only root can give files away; what another engine has made is its own anyway.
        let _ = fchown(&object, None, Some(group));
        let _ = fchown(&object, Some(owner), None);
    }
    place.accounts.give(&object)?;
    // Last, since a file that is given away loses some of its mode.
    object.set_permissions(Permissions::from_mode(place.mode))?;
    object.sync_all()?;
    Ok(Identity::of(&object.metadata()?))
}

/// Whom our own object belongs to that is there now. Others may have given it away, and its successor stays theirs. Its mark
/// proves nothing here: whoever may write beside it could copy that, and would be given what is in the successor.
fn holders_of_own(place: &Place) -> Option<(u32, u32)> {
    let there = fs::symlink_metadata(&place.path).ok()?;
    let is_own = place.object == Some(Identity::of(&there));
    is_own.then(|| (there.uid(), there.gid()))
}

/// Removes what the last attempt of this instance prepared and did not put in place.
fn sweep(ctx: &CallContext) -> Result<(), Failure> {
    if let Some(begun) = RECORDS.recall::<Begun>(ctx)? {
        remove(&preparation(
            &begun.path,
            &ctx.instance_id,
            begun.fencing_token,
        ));
    }
    Ok(())
}

/// What can't be removed now is swept by the next action; it is not what was asked for.
fn remove(prepared: &Path) {
    let _ = fs::remove_file(prepared).or_else(|_| fs::remove_dir(prepared));
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use anneal_seal::Seals;
    use tokio::sync::watch;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::call::BootTime;

    #[test]
    fn what_a_lost_attempt_prepared_is_removed_by_the_next() {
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
        let prepared = |token| preparation(&path, "c-1", token);
        fs::write(prepared(7), "half of it").unwrap();
        fs::write(prepared(8), "another's").unwrap();
        let begun = Begun {
            path: path.clone(),
            fencing_token: 7,
        };
        RECORDS.remember(&ctx, &begun).unwrap();
        sweep(&ctx).unwrap();
        assert!(!prepared(7).exists() && prepared(8).exists());
        assert_eq!(begun_at(&ctx), Ok(Some(path)));
    }
}
