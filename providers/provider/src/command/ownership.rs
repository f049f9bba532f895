//! Determines who owns the object found by `read`. An instance may update or delete only objects
//! that it is known to own.
//!
//! `read` does not report who created an object, so the provider also runs `read` before `create`.
//! The instance owns the object only if it was absent at that point. The result is recorded before
//! `create` starts, so that a later probe can use it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::actions::physical_id_of;
use super::spec::CommandSpec;
use super::{CommandProvider, RECORDS};
use crate::call::CallContext;
use crate::failure::{Failure, FailureClass};
use crate::guard::CommandExit;
use crate::host_lock::HostLock;
use crate::read_values::{digest, to_private};
use crate::request::{Applied, Prior, Values};
use crate::sandbox::{RunIdentity, Sandbox};
use crate::wait::ensure_active;

/// Polling interval while a concurrent create holds the lock.
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The result of running the `read` command.
pub(super) enum ReadOutcome {
    Exists(Values),
    Absent,
    /// The command exited with neither 0 nor 1, or was killed.
    Inconclusive(Failure),
}

/// The action to take, based on the `read` that runs before a create.
pub(super) enum CreateCheck {
    /// Run the `create` command. `ours` is `true` if `read` confirmed that the object does not
    /// exist yet. Any object found later then belongs to this instance.
    Run { ours: bool },
    /// Do not run the create, and return this result.
    Skip(Applied),
    /// The object already exists and `adopt` is set. Holds the attributes printed by `read`.
    Adopt(Values),
}

/// Whether an object that `read` finds after an interrupted `create` belongs to this instance.
pub(super) enum ObjectOwnership {
    Ours,
    Foreign,
    Unknown,
}

impl CommandProvider {
    /// Runs `read` to decide whether to create the object, adopt it or report a conflict.
    pub(super) async fn check_before_create(
        &self,
        ctx: &CallContext,
        spec: &CommandSpec,
    ) -> Result<CreateCheck, Failure> {
        if spec.effective_read().is_none() {
            return Ok(CreateCheck::Run { ours: false });
        }
        let printed = match self.run_read(ctx, spec, Prior::default()).await {
            Ok(ReadOutcome::Absent) => return Ok(CreateCheck::Run { ours: true }),
            Ok(ReadOutcome::Exists(printed)) => printed,
            // Some `read` commands only work after `create` has run, because they depend on its
            // output.
            Ok(ReadOutcome::Inconclusive(_)) => return Ok(CreateCheck::Run { ours: false }),
            Err(failure) if failure.class == FailureClass::Permanent => {
                return Ok(CreateCheck::Run { ours: false });
            }
            Err(failure) => return Err(Failure::nothing_done(failure.class, failure.message)),
        };
        let id = physical_id_of(&printed).unwrap_or_else(|| ctx.idempotency_key.clone());
        let attempt = RECORDS.load::<CommandSpec>(ctx)?;
        if let Some(attempt) = attempt.filter(|attempt| attempt.ours == Some(true)) {
            let message = "an earlier attempt left a partially created object, which will be deleted \
             before the retry";
            let object = attempt.to_object(id, printed);
            return Err(Failure::left_behind(
                FailureClass::Transient,
                object,
                message,
            ));
        }
        if spec.adopt {
            return Ok(CreateCheck::Adopt(printed));
        }
        let id = match last_object(ctx, spec)? {
            Some(LastObject { physical_id: None }) => return Ok(CreateCheck::Run { ours: false }),
            // The object belongs to the instance being replaced. Report that instance's id, so that
            // the engine deletes the old object first.
            Some(LastObject {
                physical_id: Some(holder),
            }) => holder,
            None => id,
        };
        let message = "`read` found an existing object that this resource did not create, so `create` was \
         not run. Remove the object, or set `adopt: true` to adopt it (it will then be \
         deleted with the resource)";
        Ok(CreateCheck::Skip(Applied::Conflict {
            physical_id: id,
            message: message.to_owned(),
        }))
    }
}

/// Interprets a `read` that exited with 1. Programs such as `test` and `cat` use the same code when
/// they lack permissions or credentials, and a false absence would recreate or forget the object.
pub(super) fn confirm_absence(
    ctx: &CallContext,
    prior: Prior<'_>,
    ended: &CommandExit,
) -> Result<ReadOutcome, Failure> {
    let sandbox = Sandbox::current();
    let errors = ended.error_tail.trim_end();
    if sandbox.has_user() && errors.to_ascii_lowercase().contains("permission denied") {
        let message = format!("`read` lacks a permission as the namespace's user: {errors}");
        let failure = Failure::nothing_done(FailureClass::Transient, message);
        return Ok(ReadOutcome::Inconclusive(failure));
    }
    let stored = CommandSpec::from_prior_or_host(ctx, prior)?;
    if stored.is_some_and(|stored| stored.has_new_credentials()) {
        return Ok(ReadOutcome::Inconclusive(Failure::cannot_tell(
            "`read` found no object, but the namespace's Unix user, its environment or a secret \
             has changed since the object was created. Restore the namespace's access. If the \
             object is gone, replace it with `anneal resource mark`, and end a failed deletion \
             with `anneal resource resolve --absent`",
        )));
    }
    Ok(ReadOutcome::Absent)
}

