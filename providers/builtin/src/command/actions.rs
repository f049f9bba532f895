//! Runs the `create`, `read`, `update` and `delete` commands and interprets their output.

use std::time::Duration;

use serde_json::Value;

use super::edited_delete::{DeleteEdit, EDIT_UNUSED};
use super::ownership::{
    Before, CreateCheck, OLD_ENVIRONMENT, ReadOutcome, confirm_absence, found_after_failed_create,
    lock_for_create, record_owner, release_ownership,
};
use super::schema::{ENDED_ATTRIBUTE, on_change};
use super::spec::CommandSpec;
use super::{CommandProvider, FAILURE_MARKERS, RECORDS};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::command_log::CommandLog;
use anneal_provider_core::failure::{Failure, FailureClass, FailureEffect};
use anneal_provider_core::guard::{
    self, BackgroundProcess, CommandExit, GuardedCommand, Termination,
};
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::request::{Applied, ObjectState, Prior, Values};
use anneal_provider_core::schema::OnChange;
use anneal_provider_core::value::as_text;

/// Maximum size of `ANNEAL_ATTRIBUTES`. Larger attributes are omitted, because Linux limits an
/// environment variable to 128 KiB.
const VARIABLE_MAX_BYTES: usize = 96 * 1024;
/// The exit code by which `read` reports that the object does not exist.
const ABSENT_CODE: i32 = 1;
/// The id that `anneal resource resolve --present` stores if the operator gives none.
const UNSPECIFIED_ID: &str = "done";
pub(super) const READ_NEEDS_ID: &str =
    "`read` cannot find an object without the output of `create`";

#[derive(Clone, Copy)]
struct Invocation<'a> {
    action: &'a str,
    program: &'a [String],
    spec: &'a CommandSpec,
    physical_id: Option<&'a str>,
    attributes: Option<&'a Values>,
}

impl CommandProvider {
    async fn run(
        &self,
        ctx: &CallContext,
        invocation: Invocation<'_>,
    ) -> Result<CommandExit, Failure> {
        let mut environment = invocation.spec.environment.clone();
        let mut variable =
            |name: &str, value: String| environment.push((format!("ANNEAL_{name}"), value));
        variable("INSTANCE_ID", ctx.instance_id.clone());
        variable("IDEMPOTENCY_KEY", ctx.idempotency_key.clone());
        variable("FENCING_TOKEN", ctx.fencing_token.to_string());
        variable("ACTION", invocation.action.to_owned());
        variable("STACK", ctx.stack.to_string());
        let resource = invocation.spec.resource.as_deref();
        variable("RESOURCE", resource.unwrap_or(&ctx.resource).to_owned());
        variable(
            "PHYSICAL_ID",
            invocation.physical_id.unwrap_or_default().to_owned(),
        );
        let attributes = invocation
            .attributes
            .map(|attributes| Value::Object(attributes.clone()).to_string());
        let attributes = attributes.filter(|text| text.len() <= VARIABLE_MAX_BYTES);
        variable("ATTRIBUTES", attributes.unwrap_or_default());
        // Do not log `read`: periodic refreshes would push all other output out of the log.
        let output =
            (invocation.action != "read").then(|| CommandLog::start(ctx, invocation.action));
        let command = GuardedCommand {
            program: invocation.program.to_vec(),
            environment,
            working_directory: invocation.spec.directory(),
            timeout: Some(invocation.spec.timeout),
            // Take the instance lock, except for a background drift check, which has fencing token
            // 0. Drift checks thus neither block an action nor wait for an action.
            exclusive: ctx.fencing_token > 0,
            log: output.as_ref().map(CommandLog::target),
            failure_marker: (invocation.action == "create").then(|| FAILURE_MARKERS.path(ctx)),
        };
        let ended = guard::run(&self.companion, ctx, command).await;
        if let Some(output) = output {
            output.finish(&ended);
        }
        if let Ok(ended) = &ended
            && let Some(left) = background_warning(invocation.action, ended)
        {
            ctx.remark(&left);
        }
        ended
    }

