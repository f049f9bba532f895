//! Running the commands, and taking what they say.

use std::time::Duration;

use serde_json::Value;

use super::output::Output;
use super::schema::{ENDED_ATTRIBUTE, on_change};
use super::told::Told;
use super::whose::{Beforehand, Sight, alone, has, leaves};
use super::{CommandProvider, RECORDS};
use crate::call::CallContext;
use crate::failure::{Failure, FailureClass, Verdict};
use crate::guard::{self, Ended, Guarded, HowEnded, Left};
use crate::path::PropertyPath;
use crate::request::{Applied, Made, Prior, Values};
use crate::schema::OnChange;
use crate::value::as_text;

/// The kernel refuses a variable beyond 128 KiB, so larger attributes are not passed on.
const VARIABLE_MAX_BYTES: usize = 96 * 1024;
/// What `read` exits with when nothing is there.
const ABSENT_CODE: i32 = 1;

struct Run<'a> {
    action: &'a str,
    program: &'a [String],
    told: &'a Told,
    physical_id: Option<&'a str>,
    attributes: Option<&'a Values>,
}

impl CommandProvider {
    async fn run(&self, ctx: &CallContext, run: Run<'_>) -> Result<Ended, Failure> {
        let mut environment = run.told.environment.clone();
        let mut variable =
            |name: &str, value: String| environment.push((format!("ANNEAL_{name}"), value));
        variable("INSTANCE_ID", ctx.instance_id.clone());
        variable("IDEMPOTENCY_KEY", ctx.idempotency_key.clone());
        variable("FENCING_TOKEN", ctx.fencing_token.to_string());
        variable("ACTION", run.action.to_owned());
        variable("STACK", ctx.stack.to_string());
        variable("RESOURCE", ctx.resource.to_string());
        variable(
            "PHYSICAL_ID",
            run.physical_id.unwrap_or_default().to_owned(),
        );
        let attributes = run
            .attributes
            .map(|attributes| Value::Object(attributes.clone()).to_string());
        let attributes = attributes.filter(|text| text.len() <= VARIABLE_MAX_BYTES);
        variable("ATTRIBUTES", attributes.unwrap_or_default());
        // Looks come by themselves, and would soon be all there is to read.
        let output = (run.action != "read").then(|| Output::of(ctx, run.action));
        let command = Guarded {
            program: run.program.to_vec(),
            environment,
            working_directory: run.told.working_directory.clone(),
            timeout: Some(run.told.timeout),
            // A look that nobody was assigned neither disturbs an action nor waits for one.
            exclusive: ctx.fencing_token > 0,
            log: output.as_ref().map(|output| output.path.clone()),
            log_key: output.as_ref().and_then(|output| output.key.clone()),
        };
        let ended = guard::run(&self.companion, ctx, command).await;
        if let Some(output) = output {
            output.has_ended(&ended);
        }
        if let Ok(ended) = &ended
            && let Some(left) = left_by(run.action, ended)
        {
            ctx.remark(&left);
        }
        ended
    }

    pub(super) async fn create(&self, ctx: &CallContext, told: Told) -> Result<Applied, Failure> {
        let _alone = alone(ctx, &told).await?;
        let ours = match self.look_before(ctx, &told).await? {
            Beforehand::Run { ours } => ours,
            Beforehand::Ended(applied) => return Ok(applied),
            Beforehand::Adopt(printed) => return self.adopt(ctx, told, printed).await,
        };
        let told = Told {
            ours: Some(ours),
            ..told
        };
        RECORDS.remember(ctx, &told)?;
        let run = Run {
            action: "create",
            program: &told.create,
            told: &told,
            physical_id: None,
            attributes: None,
        };
        let ended = self.run(ctx, run).await.inspect_err(|failure| {
            // What can't be run at all needs no deletion, and its record may hold secrets. Of what was only not run
            // now, somebody else may still be running it.
            if (failure.class, &failure.verdict) == (FailureClass::Permanent, &Verdict::NothingDone)
            {
                RECORDS.forget(ctx);
            }
        })?;
        if ended.how != HowEnded::Exited(0) {
            return Err(self.create_failed(ctx, &told, &ended).await);
        }
        let made = made_by(ctx, &told, &ended);
        has(ctx, &told, &made.physical_id);
        Ok(Applied::Done(made))
    }

