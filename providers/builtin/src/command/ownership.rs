//! Determines who owns the object found by `read`. An instance may update or delete only objects
//! that it is known to own.
//!
//! `read` does not report who created an object, so the provider also runs `read` before `create`.
//! The instance owns the object only if it was absent at that point. The result is recorded before
//! `create` starts, so that a later probe can use it.
//!
//! The object of a failed `create` is tainted, but only the ownership tag that `read` prints lets
//! Anneal delete it unasked. `read` can miss an object during an outage, and `create` then fails
//! precisely because the object exists.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::actions::physical_id_of;
use super::spec::CommandSpec;
use super::{CommandProvider, FAILURE_MARKERS, RECORDS};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::failure::{Failure, FailureClass, FailureEffect};
use anneal_provider_core::guard::CommandExit;
use anneal_provider_core::host_lock::HostLock;
use anneal_provider_core::read_values::{digest, to_private};
use anneal_provider_core::request::{Applied, ObjectState, Prior, Values};
use anneal_provider_core::sandbox::{RunIdentity, Sandbox};
use anneal_provider_core::wait::ensure_active;

/// Polling interval while a concurrent create holds the lock.
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The attribute in which `read` can print the `ANNEAL_INSTANCE_ID` that `create` stored in the
/// object.
const OWNER_ATTRIBUTE: &str = "anneal_instance_id";

pub(super) const OLD_ENVIRONMENT: &str = "The command ran with the previous `environment`, because \
    `update` failed with the new one. Apply until `update` succeeds, or delete the object by hand \
    and end its failed deletion with `anneal resource resolve --absent`";

/// Parts of the stack traces of Python, Node.js, Java and Ruby, which all exit with 1 on a crash.
const CRASH_MARKERS: [&str; 4] = ["\n  File \"", "\n    at ", "\n\tat ", "\n\tfrom "];

/// The result of running the `read` command.
pub(super) enum ReadOutcome {
    Exists(Values),
    Absent,
    /// The `read` command did not show whether the object exists. The command was killed, or exited
    /// with a code other than 0 (exists) or 1 (absent).
    Inconclusive(Failure),
}

/// Before running a resource's `create` command, the provider runs its `read` command to see
/// whether the object already exists. This enum says how to proceed.
pub(super) enum CreateCheck {
    /// Run the `create` command.
    Run(Before),
    /// Skip the `create` command, and return this result to the engine instead, for example a
    /// conflict with an existing object.
    Skip(Applied),
    /// The object already exists and `adopt` is set. Holds the attributes printed by `read`.
    Adopt(Values),
}

/// What `read` showed about the object just before `create` ran.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Before {
    Absent,
    /// The resource has no `read`, or a `read` that works only after `create`.
    Unknown,
    /// An earlier instance of the resource, which had no `delete` command, left the object.
    Present,
}

/// Whether an object that `read` finds after an interrupted `create` belongs to this instance.
pub(super) enum ObjectOwnership {
    Ours,
    Foreign,
    Unknown,
}

/// Converts the `failure` of the `read` that precedes `create`. The result is retried, which repeats
/// only the `read`.
pub(super) fn unknown_existence(failure: Failure) -> Failure {
    let message = format!(
        "{failure}\n`create` was not run, because the object may exist. If `read` works only after \
         `create`, set `read_needs_create: true`"
    );
    Failure::nothing_done(FailureClass::Transient, message)
}