    pub(super) async fn create(
        &self,
        ctx: &CallContext,
        spec: CommandSpec,
    ) -> Result<Applied, Failure> {
        let _lock = lock_for_create(ctx, &spec).await?;
        let before = match self.check_before_create(ctx, &spec).await? {
            CreateCheck::Run(before) => before,
            CreateCheck::Skip(applied) => return Ok(applied),
            CreateCheck::Adopt(printed) => return self.adopt(ctx, spec, printed).await,
        };
        let spec = CommandSpec {
            ours: Some(before == Before::Absent),
            ..spec
        };
        FAILURE_MARKERS.remove(ctx);
        RECORDS.save(ctx, &spec)?;
        let run = Invocation {
            action: "create",
            program: &spec.create,
            spec: &spec,
            physical_id: None,
            attributes: None,
        };
        let ended = self.run(ctx, run).await.inspect_err(|failure| {
            // A permanent failure to start the command means that no object was created. Remove the
            // record of this attempt from the host, because the record may contain secrets.
            //
            // Keep the record after a transient failure, because another engine may still be
            // running the command.
            if (failure.class, &failure.verdict)
                == (FailureClass::Permanent, &FailureEffect::NothingDone)
            {
                RECORDS.remove(ctx);
            }
        })?;
        if ended.termination != Termination::Exited(0) {
            return Err(self.create_failed(ctx, &spec, before, &ended).await);
        }
        let object = created_object(ctx, &spec, attributes_of(&ended), &ended);
        record_owner(ctx, &spec, &object.physical_id);
        Ok(Applied::Done(object))
    }

    /// Adopts an existing object, then runs `update`, if defined, to bring the object to the
    /// desired state.
    async fn adopt(
        &self,
        ctx: &CallContext,
        spec: CommandSpec,
        printed: Values,
    ) -> Result<Applied, Failure> {
        let spec = CommandSpec {
            ours: Some(false),
            ..spec
        };
        let id = physical_id_of(&printed).unwrap_or_else(|| ctx.idempotency_key.clone());
        RECORDS.save(ctx, &spec)?;
        let Some(program) = &spec.update else {
            record_owner(ctx, &spec, &id);
            return Ok(Applied::Done(spec.to_object(id, printed)));
        };
        let changed = self
            .run_update(ctx, program, (&spec, &spec), id.clone(), printed)
            .await;
        // If `update` fails, the object has not been adopted. `LeftBehind` would tell the engine to
        // delete the object as a partial create, so report that nothing was done instead.
        let changed = changed.map_err(|failure| match failure.verdict {
            FailureEffect::LeftBehind(_) => Failure {
                verdict: FailureEffect::NothingDone,
                ..failure
            },
            _ => failure,
        })?;
        record_owner(ctx, &spec, &id);
        Ok(changed)
    }

    /// Builds the failure for a `create` command that did not exit with 0.
    async fn create_failed(
        &self,
        ctx: &CallContext,
        spec: &CommandSpec,
        before: Before,
        ended: &CommandExit,
    ) -> Failure {
        let failure = command_failure("create", spec, ended, None);
        let reason = match spec.effective_read() {
            None => {
                "cannot check for a partially created object without a `read` command".to_owned()
            }
            Some(_) => match self.run_read(ctx, spec, Prior::default()).await {
                Ok(ReadOutcome::Absent) if spec.reads_only_by_id() => READ_NEEDS_ID.to_owned(),
                Ok(ReadOutcome::Absent) => {
                    RECORDS.remove(ctx);
                    return failure;
                }
                Ok(ReadOutcome::Exists(printed)) => {
                    // `delete` may need an id that `create` did not get to print.
                    let mut attributes = printed.clone();
                    attributes.extend(attributes_of(ended));
                    let object = created_object(ctx, spec, attributes, ended);
                    return found_after_failed_create(
                        ctx,
                        (spec, before),
                        &printed,
                        object,
                        failure,
                    );
                }
                Ok(ReadOutcome::Inconclusive(reason)) | Err(reason) => {
                    format!("`read` could not determine whether an object was created ({reason})")
                }
            },
        };
        // The failed create may or may not have left an object. If none existed beforehand, keep
        // the record of this attempt, so that the retry can account for an object that it finds.
        if before != Before::Absent {
            RECORDS.remove(ctx);
        }
        if spec.delete.is_none() || spec.idempotent {
            return spec.unless_idempotent(failure);
        }
        // A `delete` command shows that `create` makes an object, which a retry could duplicate.
        let message = format!(
            "{}\nNothing was deleted: {reason}. Remove anything that `create` left behind before \
             you try again",
            failure.message
        );
        Failure::nothing_done(failure.class, message).without_retry()
    }