    /// An object that is there already becomes this instance's, as it is; an update makes sure that it is right.
    async fn adopt(
        &self,
        ctx: &CallContext,
        told: Told,
        printed: Values,
    ) -> Result<Applied, Failure> {
        let told = Told {
            ours: Some(false),
            ..told
        };
        let id = physical_id_of(&printed).unwrap_or_else(|| ctx.idempotency_key.clone());
        RECORDS.remember(ctx, &told)?;
        let Some(program) = &told.update else {
            has(ctx, &told, &id);
            return Ok(Applied::Done(told.made(id, printed)));
        };
        let changed = self.change(ctx, program, &told, id.clone(), printed).await;
        // The object stays whose it was until that has gone well, so nothing is left behind that might be deleted.
        let changed = changed.map_err(|failure| match failure.verdict {
            Verdict::LeftBehind(_) => Failure::nothing_done(failure.class, failure.message),
            _ => failure,
        })?;
        has(ctx, &told, &id);
        Ok(changed)
    }

    /// Only what was certainly not there before is said to be left behind, since that is deleted.
    async fn create_failed(&self, ctx: &CallContext, told: &Told, ended: &Ended) -> Failure {
        let failure = failed("create", told, ended, None);
        let ours = told.ours == Some(true);
        let seen = match told.sight() {
            None => Err("without `read`, nobody knows whether it has left anything".to_owned()),
            Some(_) => match self.see(ctx, told, Prior::default()).await {
                Ok(Sight::Nothing) => Ok(false),
                Ok(Sight::There(_)) if ours => Ok(true),
                Ok(Sight::There(_)) => {
                    Err("what `read` finds may have been there before".to_owned())
                }
                Ok(Sight::Unclear(why)) | Err(why) => Err(format!(
                    "`read` can't say whether it has left anything ({why})"
                )),
            },
        };
        match seen {
            Ok(true) => {
                let made = made_by(ctx, told, ended);
                Failure::left_behind(failure.class, made, failure.message)
            }
            Ok(false) => {
                RECORDS.forget(ctx);
                failure
            }
            Err(why) => {
                // While `read` may yet tell, it stays on record whose that is.
                if !ours {
                    RECORDS.forget(ctx);
                }
                if told.delete.is_none() {
                    return failure;
                }
                let message = format!("{}\nNothing was deleted: {why}", failure.message);
                Failure::nothing_done(failure.class, message)
            }
        }
    }

    pub(super) async fn update(
        &self,
        ctx: &CallContext,
        prior: Prior<'_>,
        told: &Told,
    ) -> Result<Applied, Failure> {
        let was = Told::known_here(ctx, prior)?.and_then(|was| was.made_of);
        let wanted = told.made_of.as_ref();
        let changed = match (&was, wanted) {
            (Some(was), Some(wanted)) => was.changed_to(&self.schemas[0], wanted),
            _ => Vec::new(),
        };
        let effect =
            |path: &PropertyPath| on_change(path.top().unwrap_or_default(), told.update.is_some());
        let because: Vec<PropertyPath> = changed
            .iter()
            .filter(|path| effect(path) == Some(OnChange::Replace))
            .cloned()
            .collect();
        if !because.is_empty() {
            return Ok(Applied::NeedsReplace { because });
        }
        let physical_id = prior.physical_id.unwrap_or(&ctx.idempotency_key).to_owned();
        let before = prior.attributes.cloned().unwrap_or_default();
        // With nothing to run for, only what is kept of it changes. If nobody knows what it was made of, or if
        // it has drifted, the update runs.
        let quiet = !changed.is_empty() && changed.iter().all(|path| effect(path).is_none());
        let Some(program) = told.update.as_ref().filter(|_| !quiet) else {
            return Ok(Applied::Done(told.made(physical_id, before)));
        };
        self.change(ctx, program, told, physical_id, before).await
    }