/// Takes a host-wide lock that serializes creates with the same `read` command. Without the lock,
/// two creates could both find the object absent, and the create that fails would claim the other's
/// object.
pub(super) async fn lock_for_create(
    ctx: &CallContext,
    spec: &CommandSpec,
) -> Result<Option<HostLock>, Failure> {
    let Some(read) = spec.effective_read() else {
        return Ok(None);
    };
    let read_inputs = to_private(&(read, &spec.environment, &spec.working_directory));
    let name = format!("look-{}", &digest(&read_inputs)[..32]);
    let path = ctx.host_dir.join("locks").join(name);
    loop {
        ensure_active(ctx)?;
        let lock = HostLock::try_take(&path).map_err(|error| {
            let message = format!("cannot lock {}: {error}", path.display());
            Failure::nothing_done(FailureClass::Transient, message)
        })?;
        if lock.is_some() {
            return Ok(lock);
        }
        tokio::time::sleep(LOCK_POLL_INTERVAL).await;
    }
}

/// Determines the owner of an object found after a lost create.
pub(super) fn determine_ownership(
    ctx: &CallContext,
    spec: &CommandSpec,
) -> Result<ObjectOwnership, Failure> {
    let attempt = RECORDS.load::<CommandSpec>(ctx)?;
    Ok(match attempt.map(|attempt| attempt.ours) {
        _ if spec.adopt => ObjectOwnership::Ours,
        // `Some(Some(true))`: the object was absent before the create, so this instance created it.
        // `Some(None)`: Anneal's first release wrote the record and did not track ownership. That
        // release claimed any object found after an interrupted create, so do the same.
        Some(None | Some(true)) => ObjectOwnership::Ours,
        // A record is written on the host before `create` runs. This host has none, so `create`
        // never started and cannot have produced the object.
        None if ctx.host_bound => ObjectOwnership::Foreign,
        // Claiming the object is harmless if the resource has no `delete` command.
        _ if spec.delete.is_none() => ObjectOwnership::Ours,
        None | Some(Some(false)) => ObjectOwnership::Unknown,
    })
}

/// Records that a probe found no object, so that an object that appears later is not attributed to
/// the lost create.
pub(super) fn record_absence(ctx: &CallContext) -> Result<(), Failure> {
    let attempt = RECORDS.load::<CommandSpec>(ctx)?;
    if let Some(mut attempt) = attempt.filter(|attempt| attempt.ours == Some(true)) {
        attempt.ours = Some(false);
        // Ignore a write error. The next probe that finds no object writes the record again.
        let _ = RECORDS.save(ctx, &attempt);
    }
    Ok(())
}

/// Records the object that a resource last owned. Stored per resource and `read` command.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct LastObject {
    /// `None` if the object outlived its instance because the resource has no `delete` command.
    physical_id: Option<String>,
}

/// Returns the key of the `LastObject` record. The key omits the instance id, because the record
/// outlives the instance.
fn last_object_key(ctx: &CallContext, spec: &CommandSpec) -> String {
    let cluster = ctx.instance_id.rsplit_once('-').map(|(cluster, _)| cluster);
    let identity = (cluster, &*ctx.stack, &*ctx.resource, &spec.read);
    let key = format!("last {}", digest(&to_private(&identity)));
    match Sandbox::current().identity() {
        // Include the namespace's Unix user in the key. Another team may use the same stack name,
        // resource name and command for a different object.
        Some(RunIdentity::User { uid, .. }) => format!("{key} {uid}"),
        _ => key,
    }
}

fn last_object(ctx: &CallContext, spec: &CommandSpec) -> Result<Option<LastObject>, Failure> {
    RECORDS.load_as(ctx, &last_object_key(ctx, spec))
}

/// Records that the resource owns this object, so that a replacement instance can identify its
/// predecessor.
pub(super) fn record_owner(ctx: &CallContext, spec: &CommandSpec, physical_id: &str) {
    if spec.effective_read().is_some() {
        let physical_id = Some(physical_id.to_owned());
        // Ignore a write error. Without the record, the resource's next instance does not recognize
        // the object and reports a conflict, whose message explains how to proceed.
        let _ = RECORDS.save_as(
            ctx,
            &last_object_key(ctx, spec),
            &LastObject { physical_id },
        );
    }
}

/// Updates the `LastObject` record after an instance is deleted. Without a `delete` command the
/// object remains, and the resource's next instance may reuse it.
pub(super) fn release_ownership(ctx: &CallContext, spec: &CommandSpec, physical_id: Option<&str>) {
    let Ok(last) = last_object(ctx, spec) else {
        // Leave an unreadable `LastObject` record unchanged. The next call that needs the record
        // reports the error.
        return;
    };
    let found = last.and_then(|last| last.physical_id);
    if spec.effective_read().is_none() || (found.is_some() && found.as_deref() != physical_id) {
        // Leave the record alone. Either the resource has no usable `read` command, so ownership is
        // not tracked, or the record already names the object of a replacement instance.
        return;
    }
    let name = last_object_key(ctx, spec);
    if spec.delete.is_some() {
        return RECORDS.remove_as(ctx, &name);
    }
    // Without a `delete` command, the object outlives this instance. Record that fact, so that the
    // object can be reused if the resource is created again. If this write fails, that create
    // reports a conflict with the existing object.
    let _ = RECORDS.save_as(ctx, &name, &LastObject { physical_id: None });
}