    pub(super) async fn update(
        &self,
        ctx: &CallContext,
        prior: Prior<'_>,
        spec: &CommandSpec,
    ) -> Result<Applied, Failure> {
        let stored = CommandSpec::from_prior_or_host(ctx, prior)?;
        let previous = stored.as_ref().and_then(|stored| stored.made_of.as_ref());
        let desired = spec.made_of.as_ref();
        let changed = match (previous, desired) {
            (Some(previous), Some(desired)) => previous.changed_to(&self.schemas[0], desired),
            _ => Vec::new(),
        };
        let effect =
            |path: &PropertyPath| on_change(path.top().unwrap_or_default(), spec.update.is_some());
        let because: Vec<PropertyPath> = changed
            .iter()
            .filter(|path| effect(path) == Some(OnChange::Replace))
            .cloned()
            .collect();
        if !because.is_empty() {
            return Ok(Applied::NeedsReplace { because });
        }
        let (physical_id, before) = self.id_and_attributes(ctx, spec, prior).await?;
        // Skip the `update` command if the template changed only properties that do not affect the
        // object. An empty `changed` is a different case: the object has drifted or its previous
        // properties are unknown, so the command must run.
        let skip_command = !changed.is_empty() && changed.iter().all(|path| effect(path).is_none());
        let Some(program) = spec.update.as_ref().filter(|_| !skip_command) else {
            return Ok(Applied::Done(spec.to_object(physical_id, before)));
        };
        let applied = stored.as_ref().unwrap_or(spec);
        self.run_update(ctx, program, (applied, spec), physical_id, before)
            .await
    }

    /// Returns the stored values. For an object that an operator has resolved as present, `read`
    /// supplies what `create` would have printed.
    async fn id_and_attributes(
        &self,
        ctx: &CallContext,
        spec: &CommandSpec,
        prior: Prior<'_>,
    ) -> Result<(String, Values), Failure> {
        let mut id = prior.physical_id.unwrap_or(&ctx.idempotency_key).to_owned();
        let mut attributes = prior.attributes.cloned().unwrap_or_default();
        if prior.private.is_empty()
            && spec.effective_read().is_some()
            && let ReadOutcome::Exists(printed) = self.run_read(ctx, spec, prior).await?
        {
            if id == UNSPECIFIED_ID {
                id = physical_id_of(&printed).unwrap_or(id);
            }
            attributes.extend(printed);
        }
        Ok((id, attributes))
    }