    /// Runs `update`.
    async fn change(
        &self,
        ctx: &CallContext,
        program: &[String],
        told: &Told,
        physical_id: String,
        before: Values,
    ) -> Result<Applied, Failure> {
        let run = Run {
            action: "update",
            program,
            told,
            physical_id: Some(&physical_id),
            attributes: Some(&before),
        };
        let ended = self.run(ctx, run).await?;
        if ended.how != HowEnded::Exited(0) {
            let unfinished = Told {
                made_of: None,
                ..told.clone()
            };
            let unfinished = unfinished.made(physical_id, before);
            return Err(failed("update", told, &ended, Some(unfinished)));
        }
        let printed = attributes_of(&ended);
        let mut attributes = if printed.is_empty() { before } else { printed };
        attributes.remove(ENDED_ATTRIBUTE);
        let attributes = with_left(attributes, "update", &ended);
        Ok(Applied::Done(told.made(physical_id, attributes)))
    }

    pub(super) async fn delete(
        &self,
        ctx: &CallContext,
        prior: Prior<'_>,
        half_made: bool,
    ) -> Result<Applied, Failure> {
        let Some(told) = Told::known_here(ctx, prior)? else {
            return Err(Failure::refused("the command that deletes it is not known"));
        };
        // The first release took for half-made whatever there was after a create had failed.
        let not_ours = half_made && !prior.private.is_empty() && told.ours.is_none();
        let Some(program) = told.delete.as_ref().filter(|_| !not_ours) else {
            leaves(ctx, &told, prior.physical_id);
            RECORDS.forget(ctx);
            return Ok(Applied::Deleted);
        };
        let run = Run {
            action: "delete",
            program,
            told: &told,
            physical_id: prior.physical_id,
            attributes: prior.attributes,
        };
        let ended = self.run(ctx, run).await?;
        if ended.how == HowEnded::Exited(0) {
            leaves(ctx, &told, prior.physical_id);
            RECORDS.forget(ctx);
            return Ok(Applied::Deleted);
        }
        // Many a `delete` fails if there is nothing to delete.
        if told.sight().is_some() && matches!(self.see(ctx, &told, prior).await, Ok(Sight::Nothing))
        {
            leaves(ctx, &told, prior.physical_id);
            RECORDS.forget(ctx);
            return Ok(Applied::Gone);
        }
        let physical_id = prior.physical_id.unwrap_or(&ctx.idempotency_key).to_owned();
        let made = told.made(physical_id, prior.attributes.cloned().unwrap_or_default());
        Err(failed("delete", &told, &ended, Some(made)))
    }

    /// Whether it is there, and what `read` printed of it.
    pub(super) async fn look_at(
        &self,
        ctx: &CallContext,
        told: &Told,
        prior: Prior<'_>,
    ) -> Result<Option<Values>, Failure> {
        match self.see(ctx, told, prior).await? {
            Sight::There(printed) => Ok(Some(printed)),
            Sight::Nothing => Ok(None),
            Sight::Unclear(failure) => Err(failure),
        }
    }

    /// Runs `read`.
    pub(super) async fn see(
        &self,
        ctx: &CallContext,
        told: &Told,
        prior: Prior<'_>,
    ) -> Result<Sight, Failure> {
        let Some(program) = &told.read else {
            return Err(Failure::cannot_tell(
                "a command without `read` can't be looked at",
            ));
        };
        let run = Run {
            action: "read",
            program,
            told,
            physical_id: prior.physical_id,
            attributes: prior.attributes,
        };
        let ended = self.run(ctx, run).await?;
        Ok(match ended.how {
            HowEnded::Exited(0) => Sight::There(attributes_of(&ended)),
            HowEnded::Exited(ABSENT_CODE) => Sight::Nothing,
            _ => Sight::Unclear(failed("read", told, &ended, None)),
        })
    }
}

