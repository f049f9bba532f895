//! Loads a root, and checks that it has the inputs of its last apply.

use std::path::Path;

use anneal_client::v1::{self, set_variable::Source};
use anneal_report::exit::{FAILURE, Failure, Outcome};
use anneal_tf_syntax::printable;
use anneal_tf_workdir::environment::Environment;
use anneal_tf_workdir::identity::{Recorded, Repository};
use anneal_tf_workdir::run::{self, VariableOption};
use tokio::task::block_in_place;

use crate::context::Context;
use crate::plan::directory::change::{Change, LoadOptions};
use crate::repository::Root;
use crate::roots_file::FILE_NAME;
use crate::select::configuration;

/// Returns what a plan of `root` would read, without collecting an upload. Fails as [`load`] does.
pub fn inputs(ctx: &Context<'_>, root: &Root) -> Outcome<v1::RootInputs> {
    within(ctx, root, |ctx| {
        let invocation = configuration::invocation(ctx, Path::new("."), &root.terraform.variables);
        let inputs = configuration::load(ctx, || {
            run::root_inputs(&invocation, Some(&root.id.workspace))
        });
        let inputs = inputs.ok_or(Failure::Silent(FAILURE))?;
        check_variables(ctx, root, &inputs)?;
        Ok(inputs)
    })
}

/// Loads `root`, without any request. Fails if the root has a problem, or lacks an input of its last
/// apply. The result selects the root's stack or fails.
pub fn load(ctx: &Context<'_>, root: &Root) -> Outcome<Change> {
    within(ctx, root, |ctx| {
        let here = Path::new(".");
        let load = LoadOptions::of_workspace(&root.id.workspace);
        let mut change = Change::load_with(ctx, here, &root.change, &root.terraform, load)?;
        let Some(stack) = &root.stack else {
            return Ok(change);
        };
        let settings = change.request.header.configuration.as_ref();
        let inputs = settings.and_then(|settings| settings.inputs.clone());
        check_variables(ctx, root, &inputs.unwrap_or_default())?;
        warn_about_assumptions(ctx, root, stack);
        change.refuse_creation(Failure::with_hint(
            format!("stack {} was deleted while this command ran", stack.name),
            "run the command again",
        ));
        Ok(change)
    })
}

/// Calls `job` with the context of a separate command in the directory of `root`.
fn within<T>(
    ctx: &Context<'_>,
    root: &Root,
    job: impl FnOnce(&Context<'_>) -> Outcome<T>,
) -> Outcome<T> {
    if let Some(problem) = &root.problem {
        return Err(Failure::new(problem));
    }
    let environment = (ctx.environment.enter(&root.path))
        .map_err(|error| Failure::new(format!("cannot use the root's directory: {error}")))?;
    job(&Context {
        environment: &environment,
        original_directory: None,
        namespace: &root.id.namespace,
        ..ctx.clone()
    })
}

fn warn_about_assumptions(ctx: &Context<'_>, root: &Root, stack: &v1::Stack) {
    let is_file = |option| matches!(option, &VariableOption::File(_));
    if stack.inputs.is_none() && !root.terraform.variables.iter().any(is_file) {
        ctx.warn(&format!(
            "stack {} does not record the variable files of its last apply, so this plan uses only \
             those that are loaded automatically\n  if the root needs others, apply it separately \
             once, or name its `var-files` in {FILE_NAME}",
            stack.name
        ));
    }
    if !stack.directory.is_empty()
        && let Some(recorded) = Recorded::of(stack)
        && Repository::of(&root.path).is_ok_and(|it| it.path_of(&recorded).is_none())
    {
        ctx.warn(&format!(
            "stack {} was last applied from another repository or clone: {}",
            stack.name,
            printable(&stack.directory)
        ));
    }
}

/// Fails if a variable of the last apply would silently get its default, or a file's value.
fn check_variables(ctx: &Context<'_>, root: &Root, inputs: &v1::RootInputs) -> Outcome {
    let Some(last) = root.stack.as_ref().and_then(|stack| stack.inputs.as_ref()) else {
        return Ok(());
    };
    let is_lost = |last: &&v1::SetVariable| is_lost(ctx.environment, last, &inputs.variables);
    let mut lost = Vec::from_iter(last.variables.iter().filter(is_lost));
    if lost.is_empty() {
        return Ok(());
    }
    let invocation = configuration::invocation(ctx, Path::new("."), &[]);
    let declared = block_in_place(|| run::probe(&invocation, |it| it.declared_variables()));
    let declared = declared.map_err(Failure::new)?;
    lost.retain(|variable| declared.contains(&variable.name));
    if lost.is_empty() {
        return Ok(());
    }
    let lost = Vec::from_iter(lost.into_iter().map(describe)).join(", ");
    Err(Failure::with_hint(
        format!("this run lacks variables that the last apply set: {lost}"),
        "set them again; if they were removed on purpose, a separate `anneal apply` in this \
         directory still works, and records the new inputs",
    ))
}

fn is_lost(environment: &Environment, last: &v1::SetVariable, now: &[v1::SetVariable]) -> bool {
    let Some(now) = now.iter().find(|variable| variable.name == last.name) else {
        return true;
    };
    match (last.source(), now.source()) {
        (Source::Flag, Source::File) => true,
        // A file takes precedence, so the value of a file that was edited is no fallback.
        (Source::Environment, Source::File) => {
            (environment.variable(&format!("TF_VAR_{}", last.name))).is_none()
        }
        _ => false,
    }
}

fn describe(variable: &v1::SetVariable) -> String {
    let name = &variable.name;
    match variable.source() {
        Source::Flag => format!("`{name}` (with --var)"),
        Source::Environment => format!("`{name}` (with TF_VAR_{name})"),
        _ => format!("`{name}` (in a variable file)"),
    }
}