    /// Runs the `update` command. The attributes that the command does not print are kept.
    ///
    /// After a failure, the `applied` settings remain in use, because those of `spec` may name
    /// another object.
    async fn run_update(
        &self,
        ctx: &CallContext,
        program: &[String],
        (applied, spec): (&CommandSpec, &CommandSpec),
        physical_id: String,
        before: Values,
    ) -> Result<Applied, Failure> {
        let run = Invocation {
            action: "update",
            program,
            spec,
            physical_id: Some(&physical_id),
            attributes: Some(&before),
        };
        let ended = self.run(ctx, run).await?;
        if ended.termination != Termination::Exited(0) {
            let prior = Prior {
                physical_id: Some(&physical_id),
                attributes: Some(&before),
                ..Prior::default()
            };
            // An object that neither environment finds is really missing.
            let may_be_outdated = applied.environment != spec.environment
                && !matches!(
                    self.run_read(ctx, spec, prior).await,
                    Ok(ReadOutcome::Absent)
                );
            let unfinished = CommandSpec {
                made_of: None,
                may_be_outdated,
                ..applied.clone()
            };
            let unfinished = unfinished.to_object(physical_id, before);
            let failure = command_failure("update", spec, &ended, Some(unfinished));
            // `read` only shows that the object exists, and not how far `update` has got.
            return Err(spec.unless_idempotent(failure));
        }
        let mut attributes = before;
        attributes.extend(attributes_of(&ended));
        attributes.remove(ENDED_ATTRIBUTE);
        let attributes = with_background_warning(attributes, "update", &ended);
        Ok(Applied::Done(spec.to_object(physical_id, attributes)))
    }

    pub(super) async fn delete(
        &self,
        ctx: &CallContext,
        prior: Prior<'_>,
        tainted: bool,
    ) -> Result<Applied, Failure> {
        let Some(mut spec) = CommandSpec::from_prior_or_host(ctx, prior)? else {
            return Err(Failure::refused(
                "cannot delete the object: no `delete` command is stored for this resource",
            ));
        };
        let edit = spec.delete_edit.take();
        // Do not delete an object that may belong to someone else. After a failed create, Anneal's
        // first release took ownership of whichever object it found. An instance in that situation
        // is tainted, and its stored spec lacks the `ours` field.
        let not_ours = tainted && !prior.private.is_empty() && spec.ours.is_none();
        let Some(program) = spec.delete.as_ref().filter(|_| !not_ours) else {
            release_ownership(ctx, &spec, prior.physical_id);
            RECORDS.remove(ctx);
            return Ok(Applied::Deleted);
        };
        // If the credentials have changed, first check that `read` still works. A `delete` such as
        // `rm -f` would report success even if the new credentials cannot see the object.
        if spec.has_new_credentials() && spec.effective_read().is_some() {
            let found = self.read_attributes(ctx, &spec, prior).await;
            found.map_err(|failure| Failure::nothing_done(failure.class, failure.message))?;
        }
        let (physical_id, attributes) = self.id_and_attributes(ctx, &spec, prior).await?;
        let run = Invocation {
            action: "delete",
            program,
            spec: &spec,
            physical_id: prior.physical_id.and(Some(physical_id.as_str())),
            attributes: prior.attributes.and(Some(&attributes)),
        };
        let ended = self.run_delete(ctx, run, edit.as_ref(), prior).await?;
        if ended.termination == Termination::Exited(0) {
            release_ownership(ctx, &spec, prior.physical_id);
            RECORDS.remove(ctx);
            return Ok(Applied::Deleted);
        }
        // Many `delete` commands fail if the object is already gone. Treat the failure as success
        // if `read` confirms the absence.
        let found = match spec.effective_read() {
            Some(_) => self.run_read(ctx, &spec, prior).await.ok(),
            None => None,
        };
        if matches!(found, Some(ReadOutcome::Absent)) {
            release_ownership(ctx, &spec, prior.physical_id);
            RECORDS.remove(ctx);
            ctx.remark(&format!(
                "`delete` failed and `read` finds no object, so {} is assumed to be gone; if both \
                 commands failed because of an outage, delete the object by hand",
                prior.physical_id.unwrap_or("the object")
            ));
            return Ok(Applied::Gone);
        }
        let object = spec.to_object(physical_id, attributes);
        let failure = command_failure("delete", &spec, &ended, None);
        let message = if spec.may_be_outdated {
            format!("{failure}\n{OLD_ENVIRONMENT}")
        } else if edit == Some(DeleteEdit::Unused) {
            format!("{failure}\n{EDIT_UNUSED}")
        } else {
            failure.message
        };
        let failure = Failure::left_behind(failure.class, object, message);
        if matches!(found, Some(ReadOutcome::Exists(_))) {
            return Err(failure);
        }
        Err(spec.unless_idempotent(failure))
    }