/// Says what ended with a command, and what to do if it was to stay.
fn left_by(action: &str, ended: &Ended) -> Option<String> {
    let named = |left: &Left| format!("process {} ({})", left.pid, left.name);
    let left: Vec<String> = ended.left.iter().map(named).collect();
    let verb = match left.len() {
        0 => return None,
        1 => "was",
        _ => "were",
    };
    Some(format!(
        "{} {verb} left in the background by `{action}`, and ended with it: what is to run on is an Anneal::Process",
        left.join(", ")
    ))
}

/// Shown with the resource for as long as what its last command made stands.
fn with_left(mut attributes: Values, action: &str, ended: &Ended) -> Values {
    if let Some(left) = left_by(action, ended) {
        attributes.insert(ENDED_ATTRIBUTE.to_owned(), left.into());
    }
    attributes
}

fn made_by(ctx: &CallContext, told: &Told, ended: &Ended) -> Made {
    let attributes = with_left(attributes_of(ended), "create", ended);
    let physical_id = physical_id_of(&attributes).unwrap_or_else(|| ctx.idempotency_key.clone());
    told.made(physical_id, attributes)
}

/// The JSON object on the last line of output; nothing if there is none.
fn attributes_of(ended: &Ended) -> Values {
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

/// In the command's own words: how it ended, and the end of its error output.
fn failed(action: &str, told: &Told, ended: &Ended, made: Option<Made>) -> Failure {
    let how = match ended.how {
        HowEnded::Exited(code) => format!("`{action}` ended with exit code {code}"),
        HowEnded::Signalled(signal) => format!("`{action}` was killed by signal {signal}"),
        HowEnded::TimedOut { after_ms } => {
            // The call as a whole may have less time than the command alone.
            let time = Duration::from_millis(after_ms)
                .min(told.timeout)
                .as_secs_f64();
            let seconds = (time * 10.0).round() / 10.0;
            format!(
                "`{action}` {} after {seconds} seconds and was killed",
                crate::TIMED_OUT
            )
        }
    };
    let errors = ended.error_tail.trim_end();
    let message = if errors.is_empty() {
        how
    } else {
        format!("{how}: {errors}")
    };
    let message = match left_by(action, ended) {
        Some(left) => format!("{message}\n{left}"),
        None => message,
    };
    // The guard has ended all that it started, so nothing more will come of it.
    match made {
        Some(made) => Failure::left_behind(FailureClass::Transient, made, message),
        None => Failure::nothing_done(FailureClass::Transient, message),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::hostile::spoilt;
    use crate::read_values::{from_private, to_private};

    const PRINTED: &[u8] = br#"{"id": "i-7", "port": 80, "list": [1.5e3, null, {"a": "\u00e9"}]}"#;

    fn told() -> Told {
        let properties = serde_json::json!({"create": "true", "timeout_seconds": 1.5, "environment": {"A": "b"}});
        Told::of(properties.as_object().unwrap()).unwrap()
    }

    proptest! {
        #[test]
        fn whatever_a_command_prints_is_attributes_or_nothing(line in spoilt(PRINTED.to_vec())) {
            let ended = Ended {
                how: HowEnded::Exited(0),
                last_line: Some(String::from_utf8_lossy(&line).into_owned()),
                error_tail: String::new(),
                left: Vec::new(),
            };
            let attributes = attributes_of(&ended);
            let _ = physical_id_of(&attributes);
            let text = serde_json::to_string(&attributes).unwrap();
            prop_assert_eq!(serde_json::from_str::<Values>(&text).unwrap(), attributes);
        }

        #[test]
        fn damaged_private_bytes_are_none_or_read_the_same_again(bytes in spoilt(to_private(&told()).to_vec())) {
            if let Some(told) = from_private::<Told>(&bytes) {
                let again = from_private::<Told>(&to_private(&told));
                prop_assert_eq!(format!("{:?}", Some(told)), format!("{again:?}"));
            }
        }
    }
}
