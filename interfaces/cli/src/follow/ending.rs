//! How a change ended, told: to people with reasons and advice, to programs as the stack, to both as an exit code.

use anneal_client::{Error, Goal, Read, StackName, v1};

use super::done::Done;
use super::failures::Failures;
use super::{Change, End, Way};
use crate::call::{Call, Session};
use crate::cli::Form;
use crate::exit::{Failure, Outcome};
use crate::output::{self, Out, table, text};
use crate::refusal::failure;

/// Says that the change is committed.
pub(super) async fn committed(
    call: &Call,
    session: &Session,
    change: &Change<'_>,
    goal: Goal,
) -> Outcome {
    match call.form() {
        Form::Json => print_now(session, change).await?,
        Form::Table => {
            let mut out = Out::new();
            out.line(&sentence(change))?;
            out.done()?;
        }
    }
    if session.is_embedded() && is_left(session, change.stack, goal).await {
        let ends = "note: the embedded cluster ends with this command";
        output::note(&format!("{ends}; {}", goes_on(change.stack, goal)));
    }
    Ok(())
}

/// Whether anything of a change may be left to be carried out.
async fn is_left(session: &Session, stack: &StackName, goal: Goal) -> bool {
    let shown = session.client.show_stack(stack, Read::default()).await;
    match (shown, goal) {
        (Err(Error::NotFound(_)), _) => false,
        (Ok(stack), Goal::Converged { .. }) => stack.status != "converged",
        _ => true,
    }
}

/// What carries a change out where no member is left to do so. `anneal up` would declare something else.
fn goes_on(stack: &StackName, goal: Goal) -> String {
    let name = &stack.name;
    match goal {
        Goal::Deleted => format!("this deletes what is left of the stack: anneal down {name}"),
        Goal::Quiet => format!("this ends the pause: anneal stack resume {name} --wait"),
        Goal::Converged { .. } => {
            format!("this carries the change out: anneal stack resume {name} --wait")
        }
    }
}

fn sentence(change: &Change<'_>) -> String {
    let Change {
        stack,
        revision,
        verb,
        ..
    } = change;
    if change.changed {
        format!("{stack}: {verb}, revision {revision}")
    } else {
        format!("{stack}: nothing to change, revision {revision}")
    }
}

/// A stack of which nothing is left but that it was.
fn deleted(change: &Change<'_>) -> v1::Stack {
    v1::Stack {
        name: change.stack.name.clone(),
        id: change.id,
        namespace: change.stack.namespace.clone(),
        revision: change.revision,
        status: "deleted".into(),
        ..Default::default()
    }
}

/// Tells the end, and makes the exit code of it.
pub(super) async fn tell(
    call: &Call,
    session: &Session,
    change: &Change<'_>,
    goal: Goal,
    end: End,
    way: &Way,
) -> Outcome {
    match end {
        End::Reached(_) | End::Gone if goal == Goal::Deleted => gone(call, change, &way.done),
        End::Reached(seen) => reached(call, session, change, *seen, "", &way.done).await,
        End::Passed => passed(call, session, change).await,
        End::Gone => overtaken(call, session, change, goal, "").await,
        End::Overtaken(by) => overtaken(call, session, change, goal, &by).await,
        End::Failed(seen) => failed(call, session, change, *seen).await,
        End::WentBack(seen) => went_back(call, change, *seen, way),
        End::TimeUp => detached(call, session, change, goal, "gave up waiting").await,
        End::Interrupted => detached(call, session, change, goal, "interrupted").await,
    }
}

fn gone(call: &Call, change: &Change<'_>, done: &Done) -> Outcome {
    let mut out = Out::new();
    match call.form() {
        Form::Json => out.stack(deleted(change), false)?,
        Form::Table => {
            out.line(&format!("{}: deleted", change.stack))?;
            say(&mut out, done)?;
        }
    }
    out.done()
}

/// The last line about the way; on a terminal, the bar has taken all others with it.
fn say(out: &mut Out, done: &Done) -> Outcome {
    match done.line() {
        line if line.is_empty() => Ok(()),
        line => out.line(&line),
    }
}

/// Tells a stack that is as it was wanted; `prefix` says how it came to be so.
pub(crate) async fn reached(
    call: &Call,
    session: &Session,
    change: &Change<'_>,
    seen: v1::Stack,
    prefix: &str,
    done: &Done,
) -> Outcome {
    let stack = match seen.status.as_str() {
        "converged" => seen,
        // Of any other stack, what was seen on the way has no outputs.
        _ => {
            let shown = session.client.show_stack(change.stack, Read::default());
            shown.await.unwrap_or(seen)
        }
    };
    let mut out = Out::new();
    match call.form() {
        Form::Json => out.stack(stack, false)?,
        Form::Table => {
            let counts = text::counts(&stack.counts.unwrap_or_default());
            out.line(&format!(
                "{prefix}{}: {} at revision {}, {counts}",
                change.stack, stack.status, stack.revision
            ))?;
            say(&mut out, done)?;
            if !stack.outputs.is_empty() {
                out.line("\nOutputs:")?;
                out.text(&table::outputs(&stack.outputs, false))?;
            }
            // Of a stack that has converged: what differs, and is left so.
            if stack.status == "converged" && !stack.reason.is_empty() {
                output::note(&format!("note: {}", text::indented(&stack.reason, 2)));
            }
        }
    }
    out.done()
}