    /// Runs the `applied` delete, its edited form, or both.
    async fn run_delete(
        &self,
        ctx: &CallContext,
        applied: Invocation<'_>,
        edit: Option<&DeleteEdit>,
        prior: Prior<'_>,
    ) -> Result<CommandExit, Failure> {
        let Some(DeleteEdit::Replaces(program) | DeleteEdit::Precedes(program)) = edit else {
            return self.run(ctx, applied).await;
        };
        let edited = self.run(ctx, Invocation { program, ..applied }).await?;
        if matches!(edit, Some(DeleteEdit::Replaces(_))) {
            return Ok(edited);
        }
        let has_succeeded = edited.termination == Termination::Exited(0);
        let is_gone = match applied.spec.effective_read() {
            None => has_succeeded,
            Some(_) => match self.run_read(ctx, applied.spec, prior).await {
                Ok(ReadOutcome::Absent) => true,
                Ok(ReadOutcome::Exists(_)) => false,
                Ok(ReadOutcome::Inconclusive(_)) | Err(_) => has_succeeded,
            },
        };
        if is_gone {
            return Ok(edited);
        }
        let ended = self.run(ctx, applied).await?;
        // If both commands fail, show the error of the one that the user can still correct.
        let have_failed = !has_succeeded && ended.termination != Termination::Exited(0);
        Ok(if have_failed { edited } else { ended })
    }

    /// Runs `read` and returns the printed attributes, or `None` if the object does not exist.
    pub(super) async fn read_attributes(
        &self,
        ctx: &CallContext,
        spec: &CommandSpec,
        prior: Prior<'_>,
    ) -> Result<Option<Values>, Failure> {
        match self.run_read(ctx, spec, prior).await? {
            ReadOutcome::Exists(printed) => Ok(Some(printed)),
            ReadOutcome::Absent => Ok(None),
            ReadOutcome::Inconclusive(failure) => Err(failure),
        }
    }

    /// Runs the `read` command and interprets the exit code.
    pub(super) async fn run_read(
        &self,
        ctx: &CallContext,
        spec: &CommandSpec,
        prior: Prior<'_>,
    ) -> Result<ReadOutcome, Failure> {
        let Some(program) = &spec.read else {
            return Err(Failure::cannot_tell(
                "cannot read the object: the resource has no `read` command",
            ));
        };
        let run = Invocation {
            action: "read",
            program,
            spec,
            physical_id: prior.physical_id,
            attributes: prior.attributes,
        };
        let ended = self.run(ctx, run).await?;
        Ok(match ended.termination {
            Termination::Exited(0) => ReadOutcome::Exists(attributes_of(&ended)),
            Termination::Exited(ABSENT_CODE) => confirm_absence(ctx, prior, &ended)?,
            _ => ReadOutcome::Inconclusive(command_failure("read", spec, &ended, None)),
        })
    }
}

/// Returns a warning that lists the background processes killed when the command exited, if any.
fn background_warning(action: &str, ended: &CommandExit) -> Option<String> {
    let describe = |left: &BackgroundProcess| format!("process {} ({})", left.pid, left.name);
    let left: Vec<String> = ended.background.iter().map(describe).collect();
    let was_or_were = match left.len() {
        0 => return None,
        1 => "was",
        _ => "were",
    };
    Some(format!(
        "{} {was_or_were} started in the background by `{action}` and killed when the command \
         exited; use Anneal::Process for long-running processes",
        left.join(", ")
    ))
}

/// Stores the warning about killed background processes as an attribute, so that it stays visible
/// until the next successful create or update.
fn with_background_warning(mut attributes: Values, action: &str, ended: &CommandExit) -> Values {
    if let Some(left) = background_warning(action, ended) {
        attributes.insert(ENDED_ATTRIBUTE.to_owned(), left.into());
    }
    attributes
}