impl CommandProvider {
    /// Runs `read` to decide whether to create the object, adopt it or report a conflict.
    pub(super) async fn check_before_create(
        &self,
        ctx: &CallContext,
        spec: &CommandSpec,
    ) -> Result<CreateCheck, Failure> {
        if spec.effective_read().is_none() {
            return Ok(CreateCheck::Run(Before::Unknown));
        }
        let printed = match self.run_read(ctx, spec, Prior::default()).await {
            Ok(ReadOutcome::Absent) => return Ok(CreateCheck::Run(Before::Absent)),
            Ok(ReadOutcome::Exists(printed)) => printed,
            Err(failure) if failure.class != FailureClass::Permanent => {
                return Err(Failure::nothing_done(failure.class, failure.message));
            }
            // `read` has reported no object. Only the record of an earlier attempt, which had other
            // credentials, casts doubt on that, and no retry would remove the doubt.
            Ok(ReadOutcome::Inconclusive(failure))
                if failure.verdict == FailureEffect::CannotTell =>
            {
                return Ok(CreateCheck::Run(Before::Unknown));
            }
            Ok(ReadOutcome::Inconclusive(_)) | Err(_) if spec.reads_only_after_create() => {
                return Ok(CreateCheck::Run(Before::Unknown));
            }
            Ok(ReadOutcome::Inconclusive(failure)) | Err(failure) => {
                return Err(unknown_existence(failure));
            }
        };
        let id = physical_id_of(&printed).unwrap_or_else(|| ctx.idempotency_key.clone());
        let attempt = RECORDS.load::<CommandSpec>(ctx)?;
        if let Some(attempt) = attempt.filter(|attempt| attempt.ours == Some(true)) {
            let message = "an earlier `create` failed, and `read` now finds an object";
            let failure = Failure::nothing_done(FailureClass::Transient, message);
            let object = attempt.to_object(id, printed.clone());
            return Err(found_after_failed_create(
                ctx,
                (&attempt, Before::Absent),
                &printed,
                object,
                failure,
            ));
        }
        if spec.adopt {
            return Ok(CreateCheck::Adopt(printed));
        }
        let id = match last_object(ctx, spec)? {
            Some(LastObject { physical_id: None }) => return Ok(CreateCheck::Run(Before::Present)),
            // The existing object belongs to this resource's previous instance, which is being
            // replaced. Report a conflict with that object's physical id, so that the engine
            // deletes the old object first.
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

/// Returns whether the attributes that `read` printed name this instance as the object's owner.
fn is_tagged(ctx: &CallContext, printed: &Values) -> bool {
    (printed.get(OWNER_ATTRIBUTE)).is_some_and(|owner| *owner == ctx.instance_id)
}

/// Classifies the `failure` of a `create` command, after which `read` found an object and printed
/// the attributes `printed`.
///
/// The engine taints an object that is reported as left behind. Without proof of ownership, the
/// deletion of that object needs a user's consent.
pub(super) fn found_after_failed_create(
    ctx: &CallContext,
    (spec, before): (&CommandSpec, Before),
    printed: &Values,
    object: ObjectState,
    failure: Failure,
) -> Failure {
    // Without a `delete` command, the cleanup destroys nothing and only lets `create` run again.
    if is_tagged(ctx, printed) || (before == Before::Absent && spec.delete.is_none()) {
        return Failure::left_behind(failure.class, object, failure.message);
    }
    if spec.delete.is_none() || before == Before::Present {
        RECORDS.remove(ctx);
        // The object does not show how far `create` has got.
        return spec.unless_idempotent(failure);
    }
    // A cluster that loses this result probes instead of tainting. Such a probe must not take the
    // object for a finished one.
    let unproven = CommandSpec {
        ours: Some(false),
        ..spec.clone()
    };
    if RECORDS.save(ctx, &unproven).is_err() {
        // The probe would claim the object because of the outdated record.
        RECORDS.remove(ctx);
    }
    let message = format!(
        "{}\nNothing was deleted: `read` now finds an object, which may be incomplete or may have \
         existed before",
        failure.message
    );
    if let Some(progress) = &ctx.progress {
        progress.leftover_is_unproven();
    }
    Failure::left_behind(failure.class, object, message)
}

/// Returns whether `errors` is the stack trace of anything but an exception that says "not found".
fn is_crash(errors: &str) -> bool {
    let is_not_found = |line: &str| {
        [
            "NotFound",
            "NoSuch",
            "ENOENT",
            "Not Found",
            "AssertionError",
        ]
        .iter()
        .any(|word| line.contains(word))
            && !line.contains("ModuleNotFound")
            && !line.contains("ClassNotFound")
    };
    let mut messages = errors.lines().filter(|line| !line.starts_with([' ', '\t']));
    CRASH_MARKERS.iter().any(|marker| errors.contains(marker)) && !messages.any(is_not_found)
}

/// Decides whether exit code 1 from the `read` command really means that the object is absent.
///
/// Programs such as `test` and `cat` also exit with 1 if they lack permissions or credentials.
/// Trusting the code in that case would make Anneal recreate or stop tracking an existing object.
pub(super) fn confirm_absence(
    ctx: &CallContext,
    prior: Prior<'_>,
    ended: &CommandExit,
) -> Result<ReadOutcome, Failure> {
    let sandbox = Sandbox::current();
    let errors = ended.error_tail.trim_end();
    if sandbox.has_user() && errors.to_ascii_lowercase().contains("permission denied") {
        let message = format!(
            "the `read` command ran as the namespace's Unix user and was denied access: {errors}"
        );
        let failure = Failure::nothing_done(FailureClass::Transient, message);
        return Ok(ReadOutcome::Inconclusive(failure));
    }
    // Only a drift check has the token 0, and only its result leads to a create without a plan.
    if ctx.fencing_token == 0 && !prior.private.is_empty() && is_crash(errors) {
        let message = format!(
            "the `read` command crashed; to report a missing object, exit with 1 without a stack \
             trace: {errors}"
        );
        let failure = Failure::nothing_done(FailureClass::Transient, message);
        return Ok(ReadOutcome::Inconclusive(failure));
    }
    let stored = CommandSpec::from_prior_or_host(ctx, prior)?;
    if stored.as_ref().is_some_and(|stored| stored.may_be_outdated) {
        let message =
            format!("`read` found no object, but may have lost access. {OLD_ENVIRONMENT}");
        return Ok(ReadOutcome::Inconclusive(Failure::cannot_tell(message)));
    }
    if stored.is_some_and(|stored| stored.has_new_credentials()) {
        return Ok(ReadOutcome::Inconclusive(Failure::cannot_tell(
            "`read` found no object, but may have lost access: the namespace's Unix user, its \
             environment or a secret has changed since the object was created. If the object \
             still exists, undo that change. Otherwise, have it recreated with `anneal resource \
             mark`, or end a failed deletion with `anneal resource resolve --absent`",
        )));
    }
    Ok(ReadOutcome::Absent)
}

/// Takes a host-wide lock, so that resources with the same `read` command are created one at a
/// time.
///
/// Without the lock, two resources could both see that the object is absent and run `create`. The
/// resource whose command fails would then mistake the other's object for its own.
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

/// Decides whether an existing object belongs to this instance, after its `create` command was
/// interrupted with an unknown outcome. `printed` holds the attributes that `read` printed.
pub(super) fn determine_ownership(
    ctx: &CallContext,
    spec: &CommandSpec,
    printed: &Values,
) -> Result<ObjectOwnership, Failure> {
    let attempt = RECORDS.load::<CommandSpec>(ctx)?;
    Ok(match attempt.map(|attempt| attempt.ours) {
        _ if spec.adopt || is_tagged(ctx, printed) => ObjectOwnership::Ours,
        // `Some(Some(true))`: the object did not exist before `create` ran, so `create` produced
        // it.
        //
        // `Some(None)`: the record is from Anneal's first release, which had no `ours` field. Keep
        // that release's behavior, which was to always claim the object.
        Some(None | Some(true)) if !FAILURE_MARKERS.exists(ctx)? => ObjectOwnership::Ours,
        // The interrupted call ran on this host, and would have saved a record before running
        // `create`. No record exists, so `create` never started and cannot have produced this
        // object.
        None if ctx.host_bound => ObjectOwnership::Foreign,
        // The object's origin is uncertain. Treat the object as ours anyway if the resource has no
        // `delete` command, because Anneal can then never delete it.
        _ if spec.delete.is_none() => ObjectOwnership::Ours,
        _ => ObjectOwnership::Unknown,
    })
}

/// Records that an interrupted `create` command created no object, or none that is provably its
/// own. From then on, only an ownership tag lets this instance claim an object.
pub(super) fn withdraw_claim(ctx: &CallContext) -> Result<(), Failure> {
    let attempt = RECORDS.load::<CommandSpec>(ctx)?;
    if let Some(mut attempt) = attempt.filter(|attempt| attempt.ours == Some(true)) {
        attempt.ours = Some(false);
        // Ignore a write error. The next probe that finds no object writes the record again.
        let _ = RECORDS.save(ctx, &attempt);
    }
    Ok(())
}

/// Identifies the object that a resource most recently owned, so that a new instance of the
/// resource can recognize the object. Stored on this host, once for each combination of resource
/// and `read` command.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct LastObject {
    /// The id of the object that the resource owns. `None` marks an object that no longer has an
    /// owner, which happens when a resource without a `delete` command is removed.
    physical_id: Option<String>,
}

/// Returns the name under which this host stores the resource's `LastObject` record. The name does
/// not depend on the instance id, so that a replacement instance finds the same record.
fn last_object_key(ctx: &CallContext, spec: &CommandSpec) -> String {
    let cluster = ctx.instance_id.rsplit_once('-').map(|(cluster, _)| cluster);
    let identity = (cluster, &*ctx.stack, &*ctx.resource, &spec.read);
    let key = format!("last {}", digest(&to_private(&identity)));
    match Sandbox::current().identity() {
        // Another namespace on this host may use the same stack name, resource name and command for
        // a different object. Add the namespace's Unix user id to keep the records apart.
        Some(RunIdentity::User { uid, .. }) => format!("{key} {uid}"),
        _ => key,
    }
}

fn last_object(ctx: &CallContext, spec: &CommandSpec) -> Result<Option<LastObject>, Failure> {
    RECORDS.load_as(ctx, &last_object_key(ctx, spec))
}

/// Saves the physical id of the resource's current object on this host. If the resource is replaced
/// later, the new instance can then tell that the existing object belongs to the old instance.
pub(super) fn record_owner(ctx: &CallContext, spec: &CommandSpec, physical_id: &str) {
    if spec.effective_read().is_some() {
        let physical_id = Some(physical_id.to_owned());
        // A failed write is safe to ignore. At worst, the resource's next instance does not
        // recognize the object, and reports a conflict that explains how to proceed.
        let _ = RECORDS.save_as(
            ctx,
            &last_object_key(ctx, spec),
            &LastObject { physical_id },
        );
    }
}

/// Records on this host that a deleted instance no longer owns its object. If the resource has no
/// `delete` command, the object still exists, and is marked as reusable in case the resource is
/// created again.
pub(super) fn release_ownership(ctx: &CallContext, spec: &CommandSpec, physical_id: Option<&str>) {
    let Ok(last) = last_object(ctx, spec) else {
        // Leave an unreadable `LastObject` record unchanged. The next call that needs the record
        // reports the error.
        return;
    };
    let found = last.and_then(|last| last.physical_id);
    if spec.effective_read().is_none() || (found.is_some() && found.as_deref() != physical_id) {
        // Nothing to release. Either the resource has no usable `read` command and so keeps no
        // `LastObject` record, or a replacement has already overwritten the record with its own id.
        return;
    }
    let name = last_object_key(ctx, spec);
    if spec.delete.is_some() {
        return RECORDS.remove_as(ctx, &name);
    }
    // Without a `delete` command, the object outlives this instance. Mark the object as reusable,
    // in case the resource is created again. If this write fails, a future create reports a
    // conflict instead of reusing the object.
    let _ = RECORDS.save_as(ctx, &name, &LastObject { physical_id: None });
}