/// It was as wanted, and then somebody wanted something else.
async fn passed(call: &Call, session: &Session, change: &Change<'_>) -> Outcome {
    if call.form() == Form::Json {
        return print_now(session, change).await;
    }
    let mut out = Out::new();
    out.line(&format!(
        "{}: revision {} converged, and another one has come since",
        change.stack, change.revision
    ))?;
    out.done()
}

/// Somebody wanted something else before it was as wanted; `by` says what, if that is known.
async fn overtaken(
    call: &Call,
    session: &Session,
    change: &Change<'_>,
    goal: Goal,
    by: &str,
) -> Outcome {
    if call.form() == Form::Json {
        print_now(session, change).await?;
    }
    let stack = change.stack;
    let shown = session.client.show_stack(stack, Read::default()).await;
    let what = match goal {
        Goal::Deleted => "its deletion".to_owned(),
        Goal::Quiet => "its pause".to_owned(),
        Goal::Converged { .. } => format!("revision {}", change.revision),
    };
    let message = match shown.map(|stack| stack.status) {
        Err(Error::NotFound(_)) => {
            format!("{stack}: somebody has deleted it before {what} was there")
        }
        Ok(status) if status == "deleting" => {
            format!("{stack}: somebody deletes it; {what} is not carried out any more")
        }
        _ => {
            let next = match session.is_embedded() {
                true => goes_on(stack, Goal::Converged { revision: 0 }),
                false => format!("follow that one with: anneal stack watch {}", stack.name),
            };
            format!("{stack}: another change came before {what} was carried out: {by}\n  {next}")
        }
    };
    Err(Failure::Overtaken(message))
}

/// The wait ends, and the change goes on without us.
async fn detached(
    call: &Call,
    session: &Session,
    change: &Change<'_>,
    goal: Goal,
    why: &str,
) -> Outcome {
    let stack = change.stack;
    if call.form() == Form::Json {
        print_now(session, change).await?;
    }
    let what = match session.is_embedded() {
        true => goes_on(stack, goal),
        false => format!(
            "it goes on in the cluster; follow it with: anneal stack watch {}",
            stack.name
        ),
    };
    Err(Failure::GaveUp(format!("{stack}: {why}\n  {what}")))
}

/// The stack as it is, whatever comes of it: a program wants its object with every exit code.
async fn print_now(session: &Session, change: &Change<'_>) -> Outcome {
    let shown = session.client.show_stack(change.stack, Read::default());
    let stack = match shown.await {
        Ok(stack) => stack,
        Err(Error::NotFound(_)) => deleted(change),
        Err(error) => return Err(failure(error)),
    };
    let mut out = Out::new();
    out.stack(stack, false)?;
    out.done()
}

fn went_back(call: &Call, change: &Change<'_>, stack: v1::Stack, way: &Way) -> Outcome {
    let mut message = format!(
        "{}: revision {} failed: {}; the stack went back, and is at revision {}",
        change.stack,
        change.revision,
        way.why(),
        stack.revision
    );
    message.push_str(&Failures::of_events(way.failures()).text(change.stack));
    if call.form() == Form::Json {
        let mut out = Out::new();
        out.stack(stack, false)?;
        out.done()?;
    }
    Err(Failure::StackFailed(message))
}

async fn failed(call: &Call, session: &Session, change: &Change<'_>, seen: v1::Stack) -> Outcome {
    if call.form() == Form::Json {
        print_now(session, change).await?;
    }
    let failures = Failures::of_stack(&session.client, change.stack).await;
    let mut message = format!("{}: failed", change.stack);
    let reason = match failures.is_empty() {
        true => seen.reason,
        false => output::classify::reason_without_resources(&seen),
    };
    if !reason.is_empty() {
        message.push_str(&format!(": {}", text::indented(&reason, 2)));
    }
    let waiting = seen.counts.unwrap_or_default().waiting;
    if !failures.is_empty() && waiting > 0 {
        message.push_str(&match waiting {
            1 => "; 1 resource waits for this:".to_owned(),
            waiting => format!("; {waiting} resources wait for this:"),
        });
    }
    message.push_str(&failures.text(change.stack));
    message.push_str(&format!(
        "\n  to see more: anneal stack events {}; to try again: the same command, or anneal resource retry",
        change.stack.name
    ));
    Err(Failure::StackFailed(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hint_never_undoes_what_was_asked_for() {
        let stack = StackName::new("web");
        let hint = |goal| goes_on(&stack, goal);
        assert!(hint(Goal::Deleted).ends_with("anneal down web"));
        assert!(hint(Goal::Quiet).contains("ends the pause"));
        for goal in [Goal::Deleted, Goal::Quiet, Goal::Converged { revision: 1 }] {
            assert!(!hint(goal).contains("anneal up"));
        }
    }
}