fn created_object(
    ctx: &CallContext,
    spec: &CommandSpec,
    attributes: Values,
    ended: &CommandExit,
) -> ObjectState {
    let attributes = with_background_warning(attributes, "create", ended);
    let physical_id = physical_id_of(&attributes).unwrap_or_else(|| ctx.idempotency_key.clone());
    spec.to_object(physical_id, attributes)
}

/// Parses the last line of output as a JSON object. Returns an empty map if the line is not a JSON
/// object.
fn attributes_of(ended: &CommandExit) -> Values {
    let line = ended
        .last_line
        .as_deref()
        .map(str::trim)
        .filter(|line| line.starts_with('{'));
    line.and_then(|line| serde_json::from_str(line).ok())
        .unwrap_or_default()
}

pub(super) fn physical_id_of(attributes: &Values) -> Option<String> {
    attributes
        .get("id")
        .and_then(as_text)
        .filter(|id| !id.is_empty())
}

/// Builds a failure from the command's exit status and the tail of its stderr.
fn command_failure(
    action: &str,
    spec: &CommandSpec,
    ended: &CommandExit,
    object: Option<ObjectState>,
) -> Failure {
    let how = match ended.termination {
        Termination::Exited(code) => format!("`{action}` ended with exit code {code}"),
        Termination::Signalled(signal) => format!("`{action}` was killed by signal {signal}"),
        Termination::TimedOut { after_ms } => {
            // Report how long the command actually ran, capped at its timeout. The command is
            // killed earlier if the provider call's deadline comes first.
            let time = Duration::from_millis(after_ms)
                .min(spec.timeout)
                .as_secs_f64();
            let seconds = (time * 10.0).round() / 10.0;
            format!(
                "`{action}` {timed_out} after {seconds} seconds and was killed",
                timed_out = crate::TIMED_OUT
            )
        }
    };
    let errors = ended.error_tail.trim_end();
    let message = if errors.is_empty() {
        how
    } else {
        format!("{how}: {errors}")
    };
    let message = match background_warning(action, ended) {
        Some(left) => format!("{message}\n{left}"),
        None => message,
    };
    // Never report an unknown outcome here. The guard has killed the command's processes, so the
    // command can have no further effect.
    match object {
        Some(object) => Failure::left_behind(FailureClass::Transient, object, message),
        None => Failure::nothing_done(FailureClass::Transient, message),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::hostile::corrupted;
    use anneal_provider_core::read_values::{from_private, to_private};

    const PRINTED: &[u8] = br#"{"id": "i-7", "port": 80, "list": [1.5e3, null, {"a": "\u00e9"}]}"#;

    fn spec() -> CommandSpec {
        let properties = serde_json::json!({"create": "true", "timeout_seconds": 1.5, "environment": {"A": "b"}});
        CommandSpec::parse(properties.as_object().unwrap()).unwrap()
    }

    proptest! {
        #[test]
        fn arbitrary_output_yields_valid_attributes(line in corrupted(PRINTED.to_vec())) {
            let ended = CommandExit {
                termination: Termination::Exited(0),
                last_line: Some(String::from_utf8_lossy(&line).into_owned()),
                error_tail: String::new(),
                background: Vec::new(),
            };
            let attributes = attributes_of(&ended);
            let _ = physical_id_of(&attributes);
            let text = serde_json::to_string(&attributes).unwrap();
            prop_assert_eq!(serde_json::from_str::<Values>(&text).unwrap(), attributes);
        }

        #[test]
        fn corrupted_private_data_is_rejected_or_round_trips(bytes in corrupted(to_private(&spec()).to_vec())) {
            if let Some(spec) = from_private::<CommandSpec>(&bytes) {
                let again = from_private::<CommandSpec>(&to_private(&spec));
                prop_assert_eq!(format!("{:?}", Some(spec)), format!("{again:?}"));
            }
        }
    }
}
